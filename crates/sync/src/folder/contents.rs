//! Reads a version of a file from the user's current files, from their copies in `.sync/copies`, or from the store of old versions.

use std::cell::OnceCell;
use std::collections::{BTreeMap, BTreeSet};
use std::io;

use super::chunk::WHOLE;
use super::copies::{copied, copy_of};
use super::file_system::{FileSystem, is_absent};
use super::manifest::{Manifest, content_of};
use super::store::{CHUNKS, FILES, Store, content_in, directories, hash, item_path};
use crate::merge::{ChunkId, ContentId, Entry, RelPath};

/// The most further files that are tried for a content.
const MAX_TWINS: usize = 3;

/// An index of all file versions whose data is available in a synchronised directory.
pub struct Contents<'a, F: FileSystem> {
    disk: &'a F,
    /// It only reads manifests, because opening it would write.
    store: Store,
    files: BTreeMap<ContentId, RelPath>,
    /// Further files with the same content, in case the one in `files` is damaged.
    twins: BTreeMap<ContentId, Vec<RelPath>>,
    /// The contents that have a list of chunks: those of `files`, and those that the store has as whole files.
    large: BTreeSet<ContentId>,
    /// The files of `large` that have each chunk, with its offset. Old versions are often rebuilt mostly from these chunks.
    chunks: OnceCell<BTreeMap<(ChunkId, ContentId), u64>>,
}

impl<'a, F: FileSystem> Contents<'a, F> {
    /// Indexes the files in `tree`, their copies in `.sync/copies`, and the store of old versions. Writes nothing.
    pub fn new<'e>(disk: &'a F, tree: impl Iterator<Item = (&'e RelPath, &'e Entry)>) -> io::Result<Self> {
        let mut large = BTreeSet::new();
        let mut files = BTreeMap::new();
        let mut twins = BTreeMap::<_, Vec<_>>::new();
        for (path, entry) in tree {
            let Entry::File { content, size, .. } = *entry else { continue };
            if size > WHOLE {
                large.insert(content);
            }
            if let Some(twin) = files.insert(content, path.clone()) {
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
        for directory in directories(FILES) {
            match disk.names(&directory) {
                Err(error) if is_absent(&error) => {}
                names => large.extend(names?.iter().filter_map(|name| content_in(name))),
            }
        }
        Ok(Self { disk, store: Store::default(), files, twins, large, chunks: OnceCell::new() })
    }

    fn current_paths(&self, content: ContentId) -> impl Iterator<Item = &RelPath> {
        self.files.get(&content).into_iter().chain(self.twins.get(&content).into_iter().flatten())
    }

    /// Returns the places that may have the whole content. A run of a backup can move it into the store at any time.
    fn paths(&self, content: ContentId) -> impl Iterator<Item = RelPath> {
        self.current_paths(content).cloned().chain(stored_paths(content))
    }

    fn has_whole(&self, content: ContentId, size: u64) -> io::Result<bool> {
        if self.current_paths(content).any(|path| matches!(self.disk.find(path), Ok(Some(stat)) if stat.size == size)) {
            return Ok(true);
        }
        // A stored file of another size counts as damaged, and not as missing.
        for path in stored_paths(content) {
            if self.disk.find(&path)?.is_some() {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Returns true if all chunks of a file version exist locally. Does not verify their hashes.
    pub fn has(&self, content: ContentId, size: u64) -> io::Result<bool> {
        if size == 0 || self.has_whole(content, size)? {
            return Ok(true);
        }
        // The store of old versions may hold only some chunks of a large file. Look for the other chunks in other files.
        let Some(manifest) = self.store.manifest(self.disk, content)? else { return Ok(false) };
        for (chunk, len) in manifest.chunks {
            if self.holders(chunk)?.next().is_none() && !self.has_whole(content_of(chunk), len.into())? {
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
                if let Some(bytes) = self.read(&path, range.start, len)?.filter(|bytes| blake3::hash(bytes) == chunk.0)
                {
                    return Ok(Some(bytes));
                }
            }
            self.chunk(chunk, len)
        }))
    }

    fn small_file(&self, content: ContentId, size: u64) -> io::Result<Option<Vec<u8>>> {
        let is_intact = |bytes: &Vec<u8>| content_of(ChunkId(blake3::hash(bytes).into())) == content;
        for path in self.paths(content) {
            if let Some(bytes) = self.read(&path, 0, size as usize)?.filter(is_intact) {
                return Ok(Some(bytes));
            }
        }
        Ok(None)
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

    /// A power failure can destroy the list of a whole file, which the file itself then provides.
    fn manifest(&self, content: ContentId) -> io::Result<Option<Manifest>> {
        let from_file = |path: RelPath| {
            hash(self.disk, &path, self.disk.stat(&path).ok()?.size).ok().filter(|found| found.content() == content)
        };
        Ok(self.store.manifest(self.disk, content)?.or_else(|| self.paths(content).find_map(from_file)))
    }

    /// An error counts only if no other file has the chunk.
    fn chunk(&self, chunk: ChunkId, len: usize) -> io::Result<Option<Vec<u8>>> {
        let mut result = Ok(None);
        for (holder, offset) in self.holders(chunk)?.chain([(content_of(chunk), 0)]) {
            for path in self.paths(holder) {
                match self.read(&path, offset, len) {
                    Ok(Some(bytes)) if blake3::hash(&bytes) == chunk.0 => return Ok(Some(bytes)),
                    Ok(_) => {}
                    Err(error) => result = Err(error),
                }
            }
        }
        result
    }

    /// Returns the large files that have `chunk`, each with its offset.
    fn holders(&self, chunk: ChunkId) -> io::Result<impl Iterator<Item = (ContentId, u64)>> {
        let all = (chunk, ContentId([0; 32]))..=(chunk, ContentId([255; 32]));
        Ok(self.chunk_locations()?.range(all).map(|((_, holder), offset)| (*holder, *offset)))
    }

    fn chunk_locations(&self) -> io::Result<&BTreeMap<(ChunkId, ContentId), u64>> {
        if let Some(places) = self.chunks.get() {
            return Ok(places);
        }
        let mut places = BTreeMap::new();
        for content in &self.large {
            let manifest = self.manifest(*content)?.unwrap_or_default();
            places.extend(manifest.ranges().map(|(chunk, range)| ((chunk, *content), range.start)));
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

fn stored_paths(content: ContentId) -> impl Iterator<Item = RelPath> {
    [CHUNKS, FILES].into_iter().map(move |kind| item_path(kind, content))
}
