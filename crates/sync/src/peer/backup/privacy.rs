//! Closes a backup's directory to other users. Its files have the permissions of the source, but neither its owners nor the protection
//! of the directories above it.

use std::io;

use crate::folder::{Disk, FileSystem};
use crate::merge::RelPath;

/// This empty file exists after the only attempt, so that a later `chmod` stays.
const MARK: &str = "closed";
const OTHERS: u32 = 0o077;

/// Returns a warning for the user if the directory stays open, or if it `has_runs` and so may have had readers.
pub(super) fn close_once(disk: &Disk, has_runs: bool) -> Option<String> {
    let mark = RelPath::private(MARK);
    if disk.stat(&mark).is_ok() {
        return None;
    }
    let warning = match close(disk) {
        Ok(was_open) => (was_open && has_runs)
            .then(|| "the backup's directory is now closed to other users: open it with chmod if they need it".into()),
        Err(error) => Some(format!(
            "cannot close the backup's directory to other users: {error}. Keep the backup below a private directory"
        )),
    };
    let _ = disk.create(&mark); // without it, the next run tries again
    warning
}

/// Call this in a directory that is no backup, so that it is closed if it becomes one.
pub(super) fn reset(disk: &Disk) {
    let _ = disk.remove_file(&RelPath::private(MARK)); // it is usually missing
}

/// Returns true if the directory was open.
fn close(disk: &Disk) -> io::Result<bool> {
    let root = RelPath::root();
    let mode = disk.stat(&root)?.mode;
    if mode & OTHERS == 0 {
        return Ok(false);
    }
    if disk.is_shared() {
        return Err(io::Error::other("that would lock out the owner of its .sync"));
    }
    disk.set_mode(&root, mode & !OTHERS)?;
    if disk.stat(&root)?.mode & OTHERS != 0 {
        return Err(io::Error::other("its disk stores no permissions"));
    }
    let _ = disk.sync_directory(&root); // the mark must not outlast the mode, but not all disks can flush a directory
    Ok(true)
}
