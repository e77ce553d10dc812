//! The implementation of `FileSystem` for a real directory.
//!
//! Paths are passed to `openat2` relative to the root, with a flag that makes the kernel reject symbolic links. System calls such as
//! `rename` and `unlink` have no such flag. They are therefore called with an open parent directory and a single file name.

mod attributes;
mod backup;
mod flusher;
mod inherit;
mod modes;
mod spelling;
pub(crate) mod staging;
mod trail;
mod volume;
mod writers;

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsStr;
use std::fs::File;
use std::io;
use std::ops::Range;
use std::os::fd::OwnedFd;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, MutexGuard, OnceLock};

use flusher::Flusher;
use netbelt_base::helpers::unix_time;
use netbelt_os::folder::{self as os, Owner, Status, search_flags};
use netbelt_os::lock::Mutex;
use rustix::fs::{self, AtFlags, FileType, Mode, OFlags, RenameFlags, Timespec, Timestamps};
use rustix::io::Errno;
use spelling::Spelling;
use trail::Trail;

use super::file_system::{
    FailedEntry, FileSystem, Kind, Listing, Stat, copy_with_buffer, is_absent, not_a_file, read_pieces,
};
use crate::merge::{PRIVATE, RelPath, WallTime};

/// The maximum path length that a system call accepts, in bytes.
const MAX_SYSCALL_PATH: usize = 4095;

/// The maximum number of directories in `.sync` that are kept open.
const MAX_CACHED_DIRECTORIES: usize = 64;

#[derive(Debug)]
pub struct Disk {
    root: Arc<OwnedFd>,
    path: PathBuf,
    /// The directory that contains `.sync`. Only for the source of a backup, it differs from `root` or is missing.
    base: Option<Arc<OwnedFd>>,
    /// True if the kernel supports `openat2`. macOS, Linux before 5.6 and some containers do not.
    has_openat2: bool,
    /// Open directories in `.sync`, by path. User directories are not among them, because a user can move them out of the root at any time,
    /// and a cached descriptor would then point outside the root.
    directory_cache: Mutex<BTreeMap<RelPath, Arc<OwnedFd>>>,
    trail: Trail,
    spelling: Spelling,
    flusher: Flusher,
    lasting_id: OnceLock<Option<u64>>,
    /// The user who gets the new entries, if root works in the directory of that user.
    owner: Option<Owner>,
    /// True if that user owns only `.sync`, and not the directory around it.
    is_shared: bool,
}

impl Disk {
    /// Opens the root directory. The path `root` itself may contain symbolic links.
    ///
    /// # Errors
    /// Fails if `root` is missing, unreadable or not a directory.
    pub fn open(root: &Path) -> io::Result<Self> {
        Ok(Self::at(open_root(root)?, root.to_owned()))
    }

    /// Opens the source of a backup, with the `.sync` in `base`.
    pub(crate) fn open_source(root: &Path, base: Option<&Path>) -> io::Result<Self> {
        Ok(Self { base: base.map(open_root).transpose()?, ..Self::at(open_root(root)?, root.canonicalize()?) })
    }

    /// Opens `directory` as a root, so that its entries need no further lookup.
    pub(crate) fn open_below(&self, directory: &RelPath) -> io::Result<Self> {
        let path = self.path.join(OsStr::from_bytes(directory.as_bytes()));
        Ok(Self::at(self.open_directory(directory)?, path))
    }

    /// Gives all that root creates to the owner of `.sync`. That includes the user's files, or the owner could not update them.
    pub(crate) fn for_owner(self) -> Self {
        let of = |name: &[u8]| Owner::of(self.base.as_ref()?, name);
        let owner = of(PRIVATE);
        let is_shared = owner.is_some_and(|owner| of(b".").is_none_or(|top| top.user != owner.user));
        Self { owner, is_shared, ..self }
    }

    /// Returns true if root works here, and the owner of `.sync` cannot read what root stores there.
    pub(crate) const fn is_shared(&self) -> bool {
        self.is_shared
    }

    /// In a shared directory, any user could have made the `.sync`, so root keeps the contents of its files.
    fn owner_of(&self, path: &RelPath, is_directory: bool) -> Option<Owner> {
        let is_record = || {
            let is_below = |name| path.is_below(&RelPath::private(name));
            if is_below("tmp") {
                *path == RelPath::private("tmp/rules") || *path == RelPath::private("tmp/witness")
            } else if is_below("new") {
                false // a backup renames these entries into its plain copy
            } else {
                let is_metadata = ["manifests", "catalog", "catalog-copy"].into_iter().any(is_below)
                    || *path == RelPath::private("partial/manifest");
                is_directory || is_metadata || path.parent() == RelPath::private("tmp").parent()
            }
        };
        let owner = self.owner?;
        if !self.is_shared || (path.is_private() && is_record()) { Some(owner) } else { None }
    }

    fn at(root: Arc<OwnedFd>, path: PathBuf) -> Self {
        let has_openat2 = os::open_below(&root, b".", search_flags() | OFlags::CLOEXEC).is_ok();
        let (directory_cache, trail, spelling, flusher, lasting_id) = Default::default();
        let base = Some(Arc::clone(&root));
        Self {
            root,
            path,
            base,
            has_openat2,
            directory_cache,
            trail,
            spelling,
            flusher,
            lasting_id,
            owner: None,
            is_shared: false,
        }
    }

    /// Returns the directory to which `path` is relative.
    fn top(&self, path: &RelPath) -> io::Result<Arc<OwnedFd>> {
        if path.is_private() { Ok(self.base.clone().ok_or(Errno::NOENT)?) } else { Ok(Arc::clone(&self.root)) }
    }

    /// A read-only file system has nothing to flush, and may reject the call.
    fn flushed<T: Default>(&self, result: io::Result<T>) -> io::Result<T> {
        match result.as_ref().map_err(Errno::from_io_error) {
            Err(Some(Errno::INVAL | Errno::ROFS)) if self.is_source() => Ok(T::default()),
            _ => result,
        }
    }

    /// Returns the path at which the root was opened.
    pub(super) fn path(&self) -> &Path {
        &self.path
    }

    /// Disables `openat2`, to test the fallback for old kernels.
    #[cfg(test)]
    pub(crate) fn without_openat2(mut self) -> Self {
        self.has_openat2 = false;
        self
    }

    /// Opens a path without following symbolic links. Uses several system calls if the path is long or `openat2` is unavailable.
    pub(super) fn open_at(&self, path: &RelPath, flags: OFlags) -> io::Result<OwnedFd> {
        if !self.has_openat2 {
            let parent = path.parent().filter(|parent| !parent.is_root());
            let parent = parent.map_or_else(|| self.top(path), |parent| self.open_directory(&parent))?;
            let name = if path.is_root() { b"." } else { path.name() };
            return fs::openat(parent, name, flags | OFlags::CLOEXEC | OFlags::NOFOLLOW, Mode::empty())
                .map_err(open_error);
        }
        let mut rest = if path.is_root() { b"." } else { path.as_bytes() };
        let mut directory = self.top(path)?;
        loop {
            let (step, after) = first_step(rest);
            let flags = OFlags::CLOEXEC | OFlags::NOFOLLOW | if after.is_empty() { flags } else { search_flags() };
            let opened = os::open_below(&directory, step, flags).map_err(open_error)?;
            if after.is_empty() {
                return Ok(opened);
            }
            directory = Arc::new(opened);
            rest = after;
        }
    }

    /// Opens a directory to look up names in it.
    fn open_directory(&self, path: &RelPath) -> io::Result<Arc<OwnedFd>> {
        if self.has_openat2 {
            return self.open_at(path, search_flags()).map(Arc::new);
        }
        let mut names = path.as_bytes().split(|byte| *byte == b'/').filter(|name| !name.is_empty()).enumerate();
        names.try_fold(self.top(path)?, |at, (depth, name)| self.trail.open(&at, depth, name)).map_err(open_error)
    }

    /// Returns the open parent directory of `path`, and the last component of `path`.
    fn open_parent<'a>(&self, path: &'a RelPath) -> io::Result<(Arc<OwnedFd>, &'a [u8])> {
        let Some(parent) = path.parent() else { return Ok((Arc::clone(&self.root), b".")) };
        if parent.is_root() {
            return Ok((self.top(path)?, path.name()));
        }
        let is_own = parent.as_bytes().split(|byte| *byte == b'/').next() == Some(PRIVATE);
        if is_own && let Some(directory) = self.lock_cache().get(&parent) {
            return Ok((Arc::clone(directory), path.name()));
        }
        let directory = self.open_directory(&parent)?;
        if is_own {
            let mut kept = self.lock_cache();
            if kept.len() == MAX_CACHED_DIRECTORIES {
                kept.clear();
            }
            kept.insert(parent, Arc::clone(&directory));
        }
        Ok((directory, path.name()))
    }

    fn lock_cache(&self) -> MutexGuard<'_, BTreeMap<RelPath, Arc<OwnedFd>>> {
        self.directory_cache.lock()
    }

    fn rename(&self, from: &RelPath, to: &RelPath, flags: RenameFlags) -> io::Result<()> {
        let (old_parent, old) = self.open_parent(from)?;
        let (new_parent, new) = self.open_parent(to)?;
        self.spelling.check_parent(self, from);
        self.spelling.check_parent(self, to);
        os::rename(&old_parent, old, &new_parent, new, flags)?;
        self.evict_from_cache(from);
        self.evict_from_cache(to);
        self.spelling.record(self, (flags != RenameFlags::EXCHANGE).then_some(from), Some(to));
        if self.ages_by_access(to) {
            let _ = self.stat(to).and_then(|stat| self.set_mtime(to, stat.mtime)); // the rename has succeeded
        }
        Ok(())
    }

    fn ages_by_access(&self, path: &RelPath) -> bool {
        volume::holds_old_versions(path) && self.lasting_id().is_some()
    }

    /// Renames without overwriting, on file systems such as NFS that lack `RENAME_NOREPLACE`. For a file, creates a hard link with the new
    /// name and then removes the old name. Creating the link fails if the new name exists. A directory cannot be hard-linked, so it gets a
    /// normal rename, which at worst overwrites an empty directory.
    fn rename_new_fallback(&self, from: &RelPath, to: &RelPath) -> io::Result<()> {
        let (there, old) = self.open_parent(from)?;
        let (here, new) = self.open_parent(to)?;
        if fs::linkat(&there, old, &here, new, AtFlags::empty()).is_ok() {
            return self.remove_file(from);
        }
        // Use `stat`, not `find`: on a case-insensitive file system, the rename would also overwrite a name that differs in case.
        match self.stat(to) {
            Err(error) if is_absent(&error) => self.rename_over(from, to),
            there => there.and(Err(Errno::EXIST.into())),
        }
    }

    fn names_in(&self, directory: &RelPath) -> io::Result<Vec<Box<[u8]>>> {
        let directory = self.open_at(directory, OFlags::RDONLY | OFlags::DIRECTORY)?;
        let mut names = Vec::new();
        os::for_each_entry(&directory, |name, _| {
            names.push(name.to_bytes().into());
            Ok(())
        })?;
        Ok(names)
    }

    /// Removes `path` and its descendants from the directory cache.
    fn evict_from_cache(&self, path: &RelPath) {
        let mut kept = self.lock_cache();
        while let Some((evicted, _)) =
            kept.range(path..).next().filter(|(kept, _)| *kept == path || kept.is_below(path))
        {
            let evicted = evicted.clone();
            kept.remove(&evicted);
        }
    }
}

impl FileSystem for Disk {
    type File = File;

    fn list(&self, directory: &RelPath) -> io::Result<Vec<(Box<[u8]>, Stat)>> {
        let Listing { readable, mut failed } = self.list_each(directory)?;
        failed.pop().map_or(Ok(readable), |entry| Err(entry.error))
    }

    fn list_each(&self, directory: &RelPath) -> io::Result<Listing> {
        if !self.has_spelling(directory)? {
            return Err(Errno::NOENT.into());
        }
        self.spelling.forget_names_in(directory);
        let opened = self.open_at(directory, OFlags::RDONLY | OFlags::DIRECTORY)?;
        let mut all = Vec::<(Box<[u8]>, Stat)>::new();
        let mut failed = Vec::new();
        os::for_each_entry(&opened, |name, kind| {
            match os::status_at(&opened, name) {
                Ok(status) => all.push((name.to_bytes().into(), stat_of(status))),
                Err(Errno::NOENT) => {} // the entry was removed during the listing
                Err(error) => {
                    os::status_at(&opened, c".")?; // a directory that cannot be searched fails as a whole
                    let path = directory.join(name.to_bytes()).map_err(|_| error)?; // `.sync` and its files are essential
                    let may_be_directory = matches!(kind, FileType::Directory | FileType::Unknown);
                    failed.push(FailedEntry { path, may_be_directory, error: error.into() });
                }
            }
            Ok(())
        })?;
        if !all.is_empty() && self.ages_by_access(directory) {
            let directory = self.path.join(OsStr::from_bytes(directory.as_bytes()));
            for (name, stat) in &mut all {
                let accessed = volume::access_time(&directory.join(OsStr::from_bytes(name)));
                stat.ctime = stat.ctime.max(accessed.unwrap_or(stat.ctime));
            }
        }
        all.sort_unstable_by(|(a, _), (b, _)| a.cmp(b));
        Ok(Listing { readable: all, failed })
    }

    fn names(&self, directory: &RelPath) -> io::Result<Vec<Box<[u8]>>> {
        if self.has_spelling(directory)? { self.names_in(directory) } else { Err(Errno::NOENT.into()) }
    }

    fn stat(&self, path: &RelPath) -> io::Result<Stat> {
        let (directory, name) = self.open_parent(path)?;
        Ok(stat_of(os::status_at(directory, name)?))
    }

    fn has_spelling(&self, path: &RelPath) -> io::Result<bool> {
        self.spelling.is_exact(self, path, &|directory| self.names_in(directory).map(BTreeSet::from_iter))
    }

    fn forget_names(&self) {
        self.spelling.forget_names(self);
    }

    fn read_link(&self, path: &RelPath) -> io::Result<Box<[u8]>> {
        let (directory, name) = self.open_parent(path)?;
        Ok(fs::readlinkat(directory, name, Vec::new())?.into_bytes().into())
    }

    fn open(&self, path: &RelPath) -> io::Result<File> {
        match self.open_at(path, OFlags::RDONLY | OFlags::NONBLOCK | OFlags::NOCTTY) {
            Ok(file) => {
                let status = os::status(&file)?;
                let file = File::from(file);
                if status.kind != FileType::RegularFile {
                    return Err(not_a_file());
                }
                Ok(file)
            }
            // Use `stat` to tell two causes of these errors apart. If the path is a symbolic link or a socket, `stat` succeeds, so return
            // "not a file". If a parent is not a directory, `stat` fails, so return its error.
            Err(error)
                if matches!(Errno::from_io_error(&error), Some(Errno::NOTDIR | Errno::NXIO | Errno::OPNOTSUPP)) =>
            {
                self.stat(path).and_then(|_| Err(not_a_file()))
            }
            Err(error) => Err(error),
        }
    }

    fn create(&self, path: &RelPath) -> io::Result<File> {
        let (directory, name) = self.open_parent(path)?;
        let flags = OFlags::CREATE | OFlags::EXCL | OFlags::RDWR | OFlags::CLOEXEC;
        let file = fs::openat(directory, name, flags, Mode::RUSR | Mode::WUSR)?;
        self.owner_of(path, false).inspect(|owner| owner.take_file(&file));
        Ok(file.into())
    }

    fn open_to_write(&self, path: &RelPath) -> io::Result<File> {
        let (directory, name) = self.open_parent(path)?;
        Ok(fs::openat(directory, name, OFlags::RDWR | OFlags::NOFOLLOW | OFlags::CLOEXEC, Mode::empty())?.into())
    }

    fn stat_file(&self, file: &File) -> io::Result<Stat> {
        Ok(stat_of(os::status(file)?))
    }

    fn read_at(&self, file: &File, mut buffer: &mut [u8], mut offset: u64) -> io::Result<usize> {
        let all = buffer.len();
        while !buffer.is_empty() {
            match file.read_at(buffer, offset) {
                Ok(0) => break,
                Ok(read) => {
                    buffer = &mut buffer[read..];
                    offset += read as u64;
                }
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        Ok(all - buffer.len())
    }

    fn write_at(&self, file: &File, bytes: &[u8], offset: u64) -> io::Result<()> {
        file.write_all_at(bytes, offset)
    }

    fn set_len(&self, file: &File, len: u64) -> io::Result<()> {
        file.set_len(len)
    }

    fn has_writer(&self, file: &File) -> bool {
        self.have_writers(std::slice::from_ref(file))[0]
    }

    fn have_writers(&self, files: &[File]) -> Vec<bool> {
        writers::have_writers(files)
    }

    fn finds_writers(&self) -> bool {
        os::can_find_writers()
    }

    fn reports_writes(&self) -> bool {
        !netbelt_os::is_portable()
    }

    fn next_data(&self, file: &File, offset: u64) -> io::Result<Option<Range<u64>>> {
        os::next_data(file, offset)
    }

    fn copy(&self, from: &File, range: Range<u64>, to: &File, offset: u64) -> io::Result<()> {
        let copied = os::copy_range(from, range.clone(), to, offset)?;
        copy_with_buffer(self, from, range.start + copied..range.end, to, offset + copied)
    }

    fn copy_into_hole(&self, from: &File, range: Range<u64>, to: &File, offset: u64) -> io::Result<()> {
        if netbelt_os::has_linux_calls() {
            return self.copy(from, range, to, offset); // `next_data` has found the holes
        }
        let is_zero = |piece: &[u8]| piece.chunks(4096).all(|block| *block == [0; 4096][..block.len()]);
        read_pieces(
            self,
            from,
            range,
            |piece, at| if is_zero(piece) { Ok(()) } else { to.write_all_at(piece, offset + at) },
        )
    }

    fn share(&self, from: &File, to: &File) -> io::Result<()> {
        os::share(from, to)
    }

    fn set_attributes(&self, file: &File, mode: u32, mtime: WallTime) -> io::Result<()> {
        fs::fchmod(file, Mode::from_raw_mode((mode & 0o777) as _))?;
        Ok(fs::futimens(file, &times_of(mtime))?)
    }

    fn set_mode(&self, path: &RelPath, mode: u32) -> io::Result<()> {
        let (directory, name) = self.open_parent(path)?;
        os::set_mode(&directory, name, mode)
    }

    fn keeps_modes(&self, directory: &RelPath) -> bool {
        self.open_at(directory, search_flags())
            .and_then(|opened| modes::are_kept(self, directory, opened))
            .unwrap_or(true)
    }

    fn lasting_id(&self) -> Option<u64> {
        *self.lasting_id.get_or_init(|| if self.is_source() { None } else { volume::lasting_id(self, &self.path) })
    }

    fn has_unique_inode(&self, path: &RelPath) -> bool {
        self.open_parent(path).is_ok_and(|(directory, name)| os::has_unique_inode(&directory, name))
    }

    fn real_path(&self) -> Option<&Path> {
        Some(&self.path)
    }

    fn is_source(&self) -> bool {
        !self.base.as_ref().is_some_and(|base| Arc::ptr_eq(base, &self.root))
    }

    fn creates_alike(&self, a: &RelPath, b: &RelPath) -> bool {
        let of = |path| self.open_at(path, OFlags::RDONLY | OFlags::DIRECTORY).map(File::from);
        !self.spelling.ignores_case(self) && matches!((of(a), of(b)), (Ok(a), Ok(b)) if os::create_alike(&a, &b))
    }

    fn set_mtime(&self, path: &RelPath, mtime: WallTime) -> io::Result<()> {
        let (directory, name) = self.open_parent(path)?;
        Ok(fs::utimensat(directory, name, &times_of(mtime), AtFlags::SYMLINK_NOFOLLOW)?)
    }

    fn inherit(&self, directory: &RelPath, new: &RelPath) {
        if let Err(error) = self.inherit_from_directory(directory, new) {
            tracing::debug!("a new entry lacks the group or the ACL of {directory}: {error}");
        }
    }

    fn copy_unsynchronised(&self, old: &RelPath, new: &RelPath) {
        if let (Ok(old), Ok(new)) = (self.open(old), self.open(new)) {
            os::copy_attributes(&old, &new);
        }
    }

    fn for_other_thread(&self, file: &File) -> Option<File> {
        file.try_clone().ok()
    }

    fn begin_sync(&self, file: &File) {
        self.flusher.begin(file);
    }

    fn sync(&self, file: &File) -> io::Result<()> {
        self.flushed(netbelt_os::disk::flush(file))
    }

    fn send_to_device(&self, file: &File) -> io::Result<bool> {
        self.flushed(os::send_to_device(file))
    }

    fn send_directory_to_device(&self, directory: &RelPath) -> io::Result<Option<u64>> {
        if netbelt_os::has_linux_calls() {
            return Ok(None);
        }
        let directory = File::from(self.open_at(directory, OFlags::RDONLY | OFlags::DIRECTORY)?);
        match os::send_to_device(&directory) {
            Err(error) if Errno::from_io_error(&error) == Some(Errno::INVAL) => Ok(None),
            is_sent => Ok(is_sent?.then_some(os::status(&directory)?.device)),
        }
    }

    fn sync_directory(&self, directory: &RelPath) -> io::Result<()> {
        match netbelt_os::disk::flush(self.open_at(directory, OFlags::RDONLY | OFlags::DIRECTORY)?) {
            // Some file systems do not support fsync on directories.
            Err(error) if Errno::from_io_error(&error) == Some(Errno::INVAL) => Ok(()),
            flushed => self.flushed(flushed),
        }
    }

    fn sync_all(&self) -> io::Result<()> {
        os::flush_all(&self.root)
    }

    fn can_sync_all(&self, directory: &RelPath) -> bool {
        self.open_at(directory, OFlags::RDONLY | OFlags::DIRECTORY).is_ok_and(os::can_flush_all)
    }

    fn has_local_ctimes(&self, directory: &RelPath) -> bool {
        self.open_at(directory, OFlags::RDONLY | OFlags::DIRECTORY).is_ok_and(os::has_local_ctimes)
    }

    fn sync_all_at(&self, directory: &RelPath) -> io::Result<()> {
        os::flush_all(self.open_at(directory, OFlags::RDONLY | OFlags::DIRECTORY)?)
    }

    fn make_directory(&self, path: &RelPath, mode: u32) -> io::Result<()> {
        let (directory, name) = self.open_parent(path)?;
        self.spelling.check_parent(self, path);
        let has_mode = os::make_directory(&directory, name, mode)?;
        self.owner_of(path, true).inspect(|owner| owner.take_directory(&directory, name));
        self.spelling.record(self, None, Some(path));
        if has_mode { Ok(()) } else { self.set_mode(path, mode) }
    }

    fn make_symlink(&self, path: &RelPath, target: &[u8]) -> io::Result<()> {
        let (directory, name) = self.open_parent(path)?;
        fs::symlinkat(target, &directory, name)?;
        self.owner_of(path, false).inspect(|owner| owner.take_special(&directory, name));
        Ok(())
    }

    fn exchange(&self, a: &RelPath, b: &RelPath) -> io::Result<()> {
        self.rename(a, b, RenameFlags::EXCHANGE).map_err(|error| match Errno::from_io_error(&error) {
            Some(Errno::INVAL) => Errno::NOSYS.into(),
            _ => error,
        })
    }

    fn rename_new(&self, from: &RelPath, to: &RelPath) -> io::Result<()> {
        match self.rename(from, to, RenameFlags::NOREPLACE) {
            Err(error) if matches!(Errno::from_io_error(&error), Some(Errno::INVAL | Errno::NOSYS)) => {
                self.rename_new_fallback(from, to)
            }
            done => done,
        }
    }

    fn rename_over(&self, from: &RelPath, to: &RelPath) -> io::Result<()> {
        self.rename(from, to, RenameFlags::empty())
    }

    fn remove_file(&self, path: &RelPath) -> io::Result<()> {
        let (directory, name) = self.open_parent(path)?;
        self.spelling.check_parent(self, path);
        fs::unlinkat(directory, name, AtFlags::empty())?;
        self.spelling.record(self, Some(path), None);
        Ok(())
    }

    fn remove_directory(&self, path: &RelPath) -> io::Result<()> {
        let (directory, name) = self.open_parent(path)?;
        self.spelling.check_parent(self, path);
        fs::unlinkat(directory, name, AtFlags::REMOVEDIR)?;
        self.evict_from_cache(path);
        self.spelling.record(self, Some(path), None);
        Ok(())
    }

    fn space(&self) -> io::Result<u64> {
        let stat = fs::fstatvfs(self.base.as_ref().unwrap_or(&self.root))?;
        Ok(stat.f_bavail.saturating_mul(stat.f_frsize))
    }

    fn capacity(&self) -> io::Result<u64> {
        let stat = fs::fstatvfs(self.base.as_ref().unwrap_or(&self.root))?;
        Ok(stat.f_blocks.saturating_mul(stat.f_frsize))
    }
}

fn open_root(path: &Path) -> io::Result<Arc<OwnedFd>> {
    Ok(Arc::new(fs::open(path, OFlags::RDONLY | OFlags::DIRECTORY | OFlags::CLOEXEC, Mode::empty())?))
}

/// Splits `path` into the part that one call of `openat2` can open, and the rest.
fn first_step(path: &[u8]) -> (&[u8], &[u8]) {
    let end = path.get(..=MAX_SYSCALL_PATH).and_then(|start| start.iter().rposition(|byte| *byte == b'/'));
    end.map_or((path, b""), |end| (&path[..end], &path[end + 1..]))
}

/// Treats a symbolic link as "not a directory".
fn open_error(error: Errno) -> io::Error {
    if error == Errno::LOOP { Errno::NOTDIR } else { error }.into()
}

pub(crate) fn stat_of(status: Status) -> Stat {
    let kind = match status.kind {
        FileType::RegularFile => Kind::File,
        FileType::Directory => Kind::Directory,
        FileType::Symlink => Kind::Symlink,
        FileType::Fifo => Kind::Other("a FIFO"),
        FileType::Socket => Kind::Other("a socket"),
        FileType::CharacterDevice | FileType::BlockDevice => Kind::Other("a device"),
        FileType::Unknown => Kind::Other("of an unknown type"),
    };
    // File systems reuse the inode numbers of removed files. The birth time distinguishes two files with the same inode number.
    let born = status.born.unwrap_or(0).cast_unsigned();
    Stat {
        kind,
        size: status.size,
        mode: status.mode,
        mtime: WallTime(status.mtime),
        ctime: WallTime(status.ctime),
        inode: status.inode ^ born.wrapping_mul(0x9e37_79b9_7f4a_7c15),
        device: status.device | if status.is_mount_point { super::MOUNT_POINT_BIT } else { 0 },
        links: status.links,
    }
}

/// Returns timestamps that also set the access time to the present, because exfat-fuse ignores a modification time alone.
fn times_of(mtime: WallTime) -> Timestamps {
    let tv_sec = mtime.0.div_euclid(1_000_000_000);
    let tv_nsec = mtime.0.rem_euclid(1_000_000_000);
    Timestamps {
        last_access: Timespec { tv_sec: unix_time().as_secs().cast_signed(), tv_nsec: 0 },
        last_modification: Timespec { tv_sec, tv_nsec },
    }
}

#[cfg(test)]
mod tests;
