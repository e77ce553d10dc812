//! The engine's work queues: paths to scan, local changes to publish, and remote changes to apply.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use netbelt_wire::time::Time;

use super::index::Stamp;
use crate::merge::{Batch, ContentId, Entry, RelPath, WallTime};

/// Delay before a missing path counts as deleted, because many editors save a file by replacing it.
pub(super) const DEBOUNCE: Duration = Duration::from_millis(300);
/// Initial delay before a file is read again if it changed during the read. The delay doubles with each attempt.
pub(super) const BUSY_DELAY: Duration = Duration::from_millis(200);
/// A file that may still be open for writing is read once it has been unchanged for this time.
const WRITE_QUIET_PERIOD: Duration = Duration::from_secs(2);

/// Delay before the engine tries again to apply a remote change to a path that has changed locally.
pub(super) const INSTALL_RETRY_DELAY: Duration = Duration::from_millis(200);

/// Minimum interval between two published changes of one file. While the file keeps changing, the interval doubles up to `MAX_INTERVAL`.
const MIN_INTERVAL: Duration = Duration::from_secs(1);
const MAX_INTERVAL: Duration = Duration::from_secs(10);

/// A small file that its writer has closed keeps `MIN_INTERVAL` for this many changes. It regains one in each `MAX_INTERVAL`, so a file
/// that changes for ever gets no more versions than without them.
const PROMPT_CHANGES: u32 = 60;

/// How long installs wait for the next batch of a rename.
const PATIENCE: Duration = Duration::from_millis(500);
/// The limit of all these waits, because a peer can go on moving files for ever.
const LONGEST_WAIT: Duration = Duration::from_secs(3);

/// `LONGEST_WAIT` grows by this for each file that has moved, and `PATIENCE` by a twentieth of it.
const WAIT_PER_FILE: Duration = Duration::from_micros(300);

/// Other modules can read the queues, but change them only through methods.
#[derive(Default)]
pub(super) struct Todo {
    /// Paths that are scheduled to be checked for local changes.
    checks: BTreeMap<RelPath, Check>,
    listings: BTreeSet<RelPath>,
    /// Local changes that are not published yet.
    unpublished: BTreeMap<RelPath, LocalChange>,
    wanted: InstallQueue,
    moves: Moves,
    fresh: Fresh,
    /// New files of the user that equal the version of a peer, except for their attributes.
    twins: BTreeSet<RelPath>,
    /// Earliest time at which the engine may apply the next remote change to the disk.
    install_at: Time,
    /// Rate limits for publishing files that have changed recently.
    throttles: BTreeMap<RelPath, Throttle>,
    /// The time at which each file has regained all its `PROMPT_CHANGES`. It outlasts the throttle.
    refilled_at: BTreeMap<RelPath, Time>,
    /// The time of the latest write that a check has found.
    last_write: WallTime,
}

/// The fields of [`Todo`] that hold pending work.
pub(super) struct Queues<'a> {
    pub(super) checks: &'a BTreeMap<RelPath, Check>,
    pub(super) listings: &'a BTreeSet<RelPath>,
    pub(super) unpublished: &'a BTreeMap<RelPath, LocalChange>,
    pub(super) wanted: &'a InstallQueue,
    pub(super) moves: &'a Moves,
}

/// Paths whose remote changes are not on the disk yet. Blocked paths are kept apart from ready ones, because thousands may be blocked.
#[derive(Debug, Default)]
pub(super) struct InstallQueue {
    ready: BTreeSet<RelPath>,
    /// Paths that cannot be updated yet, usually because their content has not arrived.
    waiting: BTreeSet<RelPath>,
}

impl InstallQueue {
    fn insert(&mut self, path: RelPath) {
        if !self.waiting.contains(&path) {
            self.ready.insert(path);
        }
    }

    fn remove(&mut self, path: &RelPath) {
        self.ready.remove(path);
        self.waiting.remove(path);
    }

    fn contains(&self, path: &RelPath) -> bool {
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
    fn wait(&mut self, path: &RelPath) {
        if let Some(path) = self.ready.take(path) {
            self.waiting.insert(path);
        }
    }

    /// Marks a blocked path as ready for another attempt.
    fn wake(&mut self, path: &RelPath) {
        if let Some(path) = self.waiting.take(path) {
            self.ready.insert(path);
        }
    }
}

impl Extend<RelPath> for InstallQueue {
    fn extend<T: IntoIterator<Item = RelPath>>(&mut self, paths: T) {
        for path in paths {
            self.insert(path);
        }
    }
}

/// The small contents that the scan has just read, which spare the first peer's push a second read.
#[derive(Default)]
struct Fresh {
    contents: BTreeMap<ContentId, Vec<u8>>,
    bytes: usize,
}

impl Fresh {
    const MAX_BYTES: usize = 6 << 20;
    const MAX_CONTENTS: usize = 4096;

    fn put(&mut self, content: ContentId, bytes: &[u8]) {
        if self.bytes < Self::MAX_BYTES
            && self.contents.len() < Self::MAX_CONTENTS
            && self.contents.insert(content, bytes.to_vec()).is_none()
        {
            self.bytes += bytes.len();
        }
    }

    fn take(&mut self, content: ContentId) -> Option<Vec<u8>> {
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
    fn note(&mut self, batch: &Batch, is_indexed: impl Fn(&RelPath) -> bool) {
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
                last = Some(from.clone());
                self.until = None;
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
    /// True if only a listing has missed the path, so nobody waits for its content.
    pub(super) is_from_listing: bool,
    /// Number of reads that failed because the file changed during the read.
    pub(super) tries: u32,
    /// Time after which the file is read even if a program is still writing it.
    pub(super) deadline: Option<Time>,
    /// The inode and the modification time of the file at the previous check.
    pub(super) seen: Option<(u64, WallTime)>,
}

impl Check {
    pub(super) const fn at(due: Time, writer: Writer) -> Self {
        Self { due, writer, is_second: false, is_from_listing: false, tries: 0, deadline: None, seen: None }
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
struct Throttle {
    next: Time,
    /// Replaces `next` for a small file that its writer has closed.
    next_if_saved: Time,
    interval: Duration,
}

impl Throttle {
    /// Returns true if the file has been unchanged for long enough that its next change can be published immediately.
    fn has_expired(&self, now: Time) -> bool {
        now > self.next + self.interval
    }
}

impl Todo {
    /// Starts with a scan of the whole directory.
    pub(super) fn new(wanted: InstallQueue) -> Self {
        Self { wanted, listings: BTreeSet::from([RelPath::root()]), ..Self::default() }
    }

    pub(super) const fn queues(&self) -> Queues<'_> {
        // The pattern has no `..`, so that a new field does not compile. If it holds work, it belongs in `Queues`.
        #[rustfmt::skip]
        let Self {
            checks, listings, unpublished, wanted, moves,
            fresh: _, twins: _, install_at: _, throttles: _, refilled_at: _, last_write: _,
        } = self;
        Queues { checks, listings, unpublished, wanted, moves }
    }

    pub(super) fn on_idle(&mut self) {
        self.twins.clear();
        self.fresh = Fresh::default();
    }
}

/// What must be scanned.
impl Todo {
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

    pub(super) const fn listings(&self) -> &BTreeSet<RelPath> {
        &self.listings
    }

    /// Like [`Self::scan`], without a check of the directory itself.
    pub(super) fn list(&mut self, directory: RelPath) {
        self.listings.insert(directory);
    }

    pub(super) fn list_all(&mut self, directories: impl IntoIterator<Item = RelPath>) {
        self.listings.extend(directories);
    }

    pub(super) fn next_listing(&mut self) -> Option<RelPath> {
        self.listings.pop_first()
    }

    pub(super) fn remove_listing(&mut self, directory: &RelPath) {
        self.listings.remove(directory);
    }

    pub(super) const fn checks(&self) -> &BTreeMap<RelPath, Check> {
        &self.checks
    }

    pub(super) fn has_check(&self, path: &RelPath) -> bool {
        self.checks.contains_key(path)
    }

    /// Replaces any check that the path has.
    pub(super) fn set_check(&mut self, path: RelPath, check: Check) {
        self.checks.insert(path, check);
    }

    /// Keeps any check that the path has.
    pub(super) fn ensure_check(&mut self, path: RelPath, check: Check) {
        self.checks.entry(path).or_insert(check);
    }

    pub(super) fn remove_check(&mut self, path: &RelPath) {
        self.checks.remove(path);
    }

    pub(super) fn next_check_at(&self) -> Option<Time> {
        self.checks.values().map(|check| check.due).min()
    }

    pub(super) fn due_checks(&self, now: Time) -> impl Iterator<Item = (RelPath, Check)> {
        self.checks.iter().filter(move |(_, check)| check.due <= now).map(|(path, check)| (path.clone(), *check))
    }

    /// Makes the checks at and below `top` due that were postponed to exactly `until`.
    pub(super) fn release_checks(&mut self, now: Time, top: &RelPath, until: Time) {
        let inside = self.checks.range_mut(top..).take_while(|(path, _)| *path == top || path.is_below(top));
        for (_, check) in inside.filter(|(_, check)| check.due == until) {
            check.due = now;
        }
    }

    /// Cancels the rate limits, and makes the checks due that wait for them.
    pub(super) fn hurry(&mut self, now: Time) {
        self.throttles.clear();
        let is_throttled = |check: &&mut Check| check.tries == 0 && !check.is_second && check.deadline.is_none();
        for check in self.checks.values_mut().filter(is_throttled) {
            check.due = check.due.min(now);
        }
    }

    /// Lets the scan read indexed files although programs are writing them.
    pub(super) fn end_writer_waits(&mut self, now: Time, is_indexed: impl Fn(&RelPath) -> bool) {
        for (path, check) in &mut self.checks {
            if !check.is_second && is_indexed(path) {
                check.due = check.due.min(now);
                check.deadline = Some(now);
            }
        }
    }

    pub(super) const fn last_write(&self) -> WallTime {
        self.last_write
    }

    pub(super) fn note_write(&mut self, at: WallTime) {
        self.last_write = self.last_write.max(at);
    }
}

/// What must be published.
impl Todo {
    pub(super) const fn unpublished(&self) -> &BTreeMap<RelPath, LocalChange> {
        &self.unpublished
    }

    pub(super) fn queue_change(&mut self, path: RelPath, change: LocalChange) {
        self.unpublished.insert(path, change);
    }

    pub(super) fn take_changes(&mut self) -> BTreeMap<RelPath, LocalChange> {
        std::mem::take(&mut self.unpublished)
    }

    /// Unlike [`Self::withdraw_change`], this affects no other path.
    pub(super) fn remove_change(&mut self, path: &RelPath) {
        self.unpublished.remove(path);
    }

    pub(super) fn retain_changes(&mut self, mut keeps: impl FnMut(&RelPath, &LocalChange) -> bool) {
        self.unpublished.retain(|path, change| keeps(path, change));
    }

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

    /// Delays the next change of a file that was just published.
    pub(super) fn throttle(&mut self, now: Time, path: RelPath) {
        let pace = self.throttles.get(&path).filter(|pace| !pace.has_expired(now));
        let interval = pace.map_or(MIN_INTERVAL, |pace| (2 * pace.interval).min(MAX_INTERVAL));
        let mut next_if_saved = now + MIN_INTERVAL;
        if pace.is_some() {
            let refilled_at = self.refilled_at.entry(path.clone()).or_insert(now);
            let spent = now + MAX_INTERVAL * PROMPT_CHANGES;
            // Further changes count too, or each regained one would add a version to those of the full interval.
            *refilled_at = (now.max(*refilled_at) + MAX_INTERVAL).min(spent + MAX_INTERVAL * 2);
            if *refilled_at > spent {
                next_if_saved = now + interval;
            }
        }
        self.throttles.insert(path, Throttle { next: now + interval, next_if_saved, interval });
    }

    pub(super) fn is_throttled(&self, path: &RelPath) -> bool {
        self.throttles.contains_key(path)
    }

    /// `is_saved` is true for a small file that its writer has closed.
    pub(super) fn throttled_until(&self, path: &RelPath, is_saved: bool) -> Option<Time> {
        self.throttles.get(path).map(|pace| if is_saved { pace.next_if_saved } else { pace.next })
    }

    /// Drops the rate limits that have expired. Returns true if there were any.
    pub(super) fn prune_throttles(&mut self, now: Time) -> bool {
        self.refilled_at.retain(|_, at| *at > now);
        let before = self.throttles.len();
        self.throttles.retain(|_, pace| !pace.has_expired(now));
        self.throttles.len() < before
    }

    pub(super) fn put_fresh(&mut self, content: ContentId, bytes: &[u8]) {
        self.fresh.put(content, bytes);
    }

    pub(super) fn take_fresh(&mut self, content: ContentId) -> Option<Vec<u8>> {
        self.fresh.take(content)
    }

    pub(super) fn note_twin(&mut self, path: RelPath) {
        self.twins.insert(path);
    }

    pub(super) fn is_twin(&self, path: &RelPath) -> bool {
        self.twins.contains(path)
    }
}

/// What must be installed.
impl Todo {
    pub(super) const fn wanted(&self) -> &InstallQueue {
        &self.wanted
    }

    pub(super) fn is_wanted(&self, path: &RelPath) -> bool {
        self.wanted.contains(path)
    }

    /// Queues a path that may differ from the merged tree. A blocked path stays blocked.
    pub(super) fn want(&mut self, path: RelPath) {
        self.wanted.insert(path);
    }

    pub(super) fn want_all(&mut self, paths: impl IntoIterator<Item = RelPath>) {
        self.wanted.extend(paths);
    }

    pub(super) fn remove_wanted(&mut self, path: &RelPath) {
        self.wanted.remove(path);
    }

    /// Blocks a wanted path until [`Self::wake`].
    pub(super) fn wait(&mut self, path: &RelPath) {
        self.wanted.wait(path);
    }

    pub(super) fn wake(&mut self, path: &RelPath) {
        self.wanted.wake(path);
    }

    pub(super) const fn install_at(&self) -> Time {
        self.install_at
    }

    pub(super) const fn pause_installs_until(&mut self, at: Time) {
        self.install_at = at;
    }

    pub(super) const fn moves(&self) -> &Moves {
        &self.moves
    }

    pub(super) fn has_moves(&self) -> bool {
        !self.moves.directories.is_empty()
    }

    pub(super) fn note_moves(&mut self, batch: &Batch, is_indexed: impl Fn(&RelPath) -> bool) {
        self.moves.note(batch, is_indexed);
    }

    /// Returns true while the events of a rename are still arriving. The first call starts the wait.
    pub(super) fn waits_for_moves(
        &mut self,
        now: Time,
        indexed_paths: usize,
        is_in_tree: impl Fn(&RelPath) -> bool,
    ) -> bool {
        let moves = &mut self.moves;
        if moves.directories.is_empty() {
            return false;
        }
        let extra = WAIT_PER_FILE * moves.files.min(indexed_paths) as u32;
        let latest = *moves.since.get_or_insert(now) + LONGEST_WAIT + extra;
        moves.directories.keys().any(is_in_tree)
            && now < *moves.until.get_or_insert(latest.min(now + PATIENCE + extra / 20))
    }

    pub(super) fn take_moves(&mut self) -> Moves {
        std::mem::take(&mut self.moves)
    }
}
