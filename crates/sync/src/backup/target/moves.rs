//! A batch that only renames directories. It puts nothing into the store, because each content stays in one of the head's two trees.

use std::io;

use netbelt_wire::hex;

use super::books::Books;
use super::changes::Changes;
use super::cursor::Cursor;
use super::dirty::Dirty;
use super::layout::{is_mount, look, parent, with_reserve};
use crate::backup::catalog::encoding::invalid;
use crate::backup::catalog::{Next, Root};
use crate::backup::destination::Move;
use crate::folder::{BackupDisk, is_full};
use crate::merge::RelPath;

/// Fails if one of the paths is the root, or contains another.
pub(super) fn validate(moves: &[Move]) -> io::Result<()> {
    let mut paths: Vec<_> = moves.iter().flat_map(|it| [&it.from, &it.to]).collect();
    paths.sort_unstable();
    if paths.array_windows().any(|[a, b]| a == b || b.is_below(a)) { Err(invalid("move")) } else { Ok(()) }
}

/// Leaves out the moves that are impossible. The head must have the parents of the new names.
pub(super) fn install<D: BackupDisk>(disk: &D, books: &mut Books, mut moves: Vec<Move>) -> io::Result<()> {
    let mut cursor = Cursor::default();
    moves.retain(|it| is_possible(disk, books, &mut cursor, it).unwrap_or(false));
    if moves.is_empty() {
        return Ok(());
    }
    let root = moved_tree(disk, books, &moves)?;
    match books.write_packs(disk) {
        Err(error) if is_full(&error) => {
            *books = Books::read(disk)?;
            return Ok(());
        }
        written => written?,
    }
    let encode = |one: &Move| [hex::of(one.from.as_bytes()), hex::of(one.to.as_bytes())];
    books.head.next = Some(Next { root, moves: moves.iter().map(encode).collect() });
    books.write_head(disk)?;
    moves.retain(|it| rename(disk, it).is_ok());
    conclude(disk, books, &moves)
}

/// Finishes a batch whose two roots are in the head.
pub(super) fn resume<D: BackupDisk>(disk: &D, books: &mut Books, next: &Next) -> io::Result<()> {
    let mut done = Vec::new();
    for [from, to] in &next.moves {
        let one = Move { from: decode(from)?, to: decode(to)? };
        if look(disk, &one.from)?.is_none() || rename(disk, &one).is_ok() {
            done.push(one);
        }
    }
    conclude(disk, books, &done)
}

fn is_possible<D: BackupDisk>(disk: &D, books: &Books, cursor: &mut Cursor, one: &Move) -> io::Result<bool> {
    let trees = books.trees(disk);
    let root = books.head.root;
    let Some(entry) = cursor.find(&trees, root, &one.from)? else { return Ok(false) };
    let has_parent = cursor.find(&trees, root, &parent(&one.to))?.is_some_and(|parent| parent.listing().is_some());
    if entry.listing().is_none() || !has_parent || cursor.find(&trees, root, &one.to)?.is_some() {
        return Ok(false);
    }
    // This fails if a path would become too long or too deep.
    trees.walk(&one.to, &entry, &mut |_, _| Ok(()))?;
    let device = disk.status(&RelPath::root())?.device;
    Ok(!is_mount(&disk.status(&one.from)?, device) && look(disk, &one.to)?.is_none())
}

fn moved_tree<D: BackupDisk>(disk: &D, books: &mut Books, moves: &[Move]) -> io::Result<Root> {
    let mut cursor = Cursor::default();
    let mut changes = Changes::default();
    for Move { from, to } in moves {
        changes.replace(to, cursor.find(&books.trees(disk), books.head.root, from)?.as_ref());
        changes.delete(from);
    }
    changes.apply(disk, &mut books.packs, books.head.root)
}

fn rename(disk: &impl BackupDisk, Move { from, to }: &Move) -> io::Result<()> {
    // A directory that gets another parent must itself be writable.
    let mode = disk.status(from)?.mode;
    let is_read_only = mode & 0o200 == 0;
    if is_read_only {
        disk.set_mode(from, mode | 0o200)?;
    }
    let attempt = || disk.write_into(&parent(from), || disk.write_into(&parent(to), || disk.rename_new(from, to)));
    // The rename can have succeeded although a mode was not put back. The next run corrects the modes.
    let renamed = with_reserve(disk, attempt).or_else(|error| match look(disk, from) {
        Ok(None) => Ok(()),
        Ok(Some(_)) | Err(_) => Err(error),
    });
    if is_read_only {
        let _ = disk.set_mode(if renamed.is_ok() { to } else { from }, mode);
    }
    renamed
}

/// Writes the single root, of the tree with the moves that are `done`.
fn conclude<D: BackupDisk>(disk: &D, books: &mut Books, done: &[Move]) -> io::Result<()> {
    let mut dirty = Dirty::new(disk);
    for Move { from, to } in done {
        dirty.add_name(from);
        dirty.add(to);
    }
    dirty.flush(disk)?;
    books.head.root = moved_tree(disk, books, done)?;
    books.head.next = None;
    books.write_packs(disk)?;
    books.write_head(disk)
}

fn decode(hexadecimal: &str) -> io::Result<RelPath> {
    let bytes = hex::parse(hexadecimal.as_bytes()).ok();
    bytes.and_then(|bytes| RelPath::new(bytes).ok()).ok_or_else(|| invalid("move"))
}
