//! Builds a new directory with its small files under one temporary name, and renames it into place. The plan does the other steps, and
//! all of them after a failure.

use std::collections::{BTreeMap, BTreeSet};
use std::io;

use netbelt_wire::mutant;

use super::installer::Installer;
use crate::engine::flush::MAX_SINGLE_FLUSHES;
use crate::engine::index::{IndexEntry, Stamp};
use crate::engine::shared::Shared;
use crate::engine::transfer::fetch::Fetches;
use crate::folder::{FileSystem, Kind};
use crate::merge::{Entry, EventId, OnDisk, RelPath, Step};

/// Fewer entries are not worth a flush of the whole file system. Tests have small directories.
const MIN_ENTRIES: usize = if cfg!(test) { 2 } else { 2 * MAX_SINGLE_FLUSHES };
/// Limits the time in which no other work can run.
const MAX_ENTRIES: usize = 2500;

/// The entries of a new directory, starting with itself. Each comes after its parent.
type Entries<'a> = Vec<(&'a RelPath, &'a Entry, &'a Vec<EventId>)>;

/// Executes those of `steps` that fill new directories, and returns their paths.
pub(super) fn install_all<'a, F: FileSystem>(
    shared: &mut Shared<F>,
    installer: &mut Installer,
    fetches: &Fetches<F>,
    steps: impl Iterator<Item = &'a Step>,
) -> io::Result<BTreeSet<RelPath>> {
    let is_ready =
        |path: &RelPath, entry: &Entry| fetches.bytes_of(entry).is_some() && !installer.staged.contains_key(path);
    let trees = select(shared, steps, is_ready);
    let mut built = Vec::new();
    let mut done = BTreeSet::new();
    for entries in trees {
        let temp = shared.scratch.new_temp_tree();
        match build(&shared.disk, fetches, &temp, &entries) {
            Ok(indexed) => built.push((temp, indexed)),
            Err(_) => drop(remove_tree(&shared.disk, &temp)), // otherwise the next start removes it
        }
    }
    if !built.is_empty() && !mutant!("sync_installed_before_durable") {
        shared.disk.sync_all()?;
    }
    let parents: BTreeSet<_> = built.iter().filter_map(|(_, indexed)| indexed[0].0.parent()).collect();
    for (temp, indexed) in built {
        let top = &indexed[0].0;
        if shared.index.begin_tree(&shared.disk, shared.indexed_events(), &temp, &indexed).is_ok() {
            if shared.disk.rename_new(&temp, top).is_ok() {
                for (path, known) in indexed {
                    installer.index_installed(shared, &path, known);
                    done.insert(path);
                }
                continue;
            }
            shared.index.cancel_placement(&shared.disk)?;
        }
        let _ = remove_tree(&shared.disk, &temp);
    }
    // If a power failure undid a rename, the next start would remove the directory with the user's files in it.
    if parents.len() > MAX_SINGLE_FLUSHES || parents.iter().any(|parent| shared.disk.sync_directory(parent).is_err()) {
        shared.disk.sync_all()?;
    }
    Ok(done)
}

/// Groups the steps by their topmost new directory. A plan has its directories first, in the order of their paths.
fn select<'a, F: FileSystem>(
    shared: &Shared<F>,
    steps: impl Iterator<Item = &'a Step>,
    is_ready: impl Fn(&RelPath, &Entry) -> bool,
) -> Vec<Entries<'a>> {
    let mut trees = Vec::<Entries<'a>>::new();
    let mut tree_of = BTreeMap::new();
    for step in steps.take(MAX_ENTRIES) {
        let Step::Install { path, entry, instead_of: None, heads } = step else { continue };
        let tree = tree_of.get(&path.parent().unwrap_or_default()).copied();
        match (entry, tree) {
            (Entry::Directory { mode }, _) if mode & 0o700 == 0o700 && shared.index.get(path).is_none() => {
                trees.extend(tree.is_none().then(Vec::new));
                let tree = tree.unwrap_or(trees.len() - 1);
                tree_of.insert(path, tree);
                trees[tree].push((path, entry, heads));
            }
            (Entry::File { .. }, Some(tree)) if is_ready(path, entry) => trees[tree].push((path, entry, heads)),
            (Entry::Directory { .. } | Entry::File { .. } | Entry::Symlink { .. }, _) => {}
        }
    }
    let has_place = |parent: RelPath| {
        (parent.is_root() || shared.index.get(&parent).is_some_and(|known| known.on_disk.entry.is_directory()))
            && shared.disk.creates_alike(&parent, &RelPath::private("tmp"))
    };
    trees.retain(|entries| entries.len() > 1 && entries[0].0.parent().is_some_and(has_place));
    let are_enough = trees.iter().map(Vec::len).sum::<usize>() >= MIN_ENTRIES;
    if are_enough && shared.disk.can_sync_all(&RelPath::private("tmp")) { trees } else { Vec::new() }
}

/// Returns the final paths with their index entries. A rename of the directory does not change the stamps of its files.
fn build<F: FileSystem>(
    disk: &F,
    fetches: &Fetches<F>,
    temp: &RelPath,
    entries: &Entries<'_>,
) -> io::Result<Vec<(RelPath, IndexEntry)>> {
    let create = |&(path, entry, heads): &(&RelPath, &Entry, &Vec<EventId>)| {
        let at = temp.with_suffix(&path.as_bytes()[entries[0].0.as_bytes().len()..]);
        match *entry {
            Entry::File { mode, mtime, .. } => {
                let file = disk.create(&at)?;
                disk.write_at(&file, fetches.bytes_of(entry).expect("only ready files are selected"), 0)?;
                disk.set_attributes(&file, mode, mtime)?;
            }
            Entry::Directory { mode } => disk.make_directory(&at, mode)?,
            Entry::Symlink { .. } => unreachable!("no link is selected"),
        }
        let on_disk = OnDisk { entry: entry.clone(), base: heads.clone() };
        let stamp = Some(Stamp::of(&disk.stat(&at)?));
        Ok((path.clone(), IndexEntry::changed(on_disk, stamp, false)))
    };
    let mut indexed = entries.iter().map(create).collect::<io::Result<Vec<_>>>()?;
    indexed[0].1.stamp = Some(Stamp::of(&disk.stat(temp)?)); // by this, an earlier release sees that the rename has not happened
    Ok(indexed)
}

pub(in crate::engine) fn remove_tree(disk: &impl FileSystem, directory: &RelPath) -> io::Result<()> {
    for (name, stat) in disk.list(directory)? {
        let path = directory.with_suffix(&[b"/", &*name].concat());
        if stat.kind == Kind::Directory { remove_tree(disk, &path) } else { disk.remove_file(&path) }?;
    }
    disk.remove_directory(directory)
}
