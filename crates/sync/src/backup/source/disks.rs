//! Judges whether a directory that is on another disk than before still has its files. This has no I/O.
//!
//! A new disk alone proves nothing, because the user may have copied the files to it. Nor do equal names, because programs
//! create their files again in a bare mount point. So only files with their earlier size and time count as evidence.

use std::collections::BTreeMap;

use crate::backup::catalog::Entry;
use crate::merge::RelPath;

/// How the files that the backup has below one directory have fared.
#[derive(Default)]
struct Counts {
    is_mount_point: bool,
    unchanged: u64,
    changed: u64,
    missing: u64,
}

impl Counts {
    const fn looks_unmounted(&self) -> bool {
        self.missing > 0 && self.missing + self.changed >= self.unchanged
    }
}

/// The directories that are [`Place::Replaced`](super::view::Place::Replaced), and differ from the backup.
#[derive(Default)]
pub(super) struct ReplacedDisks(BTreeMap<RelPath, Counts>);

impl ReplacedDisks {
    /// Adds a directory in which the backup has the entries `old`.
    pub(super) fn add(&mut self, directory: &RelPath, is_mount_point: bool, old: &[Entry]) {
        let unchanged = old.iter().map(Entry::files).sum();
        self.0.insert(directory.clone(), Counts { is_mount_point, unchanged, ..Counts::default() });
    }

    /// Counts a file of the backup that has another size or time in the source.
    pub(super) fn note_changed(&mut self, path: &RelPath) {
        for counts in self.above(path) {
            counts.unchanged = counts.unchanged.saturating_sub(1);
            counts.changed += 1;
        }
    }

    /// Counts an entry of the backup that the source lacks. If a rule explains that, the entry is no evidence either way.
    pub(super) fn note_gone(&mut self, path: &RelPath, entry: &Entry, is_ignored: impl Fn() -> bool) {
        for counts in self.above(path) {
            counts.unchanged = counts.unchanged.saturating_sub(entry.files());
            if !is_ignored() {
                counts.missing += entry.files().max(1);
            }
        }
    }

    /// Returns the directories whose files the backup must keep, each with the message for the user. `confirmed` is the
    /// value of `--yes-delete`. It applies only to mount points, which the user cannot remove.
    pub(super) fn unmounted(mut self, confirmed: usize) -> Vec<(RelPath, String)> {
        self.0.retain(|_, counts| counts.looks_unmounted());
        let to_confirm: u64 = self.0.values().filter(|counts| counts.is_mount_point).map(|counts| counts.missing).sum();
        let mut unmounted = Vec::new();
        for (path, counts) in self.0 {
            let remedy = if !counts.is_mount_point {
                "remove the directory".to_owned()
            } else if to_confirm > confirmed as u64 {
                format!("add --yes-delete {to_confirm}")
            } else {
                continue;
            };
            let fact = "its files are missing, and its disk may be unmounted, so the backup keeps them";
            unmounted.push((path, format!("{fact}. To delete them there, {remedy}")));
        }
        unmounted
    }

    fn above(&mut self, path: &RelPath) -> impl Iterator<Item = &mut Counts> {
        self.0.iter_mut().filter(|(directory, _)| path.is_below(directory)).map(|(_, counts)| counts)
    }
}
