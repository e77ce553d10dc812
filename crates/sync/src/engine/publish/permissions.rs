//! Merges a permission change of a file with a concurrent edit by another peer.
//!
//! The two changes conflict, so one of them first becomes a conflict copy. The peers that made the changes then publish two events. The
//! first event gives the file the new content and the new permissions. The second event deletes the conflict copy.

use std::collections::BTreeSet;

use crate::engine::shared::Shared;
use crate::folder::FileSystem;
use crate::merge::{Change, Entry, Event, RelPath};

/// Returns changes that resolve each conflict between a `chmod` and an edit of the same file. Skips a conflict unless this device made the
/// `chmod` or the edit. Call this only after all later changes of these files have arrived. Otherwise, resolving a conflict could bring
/// back a deleted file.
pub(in crate::engine) fn combine<F: FileSystem>(shared: &Shared<F>) -> Vec<Change> {
    let paths: BTreeSet<_> = shared.journal.tree().conflicts().map(|(_, of)| of).collect();
    paths
        .into_iter()
        .filter(|path| !shared.rules.is_ignored(path, false))
        .filter_map(|path| combine_at(shared, path))
        .flatten()
        .collect()
}

fn combine_at<F: FileSystem>(shared: &Shared<F>, path: &RelPath) -> Option<[Change; 2]> {
    let tree = shared.journal.tree();
    let heads = tree.heads(path);
    let [a, b] =
        heads.iter().map(|id| shared.journal.history().get(id)).collect::<Option<Vec<_>>>()?.try_into().ok()?;
    let is_own = |event: &Event| shared.journal.is_from_this_device(event) && event.change.path == *path;
    if !is_own(&a) && !is_own(&b) {
        return None;
    }
    let combined = with_permissions(shared, &a, &b).or_else(|| with_permissions(shared, &b, &a))?;
    let (copy, _) = tree.conflicts().find(|(copy, of)| {
        let is_one = |event: &Event| event.change.entry == tree.at(copy).map(|node| node.entry.clone());
        *of == path && (is_one(&a) || is_one(&b))
    })?;
    let change = |path: &RelPath, entry| {
        let replaces = tree.heads(path);
        Change::new(path.clone(), entry, replaces)
    };
    Some([change(path, Some(combined)), change(copy, None)])
}

/// Returns a file with the content of event `edit` and the permissions of event `other`. Returns `None` unless `other` is just a `chmod`.
fn with_permissions<F: FileSystem>(shared: &Shared<F>, edit: &Event, other: &Event) -> Option<Entry> {
    let (Some(Entry::File { content, size, mode, mtime }), Some(after)) = (&edit.change.entry, &other.change.entry)
    else {
        return None;
    };
    let Entry::File { mode: new_mode, .. } = after else { return None };
    let is_before = |event: &Event| {
        let before = &event.change.entry;
        matches!(before, Some(before @ Entry::File { mode: old, .. }) if before.is_alike(after) && old == mode && old != new_mode)
    };
    // The `chmod` applies to an older version, and the file may have been saved several times since then. Search backwards from `edit` for
    // that version. Return `None` if one of the saves resolved a conflict, because the losing versions must remain conflict copies.
    let mut replaced = edit.change.replaces.clone();
    loop {
        let versions: Vec<_> = replaced.iter().filter_map(|id| shared.journal.history().get(id)).collect();
        let entries = || versions.iter().map(|version| version.change.entry.as_ref());
        let first = entries().next()??;
        if !entries().all(|entry| entry.is_some_and(|entry| entry.is_alike(first))) {
            return None;
        }
        if versions.iter().any(|version| other.change.replaces.contains(&version.id) && is_before(version)) {
            return Some(Entry::File { content: *content, size: *size, mode: *new_mode, mtime: *mtime });
        }
        let before: BTreeSet<_> = versions.into_iter().flat_map(|version| version.change.replaces).collect();
        replaced = before.into_iter().collect();
    }
}
