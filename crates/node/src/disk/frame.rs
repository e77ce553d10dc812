//! Encodes and checks frames, without I/O. A frame is a checksummed batch of records that is written to the disk in one step.
//!
//! A frame header has two CRC-32Cs, `crc` and `check`. Both cover the segment's salt and number, the frame's offset and length, and the
//! previous frame's `crc`. In addition, `crc` covers the padded body, and `check` covers `crc`.
//!
//! With `check`, recovery can verify a header without reading the body. This makes it cheap to search for the next frame after a damaged
//! one. The search also finds frames whose body is damaged.

use std::ops::{Deref, Range};

use crc32c::{crc32c, crc32c_append};

/// Size of the four header fields `len`, `prev`, `crc` and `check`.
pub(super) const HEADER_BYTES: usize = 16;

/// The position of a frame in the log. Later frames compare greater.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct LogOffset {
    pub(super) segment: u64,
    /// In bytes from the start of the segment.
    pub(super) offset: u64,
}

/// Frames start at multiples of this value, which makes the search for a frame cheap.
const ALIGN: usize = 8;

/// A buffer of zeros for comparisons and writes, including direct I/O.
pub(super) static ZEROS: Zeros = Zeros([0; 256 << 10]);

/// Zero bytes with the alignment that direct I/O requires.
#[repr(align(4096))]
pub(super) struct Zeros([u8; 256 << 10]);

impl Deref for Zeros {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        &self.0
    }
}

pub(super) fn padded(len: usize) -> usize {
    len.next_multiple_of(ALIGN)
}

/// The seed of all checksums in one segment file. The seed is unpredictable and differs between segments. A frame therefore fails its
/// checksum if it was copied from another segment or forged by a client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Seal(u32);

impl Seal {
    pub(super) fn new(salt: u64, segment: u64) -> Seal {
        Seal(crc32c_append(crc32c(&salt.to_le_bytes()), &segment.to_le_bytes()))
    }

    fn frame_seed(self, offset: u64, len: u32, prev: u32) -> u32 {
        let place = u128::from(offset) | u128::from(len) << 64 | u128::from(prev) << 96;
        crc32c_append(self.0, &place.to_le_bytes())
    }
}

/// Writes the header at the start of a padded `frame` that will be stored at `offset`. Returns the frame's `crc`, which the next frame
/// stores as `prev`.
pub(super) fn seal(frame: &mut [u8], body_len: usize, seal: Seal, offset: u64, prev: u32) -> u32 {
    let len = u32::try_from(body_len).expect("a batch fits into a segment, and a segment's size into u32");
    let place = seal.frame_seed(offset, len, prev);
    let (header, body) = frame.split_at_mut(HEADER_BYTES);
    let crc = crc32c_append(place, body);
    let check = crc32c_append(place, &crc.to_le_bytes());
    for (field, value) in header.as_chunks_mut().0.iter_mut().zip([len, prev, crc, check]) {
        *field = value.to_le_bytes();
    }
    crc
}

#[derive(Debug)]
pub(super) struct Scan {
    /// Byte ranges of the bodies of the intact frames.
    pub(super) bodies: Vec<Range<usize>>,
    /// Offset just after the last intact frame.
    pub(super) end: usize,
    /// Checksum of the last intact frame. If the scan found no intact frame, this is the checksum that the scan started with.
    pub(super) chain: u32,
    pub(super) rest: Rest,
}

/// The state of the bytes after the last intact frame.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Rest {
    /// All zeros, as in unused space.
    Zeros,
    /// Invalid data with no valid frame after it, which an interrupted write can leave behind.
    Torn,
    /// Damage that a torn write cannot cause.
    Damaged(&'static str),
}

/// Reads frames from `start` until one is damaged or out of sequence. `chain` is the checksum of the frame before `start`.
pub(super) fn scan(segment: &[u8], start: usize, seal: Seal, chain: u32) -> Scan {
    let mut bodies = Vec::new();
    let mut end = start;
    let mut chain = chain;
    let rest = loop {
        let Some(header) = Header::read(segment, end, seal) else {
            break match segment[end..].chunks(ZEROS.len()).all(|chunk| *chunk == ZEROS[..chunk.len()]) {
                true => Rest::Zeros,
                false => torn_unless_followed(segment, end + ALIGN, seal),
            };
        };
        if header.prev != chain {
            break Rest::Damaged("the frame here does not follow the one before it");
        }
        if !header.is_body_valid(segment, end, seal) {
            break torn_unless_followed(segment, header.end, seal);
        }
        let body = end + HEADER_BYTES;
        bodies.push(body..body + header.len as usize);
        end = header.end;
        chain = header.crc;
    };
    Scan { bodies, end, chain, rest }
}

/// Classifies an invalid frame by searching for a valid header, starting at the offset `from`. A frame is written only after the previous
/// one is durable. So if a header follows, the frame was complete and is `Damaged`. Otherwise it is `Torn` by an interrupted write.
fn torn_unless_followed(segment: &[u8], from: usize, seal: Seal) -> Rest {
    match (from..segment.len()).step_by(ALIGN).any(|at| Header::read(segment, at, seal).is_some()) {
        true => Rest::Damaged("a frame in the middle of the log fails its checksum"),
        false => Rest::Torn,
    }
}

/// A frame header that has passed its own checksum (the `check` field).
struct Header {
    len: u32,
    prev: u32,
    crc: u32,
    /// Offset of the end of the frame in the segment.
    end: usize,
}

impl Header {
    fn read(segment: &[u8], at: usize, seal: Seal) -> Option<Header> {
        let header = segment.get(at..at + HEADER_BYTES)?;
        let field = |i: usize| u32::from_le_bytes(header[4 * i..4 * i + 4].try_into().expect("four bytes"));
        let len = field(0);
        let prev = field(1);
        let crc = field(2);
        let check = field(3);
        // `len` comes from the disk, so check its bounds before using it. Segment sizes and offsets are multiples of 8, so the padding fits
        // whenever the body fits.
        if len == 0 || len as usize > segment.len() - at - HEADER_BYTES {
            return None;
        }
        let holds = crc32c_append(seal.frame_seed(at as u64, len, prev), &crc.to_le_bytes()) == check;
        let end = padded(at + HEADER_BYTES + len as usize);
        holds.then_some(Header { len, prev, crc, end })
    }

    fn is_body_valid(&self, segment: &[u8], at: usize, seal: Seal) -> bool {
        let place = seal.frame_seed(at as u64, self.len, self.prev);
        crc32c_append(place, &segment[at + HEADER_BYTES..self.end]) == self.crc
    }
}
