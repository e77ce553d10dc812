//! Reads a version of a file from the user's current files, from their copies in `.sync/copies`, or from the store of old versions.

use std::cell::OnceCell;
use std::collections::{BTreeMap, BTreeSet};
use std::io;

use super::chunk::WHOLE;
use super::copies::{copied, copy_of};
use super::file_system::{FileSystem, is_absent};
use super::manifest::{Manifest, content_of};
use super::store::{Store, hash};
use crate::merge::{ChunkId, ContentId, Entry, RelPath};

/// The most further files that are tried for a content.
const MAX_TWINS: usize = 3;

/// An index of all file versions whose data is available in a synchronised directory.
pub struct Contents<'a, F: FileSystem> {
    disk: &'a F,
    store: Store,
    files: BTreeMap<ContentId, RelPath>,
    /// Further files with the same content, in case the one in `files` is damaged.
    twins: BTreeMap<ContentId, Vec<RelPath>>,
    /// Those of `files` that have a list of chunks.
    large: BTreeSet<ContentId>,
    /// The path and offset of each chunk in the current files. Old versions are often rebuilt mostly from these chunks.
    chunks: OnceCell<BTreeMap<ChunkId, (RelPath, u64)>>,
}

impl<'a, F: FileSystem> Contents<'a, F> {
    /// Indexes the files in `tree` and their copies in `.sync/copies`, and opens the store of old versions.
    pub fn new<'e>(disk: &'a F, tree: impl Iterator<Item = (&'e RelPath, &'e Entry)>) -> io::Result<Self> {
        let mut large = BTreeSet::new();
        let file = |(path, entry): (&RelPath, &Entry)| {
            let Entry::File { content, size, .. } = *entry else { return None };
            large.extend((size > WHOLE).then_some(content));
            Some((content, path.clone()))
        };
        let (mut files, mut twins) = (BTreeMap::new(), BTreeMap::<_, Vec<_>>::new());
        for (content, path) in tree.filter_map(file) {
            if let Some(twin) = files.insert(content, path) {
                let known = twins.entry(content).or_default();
                known.extend((known.len() < MAX_TWINS).then_some(twin));
            }
        }
        // Prefer the copy in `.sync/copies`, because the user may have changed the original file.
        for content in copied(disk)? {
            if files.insert(content, copy_of(content)).is_none() {
                large.insert(content);
            }
        }
        Ok(Self { disk, store: Store::open(disk)?, files, twins, large, chunks: OnceCell::new() })
    }

    fn paths(&self, content: ContentId) -> impl Iterator<Item = &RelPath> {
        self.files.get(&content).into_iter().chain(self.twins.get(&content).into_iter().flatten())
    }

    /// Returns true if all chunks of a file version exist locally. Does not verify their hashes.
    pub fn has(&self, content: ContentId, size: u64) -> io::Result<bool> {
        let is_there = |path| matches!(self.disk.find(path), Ok(Some(stat)) if stat.size == size);
        if size == 0 || self.paths(content).any(is_there) || self.store.has_content(self.disk, content)? {
            return Ok(true);
        }
        // The store of old versions may hold only some chunks of a large file. Look for the other chunks in the user's current files.
        let Some(manifest) = self.store.manifest(self.disk, content)? else { return Ok(false) };
        for (chunk, _) in &manifest.chunks {
            if !self.chunk_locations()?.contains_key(chunk) && !self.store.has_chunk(self.disk, *chunk)? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Reads a file version piece by piece, verifies each piece and passes it to `take`. Returns false if a piece is missing; the caller
    /// must then discard the earlier pieces.
    pub fn copy(
        &self,
        content: ContentId,
        size: u64,
        mut take: impl FnMut(&[u8]) -> io::Result<()>,
    ) -> io::Result<bool> {
        for piece in self.pieces(content, size) {
            let Some(piece) = piece? else { return Ok(false) };
            take(&piece)?;
        }
        Ok(true)
    }

    /// Returns the verified pieces of a file version. A missing one is `None`.
    pub(crate) fn pieces(&self, content: ContentId, size: u64) -> impl Iterator<Item = io::Result<Option<Vec<u8>>>> {
        let (only, chunks) = match size {
            0 => (None, Vec::new()),
            1..=WHOLE => (Some(self.small_file(content, size)), Vec::new()),
            _ => match self.manifest(content) {
                Ok(Some(manifest)) => (None, manifest.ranges().collect()),
                missing => (Some(missing.map(|_| None)), Vec::new()),
            },
        };
        only.into_iter().chain(chunks.into_iter().map(move |(chunk, range)| {
            let len = (range.end - range.start) as usize;
            for path in self.paths(content) {
                if let Some(bytes) = self.read(path, range.start, len)?.filter(|bytes| blake3::hash(bytes) == chunk.0) {
                    return Ok(Some(bytes));
                }
            }
            self.chunk(chunk, len)
        }))
    }

    fn small_file(&self, content: ContentId, size: u64) -> io::Result<Option<Vec<u8>>> {
        let is_intact = |bytes: &Vec<u8>| content_of(ChunkId(blake3::hash(bytes).into())) == content;
        for path in self.paths(content) {
            if let Some(bytes) = self.read(path, 0, size as usize)?.filter(is_intact) {
                return Ok(Some(bytes));
            }
        }
        self.store.read_content(self.disk, content)
    }

    /// Returns true if [`Self::copy`] would succeed. Reads only the chunks that are not known to be `intact`, and adds them.
    pub(crate) fn check(&self, content: ContentId, size: u64, intact: &mut BTreeSet<ChunkId>) -> io::Result<bool> {
        if size <= WHOLE {
            return self.copy(content, size, |_| Ok(()));
        }
        let Some(manifest) = self.manifest(content)? else { return Ok(false) };
        for (chunk, len) in manifest.chunks {
            if !intact.contains(&chunk) && self.chunk(chunk, len as usize)?.is_none() {
                return Ok(false);
            }
            intact.insert(chunk);
        }
        Ok(true)
    }

    /// Returns the whole content of a file, or `None` if the content is missing or has more than `most` bytes.
    pub fn read_up_to(&self, most: u64, entry: &Entry) -> io::Result<Option<Vec<u8>>> {
        let Entry::File { content, size, .. } = *entry else { return Ok(None) };
        let mut bytes = Vec::new();
        let is_here = size <= most
            && self.copy(content, size, |piece| {
                bytes.extend_from_slice(piece);
                Ok(())
            })?;
        Ok(is_here.then_some(bytes))
    }

    /// A power failure can destroy the list of a current file, which the file itself then provides.
    fn manifest(&self, content: ContentId) -> io::Result<Option<Manifest>> {
        let from_file = || {
            let path = self.files.get(&content)?;
            hash(self.disk, path, self.disk.stat(path).ok()?.size).ok().filter(|found| found.content() == content)
        };
        Ok(self.store.manifest(self.disk, content)?.or_else(from_file))
    }

    fn chunk(&self, chunk: ChunkId, len: usize) -> io::Result<Option<Vec<u8>>> {
        let from_file =
            self.chunk_locations()?.get(&chunk).map(|(path, at)| self.read(path, *at, len)).transpose()?.flatten();
        match from_file.filter(|bytes| blake3::hash(bytes) == chunk.0) {
            Some(bytes) => Ok(Some(bytes)),
            None => self.store.read_chunk(self.disk, chunk),
        }
    }

    fn chunk_locations(&self) -> io::Result<&BTreeMap<ChunkId, (RelPath, u64)>> {
        if let Some(places) = self.chunks.get() {
            return Ok(places);
        }
        let mut places = BTreeMap::new();
        for (content, path) in self.large.iter().filter_map(|content| self.files.get_key_value(content)) {
            let manifest = self.manifest(*content)?.unwrap_or_default();
            places.extend(manifest.ranges().map(|(chunk, range)| (chunk, (path.clone(), range.start))));
        }
        Ok(self.chunks.get_or_init(|| places))
    }

    /// Reads `len` bytes at offset `at`. Returns `None` if the file is missing or too short.
    fn read(&self, path: &RelPath, at: u64, len: usize) -> io::Result<Option<Vec<u8>>> {
        let file = match self.disk.open(path) {
            Err(error) if is_absent(&error) || error.kind() == io::ErrorKind::InvalidInput => return Ok(None),
            file => file?,
        };
        let mut bytes = vec![0; len];
        let read = self.disk.read_at(&file, &mut bytes, at)?;
        Ok((read == len).then_some(bytes))
    }
}
