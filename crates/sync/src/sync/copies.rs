//! Copies of the current files, which become old versions when the user changes or deletes the files.
//!
//! Without a copy, only the peers would have the old version of a file that was changed locally. The copies are stored in `.sync/copies`,
//! named by content id. They are flushed to disk, so that damage from a power failure is not mistaken for a late write by a program. A copy
//! moves to the store when no file has its content any more.

use std::collections::BTreeSet;
use std::io;

use super::index::Index;
use crate::folder::{FileSystem, copied};
use crate::merge::ContentId;

/// Selects the files of which the engine keeps a copy.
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
    /// Version of the index at which every file last had a copy or was skipped.
    pub(super) complete_at_version: Option<u64>,
    /// True if this run has made at least one copy.
    pub(super) has_copied: bool,
    /// Number of bytes that copying must leave free on the disk.
    pub(super) reserve: Option<u64>,
    /// Total size of the copies that have moved to the store since the last clean-up.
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
