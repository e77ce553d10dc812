//! The values that both implementations return.

use rustix::fs::FileType;

/// The metadata of a file. Times are nanoseconds since 1970.
#[derive(Clone, Copy, Debug)]
pub struct Status {
    pub kind: FileType,
    pub size: u64,
    /// Permission bits, including the setuid, setgid and sticky bits.
    pub mode: u32,
    pub mtime: i64,
    pub ctime: i64,
    /// The time of creation, if it is known and cannot change.
    pub born: Option<i64>,
    pub inode: u64,
    pub device: u64,
    /// Only Linux reports this, and only Linux has mounts that keep the device number.
    pub is_mount_point: bool,
    pub links: u64,
    pub user: u32,
    pub group: u32,
    /// The major and minor number, if the file is a device.
    pub numbers: (u32, u32),
}

pub(super) const fn nanoseconds(seconds: i64, fraction: i64) -> i64 {
    seconds.saturating_mul(1_000_000_000).saturating_add(fraction)
}

/// The events that the watch of a directory reports.
#[derive(Clone, Copy, Debug)]
pub enum Interest {
    AllChanges,
    /// A file was closed after a write, moved in, or deleted.
    FinishedChanges,
    /// A file was closed after a write.
    Closes,
}

#[derive(Debug)]
pub struct Event {
    pub watch: i32,
    pub kind: EventKind,
    /// `None` for the watched directory itself.
    pub name: Option<Vec<u8>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EventKind {
    /// Events were lost.
    Overflow,
    /// A directory was created, removed, moved or unmounted.
    DirectoryReplaced,
    DirectoryAttributes,
    /// A file was closed after a write, or moved in.
    Closed,
    Written,
    Other,
}
