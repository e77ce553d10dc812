//! Finds the contents and chunks that are not at their likely places. Each table is built at its first use.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::{Arc, OnceLock};

use netbelt_os::lock::Mutex;
use rustix::io::Errno;

use crate::backup::catalog::{Body, Entry, Head, Packs, Trees};
use crate::folder::store::{CHUNKS, FILES, content_in, directories, item_path};
use crate::folder::{BackupDisk, Manifest, Store, WHOLE, hash, shortage};
use crate::merge::{ChunkId, ContentId, RelPath};

/// A search gives up after this many changes of the head.
const MAX_HEADS: usize = 100;

/// Keeps the index of the newest head that a search has seen.
pub(super) struct Locator {
    index: Mutex<Arc<Index>>,
}

impl Locator {
    pub(super) fn new(head: Head) -> Self {
        Self { index: Mutex::new(Arc::new(Index::new(head))) }
    }

    /// Repeats `attempt` until it finds something, or has failed while the head stayed the same.
    pub(super) fn search<T>(
        &self,
        disk: &impl BackupDisk,
        mut attempt: impl FnMut(&Index) -> Option<T>,
    ) -> io::Result<Option<T>> {
        for _ in 0..MAX_HEADS {
            let index = Arc::clone(&self.index.lock());
            if let Some(found) = attempt(&index) {
                return Ok(Some(found));
            }
            if let Some(&errno) = index.shortage.get() {
                // Its tables may have gaps, so the next search builds new ones.
                *self.index.lock() = Arc::new(Index::new(index.head.clone()));
                return Err(errno.into());
            }
            match Head::read(disk) {
                Ok(Some(head)) if head.serial != index.head.serial => {
                    let mut current = self.index.lock();
                    if current.head.serial != head.serial {
                        *current = Arc::new(Index::new(head));
                    }
                }
                Err(error) if shortage(&error).is_some() => return Err(error),
                // During a batch, a file may have moved to a place that the attempt had passed.
                Ok(_) | Err(_) if index.head.next.is_some() => return Ok(attempt(&index)),
                Ok(_) | Err(_) => return Ok(None),
            }
        }
        Err(io::Error::other("the backup keeps changing"))
    }
}

/// The places of all contents and chunks under one head. They are only candidates: ids are shortened, and files can be damaged.
pub(super) struct Index {
    head: Head,
    files: OnceLock<Files>,
    stored: OnceLock<Stored>,
    chunks: OnceLock<Chunks>,
    /// Set if the system lacked the resources to read something for a table.
    shortage: OnceLock<Errno>,
}

impl Index {
    const fn new(head: Head) -> Self {
        Self {
            head,
            files: OnceLock::new(),
            stored: OnceLock::new(),
            chunks: OnceLock::new(),
            shortage: OnceLock::new(),
        }
    }

    /// A table leaves out what cannot be read, so that it hides nothing else.
    fn readable<T>(&self, result: io::Result<T>) -> Option<T> {
        if let Some(errno) = result.as_ref().err().and_then(shortage) {
            self.shortage.get_or_init(|| errno);
        }
        result.ok()
    }

    fn files(&self, disk: &impl BackupDisk) -> &Files {
        self.files.get_or_init(|| Files::scan(disk, self))
    }

    fn stored(&self, disk: &impl BackupDisk) -> &Stored {
        self.stored.get_or_init(|| Stored::list(disk, self))
    }

    /// Returns the files that may have all of a content, in the order in which a batch moves a file.
    pub(super) fn whole_files<'a>(
        &'a self,
        disk: &'a impl BackupDisk,
        content: ContentId,
        size: u64,
    ) -> impl Iterator<Item = RelPath> + 'a {
        let is_in_batch = self.head.next.is_some();
        let in_head = self.files(disk).paths(content);
        let in_head = in_head.flat_map(move |path| is_in_batch.then(|| arriving_path(&path)).into_iter().chain([path]));
        let twins = std::iter::once_with(move || self.stored(disk).twins.get(&content));
        in_head.chain([stored_path(content, size)]).chain(twins.flatten().flatten().cloned())
    }

    /// Returns the large contents that have a chunk, and that may exist as a whole file.
    pub(super) fn holders(&self, disk: &impl BackupDisk, chunk: ChunkId) -> &[Holder] {
        let Chunks { holders } = self.chunks.get_or_init(|| Chunks::read(disk, self));
        let prefix = prefix_of(chunk);
        let rest = &holders[holders.partition_point(|holder| holder.chunk < prefix)..];
        &rest[..rest.partition_point(|holder| holder.chunk == prefix)]
    }
}

/// Returns the place of a whole old version.
pub(super) fn stored_path(content: ContentId, size: u64) -> RelPath {
    item_path(if size <= WHOLE { CHUNKS } else { FILES }, content)
}

/// Returns the place of a file before its batch renames it to `path`.
pub(super) fn arriving_path(path: &RelPath) -> RelPath {
    RelPath::private("new/").with_suffix(path.as_bytes())
}

/// Returns `None` if the manifest is missing or damaged.
pub(super) fn stored_manifest(disk: &impl BackupDisk, content: ContentId) -> io::Result<Option<Manifest>> {
    Store::default().manifest(disk, content)
}

fn prefix_of(chunk: ChunkId) -> u64 {
    ContentId(chunk.0).prefix()
}

/// The files of the head's trees, in about 24 bytes and the name for each.
#[derive(Default)]
struct Files {
    /// Sorted by content. Those of the head's root come before those of its next tree.
    rows: Vec<Row>,
    directories: Vec<RelPath>,
    names: Vec<u8>,
    large: BTreeSet<ContentId>,
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Row {
    content: u64,
    name_start: usize,
    name_len: u8,
    directory: u32,
}

impl Files {
    fn scan(disk: &impl BackupDisk, index: &Index) -> Self {
        let head = &index.head;
        let mut files = Self::default();
        // The head can be newer than the packs of the reader.
        let packs = index.readable(Packs::open(disk)).unwrap_or_default();
        let read = |id| index.readable(Trees { disk, packs: &packs }.listing(id)).unwrap_or_default();
        let mut seen = BTreeSet::new();
        for root in [head.root].into_iter().chain(head.next.as_ref().map(|next| next.root)) {
            let top = read(root.0).first().and_then(Entry::listing);
            let mut open = Vec::from_iter(top.map(|listing| (RelPath::root(), listing)));
            while let Some((directory, listing)) = open.pop() {
                // Both trees share most of their directories.
                if head.next.is_some() && !seen.insert((directory.clone(), listing)) {
                    continue;
                }
                let entries = read(listing);
                for entry in &entries {
                    if let Some(listing) = entry.listing()
                        && let Ok(path) = directory.join(&entry.name)
                    {
                        open.push((path, listing));
                    }
                }
                files.add(directory, &entries);
            }
        }
        files.rows.sort_unstable();
        files
    }

    fn add(&mut self, directory: RelPath, entries: &[Entry]) {
        for entry in entries {
            let Body::File { size: size @ 1.., content } = entry.body else { continue };
            self.rows.push(Row {
                content: content.prefix(),
                name_start: self.names.len(),
                name_len: entry.name.len() as u8,
                directory: self.directories.len() as u32,
            });
            self.names.extend_from_slice(&entry.name);
            if size > WHOLE {
                self.large.insert(content);
            }
        }
        self.directories.push(directory);
    }

    fn paths(&self, content: ContentId) -> impl Iterator<Item = RelPath> {
        let prefix = content.prefix();
        let rest = &self.rows[self.rows.partition_point(|row| row.content < prefix)..];
        rest.iter().take_while(move |row| row.content == prefix).filter_map(|row| {
            let name = &self.names[row.name_start..][..row.name_len.into()];
            self.directories[row.directory as usize].join(name).ok()
        })
    }
}

/// The names in the store that cannot be derived from a content.
#[derive(Default)]
struct Stored {
    /// The further files with one content, whose names have a suffix.
    twins: BTreeMap<ContentId, Vec<RelPath>>,
    large: BTreeSet<ContentId>,
}

impl Stored {
    fn list(disk: &impl BackupDisk, index: &Index) -> Self {
        let mut stored = Self::default();
        for kind in [CHUNKS, FILES] {
            for directory in directories(kind) {
                for name in index.readable(disk.names(&directory)).unwrap_or_default() {
                    let Some(content) = content_in(&name) else { continue };
                    if name.contains(&b'.') {
                        let path = directory.with_suffix(&[b"/", &name[..]].concat());
                        stored.twins.entry(content).or_default().push(path);
                    }
                    if kind == FILES {
                        stored.large.insert(content);
                    }
                }
            }
        }
        stored
    }
}

/// A large content that has a chunk.
pub(super) struct Holder {
    chunk: u64,
    pub(super) content: Arc<ContentId>,
    pub(super) offset: u64,
}

struct Chunks {
    /// Sorted by chunk.
    holders: Vec<Holder>,
}

impl Chunks {
    fn read(disk: &impl BackupDisk, index: &Index) -> Self {
        let mut holders = Vec::new();
        for content in index.files(disk).large.union(&index.stored(disk).large) {
            let manifest = index.readable(stored_manifest(disk, *content)).flatten().or_else(|| {
                // Even a damaged file has most of the chunks.
                let mut files = index.whole_files(disk, *content, u64::MAX);
                files.find_map(|path| index.readable(hash(disk, &path, index.readable(disk.stat(&path))?.size)))
            });
            let content = Arc::new(*content);
            let mut previous = None;
            for (chunk, range) in manifest.unwrap_or_default().ranges() {
                // A hole repeats one chunk.
                if previous.replace(chunk) != Some(chunk) {
                    holders.push(Holder {
                        chunk: prefix_of(chunk),
                        content: Arc::clone(&content),
                        offset: range.start,
                    });
                }
            }
        }
        holders.sort_unstable_by_key(|holder| holder.chunk);
        Self { holders }
    }
}
