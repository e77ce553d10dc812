//! The state that all parts of the engine share, including the disk, the clock, the history and the index.

use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::ops::Range;
use std::time::Duration;

use netbelt_wire::time::Time;

use super::clock::Clock;
use super::connection::peer::{Peer, Push};
use super::index::{Index, IndexEntry, Stamp};
use super::notice::Notice;
use super::rules::{Editor, Rules};
use super::state::journal::Journal;
use super::state::recovery::Recovery;
use super::state::role::Role;
use super::state::scan::ScanState;
use super::state::scratch::Scratch;
use super::state::versions::Versions;
use super::todo::{Todo, Writer};
use super::troubles::Troubles;
use crate::folder::{FileHasher, FileSystem, IgnoreRules, Kind, Manifest, Stat, is_full};
use crate::merge::{Added, Batch, Change, ContentId, DeviceId, Entry, Recall, RelPath};

/// Minimum interval between periodic saves of the index.
pub(super) const SAVE_INTERVAL: Duration = Duration::from_millis(200);
/// Delay before a failed save of the index is retried.
const SAVE_RETRY_DELAY: Duration = Duration::from_secs(5);

/// State shared by all parts of the engine. The parts communicate only through this struct or through the engine.
pub(super) struct Shared<F: FileSystem> {
    pub(super) disk: F,
    pub(super) clock: Clock,
    pub(super) role: Role,
    pub(super) journal: Journal<F>,
    /// The last scanned state of the disk.
    pub(super) index: Index<F>,
    /// Earliest time for the next periodic save of the index.
    pub(super) save_at: Time,
    pub(super) versions: Versions,
    pub(super) scan: ScanState,
    pub(super) rules: Rules,
    pub(super) recovery: Recovery,
    pub(super) todo: Todo,
    pub(super) troubles: Troubles,
    pub(super) notices: VecDeque<Notice>,
    /// Connected peers and their send queues.
    pub(super) peers: BTreeMap<DeviceId, Peer>,
    pub(super) scratch: Scratch,
}

impl<F: FileSystem> Shared<F> {
    /// Records an error at a path and schedules a retry. The user is notified once per distinct error.
    pub(super) fn record_error(&mut self, path: RelPath, why: &io::Error) {
        match why.kind() {
            io::ErrorKind::CrossesDevices => {
                self.record_error_message(path, "sync-peer writes no changes into a file system that is mounted here");
            }
            _ if is_full(why) => {
                self.versions.space_mut().on_record_refused();
                self.wait_for_room(&path, why);
            }
            _ => self.record_error_message(path, why.to_string()),
        }
    }

    /// Like `record_error`, for a content that could not be written. It has no claim to the reserve.
    pub(super) fn record_content_error(&mut self, path: RelPath, why: &io::Error) {
        match is_full(why) {
            true if self.todo.is_wanted(&path) => self.wait_for_room(&path, why),
            true => self.record_error_message(path, why.to_string()),
            false => self.record_error(path, why),
        }
    }

    fn wait_for_room(&mut self, path: &RelPath, why: &io::Error) {
        let is_new_path = !self.troubles.has(path) && self.index.get(path).is_none();
        let is_among_first = self.versions.space_mut().on_refused(&self.disk, self.clock.now, why, is_new_path);
        if path.is_private() || is_among_first {
            self.record_error_message(path.clone(), why.to_string());
        } else {
            self.troubles.record(self.clock.now, path.clone(), why.to_string(), true);
        }
        self.troubles.wait_for_room(self.clock.now, path);
    }

    /// Returns the space that new files must leave free.
    pub(super) fn headroom(&mut self) -> u64 {
        self.versions.space_mut().headroom(&self.disk, self.todo.wanted().len())
    }

    /// Returns true if the log has no room for the events of peers.
    pub(super) fn drops_events(&self) -> bool {
        self.troubles.lacks_room(&RelPath::private("events.jsonl"))
    }

    /// Returns true for the `lost+found` of a file system: only its owner can read it, or a mirror would remove it.
    pub(super) fn is_lost_and_found(&self, path: &RelPath) -> bool {
        let device = |at: &RelPath| self.disk.stat(at).ok().map(|stat| stat.device);
        let is_top = |at: RelPath| at.parent().is_none_or(|above| device(&above) != device(&at));
        path.name() == b"lost+found"
            && path.parent().is_some_and(is_top)
            && self.disk.stat(path).is_ok_and(|stat| stat.kind == Kind::Directory && stat.mode & 0o707 == 0o700)
            && match self.disk.names(path) {
                Ok(_) => self.role.is_mirror() && self.journal.tree().at(path).is_none(),
                Err(error) => error.kind() == io::ErrorKind::PermissionDenied,
            }
    }

    /// Like `record_error`, but takes a message instead of an I/O error.
    pub(super) fn record_error_message(&mut self, path: RelPath, why: impl Into<String>) {
        // Events of peers are dropped while the log cannot be written.
        let is_difference = !path.is_private() || path == RelPath::private("events.jsonl");
        self.record_trouble(path, why.into(), is_difference);
    }

    /// `is_difference` is false if the directory counts as equal to a peer's despite the error.
    pub(super) fn record_trouble(&mut self, path: RelPath, why: String, is_difference: bool) {
        if self.troubles.record(self.clock.now, path.clone(), why.clone(), is_difference) {
            self.notices.push_back(Notice::Skipped { path, why });
        }
    }

    /// Hashes a whole file into a manifest. Returns `None` if the file's size differs from `size`.
    pub(super) fn read_manifest(&mut self, path: &RelPath, size: u64) -> io::Result<Option<Manifest>> {
        let file = self.disk.open(path)?;
        let mut hasher = FileHasher::new(size, &Manifest::default());
        while self.scratch.hash_some(&mut hasher, &self.disk, &file)? {}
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

    /// Returns true if `content` is the latest version of `path`, and must still be written to the disk.
    pub(super) fn lacks_content(&self, path: &RelPath, content: ContentId) -> bool {
        let has_content = |entry: &Entry| matches!(entry, Entry::File { content: other, .. } if *other == content);
        self.journal.tree().at(path).is_some_and(|node| has_content(&node.entry))
            && !self.index.get(path).is_some_and(|known| has_content(&known.on_disk.entry))
            && !self.rules.is_ignored(path, false)
    }

    /// Returns true if the directory is on a different device than before and its files are missing. This means that a disk was unmounted,
    /// or that another disk was mounted over it. The device number alone proves nothing, because it can change with each boot.
    pub(super) fn is_unmounted(&self, directory: &RelPath) -> bool {
        let Some(before) = self.index.get(directory).and_then(|known| known.stamp) else { return false };
        let Ok(now) = self.disk.stat(directory) else { return false };
        let has_moved_with_root = !before.is_mount_point()
            && now.device == self.index.device()
            && (self.recovery.is_copy() || now.inode == before.inode);
        if now.device == before.device || has_moved_with_root {
            return false;
        }
        let is_in_it = |(path, _): &(&RelPath, &IndexEntry)| path.is_in(directory);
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
        known.on_disk.base.iter().any(|event| self.journal.history().is_live(event))
    }

    /// Returns true if the content is available locally, either in a current file or as an old version.
    pub(super) fn is_local(&self, content: ContentId, size: u64) -> io::Result<bool> {
        // Check the disk too, because a deleted file stays in the index until its deletion is published.
        let is_there = |path| matches!(self.disk.find(path), Ok(Some(_)));
        Ok(size == 0
            || self.index.with_content(content).any(is_there)
            || self.versions.store().has_content(&self.disk, content)?)
    }

    /// Copies `range` of the source file into the target file at `offset`, and skips holes. The target range must be a hole.
    pub(super) fn copy_data(&self, from: &F::File, range: Range<u64>, to: &F::File, offset: u64) -> io::Result<()> {
        self.copy_more_data(from, range, to, offset, &mut (0..0))
    }

    /// Like `copy_data`. `data` remembers a range without holes between calls, because finding its end can take as long as the range is.
    pub(super) fn copy_more_data(
        &self,
        from: &F::File,
        range: Range<u64>,
        to: &F::File,
        offset: u64,
        data: &mut Range<u64>,
    ) -> io::Result<()> {
        let mut at = range.start;
        while at < range.end {
            if !data.contains(&at) {
                let Some(next) = self.disk.next_data(from, at)?.filter(|next| next.start < range.end) else { break };
                *data = next;
            }
            let part = data.start.max(at)..data.end.min(range.end);
            at = part.end;
            self.disk.copy_into_hole(from, part.clone(), to, offset + (part.start - range.start))?;
        }
        Ok(())
    }

    pub(super) fn recheck(&mut self, path: RelPath) {
        self.todo.recheck(self.clock.now, path);
    }

    /// Schedules a scan of a path that a program may be writing. Does nothing if a scan of the path is already scheduled, so that repeated
    /// calls cannot postpone the scan.
    pub(super) fn touch(&mut self, path: RelPath) {
        if !self.todo.has_check(&path) {
            self.todo.schedule_check(self.clock.now, path, Writer::MayWrite);
        }
    }

    /// Schedules a check of a path after a short delay, so that other work can finish first.
    pub(super) fn check_soon(&mut self, path: RelPath) {
        self.todo.check_soon(self.clock.now, path);
    }

    /// Returns how many events of the history have been applied to the index. Returns `None` during recovery from a power failure.
    pub(super) fn indexed_events(&self) -> Option<usize> {
        (!self.recovery.may_have_lost_writes()).then(|| self.journal.history().count())
    }

    /// Loads events that may be unloaded. The events of the tree and of the index are always loaded.
    pub(super) fn recall(&mut self, which: Recall<'_>) -> io::Result<()> {
        self.journal.recall(&self.disk, which)
    }

    /// Adds events that are in the log to the history. If they change the rules, these apply before anything else is sent.
    pub(super) fn add_to_history(&mut self, batch: Batch) -> io::Result<Added> {
        self.recall(Recall::For(&batch))?;
        let paths: Vec<_> = batch.events.iter().map(|event| event.change.path.clone()).collect();
        self.scan.on_departures(batch.events.iter().filter(|event| event.change.entry.is_none()).count());
        for path in &paths {
            self.role.queue_git_index(path);
        }
        let added = self.journal.add(&self.disk, batch)?;
        if paths.iter().filter(|path| self.rules.touch(path, Editor::User)).count() > 0 {
            self.refresh_rules();
        }
        self.role.mirror_rules().touch();
        if self.role.mirror_rules().of_sole().is_some() {
            self.todo.list_all(paths.iter().filter(|path| IgnoreRules::may_be_at(path)).filter_map(RelPath::parent));
        }
        Ok(added)
    }

    /// Reads the files with rules that may have changed.
    pub(super) fn refresh_rules(&mut self) {
        self.rules.touch_due(self.journal.history(), &self.index, self.clock.now);
        self.read_touched_rules();
    }

    pub(super) fn read_touched_rules(&mut self) {
        let unreadable = self.rules.refresh(&self.disk, self.journal.history(), &self.index, self.clock.now);
        self.notices.extend(unreadable.iter().map(|unreadable| Notice::BadRule { why: unreadable.to_string() }));
    }

    /// Queues a new batch of events for sending to the peers. If the batch came from a peer (`from`), that peer is skipped.
    pub(super) fn announce(&mut self, number: usize, from: Option<DeviceId>, contents: &[ContentId]) {
        for (_, peer) in self.peers.iter_mut().filter(|(id, peer)| Some(**id) != from && peer.has_sent_known) {
            peer.push_queue.push_back(Push::Batch { number, contents: contents.to_vec(), finds_contents: false });
        }
    }

    /// Drops the entry of a path whose file is lost or unknown, so that the version of the peers is installed and nothing is published.
    pub(super) fn fetch_again(&mut self, path: RelPath) {
        self.index.remove(&path);
        self.todo.want(path);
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

    /// Saves the index at a shutdown. The next start repeats an unfinished recovery.
    pub(super) fn close_index(&mut self) -> io::Result<()> {
        loop {
            match self.index.save(&self.disk, self.indexed_events(), !self.recovery.is_active()) {
                Err(error) if is_full(&error) && self.versions.space_mut().release_reserve(&self.disk) => {}
                saved => return saved,
            }
        }
    }

    /// Publishes changes to the peers before the engine applies them to the local files. Returns `Ok(Err(_))` if the disk is full. Nothing
    /// is published in that case.
    pub(super) fn publish_before_install(&mut self, changes: Vec<Change>) -> io::Result<io::Result<()>> {
        if let Err(error) = self.role.check_may_publish() {
            return Ok(Err(error));
        }
        // The saved index records how many events it covers. After a crash, recovery assumes that any later events of this device were
        // already applied to the files. That would be wrong for `changes`, so first save the index with a count that covers all events.
        if let Err(error) = self.index.save(&self.disk, self.indexed_events().and(Some(usize::MAX)), false) {
            return Ok(Err(error));
        }
        let before = self.journal.batches();
        let batches = match self.journal.write(&self.disk, self.clock.wall, changes)? {
            Ok(batches) => batches,
            Err(error) => {
                self.save_index();
                return Ok(Err(error));
            }
        };
        self.journal.flush(&self.disk)?;
        for (number, batch) in (before..).zip(batches) {
            self.add_to_history(batch)?;
            self.announce(number, None, &[]);
        }
        self.save_index();
        Ok(Ok(()))
    }
}
