//! Copies of the current files, which become old versions when the user changes or deletes the files.
//!
//! Without a copy, only other peers would have the old version of a locally changed file. The copies are stored in `.sync/copies`, named by
//! content id, and move to the version store when no file has their content any more. They are flushed to disk, because a copy damaged by a
//! power failure would be mistaken for a file that a program had modified.

use std::collections::BTreeSet;
use std::io;

use super::index::Index;
use crate::folder::{FileSystem, copied};
use crate::merge::ContentId;

/// Selects which files the engine copies in advance, so that local edits can be undone.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Copies {
    /// Keep the existing copies, but make no new copies.
    #[default]
    Existing,
    /// Make no copies, and remove the copies of unchanged files.
    Never,
    /// Copy all files if the file system supports reflinks, which take no extra space.
    Shared,
    /// Copy all files.
    Always,
}

#[derive(Default)]
pub(super) struct OwnCopies {
    pub(super) policy: Copies,
    pub(super) contents: BTreeSet<ContentId>,
    /// Contents that could not be copied.
    pub(super) skipped: BTreeSet<ContentId>,
    /// Version of the index when copying last finished. No file needs a copy until the index changes.
    pub(super) complete_at_version: Option<u64>,
    /// True if at least one file has been copied since the engine started.
    pub(super) has_copied: bool,
    /// Number of bytes that copying must leave free on the disk.
    pub(super) reserve: Option<u64>,
    /// Total size of the copies that became old versions since the version store was last cleaned.
    pub(super) retired_bytes: u64,
}

impl OwnCopies {
    pub(super) fn open<F: FileSystem>(disk: &F, index: &mut Index<F>) -> io::Result<Self> {
        let contents = copied(disk)?;
        index.add_replaced(&contents);
        Ok(Self { contents, ..Self::default() })
    }

    /// Returns true if copies exist that use extra disk space, because they are not reflinks.
    pub(super) fn uses_space(&self) -> bool {
        self.policy != Copies::Shared && !self.contents.is_empty()
    }
}
