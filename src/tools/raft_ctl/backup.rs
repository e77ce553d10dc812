//! The `raft-ctl snapshot` command, and a reader for backup files.

use std::cell::Cell;
use std::collections::VecDeque;
use std::fs::File;
use std::io::{self, IsTerminal, Read, Seek};
use std::os::unix::fs::FileTypeExt;
use std::path::{Path, PathBuf};

use hyper::Method;
use hyper::body::Bytes;
use serde_json::json;

use super::cluster::{Cluster, Request, SERVER, expect_ok, failure};
use super::status;
use crate::command::stdio;
use crate::command::{Failure, Kind, Output, signals};
use crate::defaults::{CLIENT_STALL, STATUS_TIMEOUT};
use crate::http::client::{Client, ClientError, Stream};
use crate::http::raft::backup::{LAST, THROUGH};
use crate::kv::backup::{self, Header, Part};
use crate::kv::command::Versioned;
use crate::kv::snapshot;
use crate::threads;
use crate::tools::backup_target::{BackupTarget, is_stdout};

#[derive(Clone, Debug, clap::Args)]
#[command(after_help = "Examples:\n  \
    raft-ctl snapshot --out today.backup\n  \
    raft-ctl snapshot --out - | zstd > today.backup.zst\n  \
    raft-ctl --nodes 127.0.0.1:7001 snapshot --stale --out n1.backup\n  \
    raft-ctl --nodes 127.0.0.1:7001 snapshot    # shortens the log of this node")]
pub(super) struct Options {
    /// Write the backup to this file, or to stdout for -
    #[arg(long, short, value_name = "FILE")]
    out: Option<PathBuf>,
    /// Back up the data of the node with the newest entry, which may be stale; works without a leader
    ///
    /// The backup lacks entries that the node does not know to be committed. raft-node dump includes them.
    #[arg(long, requires = "out")]
    stale: bool,
    /// Replace an existing backup that has keys, even if this one has none
    #[arg(long, requires = "out")]
    force: bool,
}

/// With `--out`, downloads a backup. Without `--out`, makes a node write a snapshot and compact its Raft log.
pub(super) async fn run(cluster: &Cluster, options: &Options, output: &Output) -> Result<(), Failure> {
    match &options.out {
        None => signals::interruptible(compact(cluster, output)).await,
        Some(out) => back_up(cluster, out, options, output).await,
    }
}

async fn compact(cluster: &Cluster, output: &Output) -> Result<(), Failure> {
    let path = "/snapshot".to_owned();
    let request = Request { method: Method::POST, path, body: Bytes::new(), idempotency_key: None, if_version: None };
    let answer = expect_ok(&cluster.send(request).await?, "the snapshot")?;
    output.result(&answer, || match answer["snapshotIndex"].as_u64() {
        Some(index) => format!("ok, contains all entries up to {index}"),
        None => "ok".to_owned(), // the node stopped before it could report the index
    })
}

async fn back_up(cluster: &Cluster, out: &Path, options: &Options, output: &Output) -> Result<(), Failure> {
    let stale = options.stale;
    let to_stdout = is_stdout(out);
    let (file, bytes) = (out.display().to_string(), Cell::new(0));
    let result = signals::interruptible(write(cluster, out, options, &bytes, output)).await;
    if let Ok(Summary { through, last, .. }) = &result
        && stale
        && through < last
    {
        tracing::warn!(
            "the backup lacks the entries after {through}, up to {last}, because the node does not know whether they are committed. \
             Stop the node and use raft-node dump to include them"
        );
    }
    match &result {
        Ok(Summary { header, keys, through, .. }) if to_stdout => {
            tracing::info!(
                "{keys} keys, version {}, {} bytes, all entries up to {through}",
                header.version,
                bytes.get()
            );
        }
        Ok(Summary { header, keys, through, last }) => {
            let cluster = header.cluster.map(|cluster| format!("{cluster:016x}"));
            let summary = json!({
                "event": "summary", "file": file, "keys": keys, "version": header.version, "bytes": bytes.get(),
                "cluster": cluster, "through": through, "last": last, "stale": stale, "interrupted": false
            });
            output.result(&summary, || {
                format!(
                    "{file}: {keys} keys, version {}, {} bytes, all entries up to {through}",
                    header.version,
                    bytes.get()
                )
            })?;
        }
        Err(Failure { kind: Kind::Interrupted { .. }, .. }) if output.is_json() && !to_stdout => {
            let summary = json!({ "event": "summary", "file": file, "bytes": bytes.get(), "interrupted": true });
            output.line(&summary.to_string())?;
        }
        Err(_) => {}
    }
    result.map(drop)
}

struct Summary {
    header: Header,
    keys: u64,
    /// Index of the last entry that the backup includes.
    through: u64,
    /// Index of the last entry in the node's log.
    last: u64,
}

/// Downloads a backup to `out`. Updates `bytes` with the number of bytes received so far.
async fn write(
    cluster: &Cluster,
    out: &Path,
    options: &Options,
    bytes: &Cell<u64>,
    output: &Output,
) -> Result<Summary, Failure> {
    let mut target = BackupTarget::open(out, output)?;
    let stream = open(cluster, options.stale).await?;
    let summary = copy(stream, bytes, |part| target.write(part)).await?;
    target.finish(summary.keys, options.force)?;
    Ok(summary)
}

/// Starts to download a backup from the first node that provides one. If `stale` is true, tries the most up-to-date node first.
async fn open(cluster: &Cluster, stale: bool) -> Result<Stream, Failure> {
    let mut last = None;
    let consistency = if stale { "&consistency=stale" } else { "" };
    let path = format!("/snapshot?timeout={}ms{consistency}", cluster.timeout.as_millis().max(1));
    let nodes = if stale { by_newest_entry(cluster).await } else { cluster.nodes.clone() };
    for node in &nodes {
        let stream = match Client::connect(node, SERVER).await {
            Ok(client) => client.open(&path, &[], cluster.timeout * 2).await,
            Err(error) => Err(error),
        };
        match stream {
            Ok(stream) if stream.status.is_success() => return Ok(stream),
            Ok(stream) => {
                let answer = stream.whole(cluster.timeout).await.map_err(|error| failure(&error, false))?;
                last = Some(expect_ok(&answer, "the backup").expect_err("its status is not good"));
            }
            Err(error @ (ClientError::Connect { .. } | ClientError::Lost { .. } | ClientError::TimedOut { .. })) => {
                last = last.or(Some(failure(&error, false)));
            }
            Err(error @ ClientError::Protocol { .. }) => return Err(failure(&error, false)),
        }
    }
    Err(last.expect("there is a node to ask"))
}

/// Returns the nodes that are named on the command line. They are sorted by their last log entry, with the most up-to-date node first.
async fn by_newest_entry(cluster: &Cluster) -> Vec<String> {
    let mut nodes = Vec::new();
    for node in &cluster.nodes {
        let newest = status::fetch(node, STATUS_TIMEOUT).await.ok().and_then(|status| status::last_entry(&status));
        nodes.push((newest, node.clone()));
    }
    nodes.sort_by(|(a, _), (b, _)| b.cmp(a));
    nodes.into_iter().map(|(_, node)| node).collect()
}

/// Passes a backup stream to `write`, and verifies it while copying.
async fn copy(
    mut stream: Stream,
    bytes: &Cell<u64>,
    mut write: impl FnMut(&[u8]) -> Result<(), Failure>,
) -> Result<Summary, Failure> {
    let broken =
        |error: &dyn std::fmt::Display| Failure::new(Kind::Peer, format!("the backup was interrupted: {error}"));
    let index = |name| stream.headers.get(name).and_then(|value| value.to_str().ok()?.parse().ok()).unwrap_or_default();
    let (through, last) = (index(THROUGH), index(LAST));
    let (mut checker, mut header) = (Checker::default(), None);
    while let Some(part) = stream.next(CLIENT_STALL).await.map_err(|error| broken(&error))? {
        write(&part)?;
        bytes.set(bytes.get() + part.len() as u64);
        header = checker.push(&part, |_, _| {}).map_err(|error| broken(&error))?.or(header);
    }
    let keys = checker.finish().map_err(|error| broken(&error))?;
    Ok(Summary { header: header.expect("a whole backup has a header"), keys, through, last })
}

#[derive(Debug, thiserror::Error)]
enum InvalidBackup {
    #[error("{0}")]
    File(#[from] backup::BackupError),
    #[error("{0}")]
    Content(#[from] snapshot::SnapshotError),
}

/// Parses a backup incrementally, and verifies its checksums, key order and size limits.
#[derive(Debug, Default)]
struct Checker {
    file: backup::Reader,
    content: snapshot::Reader,
}

impl Checker {
    /// Parses more bytes, and calls `take` for each complete key. Returns the backup's header if this call has finished parsing it.
    fn push(&mut self, bytes: &[u8], mut take: impl FnMut(Bytes, Versioned)) -> Result<Option<Header>, InvalidBackup> {
        self.file.push(bytes);
        let mut found = None;
        while let Some(part) = self.file.next_part()? {
            match part {
                Part::Header(header) => found = Some(header),
                Part::Chunk(chunk) => self.content.read(chunk, &mut take)?,
                Part::End => {}
            }
        }
        Ok(found)
    }

    /// Checks that the backup is complete, and returns its number of keys.
    fn finish(&self) -> Result<u64, InvalidBackup> {
        self.file.finish()?;
        Ok(self.content.finish()?)
    }
}

/// A backup file that can be read repeatedly.
#[derive(Debug)]
pub(super) struct Backup {
    name: String,
    file: File,
}

impl Backup {
    /// Opens a file, or stdin for `-`. Stdin and pipes are first copied to a temporary file, because they can be read only once.
    pub(super) async fn open(path: &Path) -> Result<Self, Failure> {
        if path.as_os_str() == "-" {
            if io::stdin().is_terminal() {
                let message = "cannot read a backup from a terminal. Name a file, or use a pipe";
                return Err(Failure::usage(message));
            }
            return Self::copy_to_temp_file("stdin".to_owned(), stdio::Blocking(io::stdin())).await;
        }
        let name = path.display().to_string();
        let failed = |error: io::Error| Failure::local(format!("cannot read the backup {name}: {error}"));
        let file = File::open(path).map_err(failed)?;
        let kind = file.metadata().map_err(failed)?.file_type();
        match (kind.is_file(), kind.is_fifo()) {
            (true, _) => Ok(Self { name, file }),
            (_, true) => Self::copy_to_temp_file(name, file).await,
            (false, false) => Err(Failure::usage(format!("{name} is neither a file nor a pipe"))),
        }
    }

    async fn copy_to_temp_file(name: String, mut from: impl Read + Send + 'static) -> Result<Self, Failure> {
        tracing::debug!("reading the backup from {name}");
        // Copy on another thread, so that the runtime's thread can still handle signals.
        let kept = threads::blocking("backup", move || {
            let mut file = tempfile::tempfile()?;
            io::copy(&mut from, &mut file).map(|_| file)
        });
        let dir = std::env::temp_dir();
        let kept = kept.await.map_err(|error| {
            let place = dir.display();
            Failure::local(format!(
                "cannot store the backup from {name} in {place}: {error}. Set TMPDIR to another directory"
            ))
        });
        Ok(Self { file: kept?, name })
    }

    /// Verifies the whole backup, and returns its number of keys.
    pub(super) fn verify(&self) -> Result<u64, Failure> {
        let mut items = self.items()?;
        while items.next()?.is_some() {}
        items.checker.finish().map_err(|error| items.invalid(&error))
    }

    /// Returns a reader that starts at the first key. Use only one reader at a time, because all readers share the file position.
    pub(super) fn items(&self) -> Result<Items<'_>, Failure> {
        let rewound = (&self.file).rewind();
        rewound.map_err(|error| Failure::local(format!("cannot read {}: {error}", self.name)))?;
        Ok(Items { backup: self, checker: Checker::default(), ready: VecDeque::new() })
    }
}

/// Reads the keys of a backup in order.
#[derive(Debug)]
pub(super) struct Items<'a> {
    backup: &'a Backup,
    checker: Checker,
    ready: VecDeque<(Bytes, Versioned)>,
}

impl Items<'_> {
    /// Returns the next key and its value, or `None` at the end.
    pub(super) fn next(&mut self) -> Result<Option<(Bytes, Versioned)>, Failure> {
        let mut buffer = [0; 64 << 10];
        while self.ready.is_empty() {
            let count = (&self.backup.file).read(&mut buffer);
            let count = count.map_err(|e| Failure::local(format!("cannot read {}: {e}", self.backup.name)))?;
            if count == 0 {
                self.checker.finish().map_err(|error| self.invalid(&error))?;
                return Ok(None);
            }
            let read = self.checker.push(&buffer[..count], |key, versioned| self.ready.push_back((key, versioned)));
            read.map_err(|error| self.invalid(&error))?;
        }
        Ok(self.ready.pop_front())
    }

    fn invalid(&self, error: &InvalidBackup) -> Failure {
        Failure::new(Kind::No, format!("{} is not a valid backup, and nothing was restored: {error}", self.backup.name))
    }
}
