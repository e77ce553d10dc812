//! Continues a [restore](super::staging) with the later changes of its source.
//!
//! One entry has many revisions of the source, and each gets a version of its own. That keeps the order of the keys without a round trip for
//! each revision.

use bytes::Bytes;

use super::Versioned;
use super::leases::{LeaseId, SavedLease, check_ttl};
use super::record::Record;
use super::rejection::Rejection;
use super::state::State;
use super::txn::{Lifetime, Put};
use crate::defaults::{MAX_KEY_BYTES, MAX_STORED_VALUE_BYTES};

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
    /// As in [`Record`], or 0 for a deleted key.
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

impl State {
    /// The leases of the changes must exist before the update.
    pub(super) fn follow(&mut self, update: &Update) -> Result<(), Rejection> {
        if update.changes.iter().filter_map(|change| change.lease).any(|id| !self.store.leases.contains(id)) {
            return Err(Rejection::NoLease);
        }
        update.leases.iter().for_each(|lease| self.store.leases.revive(*lease));
        for changes in update.changes.chunk_by(|one, next| one.revision == next.revision) {
            let version = self.store.version() + 1;
            for Changed { key, value, writes, lease, .. } in changes {
                if *writes == 0 {
                    self.change(key, |store| store.remove(version, key));
                    continue;
                }
                let created = self.store.record(key).filter(|_| *writes > 1).map_or(version, |old| old.created);
                let current = Versioned { value: Bytes::copy_from_slice(value), version };
                let record = Record { current, created, writes: version.min(*writes), lease: *lease };
                self.change(key, |store| store.put_as_is(key, record));
            }
        }
        Ok(())
    }
}
