//! A directory that only sends. Where the events differ from its files, it publishes the files instead of changing them.
//!
//! Such events come from the time before the peer became a mirror, or from a state that this directory has lost.
//!
//! A path that becomes ignored is published as deleted. Otherwise, each later run would restore its last version beside newer files.

use std::collections::BTreeSet;
use std::io;

use crate::folder::{FileSystem, Kind};
use crate::merge::{Change, Entry, Recall, RelPath};
use crate::sync::scan::guard::Verdict;
use crate::sync::shared::Shared;
use crate::sync::{Engine, Notice};

const BLOCKED: &str = "the backup has a directory with ignored files in its place: rename it";

impl<F: FileSystem> Engine<F> {
    /// Makes the engine change no file, except for `restore`.
    pub(crate) const fn send_only(&mut self) {
        self.shared.is_source = true;
    }

    /// Takes the paths that must not be installed out of `paths`. Returns true if it has worked on one of them.
    pub(in crate::sync) fn keep_own_files(&mut self, paths: &mut BTreeSet<RelPath>) -> io::Result<bool> {
        let shared = &mut self.shared;
        if !shared.is_source {
            return Ok(false);
        }
        shared.recall(Recall::Heads(&Vec::from_iter(paths.iter().cloned())))?;
        let is_own = |path: &RelPath| !self.restorer.restores.contains_key(path);
        let own: Vec<_> = paths.extract_if(.., is_own).collect();
        // The rest of a peer's events may end the differences.
        if own.is_empty() || shared.peers.values().any(|peer| !peer.disclosure.is_caught_up()) {
            return Ok(false);
        }
        let mut changes = Vec::new();
        for path in own {
            match shared.correction(&path) {
                Ok(change) => changes.extend(change),
                Err(error) => shared.record_error(path, &error),
            }
        }
        let leaving = shared.guard_leaving(&mut changes);
        let changed: Vec<_> = changes.iter().map(|change| change.path.clone()).collect();
        for change in changes.iter().filter(|change| change.entry.is_none()) {
            shared.index.remove(&change.path); // a dormant entry would rule out the shortcut of a run without a change
        }
        if !changes.is_empty()
            && let Err(error) = shared.publish_before_install(changes)?
        {
            changed.iter().for_each(|path| shared.record_error(path.clone(), &error));
        } else if leaving > 0 {
            shared.notices.push_back(Notice::Leaving { files: leaving, is_held: false });
        }
        shared.todo.want_all(changed.iter().filter_map(RelPath::parent).filter(|parent| !parent.is_root()));
        Ok(true)
    }
}

impl<F: FileSystem> Shared<F> {
    /// Returns true if this is a source whose log has an ignored file at `path`.
    pub(in crate::sync) fn is_leaving_file(&self, path: &RelPath) -> bool {
        self.is_source
            && self.index.get(path).is_none()
            && self.history.tree().at(path).is_some_and(|node| !node.entry.is_directory())
            && self.rules.is_ignored_for_good(path, false)
    }

    /// Takes the ignored files out of `changes` if the user must confirm their deletion. Returns the number of those that remain.
    fn guard_leaving(&mut self, changes: &mut Vec<Change>) -> usize {
        let leaving = changes.iter().filter(|change| self.is_leaving_file(&change.path)).count();
        if leaving == 0 {
            return 0;
        }
        // `changes` may be only a part of them.
        let files = || self.history.tree().iter().filter(|(_, node)| !node.entry.is_directory()).map(|(path, _)| path);
        let all: BTreeSet<_> = files().filter(|path| self.is_leaving_file(path)).cloned().collect();
        let (held, of) = (all.len(), files().count());
        if self.guard.judge_ignored(all, of) == Verdict::Delete {
            return leaving;
        }
        changes.retain(|change| !self.guard.is_held(&change.path));
        self.notices.extend([Notice::Leaving { files: held, is_held: true }, Notice::Doubtful { files: held, of }]);
        0
    }

    /// Returns the change that gives the tree the local state of `path`. Otherwise takes the path out of the queue, or checks it again.
    fn correction(&mut self, path: &RelPath) -> io::Result<Option<Change>> {
        let tree = self.history.tree();
        let (logged, heads) = (tree.at(path).map(|node| &node.entry), tree.heads(path));
        let own = self.index.get(path).map(|known| known.on_disk.entry.clone());
        let is_directory = own.as_ref().or(logged).is_some_and(Entry::is_directory);
        let is_equal = own.as_ref() == logged;
        // The deletion of the last path below queues this one again.
        let has_children = !own.as_ref().is_some_and(Entry::is_directory) && tree.below(path).next().is_some();
        if has_children && own.is_some() && !tree.below(path).any(|(below, _)| self.todo.is_wanted(below)) {
            return Err(io::Error::other(BLOCKED));
        }
        let leaves = own.is_none() && self.rules.is_ignored_for_good(path, is_directory);
        if is_equal || has_children || !leaves && self.is_excluded(path, is_directory) {
            if is_equal {
                self.index.set_base(path, heads);
            }
            self.todo.remove_wanted(path);
            if self.troubles.has(path) {
                self.troubles.clear(path);
                self.recheck(path.clone()); // finds an error that remains
            }
            return Ok(None);
        }
        let is_scanned = match own {
            Some(_) => self.entry_if_unchanged(path)?.is_some(),
            None if leaves && self.rules.is_ignored(path, !is_directory) => true, // it may be unreadable
            None => self.disk.find(path)?.is_none_or(|stat| {
                matches!(stat.kind, Kind::Other(_)) || self.rules.is_ignored(path, stat.kind == Kind::Directory)
            }),
        };
        if !is_scanned {
            self.check_soon(path.clone());
            return Ok(None);
        }
        Ok(Some(Change::new(path.clone(), own, heads)))
    }
}
