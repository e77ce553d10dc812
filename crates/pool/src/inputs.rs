//! Builds the input of each job from lines, batches of lines, columns, or combinations of several sources.

use std::collections::VecDeque;
use std::ffi::OsString;
use std::fmt;
use std::fs::File;
use std::io::{self, Read, Seek};
use std::os::fd::AsFd;
use std::os::unix::ffi::OsStringExt;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use netbelt_base::stdio::Blocking;
use netbelt_wire::defaults::MAX_JOB_BYTES;

use super::cure::{Curable, Cure};
use super::lines::Line;
use super::list::{Dialect, Input, Row, Rows};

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
    #[error(
        "{from} has more than {MAX_SOURCE_BYTES} bytes: only the first source can have any size, if it is not linked"
    )]
    TooMuch { from: String },
}

/// How the sources are read and combined.
#[derive(Clone, Debug)]
pub struct Layout {
    pub dialect: Dialect,
    /// Maximum number of lines per job. With 0, each line starts a job that does not receive it. With `usize::MAX`, a job takes as many
    /// lines as fit.
    pub lines: usize,
    /// Indices of the sources that are paired row by row with the source before them.
    pub linked: Vec<usize>,
    /// If true, the shorter of two linked sources starts again. If false, it ends the pairs.
    pub wraps: bool,
}

/// Iterator over the inputs of all jobs. With several sources, there is one job for each combination of their rows, and the row of the last
/// source varies fastest. The first source is read lazily, and the others are loaded into memory.
pub struct Inputs {
    /// The first source, unless it is linked and therefore among the `others`.
    first: Option<Rows>,
    /// Name of the first source, for error messages.
    source_name: String,
    origin: Origin,
    /// Current row of the first source.
    row: Values,
    /// Number of rows that the first source has had.
    seen: Position,
    others: Arc<[Table]>,
    /// Number of ways to combine one row of the first source with rows of the other sources.
    combinations: u64,
    combination_index: u64,
    /// Position of the last combination among all combinations.
    position: Position,
    layout: Layout,
    /// Column names from the headers of all sources.
    names: Vec<Vec<u8>>,
    /// Rows that were already read, but belong to later jobs.
    pending: VecDeque<Result<Input, Error>>,
    max_values: usize,
    /// Number of jobs that share the last batch.
    spread: usize,
    is_counted: bool,
    /// True after the warning that a skipped line has shifted a batch.
    has_warned: bool,
    /// True if a line of a source in `others` has ended with CRLF.
    others_have_returns: bool,
    warnings: Vec<String>,
}

type Values = Vec<Vec<u8>>;

/// A count of rows in the two ways in which releases have numbered jobs: with empty rows, and with empty rows and blank lines.
type Position = [u64; 2];

/// A source in memory, or several linked sources.
#[derive(Default)]
struct Table {
    /// Each row with the number of rows before it.
    rows: Vec<(Values, Position)>,
    length: Position,
    /// The first skipped line that has a row after it.
    gap: Option<usize>,
}

/// The place from which the first source can be read again.
#[derive(Clone, Debug)]
enum Origin {
    Words(Vec<OsString>),
    /// A regular file, and the offset of the list.
    File(Arc<File>, u64),
    /// The source is linked, and therefore in memory.
    Linked,
    Stream,
}

/// Counts the jobs without consuming the input.
#[derive(Debug)]
pub struct Count {
    origin: Origin,
    layout: Layout,
    combinations: u64,
}

impl Inputs {
    /// Opens the sources, or standard input if `sources` is empty, and reads their headers.
    ///
    /// # Errors
    /// Fails if a source or its header cannot be read, or if a source other than the first does not fit into memory.
    pub fn open(sources: &[Source], layout: Layout) -> Result<Self, Error> {
        let sources = if sources.is_empty() { &[Source::Stdin] } else { sources };
        let mut names = Vec::new();
        let mut warnings = Vec::new();
        let mut first = None;
        let mut origin = Origin::Linked;
        let mut others = Vec::<Table>::new();
        let mut others_have_returns = false;
        for (nth, source) in sources.iter().enumerate() {
            let failed = |error| Error::Read { from: source.to_string(), error };
            let (mut rows, from) = source.open(&layout.dialect).map_err(failed)?;
            if layout.dialect.format.has_header {
                names.extend(rows.header().map_err(failed)?);
            }
            let is_linked = layout.linked.contains(&nth);
            let is_paired = is_linked || layout.linked.contains(&(nth + 1));
            if nth == 0 && !is_paired {
                first = Some(rows);
                origin = from;
                continue;
            }
            let table = source.read(&mut rows)?;
            others_have_returns |= rows.has_returns;
            warnings.extend(rows.warnings.iter().map(|warning| format!("{source}: {warning}")));
            if is_paired && let Some(line) = table.gap {
                let why = format!("line {line} is blank, which would shift the pairs (remove it, or use --keep-blank)");
                let why = Curable::new(why, &[Cure::new("for an empty value", &["--keep-blank"])]);
                return Err(failed(io::Error::new(io::ErrorKind::InvalidData, why)));
            }
            match others.last_mut() {
                Some(previous) if is_linked => {
                    if !layout.wraps && previous.rows.len() != table.rows.len() {
                        let one = previous.rows.len();
                        let other = table.rows.len();
                        warnings
                            .push(format!("linked lists have {one} and {other} values, so the longer one is cut off"));
                    }
                    previous.link(&table, layout.wraps).ok_or_else(|| Error::TooMuch { from: source.to_string() })?;
                }
                _ => others.push(table),
            }
        }
        Ok(Self {
            names,
            warnings,
            others_have_returns,
            ..Self::new(first, sources[0].to_string(), origin, others.into(), layout)
        })
    }

    fn new(first: Option<Rows>, source_name: String, origin: Origin, others: Arc<[Table]>, layout: Layout) -> Self {
        Self {
            first,
            source_name,
            origin,
            row: Vec::new(),
            seen: [0; 2],
            combinations: others.iter().fold(1_u64, |all, table| all.saturating_mul(table.rows.len() as u64)),
            others,
            combination_index: 0,
            position: [0; 2],
            layout,
            names: Vec::new(),
            pending: VecDeque::new(),
            max_values: usize::MAX,
            spread: 1,
            is_counted: false,
            has_warned: false,
            others_have_returns: false,
            warnings: Vec::new(),
        }
    }

    /// Returns a second iterator from the start of the list, unless the list is a stream.
    pub fn preview(&self) -> Option<Self> {
        let first = match self.origin {
            Origin::Linked => None,
            _ => Some(self.origin.reopen(&self.layout.dialect)?),
        };
        let fresh =
            Self::new(first, self.source_name.clone(), Origin::Stream, Arc::clone(&self.others), self.layout.clone());
        Some(Self { max_values: self.max_values, ..fresh })
    }

    /// Returns the names of the columns, if the sources have headers.
    pub fn names(&self) -> &[Vec<u8>] {
        &self.names
    }

    /// Returns the line of the first source's header, if it looks like a title.
    pub fn title_as_header(&mut self) -> Result<Option<usize>, Error> {
        let title = self.first.as_mut().map_or(Ok(None), Rows::title_as_header);
        title.map_err(|error| Error::Read { from: self.source_name.clone(), error })
    }

    /// Limits the number of values in a batch of lines.
    pub const fn limit_values(&mut self, most: usize) {
        self.max_values = most;
    }

    /// Divides the last batch among `jobs` jobs, if jobs take as many lines as fit. Otherwise a short list would run on one worker.
    pub const fn spread_over(&mut self, jobs: usize) {
        if self.layout.lines == usize::MAX {
            self.spread = jobs;
        }
    }

    /// Returns the warnings about the lines that were read since the last call.
    pub fn take_warnings(&mut self) -> Vec<String> {
        let of_first = self.first.iter_mut().flat_map(|rows| rows.warnings.drain(..));
        self.warnings.extend(of_first.map(|warning| format!("{}: {warning}", self.source_name)));
        std::mem::take(&mut self.warnings)
    }

    /// Returns the numbers that the last job has had in releases that ran empty rows, or empty rows and blank lines.
    pub fn older_numbers(&self) -> Option<[u64; 2]> {
        (self.layout.lines == 1).then(|| self.position.map(|before| before.saturating_add(1)))
    }

    /// Returns the forms in which older job logs can have `values`: with the blanks after commas, or with the CR of CRLF.
    pub fn untrimmed(&self, values: &[Vec<u8>]) -> Vec<Values> {
        let form = |change: &dyn Fn(usize, &[u8]) -> Vec<u8>| {
            values.iter().enumerate().map(|(nth, it)| change(nth, it)).collect()
        };
        if self.first.as_ref().is_some_and(Rows::trims) {
            return vec![form(&|nth, value| [&b" "[..nth.min(1)], value].concat())];
        } else if !self.others_have_returns && !self.first.as_ref().is_some_and(|first| first.has_returns) {
            return Vec::new();
        }
        // The sources can have different line ends, and a last line can lack its end. The lowest bit is for the last value.
        let subsets: Vec<u64> = if values.len() <= 6 { (1..1 << values.len()).collect() } else { vec![!0, !1] };
        let has_return = |subset: u64, nth: usize| subset >> (values.len() - 1 - nth).min(63) & 1 == 1;
        let ended = |subset| form(&|nth, value| [value, &b"\r"[..usize::from(has_return(subset, nth))]].concat());
        subsets.into_iter().map(ended).collect()
    }

    /// Returns a `Count`, which computes the total number of jobs. Call this only once: a second `Count` reports the total as unknown.
    pub fn counter(&mut self) -> Count {
        let is_unknown = std::mem::replace(&mut self.is_counted, true) || self.layout.lines == usize::MAX;
        let origin = if is_unknown { Origin::Stream } else { self.origin.clone() };
        Count { origin, layout: self.layout.clone(), combinations: self.combinations }
    }

    /// Returns the next row of the first source.
    fn next_row(&mut self) -> Option<Result<Input, Error>> {
        let mut gap = None;
        loop {
            let row = match &mut self.first {
                Some(rows) => rows.next()?,
                None => (self.seen == [0; 2]).then_some(Ok(Row::Job(Input::Values(Vec::new()))))?,
            };
            let row = match row {
                Ok(row) => row,
                Err(error) => return Some(Err(Error::Read { from: self.source_name.clone(), error })),
            };
            advance(&mut self.seen, &row);
            let Row::Job(input) = row else {
                gap = gap.or(self.first.as_ref().map(|rows| rows.line));
                continue;
            };
            if let Some(line) = gap
                && (2..usize::MAX).contains(&self.layout.lines)
                && !std::mem::replace(&mut self.has_warned, true)
            {
                self.warnings.push(format!(
                    "{}: line {line} is blank and is skipped, so later lines move up in their jobs (--keep-blank passes it)",
                    self.source_name
                ));
            }
            return Some(Ok(input));
        }
    }

    /// Returns the next combination of one row from each source.
    fn next_combination(&mut self) -> Option<Result<Input, Error>> {
        if self.combination_index == 0 {
            if self.combinations == 0 {
                return None;
            }
            match self.next_row()? {
                Ok(Input::Values(row)) if self.others.is_empty() => {
                    self.position = self.seen.map(|seen| seen - 1);
                    return Some(Ok(Input::Values(row)));
                }
                Ok(Input::Values(row)) => self.row = row,
                other => return Some(other),
            }
        }
        let mut turn = self.combination_index;
        let others = self.others.iter().rev().map(|table| {
            let nth = (turn % table.rows.len() as u64) as usize;
            turn /= table.rows.len() as u64;
            (&table.rows[nth], table.length)
        });
        let others: Vec<_> = others.collect();
        self.combination_index = (self.combination_index + 1) % self.combinations;
        let mut values = if self.combination_index == 0 { std::mem::take(&mut self.row) } else { self.row.clone() };
        self.position = self.seen.map(|seen| seen - 1);
        for ((row, before), length) in others.into_iter().rev() {
            values.extend_from_slice(row);
            self.position =
                [0, 1].map(|way| self.position[way].saturating_mul(length[way]).saturating_add(before[way]));
        }
        Some(Ok(Input::Values(values)))
    }
}

impl Iterator for Inputs {
    type Item = Result<Input, Error>;

    fn next(&mut self) -> Option<Self::Item> {
        let first = self.pending.pop_front().or_else(|| self.next_combination())?;
        let Ok(Input::Values(mut values)) = first else { return Some(first) };
        match self.layout.lines {
            0 => return Some(Ok(Input::Values(Vec::new()))),
            1 => return Some(Ok(Input::Values(values))),
            _ => {}
        }
        // `ends` has the number of values up to each row.
        let mut bytes = size(&values);
        let mut ends = vec![values.len()];
        while ends.len() < self.layout.lines {
            match self.pending.pop_front().or_else(|| self.next_combination()) {
                Some(Ok(Input::Values(mut more)))
                    if bytes + size(&more) <= MAX_LINES_BYTES && values.len() + more.len() <= self.max_values =>
                {
                    bytes += size(&more);
                    values.append(&mut more);
                    ends.push(values.len());
                }
                Some(other) => {
                    self.pending.push_front(other);
                    break;
                }
                None => {
                    // A terminal would deliver more lines after its end of file.
                    self.combinations = 0;
                    if self.spread > 1 {
                        self.layout.lines = ends.len().div_ceil(std::mem::replace(&mut self.spread, 1));
                        for start in ends[self.layout.lines - 1..ends.len() - 1].iter().rev() {
                            self.pending.push_front(Ok(Input::Values(values.drain(*start..).collect())));
                        }
                    }
                    break;
                }
            }
        }
        Some(Ok(Input::Values(values)))
    }
}

/// Counts `row`.
fn advance(position: &mut Position, row: &Row) {
    position[0] += u64::from(*row != Row::Blank);
    position[1] += 1;
}

/// Estimates the size of `values` as command arguments. Adds 16 bytes per value for an `argv` pointer or a shell parameter reference.
fn size(values: &[Vec<u8>]) -> usize {
    values.iter().map(|value| value.len() + 16).sum()
}

impl Table {
    /// Appends each row of `other` to the row with the same number. Returns `None` if the result is too large.
    fn link(&mut self, other: &Self, wraps: bool) -> Option<()> {
        let shorter = self.rows.len().min(other.rows.len());
        let longer = self.rows.len().max(other.rows.len());
        let length = if wraps && shorter > 0 { longer } else { shorter };
        let mut bytes = 0;
        let pairs = self.rows.iter().cycle().zip(other.rows.iter().cycle()).take(length).zip(0..);
        let rows = pairs.map(|(((one, _), (other, _)), nth)| {
            bytes += size(one) + size(other);
            (bytes <= 4 * MAX_SOURCE_BYTES).then(|| ([&one[..], other].concat(), [nth; 2]))
        });
        self.rows = rows.collect::<Option<_>>()?;
        self.length = [length as u64; 2];
        Some(())
    }
}

impl Count {
    /// Returns the number of jobs, or `None` if it cannot be known in advance, as with a pipe.
    pub fn jobs(self) -> Option<u64> {
        let rows = match self.origin {
            Origin::Linked => 1,
            origin => {
                let rows = origin.reopen(&self.layout.dialect)?.map_while(Result::ok);
                rows.filter(|row| matches!(row, Row::Job(_))).count() as u64
            }
        };
        Some(rows.saturating_mul(self.combinations).div_ceil(self.layout.lines.max(1) as u64))
    }
}

impl Origin {
    /// Returns the rows after the header, if the source can be read again.
    fn reopen(&self, dialect: &Dialect) -> Option<Rows> {
        let mut rows = match self {
            Self::Words(words) => rows_of_words(words, dialect),
            Self::File(file, at) => Rows::of_stream(ReadAt { file: Arc::clone(file), at: *at }, dialect),
            Self::Linked | Self::Stream => return None,
        };
        if dialect.format.has_header {
            rows.header().ok()?;
        }
        Some(rows)
    }
}

/// Reads a file without moving its file offset, so that counting the lines does not disturb reading the jobs.
struct ReadAt {
    file: Arc<File>,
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

    fn open(&self, dialect: &Dialect) -> io::Result<(Rows, Origin)> {
        let mut file = match self {
            Self::Words(words) => return Ok((rows_of_words(words, dialect), Origin::Words(words.clone()))),
            Self::File(path) if !self.is_stdin() => File::open(path)?,
            Self::Stdin | Self::File(_) => io::stdin().as_fd().try_clone_to_owned()?.into(),
        };
        let from: Box<dyn Read + Send> =
            if self.is_stdin() { Box::new(Blocking(io::stdin())) } else { Box::new(file.try_clone()?) };
        let origin = match file.stream_position() {
            Ok(at) if file.metadata().is_ok_and(|metadata| metadata.is_file()) => Origin::File(Arc::new(file), at),
            Ok(_) | Err(_) => Origin::Stream,
        };
        Ok((Rows::of_stream(from, dialect), origin))
    }

    fn read(&self, rows: &mut Rows) -> Result<Table, Error> {
        let mut table = Table::default();
        let mut bytes = 0;
        let mut skipped = None;
        while let Some(row) = rows.next() {
            let row = row.map_err(|error| Error::Read { from: self.to_string(), error })?;
            let before = table.length;
            advance(&mut table.length, &row);
            match row {
                Row::Job(Input::Values(values)) => {
                    bytes += values.iter().map(|value| value.len() + size_of::<Vec<u8>>()).sum::<usize>();
                    table.gap = skipped;
                    table.rows.push((values, before));
                }
                Row::Job(Input::TooLong(_)) => return Err(Error::TooLong { from: self.to_string(), line: rows.line }),
                Row::Blank | Row::Empty => skipped = skipped.or(Some(rows.line)),
            }
            if bytes > MAX_SOURCE_BYTES {
                return Err(Error::TooMuch { from: self.to_string() });
            }
        }
        Ok(table)
    }
}

fn rows_of_words(words: &[OsString], dialect: &Dialect) -> Rows {
    let lines: Vec<_> = words.iter().map(|word| Ok(Line::Whole(word.clone().into_vec()))).collect();
    Rows::of_lines(lines.into_iter(), dialect)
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

    fn layout(lines: usize, columns: Option<&str>) -> Layout {
        let columns = columns.map(|columns| regex::bytes::Regex::new(columns).unwrap());
        let dialect = Dialect { terminator: b'\n', format: Default::default(), columns, has_default_delimiter: false };
        Layout { dialect, lines, linked: Vec::new(), wraps: false }
    }

    fn words(words: &str) -> Source {
        Source::Words(words.split(' ').filter(|word| !word.is_empty()).map(OsString::from).collect())
    }

    /// Returns the values of each job, joined with spaces.
    fn jobs(sources: &[Source], layout: Layout) -> Vec<String> {
        let inputs = Inputs::open(sources, layout).unwrap().map(|input| match input.unwrap() {
            Input::Values(values) => String::from_utf8(values.join(&b' ')).unwrap(),
            Input::TooLong(beginning) => format!("{} ..", beginning.len()),
        });
        inputs.collect()
    }

    #[test]
    fn several_input_sources_yield_all_combinations() {
        let sources = [words("a b"), words("1 2"), words("x y")];
        let wanted = ["a 1 x", "a 1 y", "a 2 x", "a 2 y", "b 1 x", "b 1 y", "b 2 x", "b 2 y"];
        assert_eq!(jobs(&sources, layout(1, None)), wanted);
        assert_eq!(Inputs::open(&sources, layout(1, None)).unwrap().counter().jobs(), Some(8));
        assert_eq!(jobs(&[words("a b"), words("")], layout(1, None)), [""; 0]);
    }

    #[test]
    fn input_lines_are_grouped_into_batches() {
        assert_eq!(jobs(&[words("1 2 3 4 5")], layout(2, None)), ["1 2", "3 4", "5"]);
        assert_eq!(Inputs::open(&[words("1 2 3 4 5")], layout(2, None)).unwrap().counter().jobs(), Some(3));
        assert_eq!(jobs(&[words("1 2")], layout(0, None)), ["", ""]);
    }

    #[test]
    fn batch_size_is_limited_in_bytes() {
        let line = "x".repeat(MAX_LINES_BYTES / 4);
        let all = jobs(&[words(&[line.as_str(); 7].join(" "))], layout(100, None));
        assert_eq!(all.iter().map(|job| job.split(' ').count()).collect::<Vec<_>>(), [3, 3, 1]);
    }

    #[test]
    fn each_line_of_batch_is_split_into_columns() {
        let table = Source::Words(vec![" a , b,,".into(), "c".into()]);
        let all = Inputs::open(&[table], layout(2, Some(","))).unwrap().next().unwrap().unwrap();
        assert_eq!(all, Input::Values(["a", "b", "", "", "c"].map(|column| column.as_bytes().to_vec()).to_vec()));
    }

    #[test]
    fn overlong_line_is_fatal_in_second_input_source() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, ["a", &"x".repeat(MAX_JOB_BYTES + 1), "b", "c"].join("\n")).unwrap();
        let file = Source::File(file.path().to_owned());
        assert_eq!(jobs(std::slice::from_ref(&file), layout(2, None)), ["a", "64 ..", "b c"]);
        let second = Inputs::open(&[words("a"), file], layout(1, None));
        assert!(matches!(second, Err(Error::TooLong { line: 2, .. })));
    }
}
