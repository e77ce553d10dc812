//! Divides the memory of the process among the parts of a node. `docs/design/memory.md` has the reasons for the shares.

use std::sync::LazyLock;

use netbelt_base::tcp::most_connections;
use netbelt_protocols::memory::Limits;
use netbelt_wire::defaults::{MAX_BACKUPS, MAX_UNCOMMITTED_BYTES, REPLICA_BACKLOG};

use super::system_memory;

/// Memory of a node without data, with the buffers of its disk and its links.
const BASE: u64 = 64 << 20;
/// Memory for recent writes that even a small node or a small `max_data` leaves.
const MIN_RECENT: u64 = 8 << 20;
/// The highest default limit of the history. Every snapshot carries the history.
const MAX_HISTORY: u64 = 512 << 20;
/// Memory for requests in flight that is enough for one large value.
const MIN_IN_FLIGHT: u64 = 1 << 20;
/// One connection is allowed for each such amount of memory. A busy connection takes about a quarter of it.
const PER_CONNECTION: u64 = 256 << 10;
/// By default, a node starts at most one thread for clients for each such amount of memory.
const PER_THREAD: u64 = 256 << 20;

/// The size of a volume for each byte of data. It also holds the history and the log, a second snapshot, and the reserve for a third.
pub(crate) const VOLUME_PER_BYTE: u64 = 10;

/// The memory that remains for data and requests.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Budget(u64);

impl Budget {
    pub(crate) fn of_process() -> Self {
        static BUDGET: LazyLock<Budget> = LazyLock::new(|| Budget::of(system_memory::limit()));
        *BUDGET
    }

    fn of(memory: u64) -> Self {
        Self(memory.saturating_sub(BASE).max(memory / 4))
    }

    /// Returns the budget of a node whose default limit is `data`.
    pub(crate) const fn for_data(data: u64) -> Self {
        Self(data.saturating_mul(4))
    }

    /// Returns the budget of the log and the history on a volume of this size. They keep their ratios to the data that it allows.
    pub(crate) fn on_volume(self, volume: u64) -> Self {
        Self(self.0.min(Self::for_data(data_on_volume(volume).max(MIN_RECENT)).0))
    }

    /// Returns true if large values can fill a good part of the memory on their way, so that saving memory matters more than speed.
    pub(crate) const fn is_small(self) -> bool {
        self.0 < 4 << 30
    }

    /// Returns true if a node can load this much data, although it may then reject writes.
    pub(crate) const fn can_load(self, data: u64) -> bool {
        data <= self.0
    }

    /// Returns the memory of a node whose default limit is `data`.
    pub(crate) const fn memory_for(data: u64) -> u64 {
        data.saturating_mul(4).saturating_add(BASE)
    }

    /// The default limit of the store. A follower holds two copies while it receives a snapshot.
    pub(crate) const fn data(self) -> u64 {
        self.0 / 4
    }

    /// Returns the limits of a machine whose store may take `data`.
    pub(crate) fn limits(self, data: u64) -> Limits {
        Limits {
            data,
            data_on_disk: u64::MAX,
            uncommitted: MAX_UNCOMMITTED_BYTES.min(MIN_RECENT.max(self.0 / 16)),
            log: self.0 / 4,
            history: MAX_HISTORY.min(self.0 / 16).min(MIN_RECENT.max(data / 4)),
            history_room: None,
        }
    }

    /// The default backlog of a replica-node whose store may take `data`.
    pub(crate) fn backlog(self, data: u64) -> u64 {
        REPLICA_BACKLOG.min(self.0 / 8).min(MIN_RECENT.max(data / 2))
    }

    /// The memory for large request bodies. A write is copied about four times on its way.
    pub(crate) fn bodies(self) -> usize {
        saturated(MIN_IN_FLIGHT.max(self.0 / 32))
    }

    /// Limits the unacknowledged bytes to one follower, which wait in the queue of its link.
    pub(crate) fn window(self, default: usize) -> usize {
        default.min(self.bodies())
    }

    pub(crate) fn responses(self) -> usize {
        saturated(self.0 / 16)
    }

    /// Limits the responses that cannot wait for room. Their values take memory only if the store drops them meanwhile.
    pub(crate) fn overdraft(self) -> usize {
        saturated(self.data())
    }

    /// Limits the keys and values in one message, which take several times their size while they are encoded. A page always fits.
    pub(crate) fn results(self) -> usize {
        (self.responses() / 4).clamp(6 << 20, 64 << 20)
    }

    /// The number of concurrent backups. Each can keep a copy of the data.
    pub(crate) const fn backups(self) -> usize {
        if self.is_small() { 1 } else { MAX_BACKUPS }
    }

    /// The number of concurrent requests whose replies can have 100,000 items, which take 24 MiB.
    pub(crate) fn wide_requests(self) -> usize {
        saturated(self.0 >> 28).clamp(1, 64)
    }

    /// The number of further threads for clients. Each can hold a large message that is not counted yet.
    pub(crate) fn threads(self) -> usize {
        saturated(self.0 / PER_THREAD)
    }

    pub(crate) fn connections(self) -> usize {
        saturated(self.0 / PER_CONNECTION)
    }

    /// The number of requests that wait for locks. Each takes a connection or a stream, and the holders need some of those to release.
    pub(crate) fn lock_waiters(self) -> usize {
        waiters_beside(most_connections(self.connections()))
    }
}

/// Returns the default limit of the data on disk.
pub(crate) const fn data_on_volume(volume: u64) -> u64 {
    volume / VOLUME_PER_BYTE
}

fn waiters_beside(connections: usize) -> usize {
    (connections / 6 * 5).clamp(1000, 10_000)
}

fn saturated(number: u64) -> usize {
    usize::try_from(number).unwrap_or(usize::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn default_limit_is_a_quarter_of_what_remains_after_the_base() {
        assert_eq!([48, 256, 4096].map(|mib| Budget::of(mib << 20).data() >> 20), [3, 48, 1008]);
    }

    #[test]
    fn log_and_history_follow_the_volume_under_any_data_limit() {
        let limits = |mib: u64| {
            let limits = Budget::of(8 << 30).on_volume(mib << 20).limits(2 << 30);
            [limits.log, limits.history, limits.uncommitted].map(|bytes| bytes >> 20)
        };
        assert_eq!([20, 1000, 1 << 20].map(limits), [[8, 2, 8], [100, 25, 25], [2032, 508, 256]]);
    }

    #[test]
    fn waiters_for_locks_grow_with_the_memory() {
        assert_eq!(
            [256, 1024, 3072, 65_536].map(|mib| waiters_beside(Budget::of(mib << 20).connections())),
            [1000, 3200, 10_000, 10_000]
        );
    }

    #[test]
    fn large_machine_has_the_documented_limits() {
        let budget = Budget::of(8 << 30);
        let limits = budget.limits(budget.data());
        assert_eq!(
            [limits.uncommitted, limits.history, budget.backlog(budget.data())],
            [256 << 20, 508 << 20, 128 << 20]
        );
    }
}
