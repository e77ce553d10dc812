//! Follows a disk that has returned with another device number. Its stamps would otherwise hide renames, and make the scan read all files.

use std::collections::BTreeMap;

use super::Index;
use crate::folder::FileSystem;
use crate::merge::RelPath;

impl<F: FileSystem> Index<F> {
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
