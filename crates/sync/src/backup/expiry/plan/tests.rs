use std::time::Duration;

use proptest::prelude::*;

use super::*;
use crate::backup::catalog::{Ending, Line, Record, Report, make_directories};
use crate::backup::expiry::Periods;
use crate::engine::Keep;
use crate::folder::FileSystem;
use crate::merge::{ListingId, RelPath};
use crate::sim::disk::{Quirks, SimDisk};

const HOUR: i64 = DAY / 24;
/// 1 January 2024, a Monday.
const FIRST_DAY: i64 = 19_723;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    Complete,
    Incomplete,
    Continuous,
    Interrupted,
    Found,
}

/// The records of a backup. Runs are named by their positions, from 0.
struct Backup {
    disk: SimDisk,
    records: Records,
    reverted: BTreeMap<ContentId, WallTime>,
    retention: Retention,
    now: WallTime,
}

const fn day(number: i64) -> WallTime {
    WallTime((FIRST_DAY + number) * DAY + 3 * HOUR)
}

impl Backup {
    fn keeping(days: u64) -> Self {
        let disk = SimDisk::new(Quirks::default());
        let _ = disk.make_directory(&RelPath::private("tmp").parent().unwrap(), 0o700);
        make_directories(&disk).unwrap();
        let keep = Keep { age: Duration::from_hours(24 * days), bytes: u64::MAX };
        let retention = Retention { keep, periods: Periods::default() };
        Self { disk, records: Records::default(), reverted: BTreeMap::new(), retention, now: day(0) }
    }

    const fn with_periods(mut self, weeks: u32, months: u32, years: u32) -> Self {
        self.retention.periods = Periods { weeks, months, years };
        self
    }

    fn plan(&self, occasion: Occasion) -> Plan {
        let head = self.records.runs().next_back().unwrap().1.root;
        let situation = Situation {
            records: &self.records,
            head,
            reverted: &self.reverted,
            old_period: None,
            occasion,
            now: self.now,
        };
        Plan::new(&situation, self.retention)
    }

    fn expire(&mut self, claims: &[Claim]) {
        let mut runs = Vec::new();
        for claim in claims {
            match claim {
                Claim::Run(number) => runs.push(*number),
                Claim::Reverted(content) => drop(self.reverted.remove(content)),
                Claim::Old(_) => unreachable!(),
            }
        }
        if !runs.is_empty() {
            self.records.append(&self.disk, Line::Expired(runs)).unwrap();
        }
    }

    fn record(&mut self, time: WallTime, kind: Kind) {
        self.now = time;
        let is_complete = matches!(kind, Kind::Complete | Kind::Continuous);
        let report = Report { is_complete, ..Report::begun(time, String::new(), kind == Kind::Continuous) };
        let ending = match kind {
            Kind::Interrupted => Ending::Interrupted,
            Kind::Found => Ending::Found,
            Kind::Complete | Kind::Incomplete | Kind::Continuous => Ending::Ended,
        };
        let record = Record { report, root: Root(ListingId([1; 32])), files: 0, ending, recorded: time };
        self.records.append(&self.disk, Line::Run(record)).unwrap();
        if ending == Ending::Ended {
            self.expire(&self.plan(Occasion::AfterRun).expired);
        }
    }

    fn run_on(&mut self, days: impl IntoIterator<Item = i64>) -> Vec<i64> {
        for number in days {
            self.record(day(number), Kind::Complete);
        }
        self.kept_days()
    }

    fn kept_days(&self) -> Vec<i64> {
        self.records.kept().map(|(_, run)| run.recorded.0 / DAY - FIRST_DAY).collect()
    }

    fn positions(&self, claims: &[Claim]) -> Vec<usize> {
        let position = |claim: &Claim| self.records.runs().position(|(number, _)| Claim::Run(number) == *claim);
        claims.iter().filter_map(position).collect()
    }
}

#[test]
fn run_expires_after_its_successor_measured_at_the_previous_run() {
    let mut backup = Backup::keeping(30);
    assert_eq!(backup.run_on([0, 100, 129, 130]), [0, 100, 129, 130]);
    assert_eq!(backup.run_on([131]), [100, 129, 130, 131]);
}

#[test]
fn age_begins_with_the_successor_but_a_source_adds_at_most_a_minute() {
    for (seconds, expired) in [(60, &[0][..]), (61, &[])] {
        let mut backup = Backup::keeping(30);
        backup.run_on([0]);
        let mut late = backup.records.runs().next().unwrap().1.clone();
        late.recorded = day(9);
        backup.records.append(&backup.disk, Line::Run(late)).unwrap();
        backup.run_on([10]);
        backup.retention.keep.age = Duration::from_secs(seconds);
        assert_eq!(backup.positions(&backup.plan(Occasion::AfterRun).expired), expired);
    }
}

#[test]
fn gc_measures_ages_up_to_now() {
    let mut backup = Backup::keeping(30);
    backup.run_on([0, 1, 2]);
    backup.now = day(31);
    assert_eq!(backup.positions(&backup.plan(Occasion::Gc).expired), [0]);
}

#[test]
fn clock_ahead_removes_nothing_and_its_run_expires_in_time() {
    let mut backup = Backup::keeping(10);
    assert_eq!(backup.run_on([0, 1, 900, 3, 4]), [0, 1, 900, 3, 4]);
    assert_eq!(backup.run_on([13, 14]), [3, 4, 13, 14]);
}

#[test]
fn interrupted_run_does_not_confirm_a_clock() {
    let mut backup = Backup::keeping(10);
    backup.run_on([0, 1]);
    backup.record(day(900), Kind::Interrupted);
    assert_eq!(backup.run_on([900]), [0, 1, 900, 900]);
}

#[test]
fn clock_behind_shortens_no_age() {
    let mut backup = Backup::keeping(10);
    backup.run_on([100, 101, 5]);
    backup.reverted.insert(ContentId([1; 32]), day(5));
    assert_eq!(backup.run_on([6, 7, 105, 106, 110, 111]), [100, 101, 5, 6, 7, 105, 106, 110, 111]);
    assert_eq!(backup.reverted.len(), 1);
    assert_eq!(backup.run_on([115, 116]), [105, 106, 110, 111, 115, 116]);
    assert_eq!(backup.reverted.len(), 0);
}

#[test]
fn only_an_age_of_zero_removes_the_last_success() {
    for success in [Kind::Complete, Kind::Found] {
        let mut backup = Backup::keeping(1);
        backup.record(day(0), success);
        for number in [10, 20, 30, 40] {
            backup.record(day(number), Kind::Incomplete);
        }
        assert_eq!(backup.kept_days(), [0, 20, 30, 40]);
        backup.retention.keep.age = Duration::ZERO;
        backup.record(day(41), Kind::Incomplete);
        assert_eq!(backup.kept_days(), [41]);
    }
}

#[test]
fn limits_spare_the_previous_run_and_the_last_success() {
    let mut backup = Backup::keeping(30);
    let kinds = [Kind::Complete, Kind::Complete, Kind::Incomplete, Kind::Incomplete, Kind::Interrupted, Kind::Complete];
    for (number, kind) in (0..).zip(kinds) {
        backup.record(day(number), kind);
    }
    let plan = backup.plan(Occasion::AfterRun);
    assert_eq!(backup.positions(&plan.spared), [1, 3, 5]);
    assert_eq!(backup.positions(&plan.removable), [0, 2, 4]);
    assert_eq!(backup.positions(&backup.plan(Occasion::DuringRun { is_continuous: false }).spared), [5]);
    backup.retention.keep.bytes = 0;
    assert_eq!(backup.positions(&backup.plan(Occasion::AfterRun).spared), [5]);
}

#[test]
fn continuous_runs_under_pressure_keep_a_state_of_a_day_ago() {
    let mut backup = Backup::keeping(30);
    for hour in 0..100 {
        backup.record(WallTime(day(0).0 + hour * HOUR), Kind::Continuous);
        backup.expire(&backup.plan(Occasion::AfterRun).removable);
        let oldest = backup.records.kept().next().unwrap().1.recorded;
        let hours = (backup.now.0 - oldest.0) / HOUR;
        assert!((hour.min(24)..=48).contains(&hours) && backup.records.kept().count() <= 4, "{hours} after {hour}");
    }
}

#[test]
fn continuous_runs_expire_once_a_day_and_survive_hours_of_a_clock_ahead() {
    let mut backup = Backup::keeping(1);
    for hour in 0..120 {
        backup.record(WallTime(day(0).0 + hour * HOUR), Kind::Continuous);
    }
    assert_eq!(backup.records.lines().filter(|(_, line)| matches!(line, Line::Expired(_))).count(), 3);
    for hour in 0..24 {
        backup.record(WallTime(day(900).0 + hour * HOUR), Kind::Continuous);
    }
    assert!(backup.kept_days().contains(&4));
}

#[test]
fn periods_keep_their_last_complete_runs() {
    // Days 6 and 13 are Sundays, 30 and 59 end January and February, and 365 ends 2024.
    assert_eq!(Backup::keeping(0).with_periods(3, 0, 0).run_on(0..17), [6, 13, 16]);
    assert_eq!(Backup::keeping(0).with_periods(0, 3, 0).run_on(0..95), [59, 90, 94]);
    assert_eq!(Backup::keeping(0).with_periods(0, 0, 3).run_on([1, 365, 366, 800, 801]), [365, 366, 801]);

    let mut backup = Backup::keeping(0).with_periods(0, 2, 0);
    backup.run_on([28]);
    backup.record(day(30), Kind::Incomplete);
    assert_eq!(backup.run_on([200, 201]), [28, 201], "months without a run do not count");
}

#[test]
fn misdated_run_displaces_no_month() {
    let mut backup = Backup::keeping(1).with_periods(0, 3, 0);
    backup.run_on([82, 152, 119]);
    backup.record(day(200), Kind::Incomplete);
    assert!(backup.run_on([213, 214]).contains(&82));
}

#[test]
fn limits_remove_the_longest_periods_last() {
    let mut backup = Backup::keeping(1000).with_periods(3, 3, 2);
    backup.run_on([365, 390, 396, 410, 426, 427, 433, 434, 435]);
    assert_eq!(backup.positions(&backup.plan(Occasion::AfterRun).removable), [1, 5, 4, 6, 2, 3, 0]);
}

#[test]
fn reverted_version_is_spared_for_a_day_and_then_goes_in_its_turn() {
    let mut backup = Backup::keeping(30);
    backup.run_on([0, 1, 3, 4, 5]);
    let [old, new] = [1, 2].map(|byte| ContentId([byte; 32]));
    backup.reverted.extend([(old, day(2)), (new, day(5))]);
    let plan = backup.plan(Occasion::AfterRun);
    assert_eq!(plan.removable, [Claim::Run(1), Claim::Reverted(old), Claim::Run(2), Claim::Run(3)]);
    assert_eq!(plan.uncounted, [new]);
}

fn kind() -> impl Strategy<Value = Kind> {
    prop_oneof![4 => Just(Kind::Complete), 1 => Just(Kind::Incomplete), 1 => Just(Kind::Interrupted)]
}

fn periods() -> impl Strategy<Value = Periods> {
    (0..4u32, 0..4u32, 0..3u32).prop_map(|(weeks, months, years)| Periods { weeks, months, years })
}

fn kept_positions(backup: &Backup) -> Vec<usize> {
    backup.positions(&Vec::from_iter(backup.records.kept().map(|(number, _)| Claim::Run(number))))
}

proptest! {
    /// A clock that is behind shows only if it is before the previous run. A first run has none.
    #[test]
    fn one_wrong_clock_removes_no_run_that_gc_with_a_right_clock_keeps(
        nights in prop::collection::vec((1..40i64, kind()), 3..24),
        wrong in 1..24usize,
        error in prop_oneof![-2000..-40i64, 2000..3000i64],
        days in 1..60u64,
        periods in periods(),
    ) {
        let [mut right, mut misled] = [(); 2].map(|()| Backup::keeping(days));
        right.retention.periods = periods;
        misled.retention.periods = periods;
        let mut today = 0;
        for (position, (pause, kind)) in nights.into_iter().enumerate() {
            today += pause;
            right.record(day(today), kind);
            right.expire(&right.plan(Occasion::Gc).expired);
            misled.record(day(if position == wrong { today + error } else { today }), kind);
            let kept = kept_positions(&misled);
            // The misdated run itself counts for a later period.
            let lost = kept_positions(&right).into_iter().find(|run| *run != wrong && !kept.contains(run));
            prop_assert_eq!(lost, None, "after run {}", position);
        }
    }

    #[test]
    fn periods_never_remove_a_run(
        nights in prop::collection::vec((1..40i64, kind()), 1..24), days in 0..60u64, periods in periods(),
    ) {
        let [mut without, mut with] = [(); 2].map(|()| Backup::keeping(days));
        with.retention.periods = periods;
        let mut today = 0;
        for (pause, kind) in nights {
            today += pause;
            without.record(day(today), kind);
            with.record(day(today), kind);
            prop_assert!(kept_positions(&without).iter().all(|run| kept_positions(&with).contains(run)));
        }
    }

    #[test]
    fn shrinking_removes_the_first_claims_that_free_enough(sizes in prop::collection::vec(0..4u64, 0..12), limit in 0..20u64) {
        let size_of = |claims: &[Claim]| -> u64 {
            claims.iter().map(|claim| if let Claim::Run(number) = claim { sizes[*number as usize] } else { 0 }).sum()
        };
        let mut plan = Plan { removable: (0..sizes.len() as u64).map(Claim::Run).collect(), ..Plan::default() };
        plan.shrink(limit, |claims| Ok(size_of(claims))).unwrap();
        prop_assert!(size_of(&plan.removable) <= limit);
        prop_assert!(plan.expired.iter().all(|claim| size_of(&[*claim]) > 0));
        if let Some(last) = plan.expired.last() {
            prop_assert!(size_of(&plan.removable) + size_of(&[*last]) > limit);
            prop_assert!(plan.removable.iter().all(|claim| claim > last || size_of(&[*claim]) == 0));
        }
    }
}
