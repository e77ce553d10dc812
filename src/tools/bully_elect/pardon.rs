//! Decides when the failed runs of a node stop counting, because their cause was shared and is gone.
//!
//! A pardoned node may take over, and so interrupts a working command. If it then fails again, its next pardon needs more evidence.
//! Otherwise a service that fails after each handover would move once a minute.

use std::collections::BTreeSet;
use std::time::Duration;

use netbelt_protocols::bully::Id;

use super::failures::HEALTHY_RUN_TIME;

/// Each futile pardon multiplies the wait for the next one by this factor.
const BACKOFF_FACTOR: u32 = 5;
/// Limits that wait to about two days.
const MAX_BACKOFF_STEPS: u64 = 5;

/// The failures of the peers since this node last led.
pub(super) struct Evidence {
    futile_pardons: u64,
    failed_peers: BTreeSet<Id>,
}

impl Evidence {
    pub(super) const fn new(futile_pardons: u64) -> Self {
        Self { futile_pardons, failed_peers: BTreeSet::new() }
    }

    /// Records the status of a peer, and returns true if it pardons this node. `tenure` is the time for which the peer has led.
    pub(super) fn record(&mut self, peer: Id, failed_runs: u64, tenure: Option<Duration>) -> bool {
        if failed_runs > 0 {
            self.failed_peers.insert(peer);
            return false;
        }
        let Some(tenure) = tenure else { return false };
        match (self.failed_peers.contains(&peer), self.futile_pardons) {
            (true, 0) => true,
            (true, futile) => tenure >= HEALTHY_RUN_TIME * BACKOFF_FACTOR.pow(futile.min(MAX_BACKOFF_STEPS) as u32),
            // An outage may have ended before the leader's first run.
            (false, 0) => !self.failed_peers.is_empty() && tenure >= HEALTHY_RUN_TIME,
            (false, _) => false,
        }
    }

    pub(super) fn failed_peers(&self) -> impl Iterator<Item = Id> {
        self.failed_peers.iter().copied()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LEADER: Id = Id(1);

    fn minutes_until_pardon(futile_pardons: u64, failed_peer: Option<Id>) -> Option<u64> {
        let mut evidence = Evidence::new(futile_pardons);
        if let Some(peer) = failed_peer {
            assert!(!evidence.record(peer, 1, Some(Duration::MAX)), "a leader that still fails");
            assert!(!evidence.record(peer, 0, None), "a restarted follower");
        }
        (0..10_000).find(|minutes| evidence.record(LEADER, 0, Some(Duration::from_mins(*minutes))))
    }

    #[test]
    fn node_that_failed_alone_gets_no_pardon() {
        assert_eq!(minutes_until_pardon(0, None), None);
    }

    #[test]
    fn recovered_leader_pardons_later_after_each_futile_pardon() {
        let minutes = [0, 1, 2, u64::MAX].map(|futile| minutes_until_pardon(futile, Some(LEADER)));
        assert_eq!(minutes, [0, 5, 25, 3125].map(Some));
    }

    #[test]
    fn failure_of_another_follower_pardons_once() {
        assert_eq!([0, 1].map(|futile| minutes_until_pardon(futile, Some(Id(2)))), [Some(1), None]);
    }
}
