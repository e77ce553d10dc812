//! The command-line tools. Each tool has one module, which parses its arguments and calls the rest of the library.

mod append;
mod backup_source;
mod backup_target;
pub mod belt_view;
pub mod bully_elect;
mod client;
mod default_nodes;
mod dht;
pub mod dht_get;
pub mod dht_node;
pub mod dht_put;
mod guard;
mod health;
mod invocation;
mod key_options;
mod keygen;
pub(crate) mod netbelt;
pub mod netsim;
mod node;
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

use std::fmt::Display;
use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::path::PathBuf;

use hdrhistogram::Histogram;
use netbelt_base::helpers::{at, counted};
use serde::Serialize;

use crate::command::{Failure, Kind, OrFail, Output, measure};
use netbelt_base::address::{self, ResolveError};
use netbelt_base::bind::BindError;
use netbelt_base::threads;
use netbelt_udp as datagram;

/// Converts a bind error to a `Failure` with an exit code and a remedy.
fn bind_failure(error: BindError) -> Failure {
    let (kind, remedy) = match &error {
        BindError::Resolve(error) => (resolve_kind(error), String::new()),
        BindError::Port { source, .. } => (Kind::Local, bind_remedy(source, "--listen", "")),
    };
    Failure::of(kind, error).remedy(remedy)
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
    address::resolve(addr).await.map_err(|error| Failure::of(resolve_kind(&error), error))
}

/// Converts a UDP socket error to a `Failure` with an exit code and a remedy.
fn udp_failure(error: datagram::Error) -> Failure {
    use datagram::Error;
    let (kind, remedy) = match &error {
        Error::Resolve(error) => (resolve_kind(error), String::new()),
        Error::Broadcast { .. } => (Kind::Usage, ". Pass --broadcast to send to all hosts of the network".into()),
        Error::Unreachable { .. } => (Kind::Unreachable, String::new()),
        Error::Bind { reason, .. } => (Kind::Local, bind_remedy(reason, "--listen", " with --listen")),
        Error::Source { reason, .. } => {
            (Kind::Local, bind_remedy(reason, "--source, or 0 for a free one", " with --source"))
        }
        Error::Join { reason, .. } => (Kind::Local, join_remedy(reason).into()),
        Error::Setup { .. } | Error::NoInterface { .. } => (Kind::Local, String::new()),
    };
    Failure::of(kind, error).remedy(remedy)
}

/// `port_option` ends the remedy for a port in use, and `end` the other remedies.
fn bind_remedy(reason: &io::Error, port_option: &str, end: &str) -> String {
    match reason.kind() {
        ErrorKind::AddrInUse => format!(". Choose another port with {port_option}"),
        ErrorKind::AddrNotAvailable => format!(". Choose an address of this machine{end}"),
        ErrorKind::PermissionDenied => format!(". Ports below 1024 need root: choose a higher one{end}"),
        _ => String::new(),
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
    getrandom::u64().or_local(|| "cannot get random numbers from the system")
}

/// Returns the directory in the XDG `variable`, or else `in_home` in the home directory. A relative path counts as unset.
fn user_dir(variable: &str, in_home: &str) -> Option<PathBuf> {
    let given = std::env::var_os(variable).map(PathBuf::from).filter(|dir| dir.is_absolute());
    given.or_else(|| Some(std::env::home_dir().filter(|dir| dir.is_absolute())?.join(in_home)))
}

fn interrupted(signal: u8) -> Failure {
    Failure::new(Kind::Interrupted { signal }, "interrupted")
}

/// Prints the statistics so far: as JSON on stdout, or as text on stderr, because stdout has the data.
fn print_interval(output: &Output, interval: &(impl Serialize + Display)) -> Result<(), Failure> {
    output.beside(false).result(interval, || interval.to_string())
}

/// Returns a JSON object with the percentiles of `latency`.
fn with_quantiles(prefix: &str, latency: &Histogram<u64>) -> serde_json::Value {
    let mut json = serde_json::json!({});
    measure::quantiles(&mut json, prefix, latency);
    json
}
