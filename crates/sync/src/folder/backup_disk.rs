//! What a backup needs from a disk beyond [`FileSystem`].

use std::io;
use std::time::Duration;

use netbelt_os::folder::Status;

use super::FileSystem;
use super::attributes::Attributes;
use crate::merge::{RelPath, WallTime};

/// The source or the target of a backup, on a real or a simulated disk. Names are taken as they are, even if the disk ignores case.
pub(crate) trait BackupDisk: FileSystem<File: Send + Sync> + Send + Sync + Sized {
    /// Returns a handle for another thread, which shares no cache with this one.
    fn for_thread(&self) -> Self;

    /// Returns the number of threads that may use the disk at once.
    fn threads(&self) -> usize;

    /// Selects the next of `count` waiting tasks. The simulator varies the order.
    fn next_task(&self, count: usize) -> usize {
        count - 1
    }

    fn now(&self) -> WallTime;

    fn pause(&self, time: Duration);

    fn read_directory(&self, path: &RelPath) -> io::Result<Directory>;

    fn status(&self, path: &RelPath) -> io::Result<Status>;

    /// Like [`FileSystem::open`].
    fn open_with_status(&self, path: &RelPath) -> io::Result<(Self::File, Status)>;

    fn status_of(&self, file: &Self::File) -> io::Result<Status>;

    fn attributes_of(&self, file: &Self::File, status: &Status) -> io::Result<Attributes>;

    /// Like [`Self::attributes_of`], for an entry that is no regular file.
    fn attributes_at(&self, path: &RelPath, status: &Status) -> io::Result<Attributes>;

    /// Gives a file a further name. Returns `AlreadyExists` if that is taken. Some disks, such as exFAT, always fail.
    fn hard_link(&self, from: &RelPath, to: &RelPath) -> io::Result<()>;
}

pub(crate) struct Directory {
    /// That of the directory itself, from before its names were read.
    pub(crate) status: Status,
    /// Sorted by name. An entry whose status cannot be read, such as a dead mount, fails only itself.
    pub(crate) entries: Vec<(Box<[u8]>, io::Result<Status>)>,
}

/// Identifies a file on its file system, also in a snapshot and after a rename.
pub(crate) fn identity(status: &Status) -> u64 {
    // File systems reuse the inode numbers of removed files. The birth time distinguishes two files with the same inode number.
    status.inode ^ status.born.unwrap_or(0).cast_unsigned().wrapping_mul(0x9e37_79b9_7f4a_7c15)
}
