//! Assembles a large file from the chunks of local files and those that peers send.

use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::ops::Range;

use bytes::Bytes;

use crate::engine::connection::patch::Guesses;
use crate::engine::index::Stamp;
use crate::engine::shared::Shared;
use crate::folder::{FileSystem, Manifest};
use crate::merge::{ChunkId, ContentId, DeviceId, Entry, RelPath};

/// A large file is built from local data in steps, so that other work can run in between. Each step covers this many bytes.
const BYTES_PER_STEP: u64 = 16 << 20;
/// A download is flushed after this many bytes, so that the final flush does not block other work for long.
const FLUSH_BYTES: u64 = 64 << 20;
/// During a download, a background flush starts each time that this number of further bytes has been written.
const BACKGROUND_FLUSH_BYTES: u64 = 8 << 20;
/// After this many patches in a row that save nothing, chunks are requested whole.
const PATCH_CREDIT: u32 = 16;

/// A large file that is being assembled from chunks in a temporary file.
pub(super) struct Assembly<F: FileSystem> {
    pub(in crate::engine) size: u64,
    pub(in crate::engine) temp: RelPath,
    pub(in crate::engine) file: F::File,
    /// Number of bytes at the start of the temporary file that may hold data from an earlier download attempt.
    pub(super) dirty_len: u64,
    /// A local file that probably has most of the chunks, usually the previous version.
    pub(super) basis: Option<(RelPath, ContentId)>,
    pub(super) manifest_from: Option<DeviceId>,
    /// Chunks that still have to be looked up in local files, last chunk first.
    pub(super) unchecked: Vec<(ChunkId, Range<u64>)>,
    /// Byte range of each chunk in the local file `basis`.
    basis_ranges: BTreeMap<ChunkId, Range<u64>>,
    /// A range of `basis` without holes.
    basis_data: Range<u64>,
    /// For the offset of each chunk that came from `basis`, what must be added to it, with wrapping, to get its offset there.
    shifts: BTreeMap<u64, u64>,
    patch_credit: u32,
    /// Chunks that are not available locally and have not been requested yet.
    pub(super) unrequested: VecDeque<ChunkId>,
    pub(super) in_flight: BTreeMap<ChunkId, DeviceId>,
    /// Byte ranges in the temporary file that each missing chunk must fill.
    pub(in crate::engine) wanted: BTreeMap<ChunkId, Vec<Range<u64>>>,
    pub(in crate::engine) manifest: Option<Manifest>,
    pub(super) unsynced: u64,
    /// Number of unflushed bytes (`unsynced`) at the start of the last background flush of the temporary file.
    flush_started_at: u64,
}

impl<F: FileSystem> Assembly<F> {
    pub(in crate::engine) fn open(
        shared: &Shared<F>,
        content: ContentId,
        size: u64,
        basis: Option<(RelPath, ContentId)>,
    ) -> io::Result<Self> {
        let temp = partial_path(content);
        let (file, dirty_len) = match shared.disk.find(&temp)? {
            Some(stat) => (shared.disk.open_to_write(&temp)?, stat.size.min(size)),
            None => (shared.disk.create(&temp)?, 0),
        };
        shared.disk.set_len(&file, size)?; // unwritten ranges stay sparse
        let mut assembly = Self {
            size,
            temp,
            file,
            dirty_len,
            basis,
            manifest_from: None,
            unchecked: Vec::new(),
            basis_ranges: BTreeMap::new(),
            basis_data: 0..0,
            shifts: BTreeMap::new(),
            patch_credit: PATCH_CREDIT,
            unrequested: VecDeque::new(),
            in_flight: BTreeMap::new(),
            wanted: BTreeMap::new(),
            manifest: None,
            unsynced: 0,
            flush_started_at: 0,
        };
        if let Some(manifest) = shared.versions.store().manifest(&shared.disk, content)? {
            assembly.set_manifest(manifest);
        }
        Ok(assembly)
    }

    /// Copies the next chunks from local data where possible, and queues the other chunks for download.
    pub(super) fn copy_local_chunks(&mut self, shared: &mut Shared<F>) -> io::Result<()> {
        let is_unchanged = |(path, old): &(RelPath, ContentId)| {
            let known = shared.index.get(path);
            known.is_some_and(|known| matches!(known.on_disk.entry, Entry::File { content, .. } if content == *old))
        };
        if !self.basis.as_ref().is_some_and(is_unchanged) {
            self.basis = None; // the local source file has changed in the meantime
            self.basis_ranges.clear();
        }
        let old = self.basis.as_ref().and_then(|(path, _)| Some((path.clone(), shared.index.get(path)?)));
        let old = old.and_then(|(path, known)| Some((path, known.stamp?, known.is_racy)));
        if self.basis_ranges.is_empty()
            && let Some((_, old)) = &self.basis
            && let Some(manifest) = shared.versions.store().manifest(&shared.disk, *old)?
        {
            self.basis_ranges = manifest.ranges().collect();
        }
        let old_file = old.as_ref().map(|(path, ..)| shared.disk.open(path)).transpose().unwrap_or_default();
        let mut done = 0;
        let mut copied = Vec::new();
        while done < BYTES_PER_STEP {
            let Some((chunk, range)) = self.unchecked.pop() else { break };
            let len = range.end - range.start;
            done += len;
            if range.start < self.dirty_len && self.has_chunk(shared, chunk, &range)? {
                continue;
            }
            let place = self.basis_ranges.get(&chunk).filter(|place| place.end - place.start == len);
            if let (Some(file), Some(place)) = (&old_file, place) {
                if range.start < self.dirty_len {
                    shared.disk.copy(file, place.clone(), &self.file, range.start)?;
                } else {
                    shared.copy_more_data(file, place.clone(), &self.file, range.start, &mut self.basis_data)?;
                }
                // A source file that was indexed just after a write can change again without a new timestamp. If so, verify the chunk's
                // hash.
                if matches!(old, Some((_, _, true))) && !self.has_chunk(shared, chunk, &range)? {
                    self.basis_ranges.clear();
                    self.unchecked.push((chunk, range)); // look for the chunk in the version store next
                    self.dirty_len = self.size; // the file contains bad data, so all-zero chunks must be written explicitly
                    continue;
                }
                self.shifts.insert(range.start, place.start.wrapping_sub(range.start));
                copied.push((chunk, range));
            } else if let Some(bytes) = shared
                .versions
                .store()
                .read_chunk(&shared.disk, chunk)
                .ok()
                .flatten()
                .filter(|bytes| bytes.len() as u64 == len)
            {
                shared.disk.write_at(&self.file, &bytes, range.start)?;
            } else {
                self.want(chunk, range);
                continue;
            }
            self.unsynced += len;
        }
        // If the local source file changed during the copy, the copied chunks are unreliable and must be downloaded.
        if let (Some(file), Some((path, stamp, _))) = (&old_file, old)
            && !copied.is_empty()
            && Stamp::of(&shared.disk.stat_file(file)?) != stamp
        {
            for (chunk, range) in copied {
                self.want(chunk, range);
            }
            self.basis_ranges.clear();
            self.basis = None;
            self.dirty_len = self.size; // the file contains bad data, so all-zero chunks must be written explicitly
            shared.touch(path);
        }
        self.flush_if_due(shared)
    }

    fn has_chunk(&self, shared: &Shared<F>, chunk: ChunkId, range: &Range<u64>) -> io::Result<bool> {
        let mut bytes = vec![0; (range.end - range.start) as usize];
        let read = shared.disk.read_at(&self.file, &mut bytes, range.start)?;
        Ok(read == bytes.len() && id_of(&bytes) == chunk)
    }

    pub(in crate::engine) fn flush_if_due(&mut self, shared: &Shared<F>) -> io::Result<()> {
        if self.unsynced > FLUSH_BYTES {
            shared.disk.sync(&self.file)?;
            self.unsynced = 0;
            self.flush_started_at = 0;
        } else if self.unsynced >= self.flush_started_at + BACKGROUND_FLUSH_BYTES {
            shared.disk.begin_sync(&self.file);
            self.flush_started_at = self.unsynced;
        }
        Ok(())
    }

    /// Returns the bytes of `basis` that would fill `range` if they had moved as far as the unchanged data before it, and as the data after
    /// it. The first guess is right up to an insertion or a deletion, and the second one from there on.
    pub(super) fn guesses(&self, shared: &Shared<F>, range: &Range<u64>) -> Option<Guesses> {
        if self.patch_credit == 0 {
            return None;
        }
        let (path, content) = self.basis.as_ref()?;
        let disk = &shared.disk;
        // Their hashes go to a peer, so the bytes must be those that were published.
        let is_open = !shared.rules.is_paused(path) && !shared.rules.is_ignored(path, false);
        let stamp = shared.index.get(path).filter(|known| is_open && known.content() == Some(*content))?.stamp?;
        let file = disk.open(path).ok()?;
        let at_end = stamp.size.wrapping_sub(self.size);
        let before = self.shifts.range(..range.start).next_back().map_or(0, |(_, shift)| *shift);
        let after = self.shifts.range(range.start..).next().map_or(at_end, |(_, shift)| *shift);
        let read = |shift: u64| {
            let start = range.start.wrapping_add(shift).cast_signed();
            let mut bytes = vec![0; (range.end - range.start) as usize];
            let outside = start.min(0).unsigned_abs().min(bytes.len() as u64) as usize;
            disk.read_at(&file, &mut bytes[outside..], start.max(0).cast_unsigned()).ok()?;
            Some(Bytes::from(bytes))
        };
        let first = read(before)?;
        let guesses = [first.clone(), if after == before { first } else { read(after)? }];
        (Stamp::of(&disk.stat_file(&file).ok()?) == stamp).then_some(guesses)
    }

    /// `is_shorter` compares the patch with its chunk, and is `None` if the patch was wrong.
    pub(super) fn on_patch(&mut self, chunk: ChunkId, is_shorter: Option<bool>) {
        match is_shorter {
            Some(true) => self.patch_credit = PATCH_CREDIT,
            Some(false) => self.patch_credit = self.patch_credit.saturating_sub(1),
            None => {
                self.patch_credit = 0;
                self.unrequested.extend(self.in_flight.remove(&chunk).map(|_| chunk));
            }
        }
    }

    pub(super) fn set_manifest(&mut self, manifest: Manifest) {
        self.unchecked = manifest.ranges().collect();
        self.unchecked.reverse();
        self.manifest = Some(manifest);
    }

    /// Returns the bytes that peers have yet to send.
    pub(super) fn missing_bytes(&self) -> u64 {
        self.wanted.values().map(|ranges| ranges[0].end - ranges[0].start).sum()
    }

    /// Returns the size without the repetitions of missing chunks, which are usually holes.
    pub(in crate::engine) fn space(&self) -> u64 {
        let repeated = self.wanted.values().flat_map(|ranges| &ranges[1..]);
        self.size.saturating_sub(repeated.map(|range| range.end - range.start).sum())
    }

    pub(in crate::engine) fn want(&mut self, chunk: ChunkId, range: Range<u64>) {
        let ranges = self.wanted.entry(chunk).or_default();
        if ranges.is_empty() {
            self.unrequested.push_back(chunk);
        }
        ranges.push(range);
    }
}

pub(super) fn id_of(bytes: &[u8]) -> ChunkId {
    ChunkId(blake3::hash(bytes).into())
}

/// Returns the path of the temporary file in which a large content is assembled.
pub(super) fn partial_path(content: ContentId) -> RelPath {
    RelPath::private(&format!("tmp/{content}"))
}
