//! The states that a backup of trees has had, and the one that a time or an id names.

use super::runs::{self, State};
use crate::backup::catalog::{Ending, Record, Report, Root};
use crate::backup::reader::Reader;
use crate::folder::Disk;
use crate::merge::{EventId, History, Moment, WallTime};
use crate::peer::device_names::format_time;
use crate::peer::error::Error;
use crate::peer::home::Home;
use crate::peer::request::parse_moment;

/// A shorter prefix is refused.
const MIN_DIGITS: usize = 4;
/// From this length, a text such as `1234567d` is an id rather than an age.
const PREFERRED_DIGITS: usize = 8;

/// A record, or the head of a run that has none yet.
#[derive(Clone)]
pub(in crate::peer) struct TreeRun {
    pub(in crate::peer) number: u64,
    pub(in crate::peer) root: Root,
    pub(in crate::peer) report: Report,
    /// A run that is under way counts as interrupted.
    pub(in crate::peer) ending: Ending,
    pub(in crate::peer) is_kept: bool,
}

impl TreeRun {
    /// The root is left out, so that a run keeps its id while it is under way.
    pub(in crate::peer) fn id(&self) -> EventId {
        EventId(blake3::hash([self.number.to_le_bytes(), self.report.time.0.to_le_bytes()].as_flattened()).into())
    }

    /// Returns false also for a record that `sync-peer run` has made in the middle of a transfer.
    pub(super) fn has_ended(&self) -> bool {
        let Report { is_complete, is_continuous, skipped, .. } = &self.report;
        self.ending == Ending::Ended && (*is_complete || !is_continuous || !skipped.is_empty())
    }

    pub(super) fn start(&self) -> String {
        format_time(self.report.time)
    }
}

pub(in crate::peer) struct Timeline {
    /// In the order of their recording.
    pub(in crate::peer) states: Vec<TreeRun>,
    /// The starts of the runs of format 1.
    pub(super) old_runs: Vec<WallTime>,
    pub(super) has_old_log: bool,
}

impl Timeline {
    pub(in crate::peer) fn read(home: &Home, reader: &Reader<Disk>) -> Result<Self, Error> {
        let mut states = Vec::new();
        for (number, Record { report, root, ending, .. }) in reader.records.runs() {
            let is_kept = reader.records.is_kept(number) || *root == reader.newest_root();
            states.push(TreeRun { number, root: *root, report: report.clone(), ending: *ending, is_kept });
        }
        // If both copies of the records are lost, the head still describes the plain copy.
        let is_unrecorded = states.last().map_or_else(Root::empty, |last| last.root) != reader.newest_root();
        let nameless = || Report::begun(reader.head.checked, String::new(), false);
        if let Some(mut report) = reader.unrecorded_run().cloned().or_else(|| is_unrecorded.then(nameless)) {
            // Only the end of a run brings the names of the owners.
            report.names = states.last().map_or_default(|last| last.report.names.clone());
            let number = reader.records.lines().next_back().map_or(1, |(last, _)| last + 1);
            let root = reader.newest_root();
            states.push(TreeRun { number, root, report, ending: Ending::Interrupted, is_kept: true });
        }
        let has_old_log = runs::has_old_log(home);
        // The runs in the catalog do not depend on that file.
        let old = runs::old(home).or_else(|error| if states.is_empty() { Err(error) } else { Ok(Vec::new()) })?;
        let old_runs = old.iter().filter(|run| matches!(run.state, State::Stored { .. })).map(|run| run.time).collect();
        Ok(Self { states, old_runs, has_old_log })
    }

    /// Returns the kept state that the text of `--at` names, or `None` if the old log must answer.
    pub(in crate::peer) fn at(&self, text: &str) -> Result<Option<&TreeRun>, Error> {
        let named = self.named_by(text)?;
        match named {
            Some(run) if !run.is_kept => Err(expired(run.report.time)),
            Some(_) | None => Ok(named),
        }
    }

    fn named_by(&self, text: &str) -> Result<Option<&TreeRun>, Error> {
        let with_id: Vec<_> = self.states.iter().filter(|run| run.id().to_string().starts_with(text)).collect();
        let moment = parse_moment(&History::default(), text);
        match (&with_id[..], moment) {
            (&[run], _) if text.len() >= PREFERRED_DIGITS => Ok(Some(run)),
            (_, Ok(Moment::At(time))) => self.begun_by(time),
            (&[run], _) if text.len() >= MIN_DIGITS => Ok(Some(run)),
            ([_, ..], _) => {
                Err(Error::Rejected(format!("'{text}' is too short to identify a run: pass more digits of its id")))
            }
            ([], Err(why)) if !self.has_old_log => Err(Error::Rejected(why)),
            ([], _) => Ok(None),
        }
    }

    fn begun_by(&self, time: WallTime) -> Result<Option<&TreeRun>, Error> {
        // The clock of a source can go back, so the order of the records does not decide.
        let begun = || self.states.iter().filter(|run| run.report.time <= time);
        let ended = begun().filter(|run| run.ending == Ending::Ended).max_by_key(|run| run.report.time);
        let old = self.old_runs.iter().copied().filter(|start| *start <= time).max();
        if ended.is_some_and(|run| Some(run.report.time) >= old) {
            return Ok(ended);
        }
        if let Some(old) = old {
            return if self.has_old_log { Ok(None) } else { Err(expired(old)) };
        }
        match begun().max_by_key(|run| run.report.time) {
            Some(run) if run.ending == Ending::Interrupted || !self.has_old_log => Ok(Some(run)),
            _ if self.has_old_log => Ok(None),
            _ => Err(self.too_early()),
        }
    }

    fn too_early(&self) -> Error {
        let starts = self.states.iter().map(|run| run.report.time).chain(self.old_runs.iter().copied());
        Error::Rejected(match starts.min() {
            Some(first) => format!("no run had begun at this time: the log begins only at {}", format_time(first)),
            None => "the backup has no run yet".to_owned(),
        })
    }
}

fn expired(start: WallTime) -> Error {
    Error::Rejected(format!("the run of {} has expired: sync-peer runs lists the kept ones", format_time(start)))
}
