//! Splits a stream into jobs at newlines or NUL bytes.

use std::io::{self, BufRead};

use netbelt_base::line_reader::{self, LineReader};
use netbelt_wire::defaults::MAX_JOB_BYTES;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Line {
    /// A complete line, without its separator.
    Whole(Vec<u8>),
    /// The start of a line that exceeds [`MAX_JOB_BYTES`].
    TooLong(Vec<u8>),
}

/// Number of bytes kept from an overlong line, enough to identify the line in an error message.
const PREFIX_BYTES: usize = 64;

/// Iterator over the lines of a stream, including empty lines and an unterminated last line.
///
/// An overlong line is reported as soon as it exceeds the limit. The next call discards the rest of that line.
#[derive(Debug)]
pub struct Lines<R>(LineReader<R>);

impl<R: BufRead> Lines<R> {
    pub(super) const fn new(from: R, terminator: u8) -> Self {
        Self(LineReader::ending_with(from, MAX_JOB_BYTES, terminator))
    }
}

impl<R: BufRead> Iterator for Lines<R> {
    type Item = io::Result<Line>;

    fn next(&mut self) -> Option<io::Result<Line>> {
        Some(self.0.next()?.map(|line| match line {
            line_reader::Line::Whole(line) | line_reader::Line::Unterminated(line) => Line::Whole(line),
            line_reader::Line::TooLong(line) => Line::TooLong(line[..PREFIX_BYTES].to_vec()),
        }))
    }
}

#[cfg(test)]
mod tests {
    use std::io::BufReader;

    use proptest::prelude::*;

    use super::*;

    fn read(bytes: &[u8], separator: u8, buffer: usize) -> Vec<Line> {
        Lines::new(BufReader::with_capacity(buffer, bytes), separator).map(|line| line.unwrap()).collect()
    }

    #[test]
    fn reader_keeps_empty_and_unterminated_lines() {
        let whole = |text: &str| Line::Whole(text.into());
        assert_eq!(read(b"a\n\nb\r\nc", b'\n', 2), ["a", "", "b\r", "c"].map(whole));
        assert_eq!(read(b"a\n", b'\n', 8), [whole("a")]);
        assert_eq!(read(b"", b'\n', 8), []);
        assert_eq!(read(b"a\nb\0\0c\0", 0, 3), ["a\nb", "", "c"].map(whole));
    }

    #[test]
    fn line_is_truncated_only_if_it_exceeds_limit() {
        let mut input = vec![b'x'; MAX_JOB_BYTES];
        input.push(b'\n');
        input.extend(vec![b'y'; MAX_JOB_BYTES + 1]);
        input.extend(b"\nz");
        let lines = read(&input, b'\n', 1 << 16);
        assert_eq!(lines.len(), 3);
        assert_eq!(lines[0], Line::Whole(vec![b'x'; MAX_JOB_BYTES]));
        assert_eq!(lines[1], Line::TooLong(vec![b'y'; PREFIX_BYTES]));
        assert_eq!(lines[2], Line::Whole(b"z".to_vec()));
    }

    #[test]
    fn endless_line_is_reported_as_too_long() {
        struct Endless;
        impl io::Read for Endless {
            fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
                into.fill(b'x');
                Ok(into.len())
            }
        }
        let mut lines = Lines::new(BufReader::new(Endless), b'\n');
        assert!(matches!(lines.next(), Some(Ok(Line::TooLong(_)))));
    }

    proptest! {
        #[test]
        fn line_splitting_does_not_depend_on_buffer_size(bytes in "[ab\n\0]{0,40}", buffer in 1_usize..9) {
            for separator in [b'\n', 0] {
                let mut wanted: Vec<_> =
                    bytes.as_bytes().split(|b| *b == separator).map(|line| Line::Whole(line.into())).collect();
                if wanted.last() == Some(&Line::Whole(Vec::new())) {
                    wanted.pop();
                }
                prop_assert_eq!(read(bytes.as_bytes(), separator, buffer), wanted);
            }
        }
    }
}
