//! The system calls that read and change the attributes of one entry.

use std::fs::{File, Permissions};
use std::io;
use std::os::unix::fs::{PermissionsExt, fchown};
use std::path::Path;

use netbelt_os::folder::{self as os, Status};
use rustix::fs::{self, AtFlags, FileType, Gid, Mode, Uid, XattrFlags};

use super::file::Attributes;

#[derive(Clone, Copy)]
pub(in crate::folder) enum Handle<'a> {
    Open(&'a File),
    /// A link or a special file, which must not be opened. No other user may be able to change `directory`.
    Named {
        directory: &'a File,
        name: &'a [u8],
        /// Extended attributes have no call that takes a directory.
        path: &'a Path,
    },
}

impl Handle<'_> {
    pub(super) fn status(self) -> io::Result<Status> {
        Ok(match self {
            Self::Open(file) => os::status(file)?,
            Self::Named { directory, name, .. } => os::status_at(directory, name)?,
        })
    }

    pub(super) fn attributes(self, status: &Status) -> io::Result<Attributes> {
        match self {
            Self::Open(file) => Attributes::of_file(file, status),
            Self::Named { path, .. } => Attributes::of_path(path, status),
        }
    }

    pub(super) fn set_mode(self, mode: u32) -> io::Result<()> {
        match self {
            Self::Open(file) => file.set_permissions(Permissions::from_mode(mode)),
            // A link has no permissions, and `chmod` would follow it.
            Self::Named { .. } if self.status()?.kind == FileType::Symlink => Ok(()),
            Self::Named { directory, name, .. } => {
                Ok(fs::chmodat(directory, name, Mode::from_raw_mode(mode as _), AtFlags::empty())?)
            }
        }
    }

    pub(super) fn set_owner(self, user: Option<u32>, group: Option<u32>) -> io::Result<()> {
        match self {
            Self::Open(file) => fchown(file, user, group),
            Self::Named { directory, name, .. } => {
                let user = user.map(Uid::from_raw);
                let group = group.map(Gid::from_raw);
                Ok(fs::chownat(directory, name, user, group, AtFlags::SYMLINK_NOFOLLOW)?)
            }
        }
    }

    pub(super) fn set(self, name: &[u8], value: &[u8]) -> io::Result<()> {
        match self {
            Self::Open(file) => Ok(fs::fsetxattr(file, name, value, XattrFlags::empty())?),
            Self::Named { path, .. } => Ok(fs::lsetxattr(path, name, value, XattrFlags::empty())?),
        }
    }

    pub(super) fn remove(self, name: &[u8]) -> io::Result<()> {
        match self {
            Self::Open(file) => Ok(fs::fremovexattr(file, name)?),
            Self::Named { path, .. } => Ok(fs::lremovexattr(path, name)?),
        }
    }
}
