//! Applies the ignore rules to the index, and finds a way on for the files whose rule has ended.
//!
//! A file that becomes ignored is not deleted or changed on any peer. Its index entry becomes *dormant*, so that the engine still knows
//! which version the user has edited if the rule ends.
//!
//! `withholding` keeps their contents away from peers.

pub(super) mod withholding;

use std::io;

use super::index::{IndexEntry, Stamp};
use super::leftovers::may_be_lost;
use super::rules::Editor;
use super::shared::Shared;
use super::{Engine, reftable};
use crate::folder::{FileSystem, IgnoreRules, is_in_repository};
use crate::merge::{Change, DeviceId, Entry, EventId, OnDisk, PRIVATE, Recall, RelPath};

const REPOSITORY_CONFLICT: &str = "git ran on two peers, so the next commit may undo work. Add --ignore .git or delete this copy, \
                                   and then check git log and run git reset on both";
const REFTABLE_CONFLICT: &str = "git ran on two peers, so each keeps its own branches. Add --ignore .git, or push your commits and \
                                 delete this copy, which replaces all peers' branches with those of the peer that ran git last";

impl<F: FileSystem> Shared<F> {
    /// Returns true if the path must not be scanned or written, because it is ignored or its rules are unknown.
    pub(super) fn is_excluded(&mut self, path: &RelPath, is_directory: bool) -> bool {
        self.rules.skips(path, is_directory)
            || self.rules.is_paused(path)
            || (is_directory && self.is_lost_and_found(path))
    }

    /// Returns true for a new path that the only peer ignores, and that is in the way of no change.
    pub(super) fn is_left_for_later(&mut self, path: &RelPath, is_directory: bool) -> bool {
        self.role.mirror_rules().of_sole().is_some_and(|rules| {
            self.index.get(path).is_none()
                && self.journal.tree().at(path).is_none()
                && rules.ignores(&self.disk, path, is_directory)
                && !path.ancestors().any(|at| self.todo.is_wanted(&at) && !self.index.matches(self.journal.tree(), &at))
        })
    }

    /// Drops the unpublished changes that the rules exclude. Reads the rules first, because the watcher may not have reported them yet.
    pub(super) fn drop_excluded_changes(&mut self) {
        self.rules.touch_top();
        let mut last = None;
        for parent in self.todo.unpublished().keys().filter_map(RelPath::parent) {
            if last.as_ref() != Some(&parent) {
                for level in parent.ancestors().chain([parent.clone()]) {
                    self.rules.touch_level(level);
                }
                last = Some(parent);
            }
        }
        self.refresh_rules();
        let rules = &mut self.rules;
        let index = &self.index;
        self.todo.retain_changes(|path, change| match &change.entry {
            Some(entry) => !rules.skips(path, entry.is_directory()) && !rules.is_paused(path),
            None => !rules.skips(path, index.get(path).is_some_and(|known| known.on_disk.entry.is_directory())),
        });
    }

    /// Ends the wait for the first peer if this directory has no files that the peer's rules could cover. Call this when contents arrive.
    /// They belong to the peer's newest events, so they can be written while the peer is still scanning.
    pub(super) fn stop_waiting_if_empty(&mut self) {
        if self.rules.waits_for_first_peer()
            && !self.recovery.is_copy()
            && self.disk.names(&RelPath::root()).is_ok_and(|names| names.iter().all(|name| **name == *PRIVATE))
        {
            self.rules.check_first_peer(self.clock.now, true, true);
            self.index.indexed_events.get_or_insert(0); // otherwise the recovery would note each path that arrives
        }
    }

    /// Call this before another version takes `path`. If the path's dormant version has lost a conflict, its entry moves to the copy.
    pub(super) fn pass_on_dormant(&mut self, path: &RelPath) {
        let Some(known) = self.index.dormant(path).cloned() else { return };
        let tree = self.journal.tree();
        let is_its_copy = |(copy, of): &(&RelPath, &RelPath)| {
            *of == path && tree.at(copy).is_some_and(|node| node.entry.is_alike(&known.on_disk.entry))
        };
        if let Some((copy, _)) = tree.conflicts().find(is_its_copy).filter(|(copy, _)| self.index.get(copy).is_none()) {
            self.index.pass_on_dormant(path, copy.clone());
        }
    }

    /// Queues the removal of the directories above `path` that a peer has deleted, and that only ignored files have kept here.
    pub(super) fn retry_deleted_parents(&mut self, path: &RelPath) {
        let is_left = |at: &RelPath| self.index.get(at).is_some() && self.journal.tree().at(at).is_none();
        self.todo.want_all(path.ancestors().filter(is_left));
    }

    /// Removes the dormant entries whose files a power failure may have changed. No scan has checked them, so a later edit must not count as
    /// one of their versions.
    pub(super) fn drop_doubtful_dormant(&mut self) {
        let is_doubtful = |(path, known): &(&RelPath, &IndexEntry)| {
            let is_intact =
                self.disk.find(path).is_ok_and(|stat| stat.is_some_and(|stat| Some(Stamp::of(&stat)) == known.stamp));
            may_be_lost(self, path, known) && !is_intact
        };
        let doubtful: Vec<_> = self.index.all_dormant().filter(is_doubtful).map(|(path, _)| path.clone()).collect();
        for path in &doubtful {
            self.index.remove(path);
        }
    }

    /// Creates dormant entries for the ignored files that this directory once had. Earlier releases kept no such entries.
    pub(super) fn adopt_ignored(&mut self) {
        if !self.rules.is_first_start() {
            return;
        }
        let tree = self.journal.tree();
        for (path, node) in tree.iter() {
            let Entry::File { content, size, mtime, mode } = node.entry else { continue };
            if self.index.get(path).or(self.index.dormant(path)).is_some() || !self.rules.is_ignored(path, false) {
                continue;
            }
            let base = tree.heads(path);
            let stat = self.disk.find(path).ok().flatten().filter(|stat| (stat.size, stat.mtime) == (size, mtime));
            // A stamp with another mode would hide that difference from the scan.
            let stat = stat.filter(|stat| {
                Stamp::of(stat).mode == mode
                    || !self.scan.keeps_modes(&self.disk, stat.device, || path.parent().unwrap_or_default())
            });
            let is_own = |id: &EventId| {
                self.journal.history().get(id).is_some_and(|event| event.author == self.journal.author())
            };
            if stat.is_some() || (base.iter().all(is_own) && matches!(self.is_local(content, size), Ok(false))) {
                let on_disk = OnDisk { entry: node.entry.clone(), base };
                let stamp = stat.as_ref().map(Stamp::of);
                self.index.adopt_dormant(path.clone(), on_disk, stamp);
            }
        }
    }
}

impl<F: FileSystem> Engine<F> {
    /// Notifies the engine that the ignore rules may have changed.
    pub const fn touch_rules(&mut self) {
        self.shared.rules.touch_top();
    }

    /// Sets the rules for the next connection of `mirror`. `is_sole` is true if the engine was started for that connection.
    pub(crate) fn expect_mirror(&mut self, mirror: DeviceId, lines: Vec<String>, is_sole: bool) {
        self.shared.role.mirror_rules().announce(mirror, lines, is_sole);
    }

    /// Returns the rules in force, and a number that grows when they change.
    pub const fn ignore_rules(&self) -> (&IgnoreRules, u64) {
        (self.shared.rules.in_force(), self.shared.rules.version())
    }

    /// Returns the conflict copies inside a synchronised `.git`, each with advice. On a mirror, they are files like any other.
    pub(crate) fn repository_conflicts(&self) -> impl Iterator<Item = (&RelPath, &str)> {
        let shared = &self.shared;
        shared.journal.tree().conflicts().filter_map(|(copy, of)| {
            if !shared.role.is_two_way() || shared.rules.is_ignored(copy, false) {
                None
            } else if reftable::is_list(of) {
                Some((copy, REFTABLE_CONFLICT))
            } else {
                is_in_repository(copy.as_bytes()).then_some((copy, REPOSITORY_CONFLICT))
            }
        })
    }

    /// Notifies the engine that a peer will probably connect soon. A new directory then waits for that peer's rules before it publishes.
    /// A copy waits too, because the peer's events may show that its files are no new changes.
    pub fn expect_peer(&mut self) {
        if self.shared.journal.history().count() == 0 || self.shared.recovery.is_copy() {
            self.shared.rules.wait_for_first_peer(self.shared.clock.now);
        }
    }

    /// Brings the rules up to date, and applies their changes.
    pub(super) fn follow_rules(&mut self) -> io::Result<()> {
        let now = self.shared.clock.now;
        let is_watched = self.unwatched().is_empty();
        let shared = &mut self.shared;
        let has_events = shared.peers.values().any(|peer| peer.disclosure.is_caught_up());
        shared.rules.check_first_peer(now, !shared.peers.is_empty(), has_events);
        shared.refresh_rules();
        shared.release_new_files(is_watched);
        shared.recall(Recall::Heads(&shared.rules.lingering()))?;
        let is_undecided = |path: &RelPath| {
            shared.todo.has_check(path)
                || shared.todo.unpublished().contains_key(path)
                || shared.scan.guard().is_held(path)
                || self.scanner.missing.contains(path)
        };
        shared.rules.expire(&shared.disk, shared.journal.history(), now, is_undecided);
        while let Some(directory) = self.shared.rules.take_changed() {
            self.is_idle = false;
            self.scanner.unchanged.on_rules(self.shared.rules.version());
            self.hide_ignored(&directory);
            self.wake_dormant(&directory);
            self.retire_finder_files()?;
            let Shared { journal, index, todo, rules, .. } = &mut self.shared;
            let history = journal.history();
            for (path, _) in history.tree().below(&directory).filter(|(path, _)| index.get(path).is_none()) {
                rules.touch(path, Editor::User);
                todo.wake(path);
                todo.want(path.clone());
            }
            let left = index.range(&directory).map(|(path, _)| path).filter(|path| history.tree().at(path).is_none());
            todo.want_all(left.cloned());
            self.shared.refresh_rules();
            self.scan(directory);
        }
        let record = RelPath::private("rules");
        if self.shared.todo.listings().is_empty()
            && !self.shared.troubles.is_backing_off(&record)
            && let Err(error) = self.shared.rules.record(&self.shared.disk)
        {
            self.shared.record_error(record, &error);
        }
        Ok(())
    }

    fn hide_ignored(&mut self, directory: &RelPath) {
        let Shared { index, rules, troubles, scan, todo, disk, .. } = &mut self.shared;
        let guard = scan.guard_mut();
        let is_ignored =
            |(path, known): &(&RelPath, &IndexEntry)| rules.is_ignored(path, known.on_disk.entry.is_directory());
        let ignored: Vec<_> = index.range(directory).filter(is_ignored).map(|(path, _)| path.clone()).collect();
        for path in ignored {
            guard.release(&path);
            todo.remove_change(&path);
            self.scanner.missing.remove(&path);
            index.hide(path);
        }
        let may_be_directory = |path: &RelPath| !matches!(disk.stat(path), Ok(stat) if !Stamp::of(&stat).is_directory);
        let is_hidden = |path: &&RelPath| rules.is_ignored(path, may_be_directory(path));
        for path in troubles.iter().map(|(path, _)| path).filter(is_hidden).cloned().collect::<Vec<_>>() {
            troubles.clear(&path);
            todo.wake(&path); // no retry will do that
        }
        self.scanner.unlisted.retain(|path| !rules.is_ignored(path, true));
        self.fetches.unavailable.retain(|path| !rules.is_ignored(path, false));
    }

    /// Takes each ignored `.DS_Store` out of the tree, where it would bring its directory back after a rename.
    fn retire_finder_files(&mut self) -> io::Result<()> {
        let Shared { journal, index, rules, .. } = &self.shared;
        let history = journal.history();
        let is_it = |path: &&RelPath| {
            path.name().starts_with(b".DS_Store")
                && history.tree().at(path).is_some()
                && rules.in_force().why(path, false).is_some_and(|(rule, _)| rule == ".DS_Store")
        };
        let paths: Vec<_> = index.all_dormant().map(|(path, _)| path).filter(is_it).cloned().collect();
        let changes = paths.iter().map(|path| Change::new(path.clone(), None, history.tree().heads(path))).collect();
        if !paths.is_empty() && self.shared.publish_before_install(changes)?.is_ok() {
            for path in &paths {
                self.shared.index.remove(path);
            }
        }
        Ok(())
    }

    /// Indexes the files whose rule has ended. A missing one stays dormant, and is fetched instead of being treated as deleted.
    fn wake_dormant(&mut self, directory: &RelPath) {
        let Shared { index, rules, disk, journal, todo, clock, .. } = &mut self.shared;
        let history = journal.history();
        let is_back = |(path, known): &(&RelPath, &IndexEntry)| {
            path.is_below(directory) && !rules.is_ignored(path, known.on_disk.entry.is_directory())
        };
        let back: Vec<_> =
            index.all_dormant().filter(is_back).map(|(path, known)| (path.clone(), known.clone())).collect();
        for (path, known) in back {
            let is_directory = known.on_disk.entry.is_directory();
            if matches!(disk.find(&path), Ok(Some(stat)) if Stamp::of(&stat).is_directory == is_directory) {
                index.wake(&path);
                todo.recheck(clock.now, path.clone());
                todo.want(path);
            } else if !known.on_disk.base.iter().any(|event| history.is_live(event)) {
                index.remove(&path);
            }
        }
    }

    /// Publishes the deletion of each version that the user deleted here while it was ignored, and that no peer can send either. Returns
    /// true if there was one. Call this only while all trusted peers are connected and idle.
    pub(super) fn drop_lost_versions(&mut self) -> io::Result<bool> {
        let tree = self.shared.journal.tree();
        let index = &self.shared.index;
        let tombstone = |path: &RelPath| {
            let node = tree.at(path)?;
            let is_it =
                |at: &&RelPath| index.dormant(at).is_some_and(|known| known.on_disk.entry.is_alike(&node.entry));
            let dormant = [path].into_iter().chain(&node.copy_of).find(is_it)?;
            let mut replaces = tree.heads(path);
            replaces.retain(|head| index.dormant(dormant).is_some_and(|known| known.on_disk.base.contains(head)));
            let change = Change::new(path.clone(), None, replaces);
            (!change.replaces.is_empty()).then(|| (dormant.clone(), change))
        };
        let (dormant, changes): (Vec<_>, Vec<_>) = self.fetches.unavailable.iter().filter_map(tombstone).unzip();
        if changes.is_empty() || self.shared.publish_before_install(changes)?.is_err() {
            return Ok(false);
        }
        for path in &dormant {
            self.shared.index.remove(path);
        }
        Ok(true)
    }
}
