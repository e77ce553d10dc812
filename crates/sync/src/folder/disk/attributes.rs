//! Reads and sets the [`Attributes`] of a path, and makes hard links.

use std::collections::BTreeSet;
use std::io;

use netbelt_os::folder::{self as os, Status};
use rustix::fs::{self, AtFlags, FileType, OFlags};

use super::Disk;
use crate::folder::FileSystem;
use crate::folder::attributes::{Attributes, Omitted, Wanted};
use crate::merge::RelPath;

impl Disk {
    pub(crate) fn narrow_directory(&self, path: &RelPath, mode: u32, wanted: &Wanted) -> io::Result<BTreeSet<Omitted>> {
        wanted.narrow(&self.open_at(path, OFlags::RDONLY | OFlags::DIRECTORY)?.into(), mode)
    }

    pub(crate) fn apply_to_directory(
        &self,
        path: &RelPath,
        mode: u32,
        wanted: &Wanted,
    ) -> io::Result<BTreeSet<Omitted>> {
        let open = || self.open_at(path, OFlags::RDONLY | OFlags::DIRECTORY);
        let directory = match open() {
            Err(error) if error.kind() == io::ErrorKind::PermissionDenied => {
                self.set_mode(path, 0o700).and_then(|()| open())
            }
            opened => opened,
        };
        wanted.apply(&directory?.into(), mode)
    }

    pub(crate) fn apply_to_symlink(&self, path: &RelPath, wanted: &Wanted) -> io::Result<BTreeSet<Omitted>> {
        let (directory, name) = self.open_parent(path)?;
        let status = os::status_at(&directory, name)?;
        if status.kind != FileType::Symlink {
            return Err(io::Error::other("it was replaced meanwhile"));
        }
        Ok(wanted.set_owner(&Attributes::of_status(&status), |user, group| {
            os::set_link_owner(&directory, name, user, group)
        }))
    }

    pub(crate) fn attributes_of_root(&self) -> io::Result<(Status, Attributes)> {
        let root = self.open_at(&RelPath::root(), OFlags::RDONLY | OFlags::DIRECTORY)?;
        let status = os::status(&root)?;
        Ok((status, Attributes::of_file(&root, &status)?))
    }

    /// Gives the file `path` the further name `new` in `other`.
    pub(crate) fn link(&self, path: &RelPath, other: &Self, new: &RelPath) -> io::Result<()> {
        let (old_parent, old) = self.open_parent(path)?;
        let (new_parent, new) = other.open_parent(new)?;
        Ok(fs::linkat(old_parent, old, new_parent, new, AtFlags::empty())?)
    }
}
