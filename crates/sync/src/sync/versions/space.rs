//! The state of a full disk, and the choice of the old versions that make room on it.

use std::collections::BTreeMap;

use crate::folder::{FileSystem, Item, reserve};
use crate::merge::RelPath;
use netbelt_protocols::protocol::Time;

/// A clean-up frees this much more than is missing.
const MARGIN: u64 = 1 << 20;
pub(super) const SPARE_INODES: u64 = 4;
/// Room in the log and the index for the installation or the deletion of a path.
const RECORD_BYTES: u64 = 1024;
/// The reserve has room for the records of this many paths.
const COVERED_PATHS: usize = 256;

/// Estimates the space that a file takes. Sizes come from peers, and are not trusted.
pub(in crate::sync) fn in_blocks(size: u64) -> u64 {
    size.clamp(1, 1 << 60).next_multiple_of(4096)
}

#[derive(Debug, Default)]
pub(in crate::sync) struct Space {
    /// True if a write other than that of a content has failed.
    pub(in crate::sync) lacks_records: bool,
    /// Size of the last batch that did not fit into the log.
    pub(in crate::sync) dropped_bytes: u64,
    pub(in crate::sync) is_over_quota: bool,
    /// True if a clean-up has just ended, after which the waiting paths may fit.
    pub(super) has_made_room: bool,
    /// The space that failed downloads need. A sparse file needs less than its size.
    pub(in crate::sync) downloads: BTreeMap<RelPath, u64>,
    /// The free space at the last failure or poll.
    pub(in crate::sync) free: u64,
    pub(in crate::sync) measured_at: Option<Time>,
    /// Set while paths wait for room.
    pub(in crate::sync) poll_at: Option<Time>,
    /// End of the wait for a peer's remaining events.
    pub(in crate::sync) decide_at: Option<Time>,
    /// True if a large batch has just arrived, so that more may follow.
    pub(in crate::sync) expects_events: bool,
    /// The last attempts to make room for records and for files.
    pub(super) for_records: Attempt,
    pub(super) for_files: Attempt,
    /// Number of reported paths.
    pub(in crate::sync) notices: usize,
    /// Caches [`reserve::spent`].
    spent: Option<u64>,
}

impl Space {
    /// Returns the space that new files must leave, so that the deletion of `waiting` paths can still be logged.
    pub(in crate::sync) fn headroom(&mut self, disk: &impl FileSystem, waiting: usize) -> u64 {
        self.spent(disk) + waiting.saturating_sub(COVERED_PATHS) as u64 * RECORD_BYTES
    }

    pub(in crate::sync) fn spent(&mut self, disk: &impl FileSystem) -> u64 {
        *self.spent.get_or_insert_with(|| reserve::spent(disk))
    }

    pub(in crate::sync) fn release_reserve(&mut self, disk: &impl FileSystem) -> bool {
        self.spent = None;
        reserve::release(disk)
    }

    pub(super) fn refill_reserve(&mut self, disk: &impl FileSystem) {
        if self.spent(disk) > 0 {
            reserve::fill(disk);
            self.spent = None;
        }
    }
}

/// Keeps a clean-up without effect from being repeated, as when another program takes the freed space.
#[derive(Debug, Default)]
pub(super) struct Attempt(Option<([u64; 2], u64)>);

impl Attempt {
    /// Returns false if the last attempt had the same `situation`, and about as much free space.
    pub(super) fn begin(&mut self, situation: [u64; 2], free: u64) -> bool {
        let is_new = self.0.is_none_or(|(before, was_free)| before != situation || free > was_free + MARGIN / 2);
        if is_new {
            self.0 = Some((situation, free));
        }
        is_new
    }
}

/// The space that a missing file takes, and the space of the file that it turns into an old version.
#[derive(Clone, Copy)]
pub(super) struct Need {
    pub(in crate::sync) new: u64,
    pub(in crate::sync) old: u64,
}

pub(super) enum Shortage {
    /// The log or the index needs at least this many more bytes.
    Records(u64),
    Bytes {
        needs: Vec<Need>,
        free: u64,
        headroom: u64,
    },
    Inodes(Vec<Need>),
}

impl Shortage {
    /// Returns those of the `removable` items that must go, or `None` if their removal would be in vain.
    pub(super) fn select(&self, mut removable: Vec<Item>) -> Option<Vec<Item>> {
        removable.sort_unstable();
        let stored: u64 = removable.iter().map(|item| in_blocks(item.bytes)).sum();
        let missing = match self {
            Self::Records(bytes) => Some(in_blocks(*bytes)).filter(|bytes| *bytes <= stored)?,
            Self::Bytes { needs, free, headroom } => {
                let total = total_within(needs, (free + stored).saturating_sub(*headroom))?;
                total.saturating_add(*headroom).saturating_sub(*free)
            }
            Self::Inodes(needs) => {
                removable.truncate((total_within(needs, removable.len() as u64)? + SPARE_INODES) as usize);
                return Some(removable);
            }
        };
        Some(if missing == 0 { Vec::new() } else { first_items(removable, missing.saturating_add(MARGIN)) })
    }
}

/// Returns the first items that free `bytes`, without the small ones that a large one makes unnecessary.
fn first_items(mut items: Vec<Item>, bytes: u64) -> Vec<Item> {
    let mut freed = 0;
    items.retain(|item| {
        let is_needed = freed < bytes;
        freed += if is_needed { in_blocks(item.bytes) } else { 0 };
        is_needed
    });
    items.sort_by_key(|item| item.bytes);
    let mut surplus = freed.saturating_sub(bytes);
    items.retain(|item| surplus.checked_sub(in_blocks(item.bytes)).map(|left| surplus = left).is_none());
    items
}

/// Returns the space to provide if all needs fit into `room`. A file that does not fit even alone must not block the others, and is left out.
fn total_within(needs: &[Need], room: u64) -> Option<u64> {
    let needs = needs.iter().filter(|need| need.new <= room);
    // Files can be replaced one by one, because each old version can make room for the next.
    let overlap = needs.clone().map(|need| need.new.min(need.old)).max()?;
    let least = needs.clone().map(|need| need.new.saturating_sub(need.old)).fold(overlap, u64::saturating_add);
    // A replaced file may shrink to a few chunks, which need some room too. So free the space in steps, and not for all files at once.
    let total = needs.map(|need| need.new).fold(overlap / 8, u64::saturating_add);
    (least <= room).then(|| total.min(least.saturating_add(room / 8)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn edited_large_files_need_room_for_about_one() {
        assert_eq!(total_within(&[Need { new: 100, old: 100 }; 10], 400), Some(150));
        assert_eq!(total_within(&[Need { new: 100, old: 0 }; 10], 400), None);
    }
}
