//! The state of a full disk, and the choice of the old versions that make room on it.

use std::collections::BTreeMap;
use std::io;
use std::time::Duration;

use netbelt_wire::time::Time;

use crate::folder::{FileSystem, Item, reserve};
use crate::merge::RelPath;

const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// A peer that keeps writing never reports the end of its scan.
const MAX_PEER_WAIT: Duration = Duration::from_secs(300);
/// With this much free space, a failed write of a record has another cause.
const AMPLE_BYTES: u64 = 2 * reserve::BYTES;
/// A full disk is reported for this many paths. The status lists all.
const MAX_FULL_NOTICES: usize = 5;
/// A clean-up frees this much more than is missing.
const MARGIN: u64 = 1 << 20;
pub(in crate::engine) const SPARE_INODES: u64 = 4;
/// Room in the log and the index for the installation or the deletion of a path.
const RECORD_BYTES: u64 = 1024;
/// The reserve has room for the records of this many paths.
const COVERED_PATHS: usize = 256;

/// Estimates the space that a file takes. Sizes come from peers, and are not trusted.
pub(in crate::engine) fn in_blocks(size: u64) -> u64 {
    size.clamp(1, 1 << 60).next_multiple_of(4096)
}

#[derive(Debug, Default)]
pub(in crate::engine) struct Space {
    /// True if a write other than that of a content has failed.
    lacks_records: bool,
    /// Size of the last batch that did not fit into the log.
    dropped_bytes: u64,
    is_over_quota: bool,
    /// True if a clean-up has just ended, after which the waiting paths may fit.
    has_made_room: bool,
    /// The space that failed downloads need. A sparse file needs less than its size.
    downloads: BTreeMap<RelPath, u64>,
    /// The free space at the last failure or poll.
    free: u64,
    measured_at: Option<Time>,
    /// Set while paths wait for room.
    poll_at: Option<Time>,
    /// End of the wait for a peer's remaining events.
    decide_at: Option<Time>,
    /// True if a large batch has just arrived, so that more may follow.
    expects_events: bool,
    /// The last attempts to make room for records and for files.
    for_records: Attempt,
    for_files: Attempt,
    /// Number of reported paths.
    notices: usize,
    /// Caches [`reserve::spent`].
    spent: Option<u64>,
}

impl Space {
    /// Notes that the disk has refused a write other than that of a content.
    pub(in crate::engine) const fn on_record_refused(&mut self) {
        self.lacks_records = true;
    }

    /// Notes that a path waits for room. Returns true for the first few paths, which the user should see.
    pub(in crate::engine) fn on_refused(
        &mut self,
        disk: &impl FileSystem,
        now: Time,
        why: &io::Error,
        is_new_path: bool,
    ) -> bool {
        self.is_over_quota |= why.kind() == io::ErrorKind::QuotaExceeded;
        // A step can refuse many files, and each call may cross a network.
        if self.measured_at.replace(now) != Some(now) {
            self.free = disk.space().unwrap_or(0);
        }
        if is_new_path {
            self.decide_at = None; // the peer is still finding new files
        }
        self.poll_at.get_or_insert(now);
        self.notices += 1;
        self.notices <= MAX_FULL_NOTICES
    }

    pub(in crate::engine) const fn on_batch_dropped(&mut self, bytes: u64) {
        self.dropped_bytes = bytes;
    }

    pub(in crate::engine) const fn on_large_batch(&mut self) {
        self.expects_events = true;
    }

    /// Returns true once after a large batch.
    pub(in crate::engine) const fn take_expects_events(&mut self) -> bool {
        std::mem::replace(&mut self.expects_events, false)
    }

    /// Notes that the download for `paths` needs `bytes`.
    pub(in crate::engine) fn on_download_refused<'a>(&mut self, paths: impl Iterator<Item = &'a RelPath>, bytes: u64) {
        self.downloads.extend(paths.map(|path| (path.clone(), bytes)));
    }

    /// Estimates the space that a new file of `size` bytes takes at `path`.
    pub(in crate::engine) fn needed_for(&self, path: &RelPath, size: u64) -> u64 {
        in_blocks(self.downloads.get(path).map_or(size, |bytes| size.min(*bytes)))
    }

    pub(in crate::engine) const fn next_poll(&self) -> Option<Time> {
        self.poll_at
    }

    /// If a poll is due, notes that `free` bytes are free now, and returns how many were before.
    pub(in crate::engine) fn poll(&mut self, now: Time, free: u64) -> Option<u64> {
        if self.poll_at.is_some_and(|at| now < at) {
            return None;
        }
        self.poll_at = Some(now + POLL_INTERVAL);
        Some(std::mem::replace(&mut self.free, free))
    }

    /// Call this while no path waits for room. Once the installs have ended with room to spare, refills the reserve.
    pub(in crate::engine) fn stop_waiting(
        &mut self,
        disk: &impl FileSystem,
        has_installed_all: bool,
    ) -> io::Result<()> {
        self.poll_at = None;
        self.decide_at = None;
        if has_installed_all && self.notices > 0 && disk.space()? > AMPLE_BYTES {
            self.refill_reserve(disk);
            *self = Self::default();
        }
        Ok(())
    }

    /// Returns how many of the `free` bytes of the disk this user can take.
    pub(in crate::engine) const fn usable(&self, free: u64) -> u64 {
        if self.is_over_quota { 0 } else { free }
    }

    /// Returns true if the log or the index needs room.
    pub(in crate::engine) const fn lacks_records(&self, free: u64) -> bool {
        self.lacks_records && free < AMPLE_BYTES
    }

    /// Returns `None` if a clean-up for records has already been tried in this `situation`.
    pub(in crate::engine) fn shortage_of_records(
        &mut self,
        disk: &impl FileSystem,
        situation: [u64; 2],
        free: u64,
    ) -> Option<Shortage> {
        // If the released reserve has not helped, fewer bytes will not either.
        let bytes = self.dropped_bytes.saturating_sub(free).max(self.spent(disk));
        self.for_records.begin(situation, free).then_some(Shortage::Records(bytes))
    }

    /// Starts the wait for a peer's remaining events, unless it has begun. Returns true if it has lasted long enough.
    pub(in crate::engine) fn has_waited_for_peer(&mut self, now: Time) -> bool {
        now >= *self.decide_at.get_or_insert(now + MAX_PEER_WAIT)
    }

    pub(in crate::engine) const fn skip_wait_for_peer(&mut self, now: Time) {
        self.decide_at = Some(now);
    }

    /// Ends the wait for the peer. Returns false if a clean-up for files has already been tried in this `situation`.
    pub(in crate::engine) fn begin_for_files(&mut self, situation: [u64; 2], free: u64) -> bool {
        self.decide_at = None;
        self.for_files.begin(situation, free)
    }

    pub(in crate::engine) const fn on_cleaned(&mut self, has_made_room: bool) {
        self.has_made_room = has_made_room;
    }

    /// Returns true once after a clean-up that has made room.
    pub(in crate::engine) const fn take_made_room(&mut self) -> bool {
        std::mem::replace(&mut self.has_made_room, false)
    }

    /// Drops what the failed writes have shown, because they are about to be repeated.
    pub(in crate::engine) fn on_retry(&mut self) {
        self.lacks_records = false;
        self.is_over_quota = false;
        self.dropped_bytes = 0;
        self.downloads.clear();
    }

    /// Returns the space that new files must leave, so that the deletion of `waiting` paths can still be logged.
    pub(in crate::engine) fn headroom(&mut self, disk: &impl FileSystem, waiting: usize) -> u64 {
        self.spent(disk) + waiting.saturating_sub(COVERED_PATHS) as u64 * RECORD_BYTES
    }

    fn spent(&mut self, disk: &impl FileSystem) -> u64 {
        *self.spent.get_or_insert_with(|| reserve::spent(disk))
    }

    pub(in crate::engine) fn release_reserve(&mut self, disk: &impl FileSystem) -> bool {
        self.spent = None;
        reserve::release(disk)
    }

    pub(in crate::engine) fn refill_reserve(&mut self, disk: &impl FileSystem) {
        if self.spent(disk) > 0 {
            reserve::fill(disk);
            self.spent = None;
        }
    }
}

/// Keeps a clean-up without effect from being repeated, as when another program takes the freed space.
#[derive(Debug, Default)]
struct Attempt(Option<([u64; 2], u64)>);

impl Attempt {
    /// Returns false if the last attempt had the same `situation`, and about as much free space.
    fn begin(&mut self, situation: [u64; 2], free: u64) -> bool {
        let is_new = self.0.is_none_or(|(before, was_free)| before != situation || free > was_free + MARGIN / 2);
        if is_new {
            self.0 = Some((situation, free));
        }
        is_new
    }
}

/// The space that a missing file takes, and the space of the file that it turns into an old version.
#[derive(Clone, Copy)]
pub(in crate::engine) struct Need {
    pub(in crate::engine) new: u64,
    pub(in crate::engine) old: u64,
}

pub(in crate::engine) enum Shortage {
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
    pub(in crate::engine) fn select(&self, mut removable: Vec<Item>) -> Option<Vec<Item>> {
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
