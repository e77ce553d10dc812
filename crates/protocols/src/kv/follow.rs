//! Continues a [restore](super::staging) with the later changes of its source.
//!
//! One entry has many revisions of the source, and each gets a version of its own. That keeps the order of the keys without a round trip for
//! each revision.

use bytes::Bytes;
use netbelt_wire::defaults::{MAX_KEY_BYTES, MAX_STORED_VALUE_BYTES};

use super::leases::{LeaseId, SavedLease, check_ttl};
use super::txn::{Lifetime, Put};

/// Maximum number of leases and changes in an update, which is applied at once.
pub const MAX_UPDATES: usize = 1000;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Update {
    /// An existing lease gets these times, and keeps its keys.
    pub leases: Vec<SavedLease>,
    pub changes: Vec<Changed>,
}

/// The new state of a key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Changed {
    /// Adjacent changes with the same revision share a version.
    pub revision: u64,
    pub key: Bytes,
    pub value: Bytes,
    /// As in `Record`, or 0 for a deleted key.
    pub writes: u64,
    pub lease: Option<LeaseId>,
}

impl Update {
    pub(super) fn is_valid(&self) -> bool {
        let is_valid = |Changed { key, value, .. }: &Changed| {
            (1..=MAX_KEY_BYTES).contains(&key.len()) && value.len() <= MAX_STORED_VALUE_BYTES
        };
        self.leases.len() + self.changes.len() <= MAX_UPDATES
            && self.changes.iter().all(is_valid)
            && self.leases.iter().all(|lease| check_ttl(lease.ttl).is_ok() && lease.remaining <= lease.ttl)
    }

    pub(super) fn puts(&self) -> impl Iterator<Item = Put> {
        self.changes.iter().filter(|change| change.writes > 0).map(|Changed { key, value, lease, .. }| Put {
            lifetime: lease.map_or(Lifetime::Unlimited, Lifetime::Lease),
            ..Put::new(key.clone(), value.clone())
        })
    }
}
