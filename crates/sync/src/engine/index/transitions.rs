//! All the ways in which an entry of the index can change. Other modules report what has happened, and set no flag themselves.

use super::{Index, IndexEntry, Stamp};
use crate::folder::FileSystem;
use crate::merge::{Entry, EventId, History, OnDisk, RelPath};

impl IndexEntry {
    /// Returns the entry of a path that has just been changed, by the user or by the engine.
    pub(in crate::engine) const fn changed(on_disk: OnDisk, stamp: Option<Stamp>, is_racy: bool) -> Self {
        Self { on_disk, stamp, is_racy, is_unflushed: true, is_held: false }
    }
}

impl<F: FileSystem> Index<F> {
    /// Records a change of the disk, which is not durable until the next flush.
    pub(in crate::engine) fn record_change(&mut self, path: RelPath, known: IndexEntry) {
        self.put(path, IndexEntry::changed(known.on_disk, known.stamp, known.is_racy));
    }

    /// Records that a scan has found the indexed content. `entry` has its attributes.
    pub(in crate::engine) fn record_scan(&mut self, path: &RelPath, entry: Entry, stamp: Stamp, is_racy: bool) {
        self.update(path, |known| {
            known.on_disk.entry = entry;
            known.stamp = Some(stamp);
            known.is_racy = is_racy;
            known.is_held = false;
        });
    }

    /// Records that the file has other content than its stamp suggests.
    pub(in crate::engine) fn record_damage(&mut self, path: &RelPath, entry: Entry) {
        self.update(path, |known| known.on_disk.entry = entry);
    }

    /// Sets the events that the user's next change of `path` supersedes.
    pub(in crate::engine) fn set_base(&mut self, path: &RelPath, base: Vec<EventId>) {
        self.update(path, |known| known.on_disk.base = base);
    }

    /// Makes the next scan read the file, even if its stamp is unchanged.
    pub(in crate::engine) fn distrust_stamp(&mut self, path: &RelPath) {
        self.update(path, |known| known.is_racy = true);
    }

    /// Records whether the deletion of `path` waits for the user's confirmation.
    pub(in crate::engine) fn set_held(&mut self, path: &RelPath, is_held: bool) {
        self.update(path, |known| known.is_held = is_held);
    }

    /// Records that the engine has renamed `old` with its directory. The stamp stays, so a scan finds each write since it was taken.
    pub(in crate::engine) fn record_move(&mut self, old: &RelPath, new: RelPath, base: Vec<EventId>) {
        let known = self.remove(old).expect("the path is from the index");
        self.unfinished.remove(old);
        self.record_change(new, IndexEntry { on_disk: OnDisk { base, ..known.on_disk }, ..known });
    }

    /// Removes `path` and the paths below it, because an event shows that the user has replaced them with something that is no directory.
    /// An entry whose version is still live was ignored at that time, and becomes dormant.
    pub(in crate::engine) fn remove_tree(&mut self, path: &RelPath, history: &History) {
        let is_live = |known: &IndexEntry| known.on_disk.base.iter().any(|event| history.is_live(event));
        let below: Vec<_> = self.range(path).map(|(path, known)| (path.clone(), is_live(known))).collect();
        for (below, is_live) in below {
            if is_live { self.hide(below) } else { drop(self.remove(&below)) }
        }
        self.remove(path);
        self.unfinished.remove(path);
    }

    /// Removes the entry of a file that the engine moved away before a crash, and marks the state of the path as unknown.
    pub(in crate::engine) fn mark_unknown(&mut self, path: &RelPath) {
        self.remove(path);
        self.unfinished.insert(path.clone());
    }

    /// Makes the entry of a path dormant, because it has become ignored.
    pub(in crate::engine) fn hide(&mut self, path: RelPath) {
        let known = self.remove_from_memory(&path).expect("the path is from the index");
        self.put_dormant(path, IndexEntry { is_held: false, ..known });
    }

    /// Indexes a dormant entry, because its rule has ended.
    pub(in crate::engine) fn wake(&mut self, path: &RelPath) {
        if let Some(known) = self.dormant.get(path).cloned() {
            self.put(path.clone(), known);
        }
    }

    /// Gives the conflict copy of a dormant version a dormant entry too.
    pub(in crate::engine) fn pass_on_dormant(&mut self, path: &RelPath, copy: RelPath) {
        if let Some(known) = self.dormant.get(path).cloned() {
            self.put_dormant(copy, known);
        }
    }

    /// Adds a dormant entry for an ignored file that an earlier release had dropped from the index.
    pub(in crate::engine) fn adopt_dormant(&mut self, path: RelPath, on_disk: OnDisk, stamp: Option<Stamp>) {
        self.put_dormant(path, IndexEntry { is_unflushed: false, ..IndexEntry::changed(on_disk, stamp, true) });
    }

    fn update(&mut self, path: &RelPath, change: impl FnOnce(&mut IndexEntry)) {
        if let Some(mut known) = self.get(path).cloned() {
            change(&mut known);
            self.put(path.clone(), known);
        }
    }
}
