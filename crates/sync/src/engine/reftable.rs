//! Keeps each peer's branches if git has run on two peers, in a repository with the format reftable.
//!
//! All references and reflogs are in immutable tables, and `tables.list` names the current ones. Every change of a reference replaces that
//! list, so a fetch conflicts with a commit. If the winning list replaced the other, the commit would leave its branch and its reflog.
//!
//! - While the list has a conflict copy, each peer keeps its repository as it is, and receives only tables and conflict copies. It also
//!   undoes the deletion of objects, because `git gc` on one peer deletes the commits that only the other peer's branches reach.
//! - A table stays while the list on this disk names it. If that list stays too, the peer publishes the table again.
//! - The list is not replaced while git has locked it, because git would overwrite the new version with one that it derives from the old.

use std::collections::BTreeSet;
use std::io;

use super::log::read_all;
use super::shared::Shared;
use crate::folder::FileSystem;
use crate::merge::{Change, Entry, Recall, RelPath};

const DIRECTORY: &[u8] = b"reftable";
const LIST: &[u8] = b"tables.list";
const LOCK: &[u8] = b"tables.list.lock";
/// git keeps the number of tables logarithmic, so a larger file is no list.
const MAX_LIST_BYTES: u64 = 1 << 20;

fn is_in_directory(path: &RelPath) -> bool {
    path.as_bytes().rsplit(|byte| *byte == b'/').nth(1) == Some(DIRECTORY)
}

pub(super) fn is_list(path: &RelPath) -> bool {
    path.name() == LIST && is_in_directory(path)
}

/// Returns the list beside `path`, if `path` may be a table.
pub(super) fn list_of(path: &RelPath) -> Option<RelPath> {
    if !is_in_directory(path) || path.name() == LIST {
        return None;
    }
    path.parent()?.join(LIST).ok()
}

impl<F: FileSystem> Shared<F> {
    /// Returns the lists on this disk that have a conflict copy.
    fn diverged_lists(&self) -> impl Iterator<Item = &RelPath> {
        self.journal.tree().conflicts().filter_map(|(copy, of)| {
            let is_synchronised = self.role.is_two_way() && is_list(of) && !self.rules.is_ignored(copy, false);
            (is_synchronised && self.index.get(of).is_some()).then_some(of)
        })
    }

    /// Returns true if changes of `path` must wait for the end of the conflict of `list`.
    fn stays_with(&self, list: &RelPath, path: &RelPath) -> bool {
        // The index must still get the heads of an equal file, or the next local change would not replace them.
        if self.is_indexed_as_shown(path) {
            return false;
        }
        let is_in_repository = list.ancestors().nth(1).is_some_and(|repository| path.is_below(&repository));
        let is_copy = self.journal.tree().at(path).is_some_and(|node| node.copy_of.is_some());
        is_in_repository && !is_copy && list_of(path).as_ref() != Some(list)
    }

    /// Returns true if `path` belongs to a repository whose references differ between the peers, and stays as it is.
    pub(super) fn is_in_diverged_repository(&self, path: &RelPath) -> bool {
        self.diverged_lists().any(|list| self.stays_with(list, path))
    }

    fn is_indexed_as_shown(&self, path: &RelPath) -> bool {
        let shown = self.journal.tree().at(path);
        self.index.get(path).zip(shown).is_some_and(|(known, node)| known.on_disk.entry.is_alike(&node.entry))
    }

    /// If a peer has deleted the table at `path`, but the list on this disk still names it, returns that list.
    pub(super) fn list_that_needs(&self, path: &RelPath) -> Option<RelPath> {
        let list = list_of(path)?;
        let is_deleted = self.index.get(path).is_some() && self.journal.tree().at(path).is_none();
        if !is_deleted || !self.role.is_two_way() || self.index.get(&list).is_none() {
            return None;
        }
        let file = self.disk.open(&list).ok()?;
        if self.disk.stat_file(&file).ok()?.size > MAX_LIST_BYTES {
            return None;
        }
        let names = read_all(&self.disk, &file).ok()?;
        names.split(|byte| *byte == b'\n').any(|name| name == path.name()).then_some(list)
    }

    /// Returns true if `path` is a list that git is about to replace.
    pub(super) fn is_locked_by_git(&self, path: &RelPath) -> bool {
        let has_lock = |directory: RelPath| directory.join(LOCK).is_ok_and(|lock| self.disk.stat(&lock).is_ok());
        is_list(path) && self.role.is_two_way() && path.parent().is_some_and(has_lock)
    }

    /// Returns true if `path` is an object in the repository of `list`, and a peer has deleted it.
    fn is_deleted_object(&self, list: &RelPath, path: &RelPath) -> bool {
        let objects = list.ancestors().nth(1).and_then(|repository| repository.join(b"objects").ok());
        objects.is_some_and(|objects| path.is_below(&objects))
            && self.journal.tree().at(path).is_none()
            && self.index.get(path).is_some_and(|known| known.content().is_some())
    }

    /// Takes the files of git that must stay as they are out of `paths`, which are about to be installed. Returns true if it has
    /// published a deleted one again.
    pub(super) fn keep_reftables(&mut self, paths: &mut BTreeSet<RelPath>) -> io::Result<bool> {
        let diverged: Vec<_> = self.diverged_lists().cloned().collect();
        let mut needed: Vec<(RelPath, Entry)> = Vec::new();
        paths.retain(|path| {
            let is_needed = match self.list_that_needs(path) {
                // Otherwise a newer list is on its way, and the deletion follows it.
                Some(list) => self.is_indexed_as_shown(&list) || diverged.contains(&list),
                None if diverged.iter().any(|list| self.stays_with(list, path)) => {
                    diverged.iter().any(|list| self.is_deleted_object(list, path))
                }
                None => return true,
            };
            if is_needed && let Some(known) = self.index.get(path) {
                needed.push((path.clone(), known.on_disk.entry.clone()));
            }
            false
        });
        if needed.is_empty() {
            return Ok(false);
        }
        let kept: Vec<_> = needed.iter().map(|(path, _)| path.clone()).collect();
        self.recall(Recall::Heads(&kept))?;
        let mut changes = Vec::new();
        for (path, entry) in needed {
            let deletions = self.journal.tree().heads(&path);
            changes.push(Change::new(path, Some(entry), deletions));
        }
        if let Err(error) = self.publish_before_install(changes)? {
            for path in kept {
                self.record_error(path, &error);
            }
        }
        Ok(true)
    }
}
