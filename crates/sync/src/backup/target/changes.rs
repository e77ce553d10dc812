//! Collects changes in any order, and makes the next tree from them.

use std::collections::BTreeMap;
use std::io;

use super::cursor::Cursor;
use super::layout::parent;
use crate::backup::catalog::encoding::{Input, put_bytes};
use crate::backup::catalog::{Body, Entry, Packs, Root, Trees, empty_listing, pair_up};
use crate::folder::FileSystem;
use crate::merge::RelPath;

/// The first byte of an encoded change.
const PUT: u8 = 0;
const DELETE: u8 = 1;

#[derive(Default)]
pub(super) struct Changes {
    top: Option<Entry>,
    directories: BTreeMap<RelPath, Directory>,
    bytes: usize,
}

#[derive(Default)]
struct Directory {
    /// The changes of its entries. They are encoded, because an [`Entry`] takes three times the memory.
    encoded: Vec<u8>,
    /// The new listings of its subdirectories.
    below: Vec<(Box<[u8]>, Below)>,
    /// True if it must exist, even if the tree lacks it. Deletions do not need that.
    is_needed: bool,
}

struct Below {
    body: Body,
    is_needed: bool,
}

/// What happens to one name.
enum Change {
    Put(Entry),
    Delete(Box<[u8]>),
}

impl Change {
    fn name(&self) -> &[u8] {
        match self {
            Self::Put(entry) => &entry.name,
            Self::Delete(name) => name,
        }
    }

    /// Returns true if the two changes of one name leave the same things in `.sync/new`.
    const fn repeats(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Put(a), Self::Put(b)) => a.listing().is_some() && b.listing().is_some(),
            (Self::Delete(_), Self::Delete(_)) => true,
            (Self::Put(_), Self::Delete(_)) | (Self::Delete(_), Self::Put(_)) => false,
        }
    }
}

impl Changes {
    pub(super) fn is_empty(&self) -> bool {
        self.top.is_none() && self.directories.is_empty()
    }

    /// Returns roughly how much the changes add to a pack.
    pub(super) const fn bytes(&self) -> usize {
        self.bytes
    }

    /// Makes `path` a directory, unless it is one.
    pub(super) fn need_directory(&mut self, path: &RelPath) {
        self.directories.entry(path.clone()).or_default().is_needed = true;
    }

    /// A directory keeps its entries. At the root, `entry` must be a directory.
    pub(super) fn put(&mut self, path: &RelPath, entry: &Entry) {
        let Some(parent) = path.parent() else {
            self.top = Some(entry.clone());
            return;
        };
        let directory = self.directories.entry(parent).or_default();
        let before = directory.encoded.len();
        directory.is_needed = true;
        directory.encoded.push(PUT);
        if *entry.name == *path.name() {
            entry.encode(&mut directory.encoded);
        } else {
            Entry { name: path.name().into(), ..entry.clone() }.encode(&mut directory.encoded);
        }
        self.bytes += directory.encoded.len() - before;
    }

    /// Like [`Self::put`], but a directory brings its own entries. `None` deletes the path, which is not the root.
    pub(super) fn replace(&mut self, path: &RelPath, entry: Option<&Entry>) {
        let Some(entry) = entry else { return self.delete(path) };
        self.put(path, entry);
        if entry.listing().is_some() {
            self.set_listing(path, Below { body: entry.body.clone(), is_needed: true });
        }
    }

    pub(super) fn delete(&mut self, path: &RelPath) {
        let encoded = &mut self.directories.entry(parent(path)).or_default().encoded;
        encoded.push(DELETE);
        put_bytes(encoded, path.name());
    }

    fn set_listing(&mut self, path: &RelPath, below: Below) {
        let directory = self.directories.entry(parent(path)).or_default();
        directory.is_needed |= below.is_needed;
        directory.below.push((path.name().into(), below));
    }

    /// Adds the listings of the changed tree to `packs`, which does not write them yet.
    pub(super) fn apply<D: FileSystem>(mut self, disk: &D, packs: &mut Packs, root: Root) -> io::Result<Root> {
        if self.is_empty() {
            return Ok(root);
        }
        let mut top = Trees { disk, packs }.top(root)?;
        let mut cursor = Cursor::default();
        // In this order, each directory comes after all that are below it.
        while let Some((path, directory)) = self.directories.pop_last() {
            let trees = Trees { disk, packs };
            let old = match cursor.find(&trees, root, &path)?.as_ref().and_then(Entry::listing) {
                Some(listing) => trees.listing(listing)?,
                None if directory.is_needed => Vec::new(),
                None => continue,
            };
            let is_needed = directory.is_needed;
            let entries = directory.merge(&path, old)?;
            let files = entries.iter().map(Entry::files).sum();
            let body = Body::Directory { listing: packs.add(disk, &entries), files };
            if path.is_root() {
                top.body = body;
            } else {
                self.set_listing(&path, Below { body, is_needed });
            }
        }
        if let Some(attributes) = self.top {
            top = Entry { body: top.body, ..attributes };
        }
        Ok(Root::add(packs, disk, top))
    }
}

impl Directory {
    /// Returns the new entries of the directory at `path`.
    fn merge(mut self, path: &RelPath, old: Vec<Entry>) -> io::Result<Vec<Entry>> {
        let changes = decode(path, &std::mem::take(&mut self.encoded))?;
        self.below.sort_by(|(a, _), (b, _)| a.cmp(b));
        let mut entries = Vec::with_capacity(old.len().max(changes.len()));
        let pairs = pair_up(old, changes, |old, change| old.name[..].cmp(change.name()));
        let pairs = pair_up(pairs, self.below, |(old, change), (name, _)| {
            let own = old.as_ref().map(|old| &old.name[..]).or_else(|| change.as_ref().map(Change::name));
            own.cmp(&Some(name))
        });
        for (pair, below) in pairs {
            let (old, change) = pair.unwrap_or_default();
            let is_replaced = match &change {
                Some(Change::Put(entry)) => entry.listing().is_none(),
                Some(Change::Delete(_)) => true,
                None => false,
            };
            let mut entry = changed(old, change);
            match below {
                Some((_, below)) if is_replaced && below.is_needed => return Err(contradiction(path)),
                Some((name, Below { body, .. })) if !is_replaced => {
                    let directory = entry.filter(|entry| entry.listing().is_some());
                    let directory = directory.unwrap_or_else(|| Entry::bare_directory(&name, empty_listing()));
                    entry = Some(Entry { body, ..directory });
                }
                Some(_) | None => {}
            }
            entries.extend(entry);
        }
        Ok(entries)
    }
}

fn changed(old: Option<Entry>, change: Option<Change>) -> Option<Entry> {
    match change {
        None => old,
        Some(Change::Delete(_)) => None,
        Some(Change::Put(entry)) if entry.listing().is_none() => Some(entry),
        Some(Change::Put(entry)) => {
            let kept = old.filter(|old| old.listing().is_some()).map(|old| old.body);
            Some(Entry {
                body: kept.unwrap_or_else(|| Body::Directory { listing: empty_listing(), files: 0 }),
                ..entry
            })
        }
    }
}

/// Returns one change for each name, sorted by name.
fn decode(path: &RelPath, encoded: &[u8]) -> io::Result<Vec<Change>> {
    let mut input = Input(encoded);
    let mut changes = Vec::new();
    while !input.is_empty() {
        let is_put = input.byte()? == PUT;
        changes.push(if is_put {
            Change::Put(Entry::decode(&mut input)?)
        } else {
            Change::Delete(input.bytes()?.into())
        });
    }
    // The last change of a name comes first, and stays.
    changes.reverse();
    changes.sort_by(|a, b| a.name().cmp(b.name()));
    if changes.array_windows().any(|[a, b]| a.name() == b.name() && !a.repeats(b)) {
        return Err(contradiction(path));
    }
    changes.dedup_by(|a, b| a.name() == b.name());
    Ok(changes)
}

/// The files in `.sync/new` might then not be those of the tree.
fn contradiction(directory: &RelPath) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, format!("the source has sent contradictory changes in {directory}"))
}
