//! Recovers from a crash, after which the files, the index and the event log may disagree.
//!
//! [`super::leftovers`] distinguishes local changes from unfinished installs, and [`super::flush`] limits what a power
//! failure can undo.

use std::collections::{BTreeMap, BTreeSet};
use std::io;

use netbelt_wire::mutant;

use super::index::IndexEntry;
use super::install::{move_directory, new_directory};
use super::shared::Shared;
use super::{Notice, leftovers};
use crate::folder::{FileSystem, Kind, Stat, WHOLE, is_absent};
use crate::merge::{Change, Disk, Entry, Event, OnDisk, Recall, RelPath};

/// The start of the name of a temporary file that marks an unfinished run of a backup, and so outlasts the engine.
pub(crate) const RUN_MARK: &str = "run-";

/// Rescues a user's file that a crash left in the temporary directory. If its content was already published, the file is saved as an old
/// version. Otherwise it holds an unpublished change, and is renamed to `rescued-N`, unless a power failure has left only zeros in it.
fn rescue<F: FileSystem>(shared: &mut Shared<F>, aside: &RelPath) -> io::Result<()> {
    shared.recall(Recall::All)?;
    let Stat { size, mtime, .. } = shared.disk.stat(aside)?;
    if let Some(manifest) = shared.read_manifest(aside, size)?
        && shared.journal.history().has_content(manifest.content())
    {
        shared.versions.store().put_manifest(&shared.disk, &manifest)?;
        return shared
            .versions
            .store_mut()
            .keep(&shared.disk, aside, manifest.content(), None, (size, mtime))
            .map(drop);
    }
    if shared.recovery.lost_power() && leftovers::has_only_zeros(shared, aside, size) {
        return shared.disk.remove_file(aside);
    }
    for number in 1.. {
        let path = RelPath::new(format!("rescued-{number}")).expect("it is a name");
        match shared.disk.rename_new(aside, &path) {
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {}
            renamed => {
                renamed?;
                shared.notices.push_back(Notice::Rescued { path });
                break;
            }
        }
    }
    Ok(())
}

/// Removes temporary files at start-up. Partial downloads that are still needed are kept, so that they can resume.
pub(super) fn sweep_temps<F: FileSystem>(shared: &mut Shared<F>) -> io::Result<()> {
    let directory = RelPath::private("tmp");
    for (name, stat) in shared.disk.list(&directory)? {
        let text = std::str::from_utf8(&name).unwrap_or_default();
        let is_needed = |content| {
            shared.journal.tree().iter().any(|(path, node)| {
                matches!(node.entry, Entry::File { content: other, .. } if other == content)
                    && shared.index.get(path).is_none_or(|known| !known.on_disk.entry.is_alike(&node.entry))
            })
        };
        if !text.starts_with(RUN_MARK) && !text.parse().is_ok_and(is_needed) {
            let path = RelPath::private(&format!("tmp/{text}"));
            let removal = match stat.kind {
                Kind::Directory if text.starts_with('t') => new_directory::remove_tree(&shared.disk, &path),
                Kind::Directory => shared.disk.remove_directory(&path),
                Kind::File if text.starts_with('x') => rescue(shared, &path),
                Kind::File | Kind::Symlink | Kind::Other(_) => shared.disk.remove_file(&path),
            };
            removal.or_else(|error| if is_absent(&error) { Ok(()) } else { Err(error) })?;
        }
    }
    Ok(())
}

/// Returns true if the engine was killed while its index was complete. The recovery then needs no old events.
pub(super) fn was_at_rest<F: FileSystem>(Shared { recovery, index, journal, .. }: &Shared<F>) -> bool {
    let history = journal.history();
    !recovery.lost_power()
        && !recovery.is_copy()
        && index.unfinished().is_empty()
        && index.indexed_events == Some(history.count() as u64)
}

/// Updates the index with the changes that the engine made, but did not record, before it crashed.
pub(super) fn repair_index<F: FileSystem>(shared: &mut Shared<F>) {
    if shared.recovery.lost_power() && !mutant!("sync_doubts_flushed_files") {
        shared.recovery.limit_doubts(shared.index.doubtful_paths(shared.journal.history()));
    }
    replay_own_events(shared);
    move_directory::finish_interrupted(shared);
    let unfinished = shared.index.unfinished().clone();
    let mut placed = shared.index.take_unindexed_installs();
    if shared.recovery.lost_power() {
        placed.clear(); // a power failure may have undone the renames that put these new files in place
    }
    for path in &unfinished {
        let new = placed.get(path);
        let known = shared.index.get(path).cloned();
        let base = known.as_ref().map_or_default(|known| known.on_disk.base.clone());
        if let Some(known) = known.filter(|known| known.stamp.is_some()) {
            let is_there = matches!(shared.entry_if_unchanged(path), Ok(Some(_)));
            let is_taken = !is_there
                && (is_in_store(shared, path, &known).unwrap_or(true)
                    || is_moved(shared, path, &known, &unfinished, &placed));
            if !is_taken || mutant!("sync_trusts_the_index_after_a_kill") {
                // The crash interrupted an update of this path, and the user's file is still here. The engine either never replaced the
                // file, or put it back because the user had just edited it. The new version may have been in place briefly. If so, record
                // that the user's next edit supersedes both versions.
                let seen = new.into_iter().flat_map(|new| &new.on_disk.base);
                let base: BTreeSet<_> = known.on_disk.base.iter().chain(seen).copied().collect();
                shared.index.set_base(path, base.into_iter().collect());
                continue;
            }
            // Before the crash, the engine moved the indexed file away from this path. A file that appears here later is therefore not an
            // edit of the indexed file.
            shared.index.mark_unknown(path);
            shared.index.record_origin(shared.journal.history(), path, &known);
            shared.todo.want(path.clone());
            // Check each path individually, because a directory scan misses deletions if the directory is not in the index.
            for below in shared.with_all_below(path) {
                shared.recheck(below);
            }
        }
        if let Some(new) = new {
            // The engine put a new version at this path before the crash. Index it, so that later local changes count as edits of it.
            shared.index.record_change(path.clone(), new.clone());
            shared.todo.want(path.clone());
            shared.recheck(path.clone()); // check the path directly, because a scan misses deletions in unindexed directories
            continue;
        }
        shared.recovery.suspect(path.clone(), base);
    }
}

/// Schedules a check of each entry whose directory is not indexed, because a scan does not reach it. Such entries remain if the engine
/// stops after it has found their directory lost.
pub(super) fn check_orphans<F: FileSystem>(shared: &mut Shared<F>) {
    let root = RelPath::root();
    let mut orphans = Vec::new();
    let mut indexed_parent = root.clone();
    for (path, _) in shared.index.range(&root) {
        if !path.is_in(&indexed_parent) {
            match path.parent().filter(|parent| parent.is_root() || shared.index.get(parent).is_some()) {
                Some(parent) => indexed_parent = parent,
                None => orphans.push(path.clone()),
            }
        }
    }
    for path in orphans {
        shared.recheck(path);
    }
}

/// Replays this device's latest events into the index, because the crash may have happened before the index was saved.
fn replay_own_events<F: FileSystem>(shared: &mut Shared<F>) {
    let indexed_events = shared
        .index
        .indexed_events
        .map_or(usize::MAX, |indexed_events| usize::try_from(indexed_events).unwrap_or(usize::MAX));
    let own: Vec<_> = shared
        .journal
        .history()
        .events_from(indexed_events)
        .filter(|event| event.author == shared.journal.author())
        .collect();
    for Event { id, change: Change { path, entry, .. }, .. } in own {
        if !entry.as_ref().is_some_and(Entry::is_directory) {
            shared.index.remove_tree(&path, shared.journal.history());
        }
        shared.todo.want(path.clone());
        let Some(entry) = entry else { continue }; // a deletion has no entry, so there is nothing to add to the index
        let on_disk = OnDisk { entry, base: vec![id] };
        shared.index.record_change(path.clone(), IndexEntry::changed(on_disk, None, true));
        shared.recheck(path); // check the path directly, because a scan misses deletions in unindexed directories
    }
}

/// Returns true if the indexed version of `path` was saved as an old version, which proves that the engine replaced or deleted the file. A
/// large file also counts as saved if the only missing chunks are those that it shares with a newer version.
fn is_in_store<F: FileSystem>(shared: &Shared<F>, path: &RelPath, known: &IndexEntry) -> io::Result<bool> {
    let Entry::File { content, size, .. } = known.on_disk.entry else { return Ok(true) };
    let is_whole = shared.versions.store().has_content(&shared.disk, content)?;
    if is_whole || size <= WHOLE {
        return Ok(is_whole);
    }
    let Some(manifest) = shared.versions.store().manifest(&shared.disk, content)? else { return Ok(true) };
    let mut newer_chunks = BTreeSet::new();
    let seen = shared.journal.history().seen_with(&known.on_disk.base);
    for event in shared.journal.history().events_of(path) {
        let Some(Entry::File { content: newer, size, .. }) = event.change.entry else { continue };
        if newer != content && size > WHOLE && !seen.contains(&event.id) {
            // A version whose chunk list is not stored locally was never on this disk. Such a version cannot have replaced the file.
            let newer = shared.versions.store().manifest(&shared.disk, newer)?;
            newer_chunks.extend(newer.into_iter().flat_map(|newer| newer.chunks).map(|(chunk, _)| chunk));
        }
    }
    let mut unshared_chunks = manifest.chunks.iter().filter(|(chunk, _)| !newer_chunks.contains(chunk));
    unshared_chunks
        .try_fold(true, |is_kept, (chunk, _)| Ok(is_kept && shared.versions.store().has_chunk(&shared.disk, *chunk)?))
}

/// Returns true if the engine renamed the file at `path` before a crash. `known` is the file's index entry. Looks for the file at the paths
/// that the engine was still updating (`unfinished`), at those where it had already put a new file (`placed`), and at its conflict copy.
fn is_moved<F: FileSystem>(
    shared: &mut Shared<F>,
    path: &RelPath,
    known: &IndexEntry,
    unfinished: &BTreeSet<RelPath>,
    placed: &BTreeMap<RelPath, IndexEntry>,
) -> bool {
    let (Entry::File { content, size, .. }, Some(stamp)) = (&known.on_disk.entry, known.stamp) else { return true };
    if placed.values().any(|new| new.stamp.is_some_and(|new| new.inode == stamp.inode)) {
        return true;
    }
    if matches!(shared.disk.find(path), Ok(Some(found)) if found.inode == stamp.inode) {
        return false;
    }
    // The version store proves nothing about such a file, because a full disk drops the old versions that a file still has.
    let is_copy = |other: &OnDisk| other.base.iter().any(|event| known.on_disk.base.contains(event));
    if shared.index.with_content(*content).any(|other| other != path && shared.index.at(other).is_some_and(is_copy)) {
        return true;
    }
    unfinished.iter().filter(|other| *other != path).any(|other| {
        // Only the user moves a file to a path that needs another content.
        let is_target = shared.journal.tree().at(other).is_some_and(|node| node.entry.content() == Some(*content));
        let (true, Ok(Some(found))) = (is_target, shared.disk.find(other)) else { return false };
        found.inode == stamp.inode
            || ((found.kind, found.size) == (Kind::File, *size)
                && shared.has_content(other, *size, *content).unwrap_or(true))
    })
}
