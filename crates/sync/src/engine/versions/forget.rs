//! Permanently erases files and their old versions on all peers.
//!
//! The command `forget` publishes a special delete event, so it also reaches peers that are currently offline. Each peer deletes the files
//! and then removes their old versions, unless another path has the content. It repeats that whenever a file becomes an old version. The
//! event log keeps the file names and hashes.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::time::Duration;

use crate::engine::shared::Shared;
use crate::engine::{Engine, Notice};
use crate::folder::{FileSystem, Kind};
use crate::merge::{Change, Entry, EventId, MAX_REPLACES, Recall, RelPath};

impl<F: FileSystem> Engine<F> {
    /// Erases a path on all peers, including its children, conflict copies and old versions. Returns the affected paths. The local erasure
    /// is complete when the engine becomes idle.
    ///
    /// # Errors
    /// The outer error is fatal. The inner error means that the event log could not be read or written, and nothing was changed.
    pub fn forget(&mut self, path: &RelPath) -> io::Result<io::Result<Vec<RelPath>>> {
        if let Err(error) = self.shared.recall(Recall::All) {
            return Ok(Err(error));
        }
        let is_selected = |other: &RelPath| other == path || other.is_below(path);
        let tree = self.shared.journal.tree();
        let copies =
            tree.conflicts().filter(|(copy, of)| is_selected(of) || is_selected(copy)).map(|(copy, _)| copy.clone());
        let mut paths = self.shared.journal.history().paths();
        paths.retain(is_selected);
        paths.extend(copies);
        if paths.is_empty() {
            return Ok(Ok(Vec::new()));
        }
        // Publish tombstones for the current versions of each path. Add tombstones for all past versions, so that peers erase those too.
        let mut changes: Vec<_> = paths.iter().map(|path| forget_tombstone(path, tree.heads(path))).collect();
        for (path, past) in self.shared.journal.history().past_of(&paths) {
            changes.extend(past.chunks(MAX_REPLACES).map(|some| forget_tombstone(path, some.to_vec())));
        }
        if let Err(error) = self.shared.publish_before_install(changes)? {
            return Ok(Err(error));
        }
        self.shared.scan.guard_mut().confirm(paths.iter().cloned()); // `forget` needs no separate mass deletion prompt
        self.shared.versions.review_forgotten();
        Ok(Ok(paths.into_iter().collect()))
    }

    /// Returns true if `forget` has finished erasing the local files and old versions of these paths.
    pub fn has_forgotten(&self, paths: &[RelPath]) -> bool {
        let is_file =
            |path| self.shared.index.get(path).is_some_and(|known| matches!(known.on_disk.entry, Entry::File { .. }));
        !self.shared.versions.has_to_forget() && !paths.iter().any(is_file)
    }

    /// Returns those of `paths` that are ignored files on this disk. `forget` leaves them here.
    pub fn ignored_files(&self, paths: &[RelPath]) -> Vec<RelPath> {
        let is_file = |path| matches!(self.shared.disk.find(path), Ok(Some(stat)) if stat.kind != Kind::Directory);
        paths.iter().filter(|path| self.shared.rules.is_ignored(path, false) && is_file(path)).cloned().collect()
    }

    /// Deletes each ignored file that still is a version which `forget` has erased. If the command ran here, the file stays: the user
    /// ignores it in order to keep it on this machine.
    fn erase_ignored(&mut self) {
        let shared = &mut self.shared;
        if shared.index.all_dormant().next().is_none() {
            return;
        }
        let forgetters: BTreeMap<_, _> = shared.journal.history().forgetters().collect();
        let forgotten = shared.index.all_dormant().filter_map(|(path, known)| {
            let device = known.on_disk.base.iter().find_map(|event| forgetters.get(event))?;
            Some((path.clone(), known.on_disk.entry.clone(), *device == shared.journal.author().device))
        });
        for (path, entry, stays) in forgotten.collect::<Vec<_>>().into_iter().rev() {
            match if stays { Ok(()) } else { remove_if_unchanged(shared, &path, &entry) } {
                Ok(()) => drop(shared.index.remove(&path)),
                Err(error) => shared.record_error(path, &error),
            }
        }
    }

    /// Erases the data of the files named in `forget` commands from the store of old versions and from the downloads. If another file has
    /// the same content, the data is kept until that other file is deleted.
    pub(in crate::engine) fn erase_forgotten(&mut self) -> io::Result<()> {
        self.erase_ignored();
        let mut contents = self.shared.journal.history().forgotten();
        contents.retain(|content| self.shared.index.with_content(*content).next().is_none());
        let mut stored = BTreeSet::new();
        for content in contents {
            self.fetches.drop_fetched(&mut self.shared, content)?;
            if self.shared.versions.store().has_content(&self.shared.disk, content)?
                || self.shared.versions.store().manifest(&self.shared.disk, content)?.is_some()
            {
                stored.insert(content);
            }
        }
        if !stored.is_empty() {
            self.shared.versions.store_mut().forget(&self.shared.disk, &stored)?;
            self.shared.notices.push_back(Notice::Forgotten { contents: stored.len() });
        }
        Ok(())
    }
}

fn remove_if_unchanged<F: FileSystem>(shared: &mut Shared<F>, path: &RelPath, entry: &Entry) -> io::Result<()> {
    let Some(stat) = shared.disk.find(path)? else { return Ok(()) };
    let is_unchanged = match (entry, stat.kind) {
        (Entry::File { content, size, .. }, Kind::File) => {
            stat.size == *size && shared.has_content(path, *size, *content)?
        }
        (Entry::Symlink { target }, Kind::Symlink) => shared.disk.read_link(path)? == *target,
        (Entry::Directory { .. }, Kind::Directory) => shared.disk.names(path)?.is_empty(),
        _ => false,
    };
    if is_unchanged {
        let remove =
            || if entry.is_directory() { shared.disk.remove_directory(path) } else { shared.disk.remove_file(path) };
        shared.disk.write_into(&path.parent().unwrap_or_default(), remove)?;
        shared.notices.push_back(Notice::Received { path: path.clone(), bytes: None, after: Duration::ZERO });
    } else if stat.kind != Kind::Directory {
        let why = "a peer has run forget for this ignored file, but it stays because it was changed here".to_owned();
        shared.notices.push_back(Notice::Skipped { path: path.clone(), why });
    }
    Ok(())
}

fn forget_tombstone(path: &RelPath, replaces: Vec<EventId>) -> Change {
    Change { path: path.clone(), entry: None, replaces, moved_from: None, forgets: true }
}
