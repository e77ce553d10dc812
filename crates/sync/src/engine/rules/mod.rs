//! The ignore rules in force, which fail closed: a rule ends only after a user has removed it, and nothing is synchronised below a
//! directory whose rules are unknown.
//!
//! - A removed rule *lingers* for a while, because editors and git remove files for a moment. It lingers across a restart, too.
//! - If a peer deletes or renames a directory with its rules, the ignored files in it stay behind. The rules stay with them, as *orphans*,
//!   until the user edits the rules of that directory.
//! - A directory is *paused* while its rules are unreadable, or are in the log but not on the disk yet. Only the files with rules are
//!   synchronised there.
//!
//! [`super::ignoring`] applies the rules.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;
use std::time::Duration;

use netbelt_wire::mutant;
use netbelt_wire::time::Time;

use super::index::Index;
use crate::folder::{FileSystem, IgnoreRules, Kind, Level, RuleFile, Unreadable, remember, remembered};
use crate::merge::{Entry, History, RelPath, original_of};

/// How long a removed rule stays in force.
const GRACE: Duration = Duration::from_secs(10);
/// The same for a change by a peer that only removes rules. That peer has already held the change back for `GRACE`.
const PEER_GRACE: Duration = Duration::from_secs(3);
const RETRY_INTERVAL: Duration = Duration::from_secs(2);
/// How long a new directory waits for the rules of a peer: for a connection, and then for the peer's events.
const CONNECTION_WAIT: Duration = Duration::from_secs(2);
const EVENTS_WAIT: Duration = Duration::from_secs(60);

/// The side that changed a file with rules.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Editor {
    User,
    Peer,
}

/// A version of a file that is not on the disk, but is still in force.
#[derive(Debug)]
struct Removed {
    file: Arc<RuleFile>,
    by: Editor,
    /// `None` for an orphan.
    until: Option<Time>,
}

/// The reason why a level is paused.
#[derive(Debug, PartialEq, Eq)]
enum Pause {
    Unreadable(Unreadable),
    /// The log has a version of this file that is not on the disk yet.
    Awaited(RelPath),
}

#[derive(Debug, Default)]
pub(super) struct Rules {
    on_disk: IgnoreRules,
    /// The rules on the disk, with the lingering ones and the orphans.
    in_force: IgnoreRules,
    /// This map and the next two are keyed by the directory of the level.
    removed: BTreeMap<RelPath, Vec<Removed>>,
    pauses: BTreeMap<RelPath, Pause>,
    /// Levels to read again, each with the side that changed it and the paths that changed.
    stale: BTreeMap<RelPath, (Editor, BTreeSet<RelPath>)>,
    /// The levels that included the files of git when the levels below them were read.
    including_git: BTreeSet<RelPath>,
    /// True if the local level and that of the root must be read again.
    is_top_stale: bool,
    retry_at: Time,
    /// Start of a new directory's wait for the rules of its first peer.
    waiting_since: Option<Time>,
    /// True if a lingering rule is the only reason why a path is ignored.
    delays_paths: bool,
    /// Directories in which other paths are ignored or paused than at the last call of `take_changed`.
    changed: BTreeSet<RelPath>,
    version: u64,
    is_recorded: bool,
    has_read: bool,
    is_first_start: bool,
}

impl Rules {
    /// Starts with the rules that were in force at the last run. The caller must then call [`Self::touch_due`] and [`Self::refresh`].
    pub(super) fn open<F: FileSystem>(disk: &F, history: &History, now: Time) -> io::Result<Self> {
        let mut rules = Self { is_top_stale: true, is_recorded: true, ..Self::default() };
        for (directory, file, is_orphan) in remembered(disk)? {
            rules
                .stale
                .entry(directory.clone())
                .or_insert((Editor::User, BTreeSet::new()))
                .1
                .insert(file.path().clone());
            let removed = Removed { file, by: Editor::User, until: (!is_orphan).then_some(now + GRACE) };
            rules.removed.entry(directory).or_default().push(removed);
        }
        for (path, _) in history.tree().iter() {
            rules.touch(path, Editor::User);
        }
        rules.changed.insert(RelPath::root());
        rules.is_first_start = rules.removed.is_empty();
        Ok(rules)
    }

    /// Returns true if no earlier run has recorded rules, for example because it was of an earlier release.
    pub(super) const fn is_first_start(&self) -> bool {
        self.is_first_start
    }

    pub(super) const fn in_force(&self) -> &IgnoreRules {
        &self.in_force
    }

    /// Returns a number that grows whenever other paths are ignored or paused.
    pub(super) const fn version(&self) -> u64 {
        self.version
    }

    pub(super) fn is_ignored(&self, path: &RelPath, is_directory: bool) -> bool {
        self.in_force.is_ignored(path, is_directory)
    }

    /// Like `is_ignored`, for a caller that skips the path. If the rule only lingers, [`Self::is_waiting`] is true until the rule ends.
    pub(super) fn skips(&mut self, path: &RelPath, is_directory: bool) -> bool {
        let is_ignored = self.is_ignored(path, is_directory);
        if is_ignored && !self.delays_paths {
            self.delays_paths = self.is_only_delayed(path, is_directory);
        }
        is_ignored
    }

    /// Returns true if a lingering rule may be the only one that ignores `path`.
    fn is_only_delayed(&self, path: &RelPath, is_directory: bool) -> bool {
        let lingers = |(level, removed): (&RelPath, &Vec<Removed>)| {
            path.is_below(&scope(level)) && removed.iter().any(|removed| removed.until.is_some())
        };
        self.removed.iter().any(lingers) && !self.on_disk.is_ignored(path, is_directory)
    }

    /// Returns true if the rules for `path` are unknown, so that it must be neither published, sent nor written.
    pub(super) fn is_paused(&self, path: &RelPath) -> bool {
        let is_below_pause = || {
            !path.is_root()
                && path.ancestors().chain([IgnoreRules::local_level()]).any(|level| self.pauses.contains_key(&level))
        };
        (self.waiting_since.is_some() || (!self.pauses.is_empty() && is_below_pause()))
            && !self.in_force.leads_to_rules(path)
    }

    pub(super) fn has_pause(&self) -> bool {
        self.waiting_since.is_some() || !self.pauses.is_empty()
    }

    /// Returns true if time alone will make further paths synchronised.
    pub(super) const fn is_waiting(&self) -> bool {
        self.waiting_since.is_some() || self.delays_paths
    }

    pub(super) const fn waits_for_first_peer(&self) -> bool {
        self.waiting_since.is_some()
    }

    /// Returns the files whose rules are unknown, each with the reason.
    pub(super) fn unreadable(&self) -> impl Iterator<Item = (&RelPath, &str)> {
        self.pauses.values().filter_map(|pause| match pause {
            Pause::Unreadable(Unreadable { path, why }) => Some((path, why.as_str())),
            Pause::Awaited(_) => None,
        })
    }

    /// Returns true if the user's change of `path` only removes rules, and may still be undone. It must not be published yet, because a
    /// peer that lost its connection would not receive the undoing.
    pub(super) fn holds_back(&self, path: &RelPath, now: Time) -> bool {
        let holds = |level: &RelPath| {
            let mut removed = self.removed.get(level).into_iter().flatten();
            removed.any(|removed| {
                removed.by == Editor::User
                    && removed.until.is_some_and(|until| now < until)
                    && !adds_rules(self.on_disk.level(level), &removed.file)
            })
        };
        original_of(path).is_none() && self.in_force.levels_of(path).iter().any(holds)
    }

    /// Notes that `path` may have changed, on the disk or in the log. Returns true if the rules depend on it.
    pub(super) fn touch(&mut self, path: &RelPath, by: Editor) -> bool {
        let levels = self.in_force.levels_of(path);
        let are_at = !levels.is_empty();
        for level in levels {
            let (editor, paths) = self.stale.entry(level).or_insert((by, BTreeSet::new()));
            *editor = by.max(*editor);
            paths.insert(path.clone());
        }
        are_at
    }

    /// Notes that the level of `directory` may have changed.
    pub(super) fn touch_level(&mut self, directory: RelPath) {
        self.stale.entry(directory).or_insert((Editor::User, BTreeSet::new()));
    }

    /// Returns true if `directory` has a level, or can get one although no file of rules changes.
    pub(super) fn has_level(&self, directory: &RelPath) -> bool {
        self.in_force.level(directory).is_some() || self.in_force.has_skips()
    }

    pub(super) const fn touch_top(&mut self) {
        self.is_top_stale = true;
    }

    /// Pauses everything until a peer's events have arrived, so that not even the names of files that the peer ignores are published.
    pub(super) const fn wait_for_first_peer(&mut self, now: Time) {
        self.waiting_since = Some(now);
    }

    /// Ends the wait for the first peer if its events have arrived, or if the time is over.
    pub(super) fn check_first_peer(&mut self, now: Time, is_connected: bool, has_events: bool) {
        let patience = if is_connected { EVENTS_WAIT } else { CONNECTION_WAIT };
        if self.waiting_since.take_if(|since| has_events || now >= *since + patience).is_some() {
            self.mark_changed(&RelPath::root());
        }
    }

    /// Touches the levels that are due to be read, and those whose pause may be over.
    pub(super) fn touch_due<F: FileSystem>(&mut self, history: &History, index: &Index<F>, now: Time) {
        if std::mem::take(&mut self.is_top_stale) {
            for level in [RelPath::root(), IgnoreRules::local_level()] {
                self.touch_level(level);
            }
        }
        let is_due = !self.pauses.is_empty() && now >= self.retry_at;
        if is_due {
            self.retry_at = now + RETRY_INTERVAL;
        }
        let is_over = |pause: &Pause| matches!(pause, Pause::Awaited(path) if !is_awaited(history, index, path));
        let paused = self.pauses.iter().filter(|(_, pause)| is_due || is_over(pause)).map(|(level, _)| level.clone());
        for level in paused.collect::<Vec<_>>() {
            self.touch_level(level);
        }
    }

    /// Reads the touched levels. Returns the files that have become unreadable.
    pub(super) fn refresh<F: FileSystem>(
        &mut self,
        disk: &F,
        history: &History,
        index: &Index<F>,
        now: Time,
    ) -> Vec<Unreadable> {
        let mut new = Vec::new();
        while let Some((directory, (by, mut candidates))) = self.next_stale(history) {
            candidates.extend(self.on_disk.level(&directory).into_iter().flat_map(|level| &level.paths).cloned());
            let (mut level, unreadable) = self.in_force.read_level(disk, &directory, &candidates, None);
            let originals: BTreeSet<_> = self.in_force.files_of(&directory).chain(level.paths.clone()).collect();
            let copies = history.tree().conflicts().filter(|(_, of)| originals.contains(of)).map(|(copy, _)| copy);
            let is_missing = |path: &&RelPath| is_awaited(history, index, path) && !self.is_ignored(path, false);
            let awaited: Vec<_> = originals.iter().chain(copies).filter(is_missing).cloned().collect();
            let first_awaited =
                if !mutant!("sync_sends_before_rules_arrive") { awaited.first().cloned() } else { None };
            level.paths.extend(awaited);
            if unreadable.is_some() {
                level.files = self.on_disk.level(&directory).map_or_default(|old| old.files.clone());
            }
            let is_relevant = !self.is_ignored(&directory, true);
            let pause = unreadable.map(explained).map(Pause::Unreadable).or(first_awaited.map(Pause::Awaited));
            new.extend(self.set_pause(&directory, if is_relevant { pause } else { None }));
            self.replace(disk, &directory, level, by, now);
        }
        self.has_read = true;
        new
    }

    /// Takes a level that must be read. If the files of git have begun or ceased to apply, their levels are among those.
    fn next_stale(&mut self, history: &History) -> Option<(RelPath, (Editor, BTreeSet<RelPath>))> {
        if self.including_git != *self.in_force.including_git() {
            self.including_git = self.in_force.including_git().clone();
            let sources: Vec<_> = self.in_force.sources().cloned().collect();
            for path in sources.iter().chain(history.tree().iter().map(|(path, _)| path)) {
                self.touch(path, Editor::User);
            }
        }
        self.stale.pop_first()
    }

    /// Returns the unreadable file, if the pause is new.
    fn set_pause(&mut self, directory: &RelPath, pause: Option<Pause>) -> Option<Unreadable> {
        if self.pauses.get(directory) == pause.as_ref() {
            return None;
        }
        self.mark_changed(directory);
        self.pauses.remove(directory);
        match self.pauses.entry(directory.clone()).or_insert(pause?) {
            Pause::Unreadable(unreadable) => Some(unreadable.clone()),
            Pause::Awaited(_) => None,
        }
    }

    /// Takes `level` as the state on the disk, and lets the rules that it lacks linger.
    fn replace<F: FileSystem>(&mut self, disk: &F, directory: &RelPath, level: Level, by: Editor, now: Time) {
        let mut removed = self.removed.remove(directory).unwrap_or_default();
        let old = self.on_disk.level(directory).into_iter().flat_map(|old| &old.files);
        if !mutant!("sync_missing_rules_end_at_once") {
            for file in old {
                let grace = if by == Editor::Peer && !adds_rules(Some(&level), file) { PEER_GRACE } else { GRACE };
                removed.push(Removed { file: Arc::clone(file), by, until: Some(now + grace) });
            }
        }
        // A conflict copy can vanish with the change of its original, so it cannot stand in for that file.
        let covers =
            |new: &RuleFile, old: &RuleFile| (!is_copy(new) || new.path() == old.path()) && old.is_covered_by(new);
        removed.retain(|old| !level.files.iter().any(|new| covers(new, &old.file)));
        if !removed.is_empty() && is_gone(disk, directory) {
            // No local file needs these rules, so their removal need not be held back.
            removed.retain(|removed| removed.until.is_some());
            for removed in &mut removed {
                removed.by = Editor::Peer;
            }
        }
        let is_edited = self.on_disk.level(directory).map_or(&[][..], |old| &old.files) != level.files;
        if is_edited && by == Editor::User && self.has_read {
            for removed in &mut removed {
                removed.until = removed.until.or(Some(now + GRACE));
            }
        }
        if is_edited && by == Editor::Peer && !removed.is_empty() {
            self.mark_changed(directory); // a path that was skipped as ignored may only be delayed
        }
        self.on_disk.set_level(directory, level);
        self.set_removed(directory, removed);
    }

    fn set_removed(&mut self, directory: &RelPath, removed: Vec<Removed>) {
        let mut level = self.on_disk.level(directory).cloned().unwrap_or_default();
        level.files.extend(removed.iter().map(|removed| Arc::clone(&removed.file)));
        level.paths.extend(removed.iter().map(|removed| removed.file.path().clone()));
        if self.in_force.level(directory).map_or(&[][..], |old| &old.files) != level.files {
            self.is_recorded = false;
            self.mark_changed(directory);
        }
        if self.in_force.level(directory).map_or(&[][..], |old| &old.foreign) != level.foreign {
            self.mark_changed(directory);
        }
        self.in_force.set_level(directory, level);
        if !removed.is_empty() {
            self.removed.insert(directory.clone(), removed);
        }
        self.delays_paths &= self.removed.values().flatten().any(|removed| removed.until.is_some());
    }

    /// Returns the directories with lingering rules, whose heads [`Self::expire`] reads.
    pub(super) fn lingering(&self) -> Vec<RelPath> {
        self.removed
            .iter()
            .filter(|(_, all)| all.iter().any(|it| it.until.is_some()))
            .map(|(level, _)| level.clone())
            .collect()
    }

    /// Ends the lingering rules whose time is over. A rule stays while `is_undecided` is true for its file: a scan may still find that a
    /// power failure damaged the file, or its deletion may be part of a mass deletion.
    pub(super) fn expire<F: FileSystem>(
        &mut self,
        disk: &F,
        history: &History,
        now: Time,
        is_undecided: impl Fn(&RelPath) -> bool,
    ) {
        let is_over = |it: &Removed| it.until.is_some_and(|until| now >= until) && !is_undecided(it.file.path());
        for (directory, mut removed) in
            self.removed.extract_if(.., |_, all| all.iter().any(is_over)).collect::<Vec<_>>()
        {
            let heads = history.tree().heads(&directory);
            let is_deleted = heads.iter().filter_map(|id| history.get(id)).any(|event| event.change.entry.is_none());
            let has_rules = self.on_disk.level(&directory).is_some_and(|level| !level.files.is_empty());
            if is_deleted && !has_rules && !is_gone(disk, &directory) {
                for removed in removed.iter_mut().filter(|removed| is_over(removed)) {
                    removed.until = None;
                }
                self.is_recorded = false;
            }
            removed.retain(|removed| !is_over(removed));
            self.set_removed(&directory, removed);
        }
    }

    fn mark_changed(&mut self, level: &RelPath) {
        self.version += 1;
        self.changed.insert(scope(level));
    }

    /// Returns a directory in which other paths are ignored or paused than before.
    pub(super) fn take_changed(&mut self) -> Option<RelPath> {
        let directory = self.changed.pop_first()?;
        self.changed.retain(|other| !other.is_below(&directory));
        Some(directory)
    }

    /// Returns true if `refresh` or `take_changed` has work.
    pub(super) fn has_news(&self) -> bool {
        self.is_top_stale || !self.stale.is_empty() || !self.changed.is_empty()
    }

    /// Writes the rules in force to the disk, if they have changed.
    pub(super) fn record<F: FileSystem>(&mut self, disk: &F) -> io::Result<()> {
        if !self.is_recorded {
            let levels: BTreeSet<_> = self.in_force.sources().flat_map(|path| self.in_force.levels_of(path)).collect();
            let mut files = Vec::new();
            for directory in levels {
                let current = self.on_disk.level(&directory).into_iter().flat_map(|level| &level.files);
                let removed = self.removed.get(&directory).into_iter().flatten();
                let all = current.map(|file| (file, false)).chain(removed.map(|it| (&it.file, it.until.is_none())));
                files.extend(all.map(|(file, is_orphan)| (directory.clone(), Arc::clone(file), is_orphan)));
            }
            remember(disk, &files)?;
            self.is_recorded = true;
        }
        Ok(())
    }

    pub(super) fn next_deadline(&self, now: Time) -> Option<Time> {
        let ends = self.removed.values().flatten().filter_map(|removed| removed.until);
        let waits = self.waiting_since.into_iter().flat_map(|since| [since + CONNECTION_WAIT, since + EVENTS_WAIT]);
        ends.chain(waits).chain((!self.pauses.is_empty()).then_some(self.retry_at)).filter(|at| *at > now).min()
    }
}

/// Returns the directory to whose descendants a level applies.
fn scope(level: &RelPath) -> RelPath {
    if level.is_private() { RelPath::root() } else { level.clone() }
}

fn explained(Unreadable { path, why }: Unreadable) -> Unreadable {
    Unreadable {
        path,
        why: format!("{why}. Its rules are unknown, so the files that they may ignore are not synchronised"),
    }
}

fn adds_rules(level: Option<&Level>, older: &RuleFile) -> bool {
    level.is_some_and(|level| level.files.iter().any(|new| !is_copy(new) && new.adds_to(older)))
}

fn is_copy(file: &RuleFile) -> bool {
    original_of(file.path()).is_some()
}

fn is_gone<F: FileSystem>(disk: &F, directory: &RelPath) -> bool {
    disk.find(directory).is_ok_and(|stat| stat.is_none_or(|stat| stat.kind != Kind::Directory))
}

/// Returns true if the log has a file or link at `path` that the disk has not received.
fn is_awaited<F: FileSystem>(history: &History, index: &Index<F>, path: &RelPath) -> bool {
    let is_there = |entry: &Entry| index.get(path).is_some_and(|known| known.on_disk.entry.is_alike(entry));
    history.tree().at(path).is_some_and(|node| !node.entry.is_directory() && !is_there(&node.entry))
}
