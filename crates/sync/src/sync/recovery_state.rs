//! What the engine must doubt between a crash and the end of the next full scan.

use std::collections::{BTreeMap, BTreeSet};

use crate::merge::{EventId, RelPath};

#[derive(Default)]
pub(super) struct Recovery {
    is_active: bool,
    lost_power: bool,
    is_copy: bool,
    /// Paths where the engine may have written a file just before the crash, without updating the index. The value lists the events that
    /// produced the path's previous version, and is empty if those events are unknown.
    old_paths: BTreeMap<RelPath, Vec<EventId>>,
    /// Paths that were removed from the index because they were unreadable after a power failure.
    unreadable: BTreeSet<RelPath>,
    /// Paths where the engine does not know which version the user has edited. Such an edit is published, but supersedes no version.
    unknown_base: BTreeSet<RelPath>,
}

impl Recovery {
    pub(super) fn new(was_closed: bool, lost_power: bool, is_copy: bool) -> Self {
        Self { is_active: !was_closed || lost_power || is_copy, lost_power, is_copy, ..Self::default() }
    }

    /// Returns true if the engine has restarted after a crash and has not completed its first full scan.
    pub(super) const fn is_active(&self) -> bool {
        self.is_active
    }

    /// Returns true if the computer may have lost power since the engine last ran.
    pub(super) const fn lost_power(&self) -> bool {
        self.lost_power
    }

    /// Returns true if the directory was copied or restored from a backup, and files may be missing.
    pub(super) const fn is_copy(&self) -> bool {
        self.is_copy
    }

    /// Returns true if recent writes may be missing from the disk.
    pub(super) const fn may_have_lost_writes(&self) -> bool {
        self.is_active && self.lost_power
    }

    /// Notes that a full scan is complete. Returns true if it ended the recovery.
    pub(super) fn on_scan_complete(&mut self) -> bool {
        self.old_paths.clear();
        self.unknown_base.clear();
        self.is_copy = false;
        std::mem::take(&mut self.is_active)
    }

    /// Notes that the index is saved. Returns true once, if the recovery from a power failure is thereby complete.
    pub(super) fn on_index_saved(&mut self) -> bool {
        !self.is_active && std::mem::take(&mut self.lost_power)
    }

    /// Returns true if a file at `path` that the index lacks may be a leftover of the engine.
    pub(super) fn may_have_written(&self, path: &RelPath) -> bool {
        self.lost_power || self.is_copy || self.old_base(path).is_some_and(|base| !base.is_empty())
    }

    pub(super) fn old_base(&self, path: &RelPath) -> Option<&[EventId]> {
        self.old_paths.get(path).map(Vec::as_slice)
    }

    /// Notes that the engine may have written `path`, whose previous version came from the events in `base`.
    pub(super) fn suspect(&mut self, path: RelPath, base: Vec<EventId>) {
        self.old_paths.entry(path).or_insert(base);
    }

    /// Notes that the disk may hold any version of these paths.
    pub(super) fn suspect_all(&mut self, paths: impl IntoIterator<Item = RelPath>) {
        self.old_paths.extend(paths.into_iter().map(|path| (path, Vec::new())));
    }

    /// Returns true if a scan may have to compare files with old versions.
    pub(super) fn needs_history(&self) -> bool {
        self.is_active || !self.unreadable.is_empty()
    }

    pub(super) fn mark_unreadable(&mut self, path: RelPath) {
        self.unreadable.insert(path);
    }

    pub(super) fn take_unreadable(&mut self, path: &RelPath) -> bool {
        self.unreadable.remove(path)
    }

    pub(super) fn mark_base_unknown(&mut self, path: RelPath) {
        self.unknown_base.insert(path);
    }

    pub(super) fn is_base_unknown(&self, path: &RelPath) -> bool {
        self.unknown_base.contains(path)
    }
}
