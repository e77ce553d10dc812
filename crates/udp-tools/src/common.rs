//! The remedies and the statistics that both tools print.

use std::fmt::Display;
use std::io;

use hdrhistogram::Histogram;
use netbelt_cli::helpers::{bind_remedy, resolve_kind};
use netbelt_cli::{Failure, Kind, Output, measure};
use netbelt_udp::Error;
use serde::Serialize;

/// Converts a UDP socket error to a `Failure` with an exit code and a remedy.
pub(crate) fn udp_failure(error: Error) -> Failure {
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

fn join_remedy(reason: &io::Error) -> &'static str {
    match reason.raw_os_error() {
        Some(nix::libc::ENODEV) => ". There is no route to the group: name the interface, as in 239.1.2.3%eth0",
        Some(nix::libc::EADDRINUSE) => " (this group was joined before)",
        Some(nix::libc::ENOBUFS) => ". The limit of groups is reached: see net.ipv4.igmp_max_memberships",
        _ => "",
    }
}

/// Prints the statistics so far: as JSON on stdout, or as text on stderr, because stdout has the data.
pub(crate) fn print_interval(output: &Output, interval: &(impl Serialize + Display)) -> Result<(), Failure> {
    output.beside(false).result(interval, || interval.to_string())
}

/// Returns a JSON object with the percentiles of `latency`.
pub(crate) fn with_quantiles(prefix: &str, latency: &Histogram<u64>) -> serde_json::Value {
    let mut json = serde_json::json!({});
    measure::quantiles(&mut json, prefix, latency);
    json
}
