//! Splits a stream into jobs at newlines, or at another byte.

use std::io::{self, BufReader, Read};

use netbelt_base::line_reader::{self, LineReader};
use netbelt_base::text;
use netbelt_wire::defaults::MAX_JOB_BYTES;

use super::cure::{Curable, Cure};

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Line {
    /// A complete line, without its separator.
    Whole(Vec<u8>),
    /// The start of a line that exceeds [`MAX_JOB_BYTES`].
    TooLong(Vec<u8>),
}

/// Number of bytes kept from an overlong line, enough to identify the line in an error message.
const PREFIX_BYTES: usize = 64;

pub(super) type Lines = Box<dyn Iterator<Item = io::Result<Line>> + Send>;

/// Returns the lines of a stream, including empty lines and an unterminated last line. Only with newlines is the stream decoded as text.
///
/// An overlong line is reported as soon as it exceeds the limit. The next call discards the rest of that line.
pub(super) fn of(from: impl Read + Send + 'static, terminator: u8) -> Lines {
    let job = |line: io::Result<_>| match line.map_err(with_remedy)? {
        line_reader::Line::Whole(line) | line_reader::Line::Unterminated(line) => Ok(Line::Whole(line)),
        line_reader::Line::TooLong(line) => Ok(Line::TooLong(line[..PREFIX_BYTES.min(line.len())].to_vec())),
    };
    match terminator {
        b'\n' => Box::new(text::Lines::new(from, MAX_JOB_BYTES).keeping_returns().map(job)),
        // With a large buffer, one system call reads many lines.
        _ => Box::new(
            LineReader::ending_with(BufReader::with_capacity(64 << 10, from), MAX_JOB_BYTES, terminator).map(job),
        ),
    }
}

fn with_remedy(error: io::Error) -> io::Error {
    match error.get_ref().and_then(|cause| cause.downcast_ref()) {
        Some(text::Error::Nul) => {
            let why = format!("{error} (use -0 if the jobs end with NUL)");
            io::Error::new(error.kind(), Curable::new(why, &[Cure::NULL]))
        }
        Some(_) | None => error,
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;

    fn read(bytes: &[u8], separator: u8) -> Vec<Line> {
        of(io::Cursor::new(bytes.to_vec()), separator).map(|line| line.unwrap()).collect()
    }

    #[test]
    fn reader_keeps_empty_and_unterminated_lines() {
        let whole = |text: &str| Line::Whole(text.into());
        assert_eq!(read(b"a\n\nb\r\nc", b'\n'), ["a", "", "b\r", "c"].map(whole));
        assert_eq!(read(b"a\n", b'\n'), [whole("a")]);
        assert_eq!(read(b"", b'\n'), []);
        assert_eq!(read(b"a\nb\0\0c\0", 0), ["a\nb", "", "c"].map(whole));
        assert_eq!(read(b"\xff\xfea\r\0", 0), [Line::Whole(b"\xff\xfea\r".to_vec())]);
    }

    #[test]
    fn line_is_truncated_only_if_it_exceeds_limit() {
        let mut input = vec![b'x'; MAX_JOB_BYTES];
        input.push(b'\n');
        input.extend(vec![b'y'; MAX_JOB_BYTES + 1]);
        input.extend(b"\nz");
        let lines = read(&input, b'\n');
        assert_eq!(lines.len(), 3);
        assert_eq!(lines[0], Line::Whole(vec![b'x'; MAX_JOB_BYTES]));
        assert_eq!(lines[1], Line::TooLong(vec![b'y'; PREFIX_BYTES]));
        assert_eq!(lines[2], Line::Whole(b"z".to_vec()));
    }

    #[test]
    fn endless_line_is_reported_as_too_long() {
        assert_matches!(of(io::repeat(b'x'), b'\n').next(), Some(Ok(Line::TooLong(_))));
    }
}
