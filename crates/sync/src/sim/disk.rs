//! A deterministic in-memory disk with fault injection.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::ops::Range;
use std::sync::{Arc, MutexGuard};

use netbelt_os::lock::Mutex;
use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::SeedableRng;
use rustix::io::Errno;

use super::inodes::{Inode, Inodes};
use super::state::{MOUNTED, Rename, ScheduledSave, State};
pub use super::state::{Numbering, Quirks};
use crate::folder::{FailedEntry, FileSystem, Kind, Listing, Stat, not_a_file};
use crate::merge::{RelPath, WallTime};

/// The block size. Holes start and end at multiples of this size.
const BLOCK: usize = 4096;

/// A handle for a simulated disk, held by either the sync engine or a simulated user. All handles share the same files, but injected errors
/// affect only the engine.
#[derive(Debug)]
pub struct SimDisk {
    state: Arc<Mutex<State>>,
    pub(super) is_peer: bool,
}

/// An open file, and the path under which it was opened.
#[derive(Clone, Debug)]
pub struct SimFile {
    pub(super) inode: u64,
    pub(super) path: RelPath,
    /// Keeps the inode's number from being reused.
    _handle: Arc<()>,
    /// True if the sync engine may write through this handle. Simulated users can write through any handle.
    is_writable: bool,
}

/// A copy of all files on a disk at one time.
#[derive(Debug)]
pub struct Backup(Inodes);

impl SimDisk {
    /// Creates an empty disk with practically unlimited space. Its clock starts at 0.
    pub fn new(quirks: Quirks) -> Self {
        let inodes = Inodes::new();
        let now = WallTime(0);
        let space = 1 << 50;
        let errors = BTreeMap::new();
        let state = State {
            inodes,
            quirks,
            now,
            space,
            errors,
            can_sync_all: true,
            whole_flushes: 0,
            is_apfs: false,
            on_device: Vec::new(),
            device: 1,
            calls_left: None,
            scheduled_save: None,
            scheduled_removal: None,
            open_for_writing: BTreeSet::new(),
            hook: None,
            since_tick: 0,
            task_order: ChaCha8Rng::seed_from_u64(0),
            released: Vec::new(),
        };
        Self { state: Arc::new(Mutex::new(state)), is_peer: true }
    }

    /// Returns a handle for a simulated user or a test assertion. Injected errors do not affect this handle.
    pub fn editor(&self) -> Self {
        Self { state: Arc::clone(&self.state), is_peer: false }
    }

    /// Returns another handle for the sync engine, for example to restart it.
    pub fn peer(&self) -> Self {
        Self { state: Arc::clone(&self.state), is_peer: true }
    }

    pub(super) fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }

    /// Sets the clock. The clock does not advance by itself, so many changes get the same timestamp, as on real disks.
    pub fn set_now(&self, now: WallTime) {
        self.state().now = now;
    }

    /// Sets the free space in bytes.
    pub fn set_space(&self, bytes: u64) {
        self.state().space = bytes;
    }

    /// Makes the sync engine's calls at or below `path` fail with `error`, such as `EIO`, `EACCES` or `ESTALE`. `None` removes the error.
    /// `ENOTCONN` simulates a dead mount, for which the listing of its parent has no metadata either.
    pub fn set_error(&self, path: RelPath, error: Option<Errno>) {
        let errors = &mut self.state().errors;
        match error {
            Some(error) => errors.insert(path, error),
            None => errors.remove(&path),
        };
    }

    /// Returns true if an error is injected at any path.
    pub fn has_errors(&self) -> bool {
        !self.state().errors.is_empty()
    }

    /// Returns true if the disk is so full that the engine may fail to start.
    pub fn is_full(&self) -> bool {
        self.state().space < 1 << 20
    }

    /// Call this while no engine runs, and before any name has an `ä`.
    #[cfg(test)]
    pub(crate) fn imitate_apfs(&self) {
        self.break_sync_all();
        self.state().is_apfs = true;
    }

    #[cfg(test)]
    pub(crate) fn whole_flushes(&self) -> usize {
        self.state().whole_flushes
    }

    /// Makes a flush of the whole file system succeed without an effect.
    pub(crate) fn break_sync_all(&self) {
        self.state().can_sync_all = false;
    }

    /// Gives the disk another device number.
    pub(crate) fn renumber(&self, device: u64) {
        self.state().device = device;
    }

    /// Sets the modification time of all files to the current time, as `cp -r` does.
    pub(crate) fn renew_dates(&self) {
        let mut state = self.state();
        let now = state.now;
        state.inodes.renew_dates(now);
    }

    /// Mounts or unmounts another file system at an empty directory. While it is unmounted, the directory appears empty.
    ///
    /// # Errors
    /// Fails if the directory does not exist.
    pub fn set_mounted(&self, path: &RelPath, is_mounted: bool) -> io::Result<()> {
        let mut state = self.state();
        let inode = state.find(path)?;
        let node = state.inodes.get_mut(inode).expect("it was found");
        node.device = MOUNTED;
        node.is_unmounted = !is_mounted;
        Ok(())
    }

    /// Simulates killing the sync engine after `calls` more disk calls. All its later calls fail and have no effect.
    pub fn stop_after(&self, calls: u64) {
        self.state().calls_left = Some(calls);
    }

    /// Returns true if the simulated kill that `stop_after` scheduled has happened.
    pub fn has_stopped(&self) -> bool {
        self.state().calls_left == Some(0)
    }

    /// Lets the sync engine use the disk again after a simulated kill. All written data is kept.
    pub fn restart(&self) {
        self.state().calls_left = None;
    }

    /// Schedules a simulated user's write to `path`, to happen after `calls` more disk calls of the sync engine. If the file is missing at
    /// that point, the write waits for the first later disk call that finds the file present.
    pub fn save_after(&self, calls: u64, path: RelPath, bytes: Vec<u8>, is_in_place: bool) {
        self.state().scheduled_save =
            Some(ScheduledSave { calls_before: calls, path, bytes, is_in_place, old_content: None });
    }

    /// Simulates a user who removes `path` as soon as the sync engine has created it.
    #[cfg(test)]
    pub(crate) fn remove_on_arrival(&self, path: RelPath) {
        self.state().scheduled_removal = Some(path);
    }

    /// If the write that `save_after` scheduled has happened, returns the file's previous content and clears the schedule.
    pub fn saved_over(&self) -> Option<Vec<u8>> {
        self.state().scheduled_save.take_if(|visit| visit.old_content.is_some())?.old_content
    }

    /// Returns `path` with the case and Unicode form that its existing components have on the disk.
    pub fn spelled(&self, path: &RelPath) -> RelPath {
        self.state().spelled(path)
    }

    /// Returns true if `path` cannot be created because an existing name differs from it only in case or Unicode form.
    pub fn is_taken(&self, path: &RelPath) -> bool {
        self.spelled(path) != *path
    }

    /// Returns true if two different names can mean one file.
    pub(super) fn confuses_names(&self) -> bool {
        let Quirks { folds_case, normalises, .. } = self.state().quirks;
        folds_case || normalises
    }

    /// Returns true if this disk would alter the last component of `path`, for example by Unicode normalisation.
    pub(super) fn changes_name(&self, path: &RelPath) -> bool {
        *self.state().key_and_spelling(path.name()).1 != *path.name()
    }

    /// Returns the content of a file, regardless of its permissions. Returns an empty vector if the file does not exist.
    pub fn contents(&self, path: &RelPath) -> Vec<u8> {
        let state = self.state();
        state.find(path).map_or_default(|inode| state.node(inode).bytes.clone())
    }

    /// Flips a bit in the first byte of a file, without changing its metadata.
    pub fn damage(&self, path: &RelPath) {
        let mut state = self.state();
        let inode = state.find(path).expect("it is there");
        state.inodes.get_mut(inode).expect("it was found").bytes[0] ^= 1;
    }

    /// Simulates a program that opens a file for writing.
    pub fn open_to_edit(&self, path: &RelPath) -> io::Result<SimFile> {
        let file = self.editor().open(path)?;
        self.state().open_for_writing.insert(file.inode);
        Ok(file)
    }

    /// Closes a file from `open_to_edit`.
    pub fn close_edited(&self, file: &SimFile) {
        self.state().open_for_writing.remove(&file.inode);
    }

    pub fn backup(&self) -> Backup {
        let state = self.state();
        Backup(state.inodes.copied(state.now))
    }

    /// Makes all data on the disk durable.
    pub fn settle(&self) {
        self.state().inodes.sync_all();
    }

    /// Replaces all files with those of a backup.
    pub fn restore(&self, backup: &Backup) {
        let mut state = self.state();
        state.inodes = backup.0.copied(state.now);
        state.released.clear();
    }

    /// Removes all injected faults, and cancels any write that `save_after` has scheduled.
    pub fn heal(&self) {
        let mut state = self.state();
        state.space = 1 << 50;
        state.calls_left = None;
        state.scheduled_save = None;
        state.errors.clear();
    }

    /// Simulates a power failure, which loses a random part of the unsynced data and closes all files.
    pub fn cut_power(&self, rng: &mut ChaCha8Rng) {
        let mut state = self.state();
        state.calls_left = None;
        let before = state.inodes.allocated_bytes();
        state.inodes.cut_power(rng);
        state.released.clear();
        state.space = (state.space + before).saturating_sub(state.inodes.allocated_bytes());
    }

    /// Begins every disk call that accesses `paths`. If the caller is the sync engine, this function first performs a scheduled user write
    /// that is due, and then fails if an error has been injected.
    pub(super) fn call(&self, paths: &[&RelPath]) -> io::Result<MutexGuard<'_, State>> {
        let mut state = self.state();
        if self.is_peer {
            if let Some(mut hook) = state.hook.take() {
                drop(state); // the hook uses the disk
                let verdict = (hook.0)();
                state = self.state();
                state.hook = Some(hook);
                verdict?;
            }
            state.run_scheduled_save();
            state.run_scheduled_removal();
            match &mut state.calls_left {
                Some(0) => return Err(Errno::IO.into()),
                Some(calls) => *calls -= 1,
                None => {}
            }
            let hit = |(at, _): &(&RelPath, _)| paths.iter().any(|path| path == at || path.is_below(at));
            if let Some((_, error)) = state.errors.iter().find(hit) {
                return Err((*error).into());
            }
        }
        Ok(state)
    }
}

impl SimFile {
    pub(super) fn node<'a>(&self, state: &'a mut State) -> Result<&'a mut Inode, Errno> {
        state.inodes.get_mut(self.inode).ok_or(Errno::BADF)
    }
}

impl FileSystem for SimDisk {
    type File = SimFile;

    fn list(&self, directory: &RelPath) -> io::Result<Vec<(Box<[u8]>, Stat)>> {
        let state = self.call(&[directory])?;
        let node = state.node(state.find(directory)?);
        if !state.has_spelling(directory) {
            return Err(Errno::NOENT.into());
        }
        match node.kind {
            Kind::Directory if node.mode & 0o400 == 0 => Err(Errno::ACCESS.into()),
            Kind::Directory if node.mode & 0o100 == 0 && !node.names.is_empty() => Err(Errno::ACCESS.into()),
            Kind::Directory if node.is_unmounted => Ok(Vec::new()),
            Kind::Directory => {
                let stat = |(name, inode): &(Box<[u8]>, u64)| (name.clone(), state.stat(*inode));
                let mut all: Vec<_> = node.names.values().map(stat).collect();
                all.sort_unstable_by(|(a, _), (b, _)| a.cmp(b));
                Ok(all)
            }
            Kind::File | Kind::Symlink | Kind::Other(_) => Err(Errno::NOTDIR.into()),
        }
    }

    /// The other injected errors leave the metadata in a listing, as for an inode that is still cached.
    fn list_each(&self, directory: &RelPath) -> io::Result<Listing> {
        let mut readable = self.list(directory)?;
        let mut failed = Vec::new();
        let state = self.state();
        for (path, error) in state.errors.iter().filter(|(_, error)| self.is_peer && **error == Errno::NOTCONN) {
            for (_, stat) in readable.extract_if(.., |(name, _)| path.is_in(directory) && **name == *path.name()) {
                let may_be_directory = stat.kind == Kind::Directory;
                failed.push(FailedEntry { path: path.clone(), may_be_directory, error: (*error).into() });
            }
        }
        Ok(Listing { readable, failed })
    }

    fn stat(&self, path: &RelPath) -> io::Result<Stat> {
        let state = self.call(&[path])?;
        let inode = state.find(path)?;
        Ok(state.stat(inode))
    }

    fn has_spelling(&self, path: &RelPath) -> io::Result<bool> {
        Ok(self.state().has_spelling(path))
    }

    fn read_link(&self, path: &RelPath) -> io::Result<Box<[u8]>> {
        let state = self.call(&[path])?;
        let node = state.node(state.find(path)?);
        if node.kind == Kind::Symlink { Ok(node.bytes.as_slice().into()) } else { Err(Errno::INVAL.into()) }
    }

    fn open(&self, path: &RelPath) -> io::Result<SimFile> {
        let state = self.call(&[path])?;
        let inode = state.find(path)?;
        let node = state.node(inode);
        match node.kind {
            Kind::File | Kind::Directory if node.mode & 0o400 == 0 => Err(Errno::ACCESS.into()),
            Kind::File => Ok(SimFile {
                inode,
                path: path.clone(),
                _handle: Arc::clone(&node.handles),
                is_writable: !self.is_peer,
            }),
            Kind::Directory | Kind::Symlink | Kind::Other(_) => Err(not_a_file()),
        }
    }

    fn create(&self, path: &RelPath) -> io::Result<SimFile> {
        let mut state = self.call(&[path])?;
        let inode = state.make(path, Kind::File, 0o600, b"")?;
        Ok(SimFile { inode, path: path.clone(), _handle: Arc::clone(&state.node(inode).handles), is_writable: true })
    }

    fn open_to_write(&self, path: &RelPath) -> io::Result<SimFile> {
        Ok(SimFile { is_writable: true, ..self.open(path)? })
    }

    fn stat_file(&self, file: &SimFile) -> io::Result<Stat> {
        let mut state = self.call(&[&file.path])?;
        file.node(&mut state)?;
        Ok(state.stat(file.inode))
    }

    fn read_at(&self, file: &SimFile, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        let mut state = self.call(&[&file.path])?;
        let rest = file.node(&mut state)?.bytes.get(offset as usize..).unwrap_or_default();
        let len = rest.len().min(buffer.len());
        buffer[..len].copy_from_slice(&rest[..len]);
        Ok(len)
    }

    fn write_at(&self, file: &SimFile, bytes: &[u8], offset: u64) -> io::Result<()> {
        let mut state = self.call(&[&file.path])?;
        if !file.is_writable {
            return Err(Errno::BADF.into());
        }
        let now = state.now;
        let space = state.space;
        let node = file.node(&mut state)?;
        // Overwriting existing bytes needs no additional space. On a nearly full disk, the write is partial.
        let start = offset as usize;
        let len = node.bytes.len();
        let room = space + (len as u64).saturating_sub(offset).min(node.allocated_bytes);
        let fits = &bytes[..bytes.len().min(usize::try_from(room).unwrap_or(usize::MAX))];
        if !fits.is_empty() {
            node.bytes.resize(len.max(start + fits.len()), 0);
            node.bytes[start..start + fits.len()].copy_from_slice(fits);
            node.mtime = now;
            node.ctime = now;
            let allocated = (node.allocated_bytes + fits.len() as u64).min(node.bytes.len() as u64);
            let more = allocated - std::mem::replace(&mut node.allocated_bytes, allocated);
            state.space = space.saturating_sub(more);
        }
        if fits.len() < bytes.len() { Err(Errno::NOSPC.into()) } else { Ok(()) }
    }

    fn set_len(&self, file: &SimFile, len: u64) -> io::Result<()> {
        let mut state = self.call(&[&file.path])?;
        if !file.is_writable {
            return Err(Errno::INVAL.into());
        }
        let now = state.now;
        let node = file.node(&mut state)?;
        node.bytes.resize(len as usize, 0);
        node.mtime = now;
        node.ctime = now;
        let less = node.allocated_bytes.saturating_sub(len);
        node.allocated_bytes -= less;
        state.space += less;
        Ok(())
    }

    fn has_writer(&self, file: &SimFile) -> bool {
        self.state().open_for_writing.contains(&file.inode)
    }

    fn reports_writes(&self) -> bool {
        !self.state().is_apfs
    }

    fn send_to_device(&self, file: &SimFile) -> io::Result<bool> {
        let mut state = self.state();
        if state.is_apfs {
            state.on_device.push(file.inode);
        }
        Ok(state.is_apfs)
    }

    fn next_data(&self, file: &SimFile, offset: u64) -> io::Result<Option<Range<u64>>> {
        let mut state = self.call(&[&file.path])?;
        let bytes = &file.node(&mut state)?.bytes;
        let is_data = |block: &usize| bytes[block * BLOCK..].iter().take(BLOCK).any(|byte| *byte != 0);
        let blocks = bytes.len().div_ceil(BLOCK);
        if offset >= bytes.len() as u64 {
            return Ok(None);
        }
        let Some(first) = (offset as usize / BLOCK..blocks).find(is_data) else { return Ok(None) };
        let end = (first..blocks).find(|block| !is_data(block)).map_or(bytes.len(), |block| block * BLOCK);
        Ok(Some(offset.max((first * BLOCK) as u64)..end as u64))
    }

    fn set_attributes(&self, file: &SimFile, mode: u32, mtime: WallTime) -> io::Result<()> {
        let mut state = self.call(&[&file.path])?;
        let now = state.now;
        let node = file.node(&mut state)?;
        node.mode = mode & 0o777;
        node.mtime = mtime;
        node.ctime = now;
        Ok(())
    }

    fn set_mode(&self, path: &RelPath, mode: u32) -> io::Result<()> {
        let mut state = self.call(&[path])?;
        let inode = state.find(path)?;
        let now = state.now;
        let node = state.inodes.get_mut(inode).expect("it was found");
        let others = match node.kind {
            Kind::Directory => node.mode & 0o7000,
            Kind::File | Kind::Other(_) => 0,
            Kind::Symlink => return Err(Errno::OPNOTSUPP.into()),
        };
        node.mode = others | mode & 0o777;
        node.ctime = now;
        Ok(())
    }

    fn has_unique_inode(&self, _path: &RelPath) -> bool {
        self.state().quirks.numbering != Numbering::ReusedWithoutBirthTimes
    }

    fn creates_alike(&self, _a: &RelPath, _b: &RelPath) -> bool {
        let Quirks { folds_case, normalises, .. } = self.state().quirks;
        !folds_case && !normalises
    }

    fn set_mtime(&self, path: &RelPath, mtime: WallTime) -> io::Result<()> {
        let mut state = self.call(&[path])?;
        let inode = state.find(path)?;
        let now = state.now;
        let node = state.inodes.get_mut(inode).expect("it was found");
        node.mtime = mtime;
        node.ctime = now;
        Ok(())
    }

    fn sync(&self, file: &SimFile) -> io::Result<()> {
        self.call(&[&file.path])?.flush_device(file.inode);
        Ok(())
    }

    fn send_directory_to_device(&self, directory: &RelPath) -> io::Result<Option<u64>> {
        if !self.state().is_apfs {
            return Ok(None);
        }
        let mut state = self.call(&[directory])?;
        let inode = state.open_directory(directory)?;
        state.on_device.push(inode);
        Ok(Some(0))
    }

    fn sync_directory(&self, directory: &RelPath) -> io::Result<()> {
        let mut state = self.call(&[directory])?;
        let inode = state.open_directory(directory)?;
        state.flush_device(inode);
        Ok(())
    }

    fn sync_all(&self) -> io::Result<()> {
        let mut state = self.call(&[])?;
        state.whole_flushes += 1;
        if state.can_sync_all {
            state.inodes.sync_all();
        }
        Ok(())
    }

    fn can_sync_all(&self, _directory: &RelPath) -> bool {
        self.state().can_sync_all
    }

    fn has_local_ctimes(&self, _directory: &RelPath) -> bool {
        true
    }

    fn make_directory(&self, path: &RelPath, mode: u32) -> io::Result<()> {
        self.call(&[path])?.make(path, Kind::Directory, mode & 0o777, b"")?;
        Ok(())
    }

    fn make_symlink(&self, path: &RelPath, target: &[u8]) -> io::Result<()> {
        let mut state = self.call(&[path])?;
        state.directory_of(path)?;
        match target.len() {
            0 => return Err(Errno::NOENT.into()),
            1..4096 => {}
            _ => return Err(Errno::NAMETOOLONG.into()),
        }
        state.make(path, Kind::Symlink, 0o777, target)?;
        Ok(())
    }

    fn exchange(&self, a: &RelPath, b: &RelPath) -> io::Result<()> {
        Ok(self.call(&[a, b])?.rename(a, b, Rename::Exchange)?)
    }

    fn rename_new(&self, from: &RelPath, to: &RelPath) -> io::Result<()> {
        Ok(self.call(&[from, to])?.rename(from, to, Rename::New)?)
    }

    fn rename_over(&self, from: &RelPath, to: &RelPath) -> io::Result<()> {
        Ok(self.call(&[from, to])?.rename(from, to, Rename::Over)?)
    }

    fn remove_file(&self, path: &RelPath) -> io::Result<()> {
        Ok(self.call(&[path])?.remove(path, false)?)
    }

    fn remove_directory(&self, path: &RelPath) -> io::Result<()> {
        Ok(self.call(&[path])?.remove(path, true)?)
    }

    fn space(&self) -> io::Result<u64> {
        Ok(self.call(&[])?.space)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sim::net::path;

    fn names(disk: &SimDisk, directory: &RelPath) -> Vec<String> {
        let all = disk.list(directory).unwrap();
        all.into_iter().map(|(name, _)| String::from_utf8(name.into()).unwrap()).collect()
    }

    #[test]
    fn write_is_partial_if_disk_fills_up() {
        let disk = SimDisk::new(Quirks::default());
        disk.set_space(10);
        let file = disk.create(&path("file")).unwrap();
        assert_eq!(disk.write_at(&file, b"0123456789ab", 0).unwrap_err().kind(), io::ErrorKind::StorageFull);
        assert_eq!((disk.stat_file(&file).unwrap().size, disk.space().unwrap()), (10, 0));
        disk.write_at(&file, b"again", 0).unwrap();
        assert_eq!(disk.create(&path("more")).unwrap_err().kind(), io::ErrorKind::StorageFull);
        disk.remove_file(&path("file")).unwrap();
        assert_eq!(disk.space().unwrap(), 10);
    }

    #[test]
    fn only_user_can_access_disk_after_engine_is_killed() {
        let disk = SimDisk::new(Quirks::default());
        disk.stop_after(1);
        disk.make_directory(&path("a"), 0o755).unwrap();
        assert!(disk.has_stopped());
        assert_eq!(disk.make_directory(&path("b"), 0o755).unwrap_err().raw_os_error(), Some(5));
        disk.editor().make_directory(&path("c"), 0o755).unwrap();
        disk.restart();
        assert_eq!(names(&disk, &RelPath::root()), ["a", "c"]);
    }

    #[test]
    fn injected_error_persists_until_cleared() {
        let disk = SimDisk::new(Quirks::default());
        disk.make_directory(&path("a"), 0o755).unwrap();
        disk.set_error(path("a"), Some(Errno::STALE));
        assert_eq!(disk.stat(&path("a/b")).unwrap_err().kind(), io::ErrorKind::StaleNetworkFileHandle);
        assert_eq!(disk.list(&RelPath::root()).unwrap().len(), 1);
        disk.set_error(path("a"), None);
        assert!(disk.find(&path("a/b")).unwrap().is_none());
    }

    #[test]
    fn files_are_hidden_while_file_system_is_unmounted() {
        let disk = SimDisk::new(Quirks::default());
        disk.make_directory(&path("photos"), 0o755).unwrap();
        disk.set_mounted(&path("photos"), true).unwrap();
        drop(disk.create(&path("photos/1")).unwrap());
        drop(disk.create(&path("2")).unwrap());
        let across = disk.rename_new(&path("2"), &path("photos/2")).unwrap_err();
        assert_eq!(across.kind(), io::ErrorKind::CrossesDevices);
        disk.set_mounted(&path("photos"), false).unwrap();
        assert_eq!((names(&disk, &path("photos")).len(), disk.stat(&path("photos")).unwrap().device), (0, 1));
        disk.set_mounted(&path("photos"), true).unwrap();
        assert_eq!(
            (names(&disk, &path("photos")), disk.stat(&path("photos/1")).unwrap().device),
            (vec!["1".to_owned()], MOUNTED)
        );
    }

    #[test]
    fn simulated_disk_can_ignore_case_of_file_names() {
        let folding = SimDisk::new(Quirks { folds_case: true, lacks_exchange: true, ..Quirks::default() });
        drop(folding.create(&path("Makefile")).unwrap());
        assert_eq!(folding.create(&path("makefile")).unwrap_err().kind(), io::ErrorKind::AlreadyExists);
        assert_eq!(names(&folding, &RelPath::root()), ["Makefile"]);
        drop(folding.create(&path("b")).unwrap());
        assert_eq!(folding.exchange(&path("makefile"), &path("b")).unwrap_err().kind(), io::ErrorKind::Unsupported);
        let normalising = SimDisk::new(Quirks { normalises: true, ..Quirks::default() });
        drop(normalising.create(&path("ä")).unwrap());
        assert!(normalising.stat(&path("ä")).is_ok());
        assert_eq!(names(&normalising, &RelPath::root()), ["a\u{308}"]);
    }
}
