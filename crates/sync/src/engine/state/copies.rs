//! Tracks backup copies of the current files. When the user changes or deletes a file, its backup copy is kept as the old version.
//!
//! Without a backup copy, only other peers would have the old version of a locally changed file. The copies are stored in `.sync/copies`
//! and named by content id. When no current file matches a copy any more, the copy moves to the store of old versions. Copies are flushed
//! to disk. Otherwise a power failure could damage a copy, and the engine would assume that a program had written to the file.

use std::collections::BTreeSet;
use std::io;

use crate::engine::index::Index;
use crate::folder::{FileSystem, copied, copy_of};
use crate::merge::{ContentId, RelPath};

/// Policy for making backup copies of the current files, so that later local edits can be undone.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Copies {
    /// Keep the existing copies, but make no new copies.
    #[default]
    Existing,
    /// Make no new backup copies, and remove the copies of unchanged files. If a file has changed, its copy becomes an old version.
    Never,
    /// Copy all files, but only if the file system supports reflinks, which take no extra space.
    Shared,
    /// Copy all files.
    Always,
}

#[derive(Default)]
pub(in crate::engine) struct OwnCopies {
    policy: Copies,
    contents: BTreeSet<ContentId>,
    /// Ids of the file contents for which making a backup copy failed.
    skipped: BTreeSet<ContentId>,
    /// The index's version number when the engine last finished making backup copies. No new copies are needed until the index changes.
    complete_at_version: Option<u64>,
    /// True if at least one file has been copied since the engine started.
    has_copied: bool,
    /// Number of bytes that copying must leave free on the disk.
    reserve: Option<u64>,
}

impl OwnCopies {
    pub(in crate::engine) fn open<F: FileSystem>(disk: &F, index: &mut Index<F>) -> io::Result<Self> {
        let contents = copied(disk)?;
        index.add_replaced(&contents);
        Ok(Self { contents, ..Self::default() })
    }

    pub(in crate::engine) const fn policy(&self) -> Copies {
        self.policy
    }

    pub(in crate::engine) const fn set_policy(&mut self, policy: Copies) {
        self.policy = policy;
    }

    /// Makes no further copies.
    pub(in crate::engine) const fn stop(&mut self) {
        self.policy = Copies::Existing;
    }

    /// Returns true if a file in this version of the index may lack its copy.
    pub(in crate::engine) fn has_work(&self, index_version: u64) -> bool {
        matches!(self.policy, Copies::Shared | Copies::Always) && self.complete_at_version != Some(index_version)
    }

    pub(in crate::engine) const fn on_complete(&mut self, index_version: u64) {
        self.complete_at_version = Some(index_version);
    }

    /// Looks for missing copies again, although the index is unchanged.
    pub(in crate::engine) const fn review(&mut self) {
        self.complete_at_version = None;
    }

    pub(in crate::engine) const fn contents(&self) -> &BTreeSet<ContentId> {
        &self.contents
    }

    /// Returns true if the content has a copy, or could not be copied.
    pub(in crate::engine) fn has_tried(&self, content: ContentId) -> bool {
        self.contents.contains(&content) || self.skipped.contains(&content)
    }

    pub(in crate::engine) fn skip(&mut self, content: ContentId) {
        self.skipped.insert(content);
    }

    /// Gives flushed copies their final paths.
    pub(in crate::engine) fn commit(
        &mut self,
        disk: &impl FileSystem,
        made: &[(RelPath, ContentId)],
    ) -> io::Result<()> {
        for (temp, content) in made {
            disk.rename_over(temp, &copy_of(*content))?;
            self.contents.insert(*content);
        }
        self.has_copied = true;
        Ok(())
    }

    pub(in crate::engine) const fn has_copied(&self) -> bool {
        self.has_copied
    }

    /// Notes that a copy is gone. Returns false if it was unknown.
    pub(in crate::engine) fn remove(&mut self, content: ContentId) -> bool {
        self.contents.remove(&content)
    }

    /// Returns true if a copy of `size` bytes leaves half of the space that was free before the first copy.
    pub(in crate::engine) fn fits(&mut self, disk: &impl FileSystem, size: u64) -> io::Result<bool> {
        let space = disk.space()?;
        let reserve = *self.reserve.get_or_insert(space / 2);
        Ok(space.saturating_sub(size) >= reserve)
    }

    /// Returns true if copies exist that use extra disk space, because they are not reflinks.
    pub(in crate::engine) fn uses_space(&self) -> bool {
        self.policy != Copies::Shared && !self.contents.is_empty()
    }
}
