//! Support for FAT and exFAT, which store neither inode numbers nor the time of a file's last change of status.

use std::fs::{self, Metadata};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::UNIX_EPOCH;

use netbelt_base::helpers::unix_time;

use crate::folder::FileSystem;
use crate::merge::{RelPath, WallTime};

/// Implements [`FileSystem::lasting_id`] with the size of the volume, the place on it, and the birth time of the log if it is reported.
/// These fill the lower half.
pub(super) fn lasting_id(disk: &impl FileSystem, root: &Path) -> Option<u64> {
    let path = root.join(".sync/events.jsonl").canonicalize().ok()?;
    let log = fs::metadata(&path).ok()?;
    let is_on_volume = |at: &&Path| fs::metadata(at).is_ok_and(|found| found.dev() == log.dev());
    let top = path.ancestors().take_while(is_on_volume).last()?;
    // Linux's drivers that invent inode numbers start at 1. NTFS and SMB can lack modes too, but keep their numbers.
    if (netbelt_os::IS_LINUX && fs::metadata(top).ok()?.ino() != 1) || disk.keeps_modes(&RelPath::root()) {
        return None;
    }
    if !netbelt_os::IS_LINUX && !netbelt_os::folder::lacks_modes(fs::File::open(root).ok()?, 0).ok()? {
        return None;
    }
    let space = rustix::fs::statvfs(top).ok()?;
    let mut hasher = blake3::Hasher::new();
    hasher.update(&space.f_blocks.saturating_mul(space.f_frsize).to_le_bytes());
    hasher.update(&birth_second(&log).unwrap_or_default().to_le_bytes());
    hasher.update(path.strip_prefix(top).ok()?.as_os_str().as_bytes());
    let place = u32::from_le_bytes(*hasher.finalize().as_bytes().first_chunk()?);
    Some(u64::from(serial(log.dev()).unwrap_or(0)) << 32 | u64::from(place))
}

/// Returns the number that formatting gave the volume, if udev lists exactly one. Only root could read it from the device.
fn serial(device: u64) -> Option<u32> {
    let links = fs::read_dir("/dev/disk/by-uuid").ok()?.flatten();
    let mut links = links.filter(|link| fs::metadata(link.path()).is_ok_and(|found| found.rdev() == device));
    let (Some(link), None) = (links.next(), links.next()) else { return None };
    u32::from_str_radix(&link.file_name().to_str()?.replace('-', ""), 16).ok()
}

fn birth_second(file: &Metadata) -> Option<u64> {
    Some(file.created().ok()?.duration_since(UNIX_EPOCH).ok()?.as_secs())
}

/// Returns true for a directory with old versions. Their age counts from their ctime, for which these file systems report the mtime. The
/// access time stands in for it, or an old photo would expire as soon as it is deleted.
pub(super) fn holds_old_versions(directory: &RelPath) -> bool {
    [&b".sync/chunks/"[..], b".sync/files/", b".sync/manifests/"]
        .iter()
        .any(|start| directory.as_bytes().starts_with(start))
}

pub(super) fn access_time(path: &Path) -> Option<WallTime> {
    let stored = fs::symlink_metadata(path).ok()?.atime();
    // FAT32 stores only the day, and reports its midnight. Time zones differ by multiples of 15 minutes.
    let latest = if stored % (15 * 60) == 0 { stored.saturating_add(24 * 3600) } else { stored };
    Some(WallTime(latest.min(unix_time().as_secs().cast_signed()).saturating_mul(1_000_000_000)))
}
