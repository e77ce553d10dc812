//! The messages between peers, and their wire format.

use bytes::{Buf, BufMut, Bytes, BytesMut};
use netbelt_wire::{Wire, WireError, take_sized};

use crate::folder::{Difference, MAX_CHUNK};
use crate::merge::{ChunkId, ContentId, EventId, Known, MAX_BATCH};

/// Maximum size of a message in bytes.
pub const MAX_MESSAGE: usize = MAX_BATCH + 64;

/// Minimum size in bytes at which a batch is worth compressing. Events are text and shrink to about a third.
const MIN_COMPRESSED_BATCH: usize = 2048;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Message {
    /// Summarises which events the sender has. The receiver responds with the events that the sender lacks. Sent after connecting, and when
    /// the sender finds that it lacks events.
    Known(Known),
    /// A batch of events, in the same format as in the event log on disk.
    Batch {
        /// The event lines and their signature.
        text: Bytes,
        /// True if the contents of the small files in this batch are sent next, without a request. [`Message::Followed`] marks their end.
        contents_follow: bool,
    },
    /// Marks the end of the small files that a peer sends unrequested after a `Batch`.
    Followed,
    /// Requests the content of a small file, which fits into one message.
    GetContent(ContentId),
    /// The content of a small file.
    Content(Bytes),
    /// Requests the manifest (the list of chunks) of a large file.
    GetManifest {
        content: ContentId,
        /// An older version of the file, which the requester already has. If set, the response contains only the difference between the
        /// manifests of the two versions.
        like: Option<ContentId>,
    },
    /// The manifest (the list of chunks) of a large file.
    Manifest {
        content: ContentId,
        /// The version to whose manifest `difference` must be applied. If `None`, the difference is applied to an empty manifest.
        like: Option<ContentId>,
        difference: Difference,
    },
    /// Requests one chunk of a large file.
    GetChunk {
        /// Id of the whole file's content. The receiver uses this id to find the file that contains the chunk.
        content: ContentId,
        /// Byte offset of the chunk in the content.
        offset: u64,
        chunk: ChunkId,
        len: u32,
    },
    Chunk(Bytes),
    /// Error response: the sender does not have the requested content.
    Lacking(ContentId),
    /// Reports that the sender is idle. The value is a digest of the sender's events, so two peers that are in sync send the same value. If
    /// the sender could not apply all events to its disk, it alters the digest, so that it does not appear to be in sync.
    Settled(EventId),
}

impl Message {
    /// Returns the approximate size in bytes, which is used to limit queues.
    pub fn size(&self) -> usize {
        match self {
            Self::Batch { text: bytes, .. } | Self::Content(bytes) | Self::Chunk(bytes) => bytes.len() + 64,
            Self::Manifest { difference, .. } => 35 * difference.between.chunks.len() + 128,
            Self::Known(_)
            | Self::Followed
            | Self::GetContent(_)
            | Self::GetManifest { .. }
            | Self::GetChunk { .. }
            | Self::Lacking(_)
            | Self::Settled(_) => 128,
        }
    }
}

impl Wire for Message {
    fn encode(&self, out: &mut BytesMut) {
        match self {
            Self::Known(known) => {
                out.put_u8(0);
                known.encode(out);
            }
            Self::Batch { text, contents_follow } => {
                let packed = (text.len() >= MIN_COMPRESSED_BATCH).then(|| zstd::bulk::compress(text, 1).ok()).flatten();
                match packed.filter(|packed| packed.len() < text.len()) {
                    Some(packed) => {
                        out.put_u8(if *contents_follow { 13 } else { 12 });
                        out.put_u32(text.len() as u32);
                        out.put_slice(&packed);
                    }
                    None => {
                        out.put_u8(if *contents_follow { 2 } else { 1 });
                        out.put_slice(text);
                    }
                }
            }
            Self::Followed => out.put_u8(3),
            Self::GetContent(content) => {
                out.put_u8(4);
                out.put_slice(&content.0);
            }
            Self::Content(bytes) => {
                out.put_u8(5);
                out.put_slice(bytes);
            }
            Self::GetManifest { content, like } => {
                out.put_u8(6);
                out.put_slice(&content.0);
                put_like(out, *like);
            }
            Self::Manifest { content, like, difference } => {
                out.put_u8(7);
                out.put_slice(&content.0);
                put_like(out, *like);
                difference.encode(out);
            }
            Self::GetChunk { content, offset, chunk, len } => {
                out.put_u8(8);
                out.put_slice(&content.0);
                out.put_u64(*offset);
                out.put_slice(&chunk.0);
                out.put_u32(*len);
            }
            Self::Chunk(bytes) => {
                out.put_u8(9);
                out.put_slice(bytes);
            }
            Self::Lacking(content) => {
                out.put_u8(10);
                out.put_slice(&content.0);
            }
            Self::Settled(digest) => {
                out.put_u8(11);
                out.put_slice(&digest.0);
            }
        }
    }

    fn decode(mut from: Bytes) -> Result<Self, WireError> {
        let message = match from.try_get_u8()? {
            0 => return Known::decode(from).map(Self::Known),
            kind @ (1 | 2) => return Ok(Self::Batch { text: from, contents_follow: kind == 2 }),
            kind @ (12 | 13) => {
                let len = from.try_get_u32()? as usize;
                let text = (len <= MAX_BATCH).then(|| zstd::bulk::decompress(&from, len).ok()).flatten();
                let text = text.filter(|text| text.len() == len).ok_or(WireError::Bad("packed events"))?;
                return Ok(Self::Batch { text: text.into(), contents_follow: kind == 13 });
            }
            3 => Self::Followed,
            4 => Self::GetContent(ContentId(id(&mut from)?)),
            5 => return Ok(Self::Content(from)),
            6 => Self::GetManifest { content: ContentId(id(&mut from)?), like: like(&mut from)? },
            7 => {
                let content = ContentId(id(&mut from)?);
                let like = like(&mut from)?;
                return Ok(Self::Manifest { content, like, difference: Difference::decode(from)? });
            }
            8 => Self::GetChunk {
                content: ContentId(id(&mut from)?),
                offset: from.try_get_u64()?,
                chunk: ChunkId(id(&mut from)?),
                len: Some(from.try_get_u32()?)
                    .filter(|len| *len <= MAX_CHUNK)
                    .ok_or(WireError::Bad("length of a chunk"))?,
            },
            9 => return Ok(Self::Chunk(from)),
            10 => Self::Lacking(ContentId(id(&mut from)?)),
            11 => Self::Settled(EventId(id(&mut from)?)),
            value => return Err(WireError::Unknown { what: "message", value }),
        };
        if from.is_empty() { Ok(message) } else { Err(WireError::TooLong(from.len())) }
    }
}

fn id(from: &mut Bytes) -> Result<[u8; 32], WireError> {
    let mut id = [0; 32];
    from.try_copy_to_slice(&mut id)?;
    Ok(id)
}

fn put_like(out: &mut BytesMut, like: Option<ContentId>) {
    let bytes = like.as_ref().map_or(&[][..], |like| &like.0);
    out.put_u32(bytes.len() as u32);
    out.put_slice(bytes);
}

fn like(from: &mut Bytes) -> Result<Option<ContentId>, WireError> {
    let bytes = take_sized(from)?;
    if bytes.is_empty() {
        return Ok(None);
    }
    bytes[..].try_into().map(|id| Some(ContentId(id))).map_err(|_| WireError::Bad("length of an id"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn large_event_batch_is_compressed_losslessly() {
        let long = Bytes::from(b"{\"author\":\"5b0e\",\"path\":\"notes\"}\n".repeat(1000));
        for (text, most) in [(long.clone(), 1000), (long.slice(..100), 101)] {
            let message = Message::Batch { text, contents_follow: true };
            let mut out = BytesMut::new();
            message.encode(&mut out);
            assert!(out.len() <= most, "{} bytes", out.len());
            assert_eq!(Message::decode(out.clone().freeze()), Ok(message));
            // A wrong uncompressed length must be rejected, and must not cause a large allocation.
            if out[0] == 13 {
                for len in [0, 1, u32::MAX] {
                    out[1..5].copy_from_slice(&len.to_be_bytes());
                    assert!(Message::decode(out.clone().freeze()).is_err(), "{len}");
                }
            }
        }
    }
}
