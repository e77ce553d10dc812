//! Adapts the timing to the [measured links](crate::patience).
//!
//! The wait for a peer can grow, but a lease cannot: it rests on the configured timeout, which a restarted voter also waits for. On a far
//! link, a leader renews its lease more often instead. A pulse is no contact, because it shows nothing about [one-way links](crate::one_way).

use std::ops::RangeInclusive;
use std::time::Duration;

use super::state::{Bully, Role};
use super::types::Id;
use crate::patience::Patience;
use crate::protocol::Time;

/// On a far link, a leader with a lease sends this many heartbeats in each interval.
const FAR_HEARTBEATS: u32 = 4;

impl Bully {
    /// Returns the measurements of the links.
    #[doc(hidden)]
    pub const fn patience(&self) -> &Patience<Id> {
        &self.patience
    }

    /// Keeps the timeout from following the network.
    #[doc(hidden)]
    pub const fn fix_timeouts(&mut self) {
        self.patience.fix();
    }

    /// If the timeout is too short for the link to a peer and cannot grow, returns one that is long enough, and that peer.
    #[doc(hidden)]
    pub fn timeout_advice(&self) -> Option<(Duration, Id)> {
        let advice = |peer: &Id| {
            // A lease should outlast the replacement of a lost heartbeat.
            let round_trip =
                self.patience.round_trip(*peer).filter(|took| self.config.quorum && 3 * *took > self.config.lease());
            let for_lease = round_trip.map(|took| self.config.heartbeat + self.config.grace + 3 * took);
            Some((self.patience.advice(*peer).max(for_lease)?, *peer))
        };
        self.peers.keys().filter_map(advice).max()
    }

    /// Returns the silence after which a peer counts as down.
    pub(super) fn peer_timeout(&self) -> Duration {
        self.peers.keys().map(|peer| self.patience.timeout(*peer)).fold(self.config.timeout, Duration::max)
    }

    /// Returns how long a follower waits for a leader.
    pub(super) fn election_timeout(&self) -> RangeInclusive<Duration> {
        let (usual, growth) = (self.config.silence(), self.peer_timeout() - self.config.timeout);
        *usual.start() + growth..=*usual.end() + growth
    }

    /// TCP needs up to two further round trips to replace a lost heartbeat, and the lease should outlast that.
    pub(super) fn heartbeat_interval(&self) -> Duration {
        let heartbeat = self.config.heartbeat;
        let has_lease = self.config.quorum && matches!(self.role, Role::Leader { .. });
        let is_far = self.longest_round_trip().is_some_and(|took| heartbeat + 3 * took > self.config.lease());
        if has_lease && is_far { heartbeat / FAR_HEARTBEATS } else { heartbeat }
    }

    /// Returns true if slow disks have used up so much of a first lease that it would end before a heartbeat is acknowledged.
    pub(super) fn needs_fresh_votes(&self, now: Time, lease_end: Time) -> bool {
        let left = lease_end.since(now);
        let needed = self.longest_round_trip().map(|took| took + self.config.margin());
        needed.is_some_and(|needed| left < needed && self.config.lease().saturating_sub(left) > needed)
    }

    fn longest_round_trip(&self) -> Option<Duration> {
        self.peers.keys().filter_map(|peer| self.patience.round_trip(*peer)).max()
    }
}
