//! Start-up code that the cluster nodes share: binding the listen address, opening the data directory and replaying the write-ahead log.

use std::fmt::Display;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::Path;
use std::time::Duration;

use hyper::body::Bytes;
use tokio::net::TcpListener;
use tokio::time::Instant;

use super::{bind_failure, resolve};
use crate::command::{Failure, origin, ready};
use crate::datagram::socket::own_addresses;
use crate::defaults::JOIN_PAUSE;
use crate::net::advertise::{OutOfReach, ServerAddress, local_toward};
use crate::net::identity::data_dir::{Claim, DataDir, DataDirError};
use crate::net::identity::known_peers::KnownPeers;
use crate::net::writer::{DiskMetrics, RecordKind, Writer};
use crate::net::{disk, tcp};
use crate::node_id::NodeId;
use crate::wire::Wire;

/// How often a node logs why it is still waiting to join. A shorter interval would flood the log.
const JOIN_REMINDER: Duration = Duration::from_secs(10);

/// The options that determine a node's listen address.
pub(super) struct Listen<'a> {
    /// Name of the tool, for error messages.
    pub(super) tool: &'static str,
    /// Value of `--listen` or `LISTEN`.
    pub(super) listen: Option<&'a str>,
    /// Value of `PORT`.
    pub(super) port: Option<u16>,
    /// Port to use if neither `listen` nor `port` is set.
    pub(super) default_port: u16,
    /// True if other computers may connect to the node.
    pub(super) allows_other_machines: bool,
    /// Value of `--ready-file`.
    pub(super) ready_file: Option<&'a Path>,
}

impl Listen<'_> {
    /// Removes a stale `--ready-file`, and binds the listen address. The callback `may_be_exposed` decides whether a non-loopback address
    /// is allowed. If the address came from an environment variable, errors name that variable.
    pub(super) async fn start(
        &self,
        may_be_exposed: impl FnOnce(SocketAddr) -> Result<(), Failure>,
    ) -> Result<(TcpListener, SocketAddr), Failure> {
        ready::forget(self.ready_file);
        let variable = match self.listen {
            Some(_) => Some(origin::name("--listen", "LISTEN")).filter(|name| *name == "LISTEN"),
            None => self.port.map(|_| "PORT"),
        };
        let listener = self.bind(may_be_exposed).await.map_err(|failure| match variable {
            Some(variable) => Failure::new(failure.kind, format!("{variable} (environment): {failure}")),
            None => failure,
        })?;
        let addr = listener
            .local_addr()
            .map_err(|error| Failure::local(format!("cannot read the address of the listening socket: {error}")))?;
        Ok((listener, addr))
    }

    async fn bind(
        &self,
        may_be_exposed: impl FnOnce(SocketAddr) -> Result<(), Failure>,
    ) -> Result<TcpListener, Failure> {
        let (listen, addrs) = match (self.listen, self.port) {
            (Some(listen), _) => (listen.to_owned(), resolve(listen).await?),
            // Listen on all addresses, because the variable PORT together with a key or --insecure is typical of a container. Try `[::]`
            // first, and fall back to 0.0.0.0 on a system without IPv6.
            (None, Some(port)) if self.allows_other_machines => {
                tracing::info!(
                    "PORT with --key-file or --insecure: this node listens on all addresses of the machine. To choose one, set --listen"
                );
                let every = [SocketAddr::from((Ipv6Addr::UNSPECIFIED, port)), (Ipv4Addr::UNSPECIFIED, port).into()];
                (format!("port {port} of all addresses"), every.to_vec())
            }
            (None, port) => {
                let addr = SocketAddr::from((Ipv4Addr::LOCALHOST, port.unwrap_or(self.default_port)));
                (addr.to_string(), vec![addr])
            }
        };
        if let Some(addr) = addrs.iter().find(|addr| !addr.ip().is_loopback()) {
            may_be_exposed(*addr)?;
            if !self.allows_other_machines {
                return Err(Failure::usage(format!(
                    "other machines can reach {addr}, and {0} neither encrypts nor authenticates without a key. Pass --key-file (see \
                     {0} keygen --help), or --insecure (INSECURE=1) on a network that you trust",
                    self.tool
                )));
            }
        }
        tcp::bind(&listen, &addrs).map_err(|error| bind_failure(&error))
    }
}

/// Returns the address that a node advertises before it has reached a peer. If `addr` is a wildcard, the node uses the source address of
/// the default route. Without a default route, it uses any non-loopback IPv4 address.
pub(super) fn guess_advertised_addr(addr: SocketAddr) -> SocketAddr {
    if !addr.ip().is_unspecified() {
        return addr;
    }
    let far = SocketAddr::from((Ipv4Addr::new(192, 0, 2, 1), 9)); // reserved for documentation (RFC 5737); no packet is sent
    let outward = local_toward(far).map(|local| local.ip()).ok();
    let known = || own_addresses().unwrap_or_default().into_iter().find(|ip| ip.is_ipv4() && !ip.is_loopback());
    SocketAddr::new(outward.or_else(known).unwrap_or(Ipv4Addr::LOCALHOST.into()), addr.port())
}

/// Logs one warning if a peer cannot reach this node, because the cluster could then end up with no leader or with several leaders.
pub(super) async fn warn_if_unreachable(place: ServerAddress, mut peers: Vec<String>) {
    while matches!(place, ServerAddress::Listening(_)) && !peers.is_empty() {
        let mut unresolved = Vec::new();
        for peer in peers {
            let Ok(found) = resolve(&peer).await else {
                unresolved.push(peer); // the peer's name may resolve only after it has started
                continue;
            };
            if let Some(why) = out_of_reach(&place, &found) {
                tracing::warn!("{peer} cannot reach this node: {why}");
                return;
            }
        }
        peers = unresolved;
        tokio::time::sleep(JOIN_REMINDER).await;
    }
}

/// If none of the peers in `others` can reach this node, returns the reason. Returns `None` if a peer can, or if this is unknown.
pub(super) fn out_of_reach(place: &ServerAddress, others: &[SocketAddr]) -> Option<OutOfReach> {
    let mut results = others.iter().filter_map(|at| Some(place.toward(local_toward(*at).ok()?, *at)));
    let first = results.next()?.err()?;
    results.all(|result| result.is_err()).then_some(first)
}

/// Returns the host names that clients may use for a node. These are the node's ID and the hosts in `addrs`, except for IP addresses.
pub(super) fn names<'a>(addrs: impl Iterator<Item = &'a str>, id: NodeId) -> Vec<String> {
    let hosts = addrs.filter_map(|addr| addr.rsplit_once(':').map(|(host, _)| host.to_owned()));
    let names = hosts.filter(|host| !host.starts_with('[') && host.parse::<IpAddr>().is_err());
    names.chain([id.to_string()]).collect()
}

/// Waits until the node may start. A node with a new data directory must wait until its peers confirm that they have no data either.
/// Periodically logs the reason for the wait.
pub(super) async fn wait_for_founding(known: &KnownPeers) {
    let mut progress = ProgressLog::default();
    // Log nothing at first, because the peers are probably still starting.
    if tokio::time::timeout(JOIN_PAUSE * 5, known.begins()).await.is_err() {
        loop {
            if let Some(reason) = known.waits_for() {
                progress.report(&reason, false);
            }
            if tokio::time::timeout(JOIN_PAUSE, known.begins()).await.is_ok() {
                return;
            }
        }
    }
}

/// Returns the first request id for this process: the current time in nanoseconds. This exceeds all ids from before a restart, because a
/// node uses less than one id per nanosecond. If the clock was set back, ids can repeat. At worst, a write that was forwarded to the leader
/// then gets no response.
pub(super) fn first_request() -> Result<u64, Failure> {
    #[expect(clippy::disallowed_methods, reason = "names requests; nothing is decided by it")]
    let now = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH);
    Ok(now.map_or(0, |since| since.as_nanos() as u64))
}

/// Logs a status message when it changes, and repeats an unchanged message periodically.
#[derive(Default)]
pub(super) struct ProgressLog {
    last_message: Option<(String, Instant)>,
}

impl ProgressLog {
    /// Logs `message`, unless it was logged recently. A new message with `is_good` is logged at info level, and any other as a warning.
    pub(super) fn report(&mut self, message: &str, is_good: bool) {
        let last = self.last_message.as_ref();
        match last.map(|(previous, at)| (previous == message, at.elapsed())) {
            Some((true, since)) if since < JOIN_REMINDER => return,
            Some((true, _)) => tracing::warn!("still: {message}"),
            Some((false, _)) | None if is_good => tracing::info!("{message}"),
            Some((false, _)) | None => tracing::warn!("{message}"),
        }
        self.last_message = Some((message.to_owned(), Instant::now()));
    }
}

/// Opens the data directory. If the path came from `DATA_DIR`, errors name that variable.
pub(super) fn open_data_dir(path: &Path, claim: &Claim<'_>) -> Result<DataDir, Failure> {
    DataDir::open(path, claim).map_err(|error| {
        let failure = data_dir_failure(&error);
        match origin::name("--data-dir", "DATA_DIR") {
            variable @ "DATA_DIR" => Failure::local(format!("{variable} (environment): {failure}")),
            _ => failure,
        }
    })
}

/// Decodes the records of the write-ahead log in `dir`, and passes them to `take`, oldest first.
pub(super) fn replay<R: Wire>(
    dir: &Path,
    records: impl Iterator<Item = Result<Bytes, disk::Error>>,
    mut take: impl FnMut(R) -> Result<(), Failure>,
) -> Result<(), Failure> {
    for (number, record) in records.enumerate() {
        let record = record.map_err(|error| disk_failure(&error))?;
        take(R::decode(record).map_err(|error| newer_version_failure(dir, &format!("record {number}"), &error))?)?;
    }
    Ok(())
}

/// Starts the thread that writes `log` to the disk. Returns the writer and its metrics. The list of known peers (`known`) also gets the
/// metrics, so that it can avoid saving itself while the disk is stalled.
pub(super) fn start_writer<R: Wire + Send + 'static>(
    log: disk::Log,
    known: Option<&KnownPeers>,
    kind: RecordKind<R>,
) -> Result<(Writer<R>, DiskMetrics), Failure> {
    let metrics = DiskMetrics::default();
    if let Some(known) = known {
        known.watch(metrics.clone());
    }
    let writer = Writer::start(log, metrics.clone(), kind);
    Ok((writer.map_err(|error| Failure::local(format!("cannot start the disk thread: {error}")))?, metrics))
}

pub(super) fn disk_failure(error: &disk::Error) -> Failure {
    Failure::local(error.to_string())
}

/// Returns the error for data that has a valid checksum but cannot be decoded. A newer netbelt version must have written such data.
pub(super) fn newer_version_failure(dir: &Path, what: &str, error: &dyn Display) -> Failure {
    Failure::local(format!(
        "{what} of the log in {} was written by a newer version of netbelt ({error}). Start that version, or a later one",
        dir.display()
    ))
}

/// Converts a data directory error to a `Failure` with a remedy.
pub(super) fn data_dir_failure(error: &DataDirError) -> Failure {
    let remedy = match error {
        DataDirError::InUse(_) => ". Stop that process, or choose another --data-dir".to_owned(),
        DataDirError::Foreign(_) => ". Choose an empty --data-dir".to_owned(),
        DataDirError::Other { id, .. } => format!(". Choose another --data-dir, or start the node as {id}"),
        DataDirError::Copied { id, .. } => format!(
            ". Start {id} with the original; if you moved the directory here for good, start once with --moved (see \
             docs/operation.md, 'A copy of a data directory')"
        ),
        DataDirError::Io { .. }
        | DataDirError::Nothing(_)
        | DataDirError::Interrupted(_)
        | DataDirError::Newer { .. }
        | DataDirError::Damaged { .. } => String::new(),
    };
    Failure::local(format!("{error}{remedy}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn node_advertises_real_address_instead_of_wildcard() {
        let own = own_addresses().unwrap();
        for every in ["0.0.0.0:7001", "[::]:7001"] {
            let likely = guess_advertised_addr(every.parse().unwrap());
            assert!(likely.port() == 7001 && own.contains(&likely.ip()), "{likely} of {own:?}");
        }
        assert_eq!(guess_advertised_addr("127.0.0.1:1".parse().unwrap()), "127.0.0.1:1".parse().unwrap());
    }

    #[test]
    fn error_suggests_remedy_if_data_directory_was_copied() {
        let copied = DataDirError::Copied { path: "n1.raft".into(), id: "n1".to_owned() };
        let message = data_dir_failure(&copied).to_string();
        assert!(message.starts_with(&copied.to_string()) && message.contains("--moved"), "{message}");
    }
}
