//! `replica-node restore`: reads a dump or a file of rolled-back writes, and sends its keys to the leader.

use std::collections::BTreeMap;
use std::collections::btree_map::IntoIter;
use std::fs::File;
use std::io::{self, BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use hyper::body::Bytes;
use hyper::{Method, StatusCode};
use serde::{Deserialize, Deserializer};
use serde_json::value::RawValue;
use serde_json::{Value, json};
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::args::NAME;
use super::status::leader_of;
use crate::command::signals::interruptible;
use crate::command::stdio;
use crate::command::{Failure, Kind, Output, args, escape};
use crate::defaults::{REQUEST_TIMEOUT, RESTORE_WRITERS, WAIT_PAUSE};
use crate::http::client::Client;
use crate::tools::key_options::KeyFiles;
use crate::tools::{counted, encoded};

/// How long `replica-node restore` retries writing a key. This is longer than a failover, which takes about one election timeout.
const RESTORE_TIMEOUT: Duration = Duration::from_secs(30);

/// Write the keys of a dump, or writes that were rolled back, to the leader
#[derive(Clone, Debug, clap::Args)]
#[command(
    about = "Write the keys of a dump, or writes that were rolled back, to the leader",
    after_help = "The command reads all files before it writes. If a key occurs more than once, its newest\n\
        write counts.\n\n\
        Examples:\n  \
        replica-node restore 127.0.0.1:4001 backup.jsonl\n  \
        replica-node restore 127.0.0.1:4001 node-1.replica/rejected/*.jsonl\n  \
        jq -c 'select(.acknowledged)' node-1.replica/rejected/*.jsonl |\n    \
        replica-node restore 127.0.0.1:4001 --force\n\n\
        Exit codes: 0 done, 1 a line or a key is not valid, 2 wrong command line,\n\
        3 no node or no leader, 6 a file cannot be read"
)]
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

/// The last write of each key.
type Writes = BTreeMap<String, Write>;

struct Write {
    /// Term and offset of a rolled-back write, or `(0, 0)` for a line of a dump.
    position: (u64, u64),
    /// `None` if the key was deleted.
    value: Option<Box<RawValue>>,
}

/// Numbers of keys that were written, deleted or left unchanged.
#[derive(Default)]
struct Tally {
    written: AtomicU64,
    deleted: AtomicU64,
    kept: AtomicU64,
}

/// Reads all files first, and then writes their keys to the leader.
pub(super) async fn run(options: &Options, output: &Output) -> Result<(), Failure> {
    options.keys.install()?;
    let mut writes = Writes::new();
    for file in &options.files {
        if file.as_os_str() == "-" {
            read(stdio::stdin(), Path::new("stdin"), &mut writes)?;
        } else {
            read(BufReader::new(File::open(file).map_err(|error| unreadable(file, &error))?), file, &mut writes)?;
        }
    }
    let total = writes.len();
    let tally = Arc::new(Tally::default());
    let result = interruptible(write_all(options, writes, &tally)).await;
    let count = |count: &AtomicU64| count.load(Ordering::Relaxed);
    let (written, deleted, kept) = (count(&tally.written), count(&tally.deleted), count(&tally.kept));
    result.map_err(|failure| {
        let done = written + deleted + kept;
        Failure::new(failure.kind, format!("{}. {done} of {total} keys are done; run the command again", failure))
    })?;
    let summary = json!({ "event": "summary", "written": written, "deleted": deleted, "kept": kept });
    output.result(&summary, || {
        let deleted = if deleted == 0 { String::new() } else { format!(", {deleted} deleted") };
        let kept = if kept == 0 { String::new() } else { format!(", {kept} kept (--force replaces existing keys)") };
        format!("{} written{deleted}{kept}", counted(written, "key"))
    })
}

fn read(lines: impl BufRead, file: &Path, writes: &mut Writes) -> Result<(), Failure> {
    for (number, line) in (1..).zip(lines.lines()) {
        let line = line.map_err(|error| unreadable(file, &error))?;
        if line.trim().is_empty() {
            continue;
        }
        let bad = |why: &str| Failure::new(Kind::No, format!("{}, line {number}: {why}", file.display()));
        let Line { key, value, deleted, term, offset, complete } =
            serde_json::from_str(&line).map_err(|error| bad(&error.to_string()))?;
        let position = (term.unwrap_or(0), offset.unwrap_or(0));
        match key {
            // Keep each key's newest write, by term and offset. The files may be out of order: a shell sorts 10-5.jsonl before 9-3.jsonl.
            Some(key) if value.is_some() != deleted => {
                if writes.get(&key).is_none_or(|known| known.position <= position) {
                    writes.insert(key, Write { position, value });
                }
            }
            None if complete == Some(false) => {
                tracing::warn!("{} is not complete: a snapshot had replaced some of the writes", file.display());
            }
            _ => return Err(bad("expected {\"key\":..,\"value\":..} or {\"key\":..,\"deleted\":true}")),
        }
    }
    Ok(())
}

fn unreadable(file: &Path, error: &io::Error) -> Failure {
    Failure::local(format!("cannot read {}: {error}", file.display()))
}

async fn write_all(options: &Options, writes: Writes, tally: &Arc<Tally>) -> Result<(), Failure> {
    leader_of(&options.node).await?; // fail early if the address is wrong; the writer tasks would keep retrying it
    let queue = Arc::new(Mutex::new(writes.into_iter()));
    let mut writers = JoinSet::new();
    for _ in 0..RESTORE_WRITERS {
        let writer = Writer { node: options.node.clone(), force: options.force, connection: None };
        writers.spawn(writer.run(Arc::clone(&queue), Arc::clone(tally)));
    }
    while let Some(result) = writers.join_next().await {
        result.expect("a writer does not panic")?;
    }
    Ok(())
}

/// One of the concurrent tasks that send writes.
struct Writer {
    node: String,
    force: bool,
    /// Connection to the leader.
    connection: Option<Client>,
}

impl Writer {
    async fn run(mut self, queue: Arc<Mutex<IntoIter<String, Write>>>, tally: Arc<Tally>) -> Result<(), Failure> {
        loop {
            let next = queue.lock().unwrap_or_else(PoisonError::into_inner).next();
            let Some((key, Write { value, .. })) = next else { return Ok(()) };
            let (count, is_done) = match &value {
                None if !self.force => (&tally.kept, true),
                None => (&tally.deleted, self.write(&key, None).await?),
                Some(value) => (&tally.written, self.write(&key, Some(value)).await?),
            };
            let count = if is_done { count } else { &tally.kept };
            count.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// Sends a write, and retries temporary failures until a deadline. Returns false if the key exists and was left unchanged.
    async fn write(&mut self, key: &str, value: Option<&RawValue>) -> Result<bool, Failure> {
        let end = Instant::now() + RESTORE_TIMEOUT;
        loop {
            let failure = match self.send(key, value).await {
                Ok((StatusCode::OK, _)) => return Ok(true),
                Ok((StatusCode::NOT_FOUND, _)) if value.is_none() => return Ok(true),
                Ok((StatusCode::PRECONDITION_FAILED, _)) => return Ok(false),
                Ok((status, why)) => {
                    let why = format!("the leader rejected the key {}: {why}", escape::escaped(key));
                    match status {
                        StatusCode::SERVICE_UNAVAILABLE => Failure::new(Kind::NoLeader, why),
                        StatusCode::GATEWAY_TIMEOUT => Failure::new(Kind::Deadline, why),
                        _ => return Err(Failure::new(Kind::No, why)),
                    }
                }
                Err(failure) => failure,
            };
            self.connection = None;
            if Instant::now() >= end {
                return Err(failure);
            }
            tokio::time::sleep(WAIT_PAUSE).await;
        }
    }

    async fn send(&mut self, key: &str, value: Option<&RawValue>) -> Result<(StatusCode, String), Failure> {
        let failed = |error: &dyn std::fmt::Display| Failure::new(Kind::Unreachable, error.to_string());
        let connection = match &mut self.connection {
            Some(connection) => connection,
            none => {
                let leader = leader_of(&self.node).await?;
                none.insert(Client::connect(&leader, NAME).await.map_err(|error| failed(&error))?)
            }
        };
        let if_absent = [("if-none-match", "*".to_owned())];
        let headers = if self.force { &[][..] } else { &if_absent[..] };
        let method = if value.is_some() { Method::PUT } else { Method::DELETE };
        let body = value.map(|value| Bytes::copy_from_slice(value.get().as_bytes())).unwrap_or_default();
        let path = format!("/key/{}", encoded(key));
        let answer = connection.ask(method, &path, body, headers, REQUEST_TIMEOUT).await;
        let answer = answer.map_err(|error| failed(&error))?;
        let body: Value = serde_json::from_slice(&answer.body).unwrap_or_default();
        Ok((answer.status, escape::escaped(body["error"].as_str().unwrap_or_default()).into_owned()))
    }
}
