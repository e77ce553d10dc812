//! The envelope around each message between peers: a [length-prefixed frame](super::frame) whose first byte is the format version.

use bytes::{Buf, BufMut, Bytes, BytesMut};
use thiserror::Error;

use super::frame::{FrameError, Framing, PREFIX, Scanner};

/// The format version in the first byte of every envelope.
pub const VERSION: u8 = 1;

/// A fatal error in a stream of envelopes.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum EnvelopeError {
    #[error("{0}")]
    Frame(#[from] FrameError),
    /// The frame is empty, so it has no version byte.
    #[error("a frame without content")]
    Empty,
    #[error("a message of version {0}, and this netbelt uses version {VERSION}. Run the same version on all nodes")]
    Version(u8),
}

/// Appends an envelope to `out`. The closure `write` appends the content.
pub fn put(out: &mut BytesMut, write: impl FnOnce(&mut BytesMut)) {
    let start = out.len();
    out.put_u32(0);
    out.put_u8(VERSION);
    write(out);
    let len = u32::try_from(out.len() - start - PREFIX).expect("senders keep frames far below 4 GiB");
    out[start..start + PREFIX].copy_from_slice(&len.to_be_bytes());
}

/// Removes the first envelope from `buffer` and returns its content, or returns `None` if the envelope is incomplete.
///
/// `max` limits the size of the content plus the version byte. A larger envelope is rejected before memory is reserved for it.
///
/// # Errors
/// If the envelope is too large, is empty or has another version. The reader must then disconnect.
pub fn take(buffer: &mut BytesMut, max: usize) -> Result<Option<Bytes>, EnvelopeError> {
    let whole = Scanner::new(Framing::Length, max).first(buffer)?;
    let Some(len) = buffer.first_chunk::<PREFIX>().map(|prefix| u32::from_be_bytes(*prefix) as usize) else {
        return Ok(None);
    };
    if len == 0 {
        return Err(EnvelopeError::Empty);
    }
    match buffer.get(PREFIX) {
        Some(&version) if version != VERSION => return Err(EnvelopeError::Version(version)),
        Some(_) | None => {}
    }
    if whole.is_none() {
        buffer.reserve(PREFIX + len - buffer.len());
        return Ok(None);
    }
    buffer.advance(PREFIX + 1);
    Ok(Some(buffer.split_to(len - 1).freeze()))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn envelopes_can_arrive_in_pieces_of_any_size(
            frames in proptest::collection::vec(proptest::collection::vec(any::<u8>(), 0..100), 0..10),
            split in 1usize..50,
        ) {
            let mut stream = BytesMut::new();
            for frame in &frames {
                put(&mut stream, |out| out.put_slice(frame));
            }
            let mut buffer = BytesMut::new();
            let mut arrived = Vec::new();
            for part in stream.chunks(split) {
                buffer.put_slice(part);
                while let Some(frame) = take(&mut buffer, 101).unwrap() {
                    arrived.push(frame.to_vec());
                }
            }
            prop_assert!(buffer.is_empty());
            prop_assert_eq!(arrived, frames);
        }

        #[test]
        fn random_input_causes_no_large_allocation(bytes in proptest::collection::vec(any::<u8>(), 0..64)) {
            let mut buffer = BytesMut::from(&bytes[..]);
            while let Ok(Some(_)) = take(&mut buffer, 1000) {}
            prop_assert!(buffer.capacity() <= 4096);
        }
    }

    #[test]
    fn oversized_length_is_rejected_without_allocation() {
        let mut buffer = BytesMut::from(&[0xff, 0xff, 0xff, 0xff][..]);
        assert_eq!(
            take(&mut buffer, 1 << 20),
            Err(FrameError::TooLarge { len: u32::MAX as usize, max: 1 << 20 }.into())
        );
        assert!(buffer.capacity() < 1 << 20);
    }

    #[test]
    fn envelope_without_known_version_is_rejected() {
        assert_eq!(take(&mut BytesMut::from(&[0, 0, 0, 9, 7][..]), 100), Err(EnvelopeError::Version(7)));
        assert_eq!(take(&mut BytesMut::from(&[0, 0, 0, 0][..]), 100), Err(EnvelopeError::Empty));
    }
}
