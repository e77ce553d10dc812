//! What each command gets: a line, or several of them, their columns, and each combination of several sources.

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
use crate::defaults::{MAX_JOB_BYTES, MAX_LINES_BYTES, MAX_SOURCE_BYTES};

/// Where lines come from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Source {
    /// Standard input.
    Stdin,
    /// A file; `-` is standard input.
    File(PathBuf),
    /// The command line.
    Words(Vec<OsString>),
}

/// How lines become jobs.
#[derive(Clone, Debug)]
pub struct Shape {
    /// What ends a line.
    pub separator: Separator,
    /// Lines to a job, at most; with 0 each line is a job, and the command does not get it.
    pub lines: usize,
    /// What separates the columns of a line, if it has columns.
    pub columns: Option<Regex>,
}

/// Why there are no more jobs.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A source cannot be opened or read.
    #[error("cannot read jobs from {from}: {error}")]
    Read {
        /// Which source.
        from: String,
        /// Why.
        error: io::Error,
    },
    /// A line that would be in many jobs.
    #[error("line {line} of {from} is too long: a job can have at most {MAX_JOB_BYTES} bytes")]
    TooLong {
        /// Which source.
        from: String,
        /// The line, from 1.
        line: usize,
    },
    /// More than is held in memory.
    #[error("{from} has more than {MAX_SOURCE_BYTES} bytes: make it the first source, which can have any size")]
    TooMuch {
        /// Which source.
        from: String,
    },
}

/// The jobs, as they are read. With several sources each combination is a job, and the last source's lines change fastest; the
/// first one is read as its lines are needed, the others at once.
pub struct Inputs {
    first: Rows,
    /// What the first source is called.
    from: String,
    counted: Counted,
    /// The row of the first source that is being combined.
    row: Row,
    others: Vec<Vec<Row>>,
    /// How many there are for each line of the first source, and how many of them it has been in.
    combinations: u64,
    turn: u64,
    shape: Shape,
    format: Format,
    /// The names in the headers of all sources.
    names: Vec<Vec<u8>>,
    /// What was read and did not fit the job before.
    held: Option<Result<Input, Error>>,
}

type Row = Vec<Vec<u8>>;

/// How many lines the first source has, if that can be known ahead.
#[derive(Debug)]
enum Counted {
    Lines(u64),
    /// They are in this file, from here on.
    File(File, u64),
    Unknown,
}

/// Tells how many jobs there are, without reading them.
#[derive(Debug)]
pub struct Count {
    lines: Counted,
    separator: Separator,
    format: Format,
    combinations: u64,
    to_a_job: u64,
}

impl Inputs {
    /// Opens the sources; without any, standard input.
    ///
    /// # Errors
    /// When one cannot be opened, or one after the first cannot be held in memory.
    pub fn open(sources: &[Source], shape: Shape) -> Result<Self, Error> {
        Self::open_as(sources, shape, Format::default())
    }

    /// Opens sources that have this format, and reads their headers.
    ///
    /// # Errors
    /// As for [`Inputs::open`], and when a header cannot be read.
    pub fn open_as(sources: &[Source], shape: Shape, format: Format) -> Result<Self, Error> {
        let (source, others) = sources.split_first().unwrap_or((&Source::Stdin, &[]));
        let mut names = Vec::new();
        let mut open = |source: &Source| {
            let failed = |error| Error::Read { from: source.to_string(), error };
            let (mut rows, counted) = source.open(&shape, format).map_err(failed)?;
            if format.has_header {
                names.extend(rows.header().map_err(failed)?);
            }
            Ok((rows, counted))
        };
        let (first, counted) = open(source)?;
        let others = others.iter().map(|source| source.read(open(source)?.0)).collect::<Result<Vec<_>, _>>()?;
        let combinations = others.iter().fold(1_u64, |all, rows| all.saturating_mul(rows.len() as u64));
        let from = source.to_string();
        Ok(Self {
            first,
            from,
            counted,
            row: Vec::new(),
            others,
            combinations,
            turn: 0,
            shape,
            format,
            names,
            held: None,
        })
    }

    /// Returns the names of the columns, if the sources have headers.
    pub fn names(&self) -> &[Vec<u8>] {
        &self.names
    }

    /// Counts the jobs, once.
    pub fn counter(&mut self) -> Count {
        Count {
            lines: std::mem::replace(&mut self.counted, Counted::Unknown),
            separator: self.shape.separator,
            format: self.format,
            combinations: self.combinations,
            to_a_job: self.shape.lines.max(1) as u64,
        }
    }

    /// The next combination.
    fn combination(&mut self) -> Option<Result<Input, Error>> {
        if self.turn == 0 {
            if self.combinations == 0 {
                return None;
            }
            match self.first.next()? {
                Ok(Input::Values(row)) => self.row = row,
                Ok(too_long @ Input::TooLong(_)) => return Some(Ok(too_long)),
                Err(error) => return Some(Err(Error::Read { from: self.from.clone(), error })),
            }
        }
        let mut turn = self.turn;
        let others = self.others.iter().rev().map(|rows| {
            let nth = (turn % rows.len() as u64) as usize;
            turn /= rows.len() as u64;
            &rows[nth]
        });
        let others: Vec<_> = others.collect();
        self.turn = (self.turn + 1) % self.combinations;
        let mut values = if self.turn == 0 { std::mem::take(&mut self.row) } else { self.row.clone() };
        values.extend(others.into_iter().rev().flatten().cloned());
        Some(Ok(Input::Values(values)))
    }
}

impl Iterator for Inputs {
    type Item = Result<Input, Error>;

    fn next(&mut self) -> Option<Self::Item> {
        let first = self.held.take().or_else(|| self.combination())?;
        let Ok(Input::Values(mut values)) = first else { return Some(first) };
        let mut bytes = size(&values);
        for _ in 1..self.shape.lines {
            match self.combination() {
                Some(Ok(Input::Values(more))) if bytes + size(&more) <= MAX_LINES_BYTES => {
                    bytes += size(&more);
                    values.extend(more);
                }
                other => {
                    self.held = other;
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

/// What values take as arguments, with a pointer each, and room for `"${1234}" ` in a script.
fn size(values: &[Vec<u8>]) -> usize {
    values.iter().map(|value| value.len() + 16).sum()
}

impl Count {
    /// How many jobs there are; `None` where that is known only at the end.
    pub fn jobs(self) -> Option<u64> {
        let lines = match self.lines {
            Counted::Lines(lines) => lines,
            Counted::File(file, at) => Rows::of_stream(ReadAt { file, at }, self.separator, self.format, None)
                .map_while(Result::ok)
                .count() as u64,
            Counted::Unknown => return None,
        };
        let rows = lines.saturating_sub(self.format.has_header.into());
        Some(rows.saturating_mul(self.combinations).div_ceil(self.to_a_job))
    }
}

/// Reads a file without moving its position, which it shares with the reader of the jobs.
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
    /// Whether it is standard input.
    pub fn is_stdin(&self) -> bool {
        match self {
            Self::Stdin => true,
            Self::File(path) => path == Path::new("-"),
            Self::Words(_) => false,
        }
    }

    fn open(&self, shape: &Shape, format: Format) -> io::Result<(Rows, Counted)> {
        let file = match self {
            Self::Words(words) => {
                let lines = words.clone().into_iter().map(|word| Ok(Line::Whole(word.into_vec())));
                return Ok((Rows::of_lines(lines, format, shape.columns.clone()), Counted::Lines(words.len() as u64)));
            }
            Self::File(path) if !self.is_stdin() => File::open(path)?,
            Self::Stdin | Self::File(_) => io::stdin().as_fd().try_clone_to_owned()?.into(),
        };
        let from: Box<dyn Read + Send> =
            if self.is_stdin() { Box::new(Blocking(io::stdin())) } else { Box::new(file.try_clone()?) };
        Ok((Rows::of_stream(from, shape.separator, format, shape.columns.clone()), Counted::in_file(file)))
    }

    /// Reads all rows of this source into memory.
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

impl Counted {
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

    /// The jobs, with a space between values.
    fn jobs(sources: &[Source], shape: Shape) -> Vec<String> {
        let inputs = Inputs::open(sources, shape).unwrap().map(|input| match input.unwrap() {
            Input::Values(values) => String::from_utf8(values.join(&b' ')).unwrap(),
            Input::TooLong(beginning) => format!("{} ..", beginning.len()),
        });
        inputs.collect()
    }

    #[test]
    fn each_combination_is_a_job_and_the_last_source_changes_fastest() {
        let sources = [words("a b"), words("1 2"), words("x y")];
        let wanted = ["a 1 x", "a 1 y", "a 2 x", "a 2 y", "b 1 x", "b 1 y", "b 2 x", "b 2 y"];
        assert_eq!(jobs(&sources, shape(1, None)), wanted);
        assert_eq!(Inputs::open(&sources, shape(1, None)).unwrap().counter().jobs(), Some(8));
        assert_eq!(jobs(&[words("a b"), words("")], shape(1, None)), [""; 0]);
    }

    #[test]
    fn a_batch_has_so_many_lines_and_the_last_one_what_is_left() {
        assert_eq!(jobs(&[words("1 2 3 4 5")], shape(2, None)), ["1 2", "3 4", "5"]);
        assert_eq!(Inputs::open(&[words("1 2 3 4 5")], shape(2, None)).unwrap().counter().jobs(), Some(3));
        assert_eq!(jobs(&[words("1 2")], shape(0, None)), ["", ""]);
    }

    #[test]
    fn no_batch_is_too_long_for_a_command() {
        let line = "x".repeat(MAX_LINES_BYTES / 4);
        let all = jobs(&[words(&[line.as_str(); 7].join(" "))], shape(100, None));
        assert_eq!(all.iter().map(|job| job.split(' ').count()).collect::<Vec<_>>(), [3, 3, 1]);
    }

    #[test]
    fn columns_are_trimmed_and_those_of_all_lines_follow_each_other() {
        let table = Source::Words(vec![" a , b,,".into(), "c".into()]);
        let all = Inputs::open(&[table], shape(2, Some(","))).unwrap().next().unwrap().unwrap();
        assert_eq!(all, Input::Values(["a", "b", "", "", "c"].map(|column| column.as_bytes().to_vec()).to_vec()));
    }

    #[test]
    fn a_line_that_is_too_long_is_a_job_of_its_own_unless_it_would_be_in_many() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, ["a", &"x".repeat(MAX_JOB_BYTES + 1), "b", "c"].join("\n")).unwrap();
        let file = Source::File(file.path().to_owned());
        assert_eq!(jobs(std::slice::from_ref(&file), shape(2, None)), ["a", "64 ..", "b c"]);
        let second = Inputs::open(&[words("a"), file], shape(1, None));
        assert!(matches!(second, Err(Error::TooLong { line: 2, .. })));
    }
}
