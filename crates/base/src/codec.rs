//! The framings of netbelt as a [`Decoder`] and an [`Encoder`], for tokio-util's `Framed`.
#![warn(missing_docs)]

use std::io;

use bytes::{Buf, Bytes, BytesMut};
pub use netbelt_wire::frame::{FrameError, Framing};
use netbelt_wire::frame::{PREFIX, Scanner};
use tokio_util::codec::{Decoder, Encoder};

/// Splits a stream into payloads without copying them. It reserves no memory, and rejects a frame as soon as its length exceeds the limit.
#[derive(Clone, Debug)]
pub struct FrameCodec {
    framing: Framing,
    max: usize,
    scanner: Scanner,
}

/// The reason why a frame cannot be read or written.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The frame exceeds the limit.
    #[error(transparent)]
    Frame(#[from] FrameError),
    /// The stream failed or ended within a frame (`UnexpectedEof`), or a line to send contains a newline (`InvalidInput`).
    #[error(transparent)]
    Io(#[from] io::Error),
}

impl FrameCodec {
    /// Creates a codec for payloads of at most `max` bytes. The limit does not apply to [`Framing::Raw`].
    pub const fn new(framing: Framing, max: usize) -> Self {
        Self { framing, max, scanner: Scanner::new(framing, max) }
    }

    /// Removes the first frame, with its prefix or newline. At the end of the stream, a last line needs no newline.
    pub fn split_frame(&mut self, buffer: &mut BytesMut, is_end: bool) -> Result<Option<BytesMut>, FrameError> {
        Ok(match self.scanner.first(buffer)? {
            None if is_end && self.framing == Framing::Lines && !buffer.is_empty() => {
                self.scanner = self.scanner.anew();
                Some(buffer.split())
            }
            len => len.map(|len| buffer.split_to(len)),
        })
    }

    /// Removes all complete frames at once, with their prefixes or newlines. Also returns their number.
    pub fn split_frames(&mut self, buffer: &mut BytesMut) -> Result<(BytesMut, u64), FrameError> {
        self.scanner.whole(buffer).map(|(len, frames)| (buffer.split_to(len), frames))
    }

    /// Removes the prefix or the newline from a frame.
    pub fn payload(&self, mut frame: BytesMut) -> Bytes {
        let len = self.framing.payload(&frame).len();
        frame.advance(if self.framing == Framing::Length { PREFIX } else { 0 });
        frame.truncate(len);
        frame.freeze()
    }
}

impl Decoder for FrameCodec {
    type Item = Bytes;
    type Error = Error;

    fn decode(&mut self, buffer: &mut BytesMut) -> Result<Option<Bytes>, Error> {
        Ok(self.split_frame(buffer, false)?.map(|frame| self.payload(frame)))
    }

    fn decode_eof(&mut self, buffer: &mut BytesMut) -> Result<Option<Bytes>, Error> {
        match self.split_frame(buffer, true)? {
            None if !buffer.is_empty() => Err(Error::Io(io::ErrorKind::UnexpectedEof.into())),
            frame => Ok(frame.map(|frame| self.payload(frame))),
        }
    }
}

impl<T: AsRef<[u8]>> Encoder<T> for FrameCodec {
    type Error = Error;

    fn encode(&mut self, payload: T, out: &mut BytesMut) -> Result<(), Error> {
        let payload = payload.as_ref();
        let max = self.max.min(u32::MAX as usize);
        if self.framing != Framing::Raw && payload.len() > max {
            return Err(FrameError::TooLarge { len: payload.len(), max }.into());
        }
        if self.framing == Framing::Lines && payload.contains(&b'\n') {
            return Err(io::Error::new(io::ErrorKind::InvalidInput, "a line contains a newline").into());
        }
        self.framing.put(out, payload);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn codec_finds_frames_of_scanner_and_encodes_them_alike(
            framing in prop_oneof![Just(Framing::Lines), Just(Framing::Length)],
            stream in proptest::collection::vec(prop_oneof![6 => Just(0u8), 2 => Just(b'\n'), 1 => any::<u8>()], 0..200),
            step in 1usize..20,
        ) {
            let (end, frames) = Scanner::new(framing, 20).whole(&stream).unwrap_or_default();
            let mut codec = FrameCodec::new(framing, 20);
            let mut buffer = BytesMut::new();
            let mut again = BytesMut::new();
            let mut count = 0;
            for part in stream.chunks(step) {
                buffer.extend_from_slice(part);
                while let Ok(Some(payload)) = codec.decode(&mut buffer) {
                    codec.encode(payload, &mut again).unwrap();
                    count += 1;
                }
                prop_assert!(buffer.capacity() <= 1024);
                if Scanner::new(framing, 20).first(&buffer).is_err() {
                    break;
                }
            }
            prop_assert_eq!((&again[..], count), (&stream[..end], frames));
            prop_assert!(codec.encode([0; 21], &mut again).is_err());
        }
    }
}
