//! Flushes a whole file system. `syncfs` also succeeds where it only passes the data on to a cache, as with FUSE, 9p and SMB.

use std::io;
use std::os::fd::AsFd;

use rustix::fs::{fstatfs, fsync, syncfs};

use super::modes::{EXFAT, FAT};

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
    0x6969,      // NFS
];

fn type_of(directory: impl AsFd) -> Option<u32> {
    fstatfs(directory).ok().map(|stat| stat.f_type as u32)
}

fn is_fat(kind: u32) -> bool {
    matches!(kind.into(), FAT | EXFAT)
}

pub(super) fn reaches_disk(directory: impl AsFd) -> bool {
    type_of(directory).is_some_and(|kind| RELIABLE.contains(&kind) || is_fat(kind))
}

pub(super) fn flush(directory: impl AsFd) -> io::Result<()> {
    syncfs(&directory)?;
    if type_of(&directory).is_some_and(is_fat) {
        fsync(&directory)?; // only this flushes the cache of the device
    }
    Ok(())
}
