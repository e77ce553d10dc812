//! The latest changes of the store, for clients that watch keys. The list is not replicated, so it is empty when a node starts.

use std::collections::VecDeque;

use bytes::Bytes;

use crate::memory::{self, MAX_HISTORY_BYTES};

/// Maximum number of changes kept for clients that watch keys. At 50,000 writes of 256 bytes per second, this covers more than a second,
/// which is enough for a client to reconnect.
const MAX_CHANGES: usize = 100_000;
/// Memory of a change beyond the bytes of its key and value: its slot in the ring, and three small allocations.
const CHANGE_MEMORY: usize = 160;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Change {
    /// Version of the store after this change.
    pub version: u64,
    pub key: Bytes,
    /// The new value, or `None` if the key was deleted.
    pub value: Option<Bytes>,
}

impl Change {
    /// Returns the combined length of the key and the value.
    pub fn size(&self) -> usize {
        self.key.len() + self.value.as_ref().map_or(0, Bytes::len)
    }
}

/// The latest changes, limited in number and in memory. The newest change is always kept.
#[derive(Clone, Debug, Default)]
pub struct Changes {
    /// One change per version, without gaps.
    ring: VecDeque<Change>,
    bytes: usize,
    /// Version of the store before the oldest change in `ring`.
    base_version: u64,
}

/// Error returned if the requested changes have already been discarded.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("changes before version {oldest} are not stored. Read the keys again, and watch from there")]
pub struct Gone {
    /// The oldest version whose change can still be requested.
    pub oldest: u64,
}

impl Changes {
    /// Creates an empty list for a store that is at `version`.
    pub const fn starting_after(version: u64) -> Self {
        Self { ring: VecDeque::new(), bytes: 0, base_version: version }
    }

    /// Appends a change, which must have the next version. Discards the oldest changes if the list exceeds its limits.
    pub fn push(&mut self, change: Change) {
        self.push_within(change, MAX_HISTORY_BYTES);
    }

    /// Like `push`, with `limit` bytes of memory.
    pub(crate) fn push_within(&mut self, change: Change, limit: u64) {
        assert_eq!(change.version, self.latest() + 1, "every version has one change");
        self.bytes += change.size();
        self.ring.push_back(change);
        while self.ring.len() > MAX_CHANGES || (self.memory() > limit && self.ring.len() > 1) {
            let Some(oldest) = self.ring.pop_front() else { break };
            self.bytes -= oldest.size();
            self.base_version = oldest.version;
        }
        memory::shrink(&mut self.ring);
    }

    fn memory(&self) -> u64 {
        (self.bytes + self.ring.len() * CHANGE_MEMORY) as u64
    }

    /// Returns the version of the latest change.
    pub fn latest(&self) -> u64 {
        self.ring.back().map_or(self.base_version, |change| change.version)
    }

    /// Returns the changes since the given version, oldest first. The result is empty if this node has not reached that version yet.
    pub fn after(&self, after: u64) -> Result<impl Iterator<Item = &Change>, Gone> {
        let Some(skip) = after.checked_sub(self.base_version) else {
            return Err(Gone { oldest: self.base_version + 1 });
        };
        let skip = usize::try_from(skip).unwrap_or(usize::MAX);
        Ok(self.ring.range(skip.min(self.ring.len())..))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn change(version: u64, key: &'static str) -> Change {
        Change { version, key: Bytes::from_static(key.as_bytes()), value: Some(Bytes::from_static(b"v")) }
    }

    fn versions(changes: &Changes, after: u64) -> Result<Vec<u64>, Gone> {
        changes.after(after).map(|changes| changes.map(|change| change.version).collect())
    }

    #[test]
    fn reading_fails_if_changes_were_already_discarded() {
        let mut changes = Changes::starting_after(5);
        assert_eq!(versions(&changes, 4), Err(Gone { oldest: 6 }));
        assert_eq!(versions(&changes, 5), Ok(vec![]));
        for version in 6..=6 + MAX_CHANGES as u64 {
            changes.push(change(version, "k"));
        }
        assert_eq!(versions(&changes, 5), Err(Gone { oldest: 7 }));
        assert_eq!(versions(&changes, 6).unwrap().len(), MAX_CHANGES);
        assert_eq!(
            versions(&changes, MAX_CHANGES as u64 + 4),
            Ok(vec![MAX_CHANGES as u64 + 5, MAX_CHANGES as u64 + 6])
        );
    }

    #[test]
    fn oldest_changes_are_dropped_at_byte_limit() {
        let mut changes = Changes::default();
        let value = Bytes::from(vec![0; MAX_HISTORY_BYTES as usize / 2]);
        for version in 1..=3 {
            changes.push(Change { version, key: Bytes::from_static(b"k"), value: Some(value.clone()) });
        }
        assert_eq!(versions(&changes, 1), Err(Gone { oldest: 3 }));
        let huge = Bytes::from(vec![0; MAX_HISTORY_BYTES as usize * 2]);
        changes.push(Change { version: 4, key: Bytes::from_static(b"k"), value: Some(huge) });
        assert_eq!(versions(&changes, 3), Ok(vec![4]));
    }

    #[test]
    fn no_changes_are_returned_for_future_version() {
        assert_eq!(versions(&Changes::default(), 7), Ok(vec![]));
    }
}
