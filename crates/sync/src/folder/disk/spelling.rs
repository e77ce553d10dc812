//! Support for file systems that find a file under several spellings of its name, such as APFS, exFAT and FAT.
//!
//! On these file systems, looking up `readme` finds the file `README`. If sync-peer treated the two names as different files, it would send
//! one file under two names. A rename from `README` to `readme` would then delete both. Therefore [`FileSystem::find`] and
//! [`FileSystem::list`] compare each name with the directory listing.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::{MutexGuard, OnceLock};
use std::time::Duration;

use netbelt_os::lock::Mutex;
use tokio::time::Instant;

use crate::folder::{FileSystem, Stat, is_absent};
use crate::merge::RelPath;

/// A listing with this many names outlasts `forget_names` while its directory is unchanged. Reading it for each step of the engine would
/// take quadratic time.
const MANY_NAMES: usize = 64;
/// Timestamps can hide a change, so such a listing also expires. Its life is about 100 times as long as reading it takes.
const LIFE_PER_NAME: Duration = Duration::from_micros(50);

type Names = BTreeMap<RelPath, Listing>;

#[derive(Debug)]
struct Listing {
    names: BTreeSet<Box<[u8]>>,
    read_at: Instant,
    /// The state of a directory with many names, after the last change that `names` includes.
    stat: Option<Stat>,
}

impl Listing {
    fn note_stat(&mut self, disk: &impl FileSystem, directory: &RelPath) {
        self.stat = self.stat.and_then(|_| disk.stat(directory).ok());
    }

    fn is_current(&self, disk: &impl FileSystem, directory: &RelPath) -> bool {
        self.read_at.elapsed() < LIFE_PER_NAME * self.names.len() as u32
            && self.stat.is_some_and(|before| disk.stat(directory).is_ok_and(|now| now == before))
    }
}

/// A cache of directory listings. It also records whether the file system ignores the case of names.
#[derive(Debug, Default)]
pub(super) struct Spelling {
    /// True if the file system ignores case or Unicode normalisation in names. Unset until `.sync/tmp` exists and can be probed.
    ignores_case: OnceLock<bool>,
    /// True if the file system stores each name as it is given, like APFS.
    keeps_names: OnceLock<bool>,
    /// Cached directory listings. Without this cache, each lookup would read a whole directory.
    names: Mutex<Names>,
}

impl Spelling {
    fn names(&self) -> MutexGuard<'_, Names> {
        self.names.lock()
    }

    /// Drops the listings of the directories that users may have changed.
    pub(super) fn forget_names(&self, disk: &impl FileSystem) {
        self.names().retain(|directory, listing| listing.is_current(disk, directory));
    }

    /// Drops a listing that is older than the one that a scan is about to read.
    pub(super) fn forget_names_in(&self, directory: &RelPath) {
        self.names().remove(directory);
    }

    /// Call this before sync-peer changes `path`. Its own change of the parent's timestamps would hide an earlier one by the user.
    pub(super) fn check_parent(&self, disk: &impl FileSystem, path: &RelPath) {
        let mut all = self.names();
        if !all.is_empty()
            && let Some(parent) = path.parent()
            && let Some(before) = all.get(&parent).and_then(|listing| listing.stat)
            && disk.stat(&parent).ok() != Some(before)
        {
            all.remove(&parent);
        }
    }

    /// Updates the cached listings after sync-peer itself has renamed, created or removed an entry.
    pub(super) fn record(&self, disk: &impl FileSystem, removed: Option<&RelPath>, new: Option<&RelPath>) {
        let is_kept = |path: &&RelPath| {
            !netbelt_os::has_linux_calls()
                && !path.is_private()
                && *self.keeps_names.get_or_init(|| keeps_names(disk).unwrap_or_default())
        };
        let kept = new.filter(is_kept);
        let mut all = self.names();
        for path in removed.into_iter().chain(new) {
            let moved = all.range(path..).map(|(at, _)| at).take_while(|at| *at == path || at.is_below(path));
            for directory in moved.cloned().collect::<Vec<_>>() {
                all.remove(&directory);
            }
        }
        if let Some(path) = removed
            && let Some(parent) = path.parent()
            && let Some(listing) = all.get_mut(&parent)
        {
            listing.names.remove(path.name());
            listing.note_stat(disk, &parent);
        }
        let Some(parent) = new.and_then(RelPath::parent) else { return };
        match kept.zip(all.get_mut(&parent)) {
            Some((path, listing)) => {
                listing.names.insert(path.name().into());
                listing.note_stat(disk, &parent);
            }
            None => drop(all.remove(&parent)), // the file system may alter the new name, for example by removing a trailing dot
        }
    }

    /// Returns true if `path` matches the names on the disk exactly, including case. The callback `read` lists a directory.
    pub(super) fn is_exact<F: FileSystem>(
        &self,
        disk: &F,
        path: &RelPath,
        read: &impl Fn(&RelPath) -> io::Result<BTreeSet<Box<[u8]>>>,
    ) -> io::Result<bool> {
        if path.is_root() || path.is_private() || !self.ignores_case(disk) {
            return Ok(true);
        }
        let parent = path.parent().unwrap_or_default();
        if !self.is_exact(disk, &parent, read)? {
            return Ok(false);
        }
        let mut all = self.names();
        match all.get(&parent).map(|listing| listing.names.contains(path.name())) {
            Some(true) => return Ok(true),
            Some(false) if disk.stat(path).is_err_and(|error| is_absent(&error)) => return Ok(false),
            Some(false) | None => {}
        }
        let stat = disk.stat(&parent).ok();
        let names = read(&parent)?; // the name may be newer than the cached listing
        let is_there = names.contains(path.name());
        let stat = if names.len() >= MANY_NAMES { stat } else { None };
        all.insert(parent, Listing { names, read_at: Instant::now(), stat });
        Ok(is_there)
    }

    /// Returns true if the file system ignores the case or the Unicode form of names. Probes this with `.sync/tmp`, and caches the result.
    pub(super) fn ignores_case<F: FileSystem>(&self, disk: &F) -> bool {
        if !netbelt_os::has_linux_calls() {
            return true; // even the case-sensitive APFS ignores the Unicode form, and the probe fails on a full disk
        }
        let find = || {
            if disk.is_source() {
                return Some(!distinguishes_case(disk));
            }
            disk.stat(&RelPath::private("tmp")).ok()?;
            let ignores_case = disk.stat(&RelPath::private("TMP")).is_ok();
            Some(ignores_case || ignores_normalisation(disk).unwrap_or_default())
        };
        match self.ignores_case.get() {
            Some(ignores_case) => *ignores_case,
            None => find().is_some_and(|ignores_case| *self.ignores_case.get_or_init(|| ignores_case)),
        }
    }
}

/// Returns true if a name in the root shows that case matters. Writes nothing.
fn distinguishes_case(disk: &impl FileSystem) -> bool {
    disk.names(&RelPath::root()).unwrap_or_default().iter().any(|name| {
        let mut others = [name.to_ascii_uppercase(), name.to_ascii_lowercase()].into_iter().flat_map(RelPath::new);
        others.any(|other| disk.stat(&other).is_err_and(|error| is_absent(&error)))
    })
}

/// Returns true if the file system finds `é` under both of its Unicode forms, as ZFS can.
fn ignores_normalisation<F: FileSystem>(disk: &F) -> io::Result<bool> {
    let [composed, decomposed] = ["tmp/\u{e9}", "tmp/e\u{301}"].map(RelPath::private);
    drop(disk.create(&composed)?);
    let is_same = disk.stat(&decomposed).is_ok();
    disk.remove_file(&composed)?;
    Ok(is_same)
}

/// Returns true if the file system lists a name with both cases, both Unicode forms and a trailing dot as it was given.
fn keeps_names(disk: &impl FileSystem) -> io::Result<bool> {
    let probe = RelPath::private("tmp/Aa\u{e9}e\u{301}.");
    drop(disk.create(&probe)?);
    let names = disk.names(&RelPath::private("tmp"));
    disk.remove_file(&probe)?;
    Ok(names?.iter().any(|name| **name == *probe.name()))
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;
    use crate::merge::WallTime;
    use crate::sim::disk::{Quirks, SimDisk};
    use crate::sim::net::path;

    #[tokio::test(start_paused = true)]
    async fn large_directory_is_read_again_only_after_foreign_change_or_expiry() {
        let disk = SimDisk::new(Quirks::default());
        let paths: Vec<_> = (0..100).map(|number| path(&format!("d/{number}"))).collect();
        for path in [path("d")].iter().chain(&paths) {
            disk.make_directory(path, 0o755).unwrap();
        }
        let spelling = Spelling { ignores_case: true.into(), ..Spelling::default() };
        let reads = Cell::new(0);
        let read = |directory: &RelPath| {
            reads.set(reads.get() + usize::from(!directory.is_root()));
            disk.names(directory).map(BTreeSet::from_iter)
        };
        let is_exact = |path: &&RelPath| {
            spelling.forget_names(&disk);
            spelling.is_exact(&disk, path, &read).unwrap()
        };
        let found_and_reads = || (paths.iter().filter(is_exact).count(), reads.take());
        let remove = |number: usize| {
            disk.remove_directory(&paths[number]).unwrap();
            disk.set_mtime(&path("d"), WallTime(number as i64)).unwrap();
        };
        assert_eq!(found_and_reads(), (100, 1));
        remove(1);
        spelling.record(&disk, Some(&paths[1]), None);
        assert_eq!(found_and_reads(), (99, 0));
        remove(2);
        assert_eq!(found_and_reads(), (98, 1));
        tokio::time::advance(100 * LIFE_PER_NAME).await;
        assert_eq!(found_and_reads(), (98, 1));
        remove(3);
        spelling.check_parent(&disk, &paths[4]);
        remove(4);
        spelling.record(&disk, Some(&paths[4]), None);
        assert_eq!(found_and_reads(), (96, 1));
    }
}
