//! Tracks the new files and directories that [wait](super::new_files).

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::folder::{FileSystem, Stat};
use crate::merge::{RelPath, WallTime};
use crate::sync::clock::Clock;
use crate::sync::todo::Todo;
use netbelt_protocols::protocol::Time;

/// A wait for something to stop changing.
#[derive(Clone, Copy)]
pub(super) struct Wait {
    pub(super) quiet: Duration,
    /// The wait ends after this time in any case, because some programs never stop.
    pub(in crate::sync) limit: Duration,
}

pub(super) const FILLING: Wait = Wait { quiet: Duration::from_millis(500), limit: Duration::from_secs(30) };
/// A file that has grown by more bytes per second is being copied. A slower one may be a log, and does not delay its directory.
const COPY_RATE: u64 = 1 << 20;

/// A new directory in which entries keep appearing.
pub(in crate::sync) struct Filling {
    /// Entries with an earlier ctime came with the directory, which was complete then.
    pub(super) complete_at: Option<WallTime>,
    pub(in crate::sync) began: Time,
    pub(super) quiet_at: Time,
    pub(in crate::sync) entries: BTreeSet<RelPath>,
    /// The number of entries when the directory was last queued for a listing.
    pub(super) listed_with: usize,
}

impl Filling {
    pub(super) fn limit(&self) -> Time {
        self.began + FILLING.limit
    }

    pub(in crate::sync) fn end(&self) -> Time {
        self.quiet_at.min(self.limit())
    }

    pub(super) fn includes(&self, ctime: WallTime) -> bool {
        self.complete_at.is_none_or(|at| ctime >= at)
    }

    /// Returns true if the copy has gone on without the scan having seen it.
    pub(in crate::sync) fn has_news<F: FileSystem>(
        &mut self,
        top: &RelPath,
        disk: &F,
        todo: &Todo,
        clock: Clock,
    ) -> bool {
        let is_inside = |path: &&RelPath| *path == top || path.is_below(top);
        let pending = || todo.checks().range(top..).map(|(path, _)| path).take_while(is_inside);
        let known = self.entries.len();
        self.entries.extend(pending().cloned());
        let copied = COPY_RATE * clock.now.since(self.began).as_secs().max(1);
        let is_copied = |stat: Stat| stat.size > copied && age(clock, stat.ctime) < FILLING.quiet;
        self.entries.len() > known
            || todo.listings().range(top..).next().filter(is_inside).is_some()
            || pending().any(|path| disk.stat(path).is_ok_and(is_copied))
    }
}

pub(in crate::sync) struct NewFiles {
    started: Time,
    /// The directories in which the scan has met an ignored file.
    pub(super) with_ignored: BTreeSet<RelPath>,
    /// When the scan first met each fresh file that it has not read yet.
    pub(super) met: BTreeMap<RelPath, Time>,
    /// No key is below another.
    pub(in crate::sync) fillings: BTreeMap<RelPath, Filling>,
}

impl NewFiles {
    pub(in crate::sync) const fn new(started: Time) -> Self {
        Self { started, with_ignored: BTreeSet::new(), met: BTreeMap::new(), fillings: BTreeMap::new() }
    }

    pub(in crate::sync) fn next_deadline(&self) -> Option<Time> {
        self.fillings.values().map(Filling::end).min()
    }

    pub(super) fn filling_of(&mut self, path: &RelPath) -> Option<&mut Filling> {
        let (top, filling) = self.fillings.range_mut(..=path).next_back()?;
        (path == top || path.is_below(top)).then_some(filling)
    }

    pub(super) fn end_fillings(&mut self, todo: &mut Todo, now: Time, has_ended: impl Fn(&RelPath, &Filling) -> bool) {
        for (top, filling) in self.fillings.extract_if(.., |top, filling| has_ended(top, filling)) {
            todo.release_checks(now, &top, filling.limit());
        }
    }

    pub(super) fn is_since_start(&self, clock: Clock, ctime: WallTime) -> bool {
        age(clock, ctime) < clock.now.since(self.started)
    }
}

pub(in crate::sync) fn age(clock: Clock, time: WallTime) -> Duration {
    Duration::from_nanos(clock.wall.0.saturating_sub(time.0).try_into().unwrap_or_default())
}
