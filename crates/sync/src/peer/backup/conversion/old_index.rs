//! Passes what the index of a link of format 1 knows about the source on to the first run of format 2.

use crate::backup::source::cache::{self, Seed};
use crate::engine::{Indexed, read_index};
use crate::folder::{BackupDisk, Disk, FileSystem, MOUNT_POINT_BIT, stat_of};
use crate::merge::RelPath;

/// Returns `None` if the link has a cache, or no readable index.
pub(in crate::peer) fn seed_of_cache(disk: &Disk) -> Option<Seed> {
    if disk.find(&RelPath::private(cache::FILE)).ok()?.is_some() {
        return None;
    }
    let index = read_index(disk).ok().filter(|index| !index.is_empty())?;
    let top = disk.stat(&RelPath::root()).ok()?;
    let device_at = |path: &RelPath| {
        if path.is_root() { Some(top.device) } else { index.get(path).and_then(Indexed::device_of_directory) }
    };
    let mut seed = Seed::default();
    for (path, indexed) in index.iter().filter(|(_, indexed)| !indexed.is_dormant) {
        if let Some(device) = indexed.device_of_directory()
            && let Some(parent) = path.parent()
        {
            // A subvolume of Btrfs has a device of its own, but is no mount point for Linux.
            let has_own_device = device_at(&parent).is_some_and(|above| above & !MOUNT_POINT_BIT != device);
            seed.directories.insert(path.clone(), device & MOUNT_POINT_BIT != 0 || has_own_device);
        } else if indexed.is_held() {
            seed.held.insert(path.clone());
        } else if let Ok(now) = disk.status(path)
            && indexed.is_original_of(&stat_of(now), now.born.is_some())
        {
            seed.copied += 1;
        }
    }
    Some(seed)
}
