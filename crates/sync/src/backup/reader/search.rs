//! Reads one content, from any of the places that can have it or its chunks.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::ops::Range;

use netbelt_os::lock::Mutex;

use super::index::{Index, Locator, arriving_path, stored_manifest, stored_path};
use crate::backup::catalog::{Packs, Root, Trees};
use crate::folder::store::{CHUNKS, item_path};
use crate::folder::{BackupDisk, Manifest, WHOLE, content_of, hash, is_absent};
use crate::merge::{ChunkId, ContentId, RelPath};

pub(super) struct Search<'a, D: BackupDisk> {
    disk: &'a D,
    packs: &'a Packs,
    /// That of the head.
    root: Root,
    locator: &'a Locator,
    /// The path that the content has in its run.
    path: Option<&'a RelPath>,
    content: ContentId,
    size: u64,
    /// The file that had the last piece at its own offset.
    whole: Option<D::File>,
    /// The offsets of the chunks of the head's file at `path`. A reduced version mostly consists of these.
    successor: Option<BTreeMap<ChunkId, u64>>,
    /// The verified bytes of the last piece.
    buffer: Vec<u8>,
    /// The first error of the disk.
    error: Option<io::Error>,
}

/// A small file, or a chunk of a large one.
#[derive(Clone, Copy)]
struct Piece {
    /// The content id that it has as a file of its own.
    id: ContentId,
    offset: u64,
    len: usize,
}

impl<'a, D: BackupDisk> Search<'a, D> {
    pub(super) const fn new(
        Trees { disk, packs }: Trees<'a, D>,
        root: Root,
        locator: &'a Locator,
        path: Option<&'a RelPath>,
        content: ContentId,
        size: u64,
    ) -> Self {
        let buffer = Vec::new();
        Self { disk, packs, root, locator, path, content, size, whole: None, successor: None, buffer, error: None }
    }

    pub(super) fn read(mut self, take: &mut dyn FnMut(&[u8]) -> io::Result<()>) -> io::Result<bool> {
        if self.size == 0 {
            return Ok(true);
        }
        if self.size <= WHOLE {
            if !self.load_small_file()? {
                return self.give_up();
            }
            take(&self.buffer)?;
            return Ok(true);
        }
        let Some(manifest) = self.manifest()? else { return self.give_up() };
        let mut previous = None;
        for (chunk, range) in manifest.ranges() {
            // A hole repeats one chunk, which the buffer still has.
            if previous.replace(chunk) != Some(chunk) && !self.load_chunk(chunk, range)? {
                return self.give_up();
            }
            take(&self.buffer)?;
        }
        Ok(true)
    }

    /// Returns true if [`Self::read`] would. Reads only the chunks that are not known to be `intact`, and adds them.
    pub(super) fn check(mut self, intact: &Mutex<BTreeSet<ChunkId>>) -> io::Result<bool> {
        if self.size <= WHOLE {
            return self.read(&mut |_| Ok(()));
        }
        let Some(manifest) = self.manifest()? else { return self.give_up() };
        for (chunk, range) in manifest.ranges() {
            if intact.lock().contains(&chunk) {
                continue;
            }
            if !self.load_chunk(chunk, range)? {
                return self.give_up();
            }
            intact.lock().insert(chunk);
        }
        Ok(true)
    }

    pub(super) fn finds_all(mut self) -> io::Result<bool> {
        let disk = self.disk;
        if self.size == 0 || self.exists(&stored_path(self.content, self.size)) {
            return Ok(true);
        }
        let locator = self.locator;
        let found = locator.search(disk, |index| {
            let is_whole = index.whole_files(disk, self.content, self.size).any(|path| self.exists(&path));
            (is_whole || self.has_all_chunks(index)).then_some(())
        })?;
        if found.is_some() { Ok(true) } else { self.give_up() }
    }

    fn has_all_chunks(&mut self, index: &Index) -> bool {
        let disk = self.disk;
        let Some(Some(manifest)) = self.noting(stored_manifest(disk, self.content)) else { return false };
        manifest.chunks.iter().all(|(chunk, _)| {
            self.exists(&item_path(CHUNKS, content_of(*chunk)))
                || index
                    .holders(disk, *chunk)
                    .iter()
                    .any(|holder| index.whole_files(disk, *holder.content, u64::MAX).any(|path| self.exists(&path)))
        })
    }

    fn exists(&mut self, path: &RelPath) -> bool {
        self.noting(self.disk.status(path)).is_some()
    }

    fn give_up(self) -> io::Result<bool> {
        self.error.map_or(Ok(false), Err)
    }

    /// Keeps an error for the case that no other place helps.
    fn noting<T>(&mut self, result: io::Result<T>) -> Option<T> {
        match result {
            Ok(value) => return Some(value),
            // The path is missing, or is no regular file.
            Err(error) if is_absent(&error) || error.kind() == io::ErrorKind::InvalidInput => {}
            Err(error) => {
                self.error.get_or_insert(error);
            }
        }
        None
    }

    /// Returns the places of the whole content that need no index.
    fn likely_files(&self) -> impl Iterator<Item = RelPath> + use<'a, D> {
        let Self { path, content, size, .. } = *self;
        let stored = std::iter::once_with(move || stored_path(content, size));
        path.cloned().into_iter().chain(stored).chain(path.into_iter().map(arriving_path))
    }

    fn load_small_file(&mut self) -> io::Result<bool> {
        let piece = Piece { id: self.content, offset: 0, len: self.size as usize };
        if self.load_from_whole_files(self.likely_files(), piece) {
            return Ok(true);
        }
        let Self { locator, content, size, disk, .. } = *self;
        let attempt =
            |index: &Index| self.load_from_whole_files(index.whole_files(disk, content, size), piece).then_some(());
        Ok(locator.search(disk, attempt)?.is_some())
    }

    /// A whole file provides a manifest that is missing or damaged.
    fn manifest(&mut self) -> io::Result<Option<Manifest>> {
        let Self { locator, content, size, disk, .. } = *self;
        if let Some(Some(manifest)) = self.noting(stored_manifest(disk, content))
            && manifest.size() == size
        {
            return Ok(Some(manifest));
        }
        if let Some(manifest) = self.likely_files().find_map(|path| self.manifest_of_file(&path)) {
            return Ok(Some(manifest));
        }
        locator.search(disk, |index| {
            let rebuilt = index.whole_files(disk, content, size).find_map(|path| self.manifest_of_file(&path));
            // A run that has reduced the file meanwhile has stored its manifest.
            rebuilt.or_else(|| self.noting(stored_manifest(disk, content))?.filter(|found| found.size() == size))
        })
    }

    fn manifest_of_file(&mut self, path: &RelPath) -> Option<Manifest> {
        let disk = self.disk;
        if self.noting(disk.status(path))?.size != self.size {
            return None;
        }
        self.noting(hash(disk, path, self.size)).filter(|manifest| manifest.content() == self.content)
    }

    fn load_chunk(&mut self, chunk: ChunkId, range: Range<u64>) -> io::Result<bool> {
        let piece = Piece { id: content_of(chunk), offset: range.start, len: (range.end - range.start) as usize };
        if let Some(file) = self.whole.take() {
            let is_loaded = self.load(&file, piece);
            self.whole = Some(file);
            if is_loaded {
                return Ok(true);
            }
        }
        if self.load_from_whole_files(self.likely_files(), piece)
            || self.load_single_chunk(piece)
            || self.load_from_successor(chunk, piece)
        {
            return Ok(true);
        }
        let Self { locator, content, size, disk, .. } = *self;
        let attempt = |index: &Index| {
            let is_loaded = self.load_from_whole_files(index.whole_files(disk, content, size), piece)
                || self.load_from_holders(index, chunk, piece)
                // The holder may have been reduced meanwhile.
                || self.load_single_chunk(piece);
            is_loaded.then_some(())
        };
        Ok(locator.search(disk, attempt)?.is_some())
    }

    fn load_from_whole_files(&mut self, paths: impl Iterator<Item = RelPath>, piece: Piece) -> bool {
        for path in paths {
            let Some((file, status)) = self.noting(self.disk.open_with_status(&path)) else { continue };
            // A file that has only grown still has the piece.
            if status.size >= piece.offset + piece.len as u64 && self.load(&file, piece) {
                self.whole = Some(file);
                return true;
            }
        }
        false
    }

    fn load_single_chunk(&mut self, piece: Piece) -> bool {
        self.load_from(&item_path(CHUNKS, piece.id), Piece { offset: 0, ..piece })
    }

    fn load_from_successor(&mut self, chunk: ChunkId, piece: Piece) -> bool {
        let Some(path) = self.path else { return false };
        let successor = self.successor.get_or_insert_with(|| {
            let entry = Trees { disk: self.disk, packs: self.packs }.find(self.root, path);
            let content = entry.ok().flatten().and_then(|entry| entry.content());
            let manifest = content.and_then(|content| stored_manifest(self.disk, content).ok().flatten());
            manifest.unwrap_or_default().ranges().map(|(chunk, range)| (chunk, range.start)).collect()
        });
        let Some(&offset) = successor.get(&chunk) else { return false };
        self.load_from(path, Piece { offset, ..piece })
    }

    fn load_from_holders(&mut self, index: &Index, chunk: ChunkId, piece: Piece) -> bool {
        let disk = self.disk;
        index.holders(disk, chunk).iter().any(|holder| {
            let piece = Piece { offset: holder.offset, ..piece };
            index.whole_files(disk, *holder.content, u64::MAX).any(|path| self.load_from(&path, piece))
        })
    }

    fn load_from(&mut self, path: &RelPath, piece: Piece) -> bool {
        self.noting(self.disk.open_with_status(path)).is_some_and(|(file, _)| self.load(&file, piece))
    }

    /// Reads a piece into the buffer. Returns true if it is intact.
    fn load(&mut self, file: &D::File, piece: Piece) -> bool {
        self.buffer.resize(piece.len, 0);
        let read = self.disk.read_at(file, &mut self.buffer, piece.offset);
        self.noting(read) == Some(piece.len) && content_of(ChunkId(blake3::hash(&self.buffer).into())) == piece.id
    }
}
