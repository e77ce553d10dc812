//! `openat2`, `getdents` and `statx`.

use std::ffi::CStr;
use std::io;
use std::os::fd::{AsFd, AsRawFd, OwnedFd};

use rustix::fs::{
    self, AtFlags, FileType, Mode, OFlags, RawDir, ResolveFlags, StatxAttributes, StatxFlags, StatxTimestamp,
};
use rustix::io::Errno;
use rustix::path::Arg;

use crate::folder::types::{Status, nanoseconds};

const BELOW: ResolveFlags = ResolveFlags::BENEATH.union(ResolveFlags::NO_SYMLINKS).union(ResolveFlags::NO_MAGICLINKS);

/// Returns a path that refers to exactly the open file, even after a rename.
pub(crate) fn path_of(file: impl AsFd) -> String {
    format!("/proc/self/fd/{}", file.as_fd().as_raw_fd())
}

pub(crate) fn open_below(directory: impl AsFd, path: &[u8], flags: OFlags) -> Result<OwnedFd, Errno> {
    fs::openat2(directory, path, flags, Mode::empty(), BELOW)
}

pub(crate) fn for_each_entry(
    directory: &OwnedFd,
    mut visit: impl FnMut(&CStr, FileType) -> io::Result<()>,
) -> io::Result<()> {
    let mut buffer = Vec::with_capacity(32 * 1024);
    let mut entries = RawDir::new(directory, buffer.spare_capacity_mut());
    while let Some(entry) = entries.next() {
        let entry = entry?;
        visit(entry.file_name(), entry.file_type())?;
    }
    Ok(())
}

pub(crate) fn status(directory: impl AsFd, name: impl Arg, flags: AtFlags) -> Result<Status, Errno> {
    let stat = fs::statx(directory, name, flags, StatxFlags::BASIC_STATS | StatxFlags::BTIME)?;
    let time = |time: StatxTimestamp| nanoseconds(time.tv_sec, time.tv_nsec.into());
    Ok(Status {
        kind: FileType::from_raw_mode(stat.stx_mode.into()),
        size: stat.stx_size,
        mode: u32::from(stat.stx_mode) & 0o7777,
        mtime: time(stat.stx_mtime),
        ctime: time(stat.stx_ctime),
        born: (stat.stx_mask & StatxFlags::BTIME.bits() != 0).then(|| time(stat.stx_btime)),
        inode: stat.stx_ino,
        device: fs::makedev(stat.stx_dev_major, stat.stx_dev_minor),
        is_mount_point: stat.stx_attributes.contains(StatxAttributes::MOUNT_ROOT),
        links: stat.stx_nlink.into(),
        user: stat.stx_uid,
        group: stat.stx_gid,
        numbers: (stat.stx_rdev_major, stat.stx_rdev_minor),
    })
}
