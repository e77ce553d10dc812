//! Recognises the directories that exist only for ignored files.

use super::file_system::{FileSystem, Kind, Listing, Stat};
use super::ignore::IgnoreRules;
use crate::merge::RelPath;

/// Returns true for a directory that has only ignored or special files. It stays if a peer renames or deletes it.
pub(crate) fn is_left_behind(disk: &impl FileSystem, rules: &IgnoreRules, directory: &RelPath, stat: &Stat) -> bool {
    let stays = |path: RelPath, stat: &Stat| {
        matches!(stat.kind, Kind::Other(_))
            || rules.is_ignored(&path, stat.kind == Kind::Directory)
            || is_left_behind(disk, rules, &path, stat)
    };
    stat.kind == Kind::Directory
        && disk.list_each(directory).is_ok_and(|Listing { readable, failed }| {
            readable.len() + failed.len() > 0
                && failed.iter().all(|entry| entry.is_ignored(rules))
                && readable.iter().all(|(name, stat)| directory.join(name).is_ok_and(|path| stays(path, stat)))
        })
}
