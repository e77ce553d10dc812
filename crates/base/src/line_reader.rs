//! Reads lines of bounded length from a blocking or an asynchronous stream.

use std::io::{self, BufRead};
use std::mem::take;

use tokio::io::{AsyncBufRead, AsyncBufReadExt};

/// A line without its terminator.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Line {
    Whole(Vec<u8>),
    /// The stream ended in this line.
    Unterminated(Vec<u8>),
    /// The start of a line that exceeds the limit. It is reported at once, and the next read discards the rest.
    TooLong(Vec<u8>),
}

#[derive(Debug)]
pub struct LineReader<R> {
    from: R,
    splitter: Splitter,
}

#[derive(Debug)]
struct Splitter {
    limit: usize,
    terminator: u8,
    line: Vec<u8>,
    is_skipping: bool,
}

impl Splitter {
    /// Returns the number of bytes taken from `chunk`, and the line that they complete. An empty chunk is the end of the stream.
    fn push(&mut self, chunk: &[u8]) -> (usize, Option<Line>) {
        let end = memchr::memchr(self.terminator, chunk);
        let (text, taken) = end.map_or((chunk, chunk.len()), |end| (&chunk[..end], end + 1));
        if self.is_skipping {
            self.is_skipping = end.is_none();
            return (taken, None);
        }
        self.line.extend_from_slice(text);
        let kind = match end {
            _ if self.line.len() > self.limit => {
                self.is_skipping = end.is_none();
                Line::TooLong
            }
            Some(_) => Line::Whole,
            None if chunk.is_empty() && !self.line.is_empty() => Line::Unterminated,
            None => return (taken, None),
        };
        (taken, Some(kind(take(&mut self.line))))
    }
}

impl<R> LineReader<R> {
    /// Reads lines of at most `limit` bytes, not counting the newline.
    pub const fn new(from: R, limit: usize) -> Self {
        Self::ending_with(from, limit, b'\n')
    }

    pub const fn ending_with(from: R, limit: usize, terminator: u8) -> Self {
        Self { from, splitter: Splitter { limit, terminator, line: Vec::new(), is_skipping: false } }
    }

    pub const fn get_mut(&mut self) -> &mut R {
        &mut self.from
    }
}

impl<R: BufRead> Iterator for LineReader<R> {
    type Item = io::Result<Line>;

    fn next(&mut self) -> Option<Self::Item> {
        loop {
            let (taken, line) = match self.from.fill_buf() {
                Ok(chunk) => self.splitter.push(chunk),
                Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
                Err(error) => return Some(Err(error)),
            };
            self.from.consume(taken);
            if line.is_some() || taken == 0 {
                return line.map(Ok);
            }
        }
    }
}

impl<R: AsyncBufRead + Unpin> LineReader<R> {
    /// Returns `None` at the end of the stream. Cancel safe.
    pub async fn next_line(&mut self) -> io::Result<Option<Line>> {
        loop {
            let (taken, line) = self.splitter.push(self.from.fill_buf().await?);
            self.from.consume(taken);
            if line.is_some() || taken == 0 {
                return Ok(line);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn lines_do_not_depend_on_the_buffer_size(text in "[ab\n]{0,40}", buffer in 1_usize..9) {
            let line = |line: &str| line.strip_suffix('\n').map_or_else(|| Line::Unterminated(line.into()), |it| Line::Whole(it.into()));
            let lines = LineReader::new(io::BufReader::with_capacity(buffer, text.as_bytes()), 40);
            prop_assert_eq!(lines.map(Result::unwrap).collect::<Vec<_>>(), text.split_inclusive('\n').map(line).collect::<Vec<_>>());
        }
    }
}
