//! Finds out what a deletion would lose, and passes it to the guard.
//!
//! Peers keep deleted files as old versions, so a local deletion is held only if it empties the directory. A deletion by a peer is held
//! only if the old versions cannot be kept here. Files whose content is still in the directory do not count.

use std::collections::{BTreeMap, BTreeSet};

use crate::engine::Notice;
use crate::engine::index::{IndexEntry, git_dir_of_object};
use crate::engine::shared::Shared;
use crate::engine::state::guard::Verdict;
use crate::engine::todo::LocalChange;
use crate::folder::{FileSystem, Kind, Stat};
use crate::merge::{ContentId, Entry, RelPath, Step};

/// A directory counts as emptied if this many of its entries have lost all files for each entry that still has one.
const EMPTIED_PER_SURVIVOR: usize = 10;

impl<F: FileSystem> Shared<F> {
    /// Queues delete events for the missing paths. Returns false if the user must confirm the deletion first.
    pub(super) fn delete(&mut self, missing: BTreeSet<RelPath>) -> bool {
        if missing.is_empty() {
            return true;
        }
        for path in &missing {
            self.todo.withdraw_entries(self.clock.now, path);
        }
        let is_file = |path: &RelPath| self.index.get(path).is_some_and(|known| known.content().is_some());
        let moved: BTreeSet<_> = self.todo.unpublished().values().filter_map(|found| found.from.as_ref()).collect();
        let queued = self.todo.unpublished().iter().filter(|(path, found)| found.entry.is_none() && is_file(path));
        let queued = queued.filter(|(path, _)| !moved.contains(path) && git_dir_of_object(path).is_none()).count();
        let arriving = self.todo.unpublished().values().filter_map(|found| found.entry.as_ref()?.content()).collect();
        let lost = self.lost_files(&missing, &arriving, |head| matches!(self.disk.find(head), Ok(Some(_))));
        let needs_judging = self.was_held(&lost) || (!lost.is_empty() && self.is_emptied(&lost));
        if needs_judging
            && self.role.is_two_way()
            && self.judge_deletion(&lost, self.index.user_files() - queued) == Verdict::Hold
        {
            self.scan.guard_mut().hold(missing);
            self.hold_missing_rules();
            return false;
        }
        self.scan.guard_mut().record(self.clock.now, self.index.user_files());
        for path in missing {
            self.scan.guard_mut().release(&path);
            self.todo.queue_change(path, LocalChange { entry: None, stamp: None, is_racy: false, from: None });
        }
        true
    }

    /// Adds the missing files with rules to a held deletion. They are judged later than other files, and would pass on their own.
    fn hold_missing_rules(&mut self) {
        let is_missing = |path: &&RelPath| matches!(self.disk.find(path), Ok(None));
        for path in self.rules.in_force().sources().filter(is_missing).cloned().collect::<Vec<_>>() {
            if self.index.get(&path).is_some() {
                self.index.set_held(&path, true);
                self.scan.guard_mut().hold([path]);
            }
        }
    }

    /// Decides whether the user must confirm the deletions in `steps`, which come from peers.
    pub(in crate::engine) fn judge_removals(&mut self, steps: &[Step]) -> Verdict {
        let mut removed = BTreeSet::new();
        let mut arriving = BTreeSet::new();
        let mut bytes = self.scan.guard().recently_deleted(self.clock.now);
        for step in steps {
            match step {
                Step::Remove { path, was } => {
                    removed.insert(path.clone());
                    bytes = bytes.saturating_add(if let Entry::File { size, .. } = was { *size } else { 0 });
                }
                Step::Install { entry, .. } | Step::Move { entry, .. } => arriving.extend(entry.content()),
                Step::Know { .. } | Step::Touch { .. } => {}
            }
        }
        // `restore` cannot bring back the local files of a mirror, and many of them suggest the wrong peer or direction.
        let is_local = |path| self.index.get(path).is_some_and(|known| self.is_local_version(known));
        let can_undo = self.versions.can_undo(bytes) && !removed.iter().any(is_local);
        if can_undo && !self.was_held(&removed) {
            return Verdict::Delete;
        }
        let lost = self.lost_files(&removed, &arriving, |head| self.journal.tree().at(head).is_some());
        let verdict = self.judge_deletion(&lost, self.index.user_files());
        if verdict == Verdict::Hold {
            self.scan.guard_mut().hold(removed);
        }
        verdict
    }

    /// Returns the files among `deleted` whose content no other file has or is about to get (`arriving`). Leaves out the objects of a git
    /// repository whose `HEAD` `exists`, because git has only packed them.
    fn lost_files(
        &self,
        deleted: &BTreeSet<RelPath>,
        arriving: &BTreeSet<ContentId>,
        exists: impl Fn(&RelPath) -> bool,
    ) -> BTreeSet<RelPath> {
        let stays = |twin: &RelPath| !deleted.contains(twin) && matches!(self.disk.find(twin), Ok(Some(_)));
        let mut is_kept = BTreeMap::new();
        let is_lost = |path: &&RelPath| {
            let Some(content) = self.index.get(path).and_then(IndexEntry::content) else { return false };
            let is_packed =
                git_dir_of_object(path).and_then(|git| git.join(b"HEAD").ok()).is_some_and(|head| exists(&head));
            let has_twin = || arriving.contains(&content) || self.index.with_content(content).any(stays);
            !is_packed && !*is_kept.entry(content).or_insert_with(has_twin)
        };
        deleted.iter().filter(is_lost).cloned().collect()
    }

    fn was_held(&self, paths: &BTreeSet<RelPath>) -> bool {
        paths.iter().any(|path| self.index.get(path).is_some_and(|known| known.is_held))
    }

    /// Returns true if almost no entry of the root has a file any more. Hidden files do not count, because `rm -r *` leaves them.
    fn is_emptied(&self, lost: &BTreeSet<RelPath>) -> bool {
        let mut emptied: BTreeSet<_> =
            lost.iter().filter_map(|path| path.as_bytes().split(|byte| *byte == b'/').next()).collect();
        let mut survivors = 0;
        for (name, stat) in self.disk.list_each(&RelPath::root()).unwrap_or_default().readable {
            if self.has_visible_file(&RelPath::root(), &name, &stat) {
                survivors += 1;
                emptied.remove(&*name);
            }
            if survivors * EMPTIED_PER_SURVIVOR > emptied.len() {
                return false;
            }
        }
        true
    }

    fn has_visible_file(&self, directory: &RelPath, name: &[u8], stat: &Stat) -> bool {
        let is_directory = stat.kind == Kind::Directory;
        let Ok(path) = directory.join(name) else { return false };
        let is_in_it = |(name, stat): &(Box<[u8]>, Stat)| self.has_visible_file(&path, name, stat);
        !name.starts_with(b".")
            && !self.rules.is_ignored(&path, is_directory)
            && (stat.kind == Kind::File
                || (is_directory && self.disk.list_each(&path).is_ok_and(|all| all.readable.iter().any(is_in_it))))
    }

    /// Decides whether losing these files needs confirmation. If so, sets `is_held` in their index entries and notifies the user.
    fn judge_deletion(&mut self, lost: &BTreeSet<RelPath>, files: usize) -> Verdict {
        let was_held = self.was_held(lost);
        let verdict = self.scan.guard_mut().judge(self.clock.now, lost, files, was_held);
        if verdict == Verdict::Hold {
            for path in lost {
                self.index.set_held(path, true);
            }
            self.notices.push_back(Notice::Doubtful { files: lost.len(), of: files });
        }
        verdict
    }

    /// Schedules a new check of all held deletions. They must be checked together, because a subset may be too small to be held.
    pub(in crate::engine) fn judge_held_again(&mut self) {
        for path in self.scan.guard_mut().release_all() {
            self.recheck(path.clone());
            self.todo.want(path);
        }
    }
}
