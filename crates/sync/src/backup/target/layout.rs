//! Where a backup has its files, and what an entry of a listing looks like in the plain copy.

use std::io;

use netbelt_os::folder::Status;
use rustix::fs::FileType;
use rustix::io::Errno;

use crate::backup::catalog::{Body, Entry};
use crate::folder::store::{self, CHUNKS, FILES, MANIFESTS};
use crate::folder::{BackupDisk, WHOLE, identity, is_absent, is_full, reserve};
use crate::merge::{ContentId, RelPath, WallTime};

/// In `.sync`. The files of a batch wait here, under their paths.
pub(super) const NEW: &str = "new";
/// In `.sync`. Large files are here while they arrive.
pub(super) const PARTIAL: &str = "partial";
/// In `.sync`. The disk's own probes need it.
pub(super) const TEMPORARY: &str = "tmp";
/// The mode of the directories in `.sync`, and of those that no source has described yet.
pub(super) const PRIVATE_MODE: u32 = 0o700;

/// The finest and the coarsest step of a FAT file system's times, in nanoseconds.
const FINEST_ROUNDING: i64 = 10_000_000;
const COARSEST_ROUNDING: u64 = 2_000_000_000;

/// Returns the directories in `.sync` that a run writes to, each after its parent. The catalog has its own.
pub(super) fn own_directories() -> impl Iterator<Item = RelPath> {
    let tops = [NEW, PARTIAL, TEMPORARY, CHUNKS, FILES, MANIFESTS].map(RelPath::private);
    tops.into_iter().chain([CHUNKS, FILES, MANIFESTS].into_iter().flat_map(store::directories))
}

/// Returns the place where the new version of `path` waits for the end of its batch.
pub(super) fn staged(path: &RelPath) -> RelPath {
    child(&RelPath::private(NEW), path.as_bytes())
}

/// Extends a path in `.sync`, which [`RelPath::join`] refuses.
pub(super) fn child(directory: &RelPath, rest: &[u8]) -> RelPath {
    if rest.is_empty() { directory.clone() } else { directory.with_suffix(&[b"/", rest].concat()) }
}

pub(super) fn parent(path: &RelPath) -> RelPath {
    path.parent().unwrap_or_default()
}

/// Returns the place of a whole file in the store.
pub(super) fn stored(content: ContentId, size: u64) -> RelPath {
    store::item_path(if size <= WHOLE { CHUNKS } else { FILES }, content)
}

/// `fsck` owns this directory, if the backup is a whole file system.
pub(super) fn is_lost_and_found(path: &RelPath) -> bool {
    path.as_bytes() == b"lost+found"
}

/// Returns `None` for an entry that exists only in listings.
pub(super) const fn kind_of(entry: &Entry) -> Option<FileType> {
    match entry.body {
        Body::File { .. } => Some(FileType::RegularFile),
        Body::Directory { .. } => Some(FileType::Directory),
        Body::Symlink { .. } => Some(FileType::Symlink),
        Body::Special(_) => None,
    }
}

/// Returns the mode in the plain copy, where the backup's user must be able to read everything.
pub(super) const fn mode_of(entry: &Entry) -> u32 {
    entry.mode | if entry.listing().is_some() { 0o500 } else { 0o400 }
}

/// Returns true if the file has the entry's time, as far as the disk can store that.
pub(super) const fn has_time(status: &Status, entry: &Entry) -> bool {
    let is_rounded = status.mtime % FINEST_ROUNDING == 0;
    status.mtime == entry.mtime.0 || (is_rounded && status.mtime.abs_diff(entry.mtime.0) <= COARSEST_ROUNDING)
}

/// Returns true for a regular file with the entry's size and time.
pub(super) fn has_stamp(status: &Status, entry: &Entry) -> bool {
    status.kind == FileType::RegularFile && Some(status.size) == entry.size() && has_time(status, entry)
}

/// Returns true for two names of one file. Disks without hard links can invent their inode numbers.
pub(super) fn are_linked(a: &Status, b: &Status) -> bool {
    a.links > 1 && a.device == b.device && identity(a) == identity(b)
}

/// `device` is that of the backup. On overlayfs, only directories have it.
pub(super) fn is_mount(status: &Status, device: u64) -> bool {
    status.is_mount_point || (status.kind == FileType::Directory && status.device != device)
}

pub(super) fn mount_error() -> io::Error {
    io::Error::other("another file system is mounted there in the backup")
}

/// Returns true if the disk has no such feature, as exFAT has no symbolic links and no modes.
pub(super) fn is_unsupported(error: &io::Error) -> bool {
    error.kind() == io::ErrorKind::Unsupported
        || matches!(Errno::from_io_error(error), Some(Errno::PERM | Errno::NOSYS | Errno::OPNOTSUPP))
}

/// Returns `None` if nothing has that path.
pub(super) fn look(disk: &impl BackupDisk, path: &RelPath) -> io::Result<Option<Status>> {
    match disk.status(path) {
        Err(error) if is_absent(&error) => Ok(None),
        status => status.map(Some),
    }
}

/// Gives the file or directory at `path` the mode of `entry`, where that is possible.
pub(super) fn set_mode(disk: &impl BackupDisk, path: &RelPath, entry: &Entry) -> io::Result<()> {
    match disk.set_mode(path, mode_of(entry)) {
        Err(error) if is_unsupported(&error) => Ok(()),
        set => set,
    }
}

/// Returns the time that a change would get as its ctime. A file server has its own clock.
pub(super) fn clock_of(disk: &impl BackupDisk) -> io::Result<WallTime> {
    let new = RelPath::private(NEW);
    disk.set_mtime(&new, disk.now())?;
    Ok(WallTime(disk.status(&new)?.ctime))
}

/// Removes all that is in a directory of `.sync`.
pub(super) fn empty(disk: &impl BackupDisk, directory: &RelPath) -> io::Result<()> {
    for (name, status) in disk.read_directory(directory)?.entries {
        let path = child(directory, &name);
        if status?.kind == FileType::Directory {
            empty(disk, &path)?;
            disk.remove_directory(&path)?;
        } else {
            store::remove(disk, &path)?;
        }
    }
    Ok(())
}

/// Repeats `write` while the disk is full, and the reserve has space to give.
pub(super) fn with_reserve<T>(disk: &impl BackupDisk, mut write: impl FnMut() -> io::Result<T>) -> io::Result<T> {
    loop {
        match write() {
            Err(error) if is_full(&error) && reserve::release(disk) => {}
            done => return done,
        }
    }
}
