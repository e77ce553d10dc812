//! A manifest lists the chunks of a file's content.
//!
//! A content id is the hash of the chunk ids, so each byte of a file is hashed only once.

use std::fmt;
use std::ops::Range;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use netbelt_wire::{Wire, WireError};

use crate::merge::{ChunkId, ContentId};

/// The maximum size of a chunk, in bytes.
pub const MAX_CHUNK: u32 = 4 << 20;

/// Returns the content id of a file whose only chunk is `chunk`.
pub fn content_of(chunk: ChunkId) -> ContentId {
    ContentId(blake3::hash(&chunk.0).into())
}

/// The chunks of a file's content, in order, each with its length in bytes.
#[derive(Clone, PartialEq, Eq, Default)]
pub struct Manifest {
    pub chunks: Vec<(ChunkId, u32)>,
}

/// A delta between two manifests. After a single edit, the delta has only one or two chunks, regardless of the file size.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Difference {
    /// Number of unchanged chunks at the start.
    pub beginning: u32,
    /// Number of unchanged chunks at the end.
    pub end: u32,
    /// The new chunks between the unchanged start and end.
    pub between: Manifest,
}

impl Manifest {
    pub fn content(&self) -> ContentId {
        let mut all = blake3::Hasher::new();
        for (chunk, _) in &self.chunks {
            all.update(&chunk.0);
        }
        ContentId(all.finalize().into())
    }

    pub fn size(&self) -> u64 {
        self.chunks.iter().map(|(_, len)| u64::from(*len)).sum()
    }

    /// Returns each chunk with its byte range in the content.
    pub fn ranges(&self) -> impl Iterator<Item = (ChunkId, Range<u64>)> {
        self.chunks.iter().scan(0, |end, (chunk, len)| {
            let start = *end;
            *end += u64::from(*len);
            Some((*chunk, start..*end))
        })
    }

    /// Returns the delta from this manifest to `new`.
    pub fn difference(&self, new: &Self) -> Difference {
        let same = |pair: &(&(ChunkId, u32), &(ChunkId, u32))| pair.0 == pair.1;
        let beginning = self.chunks.iter().zip(&new.chunks).take_while(same).count();
        let old_rest = &self.chunks[beginning..];
        let new_rest = &new.chunks[beginning..];
        let end = old_rest.iter().rev().zip(new_rest.iter().rev()).take_while(same).count();
        let between = Self { chunks: new_rest[..new_rest.len() - end].to_vec() };
        Difference { beginning: beginning as u32, end: end as u32, between }
    }

    /// Applies a delta. Returns `None` if the delta keeps more chunks than this manifest has.
    pub fn patched(&self, difference: &Difference) -> Option<Self> {
        let beginning = difference.beginning as usize;
        let end = difference.end as usize;
        let rest = self.chunks.get(beginning..)?;
        let end = &rest[rest.len().checked_sub(end)?..];
        Some(Self { chunks: [&self.chunks[..beginning], &difference.between.chunks, end].concat() })
    }
}

/// Prints only a summary, because a manifest can have a million chunks.
impl fmt::Debug for Manifest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?} with {} chunks, {} bytes", self.content(), self.chunks.len(), self.size())
    }
}

/// Encodes each chunk in 35 bytes: 32 for its id, and 3 for its length.
impl Wire for Manifest {
    fn encode(&self, out: &mut BytesMut) {
        out.reserve(35 * self.chunks.len());
        for (chunk, len) in &self.chunks {
            out.put_slice(&chunk.0);
            out.put_uint(u64::from(*len), 3);
        }
    }

    fn decode(mut bytes: Bytes) -> Result<Self, WireError> {
        let mut chunks = Vec::with_capacity(bytes.len() / 35);
        while !bytes.is_empty() {
            let mut id = [0; 32];
            bytes.try_copy_to_slice(&mut id)?;
            let len = bytes.try_get_uint(3)? as u32;
            if len == 0 || len > MAX_CHUNK {
                return Err(WireError::Bad("length of a chunk"));
            }
            chunks.push((ChunkId(id), len));
        }
        Ok(Self { chunks })
    }
}

impl Wire for Difference {
    fn encode(&self, out: &mut BytesMut) {
        out.put_u32(self.beginning);
        out.put_u32(self.end);
        self.between.encode(out);
    }

    fn decode(mut bytes: Bytes) -> Result<Self, WireError> {
        Ok(Self { beginning: bytes.try_get_u32()?, end: bytes.try_get_u32()?, between: Manifest::decode(bytes)? })
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn manifest() -> impl Strategy<Value = Manifest> {
        proptest::collection::vec(0..4u8, 0..8).prop_map(|ids| Manifest {
            chunks: ids.into_iter().map(|id| (ChunkId([id; 32]), u32::from(id) + 1)).collect(),
        })
    }

    fn encoded(value: &impl Wire) -> Bytes {
        let mut out = BytesMut::new();
        value.encode(&mut out);
        out.freeze()
    }

    proptest! {
        #[test]
        fn delta_turns_old_manifest_into_new_one(old in manifest(), new in manifest()) {
            let difference = old.difference(&new);
            prop_assert_eq!(old.patched(&difference), Some(new.clone()));
            prop_assert_eq!(Difference::decode(encoded(&difference)), Ok(difference));
            prop_assert_eq!(Manifest::decode(encoded(&new)), Ok(new));
        }

        #[test]
        fn decoding_random_bytes_does_not_panic(
            bytes in proptest::collection::vec(any::<u8>(), 0..100), old in manifest(), beginning: u32, end: u32,
        ) {
            let _ = Manifest::decode(bytes.clone().into());
            let _ = Difference::decode(bytes.into());
            let between = Manifest::default();
            let patched = old.patched(&Difference { beginning, end, between: between.clone() });
            prop_assert_eq!(patched.is_some(), u64::from(beginning) + u64::from(end) <= old.chunks.len() as u64);
        }
    }

    #[test]
    fn manifest_is_rejected_if_chunk_length_is_invalid() {
        for (len, good) in [(0, false), (1, true), (MAX_CHUNK, true), (MAX_CHUNK + 1, false)] {
            let manifest = Manifest { chunks: vec![(ChunkId([7; 32]), len)] };
            assert_eq!(Manifest::decode(encoded(&manifest)).is_ok(), good, "{len}");
        }
    }
}
