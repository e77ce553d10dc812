//! What the record of a backup's run needs from the engine.

use std::io;

use bytes::Bytes;

use crate::folder::attributes::FileKey;
use crate::folder::{FileSystem, Inventory};
use crate::merge::{DeviceId, Entry, RelPath, WallTime};
use crate::sync::Engine;
use crate::sync::recovery::flush::Flush;
use crate::sync::transfer::packet::Packet;

impl<F: FileSystem> Engine<F> {
    pub(crate) fn send_note(&mut self, to: DeviceId, note: Bytes) {
        if let Some(peer) = self.shared.peers.get_mut(&to) {
            peer.priority_queue.push_back(Packet::Note(note));
        }
    }

    pub(crate) const fn disk(&self) -> &F {
        &self.shared.disk
    }

    /// Returns true if no event waits in the queue to `peer`. A note overtakes such events.
    pub(crate) fn has_sent_events(&self, peer: DeviceId) -> bool {
        self.shared.peers.get(&peer).is_some_and(|peer| peer.has_taken(usize::MAX))
    }

    /// Returns the entries of the log by path, each with the state of the file from which it was read, if that is known.
    pub(crate) fn origins(&self) -> impl Iterator<Item = (&RelPath, &Entry, Option<FileKey>)> {
        let (index, tree) = (&self.shared.index, self.shared.history.tree());
        let has_inodes = !index.has_transient_inodes();
        tree.iter().map(move |(path, node)| {
            let known = index.get(path).filter(|known| has_inodes && known.on_disk.entry.is_alike(&node.entry));
            let stamp = known.and_then(|known| known.stamp);
            (path, &node.entry, stamp.map(|it| FileKey { device: it.device, inode: it.inode, ctime: it.ctime.0 }))
        })
    }

    /// Returns a number that grows when the rules of a source change, or when a further rule matches or a further copy is omitted.
    pub(crate) fn omissions_version(&self) -> u64 {
        self.shared.rules.version() + (self.scanner.applied_rules.len() + self.scanner.omitted_copies.len()) as u64
    }

    /// Returns the files whose last version has not arrived, each with the version that is here instead.
    pub(crate) fn unreceived(&self) -> Vec<(RelPath, Option<Entry>)> {
        let shared = &self.shared;
        let tree = shared.history.tree();
        if self.is_at_rest() && shared.index.len() == tree.below(&RelPath::root()).count() {
            return Vec::new();
        }
        let unreceived = tree.iter().filter_map(|(path, node)| {
            let Entry::File { content, size, .. } = node.entry else { return None };
            let known = shared.index.get(path).or(shared.index.dormant(path)).filter(|known| known.content().is_some());
            let has_arrived = known.is_some_and(|known| known.content() == Some(content))
                || !shared.rules.is_ignored(path, false) && shared.is_local(content, size).unwrap_or(false);
            let older =
                || known.filter(|known| !shared.is_local_version(known)).map(|known| known.on_disk.entry.clone());
            (!has_arrived).then(|| (path.clone(), older()))
        });
        unreceived.collect()
    }

    /// Makes the log and the files durable.
    pub(crate) fn flush(&mut self) -> io::Result<()> {
        self.shared.flush_all()
    }

    /// Makes the old versions and the lists of chunks durable that were stored after `since`.
    pub(crate) fn flush_store(&self, since: WallTime) -> io::Result<()> {
        let (disk, device) = (&self.shared.disk, self.shared.index.device());
        let mut flush = Flush::new(disk);
        for path in Inventory::of(disk)?.paths_since(since) {
            flush.add_entry(device, &path)?;
            flush.add_name(device, &path)?;
            path.ancestors().filter(|at| !at.is_root()).try_for_each(|directory| flush.add_name(device, &directory))?;
        }
        flush.finish()?.into_values().next().map_or(Ok(()), Err)
    }
}
