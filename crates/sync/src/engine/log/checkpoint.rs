//! The format of `.sync/checkpoint`, which spares the engine from parsing old events at its start.
//!
//! The file is only a cache. It describes the first compressed files of the log, which never change, and has their checksums.

use bytes::{Buf, BufMut, BytesMut};
use netbelt_wire::WireError;

use crate::merge::{History, MAX_BATCH, Outline};

/// The start of the file. The hash of the rest follows.
const MAGIC: &[u8; 8] = b"nbcheck1";

/// Location of a group of batches that are compressed together.
#[derive(Clone, Copy)]
pub(in crate::engine) struct Frame {
    /// Number of the first batch in the frame.
    pub(in crate::engine) first: usize,
    /// Number of the compressed file, starting at 1.
    pub(in crate::engine) file: u32,
    pub(in crate::engine) offset: u64,
    pub(in crate::engine) len: u32,
    pub(super) checksum: u32,
}

pub(in crate::engine) struct Checkpoint {
    pub(in crate::engine) frames: Vec<Frame>,
    /// Offset and length of each batch in its frame.
    pub(in crate::engine) batches: Vec<(u64, u32)>,
    pub(super) outline: Outline,
}

impl Checkpoint {
    pub(in crate::engine) fn encode(frames: &[Frame], batches: &[(u64, u32)], history: &History) -> BytesMut {
        let mut out = BytesMut::from(&MAGIC[..]);
        out.put_bytes(0, blake3::OUT_LEN);
        out.put_u32(frames.len() as u32);
        for value in frames.iter().flat_map(|it| [it.first as u32, it.file, it.len, it.checksum]) {
            out.put_u32(value);
        }
        out.put_u32(batches.len() as u32);
        for value in batches.iter().flat_map(|(offset, len)| [*offset as u32, *len]) {
            out.put_u32(value);
        }
        Outline::encode(history, &mut out);
        let (hash, body) = out[MAGIC.len()..].split_at_mut(blake3::OUT_LEN);
        hash.copy_from_slice(blake3::hash(body).as_bytes());
        out
    }

    pub(in crate::engine) fn decode(bytes: &[u8]) -> Option<Self> {
        let (hash, body) = bytes.strip_prefix(MAGIC)?.split_first_chunk::<{ blake3::OUT_LEN }>()?;
        (blake3::hash(body) == *hash).then(|| Self::decode_body(body).ok())?
    }

    pub(in crate::engine) fn decode_body(mut from: &[u8]) -> Result<Self, WireError> {
        let mut frames = Vec::<Frame>::new();
        let mut batches = Vec::new();
        for _ in 0..from.try_get_u32()? {
            let first = from.try_get_u32()? as usize;
            let file = from.try_get_u32()?;
            let len = from.try_get_u32()?;
            let offset = match frames.last() {
                _ if len as usize > 2 * MAX_BATCH => return Err(WireError::Bad("length of a frame")),
                None if (first, file) == (0, 1) => 0,
                Some(last) if first >= last.first && file == last.file + 1 => 0,
                Some(last) if first >= last.first && file == last.file => last.offset + u64::from(last.len),
                None | Some(_) => return Err(WireError::Bad("order of frames")),
            };
            frames.push(Frame { first, file, offset, len, checksum: from.try_get_u32()? });
        }
        for _ in 0..from.try_get_u32()? {
            batches.push((from.try_get_u32()?.into(), from.try_get_u32()?));
        }
        let outline = Outline::decode(from)?;
        if frames.is_empty() || outline.batches() != batches.len() {
            return Err(WireError::Bad("number of batches"));
        }
        Ok(Self { frames, batches, outline })
    }
}
