//! Finds the versions that `restore --with` asks for in a log. A backup of format 1 restores a run, and any other directory the head of
//! its log.

use std::cell::LazyCell;
use std::collections::BTreeMap;

use super::restore::Selection;
use crate::engine::{Present, RunFiles, RunState, reverted_versions};
use crate::folder::FileSystem;
use crate::merge::{Entry, History, Moment, RelPath, WallTime};
use crate::peer::backup::kept;
use crate::peer::backup::retrieval::BEFORE_LAST_CHANGE;
use crate::peer::backup::runs::{self, Ledger, Run};
use crate::peer::device_names::format_time;
use crate::peer::error::Error;
use crate::peer::home::Home;
use crate::peer::request::{parse_moment, past_versions};

#[derive(Default)]
pub(super) struct Selected {
    /// Each directory comes before its entries.
    pub(super) versions: Vec<(RelPath, Entry)>,
    /// Those of `versions` that replace a newer one which has never arrived.
    pub(super) outdated: Vec<RelPath>,
    /// The start of the run that has the versions.
    pub(super) run: Option<WallTime>,
    /// That run, if it has them under these names.
    pub(super) whole_run: Option<Run>,
    /// True if the versions are those of the latest event. The files of the directory may then be behind.
    pub(super) is_head: bool,
    /// True if ignored versions may never have arrived.
    pub(super) may_lack_ignored: bool,
    moment: Option<Moment>,
}

impl Selected {
    fn of_log(versions: Vec<(RelPath, Entry)>) -> Self {
        Self { versions, may_lack_ignored: true, ..Self::default() }
    }

    fn of_run(run: &Run, moment: Option<Moment>, versions: Vec<(RelPath, Entry)>) -> Self {
        Self {
            versions,
            run: Some(run.time),
            whole_run: Some(run.clone()),
            may_lack_ignored: run.lacks_ignored,
            moment,
            ..Self::default()
        }
    }

    pub(super) fn add_parents(&mut self, history: &History, path: &RelPath) {
        let past = LazyCell::new(|| self.moment.and_then(|moment| history.past(moment)));
        let mut parents: Vec<_> = path.ancestors().filter(|at| !at.is_root()).collect();
        parents.reverse();
        let with_entry = |parent: RelPath| {
            let then = past.as_ref().and_then(|past| past.at(&parent)).map(|node| node.entry.clone());
            let entries = history.events_of(&parent).filter_map(|event| event.change.entry).chain(then);
            let entry = entries.filter(Entry::is_directory).last()?;
            Some((parent, entry))
        };
        let parents: Vec<_> = parents.into_iter().filter_map(with_entry).collect();
        self.versions.splice(..0, parents);
    }
}

pub(super) fn select(
    home: &Home,
    history: &History,
    present: &Present,
    Selection { path, at, reverted }: &Selection,
) -> Result<Selected, Error> {
    match at.as_deref() {
        at if *reverted => reverted_files(home, history, path, at).map(Selected::of_log),
        Some(BEFORE_LAST_CHANGE) => past_versions(history, path, None).map(Selected::of_log).map_err(Error::Rejected),
        Some(at) => at_moment(home, history, path, parse_moment(history, at).map_err(Error::Rejected)?),
        None => last_run(home, history, present, path).map_or_else(|| head(history, path), Ok),
    }
}

/// A deleted path gets its last version.
fn head(history: &History, path: &RelPath) -> Result<Selected, Error> {
    let mut versions = RunState { events: history.count(), ..RunState::default() }.files(history, path).stored;
    if versions.is_empty() {
        versions = past_versions(history, path, None).map_err(Error::Rejected)?;
    }
    Ok(Selected { is_head: true, ..Selected::of_log(versions) })
}

/// Returns `None` if the last recorded run lacks `path` or has expired, or if newer data came without a record.
fn last_run(home: &Home, history: &History, present: &Present, path: &RelPath) -> Option<Selected> {
    // A restore must not depend on the record.
    let Ledger { last, last_ended, .. } = Ledger::read_old(home).ok()?;
    let is_continuous = last?.is_continuous;
    let run = last_ended?;
    let state = run.stored()?;
    let disk = home.disk().ok()?;
    let contents = LazyCell::new(|| present.contents(&disk, &present.unindexed(&disk, history)));
    let lacks_any = |versions: &[(RelPath, Entry)]| {
        versions.iter().any(|(_, entry)| {
            matches!(*entry, Entry::File { content, size, .. }
                if contents.as_ref().is_ok_and(|all| !all.has(content, size).unwrap_or(false)))
        })
    };
    let end = state.end(history);
    // `sync-peer run` records a run only a moment after each change, and rarely while files keep changing.
    let is_cut = runs::is_cut(home)
        || (is_continuous && end.is_some() && head(history, path).is_ok_and(|head| lacks_any(&head.versions)));
    if !state.is_latest(history, is_cut) {
        return None;
    }
    let RunFiles { stored, unreceived } = state.files(history, path);
    if stored.is_empty() {
        return None;
    }
    if end.is_some() && kept::may_have_expired(&disk, &run) && lacks_any(&stored) {
        tracing::warn!(
            "the run of {} has expired, so these are the files of a run that has not ended",
            format_time(run.time)
        );
        return None;
    }
    run.warn_if_skipped();
    if is_cut {
        let last = if end.is_some() { history.events_from(history.count().saturating_sub(1)).next() } else { None };
        let advice =
            last.map(|event| format!(". For the files of the later run, add --at {:.8}", event.id.to_string()));
        let time = format_time(run.time);
        let advice = advice.unwrap_or_default();
        tracing::warn!("using the run of {time}, because a later one was cut or is still running{advice}");
    }
    let mut selected = Selected::of_run(&run, end, stored);
    // In a complete run, these files were written after its start.
    if !run.is_complete {
        for (path, entry) in unreceived {
            match selected.versions.binary_search_by(|(at, _)| at.cmp(&path)) {
                Ok(_) => selected.outdated.push(path),
                Err(at) => selected.versions.insert(at, (path, entry)),
            }
        }
    }
    Some(selected)
}

fn at_moment(home: &Home, history: &History, path: &RelPath, moment: Moment) -> Result<Selected, Error> {
    let (end, run) = runs::select(home, history, moment)?;
    let logged = || past_versions(history, path, Some(end)).map_err(Error::Rejected);
    let Some((state, run)) = run.and_then(|run| Some((run.stored()?, run))) else {
        let is_head = history.events_from(history.count().saturating_sub(1)).any(|last| end == Moment::After(last.id));
        return Ok(Selected { moment: Some(end), is_head, ..Selected::of_log(logged()?) });
    };
    match state.files(history, path) {
        RunFiles { stored, .. } if !stored.is_empty() => Ok(Selected::of_run(&run, Some(end), stored)),
        // The path may have had another name.
        RunFiles { unreceived, .. } if unreceived.is_empty() => {
            Ok(Selected { whole_run: None, ..Selected::of_run(&run, Some(end), logged()?) })
        }
        RunFiles { .. } => {
            Err(Error::Rejected(format!("the backup had not received '{path}' at this time: try another --at")))
        }
    }
}

/// Returns the last version that a mirror has reverted at each path in `top`.
pub(super) fn reverted_files(
    home: &Home,
    history: &History,
    top: &RelPath,
    at: Option<&str>,
) -> Result<Vec<(RelPath, Entry)>, Error> {
    let until = match at.map(|at| parse_moment(history, at)).transpose().map_err(Error::Rejected)? {
        None => WallTime(i64::MAX),
        Some(Moment::At(time)) => time,
        Some(_) => return Err(Error::Rejected("reverted files have no events: pass a time to --at".to_owned())),
    };
    let disk = home.disk()?;
    let mut files = BTreeMap::new();
    for line in reverted_versions(&disk).map_err(home.read_error())? {
        if let Ok(path) = RelPath::new(line.path)
            && line.time <= until
            && (path == *top || path.is_below(top))
            && let Some(Ok(stat)) = line.kept.strip_prefix(".sync/").map(|kept| disk.stat(&RelPath::private(kept)))
        {
            files.insert(
                path,
                Entry::File { content: line.content, size: stat.size, mode: stat.mode, mtime: stat.mtime },
            );
        }
    }
    if files.is_empty() {
        return Err(Error::Rejected(format!("no reverted version of '{top}' is kept")));
    }
    Ok(files.into_iter().collect())
}
