//! Recognises the files that are older than the run, although an edit gives them a new date, and a save a new inode.

use std::collections::BTreeSet;

use crate::engine::index::{Index, Stamp};
use crate::folder::{FileSystem, Stat};
use crate::merge::{Entry, RelPath, WallTime};

/// Further edited files count as new. Each reverted save on a mirror adds an inode, for as long as the mirror runs.
const MAX_EDITED: usize = 100_000;
/// Up to this size, later files never outweigh the earlier ones.
const FEW_BYTES: u64 = 1 << 20;

pub(in crate::engine) struct OldFiles {
    /// The start of the first scan.
    began: WallTime,
    /// The inodes of the old files that have a new date.
    edited: BTreeSet<u64>,
    /// The bytes that were read in files from before the run, and in new files that were written during it.
    earlier_bytes: u64,
    later_bytes: u64,
}

impl OldFiles {
    pub(in crate::engine) const fn new(began: WallTime) -> Self {
        Self { began, edited: BTreeSet::new(), earlier_bytes: 0, later_bytes: 0 }
    }

    pub(in crate::engine) const fn began(&self) -> WallTime {
        self.began
    }

    /// Call this for each changed file, before the change is indexed.
    pub(in crate::engine) fn note(&mut self, index: &Index<impl FileSystem>, path: &RelPath, found: &Stat) {
        if self.edited.len() < MAX_EDITED
            && found.mtime >= self.began
            && index.with_inode(found.inode).chain([path]).any(|at| self.was_old(index, at))
        {
            self.edited.insert(found.inode);
        }
    }

    /// Returns true if the file with this inode and date is old.
    pub(in crate::engine) fn contains(&self, inode: u64, mtime: WallTime) -> bool {
        mtime < self.began || self.edited.contains(&inode)
    }

    pub(in crate::engine) const fn weigh(&mut self, stamp: &Stamp, is_new: bool) {
        if stamp.ctime.0 < self.began.0 {
            self.earlier_bytes = self.earlier_bytes.saturating_add(stamp.size);
        } else if is_new {
            self.later_bytes = self.later_bytes.saturating_add(stamp.size);
        }
    }

    pub(in crate::engine) fn are_outweighed(&self) -> bool {
        self.later_bytes > self.earlier_bytes.max(FEW_BYTES)
    }

    fn was_old(&self, index: &Index<impl FileSystem>, path: &RelPath) -> bool {
        let entry = index.get(path).map(|known| &known.on_disk.entry);
        matches!(entry, Some(Entry::File { mtime, .. }) if *mtime < self.began)
    }
}
