//! Distinguishes files that a crash left behind from changes that the user made.

use super::index::{IndexEntry, Stamp};
use super::shared::Shared;
use crate::folder::FileSystem;
use crate::merge::{Entry, OnDisk, RelPath};
use netbelt_protocols::mutant;

/// If a crash produced the scanned `entry`, returns the state to record in the index. Returns `None` if the user changed the file.
pub(super) fn crash_leftover<F: FileSystem>(
    shared: &Shared<F>,
    path: &RelPath,
    known: Option<&IndexEntry>,
    entry: &Entry,
    stamp: &Stamp,
) -> Option<OnDisk> {
    let base = known.map(|known| &known.on_disk.base[..]).unwrap_or_default();
    // If the file equals a version in the history, the user may not have changed it. The engine may have installed that version just before
    // a crash, or a power failure may have reverted the file to that version.
    if (shared.recovery.lost_power() || known.is_none())
        && let Some(had) = shared.recovery.old_base(path)
        && let Some(event) = shared.history.find(path, entry)
        && !shared.history.seen_with(had).contains(&event)
    {
        return Some(OnDisk { entry: entry.clone(), base: vec![event] });
    }
    // A power failure can leave a recently written file empty or filled with zeros.
    let had_bytes = known.is_some_and(|known| matches!(known.on_disk.entry, Entry::File { size: 1.., .. }));
    let is_hollow = || matches!(entry, Entry::File { size: 0, .. }) || has_only_zeros(shared, path, stamp);
    let is_undone = shared.recovery.lost_power() && had_bytes && is_hollow() && !mutant!("sync_hollow_file_published");
    is_undone.then(|| OnDisk { entry: entry.clone(), base: base.to_vec() })
}

fn has_only_zeros<F: FileSystem>(shared: &Shared<F>, path: &RelPath, stamp: &Stamp) -> bool {
    let (Ok(file), mut piece) = (shared.disk.open(path), vec![0; 64 * 1024]) else { return false };
    let mut pieces = (0..stamp.size).step_by(piece.len());
    pieces.all(|at| {
        shared.disk.read_at(&file, &mut piece, at).is_ok_and(|read| piece[..read].iter().all(|byte| *byte == 0))
    })
}

/// Returns true if a missing path must not count as deleted after a power failure. Either the file was not flushed, or the index may have
/// lost the installation of a newer version. In that case, a deletion would remove the indexed version from its conflict copy.
pub(super) fn may_be_lost<F: FileSystem>(shared: &Shared<F>, path: &RelPath, known: &IndexEntry) -> bool {
    let is_outdated = || shared.history.tree().at(path).is_some_and(|node| !node.entry.is_alike(&known.on_disk.entry));
    shared.recovery.may_have_lost_writes() && (known.is_unflushed || is_outdated())
}
