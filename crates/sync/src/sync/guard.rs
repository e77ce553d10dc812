//! Holds a mass deletion until the user confirms it, if something could be lost.
//!
//! Peers keep deleted files as old versions, so a local deletion is held only if it empties the directory. A deletion by a peer is held
//! only if the old versions cannot be kept here. Files whose content is still in the directory do not count.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::Notice;
use super::index::{IndexEntry, git_dir_of_object};
use super::shared::Shared;
use super::todo::LocalChange;
use crate::folder::{FileSystem, Kind, Stat};
use crate::merge::{ContentId, Entry, RelPath, Step};
use netbelt_machines::mutant;
use netbelt_machines::protocol::Time;

/// Minimum number of files in a mass deletion.
const MIN_MASS_DELETION: usize = 10;
/// Deletions within this time of each other count towards the same mass deletion.
const WINDOW: Duration = Duration::from_secs(60);
/// A directory counts as emptied if this many of its entries have lost all files for each entry that still has one.
const EMPTIED_PER_SURVIVOR: usize = 10;
/// Time within which a user is expected to notice a mistake. Old versions must be kept at least this long to undo one.
const SAFE_AGE: Duration = Duration::from_secs(7 * 24 * 3600);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    Delete,
    /// The user must confirm the deletion first.
    Hold,
}

#[derive(Debug, Default)]
pub(super) struct Guard {
    is_off: bool,
    /// For each deletion within the last `WINDOW`, the time of the deletion and the number of files that existed just before it.
    file_counts: Vec<(Time, usize)>,
    /// Paths whose deletion waits for the user's confirmation, including directories.
    held: BTreeSet<RelPath>,
    /// Files whose deletion the user has confirmed.
    confirmed: BTreeSet<RelPath>,
    /// Number of files that may still be deleted without confirmation.
    allowance: usize,
    /// Total size of the files that peers have deleted without a pause of `WINDOW`, and the time of the last such deletion.
    deleted_bytes: (u64, Time),
}

impl Guard {
    pub(super) const fn turn_off(&mut self) {
        self.is_off = true;
    }

    /// Permits the deletion of up to `files` files without confirmation.
    pub(super) const fn allow(&mut self, files: usize) {
        self.allowance = files;
    }

    pub(super) const fn held(&self) -> &BTreeSet<RelPath> {
        &self.held
    }

    pub(super) fn is_held(&self, path: &RelPath) -> bool {
        self.held.contains(path)
    }

    pub(super) fn hold(&mut self, path: RelPath) {
        self.held.insert(path);
    }

    /// Returns true if the path was held.
    pub(super) fn release(&mut self, path: &RelPath) -> bool {
        self.held.remove(path)
    }

    pub(super) fn confirm(&mut self, paths: impl IntoIterator<Item = RelPath>) {
        self.confirmed.extend(paths);
    }

    /// Notes that the path exists again, so that its next deletion needs a new confirmation.
    pub(super) fn on_return(&mut self, path: &RelPath) {
        self.confirmed.remove(path);
    }

    /// Notes that the engine has removed a file of `bytes` for a peer.
    pub(super) fn on_removed(&mut self, now: Time, bytes: u64) {
        self.deleted_bytes = (self.recently_deleted(now).saturating_add(bytes), now);
    }

    fn recently_deleted(&self, now: Time) -> u64 {
        if now < self.deleted_bytes.1 + WINDOW { self.deleted_bytes.0 } else { 0 }
    }

    /// Decides whether the user must confirm the deletion of the files in `lost`. `files` is the total number of files before the deletion.
    /// `was_held` is true if the deletion is already waiting, which it does however many files have been added in the meantime.
    ///
    /// Files that were both created and deleted within `WINDOW` do not count, because editors often create short-lived files.
    fn judge(&mut self, now: Time, lost: &BTreeSet<RelPath>, files: usize, was_held: bool) -> Verdict {
        self.file_counts.retain(|(at, _)| now < *at + WINDOW);
        let most = self.file_counts.iter().map(|(_, files)| *files).fold(files, usize::max);
        let fewer = most + lost.len() - files;
        let is_mass = !lost.is_empty() && fewer >= MIN_MASS_DELETION && 2 * fewer > most || was_held;
        let unconfirmed = lost.difference(&self.confirmed).count();
        if !is_mass || unconfirmed == 0 || self.is_off || mutant!("sync_deletes_everything_unasked") {
            return Verdict::Delete;
        }
        // Local and remote deletions share one budget of files that may be deleted without confirmation.
        if let Some(left) = self.allowance.checked_sub(unconfirmed) {
            self.allowance = left;
            self.confirmed.extend(lost.iter().cloned());
            return Verdict::Delete;
        }
        Verdict::Hold
    }

    /// Records the total number of files just before a deletion.
    pub(super) fn record(&mut self, now: Time, files: usize) {
        match self.file_counts.last_mut() {
            Some((at, before)) if *at == now => *before = files.max(*before),
            _ => self.file_counts.push((now, files)),
        }
    }
}

impl<F: FileSystem> Shared<F> {
    /// Queues delete events for the missing paths. Returns false if the user must confirm the deletion first.
    pub(super) fn delete(&mut self, missing: BTreeSet<RelPath>) -> bool {
        if missing.is_empty() {
            return true;
        }
        let is_file = |path: &RelPath| self.index.get(path).is_some_and(|known| known.content().is_some());
        let moved: BTreeSet<_> = self.todo.unpublished.values().filter_map(|found| found.from.as_ref()).collect();
        let queued = self.todo.unpublished.iter().filter(|(path, found)| found.entry.is_none() && is_file(path));
        let queued = queued.filter(|(path, _)| !moved.contains(path) && git_dir_of_object(path).is_none()).count();
        let arriving = self.todo.unpublished.values().filter_map(|found| content_of(found.entry.as_ref()?)).collect();
        let lost = self.lost_files(&missing, &arriving, |head| matches!(self.disk.find(head), Ok(Some(_))));
        let needs_judging = self.was_held(&lost) || !lost.is_empty() && self.is_emptied(&lost);
        if needs_judging && self.judge_deletion(&lost, self.index.user_files() - queued) == Verdict::Hold {
            self.guard.held.extend(missing);
            return false;
        }
        self.guard.record(self.clock.now, self.index.user_files());
        for path in missing {
            self.guard.held.remove(&path);
            self.todo.unpublished.insert(path, LocalChange { entry: None, stamp: None, is_racy: false, from: None });
        }
        true
    }

    /// Decides whether the user must confirm the deletions in `steps`, which come from peers.
    pub(super) fn judge_removals(&mut self, steps: &[Step]) -> Verdict {
        let (mut removed, mut arriving, mut bytes) =
            (BTreeSet::new(), BTreeSet::new(), self.guard.recently_deleted(self.clock.now));
        for step in steps {
            match step {
                Step::Remove { path, was } => {
                    removed.insert(path.clone());
                    bytes = bytes.saturating_add(if let Entry::File { size, .. } = was { *size } else { 0 });
                }
                Step::Install { entry, .. } | Step::Move { entry, .. } => arriving.extend(content_of(entry)),
                Step::Know { .. } | Step::Touch { .. } => {}
            }
        }
        if self.keep.age >= SAFE_AGE && bytes <= self.keep.bytes && !self.was_held(&removed) {
            return Verdict::Delete;
        }
        let lost = self.lost_files(&removed, &arriving, |head| self.history.tree().at(head).is_some());
        let verdict = self.judge_deletion(&lost, self.index.user_files());
        if verdict == Verdict::Hold {
            self.guard.held.extend(removed);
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
        for (name, stat) in self.disk.list(&RelPath::root()).unwrap_or_default() {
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
                || is_directory && self.disk.list(&path).is_ok_and(|all| all.iter().any(is_in_it)))
    }

    /// Decides whether losing these files needs confirmation. If so, sets `is_held` in their index entries and notifies the user.
    fn judge_deletion(&mut self, lost: &BTreeSet<RelPath>, files: usize) -> Verdict {
        let verdict = self.guard.judge(self.clock.now, lost, files, self.was_held(lost));
        if verdict == Verdict::Hold {
            for path in lost {
                if let Some(known) = self.index.get(path).cloned() {
                    self.index.put(path.clone(), IndexEntry { is_held: true, ..known });
                }
            }
            self.notices.push_back(Notice::Doubtful { files: lost.len(), of: files });
        }
        verdict
    }

    /// Schedules a new check of all held deletions. They must be checked together, because a subset may be too small to be held.
    pub(super) fn judge_held_again(&mut self) {
        for path in std::mem::take(&mut self.guard.held) {
            self.recheck(path.clone());
            self.todo.wanted.insert(path);
        }
    }
}

const fn content_of(entry: &Entry) -> Option<ContentId> {
    if let Entry::File { content, .. } = entry { Some(*content) } else { None }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn files(names: std::ops::Range<usize>) -> BTreeSet<RelPath> {
        names.map(|name| RelPath::new(format!("{name}")).unwrap()).collect()
    }

    #[test]
    fn deleting_most_files_needs_confirmation() {
        let mut guard = Guard::default();
        assert_eq!(guard.judge(Time::ZERO, &files(0..9), 9, false), Verdict::Delete, "few files");
        assert_eq!(guard.judge(Time::ZERO, &files(0..10), 20, false), Verdict::Delete, "half of them");
        assert_eq!(guard.judge(Time::ZERO, &files(0..11), 20, false), Verdict::Hold);
        guard.confirm(files(0..11));
        assert_eq!(guard.judge(Time::ZERO, &files(0..11), 20, true), Verdict::Delete);
        assert_eq!(guard.judge(Time::ZERO, &files(0..12), 20, true), Verdict::Hold, "another file");
    }

    #[test]
    fn deletions_add_up_within_one_minute() {
        let mut guard = Guard::default();
        guard.record(Time::ZERO, 20);
        let later = Time::ZERO + (WINDOW - Duration::from_millis(1));
        assert_eq!(guard.judge(later, &files(6..11), 14, false), Verdict::Hold, "11 of 20");
        assert_eq!(guard.judge(Time::ZERO + WINDOW, &files(6..11), 14, false), Verdict::Delete, "5 of 14");
    }

    #[test]
    fn deletion_above_user_limit_needs_confirmation() {
        let mut guard = Guard::default();
        guard.allow(25);
        assert_eq!(guard.judge(Time::ZERO, &files(0..20), 20, false), Verdict::Delete);
        assert_eq!(guard.judge(Time::ZERO, &files(20..40), 20, false), Verdict::Hold);
    }
}
