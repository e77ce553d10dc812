//! Reads and sets the [`Attributes`] of a path, and makes hard links.

use std::collections::BTreeSet;
use std::fs::File;
use std::io;
use std::os::fd::AsFd;
use std::sync::{Mutex, MutexGuard, PoisonError};

use netbelt_os::folder::{self as os, Status};
use rustix::fs::{self, AtFlags, FileType, OFlags};

use super::{Disk, stat_of};
use crate::folder::attributes::{Attributes, FileKey, Omitted, Readings, Wanted, bits_to_read};
use crate::folder::{FileSystem, Stat};
use crate::merge::RelPath;

const TO_READ: OFlags = OFlags::RDONLY.union(OFlags::NONBLOCK).union(OFlags::NOCTTY);

/// The result of [`Disk::examine`].
pub(crate) struct Examined {
    pub(crate) stat: Stat,
    pub(crate) attributes: Attributes,
    /// The reason why the extended attributes are unknown.
    pub(crate) error: Option<io::Error>,
}

impl Disk {
    /// From now on, adds each file or directory that is opened to `readings`.
    pub(crate) fn read_attributes_into(&self, readings: Readings) {
        self.readings.get_or_init(|| Mutex::new(readings));
    }

    pub(crate) fn readings(&self) -> Option<MutexGuard<'_, Readings>> {
        Some(self.readings.get()?.lock().unwrap_or_else(PoisonError::into_inner))
    }

    pub(super) fn on_open(&self, path: &RelPath, file: &impl AsFd, status: Status) {
        if let Some(mut readings) = self.readings().filter(|_| !path.is_private()) {
            readings.insert(
                FileKey::of(&stat_of(status)),
                Attributes::of_file(file, &status).unwrap_or_else(|_| Attributes::unread(&status)),
                status.kind == FileType::RegularFile && status.links > 1,
            );
        }
    }

    pub(super) fn stat_for_log(&self, status: Status) -> Stat {
        stat_of(Status { mode: status.mode | if self.is_source() { bits_to_read(&status) } else { 0 }, ..status })
    }

    /// Notes the owner of a link, and of a directory that may vanish before it is opened.
    pub(super) fn on_status(&self, status: Status) -> Stat {
        let stat = self.stat_for_log(status);
        if matches!(status.kind, FileType::Symlink | FileType::Directory)
            && let Some(mut readings) = self.readings()
            && (status.kind == FileType::Symlink || !readings.has(FileKey::of(&stat)))
        {
            readings.insert(FileKey::of(&stat), Attributes::of_status(&status), false);
        }
        stat
    }

    /// A symbolic link has only an owner and a group.
    pub(crate) fn examine(&self, path: &RelPath, is_symlink: bool) -> io::Result<Examined> {
        if is_symlink {
            let (directory, name) = self.open_parent(path)?;
            let status = os::status_at(directory, name)?;
            return Ok(Examined { stat: stat_of(status), attributes: Attributes::of_status(&status), error: None });
        }
        let file = File::from(self.open_at(path, TO_READ)?);
        let status = os::status(&file)?;
        Ok(match Attributes::of_file(&file, &status) {
            Ok(attributes) => Examined { stat: stat_of(status), attributes, error: None },
            Err(error) => {
                Examined { stat: stat_of(status), attributes: Attributes::unread(&status), error: Some(error) }
            }
        })
    }

    /// Like [`Self::examine`], but fails unless all attributes are known.
    pub(crate) fn attributes(&self, path: &RelPath, is_symlink: bool) -> io::Result<(Stat, Attributes)> {
        let Examined { stat, attributes, error } = self.examine(path, is_symlink)?;
        error.map_or(Ok((stat, attributes)), Err)
    }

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
        let ((old_parent, old), (new_parent, new)) = (self.open_parent(path)?, other.open_parent(new)?);
        Ok(fs::linkat(old_parent, old, new_parent, new, AtFlags::empty())?)
    }
}
