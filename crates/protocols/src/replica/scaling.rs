//! Lets the intervals of hashes and snapshots grow with the data. Both read all data, so at a fixed interval, the cost of a write would be
//! proportional to the size of the store.

use std::time::Duration;

use super::node::Replica;
use super::parts::Scaling;
use super::role::Role;
use crate::protocol::{Effects, Time};

/// Without this pause, a busy node would hash a small store several times per second.
const BETWEEN_HASHES: Duration = Duration::from_secs(5);

impl Replica {
    #[doc(hidden)]
    #[must_use]
    pub const fn with_scaling(mut self, scaling: Scaling) -> Self {
        self.scaling = scaling;
        self
    }

    pub(super) fn is_hash_due(&self, now: Time, writes_since_hash: u64) -> bool {
        if self.scaling.hash_every && self.hashing.finished_at.is_some_and(|then| now.since(then) < BETWEEN_HASHES) {
            return false;
        }
        let scaled = if self.scaling.hash_every { self.store().len() as u64 / 2 } else { 0 };
        self.config.hash_every > 0 && writes_since_hash >= self.config.hash_every.max(scaled)
    }

    /// Checks the end of a burst, which no later write would do.
    pub(super) fn start_postponed_hash(&mut self, now: Time, out: &mut Effects<Self>) {
        if self.scaling.hash_every
            && matches!(&self.role, Role::Leader(leader) if self.is_hash_due(now, leader.writes_since_hash))
        {
            self.flush(now, out);
        }
    }

    pub(super) fn backlog(&self) -> u64 {
        let scaled = if self.scaling.backlog { self.store().memory().min(self.limits.log) / 2 } else { 0 };
        self.config.backlog.max(scaled)
    }
}
