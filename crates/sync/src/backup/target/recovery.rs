//! Brings a backup to rest after a kill or a power failure.

use std::io;

use super::books::Books;
use super::dirty::Dirty;
use super::layout::{NEW, PRIVATE_MODE, empty, own_directories, with_reserve};
use super::{installation, manifests, moves};
use crate::backup::catalog::{self, Ending, Head, Packs, Records, Report, Root};
use crate::folder::BackupDisk;
use crate::merge::RelPath;

/// Finishes the batch of an interrupted run, and records that run. The caller has the lock.
pub(crate) fn recover<D: BackupDisk>(disk: &D) -> io::Result<(Head, Packs, Records)> {
    // The caller's handle must not keep directories of `.sync/new` open.
    let disk = &disk.for_thread();
    let mut books = Books::read(disk)?;
    make_directories(disk)?;
    books.records.flush(disk)?;
    if books.head.running.is_some() || books.head.next.is_some() {
        // After a kill, the last pack and the head may not be durable yet.
        for directory in catalog::DIRECTORIES {
            disk.sync_directory(&RelPath::private(directory))?;
        }
    }
    if let Some(next) = books.head.next.clone() {
        // A reader that finds one copy damaged must find both roots in the other.
        books.write_head(disk)?;
        if next.moves.is_empty() {
            installation::resume(disk, &mut books, next.root)?;
        } else {
            moves::resume(disk, &mut books, &next)?;
        }
    }
    empty(disk, &RelPath::private(NEW))?;
    let recorded = books.records.runs().next_back().map_or_else(Root::empty, |(_, run)| run.root);
    if let Some(report) = books.head.running.take() {
        // A torn manifest counts as missing, so this need not succeed.
        let _ = manifests::remove_torn(disk, books.head.checked);
        if books.head.root != recorded {
            books.record(disk, Report { is_complete: false, ..report }, Ending::Interrupted)?;
        }
        books.write_head(disk)?;
    }
    Ok((books.head, books.packs, books.records))
}

/// Durably creates the directories that `.sync` lacks.
pub(super) fn make_directories(disk: &impl BackupDisk) -> io::Result<()> {
    with_reserve(disk, || catalog::make_directories(disk))?;
    let mut made = Vec::new();
    for directory in own_directories() {
        match with_reserve(disk, || disk.make_directory(&directory, PRIVATE_MODE)) {
            Ok(()) => made.push(directory),
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {}
            Err(error) => return Err(error),
        }
    }
    let mut dirty = Dirty::new(disk);
    for directory in &made {
        dirty.add_name(directory);
    }
    dirty.flush(disk)
}
