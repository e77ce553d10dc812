//! Splits a stream into blocks of whole records, for the stdin of jobs.

use std::io::{self, BufRead, ErrorKind, Read};
use std::mem;
use std::num::NonZeroUsize;

use memchr::memmem::{self, Finder};

/// A block can exceed the requested size up to this limit, so that it holds whole records.
const MAX_GROWTH: usize = 256 << 20;
/// Size of a read while the end of a record is missing.
const CHUNK: usize = 64 << 10;
/// Memory that is reserved for a block before its input arrives. A short input needs no more, whatever the size of a block.
const FIRST_RESERVE: usize = 16 << 20;

/// The place between two records: the end of one, directly followed by the start of the next.
#[derive(Clone, Debug)]
pub struct Boundary {
    finder: Finder<'static>,
    /// Length of the part that belongs to the earlier record.
    end: usize,
}

impl Boundary {
    pub fn new(end: &[u8], start: &[u8]) -> Self {
        Self { finder: Finder::new(&[end, start].concat()).into_owned(), end: end.len() }
    }

    pub fn newline() -> Self {
        Self::new(b"\n", b"")
    }

    /// Returns the end of the record that starts at `record`. `text[..searched]` is known to hold no further boundary.
    fn after(&self, text: &[u8], record: usize, searched: usize) -> Option<usize> {
        let earliest = record + usize::from(self.end == 0); // a record is never empty
        let from = earliest.max((searched + 1).saturating_sub(self.finder.needle().len()));
        Some(from + self.finder.find(text.get(from..)?)? + self.end)
    }

    /// Returns the end of the last whole group of `count` records.
    fn last(&self, text: &[u8], count: usize) -> Option<usize> {
        if count == 1 {
            return memmem::rfind(text, self.finder.needle()).map(|at| at + self.end).filter(|end| *end > 0);
        }
        std::iter::successors(Some(0), |record| self.after(text, *record, 0)).step_by(count).skip(1).last()
    }
}

#[derive(Clone, Debug)]
pub struct Cut {
    /// Maximum size of a block, unless one record is larger or `records` is set.
    pub bytes: NonZeroUsize,
    /// Number of records in a block.
    pub records: Option<NonZeroUsize>,
    /// Number of lines in a record.
    pub lines: NonZeroUsize,
    /// Replaces the newline as the end of a line, except in the header.
    pub boundary: Boundary,
    /// Repeats the first line at the start of each block.
    pub has_header: bool,
}

pub struct Blocks<R> {
    from: R,
    cut: Cut,
    header: Option<Vec<u8>>,
    /// Input that was read ahead. Only the part from `start` on is still to be returned.
    buffer: Vec<u8>,
    start: usize,
    is_at_end: bool,
}

impl<R: Read> Blocks<R> {
    pub const fn new(from: R, cut: Cut) -> Self {
        Self { from, cut, header: None, buffer: Vec::new(), start: 0, is_at_end: false }
    }

    /// Returns the next block, which is empty at the end of the stream.
    fn block(&mut self) -> io::Result<Vec<u8>> {
        if self.cut.has_header && self.header.is_none() {
            let length = self.length_of_lines(1, &Boundary::newline())?;
            self.header = Some(self.take(length)?);
        }
        let boundary = self.cut.boundary.clone();
        let length = match self.cut.records {
            Some(records) => self.length_of_lines(records.saturating_mul(self.cut.lines).get(), &boundary)?,
            None => self.length_within_size(&boundary)?,
        };
        let block = self.take(length)?;
        match &self.header {
            Some(header) if length > 0 => try_concat(&[header, &block]),
            Some(_) | None => Ok(block),
        }
    }

    /// Returns the length of the records that fit into a block, or of the first record if none fits.
    fn length_within_size(&mut self, boundary: &Boundary) -> io::Result<usize> {
        let size = self.cut.bytes.get();
        while let missing @ 1.. = size.saturating_sub(self.unread().len())
            && !self.is_at_end
        {
            self.compact();
            let step = missing.min(self.buffer.len().max(FIRST_RESERVE));
            self.buffer.try_reserve_exact(step).map_err(|_| out_of_memory(self.buffer.len()))?;
            self.is_at_end = (&mut self.from).take(step as u64).read_to_end(&mut self.buffer)? < step;
        }
        let unread = self.unread();
        let Some(block) = unread.get(..size) else { return Ok(unread.len()) };
        let lines = self.cut.lines.get();
        boundary.last(block, lines).map_or_else(|| self.length_of_lines(lines, boundary), Ok)
    }

    /// Reads until `lines` lines are available, and returns their length. Does not wait for more, so a slow stream's jobs start at once.
    fn length_of_lines(&mut self, mut lines: usize, boundary: &Boundary) -> io::Result<usize> {
        let mut length = 0;
        let mut searched = 0;
        loop {
            while let Some(end) = boundary.after(self.unread(), length, searched) {
                length = end;
                lines -= 1;
                if lines == 0 {
                    return Ok(length);
                }
            }
            searched = self.unread().len();
            if self.is_at_end {
                return Ok(searched);
            }
            let limit = MAX_GROWTH.max(self.cut.bytes.get());
            if searched > limit {
                let why = format!("the records of one job have more than {limit} bytes (raise --block)");
                return Err(io::Error::new(ErrorKind::InvalidData, why));
            }
            self.compact();
            self.buffer.try_reserve(CHUNK).map_err(|_| out_of_memory(searched))?;
            self.buffer.extend_from_slice(&[0; CHUNK]);
            let read = self.from.read(&mut self.buffer[searched..]);
            self.buffer.truncate(searched + read.as_ref().map_or(0, |length| *length));
            match read {
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                read => self.is_at_end = read? == 0,
            }
        }
    }

    fn unread(&self) -> &[u8] {
        &self.buffer[self.start..]
    }

    fn compact(&mut self) {
        self.buffer.drain(..mem::take(&mut self.start));
    }

    /// Removes `length` bytes from the buffer. Copies the block or the rest, whichever is shorter.
    fn take(&mut self, length: usize) -> io::Result<Vec<u8>> {
        if self.start == 0 && length >= self.buffer.len() / 2 {
            let rest = try_concat(&[&self.buffer[length..]])?;
            self.buffer.truncate(length);
            return Ok(mem::replace(&mut self.buffer, rest));
        }
        self.start += length;
        try_concat(&[&self.buffer[self.start - length..self.start]])
    }
}

/// Like `concat`, which would abort the process at a memory limit.
fn try_concat(parts: &[&[u8]]) -> io::Result<Vec<u8>> {
    let length = parts.iter().map(|part| part.len()).sum();
    let mut joined = Vec::new();
    joined.try_reserve_exact(length).map_err(|_| out_of_memory(length))?;
    for part in parts {
        joined.extend_from_slice(part);
    }
    Ok(joined)
}

fn out_of_memory(bytes: usize) -> io::Error {
    let why = format!("the records of one job do not fit into memory after {bytes} bytes (raise the memory limit)");
    io::Error::new(ErrorKind::OutOfMemory, why)
}

impl<R: Read> Iterator for Blocks<R> {
    type Item = io::Result<Vec<u8>>;

    fn next(&mut self) -> Option<Self::Item> {
        Some(self.block()).filter(|block| !block.as_ref().is_ok_and(Vec::is_empty))
    }
}

/// Reads a stream without its blank lines.
pub struct WithoutBlankLines<R> {
    from: R,
    /// The unread part of the current line, or of a piece of a long line.
    piece: io::Cursor<Vec<u8>>,
}

impl<R> WithoutBlankLines<R> {
    pub fn new(from: R) -> Self {
        Self { from, piece: io::Cursor::default() }
    }
}

impl<R: BufRead> Read for WithoutBlankLines<R> {
    fn read(&mut self, to: &mut [u8]) -> io::Result<usize> {
        if self.piece.fill_buf()?.is_empty() {
            self.piece.set_position(0);
            let piece = self.piece.get_mut();
            let starts_line = piece.last().is_none_or(|last| *last == b'\n');
            loop {
                piece.clear();
                (&mut self.from).take(CHUNK as u64).read_until(b'\n', piece)?;
                if !(starts_line && piece.ends_with(b"\n") && piece.trim_ascii().is_empty()) {
                    break;
                }
            }
        }
        self.piece.read(to)
    }
}

#[cfg(test)]
mod tests {
    use memchr::memchr_iter;
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    use super::*;

    fn cut(bytes: usize, records: usize, lines: usize) -> Cut {
        let bytes = NonZeroUsize::new(bytes).unwrap();
        let lines = NonZeroUsize::new(lines).unwrap();
        Cut { bytes, records: NonZeroUsize::new(records), lines, boundary: Boundary::newline(), has_header: false }
    }

    #[test]
    fn endless_line_is_an_error() {
        let error = Blocks::new(io::repeat(b'x'), cut(10, 0, 1)).next().unwrap().unwrap_err();
        assert!(error.to_string().contains("raise --block"), "{error}");
    }

    proptest! {
        #![proptest_config(ProptestConfig { cases: 1000, rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

        #[test]
        fn boundary_is_found_across_reads(text in "[ab]{0,40}", end in "[ab]{0,2}", start in "[ab]{0,2}", split in 0_usize..40) {
            let cut = Cut { boundary: Boundary::new(end.as_bytes(), start.as_bytes()), ..cut(1, 1, 1) };
            let (first, second) = text.as_bytes().split_at(split.min(text.len()));
            let blocks: Vec<_> = Blocks::new(first.chain(second), cut).map(|block| String::from_utf8(block.unwrap()).unwrap()).collect();
            let mut rest = text.as_str();
            for block in blocks {
                let is_boundary = |at: &usize| rest[..*at].ends_with(&end) && rest[*at..].starts_with(&start);
                let length = (1..=rest.len()).find(is_boundary).unwrap_or(rest.len());
                prop_assert_eq!(&block, &rest[..length]);
                rest = &rest[length..];
            }
            prop_assert_eq!(rest, "");
        }

        #[test]
        fn blocks_are_whole_records_of_the_input(text in "[ab\n]{0,60}", bytes in 1_usize..20, records in 0_usize..3, lines in 1_usize..4) {
            let blocks: Vec<_> = Blocks::new(text.as_bytes(), cut(bytes, records, lines)).map(Result::unwrap).collect();
            prop_assert_eq!(blocks.concat(), text.as_bytes());
            for block in blocks.iter().rev().skip(1) {
                let count = memchr_iter(b'\n', block).count();
                prop_assert!(block.ends_with(b"\n") && count.is_multiple_of(lines));
                let has_right_size = if records > 0 { count == records * lines } else { block.len() <= bytes || count == lines };
                prop_assert!(has_right_size);
            }
        }
    }
}
