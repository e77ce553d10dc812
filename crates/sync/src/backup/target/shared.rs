//! The state that the lanes of a run share. They fill a batch under the read lock, and one of them ends it under the write lock.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::{RwLockReadGuard, RwLockWriteGuard};

use netbelt_os::lock::{Mutex, RwLock};

use super::batch::{Batch, Pending};
use super::books::{Books, Notes};
use super::installation::install;
use super::layout::with_reserve;
use crate::backup::expiry::Retention;
use crate::folder::{BackupDisk, reserve};
use crate::merge::RelPath;

/// The space that a file needs beyond its size, for its directories, its manifest and its listing.
const SLACK_BYTES: u64 = 64 << 10;

pub(super) struct Shared<D> {
    /// Only a source of other handles. A handle keeps directories of `.sync/new` open, which the end of a batch moves or removes.
    pub(super) disk: D,
    pub(super) retention: Retention,
    pub(super) verifies: bool,
    state: RwLock<State>,
    pub(super) notes: Mutex<Notes>,
    /// The paths for which a lane is writing into `.sync/partial`.
    pub(super) uploading: Mutex<BTreeSet<RelPath>>,
}

pub(super) struct State {
    pub(super) books: Books,
    /// `None` outside a run, and after an error, when `books` may differ from the disk.
    batch: Option<Batch>,
    batches: u64,
    /// The paths at and below which nothing may change, each with the reason.
    pub(super) blocked: BTreeMap<RelPath, String>,
    /// The smallest need for which expiry has found no room in this run.
    pub(super) hopeless_bytes: Option<u64>,
}

impl State {
    pub(super) fn batch(&self) -> io::Result<&Batch> {
        self.batch.as_ref().ok_or_else(not_running)
    }

    pub(super) fn open_batch(&mut self, disk: &impl BackupDisk) -> io::Result<()> {
        // The files of the batch must not take what the reserve has given to the catalog.
        reserve::fill(disk);
        self.batches += 1;
        self.batch = Some(Batch::new(disk, self.batches)?);
        Ok(())
    }

    /// Makes the batch part of the head, and opens no other.
    pub(super) fn close_batch(&mut self, disk: &impl BackupDisk, notes: &mut Notes) -> io::Result<()> {
        let Pending { changes, dirty, .. } = self.batch.take().ok_or_else(not_running)?.into_pending();
        if changes.is_empty() { Ok(()) } else { install(disk, &mut self.books, changes, dirty, notes) }
    }

    pub(super) fn check_unblocked(&self, path: &RelPath) -> io::Result<()> {
        if self.blocked.is_empty() {
            return Ok(());
        }
        match std::iter::once(path.clone()).chain(path.ancestors()).find_map(|at| self.blocked.get(&at)) {
            Some(why) => Err(io::Error::other(why.clone())),
            None => Ok(()),
        }
    }
}

fn not_running() -> io::Error {
    io::Error::other("the run has not begun, or has failed")
}

impl<D: BackupDisk> Shared<D> {
    pub(super) fn new(disk: D, books: Books, retention: Retention, verifies: bool) -> Self {
        let state = State { books, batch: None, batches: 0, blocked: BTreeMap::new(), hopeless_bytes: None };
        Self {
            disk,
            retention,
            verifies,
            state: RwLock::new(state),
            notes: Mutex::default(),
            uploading: Mutex::default(),
        }
    }

    pub(super) fn read(&self) -> RwLockReadGuard<'_, State> {
        self.state.read()
    }

    pub(super) fn write(&self) -> RwLockWriteGuard<'_, State> {
        self.state.write()
    }

    /// Ends the batch, runs `work`, and opens the next batch.
    pub(super) fn between_batches<T>(
        &self,
        state: &mut State,
        work: impl FnOnce(&D, &mut State, &mut Notes) -> io::Result<T>,
    ) -> io::Result<T> {
        let disk = self.disk.for_thread();
        let mut notes = self.notes.lock();
        state.close_batch(&disk, &mut notes)?;
        let result = work(&disk, state, &mut notes)?;
        state.open_batch(&disk)?;
        Ok(result)
    }

    /// Does nothing if another lane has already ended the batch of that `number`.
    pub(super) fn end_batch(&self, number: u64) -> io::Result<()> {
        let mut state = self.write();
        if state.batch()?.number == number { self.between_batches(&mut state, |_, _, _| Ok(())) } else { Ok(()) }
    }

    /// Expires runs early, so that `size` bytes fit whose write has had this `error`. Returns true if that has freed something.
    pub(super) fn make_room(&self, size: u64, error: &io::Error) -> io::Result<bool> {
        let bytes = size.saturating_add(SLACK_BYTES);
        let mut state = self.write();
        // Files of about the same size would otherwise each end a batch, and walk the trees in vain.
        if state.hopeless_bytes.is_some_and(|hopeless| bytes > hopeless / 2) {
            return Ok(false);
        }
        self.between_batches(&mut state, |disk, state, notes| {
            // The reserve gets its space back first. With a quota, the free space of the disk is of no use.
            let unusable = if error.kind() == io::ErrorKind::QuotaExceeded { disk.space()? } else { 0 };
            let needed = bytes.saturating_add(reserve::spent(disk)).saturating_add(unusable);
            let has_freed = match with_reserve(disk, || state.books.stock(disk).make_room(self.retention, needed)) {
                Ok(cleaned) => {
                    notes.warnings.extend(cleaned.warnings);
                    cleaned.bytes > 0
                }
                Err(error) => {
                    notes.warnings.push(format!("cannot remove old versions: {error}"));
                    state.books = Books::read(disk)?;
                    false
                }
            };
            if !has_freed && disk.space()? < needed {
                state.hopeless_bytes = Some(bytes);
            }
            Ok(has_freed)
        })
    }
}
