//! Finds the contents that `forget` erases.

use std::collections::BTreeSet;
use std::io;

use crate::backup::catalog::{Entry, Records, Root, Trees};
use crate::backup::reader::former_path;
use crate::folder::FileSystem;
use crate::merge::{ContentId, RelPath, WallTime};

/// A rename keeps both of these.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Version {
    content: ContentId,
    mtime: WallTime,
}

/// A file of the earlier tree that the later one lacks, or has with another content.
struct Leaving {
    path: RelPath,
    version: Version,
    is_empty: bool,
    is_replaced: bool,
}

fn version(entry: Option<&Entry>) -> Option<Version> {
    entry.and_then(|entry| Some(Version { content: entry.content()?, mtime: entry.mtime }))
}

fn is_selected(names: &BTreeSet<RelPath>, path: &RelPath) -> bool {
    names.contains(path) || names.contains(&RelPath::root()) || path.ancestors().any(|above| names.contains(&above))
}

/// Adds the contents that the kept runs have at or below `path`, also under earlier names. Then removes from `contents` those that the
/// head has, or that a kept run has elsewhere.
pub(super) fn select(
    trees: &Trees<'_, impl FileSystem>,
    records: &Records,
    head: Root,
    path: &RelPath,
    contents: &mut BTreeSet<ContentId>,
) -> io::Result<()> {
    // Going back in time, the path gains its former names. `names` also has those of the single files that were moved into it.
    let mut own_names = BTreeSet::from([path.clone()]);
    let mut names = own_names.clone();
    let mut needed = BTreeSet::new();
    let mut later = head;
    for (_, run) in records.kept().rev() {
        for name in own_names.clone() {
            if let Some(former) = former_path(trees, run.root, later, &name)? {
                own_names.insert(former.clone());
                names.insert(former);
            }
        }

        let mut arrived = BTreeSet::new();
        let mut leaving = Vec::new();
        trees.diff(&RelPath::root(), Some(&trees.top(run.root)?), Some(&trees.top(later)?), &mut |at, old, new| {
            if old.and_then(Entry::content) != new.and_then(Entry::content) {
                if is_selected(&names, at) {
                    arrived.extend(version(new));
                }
                if let Some(version) = version(old) {
                    let is_empty = old.and_then(Entry::size) == Some(0);
                    leaving.push(Leaving { path: at.clone(), version, is_empty, is_replaced: new.is_some() });
                }
            }
            Ok(true)
        })?;
        for file in leaving {
            if is_selected(&names, &file.path) {
                contents.insert(file.version.content);
            } else if !file.is_replaced && !file.is_empty && arrived.contains(&file.version) {
                contents.insert(file.version.content);
                names.insert(file.path);
            } else {
                needed.insert(file.version.content);
            }
        }
        later = run.root;
    }
    contents.retain(|content| !needed.contains(content));
    trees.reach([head], |content, _| {
        contents.remove(&content);
    })?;
    Ok(())
}
