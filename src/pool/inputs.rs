//! Builds the input of each job from lines, batches of lines, columns, or combinations of several sources.

use std::ffi::OsString;
use std::fmt;
use std::fs::File;
use std::io::{self, Read, Seek};
use std::os::fd::AsFd;
use std::os::unix::ffi::OsStringExt;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use regex::bytes::Regex;

use super::lines::{Line, Separator};
pub use super::list::Input;
use super::list::{Format, Rows};
use crate::cli::stdio::Blocking;
use crate::defaults::MAX_JOB_BYTES;

/// Maximum total size of the input lines passed to one command, including a few bytes of overhead per line. This matches the `xargs` limit
/// for one command, and the Linux limit for one argument.
const MAX_LINES_BYTES: usize = 128 << 10;
/// Maximum size of the second and each later input source. These sources are held in memory.
const MAX_SOURCE_BYTES: usize = 64 << 20;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Source {
    Stdin,
    /// A file; `-` is standard input.
    File(PathBuf),
    /// Arguments from the command line.
    Words(Vec<OsString>),
}

/// Options for grouping and splitting lines into jobs.
#[derive(Clone, Debug)]
pub struct Shape {
    pub separator: Separator,
    /// Maximum number of input lines per job. If this is 0, each line still starts a job, but the command does not receive the line.
    pub lines: usize,
    /// Pattern that splits a line into columns.
    pub columns: Option<Regex>,
}

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("cannot read jobs from {from}: {error}")]
    Read { from: String, error: io::Error },
    /// A line in the second or a later input source is too long. This is fatal, because the line would be part of many jobs.
    #[error("line {line} of {from} is too long: a job can have at most {MAX_JOB_BYTES} bytes")]
    TooLong {
        from: String,
        /// Line number, starting at 1.
        line: usize,
    },
    /// The second or a later input source is too large to hold in memory.
    #[error("{from} has more than {MAX_SOURCE_BYTES} bytes: make it the first source, which can have any size")]
    TooMuch { from: String },
}

/// Iterator over the inputs of all jobs. With several sources, there is one job for each combination of their rows, and the row of the last
/// source varies fastest. The first source is read lazily, and the others are loaded into memory.
pub struct Inputs {
    first: Rows,
    /// Name of the first source, for error messages.
    source_name: String,
    line_count: LineCount,
    /// Current row of the first source.
    row: Row,
    others: Vec<Vec<Row>>,
    /// Number of ways to combine one row of the first source with rows of the other sources.
    combinations: u64,
    combination_index: u64,
    shape: Shape,
    format: Format,
    /// Column names from the headers of all sources.
    names: Vec<Vec<u8>>,
    /// Input that was already read, but did not fit into the previous job.
    pending: Option<Result<Input, Error>>,
}

type Row = Vec<Vec<u8>>;

/// The number of lines in the first input source, or the file in which they can be counted.
#[derive(Debug)]
enum LineCount {
    Lines(u64),
    /// A regular file whose lines can be counted from this offset.
    File(File, u64),
    Unknown,
}

/// Counts the jobs without consuming the input.
#[derive(Debug)]
pub struct Count {
    lines: LineCount,
    separator: Separator,
    format: Format,
    combinations: u64,
    lines_per_job: u64,
}

impl Inputs {
    /// Opens the sources, or standard input if `sources` is empty.
    ///
    /// # Errors
    /// Fails if a source cannot be opened, or if a source other than the first does not fit into memory.
    pub fn open(sources: &[Source], shape: Shape) -> Result<Self, Error> {
        Self::open_as(sources, shape, Format::default())
    }

    /// Opens the sources with the given format, and reads their headers.
    ///
    /// # Errors
    /// Fails like [`Inputs::open`], or if a header cannot be read.
    pub fn open_as(sources: &[Source], shape: Shape, format: Format) -> Result<Self, Error> {
        let (source, others) = sources.split_first().unwrap_or((&Source::Stdin, &[]));
        let mut names = Vec::new();
        let mut open = |source: &Source| {
            let failed = |error| Error::Read { from: source.to_string(), error };
            let (mut rows, line_count) = source.open(&shape, format).map_err(failed)?;
            if format.has_header {
                names.extend(rows.header().map_err(failed)?);
            }
            Ok((rows, line_count))
        };
        let (first, line_count) = open(source)?;
        let others = others.iter().map(|source| source.read(open(source)?.0)).collect::<Result<Vec<_>, _>>()?;
        let combinations = others.iter().fold(1_u64, |all, rows| all.saturating_mul(rows.len() as u64));
        let source_name = source.to_string();
        Ok(Self {
            first,
            source_name,
            line_count,
            row: Vec::new(),
            others,
            combinations,
            combination_index: 0,
            shape,
            format,
            names,
            pending: None,
        })
    }

    /// Returns the names of the columns, if the sources have headers.
    pub fn names(&self) -> &[Vec<u8>] {
        &self.names
    }

    /// Returns a `Count`, which computes the total number of jobs. Call this only once: a second `Count` reports the total as unknown.
    pub fn counter(&mut self) -> Count {
        Count {
            lines: std::mem::replace(&mut self.line_count, LineCount::Unknown),
            separator: self.shape.separator,
            format: self.format,
            combinations: self.combinations,
            lines_per_job: self.shape.lines.max(1) as u64,
        }
    }

    /// Returns the next combination of one row from each source.
    fn next_combination(&mut self) -> Option<Result<Input, Error>> {
        if self.combination_index == 0 {
            if self.combinations == 0 {
                return None;
            }
            match self.first.next()? {
                Ok(Input::Values(row)) => self.row = row,
                Ok(too_long @ Input::TooLong(_)) => return Some(Ok(too_long)),
                Err(error) => return Some(Err(Error::Read { from: self.source_name.clone(), error })),
            }
        }
        let mut turn = self.combination_index;
        let others = self.others.iter().rev().map(|rows| {
            let nth = (turn % rows.len() as u64) as usize;
            turn /= rows.len() as u64;
            &rows[nth]
        });
        let others: Vec<_> = others.collect();
        self.combination_index = (self.combination_index + 1) % self.combinations;
        let mut values = if self.combination_index == 0 { std::mem::take(&mut self.row) } else { self.row.clone() };
        values.extend(others.into_iter().rev().flatten().cloned());
        Some(Ok(Input::Values(values)))
    }
}

impl Iterator for Inputs {
    type Item = Result<Input, Error>;

    fn next(&mut self) -> Option<Self::Item> {
        let first = self.pending.take().or_else(|| self.next_combination())?;
        let Ok(Input::Values(mut values)) = first else { return Some(first) };
        let mut bytes = size(&values);
        for _ in 1..self.shape.lines {
            match self.next_combination() {
                Some(Ok(Input::Values(more))) if bytes + size(&more) <= MAX_LINES_BYTES => {
                    bytes += size(&more);
                    values.extend(more);
                }
                other => {
                    self.pending = other;
                    break;
                }
            }
        }
        if self.shape.lines == 0 {
            values.clear();
        }
        Some(Ok(Input::Values(values)))
    }
}

/// Estimates the size of `values` as command arguments. Adds 16 bytes per value for an `argv` pointer or a shell parameter reference.
fn size(values: &[Vec<u8>]) -> usize {
    values.iter().map(|value| value.len() + 16).sum()
}

impl Count {
    /// Returns the number of jobs, or `None` if it cannot be known in advance, as with a pipe.
    pub fn jobs(self) -> Option<u64> {
        let lines = match self.lines {
            LineCount::Lines(lines) => lines,
            LineCount::File(file, at) => Rows::of_stream(ReadAt { file, at }, self.separator, self.format, None)
                .map_while(Result::ok)
                .count() as u64,
            LineCount::Unknown => return None,
        };
        let rows = lines.saturating_sub(self.format.has_header.into());
        Some(rows.saturating_mul(self.combinations).div_ceil(self.lines_per_job))
    }
}

/// Reads a file without moving its file offset, so that counting the lines does not disturb reading the jobs.
struct ReadAt {
    file: File,
    at: u64,
}

impl Read for ReadAt {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        self.file.read_at(into, self.at).inspect(|length| self.at += *length as u64)
    }
}

impl Source {
    pub fn is_stdin(&self) -> bool {
        match self {
            Self::Stdin => true,
            Self::File(path) => path == Path::new("-"),
            Self::Words(_) => false,
        }
    }

    fn open(&self, shape: &Shape, format: Format) -> io::Result<(Rows, LineCount)> {
        let file = match self {
            Self::Words(words) => {
                let lines = words.clone().into_iter().map(|word| Ok(Line::Whole(word.into_vec())));
                return Ok((
                    Rows::of_lines(lines, format, shape.columns.clone()),
                    LineCount::Lines(words.len() as u64),
                ));
            }
            Self::File(path) if !self.is_stdin() => File::open(path)?,
            Self::Stdin | Self::File(_) => io::stdin().as_fd().try_clone_to_owned()?.into(),
        };
        let from: Box<dyn Read + Send> =
            if self.is_stdin() { Box::new(Blocking(io::stdin())) } else { Box::new(file.try_clone()?) };
        Ok((Rows::of_stream(from, shape.separator, format, shape.columns.clone()), LineCount::in_file(file)))
    }

    fn read(&self, mut rows: Rows) -> Result<Vec<Row>, Error> {
        let (mut all, mut bytes) = (Vec::new(), 0);
        while let Some(row) = rows.next() {
            let Input::Values(row) = row.map_err(|error| Error::Read { from: self.to_string(), error })? else {
                return Err(Error::TooLong { from: self.to_string(), line: rows.line });
            };
            bytes += row.iter().map(|value| value.len() + size_of::<Vec<u8>>()).sum::<usize>();
            if bytes > MAX_SOURCE_BYTES {
                return Err(Error::TooMuch { from: self.to_string() });
            }
            all.push(row);
        }
        Ok(all)
    }
}

impl LineCount {
    fn in_file(mut file: File) -> Self {
        match file.stream_position() {
            Ok(at) if file.metadata().is_ok_and(|metadata| metadata.is_file()) => Self::File(file, at),
            Ok(_) | Err(_) => Self::Unknown,
        }
    }
}

impl fmt::Display for Source {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::File(path) if !self.is_stdin() => write!(f, "{}", path.display()),
            Self::Stdin | Self::File(_) => f.write_str("stdin"),
            Self::Words(_) => f.write_str("the command line"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shape(lines: usize, columns: Option<&str>) -> Shape {
        Shape { separator: Separator::Newline, lines, columns: columns.map(|columns| Regex::new(columns).unwrap()) }
    }

    fn words(words: &str) -> Source {
        Source::Words(words.split(' ').filter(|word| !word.is_empty()).map(OsString::from).collect())
    }

    /// Returns the values of each job, joined with spaces.
    fn jobs(sources: &[Source], shape: Shape) -> Vec<String> {
        let inputs = Inputs::open(sources, shape).unwrap().map(|input| match input.unwrap() {
            Input::Values(values) => String::from_utf8(values.join(&b' ')).unwrap(),
            Input::TooLong(beginning) => format!("{} ..", beginning.len()),
        });
        inputs.collect()
    }

    #[test]
    fn several_input_sources_yield_all_combinations() {
        let sources = [words("a b"), words("1 2"), words("x y")];
        let wanted = ["a 1 x", "a 1 y", "a 2 x", "a 2 y", "b 1 x", "b 1 y", "b 2 x", "b 2 y"];
        assert_eq!(jobs(&sources, shape(1, None)), wanted);
        assert_eq!(Inputs::open(&sources, shape(1, None)).unwrap().counter().jobs(), Some(8));
        assert_eq!(jobs(&[words("a b"), words("")], shape(1, None)), [""; 0]);
    }

    #[test]
    fn input_lines_are_grouped_into_batches() {
        assert_eq!(jobs(&[words("1 2 3 4 5")], shape(2, None)), ["1 2", "3 4", "5"]);
        assert_eq!(Inputs::open(&[words("1 2 3 4 5")], shape(2, None)).unwrap().counter().jobs(), Some(3));
        assert_eq!(jobs(&[words("1 2")], shape(0, None)), ["", ""]);
    }

    #[test]
    fn batch_size_is_limited_in_bytes() {
        let line = "x".repeat(MAX_LINES_BYTES / 4);
        let all = jobs(&[words(&[line.as_str(); 7].join(" "))], shape(100, None));
        assert_eq!(all.iter().map(|job| job.split(' ').count()).collect::<Vec<_>>(), [3, 3, 1]);
    }

    #[test]
    fn each_line_of_batch_is_split_into_columns() {
        let table = Source::Words(vec![" a , b,,".into(), "c".into()]);
        let all = Inputs::open(&[table], shape(2, Some(","))).unwrap().next().unwrap().unwrap();
        assert_eq!(all, Input::Values(["a", "b", "", "", "c"].map(|column| column.as_bytes().to_vec()).to_vec()));
    }

    #[test]
    fn overlong_line_is_fatal_in_second_input_source() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, ["a", &"x".repeat(MAX_JOB_BYTES + 1), "b", "c"].join("\n")).unwrap();
        let file = Source::File(file.path().to_owned());
        assert_eq!(jobs(std::slice::from_ref(&file), shape(2, None)), ["a", "64 ..", "b c"]);
        let second = Inputs::open(&[words("a"), file], shape(1, None));
        assert!(matches!(second, Err(Error::TooLong { line: 2, .. })));
    }
}
