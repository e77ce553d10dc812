//! Reads a log back. Intact batches are returned, a torn tail is truncated, and any other damage is an error.
//!
//! Nothing is written until the last segment has been checked, so a rejected log stays unchanged.

use std::path::{Path, PathBuf};
use std::vec;

use bytes::{Buf, Bytes};

use super::appender::Appender;
use super::error::Error;
use super::frame::{self, LogOffset, Rest, Scan};
use super::log::Log;
use super::options::Options;
use super::segment::{self, Access, Removing, Segment};
use super::traffic::{Fill, Traffic};
use super::{compaction, end};

/// An incomplete write at the end of the log (a torn tail), which recovery overwrote with zeros.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Cut {
    pub file: PathBuf,
    /// Start of the torn tail, in bytes from the start of the file. The next batch is written here.
    pub offset: u64,
    /// Length of the torn tail, from `offset` up to and including the last non-zero byte.
    pub bytes: u64,
}

impl Log {
    /// Starts to open the log in `dir`, and creates the directory (but not its parents) if needed. The caller iterates over the records,
    /// then calls [`Recovery::finish`] to get the log.
    ///
    /// # Errors
    ///
    /// The segments stay unchanged after [`Error::Corrupt`], [`Error::NewerFormat`], [`Error::NewerFile`], [`Error::UnknownFile`] and
    /// [`Error::SegmentBytes`], even if the error occurs during iteration. On a full disk, opening an existing log fails with
    /// [`Error::NoSpace`] only if the last segment file is too short and must be extended.
    pub fn open(dir: &Path, options: Options) -> Result<Recovery, Error> {
        if !Options::is_valid_segment_size(options.segment_bytes) {
            return Err(Error::SegmentBytes { given: options.segment_bytes });
        }
        segment::prepare_dir(dir)?;
        Recovery::begin(dir, options, Access::Write)
    }

    /// Returns the records of the log in `dir`. Opens the files read-only, because they may be the only remaining copy.
    pub fn read(dir: &Path) -> Result<Records, Error> {
        let unused = Options::new(0);
        Recovery::begin(dir, unused, Access::Read).map(Records)
    }
}

/// Iterates over the records of a log that is being opened, oldest first, with one segment in memory at a time. After an error the
/// iteration ends, and [`Recovery::finish`] fails without reading again.
#[derive(Debug)]
pub struct Recovery {
    dir: PathBuf,
    options: Options,
    first: LogOffset,
    /// Numbers of obsolete segments that still exist because a crash interrupted their removal.
    unneeded: Vec<u64>,
    /// The segments that have not been read.
    numbers: vec::IntoIter<u64>,
    /// The `crc` of the last frame that has been read.
    chain: u32,
    /// Content of the current segment. Records are copied out of this buffer, so that returned records do not keep it in memory.
    buffer: Vec<u8>,
    bodies: vec::IntoIter<std::ops::Range<usize>>,
    /// The unread part of the current batch in `buffer`.
    batch: std::ops::Range<usize>,
    segment: Option<ScannedSegment>,
    access: Access,
    failed: bool,
}

/// Iterates over the records of a read-only log, oldest first, and ends after an error. A torn tail is skipped but not removed.
#[derive(Debug)]
pub struct Records(Recovery);

impl Iterator for Records {
    type Item = Result<Bytes, Error>;

    fn next(&mut self) -> Option<Self::Item> {
        self.0.next()
    }
}

/// A segment that has been read and checked.
#[derive(Debug)]
struct ScannedSegment {
    segment: Segment,
    file_len: u64,
    /// Start offset of the last intact frame, which ends at `end`.
    last_frame: usize,
    end: usize,
    torn: bool,
}

impl Recovery {
    /// Lists the segments of `dir` and checks that none is missing.
    pub(super) fn begin(dir: &Path, options: Options, access: Access) -> Result<Self, Error> {
        let marker = compaction::find(dir)?;
        let first = marker.unwrap_or(LogOffset { segment: 1, offset: segment::HEADER_BYTES as u64 });
        let mut unneeded = segment::list(dir)?;
        let numbers = unneeded.split_off(unneeded.partition_point(|number| *number < first.segment));
        let corrupt = |number, why| Err(Error::Corrupt { file: segment::path(dir, number), offset: 0, why });
        if let Some((missing, _)) = (first.segment..).zip(&numbers).find(|(expected, found)| expected != *found) {
            return corrupt(missing, "the segment is missing, and a later one is there");
        }
        if marker.is_some() && numbers.is_empty() {
            return corrupt(first.segment, "the segment in which the log begins is missing");
        }
        if let Some(last) = end::list(dir).into_iter().max().filter(|last| numbers.last() < Some(last)) {
            let error = Error::MissingEnd { file: segment::path(dir, last), marker: end::path(dir, last) };
            match access {
                Access::Write => return Err(error),
                Access::Read => tracing::warn!("{error}"),
            }
        }
        Ok(Self {
            dir: dir.to_path_buf(),
            options,
            first,
            unneeded,
            numbers: numbers.into_iter(),
            chain: 0,
            buffer: Vec::new(),
            bodies: Vec::new().into_iter(),
            batch: 0..0,
            segment: None,
            access,
            failed: false,
        })
    }

    /// Checks the records that the caller has not iterated over, and returns the log, ready for appending. If the log ended with an
    /// incomplete write, also returns the location of that discarded write.
    ///
    /// All recovered records are durable when this returns, so the caller may act on them.
    ///
    /// # Errors
    /// If reading the records fails or has already failed. Also if repairing or creating a segment fails.
    pub fn finish(mut self) -> Result<(Log, Option<Cut>), Error> {
        if self.failed {
            return Err(Error::Failed { dir: self.dir });
        }
        for record in self.by_ref() {
            record.map(drop)?;
        }
        let dir = self.dir;
        let last_frame = self.segment.as_ref().and_then(|read| {
            self.buffer[read.last_frame..read.end].first_chunk().map(|header| (read.last_frame as u64, *header))
        });
        let (segment, offset, cut) = match self.segment {
            Some(read) => {
                let cut = repair_tail(&read, &self.buffer)?;
                segment::sync_dir(&dir)?; // the previous process may have died after the rename of this segment
                (read.segment, read.end as u64, cut)
            }
            None => {
                let (filled, _) = segment::fill(&dir, self.options.segment_bytes, Fill::Zeros, || ())?;
                (Segment::create(&dir, filled, 1, self.options, 0)?, segment::HEADER_BYTES as u64, None)
            }
        };
        end::set(&dir, segment.number);
        let appender = Appender::new(&segment, offset)?;
        let mut removing = Removing::default();
        removing.start(&dir, self.unneeded);
        let log = Log {
            dir,
            options: self.options,
            written_to: if segment.number == 1 { segment.size } else { offset }, // only the first segment always has zeros
            traffic: Traffic::default(),
            segment,
            appender,
            offset,
            chain: self.chain,
            last_frame,
            filling: None,
            first: self.first,
            removing,
            reserve_file: None,
            presence: None,
            preallocates: true,
            failed: false,
        };
        Ok((log, cut))
    }

    /// Returns the next record, or `None` at the end of the log.
    fn next_record(&mut self) -> Result<Option<Bytes>, Error> {
        while self.batch.is_empty() {
            match self.bodies.next() {
                Some(body) => self.batch = body,
                None if self.numbers.as_slice().is_empty() => return Ok(None),
                None => self.read_segment()?,
            }
        }
        let mut rest = &self.buffer[self.batch.clone()];
        let len = rest.get_u32_le() as usize; // validated by `has_valid_lengths`
        self.batch.start = self.batch.end - rest.len() + len;
        Ok(Some(Bytes::copy_from_slice(&rest[..len])))
    }

    fn read_segment(&mut self) -> Result<(), Error> {
        let Some(number) = self.numbers.next() else { return Ok(()) };
        let is_first = number == self.first.segment;
        let is_last = self.numbers.as_slice().is_empty();
        let segment = Segment::open(&self.dir, number, self.access)?;
        let corrupt = |offset, why| Error::Corrupt { file: segment.path.clone(), offset, why };
        // Check that this segment continues the previous one. Skip the check if compaction has removed the previous segment.
        if segment.chain != self.chain && !(is_first && number > 1) {
            return Err(corrupt(
                segment::CHAIN_AT as u64,
                "the segment does not follow the last frame of the one before it",
            ));
        }
        let file_len = segment.read(&mut self.buffer)?;
        let scan = frame::scan(&self.buffer, segment::HEADER_BYTES, segment.seal, segment.chain);
        let Scan { mut bodies, end, chain, rest } = scan;
        for body in &bodies {
            if !has_valid_lengths(&self.buffer[body.clone()]) {
                let frame = body.start - frame::HEADER_BYTES;
                return Err(corrupt(frame as u64, "the frame is complete, but its record lengths are invalid"));
            }
        }
        match rest {
            Rest::Damaged(why) => return Err(corrupt(end as u64, why)),
            Rest::Torn if !is_last => {
                return Err(corrupt(end as u64, "the bytes after the last complete frame are not zero"));
            }
            // A segment has its full size before its first frame, so no crash has this result.
            Rest::Torn if file_len < segment.size => {
                let why = "the file ends inside a frame, as after an interrupted copy. If no other copy or member has the data, \
                           truncate -s 16M on the file accepts the loss";
                return Err(corrupt(end as u64, why));
            }
            Rest::Zeros if !is_last && file_len != segment.size => {
                return Err(corrupt(file_len.min(segment.size), "the file does not have the size in its header"));
            }
            Rest::Torn | Rest::Zeros => {}
        }
        let last_frame = bodies.last().map_or(end, |body| body.start - frame::HEADER_BYTES);
        if is_first && self.first.offset > segment::HEADER_BYTES as u64 {
            let first_body = self.first.offset as usize + frame::HEADER_BYTES;
            let forgotten = bodies.partition_point(|body| body.start < first_body);
            if bodies.get(forgotten).is_none_or(|body| body.start > first_body) {
                return Err(corrupt(self.first.offset, "the first frame of the log is missing"));
            }
            bodies.drain(..forgotten);
        }
        self.chain = chain;
        self.bodies = bodies.into_iter();
        self.segment = Some(ScannedSegment { segment, file_len, last_frame, end, torn: rest == Rest::Torn });
        Ok(())
    }
}

impl Iterator for Recovery {
    type Item = Result<Bytes, Error>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.failed {
            return None;
        }
        let read = self.next_record();
        self.failed = read.is_err();
        read.transpose()
    }
}

/// Zeroes any torn tail of the last segment, restores the segment's size and makes its content durable.
fn repair_tail(read: &ScannedSegment, buffer: &[u8]) -> Result<Option<Cut>, Error> {
    let ScannedSegment { segment, file_len, last_frame, end, torn } = read;
    let offset = *end as u64;
    let file_len = *file_len;
    let mut cut = None;
    if *torn || file_len > segment.size {
        let used = buffer.iter().rposition(|&byte| byte != 0).map_or(0, |last| last as u64 + 1);
        let used = if file_len > segment.size { file_len } else { used };
        let bytes = used - offset;
        let file = segment.path.clone();
        tracing::warn!(file = %file.display(), offset, bytes, "removed an incomplete write from the end of the log");
        cut = Some(Cut { file, offset, bytes });
    }
    if file_len < segment.size {
        let file = segment.path.display();
        let size = segment.size;
        tracing::warn!(%file, file_len, size, "the last segment was too short, and is filled with zeros again");
    }
    if cut.is_some() || file_len != segment.size {
        segment.zero_from(offset)?;
    }
    // Write the last frame again, because it may be only in the page cache: the previous process may have died before its fdatasync
    // succeeded. An fsync alone is not enough, because a failed fdatasync marks the pages as clean. Earlier frames are already durable.
    segment.write_durably(&buffer[*last_frame..*end], *last_frame as u64)?;
    Ok(cut)
}

/// Returns true if the length-prefixed records fill `body` exactly.
fn has_valid_lengths(mut body: &[u8]) -> bool {
    while !body.is_empty() {
        match body.try_get_u32_le() {
            Ok(len) if len as usize <= body.len() => body.advance(len as usize),
            Ok(_) | Err(_) => return false,
        }
    }
    true
}
