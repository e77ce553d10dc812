//! The implementation of `FileSystem` for a real directory.
//!
//! Paths are passed to `openat2` relative to the root, with a flag that makes the kernel reject symbolic links. System calls such as
//! `rename` and `unlink` have no such flag. They are therefore called with an open parent directory and a single file name.

mod attributes;
mod flusher;
mod modes;
mod spelling;
mod syncfs;
mod writers;

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io;
use std::ops::Range;
use std::os::fd::{AsFd, AsRawFd, OwnedFd};
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use rustix::fs::{
    self, AtFlags, FileType, Mode, OFlags, RawDir, RenameFlags, ResolveFlags, SeekFrom, Statx, StatxAttributes,
    StatxFlags, StatxTimestamp, Timespec, Timestamps, UTIME_OMIT,
};
use rustix::io::Errno;
use rustix::path::Arg;

use flusher::Flusher;
use spelling::Spelling;

use super::file_system::{FileSystem, Kind, Stat, copy_with_buffer, is_absent, not_a_file};
use crate::merge::{PRIVATE, RelPath, WallTime};

/// The maximum path length that a system call accepts, in bytes.
const MAX_SYSCALL_PATH: usize = 4095;

/// The block size for reflinks. File systems can share only whole blocks between files.
const BLOCK: u64 = 4096;

/// The maximum number of directories in `.sync` that are kept open.
const MAX_CACHED_DIRECTORIES: usize = 64;

const DIRECTORY: OFlags = OFlags::PATH.union(OFlags::DIRECTORY);
const BELOW: ResolveFlags = ResolveFlags::BENEATH.union(ResolveFlags::NO_SYMLINKS).union(ResolveFlags::NO_MAGICLINKS);

#[derive(Debug)]
pub struct Disk {
    root: Arc<OwnedFd>,
    /// True if the kernel supports `openat2`. Linux before 5.6 and some containers do not.
    has_openat2: bool,
    /// Open directories in `.sync`, by path. User directories are never cached, because a user can move them out of the root at any time,
    /// and a cached descriptor would then point outside the root.
    directory_cache: Mutex<BTreeMap<RelPath, Arc<OwnedFd>>>,
    spelling: Spelling,
    flusher: Flusher,
}

impl Disk {
    /// Opens the root directory. The path `root` itself may contain symbolic links.
    ///
    /// # Errors
    /// Fails if `root` is missing, unreadable or not a directory.
    pub fn open(root: &Path) -> io::Result<Self> {
        let root = fs::open(root, OFlags::RDONLY | OFlags::DIRECTORY | OFlags::CLOEXEC, Mode::empty())?;
        let has_openat2 = fs::openat2(&root, ".", DIRECTORY | OFlags::CLOEXEC, Mode::empty(), BELOW).is_ok();
        let (directory_cache, spelling, flusher) = Default::default();
        Ok(Self { root: Arc::new(root), has_openat2, directory_cache, spelling, flusher })
    }

    /// Disables `openat2`, to test the fallback for old kernels.
    #[cfg(test)]
    pub(crate) fn without_openat2(mut self) -> Self {
        self.has_openat2 = false;
        self
    }

    /// Opens a path without following symbolic links. Uses several system calls if the path is long or `openat2` is unavailable.
    pub(super) fn open_at(&self, path: &RelPath, flags: OFlags) -> io::Result<OwnedFd> {
        let mut rest = if path.is_root() { b"." } else { path.as_bytes() };
        let mut directory = Arc::clone(&self.root);
        loop {
            let (step, after) = self.first_step(rest);
            let flags = OFlags::CLOEXEC | OFlags::NOFOLLOW | if after.is_empty() { flags } else { DIRECTORY };
            let opened = if self.has_openat2 {
                fs::openat2(&directory, step, flags, Mode::empty(), BELOW)
            } else {
                fs::openat(&directory, step, flags, Mode::empty())
            };
            match opened {
                Err(Errno::LOOP) => return Err(Errno::NOTDIR.into()), // treat a symbolic link as "not a directory"
                Err(error) => return Err(error.into()),
                Ok(opened) if after.is_empty() => return Ok(opened),
                Ok(opened) => (directory, rest) = (Arc::new(opened), after),
            }
        }
    }

    /// Splits `path` into the part that one system call can open, and the rest. Without `openat2`, the first part is a single name.
    fn first_step<'a>(&self, path: &'a [u8]) -> (&'a [u8], &'a [u8]) {
        let is_slash = |byte: &u8| *byte == b'/';
        let end = match self.has_openat2 {
            true if path.len() <= MAX_SYSCALL_PATH => None,
            true => path[..=MAX_SYSCALL_PATH].iter().rposition(is_slash),
            false => path.iter().position(is_slash),
        };
        end.map_or((path, b""), |end| (&path[..end], &path[end + 1..]))
    }

    /// Returns the open parent directory of `path`, and the last component of `path`.
    fn open_parent<'a>(&self, path: &'a RelPath) -> io::Result<(Arc<OwnedFd>, &'a [u8])> {
        let Some(parent) = path.parent() else { return Ok((Arc::clone(&self.root), b".")) };
        if parent.is_root() {
            return Ok((Arc::clone(&self.root), path.name()));
        }
        let is_own = parent.as_bytes().split(|byte| *byte == b'/').next() == Some(PRIVATE);
        if is_own && let Some(directory) = self.lock_cache().get(&parent) {
            return Ok((Arc::clone(directory), path.name()));
        }
        let directory = Arc::new(self.open_at(&parent, DIRECTORY)?);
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
        self.directory_cache.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn rename(&self, from: &RelPath, to: &RelPath, flags: RenameFlags) -> io::Result<()> {
        let ((old_parent, old), (new_parent, new)) = (self.open_parent(from)?, self.open_parent(to)?);
        fs::renameat_with(&old_parent, old, &new_parent, new, flags)?;
        self.evict_from_cache(from);
        self.evict_from_cache(to);
        self.spelling.record(Some(from).filter(|_| flags != RenameFlags::EXCHANGE), Some(to));
        Ok(())
    }

    /// Renames without overwriting, on file systems such as NFS that lack `RENAME_NOREPLACE`. For a file, creates a hard link with the new
    /// name and then removes the old name. Creating the link fails if the new name exists. A directory cannot be hard-linked, so it gets a
    /// normal rename, which at worst overwrites an empty directory.
    fn rename_new_fallback(&self, from: &RelPath, to: &RelPath) -> io::Result<()> {
        let ((there, old), (here, new)) = (self.open_parent(from)?, self.open_parent(to)?);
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
        let mut buffer = Vec::with_capacity(32 * 1024);
        let mut entries = RawDir::new(&directory, buffer.spare_capacity_mut());
        let mut names = Vec::new();
        while let Some(entry) = entries.next() {
            names.extend(
                Some(entry?.file_name().to_bytes()).filter(|name| !matches!(*name, b"." | b"..")).map(Box::from),
            );
        }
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
        if !self.has_spelling(directory)? {
            return Err(Errno::NOENT.into());
        }
        let directory = self.open_at(directory, OFlags::RDONLY | OFlags::DIRECTORY)?;
        let mut buffer = Vec::with_capacity(32 * 1024);
        let mut all = Vec::<(Box<[u8]>, Stat)>::new();
        let mut entries = RawDir::new(&directory, buffer.spare_capacity_mut());
        while let Some(entry) = entries.next() {
            let entry = entry?;
            let name = entry.file_name();
            if matches!(name.to_bytes(), b"." | b"..") {
                continue;
            }
            match stat_at(&directory, name) {
                Ok(stat) => all.push((name.to_bytes().into(), stat)),
                Err(Errno::NOENT) => {} // the entry was removed during the listing
                Err(error) => return Err(error.into()),
            }
        }
        all.sort_unstable_by(|(a, _), (b, _)| a.cmp(b));
        Ok(all)
    }

    fn names(&self, directory: &RelPath) -> io::Result<Vec<Box<[u8]>>> {
        if self.has_spelling(directory)? { self.names_in(directory) } else { Err(Errno::NOENT.into()) }
    }

    fn stat(&self, path: &RelPath) -> io::Result<Stat> {
        let (directory, name) = self.open_parent(path)?;
        Ok(stat_at(directory, name)?)
    }

    fn has_spelling(&self, path: &RelPath) -> io::Result<bool> {
        self.spelling.is_exact(self, path, &|directory| self.names_in(directory).map(BTreeSet::from_iter))
    }

    fn forget_names(&self) {
        self.spelling.forget_names();
    }

    fn read_link(&self, path: &RelPath) -> io::Result<Box<[u8]>> {
        let (directory, name) = self.open_parent(path)?;
        Ok(fs::readlinkat(directory, name, Vec::new())?.into_bytes().into())
    }

    fn open(&self, path: &RelPath) -> io::Result<File> {
        match self.open_at(path, OFlags::RDONLY | OFlags::NONBLOCK | OFlags::NOCTTY) {
            Ok(file) if stat_open(&file)?.kind == Kind::File => Ok(file.into()),
            Ok(_) => Err(not_a_file()),
            // Use `stat` to tell two causes of these errors apart. If the path is a symbolic link or a socket, `stat` succeeds, so return
            // "not a file". If a parent is not a directory, `stat` fails, so return its error.
            Err(error) if matches!(Errno::from_io_error(&error), Some(Errno::NOTDIR | Errno::NXIO)) => {
                self.stat(path).and_then(|_| Err(not_a_file()))
            }
            Err(error) => Err(error),
        }
    }

    fn create(&self, path: &RelPath) -> io::Result<File> {
        let (directory, name) = self.open_parent(path)?;
        let flags = OFlags::CREATE | OFlags::EXCL | OFlags::RDWR | OFlags::CLOEXEC;
        Ok(fs::openat(directory, name, flags, Mode::RUSR | Mode::WUSR)?.into())
    }

    fn open_to_write(&self, path: &RelPath) -> io::Result<File> {
        let (directory, name) = self.open_parent(path)?;
        Ok(fs::openat(directory, name, OFlags::RDWR | OFlags::NOFOLLOW | OFlags::CLOEXEC, Mode::empty())?.into())
    }

    fn stat_file(&self, file: &File) -> io::Result<Stat> {
        Ok(stat_open(file)?)
    }

    fn read_at(&self, file: &File, mut buffer: &mut [u8], mut offset: u64) -> io::Result<usize> {
        let all = buffer.len();
        while !buffer.is_empty() {
            match file.read_at(buffer, offset) {
                Ok(0) => break,
                Ok(read) => (buffer, offset) = (&mut buffer[read..], offset + read as u64),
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
        writers::have_writers(files).unwrap_or_else(|_| vec![true; files.len()]) // on error, assume that all files are open
    }

    fn next_data(&self, file: &File, offset: u64) -> io::Result<Option<Range<u64>>> {
        let start = match fs::seek(file, SeekFrom::Data(offset)) {
            Ok(start) => start,
            Err(Errno::NXIO) => return Ok(None),
            // The file system does not support holes.
            Err(Errno::INVAL | Errno::OPNOTSUPP) => {
                let len = file.metadata()?.len();
                return Ok((offset < len).then_some(offset..len));
            }
            Err(error) => return Err(error.into()),
        };
        Ok(Some(start..fs::seek(file, SeekFrom::Hole(start))?))
    }

    fn copy(&self, from: &File, range: Range<u64>, to: &File, offset: u64) -> io::Result<()> {
        let (mut read, mut write) = (range.start, offset);
        while read < range.end {
            // The file system can share only whole blocks between two files (reflinks), so first copy up to the next block boundary.
            let left = range.end - read;
            let step = if read % BLOCK == write % BLOCK && left > BLOCK && read % BLOCK > 0 {
                BLOCK - read % BLOCK
            } else {
                left
            };
            let step = usize::try_from(step).unwrap_or(usize::MAX);
            match fs::copy_file_range(from, Some(&mut read), to, Some(&mut write), step) {
                Ok(0) => return Err(io::ErrorKind::UnexpectedEof.into()),
                Ok(_) | Err(Errno::INTR) => {}
                Err(Errno::XDEV | Errno::INVAL | Errno::NOSYS | Errno::OPNOTSUPP | Errno::PERM) => {
                    return copy_with_buffer(self, from, read..range.end, to, write);
                }
                Err(error) => return Err(error.into()),
            }
        }
        Ok(())
    }

    fn share(&self, from: &File, to: &File) -> io::Result<()> {
        Ok(fs::ioctl_ficlone(to, from)?)
    }

    fn set_attributes(&self, file: &File, mode: u32, mtime: WallTime) -> io::Result<()> {
        fs::fchmod(file, Mode::from_raw_mode(mode & 0o777))?;
        Ok(fs::futimens(file, &times_of(mtime))?)
    }

    fn set_mode(&self, path: &RelPath, mode: u32) -> io::Result<()> {
        let (directory, name) = self.open_parent(path)?;
        let descriptor = fs::openat(directory, name, OFlags::PATH | OFlags::NOFOLLOW | OFlags::CLOEXEC, Mode::empty())?;
        let stat = stat_open(&descriptor)?;
        let others = match stat.kind {
            Kind::Directory => stat.mode & 0o7000,
            Kind::File | Kind::Other(_) => 0,
            Kind::Symlink => return Err(Errno::OPNOTSUPP.into()),
        };
        // Change the mode through /proc/self/fd, which refers to exactly the opened file. `fchmod` rejects an `O_PATH` descriptor, and
        // `chmod` on the original path would follow symbolic links.
        match fs::chmod(format!("/proc/self/fd/{}", descriptor.as_raw_fd()), Mode::from_raw_mode(others | mode & 0o777))
        {
            Err(Errno::NOENT) => Err(io::Error::other("cannot set permissions: /proc is not mounted")),
            done => Ok(done?),
        }
    }

    fn keeps_modes(&self, directory: &RelPath) -> bool {
        self.open_at(directory, DIRECTORY).and_then(|opened| modes::are_kept(self, directory, opened)).unwrap_or(true)
    }

    fn creates_alike(&self, a: &RelPath, b: &RelPath) -> bool {
        let of = |path| attributes::Heritage::of(&self.open_at(path, OFlags::RDONLY | OFlags::DIRECTORY)?.into());
        !self.spelling.ignores_case(self) && matches!((of(a), of(b)), (Ok(a), Ok(b)) if a == b)
    }

    fn set_mtime(&self, path: &RelPath, mtime: WallTime) -> io::Result<()> {
        let (directory, name) = self.open_parent(path)?;
        Ok(fs::utimensat(directory, name, &times_of(mtime), AtFlags::SYMLINK_NOFOLLOW)?)
    }

    fn copy_unsynchronised(&self, old: &RelPath, new: &RelPath) {
        if let (Ok(old), Ok(new)) = (self.open(old), self.open(new)) {
            attributes::copy(&old, &new);
        }
    }

    fn for_other_thread(&self, file: &File) -> Option<File> {
        file.try_clone().ok()
    }

    fn begin_sync(&self, file: &File) {
        self.flusher.begin(file);
    }

    fn sync(&self, file: &File) -> io::Result<()> {
        file.sync_all()
    }

    fn sync_directory(&self, directory: &RelPath) -> io::Result<()> {
        match fs::fsync(self.open_at(directory, OFlags::RDONLY | OFlags::DIRECTORY)?) {
            Ok(()) | Err(Errno::INVAL) => Ok(()), // some file systems do not support fsync on directories
            Err(error) => Err(error.into()),
        }
    }

    fn sync_all(&self) -> io::Result<()> {
        syncfs::flush(&self.root)
    }

    fn can_sync_all(&self, directory: &RelPath) -> bool {
        self.open_at(directory, OFlags::RDONLY | OFlags::DIRECTORY).is_ok_and(syncfs::reaches_disk)
    }

    fn sync_all_at(&self, directory: &RelPath) -> io::Result<()> {
        syncfs::flush(self.open_at(directory, OFlags::RDONLY | OFlags::DIRECTORY)?)
    }

    fn make_directory(&self, path: &RelPath, mode: u32) -> io::Result<()> {
        let (directory, name) = self.open_parent(path)?;
        fs::mkdirat(directory, name, Mode::RWXU)?;
        self.spelling.record(None, Some(path));
        self.set_mode(path, mode)
    }

    fn make_symlink(&self, path: &RelPath, target: &[u8]) -> io::Result<()> {
        let (directory, name) = self.open_parent(path)?;
        Ok(fs::symlinkat(target, directory, name)?)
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
        fs::unlinkat(directory, name, AtFlags::empty())?;
        self.spelling.record(Some(path), None);
        Ok(())
    }

    fn remove_directory(&self, path: &RelPath) -> io::Result<()> {
        let (directory, name) = self.open_parent(path)?;
        fs::unlinkat(directory, name, AtFlags::REMOVEDIR)?;
        self.evict_from_cache(path);
        self.spelling.record(Some(path), None);
        Ok(())
    }

    fn space(&self) -> io::Result<u64> {
        let stat = fs::fstatvfs(&self.root)?;
        Ok(stat.f_bavail.saturating_mul(stat.f_frsize))
    }
}

fn stat_at(directory: impl AsFd, name: impl Arg) -> Result<Stat, Errno> {
    let stat = fs::statx(directory, name, AtFlags::SYMLINK_NOFOLLOW, StatxFlags::BASIC_STATS | StatxFlags::BTIME)?;
    Ok(stat_of(&stat))
}

fn stat_open(file: impl AsFd) -> Result<Stat, Errno> {
    let stat = fs::statx(file, c"", AtFlags::EMPTY_PATH, StatxFlags::BASIC_STATS | StatxFlags::BTIME)?;
    Ok(stat_of(&stat))
}

fn stat_of(stat: &Statx) -> Stat {
    /// A flag in `Stat::device` that marks a mount point. No real device number has this bit set.
    const MOUNT_POINT_BIT: u64 = 1 << 63;
    let kind = match FileType::from_raw_mode(stat.stx_mode.into()) {
        FileType::RegularFile => Kind::File,
        FileType::Directory => Kind::Directory,
        FileType::Symlink => Kind::Symlink,
        FileType::Fifo => Kind::Other("a FIFO"),
        FileType::Socket => Kind::Other("a socket"),
        FileType::CharacterDevice | FileType::BlockDevice => Kind::Other("a device"),
        FileType::Unknown => Kind::Other("of an unknown type"),
    };
    let time =
        |time: StatxTimestamp| WallTime(time.tv_sec.saturating_mul(1_000_000_000).saturating_add(time.tv_nsec.into()));
    // File systems reuse the inode numbers of removed files. The birth time distinguishes two files with the same inode number.
    let has_born = stat.stx_mask & StatxFlags::BTIME.bits() != 0;
    let born = if has_born { time(stat.stx_btime).0.cast_unsigned() } else { 0 };
    let is_top = stat.stx_attributes.contains(StatxAttributes::MOUNT_ROOT);
    Stat {
        kind,
        size: stat.stx_size,
        mode: u32::from(stat.stx_mode) & 0o7777,
        mtime: time(stat.stx_mtime),
        ctime: time(stat.stx_ctime),
        inode: stat.stx_ino ^ born.wrapping_mul(0x9e37_79b9_7f4a_7c15),
        device: fs::makedev(stat.stx_dev_major, stat.stx_dev_minor) | if is_top { MOUNT_POINT_BIT } else { 0 },
        links: stat.stx_nlink.into(),
    }
}

/// Returns timestamps that set the modification time and leave the access time unchanged.
fn times_of(mtime: WallTime) -> Timestamps {
    let (tv_sec, tv_nsec) = (mtime.0.div_euclid(1_000_000_000), mtime.0.rem_euclid(1_000_000_000));
    Timestamps {
        last_access: Timespec { tv_sec: 0, tv_nsec: UTIME_OMIT },
        last_modification: Timespec { tv_sec, tv_nsec },
    }
}

#[cfg(test)]
mod tests;
