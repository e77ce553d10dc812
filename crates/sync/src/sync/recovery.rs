//! After a life that ended in the middle: what the disk has may be older than what is known, or than what the user has seen.

use std::collections::{BTreeMap, BTreeSet};
use std::io;

use super::Notice;
use super::index::Known;
use super::shared::Shared;
use crate::folder::{FileSystem, Kind, Stat, WHOLE, is_absent};
use crate::merge::{Change, Entry, Event, OnDisk, RelPath};
use netbelt_machines::mutant;

/// What a life that ended in the middle had taken out of the tree. The log knows it, or else it is a change that nobody has seen: it comes
/// back under another name.
fn rescue<F: FileSystem>(shared: &mut Shared<F>, aside: &RelPath) -> io::Result<()> {
    let Stat { size, mtime, .. } = shared.disk.stat(aside)?;
    if let Some(manifest) = shared.read_manifest(aside, size)?
        && shared.history.has_content(manifest.content())
    {
        shared.store.put_manifest(&shared.disk, &manifest)?;
        return shared.store.keep(&shared.disk, aside, manifest.content(), None, (size, mtime)).map(drop);
    }
    for number in 1.. {
        let path = RelPath::new(format!("rescued-{number}")).expect("it is a name");
        match shared.disk.rename_new(aside, &path) {
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {}
            renamed => {
                renamed?;
                shared.notices.push_back(Notice::Rescued { path });
                break;
            }
        }
    }
    Ok(())
}

/// What the last life was about to install goes, but for large contents that are there in part: they are gone on with.
pub(super) fn sweep_temps<F: FileSystem>(shared: &mut Shared<F>) -> io::Result<()> {
    let directory = RelPath::private("tmp");
    for (name, stat) in shared.disk.list(&directory)? {
        let text = std::str::from_utf8(&name).unwrap_or_default();
        let is_needed = |content| {
            shared.history.tree().iter().any(|(path, node)| {
                matches!(node.entry, Entry::File { content: other, .. } if other == content)
                    && shared.index.get(path).is_none_or(|known| !known.is.entry.is_alike(&node.entry))
            })
        };
        if !text.parse().is_ok_and(is_needed) {
            let path = RelPath::private(&format!("tmp/{text}"));
            let gone = match stat.kind {
                Kind::Directory => shared.disk.remove_directory(&path),
                Kind::File if text.starts_with('x') => rescue(shared, &path),
                Kind::File | Kind::Symlink | Kind::Other(_) => shared.disk.remove_file(&path),
            };
            gone.or_else(|error| if is_absent(&error) { Ok(()) } else { Err(error) })?;
        }
    }
    Ok(())
}

/// What the last life did and had not noted.
pub(super) fn remember<F: FileSystem>(shared: &mut Shared<F>) {
    if shared.lost_power {
        shared.recovery.old_paths = shared.history.paths().into_iter().map(|path| (path, Vec::new())).collect();
    }
    remember_own_events(shared);
    let (begun, mut placed) = (shared.index.begun.clone(), std::mem::take(&mut shared.index.placed));
    if shared.lost_power {
        placed.clear(); // the file may be newer than what it says of the disk
    }
    for path in &begun {
        let new = placed.get(path);
        let known = shared.index.get(path).cloned();
        let base = known.as_ref().map(|known| known.is.base.clone()).unwrap_or_default();
        if let Some(known) = known.filter(|known| known.stamp.is_some()) {
            let is_there = matches!(shared.as_known(path), Ok(Some(_)));
            let is_taken = !is_there
                && (is_kept(shared, path, &known).unwrap_or(true) || is_moved(shared, path, &known, &begun, &placed));
            if !is_taken || mutant!("sync_trusts_the_index_after_a_kill") {
                // The peer did not replace this text, or the user had changed it just before. In the second case the user has
                // seen both texts.
                let seen = new.into_iter().flat_map(|new| &new.is.base);
                let base: BTreeSet<_> = known.is.base.iter().chain(seen).copied().collect();
                let is = OnDisk { base: base.into_iter().collect(), ..known.is };
                shared.index.put(path.clone(), Known { is, ..known });
                continue;
            }
            // The peer has taken it away. Whatever the user has done there since, he has not done it to that.
            shared.index.take_away(path);
            shared.index.record_origin(&shared.history, path, &known);
            shared.todo.wanted.insert(path.clone());
            // No listing tells what is gone from a directory that is not known.
            shared.with_all_below(path).into_iter().for_each(|below| shared.look_again(below));
        }
        if let Some(new) = new {
            // The user has seen what got its place there. So a text that is there now replaces it.
            shared.index.put(path.clone(), new.clone());
            shared.todo.wanted.insert(path.clone());
            shared.look_again(path.clone()); // no listing tells that it is gone if its directory is not known
            continue;
        }
        shared.recovery.old_paths.entry(path.clone()).or_insert(base);
    }
}

/// What this device has told was on its disk then, or was not there any more.
fn remember_own_events<F: FileSystem>(shared: &mut Shared<F>) {
    let noted = shared.index.noted.map_or(usize::MAX, |noted| usize::try_from(noted).unwrap_or(usize::MAX));
    let own: Vec<_> = shared.history.events_from(noted).filter(|event| event.author == shared.author).collect();
    for Event { id, change: Change { path, entry, .. }, .. } in own {
        if !entry.as_ref().is_some_and(Entry::is_directory) {
            shared.with_all_below(&path).iter().for_each(|gone| drop(shared.index.remove(gone)));
        }
        shared.todo.wanted.insert(path.clone());
        shared.index.begun.remove(&path);
        let Some(entry) = entry else { continue }; // if something is there again, it is new
        let is = OnDisk { entry, base: vec![id] };
        shared.index.put(path.clone(), Known { is, stamp: None, is_fresh: true, is_unsure: true, is_held: false });
        shared.look_again(path); // no listing tells that it is gone if its directory is not known
    }
}

/// Whether what was at a path is in the store: then it was the peer that took it away. Of a large content, that has only what its successors
/// lack.
fn is_kept<F: FileSystem>(shared: &Shared<F>, path: &RelPath, known: &Known) -> io::Result<bool> {
    let Entry::File { content, size, .. } = known.is.entry else { return Ok(true) };
    let is_whole = shared.store.has_content(&shared.disk, content)?;
    if is_whole || size <= WHOLE {
        return Ok(is_whole);
    }
    let Some(manifest) = shared.store.manifest(&shared.disk, content)? else { return Ok(true) };
    let (mut living, seen) = (BTreeSet::new(), shared.history.seen_with(&known.is.base));
    for event in shared.history.events_of(path) {
        let Some(Entry::File { content: newer, size, .. }) = event.change.entry else { continue };
        if newer != content && size > WHOLE && !seen.contains(&event.id) {
            // Without a manifest, this content was never here, and so replaced nothing.
            let newer = shared.store.manifest(&shared.disk, newer)?;
            living.extend(newer.into_iter().flat_map(|newer| newer.chunks).map(|(chunk, _)| chunk));
        }
    }
    let mut gone = manifest.chunks.iter().filter(|(chunk, _)| !living.contains(chunk));
    gone.try_fold(true, |is_kept, (chunk, _)| Ok(is_kept && shared.store.has_chunk(&shared.disk, *chunk)?))
}

/// Whether what was at a path is at another one of these: the peer has moved it.
fn is_moved<F: FileSystem>(
    shared: &mut Shared<F>,
    path: &RelPath,
    known: &Known,
    begun: &BTreeSet<RelPath>,
    placed: &BTreeMap<RelPath, Known>,
) -> bool {
    let (Entry::File { content, size, .. }, Some(stamp)) = (&known.is.entry, known.stamp) else { return true };
    if placed.values().any(|new| new.stamp.is_some_and(|new| new.inode == stamp.inode)) {
        return true;
    }
    if matches!(shared.disk.find(path), Ok(Some(there)) if there.inode == stamp.inode) {
        return false;
    }
    begun.iter().filter(|other| *other != path).any(|other| {
        let Ok(Some(there)) = shared.disk.find(other) else { return false };
        there.inode == stamp.inode
            || (there.kind, there.size) == (Kind::File, *size)
                && shared.has_content(other, *size, *content).unwrap_or(true)
    })
}
