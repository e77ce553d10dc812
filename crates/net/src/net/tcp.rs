//! Binds, connects and accepts TCP sockets for all tools, with errors that name the failed step.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use nix::sys::socket::{setsockopt, sockopt::IpBindAddressNoPort};
use socket2::{Domain, Protocol, SockRef, Socket, TcpKeepalive, Type};
use thiserror::Error;
use tokio::net::{TcpListener, TcpSocket, TcpStream};

use super::address::{ResolveError, resolve};
use super::bind::{BindError, bind_first};
use netbelt_protocols::defaults::{ACCEPT_PAUSE, BACKLOG};

/// Number of file descriptors that client connections may not use. They are kept for log files, peer connections and the runtime.
const RESERVED_FILES: usize = 64;

#[derive(Debug, Error)]
pub enum ConnectError {
    #[error("{0}")]
    Resolve(#[from] ResolveError),
    #[error("cannot connect to {addr}: connection refused")]
    Refused { addr: String },
    #[error("cannot connect to {addr}: no answer within {}", humantime::format_duration(*.after))]
    TimedOut { addr: String, after: Duration },
    /// A local failure: this host has no free file descriptor, no free port or no permission.
    #[error("cannot connect to {addr}: {source}")]
    Local { addr: String, source: io::Error },
    /// Any other failure, typically a missing route to the host.
    #[error("cannot connect to {addr}: {source}")]
    Unreachable { addr: String, source: io::Error },
}

/// Connects to the first reachable address of `addr` (a `host:port`) and sets `TCP_NODELAY`. `timeout` covers all attempts.
///
/// # Errors
/// If no connection is made. The error is that of the last address tried.
pub async fn connect(addr: &str, timeout: Duration) -> Result<TcpStream, ConnectError> {
    let attempt = async { connect_to(&resolve(addr).await?).await.map_err(|source| failed(addr, timeout, source)) };
    let late = |_| ConnectError::TimedOut { addr: addr.to_owned(), after: timeout };
    tokio::time::timeout(timeout, attempt).await.map_err(late)?
}

/// Resolves `addr` and connects, for callers that have their own timeout and error messages.
///
/// # Errors
/// If `addr` cannot be resolved, or all its addresses fail. In that case the last error is returned.
pub async fn dial(addr: &str) -> io::Result<TcpStream> {
    connect_to(&resolve(addr).await?).await
}

/// Connects to the first reachable address in `addrs` and sets `TCP_NODELAY`. If all addresses fail, returns the last error.
pub async fn connect_to(addrs: &[SocketAddr]) -> io::Result<TcpStream> {
    let stream = TcpStream::connect(addrs).await?;
    stream.set_nodelay(true)?;
    Ok(stream)
}

/// Connects to the first reachable address in the list `to`. `from` is the local address, in which port 0 selects a free port.
///
/// # Errors
/// If all addresses fail, returns the last error. Also fails if no address has the IP version of the local address.
pub async fn connect_from(from: SocketAddr, to: &[SocketAddr]) -> io::Result<TcpStream> {
    let mut last = io::Error::new(io::ErrorKind::AddrNotAvailable, "one address is of IPv4, the other of IPv6");
    for to in to.iter().filter(|to| to.is_ipv4() == from.is_ipv4()) {
        let connected = match bound_to(from) {
            Ok(socket) => socket.connect(*to).await,
            Err(error) => Err(io::Error::new(error.kind(), format!("from {from}: {error}"))),
        };
        match connected {
            Ok(stream) => return Ok(stream),
            Err(error) => last = error,
        }
    }
    Err(last)
}

fn bound_to(from: SocketAddr) -> io::Result<TcpSocket> {
    let socket = if from.is_ipv4() { TcpSocket::new_v4()? } else { TcpSocket::new_v6()? };
    if from.port() == 0 {
        setsockopt(&socket, IpBindAddressNoPort, &true)?; // lets connections to different servers share a port
    } else {
        socket.set_reuseaddr(true)?; // a connection of an earlier process may linger on this port
    }
    socket.bind(from)?;
    socket.set_nodelay(true)?;
    Ok(socket)
}

/// Enables TCP keep-alive. The first probe is sent after `time` without traffic, and unanswered probes are repeated every `time`.
pub fn keep_alive(stream: &TcpStream, time: Duration) -> io::Result<()> {
    SockRef::from(stream).set_tcp_keepalive(&TcpKeepalive::new().with_time(time).with_interval(time))
}

/// Classifies the I/O error of an attempt to connect to `addr`.
pub fn failed(addr: &str, timeout: Duration, source: io::Error) -> ConnectError {
    use io::ErrorKind::{AddrInUse, AddrNotAvailable, ConnectionRefused, PermissionDenied, TimedOut};
    let addr = addr.to_owned();
    match source.kind() {
        ConnectionRefused => ConnectError::Refused { addr },
        TimedOut => ConnectError::TimedOut { addr, after: timeout },
        AddrInUse | AddrNotAvailable | PermissionDenied => ConnectError::Local { addr, source },
        _ if is_exhaustion(&source) => ConnectError::Local { addr, source },
        _ => ConnectError::Unreachable { addr, source },
    }
}

/// Listens on the first usable address in `addrs`. If none is usable, returns the last error. `listen` names the address in errors.
/// A socket on `[::]` also accepts IPv4.
pub fn bind(listen: &str, addrs: &[SocketAddr]) -> Result<TcpListener, BindError> {
    bind_first(listen, addrs, bind_to)
}

fn bind_to(addr: SocketAddr) -> io::Result<TcpListener> {
    let socket = Socket::new(Domain::for_address(addr), Type::STREAM.nonblocking(), Some(Protocol::TCP))?;
    socket.set_reuse_address(true)?; // allows binding while old connections linger, but not while another socket listens
    if addr.is_ipv6() {
        socket.set_only_v6(!addr.ip().is_unspecified())?;
    }
    socket.bind(&addr.into())?;
    socket.listen(BACKLOG)?;
    TcpListener::from_std(socket.into())
}

pub trait Listen {
    /// Identifies the connecting client, for example by its address.
    type Peer;

    /// Waits for the next connection. Cancelling the future does not lose a connection.
    fn accept(&self) -> impl Future<Output = io::Result<(TcpStream, Self::Peer)>> + Send;
}

impl Listen for TcpListener {
    type Peer = SocketAddr;

    fn accept(&self) -> impl Future<Output = io::Result<(TcpStream, SocketAddr)>> + Send {
        self.accept()
    }
}

/// Accepts connections indefinitely. If file descriptors run out, it waits and retries instead of failing or spinning.
#[derive(Debug)]
pub struct Acceptor<L = TcpListener> {
    listener: L,
    has_logged_exhaustion: bool,
}

impl<L: Listen> Acceptor<L> {
    pub const fn new(listener: L) -> Self {
        Self { listener, has_logged_exhaustion: false }
    }

    /// Waits for the next connection. Cancelling the future does not lose a connection.
    pub async fn next(&mut self) -> (TcpStream, L::Peer) {
        loop {
            match self.listener.accept().await {
                Ok(accepted) => {
                    self.has_logged_exhaustion = false;
                    return accepted;
                }
                Err(error) if is_exhaustion(&error) => {
                    // Pause until open connections close and free their resources. Meanwhile, new clients wait in the listen backlog.
                    if !std::mem::replace(&mut self.has_logged_exhaustion, true) {
                        tracing::error!("cannot accept connections until others close: {error}");
                    }
                    tokio::time::sleep(ACCEPT_PAUSE).await;
                }
                // Only this connection failed. The listener still works.
                Err(error) => tracing::debug!("a connection failed before it was accepted: {error}"),
            }
        }
    }
}

/// Returns true if the error means a lack of file descriptors, memory or buffers.
fn is_exhaustion(error: &io::Error) -> bool {
    use rustix::io::Errno;
    let exhausted = [Errno::MFILE, Errno::NFILE, Errno::NOBUFS, Errno::NOMEM];
    exhausted.iter().any(|errno| error.raw_os_error() == Some(errno.raw_os_error()))
}

/// Returns the maximum number of connections: `wanted`, or fewer if the open-file limit is too low. `RESERVED_FILES` descriptors are kept
/// for other uses, but connections always get at least a quarter of the limit.
pub fn most_connections(wanted: usize) -> usize {
    let files = rustix::process::getrlimit(rustix::process::Resource::Nofile).current;
    let files = files.map_or(usize::MAX, |files| usize::try_from(files).unwrap_or(usize::MAX));
    wanted.min(files.saturating_sub(RESERVED_FILES).max(files / 4))
}
