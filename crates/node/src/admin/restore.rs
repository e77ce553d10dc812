//! Writes many keys into a cluster of raft-node or replica-node.
//!
//! The keys are sent as ordinary concurrent writes, so the cluster keeps serving clients and assigns new versions. Each write is safe to
//! retry after a lost connection or a leader change. A whole restore is also safe to repeat.
//!
//! Before the first key is written, the cluster [skips](netbelt_protocols::kv::versions) the versions that earlier clusters can have issued.

use std::fs::File;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use hyper::{Method, StatusCode};
use serde_json::json;
use tokio::sync::{Mutex, mpsc, watch};
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::backup::{Backup, RestoreError};
use super::pace::Pace;
use netbelt_base::backoff::Backoff;
use netbelt_base::escape::{escaped, escaped_bytes};
use netbelt_base::helpers::unix_time;
use netbelt_base::threads;
use netbelt_client::http::connection::{Client as Connection, Response};
use netbelt_client::request::{ANSWER_MARGIN, Request, encoded, is_idempotency_key_rejected, timeout_parameter};
use netbelt_client::{Client, ClientName, Error, Lifetime, RAFT, Status};
use netbelt_protocols::defaults::{MAX_LIST_LIMIT, MAX_VALUE_BYTES, RECONNECT, RESTORE_WRITERS, WAIT_PAUSE};
use netbelt_protocols::kv::backup::Header;
use netbelt_protocols::kv::store::KEY_MEMORY;
use netbelt_protocols::kv::versions::skip_target;

/// How long a write to a replica-node is retried. This is longer than a failover, which takes about one election timeout.
const REPLICA_TIMEOUT: Duration = Duration::from_secs(30);

/// What has happened to one key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Done {
    Written,
    Deleted,
    Kept,
}

pub type OnDone = Arc<dyn Fn(Done) + Send + Sync>;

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
    check_items(client, backup).await?;
    let header = backup.header()?;
    if !is_own_backup(client, header).await {
        client.skip_versions(header.version).await?;
    }
    if force {
        delete_others(client, backup, on_done).await?; // first, because a full store has no room for both
    }
    backup.rewind()?;
    let mut writers = Writers::start(client, on_done);
    while let Some((key, value)) = backup.next_item()? {
        writers.submit(String::new(), put(&key, &value)).await?;
    }
    Ok(writers.finish().await?)
}

/// Only a transaction takes the largest values, and only in base64 do they always fit into a body.
fn put(key: &[u8], value: &[u8]) -> Request {
    if value.len() <= MAX_VALUE_BYTES {
        return Request::post("/kv", &Lifetime::Unlimited.put(key, value));
    }
    let put = json!({ "key_base64": BASE64_STANDARD.encode(key), "value_base64": BASE64_STANDARD.encode(value) });
    Request::post("/txn", &json!({ "then": [{ "put": put }] }))
}

/// Fails if the backup does not fit into the cluster, or is binary and a node is too old for that.
async fn check_items(client: &Client, backup: &mut Backup) -> Result<(), RestoreError> {
    backup.rewind()?;
    let (mut needed, mut is_binary) = (0, false);
    while let Some((key, value)) = backup.next_item()? {
        is_binary = is_binary || str::from_utf8(&key).and(str::from_utf8(&value)).is_err();
        needed += (KEY_MEMORY + key.len() + value.len()) as u64;
    }
    if is_binary {
        check_binary(client).await?;
    }
    let statuses = client.statuses().await;
    let limits = statuses.values().flatten().filter_map(|status| status.json["maxDataBytes"].as_u64());
    // 0 is an alarm, which a lagging node does not show yet.
    match limits.max_by_key(|limit| (*limit == 0, *limit)) {
        Some(limit) if needed > limit => Err(RestoreError::TooLarge { needed, limit }),
        Some(_) | None => Ok(()),
    }
}

/// Fails if a node is too old for binary data, because the writers use all nodes.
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
async fn is_own_backup(client: &Client, backup: Header) -> bool {
    let Some(cluster) = backup.cluster.map(|cluster| format!("{cluster:016x}")) else { return false };
    let has_passed =
        |status: &Status| status.cluster_id.as_ref() == Some(&cluster) && status.version >= Some(backup.version);
    client.statuses().await.values().flatten().any(has_passed)
}

/// Deletes the cluster's keys that are not in the backup, by comparing the two sorted key lists.
async fn delete_others(client: &Client, backup: &mut Backup, on_done: &OnDone) -> Result<(), RestoreError> {
    backup.rewind()?;
    let (mut kept, mut after) = (backup.next_item()?, None);
    let mut writers = Writers::start(client, on_done);
    loop {
        let page = client.page("", after.as_deref(), MAX_LIST_LIMIT, None).await?;
        for item in page.items {
            while kept.as_ref().is_some_and(|(kept, _)| *kept < item.key) {
                kept = backup.next_item()?;
            }
            if kept.as_ref().is_none_or(|(kept, _)| *kept != item.key) {
                writers.submit(String::new(), Request::on_key(Method::DELETE, &item.key)).await?;
            }
        }
        after = page.next;
        if after.is_none() {
            return Ok(writers.finish().await?);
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
    let mut writers = Writers::start(client, on_done);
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

struct Job {
    /// For the error message of a replica-node.
    key: String,
    request: Request,
    /// The bytes of this request, and of those that it waits behind.
    in_flight: usize,
}

/// The bytes of the submitted writes that are not done, and their limit.
struct Window {
    used: usize,
    pace: Pace,
}

/// Concurrent writers, each with its own connection.
struct Writers {
    queue: mpsc::Sender<Job>,
    window: watch::Sender<Window>,
    tasks: JoinSet<Result<(), Error>>,
}

impl Writers {
    fn start(client: &Client, on_done: &OnDone) -> Self {
        let (queue, work) = mpsc::channel::<Job>(RESTORE_WRITERS);
        let window = watch::Sender::new(Window { used: 0, pace: Pace::new() });
        let (work, mut tasks) = (Arc::new(Mutex::new(work)), JoinSet::new());
        for node in 0..RESTORE_WRITERS {
            let (client, work, on_done) = (client.clone(), Arc::clone(&work), Arc::clone(on_done));
            let window = window.clone();
            tasks.spawn(async move {
                let name = if client.server == RAFT { Some(client.lease_name().await?) } else { None };
                let mut writer = Writer { client, connection: None, node, name };
                loop {
                    let Some(Job { key, request, in_flight }) = work.lock().await.recv().await else { return Ok(()) };
                    let (bytes, start) = (request.body.len(), Instant::now());
                    on_done(writer.write(&key, request).await?);
                    window.send_modify(|window| {
                        window.used -= bytes;
                        window.pace.record(in_flight, start.elapsed());
                    });
                }
            });
        }
        Self { queue, window, tasks }
    }

    /// Queues a write for the next idle writer, once the window has room. Fails as soon as any writer has failed.
    async fn submit(&mut self, key: String, request: Request) -> Result<(), Error> {
        let (window, queue) = (&self.window, &self.queue);
        let queued = async {
            drop(window.subscribe().wait_for(|window| window.used < window.pace.bytes()).await);
            window.send_modify(|window| window.used += request.body.len());
            let in_flight = window.borrow().used;
            queue.send(Job { key, request, in_flight }).await
        };
        tokio::select! {
            biased;
            Some(result) = self.tasks.join_next() => result.expect("a writer does not panic"),
            Ok(()) = queued => Ok(()),
        }
    }

    async fn finish(mut self) -> Result<(), Error> {
        drop(self.queue);
        while let Some(result) = self.tasks.join_next().await {
            result.expect("a writer does not panic")?;
        }
        Ok(())
    }
}

struct Writer {
    client: Client,
    /// With the address of its node.
    connection: Option<(String, Connection)>,
    /// Index of the node that receives the writes or names their leader, modulo the number of nodes.
    node: usize,
    /// `None` for a replica-node, which has no idempotency keys.
    name: Option<ClientName>,
}

impl Writer {
    /// Sends a write, and retries it with the same idempotency key until the timeout has passed and every node has been tried.
    async fn write(&mut self, key: &str, mut request: Request) -> Result<Done, Error> {
        let is_raft = self.name.is_some();
        let (timeout, pauses) =
            if is_raft { (self.client.timeout, RECONNECT) } else { (REPLICA_TIMEOUT, WAIT_PAUSE..=WAIT_PAUSE) };
        let (end, mut backoff) = (Instant::now() + timeout, Backoff::new(pauses));
        let done = if request.method == Method::DELETE { Done::Deleted } else { Done::Written };
        // The first error that left the outcome of the write unknown. This error is reported if all attempts fail.
        let mut unknown = None;
        request.idempotency_key = self.name.as_mut().map(ClientName::next_key);
        let last_node = self.node + self.client.nodes().len() - 1;
        loop {
            let result = self.send(&request).await;
            if !result.as_ref().is_ok_and(|answer| answer.status.as_u16() < 500) {
                (self.connection, self.node) = (None, self.node + 1);
            }
            let (is_answered, error) = match (result, &mut self.name) {
                (Ok(answer), _) if answer.status.is_success() => return Ok(done),
                (Ok(answer), None) if answer.status == StatusCode::NOT_FOUND && done == Done::Deleted => {
                    return Ok(done);
                }
                (Ok(answer), None) if answer.status == StatusCode::PRECONDITION_FAILED => return Ok(Done::Kept),
                // The cluster rejected the idempotency key, so retry under a new client name. The write may then be applied twice, which is
                // harmless because it is unconditional.
                (Ok(answer), Some(name)) if is_idempotency_key_rejected(&answer) && Instant::now() < end => {
                    self.client.renew_name(name).await?;
                    request.idempotency_key = Some(name.next_key());
                    continue;
                }
                (Ok(answer), Some(_)) => (true, Error::of_store(&answer, &request.path)),
                (Ok(answer), None) => {
                    (true, Error::of(&answer, |why| format!("the leader rejected the key {}: {why}", escaped(key))))
                }
                (Err(Error::Connection(error)), Some(_)) => (false, Error::of_write(error)),
                (Err(error), _) => (false, error),
            };
            if is_answered && !error.is_temporary() {
                return Err(error);
            } else if Instant::now() >= end && self.node > last_node {
                return Err(unknown.unwrap_or(error));
            } else if is_raft && error.is_outcome_unknown() && error.is_temporary() {
                unknown.get_or_insert(error);
            }
            backoff.wait().await;
        }
    }

    async fn send(&mut self, request: &Request) -> Result<Response, Error> {
        let Self { client, connection, node, name } = self;
        let node = &client.nodes()[*node % client.nodes().len()];
        let (addr, connection) = if let Some(connection) = connection {
            connection
        } else {
            let addr = if name.is_some() { node.clone() } else { client.leader_known_to(node).await? };
            let opened = client.connect(&addr).await?;
            connection.insert((addr, opened))
        };
        let request = request.clone().with_parameter(&timeout_parameter(client.timeout));
        let timeout = client.timeout + ANSWER_MARGIN;
        Ok(client.upload(addr, request.body.len(), timeout, |timeout| request.send(connection, timeout)).await?)
    }
}
