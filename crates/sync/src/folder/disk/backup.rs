//! The implementation of [`BackupDisk`] for a real directory.

use std::ffi::OsStr;
use std::fs::File;
use std::io;
use std::num::NonZero;
use std::os::unix::ffi::OsStrExt;
use std::sync::Arc;
use std::time::Duration;

use netbelt_base::helpers::unix_time;
use netbelt_os::folder::{self as os, Status};
use rustix::fs::{FileType, OFlags};
use rustix::io::Errno;

use super::Disk;
use crate::folder::attributes::Attributes;
use crate::folder::{BackupDisk, Directory, not_a_file};
use crate::merge::{RelPath, WallTime};

/// Further threads only wait for the disk, or for the locks of its directories.
const MAX_THREADS: usize = 8;

impl BackupDisk for Disk {
    fn for_thread(&self) -> Self {
        let fresh = Self::at(Arc::clone(&self.root), self.path.clone());
        Self { base: self.base.clone(), owner: self.owner, is_shared: self.is_shared, ..fresh }
    }

    fn threads(&self) -> usize {
        std::thread::available_parallelism().map_or(1, NonZero::get).min(MAX_THREADS)
    }

    fn now(&self) -> WallTime {
        WallTime(i64::try_from(unix_time().as_nanos()).unwrap_or(i64::MAX))
    }

    #[allow(clippy::disallowed_methods, reason = "the condition is the time itself")]
    fn pause(&self, time: Duration) {
        std::thread::sleep(time);
    }

    fn read_directory(&self, path: &RelPath) -> io::Result<Directory> {
        let opened = self.open_at(path, OFlags::RDONLY | OFlags::DIRECTORY)?;
        let status = os::status(&opened)?;
        let mut entries: Vec<(Box<[u8]>, _)> = Vec::new();
        os::for_each_entry(&opened, |name, _| {
            match os::status_at(&opened, name) {
                Ok(status) => entries.push((name.to_bytes().into(), Ok(status))),
                Err(Errno::NOENT) => {} // the entry was removed during the listing
                Err(error) => {
                    os::status_at(&opened, c".")?; // a directory that cannot be searched fails as a whole
                    entries.push((name.to_bytes().into(), Err(error.into())));
                }
            }
            Ok(())
        })?;
        entries.sort_unstable_by(|a, b| a.0.cmp(&b.0));
        // A name that is replaced during the listing can appear twice.
        entries.dedup_by(|a, b| a.0 == b.0);
        Ok(Directory { status, entries })
    }

    fn status(&self, path: &RelPath) -> io::Result<Status> {
        let (directory, name) = self.open_parent(path)?;
        Ok(os::status_at(directory, name)?)
    }

    fn open_with_status(&self, path: &RelPath) -> io::Result<(File, Status)> {
        let file = self.open_at(path, OFlags::RDONLY | OFlags::NONBLOCK | OFlags::NOCTTY)?;
        let status = os::status(&file)?;
        if status.kind == FileType::RegularFile { Ok((file.into(), status)) } else { Err(not_a_file()) }
    }

    fn status_of(&self, file: &File) -> io::Result<Status> {
        Ok(os::status(file)?)
    }

    fn attributes_of(&self, file: &File, status: &Status) -> io::Result<Attributes> {
        Attributes::of_file(file, status)
    }

    fn attributes_at(&self, path: &RelPath, status: &Status) -> io::Result<Attributes> {
        if status.kind == FileType::Directory {
            return Attributes::of_file(&self.open_at(path, OFlags::RDONLY | OFlags::DIRECTORY)?, status);
        }
        let (directory, name) = self.open_parent(path)?;
        // Without `/proc`, only the whole path leads to the entry.
        let parent = os::short_path(&directory)
            .unwrap_or_else(|| self.path.join(OsStr::from_bytes(path.parent().unwrap_or_default().as_bytes())));
        Attributes::of_path(&parent.join(OsStr::from_bytes(name)), status)
    }

    fn hard_link(&self, from: &RelPath, to: &RelPath) -> io::Result<()> {
        self.link(from, self, to)
    }
}
