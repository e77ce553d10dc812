//! The engine's work queues: paths to scan, local changes to publish, and remote changes to apply.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::index::Stamp;
use crate::merge::{Batch, ContentId, Entry, RelPath, WallTime};
use netbelt_protocols::protocol::Time;

/// Delay before a missing path counts as deleted, because many editors save a file by replacing it.
pub(super) const DEBOUNCE: Duration = Duration::from_millis(300);
/// Initial delay before a file is read again if it changed during the read. The delay doubles with each attempt.
pub(super) const BUSY_DELAY: Duration = Duration::from_millis(200);
/// A file that may still be open for writing is read once it has been unchanged for this time.
const WRITE_QUIET_PERIOD: Duration = Duration::from_secs(2);

/// Delay before the engine tries again to apply a remote change to a path that has changed locally.
pub(super) const INSTALL_RETRY_DELAY: Duration = Duration::from_millis(200);

#[derive(Default)]
pub(super) struct Todo {
    /// Paths that are scheduled to be checked for local changes.
    pub(super) checks: BTreeMap<RelPath, Check>,
    pub(super) listings: BTreeSet<RelPath>,
    /// Local changes that are not published yet.
    pub(super) unpublished: BTreeMap<RelPath, LocalChange>,
    pub(super) wanted: InstallQueue,
    pub(super) moves: Moves,
    pub(super) fresh: Fresh,
    /// New files of the user that equal the version of a peer, except for their attributes.
    pub(super) twins: BTreeSet<RelPath>,
    /// Earliest time at which the engine may apply the next remote change to the disk.
    pub(super) install_at: Time,
    /// Rate limits for publishing files that have changed recently.
    pub(super) throttles: BTreeMap<RelPath, Throttle>,
    /// The time of the latest write that a check has found.
    pub(super) last_write: WallTime,
}

/// Paths whose remote changes are not on the disk yet. Blocked paths are kept apart from ready ones, because thousands may be blocked.
#[derive(Debug, Default)]
pub(super) struct InstallQueue {
    ready: BTreeSet<RelPath>,
    /// Paths that cannot be updated yet, usually because their content has not arrived.
    waiting: BTreeSet<RelPath>,
}

impl InstallQueue {
    pub(super) fn insert(&mut self, path: RelPath) {
        if !self.waiting.contains(&path) {
            self.ready.insert(path);
        }
    }

    pub(super) fn remove(&mut self, path: &RelPath) {
        self.ready.remove(path);
        self.waiting.remove(path);
    }

    pub(super) fn contains(&self, path: &RelPath) -> bool {
        self.ready.contains(path) || self.waiting.contains(path)
    }

    pub(super) fn len(&self) -> usize {
        self.ready.len() + self.waiting.len()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.ready.is_empty() && self.waiting.is_empty()
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &RelPath> {
        self.ready.iter().chain(&self.waiting)
    }

    pub(super) const fn ready(&self) -> &BTreeSet<RelPath> {
        &self.ready
    }

    pub(super) const fn waiting(&self) -> &BTreeSet<RelPath> {
        &self.waiting
    }

    /// Marks a path as blocked. The engine does not try to update the path until [`Self::wake`] is called.
    pub(super) fn wait(&mut self, path: &RelPath) {
        if let Some(path) = self.ready.take(path) {
            self.waiting.insert(path);
        }
    }

    /// Marks a blocked path as ready for another attempt.
    pub(super) fn wake(&mut self, path: &RelPath) {
        if let Some(path) = self.waiting.take(path) {
            self.ready.insert(path);
        }
    }
}

impl Extend<RelPath> for InstallQueue {
    fn extend<T: IntoIterator<Item = RelPath>>(&mut self, paths: T) {
        paths.into_iter().for_each(|path| self.insert(path));
    }
}

/// The small contents that the scan has just read, which spare the first peer's push a second read.
#[derive(Default)]
pub(super) struct Fresh {
    contents: BTreeMap<ContentId, Vec<u8>>,
    bytes: usize,
}

impl Fresh {
    const MAX_BYTES: usize = 6 << 20;
    const MAX_CONTENTS: usize = 4096;

    pub(super) fn put(&mut self, content: ContentId, bytes: &[u8]) {
        if self.bytes < Self::MAX_BYTES
            && self.contents.len() < Self::MAX_CONTENTS
            && self.contents.insert(content, bytes.to_vec()).is_none()
        {
            self.bytes += bytes.len();
        }
    }

    pub(super) fn take(&mut self, content: ContentId) -> Option<Vec<u8>> {
        self.contents.remove(&content).inspect(|bytes| self.bytes -= bytes.len())
    }
}

/// Fewer files are renamed one by one. Tests use a small number, because their directories are small.
const MIN_MOVED_FILES: usize = if cfg!(test) { 1 } else { 16 };

/// Directories that a peer seems to have renamed.
#[derive(Default)]
pub(super) struct Moves {
    /// The new path for each old path.
    pub(super) directories: BTreeMap<RelPath, RelPath>,
    /// End of the wait for their remaining events.
    pub(super) until: Option<Time>,
    pub(super) since: Option<Time>,
    /// Number of moved files in the batches so far.
    pub(super) files: usize,
}

impl Moves {
    pub(super) fn note(&mut self, batch: &Batch, is_indexed: impl Fn(&RelPath) -> bool) {
        let files: Vec<_> =
            batch.events.iter().filter_map(|it| Some((it.change.moved_from.as_ref()?, &it.change.path))).collect();
        if files.len() < MIN_MOVED_FILES {
            return;
        }
        let parents = |(from, to): &(RelPath, RelPath)| {
            let is_new = |(from, to): &(RelPath, RelPath)| !from.is_root() && !to.is_root() && !is_indexed(to);
            from.parent().zip(to.parent()).filter(|parents| from.name() == to.name() && is_new(parents))
        };
        self.files += files.len();
        let mut last = None;
        for (from, to) in files {
            if last.as_ref().is_none_or(|last| !from.is_below(last))
                && let Some((from, to)) = std::iter::successors(parents(&(from.clone(), to.clone())), parents).last()
                && is_indexed(&from)
            {
                (last, self.until) = (Some(from.clone()), None);
                self.directories.insert(from, to);
            }
        }
    }
}

/// A scheduled check of one path for local changes.
#[derive(Clone, Copy, Debug)]
pub(super) struct Check {
    pub(super) due: Time,
    pub(super) writer: Writer,
    /// True if this check must confirm that the path is missing or renamed. Such a change counts only after two checks have seen it.
    pub(super) is_second: bool,
    /// Number of reads that failed because the file changed during the read.
    pub(super) tries: u32,
    /// Time after which the file is read even if a program is still writing it.
    pub(super) deadline: Option<Time>,
}

impl Check {
    pub(super) const fn at(due: Time, writer: Writer) -> Self {
        Self { due, writer, is_second: false, tries: 0, deadline: None }
    }
}

/// Whether a program may still be writing a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Writer {
    Unknown,
    /// The file has changed, and the file system watcher has not yet reported that the file was closed.
    MayWrite,
    /// The program that wrote the file has closed it. The field is the time at which it did so, if known. A change after that time means
    /// that a program is writing the file again.
    Closed(Option<WallTime>),
}

impl Writer {
    /// Returns how long a file must stay unchanged before the engine reads it. There is no wait if the writer has closed the file. The wait
    /// is longest if a program is probably still writing, for example if a known file has changed and no close was reported.
    pub(super) fn quiet_period(self, stamp: &Stamp, is_known: bool) -> Duration {
        match self {
            Self::Closed(at) if at.is_none_or(|at| stamp.ctime <= at) => Duration::ZERO,
            Self::Unknown if !is_known => DEBOUNCE,
            Self::Closed(_) | Self::MayWrite | Self::Unknown => WRITE_QUIET_PERIOD,
        }
    }
}

/// A local change that is not published yet.
pub(super) struct LocalChange {
    /// The new entry, or `None` if the path was deleted.
    pub(super) entry: Option<Entry>,
    pub(super) stamp: Option<Stamp>,
    pub(super) is_racy: bool,
    /// The previous path of a renamed file.
    pub(super) from: Option<RelPath>,
}

/// Limits how often a constantly changing file is published.
#[derive(Clone, Copy, Debug)]
pub(super) struct Throttle {
    pub(super) next: Time,
    pub(super) interval: Duration,
}

impl Throttle {
    /// Returns true if the file has been unchanged for long enough that its next change can be published immediately.
    pub(super) fn has_expired(&self, now: Time) -> bool {
        now > self.next + self.interval
    }
}

impl Todo {
    /// Returns the paths at and below `top` that have an unpublished change other than a deletion.
    pub(super) fn queued_entries(&self, top: &RelPath) -> impl Iterator<Item = &RelPath> {
        let queued = self.unpublished.range(top..).take_while(move |(path, _)| *path == top || path.is_below(top));
        queued.filter(|(_, change)| change.entry.is_some()).map(|(path, _)| path)
    }

    /// Drops the changes of [`Self::queued_entries`]. Half a rename would be a deletion, so the old path is checked again instead.
    pub(super) fn withdraw_entries(&mut self, now: Time, top: &RelPath) {
        for path in self.queued_entries(top).cloned().collect::<Vec<_>>() {
            if let Some(from) = self.unpublished.remove(&path).and_then(|change| change.from) {
                self.withdraw_deletion(now, from);
            }
        }
    }

    /// Replaces the queued deletions of a path and of its directories with checks.
    fn withdraw_deletion(&mut self, now: Time, mut path: RelPath) {
        while self.unpublished.get(&path).is_some_and(|change| change.entry.is_none()) {
            self.unpublished.remove(&path);
            self.recheck(now, path.clone());
            path = path.parent().unwrap_or_default();
        }
    }

    /// Drops the unpublished change of a path that was scanned again, and corrects those below it.
    pub(super) fn withdraw_change(&mut self, now: Time, path: &RelPath, is_directory: bool) {
        let change = self.unpublished.remove(path);
        if change.is_some() {
            self.withdraw_deletion(now, path.parent().unwrap_or_default());
        }
        if !is_directory {
            self.withdraw_entries(now, path);
        } else if change.is_some_and(|change| !change.entry.as_ref().is_some_and(Entry::is_directory)) {
            self.listings.insert(path.clone());
        }
    }

    /// Schedules a check of a path that may have changed.
    pub(super) fn schedule_check(&mut self, now: Time, path: RelPath, writer: Writer) {
        if path.is_root() {
            return self.scan(now, path); // the root directory is not in the index, so check its children
        }
        let check = Check::at(now, writer);
        let sooner = |before: &mut Check| {
            // Do not shorten the retry delay of a file that changed while it was being read, or the wait for a program that keeps writing.
            let keeps_writing = before.deadline.is_some() && [before.writer, writer] == [Writer::MayWrite; 2];
            if before.tries == 0 && !keeps_writing {
                before.due = before.due.min(check.due);
            }
            before.is_second = false; // the path changed again, so ignore the result of the earlier check
            if matches!(writer, Writer::Closed(_)) {
                before.writer = writer;
            }
        };
        self.checks.entry(path).and_modify(sooner).or_insert(check);
    }

    pub(super) fn recheck(&mut self, now: Time, path: RelPath) {
        self.schedule_check(now, path, Writer::Unknown);
    }

    /// Schedules a check of a path after a short delay, so that other work can finish first.
    pub(super) fn check_soon(&mut self, now: Time, path: RelPath) {
        let check = Check::at(now + BUSY_DELAY, Writer::Unknown);
        self.checks.entry(path).and_modify(|before| before.due = before.due.max(check.due)).or_insert(check);
    }

    /// Schedules a recursive scan of a directory.
    pub(super) fn scan(&mut self, now: Time, directory: RelPath) {
        if !directory.is_root() {
            self.checks.entry(directory.clone()).or_insert(Check::at(now, Writer::Unknown));
        }
        self.listings.insert(directory);
    }
}
