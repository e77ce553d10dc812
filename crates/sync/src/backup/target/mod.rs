//! The backup's side of a run.

use std::io;

use netbelt_os::folder::Status;

use super::catalog::{Entry, Head, Packs, Records, Report, Root};
use super::destination::{Destination, Lane, Move, Refusal, Survey};
use super::expiry::Retention;
use crate::folder::BackupDisk;
use crate::merge::{ContentId, ListingId, RelPath};

pub(crate) struct Terms {
    pub(crate) retention: Retention,
    /// True for a remote source, whose uploads are hashed again.
    pub(crate) verifies: bool,
    /// The pinned rules of the run. A foreign file that they ignore stays in the plain copy.
    pub(crate) rules: Vec<String>,
    /// The paths to erase from the earlier runs, at the end of this one.
    pub(crate) forget: Vec<RelPath>,
}

/// The files of a directory that has no catalog yet, as a tree in memory. Its entries have no attributes.
pub(crate) struct FirstTree {
    packs: Packs,
    root: Root,
}

impl FirstTree {
    /// Writes nothing. Hashes each file, unless its content is `known`. Leaves out what the `pinned` rules and the directory's own ignore.
    pub(crate) fn read<D: BackupDisk>(
        _disk: &D,
        _pinned: &[String],
        _known: &(dyn Fn(&RelPath, &Status) -> Option<ContentId> + Sync),
    ) -> io::Result<Self> {
        todo!() // STUB
    }

    /// Creates the store and a durable catalog with this tree as its head, and with a `Found` record unless the tree is empty. Replaces
    /// the catalog of an earlier attempt.
    pub(crate) fn establish<D: BackupDisk>(&mut self, _disk: &D) -> io::Result<()> {
        todo!() // STUB
    }

    pub(crate) const fn trees<'a, D>(&'a self, disk: &'a D) -> super::catalog::Trees<'a, D> {
        super::catalog::Trees { disk, packs: &self.packs }
    }

    pub(crate) const fn root(&self) -> Root {
        self.root
    }
}

/// Finishes the batch of an interrupted run, and records that run. The caller has the lock.
pub(crate) fn recover<D: BackupDisk>(_disk: &D) -> io::Result<(Head, Packs, Records)> {
    todo!() // STUB
}

/// Returns the text for [`Survey::rules`].
pub(crate) fn own_rules<D: BackupDisk>(_disk: &D) -> io::Result<Vec<u8>> {
    todo!() // STUB
}

/// A backup with a catalog. Until `begin`, it only reads. The caller of `begin` has the lock, and has called [`recover`] before `open`.
pub(crate) struct Target<D> {
    disk: D,
}

impl<D: BackupDisk> Target<D> {
    pub(crate) fn open(_disk: D, _terms: Terms) -> io::Result<Self> {
        todo!() // STUB
    }
}

impl<D: BackupDisk> Destination for Target<D> {
    fn survey(&self) -> io::Result<Survey> {
        todo!()
    }
    fn top(&self) -> io::Result<Entry> {
        todo!()
    }
    fn listings(&self, _: &[ListingId], _: &mut dyn FnMut(Vec<Entry>) -> io::Result<()>) -> io::Result<()> {
        todo!()
    }
    fn begin(&self, _: &Report) -> io::Result<()> {
        todo!()
    }
    fn move_directories(&self, _: &[Move]) -> io::Result<()> {
        todo!()
    }
    fn lanes(&self) -> io::Result<Vec<Box<dyn Lane + '_>>> {
        todo!()
    }
    fn commit(&self) -> io::Result<Vec<Refusal>> {
        todo!()
    }
    fn finish(&self, _: &Report) -> io::Result<Vec<String>> {
        todo!()
    }
}
