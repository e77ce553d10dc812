//! Counts how much of its backup a source has.

use std::collections::{BTreeMap, BTreeSet};

use crate::backup::source::{Pair, Shape};
use crate::merge::{RelPath, WallTime};

/// A renamed file is neither `lacking`, `changed` nor `added`.
#[derive(Clone, Default)]
pub(super) struct Coverage {
    /// The number of files in the backup.
    pub(super) files: usize,
    pub(super) lacking: usize,
    /// The files with another size, date or content than in the backup.
    pub(super) changed: usize,
    pub(super) added: usize,
    /// The `changed` files whose ctime precedes the last run. That run would have stored them, had it read this directory.
    pub(super) diverged: usize,
    /// The unchanged files whose ctime follows the last run, like that of a restored file.
    pub(super) copied: usize,
    /// True if a `changed` file is one in which `/etc` identifies its machine.
    pub(super) names_other_machine: bool,
    /// The empty directory of the source that has most files in the backup, with their number.
    pub(super) emptied: Option<(usize, RelPath)>,
    /// The same for the paths that the source lacks.
    pub(super) missing: Option<(usize, RelPath)>,
    /// The files in new directories beside that path, as after the renewal of a cache.
    pub(super) replacing: usize,
}

impl Coverage {
    /// Returns the number of stored files that the source has unchanged.
    pub(super) const fn matching(&self) -> usize {
        self.files - self.lacking - self.changed
    }
}

/// Counts a [`Coverage`] from the paths of both sides. Each directory must come before its entries.
#[derive(Default)]
pub(super) struct Counter {
    coverage: Coverage,
    last_run: Option<WallTime>,
    /// The stamps of the files that only the source has, with their numbers, and those of all files in the backup.
    new: BTreeMap<Stamp, usize>,
    stored: Vec<Stamp>,
    /// The files that only the backup has, each with the highest path above it that the source lacks.
    lacking: Vec<(Stamp, RelPath)>,
    /// The changed files whose ctime precedes the last run, each with true if it has another stamp than in the backup.
    older: Vec<(Stamp, bool)>,
    /// For each directory that only one side has, the highest such directory above it.
    tops: BTreeMap<RelPath, RelPath>,
    /// The number of files in the highest new directories.
    in_new_directories: BTreeMap<RelPath, usize>,
    empty_directories: BTreeSet<RelPath>,
}

/// The size and the date of a file.
type Stamp = (u64, WallTime);

impl Counter {
    pub(super) fn new(last_run: Option<WallTime>) -> Self {
        Self { last_run, ..Self::default() }
    }

    pub(super) fn add(&mut self, &Pair { path, here, there, is_ignored }: &Pair<'_>) {
        let before = there.and_then(|entry| Some((entry.size()?, entry.mtime)));
        self.stored.extend(before);
        if is_ignored {
            return;
        }
        self.coverage.files += usize::from(before.is_some());
        let top_above = path.parent().and_then(|parent| self.tops.get(&parent)).cloned();
        let top = || top_above.clone().unwrap_or_else(|| path.clone());
        let was_directory = there.is_some_and(|entry| entry.listing().is_some());
        match here.map(|seen| (seen, seen.shape)) {
            Some((seen, Shape::File { size, ctime })) => {
                let found = (size, seen.mtime);
                match before {
                    Some(before) => self.add_common_file(path, before, found, ctime, seen.is_alike),
                    None => *self.new.entry(found).or_default() += 1,
                }
                if let Some(top) = top_above {
                    *self.in_new_directories.entry(top).or_default() += 1;
                }
                return;
            }
            Some((_, Shape::Directory { is_empty })) => {
                if !was_directory {
                    self.tops.insert(path.clone(), top());
                } else if is_empty {
                    self.empty_directories.insert(path.clone());
                }
            }
            None if was_directory => drop(self.tops.insert(path.clone(), top())),
            Some((_, Shape::Other)) | None => {}
        }
        self.lacking.extend(before.map(|before| (before, top())));
    }

    fn add_common_file(&mut self, path: &RelPath, before: Stamp, found: Stamp, ctime: WallTime, is_alike: bool) {
        let is_recent = self.last_run.map(|run| ctime >= run);
        if found == before && is_alike {
            self.coverage.copied += usize::from(is_recent == Some(true));
            return;
        }
        self.coverage.changed += 1;
        self.coverage.names_other_machine |= matches!(path.name(), b"hostname" | b"machine-id")
            && path.parent().is_some_and(|parent| parent.is_root() || parent.name() == b"etc");
        if is_recent == Some(false) {
            self.older.push((found, found != before));
        }
    }

    pub(super) fn finish(mut self) -> Coverage {
        let mut coverage = self.coverage;
        self.stored.sort_unstable();
        // A file keeps its ctime if its directory takes the name of another.
        let may_be_moved = |(stamp, is_other): &&(Stamp, bool)| *is_other && self.stored.binary_search(stamp).is_ok();
        coverage.diverged = self.older.len() - self.older.iter().filter(may_be_moved).count();

        let mut by_top = BTreeMap::<_, usize>::new();
        for (stamp, top) in self.lacking {
            match self.new.get_mut(&stamp) {
                Some(renamed @ 1..) => *renamed -= 1,
                Some(0) | None => *by_top.entry(top).or_default() += 1,
            }
        }
        let mut by_empty_directory = BTreeMap::<_, usize>::new();
        for (top, count) in &by_top {
            if let Some(parent) = top.parent().filter(|parent| self.empty_directories.contains(parent)) {
                *by_empty_directory.entry(parent).or_default() += count;
            }
        }
        coverage.lacking = by_top.values().sum();
        coverage.added = self.new.values().sum();
        coverage.emptied = by_empty_directory.into_iter().map(|(path, count)| (count, path)).max();
        coverage.missing = by_top.into_iter().map(|(path, count)| (count, path)).max();
        if let Some((_, missing)) = &coverage.missing {
            let beside = self.in_new_directories.iter().filter(|(path, _)| path.parent() == missing.parent());
            coverage.replacing = beside.map(|(_, files)| files).sum();
        }
        coverage
    }
}
