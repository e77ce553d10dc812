//! `replica-node restore`: reads a dump or a file of rolled-back writes, and sends its keys to the leader.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::Read;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use serde::{Deserialize, Deserializer};
use serde_json::json;
use serde_json::value::RawValue;

use super::args::NAME;
use crate::command::signals::interruptible;
use crate::command::{Failure, Kind, OrFail, Output, args, stdio};
use crate::tools::key_options::KeyFiles;
use crate::tools::{client, counted};
use netbelt_base::{line_reader, text};
use netbelt_client::Error;
use netbelt_node::admin::restore::{self, OnDone};

/// Far more than the largest value needs.
const MAX_LINE_BYTES: usize = 64 << 20;

/// Write the keys of a dump, or writes that were rolled back, to the leader
#[derive(Clone, Debug, clap::Args)]
#[command(after_help = "The command reads all files before it writes. If a key occurs more than once, its newest\n\
    write counts.\n\n\
    Examples:\n  \
    replica-node restore 127.0.0.1:4001 backup.jsonl\n  \
    replica-node restore 127.0.0.1:4001 node-1.replica/rejected/*.jsonl\n  \
    jq -c 'select(.acknowledged)' node-1.replica/rejected/*.jsonl |\n    \
    replica-node restore 127.0.0.1:4001 --force\n\n\
    Exit codes: 0 done, 1 a line or a key is not valid, 2 wrong command line,\n\
    3 no node or no leader, 6 a file cannot be read")]
pub(super) struct Options {
    /// Address of any node; the writes go to its leader
    #[arg(value_name = "HOST:PORT", value_parser = args::node_address)]
    node: String,
    /// Files with JSON lines; - is stdin
    #[arg(value_name = "FILE", default_value = "-")]
    files: Vec<PathBuf>,
    /// Replace the values of keys that exist, and delete the keys that were deleted in the files. Without this option, the command
    /// writes only keys that do not exist
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    keys: KeyFiles,
}

/// A line of a dump, or of a file of rolled-back writes.
#[derive(Deserialize)]
struct Line {
    key: Option<String>,
    #[serde(default, deserialize_with = "any_value")]
    value: Option<Box<RawValue>>,
    #[serde(default)]
    deleted: bool,
    term: Option<u64>,
    offset: Option<u64>,
    complete: Option<bool>,
}

/// Deserialises JSON `null` as `Some`, so that a null value can be distinguished from a missing field.
fn any_value<'de, D: Deserializer<'de>>(value: D) -> Result<Option<Box<RawValue>>, D::Error> {
    Box::<RawValue>::deserialize(value).map(Some)
}

/// The last write of each key: its term and offset, which are zero in a dump, and its value, or `None` if the key was deleted.
type Writes = BTreeMap<String, ((u64, u64), Option<Box<RawValue>>)>;

/// Reads all files first, and then writes their keys to the leader.
pub(super) async fn run(options: &Options, output: &Output) -> Result<(), Failure> {
    let mut writes = Writes::new();
    for file in &options.files {
        if file.as_os_str() == "-" {
            read(stdio::stdin(), Path::new("stdin"), &mut writes)?;
        } else {
            read(File::open(file).or_local(|| unreadable(file))?, file, &mut writes)?;
        }
    }
    let client = client::resolved(std::slice::from_ref(&options.node), NAME, &options.keys, None).await?;
    let (total, is_dump) = (writes.len(), writes.values().any(|(position, _)| *position == (0, 0)));
    let writes = writes.into_iter().map(|(key, (_, value))| (key, value.map(|value| value.get().to_owned())));
    let counts = Arc::new([0, 0, 0].map(AtomicU64::new));
    let counters = Arc::clone(&counts);
    let on_done: OnDone = Arc::new(move |done| _ = counters[done as usize].fetch_add(1, Ordering::Relaxed));
    let work = async { restore::replica(&client, writes, options.force, is_dump, &on_done).await.map_err(failure) };
    let result = interruptible(work).await;
    let [written, deleted, kept] = counts.each_ref().map(|count| count.load(Ordering::Relaxed));
    let done = written + deleted + kept;
    let remedy = format!(". {done} of {total} keys are done; run the command again");
    let interrupted = matches!(result, Err(Failure { kind: Kind::Interrupted { .. }, .. }));
    let summary =
        json!({ "event": "summary", "written": written, "deleted": deleted, "kept": kept, "interrupted": interrupted });
    if interrupted && output.is_json() {
        output.line(&summary.to_string())?;
    }
    result.map_err(|failure| if done == 0 { failure } else { failure.remedy(remedy) })?;
    output.result(&summary, || {
        let deleted = if deleted == 0 { String::new() } else { format!(", {deleted} deleted") };
        let kept = if kept == 0 { String::new() } else { format!(", {kept} kept (--force replaces existing keys)") };
        format!("{} written{deleted}{kept}", counted(written, "key"))
    })
}

fn read(from: impl Read, file: &Path, writes: &mut Writes) -> Result<(), Failure> {
    for (number, line) in (1..).zip(text::Lines::new(from, MAX_LINE_BYTES)) {
        let bad = |failure: Failure| failure.context(format!("{}, line {number}", file.display()));
        let line = match line.or_local(|| unreadable(file))? {
            line_reader::Line::TooLong(_) => return Err(bad(Failure::new(Kind::No, "it is longer than 64 MiB"))),
            line_reader::Line::Whole(line) | line_reader::Line::Unterminated(line) => line,
        };
        let line = str::from_utf8(&line).or_fail(Kind::Local).map_err(bad)?;
        if line.trim().is_empty() {
            continue;
        }
        let Line { key, value, deleted, term, offset, complete } =
            serde_json::from_str(line).or_fail(Kind::No).map_err(bad)?;
        let position = (term.unwrap_or(0), offset.unwrap_or(0));
        match key {
            Some(key) if key.is_empty() && deleted => {} // a skip of versions that was rolled back
            // Keep each key's newest write, by term and offset. The files may be out of order: a shell sorts 10-5.jsonl before 9-3.jsonl.
            Some(key) if value.is_some() != deleted => {
                if writes.get(&key).is_none_or(|(known, _)| *known <= position) {
                    writes.insert(key, (position, value));
                }
            }
            None if complete == Some(false) => {
                tracing::warn!("{} is not complete: a snapshot had replaced some of the writes", file.display());
            }
            _ => {
                return Err(bad(Failure::new(
                    Kind::No,
                    "expected {\"key\":..,\"value\":..} or {\"key\":..,\"deleted\":true}",
                )));
            }
        }
    }
    Ok(())
}

fn unreadable(file: &Path) -> String {
    format!("cannot read {}", file.display())
}

fn failure(error: Error) -> Failure {
    match error {
        Error::Rejected(..) => Failure::from(error).with_kind(Kind::No),
        Error::Undecided(_) => error.into(),
        _ => client::status_failure(error),
    }
}
