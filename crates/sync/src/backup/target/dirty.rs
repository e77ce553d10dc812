//! The paths that the next flush must make durable.

use std::collections::BTreeSet;
use std::io;

use super::layout::{NEW, parent};
use crate::engine::Flush;
use crate::folder::{BackupDisk, is_absent};
use crate::merge::RelPath;

/// A flush of the whole file system also waits for other programs' data, so up to this many paths are flushed one by one.
const MAX_SINGLE_FLUSHES: usize = 16;

pub(super) struct Dirty {
    paths: BTreeSet<RelPath>,
    can_flush_all: bool,
}

impl Dirty {
    pub(super) fn new(disk: &impl BackupDisk) -> Self {
        Self { paths: BTreeSet::new(), can_flush_all: disk.can_sync_all(&RelPath::private(NEW)) }
    }

    fn needs_whole_flush(&self) -> bool {
        self.can_flush_all && self.paths.len() > MAX_SINGLE_FLUSHES
    }

    /// Adds the content and the attributes of `path`, but not its name.
    pub(super) fn add_content(&mut self, path: &RelPath) {
        if !self.needs_whole_flush() {
            self.paths.insert(path.clone());
        }
    }

    /// Adds the creation or the removal of the name `path`.
    pub(super) fn add_name(&mut self, path: &RelPath) {
        if !self.needs_whole_flush() {
            self.paths.insert(parent(path));
        }
    }

    pub(super) fn add(&mut self, path: &RelPath) {
        self.add_content(path);
        self.add_name(path);
    }

    /// Makes the added paths durable, and forgets them.
    pub(super) fn flush(&mut self, disk: &impl BackupDisk) -> io::Result<()> {
        if self.needs_whole_flush() {
            self.paths.clear();
            return disk.sync_all_at(&RelPath::private(NEW));
        }
        // All paths are on one file system. No disk has the device 0, so `Flush` takes them one by one.
        let mut flush = Flush::new(disk);
        for path in std::mem::take(&mut self.paths) {
            flush.add_entry(0, &path)?;
        }
        // A path that the backup's user cannot open is none that it has written.
        let matters = |error: &io::Error| !is_absent(error) && error.kind() != io::ErrorKind::PermissionDenied;
        match flush.finish()?.into_values().find(matters) {
            None => Ok(()),
            Some(_) if self.can_flush_all => disk.sync_all_at(&RelPath::private(NEW)),
            Some(error) => Err(error),
        }
    }
}
