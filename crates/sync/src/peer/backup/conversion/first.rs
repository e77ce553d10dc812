//! Reads the present state of a directory of format 1.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::sync::OnceLock;

use netbelt_os::folder::Status;

use crate::backup::target::{FirstTree, Known};
use crate::engine::{Indexed, read_index};
use crate::folder::{BackupDisk, Disk, Kind, hash, stat_of};
use crate::merge::{ContentId, RelPath};
use crate::peer::add_rules;
use crate::peer::boot::is_this_boot;
use crate::peer::error::Error;
use crate::peer::home::Home;

/// Reads the present state of a directory of format 1. Writes nothing, and reads no file that its index knows.
///
/// A backup's tree lacks the files that its source has never sent, so that the next run sets them aside.
pub(in crate::peer) fn first_tree(home: &Home, pinned: &[String]) -> Result<FirstTree, Error> {
    let disk = home.disk()?;
    // The index only saves reading, so a damaged one must not stop the backup.
    let index = read_index(&disk).unwrap_or_default();
    let is_backup = home.source()?.is_some() && !index.is_empty();
    let has_lost_power = fs::read(home.file("boot")).is_ok_and(|mark| !is_this_boot(&mark));
    // The files that the new rules ignore are still part of the last run. The next run judges their removal.
    let rules = if is_backup { add_rules::pinned(home)? } else { pinned.to_vec() };
    let judge = Judge { home, disk: disk.for_thread(), index, is_backup, has_lost_power, sent: OnceLock::new() };
    FirstTree::read(&disk, &rules, &|path, status| judge.known(path, status)).map_err(home.read_error())
}

struct Judge<'a> {
    home: &'a Home,
    disk: Disk,
    index: BTreeMap<RelPath, Indexed>,
    is_backup: bool,
    /// True if a file may have lost its data, and kept its times.
    has_lost_power: bool,
    /// The contents that the log has at each of its paths, or `None` if it is unreadable.
    sent: OnceLock<Option<BTreeMap<RelPath, BTreeSet<ContentId>>>>,
}

impl Judge<'_> {
    fn known(&self, path: &RelPath, status: &Status) -> Known {
        let stat = stat_of(*status);
        let indexed = self.index.get(path);
        // The rules decide about a file that they have ignored in the last run.
        if indexed.is_some_and(|indexed| indexed.is_dormant) {
            return Known::Unknown;
        }
        let content = indexed.and_then(|indexed| indexed.on_disk().entry.content());
        if let Some(content) = content
            && stat.kind == Kind::File
            && !self.has_lost_power
            && indexed.is_some_and(|indexed| indexed.is_untouched(&stat))
        {
            return Known::Content(content);
        }
        if !self.is_backup || path.is_root() || (indexed.is_some() && stat.kind != Kind::File) {
            return Known::Unknown;
        }

        // A run that was cut has installed files that only the log knows.
        if indexed.is_none() && self.sent().is_some_and(|sent| !sent.contains_key(path)) {
            return Known::Foreign;
        }
        if stat.kind != Kind::File {
            return Known::Unknown;
        }
        let Ok(manifest) = hash(&self.disk, path, stat.size) else { return Known::Unknown };
        let found = manifest.content();
        let was_sent =
            || self.sent().is_none_or(|sent| sent.get(path).is_some_and(|contents| contents.contains(&found)));
        if content == Some(found) || was_sent() { Known::Content(found) } else { Known::Foreign }
    }

    fn sent(&self) -> Option<&BTreeMap<RelPath, BTreeSet<ContentId>>> {
        let read = || {
            let history = self.home.read_log(false).ok()?;
            let mut sent: BTreeMap<_, _> = history.paths().into_iter().map(|path| (path, BTreeSet::new())).collect();
            for (path, content) in history.file_versions() {
                sent.entry(path.clone()).or_default().insert(content);
            }
            Some(sent)
        };
        self.sent.get_or_init(read).as_ref()
    }
}
