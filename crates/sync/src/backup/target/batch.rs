//! The batch that the lanes are filling: its files in `.sync/new`, and its changes in memory.
//!
//! Each directory in `.sync/new` is also one of the next tree, so that a new directory can be renamed into place whole.

use std::collections::BTreeSet;
use std::io;
use std::sync::MutexGuard;

use netbelt_os::lock::Mutex;

use super::changes::Changes;
use super::dirty::Dirty;
use super::layout::{NEW, PRIVATE_MODE, TEMPORARY, child, empty, look, parent, staged};
use super::manifests;
use crate::backup::catalog::Entry;
use crate::folder::{BackupDisk, Manifest, WHOLE};
use crate::merge::{RelPath, WallTime};

/// The reason of a refusal that the deletion of the other name resolves.
pub(crate) const NAME_CLASH: &str =
    "the backup's disk cannot tell its name from another one that differs in case or Unicode form";

const MAX_NANOSECONDS: u64 = 30_000_000_000;
const MAX_BYTES: u64 = 1 << 30;
const MAX_ENTRIES: usize = 100_000;
/// The space that a file takes beyond its size, roughly.
const BLOCK_BYTES: u64 = 4096;
/// On a full disk, the reserve has room for both copies of the listings of this many bytes of changes.
const RESERVED_BYTES: usize = 128 << 10;

pub(super) struct Batch {
    /// Differs between the batches of a target.
    pub(super) number: u64,
    /// False if the disk can take two names for the same, or can change a name.
    keeps_names: bool,
    /// The free space at the start.
    space: u64,
    /// Those that exist in `.sync/new`.
    directories: Mutex<BTreeSet<RelPath>>,
    /// The inodes whose mode or time the batch changes in place. They must not get a further name.
    retouched: Mutex<BTreeSet<u64>>,
    /// All manifests pass through one temporary file.
    writing_manifest: Mutex<()>,
    pending: Mutex<Pending>,
}

pub(super) struct Pending {
    pub(super) changes: Changes,
    pub(super) dirty: Dirty,
    entries: usize,
    bytes: u64,
    begun: Option<WallTime>,
}

impl Batch {
    pub(super) fn new(disk: &impl BackupDisk, number: u64) -> io::Result<Self> {
        let new = RelPath::private(NEW);
        let pending =
            Pending { changes: Changes::default(), dirty: Dirty::new(disk), entries: 0, bytes: 0, begun: None };
        Ok(Self {
            number,
            keeps_names: disk.creates_alike(&new, &new),
            space: disk.space()?,
            directories: Mutex::default(),
            retouched: Mutex::default(),
            writing_manifest: Mutex::default(),
            pending: Mutex::new(pending),
        })
    }

    pub(super) fn into_pending(self) -> Pending {
        self.pending.into_inner()
    }

    pub(super) fn retouched(&self) -> MutexGuard<'_, BTreeSet<u64>> {
        self.retouched.lock()
    }

    /// Counts one change, which has written or is about to write `bytes`. Returns true if the batch should end.
    pub(super) fn count(&self, now: WallTime, bytes: u64) -> bool {
        let mut pending = self.pending.lock();
        pending.entries += 1;
        pending.bytes = pending.bytes.saturating_add(bytes).saturating_add(BLOCK_BYTES);
        let age = now.0.abs_diff(pending.begun.get_or_insert(now).0);
        // The files must leave room for their listings.
        let is_tight = pending.changes.bytes() > RESERVED_BYTES && pending.bytes > self.space / 2;
        let data = pending.bytes.saturating_sub(pending.entries as u64 * BLOCK_BYTES);
        is_tight || age >= MAX_NANOSECONDS || data >= MAX_BYTES || pending.entries >= MAX_ENTRIES
    }

    /// Creates `path` and its parents in `.sync/new`.
    pub(super) fn make_directory(&self, disk: &impl BackupDisk, path: &RelPath) -> io::Result<()> {
        let mut directories = self.directories.lock();
        let all = std::iter::once(path.clone()).chain(path.ancestors());
        let missing: Vec<_> = all.take_while(|at| !at.is_root() && !directories.contains(at)).collect();
        for directory in missing.into_iter().rev() {
            if !self.keeps_names {
                check_name(disk, &directory)?;
            }
            let staged = staged(&directory);
            if let Err(error) = disk.make_directory(&staged, PRIVATE_MODE) {
                if error.kind() != io::ErrorKind::AlreadyExists {
                    let _ = disk.remove_directory(&staged); // it exists if only its mode has failed
                }
                return Err(explained(error));
            }
            let mut pending = self.pending.lock();
            pending.changes.need_directory(&directory);
            pending.dirty.add(&staged);
            drop(pending);
            directories.insert(directory);
        }
        Ok(())
    }

    /// Fails if the plain copy cannot have this name. The parent must be in `.sync/new`.
    pub(super) fn check_name(&self, disk: &impl BackupDisk, path: &RelPath) -> io::Result<()> {
        if self.keeps_names {
            return Ok(());
        }
        let _one_probe_at_a_time = self.directories.lock();
        check_name(disk, path)
    }

    /// Adds an entry. `staged` is its place in `.sync/new`, if it has one.
    pub(super) fn put(&self, path: &RelPath, entry: &Entry, staged: Option<&RelPath>) {
        let mut pending = self.pending.lock();
        pending.changes.put(path, entry);
        if let Some(staged) = staged {
            pending.dirty.add(staged);
        }
    }

    pub(super) fn delete(&self, path: &RelPath) {
        self.pending.lock().changes.delete(path);
    }

    pub(super) fn put_manifest(&self, disk: &impl BackupDisk, manifest: &Manifest) -> io::Result<()> {
        if manifest.size() > WHOLE {
            let writing = self.writing_manifest.lock();
            let path = manifests::put(disk, manifest)?;
            drop(writing);
            self.pending.lock().dirty.add(&path);
        }
        Ok(())
    }
}

/// Fails if the disk would change the last name of `path`, or finds another entry of the plain copy under it.
fn check_name(disk: &impl BackupDisk, path: &RelPath) -> io::Result<()> {
    // Below a symbolic link or a file that the batch replaces, nothing is found.
    if look(disk, path)?.is_some() {
        return if disk.has_spelling(path)? { Ok(()) } else { Err(explained(io::ErrorKind::AlreadyExists.into())) };
    }
    let name = path.name();
    if name.is_ascii() && !name.ends_with(b".") && !name.ends_with(b" ") && !name.starts_with(b" ") {
        return Ok(());
    }
    // A directory of its own keeps the listing short.
    let probe = child(&RelPath::private(TEMPORARY), b"name");
    match disk.make_directory(&probe, PRIVATE_MODE) {
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => empty(disk, &probe)?,
        made => made?,
    }
    let trial = child(&probe, name);
    drop(disk.create(&trial)?);
    let names = disk.names(&parent(&trial))?;
    disk.remove_file(&trial)?;
    if names.iter().any(|stored| **stored == *name) {
        Ok(())
    } else {
        Err(io::Error::other("the backup's disk would change its name"))
    }
}

/// Explains why a name could not be created in a directory of `.sync/new` that exists.
pub(super) fn explained(error: io::Error) -> io::Error {
    match error.kind() {
        io::ErrorKind::AlreadyExists => io::Error::other(NAME_CLASH),
        // The drivers of exFAT report a character such as a colon like this.
        io::ErrorKind::NotFound | io::ErrorKind::InvalidInput => {
            io::Error::other(format!("the backup's disk does not accept its name: {error}"))
        }
        _ => error,
    }
}
