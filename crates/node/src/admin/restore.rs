//! Writes many keys into a cluster of raft-node or replica-node.
//!
//! The keys are sent as ordinary concurrent transactions, so the cluster keeps serving clients and assigns new versions. Each is safe to
//! retry after a lost connection or a leader change. A whole restore is also safe to repeat.
//!
//! Before the first key is written, the cluster [skips](netbelt_protocols::kv::versions) the versions that earlier clusters can have issued.

use std::fs::File;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use hyper::body::Bytes;
use hyper::{Method, StatusCode};
use tokio::time::sleep;

use super::backup::{Backup, RestoreError};
use super::batch;
use super::retries::{Retries, may_pass};
use super::writers::{Batches, Writers, leader_first};
pub use super::writers::{Done, OnDone};
use crate::net::identity::data_dir::STORE_FORMAT;
use netbelt_base::escape::{escaped, escaped_bytes};
use netbelt_base::helpers::unix_time;
use netbelt_base::threads;
use netbelt_client::http::RESUME_TIME;
use netbelt_client::request::{Request, encoded};
use netbelt_client::{Client, Error, Lifetime, Status, Statuses};
use netbelt_protocols::defaults::{MAX_LIST_LIMIT, MAX_VALUE_BYTES, RECONNECT};
use netbelt_protocols::kv::backup::Header;
use netbelt_protocols::kv::store::KEY_MEMORY;
use netbelt_protocols::kv::versions::skip_target;

/// The keys in the first page of a listing. Later pages follow the measured size of the keys.
const FIRST_PAGE_KEYS: usize = 1000;
const PAGE_BYTES: usize = 1 << 20;
/// The JSON around a listed key.
const LISTED_BYTES: usize = 128;

/// The settings of [`restore_backup`].
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct RestoreOptions {
    /// Overwrites the keys of the cluster, and deletes those that are not in the backup. By default, the cluster must be empty.
    pub force: bool,
}

/// The result of [`restore_backup`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Restored {
    /// Number of keys that were written.
    pub keys: u64,
    /// Number of keys that were deleted because the backup lacks them.
    pub deleted: u64,
}

/// Verifies the whole backup at `path`, and then writes its keys into the cluster, as `raft-ctl restore` does.
///
/// The keys are ordinary writes: they get new versions, and other clients can see a part of them. The file is read on the
/// calling thread. After an error or a cancellation, repeat the call with [`force`](RestoreOptions::force).
pub async fn restore_backup(
    client: &Client,
    path: impl AsRef<Path>,
    options: &RestoreOptions,
) -> Result<Restored, RestoreError> {
    let name = path.as_ref().display().to_string();
    let unreadable = |error| RestoreError::Read(name.clone(), error);
    let mut backup = Backup::new(name.clone(), File::open(path).map_err(unreadable)?);
    let verified = threads::blocking("backup", move || Ok(backup.verify().map(|keys| (backup, keys))));
    let (mut backup, keys) = verified.await.map_err(unreadable)??;
    let deleted = Arc::new(AtomicU64::new(0));
    let counter = Arc::clone(&deleted);
    let on_done: OnDone =
        Arc::new(move |done| _ = counter.fetch_add((done == Done::Deleted).into(), Ordering::Relaxed));
    raft(client, &mut backup, options.force, &on_done).await?;
    Ok(Restored { keys, deleted: deleted.load(Ordering::Relaxed) })
}

/// Writes a backup into a Raft cluster. The cluster must be empty, or with `force` loses the keys that are not in the backup.
pub async fn raft(client: &Client, backup: &mut Backup, force: bool, on_done: &OnDone) -> Result<(), RestoreError> {
    if !force && let Some(item) = client.page("", None, 1, None).await?.items.pop() {
        return Err(RestoreError::NotEmpty(escaped_bytes(&item.key)));
    }
    let statuses = client.statuses().await;
    let client = &leader_first(client, &statuses);
    check_items(client, &statuses, backup).await?;
    let header = backup.header()?;
    if !is_own_backup(&statuses, header) {
        client.skip_versions(header.version).await?;
    }
    let mut formats = statuses.values().flatten().map(|status| status.json["dataFormat"].as_u64());
    let has_transactions = formats.any(|format| format >= Some(STORE_FORMAT.into()));
    let start = |done| Sink::start(client, has_transactions, done, on_done);
    if force {
        delete_others(client, backup, start(Done::Deleted)).await?; // first, because a full store has no room for both
    }
    backup.rewind()?;
    let mut sink = start(Done::Written);
    while let Some((key, value)) = backup.next_item()? {
        sink.put(&key, &value).await?;
    }
    Ok(sink.finish().await?)
}

/// A cluster with an older member has no transactions, and takes one request for each key.
enum Sink {
    Transactions(Batches),
    Keys(Writers),
}

impl Sink {
    fn start(client: &Client, has_transactions: bool, done: Done, on_done: &OnDone) -> Self {
        let writers = Writers::start(client, done, on_done);
        if has_transactions { Self::Transactions(Batches::new(writers)) } else { Self::Keys(writers) }
    }

    async fn put(&mut self, key: &[u8], value: &[u8]) -> Result<(), Error> {
        match self {
            Self::Transactions(batches) => batches.add(batch::put(key, value, 0)).await,
            Self::Keys(writers) if value.len() <= MAX_VALUE_BYTES => {
                writers.submit(String::new(), Request::post("/kv", &Lifetime::Unlimited.put(key, value))).await
            }
            // Only a transaction takes such a value. The cluster may have switched since it reported its format.
            Self::Keys(writers) => {
                writers.submit(String::new(), batch::transaction(&[batch::put(key, value, 0)])).await
            }
        }
    }

    async fn delete(&mut self, key: &[u8]) -> Result<(), Error> {
        match self {
            Self::Transactions(batches) => batches.add(batch::delete(key)).await,
            Self::Keys(writers) => writers.submit(String::new(), Request::on_key(Method::DELETE, key)).await,
        }
    }

    async fn finish(self) -> Result<(), Error> {
        match self {
            Self::Transactions(batches) => batches.finish().await,
            Self::Keys(writers) => writers.finish().await,
        }
    }
}

/// Fails if the backup does not fit into the cluster, or is binary and a node is too old for that.
async fn check_items(client: &Client, statuses: &Statuses, backup: &mut Backup) -> Result<(), RestoreError> {
    backup.rewind()?;
    let (mut needed, mut is_binary) = (0, false);
    while let Some((key, value)) = backup.next_item()? {
        is_binary = is_binary || str::from_utf8(&key).and(str::from_utf8(&value)).is_err();
        needed += (KEY_MEMORY + key.len() + value.len()) as u64;
    }
    if is_binary {
        check_binary(client).await?;
    }
    let limits = statuses.values().flatten().filter_map(|status| status.json["maxDataBytes"].as_u64());
    // 0 is an alarm, which a lagging node does not show yet.
    match limits.max_by_key(|limit| (*limit == 0, *limit)) {
        Some(limit) if needed > limit => Err(RestoreError::TooLarge { needed, limit }),
        Some(_) | None => Ok(()),
    }
}

/// Fails if a node is too old for binary data, because the writers may use any node.
async fn check_binary(client: &Client) -> Result<(), Error> {
    for node in client.nodes() {
        let mut one = client.for_nodes(vec![node.clone()]);
        one.stale = true;
        one.timeout = client.timeout_share();
        if let Err(error @ Error::TooOld(_)) = one.get(b"\xff").await {
            return Err(error);
        }
    }
    Ok(())
}

/// Returns true if the backup is from this cluster's past. Its versions then continue, and its watchers receive the restored keys.
fn is_own_backup(statuses: &Statuses, backup: Header) -> bool {
    let Some(cluster) = backup.cluster.map(|cluster| format!("{cluster:016x}")) else { return false };
    let has_passed =
        |status: &Status| status.cluster_id.as_ref() == Some(&cluster) && status.version >= Some(backup.version);
    statuses.values().flatten().any(has_passed)
}

/// Deletes the cluster's keys that are not in the backup, by comparing the two sorted key lists.
async fn delete_others(client: &Client, backup: &mut Backup, mut sink: Sink) -> Result<(), RestoreError> {
    backup.rewind()?;
    let mut kept = backup.next_item()?;
    let mut after: Option<Bytes> = None;
    let mut limit = FIRST_PAGE_KEYS;
    loop {
        let (keys, has_more) = list(client, &sink, after.as_deref(), limit).await?;
        for key in &keys {
            while kept.as_ref().is_some_and(|(kept, _)| kept < key) {
                kept = backup.next_item()?;
            }
            if kept.as_ref().is_none_or(|(kept, _)| kept != key) {
                sink.delete(key).await?;
            }
        }
        after = keys.last().filter(|_| has_more).cloned();
        if after.is_none() {
            return Ok(sink.finish().await?);
        }
        limit = PAGE_BYTES * keys.len() / keys.iter().map(|key| LISTED_BYTES + key.len()).sum::<usize>();
    }
}

/// Returns the next keys of the cluster, and whether there are more. Outlasts a silence, as the writes do.
async fn list(client: &Client, sink: &Sink, after: Option<&[u8]>, limit: usize) -> Result<(Vec<Bytes>, bool), Error> {
    let mut retries = Retries::start(client.timeout, RESUME_TIME);
    loop {
        let listed = match sink {
            Sink::Transactions(_) => client.keys_after(after.unwrap_or_default(), limit).await,
            Sink::Keys(_) => {
                let page = client.page("", after, MAX_LIST_LIMIT, None).await;
                page.map(|page| (page.items.into_iter().map(|item| item.key).collect(), page.next.is_some()))
            }
        };
        match listed {
            Err(error) if may_pass(&error) && retries.has_time_after(&error) => sleep(*RECONNECT.end()).await,
            listed => return listed,
        }
    }
}

/// Writes JSON values to the leader of replica-nodes. `None` deletes a key. Without `force`, keys that exist are kept. `is_dump` is
/// true if the values may come from another cluster.
pub async fn replica(
    client: &Client,
    writes: impl Iterator<Item = (String, Option<String>)>,
    force: bool,
    is_dump: bool,
    on_done: &OnDone,
) -> Result<(), Error> {
    client.replica_leader().await?; // fail early if the address is wrong; the writers would keep retrying it
    let first = &client.nodes()[0];
    let peers = client.status(first).await?.peers.into_iter().filter_map(|peer| peer.addr);
    let client = &client.for_nodes([first.clone()].into_iter().chain(peers).collect());
    let skip = if is_dump { replica_skip(client).await? } else { String::new() };
    let mut writers = Writers::start(client, Done::Written, on_done);
    for (key, value) in writes {
        let (path, condition) = (format!("/key/{}", encoded(&key)), (!force).then(|| ("if-none-match", "*".into())));
        match value {
            Some(value) => {
                let request = Request { body: value.into(), condition, ..Request::new(Method::PUT, path + &skip) };
                writers.submit(key, request).await?;
            }
            None if force => writers.submit(key, Request::new(Method::DELETE, path)).await?,
            None => on_done(Done::Kept),
        }
    }
    writers.finish().await
}

/// Returns the query that makes a write skip versions. Fails if a node is too old for that.
async fn replica_skip(client: &Client) -> Result<String, Error> {
    let mut patient = client.clone();
    patient.status_timeout = client.timeout;
    for (addr, status) in patient.statuses().await {
        match status {
            Ok(status) if status.json["skipsVersions"] == true => {}
            Ok(_) => {
                let why = format!("the netbelt on {} is too old to skip versions. Upgrade it first", escaped(&addr));
                return Err(Error::Rejected(StatusCode::CONFLICT.as_u16(), why));
            }
            Err(error) => tracing::warn!("{error}. If that node has an older netbelt, upgrade it before it returns"),
        }
    }
    Ok(format!("?min-version={}", skip_target(0, unix_time())))
}
