//! Finds the earlier name of a path. Runs record no renames, so the contents show them.

use std::collections::BTreeSet;
use std::io;

use crate::backup::catalog::{Body, Entry, Root, Trees, pair_up};
use crate::folder::FileSystem;
use crate::merge::RelPath;

/// Returns the name in the tree `before` of a path that is new in `after`. Returns `None` unless exactly one vanished path fits.
pub(crate) fn former_path<D: FileSystem>(
    trees: &Trees<'_, D>,
    before: Root,
    after: Root,
    path: &RelPath,
) -> io::Result<Option<RelPath>> {
    // A file may have been renamed with one of its directories, and edited too. So the outermost new directory is tried first.
    let mut new = Vec::new();
    for at in [path.clone()].into_iter().chain(path.ancestors()) {
        if trees.find(before, &at)?.is_some() {
            break;
        }
        new.extend(trees.find(after, &at)?.map(|entry| (at, entry)));
    }
    while let Some((at, entry)) = new.pop() {
        let mut origins = BTreeSet::new();
        let mut visit = |from: &RelPath, old: Option<&Entry>, new: Option<&Entry>| {
            if let (Some(old), None) = (old, new)
                && is_origin(trees, old, &entry)?
                && let Some(former) = path.renamed(&at, from)
                && trees.find(before, &former)?.is_some()
            {
                origins.insert(former);
            }
            Ok(old.is_some())
        };
        trees.diff(&RelPath::root(), Some(&trees.top(before)?), Some(&trees.top(after)?), &mut visit)?;
        if origins.len() == 1 {
            return Ok(origins.pop_first());
        }
    }
    Ok(None)
}

/// Returns true if `old` looks like `new` before a rename.
fn is_origin<D: FileSystem>(trees: &Trees<'_, D>, old: &Entry, new: &Entry) -> io::Result<bool> {
    match (&old.body, &new.body) {
        // A rename keeps the time, which tells a file from an unrelated one with the same content.
        (Body::File { .. } | Body::Symlink { .. }, _) => Ok(old.body == new.body && old.mtime == new.mtime),
        (Body::Directory { listing: old, .. }, Body::Directory { listing: new, .. }) => {
            let pairs = pair_up(trees.listing(*old)?, trees.listing(*new)?, |old, new| old.name.cmp(&new.name));
            let mut common = pairs.filter_map(|(old, new)| old.zip(new));
            Ok(common.any(|(old, new)| old.files() > 0 && old == new))
        }
        (Body::Directory { .. } | Body::Special(_), _) => Ok(false),
    }
}
