//! Connects and listens over TCP or over a Unix socket.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;
use std::{fmt, io};

use netbelt_base::tcp::{self, Listen};
use netbelt_base::unix;
use tokio::net::{TcpListener, TcpStream};

/// The address and socket options with which a client connects to its server.
#[derive(Clone, Debug)]
pub enum Route {
    Tcp {
        /// The server's addresses, in the order in which they are tried.
        to: Vec<SocketAddr>,
        /// The local address to bind. If `None`, the system chooses it.
        from: Option<SocketAddr>,
        /// Idle time after which a TCP keepalive probe is sent.
        keep_alive: Option<Duration>,
    },
    Unix(PathBuf),
}

impl Route {
    pub async fn connect(&self) -> io::Result<TcpStream> {
        let (stream, keep_alive) = match self {
            Self::Unix(path) => return unix::connect(path).await,
            Self::Tcp { to, from: None, keep_alive } => (tcp::connect_to(to).await?, keep_alive),
            Self::Tcp { to, from: Some(from), keep_alive } => (tcp::connect_from(*from, to).await?, keep_alive),
        };
        if let Some(time) = keep_alive {
            tcp::keep_alive(&stream, *time)?;
        }
        Ok(stream)
    }
}

#[derive(Debug)]
pub enum Listener {
    Tcp(TcpListener),
    Unix(unix::Listener),
}

/// The identity of a client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Peer {
    Address(SocketAddr),
    /// The process id of a Unix socket client. It is unknown if the client runs in another container.
    Process(Option<i32>),
}

impl fmt::Display for Peer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Address(addr) => addr.fmt(f),
            Self::Process(Some(number)) => write!(f, "process {number}"),
            Self::Process(None) => f.write_str("a process"),
        }
    }
}

impl Listen for Listener {
    type Peer = Peer;

    async fn accept(&self) -> io::Result<(TcpStream, Peer)> {
        match self {
            Self::Tcp(listener) => listener.accept().await.map(|(stream, addr)| (stream, Peer::Address(addr))),
            Self::Unix(listener) => listener.accept().await.map(|(stream, process)| (stream, Peer::Process(process))),
        }
    }
}
