//! Ends a batch, in the order of flushes that keeps each content readable:
//!
//! 1. Write the listings, and link each leaving file into the store. The new files are in `.sync/new`.
//! 2. Flush. Write both roots to the head.
//! 3. Change the plain copy. If a link has failed, first rename those files into the store, and flush.
//! 4. Flush. Write the single root. Reduce the large old versions.

use std::collections::BTreeMap;
use std::io;

use netbelt_wire::mutant;

use super::books::{Books, Notes};
use super::changes::Changes;
use super::dirty::Dirty;
use super::keeper::{Keeper, Way};
use super::layout::{NEW, clock_of, empty, kind_of};
use super::reduction::{Replacement, reduce};
use super::transition::{Failures, Transition};
use crate::backup::catalog::encoding::invalid;
use crate::backup::catalog::{Body, Entry, Next, Packs, Root, Trees};
use crate::folder::{BackupDisk, is_full};
use crate::merge::RelPath;

/// Makes the `changes` part of the head. `dirty` has what the batch has written.
pub(super) fn install<D: BackupDisk>(
    disk: &D,
    books: &mut Books,
    changes: Changes,
    dirty: Dirty,
    notes: &mut Notes,
) -> io::Result<()> {
    let new = RelPath::private(NEW);
    let next = changes.apply(disk, &mut books.packs, books.head.root)?;
    if next == books.head.root {
        return empty(disk, &new);
    }
    match books.write_packs(disk) {
        Err(error) if is_full(&error) => return discard(disk, books, next, &error, notes),
        written => written?,
    }
    let mut keeper = Keeper::new(disk, dirty, notes, books.is_adopted(disk))?;
    let mut replacements = BTreeMap::new();
    let unlinked = transition(books, next, &mut keeper).keep_leaving(Way::Link, &mut replacements)?;

    // A power failure must not bring back a file that an earlier batch has left in this directory.
    keeper.dirty.add_content(&new);
    if !mutant!("sync_backup_head_before_flush") {
        keeper.dirty.flush(disk)?;
    }
    books.head.next = Some(Next { root: next, moves: Vec::new() });
    books.write_head(disk)?;

    change_plain_copy(books, next, &mut keeper, !unlinked.is_empty(), &mut replacements)?;
    books.head.checked = clock_of(disk)?;
    books.write_head(disk)?;

    empty(disk, &new)?;
    if !replacements.is_empty() {
        // This only saves space.
        let _ = reduce(disk, &Vec::from_iter(replacements.into_values()));
        empty(disk, &new)?;
    }
    Ok(())
}

/// Finishes a batch whose two roots are in the head.
pub(super) fn resume<D: BackupDisk>(disk: &D, books: &mut Books, next: Root) -> io::Result<()> {
    // The source finds out by itself what the head lacks.
    let mut notes = Notes::default();
    let mut keeper = Keeper::new(disk, Dirty::new(disk), &mut notes, books.is_adopted(disk))?;
    // A kill can have come between a rename into the store and its flush.
    for directory in crate::folder::directories_of_files() {
        keeper.dirty.add_content(&directory);
    }
    change_plain_copy(books, next, &mut keeper, true, &mut BTreeMap::new())?;
    books.write_head(disk)
}

fn transition<'a, 'k: 'a, D>(books: &'a Books, to: Root, keeper: &'a mut Keeper<'k, D>) -> Transition<'a, 'k, D> {
    Transition { trees: books.trees(keeper.disk), from: books.head.root, to, keeper }
}

/// Changes the plain copy durably, and gives the head in memory the single root that describes the result.
fn change_plain_copy<D: BackupDisk>(
    books: &mut Books,
    next: Root,
    keeper: &mut Keeper<'_, D>,
    may_lack_links: bool,
    replacements: &mut BTreeMap<RelPath, Replacement>,
) -> io::Result<()> {
    let disk = keeper.disk;
    let mut failures = Failures::new();
    if may_lack_links {
        failures = transition(books, next, keeper).keep_leaving(Way::Rename, replacements)?;
        keeper.dirty.flush(disk)?;
    }
    transition(books, next, keeper).apply(&mut failures)?;
    if !mutant!("sync_backup_single_root_before_flush") {
        keeper.dirty.flush(disk)?;
    }

    // The head keeps what is left at a path that has failed, so one such path cannot block all later runs.
    let mut corrections = Changes::default();
    for (path, error) in failures {
        let left = match books.trees(disk).find(books.head.root, &path)? {
            Some(old) => remainder(keeper, &mut books.packs, &path, old)?,
            None => None,
        };
        corrections.replace(&path, left.as_ref());
        replacements.remove(&path);
        keeper.notes.refuse(&path, &error);
    }
    books.head.root = corrections.apply(disk, &mut books.packs, next)?;
    books.head.next = None;
    books.write_packs(disk)
}

/// Returns `entry` without the paths that have left the plain copy. Expiry would not keep their contents in the store otherwise.
pub(super) fn remainder<D: BackupDisk>(
    keeper: &Keeper<'_, D>,
    packs: &mut Packs,
    path: &RelPath,
    entry: Entry,
) -> io::Result<Option<Entry>> {
    let disk = keeper.disk;
    let needs_path = matches!(entry.body, Body::File { .. } | Body::Directory { .. });
    let Ok(status) = keeper.look(path) else { return Ok(Some(entry)) };
    if needs_path && status.map(|status| status.kind) != kind_of(&entry) {
        return Ok(None);
    }
    let Some(listing) = entry.listing() else { return Ok(Some(entry)) };
    let mut entries = Vec::new();
    for child in (Trees { disk, packs }).listing(listing)? {
        let path = path.join(&child.name).map_err(|_| invalid("path"))?;
        entries.extend(remainder(keeper, packs, &path, child)?);
    }
    let files = entries.iter().map(Entry::files).sum();
    Ok(Some(Entry { body: Body::Directory { listing: packs.add(disk, &entries), files }, ..entry }))
}

/// Refuses all changes of a batch whose listings do not fit onto the disk.
fn discard<D: BackupDisk>(
    disk: &D,
    books: &mut Books,
    next: Root,
    why: &io::Error,
    notes: &mut Notes,
) -> io::Result<()> {
    let trees = books.trees(disk);
    let old = trees.top(books.head.root)?;
    let new = trees.top(next)?;
    trees.diff(&RelPath::root(), Some(&old), Some(&new), &mut |path, old, new| {
        let differs_only_below = old.zip(new).is_some_and(|(old, new)| {
            old.listing().is_some()
                && new.listing().is_some()
                && *old == Entry { body: old.body.clone(), ..new.clone() }
        });
        if !differs_only_below {
            notes.refuse(path, why);
        }
        Ok(new.and_then(Entry::listing).is_some())
    })?;
    // This drops the pages that are not written.
    books.packs = Packs::open(disk)?;
    empty(disk, &RelPath::private(NEW))
}
