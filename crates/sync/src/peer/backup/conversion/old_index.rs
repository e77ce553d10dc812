//! Passes what the index of a link of format 1 knows about the source on to the first run of format 2.

use crate::backup::catalog::Place;
use crate::backup::source::cache::{self, Seed};
use crate::engine::read_index;
use crate::folder::{BackupDisk, Disk, FileSystem, MOUNT_POINT_BIT, stat_of};
use crate::merge::RelPath;

/// Returns `None` if the link has a cache, or no readable index.
pub(in crate::peer) fn seed_of_cache(disk: &Disk) -> Option<Seed> {
    if disk.find(&RelPath::private(cache::FILE)).ok()?.is_some() {
        return None;
    }
    let index = read_index(disk).ok().filter(|index| !index.is_empty())?;
    // The index lacks the top directory, whose device can get another number at each boot.
    let top = disk.stat(&RelPath::root()).ok()?.device & !MOUNT_POINT_BIT;
    let top_device = index.values().any(|indexed| indexed.device() == Some(top)).then_some(top);
    let device_at = |path: &RelPath| if path.is_root() { top_device } else { index.get(path)?.device() };
    let mut seed = Seed::default();
    for (path, indexed) in index.iter().filter(|(_, indexed)| !indexed.is_dormant) {
        if let Some(identity) = indexed.inode_of_directory()
            && let Some(device) = indexed.device()
            && let Some(parent) = path.parent()
        {
            // A subvolume of Btrfs has a device of its own, but is no mount point for Linux.
            let has_own_device = device_at(&parent).is_some_and(|above| above & !MOUNT_POINT_BIT != device);
            let is_mount_point = device & MOUNT_POINT_BIT != 0 || has_own_device;
            seed.places.insert(path.clone(), if is_mount_point { Place::Mounted(identity) } else { Place::Ordinary });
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
