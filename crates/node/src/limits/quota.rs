//! The limit of a cluster's data. Each node states its own limit when it dials a peer:
//!
//! ```text
//! netbelt-max-data: 58720256 memory     or `given`, if the operator has set it
//! netbelt-volume: 1073741824            the size of the file system that has its log
//! ```
//!
//! The smallest given limit applies. Without one, the data must fit the smallest memory and the smallest volume. A node stores what its
//! peers have stated, so that a small member is protected while it is down. If its volume grows, it dials its peers again.

use std::collections::BTreeMap;
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::str::FromStr;
use std::sync::MutexGuard;
use std::{fmt, fs};

use hyper::header::{HeaderMap, HeaderName, HeaderValue};
use netbelt_base::atomic_file::AtomicFile;
use netbelt_os::lock::Mutex;
use netbelt_protocols::memory::DataSize;
use netbelt_wire::node_id::NodeId;
use tokio::sync::watch;

use super::budget::{Budget, data_on_volume};
use super::fullness::Fullness;
use super::offers::{Offer, Offers};
use super::usage::{Bound, Usage, size};
use crate::identity::files::LIMITS;
use crate::net::header::parse_header;
use crate::net::setting_names::SettingNames;
use crate::reply::Refusal;

const HEADER: HeaderName = HeaderName::from_static("netbelt-max-data");
const VOLUME: HeaderName = HeaderName::from_static("netbelt-volume");
/// A volume counts as larger once it has grown by this part of its size. On ZFS, the size changes all the time.
const GROWTH_DIVISOR: u64 = 100;

/// The limit of one node's memory. The one that takes precedence compares less.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Stated {
    Given(u64),
    FromMemory(u64),
}

/// What one node can hold.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Capacity {
    stated: Stated,
    /// `None` if the file system reports no size.
    volume: Option<u64>,
}

impl Capacity {
    pub(crate) fn in_headers(headers: &HeaderMap) -> Option<Self> {
        Some(Self { stated: parse_header(headers, &HEADER)?, volume: parse_header(headers, &VOLUME) })
    }
}

/// Parses the file [`LIMITS`], in which a peer's line `n2 58720256 memory` can be followed by `n2 1073741824 volume`.
fn parse_peers(text: &str) -> BTreeMap<NodeId, Capacity> {
    let mut peers = BTreeMap::new();
    for (id, rest) in text.lines().filter_map(|line| line.split_once(' ')) {
        let Ok(id) = id.parse() else { continue };
        if let Ok(stated) = rest.parse() {
            peers.insert(id, Capacity { stated, volume: None });
        } else if let Some((peer, bytes)) = peers.get_mut(&id).zip(rest.strip_suffix(" volume")) {
            peer.volume = bytes.parse().ok();
        }
    }
    peers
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
    own: Mutex<Capacity>,
    peers: watch::Sender<BTreeMap<NodeId, Capacity>>,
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
    pub(crate) fn open(id: NodeId, given: Option<u64>, dir: &Path, volume: Option<u64>) -> Self {
        let default = Budget::of_process().data();
        if let Some(given) = given.filter(|given| given / 2 > default) {
            tracing::warn!(
                "{} of data can exhaust the memory of this node, which is enough for {}",
                size(given),
                size(default)
            );
        }
        if let Some((given, volume)) = given.zip(volume).filter(|(given, volume)| given / 2 > data_on_volume(*volume)) {
            tracing::warn!(
                "{} of data can fill the volume of this node, which is enough for {}",
                size(given),
                size(data_on_volume(volume))
            );
        }
        let file = dir.join(LIMITS);
        let peers = parse_peers(&fs::read_to_string(&file).unwrap_or_default());
        Self {
            id,
            own: Mutex::new(Capacity { stated: given.map_or(Stated::FromMemory(default), Stated::Given), volume }),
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

    fn own(&self) -> MutexGuard<'_, Capacity> {
        self.own.lock()
    }

    /// Records a measurement of this node's volume, and returns true if the volume has grown.
    ///
    /// The largest size since the start counts. On ZFS, the limit would otherwise shrink while other datasets grow.
    pub(crate) fn record_own_volume(&self, bytes: u64) -> bool {
        let mut own = self.own();
        let has_grown = own.volume.is_some_and(|known| bytes.saturating_sub(known) > known / GROWTH_DIVISOR);
        if has_grown {
            own.volume = Some(bytes);
            drop(own);
            self.peers.send_modify(|_| ()); // wakes `changed`
        }
        has_grown
    }

    pub(crate) fn introduce(&self, headers: &mut HeaderMap) {
        let own = *self.own();
        headers.insert(HEADER, HeaderValue::try_from(own.stated.to_string()).expect("the text is ASCII"));
        if let Some(volume) = own.volume {
            headers.insert(VOLUME, volume.into());
        }
        if let Some(offers) = &self.offers {
            offers.introduce(headers);
        }
    }

    /// Records what an admitted peer has offered.
    pub(crate) fn record_offer(&self, peer: NodeId, offer: Offer) {
        self.peers.send_if_modified(|_| self.offers.as_ref().is_some_and(|offers| offers.record(peer, offer)));
    }

    /// Records what an admitted peer has stated.
    pub(crate) fn record(&self, peer: NodeId, capacity: Option<Capacity>) {
        let has_changed = self.peers.send_if_modified(|peers| match capacity {
            Some(capacity) => peers.insert(peer, capacity) != Some(capacity),
            None => peers.remove(&peer).is_some(),
        });
        if has_changed && let Err(error) = self.save() {
            tracing::warn!("cannot write {}: {error}", self.file.display());
        }
    }

    fn save(&self) -> io::Result<()> {
        let mut lines = String::new();
        for (id, Capacity { stated, volume }) in self.peers.borrow().iter() {
            lines += &format!("{id} {stated}\n");
            lines.extend(volume.map(|bytes| format!("{id} {bytes} volume\n")));
        }
        let mut file = AtomicFile::in_own_directory(&self.file, 0o600)?;
        file.write_all(lines.as_bytes())?;
        file.commit_unsynced()
    }

    /// Waits until a limit or the offer of a peer changes after this call.
    pub(crate) fn changed(&self) -> impl Future<Output = ()> + use<> {
        let mut peers = self.peers.subscribe();
        async move { drop(peers.changed().await) }
    }

    /// Returns the response to a write that does not fit.
    pub(crate) fn reject(&self, usage: &Usage) -> Refusal {
        if usage.bound != Bound::Alarm {
            self.log_fullness(usage, true);
        }
        usage.refusal()
    }

    /// Returns the cluster's limits for a store of `size`. Only those of members count.
    pub(crate) fn usage(&self, size: DataSize, is_member: impl Fn(NodeId) -> bool) -> Usage {
        let own = *self.own();
        let peers = self.peers.borrow();
        let members = peers.iter().filter(|(id, _)| is_member(**id)).chain([(&self.id, &own)]);
        let (stated, of) = members.clone().map(|(id, its)| (its.stated, *id)).min().expect("this node is among them");
        let volume = members.filter_map(|(id, its)| Some((its.volume?, *id))).min();
        let (Stated::Given(data) | Stated::FromMemory(data)) = stated;
        let budget = Budget::of_process().on_volume(volume.map_or(u64::MAX, |(bytes, _)| bytes));
        let mut limits = budget.limits(data);
        limits.history = self.max_history.unwrap_or(limits.history);
        let mut usage = Usage {
            data_bytes: size.memory,
            max_data_bytes: data,
            limits,
            volume: volume.map(|(bytes, _)| bytes),
            size,
            bound: if stated == Stated::Given(data) { Bound::Given(self.option, of) } else { Bound::Memory(of) },
        };
        if let Some((volume, of)) = volume
            && stated == Stated::FromMemory(data)
        {
            usage.limit_on_disk(data_on_volume(volume), of);
        }
        usage
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;

    fn capacity(stated: Stated, volume: Option<u64>) -> Option<Capacity> {
        Some(Capacity { stated, volume })
    }

    fn limit(quota: &Quota, members: usize) -> (u64, Bound) {
        let usage = quota.usage(DataSize::default(), |id| id <= NodeId::numbered(members));
        (usage.max_data_bytes, usage.bound)
    }

    #[test]
    fn smallest_limit_of_a_member_applies_and_survives_a_restart() {
        let dir = tempfile::tempdir().unwrap();
        let [n1, n2, n3, n4] = [1, 2, 3, 4].map(NodeId::numbered);
        let quota = Quota::open(n1, None, dir.path(), Some(300));
        quota.record(n2, capacity(Stated::FromMemory(20), None));
        quota.record(n3, capacity(Stated::FromMemory(10), Some(200)));
        quota.record(n4, capacity(Stated::FromMemory(10), Some(50)));
        let quota = Quota::open(n1, None, dir.path(), Some(300));
        assert_eq!(
            [1, 2, 3, 4].map(|members| limit(&quota, members)),
            [(30, Bound::Volume(n1)), (20, Bound::Memory(n2)), (10, Bound::Memory(n3)), (5, Bound::Volume(n4))]
        );
        quota.record(n3, None);
        assert_eq!(limit(&quota, 3), (20, Bound::Memory(n2)));
    }

    #[test]
    fn given_limit_overrides_those_from_memory_and_volumes() {
        let dir = tempfile::tempdir().unwrap();
        let [n1, n2, n3] = [1, 2, 3].map(NodeId::numbered);
        let quota = Quota::open(n1, Some(500), dir.path(), None);
        quota.record(n2, capacity(Stated::FromMemory(20), Some(30)));
        assert_eq!(limit(&quota, 3), (500, Bound::Given("--max-data", n1)));
        quota.record(n3, capacity(Stated::Given(400), None));
        assert_eq!(limit(&quota, 3), (400, Bound::Given("--max-data", n3)));
    }

    #[test]
    fn limit_follows_a_volume_that_grows_but_not_one_that_shrinks_or_wavers() {
        let dir = tempfile::tempdir().unwrap();
        let quota = Quota::open(NodeId::numbered(1), None, dir.path(), Some(1000));
        let steps = [1000, 500, 1010, 2000, 1000].map(|bytes| (quota.record_own_volume(bytes), limit(&quota, 1).0));
        assert_eq!(steps, [(false, 100), (false, 100), (false, 100), (true, 200), (false, 200)]);
    }

    #[test]
    fn small_keys_count_with_their_bytes_on_disk() {
        let dir = tempfile::tempdir().unwrap();
        let quota = Quota::open(NodeId::numbered(1), None, dir.path(), Some(10 * MIB));
        let usage = quota.usage(DataSize { memory: MIB * 3 / 2, on_disk: MIB / 4 }, |_| true);
        assert_eq!((usage.max_data_bytes, usage.write_limit(), usage.warning()), (6 * MIB, MIB * 9 / 4, None));
    }
}
