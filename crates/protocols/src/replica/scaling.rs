//! Lets the intervals of hashes and snapshots grow with the data. Both read all data, so at a fixed interval, the cost of a write would be
//! proportional to the size of the store.

use super::node::Replica;
use super::parts::Scaling;

impl Replica {
    #[doc(hidden)]
    #[must_use]
    pub const fn with_scaling(mut self, scaling: Scaling) -> Self {
        self.scaling = scaling;
        self
    }

    pub(super) fn is_hash_due(&self, writes_since_hash: u64) -> bool {
        let scaled = if self.scaling.hash_every { self.store().len() as u64 / 2 } else { 0 };
        self.config.hash_every > 0 && writes_since_hash >= self.config.hash_every.max(scaled)
    }

    pub(super) fn backlog(&self) -> u64 {
        let scaled = if self.scaling.backlog { self.store().memory().min(self.limits.log) / 2 } else { 0 };
        self.config.backlog.max(scaled)
    }
}
