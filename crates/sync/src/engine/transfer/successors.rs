//! Finds the chunks of an old version in the current files.
//!
//! The store keeps only those chunks of a large file that its next version lacks. The others are in the file that it has become.

use std::collections::BTreeMap;
use std::io;

use crate::engine::shared::Shared;
use crate::folder::{FileSystem, WHOLE};
use crate::merge::{ChunkId, ContentId, Entry, Recall, RelPath};

/// Returns the large current files that descend from `content`.
pub(in crate::engine) fn successors<F: FileSystem>(
    shared: &mut Shared<F>,
    content: ContentId,
) -> io::Result<Vec<(RelPath, ContentId)>> {
    shared.recall(Recall::All)?;
    let current = |path: &RelPath| match shared.index.get(path)?.on_disk.entry {
        Entry::File { content, size, .. } if size > WHOLE => Some((path.clone(), content)),
        Entry::File { .. } | Entry::Directory { .. } | Entry::Symlink { .. } => None,
    };
    Ok(shared.journal.history().later_paths(content).into_iter().filter_map(current).collect())
}

/// The places of the chunks in the successors of the old version that a peer has requested last.
#[derive(Default)]
pub(in crate::engine) struct SharedChunks {
    /// That version, and the version of the index.
    key: Option<(ContentId, u64)>,
    places: BTreeMap<ChunkId, (RelPath, u64)>,
}

impl SharedChunks {
    /// Returns the verified bytes of a chunk of `content`, if a successor that may be sent has them.
    pub(in crate::engine) fn read<F: FileSystem>(
        &mut self,
        shared: &mut Shared<F>,
        content: ContentId,
        chunk: ChunkId,
        len: u32,
    ) -> io::Result<Option<Vec<u8>>> {
        let key = Some((content, shared.index.version()));
        if self.key != key {
            *self = Self { key, places: BTreeMap::new() };
            for (path, newer) in successors(shared, content)? {
                let manifest = shared.versions.store().manifest(&shared.disk, newer)?.unwrap_or_default();
                self.places.extend(manifest.ranges().map(|(chunk, range)| (chunk, (path.clone(), range.start))));
            }
        }
        let is_open = |path: &RelPath| !shared.rules.is_paused(path) && !shared.rules.is_ignored(path, false);
        let Some((path, offset)) = self.places.get(&chunk).filter(|(path, _)| is_open(path)) else { return Ok(None) };
        let mut bytes = vec![0; len as usize];
        let read = shared.disk.read_at(&shared.disk.open(path)?, &mut bytes, *offset)?;
        Ok((read == bytes.len() && blake3::hash(&bytes) == chunk.0).then_some(bytes))
    }
}
