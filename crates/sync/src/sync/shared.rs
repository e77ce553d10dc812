//! The state that all parts of the engine share, including the disk, the clock, the history and the index.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::io;
use std::ops::Range;
use std::time::Duration;

use ed25519_dalek::SigningKey;

use super::copies::OwnCopies;
use super::deletes::{Deletes, Verdict};
use super::index::{Index, IndexEntry, Stamp, git_dir_of_object};
use super::late::LateWrites;
use super::log::Log;
use super::notice::{Notice, Trouble};
use super::peer::{Peer, Push};
use super::todo::{LocalChange, Todo, Writer};
use crate::folder::{FileHasher, FileSystem, IgnoreRules, Manifest, Stat, Store};
use crate::merge::{Author, Batch, Change, ContentId, DeviceId, Entry, EventId, History, RelPath, WallTime};
use netbelt_machines::mutant;
use netbelt_machines::protocol::Time;

/// Delay before the first retry after an error at a path. Each further failure doubles the delay.
const MIN_BACKOFF: Duration = Duration::from_millis(500);
const MAX_BACKOFF: Duration = Duration::from_secs(60);
/// Minimum interval between periodic saves of the index.
pub(super) const SAVE_INTERVAL: Duration = Duration::from_millis(200);
/// Maximum number of files that are flushed individually. For more files, the whole file system is flushed.
pub(super) const MAX_SINGLE_FLUSHES: usize = 16;
/// Delay before a failed save of the index is retried.
const SAVE_RETRY_DELAY: Duration = Duration::from_secs(5);

/// Retention limits for old versions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Keep {
    /// How long a version is kept after it was replaced or deleted.
    pub age: Duration,
    /// Maximum total size of the old versions. The oldest are removed first.
    pub bytes: u64,
}

/// The current time, as supplied by the caller.
#[derive(Clone, Copy, Debug, Default)]
pub struct Clock {
    /// Monotonic time, for deadlines.
    pub now: Time,
    /// Wall-clock time, for the timestamps of events.
    pub wall: WallTime,
}

/// State of the recovery after a crash.
#[derive(Default)]
pub(super) struct Recovery {
    /// Paths where the engine may have written a file just before the crash, without updating the index. The value lists the events that
    /// produced the path's previous version, and is empty if those events are unknown.
    pub(super) old_paths: BTreeMap<RelPath, Vec<EventId>>,
    /// Paths that were removed from the index because they were unreadable after a power failure.
    pub(super) unreadable: BTreeSet<RelPath>,
    /// Paths where the engine does not know which version the user has edited. Such an edit is published, but supersedes no version.
    pub(super) unknown_base: BTreeSet<RelPath>,
}

/// State shared by all parts of the engine. The parts communicate only through this struct or through the engine.
pub(super) struct Shared<F: FileSystem> {
    pub(super) disk: F,
    pub(super) clock: Clock,
    pub(super) key: SigningKey,
    pub(super) author: Author,
    /// All events, and the file tree that results from them.
    pub(super) history: History,
    pub(super) log: Log<F>,
    /// The last scanned state of the disk.
    pub(super) index: Index<F>,
    pub(super) store: Store,
    pub(super) rules: IgnoreRules,
    pub(super) buffer: Vec<u8>,
    /// Paths that cannot be synchronised at present, with their errors.
    pub(super) path_errors: BTreeMap<RelPath, Trouble>,
    pub(super) notices: VecDeque<Notice>,
    pub(super) todo: Todo,
    pub(super) deletes: Deletes,
    pub(super) keep: Keep,
    /// Total size of the files that were deleted at the request of peers. Each clean-up of old versions resets the total.
    pub(super) deleted_bytes: u64,
    pub(super) recovery: Recovery,
    /// True if the disk was full, so old versions must be removed to free space.
    pub(super) needs_space: bool,
    /// Earliest time for the next attempt to free space.
    pub(super) free_space_at: Time,
    pub(super) late: LateWrites,
    pub(super) copies: OwnCopies,
    pub(super) has_new_rules: bool,
    /// True if the version store may hold content that the `forget` command must erase.
    pub(super) has_to_forget: bool,
    /// Earliest time for the next periodic save of the index.
    pub(super) save_at: Time,
    /// A spare random id for the synchronised directory. The engine switches to the spare id if it finds that a copy of the directory also
    /// uses the current id (`author.incarnation`).
    pub(super) next_incarnation: u64,
    /// Connected peers and their send queues.
    pub(super) peers: BTreeMap<DeviceId, Peer>,
    /// True if the engine has restarted after a crash and has not completed its first full scan.
    pub(super) is_recovering: bool,
    /// True if the computer may have lost power since the engine last ran, so recent writes may be missing from the disk.
    pub(super) lost_power: bool,
    /// True if the directory was copied or restored from a backup, and the first full scan is not complete. Files may be missing.
    pub(super) is_copy: bool,
    pub(super) next_temp: u64,
}

impl<F: FileSystem> Shared<F> {
    /// Records an error at a path and schedules a retry. The user is notified once per distinct error.
    pub(super) fn record_error(&mut self, path: RelPath, why: &io::Error) {
        // If the OS reports a full disk, always request a clean-up. The engine also raises this error itself when it predicts that a
        // download will not fit. In that case, request a clean-up only if backup copies of current files take up space.
        let is_full = matches!(why.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded);
        self.needs_space |= is_full && (why.raw_os_error().is_some() || self.copies.uses_space());
        match why.kind() {
            io::ErrorKind::CrossesDevices => {
                self.record_error_message(path, "sync-peer writes no changes into a file system that is mounted here");
            }
            _ => self.record_error_message(path, why.to_string()),
        }
    }

    /// Like `record_error`, but takes a message instead of an I/O error.
    pub(super) fn record_error_message(&mut self, path: RelPath, why: impl Into<String>) {
        let (now, why) = (self.clock.now, why.into());
        let before = self.path_errors.get(&path);
        if before.is_none_or(|before| before.why != why) {
            self.notices.push_back(Notice::Skipped { path: path.clone(), why: why.clone() });
        }
        let (backoff, retry_at) = match before {
            None => (MIN_BACKOFF, now + MIN_BACKOFF),
            // A retry is already scheduled, so keep the current backoff.
            Some(before) if !before.is_retrying => (before.backoff, before.retry_at),
            Some(before) => {
                let backoff = (2 * before.backoff).min(MAX_BACKOFF);
                (backoff, now + backoff)
            }
        };
        self.path_errors.insert(path, Trouble { why, backoff, retry_at, is_retrying: false });
    }

    /// Returns an unused temporary path for staging a file or directory.
    pub(super) fn new_temp(&mut self) -> RelPath {
        self.next_temp += 1;
        RelPath::private(&format!("tmp/{}", self.next_temp))
    }

    /// Returns an unused temporary path for a user's file. The engine moves a file to such a path while it installs the replacement. Crash
    /// recovery preserves the files at these paths, whereas it deletes other temporary files.
    pub(super) fn new_aside(&mut self) -> RelPath {
        self.next_temp += 1;
        RelPath::private(&format!("tmp/x{}", self.next_temp))
    }

    /// Hashes a whole file into a manifest. Returns `None` if the file's size differs from `size`.
    pub(super) fn read_manifest(&mut self, path: &RelPath, size: u64) -> io::Result<Option<Manifest>> {
        let (file, mut hasher) = (self.disk.open(path)?, FileHasher::new(size, &Manifest::default()));
        while hasher.work(&self.disk, &file, &mut self.buffer)? {}
        Ok(hasher.finish())
    }

    /// Returns true if the file has this content. Reads the whole file.
    pub(super) fn has_content(&mut self, path: &RelPath, size: u64, content: ContentId) -> io::Result<bool> {
        Ok(self.read_manifest(path, size)?.is_some_and(|manifest| manifest.content() == content))
    }

    /// Returns the path and all indexed paths below it.
    pub(super) fn with_all_below(&self, path: &RelPath) -> Vec<RelPath> {
        let below = self.index.range(path).map(|(path, _)| path.clone());
        [path.clone()].into_iter().chain(below).collect()
    }

    /// Returns the index entry of a path, or `None` if the path has changed on the disk since it was indexed.
    pub(super) fn entry_if_unchanged(&self, path: &RelPath) -> io::Result<Option<IndexEntry>> {
        let Some(known) = self.index.get(path) else { return Ok(None) };
        let stat = self.disk.find(path)?.map(|stat| Stamp::of(&stat));
        let is_same = match (&known.on_disk.entry, stat, known.stamp) {
            (Entry::Directory { .. }, Some(now), Some(_)) => now.is_directory,
            (Entry::File { .. } | Entry::Symlink { .. }, now, seen) => now.is_some() && now == seen,
            (Entry::Directory { .. }, _, _) => false,
        };
        Ok(is_same.then(|| known.clone()))
    }

    /// Returns true if `content` is the latest version of `path` but is not on the disk yet.
    pub(super) fn lacks_content(&self, path: &RelPath, content: ContentId) -> bool {
        let has_content = |entry: &Entry| matches!(entry, Entry::File { content: other, .. } if *other == content);
        self.history.tree().at(path).is_some_and(|node| has_content(&node.entry))
            && !self.index.get(path).is_some_and(|known| has_content(&known.on_disk.entry))
    }

    /// Returns true if the directory is on a different device than before and its files are missing. This means that a disk was unmounted,
    /// or that another disk was mounted over it. The device number alone proves nothing, because it can change with each boot.
    pub(super) fn is_unmounted(&self, directory: &RelPath) -> bool {
        let Some(before) = self.index.get(directory).and_then(|known| known.stamp) else { return false };
        let Ok(now) = self.disk.stat(directory) else { return false };
        if now.device == before.device {
            return false;
        }
        let is_in_it = |(path, _): &(&RelPath, &IndexEntry)| path.parent().as_ref() == Some(directory);
        let is_same = |(path, known): (&RelPath, &IndexEntry)| {
            let is_it = |stat: Stat| now.inode == before.inode || known.stamp.is_some_and(|it| it.inode == stat.inode);
            self.disk.find(path).is_ok_and(|stat| stat.is_some_and(is_it))
        };
        let is_missing = |(path, _): (&RelPath, &IndexEntry)| !matches!(self.disk.find(path), Ok(Some(_)));
        // A new device number alone does not prove an unmount, because the user may have copied all files to a new disk. So at least one of
        // the directory's indexed files must also be missing.
        let known = || self.index.range(directory).filter(is_in_it);
        known().any(is_missing) && !known().any(is_same)
    }

    /// Returns true if the file version in the index entry `known` is still current, either at its own path or as a conflict copy.
    pub(super) fn is_live_version(&self, known: &IndexEntry) -> bool {
        known.on_disk.base.iter().any(|event| self.history.is_live(event))
    }

    /// Appends changes to the event log, but does not send them to peers. Returns `Ok(Err(_))` if the disk is full. The event log is then
    /// unchanged.
    pub(super) fn write_events(&mut self, mut changes: Vec<Change>) -> io::Result<Result<Vec<Batch>, io::Error>> {
        let (before, mut after, mut batches) = (self.log.batches(), self.history.tip(self.author), Vec::new());
        if mutant!("sync_sequence_used_twice") {
            let tip = after.and_then(|(_, tip)| self.history.get(&tip));
            after = tip.and_then(|tip| Some((tip.seq - 1, tip.prev?)));
        }
        while !changes.is_empty() {
            let rest = changes.split_off(Batch::fits(&changes));
            let (batch, text) = Batch::write(&self.key, self.author, after, self.clock.wall, changes);
            if let Err(error) = self.log.append(&self.disk, &text) {
                self.log.truncate(&self.disk, before)?;
                return Ok(Err(error));
            }
            after = batch.events.last().map(|event| (event.seq, event.id));
            batches.push(batch);
            changes = rest;
        }
        Ok(Ok(batches))
    }

    /// Returns true if the content is available locally, either in a current file or as an old version.
    pub(super) fn is_local(&self, content: ContentId, size: u64) -> io::Result<bool> {
        // Check the disk too, because a deleted file stays in the index until its deletion is published.
        let is_there = |path| matches!(self.disk.find(path), Ok(Some(_)));
        Ok(size == 0
            || self.index.with_content(content).any(is_there)
            || self.store.has_content(&self.disk, content)?)
    }

    /// Copies `range` of the source file into the target file at `offset`, and skips holes. The target range must be a hole.
    pub(super) fn copy_data(&self, from: &F::File, range: Range<u64>, to: &F::File, offset: u64) -> io::Result<()> {
        let mut at = range.start;
        while let Some(data) = self.disk.next_data(from, at)?.filter(|data| data.start < range.end) {
            let data = data.start.max(at)..data.end.min(range.end);
            at = data.end;
            let offset = offset + (data.start - range.start);
            self.disk.copy(from, data, to, offset)?;
        }
        Ok(())
    }

    pub(super) fn recheck(&mut self, path: RelPath) {
        self.todo.recheck(self.clock.now, path);
    }

    /// Schedules a scan of a path that a program may be writing. Does nothing if a scan of the path is already scheduled, so that repeated
    /// calls cannot postpone the scan.
    pub(super) fn touch(&mut self, path: RelPath) {
        if !self.todo.checks.contains_key(&path) {
            self.todo.schedule_check(self.clock.now, path, Writer::MayWrite);
        }
    }

    /// Schedules a check of a path after a short delay, so that other work can finish first.
    pub(super) fn check_soon(&mut self, path: RelPath) {
        self.todo.check_soon(self.clock.now, path);
    }

    /// Returns true between a power failure and the end of the next full scan. During this time, recent writes may be missing from the
    /// disk.
    pub(super) const fn may_have_lost_writes(&self) -> bool {
        self.is_recovering && self.lost_power
    }

    /// Returns how many events of the history have been applied to the index. Returns `None` during recovery from a power failure.
    pub(super) fn indexed_events(&self) -> Option<usize> {
        (!self.may_have_lost_writes()).then(|| self.history.count())
    }

    /// Queues a new batch of events for sending to the peers. If the batch came from a peer (`from`), that peer is skipped.
    pub(super) fn announce(&mut self, number: usize, from: Option<DeviceId>, contents: &[ContentId]) {
        for (_, peer) in self.peers.iter_mut().filter(|(id, peer)| Some(**id) != from && peer.has_sent_known) {
            peer.push_queue.push_back(Push::Batch { number, contents: contents.to_vec(), is_old: false });
        }
    }

    /// Flushes all files to disk, and marks them as flushed in the index.
    pub(super) fn flush_all(&mut self) -> io::Result<()> {
        self.disk.sync_all()?;
        while !self.index.mark_some_flushed() {
            self.save_index();
        }
        Ok(())
    }

    pub(super) fn save_index_if_due(&mut self) {
        if self.clock.now >= self.save_at && self.index.is_dirty() {
            self.save_index();
        }
    }

    pub(super) fn save_index(&mut self) {
        self.save_at = self.clock.now + SAVE_INTERVAL;
        if let Err(error) = self.index.save(&self.disk, self.indexed_events(), false) {
            self.save_at = self.clock.now + SAVE_RETRY_DELAY;
            self.record_error(RelPath::private("index"), &error);
        }
    }

    /// Publishes changes to the peers before the engine applies them to the local files. Returns `Ok(Err(_))` if the disk is full. Nothing
    /// is published in that case.
    pub(super) fn publish_before_install(&mut self, changes: Vec<Change>) -> io::Result<io::Result<()>> {
        // The saved index records how many events it covers. After a crash, recovery assumes that any later events of this device were
        // already applied to the files. That would be wrong for `changes`, so first save the index with a count that covers all events.
        if let Err(error) = self.index.save(&self.disk, self.indexed_events().and(Some(usize::MAX)), false) {
            return Ok(Err(error));
        }
        let before = self.log.batches();
        let batches = match self.write_events(changes)? {
            Ok(batches) => batches,
            Err(error) => {
                self.save_index();
                return Ok(Err(error));
            }
        };
        self.log.sync(&self.disk)?;
        for (number, batch) in (before..).zip(batches) {
            self.history.add(batch).expect("it comes after all that is known");
            self.announce(number, None, &[]);
        }
        self.save_index();
        Ok(Ok(()))
    }

    /// Queues delete events for the missing paths. Returns false if the user must confirm the deletion first.
    pub(super) fn delete(&mut self, missing: BTreeSet<RelPath>) -> bool {
        if missing.is_empty() {
            return true;
        }
        let moved: BTreeSet<_> = self.todo.unpublished.values().filter_map(|found| found.from.as_ref()).collect();
        let is_file = |path: &RelPath| {
            self.index.get(path).is_some_and(|known| matches!(known.on_disk.entry, Entry::File { .. }))
                && !moved.contains(path)
        };
        // Do not count a missing git object as deleted if its repository still exists, because git has only packed the object.
        let is_packed = |path: &RelPath| {
            let head = git_dir_of_object(path).and_then(|git| git.join(b"HEAD").ok());
            head.is_some_and(|head| matches!(self.disk.find(&head), Ok(Some(_))))
        };
        let queued_deletions =
            self.todo.unpublished.iter().filter(|(path, found)| found.entry.is_none() && is_file(path));
        let queued_deletions = queued_deletions.filter(|(path, _)| git_dir_of_object(path).is_none()).count();
        let files = missing.iter().filter(|path| is_file(path) && !is_packed(path)).cloned().collect();
        if self.judge_deletion(&files, self.index.user_files() - queued_deletions) == Verdict::Hold {
            self.deletes.held.extend(missing);
            return false;
        }
        self.deletes.record(self.clock.now, self.index.user_files());
        for path in missing {
            self.deletes.held.remove(&path); // the deletion may have been waiting for confirmation
            self.todo.unpublished.insert(path, LocalChange { entry: None, stamp: None, is_racy: false, from: None });
        }
        true
    }

    /// Decides whether deleting the files in `deleted` needs confirmation. If so, sets `is_held` in their index entries and notifies the
    /// user.
    pub(super) fn judge_deletion(&mut self, deleted: &BTreeSet<RelPath>, files: usize) -> Verdict {
        let was_held = deleted.iter().any(|path| self.index.get(path).is_some_and(|known| known.is_held));
        let verdict = self.deletes.judge(self.clock.now, deleted, files, was_held);
        if verdict == Verdict::Hold {
            for path in deleted {
                if let Some(known) = self.index.get(path).cloned() {
                    self.index.put(path.clone(), IndexEntry { is_held: true, ..known });
                }
            }
            self.notices.push_back(Notice::Doubtful { files: deleted.len(), of: files });
        }
        verdict
    }

    /// Schedules a new check of all deletions that wait for the user's confirmation. They must be checked together, because a subset may be
    /// too small to count as a mass deletion.
    pub(super) fn judge_held_again(&mut self) {
        for path in std::mem::take(&mut self.deletes.held) {
            self.recheck(path.clone());
            self.todo.wanted.insert(path);
        }
    }
}
