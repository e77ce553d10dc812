//! Checks that the files of a directory match its event log, or the catalog of a backup.

use std::cell::LazyCell;
use std::collections::BTreeSet;
use std::io;

use super::backup::attributes::stored;
use super::backup::runs::{self, Ledger};
use super::backup::{kept, verification};
use super::error::Error;
use super::home::Home;
use super::past::size_of;
use super::status::Amount;
use crate::backup::catalog::Ending;
use crate::backup::reader::Reader;
use crate::backup::reader::check::Difference;
use crate::engine::{Present, read_index};
use crate::folder::{Disk, FileHasher, FileSystem, IgnoreRules, Kind as Is, Manifest, Stat, is_absent, is_left_behind};
use crate::merge::{Entry, PRIVATE, RelPath, Tree};

/// Tolerance for modification times, in nanoseconds. The coarsest file systems have a resolution of two seconds.
const MTIME_TOLERANCE: u64 = 2_000_000_000;
const MISSING: &str = "it is missing";
const UNRECEIVED: &str = "its last version has not arrived";
const OTHER_TARGET: &str = "the link has another target";
const OTHER_TYPE: &str = "it has another file type";
const OTHER_SIZE: &str = "it has another size";
const OTHER_CONTENT: &str = "it has another content";
const FOREIGN: &str = "it is not in the log";
const CUT: &str = "the last run was cut or is still running: sync-peer runs lists those that have ended";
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
/// Calls `differs` for each difference, and `progress` with the current files that are left. Returns the amount of files in the log, and true if a file seems to be damaged.
pub fn verify<E: From<Error>>(
    home: &Home,
    mut differs: impl FnMut(&RelPath, &str) -> Result<(), E>,
    mut progress: impl FnMut(Amount),
) -> Result<(Amount, bool), E> {
    if home.stores_trees()? {
        return verify_trees(home, differs, progress);
    }
    let history = home.read_log(true)?;
    let disk = home.disk()?;
    let (rules, _) = IgnoreRules::read(&disk).map_err(home.read_error())?;
    let present = home.source()?.map(|_| Present::read(&disk)).transpose().map_err(home.read_error())?;
    // If a source keeps changing, or a run is cut, the log is ahead of the files. That is no fault, unless the last run needs them.
    let last = present.as_ref().and_then(|_| Ledger::read(home).ok()?.last).filter(|run| run.is_complete);
    let is_cut = runs::is_cut(home);
    let run = last.and_then(|run| run.stored()).filter(|run| run.is_latest(&history, is_cut));
    if run.is_some() && is_cut {
        tracing::warn!("{CUT}");
    }
    let index = LazyCell::new(|| read_index(&disk).unwrap_or_default());
    let needed = LazyCell::new(|| {
        Some((run.as_ref()?.files(&history, &RelPath::root()).stored, kept::open(&disk, &history).ok()?))
    });
    let is_ahead = |path: &RelPath, entry: &Entry| {
        let Some((files, contents)) = &*needed else { return false };
        let is_needed = files.binary_search_by_key(&path, |(at, _)| at).is_ok_and(|at| files[at].1 == *entry);
        let is_restorable = || match *entry {
            Entry::File { content, size, .. } => contents.check(content, size, &mut BTreeSet::new()).unwrap_or(false),
            Entry::Directory { .. } | Entry::Symlink { .. } => true,
        };
        index.get(path).is_none_or(|known| !known.on_disk().entry.is_alike(entry)) && (!is_needed || is_restorable())
    };
    let mut amount = Amount::default();
    let mut is_damaged = false;
    let current = || history.tree().iter().filter(|(path, node)| !rules.is_ignored(path, node.entry.is_directory()));
    for size in current().filter_map(|(_, node)| size_of(&node.entry)) {
        amount.add_file(size);
    }
    let mut left = amount;
    for (path, node) in current() {
        let before = left;
        let size = size_of(&node.entry);
        let mut on_read = |bytes: u64| {
            progress(Amount { bytes: before.bytes.saturating_sub(bytes.min(size.unwrap_or(0))), ..before });
        };
        left = Amount {
            files: left.files - u64::from(size.is_some()),
            bytes: left.bytes.saturating_sub(size.unwrap_or(0)),
        };
        // After an incomplete run, a backup has the only copy of the previous version.
        let older = present.as_ref().and_then(|present| present.at(path)).filter(|older| !older.is_alike(&node.entry));
        let found = difference(&disk, path, &node.entry, &mut on_read).and_then(|found| match found.and(older) {
            Some(older) => Ok(difference(&disk, path, older, |_| {})?.or(Some(UNRECEIVED))),
            None => Ok(found),
        });
        match found {
            Ok(None) => {}
            Ok(Some(MISSING | UNRECEIVED | OTHER_TARGET | OTHER_TYPE)) if is_ahead(path, &node.entry) => {}
            Ok(Some(what)) => {
                is_damaged |= what == DAMAGED;
                differs(path, what)?;
            }
            Err(error) => differs(path, &format!("it cannot be read: {error}"))?,
        }
    }
    progress(left);
    let known: BTreeSet<_> = history.tree().iter().map(|(path, _)| path).collect();
    let mut open = vec![RelPath::root()];
    while let Some(directory) = open.pop() {
        let Ok(listing) = disk.list_each(&directory) else { continue }; // the loop above has already reported unreadable synchronised files
        for entry in listing.failed.iter().filter(|entry| !entry.is_ignored(&rules) && !known.contains(&entry.path)) {
            differs(&entry.path, &format!("it cannot be read: {}", entry.error))?;
        }
        for (name, stat) in listing.readable.into_iter().filter(|(name, _)| !name.eq_ignore_ascii_case(PRIVATE)) {
            let Ok(path) = directory.join(&name) else { continue }; // `sync-peer status` reports invalid names
            if rules.is_ignored(&path, stat.kind == Is::Directory) || matches!(stat.kind, Is::Other(_)) {
                continue;
            }
            if !known.contains(&path) {
                let awaits_removal = run.is_some() && index.contains_key(&path);
                if *name != *b"lost+found" && !awaits_removal && !is_left_behind(&disk, &rules, &path, &stat) {
                    differs(&path, FOREIGN)?;
                }
            } else if stat.kind == Is::Directory {
                open.push(path);
            }
        }
    }
    if present.is_some() {
        for (path, what) in &kept::faults(home, &history, &rules)? {
            differs(path, what)?;
        }
        for what in &stored::faults(home)? {
            differs(&RelPath::root(), what)?;
        }
    }
    Ok((amount, is_damaged))
}

/// Like [`verify`], for a backup of trees.
fn verify_trees<E: From<Error>>(
    home: &Home,
    mut differs: impl FnMut(&RelPath, &str) -> Result<(), E>,
    progress: impl FnMut(Amount),
) -> Result<(Amount, bool), E> {
    let reader = Reader::open(home.disk()?).map_err(home.read_error())?;
    let last = reader.records.runs().next_back();
    if reader.unrecorded_run().is_some() || last.is_some_and(|(_, run)| run.ending == Ending::Interrupted) {
        tracing::warn!("{CUT}");
    }
    let (amount, findings) = verification::check(&reader, progress).map_err(home.read_error())?;
    // Reading the rules takes a walk, and most backups have no foreign file.
    let rules = LazyCell::new(|| IgnoreRules::read(&reader.disk).unwrap_or_default().0);
    let mut is_damaged = false;
    for (path, difference) in &findings.differences {
        is_damaged |= matches!(difference, Difference::Damaged);
        match difference {
            Difference::Missing => differs(path, MISSING)?,
            Difference::OtherType => differs(path, OTHER_TYPE)?,
            Difference::OtherTarget => differs(path, OTHER_TARGET)?,
            Difference::OtherSize => differs(path, OTHER_SIZE)?,
            Difference::OtherContent => differs(path, OTHER_CONTENT)?,
            Difference::Damaged => differs(path, DAMAGED)?,
            Difference::Foreign if may_stay(&reader.disk, &rules, path) => {}
            Difference::Foreign => differs(path, FOREIGN)?,
            Difference::Unreadable(error) => differs(path, &format!("it cannot be read: {error}"))?,
        }
    }
    for (path, what) in verification::faults_of_history(home, &findings) {
        differs(&path, &what)?;
    }
    Ok((amount, is_damaged))
}

/// Returns true if a path that the head lacks is no fault in the plain copy.
fn may_stay(disk: &Disk, rules: &IgnoreRules, path: &RelPath) -> bool {
    match disk.stat(path) {
        Ok(stat) => {
            rules.is_ignored(path, stat.kind == Is::Directory)
                || matches!(stat.kind, Is::Other(_))
                || path.name() == b"lost+found"
                || is_left_behind(disk, rules, path, &stat)
        }
        Err(error) => is_absent(&error) || rules.is_ignored(path, true),
    }
}

/// Describes how the file at `path` differs from `entry`. Returns `None` if they match.
fn difference(
    disk: &Disk,
    path: &RelPath,
    entry: &Entry,
    mut on_read: impl FnMut(u64),
) -> io::Result<Option<&'static str>> {
    let Some(stat) = disk.find(path)? else { return Ok(Some(MISSING)) };
    Ok(match (entry, stat.kind) {
        (Entry::Directory { .. }, Is::Directory) => None,
        (Entry::Symlink { target }, Is::Symlink) => (disk.read_link(path)? != *target).then_some(OTHER_TARGET),
        (Entry::File { size, .. }, Is::File) if stat.size != *size => Some(OTHER_SIZE),
        (Entry::File { content, size, mtime, .. }, Is::File) => {
            let file = disk.open(path)?;
            let mut buffer = vec![0; 1 << 20];
            let mut hasher = FileHasher::new(*size, &Manifest::default());
            let mut read = 0;
            on_read(read);
            while hasher.work(disk, &file, &mut buffer)? {
                read += buffer.len() as u64;
                on_read(read);
            }
            let is_same = hasher.finish().is_some_and(|manifest| manifest.content() == *content);
            let what = if stat.mtime == *mtime { DAMAGED } else { OTHER_CONTENT };
            (!is_same).then_some(what)
        }
        _ => Some(OTHER_TYPE),
    })
}
