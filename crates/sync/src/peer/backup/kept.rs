//! Finds out which old versions, and so which runs, a backup can still restore.

use std::collections::{BTreeMap, BTreeSet};
use std::io;

use super::runs::{self, Run, State};
use crate::backup::catalog::{Ending, Line, Records};
use crate::engine::{Present, ROUNDING, expired_until};
use crate::folder::{Contents, Disk, IgnoreRules};
use crate::merge::{ContentId, Entry, History, RelPath, WallTime};
use crate::peer::device_names::format_time;
use crate::peer::error::Error;
use crate::peer::home::Home;

/// The versions of the log that can be missing.
#[derive(Clone, Copy)]
enum Scope {
    /// Those that a later event has replaced.
    Replaced,
    All,
}

/// A version in the log.
struct Old {
    path: RelPath,
    time: WallTime,
    content: ContentId,
    size: u64,
    /// The positions of the runs that have it.
    runs: Vec<usize>,
}

/// Leaves out the versions that `forget` has removed.
fn old_versions<'a>(
    history: &'a History,
    runs: &'a [Run],
    rules: &'a IgnoreRules,
    scope: Scope,
) -> impl Iterator<Item = Old> + 'a {
    let mut replaced_at = BTreeMap::new();
    for (number, event) in history.events().enumerate() {
        for id in event.change.replaces {
            replaced_at.entry(id).or_insert(number);
        }
    }
    let mut ends = BTreeSet::new();
    let mut behind = BTreeSet::new();
    let mut holders = BTreeMap::<_, Vec<_>>::new();
    for (position, run) in runs.iter().enumerate() {
        let Some(state) = run.stored() else { continue };
        ends.insert((state.events, position));
        for (path, older) in state.healed(history) {
            behind.insert((path, position));
            holders.entry(older.and_then(|older| older.content())).or_default().push(position);
        }
    }
    let forgotten = history.forgotten();
    history.events().enumerate().filter_map(move |(number, event)| {
        let path = event.change.path;
        let end = match (replaced_at.get(&event.id), scope) {
            (Some(end), _) => *end,
            (None, Scope::All) => usize::MAX,
            (None, Scope::Replaced) => return None,
        };
        let Entry::File { content, size, .. } = event.change.entry? else { return None };
        let logged = ends.range((number + 1, 0)..=(end, usize::MAX)).map(|(_, position)| *position);
        let arrived = logged.filter(|position| !behind.contains(&(path.clone(), *position)));
        let is_ignored = rules.is_ignored(&path, false);
        let all = arrived.chain(holders.get(&Some(content)).into_iter().flatten().copied());
        let lacks_it =
            |run: &Run| run.lacks_ignored && (is_ignored || (!run.has_attributes() && IgnoreRules::was_default(&path)));
        let runs = all.filter(|position| !lacks_it(&runs[*position])).collect();
        (!forgotten.contains(&content)).then_some(Old { path, time: event.time, content, size, runs })
    })
}

/// Returns the runs of a backup, each with true if all its versions are still there.
pub fn runs(home: &Home) -> Result<Vec<(Run, bool)>, Error> {
    let old = runs::old(home)?;
    if !home.stores_trees()? {
        let are_kept = check_old_runs(home, &old, Scope::Replaced)?;
        return Ok(old.into_iter().zip(are_kept).collect());
    }
    let records = Records::read(&home.disk()?).map_err(home.read_error())?;
    let mut thinned = BTreeSet::<u64>::new();
    for (_, line) in records.lines() {
        if let Line::Dropped { runs, .. } = line {
            thinned.extend(runs);
        }
    }
    let is_whole = |number| records.is_kept(number) && !thinned.contains(&number);
    // The files that the conversion has found are the last versions of the old log.
    let has_found_files = records.runs().any(|(number, run)| run.ending == Ending::Found && is_whole(number));
    let are_kept = if runs::has_old_log(home) {
        check_old_runs(home, &old, if has_found_files { Scope::Replaced } else { Scope::All })?
    } else {
        vec![false; old.len()]
    };
    let mut all: Vec<_> = old.into_iter().zip(are_kept).collect();
    for (number, run) in records.runs().filter(|(_, run)| run.ending == Ending::Ended) {
        all.push((Run::of_report(run.report.clone(), run.files, State::Tree(number)), is_whole(number)));
    }
    Ok(all)
}

/// Returns for each run of format 1 whether its versions are still there.
fn check_old_runs(home: &Home, runs: &[Run], scope: Scope) -> Result<Vec<bool>, Error> {
    let history = home.read_log(false)?;
    let disk = home.disk()?;
    let contents = open(&disk, &history).map_err(home.read_error())?;
    let (rules, _) = IgnoreRules::read(&disk).unwrap_or_default();
    let mut are_kept: Vec<_> = runs.iter().map(|run| matches!(run.state, State::Stored { .. })).collect();
    for old in old_versions(&history, runs, &rules, scope) {
        if old.runs.iter().any(|run| are_kept[*run])
            && !contents.has(old.content, old.size).map_err(home.read_error())?
        {
            for run in old.runs {
                are_kept[run] = false;
            }
        }
    }
    Ok(are_kept)
}

/// Reads the old versions as `restore` does. Returns those that are damaged, or are missing although no limit has removed them.
pub(in crate::peer) fn faults(
    home: &Home,
    history: &History,
    rules: &IgnoreRules,
) -> Result<Vec<(RelPath, String)>, Error> {
    let runs = runs::old(home)?;
    let disk = home.disk()?;
    let contents = open(&disk, history).map_err(home.read_error())?;
    let is_due = |run: &usize| !may_have_expired(&disk, &runs[*run]);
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
    Ok(old_versions(history, &runs, rules, Scope::Replaced).filter_map(fault).collect())
}

/// Returns false if no limit has removed a version of `run`.
pub(in crate::peer) fn may_have_expired(disk: &Disk, run: &Run) -> bool {
    match (&run.state, expired_until(disk)) {
        (State::Stored { current_at, .. }, Some(expired)) => expired.0.saturating_add(ROUNDING) >= current_at.0,
        _ => true,
    }
}

pub(in crate::peer) fn open<'a>(disk: &'a Disk, history: &History) -> io::Result<Contents<'a, Disk>> {
    let present = Present::read(disk)?;
    present.contents(disk, &present.unindexed(disk, history))
}
