//! Splits a byte stream into frames. There are three kinds of framing:
//!
//! | framing | on the wire |
//! |---|---|
//! | [`Framing::Raw`] | no delimiter: all bytes received so far form one frame |
//! | [`Framing::Lines`] | the payload, then `\n` (a `\r` before it belongs to the payload) |
//! | [`Framing::Length`] | the payload's length in bytes (`u32`, big-endian), then the payload |
//!
//! A [`Scanner`] finds the ends of frames in the received bytes. It neither copies nor allocates, and it rejects an oversized frame as soon
//! as the length prefix has arrived.

use bytes::{BufMut, Bytes, BytesMut};
use thiserror::Error;

/// Size in bytes of the length prefix of a [`Framing::Length`] frame.
pub const PREFIX: usize = 4;

/// How a stream is divided into frames.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Framing {
    /// No delimiter: all bytes received so far form one frame.
    Raw,
    /// Each line is a frame.
    Lines,
    /// Each frame starts with its length.
    Length,
}

impl Framing {
    /// Appends a frame with this payload. For line framing, the payload must not contain `\n`.
    pub fn put(self, out: &mut BytesMut, payload: &[u8]) {
        if self == Self::Length {
            out.put_u32(u32::try_from(payload.len()).expect("senders keep frames far below 4 GiB"));
        }
        out.put_slice(payload);
        if self == Self::Lines {
            out.put_u8(b'\n');
        }
    }

    /// Returns a frame with this payload.
    pub fn frame(self, payload: &[u8]) -> Bytes {
        let mut frame = BytesMut::new();
        self.put(&mut frame, payload);
        frame.freeze()
    }

    /// Returns the payload of a whole frame.
    pub fn payload(self, frame: &[u8]) -> &[u8] {
        match self {
            Self::Raw => frame,
            Self::Lines => frame.trim_suffix(b"\n"),
            Self::Length => &frame[PREFIX..],
        }
    }
}

/// A fatal error in a framed stream.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum FrameError {
    /// The payload exceeds the limit.
    #[error("a frame of {len} bytes exceeds the limit of {max}")]
    TooLarge {
        /// The payload length. For an unterminated line, the number of bytes received so far.
        len: usize,
        /// The limit.
        max: usize,
    },
}

/// Finds frame boundaries at the start of a receive buffer.
#[derive(Clone, Debug)]
pub struct Scanner {
    framing: Framing,
    max: usize,
    /// Number of leading bytes that are known to contain no newline. They are not searched again.
    searched: usize,
}

impl Scanner {
    /// Creates a scanner that accepts payloads of at most `max` bytes. The limit does not apply to raw streams.
    pub const fn new(framing: Framing, max: usize) -> Self {
        Self { framing, max, searched: 0 }
    }

    /// Returns a fresh scanner with the same framing and limit.
    #[must_use]
    pub const fn anew(&self) -> Self {
        Self::new(self.framing, self.max)
    }

    /// Returns the size of the first frame in `arrived`, including its prefix or newline, or `None` if the frame is incomplete.
    ///
    /// If the result is `None`, the next call must pass the same bytes plus any new bytes. Otherwise the caller must remove the frame.
    ///
    /// # Errors
    /// Fails if the frame is too large, even if it has not arrived completely. The rest of the stream is then unusable.
    pub fn first(&mut self, arrived: &[u8]) -> Result<Option<usize>, FrameError> {
        let too_large = |len| Err(FrameError::TooLarge { len, max: self.max });
        match self.framing {
            Framing::Raw => Ok((!arrived.is_empty()).then_some(arrived.len())),
            Framing::Lines => match memchr::memchr(b'\n', arrived.get(self.searched..).unwrap_or_default()) {
                Some(at) => {
                    let len = std::mem::take(&mut self.searched) + at;
                    if len > self.max { too_large(len) } else { Ok(Some(len + 1)) }
                }
                None if arrived.len() > self.max => too_large(arrived.len()),
                None => {
                    self.searched = arrived.len();
                    Ok(None)
                }
            },
            Framing::Length => {
                let Some(prefix) = arrived.first_chunk::<PREFIX>() else { return Ok(None) };
                let len = u32::from_be_bytes(*prefix) as usize;
                if len > self.max {
                    return too_large(len);
                }
                Ok((arrived.len() >= PREFIX + len).then_some(PREFIX + len))
            }
        }
    }

    /// Returns the total size of the complete frames in `arrived`, and their number. The caller must remove them before the next call.
    ///
    /// # Errors
    /// Fails if the first frame is too large. If a later frame is too large, the next call fails.
    pub fn whole(&mut self, arrived: &[u8]) -> Result<(usize, u64), FrameError> {
        let mut end = 0;
        let mut frames = 0;
        // Within the limit of one line, no line is too large, and counting is much faster than finding each.
        if self.framing == Framing::Lines
            && let Some(new) = arrived.get(self.searched..arrived.len().min(self.max))
            && let Some(last) = memchr::memrchr(b'\n', new)
        {
            end = std::mem::take(&mut self.searched) + last + 1;
            frames = memchr::memchr_iter(b'\n', new).count() as u64;
        }
        loop {
            match self.first(&arrived[end..]) {
                Ok(Some(len)) => {
                    end += len;
                    frames += 1;
                }
                Err(error) if end == 0 => return Err(error),
                Ok(None) | Err(_) => return Ok((end, frames)),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn framing() -> impl Strategy<Value = Framing> {
        prop_oneof![Just(Framing::Raw), Just(Framing::Lines), Just(Framing::Length)]
    }

    /// Feeds the parts of a stream to a scanner. Returns the payloads and the leftover bytes.
    fn receive<'a>(framing: Framing, max: usize, parts: impl Iterator<Item = &'a [u8]>) -> (Vec<Vec<u8>>, BytesMut) {
        let mut scanner = Scanner::new(framing, max);
        let mut buffer = BytesMut::new();
        let mut arrived = Vec::new();
        for part in parts {
            buffer.put_slice(part);
            while let Some(len) = scanner.first(&buffer).unwrap() {
                arrived.push(framing.payload(&buffer.split_to(len)).to_vec());
            }
        }
        (arrived, buffer)
    }

    /// Splits a stream at the offsets in `cuts`.
    fn cut<'a>(stream: &'a [u8], cuts: &[usize]) -> impl Iterator<Item = &'a [u8]> {
        let mut places: Vec<_> = cuts.iter().map(|cut| cut % (stream.len() + 1)).chain([0, stream.len()]).collect();
        places.sort_unstable();
        places.windows(2).map(|pair| &stream[pair[0]..pair[1]]).collect::<Vec<_>>().into_iter()
    }

    proptest! {
        #[test]
        fn frames_can_arrive_in_pieces_of_any_size(
            framing in framing(),
            payloads in proptest::collection::vec(proptest::collection::vec(any::<u8>(), 0..100), 0..20),
            cuts in proptest::collection::vec(any::<usize>(), 0..40),
        ) {
            let payloads: Vec<Vec<u8>> = payloads.into_iter().map(|mut payload| {
                payload.retain(|byte| framing != Framing::Lines || *byte != b'\n');
                payload
            }).collect();
            let mut stream = BytesMut::new();
            for payload in &payloads {
                framing.put(&mut stream, payload);
            }
            let (arrived, rest) = receive(framing, 100, cut(&stream, &cuts));
            prop_assert!(rest.is_empty());
            if framing == Framing::Raw {
                prop_assert_eq!(arrived.concat(), payloads.concat());
            } else {
                prop_assert_eq!(arrived, payloads);
            }
        }

        #[test]
        fn scanner_finds_same_frames_however_input_is_split(
            framing in framing(),
            bytes in proptest::collection::vec(prop_oneof![Just(0u8), Just(b'\n'), Just(1), any::<u8>()], 0..200),
            cuts in proptest::collection::vec(any::<usize>(), 0..10),
        ) {
            // Scan the stream in three ways: frame by frame, all at once, and in parts. Each way must find the same frames and errors.
            let mut one = Scanner::new(framing, 20);
            let mut end = 0;
            let mut count = 0;
            let first_error = loop {
                match one.first(&bytes[end..]) {
                    Ok(Some(len)) => {
                        end += len;
                        count += 1;
                    }
                    Ok(None) => break None,
                    Err(error) => break Some(error),
                }
            };
            let mut all = Scanner::new(framing, 20);
            if end > 0 || first_error.is_none() {
                prop_assert_eq!(all.whole(&bytes), Ok((end, count)));
            }
            if framing == Framing::Raw {
                return Ok(());
            }
            let mut parts = Scanner::new(framing, 20);
            let mut buffer = Vec::new();
            let mut taken = 0;
            let mut refused = false;
            for part in cut(&bytes, &cuts) {
                buffer.extend_from_slice(part);
                while !refused && !buffer.is_empty() {
                    match parts.whole(&buffer) {
                        Ok((0, _)) => break,
                        Ok((len, _)) => { taken += len; buffer.drain(..len); }
                        Err(_) => refused = true,
                    }
                }
            }
            prop_assert_eq!((taken, refused), (end, first_error.is_some()));
        }
    }

    #[test]
    fn oversized_length_prefix_is_rejected_immediately() {
        let mut scanner = Scanner::new(Framing::Length, 1 << 20);
        assert_eq!(scanner.first(&[0xff; 3]), Ok(None));
        let result = scanner.first(&[0xff; 4]);
        assert_eq!(result, Err(FrameError::TooLarge { len: u32::MAX as usize, max: 1 << 20 }));
    }

    #[test]
    fn incomplete_line_is_rejected_if_too_long() {
        let mut scanner = Scanner::new(Framing::Lines, 10);
        assert_eq!(scanner.first(&[b'x'; 10]), Ok(None));
        assert_eq!(scanner.first(&[b'x'; 11]), Err(FrameError::TooLarge { len: 11, max: 10 }));
        assert_eq!(Scanner::new(Framing::Lines, 10).first(b"0123456789\n"), Ok(Some(11)));
    }

    #[test]
    fn scanner_does_not_search_same_bytes_twice() {
        let mut scanner = Scanner::new(Framing::Lines, 1 << 20);
        assert_eq!(scanner.first(b"abc"), Ok(None));
        assert_eq!(scanner.searched, 3);
        assert_eq!(scanner.first(b"abc\ndef"), Ok(Some(4)));
        assert_eq!(scanner.first(b"def"), Ok(None));
    }

    #[test]
    fn frames_with_empty_payload_are_counted() {
        assert_eq!(Scanner::new(Framing::Length, 0).whole(&[0; 8]), Ok((8, 2)));
        assert_eq!(Scanner::new(Framing::Lines, 0).whole(b"\n\n"), Ok((2, 2)));
        assert_eq!(Scanner::new(Framing::Raw, 0).whole(b""), Ok((0, 0)));
    }
}
