//! Checks the files of `replica-node restore`, and keeps their lines until they are sent.

use std::io::{BufRead, BufReader, BufWriter, IntoInnerError, Read, Seek, Write};
use std::path::Path;

use netbelt_base::{line_reader, text};
use netbelt_cli::{Failure, Kind, OrFail};
use netbelt_node::replica::api::batch::Line;
use netbelt_wire::defaults::{MAX_KEY_BYTES, MAX_VALUE_BYTES};
use serde::de::IgnoredAny;
use tempfile::SpooledTempFile;

use super::newest::{Index, Position, Selection};

const MAX_LINE_BYTES: usize = 2 * MAX_VALUE_BYTES;
/// More lines wait in a temporary file.
const SPOOL_MEMORY: usize = 8 << 20;
const SPOOL_FAILED: &str = "cannot keep the keys in a temporary file (TMPDIR sets its directory)";

#[derive(Clone, Copy)]
pub(super) enum End {
    Empty,
    /// The last line is unfinished, or announces a further one.
    Cut,
    Whole,
}

pub(super) struct Dump {
    /// A copy of the lines, because a file can change, and stdin cannot be read again.
    spool: BufWriter<SpooledTempFile>,
    index: Index,
}

impl Dump {
    pub(super) fn new() -> Self {
        let spool = BufWriter::with_capacity(64 << 10, tempfile::spooled_tempfile(SPOOL_MEMORY));
        Self { spool, index: Index::new() }
    }

    /// Adds the lines of a file, and returns how it ends.
    pub(super) fn read(&mut self, from: impl Read, file: &Path) -> Result<End, Failure> {
        let mut end = End::Empty;
        for (number, line) in (1..).zip(text::Lines::new(from, MAX_LINE_BYTES)) {
            let added = match line.or_local(|| unreadable(file))? {
                line_reader::Line::TooLong(_) => Err(Failure::new(Kind::No, "it is longer than 2 MiB")),
                line_reader::Line::Unterminated(line) if is_cut(&line) => Ok(Some(End::Cut)),
                line_reader::Line::Whole(line) | line_reader::Line::Unterminated(line) => self.add(&line, file),
            };
            end =
                added.map_err(|failure| failure.context(format!("{}, line {number}", file.display())))?.unwrap_or(end);
        }
        Ok(end)
    }

    /// Returns how a file ends if this is its last line, or `None` for a blank line.
    fn add(&mut self, line: &[u8], file: &Path) -> Result<Option<End>, Failure> {
        let text = str::from_utf8(line).or_fail(Kind::No)?;
        if text.trim().is_empty() {
            return Ok(None);
        }
        let Line { key, value, deleted, term, offset, complete, more } =
            serde_json::from_str(text).or_fail(Kind::No)?;
        let invalid = |why: String| Err(Failure::new(Kind::No, why));
        let added = match key {
            Some(key) if key.is_empty() && deleted => Ok(()), // a skip of versions that was rolled back
            Some(key) if !(1..=MAX_KEY_BYTES).contains(&key.len()) => {
                invalid(format!("a key has 1 to {MAX_KEY_BYTES} bytes, this one has {}", key.len()))
            }
            Some(_)
                if let Some(bytes) = value.map(|value| value.get().len()).filter(|bytes| *bytes > MAX_VALUE_BYTES) =>
            {
                invalid(format!("a value has at most {MAX_VALUE_BYTES} bytes, this one has {bytes}"))
            }
            Some(key) if value.is_some() != deleted => {
                self.keep(&key, Position { term: term.unwrap_or(0), offset: offset.unwrap_or(0) }, line)
            }
            None if complete == Some(false) => {
                tracing::warn!("{} is not complete: a snapshot had replaced some of the writes", file.display());
                Ok(())
            }
            _ => invalid(Line::EXPECTED.to_owned()),
        };
        added.map(|()| Some(if more { End::Cut } else { End::Whole }))
    }

    fn keep(&mut self, key: &str, position: Position, line: &[u8]) -> Result<(), Failure> {
        self.index.add(key.as_bytes(), position).or_local(|| SPOOL_FAILED)?;
        self.spool.write_all(line).and_then(|()| self.spool.write_all(b"\n")).or_local(|| SPOOL_FAILED)
    }

    /// Selects the newest line of each key.
    pub(super) fn finish(self) -> Result<Writes, Failure> {
        let mut spool = self.spool.into_inner().map_err(IntoInnerError::into_error).or_local(|| SPOOL_FAILED)?;
        spool.rewind().or_local(|| SPOOL_FAILED)?;
        Ok(Writes { spool, selection: self.index.select().or_local(|| SPOOL_FAILED)? })
    }
}

/// The writes to send.
pub(super) struct Writes {
    spool: SpooledTempFile,
    pub(super) selection: Selection,
}

impl Writes {
    pub(super) fn into_lines(self) -> impl Iterator<Item = Result<Vec<u8>, Failure>> {
        let lines = BufReader::with_capacity(64 << 10, self.spool).split(b'\n').zip(self.selection.is_newest);
        lines.filter(|(line, is_newest)| *is_newest || line.is_err()).map(|(line, _)| line.or_local(|| SPOOL_FAILED))
    }
}

fn is_cut(line: &[u8]) -> bool {
    !line.trim_ascii().is_empty() && serde_json::from_slice::<IgnoredAny>(line).is_err_and(|error| error.is_eof())
}

pub(super) fn unreadable(file: &Path) -> String {
    format!("cannot read {}", file.display())
}
