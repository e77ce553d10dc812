//! Follows a disk that has returned with other device or inode numbers. Its stamps would otherwise hide renames, and make the scan read all files.

use std::collections::{BTreeMap, BTreeSet};

use super::record::Identity;
use super::{Index, PathTable, Stamp};
use crate::folder::FileSystem;
use crate::merge::RelPath;

/// The state of a disk that has a [`FileSystem::lasting_id`].
#[derive(Default)]
pub(super) struct Volume {
    pub(super) id: Option<u64>,
    pub(super) recorded_id: Option<u64>,
    pub(super) recorded_device: u64,
}

impl<F: FileSystem> Index<F> {
    pub(super) fn identity(&self) -> Identity {
        let log_inode = self.recorded_log_inode.unwrap_or(self.log_inode);
        Identity { log_inode, lasting_id: self.volume.id.filter(|_| !self.was_copied()), device: self.device }
    }

    /// Returns true if inode numbers do not outlast a mount.
    pub(in crate::sync) const fn has_transient_inodes(&self) -> bool {
        self.volume.id.is_some()
    }

    /// Returns true if the disk may have been pulled out during the last run. It can return with the same device number.
    pub(in crate::sync) const fn may_have_been_unplugged(&self) -> bool {
        !self.was_closed && self.volume.recorded_id.is_some() && self.has_transient_inodes()
    }

    /// If the lasting id is the recorded one, gives each entry whose size and date are unchanged its current stamp.
    pub(super) fn follow_remount(&mut self, disk: &F) {
        let Volume { id: Some(id), recorded_id: Some(recorded), recorded_device } = self.volume else { return };
        if self.recorded_log_inode != Some(id ^ recorded) {
            return;
        }
        self.recorded_log_inode = Some(self.log_inode);
        self.needs_rewrite |= recorded_device != self.device;
        let key = |stamp: &Stamp| (!stamp.is_directory).then_some((stamp.size, stamp.mtime));
        let mut gone = BTreeSet::new();
        let entries = self.paths.iter_mut_from(&RelPath::root()).map(|(path, known)| (path, &mut **known));
        for (path, known) in entries.chain(&mut self.dormant) {
            let Some(stamp) = known.stamp.as_mut().filter(|stamp| stamp.device == recorded_device) else { continue };
            stamp.device = self.device;
            match disk.stat(path).map(|stat| Stamp::of(&stat)) {
                Ok(now) if now.device == self.device && key(&now) == key(stamp) => *stamp = now,
                Ok(_) | Err(_) => gone.extend(key(stamp)),
            }
        }
        self.inodes = PathTable::default();
        let mut doubtful = Vec::new();
        for (path, stamp) in self.paths.iter().filter_map(|(path, known)| Some((path, known.stamp?))) {
            self.inodes.insert(stamp.inode, path.clone());
            doubtful.extend(key(&stamp).filter(|key| gone.contains(key)).map(|_| path.clone()));
        }
        // Another file can have the inode number of one that is gone, and a rename can have replaced a file of equal size and date.
        doubtful.iter().for_each(|path| self.distrust_stamp(path));
    }

    pub(super) fn follow_device_numbers(&mut self, disk: &F) {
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
