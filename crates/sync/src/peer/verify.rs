//! Checks that the files of a directory match its event log.

use std::collections::BTreeSet;
use std::io;

use super::backup::kept::{self, Present};
use super::error::Error;
use super::home::Home;
use super::status::Amount;
use crate::folder::{Disk, FileHasher, FileSystem, IgnoreRules, Kind as Is, Manifest, Stat, is_left_behind};
use crate::merge::{Entry, PRIVATE, RelPath, Tree};

/// Tolerance for modification times, in nanoseconds. The coarsest file systems have a resolution of two seconds.
const MTIME_TOLERANCE: u64 = 2_000_000_000;
const DAMAGED: &str = "it has another content, though its size and time are as they were: it may be damaged";

/// Compares the files in `tree` with the disk, without reading their contents. Returns the number and the total size of the files that are
/// missing or have a different size or modification time.
pub fn count_mismatches(disk: &Disk, tree: &Tree, rules: &IgnoreRules) -> Amount {
    let mut amount = Amount::default();
    for (path, node) in tree.iter().filter(|(path, _)| !rules.is_ignored(path, false)) {
        let Entry::File { size, mtime, .. } = node.entry else { continue };
        let is_it = |stat: &Stat| {
            stat.kind == Is::File && stat.size == size && stat.mtime.0.abs_diff(mtime.0) < MTIME_TOLERANCE
        };
        if !disk.find(path).is_ok_and(|stat| stat.as_ref().is_some_and(is_it)) {
            amount.add_file(size);
        }
    }
    amount
}

/// Verifies every signature in the event log, and checks that every file has the content that the log records. In a backup, also
/// reads the old versions.
/// Calls `differs` for each difference. Returns the amount of files in the log, and true if a file seems to be damaged.
pub fn verify<E: From<Error>>(
    home: &Home,
    mut differs: impl FnMut(&RelPath, &str) -> Result<(), E>,
) -> Result<(Amount, bool), E> {
    let (history, disk) = (home.read_log(true)?, home.disk()?);
    let (rules, _) = IgnoreRules::read(&disk).map_err(home.read_error())?;
    let present = home.source()?.map(|_| Present::read(&disk)).transpose().map_err(home.read_error())?;
    let (mut amount, mut is_damaged) = (Amount::default(), false);
    for (path, node) in history.tree().iter().filter(|(path, node)| !rules.is_ignored(path, node.entry.is_directory()))
    {
        if let Entry::File { size, .. } = node.entry {
            amount.add_file(size);
        }
        // After an incomplete run, a backup has the only copy of the previous version.
        let older = present.as_ref().and_then(|present| present.at(path)).filter(|older| !older.is_alike(&node.entry));
        let found = difference(&disk, path, &node.entry).and_then(|found| match found.and(older) {
            Some(older) => Ok(difference(&disk, path, older)?.or(Some("its last version has not arrived"))),
            None => Ok(found),
        });
        match found {
            Ok(None) => {}
            Ok(Some(what)) => {
                is_damaged |= what == DAMAGED;
                differs(path, what)?;
            }
            Err(error) => differs(path, &format!("it cannot be read: {error}"))?,
        }
    }
    let known: BTreeSet<_> = history.tree().iter().map(|(path, _)| path).collect();
    let mut open = vec![RelPath::root()];
    while let Some(directory) = open.pop() {
        let Ok(names) = disk.list(&directory) else { continue }; // the loop above has already reported unreadable synchronised files
        for (name, stat) in names.into_iter().filter(|(name, _)| !name.eq_ignore_ascii_case(PRIVATE)) {
            let Ok(path) = directory.join(&name) else { continue }; // `sync-peer status` reports invalid names
            if rules.is_ignored(&path, stat.kind == Is::Directory) || matches!(stat.kind, Is::Other(_)) {
                continue;
            }
            if !known.contains(&path) {
                if *name != *b"lost+found" && !is_left_behind(&disk, &rules, &path, &stat) {
                    differs(&path, "it is not in the log")?;
                }
            } else if stat.kind == Is::Directory {
                open.push(path);
            }
        }
    }
    if present.is_some() {
        kept::faults(home, &history, &rules)?.iter().try_for_each(|(path, what)| differs(path, what))?;
    }
    Ok((amount, is_damaged))
}

/// Describes how the file at `path` differs from `entry`. Returns `None` if they match.
fn difference(disk: &Disk, path: &RelPath, entry: &Entry) -> io::Result<Option<&'static str>> {
    let Some(stat) = disk.find(path)? else { return Ok(Some("it is missing")) };
    Ok(match (entry, stat.kind) {
        (Entry::Directory { .. }, Is::Directory) => None,
        (Entry::Symlink { target }, Is::Symlink) => {
            (disk.read_link(path)? != *target).then_some("the link has another target")
        }
        (Entry::File { size, .. }, Is::File) if stat.size != *size => Some("it has another size"),
        (Entry::File { content, size, mtime, .. }, Is::File) => {
            let (file, mut buffer) = (disk.open(path)?, vec![0; 1 << 20]);
            let mut hasher = FileHasher::new(*size, &Manifest::default());
            while hasher.work(disk, &file, &mut buffer)? {}
            let is_same = hasher.finish().is_some_and(|manifest| manifest.content() == *content);
            let what = if stat.mtime == *mtime { DAMAGED } else { "it has another content" };
            (!is_same).then_some(what)
        }
        _ => Some("it has another file type"),
    })
}
