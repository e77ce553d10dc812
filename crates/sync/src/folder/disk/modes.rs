//! Finds out whether a file system stores permissions.

use std::io;
use std::os::fd::OwnedFd;

use netbelt_os::folder::lacks_modes;

use crate::folder::FileSystem;
use crate::merge::RelPath;

/// `opened` is the open `directory`.
pub(super) fn are_kept(disk: &impl FileSystem, directory: &RelPath, opened: OwnedFd) -> io::Result<bool> {
    let own = RelPath::private("tmp");
    let stat = disk.stat(directory)?;
    let holds = |mode| disk.set_mode(&own, mode).and_then(|()| Ok(disk.stat(&own)?.mode & 0o777 == mode));
    if !disk.is_source()
        && stat.device == disk.stat(&RelPath::root())?.device
        && let (Ok(first), Ok(second)) = (holds(0o710), holds(0o700))
    {
        return Ok(first && second);
    }
    // A source, or a file system that is mounted inside, has no place for a trial.
    Ok(!lacks_modes(opened, stat.mode)?)
}
