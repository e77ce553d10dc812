//! The lists in a backup, as `.sync/attributes-ID`. Runs with equal lists share a file.

use std::cell::LazyCell;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::path::PathBuf;
use std::{fs, io};

use super::{Builder, List, ListId};
use crate::engine::expired_until;
use crate::folder::IgnoreRules;
use crate::folder::attributes::Attributes;
use crate::merge::{Entry, History, RelPath, WallTime};
use crate::peer::add_rules::pinned;
use crate::peer::backup::kept;
use crate::peer::backup::runs::{self, Run};
use crate::peer::device_names::format_time;
use crate::peer::error::Error;
use crate::peer::home::Home;

fn file(home: &Home, id: ListId) -> PathBuf {
    home.file(&format!("attributes-{}", String::from(id)))
}

fn read(home: &Home, id: ListId) -> io::Result<Vec<u8>> {
    let bytes = fs::read(file(home, id))?;
    if ListId::of(&bytes) == id { Ok(bytes) } else { Err(io::Error::other("it is damaged")) }
}

/// Returns the runs whose lists may still be needed. All versions that only earlier runs have are gone. No run after `until` counts as
/// expired.
fn needing_lists(home: &Home, all: &[Run], until: WallTime) -> Result<Vec<Run>, Error> {
    let disk = home.disk()?;
    let has_expired = |run: &Run| run.current_at().is_some_and(|at| at <= until) && kept::may_have_expired(&disk, run);
    let first = if expired_until(&disk).is_some() { all.iter().rposition(has_expired).unwrap_or(0) } else { 0 };
    // The limits spare the last success.
    let first = all[..first].iter().rposition(|run| run.is_complete).unwrap_or(0);
    Ok(all[first..].to_vec())
}

/// Removes the lists that only expired runs from before `until` have. A later run may have lost only a single large version.
pub(in crate::peer) fn remove_expired(home: &Home, until: WallTime) -> Result<(), Error> {
    let all = runs::old(home)?;
    let lists = |runs: &[Run]| BTreeSet::from_iter(runs.iter().filter_map(|run| run.attributes));
    for id in lists(&all).difference(&lists(&needing_lists(home, &all, until)?)) {
        let _ = fs::remove_file(file(home, *id)); // an earlier run may have removed it
    }
    Ok(())
}

/// Describes each list that is missing or damaged.
pub(in crate::peer) fn faults(home: &Home) -> Result<Vec<String>, Error> {
    if !runs::has_old_log(home) {
        return Ok(Vec::new());
    }
    let runs = needing_lists(home, &runs::old(home)?, WallTime(i64::MAX))?;
    let times = BTreeMap::from_iter(runs.iter().filter_map(|run| Some((run.attributes?, run.time))));
    let fault = |(id, time)| {
        Some(format!("the attributes of the run of {} cannot be read: {}", format_time(time), read(home, id).err()?))
    };
    Ok(times.into_iter().filter_map(fault).collect())
}

/// Returns the list for a restore of the sorted `versions`, or `None` if the backup keeps no attributes for it.
///
/// `run` is a run that has all these paths. Each other version gets the attributes from the last run whose log had it.
pub(in crate::peer) fn select(
    home: &Home,
    history: &History,
    run: Option<&Run>,
    versions: &[(RelPath, Entry)],
) -> Option<List> {
    let all = LazyCell::new(|| runs::old(home).unwrap_or_default());
    let Some(last) = run.or_else(|| all.last()) else {
        // No run has ended. Earlier releases pin no such line, but each run after the conversion does.
        if home.stores_trees().ok()? && !runs::is_cut(home) {
            return None;
        }
        return pinned(home).ok()?.iter().any(|line| line == IgnoreRules::BACKUP).then(List::default);
    };
    let latest = last.attributes?;
    let load = |id| read(home, id).and_then(|bytes| List::from_bytes(&bytes)).unwrap_or_default();
    let mut lists = BTreeMap::from([(latest, load(latest))]);
    let state = run.and_then(Run::stored);
    let is_described = |path: &RelPath| {
        state.as_ref().is_some_and(|it| !it.held.contains_key(path)) && lists[&latest].get(path).is_some()
    };
    let others: BTreeMap<_, _> =
        versions.iter().filter(|(path, _)| !is_described(path)).map(|(path, entry)| (path, entry)).collect();
    let mut earlier = BTreeMap::new();
    if !others.is_empty() {
        let end = state.as_ref().map_or(usize::MAX, |state| state.events);
        let by_events: BTreeMap<_, _> =
            all.iter().filter_map(|run| Some((run.stored()?.events, run.attributes?))).collect();
        for (path, spans) in spans(history, &others) {
            // A version that had ended before the first list is one of an earlier release.
            if run.is_none() && spans.last().is_some_and(|last| by_events.range(..last.end).next().is_none()) {
                return None;
            }
            let of_span = |span: &Range<usize>| by_events.range(span.clone()).rev().find(|(events, _)| **events <= end);
            earlier.extend(spans.iter().rev().find_map(of_span).map(|(_, id)| (path, *id)));
        }
    }
    for id in earlier.values() {
        lists.entry(*id).or_insert_with(|| load(*id));
    }
    let mut builder = Builder::default();
    let root = RelPath::root();
    builder.push(&root, lists[&latest].get(&root));
    for (path, entry) in versions {
        let id = if others.contains_key(path) { earlier.get(path) } else { Some(&latest) };
        match id.and_then(|id| Some((&lists[id], lists[id].get(path)?))) {
            Some((list, attributes)) => {
                builder.push(path, Some(attributes));
                if let Some(file) = list.file_of(path) {
                    builder.link(path, file);
                }
            }
            // The run has stored this version, and then got the event of the next one.
            None => {
                let next = if state.is_some() && !entry.is_directory() { lists[&latest].get(path) } else { None };
                builder.push(path, next.map(Attributes::without_privileges).as_ref());
            }
        }
    }
    let names: BTreeMap<_, _> = lists.values().chain([&lists[&latest]]).flat_map(|list| list.names.clone()).collect();
    let keeps_nfs4_acls = lists.values().all(|list| list.keeps_nfs4_acls);
    Some(List { keeps_nfs4_acls, ..builder.finish(lists[&latest].mode, |id| names.get(&id).cloned()) })
}

/// Returns the numbers of events at which the log has had each version.
fn spans(history: &History, versions: &BTreeMap<&RelPath, &Entry>) -> BTreeMap<RelPath, Vec<Range<usize>>> {
    let mut all = BTreeMap::<_, Vec<Range<usize>>>::new();
    for (event, count) in history.events().zip(1..) {
        let Some(entry) = versions.get(&event.change.path) else { continue };
        let is_version = event.change.entry.as_ref() == Some(entry);
        let spans = all.entry(event.change.path).or_default();
        if let Some(last) = spans.last_mut() {
            last.end = last.end.min(count);
        }
        spans.extend(is_version.then_some(count..usize::MAX));
    }
    all
}
