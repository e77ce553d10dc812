//! Saves the writes that a node rolls back in `DIR/rejected/TERM-OFFSET.jsonl`. Each file is named after its first write.
//!
//! ```text
//! {"term":3,"offset":12,"history":"9f..","key":"a","value":{"any":"json"},"acknowledged":true}
//! {"term":3,"offset":13,"history":"9f..","key":"b","deleted":true,"acknowledged":null}
//! ```
//!
//! `acknowledged` shows whether the write was acknowledged to a client, and is null if this node does not know. A first line
//! `{"complete":false,..}` means that some writes are missing, because they had already been removed from the log.
//!
//! A rollback has three steps. First, the node saves the writes durably in a file with the suffix `.saving`. Second, it truncates its log,
//! or replaces the log with a full copy of the leader's data. Third, it gives the file its final name. If the node finds a `.saving` file
//! after a crash, it checks whether the writes are still in its log. If so, it deletes the file, and saves the writes again at the next
//! rollback. So no write is lost, and no write is both in a finished file and in the store.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io::{self, BufRead, BufReader, BufWriter, ErrorKind, Seek, SeekFrom, Write};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::str::FromStr;

use netbelt_protocols::kv::command::Operation;
use netbelt_protocols::replica::{Epoch, Offset, Position, Rejected, RejectedWrite, Term};
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

use super::event_json;
use super::values::{json_of, text};
use crate::net::private;

/// Approximate maximum size of one `GET /rejected` response.
const REJECTED_PAGE_BYTES: usize = 1 << 20;
/// The subdirectory of the data directory that contains the rolled-back writes.
const FOLDER: &str = "rejected";
const FINAL: &str = ".jsonl";
const SAVING: &str = ".saving";
const PART: &str = ".part";

/// The files in which a node saves the writes that it rolls back.
#[derive(Clone, Debug)]
pub struct RejectedFiles {
    dir: PathBuf,
}

/// Writes that are about to be rolled back. They are saved in a temporary file, and may still be in the replication log.
#[derive(Debug)]
pub struct Saved {
    /// The position at which this node's log diverges from the leader's log.
    pub fork: Position,
    /// The final path of the file.
    pub file: PathBuf,
    saving: PathBuf,
}

/// One rolled-back write, as a line in a file.
#[derive(Serialize)]
struct Line<'a> {
    term: u64,
    offset: u64,
    history: &'a str,
    key: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    value: Option<&'a RawValue>,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    deleted: bool,
    acknowledged: Option<bool>,
}

/// The fields that are read back from the JSON line of a rolled-back write: its log position, and whether it was acknowledged.
#[derive(Deserialize)]
struct LineSummary {
    term: u64,
    offset: u64,
    history: String,
    acknowledged: Option<bool>,
}

impl LineSummary {
    fn position(&self) -> Option<Position> {
        let history = u64::from_str_radix(&self.history, 16).ok()?;
        Some(Position { epoch: Epoch { term: Term(self.term), history }, offset: Offset(self.offset) })
    }
}

/// The first line of an incomplete file of rolled-back writes. The line warns that some writes are missing from the file.
#[derive(Serialize)]
struct Incomplete<'a> {
    complete: bool,
    fork: serde_json::Value,
    note: &'a str,
}

const INCOMPLETE_NOTE: &str =
    "some rejected writes after the fork are missing here, because a snapshot had already replaced them in the log";

impl RejectedFiles {
    pub fn of(data_dir: &Path) -> Self {
        Self { dir: data_dir.join(FOLDER) }
    }

    /// Cleans up after a crash. Deletes a temporary file if its writes are still in the replication log, as reported by `is_in_log`.
    /// Otherwise gives the file its final name.
    pub fn settle(&self, is_in_log: impl Fn(Position) -> bool) -> io::Result<()> {
        for name in self.names()? {
            let path = self.dir.join(&name);
            if name.ends_with(PART) {
                fs::remove_file(&path)?;
            } else if let Some(final_name) = name.strip_suffix(SAVING) {
                if first_of(&path)?.is_some_and(&is_in_log) {
                    fs::remove_file(&path)?; // the writes are still in the log, and a later rollback will save them again
                } else {
                    fs::rename(&path, self.dir.join(final_name))?;
                }
            }
        }
        match File::open(&self.dir) {
            Ok(dir) => dir.sync_all(),
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
            Err(error) => Err(error),
        }
    }

    /// Saves `rejected` durably in a temporary file. If these writes were saved before, the lines of the earlier file are merged in.
    pub fn save(&self, rejected: &Rejected) -> io::Result<Saved> {
        let made = !self.dir.try_exists()?;
        fs::DirBuilder::new().recursive(true).mode(0o700).create(&self.dir)?;
        if made && let Some(above) = self.dir.parent() {
            File::open(above)?.sync_all()?;
        }
        let first = rejected.writes.first().map(|write| write.position);
        let name = self.name_for(rejected.fork, first)?;
        let earlier = match File::open(self.dir.join(&name)) {
            Ok(file) => BufReader::new(file).lines().collect::<io::Result<Vec<_>>>()?,
            Err(error) if error.kind() == ErrorKind::NotFound => Vec::new(),
            Err(error) => return Err(error),
        };
        let part = self.dir.join(format!("{name}{PART}"));
        let mut out = BufWriter::new(private::file().truncate(true).open(&part)?);
        write_all(&mut out, rejected, &earlier)?;
        out.flush()?;
        out.get_ref().sync_all()?;
        let saving = self.dir.join(format!("{name}{SAVING}"));
        fs::rename(&part, &saving)?;
        File::open(&self.dir)?.sync_all()?;
        Ok(Saved { fork: rejected.fork, file: self.dir.join(name), saving })
    }

    /// Gives a file of rolled-back writes its final name. Call this after those writes have been removed from the replication log.
    pub fn keep(&self, saved: &Saved) -> io::Result<()> {
        match fs::rename(&saved.saving, &saved.file) {
            Err(error) if error.kind() == ErrorKind::NotFound && saved.file.try_exists()? => {} // already renamed
            renamed => renamed?,
        }
        File::open(&self.dir)?.sync_all()
    }

    /// Deletes the temporary file. Call this if the rollback is cancelled because the leader has changed.
    pub fn discard(&self, saved: &Saved) -> io::Result<()> {
        match fs::remove_file(&saved.saving) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
            removed => removed,
        }
    }

    /// Returns the paths of the finished files, oldest writes first.
    pub fn files(&self) -> io::Result<Vec<PathBuf>> {
        Ok(self.final_names()?.into_iter().map(|name| self.dir.join(name)).collect())
    }

    /// Returns the file name for rolled-back writes, normally `TERM-OFFSET.jsonl`. Two leaders can use the same term and offset, so another
    /// leader's writes may already have this name. In that case, the new name also contains the random id of the writes' own leader.
    fn name_for(&self, fork: Position, first: Option<Position>) -> io::Result<String> {
        let first = first.unwrap_or(Position { offset: fork.offset.next(), ..fork });
        let stem = format!("{}-{}", first.epoch.term.0, first.offset.0);
        let short_name = format!("{stem}{FINAL}");
        let path = self.dir.join(&short_name);
        let is_other = path.try_exists()? && first_of(&path)?.is_some_and(|there| there != first);
        Ok(if is_other { format!("{stem}-{}{FINAL}", event_json::history(first)) } else { short_name })
    }

    fn names(&self) -> io::Result<Vec<String>> {
        let entries = match fs::read_dir(&self.dir) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Vec::new()),
            entries => entries?,
        };
        let name = |entry: io::Result<fs::DirEntry>| entry.map(|entry| entry.file_name().into_string().ok());
        entries.map(name).filter_map(Result::transpose).collect()
    }

    /// Returns the names of the finished files, sorted numerically by term and offset.
    fn final_names(&self) -> io::Result<Vec<String>> {
        let mut names = self.names()?;
        names.retain(|name| key_of(name).is_some());
        names.sort_by_key(|name| (key_of(name), name.clone()));
        Ok(names)
    }

    /// Reads the saved writes that follow `after`. Stops after `limit` writes or about [`REJECTED_PAGE_BYTES`] bytes.
    pub(super) fn page(&self, after: Option<&Cursor>, limit: usize) -> io::Result<Page> {
        let names = self.final_names()?;
        let mut page = Page { files: names.len(), writes: Vec::new(), more: false, next: None };
        let mut bytes = 0;
        for name in names {
            let start = match after {
                Some(after) if (key_of(&name), &name) < (key_of(&after.file), &after.file) => continue,
                Some(after) if name == after.file => after.at,
                Some(_) | None => 0,
            };
            let mut file = File::open(self.dir.join(&name))?;
            // A seek beyond the largest possible file would fail.
            let start = start.min(file.metadata()?.len());
            file.seek(SeekFrom::Start(start))?;
            let mut at = start;
            for line in BufReader::new(file).lines() {
                let line = line?;
                if page.writes.len() >= limit || bytes >= REJECTED_PAGE_BYTES {
                    page.more = true;
                    page.next = Some(format!("{name}:{at}"));
                    return Ok(page);
                }
                at += line.len() as u64 + 1;
                bytes += line.len();
                page.writes
                    .push(RawValue::from_string(line).map_err(|error| io::Error::new(ErrorKind::InvalidData, error))?);
            }
        }
        Ok(page)
    }
}

/// The parsed `after` parameter: a file name and a byte offset in that file.
pub(super) struct Cursor {
    file: String,
    at: u64,
}

impl FromStr for Cursor {
    type Err = InvalidCursor;

    fn from_str(text: &str) -> Result<Self, InvalidCursor> {
        let (file, at) = text.rsplit_once(':').ok_or(InvalidCursor)?;
        key_of(file).ok_or(InvalidCursor)?;
        Ok(Self { file: file.to_owned(), at: at.parse().map_err(|_| InvalidCursor)? })
    }
}

#[derive(Debug)]
pub(super) struct InvalidCursor;

/// The body of `GET /rejected`: one page of rolled-back writes.
#[derive(Serialize)]
pub(super) struct Page {
    files: usize,
    writes: Vec<Box<RawValue>>,
    more: bool,
    next: Option<String>,
}

/// Parses the term and the offset from a file name such as `3-12.jsonl`.
fn key_of(name: &str) -> Option<(u64, u64)> {
    let mut parts = name.strip_suffix(FINAL)?.split('-');
    Some((parts.next()?.parse().ok()?, parts.next()?.parse().ok()?))
}

/// Returns the position of the first write in a file.
fn first_of(path: &Path) -> io::Result<Option<Position>> {
    for line in BufReader::new(File::open(path)?).lines().take(2) {
        if let Ok(which) = serde_json::from_str::<LineSummary>(&line?) {
            return Ok(which.position());
        }
    }
    Ok(None)
}

/// Writes one line per rolled-back write to `out`, in log order. `earlier` holds previously saved lines, which are merged in.
fn write_all(out: &mut impl Write, rejected: &Rejected, earlier: &[String]) -> io::Result<()> {
    let mut known = BTreeMap::new();
    for line in earlier {
        if let Some((position, which)) =
            serde_json::from_str::<LineSummary>(line).ok().and_then(|it| Some((it.position()?, it)))
        {
            known.insert((position.offset, position.epoch), (which.acknowledged, line));
        }
    }
    if !rejected.complete {
        let header =
            Incomplete { complete: false, fork: event_json::position_json(rejected.fork), note: INCOMPLETE_NOTE };
        serde_json::to_writer(&mut *out, &header)?;
        out.write_all(b"\n")?;
    }
    let new: BTreeSet<_> = rejected.writes.iter().map(|write| (write.position.offset, write.position.epoch)).collect();
    let mut others = known.iter().filter(|(which, _)| !new.contains(which)).peekable();
    for write in &rejected.writes {
        let which = (write.position.offset, write.position.epoch);
        while let Some((_, (_, line))) = others.next_if(|(other, _)| **other < which) {
            writeln!(out, "{line}")?;
        }
        let before = known.get(&which).and_then(|(acknowledged, _)| *acknowledged);
        put(out, write, write.acknowledged.or(before))?;
    }
    others.try_for_each(|(_, (_, line))| writeln!(out, "{line}"))
}

fn put(out: &mut impl Write, write: &RejectedWrite, acknowledged: Option<bool>) -> io::Result<()> {
    let (key, value) = match &write.operation {
        Operation::Set { key, value, .. } => (key, Some(json_of(value))),
        Operation::Delete { key, .. } => (key, None),
        Operation::InitCluster { .. } => return Ok(()), // replicas never log this operation
    };
    let line = Line {
        term: write.position.epoch.term.0,
        offset: write.position.offset.0,
        history: &event_json::history(write.position),
        key: &text(key),
        value: value.as_deref(),
        deleted: value.is_none(),
        acknowledged,
    };
    // Raw JSON can contain line breaks between tokens. Replace them with spaces to keep one write per line.
    let mut bytes = serde_json::to_vec(&line)?;
    for byte in bytes.iter_mut().filter(|byte| matches!(**byte, b'\n' | b'\r')) {
        *byte = b' ';
    }
    bytes.push(b'\n');
    out.write_all(&bytes)
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;

    fn at(term: u64, history: u64, offset: u64) -> Position {
        Position { epoch: Epoch { term: Term(term), history }, offset: Offset(offset) }
    }

    fn set(position: Position, value: &'static str, acknowledged: Option<bool>) -> RejectedWrite {
        let key = Bytes::from_static(b"a/b");
        let value = Bytes::from_static(value.as_bytes());
        RejectedWrite { position, operation: Operation::Set { key, value, condition: None }, acknowledged }
    }

    fn delete(position: Position) -> RejectedWrite {
        let operation = Operation::Delete { key: Bytes::from_static(b"c"), condition: None };
        RejectedWrite { position, operation, acknowledged: None }
    }

    fn content(path: &Path) -> String {
        fs::read_to_string(path).unwrap()
    }

    const LINES: &str = "{\"term\":3,\"offset\":12,\"history\":\"000000000000000a\",\"key\":\"a/b\",\"value\":{\"x\": 1.0},\"acknowledged\":true}\n\
                         {\"term\":3,\"offset\":13,\"history\":\"000000000000000a\",\"key\":\"c\",\"deleted\":true,\"acknowledged\":null}\n";

    #[test]
    fn rolled_back_writes_are_saved_one_per_line() {
        let dir = tempfile::tempdir().unwrap();
        let files = RejectedFiles::of(dir.path());
        let writes = vec![set(at(3, 10, 12), "{\"x\":\n1.0}", Some(true)), delete(at(3, 10, 13))];
        let rejected = Rejected { fork: at(2, 9, 11), writes, complete: true };
        let saved = files.save(&rejected).unwrap();
        assert!(files.files().unwrap().is_empty(), "they are in the log, too");
        files.keep(&saved).unwrap();
        files.keep(&saved).unwrap();
        assert_eq!(files.files().unwrap(), [dir.path().join("rejected/3-12.jsonl")]);
        assert_eq!(content(&saved.file), LINES);

        // After a crash, the node saves the same writes again, with fewer details. The file must keep the details from the first save.
        let partial = vec![set(at(3, 10, 12), "{\"x\":\n1.0}", None)];
        let again = files.save(&Rejected { writes: partial, ..rejected.clone() }).unwrap();
        files.keep(&again).unwrap();
        assert_eq!(content(&again.file), LINES);

        // Another leader's write gets a separate file, although its term and offset are the same.
        let other = Rejected { writes: vec![set(at(3, 11, 12), "1", None)], ..rejected };
        let other = files.save(&other).unwrap();
        files.keep(&other).unwrap();
        assert_eq!(other.file, dir.path().join("rejected/3-12-000000000000000b.jsonl"));
        assert_eq!(content(&again.file), LINES);
    }

    #[test]
    fn recovery_deletes_rollback_file_if_rollback_did_not_happen() {
        let dir = tempfile::tempdir().unwrap();
        let files = RejectedFiles::of(dir.path());
        files.settle(|_| true).unwrap();
        let rejected = |term| Rejected { fork: at(1, 1, 1), writes: vec![delete(at(term, 1, 2))], complete: false };
        let cut = files.save(&rejected(2)).unwrap();
        let not_cut = files.save(&rejected(3)).unwrap();
        fs::write(dir.path().join("rejected/4-2.jsonl.part"), "{").unwrap();
        files.settle(|position| position.epoch.term == Term(3)).unwrap();
        assert_eq!(files.files().unwrap(), std::slice::from_ref(&cut.file));
        assert!(content(&cut.file).starts_with("{\"complete\":false,\"fork\":{\"term\":1,"));
        assert!(!not_cut.saving.exists() && files.names().unwrap().len() == 1);
        files.discard(&not_cut).unwrap();
    }

    #[test]
    fn pagination_returns_all_saved_writes_in_order() {
        let dir = tempfile::tempdir().unwrap();
        let files = RejectedFiles::of(dir.path());
        for term in [10, 9] {
            let writes = (1..=3).map(|offset| set(at(term, 1, offset), "1", None)).collect();
            let saved = files.save(&Rejected { fork: at(1, 1, 0), writes, complete: true }).unwrap();
            files.keep(&saved).unwrap();
        }
        let mut seen = Vec::new();
        let mut after = None;
        loop {
            let page = files.page(after.as_ref(), 2).unwrap();
            seen.extend(page.writes.iter().map(|line| {
                let which: LineSummary = serde_json::from_str(line.get()).unwrap();
                (which.term, which.offset)
            }));
            assert_eq!(page.more, page.next.is_some());
            let Some(next) = page.next else { break };
            after = Some(next.parse().unwrap());
        }
        assert_eq!(seen, [(9, 1), (9, 2), (9, 3), (10, 1), (10, 2), (10, 3)]);
    }
}
