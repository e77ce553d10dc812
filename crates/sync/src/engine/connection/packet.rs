//! Extends the messages with patches and compression. A peer gets them only after its `Offer`.
//!
//! The offer and the marks travel as `Message::Settled`. Only this codec knows that.

use bytes::{Buf, BufMut, Bytes, BytesMut};
use netbelt_wire::{Wire, WireError, put_sized, take_sized};

use super::access::Access;
use super::agreement::{Mark, Scan};
use super::message::Message;
use super::patch::signature_len;
use crate::folder::MAX_CHUNK;
use crate::merge::{ChunkId, ContentId, EventId};

const OFFER: EventId = EventId(*b"netbelt sync-peer: patches, zstd");
const GET_PATCH: u8 = 14;
const PATCH: u8 = 15;
const BUNDLE: u8 = 16;
const NOTE: u8 = 17;

/// A bundle is closed when it has this many bytes, so it has at most one chunk more.
pub(crate) const BUNDLE_BYTES: usize = 256 << 10;
const MAX_BUNDLE: usize = 2 * BUNDLE_BYTES + MAX_CHUNK as usize;
/// Each packet counts as at least 64 bytes.
const MAX_PARTS: usize = BUNDLE_BYTES / 64 + 1;
/// Number of bytes that show whether a content is worth compressing.
const SAMPLES: usize = 256;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Packet {
    /// Any message except `Settled`.
    Plain(Message),
    Mark(Mark),
    /// The first packet on a connection: the sender accepts the other packets, and bundles.
    Offer,
    /// Like `Message::GetChunk`, with the signature of the requester's guesses.
    GetPatch {
        content: ContentId,
        offset: u64,
        chunk: ChunkId,
        len: u32,
        signature: Bytes,
    },
    Patch(Bytes),
    /// A message about a run of a backup, for the caller of the engine.
    Note(Bytes),
}

impl Packet {
    /// Returns the approximate size in bytes, which is used to limit queues.
    pub(crate) fn size(&self) -> usize {
        match self {
            Self::Plain(message) => message.size(),
            Self::Mark(_) | Self::Offer => 128,
            Self::GetPatch { signature: bytes, .. } | Self::Patch(bytes) | Self::Note(bytes) => bytes.len() + 128,
        }
    }

    /// Returns `None` for a packet that only peers with an offer exchange.
    #[cfg(feature = "sim")]
    pub(crate) fn into_message(self) -> Option<Message> {
        match self {
            Self::Plain(message) => Some(message),
            Self::Mark(mark) => Some(mark.message()),
            Self::Offer | Self::GetPatch { .. } | Self::Patch(_) | Self::Note(_) => None,
        }
    }

    /// Returns true for file contents in which equal bytes are clearly more frequent than in random data.
    pub(crate) fn is_compressible(&self) -> bool {
        let (Self::Plain(Message::Content(bytes) | Message::Chunk(bytes)) | Self::Patch(bytes)) = self else {
            return false;
        };
        let mut counts = [0_u16; 256];
        let mut samples = 0;
        let mut equal_pairs = 0;
        for byte in bytes.iter().step_by((bytes.len() / SAMPLES) | 1) {
            equal_pairs += usize::from(counts[usize::from(*byte)]);
            counts[usize::from(*byte)] += 1;
            samples += 1;
        }
        2 * 256 * equal_pairs > samples * samples * 3 / 2
    }

    /// Decodes a packet, or the packets of a bundle. The caller must stop at the first error.
    pub(crate) fn decode_all(mut from: Bytes) -> Result<impl Iterator<Item = Result<Self, WireError>>, WireError> {
        let (single, mut rest) = if from.first() == Some(&BUNDLE) {
            from.advance(1);
            let len = from.try_get_u32()? as usize;
            let plain = (len <= MAX_BUNDLE).then(|| zstd::bulk::decompress(&from, len).ok()).flatten();
            (None, Bytes::from(plain.filter(|plain| plain.len() == len).ok_or(WireError::Bad("bundle"))?))
        } else {
            (Some(Ok(from)), Bytes::new())
        };
        // Each part is copied, so that a short one cannot keep the whole bundle in memory.
        let parts = (0..).map_while(move |number| {
            rest.has_remaining().then(|| match number {
                MAX_PARTS.. => Err(WireError::Bad("bundle")),
                _ => Ok(Bytes::copy_from_slice(&take_sized(&mut rest)?)),
            })
        });
        Ok(single.into_iter().chain(parts).map(|bytes| bytes.and_then(Self::decode)))
    }
}

/// `Message` cannot hold a patch, so its users cannot make an offer. Theirs counts as a digest.
impl From<Message> for Packet {
    fn from(message: Message) -> Self {
        if let Message::Settled(id) = message { Self::Mark(Mark::read(id)) } else { Self::Plain(message) }
    }
}

/// The first bytes of the marks that are not hashes. A letter and a number follow.
const PREFIX: &[u8; 23] = b"netbelt sync-peer: mark";

impl Mark {
    fn message(self) -> Message {
        let numbered = |letter: u8, number: u64| {
            EventId([&PREFIX[..], &[letter], &number.to_be_bytes()].concat().try_into().expect("23 + 1 + 8 bytes"))
        };
        let hash = |text: &str| EventId(blake3::hash(text.as_bytes()).into());
        Message::Settled(match self {
            Self::Digest(digest) => digest,
            Self::Access(Access::ReadWrite) => hash("netbelt sync-peer: your changes are accepted"),
            Self::Access(Access::ReadOnly) => hash("netbelt sync-peer: your changes are ignored"),
            Self::Busy => numbered(b'b', 0),
            Self::Question(Scan::Unwatched, number) => numbered(b'u', number),
            Self::Question(Scan::All, number) => numbered(b's', number),
            Self::Answer(number) => numbered(b'a', number),
            Self::Overtaken(number) => numbered(b'o', number),
            Self::Barrier(round) => numbered(b'w', round),
            Self::Reached { round, is_complete } => numbered(if is_complete { b'r' } else { b'i' }, round),
        })
    }

    fn read(id: EventId) -> Self {
        let number = u64::from_be_bytes(*id.0.last_chunk().expect("an id has 32 bytes"));
        let access = [Access::ReadWrite, Access::ReadOnly].map(Self::Access);
        let others = [
            Self::Busy,
            Self::Question(Scan::Unwatched, number),
            Self::Question(Scan::All, number),
            Self::Answer(number),
            Self::Overtaken(number),
            Self::Barrier(number),
            Self::Reached { round: number, is_complete: true },
            Self::Reached { round: number, is_complete: false },
        ];
        access.into_iter().chain(others).find(|mark| mark.message() == Message::Settled(id)).unwrap_or(Self::Digest(id))
    }
}

impl Wire for Packet {
    fn encode(&self, out: &mut BytesMut) {
        match self {
            Self::Plain(message) => message.encode(out),
            Self::Mark(mark) => mark.message().encode(out),
            Self::Offer => Message::Settled(OFFER).encode(out),
            &Self::GetPatch { content, offset, chunk, len, ref signature } => {
                out.put_u8(GET_PATCH);
                put_sized(out, signature);
                Message::GetChunk { content, offset, chunk, len }.encode(out);
            }
            Self::Note(bytes) => {
                out.put_u8(NOTE);
                out.put_slice(bytes);
            }
            Self::Patch(bytes) => {
                out.put_u8(PATCH);
                out.put_slice(bytes);
            }
        }
    }

    fn decode(from: Bytes) -> Result<Self, WireError> {
        match from.first() {
            Some(&GET_PATCH) => {
                let mut rest = from.slice(1..);
                let signature = take_sized(&mut rest)?;
                match Message::decode(rest)? {
                    Message::GetChunk { content, offset, chunk, len } if signature.len() == signature_len(len) => {
                        Ok(Self::GetPatch {
                            content,
                            offset,
                            chunk,
                            len,
                            signature: Bytes::copy_from_slice(&signature),
                        })
                    }
                    _ => Err(WireError::Bad("request for a patch")),
                }
            }
            Some(&NOTE) => Ok(Self::Note(from.slice(1..))),
            Some(&PATCH) => Ok(Self::Patch(from.slice(1..))),
            _ => Message::decode(from).map(|it| if it == Message::Settled(OFFER) { Self::Offer } else { it.into() }),
        }
    }
}

/// Packets that are compressed together, because a small file alone compresses badly.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Bundle(pub(crate) Vec<Packet>);

impl Wire for Bundle {
    fn encode(&self, out: &mut BytesMut) {
        let mut plain = BytesMut::with_capacity(self.0.iter().map(Packet::size).sum());
        for packet in &self.0 {
            plain.put_u32(0);
            let start = plain.len();
            packet.encode(&mut plain);
            let len = (plain.len() - start) as u32;
            plain[start - 4..start].copy_from_slice(&len.to_be_bytes());
        }
        out.put_u8(BUNDLE);
        out.put_u32(plain.len() as u32);
        out.put_slice(&zstd::bulk::compress(&plain, 2).expect("zstd takes any bytes"));
    }

    fn decode(from: Bytes) -> Result<Self, WireError> {
        Packet::decode_all(from)?.collect::<Result<_, _>>().map(Self)
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;
    use crate::folder::testing::random;

    fn encoded(value: &impl Wire) -> Bytes {
        let mut out = BytesMut::new();
        value.encode(&mut out);
        out.freeze()
    }

    fn chunk(bytes: Vec<u8>) -> Packet {
        Packet::Plain(Message::Chunk(bytes.into()))
    }

    #[test]
    fn text_is_compressible_and_random_data_is_not() {
        assert!(chunk(include_bytes!("packet.rs").to_vec()).is_compressible());
        assert!([1000, 5000, 1 << 20].iter().all(|len| !chunk(random("", *len)).is_compressible()));
    }

    #[test]
    fn bundle_above_limit_or_with_wrong_length_is_rejected() {
        let largest = Bundle(vec![chunk(vec![1; BUNDLE_BYTES]), chunk(vec![2; MAX_CHUNK as usize])]);
        let mut bytes = encoded(&largest).to_vec();
        assert!(bytes.len() < 1000 && Bundle::decode(bytes.clone().into()) == Ok(largest));
        for len in [0, 1000, MAX_BUNDLE as u32, u32::MAX] {
            bytes[1..5].copy_from_slice(&len.to_be_bytes());
            assert!(Bundle::decode(bytes.clone().into()).is_err(), "{len}");
        }
        assert!(Bundle::decode(encoded(&Bundle(vec![chunk(vec![0; MAX_BUNDLE])]))).is_err());
        assert!(MAX_PARTS * chunk(Vec::new()).size() > BUNDLE_BYTES);
        assert!(Bundle::decode(encoded(&Bundle(vec![chunk(vec![0]); MAX_PARTS + 1]))).is_err());
    }

    #[test]
    fn marks_keep_their_released_bytes() {
        let numbered =
            |letter, number| [&b"netbelt sync-peer: mark"[..], &[letter, 0, 0, 0, 0, 0, 0, 0, number]].concat();
        let hash = |text: &str| blake3::hash(text.as_bytes()).as_bytes().to_vec();
        for (mark, id) in [
            (Mark::Digest(EventId([7; 32])), vec![7; 32]),
            (Mark::Access(Access::ReadWrite), hash("netbelt sync-peer: your changes are accepted")),
            (Mark::Access(Access::ReadOnly), hash("netbelt sync-peer: your changes are ignored")),
            (Mark::Busy, numbered(b'b', 0)),
            (Mark::Question(Scan::Unwatched, 1), numbered(b'u', 1)),
            (Mark::Question(Scan::All, 2), numbered(b's', 2)),
            (Mark::Answer(3), numbered(b'a', 3)),
            (Mark::Overtaken(4), numbered(b'o', 4)),
            (Mark::Barrier(5), numbered(b'w', 5)),
            (Mark::Reached { round: 6, is_complete: true }, numbered(b'r', 6)),
            (Mark::Reached { round: 7, is_complete: false }, numbered(b'i', 7)),
        ] {
            let bytes = Bytes::from([vec![11], id].concat());
            assert_eq!(encoded(&Packet::Mark(mark)), bytes);
            assert_eq!(Packet::decode(bytes), Ok(Packet::Mark(mark)));
        }
    }

    #[test]
    fn offer_is_a_message_that_earlier_releases_accept() {
        assert_matches!(Message::decode(encoded(&Packet::Offer)), Ok(Message::Settled(_)));
        assert_eq!(Packet::decode(encoded(&Packet::Offer)), Ok(Packet::Offer));
    }
}
