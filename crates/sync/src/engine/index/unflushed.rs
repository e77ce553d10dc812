//! Tracks the changes that a power failure could undo.

use std::collections::BTreeSet;
use std::io;

use super::record::{FRAME_BYTES, put_dormant, put_flushed, put_record};
use super::{Index, IndexEntry, Stamp};
use crate::folder::FileSystem;
use crate::merge::{History, RelPath};

/// Maximum number of unflushed entries that are listed. More are found by a pass over the index.
const MAX_LISTED: usize = 1000;

pub(super) struct Unflushed {
    /// Includes the paths of all entries with `is_unflushed`. `None` if they are many.
    listed: Option<BTreeSet<RelPath>>,
    /// Paths that have left the index since the last flush.
    pub(super) removed: BTreeSet<RelPath>,
    /// Number of events in the log at the last flush. Earlier releases did not record it.
    pub(super) events: Option<usize>,
    /// True if something has changed since the last attempt to flush.
    pub(super) is_new: bool,
}

impl Default for Unflushed {
    fn default() -> Self {
        Self { listed: Some(BTreeSet::new()), removed: BTreeSet::new(), events: None, is_new: false }
    }
}

impl Unflushed {
    pub(super) fn on_put(&mut self, path: &RelPath, known: &IndexEntry) {
        if known.is_unflushed {
            self.is_new = true;
            if let Some(listed) = &mut self.listed {
                listed.extend([path.clone()]);
            }
            self.listed.take_if(|listed| listed.len() > MAX_LISTED);
        }
    }

    pub(super) fn on_removed(&mut self, path: &RelPath) {
        self.is_new = true;
        self.removed.insert(path.clone());
    }
}

impl<F: FileSystem> Index<F> {
    pub(in crate::engine) const fn has_new_changes(&self) -> bool {
        self.unflushed.is_new
    }

    pub(in crate::engine) const fn take_new_changes(&mut self) {
        self.unflushed.is_new = false;
    }

    pub(in crate::engine) const fn flushed_events(&self) -> Option<usize> {
        self.unflushed.events
    }

    /// Returns the paths that have changed since the last flush, each with its stamp unless it was removed.
    pub(in crate::engine) fn unflushed(&self) -> impl Iterator<Item = (&RelPath, Option<Stamp>)> {
        let listed = self.unflushed.listed.iter().flatten().filter_map(|path| Some((path, self.get(path)?)));
        let all = self.unflushed.listed.is_none().then(|| self.paths.iter().map(|(path, known)| (path, &**known)));
        let entries = listed.chain(all.into_iter().flatten()).chain(&self.dormant);
        let changed = entries.filter(|(_, known)| known.is_unflushed).map(|(path, known)| (path, known.stamp));
        changed.chain(self.unflushed.removed.iter().map(|path| (path, None)))
    }

    /// Returns the paths that the engine may have changed or published since the last flush, or `None` if they are unknown. A power
    /// failure can also have cut off the end of the index file, so the log and the tree count too. `history` must have all events.
    pub(in crate::engine) fn doubtful_paths(&self, history: &History) -> Option<BTreeSet<RelPath>> {
        let logged = history.events_from(self.unflushed.events?).map(|event| event.change.path);
        let all = history.tree().iter().map(|(path, _)| path).chain(self.paths.iter().map(|(path, _)| path));
        let pending = all.filter(|path| !self.matches(history.tree(), path)).chain(&self.unfinished);
        Some(self.unflushed().map(|(path, _)| path).chain(pending).cloned().chain(logged).collect())
    }

    /// Marks all entries as possibly not durable. A scan then downloads a missing file again, instead of treating it as deleted.
    pub(in crate::engine) fn mark_all_unflushed(&mut self) {
        for known in
            self.paths.iter_mut_from(&RelPath::root()).map(|(_, known)| &mut **known).chain(self.dormant.values_mut())
        {
            known.is_unflushed = true;
        }
        self.unflushed = Unflushed { listed: None, is_new: true, ..Unflushed::default() };
    }

    /// Records durably that all changes are flushed, except those for which `has_failed` is true. The log has `events` events.
    ///
    /// # Errors
    /// Returns disk errors. The next save then writes the records.
    pub(in crate::engine) fn mark_flushed(
        &mut self,
        disk: &F,
        events: usize,
        has_failed: impl Fn(&RelPath) -> bool,
    ) -> io::Result<()> {
        let before = std::mem::take(&mut self.unflushed);
        self.unflushed.events = before.events;
        self.unflushed.removed = before.removed;
        let all = || self.paths.iter().filter(|(_, known)| known.is_unflushed).map(|(path, _)| path.clone()).collect();
        let paths: Vec<_> = before.listed.map_or_else(all, Vec::from_iter);
        for path in paths {
            let Some(known) = self.paths.get_mut(&path).filter(|known| known.is_unflushed) else { continue };
            if has_failed(&path) {
                self.unflushed.on_put(&path, known);
                continue;
            }
            known.is_unflushed = false;
            put_record(&mut self.unsaved, &path, Some(known));
            self.version += 1;
            if self.unsaved.len() > FRAME_BYTES {
                let _ = self.append(disk, Some(events), false); // this only limits the memory, and the last write reports an error
            }
        }
        for (path, known) in self.dormant.iter_mut().filter(|(path, known)| known.is_unflushed && !has_failed(path)) {
            known.is_unflushed = false;
            put_dormant(&mut self.unsaved, path, known);
        }
        self.unflushed.removed.clear();
        self.unflushed.events = Some(events);
        self.unflushed.is_new = false;
        put_flushed(&mut self.unsaved, events);
        self.has_unsynced_flush = true;
        self.save(disk, Some(events), false)
    }
}
