//! Path lookup, creation, removal and renaming on a simulated disk, with the same errors and order of checks as Linux.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;

use netbelt_os::folder::Status;
use rand_chacha::ChaCha8Rng;
use rustix::fs::FileType;
use rustix::io::Errno;

use super::inodes::{Inode, Inodes, Names, ROOT};
use crate::folder::{Kind, Stat, identity};
use crate::merge::{RelPath, WallTime};

const MOUNT_POINT: u64 = 1 << 63;
/// The device number of a mounted file system, with the bit that marks a mount point.
pub(super) const MOUNTED: u64 = MOUNT_POINT | 2;

/// The ways in which a simulated file system differs from a typical Linux file system.
#[derive(Clone, Copy, Debug, Default)]
pub struct Quirks {
    /// Names are case-insensitive: `a` and `A` are the same name.
    pub folds_case: bool,
    /// The file system stores names in decomposed Unicode form. The simulation decomposes only `ä`, which is enough for the tests.
    pub normalises: bool,
    /// The file system cannot swap two names atomically.
    pub lacks_exchange: bool,
    pub lacks_hard_links: bool,
    pub numbering: Numbering,
}

/// How a file system selects the inode number of a new file.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Numbering {
    #[default]
    Unique,
    /// It takes that of a removed file, as ext4 does. The birth time tells both files apart.
    Reused,
    ReusedWithoutBirthTimes,
}

/// Runs before each disk call of the sync engine. If it returns an error, that call fails.
pub(super) struct Hook(pub(super) Box<dyn FnMut() -> Result<(), Errno> + Send>);

impl fmt::Debug for Hook {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Hook")
    }
}

#[derive(Debug)]
pub(super) struct State {
    pub(super) inodes: Inodes,
    pub(super) quirks: Quirks,
    pub(super) now: WallTime,
    pub(super) space: u64,
    /// False if a flush of the whole file system does nothing, as with FUSE.
    pub(super) can_sync_all: bool,
    pub(super) whole_flushes: usize,
    /// True for APFS on macOS: both Unicode forms find a name, which keeps its own form, and writes are not reported.
    pub(super) is_apfs: bool,
    /// Inodes that become durable with the next flush of any file.
    pub(super) on_device: Vec<u64>,
    /// The device number of the disk itself.
    pub(super) device: u64,
    /// Injected errors by path. If the sync engine accesses such a path or anything below it, the call fails with that error.
    pub(super) errors: BTreeMap<RelPath, Errno>,
    /// If set, the simulation kills the sync engine after this number of further disk calls.
    pub(super) calls_left: Option<u64>,
    pub(super) scheduled_save: Option<ScheduledSave>,
    /// A path that the user removes before the first disk call of the sync engine at which it exists.
    pub(super) scheduled_removal: Option<RelPath>,
    /// Inodes of the files that a program has open for writing.
    pub(super) open_for_writing: BTreeSet<u64>,
    pub(super) hook: Option<Hook>,
    /// The nanoseconds by which the clock is ahead of `now`, which is the time that files get.
    pub(super) since_tick: i64,
    pub(super) task_order: ChaCha8Rng,
    /// The inodes without a name whose numbers are not reused yet.
    pub(super) released: Vec<u64>,
}

/// A user's write to a file, scheduled between two disk calls of the sync engine.
#[derive(Debug)]
pub(super) struct ScheduledSave {
    /// Number of disk calls that the sync engine makes before the user saves the file.
    pub(super) calls_before: u64,
    pub(super) path: RelPath,
    pub(super) bytes: Vec<u8>,
    /// True if the user writes into the existing file. False if the user writes a new file and renames it over the old one.
    pub(super) is_in_place: bool,
    /// The content that the user's write replaced, or `None` until that write has happened.
    pub(super) old_content: Option<Vec<u8>>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Rename {
    New,
    Over,
    Exchange,
}

impl State {
    pub(super) fn open_directory(&mut self, directory: &RelPath) -> Result<u64, Errno> {
        let inode = self.find(directory)?;
        match self.node(inode) {
            node if node.kind != Kind::Directory => Err(Errno::NOTDIR),
            node if node.mode & 0o400 == 0 => Err(Errno::ACCESS),
            _ => Ok(inode),
        }
    }

    /// Makes `inode` durable, and everything that was sent to the device.
    pub(super) fn flush_device(&mut self, inode: u64) {
        for inode in std::mem::take(&mut self.on_device).into_iter().chain([inode]) {
            self.inodes.sync(inode);
            self.inodes.sync_names(inode);
        }
    }

    /// Returns two forms of a name: the key for lookups, and the spelling in directory listings.
    pub(super) fn key_and_spelling(&self, name: &[u8]) -> (Box<[u8]>, Box<[u8]>) {
        let decomposed = || String::from_utf8_lossy(name).replace('ä', "a\u{308}").into_bytes();
        let listed = if self.quirks.normalises { decomposed() } else { name.to_vec() };
        let mut compared = if self.is_apfs { decomposed() } else { listed.clone() };
        if self.quirks.folds_case {
            compared.make_ascii_lowercase();
        }
        (compared.into(), listed.into())
    }

    pub(super) fn node(&self, inode: u64) -> &Inode {
        self.inodes.get(inode).expect("what has a name is there")
    }

    pub(super) fn stat(&self, inode: u64) -> Stat {
        let Inode { kind, mode, mtime, ctime, links, .. } = *self.node(inode);
        let status = self.status(inode);
        let device = if status.is_mount_point { MOUNTED } else { status.device };
        Stat { kind, size: status.size, mode, mtime, ctime, inode: identity(&status), device, links }
    }

    pub(super) fn status(&self, inode: u64) -> Status {
        let node = self.node(inode);
        let is_mounted = node.device == MOUNTED && !node.is_unmounted;
        Status {
            kind: match node.kind {
                Kind::File => FileType::RegularFile,
                Kind::Directory => FileType::Directory,
                Kind::Symlink => FileType::Symlink,
                Kind::Other(_) => FileType::Fifo,
            },
            size: node.bytes.len() as u64,
            mode: node.mode,
            mtime: node.mtime.0,
            ctime: node.ctime.0,
            born: (self.quirks.numbering == Numbering::Reused).then_some(node.born.0),
            inode: node.reused_number.unwrap_or(inode),
            device: if is_mounted { MOUNTED & !MOUNT_POINT } else { self.device },
            is_mount_point: is_mounted,
            links: node.links,
            user: node.attributes.user,
            group: node.attributes.group,
            numbers: (0, 0),
        }
    }

    pub(super) fn find(&self, path: &RelPath) -> Result<u64, Errno> {
        let Some(parent) = path.parent() else { return Ok(ROOT) };
        let directory = self.find(&parent)?;
        self.look_up(directory, path.name())?.ok_or(Errno::NOENT)
    }

    /// Returns true if `path` matches the names on the disk byte for byte, including their case.
    pub(super) fn has_spelling(&self, path: &RelPath) -> bool {
        let Some(parent) = path.parent() else { return true };
        let names = self.find(&parent).map(|directory| &self.node(directory).names);
        let is_listed = |names: &Names| {
            names.get(&self.key_and_spelling(path.name()).0).is_some_and(|(name, _)| **name == *path.name())
        };
        names.is_ok_and(is_listed) && self.has_spelling(&parent)
    }

    /// Returns `path` with the case and Unicode form that its existing components have on the disk.
    pub(super) fn spelled(&self, path: &RelPath) -> RelPath {
        let Some(parent) = path.parent() else { return path.clone() };
        let names = self.find(&parent).map(|directory| &self.node(directory).names);
        let listed =
            names.ok().and_then(|names| names.get(&self.key_and_spelling(path.name()).0)).map(|(name, _)| &**name);
        self.spelled(&parent).join(listed.unwrap_or(path.name())).expect("it is a path already")
    }

    fn look_up(&self, directory: u64, name: &[u8]) -> Result<Option<u64>, Errno> {
        let node = self.node(directory);
        match node.kind {
            Kind::Directory if node.mode & 0o100 == 0 => Err(Errno::ACCESS),
            Kind::Directory if node.is_unmounted => Ok(None),
            Kind::Directory => Ok(node.names.get(&self.key_and_spelling(name).0).map(|(_, inode)| *inode)),
            Kind::File | Kind::Symlink | Kind::Other(_) => Err(Errno::NOTDIR),
        }
    }

    pub(super) fn run_scheduled_removal(&mut self) {
        let Some(path) = self.scheduled_removal.clone() else { return };
        if self.remove(&path, false).is_ok() || self.remove(&path, true).is_ok() {
            self.scheduled_removal = None;
        }
    }

    /// Simulates the user's write in `scheduled_save` once it is due. Runs before each disk call that the sync engine makes.
    pub(super) fn run_scheduled_save(&mut self) {
        let Some(mut save) = self.scheduled_save.take() else { return };
        if save.calls_before == 0 && save.old_content.is_none() {
            save.old_content = self.save_over(&save);
        }
        save.calls_before = save.calls_before.saturating_sub(1);
        self.scheduled_save = Some(save);
    }

    /// Overwrites a file as a user would, and returns its old content. Returns `None` if the path is not a file or cannot be written.
    fn save_over(&mut self, save: &ScheduledSave) -> Option<Vec<u8>> {
        let ScheduledSave { path, bytes, is_in_place, .. } = save;
        let inode = self.find(path).ok().filter(|inode| self.node(*inode).kind == Kind::File)?;
        let was = self.node(inode).bytes.clone();
        if *is_in_place {
            let now = self.now;
            let node = self.inodes.get_mut(inode)?;
            node.bytes = bytes.clone();
            node.mtime = now;
            node.ctime = now;
            node.allocated_bytes = node.allocated_bytes.min(bytes.len() as u64);
            self.inodes.sync(inode);
            self.inodes.sync_names(self.directory_of(path).ok()?);
        } else {
            let beside = path.parent()?.join(b".saved").ok()?;
            let new = self.make(&beside, Kind::File, 0o644, bytes).ok()?;
            self.inodes.sync(new);
            self.rename(&beside, path, Rename::Over).ok()?;
            self.inodes.sync_names(self.directory_of(path).ok()?);
        }
        Some(was)
    }

    /// Returns the inode of the parent directory, and the inode of `path` if it exists.
    fn parent_and_inode(&self, path: &RelPath) -> Result<(u64, Option<u64>), Errno> {
        let directory = self.directory_of(path)?;
        Ok((directory, self.look_up(directory, path.name())?))
    }

    pub(super) fn directory_of(&self, path: &RelPath) -> Result<u64, Errno> {
        let directory = self.find(&path.parent().ok_or(Errno::BUSY)?)?;
        if self.node(directory).kind == Kind::Directory { Ok(directory) } else { Err(Errno::NOTDIR) }
    }

    fn check_writable(&self, inode: u64) -> Result<(), Errno> {
        match self.node(inode) {
            node if node.mode & 0o200 == 0 => Err(Errno::ACCESS),
            node if node.is_unmounted => Err(Errno::ROFS),
            _ => Ok(()),
        }
    }

    pub(super) fn make(&mut self, path: &RelPath, kind: Kind, mode: u32, bytes: &[u8]) -> Result<u64, Errno> {
        let (directory, existing) = self.parent_and_inode(path)?;
        if existing.is_some() {
            return Err(Errno::EXIST);
        }
        self.check_writable(directory)?;
        if self.space == 0 {
            return Err(Errno::NOSPC);
        }
        let inode = self.inodes.add(kind, mode, bytes.to_vec(), self.now);
        let device = self.node(directory).device;
        let reused_number = self.take_released_number();
        let node = self.inodes.get_mut(inode).expect("it is new");
        node.device = device;
        node.reused_number = reused_number;
        let (compared, listed) = self.key_and_spelling(path.name());
        self.inodes.link(vec![(directory, compared, Some((listed, inode)))], self.now);
        Ok(inode)
    }

    /// Returns the number of the file that was removed last, among those that are closed.
    fn take_released_number(&mut self) -> Option<u64> {
        let is_closed = |inode: &u64| Arc::strong_count(&self.node(*inode).handles) == 1;
        let position = self.released.iter().rposition(is_closed)?;
        let inode = self.released.remove(position);
        Some(self.status(inode).inode)
    }

    /// Like `linkat`. The new name becomes durable independently of the old one, and of the data.
    pub(super) fn hard_link(&mut self, from: &RelPath, to: &RelPath) -> Result<(), Errno> {
        let inode = self.find(from)?;
        let (directory, existing) = self.parent_and_inode(to)?;
        if existing.is_some() {
            return Err(Errno::EXIST);
        }
        if self.node(inode).device != self.node(directory).device {
            return Err(Errno::XDEV);
        }
        self.check_writable(directory)?;
        if self.quirks.lacks_hard_links || self.node(inode).kind == Kind::Directory {
            return Err(Errno::PERM);
        }
        if self.space == 0 {
            return Err(Errno::NOSPC);
        }
        let (compared, listed) = self.key_and_spelling(to.name());
        self.inodes.link(vec![(directory, compared, Some((listed, inode)))], self.now);
        Ok(())
    }

    pub(super) fn remove(&mut self, path: &RelPath, is_directory: bool) -> Result<(), Errno> {
        let (directory, existing) = self.parent_and_inode(path)?;
        let inode = existing.ok_or(Errno::NOENT)?;
        self.check_writable(directory)?;
        match self.node(inode) {
            node if is_directory && node.kind != Kind::Directory => return Err(Errno::NOTDIR),
            node if !is_directory && node.kind == Kind::Directory => return Err(Errno::ISDIR),
            node if !node.names.is_empty() => return Err(Errno::NOTEMPTY),
            _ => {}
        }
        self.inodes.link(vec![(directory, self.key_and_spelling(path.name()).0, None)], self.now);
        self.free(inode);
        Ok(())
    }

    /// Frees the space of an inode that has no links left.
    fn free(&mut self, inode: u64) {
        if let Some(node) = self.inodes.get_mut(inode).filter(|node| node.links == 0) {
            self.space += std::mem::take(&mut node.allocated_bytes);
            if self.quirks.numbering != Numbering::Unique {
                self.released.push(inode);
            }
        }
    }

    /// Renames like `renameat2`. Checks for errors in the same order as Linux.
    pub(super) fn rename(&mut self, from: &RelPath, to: &RelPath, how: Rename) -> Result<(), Errno> {
        let old_directory = self.directory_of(from)?;
        let new_directory = self.directory_of(to)?;
        let old = self.look_up(old_directory, from.name())?;
        let new = self.look_up(new_directory, to.name())?;
        if self.node(old_directory).device != self.node(new_directory).device {
            return Err(Errno::XDEV);
        }
        let old = old.ok_or(Errno::NOENT)?;
        match (how, new) {
            (Rename::New, Some(_)) => return Err(Errno::EXIST),
            (Rename::Exchange, None) => return Err(Errno::NOENT),
            (Rename::Exchange, _) if self.quirks.lacks_exchange => return Err(Errno::NOSYS),
            _ if to.is_below(from) => return Err(if how == Rename::Exchange { Errno::NOSYS } else { Errno::INVAL }),
            (Rename::Exchange, _) if from.is_below(to) => return Err(Errno::NOSYS),
            _ if from.is_below(to) => return Err(Errno::NOTEMPTY),
            (_, Some(new)) if new == old => return Ok(()),
            _ => {}
        }
        self.check_writable(old_directory)?;
        self.check_writable(new_directory)?;
        let is_directory = |inode: u64| self.node(inode).kind == Kind::Directory;
        if let (Some(new), Rename::Over) = (new, how) {
            match (is_directory(old), is_directory(new)) {
                (true, false) => return Err(Errno::NOTDIR),
                (false, true) => return Err(Errno::ISDIR),
                _ => {}
            }
        }
        // Moving a directory to another parent requires write permission on the moved directory.
        let exchanged = if how == Rename::Exchange { new } else { None };
        for moved in [Some(old), exchanged].into_iter().flatten() {
            if old_directory != new_directory && is_directory(moved) {
                self.check_writable(moved)?;
            }
        }
        if how == Rename::Over && new.is_some_and(|new| !self.node(new).names.is_empty()) {
            return Err(Errno::NOTEMPTY);
        }
        let (old_key, old_listed) = self.key_and_spelling(from.name());
        let (new_key, mut new_listed) = self.key_and_spelling(to.name());
        // If the target name already exists, keep its spelling (for example, its case).
        if let Some((listed, _)) = self.node(new_directory).names.get(&new_key) {
            new_listed.clone_from(listed);
        }
        let left = if how == Rename::Exchange { new.map(|new| (old_listed, new)) } else { None };
        self.inodes
            .link(vec![(old_directory, old_key, left), (new_directory, new_key, Some((new_listed, old)))], self.now);
        if let Some(new) = new {
            self.free(new);
        }
        Ok(())
    }
}
