//! The index records the last scanned state of the disk. It lets a scan skip unchanged files, and distinguish the user's changes from
//! changes that the engine wrote.
//!
//! Changes are appended to the index file with a short delay, and the file is compacted when it grows too large. A crash can therefore lose
//! the latest changes. To recover from a crash, the index file also stores:
//!
//! - The paths that the engine is about to change, so that a restarted engine does not mistake the result for a user's change.
//! - Each file that is about to be renamed to its final path, because the user may replace that file before it is indexed.
//! - How many events of the event log the index reflects. If this device wrote later events, their changes are already on the disk.
//! - The last flush, which limits what a power failure can have undone.

mod devices;
pub(super) mod fuzzing;
mod path_table;
pub(super) mod peek;
mod record;
mod transitions;
mod unflushed;
mod witness;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::io;

use bytes::{Buf, BytesMut};
use devices::Volume;
use path_table::PathTable;
use record::{
    FRAME_BYTES, Identity, Origin, Record, file, put_dormant, put_flushed, put_frame, put_install_started, put_origin,
    put_placement, put_record, put_state, read_frame, take_record,
};
pub(super) use record::{IndexEntry, Placement, Stamp};
use unflushed::Unflushed;

use crate::folder::FileSystem;
use crate::merge::path_map::PathMap;
use crate::merge::{ContentId, Disk, EventId, History, OnDisk, RelPath, Tree};

/// The index file is rewritten when it exceeds its estimated minimum size by this factor.
const COMPACTION_FACTOR: u64 = 3;
/// Size of the record of a file, without its path.
const RECORD_BYTES: usize = 140;
/// A shutdown rewrites the index file only to save this many bytes. Tests have few files.
const MIN_SAVING: usize = if cfg!(test) { 1 << 10 } else { 64 << 10 };
/// Maximum number of replaced files that can be looked up by inode. Older replaced files are identified by their content instead.
const MAX_ORIGINS: usize = 10_000;
/// First bytes of the index file, which identify its format.
const MAGIC: &[u8; 8] = b"nbindex1";
/// Last frame of the index file after a clean shutdown.
const END: &[u8] = b"end";

/// The last scanned state of every synchronised path.
pub(super) struct Index<F: FileSystem> {
    /// The entries are boxed, because an insertion moves its neighbours.
    paths: PathMap<Box<IndexEntry>>,
    /// The last entries of paths that have become ignored. A path is never in both maps.
    dormant: BTreeMap<RelPath, IndexEntry>,
    /// Paths by the prefix of their content id.
    contents: PathTable,
    /// Previous contents of paths that were changed or removed.
    replaced: Vec<ContentId>,
    /// Paths by inode. A file with hard links has several paths.
    inodes: PathTable,
    /// The files that the engine most recently replaced or deleted, oldest first.
    origins: VecDeque<Origin>,
    /// Number of files in `.git/objects`, which git may pack and delete at any time.
    git_objects: usize,
    /// Counter that increases with every change of the index.
    version: u64,
    file: F::File,
    len: u64,
    /// Encoded records that are not written to the file yet.
    unsaved: BytesMut,
    /// True if the previous run shut down cleanly.
    pub(super) was_closed: bool,
    /// Paths that the engine was changing when it last stopped. Their state on the disk is unknown.
    unfinished: BTreeSet<RelPath>,
    /// Files that the engine renamed to their final paths, but had not yet indexed when it last stopped.
    unindexed_installs: BTreeMap<RelPath, IndexEntry>,
    unflushed: Unflushed,
    /// True until the record of the last flush is durable.
    has_unsynced_flush: bool,
    /// True if entries have changed without a record.
    needs_rewrite: bool,
    /// Offset in the index file of the frame that holds the last `Placement` record.
    placement_at: u64,
    /// How many events of the event log were reflected in the index at start-up. `None` if the index file did not record this number.
    pub(super) indexed_events: Option<u64>,
    /// True if the event count in the index file is out of date.
    is_count_stale: bool,
    /// Current inode of the event log file.
    log_inode: u64,
    /// The event log's inode as stored in the index file. It is set to the current inode only after the first full scan.
    recorded_log_inode: Option<u64>,
    /// Device number of the event log's file system.
    device: u64,
    volume: Volume,
}

impl<F: FileSystem> Disk for Index<F> {
    fn at(&self, path: &RelPath) -> Option<&OnDisk> {
        self.paths.get(path).map(|known| &known.on_disk)
    }

    fn below(&self, directory: &RelPath) -> Vec<RelPath> {
        self.range(directory).map(|(path, _)| path.clone()).collect()
    }
}

impl<F: FileSystem> Index<F> {
    /// Loads the index file. Damaged records are dropped, so their paths are scanned again.
    pub(super) fn open(disk: &F, tree: &Tree) -> io::Result<Self> {
        let path = file();
        let (file, size) = match disk.find(&path)? {
            None => (disk.create(&path)?, 0),
            Some(stat) => (disk.open_to_write(&path)?, stat.size),
        };
        let mut index = Self {
            paths: PathMap::default(),
            dormant: BTreeMap::new(),
            contents: PathTable::default(),
            replaced: Vec::new(),
            inodes: PathTable::default(),
            origins: VecDeque::new(),
            git_objects: 0,
            version: 0,
            file,
            len: 0,
            unsaved: BytesMut::new(),
            was_closed: false,
            unfinished: BTreeSet::new(),
            unindexed_installs: BTreeMap::new(),
            unflushed: Unflushed::default(),
            has_unsynced_flush: false,
            needs_rewrite: false,
            placement_at: 0,
            indexed_events: None,
            is_count_stale: false,
            log_inode: disk.stat(&RelPath::private("events.jsonl"))?.inode,
            recorded_log_inode: None,
            device: disk.stat(&RelPath::private("events.jsonl"))?.device,
            volume: Volume { id: disk.lasting_id(), ..Volume::default() },
        };
        let mut paths = PathMap::default();
        let mut placements = BTreeMap::new();
        let last_frame = index.read(disk, size, tree, &mut paths, &mut placements)?;
        index.contents = PathTable::with_capacity(paths.len());
        index.inodes = PathTable::with_capacity(paths.len());
        for (path, known) in paths.into_pairs() {
            index.insert(path, known.expect("`read` fills each slot"));
        }
        let old_device = index.volume.recorded_device;
        index.follow_remount(disk);
        if !index.was_copied() {
            index.follow_device_numbers(disk, old_device);
        }
        for (path, placement) in placements {
            if placement.is_done(disk)? {
                index.unindexed_installs.insert(path, placement.entry);
            } else if index.placement_at == last_frame {
                index.len = last_frame; // This rename never happened. Drop its record, or a later start could assume that it did happen.
            }
        }
        if index.len == 0 {
            disk.sync_directory(&path.parent().unwrap_or_default())?;
            disk.set_len(&index.file, 0)?;
            disk.write_at(&index.file, MAGIC, 0)?;
            index.len = MAGIC.len() as u64;
        }
        // Remove the marker of a clean shutdown (`END`) from the file, so that a later crash is not mistaken for a clean shutdown.
        disk.set_len(&index.file, index.len)?;
        disk.sync(&index.file)?;
        Ok(index)
    }

    /// Replays the records of the index file. Returns the offset of the last frame.
    fn read(
        &mut self,
        disk: &F,
        size: u64,
        tree: &Tree,
        paths: &mut PathMap<Option<Box<IndexEntry>>>,
        placements: &mut BTreeMap<RelPath, Placement>,
    ) -> io::Result<u64> {
        let mut magic = [0; MAGIC.len()];
        disk.read_at(&self.file, &mut magic, 0)?;
        if magic != *MAGIC {
            return Ok(0);
        }
        self.len = MAGIC.len() as u64;
        let mut last_frame = self.len;
        while let Some(frame) = read_frame(disk, &self.file, self.len, size)? {
            self.was_closed = frame == END;
            if self.was_closed {
                break; // the next frame overwrites the end marker
            }
            last_frame = self.len;
            self.len += 8 + frame.len() as u64;
            let mut rest = frame;
            while rest.has_remaining() {
                let Ok((path, record)) = take_record(&mut rest) else { return Ok(last_frame) };
                match record {
                    Record::IndexedEvents(events) => self.indexed_events = Some(events),
                    Record::Flushed(events) => {
                        self.unflushed = Unflushed::default();
                        self.unflushed.events = usize::try_from(events).ok();
                    }
                    Record::LogInode(inode) => self.recorded_log_inode = Some(inode),
                    Record::LastingId(id) => self.volume.recorded_id = Some(id),
                    Record::Device(device) => self.volume.recorded_device = device,
                    Record::Origin(inode, event) => self.push_origin(Origin { inode, event, path }),
                    Record::Present(known) => {
                        self.unfinished.remove(&path);
                        placements.remove(&path);
                        self.dormant.remove(&path);
                        *paths.get_or_insert_with(tree.shared_path(path), || None).1 = Some(Box::new(known));
                    }
                    Record::Dormant(known) => {
                        self.unfinished.remove(&path);
                        placements.remove(&path);
                        paths.remove(&path);
                        self.dormant.insert(path, known);
                    }
                    Record::Removed => {
                        self.unfinished.remove(&path);
                        placements.remove(&path);
                        self.dormant.remove(&path);
                        paths.remove(&path);
                        self.unflushed.on_removed(&path);
                    }
                    Record::InstallStarted => drop(self.unfinished.insert(path)),
                    Record::Placement(placement) => {
                        self.placement_at = last_frame;
                        placements.insert(path, placement);
                    }
                }
            }
        }
        Ok(last_frame)
    }

    /// Adds a path that is not in memory.
    fn insert(&mut self, path: RelPath, known: Box<IndexEntry>) {
        self.unflushed.on_put(&path, &known);
        if let Some(content) = known.content() {
            self.git_objects += usize::from(git_dir_of_object(&path).is_some());
            self.contents.insert(content.prefix(), path.clone());
        }
        if let Some(stamp) = known.stamp {
            self.inodes.insert(stamp.inode, path.clone());
        }
        self.paths.get_or_insert_with(path, || known);
    }

    /// Makes `was_copied` true until the end of the recovery, for a backup that was written over the old files.
    pub(super) const fn mark_copied(&mut self) {
        self.recorded_log_inode = Some(!self.log_inode);
    }

    pub(super) fn is_marked_copied(&self) -> bool {
        self.recorded_log_inode == Some(!self.log_inode)
    }

    /// Returns the paths that the engine was changing when it last stopped.
    pub(super) const fn unfinished(&self) -> &BTreeSet<RelPath> {
        &self.unfinished
    }

    pub(super) fn take_unindexed_installs(&mut self) -> BTreeMap<RelPath, IndexEntry> {
        std::mem::take(&mut self.unindexed_installs)
    }

    /// Returns true if, since the index was written, the synchronised directory was copied or was restored from a backup. If a file is
    /// missing from such a directory, the engine must not assume that the user deleted it.
    pub(super) fn was_copied(&self) -> bool {
        self.recorded_log_inode.is_some_and(|inode| inode != self.log_inode)
    }

    /// Returns true if the index file does not record the inode of the event log. Older versions of sync-peer did not record it.
    pub(super) const fn lacks_log_inode(&self) -> bool {
        self.recorded_log_inode.is_none()
    }

    pub(super) fn get(&self, path: &RelPath) -> Option<&IndexEntry> {
        self.paths.get(path).map(Box::as_ref)
    }

    /// Returns true if the entry of `path` and its events are those of the tree, or if neither has the path.
    pub(super) fn matches(&self, tree: &Tree, path: &RelPath) -> bool {
        match self.at(path) {
            Some(OnDisk { entry, base }) => tree.has(path, entry, base),
            None => tree.at(path).is_none(),
        }
    }

    /// Returns the events that have produced the entries.
    pub(super) fn events(&self) -> impl Iterator<Item = &EventId> {
        self.paths.iter().map(|(_, known)| &**known).chain(self.dormant.values()).flat_map(|known| &known.on_disk.base)
    }

    /// Like [`Self::events`], without those that the tree shows at the same path.
    pub(super) fn events_outside(&self, tree: &Tree) -> impl Iterator<Item = &EventId> {
        let all = self.paths.iter().map(|(path, known)| (path, &**known)).chain(&self.dormant);
        all.flat_map(move |(path, known)| known.on_disk.base.iter().filter(move |id| !tree.shows(path, id)))
    }

    pub(super) fn dormant(&self, path: &RelPath) -> Option<&IndexEntry> {
        self.dormant.get(path)
    }

    pub(super) fn all_dormant(&self) -> impl Iterator<Item = (&RelPath, &IndexEntry)> {
        self.dormant.iter()
    }

    /// Stores the entry of a path that is not indexed, because it is ignored. `put` and `remove` end this state.
    fn put_dormant(&mut self, path: RelPath, known: IndexEntry) {
        put_dormant(&mut self.unsaved, &path, &known);
        self.dormant.insert(path, known);
    }

    /// Queues the record of the current state of a path.
    fn repeat_record(&mut self, path: &RelPath) {
        match self.dormant.get(path) {
            Some(known) => put_dormant(&mut self.unsaved, path, known),
            None => put_record(&mut self.unsaved, path, self.paths.get(path).map(Box::as_ref)),
        }
    }

    /// Returns all entries below a directory, at any depth.
    pub(super) fn range(&self, directory: &RelPath) -> impl Iterator<Item = (&RelPath, &IndexEntry)> {
        self.paths.below(directory).map(|(path, known)| (path, &**known))
    }

    /// Returns the number of regular files.
    pub(super) fn files(&self) -> usize {
        self.contents.len()
    }

    /// Returns the number of indexed files, for detecting mass deletions. Excludes git objects, which git packs and deletes automatically.
    pub(super) fn user_files(&self) -> usize {
        self.files() - self.git_objects
    }

    pub(super) fn len(&self) -> usize {
        self.paths.len()
    }

    pub(super) fn with_content(&self, content: ContentId) -> impl Iterator<Item = &RelPath> {
        self.contents.at(content.prefix()).filter(move |path| self.paths[*path].content() == Some(content))
    }

    pub(super) fn with_inode(&self, inode: u64) -> impl Iterator<Item = &RelPath> {
        self.inodes.at(inode)
    }

    /// Records that the engine has replaced or deleted the file at `path`. The parameter `was` is the index entry of the old file.
    pub(super) fn record_origin(&mut self, history: &History, path: &RelPath, was: &IndexEntry) {
        // Find the event that wrote this file. `base` lists the candidates, but one of them may be a deletion, so compare the contents.
        let has_content = |event: &&EventId| {
            history
                .get(event)
                .and_then(|event| event.change.entry)
                .is_some_and(|entry| entry.is_alike(&was.on_disk.entry))
        };
        if let (Some(stamp), Some(_), Some(event)) =
            (was.stamp, was.content(), was.on_disk.base.iter().find(has_content))
        {
            let origin = Origin { inode: stamp.inode, event: *event, path: path.clone() };
            put_origin(&mut self.unsaved, &origin);
            self.push_origin(origin);
        }
    }

    fn push_origin(&mut self, origin: Origin) {
        if self.origins.len() == MAX_ORIGINS {
            self.origins.pop_front();
        }
        self.origins.push_back(origin);
    }

    /// Allocates the paths of the replaced files anew. Each would otherwise keep a page of unloaded events from being freed.
    pub(super) fn gather_origins(&mut self) {
        let mut records = BytesMut::new();
        for origin in &std::mem::take(&mut self.origins) {
            put_origin(&mut records, origin);
        }
        let mut records = records.freeze();
        while let Ok((path, Record::Origin(inode, event))) = take_record(&mut records) {
            self.push_origin(Origin { inode, event, path });
        }
    }

    /// Looks up a replaced or deleted file by inode. Returns the file's former path, and the event that created the file.
    pub(super) fn origin(&self, inode: u64) -> Option<&Origin> {
        self.origins.iter().rev().find(|origin| origin.inode == inode)
    }

    /// Returns the content ids of the files that were replaced or removed since the last call. Other files may still have the same content.
    pub(super) fn take_replaced(&mut self) -> Vec<ContentId> {
        std::mem::take(&mut self.replaced)
    }

    /// Adds `contents` to the list that `take_replaced` returns. Skips a content id if an indexed file still has that content.
    pub(super) fn add_replaced(&mut self, contents: &BTreeSet<ContentId>) {
        let is_replaced = |content: &ContentId| self.with_content(*content).next().is_none();
        let replaced: Vec<_> = contents.iter().copied().filter(is_replaced).collect();
        self.replaced.extend(replaced);
    }

    /// Returns the device number of `.sync`.
    pub(super) const fn device(&self) -> u64 {
        self.device
    }

    pub(super) const fn version(&self) -> u64 {
        self.version
    }

    fn put(&mut self, path: RelPath, known: IndexEntry) {
        put_record(&mut self.unsaved, &path, Some(&known));
        self.unfinished.remove(&path);
        self.unflushed.on_put(&path, &known);
        self.version += 1;
        let keys = |known: &IndexEntry| (known.content(), known.stamp.map(|stamp| stamp.inode));
        match self.paths.get_mut(&path) {
            Some(before) if keys(before) == keys(&known) => return **before = known,
            Some(_) => drop(self.remove_from_memory(&path)),
            None => drop(self.dormant.remove(&path)),
        }
        self.insert(path, Box::new(known));
    }

    pub(super) fn remove(&mut self, path: &RelPath) -> Option<IndexEntry> {
        let known = self.remove_from_memory(path)?;
        put_record(&mut self.unsaved, path, None);
        self.unflushed.on_removed(path);
        Some(known)
    }

    fn remove_from_memory(&mut self, path: &RelPath) -> Option<IndexEntry> {
        let Some(known) = self.paths.remove(path) else { return self.dormant.remove(path) };
        self.version += 1;
        if let Some(content) = known.content() {
            self.git_objects -= usize::from(git_dir_of_object(path).is_some());
            self.contents.remove(content.prefix(), path);
            self.replaced.push(content);
        }
        if let Some(stamp) = known.stamp {
            self.inodes.remove(stamp.inode, path);
        }
        Some(*known)
    }

    /// Returns true if the index has changes that are not written to its file.
    pub(super) fn is_dirty(&self) -> bool {
        self.is_count_stale || self.has_unsynced_flush || !self.unsaved.is_empty()
    }

    /// Records in the index file that the engine is about to change these paths on the disk.
    ///
    /// # Errors
    /// Returns disk errors. The caller must then leave the paths unchanged.
    pub(super) fn begin_install(
        &mut self,
        disk: &F,
        indexed_events: Option<usize>,
        paths: &BTreeSet<RelPath>,
    ) -> io::Result<()> {
        self.unfinished.extend(paths.iter().cloned());
        let written = self.append(disk, indexed_events, false);
        self.unfinished.retain(|path| !paths.contains(path));
        written?;
        // The index file has just marked these paths as being changed. Queue the paths' current entries, so that the next save clears the
        // marks. If the planned change does not happen, the queued entries are still correct.
        for path in paths {
            self.repeat_record(path);
        }
        Ok(())
    }

    /// Records in the index file that a temporary file is about to be renamed to `path`. After a crash, this record shows which version the
    /// user could have seen. Writes only this record: `begin_install` has marked paths in the index file as being changed, and writing the
    /// other unsaved records would clear those marks too early.
    ///
    /// # Errors
    /// Returns disk errors. The caller must then leave the path unchanged.
    pub(super) fn begin_placement(&mut self, disk: &F, path: &RelPath, placement: &Placement) -> io::Result<()> {
        let mut record = BytesMut::new();
        put_placement(&mut record, path, &placement.temp, &placement.entry);
        self.write_placements(disk, &record)
    }

    /// Combines `begin_install` and `begin_placement` for all entries of the new directory at `temp`.
    pub(super) fn begin_tree(
        &mut self,
        disk: &F,
        indexed_events: Option<usize>,
        temp: &RelPath,
        entries: &[(RelPath, IndexEntry)],
    ) -> io::Result<()> {
        self.append(disk, indexed_events, false)?;
        let mut records = BytesMut::new();
        for (path, known) in entries {
            put_install_started(&mut records, path);
            put_placement(&mut records, path, temp, known);
        }
        self.write_placements(disk, &records)
    }

    fn write_placements(&mut self, disk: &F, records: &[u8]) -> io::Result<()> {
        let mut frame = BytesMut::new();
        put_frame(&mut frame, records);
        disk.write_at(&self.file, &frame, self.len)?;
        self.placement_at = self.len;
        self.len += frame.len() as u64;
        Ok(())
    }

    /// Undoes `begin_placement` after a failed rename. Call this before removing the temporary file, or crash recovery would assume that
    /// the rename had succeeded.
    pub(super) fn cancel_placement(&mut self, disk: &F) -> io::Result<()> {
        disk.set_len(&self.file, self.placement_at)?;
        self.len = self.placement_at;
        Ok(())
    }

    /// Marks all interrupted changes as resolved. Called after the first full scan that follows a crash.
    pub(super) fn end_recovery(&mut self, disk: &F) {
        if self.was_copied() {
            witness::renew(disk);
        }
        self.recorded_log_inode = Some(self.log_inode);
        for path in std::mem::take(&mut self.unfinished) {
            self.repeat_record(&path);
        }
        self.is_count_stale = true;
        self.unflushed.is_new = true;
    }

    /// Writes the unsaved changes to the index file. `indexed_events` is how many events of the event log the index reflects, if known. If
    /// `is_shutdown` is true, also writes the marker for a clean shutdown.
    ///
    /// # Errors
    /// Returns disk errors. The next call then retries the write.
    pub(super) fn save(&mut self, disk: &F, indexed_events: Option<usize>, is_shutdown: bool) -> io::Result<()> {
        let needed = (self.paths.len() + self.dormant.len() + self.origins.len()) as u64 * 200;
        if self.needs_rewrite || self.len > COMPACTION_FACTOR * (needed + FRAME_BYTES as u64) {
            self.needs_rewrite = false; // on a full disk, appending may still work
            self.rewrite(disk, indexed_events, is_shutdown)?;
        } else if is_shutdown && self.slows_start() {
            if self.rewrite(disk, indexed_events, true).is_err() {
                self.append(disk, indexed_events, true)?;
            }
        } else {
            self.append(disk, indexed_events, is_shutdown)?;
        }
        if self.has_unsynced_flush {
            disk.sync(&self.file)?;
            self.has_unsynced_flush = false;
        }
        Ok(())
    }

    /// Returns true if the next start would read many outdated records, as after a first download.
    fn slows_start(&self) -> bool {
        let paths = self.paths.iter().map(|(path, _)| path).chain(self.dormant.keys());
        let paths = paths.chain(self.origins.iter().map(|origin| &origin.path));
        let needed: usize = paths.map(|path| RECORD_BYTES + path.as_bytes().len()).sum();
        self.len as usize + self.unsaved.len() > needed * 3 / 2 + MIN_SAVING
    }

    fn append(&mut self, disk: &F, indexed_events: Option<usize>, is_shutdown: bool) -> io::Result<()> {
        let mut frames = BytesMut::new();
        let unsaved_len = self.unsaved.len();
        let identity = self.identity();
        put_state(&mut self.unsaved, &self.unfinished, indexed_events, identity);
        put_frame(&mut frames, &self.unsaved);
        self.unsaved.truncate(unsaved_len);
        if is_shutdown {
            put_frame(&mut frames, END);
        }
        disk.write_at(&self.file, &frames, self.len)?;
        self.len += frames.len() as u64;
        self.mark_saved(indexed_events);
        Ok(())
    }

    fn mark_saved(&mut self, indexed_events: Option<usize>) {
        self.is_count_stale = indexed_events.map_or(self.is_count_stale, |events| events == usize::MAX);
        self.unsaved = BytesMut::new(); // release the buffer, which may be large
    }

    fn rewrite(&mut self, disk: &F, indexed_events: Option<usize>, is_shutdown: bool) -> io::Result<()> {
        self.replace_file(disk, indexed_events, is_shutdown).inspect_err(|_| {
            let _ = disk.remove_file(&RelPath::private("index.new")); // it may have filled the disk
        })
    }

    fn replace_file(&mut self, disk: &F, indexed_events: Option<usize>, is_shutdown: bool) -> io::Result<()> {
        let new = RelPath::private("index.new");
        if disk.find(&new)?.is_some() {
            disk.remove_file(&new)?;
        }
        let file = disk.create(&new)?;
        let mut len = 0;
        let mut frames = BytesMut::from(&MAGIC[..]);
        let mut frame = BytesMut::new();
        if let Some(events) = self.unflushed.events {
            put_flushed(&mut frame, events);
        }
        let removed = self.unflushed.removed.iter().map(|path| (path, None));
        for (path, known) in removed.chain(self.paths.iter().map(|(path, known)| (path, Some(&**known)))) {
            put_record(&mut frame, path, known);
            if frame.len() > FRAME_BYTES {
                put_frame(&mut frames, &frame);
                disk.write_at(&file, &frames, len)?;
                len += frames.len() as u64;
                frame.clear();
                frames.clear();
            }
        }
        for (path, known) in &self.dormant {
            put_dormant(&mut frame, path, known);
        }
        for origin in &self.origins {
            put_origin(&mut frame, origin);
        }
        put_state(&mut frame, &self.unfinished, indexed_events, Identity { device: self.device, ..self.identity() });
        put_frame(&mut frames, &frame);
        if is_shutdown {
            put_frame(&mut frames, END);
        }
        disk.write_at(&file, &frames, len)?;
        disk.sync(&file)?;
        disk.rename_over(&new, &self::file())?;
        self.volume.recorded_device = self.device;
        self.file = file;
        self.len = len + frames.len() as u64;
        self.mark_saved(indexed_events);
        disk.sync_directory(&new.parent().unwrap_or_default())
    }
}

/// Returns the enclosing `.git` directory if the path is below `.git/objects`.
pub(super) fn git_dir_of_object(path: &RelPath) -> Option<RelPath> {
    let objects = b".git/objects/";
    let at = path.as_bytes().windows(objects.len()).position(|part| part == objects)?;
    path.ancestors().find(|directory| directory.as_bytes().len() == at + b".git".len())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::merge::{Entry, WallTime};
    use crate::sim::disk::{Quirks, SimDisk};

    #[test]
    #[ignore = "slow"]
    fn large_index_is_intact_after_compaction() {
        let disk = SimDisk::new(Quirks::default());
        disk.make_directory(&RelPath::private("tmp").parent().unwrap(), 0o700).unwrap();
        drop(disk.create(&RelPath::private("events.jsonl")).unwrap());
        let mut index = Index::open(&disk, &Tree::default()).unwrap();
        let entry = Entry::File { content: ContentId([1; 32]), size: 1, mode: 0o644, mtime: WallTime(1) };
        let on_disk = OnDisk { entry, base: vec![EventId([2; 32])] };
        let known = IndexEntry { on_disk, stamp: None, is_racy: false, is_unflushed: true, is_held: false };
        let path = |number: u64| RelPath::new(format!("{number:0200}")).unwrap();
        for number in 0..9000 {
            index.put(path(number), known.clone());
        }
        for inode in 0..=MAX_ORIGINS as u64 {
            index.push_origin(Origin { inode, event: EventId([2; 32]), path: path(inode) });
        }
        index.mark_flushed(&disk, 7, |_| false).unwrap();
        index.remove(&path(8999));
        index.rewrite(&disk, Some(0), true).unwrap();
        let index = Index::open(&disk, &Tree::default()).unwrap();
        assert!(index.was_closed && index.len() == 8999 && index.flushed_events() == Some(7));
        assert_eq!(Vec::from_iter(index.unflushed()), [(&path(8999), None)]);
        assert_eq!([0, 1].map(|inode| index.origin(inode).map(|origin| origin.path.clone())), [None, Some(path(1))]);
    }
}
