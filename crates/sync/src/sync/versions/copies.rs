//! Tracks backup copies of the current files. When the user changes or deletes a file, its backup copy is kept as the old version.
//!
//! Without a backup copy, only other peers would have the old version of a locally changed file. The copies are stored in `.sync/copies`
//! and named by content id. When no current file matches a copy any more, the copy moves to the store of old versions. Copies are flushed
//! to disk. Otherwise a power failure could damage a copy, and the engine would assume that a program had written to the file.

use std::collections::BTreeSet;
use std::io;

use crate::folder::{FileSystem, copied};
use crate::merge::ContentId;
use crate::sync::index::Index;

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
pub(in crate::sync) struct OwnCopies {
    pub(in crate::sync) policy: Copies,
    pub(in crate::sync) contents: BTreeSet<ContentId>,
    /// Ids of the file contents for which making a backup copy failed.
    pub(super) skipped: BTreeSet<ContentId>,
    /// The index's version number when the engine last finished making backup copies. No new copies are needed until the index changes.
    pub(in crate::sync) complete_at_version: Option<u64>,
    /// True if at least one file has been copied since the engine started.
    pub(super) has_copied: bool,
    /// Number of bytes that copying must leave free on the disk.
    pub(in crate::sync) reserve: Option<u64>,
}

impl OwnCopies {
    pub(in crate::sync) fn open<F: FileSystem>(disk: &F, index: &mut Index<F>) -> io::Result<Self> {
        let contents = copied(disk)?;
        index.add_replaced(&contents);
        Ok(Self { contents, ..Self::default() })
    }

    /// Returns true if copies exist that use extra disk space, because they are not reflinks.
    pub(super) fn uses_space(&self) -> bool {
        self.policy != Copies::Shared && !self.contents.is_empty()
    }
}
