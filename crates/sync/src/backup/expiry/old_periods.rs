//! Applies `--keep-weekly`, `--keep-monthly` and `--keep-yearly` to the runs from before a conversion.
//!
//! These runs have no trees that would show what they need. So a selected one keeps each item that has become old since, and the tree of
//! the conversion.

use std::io;

use serde::Deserialize;

use super::retention::Periods;
use super::timeline::{Occasion, OldRun, Period, Timeline};
use crate::backup::catalog::{Records, read_whole};
use crate::engine::ROUNDING;
use crate::folder::{FileSystem, is_absent};
use crate::merge::{RelPath, WallTime};

/// A converted backup has this file for as long as it has old runs.
pub(super) const OLD_LOG: &str = "events.jsonl";
const OLD_RUNS: &str = "runs.jsonl";

/// What the selected old runs need.
#[derive(Clone, Copy)]
pub(crate) struct Hold {
    /// They may need each item from this time on.
    pub(crate) since: WallTime,
    /// The longest period that selects one.
    pub(super) period: Period,
}

/// The part of a line of [`OLD_RUNS`] that matters here. A run in any other state cannot be restored.
#[derive(Deserialize)]
struct Line {
    time: WallTime,
    is_complete: bool,
    state: State,
}

#[derive(Deserialize)]
#[serde(rename_all = "snake_case")]
enum State {
    Stored { current_at: WallTime },
}

impl Hold {
    /// Returns `None` if no period selects an old run.
    pub(crate) fn read(
        disk: &impl FileSystem,
        records: &Records,
        periods: Periods,
        occasion: Occasion,
        now: WallTime,
    ) -> io::Result<Option<Self>> {
        if periods == Periods::default() || disk.find(&RelPath::private(OLD_LOG))?.is_none() {
            return Ok(None);
        }
        let old = complete_runs(disk)?;
        let timeline = Timeline::new(records, occasion, now);
        let mut hold: Option<Self> = None;
        for (period, count) in Period::with_counts(periods) {
            for run in timeline.last_old_of_periods(&old, period, count) {
                let since = WallTime(run.current_at.0.saturating_sub(ROUNDING));
                hold = Some(Self { since: hold.map_or(since, |hold| hold.since.min(since)), period });
            }
        }
        Ok(hold)
    }
}

fn complete_runs(disk: &impl FileSystem) -> io::Result<Vec<OldRun>> {
    let text = match read_whole(disk, &RelPath::private(OLD_RUNS)) {
        Err(error) if is_absent(&error) => Vec::new(),
        text => text?,
    };
    let mut runs = Vec::new();
    for line in text.split(|byte| *byte == b'\n') {
        if let Ok(Line { time, is_complete: true, state: State::Stored { current_at } }) = serde_json::from_slice(line)
        {
            runs.push(OldRun { time, current_at });
        }
    }
    Ok(runs)
}
