//! The Unix socket through which other subcommands send requests to `sync-peer run`. Each request and each response is one JSON line.
//!
//! The socket is the file `.sync/control`. If the disk cannot hold a socket, as with FAT, exFAT and some network mounts, the socket gets a
//! random name in Linux's abstract namespace, or else in `/tmp`, and `.sync/control.json` records this name. Any user can connect to such a
//! name, or take it once it is free, so both ends check the user of the other end.

use std::fs::{self, Permissions};
use std::io::{self, ErrorKind};
use std::os::fd::OwnedFd;
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::mpsc::Sender;
use std::time::Duration;

use netbelt_base::line_reader::{Line, LineReader};
use netbelt_base::tcp::{self, Acceptor, Listen};
use netbelt_wire::defaults::BACKLOG;
use rustix::io::Errno;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use socket2::{Domain, SockAddr, Socket, Type};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpStream, UnixListener, UnixStream};
use tokio::sync::mpsc::UnboundedSender;
use tokio::sync::{Semaphore, SetOnce, oneshot};
use tokio::time::{Instant, sleep, timeout};

use super::connect::Connections;
use super::engine_thread::Input;
use super::error::{Error, Obstacle};
use super::home::{self, Home};
use super::request::{Request, Response};
use super::socket_path::{SHORT_DIRECTORY, SocketPath};
use super::status::SyncStatus;
use crate::peer::noise::End;

/// Maximum size of a request. A path has up to 32 KiB, and hexadecimal encoding doubles its size.
const MAX_REQUEST_BYTES: usize = 128 << 10;
/// Maximum number of concurrent requests, if the open-file limit allows it. Further commands wait to be accepted.
const MAX_CLIENTS: usize = 1000;
/// Time for which a command retries if the directory is locked but has no socket, because the process may be starting or stopping.
pub const START_TIMEOUT: Duration = Duration::from_secs(2);
const RETRY_INTERVAL: Duration = Duration::from_millis(20);
/// Time limit for requests that are answered immediately, such as `Status`.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(10);
const VERIFY_TIMEOUT: Duration = Duration::from_secs(2);
const NAME_PREFIX: &str = "sync-peer-";
const ROOT: u32 = 0;
/// After this line, the socket carries the connection of a peer.
const TUNNEL: &str = r#"{"ask":"tunnel"}"#;

/// The content of `.sync/control.json`.
#[derive(Serialize, Deserialize)]
struct OutsideSocket {
    name: String,
    /// The user of the process that listens.
    uid: u32,
    /// False for an abstract name.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    is_file: bool,
}

impl OutsideSocket {
    fn file(dir: &Path) -> PathBuf {
        dir.join(".sync/control.json")
    }

    fn path(&self) -> String {
        if self.is_file { format!("{SHORT_DIRECTORY}/{}", self.name) } else { format!("\0{}", self.name) }
    }

    /// Removes the record of an earlier process, and its socket file.
    fn remove(dir: &Path) {
        let record = fs::read(Self::file(dir)).ok().and_then(|text| serde_json::from_slice::<Self>(&text).ok());
        let has_own_file = |record: &Self| {
            record.is_file
                && record.name.strip_prefix(NAME_PREFIX).is_some_and(|rest| u64::from_str_radix(rest, 16).is_ok())
        };
        if let Some(record) = record.filter(has_own_file) {
            let _ = fs::remove_file(record.path());
        }
        let _ = fs::remove_file(Self::file(dir));
    }
}

struct Listener {
    listener: UnixListener,
    /// True if the permissions of the socket file keep other users out.
    is_private: bool,
}

impl Listener {
    fn on_disk(dir: &Path) -> io::Result<Self> {
        let path = SocketPath::of(dir)?;
        let socket = new_socket()?;
        let _ = fs::remove_file(&path); // remove the stale socket of an earlier process
        if let Err(error) = socket.bind(&SockAddr::unix(&path)?) {
            let _ = fs::remove_file(&path); // some FUSE drivers leave a regular file
            return Err(error);
        }
        // Some disks reject or ignore a change of permissions.
        let file = path.make_private().and_then(|()| fs::symlink_metadata(&path));
        netbelt_os::folder::give_new_socket(path.as_ref());
        OutsideSocket::remove(dir); // the directory may have been on another disk
        Self::listen(socket, file.is_ok_and(|file| file.mode() & 0o077 == 0 && file.uid() == own_uid()))
    }

    fn outside(dir: &Path) -> io::Result<Self> {
        let number = getrandom::u64().map_err(io::Error::other)?;
        let is_file = !netbelt_os::has_linux_calls();
        let record = OutsideSocket { name: format!("{NAME_PREFIX}{number:016x}"), uid: own_uid(), is_file };
        let socket = new_socket()?;
        socket.bind(&SockAddr::unix(record.path())?)?;
        if is_file {
            fs::set_permissions(record.path(), Permissions::from_mode(0o600))?;
        }
        OutsideSocket::remove(dir);
        let listener = Self::listen(socket, false)?;
        home::write(&OutsideSocket::file(dir), &serde_json::to_vec(&record)?).map_err(io::Error::other)?;
        Ok(listener)
    }

    fn listen(socket: Socket, is_private: bool) -> io::Result<Self> {
        socket.listen(BACKLOG)?;
        Ok(Self { listener: UnixListener::from_std(OwnedFd::from(socket).into())?, is_private })
    }
}

/// Returns only connections that may send requests. They have the type `TcpStream`, as in [`netbelt_base::unix`].
impl Listen for Listener {
    type Peer = ();

    async fn accept(&self) -> io::Result<(TcpStream, ())> {
        let (stream, _) = self.listener.accept().await?;
        let client = stream.peer_cred()?.uid();
        if !self.is_private && !may_command(client, own_uid()) {
            return Err(io::Error::new(ErrorKind::PermissionDenied, format!("user {client} may not send requests")));
        }
        Ok((TcpStream::from_std(OwnedFd::from(stream.into_std()?).into())?, ()))
    }
}

fn new_socket() -> io::Result<Socket> {
    netbelt_os::socket::nonblocking(Domain::UNIX, Type::STREAM, None)
}

fn own_uid() -> u32 {
    rustix::process::geteuid().as_raw()
}

/// Returns true if the user `client` may send requests to a process of the user `server`.
const fn may_command(client: u32, server: u32) -> bool {
    client == server || client == ROOT
}

/// A request, and the place for its response.
pub(super) struct Call {
    pub(super) request: Request,
    pub(super) reply_to: oneshot::Sender<Response>,
}

/// The part of the process that answers.
#[derive(Clone)]
enum Server {
    Engine {
        inputs: Sender<Input>,
        connections: Arc<SetOnce<Arc<Connections>>>,
    },
    /// The source of a backup, which has no connections of peers.
    Source(UnboundedSender<Call>),
}

/// Binds the control socket, and spawns a task that serves requests until the process exits. The caller must hold the lock of `dir`.
pub(super) fn serve(
    dir: &Path,
    to_engine: Sender<Input>,
    connections: Arc<SetOnce<Arc<Connections>>>,
) -> io::Result<()> {
    spawn_server(dir, Server::Engine { inputs: to_engine, connections })
}

/// Like [`serve`], for the link of a backup.
pub(super) fn serve_link(link: &Home, calls: UnboundedSender<Call>) -> io::Result<()> {
    spawn_server(&link.base, Server::Source(calls))
}

fn spawn_server(dir: &Path, server: Server) -> io::Result<()> {
    let mut acceptor = Acceptor::new(Listener::on_disk(dir).or_else(|error| {
        tracing::debug!("cannot create .sync/control, so a socket outside the directory is used: {error}");
        Listener::outside(dir)
    })?);
    tokio::spawn(async move {
        let turns = Arc::new(Semaphore::new(tcp::most_connections(MAX_CLIENTS)));
        loop {
            let turn = Arc::clone(&turns).acquire_owned().await.ok(); // the semaphore is never closed
            let (stream, ()) = acceptor.next().await;
            let server = server.clone();
            tokio::spawn(async move {
                if let Err(error) = serve_connection(stream, &server).await {
                    tracing::debug!("cannot answer a request of another command: {error}");
                }
                drop(turn);
            });
        }
    });
    Ok(())
}

async fn serve_connection(stream: TcpStream, server: &Server) -> io::Result<()> {
    let (reads, mut writes) = stream.into_split();
    let mut lines = LineReader::new(BufReader::new(reads), MAX_REQUEST_BYTES);
    let Some(Line::Whole(line) | Line::Unterminated(line)) = lines.next_line().await? else {
        return Err(ErrorKind::InvalidData.into());
    };
    if let Server::Engine { connections, .. } = server
        && line == TUNNEL.as_bytes()
    {
        return connections
            .wait()
            .await
            .run_tunnel(lines.get_mut(), writes, End::Listens)
            .await
            .map_err(io::Error::other);
    }
    let request = serde_json::from_slice(&line)?;
    let (reply_to, answer) = oneshot::channel();
    // If the receiver has stopped, `answer` fails below.
    match server {
        Server::Engine { inputs, .. } => drop(inputs.send(Input::Request { request, reply_to })),
        Server::Source(calls) => drop(calls.send(Call { request, reply_to })),
    }
    let answer: Response = tokio::select! {
        answer = answer => answer.unwrap_or_else(|_| Err("sync-peer run stopped before it answered".to_owned())),
        _ = lines.get_mut().read_u8() => return Ok(()), // the client has disconnected
    };
    writes.write_all((serde_json::to_string(&answer)? + "\n").as_bytes()).await
}

/// Connects to the socket of `dir`. Returns `None` if no process listens.
async fn connect(dir: &Path) -> io::Result<Option<Result<UnixStream, Obstacle>>> {
    let is_absent = |error: &io::Error| {
        matches!(error.kind(), ErrorKind::NotFound | ErrorKind::ConnectionRefused)
            || Errno::from_io_error(error) == Some(Errno::NOTSOCK) // macOS's error for another kind of file
    };
    let path = SocketPath::of(dir)?;
    let error = match UnixStream::connect(&path).await {
        Ok(stream) => return Ok(Some(Ok(stream))),
        // The socket outlives its process, which may have been root's.
        Err(error) if error.kind() == ErrorKind::PermissionDenied && !home::is_locked(dir) => return Ok(None),
        Err(error) => error,
    };
    let text = match fs::read(OutsideSocket::file(dir)) {
        Err(absent) if is_absent(&absent) => return if is_absent(&error) { Ok(None) } else { Err(error) },
        text => text?,
    };
    // The next process replaces a damaged record.
    let Ok(record) = serde_json::from_slice::<OutsideSocket>(&text) else { return Ok(None) };
    // The record outlives its process, and another program may have taken the name since.
    if !home::is_locked(dir) {
        return Ok(None);
    }
    let stream = match UnixStream::connect(record.path()).await {
        Err(error) if is_absent(&error) => return Ok(None),
        Err(_) if !may_command(own_uid(), record.uid) => return Ok(Some(Err(Obstacle::OtherUser(record.uid)))),
        stream => stream?,
    };
    match stream.peer_cred()?.uid() {
        server if server != record.uid => Ok(None),
        server if may_command(own_uid(), server) => Ok(Some(Ok(stream))),
        server => Ok(Some(Err(Obstacle::OtherUser(server)))),
    }
}

/// Opens a connection on which the running process expects a peer. Returns `None` if the process cannot be reached.
pub(super) async fn tunnel(home: &Home) -> Option<UnixStream> {
    let mut stream = connect(&home.base).await.ok()??.ok()?;
    stream.write_all(format!("{TUNNEL}\n").as_bytes()).await.ok().map(|()| stream)
}

/// Sends a request to the process that synchronises the directory. Returns `None` if no process holds the lock of the directory.
pub async fn send<T: DeserializeOwned>(home: &Home, request: &Request) -> Result<Option<Response<T>>, Error> {
    let dir = &home.base;
    let deadline = Instant::now() + START_TIMEOUT;
    let no_answer = |error| Error::NoAnswer(home.root.clone(), Some(error));
    loop {
        match connect(dir).await.map_err(no_answer)? {
            Some(Ok(stream)) => return exchange(stream, request).await.map(Some).map_err(no_answer),
            Some(Err(obstacle)) => return Err(Error::Unreachable(home.root.clone(), obstacle)),
            None if !home::is_locked(dir) => return Ok(None),
            None if Instant::now() >= deadline => {
                return Err(Error::Unreachable(home.root.clone(), Obstacle::NoSocket));
            }
            None => sleep(RETRY_INTERVAL).await,
        }
    }
}

/// Like `send`, but with a time limit. For requests that get an immediate response.
pub async fn send_quick<T: DeserializeOwned>(home: &Home, request: &Request) -> Result<Option<Response<T>>, Error> {
    timeout(RESPONSE_TIMEOUT, send(home, request)).await.map_err(|_| Error::NoAnswer(home.root.clone(), None))?
}

/// Returns the status of the running process, or `None` after any failure.
pub async fn status(home: &Home) -> Option<SyncStatus> {
    send_quick(home, &Request::Status).await.ok()??.ok()
}

/// Returns the status of the running process. A peer is in sync only if it has scanned its unwatched directories during this call.
pub async fn verified_status(home: &Home) -> Result<Option<Response<SyncStatus>>, Error> {
    let asked = match send_quick::<Vec<String>>(home, &Request::Verify).await? {
        Some(Ok(asked)) => asked,
        Some(Err(why)) => return Ok(Some(Err(why))),
        None => return Ok(None),
    };
    if !asked.is_empty() {
        // After the time limit, the status shows the peers that have not answered as not in sync.
        drop(timeout(VERIFY_TIMEOUT, send::<()>(home, &Request::Verified)).await);
    }
    let mut status = send_quick::<SyncStatus>(home, &Request::Status).await?;
    // Clear "in sync" for the peers that have reached it only after the request to scan.
    for (peer, is_in_step) in status.iter_mut().flatten().flat_map(|status| &mut status.peers) {
        *is_in_step &= asked.contains(peer);
    }
    Ok(status)
}

async fn exchange<T: DeserializeOwned>(mut stream: UnixStream, request: &Request) -> io::Result<Response<T>> {
    stream.write_all((serde_json::to_string(request)? + "\n").as_bytes()).await?;
    let mut answer = Vec::new();
    BufReader::new(&mut stream).read_until(b'\n', &mut answer).await?;
    if answer.is_empty() {
        return Err(io::Error::new(ErrorKind::UnexpectedEof, "the process stopped"));
    }
    Ok(serde_json::from_slice(&answer)?)
}
