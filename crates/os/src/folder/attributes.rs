//! Permissions, and the attributes that a new version gets from the old file, and a new directory from its parent.

use std::fs::File;
use std::io;
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::fs::MetadataExt;

use nix::sys::stat::{FchmodatFlags, fchmodat};
use rustix::fs::{
    FileType, Gid, Mode, OFlags, Uid, XattrFlags, fchmod, fchown, fgetxattr, flistxattr, fsetxattr, openat,
};
use rustix::io::Errno;

use super::entries::{status, status_at};
#[cfg(target_os = "linux")]
use super::linux::attributes as linux;
use super::native;
use super::types::Status;

/// macOS has no prefix for the user's attributes. Those with these prefixes grant rights, or hold or sign the old content.
const WITHHELD_PREFIXES: [&[u8]; 6] = [
    b"security.",
    b"trusted.",
    b"com.apple.system.",
    b"com.apple.cs.",
    b"com.apple.decmpfs",
    b"com.apple.ResourceFork",
];
/// The Linux size limit for the value of one extended attribute, and for the list of all attribute names of a file.
const MAX_XATTR_BYTES: usize = 64 * 1024;

/// The error for an extended attribute that a file lacks.
pub const NO_ATTRIBUTE: Errno = native::NO_ATTRIBUTE;

/// Copies the owner and the extended attributes, which include the ACL on Linux. Ignores errors such as missing permissions.
pub fn copy_attributes(old: &File, new: &File) {
    if let (Ok(before), Ok(now)) = (old.metadata(), new.metadata()) {
        let group = (before.gid() != now.gid()).then(|| Gid::from_raw(before.gid()));
        if before.uid() != now.uid() && fchown(new, Some(Uid::from_raw(before.uid())), group).is_ok() {
            // The `fchown` above has set both the owner and the group.
        } else if group.is_some() {
            let _ = fchown(new, None, group);
        }
    }
    #[cfg(target_os = "linux")]
    let _ = rustix::fs::fremovexattr(new, linux::ACCESS_ACL); // an inherited one must not open a file that had none
    let mut names = vec![0; MAX_XATTR_BYTES];
    let Ok(len) = flistxattr(old, &mut names[..]) else { return };
    let mut value = Vec::new();
    for name in names[..len].split_inclusive(|byte| *byte == 0).filter(|name| is_inherited(name)) {
        value.resize(MAX_XATTR_BYTES, 0);
        let name = &name[..name.len() - 1];
        if let Ok(len) = fgetxattr(old, name, &mut value[..]) {
            let _ = fsetxattr(new, name, &value[..len], XattrFlags::empty());
        }
    }
}

/// `name` ends with a zero byte.
fn is_inherited(name: &[u8]) -> bool {
    return_on_linux!(linux::is_inherited(name));
    !WITHHELD_PREFIXES.iter().any(|withheld| name.starts_with(withheld))
}

/// Returns true if both directories are known to pass the same attributes on to new directories.
pub fn create_alike(a: &File, b: &File) -> bool {
    return_on_linux!(matches!((linux::Heritage::of(a), linux::Heritage::of(b)), (Ok(a), Ok(b)) if a == b));
    false
}

/// Returns true if the type of the file system shows that it stores no permissions. `mode` is that of `directory`.
pub fn lacks_modes(directory: impl AsFd, mode: u32) -> io::Result<bool> {
    native::lacks_modes(directory, mode)
}

/// Sets the bits up to 0o777, and never follows a link. Only a directory keeps its higher bits.
pub fn set_mode(directory: &OwnedFd, name: &[u8], mode: u32) -> io::Result<()> {
    let mode_for = |before: Status| {
        let others = match before.kind {
            FileType::Directory => before.mode & 0o7000,
            FileType::Symlink => return Err(Errno::OPNOTSUPP),
            _ => 0,
        };
        Ok(Mode::from_raw_mode((others | mode & 0o777) as _))
    };
    return_with_proc!(linux::set_mode(directory, name, mode_for));
    let bits = nix::sys::stat::Mode::from_bits_truncate(mode_for(status_at(directory, name)?)?.bits());
    match fchmodat(directory, name, bits, FchmodatFlags::NoFollowSymlink) {
        Err(nix::Error::EOPNOTSUPP) => {} // older versions of glibc need /proc for this flag
        done => return Ok(done?),
    }
    let flags = OFlags::RDONLY | OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::NOCTTY | OFlags::CLOEXEC;
    let file = openat(directory, name, flags, Mode::empty())?;
    Ok(fchmod(&file, mode_for(status(&file)?)?)?)
}
