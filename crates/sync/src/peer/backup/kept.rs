//! Finds out which old versions, and so which runs, a backup can still restore.

use std::collections::{BTreeMap, BTreeSet};
use std::io;

use super::runs::{self, Run, State};
use crate::folder::{Contents, Disk, FileSystem, IgnoreRules};
use crate::merge::{ContentId, Entry, History, RelPath, WallTime};
use crate::peer::device_names::format_time;
use crate::peer::error::Error;
use crate::peer::home::Home;
use crate::sync::{expired_until, read_index};

/// How much a file system may round a date, in nanoseconds.
const ROUNDING: i64 = 2_000_000_000;

/// The versions that the files of a directory have.
pub(in crate::peer) struct Present {
    /// The files of the index, sorted by path.
    indexed: Vec<(RelPath, Entry)>,
    /// The positions of the files that have changed since, and whose content another file has too.
    changed: BTreeSet<usize>,
}

impl Present {
    /// Read this before the log, so that the whole index is not in memory beside it.
    pub(in crate::peer) fn read(disk: &Disk) -> io::Result<Self> {
        let index = read_index(disk)?;
        let mut contents: Vec<_> =
            index.values().filter_map(|it| Some(it.on_disk().entry.content()?.prefix())).collect();
        contents.sort_unstable();
        let shared: BTreeSet<_> = contents.windows(2).filter(|pair| pair[0] == pair[1]).map(|pair| pair[0]).collect();
        let mut present = Self { indexed: Vec::with_capacity(contents.len()), changed: BTreeSet::new() };
        for (path, known) in index {
            let Some(content) = known.on_disk().entry.content() else { continue };
            if shared.contains(&content.prefix()) && !disk.stat(&path).is_ok_and(|stat| known.has_attributes(&stat)) {
                present.changed.insert(present.indexed.len());
            }
            present.indexed.push((path, known.on_disk().entry.clone()));
        }
        Ok(present)
    }

    pub(in crate::peer) fn at(&self, path: &RelPath) -> Option<&Entry> {
        self.indexed.binary_search_by_key(&path, |(path, _)| path).ok().map(|at| &self.indexed[at].1)
    }

    /// After a kill, the index can lack files of the log.
    pub(in crate::peer) fn unindexed(&self, history: &History) -> Vec<(RelPath, Entry)> {
        let logged = history.tree().iter().filter(|(path, _)| self.at(path).is_none());
        logged.map(|(path, node)| (path.clone(), node.entry.clone())).collect()
    }

    /// Of the files with one content, the most probable one is read.
    pub(in crate::peer) fn contents<'a>(
        &self,
        disk: &'a Disk,
        unindexed: &[(RelPath, Entry)],
    ) -> io::Result<Contents<'a, Disk>> {
        let unchanged = (0..self.indexed.len()).filter(|at| !self.changed.contains(at));
        let indexed = self.changed.iter().copied().chain(unchanged).map(|at| &self.indexed[at]);
        Contents::new(disk, unindexed.iter().chain(indexed).map(|(path, entry)| (path, entry)))
    }
}

/// A version that a later event has replaced.
struct Old {
    path: RelPath,
    time: WallTime,
    content: ContentId,
    size: u64,
    /// The positions of the runs that have it.
    runs: Vec<usize>,
}

/// Leaves out the versions that `forget` has removed.
fn old_versions<'a>(history: &'a History, runs: &'a [Run], rules: &'a IgnoreRules) -> impl Iterator<Item = Old> + 'a {
    let mut replaced_at = BTreeMap::new();
    for (number, event) in history.events().enumerate() {
        for id in event.change.replaces {
            replaced_at.entry(id).or_insert(number);
        }
    }
    let mut ends = BTreeSet::new();
    let mut behind = BTreeMap::<_, BTreeMap<_, _>>::new();
    for (position, run) in runs.iter().enumerate() {
        let State::Stored { events, held, .. } = &run.state else { continue };
        ends.insert((*events, position));
        for (path, older) in held {
            behind.entry(&path.0).or_default().insert(position, older.as_ref().and_then(|older| older.0.content()));
        }
    }
    let forgotten = history.forgotten();
    history.events().enumerate().filter_map(move |(number, event)| {
        let (path, end) = (event.change.path, *replaced_at.get(&event.id)?);
        let Entry::File { content, size, .. } = event.change.entry? else { return None };
        let behind = behind.get(&path);
        let logged = ends.range((number + 1, 0)..=(end, usize::MAX)).map(|(_, position)| *position);
        let arrived = logged.filter(|position| behind.is_none_or(|runs| !runs.contains_key(position)));
        let held = behind.into_iter().flatten().filter(|(_, older)| **older == Some(content));
        let is_ignored = rules.is_ignored(&path, false);
        let all = arrived.chain(held.map(|(position, _)| *position));
        let runs = all.filter(|position| !(is_ignored && runs[*position].lacks_ignored)).collect();
        (!forgotten.contains(&content)).then_some(Old { path, time: event.time, content, size, runs })
    })
}

/// Returns the runs of a backup, each with true if all its versions are still there.
pub fn runs(home: &Home) -> Result<Vec<(Run, bool)>, Error> {
    let (runs, history, disk) = (runs::all(home)?, home.read_log(false)?, home.disk()?);
    let contents = open(&disk, &history).map_err(home.read_error())?;
    let (rules, _) = IgnoreRules::read(&disk).unwrap_or_default();
    let mut are_kept: Vec<_> = runs.iter().map(|run| matches!(run.state, State::Stored { .. })).collect();
    for old in old_versions(&history, &runs, &rules) {
        if old.runs.iter().any(|run| are_kept[*run])
            && !contents.has(old.content, old.size).map_err(home.read_error())?
        {
            old.runs.iter().for_each(|run| are_kept[*run] = false);
        }
    }
    Ok(runs.into_iter().zip(are_kept).collect())
}

/// Reads the old versions as `restore` does. Returns those that are damaged, or are missing although no limit has removed them.
pub(in crate::peer) fn faults(
    home: &Home,
    history: &History,
    rules: &IgnoreRules,
) -> Result<Vec<(RelPath, String)>, Error> {
    let (runs, disk) = (runs::all(home)?, home.disk()?);
    let contents = open(&disk, history).map_err(home.read_error())?;
    let is_due = |run: &usize| match (&runs[*run].state, expired_until(&disk)) {
        (State::Stored { current_at, .. }, Some(expired)) => expired.0.saturating_add(ROUNDING) < current_at.0,
        _ => false,
    };
    let mut intact = BTreeSet::new();
    let fault = |old: Old| {
        let what = match contents.has(old.content, old.size) {
            Ok(false) if old.runs.iter().max().is_some_and(is_due) => "is missing".to_owned(),
            Ok(false) => return None,
            Ok(true) | Err(_) => match contents.check(old.content, old.size, &mut intact) {
                Ok(true) => return None,
                Ok(false) => "is damaged".to_owned(),
                Err(error) => format!("cannot be read: {error}"),
            },
        };
        Some((old.path, format!("its version of {} {what}", format_time(old.time))))
    };
    Ok(old_versions(history, &runs, rules).filter_map(fault).collect())
}

fn open<'a>(disk: &'a Disk, history: &History) -> io::Result<Contents<'a, Disk>> {
    let present = Present::read(disk)?;
    present.contents(disk, &present.unindexed(history))
}
