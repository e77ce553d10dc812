//! The ignore rules that apply in the plain copy. An ignored file there is none of the backup's, and stays.

use std::collections::BTreeMap;
use std::io;

use super::layout::is_lost_and_found;
use crate::folder::{BackupDisk, IgnoreRules};
use crate::merge::RelPath;

/// Reads the rules of a directory only when a path below it is in question.
pub(super) struct Rules {
    pinned: Vec<String>,
    rules: IgnoreRules,
    /// The directories whose rules were read, each with false if that has failed.
    levels: BTreeMap<RelPath, bool>,
}

impl Rules {
    pub(super) fn new(pinned: &[String]) -> Self {
        let mut pinned = pinned.to_vec();
        pinned.push(IgnoreRules::BACKUP.to_owned());
        Self { pinned, rules: IgnoreRules::default(), levels: BTreeMap::new() }
    }

    /// Returns `None` if a file with rules for `path` is unreadable.
    pub(super) fn ignores(&mut self, disk: &impl BackupDisk, path: &RelPath, is_directory: bool) -> Option<bool> {
        let directories: Vec<_> = path.ancestors().chain([IgnoreRules::local_level()]).collect();
        for directory in directories.into_iter().rev() {
            let is_readable = *self.levels.entry(directory).or_insert_with_key(|directory| {
                let (level, unreadable) = self.rules.read_level(disk, directory, [], Some(&self.pinned));
                self.rules.set_level(directory, level);
                unreadable.is_none()
            });
            if !is_readable {
                return None;
            }
        }
        let is_of_fsck = path.ancestors().any(|at| is_lost_and_found(&at)) || (is_directory && is_lost_and_found(path));
        Some(is_of_fsck || self.rules.is_ignored(path, is_directory))
    }
}

/// Returns the text of the backup's own `.sync/ignore`, as it applies to a backup.
pub(crate) fn own_rules<D: BackupDisk>(disk: &D) -> io::Result<Vec<u8>> {
    let local = IgnoreRules::local_level();
    let mut rules = IgnoreRules::default();
    let (level, unreadable) = rules.read_level(disk, &local, [], Some(&[IgnoreRules::BACKUP.to_owned()]));
    if let Some(unreadable) = unreadable {
        return Err(io::Error::other(unreadable));
    }
    rules.set_level(&local, level);
    Ok(rules.texts().flat_map(|(_, text)| text).copied().collect())
}
