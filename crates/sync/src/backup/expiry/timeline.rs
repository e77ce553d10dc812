//! The times of a backup's runs, of which one may come from a wrong clock. A day of `sync-peer run` counts as one run.
//!
//! - A clock that is ahead makes all runs look old, so ages count only up to the previous run.
//! - The records are in their true order. So a record whose time contradicts that order gets the next plausible time.

use std::collections::{BTreeMap, BTreeSet};

use super::retention::Periods;
use crate::backup::catalog::{Ending, Record, Records};
use crate::merge::WallTime;
use crate::merge::time::date_from_days;

pub(super) const DAY: i64 = 24 * 3600 * 1_000_000_000;
/// A smaller difference is no step of the clock.
const TOLERANCE: i64 = 60 * 1_000_000_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Occasion {
    /// The last record is that of the run that is ending.
    AfterRun,
    /// The current run has no record yet.
    DuringRun { is_continuous: bool },
    /// The user has asked for the clean-up, so the clock is trusted.
    Gc,
}

/// The longer ones come later.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Period {
    Week,
    Month,
    Year,
}

impl Period {
    /// The longer ones come later.
    pub(super) const fn with_counts(periods: Periods) -> [(Self, u32); 3] {
        [(Self::Week, periods.weeks), (Self::Month, periods.months), (Self::Year, periods.years)]
    }

    /// Numbers the periods in UTC. A week begins on Monday.
    fn of(self, time: WallTime) -> i64 {
        let day = time.0.div_euclid(DAY);
        let (year, month, _) = date_from_days(day);
        match self {
            Self::Week => (day + 3).div_euclid(7), // day 0 was a Thursday
            Self::Month => 12 * year + month,
            Self::Year => year,
        }
    }
}

/// A complete run from before the conversion.
#[derive(Clone, Copy)]
pub(super) struct OldRun {
    pub(super) time: WallTime,
    /// By the clock of the disk, its files have become old versions only after this time.
    pub(super) current_at: WallTime,
}

pub(super) struct Dated<'a> {
    pub(super) number: u64,
    pub(super) record: &'a Record,
    pub(super) is_kept: bool,
    /// The corrected time of the record.
    pub(super) time: WallTime,
}

impl Dated<'_> {
    /// Returns the time at which the run began to replace versions. The start comes from the source's clock, so its effect is limited.
    pub(super) fn began(&self) -> WallTime {
        let duration = self.record.recorded.0.saturating_sub(self.record.report.time.0).clamp(0, TOLERANCE);
        WallTime(self.time.0.saturating_sub(duration))
    }

    /// The files of an adopted or converted directory stand for the runs before the first record.
    fn has_ended(&self) -> bool {
        self.record.ending != Ending::Interrupted
    }

    fn is_complete(&self) -> bool {
        self.record.ending == Ending::Ended && self.record.report.is_complete
    }

    fn is_success(&self) -> bool {
        self.is_complete() || self.record.ending == Ending::Found
    }
}

pub(super) struct Timeline<'a> {
    /// In the order of their recording.
    pub(super) runs: Vec<Dated<'a>>,
    /// The number of records before that of the current run. For `gc`, the last run counts as the current one.
    earlier: usize,
    is_continuous: bool,
    /// The time up to which ages count. Without a previous run, nothing has an age.
    horizon: Option<WallTime>,
    /// The position of the run that has set the horizon.
    witness: Option<usize>,
    now: WallTime,
}

impl<'a> Timeline<'a> {
    pub(super) fn new(records: &'a Records, occasion: Occasion, now: WallTime) -> Self {
        let runs = date(records, now);
        let (earlier, is_continuous) = match occasion {
            Occasion::DuringRun { is_continuous } => (runs.len(), is_continuous),
            Occasion::AfterRun | Occasion::Gc => match runs.iter().rposition(Dated::has_ended) {
                Some(last) => (last, runs[last].record.report.is_continuous),
                None => (0, false),
            },
        };
        // With whole days, continuous runs expire once a day, and not after each change.
        let yesterday = start_of_day(now).saturating_sub(DAY);
        let is_other_run =
            |run: &Dated<'_>| !is_continuous || !run.record.report.is_continuous || run.time.0 < yesterday;
        let witness = runs[..earlier].iter().rposition(|run| run.has_ended() && is_other_run(run));
        let horizon = match occasion {
            Occasion::Gc => Some(now),
            Occasion::AfterRun | Occasion::DuringRun { .. } => witness.map(|at| runs[at].record.recorded.min(now)),
        };
        Self { runs, earlier, is_continuous, horizon, witness, now }
    }

    /// Returns true if at least `nanos` have certainly passed since the corrected `time`.
    pub(super) fn has_passed(&self, time: WallTime, nanos: i64) -> bool {
        self.horizon.is_some_and(|horizon| time.0.checked_add(nanos).is_some_and(|end| end <= horizon.0))
    }

    /// Corrects the time of something that has happened during a run, if the clock of that run was behind.
    pub(super) fn corrected(&self, time: WallTime) -> WallTime {
        let mut corrected = time;
        for run in self.runs.iter().filter(|run| run.time > run.record.recorded) {
            let end = run.record.recorded.0;
            if (end.saturating_sub(DAY)..=end.saturating_add(TOLERANCE)).contains(&time.0) {
                corrected = corrected.max(run.time);
            }
        }
        corrected
    }

    pub(super) fn last_success(&self) -> Option<u64> {
        self.runs.iter().rfind(|run| run.is_success()).map(|run| run.number)
    }

    /// Returns the runs that neither a size nor a full disk removes.
    pub(super) fn spared(&self) -> BTreeSet<u64> {
        let ended = || self.runs[..self.earlier].iter().filter(|run| run.has_ended());
        let mut spared = vec![self.runs.get(self.earlier), ended().next_back(), ended().rfind(|run| run.is_success())];
        if self.is_continuous {
            // The state of last midnight becomes that of a day ago. Any other may have been removed by the time that it is a day old.
            let today = start_of_day(self.now);
            let kept = || ended().filter(|run| run.is_kept);
            for midnight in [today, today.saturating_sub(DAY)] {
                spared.push(kept().rfind(|run| run.time.0 < midnight).or_else(|| kept().next()));
            }
        }
        spared.into_iter().flatten().map(|run| run.number).collect()
    }

    /// Returns the last complete run of each of the last `count` periods that have one.
    pub(super) fn last_of_periods(&self, period: Period, count: u32) -> BTreeSet<u64> {
        if count == 0 {
            return BTreeSet::new();
        }
        // A correction can move a run into a period that has no other, which must not displace the oldest one.
        let is_misdated = |run: &Dated<'_>| period.of(run.time) != period.of(run.record.recorded);
        let has_misdated = self.runs.iter().any(|run| run.is_kept && run.is_complete() && is_misdated(run));
        // A recorded time that was ahead takes the place of a period, and while the clock is behind, the corrected times are wrong. So a
        // run stays if either kind of time selects it.
        let mut selected = self.select(period, count.saturating_add(has_misdated.into()), |run| run.time);
        selected.extend(self.select(period, count, |run| run.record.recorded));
        selected
    }

    /// Like [`Self::last_of_periods`], but returns those of the `old` runs that no run with a tree has displaced.
    pub(super) fn last_old_of_periods(&self, old: &[OldRun], period: Period, count: u32) -> Vec<OldRun> {
        if count == 0 {
            return Vec::new();
        }
        // `None` stands for a run with a tree.
        let mut last_runs: BTreeMap<i64, Option<OldRun>> = BTreeMap::new();
        for run in old {
            let last = last_runs.entry(period.of(run.time)).or_default();
            if last.is_none_or(|last| last.time <= run.time) {
                *last = Some(*run);
            }
        }
        for run in self.runs.iter().filter(|run| run.is_kept && run.is_complete()) {
            // A run whose clock is in doubt displaces none.
            if self.has_passed(run.time, 0) && period.of(run.time) == period.of(run.record.recorded) {
                last_runs.entry(period.of(run.time)).or_default().take_if(|last| last.time <= run.time);
            }
        }
        let doubtful = last_runs.split_off(&self.horizon.map_or(i64::MIN, |horizon| period.of(horizon) + 1));
        last_runs.into_values().rev().take(count as usize).chain(doubtful.into_values()).flatten().collect()
    }

    fn select(&self, period: Period, count: u32, time_of: impl Fn(&Dated<'_>) -> WallTime) -> BTreeSet<u64> {
        let mut last_runs = BTreeMap::new();
        let mut latest = WallTime(i64::MIN);
        for (position, run) in self.runs.iter().enumerate() {
            // A run that is dated back must not displace the true last run of that period.
            if self.witness.is_none_or(|witness| position >= witness) {
                if time_of(run) < latest {
                    continue;
                }
                latest = time_of(run);
            }
            if run.is_kept && run.is_complete() {
                last_runs.insert(period.of(time_of(run)), run.number);
            }
        }
        // A period after the horizon may be the error of a clock, and displaces no other yet.
        let doubtful = last_runs.split_off(&self.horizon.map_or(i64::MIN, |horizon| period.of(horizon) + 1));
        last_runs.into_values().rev().take(count as usize).chain(doubtful.into_values()).collect()
    }
}

const fn start_of_day(time: WallTime) -> i64 {
    time.0.saturating_sub(time.0.rem_euclid(DAY))
}

fn date(records: &Records, now: WallTime) -> Vec<Dated<'_>> {
    let mut latest = WallTime(i64::MIN);
    let mut runs = Vec::new();
    let mut undated = 0;
    for (number, record) in records.runs() {
        runs.push(Dated { number, record, is_kept: records.is_kept(number), time: now });
        let time = record.recorded;
        if (latest.0.saturating_sub(TOLERANCE)..=now.0.saturating_add(TOLERANCE)).contains(&time.0) {
            latest = latest.max(time);
            for run in &mut runs[undated..] {
                run.time = latest;
            }
            undated = runs.len();
        }
    }
    runs
}
