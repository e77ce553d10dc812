//! Garbage collection for the store of old versions: lists its files, and selects those to remove.

use std::collections::BTreeSet;
use std::io;
use std::ops::Range;

use super::file_system::{FileSystem, is_absent};
use super::manifest::content_of;
use super::store::{CHUNKS, FILES, MANIFESTS, Store, contents_in, directories, item_path, refresh, remove};
use crate::merge::{ContentId, RelPath, WallTime};

/// A list of all files in the store of old versions. It is built one directory at a time, so that other work can run in between.
#[derive(Clone, Debug)]
pub struct Inventory {
    unlisted: Vec<(&'static str, RelPath)>,
    items: Vec<Item>,
}

/// One file in the store of old versions: a chunk, a whole file, or a list of chunks (manifest).
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Item {
    /// Time at which the item was stored, or at which its age was last reset to zero.
    pub since: WallTime,
    kind: &'static str,
    content: ContentId,
    pub bytes: u64,
}

impl Default for Inventory {
    fn default() -> Self {
        let all = [CHUNKS, FILES, MANIFESTS].into_iter();
        Self {
            unlisted: all.flat_map(|kind| directories(kind).map(move |path| (kind, path))).collect(),
            items: Vec::new(),
        }
    }
}

impl Item {
    pub(crate) fn is_manifest(&self) -> bool {
        self.kind == MANIFESTS
    }
}

impl Inventory {
    /// Lists the whole store at once.
    pub(crate) fn of(disk: &impl FileSystem) -> io::Result<Self> {
        let mut inventory = Self::default();
        while inventory.work(disk)? {}
        Ok(inventory)
    }

    /// Resets the age of the items from these times, and keeps their order. Skips those of other users.
    pub(crate) fn renew(mut self, disk: &impl FileSystem, times: &Range<WallTime>) -> io::Result<()> {
        self.items.retain(|item| times.contains(&item.since));
        self.items.sort_unstable();
        self.items.iter().try_for_each(|item| match refresh(disk, &item_path(item.kind, item.content)) {
            Err(error) if is_absent(&error) || error.kind() == io::ErrorKind::PermissionDenied => Ok(()),
            refreshed => refreshed,
        })
    }

    /// Lists the next directory. Returns false if no directory is left.
    pub fn work<F: FileSystem>(&mut self, disk: &F) -> io::Result<bool> {
        let Some((kind, directory)) = self.unlisted.last() else { return Ok(false) };
        let contents = contents_in(disk, directory)?.into_iter();
        self.items.extend(contents.map(|(content, stat)| Item { since: stat.ctime, kind, content, bytes: stat.size }));
        self.unlisted.pop();
        Ok(true)
    }

    pub(crate) fn leave_out(&mut self, contents: &BTreeSet<ContentId>) {
        self.items.retain(|item| !contents.contains(&item.content));
    }

    /// Returns the time of each item, and true if it is a manifest.
    pub(crate) fn times(&self) -> impl Iterator<Item = (WallTime, bool)> {
        self.items.iter().map(|item| (item.since, item.kind == MANIFESTS))
    }

    /// Returns the total size of the listed items.
    pub fn bytes(&self) -> u64 {
        self.items.iter().map(|item| item.bytes).sum()
    }

    /// Returns false if [`Self::garbage`] would select nothing.
    pub(crate) fn exceeds(&self, since: WallTime, max_bytes: u64) -> bool {
        self.bytes() > max_bytes || self.items.iter().any(|item| item.since < since)
    }

    /// Selects the stored items to remove. First selects all items that were stored before the time `since`. Then selects further items,
    /// oldest first, until the total size of the remaining items is at most `max_bytes`.
    ///
    /// An item that alone exceeds `max_bytes` takes priority over the oldest items, because keeping it would evict all others.
    ///
    /// Two kinds of item are never selected: the data of the file versions in `needed`, and the chunk lists of current files.
    pub fn garbage<F: FileSystem>(
        mut self,
        disk: &F,
        store: &Store,
        since: WallTime,
        max_bytes: u64,
        needed: &BTreeSet<ContentId>,
        is_in_tree: impl Fn(ContentId) -> bool,
    ) -> io::Result<Vec<Item>> {
        let mut parts = needed.clone();
        for content in needed {
            for (chunk, _) in store.manifest(disk, *content)?.unwrap_or_default().chunks {
                parts.insert(content_of(chunk));
                parts.extend(store.files_with(chunk).map(|(content, _)| content));
            }
        }
        let mut bytes = self.bytes();
        self.items.sort_unstable_by(|a, b| (a.bytes <= max_bytes, a).cmp(&(b.bytes <= max_bytes, b)));
        self.items.retain(|item| {
            let is_needed = parts.contains(&item.content) || (item.kind == MANIFESTS && is_in_tree(item.content));
            let is_garbage = !is_needed && (item.since < since || bytes > max_bytes);
            bytes -= if is_garbage { item.bytes } else { 0 };
            is_garbage
        });
        Ok(self.items)
    }
}

impl Store {
    /// Returns for each item whether a program has it open for writing, or has made a write that is not reported yet.
    pub fn are_open<F: FileSystem>(&self, disk: &F, items: &[Item]) -> io::Result<Vec<bool>> {
        self.are_open_by(disk, items, |files| disk.have_writers(files))
    }

    pub(crate) fn are_open_by<F: FileSystem>(
        &self,
        disk: &F,
        items: &[Item],
        have_writers: impl Fn(&[F::File]) -> Vec<bool>,
    ) -> io::Result<Vec<bool>> {
        let mut files = Vec::new();
        let mut places = Vec::new();
        for (number, item) in items.iter().enumerate().filter(|(_, item)| item.kind != MANIFESTS) {
            match disk.open(&item_path(item.kind, item.content)) {
                // An old version keeps its owner, who may be root.
                Err(error) if is_absent(&error) || error.kind() == io::ErrorKind::PermissionDenied => {}
                file => {
                    files.push(file?);
                    places.push(number);
                }
            }
        }
        let mut are_open = vec![false; items.len()];
        for ((number, file), is_open) in places.into_iter().zip(&files).zip(have_writers(&files)) {
            are_open[number] = is_open || self.awaits_poll(disk, items[number].content, file)?;
        }
        Ok(are_open)
    }

    pub fn remove<F: FileSystem>(&mut self, disk: &F, item: &Item) -> io::Result<()> {
        if item.kind == FILES {
            return self.remove_file(disk, item.content);
        }
        remove(disk, &item_path(item.kind, item.content))
    }
}
