//! In-memory files and directories, and the effect of a power failure on them.
//!
//! Synced data always survives. Of the unsynced data, a real file system keeps the parts that happened to reach the disk. The result can be
//! a new name without its content, a content without its name, or only some of several renames. A single rename is atomic, as on every
//! journalling file system.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::Rng;

use crate::folder::Kind;
use crate::folder::attributes::Attributes;
use crate::merge::WallTime;

pub(super) const ROOT: u64 = 1;

/// The entries of a directory. Maps each lookup key (such as a case-folded name) to the stored name and its inode number.
pub(super) type Names = BTreeMap<Box<[u8]>, (Box<[u8]>, u64)>;

#[derive(Clone, Debug)]
pub(super) struct Inode {
    pub(super) kind: Kind,
    /// The content of a file, or the target of a symbolic link.
    pub(super) bytes: Vec<u8>,
    pub(super) mode: u32,
    pub(super) mtime: WallTime,
    pub(super) ctime: WallTime,
    pub(super) born: WallTime,
    /// The number that the inode shows instead of its own, which is unique.
    pub(super) reused_number: Option<u64>,
    /// Each open file has a clone.
    pub(super) handles: Arc<()>,
    /// The owners and the extended attributes. A power failure keeps them.
    pub(super) attributes: Attributes,
    pub(super) links: u64,
    /// Disk space in use, in bytes. Holes use no space.
    pub(super) allocated_bytes: u64,
    pub(super) device: u64,
    /// True if this directory is a mount point whose file system is currently unmounted.
    pub(super) is_unmounted: bool,
    pub(super) names: Names,
    /// The content, mode and modification time at the last sync.
    durable: (Vec<u8>, u32, WallTime),
    durable_names: Names,
}

/// A change of a directory entry: the directory's inode, the lookup key of the name, and the new name and inode (`None` for a removal).
type Change = (u64, Box<[u8]>, Option<(Box<[u8]>, u64)>);

/// Changes of directory entries that are not durable yet. A power failure keeps either all of them or none.
#[derive(Clone, Debug)]
struct Transaction {
    changes: Vec<Change>,
    /// The directories that this transaction created, removed or moved.
    directories: Vec<u64>,
}

#[derive(Clone, Debug)]
pub(super) struct Inodes {
    /// All inodes by number. Unlinked inodes stay until the next power failure, because they may still be open.
    all: BTreeMap<u64, Inode>,
    unsynced: Vec<Transaction>,
    last_inode: u64,
}

impl Inodes {
    pub(super) fn new() -> Self {
        let mut inodes = Self { all: BTreeMap::new(), unsynced: Vec::new(), last_inode: 0 };
        inodes.add(Kind::Directory, 0o755, Vec::new(), WallTime(0));
        inodes
    }

    /// Creates an inode without a name, and returns its number.
    pub(super) fn add(&mut self, kind: Kind, mode: u32, bytes: Vec<u8>, now: WallTime) -> u64 {
        let durable = (if kind == Kind::File { Vec::new() } else { bytes.clone() }, mode, now);
        let names = Names::new();
        let durable_names = Names::new();
        let mtime = now;
        let ctime = now;
        let links = 0;
        let allocated_bytes = 0;
        let device = 1;
        let is_unmounted = false;
        let node = Inode {
            kind,
            bytes,
            mode,
            mtime,
            ctime,
            born: now,
            reused_number: None,
            handles: Arc::default(),
            attributes: Attributes::default(),
            links,
            allocated_bytes,
            device,
            is_unmounted,
            names,
            durable,
            durable_names,
        };
        self.last_inode += 1;
        self.all.insert(self.last_inode, node);
        self.last_inode
    }

    pub(super) fn get(&self, inode: u64) -> Option<&Inode> {
        self.all.get(&inode)
    }

    pub(super) fn get_mut(&mut self, inode: u64) -> Option<&mut Inode> {
        self.all.get_mut(&inode)
    }

    /// Adds and removes directory entries in one atomic transaction.
    pub(super) fn link(&mut self, changes: Vec<Change>, now: WallTime) {
        let mut directories = Vec::new();
        for (directory, key, entry) in &changes {
            let holder = self.all.get_mut(directory).expect("names are in directories that exist");
            holder.mtime = now;
            holder.ctime = now;
            let before = match entry {
                Some(entry) => holder.names.insert(key.clone(), entry.clone()),
                None => holder.names.remove(key),
            };
            for (inode, is_new) in
                [(before, false), (entry.clone(), true)].map(|(entry, is_new)| (entry.map(|entry| entry.1), is_new))
            {
                let Some(node) = inode.and_then(|inode| self.all.get_mut(&inode)) else { continue };
                node.links = if is_new { node.links + 1 } else { node.links - 1 };
                node.ctime = now;
                if node.kind == Kind::Directory {
                    directories.extend(inode);
                }
            }
        }
        self.unsynced.push(Transaction { changes, directories });
    }

    /// Returns a durable copy of all files, like a backup. The copies get new inode numbers, and their ctime is `now`.
    pub(super) fn copied(&self, now: WallTime) -> Self {
        let first = self.last_inode;
        let new = |inode: u64| if inode == ROOT { ROOT } else { first + inode };
        let renamed = |names: &Names| -> Names {
            names.iter().map(|(key, (name, inode))| (key.clone(), (name.clone(), new(*inode)))).collect()
        };
        let copy = |(inode, node): (&u64, &Inode)| {
            let names = renamed(&node.names);
            let durable_names = renamed(&node.names);
            (new(*inode), Inode { names, durable_names, ctime: now, ..node.clone() })
        };
        let mut copied = Self { all: self.all.iter().map(copy).collect(), unsynced: Vec::new(), last_inode: 2 * first };
        copied.sync_all();
        copied
    }

    pub(super) fn renew_dates(&mut self, now: WallTime) {
        for node in self.all.values_mut() {
            node.mtime = now;
            node.durable.2 = now;
        }
    }

    pub(super) fn allocated_bytes(&self) -> u64 {
        self.all.values().map(|node| node.allocated_bytes).sum()
    }

    /// Makes the content and metadata of an inode durable.
    pub(super) fn sync(&mut self, inode: u64) {
        if let Some(node) = self.all.get_mut(&inode) {
            let (bytes, mode, mtime) = &mut node.durable;
            if *bytes != node.bytes {
                bytes.clone_from(&node.bytes);
            }
            *mode = node.mode;
            *mtime = node.mtime;
        }
    }

    /// Makes the entries of a directory durable. If they depend on earlier changes in other directories, those changes become durable too.
    pub(super) fn sync_names(&mut self, directory: u64) {
        let mut names = BTreeSet::new();
        let mut directories = BTreeSet::from([directory]);
        let mut all = false;
        let mut kept = Vec::new();
        for step in std::mem::take(&mut self.unsynced).into_iter().rev() {
            let is_needed = all
                || step.directories.iter().any(|moved| directories.contains(moved))
                || step.changes.iter().any(|(at, key, _)| *at == directory || names.contains(&(*at, key.clone())));
            if is_needed {
                all |= !step.directories.is_empty();
                directories.extend(step.changes.iter().map(|(at, ..)| *at));
                names.extend(step.changes.iter().map(|(at, key, _)| (*at, key.clone())));
                kept.push(step);
            } else {
                self.unsynced.push(step);
            }
        }
        self.unsynced.reverse();
        for step in kept.into_iter().rev() {
            self.commit(step);
        }
    }

    pub(super) fn sync_all(&mut self) {
        let inodes: Vec<_> = self.all.keys().copied().collect();
        for inode in inodes {
            self.sync(inode);
        }
        for step in std::mem::take(&mut self.unsynced) {
            self.commit(step);
        }
    }

    fn commit(&mut self, step: Transaction) {
        for (directory, key, entry) in step.changes {
            let names = &mut self.all.get_mut(&directory).expect("directories stay").durable_names;
            match entry {
                Some(entry) => names.insert(key, entry),
                None => names.remove(&key),
            };
        }
    }

    /// Discards a random part of the unsynced data.
    pub(super) fn cut_power(&mut self, rng: &mut ChaCha8Rng) {
        self.lose_names(rng);
        for node in self.all.values_mut() {
            node.names = node.durable_names.clone();
            node.links = 0;
            node.lose_content(rng);
        }
        let mut reached = BTreeSet::from([ROOT]);
        let mut next = vec![ROOT];
        while let Some(directory) = next.pop() {
            let names: Vec<_> = self.all[&directory].names.values().map(|(_, inode)| *inode).collect();
            for inode in names {
                self.all.get_mut(&inode).expect("what has a name stays").links += 1;
                if reached.insert(inode) {
                    next.push(inode);
                }
            }
        }
        self.all.retain(|inode, _| reached.contains(inode));
    }

    /// Discards some unsynced directory changes. Either keeps all changes up to a random point, as most file systems do, or keeps a random
    /// subset. A change that depends on a lost change is always lost too.
    fn lose_names(&mut self, rng: &mut ChaCha8Rng) {
        let steps = std::mem::take(&mut self.unsynced);
        let until = rng.next_u64().is_multiple_of(2).then(|| rng.next_u64() as usize % (steps.len() + 1));
        let mut names = BTreeSet::new();
        let mut directories = BTreeSet::new();
        let mut lost = false;
        for (number, step) in steps.into_iter().enumerate() {
            let rests_on_lost = (lost && !step.directories.is_empty())
                || step
                    .changes
                    .iter()
                    .any(|(at, key, _)| directories.contains(at) || names.contains(&(*at, key.clone())));
            let stays = match until {
                Some(until) => number < until,
                None => !rests_on_lost && rng.next_u64().is_multiple_of(2),
            };
            if stays {
                self.commit(step);
            } else {
                lost = true;
                directories.extend(step.directories);
                names.extend(step.changes.into_iter().map(|(at, key, _)| (at, key)));
            }
        }
    }
}

impl Inode {
    /// Discards a random part of the unsynced content. The file keeps a prefix of the new bytes. The rest is cut off, zeroed or reverted to
    /// the old bytes.
    fn lose_content(&mut self, rng: &mut ChaCha8Rng) {
        let (old, old_mode, old_mtime) = std::mem::take(&mut self.durable);
        if self.kind == Kind::File && self.bytes != old {
            let len = self.bytes.len();
            // The unchanged prefix of the synced content survives, so an append never damages earlier data.
            let same = self.bytes.iter().zip(&old).take_while(|(new, old)| new == old).count();
            let within = same + rng.next_u64() as usize % (len - same + 1);
            self.bytes.truncate([same, len, within][rng.next_u64() as usize % 3]);
            match rng.next_u64() % 3 {
                0 => {}
                1 => self.bytes.resize(len, 0),
                _ => self.bytes.extend_from_slice(old.get(self.bytes.len()..).unwrap_or_default()),
            }
        }
        self.allocated_bytes = self.allocated_bytes.min(self.bytes.len() as u64);
        if rng.next_u64().is_multiple_of(2) {
            self.mode = old_mode;
            self.mtime = old_mtime;
        }
        self.durable = (self.bytes.clone(), self.mode, self.mtime);
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use rand_chacha::rand_core::SeedableRng;

    use super::*;
    use crate::folder::{FileSystem, Kind, is_absent};
    use crate::merge::RelPath;
    use crate::sim::conformance::{Call, call, run_call};
    use crate::sim::disk::{Quirks, SimDisk};
    use crate::sim::net::path;

    fn content(disk: &SimDisk, path: &RelPath) -> Option<Vec<u8>> {
        let file = disk.open(path).map_err(|error| assert!(is_absent(&error), "{error}")).ok()?;
        let mut bytes = vec![0; disk.stat_file(&file).unwrap().size as usize];
        disk.read_at(&file, &mut bytes, 0).unwrap();
        Some(bytes)
    }

    /// Runs `work` followed by a power failure, once for each of 300 seeds. Returns the distinct results of `inspect`.
    fn power_cut_outcomes<T: Ord>(work: impl Fn(&SimDisk), inspect: impl Fn(&SimDisk) -> T) -> BTreeSet<T> {
        let after_cut = |seed| {
            let disk = SimDisk::new(Quirks::default());
            work(&disk);
            disk.cut_power(&mut ChaCha8Rng::seed_from_u64(seed));
            inspect(&disk)
        };
        (0..300).map(after_cut).collect()
    }

    #[test]
    fn synced_data_survives_power_failure() {
        let work = |disk: &SimDisk| {
            disk.make_directory(&path("new"), 0o755).unwrap();
            let file = disk.create(&path("new/file")).unwrap();
            disk.write_at(&file, b"content", 0).unwrap();
            disk.set_attributes(&file, 0o640, WallTime(5)).unwrap();
            disk.sync(&file).unwrap();
            disk.sync_directory(&path("new")).unwrap();
        };
        let inspect = |disk: &SimDisk| {
            let stat = disk.stat(&path("new/file")).unwrap();
            (stat.mode, stat.mtime, content(disk, &path("new/file")))
        };
        assert_eq!(
            power_cut_outcomes(work, inspect),
            BTreeSet::from([(0o640, WallTime(5), Some(b"content".to_vec()))])
        );
    }

    #[test]
    fn rename_is_atomic_even_if_power_fails() {
        let work = |disk: &SimDisk| {
            disk.make_directory(&path("d"), 0o755).unwrap();
            for name in ["a", "b", "d/c"] {
                disk.write_at(&disk.create(&path(name)).unwrap(), name.as_bytes(), 0).unwrap();
            }
            disk.sync_all().unwrap();
            disk.exchange(&path("a"), &path("d/c")).unwrap();
            disk.rename_new(&path("b"), &path("d/b")).unwrap();
        };
        let inspect =
            |disk: &SimDisk| ["a", "d/c", "b", "d/b"].map(|name| content(disk, &path(name)).unwrap_or_default());
        let [a, b, c, none] = ["a", "b", "d/c", ""].map(|name| name.as_bytes().to_vec());
        let exchanged = [[a.clone(), c.clone()], [c, a]];
        let renamed = [[b.clone(), none.clone()], [none, b]];
        let all =
            exchanged.iter().flat_map(|a| renamed.iter().map(|b| [a.clone(), b.clone()].concat().try_into().unwrap()));
        assert_eq!(power_cut_outcomes(work, inspect), all.collect());
    }

    #[test]
    fn power_failure_can_corrupt_unsynced_file() {
        let work = |disk: &SimDisk| {
            let file = disk.create(&path("file")).unwrap();
            disk.write_at(&file, b"old!", 0).unwrap();
            disk.sync_all().unwrap();
            let new = disk.create(&path("new")).unwrap();
            disk.write_at(&new, b"new", 0).unwrap();
            disk.rename_over(&path("new"), &path("file")).unwrap();
        };
        let left = power_cut_outcomes(work, |disk| content(disk, &path("file")).unwrap());
        for expected in ["old!", "new", "", "\0\0\0", "ne"] {
            assert!(left.contains(expected.as_bytes()), "{expected:?} is not among {left:?}");
        }
    }

    /// Returns the path of each reachable inode. Asserts that no inode has two paths.
    fn tree(disk: &SimDisk) -> BTreeMap<u64, RelPath> {
        let mut next = vec![RelPath::root()];
        let mut seen = BTreeMap::new();
        while let Some(directory) = next.pop() {
            let _ = disk.set_mode(&directory, 0o755);
            for (name, stat) in disk.list(&directory).unwrap() {
                let path = directory.join(&name).unwrap();
                next.extend((stat.kind == Kind::Directory).then(|| path.clone()));
                assert_eq!(seen.insert(stat.inode, path), None);
            }
        }
        seen
    }

    #[test]
    fn power_failure_never_creates_directory_cycle() {
        for is_synced in [false, true] {
            let work = |disk: &SimDisk| {
                for name in ["a", "a/b", "a/b/c"] {
                    disk.make_directory(&path(name), 0o755).unwrap();
                }
                disk.sync_all().unwrap();
                disk.rename_new(&path("a/b"), &path("b")).unwrap();
                disk.rename_new(&path("a"), &path("b/c/a")).unwrap();
                if is_synced {
                    disk.sync_directory(&path("b/c")).unwrap();
                }
            };
            let left = power_cut_outcomes(work, |disk| tree(disk).into_values().collect::<Vec<_>>());
            assert!(left.iter().all(|tree| tree.len() == 3), "{left:?}");
            assert_eq!(left.len(), if is_synced { 1 } else { 3 });
        }
    }

    proptest! {
        #[test]
        #[ignore = "slow"]
        fn synced_files_survive_power_failure_during_renames(
            before in proptest::collection::vec(call(), 1..40),
            renames in proptest::collection::vec(call(), 1..100),
            seed: u64,
        ) {
            let cut = || {
                let disk = SimDisk::new(Quirks::default());
                for call in &before {
                    let _ = run_call(&disk, call);
                }
                let synced = tree(&disk);
                disk.sync_all().unwrap();
                for call in &renames {
                    if let Call::RenameNew(..) | Call::Exchange(..) | Call::MakeDirectory(..) | Call::SyncDirectory(..) = call {
                        let _ = run_call(&disk, call);
                    }
                }
                disk.cut_power(&mut ChaCha8Rng::seed_from_u64(seed));
                (synced, tree(&disk))
            };
            let (synced, left) = cut();
            for (inode, path) in &synced {
                prop_assert!(left.contains_key(inode), "{} is gone", path);
            }
            prop_assert_eq!(cut(), (synced, left), "the same seed, the same tree");
        }
    }
}
