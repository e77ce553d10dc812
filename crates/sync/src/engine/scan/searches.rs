//! Looks for paths that move during an unwatched scan.
//!
//! Such a path can land in a directory that was already listed, and `once` would then end with only its deletion. So a path that has
//! vanished recently counts as deleted only after a further scan. A path that the index lacks vanishes unnoticed, so the first scan is
//! also repeated if any directory has changed during it. So is a search for a published path, which can escape that scan too.

use std::collections::BTreeSet;

use netbelt_wire::mutant;

use crate::engine::clock::TIMESTAMP_GRANULARITY;
use crate::engine::shared::Shared;
use crate::engine::todo::Check;
use crate::folder::{FileSystem, Kind, Stat};
use crate::merge::{Entry, RelPath, WallTime};

/// A ctime can be this far behind the clock, in nanoseconds, unless the file system stores whole seconds.
const KERNEL_TICK: i64 = 20_000_000;

/// The further scans that remain, so that `once` ends while a program keeps removing files. No kind of file uses up those of another.
struct Budgets {
    /// For unpublished files that vanish from their directory.
    temporary: Budget,
    new: Budget,
    /// For new files whose path another file has taken, as each save does.
    replaced: Budget,
    /// For files that are older than the run.
    old: Budget,
    repeats: Budget,
    /// For rounds of a barrier that start again, to include an escaped file.
    rounds: u32,
}

impl Budgets {
    const FULL: Self = Self {
        temporary: Budget::of(2),
        new: Budget::of(3),
        replaced: Budget::of(2),
        old: Budget::of(6),
        repeats: Budget::of(2),
        rounds: 2,
    };
}

struct Budget {
    left: u32,
    /// The number of the last search that this has granted.
    granted: Option<u32>,
}

impl Budget {
    const fn of(left: u32) -> Self {
        Self { left, granted: None }
    }

    /// Returns true if the search with this number may begin. It counts once, however many paths need it.
    fn grant(&mut self, search: u32) -> bool {
        if self.granted != Some(search) && self.left > 0 {
            *self = Self { left: self.left - 1, granted: Some(search) };
        }
        self.granted == Some(search)
    }
}

pub(super) struct Searches {
    /// The start of the last scan.
    polled_at: WallTime,
    repeat: Repeat,
    budgets: Budgets,
    has_warned: bool,
    /// The missing paths whose pending checks cause no further scan. After these checks, a path can return and vanish again.
    missed: BTreeSet<RelPath>,
    /// The indexed directories that were missing at their last check.
    missed_directories: BTreeSet<RelPath>,
    /// The missing paths that wait for the next poll.
    pub(super) postponed: BTreeSet<RelPath>,
    /// The inodes of the files from before the run that have left their paths. They stay old even if they are edited.
    pub(super) old: BTreeSet<u64>,
    /// The paths whose replacement has caused a narrow search. Each gets one, because a file can be replaced without end.
    replaced: BTreeSet<RelPath>,
    /// A path that an old file has left when no search remained, until the next poll.
    pub(super) escaped: Option<RelPath>,
    /// The further scans since the last full scan or `status`.
    pub(super) count: u32,
}

/// The condition for a repeat of the current scan.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Repeat {
    No,
    IfChanged,
    /// A directory has changed during a search, so the next poll is its repeat.
    Due,
}

/// What a missing path needs before it counts as deleted. The most urgent need comes last.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Need {
    Nothing,
    /// The path vanished after the first scan, so peers may keep it until the next poll or run.
    NextPoll,
    NarrowSearch,
    Search,
    /// A search that is never narrow.
    FullSearch,
}

impl Searches {
    pub(super) fn new(now: WallTime) -> Self {
        let (missed, missed_directories, postponed, old, replaced, escaped) = Default::default();
        Self {
            polled_at: now,
            repeat: Repeat::IfChanged,
            budgets: Budgets::FULL,
            has_warned: false,
            missed,
            missed_directories,
            postponed,
            old,
            replaced,
            escaped,
            count: 0,
        }
    }

    /// Call this when all directories are listed. Returns true if a path may have escaped the scan that this ends.
    pub(super) fn on_listed(&mut self, shared: &Shared<impl FileSystem>, is_polled: bool) -> bool {
        let repeat = std::mem::replace(&mut self.repeat, Repeat::No);
        if repeat != Repeat::IfChanged || !is_polled || shared.role.is_mirror() {
            return false;
        }
        let root = RelPath::root();
        let indexed = shared.index.range(&root).map(|(path, known)| (path, Some(&known.on_disk.entry)));
        let new = shared.todo.unpublished().iter().map(|(path, found)| (path, found.entry.as_ref()));
        let directories = indexed.chain(new).filter(|(_, entry)| entry.is_some_and(Entry::is_directory));
        let mut stats = directories.map(|(path, _)| path).chain([&root]).filter_map(|path| shared.disk.stat(path).ok());
        let is_search = self.count > 0;
        let must_repeat = stats.any(|stat| {
            may_follow(stat.ctime, if is_search { self.polled_at } else { shared.scan.old_files().began() })
        });
        if must_repeat && is_search {
            self.repeat = Repeat::Due;
            self.budgets.repeats.grant(self.count);
        } else if must_repeat {
            self.budgets.temporary.grant(self.count);
        }
        must_repeat
    }

    pub(super) fn restart(&mut self) {
        self.count = 0;
        self.has_warned = false;
        self.escaped = None;
        self.budgets = Budgets::FULL;
        self.old.clear();
        self.replaced.clear();
        self.missed.clear();
        self.missed_directories.clear();
    }

    pub(super) const fn can_end_escape(&self, has_round: bool) -> bool {
        self.escaped.is_some() && (!has_round || self.budgets.rounds > 0)
    }

    /// Call this before a poll, which finds an escaped file. Returns true if that ends its report. A round in flight must then start again.
    pub(super) fn end_escape(&mut self, has_round: bool) -> bool {
        let ends = self.can_end_escape(has_round);
        self.escaped.take_if(|_| ends);
        self.budgets.rounds -= u32::from(ends && has_round);
        ends
    }

    /// Notes that a scan of the unwatched directories begins, which finds all that has moved so far.
    pub(super) fn on_poll(&mut self, shared: &Shared<impl FileSystem>) {
        self.polled_at = shared.clock.wall;
        if self.repeat == Repeat::Due {
            self.repeat = Repeat::No; // a running `rm -r` causes each repeat, so its deletions stay postponed
        } else {
            self.missed.append(&mut self.postponed);
        }
        self.missed.retain(|path| shared.index.get(path).is_some());
        self.missed_directories.retain(|path| shared.index.get(path).is_some());
        self.missed.extend(shared.todo.checks().keys().cloned());
        self.missed.retain(|path| matches!(shared.disk.find(path), Ok(None)));
        // After a slow listing, a path has had its last check, and only `old` still has its file.
        let is_sought = !self.old.is_empty() || self.missed.iter().any(|path| shared.index.get(path).is_some());
        if is_sought && self.count > 0 && self.budgets.repeats.left > 0 {
            self.repeat = Repeat::IfChanged;
        }
    }

    /// Returns the need to look for the file that `path` had before `found`, as after the rotation of a log.
    pub(super) fn on_found(
        &mut self,
        shared: &Shared<impl FileSystem>,
        path: &RelPath,
        check: Check,
        found: &Stat,
    ) -> Need {
        // A scan may not have entered a directory that returns, so its deletions must not be postponed.
        let was_missing = self.missed_directories.remove(path) || check.is_from_listing || check.is_second;
        if was_missing && found.kind == Kind::Directory && !mutant!("sync_returned_directory_not_scanned") {
            self.missed.extend(shared.with_all_below(path));
            return Need::FullSearch;
        }
        let inode = last_seen(shared, path, check).map(|(inode, _)| inode);
        let is_replaced = inode.is_some_and(|inode| inode != found.inode);
        let need = if is_replaced { self.on_missing(shared, path, check, false) } else { Need::Nothing };
        self.missed.remove(path);
        if need == Need::NarrowSearch && !self.replaced.insert(path.clone()) { Need::Nothing } else { need }
    }

    pub(super) fn on_missing(
        &mut self,
        shared: &Shared<impl FileSystem>,
        path: &RelPath,
        check: Check,
        is_polled: bool,
    ) -> Need {
        let known = shared.index.get(path);
        let is_directory = known.is_some_and(|known| known.on_disk.entry.is_directory());
        self.missed_directories.extend(is_directory.then(|| path.clone()));
        let is_renamed_directory = check.is_second && is_directory;
        let is_last_check = check.is_second || known.is_none();
        let was_missed = if is_last_check { self.missed.remove(path) } else { !self.missed.insert(path.clone()) };
        if was_missed || is_renamed_directory {
            return Need::Nothing;
        }
        let existing = |at: RelPath| Some((shared.disk.find(&at).ok()??.ctime, at));
        // The first search also allows for the clock of a file server.
        let since = if self.count == 0 { settled_before(self.polled_at) } else { self.polled_at };
        let changed = path.ancestors().find_map(existing).filter(|(ctime, _)| may_follow(*ctime, since));
        let Some((_, directory)) = changed else { return Need::Nothing };
        let is_published = known.is_some();
        // A recovery must see all lost files, or they would count as deleted later.
        let is_deletion = is_polled && is_published && !shared.todo.is_wanted(path) && !shared.recovery.is_active();
        // Searches that published further deletions would also pass more of a running `rm -r` on to the peers.
        if is_deletion && check.is_from_listing && self.count > 0 {
            self.missed.remove(path);
            self.postponed.insert(path.clone());
            return Need::NextPoll;
        }
        let old = last_seen(shared, path, check)
            .filter(|(inode, mtime)| shared.scan.old_files().contains(*inode, *mtime) || self.old.contains(inode));
        let budget = if old.is_some() {
            &mut self.budgets.old
        } else if matches!(shared.disk.find(path), Ok(Some(_))) {
            &mut self.budgets.replaced
        } else if !is_published && path.is_in(&directory) {
            &mut self.budgets.temporary
        } else {
            &mut self.budgets.new
        };
        let is_first_departure = old.is_some_and(|(inode, _)| self.old.insert(inode));
        if budget.grant(self.count) {
            // A file that leaves a second path was not deleted, so its search gets new repeats.
            if old.is_some() && !is_first_departure {
                self.budgets.repeats = Budgets::FULL.repeats;
            }
            return Need::Search;
        }
        // The file may only be deleted, which must not fail a run. A narrow search adds no file, so the old ones run out.
        if is_first_departure {
            return Need::NarrowSearch;
        }
        if old.is_some() {
            self.escaped = Some(path.clone());
        }
        if is_deletion && !std::mem::replace(&mut self.has_warned, true) {
            tracing::warn!(
                "files such as {path} keep vanishing while they are read or sent. If they have moved, the next run or scan sends them"
            );
        }
        Need::Nothing
    }
}

/// Returns the inode and the modification time that `path` had before this check.
fn last_seen(shared: &Shared<impl FileSystem>, path: &RelPath, check: Check) -> Option<(u64, WallTime)> {
    let queued = shared.todo.unpublished().get(path).and_then(|found| found.stamp);
    check.seen.or_else(|| queued.or_else(|| shared.index.get(path)?.stamp).map(|stamp| (stamp.inode, stamp.mtime)))
}

/// Returns true if a change with this `ctime` may have happened after `time`.
const fn may_follow(ctime: WallTime, time: WallTime) -> bool {
    if ctime.0 % 1_000_000_000 == 0 { ctime.0 > settled_before(time).0 } else { ctime.0 > time.0 - KERNEL_TICK }
}

/// Returns a time that no change after `now` can get from the file system.
const fn settled_before(now: WallTime) -> WallTime {
    WallTime(now.0.saturating_sub(TIMESTAMP_GRANULARITY.as_nanos() as i64))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// If a round took longer than the interval of the polls, `once` would otherwise never end.
    #[test]
    fn escaped_files_restart_two_rounds_and_then_stay_reported() {
        let mut searches = Searches::new(WallTime(0));
        let ends = [true, true, true, false].map(|has_round| {
            searches.escaped = Some(RelPath::root());
            (searches.end_escape(has_round), searches.escaped.is_none())
        });
        assert_eq!(ends, [(true, true), (true, true), (false, false), (true, true)]);
    }
}
