//! The command-line tools. Each tool has one module, which parses its arguments and calls the rest of the library.

mod append;
mod backup_target;
pub mod belt_view;
pub mod bully_elect;
mod dht;
pub mod dht_get;
pub mod dht_node;
pub mod dht_put;
mod health;
mod invocation;
mod key_options;
mod keygen;
pub(crate) mod netbelt;
pub mod netsim;
mod node;
mod node_status;
pub mod raft_ctl;
pub mod raft_node;
pub mod replica_node;
mod screen;
mod status_table;
pub mod sync_peer;
pub mod tcp_echo;
pub mod udp_listen;
pub mod udp_send;
pub mod worker_pool;

use std::io::{self, ErrorKind};
use std::net::SocketAddr;

use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use tokio::time::Instant;

use crate::command::{Failure, Kind};
use crate::datagram;
use crate::net::address::{self, ResolveError};
use crate::net::bind::BindError;
use crate::threads;

/// Converts a bind error to a `Failure` with an exit code and a remedy.
fn bind_failure(error: &BindError) -> Failure {
    let (kind, remedy) = match error {
        BindError::Resolve(error) => (resolve_kind(error), ""),
        BindError::Port { source, .. } => (
            Kind::Local,
            match source.kind() {
                ErrorKind::AddrInUse => ". Choose another port with --listen",
                ErrorKind::AddrNotAvailable => ". Choose an address of this machine",
                ErrorKind::PermissionDenied => ". Ports below 1024 need root: choose a higher one",
                _ => "",
            },
        ),
    };
    Failure::new(kind, format!("{error}{remedy}"))
}

/// Returns the exit code for a failed name resolution.
fn resolve_kind(error: &ResolveError) -> Kind {
    match error {
        ResolveError::NotFound { source, .. } if threads::none_left(source) => Kind::Local,
        ResolveError::NotFound { .. } => Kind::NameNotFound,
        ResolveError::NoInterface { .. } => Kind::Local,
        ResolveError::NoZone { .. } => Kind::Usage,
    }
}

/// Resolves `addr` to socket addresses, in the order in which to try them.
async fn resolve(addr: &str) -> Result<Vec<SocketAddr>, Failure> {
    address::resolve(addr).await.map_err(|error| Failure::new(resolve_kind(&error), error.to_string()))
}

/// Converts a UDP socket error to a `Failure` with an exit code and a remedy.
fn udp_failure(error: &datagram::Error) -> Failure {
    let (kind, remedy) = match error {
        datagram::Error::Resolve(error) => (resolve_kind(error), ""),
        datagram::Error::Broadcast { .. } => (Kind::Usage, ". Pass --broadcast to send to all hosts of the network"),
        datagram::Error::Unreachable { .. } => (Kind::Unreachable, ""),
        datagram::Error::Bind { reason, .. } => (Kind::Local, bind_remedy(reason)),
        datagram::Error::Source { reason, .. } => (Kind::Local, source_remedy(reason)),
        datagram::Error::Join { reason, .. } => (Kind::Local, join_remedy(reason)),
        datagram::Error::Setup { .. } | datagram::Error::NoInterface { .. } => (Kind::Local, ""),
    };
    Failure::new(kind, format!("{error}{remedy}"))
}

fn bind_remedy(reason: &io::Error) -> &'static str {
    match reason.kind() {
        ErrorKind::AddrInUse => ". Choose another port with --listen",
        ErrorKind::AddrNotAvailable => ". Choose an address of this machine with --listen",
        ErrorKind::PermissionDenied => ". Ports below 1024 need root: choose a higher one with --listen",
        _ => "",
    }
}

fn source_remedy(reason: &io::Error) -> &'static str {
    match reason.kind() {
        ErrorKind::AddrInUse => ". Choose another port with --source, or 0 for a free one",
        ErrorKind::AddrNotAvailable => ". Choose an address of this machine with --source",
        ErrorKind::PermissionDenied => ". Ports below 1024 need root: choose a higher one with --source",
        _ => "",
    }
}

fn join_remedy(reason: &io::Error) -> &'static str {
    match reason.raw_os_error() {
        Some(nix::libc::ENODEV) => ". There is no route to the group: name the interface, as in 239.1.2.3%eth0",
        Some(nix::libc::EADDRINUSE) => " (this group was joined before)",
        Some(nix::libc::ENOBUFS) => ". The limit of groups is reached: see net.ipv4.igmp_max_memberships",
        _ => "",
    }
}

/// Returns a random number from the operating system.
fn entropy() -> Result<u64, Failure> {
    getrandom::u64().map_err(|error| Failure::local(format!("cannot get random numbers from the system: {error}")))
}

/// Sleeps until `time`, or for ever if `time` is `None`.
async fn at(time: Option<Instant>) {
    match time {
        Some(time) => tokio::time::sleep_until(time).await,
        None => std::future::pending().await,
    }
}

/// Percent-encodes a text for a path or a query.
fn encoded(text: &str) -> String {
    utf8_percent_encode(text, NON_ALPHANUMERIC).to_string()
}

/// Formats a count with a singular or plural noun: `1 packet`, `2 packets`.
fn counted(count: u64, what: &str) -> String {
    format!("{count} {what}{}", if count == 1 { "" } else { "s" })
}
