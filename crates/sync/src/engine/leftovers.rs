//! Distinguishes what a crash or a backup has left behind from changes that the user made.

use netbelt_wire::mutant;

use super::index::{IndexEntry, Stamp};
use super::shared::Shared;
use crate::folder::FileSystem;
use crate::merge::{Entry, OnDisk, RelPath};

/// If a crash or a backup produced the scanned `entry`, returns the state to record in the index. Returns `None` if the user did.
pub(super) fn leftover<F: FileSystem>(
    shared: &Shared<F>,
    path: &RelPath,
    known: Option<&IndexEntry>,
    entry: &Entry,
    stamp: &Stamp,
) -> Option<OnDisk> {
    let recovery = &shared.recovery;
    let history = shared.journal.history();
    if was_moved_by_user(shared, path, stamp) && !mutant!("sync_doubts_flushed_files") {
        return None;
    }
    let base = known.map_or_default(|known| &known.on_disk.base[..]);
    // If the file equals a version in the history, the user may not have changed it. The engine may have installed that version just before
    // a crash, or a power failure may have reverted the file to that version.
    if (recovery.doubts(path) || known.is_none())
        && let Some(had) = recovery.old_base(path)
        && let Some(event) = history.find(path, entry)
        && !history.seen_with(had).contains(&event)
    {
        return Some(OnDisk { entry: entry.clone(), base: vec![event] });
    }
    // A backup can have any version, because its files and its index were copied at different times. A user who goes back to an earlier
    // version gives it a new date.
    if recovery.is_copy()
        && let Some(event) = history.find(path, entry).and_then(|event| history.get(&event))
        && (recovery.has_lost_dates() || event.change.entry.as_ref() == Some(entry))
    {
        return Some(OnDisk { entry: entry.clone(), base: vec![event.id] });
    }
    // A power failure can leave a recently written file empty or filled with zeros, also if the user wrote it.
    let had_bytes = known.is_some_and(|known| matches!(known.on_disk.entry, Entry::File { size: 1.., .. }));
    let is_hollow = || match entry {
        Entry::File { size: 0, .. } => recovery.doubts(path) || recovery.is_before_boot(stamp.ctime),
        Entry::File { .. } => has_only_zeros(shared, path, stamp.size),
        Entry::Directory { .. } | Entry::Symlink { .. } => false,
    };
    let is_undone = recovery.lost_power() && had_bytes && is_hollow() && !mutant!("sync_hollow_file_published");
    is_undone.then(|| OnDisk { entry: entry.clone(), base: base.to_vec() })
}

/// Returns true if the file has come from a path where it was durable and up to date. No power failure can have moved it from there.
fn was_moved_by_user<F: FileSystem>(shared: &Shared<F>, path: &RelPath, stamp: &Stamp) -> bool {
    shared.index.with_inode(stamp.inode).any(|from| {
        // Some file systems reuse inode numbers, or assign them anew at each mount.
        let is_it = |before: Stamp| (before.is_directory && stamp.is_directory) || before.equals_except_ctime(stamp);
        from != path
            && shared.index.get(from).is_some_and(|known| !known.is_unflushed && known.stamp.is_some_and(is_it))
            && shared.index.matches(shared.journal.tree(), from)
    })
}

/// Returns true if the user may not have chosen the attributes of an entry whose content is unchanged. `before` is its indexed stamp.
pub(super) fn has_leftover_attributes<F: FileSystem>(
    shared: &Shared<F>,
    path: &RelPath,
    before: Option<Stamp>,
    stamp: &Stamp,
) -> bool {
    // A copy that has not kept the date has probably not kept the mode either.
    let is_copied = shared.recovery.is_copy() && before.is_none_or(|before| before.mtime != stamp.mtime);
    shared.recovery.doubts(path) || (is_copied && !mutant!("sync_copy_publishes_dates"))
}

pub(super) fn has_only_zeros<F: FileSystem>(shared: &Shared<F>, path: &RelPath, size: u64) -> bool {
    let (Ok(file), mut piece) = (shared.disk.open(path), vec![0; 64 * 1024]) else { return false };
    let mut pieces = (0..size).step_by(piece.len());
    pieces.all(|at| {
        shared.disk.read_at(&file, &mut piece, at).is_ok_and(|read| piece[..read].iter().all(|byte| *byte == 0))
    })
}

/// Returns true if a missing path must not count as deleted after a power failure. Either the file was not flushed, or the index may have
/// lost the installation of a newer version. In that case, a deletion would remove the indexed version from its conflict copy.
pub(super) fn may_be_lost<F: FileSystem>(shared: &Shared<F>, path: &RelPath, known: &IndexEntry) -> bool {
    let is_outdated = || shared.journal.tree().at(path).is_some_and(|node| !node.entry.is_alike(&known.on_disk.entry));
    shared.recovery.doubts(path) && (known.is_unflushed || is_outdated())
}
