//! Batches of records, and the write path of the log.

use std::fs::File;
use std::path::PathBuf;

use bytes::{BufMut, BytesMut};

use super::appender::Appender;
use super::error::Error;
use super::frame::{self, LogOffset, padded};
use super::options::Options;
use super::overwrites::FrameMark;
use super::presence::{Extent, Presence};
use super::reserve::{Reserve, ReserveFile};
use super::segment::{self, Filling, Removing, Segment};
use super::space::Space;
use super::traffic::{Fill, Traffic};
use super::{compaction, end};

/// A group of records that the log writes atomically: either all of them become durable, or none.
///
/// Reuse a batch to avoid allocations: [`Log::append`] empties the batch and keeps its buffer.
#[derive(Debug)]
pub struct Batch {
    /// The frame being built: space for the header, followed by the body.
    pub(super) frame: BytesMut,
    /// The part of [`Batch::bytes`] that no client waits for.
    bulk_bytes: usize,
}

impl Batch {
    /// Size of the length prefix of each record, in bytes.
    pub const RECORD_OVERHEAD: usize = 4;

    pub fn new() -> Batch {
        Batch { frame: BytesMut::zeroed(frame::HEADER_BYTES), bulk_bytes: 0 }
    }

    /// Adds a record, which may be empty.
    pub fn push(&mut self, record: &[u8]) {
        self.push_with(|buffer| buffer.put_slice(record));
    }

    /// Adds a record without copying it: the callback `encode` appends the record's bytes directly to the batch's buffer.
    ///
    /// # Panics
    ///
    /// If `encode` removes bytes that it did not write.
    pub fn push_with(&mut self, encode: impl FnOnce(&mut BytesMut)) {
        let at = self.frame.len();
        self.frame.put_u32_le(0);
        encode(&mut self.frame);
        let start = at + Batch::RECORD_OVERHEAD;
        assert!(self.frame.len() >= start, "an encoder may only add bytes to the batch");
        // A length above `u32::MAX` can safely be clamped. The batch is then larger than any segment, so `append` rejects it.
        let len = u32::try_from(self.frame.len() - start).unwrap_or(u32::MAX);
        self.frame[at..start].copy_from_slice(&len.to_le_bytes());
    }

    /// Notes that no client waits for the latest record, which has `bytes`.
    pub(crate) const fn mark_bulk(&mut self, bytes: usize) {
        self.bulk_bytes += bytes + Batch::RECORD_OVERHEAD;
    }

    /// Returns the size in bytes, including [`Batch::RECORD_OVERHEAD`]. [`Log::max_batch_bytes`] limits this size.
    pub fn bytes(&self) -> usize {
        self.frame.len() - frame::HEADER_BYTES
    }

    pub fn is_empty(&self) -> bool {
        self.bytes() == 0
    }

    /// Removes all records and keeps the buffer.
    pub fn clear(&mut self) {
        self.frame.truncate(frame::HEADER_BYTES);
        self.bulk_bytes = 0;
    }
}

impl Default for Batch {
    fn default() -> Batch {
        Batch::new()
    }
}

/// A log that is open for appending. Its methods block on the disk, so use it on a dedicated thread.
#[derive(Debug)]
pub struct Log {
    pub(super) dir: PathBuf,
    pub(super) options: Options,
    pub(super) segment: Segment,
    pub(super) appender: Appender,
    /// Offset of the next frame in `segment`.
    pub(super) offset: u64,
    /// Checksum of the last frame, which the next frame stores as `prev`.
    pub(super) chain: u32,
    /// The last frame in `segment`.
    pub(super) last_frame: Option<FrameMark>,
    /// The blocks of `segment` are known to be written up to this offset.
    pub(super) written_to: u64,
    /// The next segment's file, which is preallocated in the background before it is needed.
    pub(super) filling: Option<Filling>,
    pub(super) traffic: Traffic,
    /// Position of the first frame of the log.
    pub(super) first: LogOffset,
    /// Background removal of the segments before `first`.
    pub(super) removing: Removing,
    /// The file that reserves space for a snapshot in case the disk fills up. `None` if no space is reserved.
    pub(super) reserve_file: Option<ReserveFile>,
    /// `None` if the log does not check its files.
    pub(super) presence: Option<Presence>,
    pub(super) failed: bool,
    pub(super) preallocates: bool,
}

impl Log {
    /// Starts to reserve disk space, so that a snapshot can still be written once the disk is full. `reserve` gives the snapshot's size.
    pub fn keep(&mut self, reserve: Reserve) {
        let mut keeper = ReserveFile::new(&self.dir, self.options.segment_bytes, reserve);
        keeper.resize_if_needed();
        self.reserve_file = Some(keeper);
    }

    /// Makes each later append fail if the log is no longer at its path. [`Log::check_files`] also requires the file `companion` beside the
    /// log's directory.
    pub(crate) fn require_files(&mut self, companion: &str) {
        self.presence = Some(Presence::new(self.extent(), self.dir.with_file_name(companion)));
    }

    /// Checks that all files of the log exist. After an error, the log takes no more records.
    pub(crate) fn check_files(&mut self) -> Result<(), Error> {
        self.with_presence(Presence::check).unwrap_or(Ok(())).inspect_err(|_| self.failed = true)
    }

    /// Lets an idle log regain its reserve after space was freed.
    pub(crate) fn refill_reserve(&mut self, free_bytes: u64) {
        if let Some(keeper) = &mut self.reserve_file {
            keeper.refill(free_bytes);
        }
    }

    /// Stops preallocating segments, which would write each byte twice.
    pub(crate) const fn begin_bulk_load(&mut self) {
        self.preallocates = false;
    }

    /// Preallocates the rest of the last segment, so that later appends cannot run out of space.
    pub(crate) fn end_bulk_load(self) -> Result<(), Error> {
        self.segment.zero_from(self.offset)?;
        self.segment.write_durably(&[], self.offset)
    }

    pub(crate) fn space(&self) -> Option<Space> {
        Space::of(&self.dir)
    }

    /// Returns the size of the file system.
    pub(crate) fn volume(&self) -> Option<u64> {
        self.space().map(|space| space.total_bytes)
    }

    fn extent(&self) -> Extent<'_> {
        Extent {
            dir: &self.dir,
            first: self.first,
            current: &self.segment,
            chain: self.chain,
            last_frame: self.last_frame,
        }
    }

    fn with_presence<T>(&mut self, call: impl FnOnce(&mut Presence, Extent<'_>) -> T) -> Option<T> {
        let mut presence = self.presence.take();
        let result = presence.as_mut().map(|presence| call(presence, self.extent()));
        self.presence = presence;
        result
    }

    /// Makes `batch` durable with one write and one fdatasync, empties it and returns its position. Returns `None` for an empty batch.
    ///
    /// # Errors
    ///
    /// After [`Error::BatchTooLarge`], nothing was written and the log remains usable. After any other error, part of the batch may be on
    /// the disk, the batch must be discarded, and all later calls return [`Error::Failed`]. A retry would be unsafe, because a second fsync
    /// can succeed without writing the pages that the first one lost.
    pub fn append(&mut self, batch: &mut Batch) -> Result<Option<LogOffset>, Error> {
        if self.failed {
            return Err(Error::Failed { dir: self.dir.clone() });
        }
        if batch.is_empty() {
            return Ok(None);
        }
        if batch.bytes() > self.max_batch_bytes() {
            return Err(Error::BatchTooLarge { bytes: batch.bytes(), max: self.max_batch_bytes() });
        }
        self.failed = true;
        self.traffic.on_frame(batch.bytes() as u64, batch.bulk_bytes as u64);
        let at = self.write(&mut batch.frame)?;
        self.failed = false;
        batch.clear();
        Ok(Some(at))
    }

    /// Returns the largest [`Batch::bytes`] that [`Log::append`] accepts. A batch of this size fills a segment.
    pub fn max_batch_bytes(&self) -> usize {
        self.options.segment_bytes as usize - segment::HEADER_BYTES - frame::HEADER_BYTES
    }

    /// Discards all batches before `at`. Segments that hold only discarded batches are removed in the background.
    ///
    /// # Errors
    /// If the file that marks the new start of the log cannot be written. The log then remains usable, but is not compacted.
    pub fn compact_to(&mut self, at: LogOffset) -> Result<(), Error> {
        assert!(
            at <= LogOffset { segment: self.segment.number, offset: self.offset },
            "a log begins with a batch of its own"
        );
        if at > self.first {
            compaction::set(&self.dir, at)?;
            self.removing.start(&self.dir, self.first.segment..at.segment);
            self.first = at;
            if let Some(keeper) = &mut self.reserve_file {
                if keeper.is_released() {
                    // A snapshot has used the reserved space. Wait until the old segments are removed, so that their space refills the
                    // reserve before new segments can use it.
                    self.removing.finish();
                }
                keeper.on_compaction();
                if keeper.is_too_large() {
                    keeper.resize_if_needed(); // an idle node has no next write that would do it
                }
            }
        }
        Ok(())
    }

    pub const fn segments(&self) -> u64 {
        self.segment.number + 1 - self.first.segment
    }

    fn write(&mut self, frame: &mut BytesMut) -> Result<LogOffset, Error> {
        let body_len = frame.len() - frame::HEADER_BYTES;
        frame.resize(padded(frame.len()), 0);
        let size = frame.len() as u64;
        if size > self.segment.size - self.offset {
            self.rotate()?;
        }
        let crc = frame::seal(frame, body_len, self.segment.seal, self.offset, self.chain);
        let at = LogOffset { segment: self.segment.number, offset: self.offset };
        let end = self.offset + size;
        let zeros = if end > self.written_to { self.traffic.zeros_ahead().min(self.segment.size - end) } else { 0 };
        self.appender.append(&self.segment, frame, self.offset, zeros)?;
        self.written_to = self.written_to.max(end + zeros);
        self.chain = crc;
        self.last_frame = frame.first_chunk().map(|header| (at.offset, *header));
        self.with_presence(Presence::on_write).transpose()?;
        self.offset += size;
        // Preallocating a segment is slow, so a background thread prepares the next one early. In a new log, this starts only when the
        // first segment is half full. If the thread cannot be spawned, `rotate` preallocates the segment itself.
        if self.preallocates
            && self.filling.is_none()
            && (self.segment.number > 1 || self.offset > self.segment.size / 2)
        {
            let size = self.options.segment_bytes;
            self.filling = segment::start_filling(&self.dir, size, self.traffic.next_fill(size)).ok();
        }
        // Reserve space for a snapshot only after old segments have been removed, because the disk may be full until then.
        if self.removing.is_finished() {
            self.reserve_file.iter_mut().for_each(ReserveFile::resize_if_needed);
        }
        Ok(at)
    }

    /// Switches to the next segment. If segments are preallocated, this is the only step of an append that can run out of disk space.
    fn rotate(&mut self) -> Result<(), Error> {
        self.check_files()?; // the next segment must not appear in another directory
        let (filled, how) = self.next_segment_file()?;
        let next = Segment::create(&self.dir, filled, self.segment.number + 1, self.options, self.chain)?;
        end::advance(&self.dir, next.number);
        let appender = Appender::new(&next, segment::HEADER_BYTES as u64)?;
        self.with_presence(|presence, log| presence.on_own_change(log, next.number));
        self.written_to = if how == Fill::Zeros { next.size } else { 0 };
        self.segment = next;
        self.appender = appender;
        self.offset = segment::HEADER_BYTES as u64;
        self.last_frame = None;
        self.with_presence(Presence::on_new_segment);
        self.reserve_file.iter_mut().for_each(ReserveFile::on_new_segment);
        Ok(())
    }

    /// Returns a preallocated file for the next segment. If the disk is full, waits until old segments are removed and retries. As a last
    /// resort, frees the space that is reserved for a snapshot.
    fn next_segment_file(&mut self) -> Result<(File, Fill), Error> {
        if !self.preallocates {
            return Ok((segment::sparse(&self.dir, self.options.segment_bytes)?, Fill::Allocate));
        }
        let fill = || segment::fill(&self.dir, self.options.segment_bytes, Fill::Zeros, || ());
        let filled = match self.filling.take() {
            // If preallocation failed in the background, try again, because the error may have been temporary.
            Some(filling) => filling.finish().or_else(|_| fill()),
            None => fill(),
        };
        let Err(Error::NoSpace { .. }) = filled else { return filled };
        if !self.removing.is_finished() {
            self.removing.finish();
            if let Ok(file) = fill() {
                return Ok(file);
            }
        }
        if !self.reserve_file.as_mut().is_some_and(ReserveFile::release) {
            return filled;
        }
        let filled = fill()?;
        self.reserve_file.iter().for_each(ReserveFile::notify_released);
        Ok(filled)
    }
}
