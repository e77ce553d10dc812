//! Counts how much of its backup a source has.

use std::collections::{BTreeMap, BTreeSet};

use crate::folder::IgnoreRules;
use crate::merge::{Entry, RelPath, WallTime};
use crate::peer::survey::{Survey, UNREAD};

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
    pub(super) fn of(source: &Survey, backup: &Survey, rules: &IgnoreRules, last_run: Option<WallTime>) -> Self {
        let on_disk = |path: &RelPath| source.paths.get(path)?.on_disk();
        let backed_up = |path: &RelPath| backup.paths.get(path)?.logged();
        let mut new = BTreeMap::<_, usize>::new();
        let is_new = |path: &&RelPath| backed_up(path).and_then(stamp).is_none();
        for found in source.paths.keys().filter(is_new).filter_map(|path| stamp(on_disk(path)?)) {
            *new.entry(found).or_default() += 1;
        }
        let stored: BTreeSet<_> = backup.paths.values().filter_map(|state| stamp(state.logged()?)).collect();
        let mut coverage = Self::default();
        let (mut by_directory, mut by_missing) = (BTreeMap::<_, usize>::new(), BTreeMap::<_, usize>::new());
        for path in backup.paths.keys().filter(|path| !rules.is_ignored(path, false)) {
            let Some(before) = backed_up(path).and_then(stamp) else { continue };
            coverage.files += 1;
            if let Some(found) = on_disk(path).and_then(stamp) {
                let is_recent = source.paths[path].ctime.zip(last_run).map(|(ctime, run)| ctime >= run);
                let contents = [on_disk(path), backed_up(path)].map(|entry| entry.and_then(Entry::content));
                if found == before && (contents[0] == contents[1] || contents.contains(&Some(UNREAD))) {
                    coverage.copied += usize::from(is_recent == Some(true));
                } else {
                    coverage.changed += 1;
                    coverage.names_other_machine |= matches!(path.name(), b"hostname" | b"machine-id")
                        && path.parent().is_some_and(|parent| parent.is_root() || parent.name() == b"etc");
                    // A file keeps its ctime if its directory takes the name of another.
                    let may_be_moved = found != before && stored.contains(&found);
                    coverage.diverged += usize::from(is_recent == Some(false) && !may_be_moved);
                }
            } else if let Some(count @ 1..) = new.get_mut(&before) {
                *count -= 1;
            } else {
                coverage.lacking += 1;
                *by_directory.entry(path.ancestors().find(|at| on_disk(at).is_some())).or_default() += 1;
                let top = path.ancestors().take_while(|at| *at != RelPath::root() && on_disk(at).is_none()).last();
                *by_missing.entry(top.unwrap_or_else(|| path.clone())).or_default() += 1;
            }
        }
        let is_empty = |directory: &RelPath| {
            let mut below = source.paths.range(directory..).skip(1).take_while(|(path, _)| path.is_below(directory));
            below.all(|(_, state)| state.on_disk().is_none())
        };
        coverage.emptied = by_directory.into_iter().filter_map(|(at, count)| Some((count, at.filter(is_empty)?))).max();
        coverage.missing = by_missing.into_iter().map(|(at, count)| (count, at)).max();
        if let Some(parent) = coverage.missing.as_ref().and_then(|(_, path)| path.parent()) {
            let is_beside = |at: RelPath| at.parent().as_ref() == Some(&parent) && backed_up(&at).is_none();
            let files = source.paths.keys().filter(|path| on_disk(path).and_then(stamp).is_some());
            coverage.replacing = files.filter(|path| path.ancestors().any(is_beside)).count();
        }
        Self { added: new.values().sum(), ..coverage }
    }

    /// Returns the number of stored files that the source has unchanged.
    pub(super) const fn matching(&self) -> usize {
        self.files - self.lacking - self.changed
    }
}

const fn stamp(entry: &Entry) -> Option<(u64, WallTime)> {
    if let Entry::File { size, mtime, .. } = *entry { Some((size, mtime)) } else { None }
}
