//! Content-defined chunking. Each chunk boundary depends only on the nearby bytes, so an insertion changes only one or two chunks.
//!
//! All peers must find the same boundaries, so that the same bytes get the same ids. The rules below are therefore part of the format, and
//! the tests have golden vectors for them. netbelt does not use a chunking library, because libraries have changed their boundaries between
//! versions.
//!
//! - The average chunk length depends on the content size. It is 64 KiB by default, 128 KiB from 64 MiB, 256 KiB from 1 GiB, and 1 MiB from
//!   8 GiB.
//! - A content of up to 64 KiB is one chunk. An empty content has no chunks.
//! - In a larger content, a chunk ends at the first byte where the gear hash is less than 2^64 / (3/4 of the average length).
//! - Except at the end of the content, a chunk is at least a quarter of the average length. The maximum length is four times the average.
//! - For each byte, the gear hash is doubled and the byte's entry in [`GEAR`] is added, modulo 2^64. The hash therefore depends only on the
//!   last 64 bytes.

use super::manifest::Manifest;
use crate::merge::ChunkId;

/// Files of up to this size, in bytes, are not split into several chunks.
pub const WHOLE: u64 = 64 << 10;

/// Average chunk length by file size, as (minimum file size, average length). Below all these sizes, the average is 64 KiB.
const AVERAGES: [(u64, usize); 3] = [(8 << 30, 1 << 20), (1 << 30, 256 << 10), (64 << 20, 128 << 10)];

/// The first 256 numbers of `SplitMix64` (Steele, Lea and Flood, 2014), seeded with 0.
const GEAR: [u64; 256] = {
    let mut table = [0; 256];
    let mut byte = 0;
    while byte < 256 {
        let seed = (byte as u64 + 1).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        let mixed = (seed ^ (seed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        table[byte] = mixed ^ (mixed >> 31);
        byte += 1;
    }
    table
};

/// Number of most recent bytes on which the rolling (gear) hash depends.
const WINDOW: usize = 64;

/// A block is searched in several lanes at once, because each step of one gear hash must wait for the previous step.
const LANES: usize = 4;
const BLOCK: usize = 8000;

static ZEROS: [u8; 64 << 10] = [0; 64 << 10];

#[derive(Debug)]
pub struct Hasher {
    size: u64,
    /// Number of bytes processed so far.
    offset: u64,
    shortest: usize,
    longest: usize,
    /// A chunk ends where the rolling hash falls below this value.
    limit: u64,
    gear: u64,
    chunk: blake3::Hasher,
    chunk_len: usize,
    chunks: Vec<(ChunkId, u32)>,
    /// Cached id of a maximum-length chunk of zeros.
    zero_chunk: Option<ChunkId>,
}

impl Hasher {
    pub fn new(size: u64) -> Self {
        let average = average(size);
        let is_whole = size <= WHOLE;
        Self {
            size,
            offset: 0,
            shortest: if is_whole { 4 * average } else { average / 4 },
            longest: 4 * average,
            limit: u64::MAX / (average as u64 / 4 * 3),
            gear: 0,
            chunk: blake3::Hasher::new(),
            chunk_len: 0,
            chunks: Vec::new(),
            zero_chunk: None,
        }
    }

    pub fn update(&mut self, mut bytes: &[u8]) {
        while !bytes.is_empty() {
            let len = self.update_chunk(bytes);
            bytes = &bytes[len..];
        }
    }

    /// Processes `bytes` up to the end of the current chunk. Returns the number of bytes consumed.
    pub(super) fn update_chunk(&mut self, bytes: &[u8]) -> usize {
        let room = bytes.len().min(self.longest - self.chunk_len);
        let (len, is_end) = match self.find_boundary(&bytes[..room]) {
            Some(len) => (len, true),
            None => (room, self.chunk_len + room == self.longest),
        };
        self.chunk.update(&bytes[..len]);
        self.chunk_len += len;
        self.offset += len as u64;
        if is_end {
            self.end_chunk();
        }
        len
    }

    /// Searches `bytes` for the end of the current chunk. Returns the number of bytes up to that boundary.
    fn find_boundary(&mut self, bytes: &[u8]) -> Option<usize> {
        let until = |place: usize| place.saturating_sub(self.chunk_len).min(bytes.len());
        let window = until(self.shortest - WINDOW);
        let first = until(self.shortest);
        let roll_all = |gear, bytes: &[u8]| bytes.iter().copied().fold(gear, roll);
        let mut gear = roll_all(self.gear, &bytes[window..first]);
        let mut at = first;
        while at < bytes.len() {
            let block = at.checked_sub(WINDOW).and_then(|start| bytes[start..].first_chunk());
            if let Some(after) = block.and_then(|block| skip_block(block, self.limit)) {
                gear = after;
                at += BLOCK;
                continue;
            }
            for byte in &bytes[at..bytes.len().min(at + if at < WINDOW { WINDOW } else { BLOCK })] {
                gear = roll(gear, *byte);
                at += 1;
                if gear < self.limit {
                    return Some(at);
                }
            }
        }
        self.gear = gear;
        None
    }

    fn end_chunk(&mut self) {
        self.chunks.push((ChunkId(self.chunk.finalize().into()), self.chunk_len as u32));
        self.chunk.reset();
        self.chunk_len = 0;
    }

    /// Processes `count` zero bytes. Long runs of zeros are cheap, because the hash of an all-zero chunk is computed only once.
    pub fn zeros(&mut self, mut count: u64) {
        while count > 0 {
            let room = self.longest - self.chunk_len;
            let some = room.min(usize::try_from(count).unwrap_or(usize::MAX));
            if some == self.longest {
                let hole = *self.zero_chunk.get_or_insert_with(|| chunk_of_zeros(some)); // zeros never end a chunk before the maximum length
                self.put_chunk(hole, some as u32);
            } else {
                for done in (0..some).step_by(ZEROS.len()) {
                    self.update(&ZEROS[..ZEROS.len().min(some - done)]);
                }
            }
            count -= some as u64;
        }
    }

    /// Appends a chunk of `len` bytes whose id is already known, without reading it. The chunk must end at a real chunk boundary.
    pub(super) fn put_chunk(&mut self, chunk: ChunkId, len: u32) {
        assert!(self.is_between_chunks());
        self.chunks.push((chunk, len));
        self.offset += u64::from(len);
    }

    /// Returns the complete chunks so far.
    pub(super) fn into_chunks(self) -> Manifest {
        Manifest { chunks: self.chunks }
    }

    pub(super) const fn offset(&self) -> u64 {
        self.offset
    }

    /// Returns true if the next byte starts a new chunk.
    pub(super) const fn is_between_chunks(&self) -> bool {
        self.chunk_len == 0
    }

    pub(super) fn has_same_average(size: u64, other: u64) -> bool {
        average(size) == average(other)
    }

    /// Returns the list of chunks. Returns `None` if the input did not have the expected size, for example because the file changed.
    pub fn finish(mut self) -> Option<Manifest> {
        if self.chunk_len > 0 {
            self.end_chunk();
        }
        (self.offset == self.size).then_some(Manifest { chunks: self.chunks })
    }
}

fn roll(gear: u64, byte: u8) -> u64 {
    (gear << 1).wrapping_add(GEAR[usize::from(byte)])
}

/// Returns the gear hash after a block, unless a chunk ends in it. `bytes` starts with the window before the block.
fn skip_block(bytes: &[u8; WINDOW + BLOCK], limit: u64) -> Option<u64> {
    const LANE: usize = BLOCK / LANES;
    let mut gears: [u64; LANES] =
        std::array::from_fn(|lane| bytes[lane * LANE..][..WINDOW].iter().copied().fold(0, roll));
    for at in WINDOW..WINDOW + LANE {
        for (lane, gear) in gears.iter_mut().enumerate() {
            *gear = roll(*gear, bytes[lane * LANE + at]);
            if *gear < limit {
                return None;
            }
        }
    }
    gears.last().copied()
}

fn average(size: u64) -> usize {
    AVERAGES.iter().find(|(from, _)| size >= *from).map_or(64 << 10, |(_, average)| *average)
}

fn chunk_of_zeros(len: usize) -> ChunkId {
    let mut all = blake3::Hasher::new();
    for _ in 0..len / ZEROS.len() {
        all.update(&ZEROS);
    }
    ChunkId(all.finalize().into())
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    use super::*;
    use crate::folder::testing::{manifest, random};

    /// A simple reference implementation of the chunking rules, for inputs of less than 64 MiB.
    fn reference_manifest(bytes: &[u8]) -> Manifest {
        let mut gear = 0u64;
        let mut start = 0;
        let mut chunks = Vec::new();
        for (at, byte) in bytes.iter().enumerate() {
            gear = gear.wrapping_mul(2).wrapping_add(GEAR[usize::from(*byte)]);
            let len = at + 1 - start;
            let is_end = (len > 16 << 10 && gear < u64::MAX / (48 << 10)) || len == 256 << 10;
            if (is_end && bytes.len() > 64 << 10) || at + 1 == bytes.len() {
                chunks.push((ChunkId(blake3::hash(&bytes[start..=at]).into()), len as u32));
                start = at + 1;
            }
        }
        Manifest { chunks }
    }

    /// The expected values in this test must never change, because all existing files would then get different ids.
    #[test]
    fn chunk_boundaries_and_ids_match_golden_vectors() {
        assert_eq!((GEAR[0], GEAR[255]), (0xe220_a839_7b1d_cdaf, 0x5a58_32bb_47bc_f19e));
        for (content, id) in [
            (vec![], "af1349b9f5f9a1a6a0404dea36dcc9499bcb25c9adc112b7cc9a93cae41f3262"),
            (b"netbelt".to_vec(), "b01f354b025f8fe1341146b1887a68384cf2a497af2bb59fff0d1255e4f8dcbd"),
            (random("netbelt", 64 << 10), "b31caf737633fcb113a6c79e17c15a83eec6cca4642f2ae083142b593fb64e23"),
            (random("netbelt", 1 << 20), "4837b74ef901e8823c7d41669e6f56bb81051f71bc604a4444a016c3d0d57dc9"),
            (vec![0; 1 << 20], "d20357c70cd7e77743f339cb1a3a2fc52c725a79949d8bf542d459290fb42d10"),
        ] {
            assert_eq!(manifest(&content).content().to_string(), id, "{} bytes", content.len());
        }
        let content = random("netbelt", 8 << 20);
        for (size, first) in [
            (0x3ff_ffff, [30708, 81929, 42605]),
            (64 << 20, [155242, 174218, 265895]),
            (1 << 30, [155242, 178701, 261412]),
            (8 << 30, [595355, 1200258, 1325105]),
        ] {
            let mut hasher = Hasher::new(size);
            hasher.update(&content);
            assert_eq!(hasher.chunks.iter().map(|(_, len)| *len).take(3).collect::<Vec<_>>(), first, "of {size} bytes");
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig { cases: 32, rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

        #[test]
        #[ignore = "slow"]
        fn chunks_do_not_depend_on_input_buffer_sizes(
            parts in proptest::collection::vec((any::<bool>(), 0..200_000usize), 0..6), piece in 1..100_000usize,
        ) {
            let mut all = Vec::new();
            let size = parts.iter().map(|(_, len)| *len as u64).sum();
            let mut hasher = Hasher::new(size);
            for (is_hole, len) in parts {
                let part = if is_hole { vec![0; 2 * len] } else { random("a", len) };
                let part = &part[..len];
                all.extend_from_slice(part);
                if is_hole { hasher.zeros(len as u64) } else { for piece in part.chunks(piece) {
                    hasher.update(piece);
                } }
            }
            prop_assert_eq!(hasher.finish(), Some(reference_manifest(&all)));
        }

        #[test]
        #[ignore = "slow"]
        fn small_edit_changes_only_nearby_chunks(at in 0..2_000_000usize, removed in 0..10usize, added in 0..10usize) {
            let old = random("a", 2 << 20);
            let mut new = old.clone();
            new.splice(at..at + removed, random("b", added));
            let difference = manifest(&old).difference(&manifest(&new));
            prop_assert!(difference.between.chunks.len() <= 4, "{difference:?}");
        }
    }

    #[test]
    fn hasher_fails_if_input_has_unexpected_size() {
        for (size, len) in [(10, 9), (10, 11), (100_000, 99_999), (0, 1)] {
            let mut hasher = Hasher::new(size);
            hasher.update(&random("a", len));
            assert_eq!(hasher.finish(), None);
        }
    }
}
