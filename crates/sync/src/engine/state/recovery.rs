//! What the engine must doubt between a crash and the end of the next full scan.

use std::collections::{BTreeMap, BTreeSet};

use super::coverage::Coverage;
use crate::merge::{EventId, RelPath, WallTime};

/// What the caller of the engine knows about the time before its start, in addition to [`crate::engine::Life`].
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Past {
    /// Time of the last boot, if it is known to be later than the last run.
    pub(crate) booted_at: Option<WallTime>,
    /// True if the directory was copied by a program that gives the files new dates.
    pub(crate) has_lost_dates: bool,
}

#[derive(Default)]
pub(in crate::engine) struct Recovery {
    is_active: bool,
    lost_power: bool,
    is_copy: bool,
    past: Past,
    /// The paths at which a power failure may have undone something. `None` stands for all paths.
    doubtful: Option<BTreeSet<RelPath>>,
    /// Paths where the engine may have written a file just before the crash, without updating the index. The value lists the events that
    /// produced the path's previous version, and is empty if those events are unknown.
    old_paths: BTreeMap<RelPath, Vec<EventId>>,
    /// Paths that were removed from the index because they were unreadable after a power failure.
    unreadable: BTreeSet<RelPath>,
    /// Paths where the engine does not know which version the user has edited. Such an edit is published, but supersedes no version.
    unknown_base: BTreeSet<RelPath>,
    coverage: Coverage,
}

impl Recovery {
    pub(in crate::engine) fn new(was_closed: bool, lost_power: bool, is_copy: bool, past: Past) -> Self {
        Self { is_active: !was_closed || lost_power || is_copy, lost_power, is_copy, past, ..Self::default() }
    }

    /// Returns the recent flushes, after which a power failure leaves the older files alone.
    pub(in crate::engine) const fn coverage(&self) -> &Coverage {
        &self.coverage
    }

    /// Returns true if the engine has restarted after a crash and has not completed its first full scan.
    pub(in crate::engine) const fn is_active(&self) -> bool {
        self.is_active
    }

    /// Returns true if the computer may have lost power since the engine last ran.
    pub(in crate::engine) const fn lost_power(&self) -> bool {
        self.lost_power
    }

    /// Returns true if the directory was copied or restored from a backup, and files may be missing.
    pub(in crate::engine) const fn is_copy(&self) -> bool {
        self.is_copy
    }

    /// Returns true if recent writes may be missing from the disk.
    pub(in crate::engine) const fn may_have_lost_writes(&self) -> bool {
        self.is_active && self.lost_power
    }

    /// Returns true if the disk may hold any version of `path`, because a power failure came before the engine had flushed it.
    pub(in crate::engine) fn doubts(&self, path: &RelPath) -> bool {
        self.may_have_lost_writes() && self.doubtful.as_ref().is_none_or(|paths| paths.contains(path))
    }

    pub(in crate::engine) fn limit_doubts(&mut self, paths: Option<BTreeSet<RelPath>>) {
        self.doubtful = paths;
    }

    pub(in crate::engine) fn is_before_boot(&self, time: WallTime) -> bool {
        self.past.booted_at.is_some_and(|boot| time < boot)
    }

    pub(in crate::engine) const fn has_lost_dates(&self) -> bool {
        self.past.has_lost_dates
    }

    /// Ends the recovery.
    pub(in crate::engine) fn on_scan_complete(&mut self) {
        self.old_paths.clear();
        self.doubtful = None;
        self.unknown_base.clear();
        self.is_copy = false;
        self.is_active = false;
    }

    /// Notes that the index is saved. Returns true once, if the recovery from a power failure is thereby complete.
    pub(in crate::engine) fn on_index_saved(&mut self) -> bool {
        !self.is_active && std::mem::take(&mut self.lost_power)
    }

    /// Returns true if a file at `path` that the index lacks may be a leftover of the engine.
    pub(in crate::engine) fn may_have_written(&self, path: &RelPath) -> bool {
        self.doubts(path) || self.is_copy || self.old_base(path).is_some_and(|base| !base.is_empty())
    }

    pub(in crate::engine) fn old_base(&self, path: &RelPath) -> Option<&[EventId]> {
        if self.doubts(path) { Some(&[]) } else { self.old_paths.get(path).map(Vec::as_slice) }
    }

    /// Notes that the engine may have written `path`, whose previous version came from the events in `base`.
    pub(in crate::engine) fn suspect(&mut self, path: RelPath, base: Vec<EventId>) {
        self.old_paths.entry(path).or_insert(base);
    }

    /// Returns true if a scan may have to compare files with old versions.
    pub(in crate::engine) fn needs_history(&self) -> bool {
        self.is_active || !self.unreadable.is_empty()
    }

    pub(in crate::engine) fn mark_unreadable(&mut self, path: RelPath) {
        self.unreadable.insert(path);
    }

    pub(in crate::engine) fn take_unreadable(&mut self, path: &RelPath) -> bool {
        self.unreadable.remove(path)
    }

    pub(in crate::engine) fn mark_base_unknown(&mut self, path: RelPath) {
        self.unknown_base.insert(path);
    }

    pub(in crate::engine) fn is_base_unknown(&self, path: &RelPath) -> bool {
        self.unknown_base.contains(path)
    }
}
