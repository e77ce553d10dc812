//! Counts how much of its backup a source has.

use std::collections::BTreeMap;

use crate::folder::IgnoreRules;
use crate::merge::{Entry, RelPath};
use crate::peer::survey::Survey;

/// A renamed file is neither `lacking` nor `added`.
#[derive(Clone, Default)]
pub(super) struct Coverage {
    /// The number of files in the backup.
    pub(super) files: usize,
    pub(super) lacking: usize,
    pub(super) added: usize,
    /// The empty directory of the source that has most files in the backup, with their number.
    pub(super) emptied: Option<(usize, RelPath)>,
}

impl Coverage {
    pub(super) fn of(source: &Survey, backup: &Survey, rules: &IgnoreRules) -> Self {
        let stamp =
            |entry: &Entry| if let Entry::File { size, mtime, .. } = *entry { Some((size, mtime)) } else { None };
        let on_disk = |path: &RelPath| source.paths.get(path)?.on_disk();
        let backed_up = |path: &RelPath| stamp(backup.paths.get(path)?.logged()?);
        let mut new = BTreeMap::<_, usize>::new();
        for found in
            source.paths.keys().filter(|path| backed_up(path).is_none()).filter_map(|path| stamp(on_disk(path)?))
        {
            *new.entry(found).or_default() += 1;
        }
        let mut coverage = Self::default();
        let mut by_directory = BTreeMap::<_, usize>::new();
        for path in backup.paths.keys().filter(|path| !rules.is_ignored(path, false)) {
            let Some(before) = backed_up(path) else { continue };
            coverage.files += 1;
            match new.get_mut(&before) {
                _ if on_disk(path).and_then(stamp).is_some() => {}
                Some(count @ 1..) => *count -= 1,
                Some(_) | None => {
                    coverage.lacking += 1;
                    *by_directory.entry(path.ancestors().find(|at| on_disk(at).is_some())).or_default() += 1;
                }
            }
        }
        let is_empty = |directory: &RelPath| {
            let mut below = source.paths.range(directory..).skip(1).take_while(|(path, _)| path.is_below(directory));
            below.all(|(_, state)| state.on_disk().is_none())
        };
        coverage.emptied = by_directory.into_iter().filter_map(|(at, count)| Some((count, at.filter(is_empty)?))).max();
        Self { added: new.values().sum(), ..coverage }
    }
}
