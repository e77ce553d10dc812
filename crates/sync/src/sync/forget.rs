//! Permanently erases files and their old versions on all peers.
//!
//! The command `forget` publishes a special delete event, so it also reaches peers that are currently offline. Each peer deletes the files
//! and then removes their old versions. The event log keeps the file names and hashes.

use std::collections::BTreeSet;
use std::io;

use super::{Engine, Notice};
use crate::folder::FileSystem;
use crate::merge::{Change, Entry, EventId, MAX_REPLACES, RelPath};

impl<F: FileSystem> Engine<F> {
    /// Erases a path on all peers, including its children, conflict copies and old versions. Returns the affected paths. The local erasure
    /// is complete when the engine becomes idle.
    ///
    /// # Errors
    /// The outer error is fatal. The inner error means that the event log could not be written and nothing was changed.
    pub fn forget(&mut self, path: &RelPath) -> io::Result<io::Result<Vec<RelPath>>> {
        let is_selected = |other: &RelPath| other == path || other.is_below(path);
        let tree = self.shared.history.tree();
        let copies = tree.conflicts().filter(|(_, of)| is_selected(of)).map(|(copy, _)| copy.clone());
        let mut paths = self.shared.history.paths();
        paths.retain(is_selected);
        paths.extend(copies);
        if paths.is_empty() {
            return Ok(Ok(Vec::new()));
        }
        // Publish tombstones for the current versions of each path. Add tombstones for all past versions, so that peers erase those too.
        let mut changes: Vec<_> = paths.iter().map(|path| forget_tombstone(path, tree.heads(path))).collect();
        for (path, past) in self.shared.history.past_of(&paths) {
            changes.extend(past.chunks(MAX_REPLACES).map(|some| forget_tombstone(path, some.to_vec())));
        }
        if let Err(error) = self.shared.publish_before_install(changes)? {
            return Ok(Err(error));
        }
        self.shared.deletes.confirmed.extend(paths.iter().cloned()); // `forget` needs no separate mass deletion prompt
        self.shared.has_to_forget = true;
        Ok(Ok(paths.into_iter().collect()))
    }

    /// Returns true if `forget` has finished erasing the local files and old versions of these paths.
    pub fn has_forgotten(&self, paths: &[RelPath]) -> bool {
        let is_file =
            |path| self.shared.index.get(path).is_some_and(|known| matches!(known.on_disk.entry, Entry::File { .. }));
        !self.shared.has_to_forget && !paths.iter().any(is_file)
    }

    /// Erases the data of the files named in `forget` commands from the store of old versions and from the downloads. If another file has
    /// the same content, the data is kept until that other file is deleted.
    pub(super) fn erase_forgotten(&mut self) -> io::Result<()> {
        let mut contents = self.shared.history.forgotten();
        contents.retain(|content| self.shared.index.with_content(*content).next().is_none());
        let mut stored = BTreeSet::new();
        for content in contents {
            self.fetches.drop_fetched(&mut self.shared, content)?;
            if self.shared.store.has_content(&self.shared.disk, content)?
                || self.shared.store.manifest(&self.shared.disk, content)?.is_some()
            {
                stored.insert(content);
            }
        }
        if !stored.is_empty() {
            self.shared.store.forget(&self.shared.disk, &stored)?;
            self.shared.notices.push_back(Notice::Forgotten { contents: stored.len() });
        }
        Ok(())
    }
}

fn forget_tombstone(path: &RelPath, replaces: Vec<EventId>) -> Change {
    Change { path: path.clone(), entry: None, replaces, moved_from: None, forgets: true }
}
