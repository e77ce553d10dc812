//! Lets readers keep trimmed steps of the history in this node's memory. Holds never affect the replicated state.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// The number of holds of each version.
#[derive(Clone, Debug, Default)]
pub(super) struct Holds(Arc<Mutex<BTreeMap<u64, usize>>>);

/// Keeps a version readable, with the changes after it, until it is dropped. It fails if memory runs out, or at a skip or a snapshot.
#[derive(Debug)]
#[must_use]
pub struct Hold {
    holds: Holds,
    version: u64,
}

impl Holds {
    pub(super) fn add(&self, version: u64) -> Hold {
        *self.counts().entry(version).or_default() += 1;
        Hold { holds: self.clone(), version }
    }

    pub(super) fn oldest(&self) -> Option<u64> {
        self.counts().keys().next().copied()
    }

    fn counts(&self) -> MutexGuard<'_, BTreeMap<u64, usize>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for Hold {
    fn drop(&mut self) {
        let mut counts = self.holds.counts();
        match counts.entry(self.version) {
            Entry::Occupied(count) if *count.get() == 1 => _ = count.remove(),
            entry @ (Entry::Vacant(_) | Entry::Occupied(_)) => _ = entry.and_modify(|count| *count -= 1),
        }
    }
}
