//! Follows a disk that has returned with other device or inode numbers. Its stamps would otherwise hide renames, and make the scan read all files.

use std::collections::{BTreeMap, BTreeSet};

use super::record::{Identity, file};
use super::{Index, IndexEntry, PathTable, Stamp};
use crate::folder::FileSystem;
use crate::merge::RelPath;

/// The disk of the index.
#[derive(Default)]
pub(super) struct Volume {
    /// Its [`FileSystem::lasting_id`].
    pub(super) id: Option<u64>,
    pub(super) recorded_id: Option<u64>,
    /// The device number in the stamps of the index file. With a lasting id, only a rewrite of that file changes it.
    pub(super) recorded_device: u64,
}

impl Volume {
    /// Returns the id if it is the recorded one. The serial number counts only if both have it, because a container may not show it.
    pub(super) fn confirmed_id(&self, recorded_log_inode: Option<u64>) -> Option<u64> {
        let id = self.id?;
        let before = self.recorded_id? ^ recorded_log_inode?;
        (id == before || id.min(before) == id.max(before) & u64::from(u32::MAX)).then_some(id.max(before))
    }

    /// Gives each entry whose size and dates are unchanged its current stamp. Returns the files that must be read nevertheless.
    pub(super) fn restamp<'a>(
        &self,
        disk: &impl FileSystem,
        entries: impl Iterator<Item = (&'a RelPath, &'a mut IndexEntry)>,
    ) -> Vec<RelPath> {
        let Ok(index) = disk.stat(&file()) else { return Vec::new() };
        let key = |stamp: &Stamp| (!stamp.is_directory).then_some((stamp.size, stamp.mtime));
        let mut gone = BTreeSet::new();
        let mut files = Vec::new();
        for (path, known) in entries {
            let content = known.content().map(|content| content.prefix());
            let is_on_volume = |stamp: &&mut Stamp| [self.recorded_device, index.device].contains(&stamp.device);
            let Some(stamp) = known.stamp.as_mut().filter(is_on_volume) else { continue };
            stamp.device = index.device;
            // A driver without a ctime reports the mtime instead.
            let is_untouched = |now: &Stamp| now.is_directory || [stamp.ctime, now.mtime].contains(&now.ctime);
            match disk.stat(path).map(|stat| Stamp::of(&stat)) {
                Ok(now) if now.device == index.device && key(&now) == key(stamp) && is_untouched(&now) => *stamp = now,
                Ok(_) | Err(_) => gone.extend(key(stamp)),
            }
            files.extend(key(stamp).map(|key| (key, content, path)));
        }
        // Among files of equal size and date, one that is gone can have replaced another, and two can have swapped their names. Such
        // twins are common, so a swap is suspected only in a directory that has changed since the last run.
        let is_in_changed_directory =
            |path: &RelPath| disk.stat(&path.parent().unwrap_or_default()).is_ok_and(|at| at.mtime > index.mtime);
        files.sort_unstable();
        let mut doubtful = Vec::new();
        for twins in files.chunk_by(|(a, ..), (b, ..)| a == b) {
            let (key, first, _) = twins[0];
            let differ = twins.iter().any(|(_, content, _)| *content != first);
            let paths = twins.iter().map(|(.., path)| *path);
            doubtful
                .extend(paths.filter(|path| gone.contains(&key) || (differ && is_in_changed_directory(path))).cloned());
        }
        doubtful
    }
}

impl<F: FileSystem> Index<F> {
    pub(super) fn identity(&self) -> Identity {
        let log_inode = self.recorded_log_inode.unwrap_or(self.log_inode);
        Identity {
            log_inode,
            lasting_id: if self.was_copied() { None } else { self.volume.id },
            device: self.volume.recorded_device,
        }
    }

    /// Returns true if inode numbers do not outlast a mount.
    pub(in crate::engine) const fn has_transient_inodes(&self) -> bool {
        self.volume.id.is_some()
    }

    /// Returns true if the disk may have been pulled out during the last run. It can return with the same device number.
    pub(in crate::engine) const fn may_have_been_unplugged(&self) -> bool {
        !self.was_closed && self.volume.recorded_id.is_some() && self.has_transient_inodes()
    }

    /// Lets the lasting id or the witness decide whether the directory is a copy, and updates the stamps if it is not.
    pub(super) fn follow_remount(&mut self, disk: &F) {
        /// Turns an invented inode number into one that no mount invents.
        const FOREIGN: u64 = 0x5555_5555_5555_5555;
        let Some(id) = self.volume.confirmed_id(self.recorded_log_inode) else {
            let is_copy = self.volume.id.and(self.volume.recorded_id).is_some() || super::witness::was_copied(disk);
            if is_copy && !self.is_marked_copied() {
                self.recorded_log_inode = Some(self.log_inode ^ FOREIGN);
            }
            self.volume.recorded_device = self.device;
            return;
        };
        self.volume.id = Some(id);
        self.recorded_log_inode = Some(self.log_inode);
        self.needs_rewrite |= self.volume.recorded_device != self.device;
        let entries = self.paths.iter_mut_from(&RelPath::root()).map(|(path, known)| (path, &mut **known));
        let doubtful = self.volume.restamp(disk, entries.chain(&mut self.dormant));
        self.inodes = PathTable::default();
        for (path, stamp) in self.paths.iter().filter_map(|(path, known)| Some((path, known.stamp?))) {
            self.inodes.insert(stamp.inode, path.clone());
        }
        for path in &doubtful {
            self.distrust_stamp(path);
        }
    }

    /// `old_device` is the recorded device of the log, or 0 in an index without that record.
    pub(super) fn follow_device_numbers(&mut self, disk: &F, old_device: u64) {
        // The top bit marks a mount point. Directories prove nothing, because the roots of two disks can have the same inode.
        let number = |device: u64| device << 1;
        let mut changes = BTreeMap::new();
        for (path, known) in self.paths.iter() {
            if let Some(stamp) = known.stamp.filter(|stamp| !stamp.is_directory)
                && !changes.contains_key(&number(stamp.device))
                && let Ok(Some(now)) = disk.find(path)
                && (now.inode, now.mtime) == (stamp.inode, stamp.mtime)
            {
                changes.insert(number(stamp.device), (number(stamp.device) ^ number(now.device)) >> 1);
            }
        }
        // The user may have changed every file, but the log is the same.
        if old_device != 0 {
            changes.entry(number(old_device)).or_insert((number(old_device) ^ number(self.device)) >> 1);
        }
        if changes.values().all(|change| *change == 0) {
            return;
        }
        let entries = self.paths.iter_mut_from(&RelPath::root()).map(|(_, known)| &mut **known);
        for stamp in entries.chain(self.dormant.values_mut()).filter_map(|known| known.stamp.as_mut()) {
            stamp.device ^= changes.get(&number(stamp.device)).copied().unwrap_or_default();
        }
        self.needs_rewrite = true;
    }
}
