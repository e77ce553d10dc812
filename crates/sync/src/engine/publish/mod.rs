//! Publishes local changes: appends them to the event log, flushes the log, and queues the events for the peers.
//!
//! `permissions`, `attributes`, `git_index` and `rule_merge` resolve the conflicts that need no user.

pub(super) mod attributes;
pub(super) mod git_index;
pub(super) mod permissions;
pub(super) mod rule_merge;

use std::collections::{BTreeMap, BTreeSet};
use std::io;

use netbelt_wire::mutant;

use super::Notice;
use super::index::IndexEntry;
use super::shared::Shared;
use super::todo::{INSTALL_RETRY_DELAY, LocalChange};
use crate::folder::FileSystem;
use crate::merge::{Batch, Change, Entry, Node, OnDisk, Recall, RelPath};

/// Once this many local changes are queued, they are published without waiting for the scan to finish.
pub(super) const PUBLISH_THRESHOLD: usize = 1000;

/// Orders the changes so that both halves of a rename (creating the new path, deleting the old one) are adjacent and sent together.
fn pair_renames(found: &BTreeMap<RelPath, LocalChange>) -> Vec<(&RelPath, &LocalChange)> {
    let tombstone_at = |path: &RelPath| found.get_key_value(path).filter(|(_, found)| found.entry.is_none());
    let source = |found: &LocalChange| found.from.as_ref().and_then(tombstone_at);
    let sources: BTreeSet<_> = found.values().filter_map(source).map(|(path, _)| path).collect();
    let rest = found.iter().filter(|(path, _)| !sources.contains(path));
    // Several hard links can appear to be renamed from the same path. Emit the deletion of that path only once.
    let mut emitted = BTreeSet::new();
    let mut first = |found| source(found).filter(|(path, _)| emitted.insert(*path));
    rest.flat_map(|(path, found)| [Some((path, found)), first(found)]).flatten().collect()
}

/// Flushes the changed files and directories before their events are published. Without the flush, a power failure could delete files on
/// all peers in two ways:
///
/// - A new file is lost, and the next scan reports it as deleted.
/// - A rename is reverted. The next scan reports the new name as deleted, and the peers have already deleted the old name.
fn flush_changes<F: FileSystem>(shared: &Shared<F>, found: &BTreeMap<RelPath, LocalChange>) -> io::Result<()> {
    let mut flush = shared.start_flush();
    for (path, change) in found {
        match (&change.entry, change.stamp) {
            (Some(Entry::File { .. }), Some(stamp)) if change.from.is_none() && !flush.is_covered(path, stamp) => {
                flush.add_entry(stamp.device, path)?;
            }
            (Some(_), _) => {}
            (None, _) => flush.add_name(shared.device_around(path), path)?,
        }
    }
    // Skip a file that cannot be opened. It has changed again since the scan, and the next scan will detect that change.
    let is_file = |path: &RelPath| found.get(path).and_then(|change| change.entry.as_ref()?.content()).is_some();
    flush.finish()?.into_iter().find(|(path, _)| !is_file(path)).map_or(Ok(()), |(_, error)| Err(error))
}

fn change<F: FileSystem>(shared: &Shared<F>, path: &RelPath, found: &LocalChange) -> Change {
    assert!(!path.is_private(), "{path} is not the user's");
    let tree = shared.journal.tree();
    let replaces = match shared.index.get(path).or(shared.index.dormant(path)) {
        // The index names the events on which the local file is based. Ignore any that are missing from the event log, which can happen if
        // the index was restored from a backup.
        Some(known) => {
            let base = known.on_disk.base.iter().copied().filter(|id| shared.journal.history().contains(id));
            // This edit also supersedes a peer's newer version, if that version has the same content as the local file before the edit.
            let is_alike = |node: &Node| found.entry.is_some() && node.entry.is_alike(&known.on_disk.entry);
            let alike = tree.at(path).filter(|node| is_alike(node)).map(|_| tree.heads(path));
            let replaces: BTreeSet<_> = base.chain(alike.into_iter().flatten()).collect();
            replaces.into_iter().collect()
        }
        None if tree.at(path).is_none() && !shared.recovery.is_base_unknown(path) => tree.heads(path), // supersede earlier deletions
        None => Vec::new(),
    };
    let mut entry = with_new_permissions(shared, path, found);
    if let Some(Entry::File { content, mtime, .. }) = &mut entry {
        *mtime = shared.date_before_refresh(path, *content).unwrap_or(*mtime);
    }
    Change { path: path.clone(), entry, replaces, moved_from: found.from.clone(), forgets: false }
}

/// Returns the entry to publish. If a peer changed the file's permissions and the local user did not, uses the peer's permissions.
fn with_new_permissions<F: FileSystem>(shared: &Shared<F>, path: &RelPath, found: &LocalChange) -> Option<Entry> {
    let mut entry = found.entry.clone();
    let known = shared.index.get(path).map(|known| &known.on_disk.entry);
    let node = shared.journal.tree().at(path).filter(|node| known.is_some_and(|known| known.is_alike(&node.entry)));
    if let Some(Entry::File { mode, .. }) = &mut entry
        && let (Some(Entry::File { mode: old, .. }), Some(Entry::File { mode: new, .. })) =
            (known, node.map(|node| &node.entry))
        && mode == old
    {
        *mode = *new;
    }
    entry
}

/// Publishes the queued local changes. Returns false if there are none.
pub(super) fn publish<F: FileSystem>(shared: &mut Shared<F>) -> io::Result<bool> {
    if shared.todo.unpublished().is_empty() {
        return Ok(false);
    }
    shared.drop_excluded_changes();
    let found = shared.todo.take_changes();
    // Flush the files before their events are published. If a power failure destroyed a published file, peers would wait for it forever.
    if !mutant!("sync_told_before_durable") {
        flush_changes(shared, &found)?;
    }
    shared.recall(Recall::Heads(&found.keys().cloned().collect::<Vec<_>>()))?;
    let before = shared.journal.batches();
    let changes = pair_renames(&found).into_iter().map(|(path, found)| change(shared, path, found)).collect();
    let batches = match shared.journal.write(&shared.disk, shared.clock.wall, changes)? {
        Ok(batches) => batches,
        Err(error) => {
            for path in found.into_keys() {
                shared.record_error(path, &error);
            }
            shared.todo.pause_installs_until(shared.clock.now + INSTALL_RETRY_DELAY); // also delay installing remote changes, because that would rescan the failed paths at once
            return Ok(true);
        }
    };
    if !mutant!("sync_told_before_durable") {
        shared.journal.flush(&shared.disk)?;
    }
    let mut found = found;
    for (number, batch) in (before..).zip(batches) {
        let contents = index_batch(shared, &batch, &mut found);
        shared.add_to_history(batch)?;
        shared.announce(number, None, &contents);
    }
    Ok(true)
}

/// Adds published events to the index. Returns the content ids of new small files, whose content is pushed to peers with the events.
fn index_batch<F: FileSystem>(
    shared: &mut Shared<F>,
    batch: &Batch,
    pending: &mut BTreeMap<RelPath, LocalChange>,
) -> Vec<crate::merge::ContentId> {
    let now = shared.clock.now;
    let mut contents = Vec::new();
    for event in &batch.events {
        let Change { path, entry, moved_from, .. } = &event.change;
        let found = pending.remove(path).expect("each event is of a change that was found");
        let bytes = match entry {
            Some(Entry::File { size, .. }) => Some(*size),
            Some(Entry::Directory { .. } | Entry::Symlink { .. }) => Some(0),
            None => None,
        };
        shared.notices.push_back(Notice::Sent { path: path.clone(), bytes });
        let Some(entry) = entry else {
            shared.index.remove(path);
            continue;
        };
        if let (Entry::File { content, size, .. }, None) = (entry, moved_from) {
            // A new file that was at rest needs no limit, and a first scan has a great many.
            if found.is_racy || !event.change.replaces.is_empty() {
                shared.todo.throttle(now, path.clone());
            }
            let is_new = shared.index.with_content(*content).next().is_none();
            contents.extend((is_new && *size > 0 && *size <= crate::folder::WHOLE).then_some(*content));
        }
        let before = shared.index.get(path).and_then(|known| known.stamp);
        if before.zip(found.stamp).is_some_and(|(old, new)| old.inode != new.inode) {
            shared.scan.on_departures(1);
        }
        shared.scan.guard_mut().on_return(path); // a later deletion needs a new confirmation
        // The event can differ from the local file, because it may include permissions that a peer has changed. Schedule an update of the
        // file in that case.
        let on_disk = found.entry.unwrap_or_else(|| entry.clone());
        if on_disk != *entry {
            shared.todo.want(path.clone());
        }
        let is = OnDisk { entry: on_disk, base: vec![event.id] };
        // A write changes all hard links of a file, so check the other links too.
        let names = found
            .stamp
            .filter(|stamp| !stamp.is_directory)
            .into_iter()
            .flat_map(|stamp| shared.index.with_inode(stamp.inode));
        // The check of a name whose deletion follows would use up a search for moved files.
        let is_gone = |other: &RelPath| {
            moved_from.iter().any(|from| from == other) || pending.get(other).is_some_and(|next| next.entry.is_none())
        };
        let others: Vec<_> = names.filter(|other| *other != path && !is_gone(other)).cloned().collect();
        for other in others {
            shared.recheck(other);
        }
        shared.index.record_change(path.clone(), IndexEntry::changed(is, found.stamp, found.is_racy));
    }
    contents
}
