//! Opens, lists, describes and renames the entries of a directory.

use std::ffi::CStr;
use std::io;
use std::os::fd::{AsFd, OwnedFd};
use std::path::PathBuf;

use rustix::fs::{self, AtFlags, Dir, FileType, OFlags, RenameFlags, Stat};
use rustix::io::Errno;
use rustix::path::Arg;

#[cfg(target_os = "linux")]
use super::linux::entries as linux;
use super::native;
use super::types::{Status, nanoseconds};

/// Returns the flags that open a directory only to look up names in it. The portable ones require the permission to read it.
#[inline]
pub fn search_flags() -> OFlags {
    return_on_linux!(OFlags::PATH | OFlags::DIRECTORY);
    OFlags::RDONLY | OFlags::DIRECTORY
}

/// Opens a path of several names, none of which may be a link. Where this call is missing, the caller must open one name at a time.
pub fn open_below(directory: impl AsFd, path: &[u8], flags: OFlags) -> Result<OwnedFd, Errno> {
    return_on_linux!(linux::open_below(directory, path, flags));
    Err(Errno::NOSYS)
}

/// Visits the entries of a directory that was just opened, except `.` and `..`. Their type can be unknown.
pub fn for_each_entry(directory: &OwnedFd, mut visit: impl FnMut(&CStr, FileType) -> io::Result<()>) -> io::Result<()> {
    let mut visit =
        |name: &CStr, kind| if matches!(name.to_bytes(), b"." | b"..") { Ok(()) } else { visit(name, kind) };
    return_on_linux!(linux::for_each_entry(directory, visit));
    for entry in Dir::new(directory.try_clone()?)? {
        let entry = entry?;
        visit(entry.file_name(), entry.file_type())?;
    }
    Ok(())
}

/// Does not follow a link.
pub fn status_at(directory: impl AsFd, name: impl Arg) -> Result<Status, Errno> {
    return_on_linux!(linux::status(directory, name, AtFlags::SYMLINK_NOFOLLOW));
    Ok(status_of(&fs::statat(directory, name, AtFlags::SYMLINK_NOFOLLOW)?))
}

pub fn status(file: impl AsFd) -> Result<Status, Errno> {
    return_on_linux!(linux::status(file, c"", AtFlags::EMPTY_PATH));
    Ok(status_of(&fs::fstat(file)?))
}

/// Returns true if no earlier file had the entry's inode number and birth time.
pub fn has_unique_inode(directory: &OwnedFd, name: &[u8]) -> bool {
    !native::may_reuse_inodes(directory) || status_at(directory, name).is_ok_and(|status| status.born.is_some())
}

#[allow(clippy::unnecessary_cast, reason = "the types of the fields differ between systems")]
fn status_of(stat: &Stat) -> Status {
    Status {
        kind: FileType::from_raw_mode(stat.st_mode),
        size: stat.st_size as u64,
        mode: stat.st_mode as u32 & 0o7777,
        mtime: nanoseconds(stat.st_mtime as i64, stat.st_mtime_nsec as i64),
        ctime: nanoseconds(stat.st_ctime as i64, stat.st_ctime_nsec as i64),
        born: None, // programs can change it on macOS
        inode: stat.st_ino as u64,
        device: u64::from(stat.st_dev as u32), // it is signed on macOS
        is_mount_point: false,
        links: stat.st_nlink as u64,
        user: stat.st_uid,
        group: stat.st_gid,
        numbers: (fs::major(stat.st_rdev), fs::minor(stat.st_rdev)),
    }
}

/// Fails with `ENOSYS` or `EINVAL` if the file system lacks one of the `flags`.
pub fn rename(from: &OwnedFd, old: &[u8], to: &OwnedFd, new: &[u8], flags: RenameFlags) -> Result<(), Errno> {
    return_on_linux!(fs::renameat_with(from, old, to, new, flags));
    if flags.is_empty() {
        return fs::renameat(from, old, to, new);
    }
    if flags == RenameFlags::EXCHANGE && !native::may_exchange(to) {
        return Err(Errno::NOSYS);
    }
    let unsupported = [Errno::NOTSUP, Errno::OPNOTSUPP]; // two numbers on macOS
    fs::renameat_with(from, old, to, new, flags)
        .map_err(|error| if unsupported.contains(&error) { Errno::NOSYS } else { error })
}

/// Returns a short path to an open file, which is valid in this process while the file is open.
pub fn short_path(file: impl AsFd) -> Option<PathBuf> {
    return_with_proc!(Some(linux::path_of(file).into()));
    None
}

/// Creates a FIFO or a device that nobody may use yet. macOS cannot do that in an open directory.
pub fn make_special(directory: &OwnedFd, name: &[u8], kind: FileType, numbers: (u32, u32)) -> Result<(), Errno> {
    return_on_linux!(fs::mknodat(directory, name, kind, fs::Mode::empty(), fs::makedev(numbers.0, numbers.1)));
    Err(Errno::NOSYS)
}
