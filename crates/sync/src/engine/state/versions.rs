//! The store of old versions, its limits, and the work that it has left.

use std::io;
use std::time::Duration;

use super::copies::OwnCopies;
use super::late_writes::LateWrites;
use super::space::Space;
use crate::engine::index::Index;
use crate::folder::{FileSystem, Store};
use crate::merge::{ContentId, History, WallTime};

/// Time within which a user is expected to notice a mistake. Old versions must be kept at least this long to undo one.
const SAFE_AGE: Duration = Duration::from_hours(7 * 24);

/// Retention limits for old versions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Keep {
    /// How long a version is kept after it was replaced or deleted.
    pub age: Duration,
    /// Maximum total size of the old versions. The oldest are removed first. [`Self::DEFAULT_BYTES`] applies only if space is short.
    pub bytes: u64,
}

pub(in crate::engine) struct Versions {
    store: Store,
    keep: Keep,
    space: Space,
    late_writes: LateWrites,
    copies: OwnCopies,
    /// True if the store may hold content that the `forget` command must erase.
    has_to_forget: bool,
}

impl Versions {
    /// Opens the store without limits.
    pub(in crate::engine) fn open<F: FileSystem>(
        disk: &F,
        index: &mut Index<F>,
        history: &History,
    ) -> io::Result<Self> {
        let store = Store::open(disk)?;
        let copies = OwnCopies::open(disk, index)?;
        let mut late_writes = LateWrites::default();
        // A program may have modified old versions while sync-peer was not running.
        late_writes.suspect(store.with_other_times(disk, &history.version_times())?);
        let keep = Keep { age: Duration::MAX, bytes: u64::MAX };
        // The last run may have ended before it erased everything.
        Ok(Self { store, keep, space: Space::default(), late_writes, copies, has_to_forget: true })
    }

    pub(in crate::engine) const fn store(&self) -> &Store {
        &self.store
    }

    pub(in crate::engine) const fn store_mut(&mut self) -> &mut Store {
        &mut self.store
    }

    pub(in crate::engine) const fn space(&self) -> &Space {
        &self.space
    }

    pub(in crate::engine) const fn space_mut(&mut self) -> &mut Space {
        &mut self.space
    }

    pub(in crate::engine) const fn copies(&self) -> &OwnCopies {
        &self.copies
    }

    pub(in crate::engine) const fn copies_mut(&mut self) -> &mut OwnCopies {
        &mut self.copies
    }

    pub(in crate::engine) const fn late_writes(&self) -> &LateWrites {
        &self.late_writes
    }

    pub(in crate::engine) const fn late_writes_mut(&mut self) -> &mut LateWrites {
        &mut self.late_writes
    }

    pub(in crate::engine) const fn limits(&self) -> Keep {
        self.keep
    }

    pub(in crate::engine) const fn set_limits(&mut self, keep: Keep) {
        self.keep = keep;
    }

    /// Returns the limits of a clean-up that removes no version for its age.
    pub(in crate::engine) const fn size_limit_alone(&self) -> Keep {
        Keep { age: Duration::MAX, ..self.keep }
    }

    /// Returns true if the limits leave the user time to undo the deletion of `bytes`. The default size counts even
    /// while the disk has room, because any program can take that room.
    pub(in crate::engine) fn can_undo(&self, bytes: u64) -> bool {
        self.keep.age >= SAFE_AGE && bytes <= self.keep.bytes
    }

    /// Looks for writes to old versions that no watcher has reported.
    pub(in crate::engine) fn poll(&mut self, disk: &impl FileSystem, now: WallTime) -> io::Result<()> {
        self.late_writes.suspect(self.store.poll(disk, now)?);
        Ok(())
    }

    /// Checks some of the replaced files that a program may still have had open. Returns true if more can be checked.
    pub(in crate::engine) fn check_replaced(&mut self, disk: &impl FileSystem) -> io::Result<bool> {
        let (written, has_more) = self.store.remove_twins(disk)?;
        self.late_writes.suspect(written);
        Ok(has_more)
    }

    /// Notes that the copy of a changed file has become an old version.
    pub(in crate::engine) fn on_copy_retired(&mut self, content: ContentId) {
        self.copies.remove(content);
        self.review_forgotten();
    }

    /// Call this after a new event or a new old version. Either can put a forgotten content into the store.
    pub(in crate::engine) const fn review_forgotten(&mut self) {
        self.has_to_forget = true;
    }

    pub(in crate::engine) const fn has_to_forget(&self) -> bool {
        self.has_to_forget
    }

    /// Returns true if the caller must look for forgotten contents now.
    pub(in crate::engine) const fn begin_forgetting(&mut self) -> bool {
        std::mem::replace(&mut self.has_to_forget, false)
    }
}
