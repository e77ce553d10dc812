//! The events of a directory: the log on the disk, the history in memory, and the identity that signs new events.

use std::io;

use bytes::Bytes;
use ed25519_dalek::SigningKey;
use netbelt_wire::mutant;

use crate::engine::log::Log;
use crate::folder::FileSystem;
use crate::merge::{Added, Author, Batch, Change, DeviceId, Event, EventId, History, Recall, RelPath, Tree, WallTime};

pub(in crate::engine) struct Journal<F: FileSystem> {
    key: SigningKey,
    author: Author,
    /// Replaces `author.incarnation` if a copy of the directory turns out to use the same id.
    next_incarnation: u64,
    /// All events, and the file tree that results from them.
    history: History,
    log: Log<F>,
}

impl<F: FileSystem> Journal<F> {
    /// `history` must have the events of `log`.
    pub(in crate::engine) fn new(
        key: SigningKey,
        incarnation: u64,
        next_incarnation: u64,
        log: Log<F>,
        history: History,
    ) -> Self {
        let author = Author { device: DeviceId(key.verifying_key().to_bytes()), incarnation };
        Self { key, author, next_incarnation, history, log }
    }

    pub(in crate::engine) const fn author(&self) -> Author {
        self.author
    }

    pub(in crate::engine) const fn history(&self) -> &History {
        &self.history
    }

    pub(in crate::engine) fn tree(&self) -> &Tree {
        self.history.tree()
    }

    /// Returns true if this device wrote the event, under any directory id.
    pub(in crate::engine) fn is_from_this_device(&self, event: &Event) -> bool {
        event.author.device == self.author.device
    }

    /// Returns true if this device has written events, but none under its current directory id. This happens if the
    /// directory was copied or restored, or if it switched ids because another copy used the same id.
    pub(in crate::engine) fn has_only_other_incarnations(&self) -> bool {
        self.history.tip(self.author).is_none() && self.history.events().any(|event| self.is_from_this_device(&event))
    }

    /// Writes further events under the spare directory id, and returns that id.
    pub(in crate::engine) const fn switch_incarnation(&mut self) -> u64 {
        self.author.incarnation = self.next_incarnation;
        self.next_incarnation
    }

    /// Returns the number of batches in the log, which is also the number of the next one.
    pub(in crate::engine) fn batches(&self) -> usize {
        self.log.batches()
    }

    /// Signs changes and appends them to the log, but not to the history. Returns `Ok(Err(_))` if the disk is full.
    /// The log is then unchanged.
    pub(in crate::engine) fn write(
        &mut self,
        disk: &F,
        now: WallTime,
        mut changes: Vec<Change>,
    ) -> io::Result<io::Result<Vec<Batch>>> {
        let before = self.log.batches();
        let mut after = self.history.tip(self.author);
        if mutant!("sync_sequence_used_twice") {
            after = after.and_then(|(_, tip)| self.history.get(&tip)).and_then(|tip| Some((tip.seq - 1, tip.prev?)));
        }
        let mut batches = Vec::new();
        while !changes.is_empty() {
            let rest = changes.split_off(Batch::fits(&changes));
            let (batch, text) = Batch::write(&self.key, self.author, after, now, changes);
            if let Err(error) = self.log.append(disk, &text) {
                // The caller adds none of the batches to the history, so the earlier ones must go too.
                self.log.truncate(disk, before)?;
                return Ok(Err(error));
            }
            after = batch.events.last().map(|event| (event.seq, event.id));
            batches.push(batch);
            changes = rest;
        }
        Ok(Ok(batches))
    }

    /// Appends the text of a peer's batch to the log, but not to the history.
    pub(in crate::engine) fn append_received(&mut self, disk: &F, text: &[u8]) -> io::Result<()> {
        self.log.append(disk, text)
    }

    /// Makes the log durable.
    pub(in crate::engine) fn flush(&mut self, disk: &F) -> io::Result<()> {
        self.log.sync(disk)
    }

    pub(in crate::engine) fn read_batch(&mut self, disk: &F, number: usize) -> io::Result<Bytes> {
        self.log.read(disk, number)
    }

    /// Loads events that may be unloaded. The events of the tree and of the index are always loaded.
    pub(in crate::engine) fn recall(&mut self, disk: &F, which: Recall<'_>) -> io::Result<()> {
        self.history.recall(which, |batch| self.log.read(disk, batch))
    }

    /// Adds a batch of the log to the history. The events of `Recall::For(&batch)` must be loaded.
    pub(in crate::engine) fn add(&mut self, disk: &F, batch: Batch) -> io::Result<Added> {
        let done = self.history.changes();
        let added = self.history.add(batch).expect("the log takes only batches that continue the history");
        self.recall(disk, Recall::ChangedHeads(done))?;
        Ok(added)
    }

    /// Returns the paths at which the tree has changed since the last call.
    pub(in crate::engine) fn take_changed(&mut self) -> impl IntoIterator<Item = RelPath> + use<F> {
        self.history.take_changed()
    }

    /// Like [`Self::take_changed`], in any order.
    pub(in crate::engine) fn take_changed_unsorted(&mut self) -> impl IntoIterator<Item = RelPath> + use<F> {
        self.history.take_changed_unsorted()
    }

    /// Drops old events from memory, except for the `pinned` ones. Returns the number of events that stay.
    pub(in crate::engine) fn unload<'a>(
        &mut self,
        pinned: impl Iterator<Item = &'a EventId>,
        is_indexed: impl Fn(&RelPath) -> bool,
    ) -> usize {
        self.history.unload(pinned, is_indexed);
        self.log.drop_cache();
        self.history.loaded()
    }

    /// Sets the size in bytes from which the log needs packing.
    pub(in crate::engine) const fn pack_from(&mut self, bytes: u64) {
        self.log.pack_threshold = bytes;
    }

    /// Returns true if [`Self::pack`] has work, or if an engine that `unloads` events needs a checkpoint.
    pub(in crate::engine) const fn needs_compaction(&self, unloads: bool) -> bool {
        self.log.needs_packing() || (unloads && self.needs_checkpoint())
    }

    pub(in crate::engine) fn pack(&mut self, disk: &F) -> io::Result<()> {
        self.log.pack(disk)
    }

    pub(in crate::engine) const fn needs_checkpoint(&self) -> bool {
        self.log.needs_checkpoint()
    }

    pub(in crate::engine) fn write_checkpoint(&mut self, disk: &F) -> io::Result<()> {
        self.log.write_checkpoint(disk, &self.history)
    }
}
