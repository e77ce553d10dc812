//! What a restore puts at one path.

use rustix::fs::FileType;

use crate::backup::catalog::Special;
use crate::folder::{BackupDisk, Disk, FileSystem};
use crate::merge::{ContentId, Entry, RelPath, WallTime};

/// Only the runs of a catalog have special files, and the times of directories and links.
#[derive(Clone, PartialEq, Eq)]
pub(super) enum Node {
    File { content: ContentId, size: u64, mode: u32, mtime: WallTime },
    Directory { mode: u32, mtime: Option<WallTime> },
    Symlink { target: Box<[u8]>, mtime: Option<WallTime> },
    Special { kind: Special, mode: u32, mtime: WallTime },
}

impl Node {
    /// `mtime` is that of a directory or a link.
    pub(super) fn of(entry: Entry, mtime: Option<WallTime>) -> Self {
        match entry {
            Entry::File { content, size, mode, mtime } => Self::File { content, size, mode, mtime },
            Entry::Directory { mode } => Self::Directory { mode, mtime },
            Entry::Symlink { target } => Self::Symlink { target, mtime },
        }
    }

    pub(super) const fn is_directory(&self) -> bool {
        matches!(self, Self::Directory { .. })
    }

    pub(super) const fn content(&self) -> Option<ContentId> {
        if let Self::File { content, .. } = self { Some(*content) } else { None }
    }

    /// Returns 0 unless it is a regular file.
    pub(super) const fn size(&self) -> u64 {
        if let Self::File { size, .. } = self { *size } else { 0 }
    }

    pub(super) const fn mode(&self) -> u32 {
        match self {
            Self::File { mode, .. } | Self::Directory { mode, .. } | Self::Special { mode, .. } => *mode,
            Self::Symlink { .. } => 0o777,
        }
    }

    pub(super) const fn mtime(&self) -> Option<WallTime> {
        match self {
            Self::File { mtime, .. } | Self::Special { mtime, .. } => Some(*mtime),
            Self::Directory { mtime, .. } | Self::Symlink { mtime, .. } => *mtime,
        }
    }

    /// Returns true for a device that gives access to a driver. A whiteout of overlayfs has none.
    pub(super) const fn is_privileged_device(&self) -> bool {
        let Self::Special { kind, .. } = self else { return false };
        !matches!(kind, Special::Fifo | Special::CharacterDevice { major: 0, minor: 0 })
    }

    /// Returns true if `path` is a link with this target, or this special file. It opens nothing.
    pub(super) fn is_same_unopenable(&self, disk: &Disk, path: &RelPath) -> bool {
        match self {
            Self::Symlink { target, .. } => disk.read_link(path).is_ok_and(|found| found == *target),
            Self::Special { kind, .. } => {
                disk.status(path).is_ok_and(|found| (found.kind, found.numbers) == type_and_numbers(*kind))
            }
            Self::File { .. } | Self::Directory { .. } => false,
        }
    }
}

pub(super) const fn type_and_numbers(kind: Special) -> (FileType, (u32, u32)) {
    match kind {
        Special::Fifo => (FileType::Fifo, (0, 0)),
        Special::CharacterDevice { major, minor } => (FileType::CharacterDevice, (major, minor)),
        Special::BlockDevice { major, minor } => (FileType::BlockDevice, (major, minor)),
    }
}
