//! Collects the files of a backup's run that were seen, but vanished before they were sent. This changes no scan.
//!
//! The source finds those that it could not read in time. Only the backup knows which published ones have never arrived.

use super::traces::Trace;
use crate::folder::FileSystem;
use crate::merge::{Batch, Entry, RelPath};
use crate::sync::Engine;
use crate::sync::shared::Shared;
use crate::sync::todo::Check;

impl<F: FileSystem> Shared<F> {
    /// Call this if `check` finds `path` missing.
    pub(super) fn note_unread(&mut self, path: &RelPath, check: Check) {
        let queued = self.todo.unpublished().get(path).filter(|found| matches!(found.entry, Some(Entry::File { .. })));
        let seen = check.seen.or_else(|| queued?.stamp.map(|stamp| (stamp.inode, stamp.mtime)));
        let indexed = self.index.get(path).and_then(|known| known.stamp).map(|stamp| (stamp.inode, stamp.mtime));
        if let Some((inode, _)) = seen.filter(|_| self.is_source && seen != indexed) {
            self.vanished.add(path, Trace::Unread { inode });
        }
    }

    /// Call this before `batch` enters the history.
    pub(in crate::sync) fn note_unsent(&mut self, batch: &Batch) {
        if !self.mirror.as_ref().is_some_and(|mirror| mirror.is_backup) {
            return;
        }
        let changes = batch.events.iter().map(|event| &event.change);
        for path in changes.filter(|change| change.entry.is_none() && !change.forgets).map(|change| &change.path) {
            if let Some(&Entry::File { content, size, .. }) = self.history.tree().at(path).map(|node| &node.entry)
                && self.index.get(path).is_none_or(|known| known.content() != Some(content))
                && !self.rules.is_ignored(path, false)
            {
                self.vanished.add(path, Trace::Unsent { content, size });
            }
        }
    }
}

impl<F: FileSystem> Engine<F> {
    /// Returns the files that have vanished since the last call, and have neither returned nor been found under another name.
    pub(crate) fn take_vanished(&mut self) -> Vec<RelPath> {
        let paths = self.shared.vanished.take();
        let shared = &self.shared;
        let is_lost = |(path, trace): &(RelPath, Trace)| {
            let has_moved = match *trace {
                Trace::Unread { inode } => shared.index.with_inode(inode).any(|other| other != path),
                Trace::Unsent { content, size } => shared.is_local(content, size).unwrap_or(false),
            };
            !has_moved && shared.history.tree().at(path).is_none() && !shared.rules.is_ignored(path, false)
        };
        paths.into_iter().filter(is_lost).map(|(path, _)| path).collect()
    }
}
