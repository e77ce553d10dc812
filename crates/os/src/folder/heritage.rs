//! Gives an entry that was prepared in another directory the group and the ACL that its final directory passes on.

use std::fs::File;
use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::fs::MetadataExt;

use rustix::fs::{Gid, Mode, fchmod, fchown, mkdirat};
use rustix::process::{getegid, umask};

use super::entries::{status, status_at};
#[cfg(target_os = "linux")]
use super::linux::attributes as linux;
use super::owner::{Owner, is_root};
use crate::lock::Mutex;

const SETGID: u32 = 0o2000;

/// Treats `new` like an entry that was created in `directory`, for `owner` if root works for one. Its permissions stay.
/// `is_from_setgid` is true if `new` has got its group from another directory.
///
/// # Errors
/// `PermissionDenied` means that this user is not in the directory's group. [`create_unnamed`] then helps.
pub fn inherit(directory: &File, new: &File, is_from_setgid: bool, owner: Option<Owner>) -> io::Result<()> {
    let parent = directory.metadata()?;
    let before = new.metadata()?;
    if !before.is_dir() && before.nlink() != 1 {
        return Err(io::ErrorKind::InvalidInput.into()); // the owner of its directory may have linked another user's file there
    }
    let setgid = parent.mode() & SETGID;
    // On macOS, every directory passes its group on.
    let group = match owner {
        _ if setgid != 0 || !crate::IS_LINUX => Gid::from_raw(parent.gid()),
        _ if !is_from_setgid => Gid::from_raw(before.gid()), // a server or a mount option may have chosen it
        Some(owner) => owner.group,
        None => getegid(),
    };
    let has_group = if group.as_raw() == before.gid() { Ok(()) } else { fchown(new, None, Some(group)) };
    #[cfg(target_os = "linux")]
    linux::inherit_acl(directory, new, before.is_dir())?;
    let mode = before.mode() & 0o777 | if before.is_dir() && has_group.is_ok() { setgid } else { 0 };
    if new.metadata()?.mode() & 0o7777 != mode {
        fchmod(new, Mode::from_raw_mode(mode as _))?;
    }
    Ok(has_group?)
}

/// Creates a file without a name, which inherits from `directory`. [`link_unnamed`] names it.
pub fn create_unnamed(directory: &File) -> io::Result<File> {
    return_with_proc!(linux::create_unnamed(directory));
    Err(io::ErrorKind::Unsupported.into())
}

pub fn link_unnamed(file: &File, directory: &OwnedFd, name: &[u8]) -> io::Result<()> {
    return_with_proc!(linux::link_unnamed(file, directory, name));
    Err(io::ErrorKind::Unsupported.into())
}

/// Creates a directory. Returns false if the caller must still give it the permissions `mode`.
///
/// A `chmod` by a user outside the group would clear an inherited setgid bit, so such a directory gets `mode` at once.
pub fn make_directory(parent: &OwnedFd, name: &[u8], mode: u32) -> io::Result<bool> {
    static UMASK: Mutex<()> = Mutex::new(());
    if is_root() || status(parent)?.mode & SETGID == 0 {
        mkdirat(parent, name, Mode::RWXU)?;
        return Ok(false);
    }
    let wanted = Mode::from_raw_mode((mode & 0o777) as _);
    let guard = UMASK.lock();
    // Other threads share the mask, but those of sync-peer create files with private modes.
    let mask = umask(Mode::RWXG | Mode::RWXO);
    umask(mask - wanted);
    let made = mkdirat(parent, name, wanted);
    umask(mask);
    drop(guard);
    made?;
    Ok(status_at(parent, name)?.mode & 0o777 == mode & 0o777)
}
