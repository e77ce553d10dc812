//! Calls to the system that most tools make, and their failures.

use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::time::Duration;

use netbelt_base::address::{self, ResolveError};
use netbelt_base::bind::BindError;
use netbelt_base::tcp::{self, ConnectError};
use netbelt_base::threads;
use tokio::net::TcpStream;

use crate::{Failure, Kind, OrFail};

/// Converts a bind error to a `Failure` with an exit code and a remedy.
pub fn bind_failure(error: BindError) -> Failure {
    let (kind, remedy) = match &error {
        BindError::Resolve(error) => (resolve_kind(error), String::new()),
        BindError::Port { source, .. } => (Kind::Local, bind_remedy(source, "--listen", "")),
    };
    Failure::of(kind, error).remedy(remedy)
}

/// Returns the exit code for a failed name resolution.
pub fn resolve_kind(error: &ResolveError) -> Kind {
    match error {
        ResolveError::NotFound { source, .. } if threads::none_left(source) => Kind::Local,
        ResolveError::NotFound { .. } => Kind::NameNotFound,
        ResolveError::NoInterface { .. } => Kind::Local,
        ResolveError::NoZone { .. } => Kind::Usage,
    }
}

/// Resolves `addr` to socket addresses, in the order in which to try them.
pub async fn resolve(addr: &str) -> Result<Vec<SocketAddr>, Failure> {
    address::resolve(addr).await.map_err(|error| Failure::of(resolve_kind(&error), error))
}

/// Returns the exit code for a failed connection attempt.
pub fn connect_kind(error: &ConnectError) -> Kind {
    match error {
        ConnectError::Resolve(error) => resolve_kind(error),
        ConnectError::Refused { .. } => Kind::Refused,
        ConnectError::TimedOut { .. } => Kind::Deadline,
        ConnectError::Local { .. } => Kind::Local,
        ConnectError::Unreachable { .. } => Kind::Unreachable,
    }
}

/// Connects to the first reachable address of `HOST:PORT`, and sets `TCP_NODELAY`. `timeout` covers the name's look-up and all attempts.
///
/// # Errors
/// The failure names the address, and its [`Kind`] gives the cause, such as [`Kind::Refused`] or [`Kind::Deadline`].
pub async fn connect(addr: &str, timeout: Duration) -> Result<TcpStream, Failure> {
    tcp::connect(addr, timeout).await.map_err(|error| Failure::of(connect_kind(&error), error))
}

/// `port_option` ends the remedy for a port in use, and `end` the other remedies.
pub fn bind_remedy(reason: &io::Error, port_option: &str, end: &str) -> String {
    match reason.kind() {
        ErrorKind::AddrInUse => format!(". Choose another port with {port_option}"),
        ErrorKind::AddrNotAvailable => format!(". Choose an address of this machine{end}"),
        ErrorKind::PermissionDenied => format!(". Ports below 1024 need root: choose a higher one{end}"),
        _ => String::new(),
    }
}

/// Returns a random number from the operating system.
pub fn entropy() -> Result<u64, Failure> {
    getrandom::u64().or_local(|| "cannot get random numbers from the system")
}

pub fn interrupted(signal: u8) -> Failure {
    Failure::new(Kind::Interrupted { signal }, "interrupted")
}
