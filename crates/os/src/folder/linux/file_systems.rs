//! The properties of file systems. `syncfs` also succeeds where it only passes the data on to a cache, as with FUSE, 9p and SMB.

use std::io;
use std::os::fd::AsFd;

use rustix::fs::{fstatfs, fsync, syncfs};
use rustix::io::Errno;

pub(crate) const NO_ATTRIBUTE: Errno = Errno::NODATA;

/// File system types from `linux/magic.h`.
const FAT: u64 = 0x4d44;
const EXFAT: u64 = 0x2011_bab0;
const FUSE: u64 = 0x6573_5546;
const NFS: u32 = 0x6969;

/// The types, from `statfs(2)` and OpenZFS, for which `syncfs` is enough.
const RELIABLE: [u32; 9] = [
    0xef53,      // ext2, ext3 and ext4
    0x5846_5342, // XFS
    0x9123_683e, // Btrfs
    0xf2f5_2010, // F2FS
    0x2fc1_2fc1, // ZFS
    0xca45_1a4e, // bcachefs
    0x794c_7630, // overlayfs
    0x0102_1994, // tmpfs
    NFS,
];

fn type_of(directory: impl AsFd) -> Option<u32> {
    fstatfs(directory).ok().map(|stat| stat.f_type as u32)
}

fn is_fat(kind: u32) -> bool {
    matches!(kind.into(), FAT | EXFAT)
}

pub(crate) fn reaches_disk(directory: impl AsFd) -> bool {
    type_of(directory).is_some_and(|kind| RELIABLE.contains(&kind) || is_fat(kind))
}

pub(crate) fn has_local_ctimes(directory: impl AsFd) -> bool {
    type_of(directory).is_some_and(|kind| RELIABLE.contains(&kind) && kind != NFS)
}

pub(crate) fn flush(directory: impl AsFd) -> io::Result<()> {
    syncfs(&directory)?;
    if type_of(&directory).is_some_and(is_fat) {
        fsync(&directory)?; // only this flushes the cache of the device
    }
    Ok(())
}

/// The FUSE drivers of FAT and NTFS show 0777 for everything.
pub(crate) fn lacks_modes(directory: impl AsFd, mode: u32) -> io::Result<bool> {
    let kind = u64::try_from(fstatfs(directory)?.f_type).unwrap_or_default();
    Ok(matches!(kind, FAT | EXFAT) || (kind == FUSE && mode & 0o777 == 0o777))
}

/// A driver that cannot exchange two names rejects the call.
pub(crate) fn may_exchange(_directory: impl AsFd) -> bool {
    true
}

pub(crate) fn may_reuse_inodes(_directory: impl AsFd) -> bool {
    true
}
