//! Decides when the next run begins, and which directories it lists.

use std::collections::BTreeSet;
use std::time::Duration;

use tokio::time::Instant;

use crate::merge::RelPath;

/// A run begins when no file has changed for this long, so that it finds a save or a checkout complete.
const QUIET: Duration = Duration::from_millis(300);
/// While files keep changing, a run waits only this long for quiet.
const MAX_WAIT_FOR_QUIET: Duration = Duration::from_secs(5);
/// The pause after a run is this many times its duration, up to `MAX_PAUSE`.
const PAUSE_FACTOR: u32 = 4;
const MAX_PAUSE: Duration = Duration::from_secs(60);
/// Each run costs a login and a record. After `BURST` runs in quick succession, the next ones keep this distance.
const STEADY_INTERVAL: Duration = Duration::from_secs(30);
const BURST: u32 = 20;
/// Interval between full runs, which find the changes that cause no event, such as writes through `mmap`.
pub(super) const RESCAN_INTERVAL: Duration = Duration::from_secs(3600);
/// Unwatched directories are listed at this interval, or after `POLL_FACTOR` times the duration of the last run.
const POLL_INTERVAL: Duration = Duration::from_secs(10);
const POLL_FACTOR: u32 = 20;
/// The delay before skipped files are tried again. It doubles up to `RESCAN_INTERVAL`.
const FIRST_RETRY: Duration = Duration::from_secs(5);

/// What may have changed.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Changes {
    pub(super) is_all: bool,
    /// Entries that were created, changed or removed.
    pub(super) paths: BTreeSet<RelPath>,
    /// Directories that were replaced with all below them.
    pub(super) trees: BTreeSet<RelPath>,
}

impl Changes {
    pub(super) fn all() -> Self {
        Self { is_all: true, ..Self::default() }
    }

    pub(super) fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    fn append(&mut self, other: Self) {
        self.is_all |= other.is_all;
        self.paths.extend(other.paths);
        self.trees.extend(other.trees);
    }
}

/// What the schedule needs to know of a run that has reached its end.
pub(super) struct Ended {
    pub(super) directories: BTreeSet<RelPath>,
    /// The paths to try again. The root stands for a held mass deletion.
    pub(super) unfinished: BTreeSet<RelPath>,
}

struct Running {
    began: Instant,
    is_full: bool,
    /// These can be in directories that only this run admits.
    changes: Changes,
}

pub(super) struct Schedule {
    /// The directories of the last run. A change in any other is ignored, or belongs to a new directory, which a run lists whole.
    admitted: BTreeSet<RelPath>,
    /// The directories of the next run. `None` stands for all.
    selected: Option<BTreeSet<RelPath>>,
    /// The times of the first and of the last change that waits for a run.
    changed: Option<(Instant, Instant)>,
    /// Set if the next run does not wait for changes or for a pause.
    forced_at: Option<Instant>,
    running: Option<Running>,
    paused_until: Instant,
    /// The time at which the runs so far would have ended if each had taken `STEADY_INTERVAL`.
    steady_until: Instant,
    rescan_at: Instant,
    unwatched: BTreeSet<RelPath>,
    poll_at: Instant,
    unfinished: BTreeSet<RelPath>,
    retry_delay: Duration,
    retry_at: Instant,
}

impl Schedule {
    /// The first run is due at once.
    pub(super) const fn new(now: Instant) -> Self {
        Self {
            admitted: BTreeSet::new(),
            selected: None,
            changed: None,
            forced_at: Some(now),
            running: None,
            paused_until: now,
            steady_until: now,
            rescan_at: now,
            unwatched: BTreeSet::new(),
            poll_at: now,
            unfinished: BTreeSet::new(),
            retry_delay: FIRST_RETRY,
            retry_at: now,
        }
    }

    pub(super) fn on_changes(&mut self, changes: Changes, now: Instant) {
        if let Some(running) = &mut self.running {
            running.changes.append(changes);
        } else if self.select(&changes) {
            let first = self.changed.map_or(now, |(first, _)| first);
            self.changed = Some((first, now));
        }
    }

    /// Adds the directories that show `changes`. Returns false if there is none.
    fn select(&mut self, changes: &Changes) -> bool {
        if changes.is_all {
            self.selected = None;
            return true;
        }
        let mut directories = Vec::new();
        for path in changes.paths.iter().chain(&changes.trees) {
            directories.extend(self.admitted.get(&path.parent().unwrap_or_default()));
        }
        for top in &changes.trees {
            directories.extend(self.admitted.range(top..).take_while(|path| *path == top || path.is_below(top)));
        }
        if let Some(selected) = &mut self.selected {
            selected.extend(directories.iter().copied().cloned());
        }
        !directories.is_empty()
    }

    /// Makes a full run due at `time`.
    pub(super) fn force(&mut self, time: Instant) {
        self.selected = None;
        self.forced_at = Some(self.forced_at.map_or(time, |earlier| earlier.min(time)));
    }

    pub(super) fn set_unwatched(&mut self, directories: BTreeSet<RelPath>) {
        self.unwatched = directories;
    }

    pub(super) const fn unwatched(&self) -> &BTreeSet<RelPath> {
        &self.unwatched
    }

    /// Returns true if no known change waits for a run.
    pub(super) const fn is_idle(&self) -> bool {
        self.running.is_none() && self.changed.is_none() && self.forced_at.is_none()
    }

    pub(super) fn due(&self) -> Instant {
        if let Some(time) = self.forced_at {
            return time;
        }
        let mut due = self.rescan_at;
        if let Some((first, last)) = self.changed {
            due = due.min(last + QUIET).min(first + MAX_WAIT_FOR_QUIET);
        }
        if !self.unwatched.is_empty() {
            due = due.min(self.poll_at);
        }
        if !self.unfinished.is_empty() {
            due = due.min(self.retry_at);
        }
        due.max(self.paused_until)
    }

    /// Returns the directories that the run must list, or `None` for all.
    pub(super) fn begin(&mut self, now: Instant) -> Option<BTreeSet<RelPath>> {
        // Each run tries the skipped paths, or it would count as complete without them.
        let trees: BTreeSet<_> = self.unfinished.union(&self.unwatched).cloned().collect();
        let is_all = now >= self.rescan_at || trees.contains(&RelPath::root());
        self.select(&Changes { is_all, trees, ..Changes::default() });
        if self.changed.take().is_some() && self.forced_at.is_none() {
            self.steady_until = self.steady_until.max(now) + STEADY_INTERVAL;
        }
        self.forced_at = None;
        let selected = self.selected.replace(BTreeSet::new());
        self.running = Some(Running { began: now, is_full: selected.is_none(), changes: Changes::default() });
        selected
    }

    pub(super) fn end(&mut self, ended: Ended, now: Instant) {
        let Some(running) = self.running.take() else { return };
        let took = now - running.began;
        let excess = self.steady_until.saturating_duration_since(now).saturating_sub(STEADY_INTERVAL * (BURST - 1));
        self.paused_until = now + (took * PAUSE_FACTOR).min(MAX_PAUSE).max(excess);
        self.poll_at = now + (took * POLL_FACTOR).clamp(POLL_INTERVAL, RESCAN_INTERVAL);
        if running.is_full {
            self.rescan_at = now + RESCAN_INTERVAL;
        }
        let is_stuck = !self.unfinished.is_empty() && ended.unfinished.is_subset(&self.unfinished);
        self.retry_delay = if is_stuck { (self.retry_delay * 2).min(RESCAN_INTERVAL) } else { FIRST_RETRY };
        self.retry_at = now + self.retry_delay;
        self.unfinished = ended.unfinished;
        self.admitted = ended.directories;
        self.on_changes(running.changes, now);
    }

    /// Ends a run that has failed. A full one follows at `retry_at`.
    pub(super) fn fail(&mut self, retry_at: Instant) {
        self.running = None;
        self.force(retry_at);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    /// A dot is the root.
    fn paths(words: &str) -> BTreeSet<RelPath> {
        words.split_whitespace().map(|word| RelPath::new(word.to_owned()).unwrap_or_default()).collect()
    }

    fn changes(changed: &str, trees: &str) -> Changes {
        Changes { is_all: false, paths: paths(changed), trees: paths(trees) }
    }

    fn ended(unfinished: &str) -> Ended {
        Ended { directories: paths(". a a/b a/b/c a.old z"), unfinished: paths(unfinished) }
    }

    fn after_first_run(now: Instant) -> Schedule {
        let mut schedule = Schedule::new(now);
        assert_eq!((schedule.due(), schedule.begin(now)), (now, None));
        schedule.end(ended(""), now);
        schedule
    }

    #[test]
    fn run_lists_the_parents_of_changes_and_all_of_a_replaced_tree() {
        let now = Instant::now();
        for (changed, trees, listed) in [("a/b/f z/g", "", "a/b z"), (".", "", "."), ("", "a", ". a a/b a/b/c")] {
            let mut schedule = after_first_run(now);
            schedule.on_changes(changes(changed, trees), now);
            assert_eq!(schedule.due(), now + QUIET);
            assert_eq!(schedule.begin(now), Some(paths(listed)));
        }
    }

    #[test]
    fn change_outside_the_admitted_directories_waits_for_the_rescan() {
        let now = Instant::now();
        let mut schedule = after_first_run(now);
        schedule.on_changes(changes("backup/f", "backup/d"), now);
        assert!(schedule.is_idle());
        assert_eq!(schedule.due(), now + RESCAN_INTERVAL);
        assert_eq!(schedule.begin(now + RESCAN_INTERVAL), None);
    }

    #[test]
    fn change_during_a_run_counts_in_a_directory_that_the_run_finds() {
        let now = Instant::now();
        let mut schedule = Schedule::new(now);
        schedule.begin(now);
        schedule.on_changes(changes("z/f", ""), now);
        schedule.end(ended(""), now + SECOND);
        assert_eq!(schedule.due(), now + SECOND + SECOND * PAUSE_FACTOR);
        assert_eq!(schedule.begin(now + MAX_PAUSE), Some(paths("z")));
    }

    #[test]
    fn busy_writer_gets_a_run_each_minute_but_not_for_each_write() {
        for interval in [SECOND / 10, SECOND] {
            let mut now = Instant::now();
            let mut schedule = after_first_run(now);
            let mut starts = vec![now];
            while now < starts[0] + 1800 * SECOND {
                schedule.on_changes(changes("z/log", ""), now);
                now += interval;
                if schedule.due() <= now {
                    starts.push(now);
                    schedule.begin(now);
                    schedule.end(ended(""), now);
                }
            }
            assert!(starts.array_windows().all(|[earlier, later]| *later - *earlier <= MAX_PAUSE));
            assert!((60..=82).contains(&starts.len()), "{}", starts.len());
            schedule.force(now);
            assert_eq!(schedule.due(), now);
        }
    }

    #[test]
    fn skipped_file_is_tried_in_each_run_and_at_growing_intervals() {
        let mut now = Instant::now();
        let mut schedule = after_first_run(now);
        schedule.begin(now);
        for factor in [1, 2, 4] {
            schedule.end(ended("z/f"), now);
            now += FIRST_RETRY * factor;
            assert_eq!((schedule.due(), schedule.begin(now)), (now, Some(paths("z"))));
        }
    }

    #[test]
    fn unwatched_tree_is_polled() {
        let now = Instant::now();
        for (unwatched, listed) in [("a/b", Some(paths("a a/b a/b/c"))), (".", None)] {
            let mut schedule = after_first_run(now);
            schedule.set_unwatched(paths(unwatched));
            assert_eq!((schedule.due(), schedule.begin(now)), (now + POLL_INTERVAL, listed));
        }
    }

    #[test]
    fn failed_run_is_repeated_in_full_after_its_delay() {
        let now = Instant::now();
        let mut schedule = after_first_run(now);
        schedule.begin(now);
        schedule.fail(now + SECOND);
        schedule.on_changes(changes("z/f", ""), now);
        assert_eq!((schedule.due(), schedule.begin(now)), (now + SECOND, None));
    }
}
