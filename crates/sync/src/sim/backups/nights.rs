//! The sequence of runs and faults of one seed.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use netbelt_os::lock::Mutex;
use rand_chacha::rand_core::Rng;
use rustix::io::Errno;

use super::archive::{Archive, Expirable};
use super::dice::Dice;
use super::events::{Events, Schedule, Side, Strike};
use super::figures::Figures;
use super::promises::check_exact;
use super::snapshot::{Data, Digest, Snapshot, private_directory, private_files, user_files};
use super::user::{User, remove_all};
use crate::backup::expiry::{Periods, Retention};
use crate::backup::reader::Reader;
use crate::backup::source::{Options, Outcome, back_up};
use crate::backup::target::{FirstTree, Known, Target, Terms, recover};
use crate::engine::Keep;
use crate::folder::{BackupDisk, FileSystem};
use crate::merge::{RelPath, WallTime};
use crate::sim::disk::{Numbering, Quirks, SimDisk};

const NIGHTS: usize = 8;
/// 30 December 2026, so that one of the first runs is the last of its year.
const START: WallTime = WallTime(1_798_632_000_000_000_000);
const DAY: Duration = Duration::from_hours(24);
const UNLIMITED: Keep = Keep { age: Duration::from_hours(24 * 1000), bytes: u64::MAX };
/// The numbers of changes during a run.
const ACTIONS: [usize; 8] = [0, 0, 0, 1, 2, 4, 7, 20];
/// With the longest, batches end by time.
const CALL_TIMES: [Duration; 4] =
    [Duration::from_micros(10), Duration::from_millis(1), Duration::from_millis(20), Duration::from_secs(1)];
/// The directories in `.sync` that have the data of files.
const STORE: [&str; 4] = ["chunks", "files", "new", "partial"];
const NO_FAULT: &str = "a user's handle has no faults";

pub(super) struct Nights {
    dice: Dice,
    source: SimDisk,
    target: SimDisk,
    folds_case: bool,
    user: Arc<Mutex<User>>,
    keep: Keep,
    periods: Periods,
    expirable: Expirable,
    /// True once the backup has a catalog. A real backup then has format 2.
    is_established: bool,
    /// True if a path of the source has been unreadable, even for one call. Such a directory may have been a mount point.
    had_unreadable_path: bool,
    archive: Archive,
    head: Snapshot,
    /// The files that a user has put into the plain copy since the last success.
    foreign: Vec<Digest>,
    /// The numbers of calls in the last run without a fault. They suggest the times of the next events.
    source_calls: usize,
    target_calls: usize,
    figures: Figures,
    story: Vec<String>,
}

impl Nights {
    pub(super) fn new(seed: u64) -> Self {
        let mut dice = Dice::new(seed);
        let numbering = dice.one_of([Numbering::Unique, Numbering::Reused, Numbering::ReusedWithoutBirthTimes]);
        let source = SimDisk::new(Quirks { numbering, ..Quirks::default() });
        let quirks = Quirks {
            folds_case: dice.one_in(4),
            lacks_exchange: dice.one_in(4),
            lacks_hard_links: dice.one_in(3),
            numbering: Numbering::Reused,
            ..Quirks::default()
        };
        let target = SimDisk::new(quirks);
        let lacks_syncfs = dice.one_in(3);
        if lacks_syncfs {
            target.break_sync_all();
        }
        for disk in [&source, &target] {
            disk.set_now(START);
            disk.seed_task_order(dice.0.next_u64());
            disk.make_directory(&private_directory(), 0o700).expect(NO_FAULT);
            disk.settle();
        }
        let keep = dice.one_of([
            UNLIMITED,
            UNLIMITED,
            Keep { age: DAY, ..UNLIMITED },
            Keep { bytes: 1, ..UNLIMITED },
            Keep { bytes: 200_000, ..UNLIMITED },
        ]);
        Self {
            user: Arc::new(Mutex::new(User::new(source.editor(), dice.fork()))),
            periods: Periods { years: dice.one_of([0, 2]), ..Periods::default() },
            dice,
            source,
            target,
            folds_case: quirks.folds_case,
            keep,
            expirable: if keep == UNLIMITED { Expirable::None } else { Expirable::Old },
            is_established: false,
            had_unreadable_path: false,
            archive: Archive::default(),
            head: Snapshot::new(),
            foreign: Vec::new(),
            source_calls: 100,
            target_calls: 300,
            figures: Figures::default(),
            story: vec![format!("source: {numbering:?}; target: {quirks:?}, lacks_syncfs: {lacks_syncfs}; {keep:?}")],
        }
    }

    pub(super) fn into_story(mut self) -> Vec<String> {
        self.tell("the end".to_owned());
        self.story
    }

    fn tell(&mut self, event: String) {
        self.story.extend(self.user.lock().actions.drain(..).map(|action| format!("  the user {action}")));
        self.story.push(event);
    }

    pub(super) fn run_and_check(&mut self) -> Result<Figures, String> {
        for _ in 0..4 + self.dice.below(8) {
            self.user.lock().create_file();
        }
        if self.dice.one_in(4) {
            self.copy_by_hand();
        }
        for night in 1..=NIGHTS {
            self.day();
            let schedule = self.draw_schedule();
            self.night(schedule).map_err(|what| format!("{what}, in night {night}"))?;
        }
        self.user.lock().end_collisions();
        self.pass(DAY);
        self.night(Schedule::default()).map_err(|what| format!("{what}, in the quiet night"))?;
        let records = self.reader()?.records;
        self.figures.expired_runs = (records.runs().count() - records.kept().count()) as u64;
        self.empty_store().map_err(|what| format!("{what}, with --keep 0s"))?;
        Ok(self.figures)
    }

    /// Sets both clocks to the later one, and advances them.
    fn pass(&self, time: Duration) {
        let now = self.source.now().max(self.target.now());
        for disk in [&self.source, &self.target] {
            disk.pause(Duration::from_nanos(now.0.abs_diff(disk.now().0)) + time);
        }
    }

    /// Starts the backup as a partial copy, which the first run adopts.
    fn copy_by_hand(&mut self) {
        self.tell("a copy is made by hand".to_owned());
        let disk = self.target.editor();
        for (path, item) in user_files(&self.source).iter().filter(|(path, _)| !path.is_root()) {
            if item.data == Data::Directory {
                disk.make_directory(path, item.mode).expect(NO_FAULT);
            } else if !self.dice.one_in(4) {
                let file = disk.create(path).expect(NO_FAULT);
                disk.write_at(&file, &self.source.contents(path), 0).expect(NO_FAULT);
                disk.set_attributes(&file, item.mode, item.mtime).expect(NO_FAULT);
            }
        }
        disk.settle();
    }

    fn day(&mut self) {
        let time = self.dice.one_of([Duration::ZERO, Duration::from_secs(10), DAY, 2 * DAY]);
        self.pass(time);
        for _ in 0..self.dice.below(10) {
            self.user.lock().work();
        }
        self.user.lock().update_database();
        if self.dice.one_in(10) {
            self.tell("the cache is lost".to_owned());
            let disk = self.source.editor();
            for name in disk.names(&private_directory()).expect(NO_FAULT) {
                remove_all(&disk, &RelPath::private(&String::from_utf8_lossy(&name))).expect(NO_FAULT);
            }
            disk.settle();
            self.user.lock().journal.set_stored(Snapshot::new());
        }
        if self.is_established && self.dice.one_in(8) {
            self.pass(Duration::from_secs(5));
            let edit = self.edit_plain_copy().unwrap_or_else(|error| format!("fails: {error}"));
            self.target.settle();
            self.tell(format!("in the plain copy, a user {edit}"));
        }
        let time = self.dice.one_of([Duration::ZERO, Duration::from_secs(10)]);
        self.pass(time);
    }

    fn edit_plain_copy(&mut self) -> io::Result<String> {
        let disk = self.target.editor();
        let files = user_files(&disk);
        let paths = Vec::from_iter(files.keys().filter(|path| !path.is_root()).cloned());
        let path = self.dice.any(&paths).ok_or(io::ErrorKind::NotFound)?;
        let bytes = self.dice.bytes(30);
        let choice = self.dice.below(4);
        if choice == 0 {
            let new = path.with_suffix(b"-foreign");
            disk.write_at(&disk.create(&new)?, &bytes, 0)?;
            self.foreign.push(Digest::of(&bytes));
            return Ok(format!("creates {new}"));
        }
        for (_, item) in files.iter().filter(|(at, _)| **at == path || at.is_below(&path)) {
            if let Some(digest) = item.digest() {
                self.archive.allow_loss(digest);
                self.foreign.retain(|foreign| *foreign != digest);
            }
        }
        if choice == 1 && files[&path].digest().is_some() {
            disk.write_at(&disk.open(&path)?, &bytes, 0)?;
            return Ok(format!("edits {path}"));
        }
        remove_all(&disk, &path)?;
        if choice == 2 {
            disk.write_at(&disk.create(&path)?, &bytes, 0)?;
            self.foreign.push(Digest::of(&bytes));
            return Ok(format!("replaces {path}"));
        }
        Ok(format!("removes {path}"))
    }

    /// Also injects the faults that last for the whole run.
    fn draw_schedule(&mut self) -> Schedule {
        let count = self.dice.one_of(ACTIONS);
        // Most calls of a run come after its first walk, which is the time when a change is missed most easily.
        let span = if self.dice.one_in(2) { self.source_calls } else { self.source_calls / 3 + 1 };
        let actions = (0..count).map(|_| self.dice.below(span)).collect();
        let space = self.dice.one_of([0, 100, 5000, 100_000, 400_000]);
        let strike = match self.dice.below(16) {
            0..6 => Some(Strike::Kill),
            6 => Some(Strike::Stop),
            7 | 8 => Some(Strike::Error),
            9 | 10 => Some(Strike::Fill(space)),
            11 => {
                self.break_path();
                None
            }
            _ => None,
        };
        let (side, calls, waits_for_record) = match self.dice.below(5) {
            0 => (Side::Source, self.source_calls, false),
            1 => (Side::Target, 250, true),
            _ => (Side::Target, self.target_calls, false),
        };
        let strike = strike.map(|strike| (side, self.dice.below(calls), strike));
        Schedule { actions, strike, waits_for_record, call_time: self.dice.one_of(CALL_TIMES) }
    }

    fn break_path(&mut self) {
        let side = self.dice.one_of([Side::Source, Side::Target]);
        let disk = if side == Side::Source { self.source.peer() } else { self.target.peer() };
        let files = if side == Side::Target && self.dice.one_in(2) { private_files(&disk) } else { user_files(&disk) };
        let path = self.dice.any(&Vec::from_iter(files.into_keys())).unwrap_or_default();
        let error = self.dice.one_of([Errno::IO, Errno::ACCESS, Errno::NOTCONN]);
        self.tell(format!("{path} fails with {error:?} on the {side:?}"));
        disk.set_error(path, Some(error));
        self.had_unreadable_path |= side == Side::Source;
    }

    fn reader(&self) -> Result<Reader<SimDisk>, String> {
        Reader::open(self.target.editor()).map_err(|error| format!("runs: the backup cannot be opened: {error}"))
    }

    /// Does what `once --send-only` does, on the handles that have faults.
    fn back_up(source: &SimDisk, target: &SimDisk, terms: Terms, is_established: &mut bool) -> io::Result<Outcome> {
        if !*is_established {
            FirstTree::read(target, &[], &|_, _| Known::Unknown)?.establish(target)?;
            *is_established = true;
        }
        recover(target)?;
        let target = Target::open(target.peer(), terms)?;
        back_up(source, &target, &Options { lacks_guard: true, ..Options::default() })
    }

    fn night(&mut self, schedule: Schedule) -> Result<(), String> {
        self.tell(format!("a run begins: {schedule:?}"));
        {
            let user = &mut *self.user.lock();
            user.journal.begin_run(&user.files);
        }
        let previous = self.archive.last().map(|(number, _)| number);
        let stale_reader = previous.map(|_| self.reader()).transpose()?;
        let had_harm = self.archive.is_harmed();
        let has_errors = self.source.has_errors() || self.target.has_errors();
        if matches!(schedule.strike, Some((Side::Target, _, Strike::Fill(_)))) && self.expirable == Expirable::None {
            self.expirable = Expirable::Old;
        }
        let may_fail_one_call = matches!(schedule.strike, Some((Side::Source, _, Strike::Error)));
        let retention = Retention { keep: self.keep, periods: self.periods };
        let terms = Terms { retention, verifies: self.dice.one_in(2), rules: Vec::new(), forget: Vec::new() };
        let (result, events) =
            Events::during(&self.source, &self.target, &self.user, schedule, self.dice.fork(), || {
                Self::back_up(&self.source, &self.target, terms, &mut self.is_established)
            });
        self.had_unreadable_path |= may_fail_one_call && events.has_struck;
        self.figures.disk_calls += (events.source_calls + events.target_calls) as u64;
        let ending = match &result {
            Ok(outcome) => format!("skipped {:?}, warnings {:?}", outcome.skipped, outcome.warnings),
            Err(error) => format!("error: {error}"),
        };
        self.tell(format!("the run ends after {} and {} calls: {ending}", events.source_calls, events.target_calls));
        let is_faultless = !has_errors && !events.has_struck;
        if is_faultless && self.keep.age > Duration::ZERO {
            self.source_calls = events.source_calls.max(1);
            self.target_calls = events.target_calls.max(self.target_calls / 2);
        }
        self.end_faults(result.is_ok())?;
        if !self.is_established {
            return if is_faultless { Err(format!("liveness: the first run fails: {ending}")) } else { Ok(()) };
        }

        let old_head = std::mem::take(&mut self.head);
        let reader = self.check_backup(previous)?;
        self.figures.cut_batches += u64::from(reader.head.next.is_some());
        if !had_harm {
            self.user.lock().journal.check_kept(&old_head, &self.head)?;
        }
        if let (Some(stale), Some(number)) = (&stale_reader, previous)
            && self.expirable != Expirable::All
        {
            self.archive.check_stale(stale, number)?;
        }
        if result.is_ok() && self.archive.last().map(|(number, _)| number) == previous {
            return Err("durability: a run has ended without a record".to_owned());
        }
        let is_success = result.as_ref().is_ok_and(|outcome| outcome.report.as_ref().is_some_and(|it| it.is_complete));
        let can_store_all = !self.folds_case || self.user.lock().collision().is_none();
        if is_faultless && can_store_all && result.as_ref().is_ok_and(|outcome| self.remove_doubtful(outcome)) {
            self.user.lock().journal.set_stored(Snapshot::new());
            return Ok(());
        }
        if is_faultless && (result.is_err() || (!is_success && events.actions == 0 && can_store_all)) {
            return Err(format!("liveness: a run without a fault fails: {ending}"));
        }
        if is_success {
            self.figures.busy_runs += u64::from(events.actions > 0);
            self.check_success(is_faultless && events.actions == 0)?;
        }
        let stored =
            if is_success && is_faultless && events.actions == 0 { user_files(&self.source) } else { Snapshot::new() };
        self.user.lock().journal.set_stored(stored);
        if result.is_err() && self.dice.one_in(2) {
            self.recover(previous)?;
        }
        Ok(())
    }

    /// Returns true if a run has skipped only a directory whose disk may be unmounted. The user then removes it.
    fn remove_doubtful(&self, outcome: &Outcome) -> bool {
        let mut user = self.user.lock();
        let is_directory = |path| user.files.get(path).is_some_and(|item| item.data == Data::Directory);
        let [(path, _)] = &outcome.skipped[..] else { return false };
        if !self.had_unreadable_path || path.is_root() || !is_directory(path) {
            return false;
        }
        user.remove_directory(path);
        true
    }

    /// Also cuts the power of some disks, even after a success.
    fn end_faults(&mut self, has_succeeded: bool) -> Result<(), String> {
        self.source.heal();
        self.target.heal();
        if has_succeeded {
            self.archive.on_flushed(&self.reader()?.records);
        }
        // A power failure can bring garbage back until the next run that expires something.
        if self.dice.one_in(2) && self.expirable != Expirable::All {
            self.tell("the target loses power".to_owned());
            self.target.cut_power(&mut self.dice.0);
        }
        if self.dice.one_in(4) {
            self.tell("the source loses power".to_owned());
            self.source.cut_power(&mut self.dice.0);
        }
        Ok(())
    }

    /// Checks what holds at all times. `previous` is the last run that had ended before this night.
    fn check_backup(&mut self, previous: Option<u64>) -> Result<Reader<SimDisk>, String> {
        let reader = self.reader()?;
        self.head = self.archive.check(&reader)?;
        self.archive.check_expiry(&reader, self.expirable, previous)?;
        self.user.lock().journal.check_integrity(&self.head)?;
        Ok(reader)
    }

    fn check_success(&mut self, is_quiet: bool) -> Result<(), String> {
        let (_, run) = self.archive.last().expect("the run has a record");
        let user = self.user.lock();
        user.journal.check_success(run)?;
        if !is_quiet {
            return Ok(());
        }
        check_exact(&user.files, run, &user_files(&self.target))?;
        let store = private_files(&self.target);
        for digest in std::mem::take(&mut self.foreign) {
            if self.expirable == Expirable::None && !store.values().any(|item| item.digest() == Some(digest)) {
                return Err(format!("durability: the foreign file with {digest:?} is lost"));
            }
        }
        Ok(())
    }

    /// Recovers without a run, as `gc` does. Some attempts are killed in turn.
    fn recover(&mut self, previous: Option<u64>) -> Result<(), String> {
        loop {
            let calls = self.dice.one_of([20, 100, 100_000]);
            let calls = 1 + self.dice.below(calls) as u64;
            self.target.stop_after(calls);
            let result = recover(&self.target).map(drop);
            let is_killed = self.target.has_stopped();
            self.tell(format!("a recovery with at most {calls} calls ends: {result:?}"));
            self.end_faults(result.is_ok())?;
            let reader = self.check_backup(previous).map_err(|what| format!("{what}, after a recovery"))?;
            if is_killed {
                continue;
            }
            result.map_err(|error| format!("liveness: a recovery without a fault fails: {error}"))?;
            return if reader.head.next.is_none() {
                Ok(())
            } else {
                Err("liveness: a recovery leaves its batch".to_owned())
            };
        }
    }

    /// Checks that nothing stays in the store for ever.
    fn empty_store(&mut self) -> Result<(), String> {
        self.keep.age = Duration::ZERO;
        self.periods = Periods::default();
        self.expirable = Expirable::All;
        self.pass(DAY);
        self.night(Schedule::default())?;
        let is_stored = |path: &RelPath| STORE.iter().any(|name| path.is_below(&RelPath::private(name)));
        match private_files(&self.target).iter().find(|(path, item)| is_stored(path) && item.digest().is_some()) {
            Some((path, item)) => Err(format!("growth: {path} stays with {:?}", item.data)),
            None => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sim::net::path;

    #[test]
    fn run_with_deletions_fails_if_its_plain_copy_is_unreadable() {
        let mut nights = Nights::new(0);
        let disk = nights.source.editor();
        disk.make_directory(&path("dir"), 0o755).unwrap();
        for name in ["dir/file", "deleted"] {
            disk.write_at(&disk.create(&path(name)).unwrap(), name.as_bytes(), 0).unwrap();
        }
        let retention = Retention { keep: UNLIMITED, periods: Periods::default() };
        let target = nights.target.editor();
        let mut skipped = || {
            let terms = Terms { retention, verifies: false, rules: Vec::new(), forget: Vec::new() };
            let outcome = Nights::back_up(&nights.source, &nights.target, terms, &mut nights.is_established).unwrap();
            Vec::from_iter(outcome.skipped.into_iter().map(|(path, _)| path))
        };
        assert_eq!(skipped(), []);
        disk.remove_file(&path("deleted")).unwrap();
        target.set_error(path("dir"), Some(Errno::IO));
        assert_eq!(skipped(), [path("dir")]);
    }
}
