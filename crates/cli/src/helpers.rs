//! Calls to the system that most tools make, and their failures.

use std::io::{self, ErrorKind};
use std::net::SocketAddr;

use netbelt_base::address::{self, ResolveError};
use netbelt_base::bind::BindError;
use netbelt_base::threads;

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
