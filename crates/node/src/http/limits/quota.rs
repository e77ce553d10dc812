//! The limit of a cluster's data. Each node states its own limit when it dials a peer:
//!
//! ```text
//! netbelt-max-data: 58720256 memory     or `given`, if the operator has set it
//! ```
//!
//! The smallest given limit applies, or else the smallest one. A node stores the limits of its peers, so that a small member is protected
//! while it is down. Older versions state no limit.

use std::collections::BTreeMap;
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::str::FromStr;
use std::{fmt, fs};

use hyper::StatusCode;
use hyper::header::{HeaderMap, HeaderName, HeaderValue};
use netbelt_protocols::memory::Limits;
use netbelt_protocols::node_id::NodeId;
use tokio::sync::watch;

use super::fullness::Fullness;
use super::offers::{Offer, Offers};
use crate::http::monitoring::metrics::{Metric, gauge};
use crate::http::reply::Refusal;
use crate::net::budget::Budget;
use crate::net::identity::files::LIMITS;
use crate::net::setting_names::SettingNames;
use crate::net::system_memory;
use netbelt_base::atomic_file::AtomicFile;

const HEADER: HeaderName = HeaderName::from_static("netbelt-max-data");

/// The limit of one node. The one that takes precedence compares less.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Stated {
    Given(u64),
    FromMemory(u64),
}

impl Stated {
    pub(crate) fn in_headers(headers: &HeaderMap) -> Option<Self> {
        headers.get(HEADER)?.to_str().ok()?.parse().ok()
    }
}

impl fmt::Display for Stated {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Given(bytes) => write!(f, "{bytes} given"),
            Self::FromMemory(bytes) => write!(f, "{bytes} memory"),
        }
    }
}

impl FromStr for Stated {
    type Err = ();

    fn from_str(text: &str) -> Result<Self, ()> {
        match text.split_once(' ').ok_or(())? {
            (bytes, "given") => bytes.parse().map(Self::Given).map_err(drop),
            (bytes, "memory") => bytes.parse().map(Self::FromMemory).map_err(drop),
            _ => Err(()),
        }
    }
}

/// The limits of a node and of its peers.
#[derive(Debug)]
pub(crate) struct Quota {
    id: NodeId,
    own: Stated,
    peers: watch::Sender<BTreeMap<NodeId, Stated>>,
    file: PathBuf,
    max_history: Option<u64>,
    /// `None` if the limit of the history is fixed.
    offers: Option<Offers>,
    /// The name of the option that sets the limit.
    option: &'static str,
    fullness: Fullness,
}

impl Quota {
    /// Loads the limits of the peers from the data directory `dir`. A peer whose line is damaged states its limit again when it connects.
    pub(crate) fn open(id: NodeId, given: Option<u64>, dir: &Path) -> Self {
        let default = Budget::of_process().data();
        if let Some(given) = given.filter(|given| given / 2 > default) {
            tracing::warn!(
                "{} of data can exhaust the memory of this node, which is enough for {}",
                size(given),
                size(default)
            );
        }
        let file = dir.join(LIMITS);
        let parse = |line: &str| line.split_once(' ').and_then(|(id, limit)| id.parse().ok().zip(limit.parse().ok()));
        let peers = fs::read_to_string(&file).unwrap_or_default().lines().filter_map(parse).collect();
        Self {
            id,
            own: given.map_or(Stated::FromMemory(default), Stated::Given),
            peers: watch::Sender::new(peers),
            file,
            max_history: None,
            offers: None,
            option: SettingNames::OPTIONS.max_data,
            fullness: Fullness::default(),
        }
    }

    pub(crate) fn with_option(self, option: &'static str) -> Self {
        Self { option, ..self }
    }

    pub(crate) fn data_dir(&self) -> &Path {
        self.file.parent().expect("the file is in the data directory")
    }

    /// Replaces the limit of the history that follows from the memory. It applies while this node leads.
    pub(crate) fn with_max_history(self, max_history: Option<u64>) -> Self {
        if let Some(given) = max_history.filter(|given| *given > Budget::of_process().data()) {
            tracing::warn!("{} of history can exhaust the memory of this node. Lower --max-history", size(given));
        }
        Self { max_history, ..self }
    }

    /// Lets the history grow, unless its limit is given.
    pub(crate) fn with_growing_history(self, may_grow: bool) -> Self {
        Self { offers: (may_grow && self.max_history.is_none()).then(|| Offers::new(self.id)), ..self }
    }

    pub(crate) const fn offers(&self) -> Option<&Offers> {
        self.offers.as_ref()
    }

    pub(crate) fn log_fullness(&self, usage: &Usage, has_rejected: bool) {
        let percent = u128::from(usage.data_bytes) * 100 / u128::from(usage.max_data_bytes.max(1));
        self.fullness.log(percent, usage, has_rejected);
    }

    /// Returns the limits of this node's machine, if its store may take `data`.
    pub(crate) fn limits(&self, data: u64) -> Limits {
        let limits = Budget::of_process().limits(data);
        Limits { history: self.max_history.unwrap_or(limits.history), ..limits }
    }

    pub(crate) fn introduce(&self, headers: &mut HeaderMap) {
        headers.insert(HEADER, HeaderValue::try_from(self.own.to_string()).expect("the text is ASCII"));
        if let Some(offers) = &self.offers {
            offers.introduce(headers);
        }
    }

    /// Records what an admitted peer has offered.
    pub(crate) fn record_offer(&self, peer: NodeId, offer: Offer) {
        self.peers.send_if_modified(|_| self.offers.as_ref().is_some_and(|offers| offers.record(peer, offer)));
    }

    /// Records what an admitted peer has stated.
    pub(crate) fn record(&self, peer: NodeId, stated: Option<Stated>) {
        let has_changed = self.peers.send_if_modified(|peers| match stated {
            Some(stated) => peers.insert(peer, stated) != Some(stated),
            None => peers.remove(&peer).is_some(),
        });
        if has_changed && let Err(error) = self.save() {
            tracing::warn!("cannot write {}: {error}", self.file.display());
        }
    }

    fn save(&self) -> io::Result<()> {
        let lines: String = self.peers.borrow().iter().map(|(id, limit)| format!("{id} {limit}\n")).collect();
        let mut file = AtomicFile::in_own_directory(&self.file, 0o600)?;
        file.write_all(lines.as_bytes())?;
        file.commit_unsynced()
    }

    /// Waits until the limit or the offer of a peer changes after this call.
    pub(crate) fn changed(&self) -> impl Future<Output = ()> + use<> {
        let mut peers = self.peers.subscribe();
        async move { drop(peers.changed().await) }
    }

    /// Returns the response to a write that does not fit.
    pub(crate) fn reject(&self, usage: &Usage) -> Refusal {
        if !usage.has_alarm {
            self.log_fullness(usage, true);
        }
        usage.refusal()
    }

    /// Returns the cluster's limit for a store of `data_bytes`. Only the limits of members count.
    pub(crate) fn usage(&self, data_bytes: u64, is_member: impl Fn(NodeId) -> bool) -> Usage {
        let peers = self.peers.borrow();
        let members = peers.iter().filter(|(id, _)| is_member(**id)).map(|(id, limit)| (*limit, *id));
        let (stated, of) = members.fold((self.own, self.id), Ord::min);
        let (Stated::Given(max_data_bytes) | Stated::FromMemory(max_data_bytes)) = stated;
        Usage { data_bytes, max_data_bytes, stated, of, option: self.option, has_alarm: false }
    }
}

/// The memory of a store and its limit.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Usage {
    pub(crate) data_bytes: u64,
    pub(crate) max_data_bytes: u64,
    stated: Stated,
    of: NodeId,
    option: &'static str,
    has_alarm: bool,
}

impl Usage {
    /// etcd's alarm NOSPACE lowers the limit to 0.
    pub(crate) const fn with_alarm(self, has_alarm: bool) -> Self {
        if has_alarm { Self { max_data_bytes: 0, has_alarm, ..self } } else { self }
    }

    /// Returns a warning from 80 % of the limit on.
    pub(crate) fn warning(&self) -> Option<String> {
        (self.data_bytes >= self.max_data_bytes - self.max_data_bytes / 5).then(|| self.to_string())
    }

    pub(crate) fn refusal(&self) -> Refusal {
        let body = serde_json::json!({
            "error": format!("the store has no room for this write: {self}"),
            "code": "full",
            "dataBytes": self.data_bytes,
            "maxDataBytes": self.max_data_bytes,
        });
        Refusal::with_body(StatusCode::INSUFFICIENT_STORAGE, &body)
    }

    pub(crate) fn gauges(self) -> [Metric<i64>; 3] {
        [
            ("data_bytes", "Memory of the keys and values, with their overhead", gauge(self.data_bytes)),
            (
                "max_data_bytes",
                "Limit of data_bytes, above which growing writes are rejected",
                gauge(self.max_data_bytes),
            ),
            ("resident_memory_bytes", "Resident memory of the process", system_memory::resident().map_or(-1, gauge)),
        ]
    }
}

impl fmt::Display for Usage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.has_alarm {
            return f.write_str("a client has raised the alarm NOSPACE. Run etcdctl alarm disarm");
        }
        let (data, limit, node) = (size(self.data_bytes), size(self.max_data_bytes), self.of);
        write!(f, "the data takes {data} of the {limit} that ")?;
        match self.stated {
            Stated::Given(_) => write!(f, "{} of {node} allows. Delete keys, or raise it on every node", self.option),
            Stated::FromMemory(_) => {
                write!(f, "the memory of {node} allows. Delete keys, or restart {node} with more memory")
            }
        }
    }
}

fn size(bytes: u64) -> String {
    match bytes {
        ..1024 => format!("{bytes} bytes"),
        1024..1_048_576 => format!("{:.1} KiB", bytes as f64 / 1024.0),
        _ => format!("{:.1} MiB", bytes as f64 / 1_048_576.0),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn limit(quota: &Quota, members: usize) -> (u64, NodeId) {
        let usage = quota.usage(0, |id| id <= NodeId::numbered(members));
        (usage.max_data_bytes, usage.of)
    }

    #[test]
    fn smallest_limit_of_a_member_applies_and_survives_a_restart() {
        let (dir, [n1, n2, n3]) = (tempfile::tempdir().unwrap(), [1, 2, 3].map(NodeId::numbered));
        let quota = Quota::open(n1, None, dir.path());
        quota.record(n2, Some(Stated::FromMemory(20)));
        quota.record(n3, Some(Stated::FromMemory(10)));
        let quota = Quota::open(n1, None, dir.path());
        assert_eq!([limit(&quota, 3), limit(&quota, 2)], [(10, n3), (20, n2)]);
        quota.record(n3, None);
        assert_eq!(limit(&quota, 3), (20, n2));
    }

    #[test]
    fn given_limit_overrides_those_from_memory() {
        let (dir, [n1, n2, n3]) = (tempfile::tempdir().unwrap(), [1, 2, 3].map(NodeId::numbered));
        let quota = Quota::open(n1, Some(500), dir.path());
        quota.record(n2, Some(Stated::FromMemory(20)));
        assert_eq!(limit(&quota, 3), (500, n1));
        quota.record(n3, Some(Stated::Given(400)));
        assert_eq!(limit(&quota, 3), (400, n3));
    }
}
