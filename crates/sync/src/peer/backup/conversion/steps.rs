//! The writes of a conversion, in their order.

use std::collections::BTreeSet;
use std::{fs, io};

use netbelt_wire::time::Time;

use super::{items, room};
use crate::backup::old_items::OldItems;
use crate::backup::target::FirstTree;
use crate::engine::{Clock, Flush, RUN_MARK};
use crate::folder::store::item_path;
use crate::folder::{COPIES, Disk, FileSystem, Kind, Store, copied, copy_of, hash, is_absent, is_full};
use crate::merge::{ContentId, RelPath};
use crate::peer::backup::runs::has_old_log;
use crate::peer::clock::wall_time;
use crate::peer::error::{Error, cannot};
use crate::peer::home::Home;
use crate::peer::trusted_clock::TrustedClock;

/// Makes `home` a backup of `source` in format 2. The caller has the lock. This also serves a `.sync` that has only just been created.
pub(in crate::peer) fn convert(home: &Home, tree: &mut FirstTree, source: String) -> Result<(), Error> {
    // A second conversion would replace the catalog.
    if !home.stores_trees()? {
        let disk = home.disk()?;
        let failed = cannot("convert", &home.root);
        // Only the old versions need it, and an adopted copy has none.
        let present = if has_old_log(home) { contents_of(&disk, tree).map_err(&failed)? } else { BTreeSet::new() };
        let mut room = room::Room::new(home, &disk, &present)?;
        loop {
            match prepare(home, &disk, tree, &present) {
                Err(error) if is_full(&error) && room.make().map_err(&failed)? => {}
                prepared => break prepared.map_err(&failed)?,
            }
        }
    }
    home.set_stores_trees(source)
}

/// Makes all durable that format 2 needs. An earlier release can still use the directory afterwards.
fn prepare(home: &Home, disk: &Disk, tree: &mut FirstTree, present: &BTreeSet<ContentId>) -> io::Result<()> {
    if !has_old_log(home) {
        return tree.establish(disk);
    }
    // This corrects the ages of the versions that were stored while the clock was behind.
    TrustedClock::open(Disk::open(&home.root)?, Clock { now: Time::ZERO, wall: wall_time() });
    let mut store = Store::open(disk)?;
    let copies = store_copies(disk, &mut store)?;
    store_leftovers(home, disk, &mut store)?;
    store.remove_all_twins(disk)?;

    // This also restores the manifests of the present files, through which the old versions find their chunks.
    tree.establish(disk)?;
    let mut list = items::list(home, disk, present)?;
    // The copy of a current file is no old version, and must not displace one.
    list.items.retain(|key, _| !(copies.contains(&key.content) && present.contains(&key.content)));
    flush_items(disk, &list)?;
    list.write(disk)
}

fn contents_of(disk: &Disk, tree: &FirstTree) -> io::Result<BTreeSet<ContentId>> {
    let trees = tree.trees(disk);
    let mut contents = BTreeSet::new();
    trees.walk(&RelPath::root(), &trees.top(tree.root())?, &mut |_, entry| {
        contents.extend(entry.content());
        Ok(())
    })?;
    Ok(contents)
}

/// Moves the files of `.sync/copies` into the store. Returns the contents that the store has lacked.
fn store_copies(disk: &Disk, store: &mut Store) -> io::Result<BTreeSet<ContentId>> {
    let mut added = BTreeSet::new();
    for content in copied(disk)? {
        let path = copy_of(content);
        let stat = disk.stat(&path)?;
        if store.whole_file(disk, content).is_none() {
            added.insert(content);
        }
        store.keep(disk, &path, content, None, (stat.size, stat.mtime))?;
    }
    let _ = disk.remove_directory(&RelPath::private(COPIES)); // most backups have none
    Ok(added)
}

/// Moves the versions that a kill has left in `.sync/tmp` into the store, and removes the unfinished downloads.
fn store_leftovers(home: &Home, disk: &Disk, store: &mut Store) -> io::Result<()> {
    let entries = match disk.list(&RelPath::private("tmp")) {
        Err(error) if is_absent(&error) => Vec::new(),
        entries => entries?,
    };
    for (name, stat) in entries {
        let Ok(name) = str::from_utf8(&name) else { continue };
        let inside = format!("tmp/{name}");
        let path = RelPath::private(&inside);
        match stat.kind {
            // The mark shows the old reader that the log is ahead of the last run.
            Kind::File if name.starts_with(RUN_MARK) => {}
            Kind::File if name.starts_with('x') => {
                let manifest = hash(disk, &path, stat.size)?;
                store.put_manifest(disk, &manifest)?;
                store.keep(disk, &path, manifest.content(), None, (stat.size, stat.mtime))?;
            }
            // A leftover that stays only takes space.
            Kind::Directory => drop(fs::remove_dir_all(home.file(&inside))),
            Kind::File | Kind::Symlink | Kind::Other(_) => drop(disk.remove_file(&path)),
        }
    }
    Ok(())
}

/// Neither a run that was cut nor `sync-peer run` has flushed its old versions.
fn flush_items(disk: &Disk, list: &OldItems) -> io::Result<()> {
    let device = disk.stat(&RelPath::root())?.device;
    let mut flush = Flush::new(disk);
    for key in list.items.keys() {
        let path = item_path(key.kind, key.content);
        flush.add_entry(device, &path)?;
        flush.add_name(device, &path)?;
    }
    // An old version keeps its owner, who may be root.
    let failure = flush.finish()?.into_values().find(|error| error.kind() != io::ErrorKind::PermissionDenied);
    failure.map_or(Ok(()), Err)
}
