//! Tracks the new files and directories that wait, because they may turn out to be ignored.
//!
//! `scan/new_files.rs` explains why.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use netbelt_wire::time::Time;

use crate::engine::clock::Clock;
use crate::engine::todo::Todo;
use crate::folder::{FileSystem, Stat};
use crate::merge::{RelPath, WallTime};

/// A wait for something to stop changing.
#[derive(Clone, Copy)]
pub(in crate::engine) struct Wait {
    pub(in crate::engine) quiet: Duration,
    /// The wait ends after this time in any case, because some programs never stop.
    pub(in crate::engine) limit: Duration,
}

const GROWTH: Wait = Wait { quiet: Duration::from_millis(500), limit: Duration::from_secs(30) };
/// A file that has grown by more bytes per second is being copied. A slower one may be a log, and does not delay its directory.
const COPY_RATE: u64 = 1 << 20;

/// A new directory in which entries keep appearing.
struct GrowingDirectory {
    /// Entries with an earlier ctime came with the directory, which was complete then.
    complete_at: Option<WallTime>,
    began: Time,
    quiet_at: Time,
    entries: BTreeSet<RelPath>,
    /// The number of entries when the directory was last queued for a listing.
    listed_with: usize,
}

impl GrowingDirectory {
    fn limit(&self) -> Time {
        self.began + GROWTH.limit
    }

    fn end(&self) -> Time {
        self.quiet_at.min(self.limit())
    }

    fn includes(&self, ctime: WallTime) -> bool {
        self.complete_at.is_none_or(|at| ctime >= at)
    }

    /// Returns true if the copy has gone on without the scan having seen it.
    fn has_news<F: FileSystem>(&mut self, top: &RelPath, disk: &F, todo: &Todo, clock: Clock) -> bool {
        let is_inside = |path: &&RelPath| *path == top || path.is_below(top);
        let pending = || todo.checks().range(top..).map(|(path, _)| path).take_while(is_inside);
        let known = self.entries.len();
        self.entries.extend(pending().cloned());
        let copied = COPY_RATE * clock.now.since(self.began).as_secs().max(1);
        let is_copied = |stat: Stat| stat.size > copied && age(clock, stat.ctime) < GROWTH.quiet;
        self.entries.len() > known
            || todo.listings().range(top..).next().filter(is_inside).is_some()
            || pending().any(|path| disk.stat(path).is_ok_and(is_copied))
    }
}

pub(in crate::engine) struct DelayedFiles {
    started: Time,
    /// The directories in which the scan has met an ignored file.
    with_ignored: BTreeSet<RelPath>,
    /// When the scan first met each fresh file that it has not read yet.
    met: BTreeMap<RelPath, Time>,
    /// No key is below another.
    growing: BTreeMap<RelPath, GrowingDirectory>,
}

impl DelayedFiles {
    pub(in crate::engine) const fn new(started: Time) -> Self {
        Self { started, with_ignored: BTreeSet::new(), met: BTreeMap::new(), growing: BTreeMap::new() }
    }

    pub(in crate::engine) fn next_deadline(&self) -> Option<Time> {
        self.growing.values().map(GrowingDirectory::end).min()
    }

    /// Notes that the scan has met an ignored file in `directory`.
    pub(in crate::engine) fn on_ignored_file(&mut self, directory: RelPath) {
        self.with_ignored.insert(directory);
    }

    pub(in crate::engine) fn has_ignored_file(&self, directory: &RelPath) -> bool {
        self.with_ignored.contains(directory)
    }

    /// Returns when the scan first met the fresh file at `path`, which may be `now`.
    pub(in crate::engine) fn meet(&mut self, path: &RelPath, now: Time) -> Time {
        *self.met.entry(path.clone()).or_insert(now)
    }

    /// Notes a new entry. Returns false if it is not in a growing directory.
    pub(in crate::engine) fn add_to_growing(&mut self, now: Time, path: &RelPath, ctime: WallTime) -> bool {
        let Some(directory) = self.growing_around(path) else { return false };
        if directory.includes(ctime) && directory.entries.insert(path.clone()) {
            directory.quiet_at = now + GROWTH.quiet;
        }
        true
    }

    /// Delays the files below the new directory at `path` while it grows.
    pub(in crate::engine) fn watch_growth(&mut self, todo: &mut Todo, clock: Clock, path: &RelPath, stat: &Stat) {
        // A new entry sets both times of its directory. A move, and the last step of `cp -a`, leave an older mtime.
        let is_complete = age(clock, stat.mtime) > age(clock, stat.ctime) + GROWTH.quiet;
        let directory = GrowingDirectory {
            complete_at: is_complete.then_some(stat.ctime),
            began: clock.now,
            quiet_at: clock.now + GROWTH.quiet,
            entries: BTreeSet::from([path.clone()]),
            listed_with: 0,
        };
        self.end_growth(todo, clock.now, |top, _| top.is_below(path));
        self.growing.insert(path.clone(), directory);
    }

    /// Returns the latest end of the wait, if the file has appeared in a growing directory.
    pub(in crate::engine) fn growth_limit(&mut self, clock: Clock, path: &RelPath, ctime: WallTime) -> Option<Time> {
        let is_since_start = self.is_since_start(clock, ctime);
        let directory = self.growing_around(path)?;
        (is_since_start && directory.includes(ctime)).then(|| directory.limit())
    }

    /// Lets the scan read the files of the directories that are complete.
    pub(in crate::engine) fn release(
        &mut self,
        disk: &impl FileSystem,
        todo: &mut Todo,
        clock: Clock,
        is_watched: bool,
    ) {
        self.met.retain(|path, _| todo.has_check(path));
        for (top, directory) in &mut self.growing {
            if clock.now < directory.quiet_at {
                continue;
            }
            // Without a watcher, only another listing shows that the directory is complete.
            if !is_watched && directory.listed_with < directory.entries.len() {
                directory.listed_with = directory.entries.len();
                todo.list(top.clone());
            }
            if directory.has_news(top, disk, todo, clock) {
                directory.quiet_at = clock.now + GROWTH.quiet;
            }
        }
        self.end_growth(todo, clock.now, |_, directory| clock.now >= directory.end());
    }

    fn growing_around(&mut self, path: &RelPath) -> Option<&mut GrowingDirectory> {
        let (top, directory) = self.growing.range_mut(..=path).next_back()?;
        (path == top || path.is_below(top)).then_some(directory)
    }

    fn end_growth(&mut self, todo: &mut Todo, now: Time, has_ended: impl Fn(&RelPath, &GrowingDirectory) -> bool) {
        for (top, directory) in self.growing.extract_if(.., |top, directory| has_ended(top, directory)) {
            todo.release_checks(now, &top, directory.limit());
        }
    }

    pub(in crate::engine) fn is_since_start(&self, clock: Clock, ctime: WallTime) -> bool {
        age(clock, ctime) < clock.now.since(self.started)
    }
}

pub(in crate::engine) fn age(clock: Clock, time: WallTime) -> Duration {
    Duration::from_nanos(clock.wall.0.saturating_sub(time.0).try_into().unwrap_or_default())
}
