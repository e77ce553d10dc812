//! The backup's side of a run.
//!
//! - `survey` compares the plain copy with the head, and `repair` undoes the differences.
//! - A `lane` receives changes. It writes each `upload`, and lets `stage` add the change to the open `batch`.
//! - `installation` ends a batch: `changes` makes the next tree, `keeper` puts the leaving files into the store, and `transition`
//!   changes the plain copy. `moves` does the same for renamed directories.
//! - `recovery` finishes an interrupted batch, and `first_tree` starts a catalog.

mod batch;
mod books;
mod changes;
mod cursor;
mod dirty;
mod first_tree;
mod installation;
mod keeper;
mod lane;
mod layout;
mod manifests;
mod moves;
mod partial;
mod recovery;
mod reduction;
mod repair;
mod reusable;
mod rules;
mod shared;
mod stage;
mod strays;
mod survey;
#[cfg(test)]
mod tests;
mod transition;
mod upload;

use std::io;

pub(crate) use batch::NAME_CLASH;
use books::Books;
pub(crate) use first_tree::{FirstTree, Known};
use lane::TargetLane;
use layout::{PARTIAL, clock_of, with_reserve};
use netbelt_os::lock::Mutex;
pub(crate) use recovery::recover;
pub(crate) use rules::own_rules;
use shared::Shared;
use survey::{Finding, Findings};

use super::catalog::{Ending, Entry, Report};
use super::destination::{Destination, Lane, Move, Refusal, Survey};
use super::expiry::Retention;
use crate::folder::{BackupDisk, reserve};
use crate::merge::{ListingId, RelPath};

pub(crate) struct Terms {
    pub(crate) retention: Retention,
    /// True for a remote source, whose uploads are hashed again.
    pub(crate) verifies: bool,
    /// The pinned rules of the run. A foreign file that they ignore stays in the plain copy.
    pub(crate) rules: Vec<String>,
    /// The paths to erase from the earlier runs, at the end of this one.
    pub(crate) forget: Vec<RelPath>,
}

/// A backup with a catalog. Until `begin`, it only reads. The caller of `begin` has the lock, and has called [`recover`] before `open`.
pub(crate) struct Target<D> {
    shared: Shared<D>,
    rules: Vec<String>,
    forget: Vec<RelPath>,
    /// What the last survey has left for `begin`.
    findings: Mutex<Option<Findings>>,
    /// The paths of the head that `begin` could neither check nor repair. No change of the source helps there.
    unrepaired: Mutex<Vec<Refusal>>,
}

impl<D: BackupDisk> Target<D> {
    pub(crate) fn open(disk: D, terms: Terms) -> io::Result<Self> {
        let Terms { retention, verifies, rules, forget } = terms;
        let books = Books::read(&disk)?;
        Ok(Self {
            shared: Shared::new(disk, books, retention, verifies),
            rules,
            forget,
            findings: Mutex::default(),
            unrepaired: Mutex::default(),
        })
    }
}

impl<D: BackupDisk> Destination for Target<D> {
    fn survey(&self) -> io::Result<Survey> {
        let disk = &self.shared.disk;
        let rules = own_rules(disk)?;
        let findings = survey::survey(disk, &self.shared.read().books)?;
        let lost = findings.iter().filter(|(_, finding)| matches!(finding, Finding::Lost(_)));
        let lost = lost.map(|(path, _)| path.clone()).collect();
        let foreign = strays::strays(disk, &findings, &self.rules)?;
        *self.findings.lock() = Some(findings);
        let mount_points = self.shared.read().books.head.mount_points.clone();
        Ok(Survey { lost, foreign, partial: partial::paths(disk)?, rules, mount_points })
    }

    fn top(&self) -> io::Result<Entry> {
        let state = self.shared.read();
        state.books.trees(&self.shared.disk).top(state.books.head.root)
    }

    fn listings(&self, ids: &[ListingId], take: &mut dyn FnMut(Vec<Entry>) -> io::Result<()>) -> io::Result<()> {
        for id in ids {
            let entries = self.shared.read().books.trees(&self.shared.disk).listing(*id)?;
            take(entries)?;
        }
        Ok(())
    }

    fn begin(&self, start: &Report) -> io::Result<()> {
        let disk = &self.shared.disk.for_thread();
        let mut state = self.shared.write();
        if state.books.head.next.is_some() || state.batch().is_ok() {
            return Err(io::Error::other("the previous run has not ended"));
        }
        let findings = self.findings.lock().take();
        let findings = findings.map_or_else(|| survey::survey(disk, &state.books), Ok)?;
        state.blocked = repair::repair(disk, &mut state.books, findings, &self.rules, &mut self.shared.notes.lock())?;
        self.unrepaired.lock().clone_from(&self.shared.notes.lock().refusals);
        state.hopeless_bytes = None;
        state.books.head.running = Some(start.clone());
        state.books.write_head(disk)?;
        state.open_batch(disk)
    }

    fn move_directories(&self, moves: &[Move]) -> io::Result<()> {
        moves::validate(moves)?;
        let disk = &self.shared.disk.for_thread();
        let mut state = self.shared.write();
        let mut possible = Vec::new();
        for one in moves {
            let contains_blocked = state.blocked.keys().any(|blocked| blocked.is_below(&one.from));
            if contains_blocked
                || state.check_unblocked(&one.from).and_then(|()| state.check_unblocked(&one.to)).is_err()
            {
                continue;
            }
            // The open batch brings the missing parents.
            let batch = state.batch()?;
            if batch
                .make_directory(disk, &layout::parent(&one.to))
                .and_then(|()| batch.check_name(disk, &one.to))
                .is_ok()
            {
                possible.push(one.clone());
            }
        }
        self.shared.between_batches(&mut state, |disk, state, _| moves::install(disk, &mut state.books, possible))
    }

    fn lanes(&self) -> io::Result<Vec<Box<dyn Lane + '_>>> {
        let mut lanes: Vec<Box<dyn Lane + '_>> = Vec::new();
        for _ in 0..self.shared.disk.threads() {
            lanes.push(Box::new(TargetLane::new(&self.shared)?));
        }
        Ok(lanes)
    }

    fn commit(&self) -> io::Result<Vec<Refusal>> {
        let mut refusals = self
            .shared
            .between_batches(&mut self.shared.write(), |_, _, notes| Ok(std::mem::take(&mut notes.refusals)))?;
        // The source retries after its deletions, and takes a refusal that is not repeated for a success.
        let unrepaired = self.unrepaired.lock();
        if !refusals.starts_with(&unrepaired) {
            refusals.extend_from_slice(&unrepaired);
        }
        Ok(refusals)
    }

    fn finish(&self, report: &Report) -> io::Result<Vec<String>> {
        let disk = &self.shared.disk.for_thread();
        let mut state = self.shared.write();
        let mut notes = std::mem::take(&mut *self.shared.notes.lock());
        state.close_batch(disk, &mut notes)?;
        layout::empty(disk, &RelPath::private(PARTIAL))?;
        let hopeless_bytes = state.hopeless_bytes;
        let books = &mut state.books;
        let mut report = report.clone();
        let mount_points = std::mem::take(&mut report.mount_points);
        books.record(disk, report, Ending::Ended)?;
        books.head.mount_points = mount_points;
        books.head.running = None;
        // A failure must not stop the expiry, which may remove its cause.
        let mut forgotten = Ok(());
        for path in &self.forget {
            forgotten = forgotten.and(with_reserve(disk, || books.stock(disk).forget(path)));
        }
        match with_reserve(disk, || books.stock(disk).clean_after_run(self.shared.retention)) {
            Ok(cleaned) => notes.warnings.extend(cleaned.warnings),
            Err(error) => notes.warnings.push(format!("cannot remove old versions: {error}")),
        }
        if let Some(bytes) = hopeless_bytes {
            notes.warnings.extend(books.stock(disk).warning_of_room(self.shared.retention, bytes));
        }
        // This comes last, because the removal of a link in the store changes the ctime of its name in the plain copy.
        books.head.checked = clock_of(disk)?;
        books.write_head(disk)?;
        drop(state);
        reserve::fill(disk);
        // After a success, the source would not repeat the paths to forget.
        forgotten.map_err(|error| {
            io::Error::new(error.kind(), format!("the run is recorded, but forget has failed: {error}"))
        })?;
        Ok(notes.into_warnings())
    }
}
