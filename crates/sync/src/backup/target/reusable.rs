//! The chunks that an upload can take from files of the backup.

use std::collections::BTreeMap;
use std::io;
use std::ops::Range;

use super::partial::place_of;
use crate::backup::catalog::{Body, Entry};
use crate::folder::store::prefix::hash_prefix;
use crate::folder::{BackupDisk, FileSystem, Manifest, Store, hash};
use crate::merge::{ChunkId, RelPath};

/// It keeps its files open, because the end of a batch can move them.
pub(super) struct Reusable<D: FileSystem> {
    files: Vec<D::File>,
    /// The position in `files`, and the bytes in that file.
    chunks: BTreeMap<ChunkId, (usize, Range<u64>)>,
    /// The path of the unfinished upload among the files, and the length of its chunks.
    partial: Option<(RelPath, u64)>,
}

impl<D: BackupDisk> Reusable<D> {
    pub(super) const fn new() -> Self {
        Self { files: Vec::new(), chunks: BTreeMap::new(), partial: None }
    }

    /// Adds the file that the head has at `path`.
    pub(super) fn add_current(&mut self, disk: &D, path: &RelPath, entry: &Entry) -> io::Result<()> {
        let Body::File { size, content } = entry.body else { return Ok(()) };
        let manifest = match Store::default().manifest(disk, content)? {
            Some(manifest) => manifest,
            None => hash(disk, path, size)?,
        };
        self.add(disk.open(path)?, &manifest);
        Ok(())
    }

    /// Adds the unfinished upload to `path`. `size` is that of the coming file, which determines where its chunks end.
    pub(super) fn add_partial(&mut self, disk: &D, path: &RelPath, size: u64) -> io::Result<()> {
        let file = disk.open(&place_of(path))?;
        let manifest = hash_prefix(disk, &file, size)?;
        self.partial = Some((path.clone(), manifest.size()));
        self.add(file, &manifest);
        Ok(())
    }

    fn add(&mut self, file: D::File, manifest: &Manifest) {
        let position = self.files.len();
        self.chunks.extend(manifest.ranges().map(|(chunk, range)| (chunk, (position, range))));
        self.files.push(file);
    }

    pub(super) fn is_empty(&self) -> bool {
        self.chunks.is_empty()
    }

    pub(super) fn ids(&self) -> Vec<ChunkId> {
        self.chunks.keys().copied().collect()
    }

    /// Returns the length of the chunks that come from the unfinished upload to `path`.
    pub(super) fn offered_of(&self, path: &RelPath) -> u64 {
        self.partial.as_ref().filter(|(own, _)| own == path).map_or(0, |(_, len)| *len)
    }

    /// Returns `None` if the chunk is unknown, unreadable or damaged.
    pub(super) fn read(&self, disk: &D, chunk: ChunkId) -> Option<Vec<u8>> {
        let (position, range) = self.chunks.get(&chunk)?;
        let mut bytes = vec![0; (range.end - range.start) as usize];
        disk.read_at(&self.files[*position], &mut bytes, range.start).ok()?;
        (blake3::hash(&bytes) == chunk.0).then_some(bytes)
    }
}
