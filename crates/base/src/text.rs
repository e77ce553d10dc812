//! Reads the text files that people write. Only a byte-order mark selects UTF-16. All other bytes pass unchanged, because a name or a
//! comment can have any encoding.

use std::fs::File;
use std::io::{self, BufRead, BufReader, ErrorKind, Read};
use std::path::Path;

use encoding_rs::{Decoder, DecoderResult, Encoding, UTF_8};

use crate::line_reader::{Line, LineReader};

const MARK: &[u8] = "\u{feff}".as_bytes();
const BUFFER_BYTES: usize = 64 << 10;

/// The reason why bytes are not read as text. It is the cause of an [`io::Error`] of the kind `InvalidData`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    #[error("it is larger than {0} bytes")]
    TooLarge(usize),
    #[error("it has a NUL byte, so it is not text, or is UTF-16 without a byte-order mark")]
    Nul,
    #[error("it has the byte-order mark of UTF-16, but a part is not text in that encoding")]
    Mixed,
    #[error(r"line {0} ends with a carriage return alone (convert the line ends with tr '\r' '\n')")]
    CarriageReturn(usize),
}

impl From<Error> for io::Error {
    fn from(error: Error) -> Self {
        Self::new(ErrorKind::InvalidData, error)
    }
}

/// Reads a file of at most `limit` bytes, and decodes it as [`decode`] does.
pub fn read_file(path: &Path, limit: usize) -> io::Result<Vec<u8>> {
    read(File::open(path)?, limit)
}

/// Like [`read_file`], for a stream.
pub fn read(from: impl Read, limit: usize) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    if from.take(limit as u64 + 1).read_to_end(&mut bytes)? > limit {
        return Err(Error::TooLarge(limit).into());
    }
    decode(&bytes)
}

/// Converts UTF-16 to UTF-8, and removes the mark at the start of each line, where `cat` leaves one. Keeps the line ends.
pub fn decode(bytes: &[u8]) -> io::Result<Vec<u8>> {
    let mut text = Vec::new();
    Decoded::new(bytes).read_to_end(&mut text)?;
    if text.contains(&0) {
        return Err(Error::Nul.into());
    }
    let lines = text.split_inclusive(|byte| matches!(byte, b'\n' | b'\r'));
    Ok(lines.flat_map(without_marks).copied().collect())
}

fn without_marks(mut line: &[u8]) -> &[u8] {
    while let Some(rest) = line.strip_prefix(MARK) {
        line = rest;
    }
    line
}

/// Converts a stream of UTF-16 to UTF-8, and removes its first mark. It never waits for more input than the next character needs.
pub struct Decoded<R> {
    from: BufReader<R>,
    /// `None` until the start is read.
    source: Option<Source>,
    /// Text that is ready, from the offset `taken`.
    text: Vec<u8>,
    taken: usize,
}

enum Source {
    Bytes,
    /// The flag is set if the last byte is a newline, but is not the end of a line. That shows a line which `echo` has appended.
    Utf16(Decoder, bool),
}

impl<R: Read> Decoded<R> {
    pub fn new(from: R) -> Self {
        Self { from: BufReader::with_capacity(BUFFER_BYTES, from), source: None, text: Vec::new(), taken: 0 }
    }

    fn read_mark(&mut self) -> io::Result<Source> {
        let may_grow = |start: &[u8]| matches!(start, [] | [0xff | 0xfe | 0xef] | [0xef, 0xbb]);
        while may_grow(&self.text) && self.from.by_ref().take(1).read_to_end(&mut self.text)? > 0 {}
        let Some((encoding, _)) = Encoding::for_bom(&self.text) else { return Ok(Source::Bytes) };
        self.text.clear();
        Ok(if encoding == UTF_8 {
            Source::Bytes
        } else {
            Source::Utf16(encoding.new_decoder_without_bom_handling(), false)
        })
    }
}

impl<R: Read> BufRead for Decoded<R> {
    fn fill_buf(&mut self) -> io::Result<&[u8]> {
        if self.source.is_none() {
            self.source = Some(self.read_mark()?);
        }
        while self.taken == self.text.len() {
            let Some(Source::Utf16(decoder, has_stray_newline)) = &mut self.source else { return self.from.fill_buf() };
            let bytes = self.from.fill_buf()?;
            let mut text = vec![0; 2 * bytes.len() + 8];
            let is_end = bytes.is_empty();
            let (result, read, written) = decoder.decode_to_utf8_without_replacement(bytes, &mut text, is_end);
            text.truncate(written);
            let is_mixed = matches!(result, DecoderResult::Malformed(..)) || (is_end && *has_stray_newline);
            *has_stray_newline = bytes.ends_with(b"\n") && !text.ends_with(b"\n");
            self.from.consume(read);
            if is_end {
                self.source = Some(Source::Bytes); // the decoder must not be called again
            }
            if is_mixed {
                return Err(Error::Mixed.into());
            }
            self.text = text;
            self.taken = 0;
            if is_end {
                break;
            }
        }
        Ok(&self.text[self.taken..])
    }

    fn consume(&mut self, amount: usize) {
        if self.taken < self.text.len() { self.taken += amount } else { self.from.consume(amount) }
    }
}

impl<R: Read> Read for Decoded<R> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        let length = self.fill_buf()?.read(into)?;
        self.consume(length);
        Ok(length)
    }
}

/// The decoded lines of a stream, without their marks and line ends. Only the first line is checked for NUL, so that the caller decides
/// about a later one.
pub struct Lines<R> {
    lines: LineReader<Decoded<R>>,
    number: usize,
    keeps_returns: bool,
}

impl<R: Read> Lines<R> {
    /// Reads lines of at most `limit` bytes.
    pub fn new(from: R, limit: usize) -> Self {
        Self { lines: LineReader::new(Decoded::new(from), limit), number: 0, keeps_returns: false }
    }

    /// Leaves the carriage returns to the caller, who can use [`trim_returns`].
    #[must_use]
    pub fn keeping_returns(self) -> Self {
        Self { keeps_returns: true, ..self }
    }

    fn clean(&mut self, mut line: Line) -> io::Result<Line> {
        self.number += 1;
        let (Line::Whole(text) | Line::Unterminated(text) | Line::TooLong(text)) = &mut line;
        if self.number == 1 && text.contains(&0) {
            return Err(Error::Nul.into());
        }
        text.drain(..text.len() - without_marks(text).len());
        if !self.keeps_returns {
            trim_returns(text, self.number)?;
        }
        Ok(line)
    }
}

impl<R: Read> Iterator for Lines<R> {
    type Item = io::Result<Line>;

    fn next(&mut self) -> Option<Self::Item> {
        Some(self.lines.next()?.and_then(|line| self.clean(line)))
    }
}

/// Removes the carriage returns at the end of a line, and returns true if there were any. Fails if the line has another one.
pub fn trim_returns(line: &mut Vec<u8>, number: usize) -> Result<bool, Error> {
    let Some(first) = memchr::memchr(b'\r', line) else { return Ok(false) };
    if line[first..].iter().any(|byte| *byte != b'\r') {
        return Err(Error::CarriageReturn(number));
    }
    line.truncate(first);
    Ok(true)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// Returns at most `step` bytes for each read.
    struct Trickle<'a> {
        bytes: &'a [u8],
        step: usize,
    }

    impl Read for Trickle<'_> {
        fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
            let length = into.len().min(self.step);
            self.bytes.read(&mut into[..length])
        }
    }

    fn utf16(text: &str, unit: fn(u16) -> [u8; 2]) -> Vec<u8> {
        text.encode_utf16().flat_map(unit).collect()
    }

    fn lines(from: impl Read) -> io::Result<Vec<Vec<u8>>> {
        let text = |(Line::Whole(text) | Line::Unterminated(text) | Line::TooLong(text))| text;
        Lines::new(from, 1000).map(|line| line.map(text)).collect()
    }

    fn cause<T: std::fmt::Debug>(result: io::Result<T>) -> Error {
        result.unwrap_err().downcast().unwrap()
    }

    #[test]
    fn bytes_without_a_mark_pass_unchanged() {
        for bytes in [&b""[..], b"caf\xe9\r\n", b"\xef", b"\xef\xbb", b"\xffa\n", b"Icon\r\r\n"] {
            assert_eq!(decode(bytes).unwrap(), bytes);
        }
    }

    #[test]
    fn doubtful_text_is_refused() {
        assert_eq!(cause(read(&b"abc"[..], 2)), Error::TooLarge(2));
        assert_eq!(cause(decode(&utf16("a\n", u16::to_le_bytes))), Error::Nul);
        assert_eq!(cause(lines(&utf16("a\n", u16::to_be_bytes)[..])), Error::Nul);
        assert_eq!(cause(lines(&b"a\nb\rc\r\n"[..])), Error::CarriageReturn(2));
        for appended in ["key\n", "keys\n"] {
            let bytes = [utf16("\u{feff}a\n", u16::to_le_bytes), appended.into()].concat();
            assert_eq!(cause(decode(&bytes)), Error::Mixed);
        }
    }

    #[test]
    fn first_line_needs_no_further_input() {
        for bytes in [b"1\n".to_vec(), utf16("\u{feff}1\n", u16::to_le_bytes)] {
            let fails_later = bytes.chain(File::open("/").unwrap());
            assert_eq!(Lines::new(fails_later, 9).next().unwrap().unwrap(), Line::Whole(b"1".to_vec()));
        }
    }

    proptest! {
        #[test]
        fn saved_text_gives_the_same_lines(
            wanted in prop::collection::vec("[aé上😀 ]{0,4}", 1..5), end in "\r{0,2}\n", mark in "\u{feff}?", step in 1_usize..9,
        ) {
            let text = "\u{feff}".to_owned() + &wanted.iter().map(|line| format!("{mark}{line}{end}")).collect::<String>();
            let wanted: Vec<_> = wanted.into_iter().map(String::into_bytes).collect();
            for bytes in [utf16(&text, u16::to_le_bytes), utf16(&text, u16::to_be_bytes), text.clone().into()] {
                prop_assert_eq!(&lines(Trickle { bytes: &bytes, step }).unwrap(), &wanted);
                prop_assert_eq!(decode(&bytes).unwrap(), text.replace('\u{feff}', "").into_bytes());
            }
        }

        #[test]
        fn arbitrary_bytes_never_panic(
            bytes in prop::collection::vec(prop::sample::select(&b"\xff\xfe\xef\xbb\xbf\xd8\xdc\0\n\ra"[..]), 0..12), step in 1_usize..4,
        ) {
            let from = Trickle { bytes: &bytes, step };
            prop_assert!(Lines::new(from, 4).count() <= bytes.len());
        }
    }
}
