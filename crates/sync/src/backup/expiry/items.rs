//! Lists, reads and removes the files of the store.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::ops::Range;

use super::retention::Cleaned;
use crate::backup::catalog::replace;
use crate::backup::old_items::Key;
use crate::folder::store::{self, CHUNKS, FILES, MANIFESTS, content_in, directories, item_path};
use crate::folder::{FileSystem, Manifest, Stat, Store, content_of, hash, is_absent};
use crate::merge::{ChunkId, ContentId, RelPath};

const BLOCK_BYTES: u64 = 4096;

/// How the files of the store are weighed.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Scale {
    /// Only their names are read.
    Unweighed,
    Bytes,
    /// For the space that a removal frees.
    Blocks,
}

#[derive(Clone, Copy, Default)]
struct Item {
    bytes: u64,
    /// A file of the plain copy has the same inode, so the item takes no space.
    is_linked: bool,
}

/// The files in `chunks` and `files`.
pub(super) struct Items {
    items: BTreeMap<Key, Item>,
    /// The names with a suffix: duplicates, and unfinished copies.
    others: Vec<(Key, RelPath)>,
    scale: Scale,
}

pub(super) const fn chunk_key(content: ContentId) -> Key {
    Key { kind: CHUNKS, content }
}

pub(super) const fn file_key(content: ContentId) -> Key {
    Key { kind: FILES, content }
}

impl Items {
    pub(super) fn list(disk: &impl FileSystem, scale: Scale) -> io::Result<Self> {
        let mut all = Self { items: BTreeMap::new(), others: Vec::new(), scale };
        for kind in [CHUNKS, FILES] {
            for directory in directories(kind) {
                for (name, item) in list_directory(disk, &directory, scale)? {
                    let Some(content) = content_in(&name) else { continue };
                    let key = Key { kind, content };
                    if !name.contains(&b'.') {
                        all.items.insert(key, item);
                    } else if let Ok(name) = str::from_utf8(&name) {
                        all.others.push((key, item_with_name(kind, name)));
                    }
                }
            }
        }
        Ok(all)
    }

    pub(super) fn count(&self) -> usize {
        self.items.len()
    }

    pub(super) fn has(&self, key: Key) -> bool {
        self.items.contains_key(&key)
    }

    pub(super) fn keys(&self) -> impl Iterator<Item = Key> {
        self.items.keys().copied()
    }

    pub(super) fn whole_files(&self) -> impl Iterator<Item = ContentId> {
        self.items.range(file_key(ContentId([0; 32]))..=file_key(ContentId([255; 32]))).map(|(key, _)| key.content)
    }

    pub(super) fn weight(&self, key: Key) -> u64 {
        match self.items.get(&key) {
            None | Some(Item { is_linked: true, .. }) => 0,
            Some(item) if self.scale == Scale::Blocks => item.bytes.next_multiple_of(BLOCK_BYTES),
            Some(item) => item.bytes,
        }
    }

    pub(super) fn is_linked(&self, key: Key) -> bool {
        self.items.get(&key).is_some_and(|item| item.is_linked)
    }

    /// Returns the result of removing all items but the `kept` ones.
    pub(super) fn count_garbage(&self, kept: &BTreeSet<Key>) -> Cleaned {
        let mut cleaned = Cleaned::default();
        for (key, item) in &self.items {
            let bytes = if item.is_linked { 0 } else { item.bytes };
            if kept.contains(key) {
                cleaned.left += bytes;
            } else {
                cleaned.contents += 1;
                cleaned.bytes += bytes;
            }
        }
        cleaned
    }

    /// Removes the unfinished copies, and the duplicates of the contents that are not needed.
    pub(super) fn remove_others(&self, disk: &impl FileSystem, is_needed: impl Fn(Key) -> bool) -> io::Result<()> {
        for (key, path) in &self.others {
            if path.name().ends_with(b".tmp") || !is_needed(*key) {
                store::remove(disk, path)?;
            }
        }
        Ok(())
    }
}

fn item_with_name(kind: &str, name: &str) -> RelPath {
    RelPath::private(&format!("{kind}/{}/{name}", &name[..1]))
}

fn list_directory(disk: &impl FileSystem, directory: &RelPath, scale: Scale) -> io::Result<Vec<(Box<[u8]>, Item)>> {
    let weighed = |(name, stat): (_, Stat)| (name, Item { bytes: stat.size, is_linked: stat.links > 1 });
    let listed = if scale == Scale::Unweighed {
        disk.names(directory).map(|names| names.into_iter().map(|name| (name, Item::default())).collect())
    } else {
        disk.list(directory).map(|entries| entries.into_iter().map(weighed).collect())
    };
    match listed {
        Err(error) if is_absent(&error) => Ok(Vec::new()),
        listed => listed,
    }
}

/// Returns `None` if the manifest is missing or damaged.
pub(super) fn manifest(disk: &impl FileSystem, content: ContentId) -> io::Result<Option<Manifest>> {
    Store::default().manifest(disk, content)
}

/// Returns the chunks of an item of `files`. Hashes it if its manifest is lost.
pub(super) fn chunks_of_file(disk: &impl FileSystem, content: ContentId) -> io::Result<Manifest> {
    if let Some(manifest) = manifest(disk, content)? {
        return Ok(manifest);
    }
    let path = item_path(FILES, content);
    hash(disk, &path, disk.stat(&path)?.size)
}

/// Returns `None` if the item has other bytes than those of `chunk` in that `range`.
pub(super) fn read_chunk(
    disk: &impl FileSystem,
    item: Key,
    chunk: ChunkId,
    range: &Range<u64>,
) -> io::Result<Option<Vec<u8>>> {
    let mut bytes = vec![0; (range.end - range.start) as usize];
    let len = disk.read_at(&disk.open(&item_path(item.kind, item.content))?, &mut bytes, range.start)?;
    Ok((len == bytes.len() && blake3::hash(&bytes) == chunk.0).then_some(bytes))
}

/// Stores a chunk as an item of its own, durably.
pub(super) fn write_chunk(disk: &impl FileSystem, chunk: ChunkId, bytes: &[u8]) -> io::Result<()> {
    replace(disk, &item_path(CHUNKS, content_of(chunk)), bytes)
}

pub(super) fn remove(disk: &impl FileSystem, item: Key) -> io::Result<()> {
    store::remove(disk, &item_path(item.kind, item.content))
}

pub(super) fn retain_manifests(disk: &impl FileSystem, is_needed: impl Fn(ContentId) -> bool) -> io::Result<()> {
    for directory in directories(MANIFESTS) {
        for (name, _) in list_directory(disk, &directory, Scale::Unweighed)? {
            if let Some(content) = content_in(&name)
                && let Ok(name) = str::from_utf8(&name)
                && (name.ends_with(".tmp") || !is_needed(content))
            {
                store::remove(disk, &item_with_name(MANIFESTS, name))?;
            }
        }
    }
    Ok(())
}

/// Makes the removals durable.
pub(super) fn flush(disk: &impl FileSystem) -> io::Result<()> {
    for directory in [CHUNKS, FILES, MANIFESTS].into_iter().flat_map(directories) {
        match disk.sync_directory(&directory) {
            Err(error) if is_absent(&error) => {}
            synced => synced?,
        }
    }
    Ok(())
}
