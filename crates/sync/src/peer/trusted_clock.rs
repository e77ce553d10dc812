//! Keeps one run with a wrong clock from removing old versions early. A day of `sync-peer run` counts as a run.
//!
//! - A clock that is ahead makes all versions look old, so ages count only up to the previous run.
//! - A clock that is behind dates the new versions back, so the next run renews them.
//!
//! Both times are the dates of empty files in `.sync`, which can also be written to a full disk.

use std::io;
use std::time::Duration;

use crate::engine::Clock;
use crate::folder::{FileSystem, Inventory};
use crate::merge::{RelPath, WallTime};

/// Has the end of the previous run.
const LAST_RUN: &str = "last-run";
/// Has the time to which the clock went back, until the versions from then are renewed.
const CLOCK_BACK: &str = "clock-back";
pub(super) const FILES: [&str; 2] = [LAST_RUN, CLOCK_BACK];

/// A smaller difference is no step of the clock.
const TOLERANCE: Duration = Duration::from_secs(60);
/// A start within this time after a step back is taken for a reconnection of the same run.
const SAME_RUN: Duration = Duration::from_secs(3600);
/// A process that is killed has stored versions for at most this long after its last date.
const UNDATED_TIME: Duration = Duration::from_hours(25);

/// Follows the clock while an engine runs.
pub(super) struct TrustedClock<F> {
    disk: F,
    seen: Clock,
    /// The result of the next [`Self::end_day`].
    trusted: WallTime,
}

impl<F: FileSystem> TrustedClock<F> {
    /// Call this before the engine stores or removes a version.
    pub(super) fn open(disk: F, clock: Clock) -> Self {
        let trusted_clock = Self { trusted: trusted_time(&disk), seen: clock, disk };
        trusted_clock.on_step(date(&trusted_clock.disk, LAST_RUN).unwrap_or(clock.wall), clock.wall);
        trusted_clock
    }

    /// Returns the time up to which ages count.
    pub(super) const fn trusted(&self) -> WallTime {
        self.trusted
    }

    /// Call this before each step of the engine.
    pub(super) fn on_clock(&mut self, clock: Clock) {
        let before = std::mem::replace(&mut self.seen, clock);
        let elapsed = clock.now.since(before.now);
        let expected = later(before.wall, elapsed);
        if clock.wall > later(expected, TOLERANCE) {
            self.on_step(expected, clock.wall);
        } else if later(clock.wall, TOLERANCE) < expected {
            self.on_step(expected, earlier(clock.wall, elapsed)); // the step may have come directly after the last call
        }
    }

    /// Returns the time up to which the daily clean-up counts ages.
    pub(super) fn end_day(&mut self) -> WallTime {
        let now = self.seen.wall;
        self.on_step(now, now);
        let trusted = std::mem::replace(&mut self.trusted, now);
        date(&self.disk, CLOCK_BACK).map_or(trusted, |back| back.min(trusted))
    }

    pub(super) fn end_run(&self) {
        note_run(&self.disk, self.seen.wall);
    }

    /// The clock has shown `from`, and next `to`.
    fn on_step(&self, from: WallTime, to: WallTime) {
        let disk = &self.disk;
        let back = date(&self.disk, CLOCK_BACK);
        let done = match back {
            _ if later(to, TOLERANCE) < from => {
                note_run(disk, to);
                set_date(disk, CLOCK_BACK, back.map_or(to, |back| back.min(to))).and_then(|()| flush_clock_back(disk))
            }
            Some(back) if to > later(back, SAME_RUN) => Inventory::of(disk)
                .and_then(|all| all.renew(disk, &(earlier(back, TOLERANCE)..later(from, UNDATED_TIME))))
                .and_then(|()| disk.remove_file(&RelPath::private(CLOCK_BACK))),
            Some(_) | None => Ok(()),
        };
        if let Err(error) = done {
            tracing::warn!("the clock has gone back, and the ages of old versions cannot be corrected: {error}");
        }
    }
}

/// Returns the time up to which the next run counts ages. Without a known run, no version has an age.
pub(super) fn trusted_time(disk: &impl FileSystem) -> WallTime {
    let last_run = date(disk, LAST_RUN).unwrap_or(WallTime(0));
    date(disk, CLOCK_BACK).map_or(last_run, |back| back.min(last_run))
}

/// Returns true if the next [`TrustedClock`] may have to renew versions.
pub(super) fn has_gone_back(disk: &impl FileSystem) -> bool {
    date(disk, CLOCK_BACK).is_some()
}

pub(super) fn note_run(disk: &impl FileSystem, now: WallTime) {
    let _ = set_date(disk, LAST_RUN, now); // an older date only keeps versions for longer
}

fn date(disk: &impl FileSystem, name: &str) -> Option<WallTime> {
    disk.stat(&RelPath::private(name)).ok().map(|stat| stat.mtime)
}

fn set_date(disk: &impl FileSystem, name: &str, time: WallTime) -> io::Result<()> {
    let path = RelPath::private(name);
    if date(disk, name).is_none() {
        disk.create(&path)?;
    }
    disk.set_mtime(&path, time)
}

fn flush_clock_back(disk: &impl FileSystem) -> io::Result<()> {
    let path = RelPath::private(CLOCK_BACK);
    disk.sync(&disk.open(&path)?)?;
    disk.sync_directory(&path.parent().unwrap_or_default())
}

const fn later(time: WallTime, by: Duration) -> WallTime {
    WallTime(time.0.saturating_add(by.as_nanos() as i64))
}

const fn earlier(time: WallTime, by: Duration) -> WallTime {
    WallTime(time.0.saturating_sub(by.as_nanos() as i64))
}

#[cfg(test)]
mod tests {
    use netbelt_wire::time::Time;

    use super::*;
    use crate::folder::Store;
    use crate::folder::testing::manifest;
    use crate::sim::disk::{Quirks, SimDisk};
    use crate::sim::net::path;

    const DAY: i64 = 24 * 3600 * 1_000_000_000;

    fn new_disk() -> SimDisk {
        let disk = SimDisk::new(Quirks::default());
        let _ = disk.make_directory(&RelPath::private("tmp").parent().unwrap(), 0o700);
        disk
    }

    fn clock(disk: &SimDisk, day: i64) -> Clock {
        disk.set_now(WallTime(day * DAY));
        Clock { now: Time::ZERO, wall: WallTime(day * DAY) }
    }

    fn store_version(disk: &SimDisk, text: &str) {
        disk.write_at(&disk.create(&path("old")).unwrap(), text.as_bytes(), 0).unwrap();
        let stat = disk.stat(&path("old")).unwrap();
        let content = manifest(text.as_bytes()).content();
        Store::open(disk).unwrap().keep(disk, &path("old"), content, None, (stat.size, stat.mtime)).unwrap();
    }

    fn days_of_versions(disk: &SimDisk) -> Vec<i64> {
        let mut days: Vec<_> = Inventory::of(disk).unwrap().times().map(|(time, _)| time.0 / DAY).collect();
        days.sort_unstable();
        days
    }

    /// Stores a version in a run on each of `days`. Returns the day up to which each run counts ages.
    fn run_on(disk: &SimDisk, days: &[i64]) -> Vec<i64> {
        let run = |day: &i64| {
            let trusted_clock = TrustedClock::open(disk.peer(), clock(disk, *day));
            store_version(disk, &day.to_string());
            trusted_clock.end_run();
            (trusted_clock.trusted().0 / DAY).min(*day)
        };
        days.iter().map(run).collect()
    }

    #[test]
    fn run_with_clock_ahead_counts_ages_up_to_the_previous_run() {
        assert_eq!(run_on(&new_disk(), &[100, 101, 900, 103, 104, 105]), [0, 100, 101, 103, 103, 104]);
    }

    #[test]
    fn run_after_clock_behind_renews_only_the_versions_of_that_run() {
        let disk = new_disk();
        assert_eq!(run_on(&disk, &[100, 101, 5, 103, 104]), [0, 100, 5, 5, 103]);
        assert_eq!(days_of_versions(&disk), [100, 101, 103, 103, 104]);
    }

    #[test]
    fn steps_within_one_process_count_like_runs() {
        let disk = new_disk();
        run_on(&disk, &[100]);
        let mut trusted_clock = TrustedClock::open(disk.peer(), clock(&disk, 101));
        trusted_clock.on_clock(clock(&disk, 5));
        store_version(&disk, "dated back");
        trusted_clock.on_clock(clock(&disk, 102));
        assert_eq!((days_of_versions(&disk), trusted_clock.end_day().0 / DAY), (vec![100, 102], 100));
        trusted_clock.on_clock(clock(&disk, 900));
        assert_eq!(trusted_clock.end_day().0 / DAY, 102);
    }
}
