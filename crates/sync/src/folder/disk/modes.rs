//! Finds out whether a file system stores permissions.

use std::io;
use std::os::fd::OwnedFd;

use rustix::fs::fstatfs;

use crate::folder::FileSystem;
use crate::merge::RelPath;

/// File system types from `linux/magic.h`.
pub(super) const FAT: u64 = 0x4d44;
pub(super) const EXFAT: u64 = 0x2011_bab0;
const FUSE: u64 = 0x6573_5546;

/// `opened` is the open `directory`.
pub(super) fn are_kept(disk: &impl FileSystem, directory: &RelPath, opened: OwnedFd) -> io::Result<bool> {
    let (own, stat) = (RelPath::private("tmp"), disk.stat(directory)?);
    let holds = |mode| disk.set_mode(&own, mode).and_then(|()| Ok(disk.stat(&own)?.mode & 0o777 == mode));
    if stat.device == disk.stat(&RelPath::root())?.device
        && let (Ok(first), Ok(second)) = (holds(0o710), holds(0o700))
    {
        return Ok(first && second);
    }
    // A file system that is mounted inside has no place for a trial. The FUSE drivers of FAT and NTFS show 0777 for everything.
    let kind = u64::try_from(fstatfs(opened)?.f_type).unwrap_or_default();
    Ok(!(matches!(kind, FAT | EXFAT) || kind == FUSE && stat.mode & 0o777 == 0o777))
}
