//! What a run must have of the user's files. This is the table "What a run promises" of `docs/design/backup.md`.

use std::collections::{BTreeMap, BTreeSet};

use super::snapshot::{Data, Snapshot, first_names};
use crate::merge::RelPath;

/// A file that moves more often than this may have moved during every walk.
const MAX_MOVES: usize = 3;

/// What the user has done.
#[derive(Default)]
pub(super) struct Journal {
    /// All that any path has ever had.
    all_data: BTreeSet<Data>,
    /// The source at the start of the run.
    before: Snapshot,
    /// The source at the end of the previous run, if that was a quiet one.
    stored: Snapshot,
    /// The paths that have existed at some time during the run.
    existed: BTreeSet<RelPath>,
    /// The files of `before`, by their numbers there.
    fates: BTreeMap<u64, Fate>,
    /// The number of actions during the run after which a path had lost its file.
    departures: usize,
}

/// What has happened to a regular file during a run.
#[derive(Default)]
struct Fate {
    /// Its present number, or `None` once it has lost its last name.
    file: Option<u64>,
    names: BTreeSet<RelPath>,
    data: BTreeSet<Data>,
    is_changed: bool,
    moves: usize,
    /// True if another file has taken one of its names.
    is_displaced: bool,
}

impl Journal {
    pub(super) fn begin_run(&mut self, files: &Snapshot) {
        self.before = files.clone();
        self.existed = files.keys().cloned().collect();
        self.departures = 0;
        self.fates.clear();
        for (path, item) in files {
            if let (Data::File(_), Some(file)) = (item.data, item.file) {
                let fate = self.fates.entry(file).or_insert_with(|| Fate { file: Some(file), ..Fate::default() });
                fate.names.insert(path.clone());
                fate.data.insert(item.data);
            }
        }
    }

    /// Notes the files whose inodes the source's cache is sure to have.
    pub(super) fn set_stored(&mut self, files: Snapshot) {
        self.stored = files;
    }

    /// Notes one action of the user.
    pub(super) fn record(&mut self, old: &Snapshot, new: &Snapshot) {
        self.all_data.extend(new.values().map(|item| item.data));
        self.existed.extend(new.keys().cloned());
        let has_left = |path: &RelPath| new.get(path).map(|item| item.file) != old.get(path).map(|item| item.file);
        self.departures += usize::from(old.keys().any(has_left));
        for fate in self.fates.values_mut().filter(|fate| fate.file.is_some()) {
            let was = Vec::from_iter(old.iter().filter(|(_, item)| item.file == fate.file));
            let is = Vec::from_iter(new.iter().filter(|(_, item)| item.file == fate.file));
            fate.is_changed |= was != is;
            fate.moves += usize::from(was.iter().any(|(path, _)| has_left(path)));
            fate.names.extend(is.iter().map(|(path, _)| (*path).clone()));
            fate.data.extend(is.iter().map(|(_, item)| item.data));
            fate.is_displaced |= fate.names.iter().any(|name| new.get(name).is_some_and(|item| item.file != fate.file));
            if is.is_empty() {
                fate.file = None;
            }
        }
    }

    /// Checks any tree of the backup, even that of a failed run.
    pub(super) fn check_integrity(&self, tree: &Snapshot) -> Result<(), String> {
        let is_known = |data| matches!(data, Data::Directory | Data::Unreadable) || self.all_data.contains(&data);
        match tree.iter().find(|(_, item)| !is_known(item.data)) {
            Some((path, item)) => {
                Err(format!("integrity: the backup has {path} as {:?}, which no file was", item.data))
            }
            None => Ok(()),
        }
    }

    /// Checks that a run, however it has ended, keeps each unchanged file that the head had before it.
    pub(super) fn check_kept(&self, old_head: &Snapshot, head: &Snapshot) -> Result<(), String> {
        for (path, item) in &self.before {
            let has_it = |tree: &Snapshot| tree.get(path).is_some_and(|stored| stored.data == item.data);
            let is_unchanged = item.file.and_then(|file| self.fates.get(&file)).is_some_and(|fate| !fate.is_changed);
            let was_stored = self.stored.get(path) == Some(item);
            if is_unchanged && was_stored && has_it(old_head) && !has_it(head) {
                return Err(format!("runs: {path} has not changed, but has left the head"));
            }
        }
        Ok(())
    }

    /// Checks a run that has reported success.
    pub(super) fn check_success(&self, run: &Snapshot) -> Result<(), String> {
        if let Some(path) = run.keys().find(|path| !self.existed.contains(path)) {
            return Err(format!("runs: {path} was absent during the whole run, which has it"));
        }
        for (path, item) in &self.before {
            let Some(fate) = item.file.and_then(|file| self.fates.get(&file)) else { continue };
            if !fate.is_changed && !run.get(path).is_some_and(|stored| stored.is_like(item)) {
                return Err(format!("runs: {path} was {item:?} during the whole run, which has {:?}", run.get(path)));
            }
            // A new file can hide from all walks with two moves.
            let was_stored = self.stored.get(path).is_some_and(|stored| stored.file == item.file);
            let is_promised = (was_stored && fate.moves <= MAX_MOVES) || self.departures <= 1;
            let has_it = |name| run.get(name).is_some_and(|stored| fate.data.contains(&stored.data));
            if is_promised && fate.file.is_some() && !fate.is_displaced && !fate.names.iter().any(has_it) {
                return Err(format!(
                    "runs: {path} was only edited or moved during the run, which has it under no name"
                ));
            }
            // A save replaces the inode, but the path has a file at all times.
            if fate.names.len() == 1 && self.departures <= 1 && fate.is_displaced && !run.contains_key(path) {
                return Err(format!("runs: {path} was only replaced during the run, which lacks it"));
            }
        }
        Ok(())
    }
}

/// Checks a run during which nothing has changed or failed.
pub(super) fn check_exact(source: &Snapshot, run: &Snapshot, plain: &Snapshot) -> Result<(), String> {
    for path in source.keys().chain(run.keys()).chain(plain.keys()) {
        let original = source.get(path);
        let stored = run.get(path);
        if !original.zip(stored).is_some_and(|(original, stored)| original.is_like(stored))
            && original.or(stored).is_some()
        {
            return Err(format!("equality: {path} is {original:?} in the source, and {stored:?} in the run"));
        }
        let original = original.filter(|item| item.data != Data::Special);
        let copy = plain.get(path);
        let is_equal = match (original, copy) {
            (Some(original), Some(copy)) if original.digest().is_some() => {
                original.data == copy.data && original.mode | 0o400 == copy.mode && original.mtime == copy.mtime
            }
            _ => original.map(|item| item.data) == copy.map(|item| item.data),
        };
        if !is_equal {
            return Err(format!("equality: {path} is {original:?} in the source, and {copy:?} in the plain copy"));
        }
    }
    let linked = first_names(run);
    match first_names(source).into_iter().find(|(path, first)| linked.get(path) != Some(first)) {
        Some((path, first)) => Err(format!("equality: the first name of {path} is {first}, but not in the run")),
        None => Ok(()),
    }
}
