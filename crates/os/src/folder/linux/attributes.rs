//! Permissions through `/proc`, and Linux's extended attributes.

use std::fs::File;
use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::fs::MetadataExt;

use rustix::fs::{
    AtFlags, CWD, Mode, OFlags, XattrFlags, chmod, fgetxattr, fremovexattr, fsetxattr, ioctl_getflags, linkat, openat,
};
use rustix::io::Errno;

use super::entries::{path_of, status};
use crate::folder::types::Status;

/// Name prefixes of the extended attributes that a new version of a file inherits. Other attributes, such as capabilities, must not be
/// inherited.
const INHERITED_PREFIXES: [&[u8]; 3] = [b"user.", b"system.posix_acl_access\0", b"security.selinux\0"];

pub(crate) const ACCESS_ACL: &str = "system.posix_acl_access";
const DEFAULT_ACL: &str = "system.posix_acl_default";

pub(crate) fn is_inherited(name: &[u8]) -> bool {
    INHERITED_PREFIXES.iter().any(|kept| name.starts_with(kept))
}

pub(crate) fn set_mode(
    directory: &OwnedFd,
    name: &[u8],
    mode_for: impl Fn(Status) -> Result<Mode, Errno>,
) -> io::Result<()> {
    let descriptor = openat(directory, name, OFlags::PATH | OFlags::NOFOLLOW | OFlags::CLOEXEC, Mode::empty())?;
    let mode = mode_for(status(&descriptor, c"", AtFlags::EMPTY_PATH)?)?;
    // `fchmod` rejects an `O_PATH` descriptor, and `chmod` on the original path would follow symbolic links.
    match chmod(path_of(&descriptor), mode) {
        Err(Errno::NOENT) => Err(io::Error::other("cannot set permissions: /proc is not mounted")),
        done => Ok(done?),
    }
}

/// Replaces the ACLs of `new` with the default ACL of `directory`, which changes its permissions.
pub(crate) fn inherit_acl(directory: &File, new: &File, is_directory: bool) -> io::Result<()> {
    let read = |mut acl: Vec<u8>| fgetxattr(directory, DEFAULT_ACL, &mut acl[..]).map(|len| acl[..len].to_vec());
    // The kernel clears a buffer of this size for each call, and most ACLs are short.
    let acl = match read(vec![0; 1024]) {
        Err(Errno::OPNOTSUPP) => return Ok(()),
        Err(Errno::NODATA) => Vec::new(),
        Err(Errno::RANGE) => read(vec![0; 64 * 1024])?,
        acl => acl?,
    };
    for name in [ACCESS_ACL].into_iter().chain(is_directory.then_some(DEFAULT_ACL)) {
        match if acl.is_empty() { fremovexattr(new, name) } else { fsetxattr(new, name, &acl, XattrFlags::empty()) } {
            Ok(()) | Err(Errno::NODATA) => {}
            Err(error) => return Err(error.into()),
        }
    }
    Ok(())
}

pub(crate) fn create_unnamed(directory: &File) -> io::Result<File> {
    Ok(openat(directory, c".", OFlags::TMPFILE | OFlags::RDWR | OFlags::CLOEXEC, Mode::RUSR | Mode::WUSR)?.into())
}

pub(crate) fn link_unnamed(file: &File, directory: &OwnedFd, name: &[u8]) -> io::Result<()> {
    Ok(linkat(CWD, path_of(file), directory, name, AtFlags::SYMLINK_FOLLOW)?)
}

/// The attributes that a directory passes on to new directories in it.
#[derive(PartialEq, Eq)]
pub(crate) struct Heritage {
    device: u64,
    group: u32,
    is_setgid: bool,
    flags: u32,
    default_acl: Vec<u8>,
    label: Vec<u8>,
}

impl Heritage {
    /// Fails on network file systems, which have no flags.
    pub(crate) fn of(directory: &File) -> io::Result<Self> {
        /// `FS_INDEX_FL`, `FS_EXTENT_FL` and `FS_INLINE_DATA_FL` describe only the layout.
        const LAYOUT: u32 = 0x1000 | 0x8_0000 | 0x1000_0000;
        let attribute = |name: &str| {
            let mut value = [0; 1024];
            match fgetxattr(directory, name, &mut value[..]) {
                Err(Errno::NODATA | Errno::OPNOTSUPP) => Ok(Vec::new()),
                len => len.map(|len| value[..len].to_vec()),
            }
        };
        let stat = directory.metadata()?;
        Ok(Self {
            device: stat.dev(),
            group: stat.gid(),
            is_setgid: stat.mode() & 0o2000 != 0,
            flags: ioctl_getflags(directory)?.bits() & !LAYOUT,
            default_acl: attribute(DEFAULT_ACL)?,
            label: attribute("security.selinux")?,
        })
    }
}
