//! Adapts the election timeout and the disk stall timeout to slow disks and failed elections. This affects only timing, not safety.

use std::hash::{Hash, Hasher};
use std::ops::RangeInclusive;
use std::time::Duration;

use netbelt_wire::mutant;

use super::types::Term;
use crate::progress::Disk;

/// The election timeout stops growing after this number of consecutive failed elections.
const MAX_FAILED_ELECTIONS: u32 = 4;

/// Upper limit on the disk sync time that is used to extend timeouts, so that a node with a very slow disk still detects a dead leader.
const MAX_SYNC_TIME: Duration = Duration::from_secs(1);

/// The course of the elections since this node last knew a leader.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct AdaptiveTimeouts {
    failed_elections: u32,
    /// The latest term in which the node has postponed its election for a rival.
    gave_way_in: Option<Term>,
}

/// Hashes nothing. The model checker lets timers expire at any time, so it must treat nodes that differ only in timeouts as equal.
impl Hash for AdaptiveTimeouts {
    fn hash<H: Hasher>(&self, _: &mut H) {}
}

impl AdaptiveTimeouts {
    /// Extends the election timeout, because the election may have failed only for lack of time.
    pub(super) fn on_election_failed(&mut self) {
        self.failed_elections = (self.failed_elections + 1).min(MAX_FAILED_ELECTIONS);
    }

    pub(super) const fn on_leader_known(&mut self) {
        self.failed_elections = 0;
        self.gave_way_in = None;
    }

    /// Returns true for the first call in `term` since the node last knew a leader.
    pub(super) fn try_give_way(&mut self, term: Term) -> bool {
        self.gave_way_in.replace(term) != Some(term)
    }

    /// Returns the configured election timeout, extended for a slow disk and for failed elections.
    ///
    /// An election takes up to four syncs: the candidate persists its vote, then the voters persist theirs, and each write may first wait
    /// for a sync in progress. So the minimum timeout is raised to four sync times if necessary. A candidate does not know how slow the
    /// voters' disks are, so it also extends the timeout after each failed election.
    pub(super) fn election_timeout(
        &self,
        disk: &Disk,
        configured: &RangeInclusive<Duration>,
    ) -> RangeInclusive<Duration> {
        let slow_disk = (4 * usual_sync(disk)).saturating_sub(*configured.start());
        let more = slow_disk + *configured.start() * self.failed_elections;
        *configured.start() + more..=*configured.end() + more
    }
}

fn usual_sync(disk: &Disk) -> Duration {
    if mutant!("impatient_with_slow_disks") { Duration::ZERO } else { disk.usual_sync().min(MAX_SYNC_TIME) }
}

/// Returns the age at which a write counts as stalled. On a slow disk, it is longer than `configured`.
pub(super) fn disk_stall_timeout(disk: &Disk, configured: Duration) -> Duration {
    configured.max(4 * usual_sync(disk))
}
