//! The state of a large file that is being assembled from chunks.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;

use crate::folder::{FileSystem, Manifest};
use crate::merge::{ChunkId, ContentId, DeviceId, RelPath};

/// A large file that is being assembled from chunks in a temporary file.
pub(super) struct Assembly<F: FileSystem> {
    pub(super) size: u64,
    pub(super) temp: RelPath,
    pub(super) file: F::File,
    /// Number of bytes at the start of the temporary file that may hold data from an earlier download attempt.
    pub(super) dirty_len: u64,
    /// A local file that probably has most of the chunks, usually the previous version.
    pub(super) basis: Option<(RelPath, ContentId)>,
    pub(super) manifest_from: Option<DeviceId>,
    /// Chunks that still have to be looked up in local files, last chunk first.
    pub(super) unchecked: Vec<(ChunkId, Range<u64>)>,
    /// Byte range of each chunk in the local file `basis`.
    pub(super) basis_ranges: BTreeMap<ChunkId, Range<u64>>,
    /// Chunks that are not available locally and have not been requested yet.
    pub(super) unrequested: VecDeque<ChunkId>,
    pub(super) in_flight: BTreeMap<ChunkId, DeviceId>,
    /// Byte ranges in the temporary file that each missing chunk must fill.
    pub(super) wanted: BTreeMap<ChunkId, Vec<Range<u64>>>,
    pub(super) manifest: Option<Manifest>,
    pub(super) unsynced: u64,
    /// Number of unflushed bytes (`unsynced`) at the start of the last background flush of the temporary file.
    pub(super) flush_started_at: u64,
}

impl<F: FileSystem> Assembly<F> {
    pub(super) fn set_manifest(&mut self, manifest: Manifest) {
        self.unchecked = manifest.ranges().collect();
        self.unchecked.reverse();
        self.manifest = Some(manifest);
    }

    pub(super) fn len_of(&self, chunk: ChunkId) -> u64 {
        self.wanted.get(&chunk).map_or(0, |ranges| ranges[0].end - ranges[0].start)
    }

    pub(super) fn want(&mut self, chunk: ChunkId, range: Range<u64>) {
        let ranges = self.wanted.entry(chunk).or_default();
        if ranges.is_empty() {
            self.unrequested.push_back(chunk);
        }
        ranges.push(range);
    }
}
