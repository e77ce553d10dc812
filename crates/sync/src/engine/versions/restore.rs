//! Restores old versions of files. Also publishes late writes: writes by a program that kept a file open while the engine replaced it.
//!
//! A restore is published as an ordinary change, which all peers apply. The engine therefore first obtains the old content, either from the
//! local version store or from a peer.

use std::io;

use super::restorer::Restore;
use crate::engine::rules::Editor;
use crate::engine::{Engine, Notice};
use crate::folder::{FileSystem, Manifest, Stat};
use crate::merge::{Change, ContentId, Entry, EventId, Recall, RelPath};

/// Number of replaced files that the engine checks per step for writes after the replacement. Other work runs between the steps.
const LATE_CHECKS_PER_STEP: usize = 100;

impl Notice {
    /// The reason for [`Self::NotRestored`] that a peer can remove.
    pub(crate) const NEEDS_PEER: &str = "this directory does not have that version, and no peer is connected";
}

impl<F: FileSystem> Engine<F> {
    /// Starts restoring `path` to the old version `entry`. The result is reported as [`Notice::Restored`] or [`Notice::NotRestored`].
    pub fn restore(&mut self, path: RelPath, entry: Entry) -> io::Result<()> {
        if !self.is_held_back(&path) && self.shared.is_excluded(&path, entry.is_directory()) {
            let why =
                "it is ignored, or the rules for it are unknown: sync-peer checkout writes old versions elsewhere"
                    .to_owned();
            self.shared.notices.push_back(Notice::NotRestored { path, why });
            return Ok(());
        }
        if self.is_held_back(&path) {
            // The file was deleted locally, but the deletion still awaits confirmation. Cancel it, so that the peers never see it.
            self.shared.scan.guard_mut().release(&path);
            self.shared.fetch_again(path.clone());
            self.shared.rules.touch(&path, Editor::User);
            self.retire_copies();
        }
        if let Entry::File { content, size, .. } = entry
            && !self.shared.is_local(content, size)?
        {
            self.fetches.start_old_fetch(&mut self.shared, &path, &entry)?;
        }
        self.restorer.restores.insert(path, Restore::Fetching(entry));
        Ok(())
    }

    /// Checks a file for silent corruption: its hash has changed although its metadata has not. If the file is corrupt, returns the entry
    /// that the file should have. Corruption is not published as a change.
    pub fn find_damage(&mut self, path: &RelPath) -> io::Result<Option<Entry>> {
        let Some(known) = self.shared.entry_if_unchanged(path).ok().flatten() else { return Ok(None) };
        let Entry::File { content, size, mode, mtime } = known.on_disk.entry else { return Ok(None) };
        let Ok(Some(manifest)) = self.shared.read_manifest(path, size) else { return Ok(None) };
        if manifest.content() == content {
            return Ok(None);
        }
        self.shared.versions.store().put_manifest(&self.shared.disk, &manifest)?;
        let entry = Entry::File { content: manifest.content(), size, mode, mtime };
        self.shared.index.record_damage(path, entry);
        self.shared.todo.want(path.clone());
        Ok(self.shared.journal.tree().at(path).map(|node| node.entry.clone()))
    }

    /// Returns the locally deleted paths at or below `path` whose deletion is waiting for confirmation, each with its last version.
    pub fn held_back(&self, path: &RelPath) -> Vec<(RelPath, Entry)> {
        let is_there = |held: &RelPath| held == path || held.ancestors().any(|at| at == *path);
        let held = self.shared.scan.guard().held().iter().filter(|held| is_there(held) && self.is_held_back(held));
        held.filter_map(|held| Some((held.clone(), self.shared.journal.tree().at(held)?.entry.clone()))).collect()
    }

    fn is_held_back(&self, path: &RelPath) -> bool {
        self.shared.scan.guard().is_held(path)
            && self.shared.journal.tree().at(path).is_some()
            && matches!(self.shared.disk.find(path), Ok(None))
    }

    /// Starts downloading an old version from a peer into the version store. The result is reported as [`Notice::Brought`].
    pub fn bring(&mut self, content: ContentId, size: u64) -> io::Result<()> {
        let entry = Entry::File { content, size, mode: 0o600, mtime: self.shared.clock.wall };
        let path = RelPath::private(&format!("brought/{content}")); // a placeholder that never exists on the disk
        if !self.shared.is_local(content, size)? {
            self.fetches.start_old_fetch(&mut self.shared, &path, &entry)?;
        }
        self.restorer.restores.insert(path, Restore::StoreOnly(entry));
        Ok(())
    }

    /// Notifies the engine that a program has written to a replaced or deleted file. `content` is the file's content id before that write.
    pub fn touch_old(&mut self, content: ContentId) {
        self.shared.versions.late_writes_mut().suspect([content]);
    }

    /// Publishes late writes, which a program makes to an open file after the engine has replaced or deleted that file. Each late write is
    /// treated like a concurrent edit by another device. Returns false if there are no late writes.
    pub(in crate::engine) fn publish_late_writes(&mut self) -> io::Result<bool> {
        let late_writes = self.shared.versions.late_writes_mut();
        let some = late_writes.take_suspects(LATE_CHECKS_PER_STEP);
        let has_more = late_writes.has_suspects();
        for old in some {
            // Recall first: once a modified file has its new name, a failure would leave its write unpublished.
            if !self.shared.journal.history().is_whole()
                && !matches!(self.shared.versions.store().is_intact(&self.shared.disk, old), Ok(true))
            {
                self.shared.recall(Recall::All)?;
            }
            let mut written = Vec::new();
            if let Err(error) = self.shared.versions.store_mut().rename_written(&self.shared.disk, old, &mut written) {
                self.shared.versions.late_writes_mut().suspect([old]); // retry when space may be available
                self.shared.record_error(RelPath::private("chunks"), &error);
            }
            if !written.is_empty() {
                self.shared.recall(Recall::All)?;
            }
            let changes = written.into_iter().filter_map(|(manifest, stat)| self.late_change(old, &manifest, &stat));
            let mut changes: Vec<_> = changes.collect();
            for change in &mut changes {
                let device = self.shared.index.device();
                change.entry =
                    change.entry.take().map(|entry| self.shared.with_known_mode(&change.path, None, device, entry));
            }
            self.shared.versions.late_writes_mut().queue(changes);
        }
        let changes = self.shared.versions.late_writes_mut().take_publishable(&self.shared.role, &self.shared.rules);
        if changes.is_empty() {
            return Ok(has_more && !self.shared.troubles.has(&RelPath::private("chunks")));
        }
        if let Err(error) = self.shared.publish_before_install(changes.clone())? {
            self.shared.versions.late_writes_mut().queue(changes);
            self.shared.record_error(RelPath::private("events.jsonl"), &error);
            return Ok(false);
        }
        Ok(true)
    }

    /// Builds the change that publishes a write to a file that the engine had already replaced. `old` is the content before that write.
    fn late_change(&self, old: ContentId, manifest: &Manifest, stat: &Stat) -> Option<Change> {
        let history = self.shared.journal.history();
        let has_old = |entry: &Entry| matches!(entry, Entry::File { content, .. } if *content == old);
        // Find the event that created the replaced file. Normally the inode identifies that event. As a fallback, search for events with
        // the content `old` whose path no longer holds that content, and take the latest.
        let by_content = || {
            let is_replaced =
                |path: &RelPath| !self.shared.index.get(path).is_some_and(|known| has_old(&known.on_disk.entry));
            let events = history.events().filter(|event| event.change.entry.as_ref().is_some_and(has_old));
            events.filter(|event| is_replaced(&event.change.path)).last().map(|event| (event.id, event.change.path))
        };
        let is_old = |id: &EventId| history.get(id).and_then(|event| event.change.entry).as_ref().is_some_and(has_old);
        let origin = self.shared.index.origin(stat.inode).filter(|origin| is_old(&origin.event));
        // Where no close is reported, a write is published while the file is open. The next write then replaces that version.
        let by_earlier_write = || {
            if self.shared.disk.reports_writes() {
                return None;
            }
            let path = &self.shared.index.origin(stat.inode)?.path;
            history.events_of(path).filter(|event| is_old(&event.id)).last().map(|event| (event.id, path.clone()))
        };
        let (id, path) =
            origin.map(|origin| (origin.event, origin.path.clone())).or_else(by_earlier_write).or_else(by_content)?;
        let Stat { size, mode, mtime, .. } = *stat;
        let entry = Entry::File { content: manifest.content(), size, mode: mode & 0o777, mtime };
        Some(Change::new(path, Some(entry), vec![id]))
    }

    /// Advances the pending restores. Returns true if it tried to publish events.
    pub(in crate::engine) fn restore_some(&mut self) -> io::Result<bool> {
        let mut found = Vec::new();
        let mut store_only = Vec::new();
        let mut ended = Vec::new();
        for (path, restore) in &self.restorer.restores {
            match restore {
                Restore::Fetching(Entry::File { content, .. }) | Restore::StoreOnly(Entry::File { content, .. })
                    if self.fetches.waits_for(*content) =>
                {
                    if self.shared.peers.is_empty() {
                        ended.push((path.clone(), Some(Notice::NEEDS_PEER.to_owned())));
                    } else if self.shared.peers.values().all(|peer| peer.lacks(content)) {
                        ended.push((path.clone(), Some("no connected peer has that version".to_owned())));
                    }
                }
                Restore::Fetching(Entry::File { content, size, .. })
                | Restore::StoreOnly(Entry::File { content, size, .. })
                    if !self.fetches.has(*content) && !self.shared.is_local(*content, *size)? =>
                {
                    let reason = self.shared.troubles.why(path);
                    let why = || "the old version was removed before it could be restored".to_owned();
                    ended.push((path.clone(), Some(reason.unwrap_or_else(why))));
                }
                Restore::Fetching(entry) => found.push((path.clone(), entry.clone())),
                Restore::StoreOnly(entry) => store_only.push((path.clone(), entry.clone())),
                Restore::Installing => {
                    let reason = self.shared.troubles.why(path);
                    if reason.is_some() || !self.shared.todo.is_wanted(path) {
                        ended.push((path.clone(), reason));
                    }
                }
            }
        }
        for (path, entry) in &store_only {
            let Entry::File { content, size, .. } = *entry else { continue };
            if !self.shared.is_local(content, size)?
                && let Some(temp) =
                    self.fetches.write_content(&mut self.shared, path, entry, self.installer.has_staged(content))?
            {
                let Stat { size, mtime, .. } = self.shared.disk.stat(&temp)?;
                self.shared.versions.store_mut().keep(&self.shared.disk, &temp, content, None, (size, mtime))?;
                self.fetches.release_buffer(content);
            }
            ended.push((path.clone(), None));
        }
        for (path, why) in ended {
            if let Some(Restore::StoreOnly(Entry::File { content, .. })) = self.restorer.restores.remove(&path) {
                self.size_limit.postpone(self.shared.clock.now); // the command has yet to read the version
                self.shared.notices.push_back(Notice::Brought { content, is_here: why.is_none() });
                continue;
            }
            self.shared.notices.push_back(match why {
                None => Notice::Restored { path },
                Some(why) => Notice::NotRestored { path, why },
            });
        }
        // If the event log already lists the requested version as current, publish no new event. Only write the file to the disk.
        let is_in_tree = |(path, entry): &mut (RelPath, Entry)| {
            self.shared.journal.tree().at(path).is_some_and(|node| node.entry == *entry)
        };
        for (path, _) in found.extract_if(.., is_in_tree).collect::<Vec<_>>() {
            self.shared.todo.want(path.clone());
            self.restorer.restores.insert(path, Restore::Installing);
        }
        if found.is_empty() {
            return Ok(false);
        }
        self.shared.recall(Recall::Heads(&found.iter().map(|(path, _)| path.clone()).collect::<Vec<_>>()))?;
        let change = |(path, entry): &(RelPath, Entry)| {
            Change::new(path.clone(), Some(entry.clone()), self.shared.journal.tree().heads(path))
        };
        match self.shared.publish_before_install(found.iter().map(change).collect())? {
            Ok(()) => {
                for (path, _) in found {
                    self.shared.todo.want(path.clone());
                    self.restorer.restores.insert(path, Restore::Installing);
                }
            }
            Err(error) => {
                for (path, _) in found {
                    self.restorer.restores.remove(&path);
                    self.shared.notices.push_back(Notice::NotRestored { path, why: error.to_string() });
                }
            }
        }
        Ok(true)
    }
}
