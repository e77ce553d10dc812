//! Decides when a missing path counts as deleted.
//!
//! It must stay missing for a while, because editors save by renaming. Its directory must also be readable, because an unreadable
//! directory may still contain the file.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::time::Duration;

use super::renames::detect_rename;
use super::scanner::{Hashing, Scanner, missing_sync_dir_error};
use crate::engine::leftovers::may_be_lost;
use crate::engine::reftable;
use crate::engine::shared::Shared;
use crate::engine::todo::{Check, DEBOUNCE};
use crate::folder::{FileSystem, is_absent};
use crate::merge::RelPath;

/// Maximum time to wait for more files to disappear, so that related deletions are evaluated together.
const DELETE_WINDOW: Duration = Duration::from_secs(2);
/// Maximum time to wait for more files to disappear when many are already missing, because a mass deletion may be in progress.
const MASS_DELETE_WINDOW: Duration = Duration::from_secs(60);
const MANY_MISSING: usize = 10;

impl<F: FileSystem> Scanner<F> {
    /// Checks a path that does not exist on the disk.
    pub(super) fn check_missing(&mut self, shared: &mut Shared<F>, path: &RelPath, check: Check) {
        self.unlisted.remove(path);
        if shared.rules.has_level(path) {
            shared.rules.touch_level(path.clone());
        }
        if self.is_held_back(shared, path, check) || self.is_below_unlisted(path) || shared.rules.is_paused(path) {
            return;
        }
        // If `stat` succeeds, the file may exist under another spelling of its name. List its directory to find that spelling.
        if !check.is_second && shared.disk.stat(path).is_ok() {
            shared.todo.list_all(path.parent());
        }
        let tree = shared.journal.tree();
        let Some(known) = shared.index.get(path) else {
            // The path is missing and not in the index, so it was never published. Drop the queued creations at and below it.
            shared.todo.withdraw_entries(shared.clock.now, path);
            shared.retry_deleted_parents(path);
            return self.clear_path_error(shared, path);
        };
        if shared.rules.is_ignored(path, known.on_disk.entry.is_directory()) {
            return;
        }
        // An indexed path is missing. Normally this is published as a deletion, but not in these two cases:
        // - An incomplete backup or a power failure may have lost the file. It is then downloaded again.
        // - Peers have already deleted the path, and have not kept the local version as a conflict copy.
        let is_lost = shared.recovery.is_copy() || may_be_lost(shared, path, known);
        if is_lost || (tree.at(path).is_none() && !shared.is_live_version(known)) {
            // Peers receive no deletion for this path. The user may still have deleted paths below it, so check each of those separately.
            for below in shared.with_all_below(path).split_off(1) {
                shared.todo.ensure_check(below, check);
            }
            return shared.fetch_again(path.clone());
        }
        // The deletion of a table must follow git's new list, or a peer would publish the table again.
        let precedes_list =
            reftable::list_of(path).is_some_and(|list| shared.todo.checks().get(&list).is_some_and(|it| !it.is_second));
        if check.is_second && !precedes_list {
            self.missing.insert(path.clone());
        } else {
            self.check_later(shared, path.clone(), DEBOUNCE, Check { is_second: true, ..check });
        }
    }

    /// Treats the missing paths as deleted, unless they have reappeared or their directory cannot be listed.
    pub(super) fn commit_deletions(&mut self, shared: &mut Shared<F>) -> io::Result<()> {
        // A missing file may have been renamed, and its content is then being compared.
        let is_renamed = |hashing: &Hashing<F>| {
            detect_rename(shared, hashing.path(), &hashing.stamp).is_some()
                || (shared.index.has_transient_inodes() && shared.index.get(hashing.path()).is_none())
        };
        if self.missing.is_empty() || self.hashing.iter().any(is_renamed) {
            return Ok(());
        }
        // While files keep disappearing, wait for a limited time, so that related deletions are evaluated together.
        let now = shared.clock.now;
        let since = *self.missing_since.get_or_insert(shared.clock.now);
        let window = if self.missing.len() >= MANY_MISSING { MASS_DELETE_WINDOW } else { DELETE_WINDOW };
        if now < since + window
            && shared.todo.checks().values().any(|check| check.is_second && check.due <= now + DEBOUNCE)
        {
            return Ok(());
        }
        if shared.disk.find(&RelPath::private("events.jsonl"))?.is_none() {
            return Err(missing_sync_dir_error()); // removing the whole synchronised directory must not delete files on peers
        }
        self.missing_since = None;
        let mut lists = BTreeMap::new();
        let mut deleted = BTreeSet::new();
        for path in std::mem::take(&mut self.missing) {
            let is_missing = |at: &RelPath| !at.is_root() && matches!(shared.disk.find(at), Ok(None));
            // Find the topmost missing ancestor, because parent directories may be missing too.
            let top = path.ancestors().take_while(is_missing).last().unwrap_or_else(|| path.clone());
            let parent = top.parent().unwrap_or_default();
            if deleted.contains(&top) || deleted.contains(&parent) {
                deleted.insert(path);
                continue;
            }
            let names = lists.entry(parent.clone()).or_insert_with(|| {
                let names = shared.disk.names(&parent).map(BTreeSet::from_iter);
                names.map_err(|error| (is_absent(&error), error.to_string()))
            });
            match names {
                Ok(_) if shared.is_unmounted(&parent) => shared.todo.list(parent),
                Ok(names) if !names.contains(top.name()) => deleted.extend(shared.with_all_below(&path)),
                Ok(_) => shared.recheck(path),
                Err((true, _)) => shared.recheck(parent),
                Err((false, why)) => {
                    let why = why.clone();
                    shared.record_error_message(parent, why);
                }
            }
        }
        self.queue_deletions(shared, deleted);
        Ok(())
    }

    /// Queues the deletion of missing paths. Those that a power failure may have lost are downloaded again instead.
    pub(super) fn queue_deletions(&mut self, shared: &mut Shared<F>, mut deleted: BTreeSet<RelPath>) {
        let is_lost = |path: &RelPath| {
            shared.index.get(path).is_some_and(|known| may_be_lost(shared, path, known))
                && !shared.todo.unpublished().contains_key(path)
        };
        for path in deleted.extract_if(.., is_lost).collect::<Vec<_>>() {
            shared.fetch_again(path);
        }
        shared.delete(deleted);
    }
}
