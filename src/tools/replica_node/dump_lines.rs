//! Checks the files of `replica-node restore`, and selects the newest write of each key. Only the keys stay in memory.

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::io::{BufRead, BufReader, BufWriter, IntoInnerError, Read, Seek, Write};
use std::path::Path;

use serde::de::IgnoredAny;
use tempfile::SpooledTempFile;

use crate::command::{Failure, Kind, OrFail};
use crate::defaults::{MAX_KEY_BYTES, MAX_VALUE_BYTES};
use netbelt_base::{line_reader, text};
use netbelt_node::http::replica::batch::Line;

const MAX_LINE_BYTES: usize = 2 * MAX_VALUE_BYTES;
/// More lines wait in a temporary file.
const SPOOL_MEMORY: usize = 8 << 20;
const SPOOL_FAILED: &str = "cannot keep the keys in a temporary file (TMPDIR sets its directory)";

/// The term and the offset of a write. They are zero in a dump.
type Position = (u64, u64);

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
    /// The newest write of each key, with the number of its line in `spool`.
    newest: HashMap<Box<str>, (Position, usize)>,
    is_newest: Vec<bool>,
}

impl Dump {
    pub(super) fn new() -> Self {
        let spool = BufWriter::with_capacity(64 << 10, tempfile::spooled_tempfile(SPOOL_MEMORY));
        Self { spool, newest: HashMap::new(), is_newest: Vec::new() }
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
                self.keep(key.into(), (term.unwrap_or(0), offset.unwrap_or(0)), line)
            }
            None if complete == Some(false) => {
                tracing::warn!("{} is not complete: a snapshot had replaced some of the writes", file.display());
                Ok(())
            }
            _ => invalid(Line::EXPECTED.to_owned()),
        };
        added.map(|()| Some(if more { End::Cut } else { End::Whole }))
    }

    /// The files may be out of order: a shell sorts 10-5.jsonl before 9-3.jsonl.
    fn keep(&mut self, key: Box<str>, position: Position, line: &[u8]) -> Result<(), Failure> {
        let write = (position, self.is_newest.len());
        match self.newest.entry(key) {
            Entry::Occupied(known) if known.get().0 > position => return Ok(()),
            Entry::Occupied(mut known) => self.is_newest[known.insert(write).1] = false,
            Entry::Vacant(new) => _ = new.insert(write),
        }
        self.is_newest.push(true);
        self.spool.write_all(line).and_then(|()| self.spool.write_all(b"\n")).or_local(|| SPOOL_FAILED)
    }

    pub(super) fn keys(&self) -> usize {
        self.newest.len()
    }

    /// Returns true if a write comes from a dump, and so perhaps from another cluster.
    pub(super) fn has_unnumbered_lines(&self) -> bool {
        self.newest.values().any(|(position, _)| *position == (0, 0))
    }

    /// Returns the newest line of each key.
    pub(super) fn into_lines(self) -> Result<impl Iterator<Item = Result<Vec<u8>, Failure>>, Failure> {
        let mut spool = self.spool.into_inner().map_err(IntoInnerError::into_error).or_local(|| SPOOL_FAILED)?;
        spool.rewind().or_local(|| SPOOL_FAILED)?;
        let lines = BufReader::with_capacity(64 << 10, spool).split(b'\n').zip(self.is_newest);
        Ok(lines
            .filter(|(line, is_newest)| *is_newest || line.is_err())
            .map(|(line, _)| line.or_local(|| SPOOL_FAILED)))
    }
}

fn is_cut(line: &[u8]) -> bool {
    !line.trim_ascii().is_empty() && serde_json::from_slice::<IgnoredAny>(line).is_err_and(|error| error.is_eof())
}

pub(super) fn unreadable(file: &Path) -> String {
    format!("cannot read {}", file.display())
}
