//! Saves the items that a node stores to a file, so that they survive a restart.
//!
//! The file has one line per write: the JSON of [`record::line`] plus the fields `from`, `expires` (Unix time) and `ttl` (the seconds
//! that remained when the line was written). A later line replaces an earlier line for the same item. The node appends a line before it
//! acknowledges the write, but does not sync the file, because other nodes have copies.
//!
//! If more than `ttl` remains at a start, the clock was ahead at the write, or is behind now. The item then gets its `ttl` once more, and a
//! new line by the current clock, so that a restart does not renew it again. The old line stays, in case it was the right one.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::{self, BufReader, BufWriter, Read, Write};
use std::net::SocketAddr;
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::{Arc, MutexGuard};
use std::time::Duration;

use netbelt_base::atomic_file::AtomicFile;
use netbelt_base::helpers::unix_time;
use netbelt_base::line_reader::{Line, LineReader};
use netbelt_base::threads;
use netbelt_os::lock::Mutex;
use netbelt_protocols::dht::record;
use netbelt_protocols::kademlia::{Kademlia, LIFETIME, StoredItem};
use netbelt_wire::time::Time;
use serde::Deserialize;
use tokio::sync::oneshot;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::dht::error::Error;
use crate::net::driver::Handle;

const MAX_LINE_BYTES: usize = 4096;
/// The file is compacted when it has more than `2 * items + SPARE_LINES` lines.
const SPARE_LINES: usize = 1000;
/// Delay before a failed write to the file is retried.
const RETRY: Duration = Duration::from_secs(5);
/// A correction of the clock by this much causes no warning about lifetimes.
const CLOCK_SLACK: Duration = Duration::from_secs(60);
/// The longest lifetime of a value: ten years of 365.25 days.
pub const MAX_LIFETIME: Duration = Duration::from_hours(87_660);

/// The values file of a node. The lock on the state file also protects this file.
pub(super) struct ValuesFile {
    path: PathBuf,
    file: File,
    bytes: u64,
    lines: usize,
    /// The node's write counter at the time of the last append to the file ([`Kademlia::items_since`]).
    writes: u64,
    /// The instant at which the node's clock was zero.
    epoch: Instant,
    /// The time of the next attempt, if the last write has failed.
    retry_at: Option<Instant>,
}

/// The fields that the values file stores with each item: its sender and its expiry time.
#[derive(Deserialize)]
struct Origin {
    from: SocketAddr,
    expires: u64,
    /// Lines from before 0.9.0 lack it.
    ttl: Option<u64>,
}

/// A verified line.
struct Saved {
    /// Its `expires` holds the lifetime that remains, which may be zero.
    stored: StoredItem,
    /// True if the line was written at a later time than the clock shows.
    is_from_future: bool,
}

/// One moment on the system's clock and on the node's.
#[derive(Clone, Copy)]
struct Moment {
    unix: Duration,
    node: Duration,
}

impl ValuesFile {
    /// Opens or creates the values file next to the state file `state`, and loads its items into `node`. They keep their expiry times,
    /// unless an explicit `lifetime` is shorter.
    pub(super) fn open(state: &Path, node: &mut Kademlia, lifetime: Option<Duration>) -> Result<Self, Error> {
        let path = state.with_added_extension("values");
        let failed = Error::file("use", &path);
        let file = File::options().read(true).write(true).create(true).truncate(false).mode(0o600).open(&path);
        let file = file.map_err(failed)?;
        let mut reader = LineReader::new(BufReader::new(&file).take(u64::MAX), MAX_LINE_BYTES); // `take` counts the bytes
        let mut end = 0;
        let mut lines = 0;
        let mut damaged = 0;
        let mut unrestored = 0;
        let now = unix_time();
        let mut longest = Duration::ZERO;
        let mut live = BTreeSet::new();
        let mut from_future = BTreeMap::new();
        while let Some(line) = reader.next() {
            let saved = match line.map_err(failed)? {
                Line::Whole(line) => {
                    end = u64::MAX - reader.get_mut().limit();
                    parse(&line, now)
                }
                Line::TooLong(_) => None,
                Line::Unterminated(_) => break,
            };
            lines += 1;
            let Some(Saved { mut stored, is_from_future }) = saved else {
                damaged += 1;
                continue;
            };
            longest = longest.max(stored.expires.since_epoch());
            stored.expires = stored.expires.min(Time::ZERO + lifetime.unwrap_or(MAX_LIFETIME));
            let key = (stored.from.family(), stored.item.target());
            if is_from_future {
                from_future.insert(key, stored);
                continue;
            }
            from_future.remove(&key);
            // An expired version still replaces an older one with a longer lifetime.
            if stored.expires > Time::ZERO || live.contains(&stored.item.target()) {
                live.insert(stored.item.target());
                unrestored += usize::from(!node.restore(&stored));
            }
        }
        let writes = node.counts().writes; // the first append saves the items that follow
        for stored in from_future.values() {
            unrestored += usize::from(!node.restore(stored));
        }
        if !from_future.is_empty() {
            tracing::warn!(
                "{} has values that were stored at a later time than the clock shows: their lifetimes start again",
                path.display()
            );
        }
        let own = lifetime.unwrap_or(LIFETIME);
        if longest > own + CLOCK_SLACK {
            tracing::warn!(
                "{} has values with a longer lifetime than this node's: {} expire in {}",
                path.display(),
                if lifetime.is_some() { "they" } else { "they keep it, but new values" },
                humantime::format_duration(own)
            );
        }
        if damaged > 0 {
            tracing::warn!("ignoring {damaged} of the {lines} lines of {}, because they are damaged", path.display());
        }
        if unrestored > 0 {
            tracing::warn!(
                "ignoring {unrestored} of the {lines} lines of {}, because the store is full",
                path.display()
            );
        }
        file.set_len(end).map_err(failed)?; // remove a partial last line that a crash may have left
        Ok(Self { path, file, bytes: end, lines, writes, epoch: Instant::now(), retry_at: None })
    }

    /// Keeps the file up to date until `stop` is cancelled, and then syncs it to the disk.
    pub(super) async fn keep(self, node: Handle<Kademlia>, stop: CancellationToken) {
        let file = Shared(Arc::new(Mutex::new(self)));
        let appender = file.clone();
        // This closure runs after each batch of queries, before the responses are sent. Each item is thus saved before it is acknowledged.
        let append = node.until(move |node| {
            appender.lock().append(node);
            None::<()>
        });
        tokio::select! {
            _ = append => {}
            () = file.compact(&node) => {}
            () = stop.cancelled() => {}
        }
        let close = move |node: &Kademlia| {
            let mut file = file.lock();
            file.retry_at = None;
            file.append(node);
            if let Err(error) = file.file.sync_all() {
                file.warn(&error);
            }
        };
        let _ = node.inspect(close).await; // fails only if the node has stopped, and then there are no new items
    }

    /// Appends the items that the node has stored since the last call.
    fn append(&mut self, node: &Kademlia) {
        if self.writes == node.counts().writes || self.retry_at.is_some_and(|at| Instant::now() < at) {
            return;
        }
        let mut text = String::new();
        let mut lines = 0;
        let now = self.now();
        for stored in node.items_since(self.writes) {
            text += &line(stored, now);
            lines += 1;
        }
        if let Err(error) = self.file.write_all_at(text.as_bytes(), self.bytes) {
            let _ = self.file.set_len(self.bytes); // errors are harmless, because the next attempt overwrites the partial write
            if self.retry_at.replace(Instant::now() + RETRY).is_none() {
                self.warn(&error);
            }
            return;
        }
        if self.retry_at.is_some() {
            tracing::info!("{} has all values again", self.path.display());
        }
        self.bytes += text.len() as u64;
        self.lines += lines;
        self.writes = node.counts().writes;
        self.retry_at = None;
    }

    fn now(&self) -> Moment {
        Moment { unix: unix_time(), node: self.epoch.elapsed() }
    }

    fn warn(&self, error: &io::Error) {
        tracing::warn!(
            "cannot write {}: {error}. New values are only in memory until this is fixed",
            self.path.display()
        );
    }
}

#[derive(Clone)]
struct Shared(Arc<Mutex<ValuesFile>>);

impl Shared {
    fn lock(&self) -> MutexGuard<'_, ValuesFile> {
        self.0.lock()
    }

    /// Rewrites the file whenever most of its lines are outdated. Returns when the node has stopped.
    async fn compact(&self, node: &Handle<Kademlia>) {
        let path = self.lock().path.clone();
        loop {
            let file = self.clone();
            let snapshot = node.until(move |node| {
                let is_due = file.lock().lines > 2 * node.kept().0 + SPARE_LINES;
                is_due.then(|| (node.items_since(0).cloned().collect::<Vec<_>>(), node.counts().writes))
            });
            let Ok((items, writes)) = snapshot.await else { return };
            let lines = items.len();
            let now = self.lock().now();
            let file = self.clone();
            let replace = move |next: AtomicFile, node: &Kademlia| {
                let mut old = file.lock();
                let path = old.path.clone();
                let bytes = next.file().metadata()?.len();
                let new = next.file().try_clone()?;
                let mut new = ValuesFile { path, file: new, bytes, lines, writes, epoch: old.epoch, retry_at: None };
                new.append(node);
                if new.retry_at.is_some() {
                    return Err(io::Error::other("the newest values cannot be written"));
                }
                next.commit_unsynced()?;
                *old = new;
                Ok(())
            };
            let result = match write_in_background(path.clone(), items, now).await {
                Ok(new) => node.inspect(move |node| replace(new, node)).await.unwrap_or(Ok(())),
                Err(error) => Err(error),
            };
            if let Err(error) = result {
                tracing::warn!("cannot remove the outdated values from {}: {error}", path.display());
                tokio::time::sleep(12 * RETRY).await;
            }
        }
    }
}

/// Writes `items` to a new file and syncs it. Runs on another thread, so that the node continues to respond.
async fn write_in_background(path: PathBuf, items: Vec<StoredItem>, now: Moment) -> io::Result<AtomicFile> {
    let write = move || {
        let mut file = BufWriter::new(AtomicFile::in_own_directory(&path, 0o600)?);
        for stored in &items {
            file.write_all(line(stored, now).as_bytes())?;
        }
        let file = file.into_inner()?;
        file.file().sync_all().map(|()| file)
    };
    let (done, result) = oneshot::channel();
    threads::spawn("values", move || drop(done.send(write())))?;
    result.await.map_err(io::Error::other)?
}

fn line(stored: &StoredItem, now: Moment) -> String {
    let left = stored.expires.since_epoch().saturating_sub(now.node);
    // The rounding keeps a line that was just written from looking like one from the future.
    let expires = (now.unix + left).as_secs();
    let ttl = left.as_secs() + 1;
    let item = record::line(&stored.item);
    format!("{},\"from\":\"{}\",\"expires\":{expires},\"ttl\":{ttl}}}\n", item.trim_end_matches('}'), stored.from)
}

/// Parses and verifies a line at the Unix time `now`.
fn parse(line: &[u8], now: Duration) -> Option<Saved> {
    let Origin { from, expires, ttl } = serde_json::from_slice(line).ok()?;
    let item = record::item(str::from_utf8(line).ok()?).ok()?;
    let by_clock = Duration::from_secs(expires).saturating_sub(now);
    let ttl = ttl.map_or(Duration::MAX, Duration::from_secs);
    let expires = Time::ZERO + by_clock.min(ttl).min(MAX_LIFETIME);
    Some(Saved { stored: StoredItem { item, from: from.into(), expires }, is_from_future: by_clock > ttl })
}
