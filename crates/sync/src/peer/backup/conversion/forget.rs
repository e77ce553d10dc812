//! `forget` across a conversion.

use std::collections::BTreeSet;
use std::io;

use crate::backup::catalog::{Entry, Root};
use crate::backup::old_items::{Key, OldItems};
use crate::backup::reader::Reader;
use crate::engine::erased;
use crate::folder::store::{CHUNKS, FILES, item_path};
use crate::folder::{BackupDisk, Disk, FileSystem, Manifest, Store, content_of};
use crate::merge::{ContentId, History, RelPath};
use crate::peer::backup::runs::Ledger;
use crate::peer::home::Home;

/// Returns the paths that `forget` has logged in a link of format 1 since its last run. None is below another.
pub(in crate::peer) fn pending_forgets(link: &Home) -> Vec<RelPath> {
    let Ok(history) = link.read_log(false) else { return Vec::new() };
    // A `forget` that has reached the backup must not be repeated, because it would also erase the later versions.
    let last_run = Ledger::read(link).ok().and_then(|ledger| ledger.last).map(|run| run.time);
    let mut paths = BTreeSet::new();
    for event in history.events() {
        if event.change.forgets && last_run.is_none_or(|start| event.time > start) {
            paths.insert(event.change.path);
        } else if event.change.entry.is_some() && last_run.is_none() {
            // Without a record of the runs, only a later version shows that one has followed.
            paths.remove(&event.change.path);
        }
    }
    let is_top = |path: &&RelPath| !path.ancestors().any(|directory| paths.contains(&directory));
    paths.iter().filter(is_top).cloned().collect()
}

/// Erases the versions that the old log has at or below `paths`, also under their earlier names.
pub(super) fn erase(disk: &Disk, history: &History, list: &mut OldItems, paths: &[RelPath]) -> io::Result<()> {
    let is_selected = |path: &RelPath| paths.iter().any(|top| path == top || path.is_below(top));
    let mut contents = BTreeSet::new();
    let mut logged = BTreeSet::new();
    for (path, content) in history.file_versions().filter(|(path, _)| is_selected(path)) {
        contents.insert(content);
        logged.insert(path.clone());
    }
    for id in history.past_of(&logged).into_values().flatten() {
        contents.extend(history.get(&id).and_then(|event| event.change.entry?.content()));
    }
    // All empty files have the same content, which reveals nothing.
    contents.remove(&Manifest::default().content());
    if contents.is_empty() {
        return Ok(());
    }
    leave_needed(disk, &mut contents, &is_selected)?;
    erased::add(disk, &contents)?;

    // The store copies the chunks that other versions share out of an erased file. They must be listed before they exist.
    let mut store = Store::open(disk)?;
    for content in &contents {
        let Some(file) = list.items.get(&Key { kind: FILES, content: *content }).copied() else { continue };
        for (chunk, len) in store.manifest(disk, *content)?.unwrap_or_default().chunks {
            let key = Key { kind: CHUNKS, content: content_of(chunk) };
            let item = list.items.entry(key).or_insert(file);
            item.since = item.since.max(file.since);
            item.role = item.role.max(file.role);
            item.bytes = len.into();
        }
    }
    list.write(disk)?;
    store.forget(disk, &contents)?;

    let mut gone = Vec::new();
    for key in list.items.keys() {
        if disk.find(&item_path(key.kind, key.content))?.is_none() {
            gone.push(*key);
        }
    }
    list.release(disk, &gone)
}

/// Removes the contents from `contents` that the head has, or that a kept tree has at a path that is not selected.
fn leave_needed(
    disk: &Disk,
    contents: &mut BTreeSet<ContentId>,
    is_selected: &impl Fn(&RelPath) -> bool,
) -> io::Result<()> {
    let reader = Reader::open(disk.for_thread())?;
    let trees = reader.trees();
    let head = trees.top(reader.head.root)?;
    trees.walk(&RelPath::root(), &head, &mut |_, entry| {
        if let Some(content) = entry.content() {
            contents.remove(&content);
        }
        Ok(())
    })?;

    let roots: Vec<Root> = reader.records.kept().rev().map(|(_, run)| run.root).collect();
    let mut newer = head;
    for root in roots {
        let top = trees.top(root)?;
        trees.diff(&RelPath::root(), Some(&top), Some(&newer), &mut |path, old, _| {
            if is_selected(path) {
                return Ok(false);
            }
            if let Some(content) = old.and_then(Entry::content) {
                contents.remove(&content);
            }
            Ok(old.is_some())
        })?;
        newer = top;
    }
    Ok(())
}
