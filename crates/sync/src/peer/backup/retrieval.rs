//! Selects the versions of a backup of trees for `restore` and `ls`.

use std::io;

use super::timeline::{Timeline, TreeRun};
use crate::backup::catalog::{Body, Ending, Entry, Root, Trees};
use crate::backup::reader::{Reader, former_path};
use crate::folder::Disk;
use crate::merge::RelPath;
use crate::peer::device_names::format_time;
use crate::peer::error::Error;
use crate::peer::home::Home;

/// As a value of `at`, selects the newest state in which a path differs from the last run.
pub const BEFORE_LAST_CHANGE: &str = "before-last-change";
/// A warning names at most this many versions that `--max-size` has removed.
const MAX_NAMED_DROPS: usize = 10;

pub(in crate::peer) struct Selected {
    pub(in crate::peer) run: TreeRun,
    pub(in crate::peer) top: Entry,
    /// Sorted. They begin with the directories above the selected path, and lack the root.
    pub(in crate::peer) versions: Vec<(RelPath, Entry)>,
}

/// Returns the versions at and below `path`, or `None` if the old log of a converted backup must answer.
pub(in crate::peer) fn select(
    home: &Home,
    reader: &Reader<Disk>,
    path: &RelPath,
    at: Option<&str>,
) -> Result<Option<Selected>, Error> {
    let timeline = Timeline::read(home, reader)?;
    let query = Query { home, reader, timeline: &timeline, path };
    let found = match at {
        None => query.newest()?,
        Some(BEFORE_LAST_CHANGE) => query.before_last_change()?,
        Some(at) => timeline.at(at)?.map(|run| query.in_named_run(run)).transpose()?,
    };
    found.map(|found| query.collect(&found)).transpose()
}

/// Returns the directories above `path` that the tree has, the outermost first.
pub(in crate::peer) fn parents(
    trees: &Trees<'_, Disk>,
    root: Root,
    path: &RelPath,
) -> io::Result<Vec<(RelPath, Entry)>> {
    let mut parents = Vec::new();
    for parent in path.ancestors().filter(|parent| !parent.is_root()) {
        if let Some(entry) = trees.find(root, &parent)?.filter(|entry| entry.listing().is_some()) {
            parents.push((parent, entry));
        }
    }
    parents.reverse();
    Ok(parents)
}

struct Query<'a> {
    home: &'a Home,
    reader: &'a Reader<Disk>,
    timeline: &'a Timeline,
    path: &'a RelPath,
}

/// The selected path in one state.
struct Found<'a> {
    run: &'a TreeRun,
    /// Its name in that state.
    path: RelPath,
    entry: Entry,
}

impl<'a> Query<'a> {
    fn read<T>(&self, work: impl FnOnce(&Trees<'_, Disk>) -> io::Result<T>) -> Result<T, Error> {
        work(&self.reader.trees()).map_err(self.home.read_error())
    }

    /// A forgotten file counts as missing.
    fn find(&self, run: &'a TreeRun, path: &RelPath) -> Result<Option<Found<'a>>, Error> {
        let entry = self.read(|trees| trees.find(run.root, path))?;
        let entry = entry.filter(|entry| !self.reader.erased(run.number).is_forgotten(path, entry));
        Ok(entry.map(|entry| Found { run, path: path.clone(), entry }))
    }

    /// Returns the kept states, the newest first.
    fn kept(&self) -> impl Iterator<Item = &'a TreeRun> + use<'a> {
        self.timeline.states.iter().rev().filter(|run| run.is_kept)
    }

    /// Takes the last run that has ended. If that lacks the path, takes the newest state that has it.
    fn newest(&self) -> Result<Option<Found<'a>>, Error> {
        let Timeline { states, old_runs, has_old_log } = self.timeline;
        let last = states.iter().rfind(|run| run.has_ended());
        let is_later = |run: &&TreeRun| run.ending != Ending::Found && last.is_none_or(|last| last.number < run.number);
        let cut = states.last().filter(is_later);
        match (last, old_runs.last()) {
            (Some(last), _) if last.is_kept => {
                if let Some(found) = self.find(last, self.path)? {
                    warn_if_cut(&last.start(), cut);
                    return Ok(Some(found));
                }
            }
            (Some(last), _) => warn_of_expiry(&last.start()),
            (None, Some(old)) if *has_old_log => {
                // The conversion has recorded the files that the old log ends with.
                let is_new = match states.first().filter(|run| run.ending == Ending::Found && run.is_kept) {
                    Some(converted) => self.find(converted, self.path)?.is_none(),
                    None => !self.path.is_root(),
                };
                if !is_new {
                    warn_if_cut(&format_time(*old), cut);
                    return Ok(None);
                }
            }
            (None, Some(old)) if cut.is_some() => warn_of_expiry(&format_time(*old)),
            (None, _) => {}
        }
        self.last_version(last)
    }

    /// `last` is the last run that has ended.
    fn last_version(&self, last: Option<&TreeRun>) -> Result<Option<Found<'a>>, Error> {
        let mut half_deleted = None;
        for run in self.kept() {
            let Some(found) = self.find(run, self.path)? else { continue };
            let is_undescribed =
                run.ending == Ending::Found || (found.entry.attributes.is_none() && found.entry.listing().is_none());
            // The old log has the owners of the files that no source has described since the conversion.
            if self.timeline.has_old_log && is_undescribed {
                continue;
            }
            // An interrupted run may have deleted only a part of a directory.
            let is_followed = last.is_some_and(|last| run.number < last.number);
            if is_followed && run.ending == Ending::Interrupted && found.entry.listing().is_some() {
                half_deleted.get_or_insert(found);
                continue;
            }
            if run.ending == Ending::Interrupted && last.is_none() && self.timeline.old_runs.is_empty() {
                tracing::warn!("no run has ended, so these are the files of one that was cut or is still running");
            }
            return Ok(Some(found));
        }
        if half_deleted.is_some() || self.timeline.has_old_log {
            return Ok(half_deleted);
        }
        Err(Error::UnknownPath(self.path.clone()))
    }

    /// Returns the name in `older` of a path that `newer` has found.
    fn follow_back(&self, newer: &Found<'a>, older: &'a TreeRun) -> Result<Option<Found<'a>>, Error> {
        if let Some(found) = self.find(older, &newer.path)? {
            return Ok(Some(found));
        }
        match self.read(|trees| former_path(trees, older.root, newer.run.root, &newer.path))? {
            Some(former) => self.find(older, &former),
            None => Ok(None),
        }
    }

    /// Visits the path in each kept state that has it, the newest first, under the name that it had then. Returns the first one for
    /// which `is_wanted` returns true.
    fn go_back(
        &self,
        states: impl Iterator<Item = &'a TreeRun>,
        mut is_wanted: impl FnMut(&Found<'a>) -> Result<bool, Error>,
    ) -> Result<Option<Found<'a>>, Error> {
        let mut name = self.path.clone();
        let mut newer = None;
        for run in states {
            newer = match &newer {
                Some(newer) => self.follow_back(newer, run)?,
                None => self.find(run, &name)?,
            };
            if let Some(found) = &newer {
                if is_wanted(found)? {
                    return Ok(newer);
                }
                name = found.path.clone();
            }
        }
        Ok(None)
    }

    fn in_named_run(&self, run: &'a TreeRun) -> Result<Found<'a>, Error> {
        if let Some(found) = self.find(run, self.path)? {
            return Ok(found);
        }
        // The path may have had another name.
        let since = self.kept().take_while(|later| later.number >= run.number);
        self.go_back(since, |found| Ok(found.run.number == run.number))?.ok_or_else(|| self.did_not_exist())
    }

    fn before_last_change(&self) -> Result<Option<Found<'a>>, Error> {
        // The tree of an interrupted run is no state that the source has had.
        let states = || self.kept().filter(|run| run.has_ended() || run.ending == Ending::Found);
        let last = states().next().map(|run| self.find(run, self.path)).transpose()?.flatten();
        let differs = |found: &Found<'_>| match &last {
            Some(last) => self.read(|trees| differ(trees, &found.entry, &last.entry)),
            None => Ok(true),
        };
        match self.go_back(states(), differs)? {
            None if !self.timeline.has_old_log => Err(self.did_not_exist()),
            found => Ok(found),
        }
    }

    fn did_not_exist(&self) -> Error {
        Error::Rejected(format!("'{}' did not exist at this time: sync-peer log lists its changes", self.path))
    }

    fn collect(&self, found: &Found<'_>) -> Result<Selected, Error> {
        let run = found.run;
        let erased = self.reader.erased(run.number);
        let (top, versions) = self.read(|trees| {
            let mut versions = parents(trees, run.root, self.path)?;
            trees.walk(self.path, &found.entry, &mut |path, entry| {
                if !path.is_root() && !erased.is_forgotten(path, entry) {
                    versions.push((path.clone(), entry.clone()));
                }
                Ok(())
            })?;
            Ok((trees.top(run.root)?, versions))
        })?;
        // A dropped version stays selected, so that a restore reports it as missing.
        let is_gone = |entry: &Entry| {
            let Body::File { size, content } = entry.body else { return false };
            erased.is_dropped(entry) && !self.reader.is_present(content, size).unwrap_or(false)
        };
        for (path, _) in versions.iter().filter(|(_, entry)| is_gone(entry)).take(MAX_NAMED_DROPS) {
            tracing::warn!(
                "the version of '{path}' in the run of {} has expired: it was above --max-size",
                run.start()
            );
        }
        if run.ending == Ending::Ended && !run.report.is_complete {
            tracing::warn!("the run of {} has skipped files, which sync-peer runs lists", run.start());
        }
        Ok(Selected { run: run.clone(), top, versions })
    }
}

/// Returns true if a restore of `old` over `new` would change more than the times of directories.
fn differ(trees: &Trees<'_, Disk>, old: &Entry, new: &Entry) -> io::Result<bool> {
    let mut has_change = false;
    trees.diff(&RelPath::root(), Some(old), Some(new), &mut |_, old, new| {
        let are_alike = old.zip(new).is_some_and(|(old, new)| {
            // An entry without attributes comes from a conversion or an adoption.
            let has_same_owners = old.attributes.is_none() || old.attributes == new.attributes;
            has_same_owners && old.synchronised() == new.synchronised()
        });
        has_change |= !are_alike;
        Ok(!has_change)
    })?;
    Ok(has_change)
}

fn warn_if_cut(start: &str, cut: Option<&TreeRun>) {
    let Some(cut) = cut else { return };
    tracing::warn!(
        "using the run of {start}, because a later one was cut or is still running. For the files of the later run, add --at {:.8}",
        cut.id().to_string()
    );
}

fn warn_of_expiry(start: &str) {
    tracing::warn!("the run of {start} has expired, so these are the files of a run that has not ended");
}
