//! A private directory, in which a restore prepares entries.
//!
//! No other user can enter it. So a file can be created with its final name and mode, and a device can get its attributes through its name.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsStr;
use std::fs::{File, Permissions};
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{FileExt, PermissionsExt, fchown};
use std::path::PathBuf;

use netbelt_os::folder::{self as os, Status};
use rustix::fs::{self, AtFlags, FileType, Mode, OFlags, RenameFlags, flistxattr_query};
use rustix::process::geteuid;

use super::{Disk, times_of};
use crate::folder::attributes::{Attributes, Handle, NO_ID, Omitted, Wanted};
use crate::folder::{BackupDisk, FileSystem};
use crate::merge::{RelPath, WallTime};

/// The sticky bit is useless in a private directory, so it can mark those that a restore may remove with their contents.
const MARKED: u32 = 0o1700;
const SETGID: u32 = 0o2000;
const DIRECTORY: OFlags = OFlags::RDONLY.union(OFlags::DIRECTORY).union(OFlags::NOFOLLOW).union(OFlags::CLOEXEC);
/// A block of zeros with this size becomes a hole.
const HOLE_BYTES: usize = 64 << 10;

/// All that an entry gets beside its name and its data.
#[derive(Clone, Copy)]
pub(crate) struct Metadata<'a> {
    pub(crate) mode: u32,
    pub(crate) mtime: Option<WallTime>,
    /// `None` if the other directory keeps no attributes.
    pub(crate) wanted: Option<&'a Wanted>,
}

/// An entry that cannot be opened.
#[derive(Clone, Copy)]
pub(crate) enum Unopenable<'a> {
    Symlink { target: &'a [u8] },
    Special { kind: FileType, numbers: (u32, u32) },
}

pub(crate) struct Staging {
    top: File,
    path: PathBuf,
    /// That of `top` when it was made.
    status: Status,
    /// True if new entries inherit no ACL and get no label.
    is_plain: bool,
    /// The first file that was created with each mode. It shows what the umask and the file system make of that mode.
    samples: BTreeMap<u32, Status>,
    /// The open directories below `top`. New entries go into the last one.
    entered: Vec<File>,
}

fn is_own_and_private(status: &Status) -> bool {
    status.kind == FileType::Directory && status.user == geteuid().as_raw() && status.mode & 0o777 == 0o700
}

impl Disk {
    /// Fails on a disk that does not keep owners and modes. The caller must remove the directory, also after a failure.
    pub(crate) fn make_staging(&self, path: &RelPath) -> io::Result<Staging> {
        let (parent, name) = self.open_parent(path)?;
        fs::mkdirat(&parent, name, Mode::from_raw_mode(MARKED as _))?;
        let top = fs::openat(&parent, name, DIRECTORY, Mode::empty())?;
        // The owner of the parent could have put another directory there.
        let status = os::status(&top)?;
        if !is_own_and_private(&status) {
            return Err(io::Error::new(io::ErrorKind::Unsupported, "the disk keeps no private directory"));
        }
        os::for_each_entry(&top, |_, _| Err(io::ErrorKind::DirectoryNotEmpty.into()))?;
        let top = File::from(top);
        // The `mkdir` of macOS ignores the sticky bit.
        if status.mode & MARKED != MARKED {
            top.set_permissions(Permissions::from_mode(status.mode | MARKED))?;
        }
        Ok(Staging {
            is_plain: flistxattr_query(&top) == Ok(0),
            top,
            path: self.path.join(OsStr::from_bytes(path.as_bytes())),
            status,
            samples: BTreeMap::new(),
            entered: Vec::new(),
        })
    }

    /// Removes a directory of [`Self::make_staging`] with its contents. Any other directory must be empty.
    pub(crate) fn remove_staging(&self, path: &RelPath) -> io::Result<()> {
        // The open directory is examined, so that no other one can take its place after the check.
        let inside = self.open_below(path)?;
        let status = inside.status(&RelPath::root())?;
        if is_own_and_private(&status) && status.mode & MARKED == MARKED {
            inside.remove_contents(&RelPath::root())?;
        }
        self.remove_directory(path)
    }

    fn remove_contents(&self, directory: &RelPath) -> io::Result<()> {
        for name in self.names_in(directory)? {
            let path = directory.join(&name).map_err(io::Error::other)?;
            if self.status(&path)?.kind == FileType::Directory {
                self.set_mode(&path, 0o700)?;
                self.remove_contents(&path)?;
                self.remove_directory(&path)?;
            } else {
                self.remove_file(&path)?;
            }
        }
        Ok(())
    }
}

impl Staging {
    fn current(&self) -> &File {
        self.entered.last().unwrap_or(&self.top)
    }

    /// Creates a directory, which gets the new entries until [`Self::leave`].
    pub(crate) fn enter(&mut self, name: &[u8]) -> io::Result<()> {
        fs::mkdirat(self.current(), name, Mode::RWXU)?;
        let directory = fs::openat(self.current(), name, DIRECTORY, Mode::empty())?;
        self.entered.push(directory.into());
        Ok(())
    }

    /// Finishes the last entered directory. Its entries have therefore inherited nothing from its own attributes.
    pub(crate) fn leave(&mut self, metadata: Metadata<'_>) -> io::Result<BTreeSet<Omitted>> {
        let directory = self.entered.pop().expect("a directory was entered");
        self.finish_directory(&directory, metadata)
    }

    /// Finishes the staging directory itself, after the caller has renamed it.
    pub(crate) fn finish(self, metadata: Metadata<'_>) -> io::Result<BTreeSet<Omitted>> {
        self.finish_directory(&self.top, metadata)
    }

    fn finish_directory(&self, directory: &File, metadata: Metadata<'_>) -> io::Result<BTreeSet<Omitted>> {
        let Metadata { mode, mtime, wanted } = metadata;
        let has_time = mtime.is_none_or(|mtime| set_file_time(directory, mtime).is_ok());
        let mut omitted = BTreeSet::new();
        match wanted {
            None => directory.set_permissions(Permissions::from_mode((mode & 0o777) | (self.status.mode & SETGID)))?,
            // `fchmod` also clears the mark and an inherited setgid bit.
            Some(wanted) if self.is_simple(wanted) && give_away(directory, &self.status, wanted) => {
                directory.set_permissions(Permissions::from_mode(mode & 0o777))?;
            }
            Some(wanted) => omitted = wanted.apply(directory, mode)?,
        }
        if !has_time {
            omitted.insert(Omitted::Time);
        }
        Ok(omitted)
    }

    /// Returns true if a new entry needs at most another owner and group.
    fn is_simple(&self, wanted: &Wanted) -> bool {
        let has_only_owners = |it: &Attributes| it.special == 0 && it.extended.is_empty();
        self.is_plain && wanted.attributes.as_deref().is_some_and(has_only_owners)
    }

    pub(crate) fn write_file(
        &mut self,
        name: &[u8],
        bytes: &[u8],
        metadata: Metadata<'_>,
    ) -> io::Result<BTreeSet<Omitted>> {
        let Metadata { mtime, wanted, .. } = metadata;
        let mode = metadata.mode & 0o777;
        let is_simple = wanted.map_or(self.is_plain, |wanted| self.is_simple(wanted));
        let first_mode = if is_simple { mode } else { 0o600 };
        let flags = OFlags::CREATE | OFlags::EXCL | OFlags::WRONLY | OFlags::CLOEXEC;
        let file = File::from(fs::openat(self.current(), name, flags, Mode::from_raw_mode(first_mode as _))?);
        write_sparse(&file, bytes)?;
        if let Some(mtime) = mtime {
            set_file_time(&file, mtime)?;
        }
        let created = match self.samples.get(&first_mode) {
            Some(sample) => *sample,
            None => {
                let status = os::status(&file)?;
                self.samples.insert(first_mode, status);
                status
            }
        };
        if let Some(wanted) = wanted
            && !(is_simple && give_away(&file, &created, wanted))
        {
            return wanted.apply(&file, mode);
        }
        if created.mode != mode {
            file.set_permissions(Permissions::from_mode(mode))?;
        }
        Ok(BTreeSet::new())
    }

    /// Creates a link that has no extended attributes.
    pub(crate) fn make_symlink(
        &self,
        name: &[u8],
        target: &[u8],
        metadata: Metadata<'_>,
    ) -> io::Result<BTreeSet<Omitted>> {
        let directory = self.current();
        fs::symlinkat(target, directory, name)?;
        let mut omitted = BTreeSet::new();
        if let Some(wanted) = metadata.wanted {
            let found = Attributes::of_status(&os::status_at(directory, name)?);
            omitted = wanted.set_owner(&found, |user, group| os::set_link_owner(directory, name, user, group));
        }
        set_time(directory, name, metadata.mtime, &mut omitted);
        Ok(omitted)
    }

    /// Creates `entry` with all its attributes, and then moves it to `path` on `disk`, which must be free.
    pub(crate) fn make_for(
        &self,
        entry: Unopenable<'_>,
        metadata: Metadata<'_>,
        disk: &Disk,
        path: &RelPath,
    ) -> io::Result<BTreeSet<Omitted>> {
        // Without `/proc`, the attributes need the whole path, in which another user may replace a directory with a link. That
        // user cannot guess this name, so such a link leads to no file.
        let name = format!("{:016x}", getrandom::u64().expect("the system has randomness"));
        let whole_path = os::short_path(&self.top).unwrap_or_else(|| self.path.clone()).join(&name);
        let name = name.as_bytes();
        let top = self.top.try_clone()?.into();
        match entry {
            Unopenable::Symlink { target } => fs::symlinkat(target, &top, name)?,
            Unopenable::Special { kind, numbers } => {
                os::make_special(&top, name, kind, numbers)?;
                // The kernel has fewer bits for them than a backup.
                if os::status_at(&top, name)?.numbers != numbers {
                    return Err(io::Error::other("this system has no such device numbers"));
                }
            }
        }
        let handle = Handle::Named { directory: &self.top, name, path: &whole_path };
        let wanted = metadata.wanted.expect("such an entry comes from a list of attributes");
        let mut omitted = wanted.apply_to(handle, metadata.mode)?;
        set_time(&self.top, name, metadata.mtime, &mut omitted);
        let (parent, new_name) = disk.open_parent(path)?;
        os::rename(&top, name, &parent, new_name, RenameFlags::empty())?;
        Ok(omitted)
    }
}

/// Gives a new entry the wanted owner and group with at most one call. Returns false if that has failed.
fn give_away(file: &File, created: &Status, wanted: &Wanted) -> bool {
    let Some(Attributes { user, group, .. }) = wanted.attributes.as_deref() else { return false };
    if (created.user, created.group) == (*user, *group) {
        return true;
    }
    *user != NO_ID && *group != NO_ID && fchown(file, Some(*user), Some(*group)).is_ok()
}

fn set_time(directory: &File, name: &[u8], mtime: Option<WallTime>, omitted: &mut BTreeSet<Omitted>) {
    if let Some(mtime) = mtime
        && fs::utimensat(directory, name, &times_of(mtime), AtFlags::SYMLINK_NOFOLLOW).is_err()
    {
        omitted.insert(Omitted::Time);
    }
}

pub(crate) fn set_file_time(file: &File, mtime: WallTime) -> io::Result<()> {
    Ok(fs::futimens(file, &times_of(mtime))?)
}

/// Writes the content of a new file.
pub(crate) fn write_sparse(file: &File, bytes: &[u8]) -> io::Result<()> {
    let is_hole = |block: &[u8]| block.len() == HOLE_BYTES && block.iter().all(|byte| *byte == 0);
    if !bytes.chunks(HOLE_BYTES).any(is_hole) {
        return file.write_all_at(bytes, 0);
    }
    for (number, block) in bytes.chunks(HOLE_BYTES).enumerate() {
        if !is_hole(block) {
            file.write_all_at(block, (number * HOLE_BYTES) as u64)?;
        }
    }
    file.set_len(bytes.len() as u64)
}
