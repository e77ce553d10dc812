//! Errors in setting up a UDP socket.

use std::io;
use std::net::SocketAddr;

use netbelt_base::address::ResolveError;

use crate::group::Group;

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("{0}")]
    Resolve(#[from] ResolveError),
    #[error("cannot listen on {addr}: {reason}")]
    Bind { addr: SocketAddr, reason: io::Error },
    /// The source address cannot be bound.
    #[error("cannot send from {addr}: {reason}")]
    Source { addr: SocketAddr, reason: io::Error },
    /// A socket cannot be created or configured.
    #[error("cannot {what}: {reason}")]
    Setup {
        /// The action that failed, such as "set the TTL".
        what: String,
        reason: io::Error,
    },
    #[error("cannot join {group}: {reason}")]
    Join { group: Group, reason: io::Error },
    /// No interface has the requested name or address.
    #[error("there is no network interface '{name}' (available: {known})")]
    NoInterface {
        name: String,
        /// Comma-separated names of the existing interfaces.
        known: String,
    },
    /// The destination is a broadcast address, but broadcasts are not enabled.
    #[error("{addr} is a broadcast address")]
    Broadcast { addr: SocketAddr },
    /// There is no route to the destination.
    #[error("cannot reach {addr}: {reason}")]
    Unreachable { addr: SocketAddr, reason: io::Error },
}

/// Returns a closure that wraps an OS error in [`Error::Setup`].
pub(super) fn setup<E: Into<io::Error>>(what: &str) -> impl FnOnce(E) -> Error + '_ {
    move |reason| Error::Setup { what: what.to_owned(), reason: reason.into() }
}
