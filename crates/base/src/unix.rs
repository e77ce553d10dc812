//! Listens on and connects to Unix domain sockets.
//!
//! A socket file remains after its server crashes, and prevents the next server from binding. This module replaces such a stale file. It
//! never removes the socket of a running server, or a file that is not a socket.
//!
//! Connections are returned as a [`TcpStream`]. Reading, writing and shutdown use the same system calls, so the same code can serve both
//! kinds of socket. Only setting TCP options fails.

use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::os::fd::OwnedFd;
use std::os::unix::fs::{FileTypeExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::time::Duration;

use netbelt_os::socket::{MAX_UNIX_PATH, nonblocking};
use netbelt_wire::defaults::BACKLOG;
use socket2::{Domain, SockAddr, Type};
use thiserror::Error;
use tokio::net::{TcpStream, UnixListener};

use crate::file_lock::LockedFile;
use crate::tcp::Listen;

/// Maximum length of a socket path in bytes, limited by the size of the socket address structure.
pub const MAX_PATH: usize = MAX_UNIX_PATH;

/// Interval between retries of operations for which the kernel gives no readiness notification.
const RETRY_INTERVAL: Duration = Duration::from_millis(10);

/// Maximum time to wait for the directory lock while another server binds a socket in the same directory.
const LOCK_TIMEOUT: Duration = Duration::from_secs(1);

#[derive(Debug, Error)]
pub enum ListenError {
    #[error("a server is running there")]
    Taken,
    #[error("a file exists there that is not a socket")]
    NoSocket,
    #[error(transparent)]
    Io(#[from] io::Error),
}

/// Accepts connections on a Unix socket. Dropping the listener removes the socket file.
#[derive(Debug)]
pub struct Listener {
    _file: SocketFile, // dropped first, so that the file never exists without a listener
    listener: UnixListener,
}

impl Listener {
    /// Listens on `path`, and replaces a stale socket file if there is one.
    ///
    /// # Errors
    /// If a server is running at `path`, the file there is not a socket, or a system call fails.
    pub async fn bind(path: &Path) -> Result<Self, ListenError> {
        let addr = SockAddr::unix(path)?;
        let socket = nonblocking(Domain::UNIX, Type::STREAM, None)?;
        let _lock = lock_directory(path).await;
        match socket.bind(&addr) {
            Err(error) if error.kind() == ErrorKind::AddrInUse => {
                remove_stale(path, &addr)?;
                socket.bind(&addr)?;
            }
            bound => bound?,
        }
        let file = SocketFile { path: path.to_owned(), file: identity(path)? };
        socket.listen(BACKLOG)?;
        Ok(Self { _file: file, listener: UnixListener::from_std(OwnedFd::from(socket).into())? })
    }
}

impl Listen for Listener {
    /// Process id of the client, if available.
    type Peer = Option<i32>;

    async fn accept(&self) -> io::Result<(TcpStream, Option<i32>)> {
        let (stream, _) = self.listener.accept().await?;
        let process = stream.peer_cred().ok().and_then(|peer| peer.pid()); // fails on macOS if the client has closed
        Ok((TcpStream::from_std(OwnedFd::from(stream.into_std()?).into())?, process))
    }
}

/// Locks the directory of `path`, so that servers bind one at a time. Without the lock, a server could remove the socket that has just
/// replaced a stale one. Returns `None` if locking fails; the caller then continues, because the race is very rare.
async fn lock_directory(path: &Path) -> Option<LockedFile> {
    let dir = File::open(crate::atomic_file::dir_of(path)).ok()?;
    let wait = async {
        while dir.try_lock().is_err() {
            tokio::time::sleep(RETRY_INTERVAL).await;
        }
    };
    tokio::time::timeout(LOCK_TIMEOUT, wait).await.ok()?;
    Some(LockedFile(dir))
}

/// Removes the socket file if no server listens on it.
fn remove_stale(path: &Path, addr: &SockAddr) -> Result<(), ListenError> {
    if !fs::symlink_metadata(path)?.file_type().is_socket() {
        return Err(ListenError::NoSocket);
    }
    // macOS also refuses a stream if the backlog is full. A datagram socket is refused only if no socket is bound to the file.
    match nonblocking(Domain::UNIX, Type::DGRAM, None)?.connect(addr) {
        Err(error) if error.kind() == ErrorKind::ConnectionRefused => Ok(fs::remove_file(path)?),
        Err(error) if error.kind() == ErrorKind::PermissionDenied => Err(error.into()), // the server may be running
        // A server is running if the connection succeeds or fails in any other way, usually because the types of the sockets differ.
        Ok(()) | Err(_) => Err(ListenError::Taken),
    }
}

/// Removes the socket file when dropped.
#[derive(Debug)]
struct SocketFile {
    path: PathBuf,
    file: (u64, u64),
}

impl Drop for SocketFile {
    fn drop(&mut self) {
        // Check the inode, because another process may have replaced the file.
        if identity(&self.path).is_ok_and(|file| file == self.file)
            && let Err(error) = fs::remove_file(&self.path)
        {
            tracing::warn!("cannot remove {}: {error}", self.path.display());
        }
    }
}

fn identity(path: &Path) -> io::Result<(u64, u64)> {
    fs::symlink_metadata(path).map(|file| (file.dev(), file.ino()))
}

pub async fn connect(path: &Path) -> io::Result<TcpStream> {
    let addr = SockAddr::unix(path)?;
    loop {
        let socket = nonblocking(Domain::UNIX, Type::STREAM, None)?;
        match socket.connect(&addr) {
            Ok(()) => return TcpStream::from_std(socket.into()),
            // The server's backlog is full. Retry, because a TCP client would also wait in this case.
            Err(error) if error.kind() == ErrorKind::WouldBlock => tokio::time::sleep(RETRY_INTERVAL).await,
            Err(error) => return Err(error),
        }
    }
}
