//! Sends many independent writes concurrently, with as many bytes in flight as the link carries.

use std::sync::Arc;
use std::time::Duration;

use hyper::StatusCode;
use netbelt_base::backoff::Backoff;
use netbelt_client::http::RESUME_TIME;
use netbelt_client::http::connection::{Client as Connection, Response};
use netbelt_client::request::{ANSWER_MARGIN, Request, is_idempotency_key_rejected, parse, timeout_parameter};
use netbelt_client::{Client, ClientError, ClientName, Error, RAFT, Statuses};
use netbelt_wire::defaults::{RECONNECT, RESTORE_WRITERS, WAIT_PAUSE};
use serde::{Deserialize, Serialize};
use tokio::sync::{Mutex, mpsc, watch};
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::part_size::PartSize;
use super::retries::{Retries, may_pass};

/// Maximum size of a transaction with several writes. Those of all writers together fill 100 Mbit/s at 400 ms.
const MAX_BATCH_BYTES: usize = 128 << 10;
/// The window holds at least this many transactions. They then grow with the TCP windows of the writers, which start small.
const MIN_BATCHES: usize = 32;
/// How long a write to a replica-node is retried. This is longer than a failover, which takes about one election timeout.
const REPLICA_TIMEOUT: Duration = Duration::from_secs(30);

/// What has happened to one key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Done {
    Written,
    Deleted,
    Kept,
}

/// The answer of a replica-node to a batch.
#[derive(Default, Deserialize, Serialize)]
pub(crate) struct Counts {
    pub(crate) written: usize,
    pub(crate) deleted: usize,
    pub(crate) kept: usize,
}

pub type OnDone = Arc<dyn Fn(Done) + Send + Sync>;

/// Returns a client that tries the leader first. The writes would cross another link if a follower forwarded them.
pub(crate) fn leader_first(client: &Client, statuses: &Statuses) -> Client {
    let mut nodes = client.nodes().to_vec();
    nodes.sort_by_key(|node| match statuses.get(node) {
        Some(Ok(status)) => u8::from(status.role != "leader"),
        Some(Err(_)) | None => 2,
    });
    client.for_nodes(nodes)
}

struct Job {
    request: Request,
    /// The number of keys that the request changes.
    keys: usize,
    /// The bytes of this request, and of those that it waits behind.
    in_flight: usize,
}

/// The bytes of the submitted writes that are not done, and their limit.
struct Window {
    used: usize,
    pace: PartSize,
}

/// Concurrent writers, each with its own connection.
pub(crate) struct Writers {
    queue: mpsc::Sender<Job>,
    window: watch::Sender<Window>,
    tasks: JoinSet<Result<(), Error>>,
}

impl Writers {
    /// Calls `on_done` for each key.
    pub(crate) fn start(client: &Client, on_done: &OnDone) -> Self {
        let (queue, work) = mpsc::channel::<Job>(RESTORE_WRITERS);
        let window = watch::Sender::new(Window { used: 0, pace: PartSize::new() });
        let work = Arc::new(Mutex::new(work));
        let mut tasks = JoinSet::new();
        for _ in 0..RESTORE_WRITERS {
            let client = client.clone();
            let work = Arc::clone(&work);
            let on_done = Arc::clone(on_done);
            let window = window.clone();
            tasks.spawn(async move {
                let name = if client.server == RAFT { Some(client.lease_name().await?) } else { None };
                let mut writer = Writer { client, connection: None, node: 0, name };
                loop {
                    let Some(Job { request, keys, in_flight }) = work.lock().await.recv().await else {
                        return Ok(());
                    };
                    let bytes = request.body.len();
                    let start = Instant::now();
                    let answer = writer.write(request).await?;
                    let Counts { written, deleted, kept } = match writer.name {
                        Some(_) => Counts { written: keys, ..Counts::default() },
                        None => parse(&answer, "a restore")?,
                    };
                    for (done, count) in [(Done::Written, written), (Done::Deleted, deleted), (Done::Kept, kept)] {
                        for _ in 0..count.min(keys) {
                            on_done(done);
                        }
                    }
                    window.send_modify(|window| {
                        window.used -= bytes;
                        window.pace.record(in_flight, start.elapsed());
                    });
                }
            });
        }
        Self { queue, window, tasks }
    }

    /// Returns the size up to which a request should combine several writes.
    pub(crate) fn batch_bytes(&self) -> usize {
        MAX_BATCH_BYTES.min(self.window.borrow().pace.bytes() / MIN_BATCHES)
    }

    /// Queues a write of this many `keys` for the next idle writer, once the window has room. Fails as soon as any writer has failed.
    pub(crate) async fn queue(&mut self, request: Request, keys: usize) -> Result<(), Error> {
        let window = &self.window;
        let queue = &self.queue;
        let queued = async {
            drop(window.subscribe().wait_for(|window| window.used < window.pace.bytes()).await);
            window.send_modify(|window| window.used += request.body.len());
            let in_flight = window.borrow().used;
            queue.send(Job { request, keys, in_flight }).await
        };
        tokio::select! {
            biased;
            Some(result) = self.tasks.join_next() => result.expect("a writer does not panic"),
            Ok(()) = queued => Ok(()),
        }
    }

    pub(crate) async fn finish(mut self) -> Result<(), Error> {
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
    /// Sends a write, and retries it with the same idempotency key until every node has been tried and the timeout has passed
    /// since the first failure. A broken or silent link has [`RESUME_TIME`].
    async fn write(&mut self, mut request: Request) -> Result<Response, Error> {
        let is_raft = self.name.is_some();
        let (timeout, pauses) =
            if is_raft { (self.client.timeout, RECONNECT) } else { (REPLICA_TIMEOUT, WAIT_PAUSE..=WAIT_PAUSE) };
        let mut backoff = Backoff::new(pauses);
        let mut retries = None;
        // The first error that left the outcome of the write unknown. This error is reported if all attempts fail.
        let mut unknown = None;
        request.idempotency_key = self.name.as_mut().map(ClientName::next_key);
        let last_node = self.node + self.client.nodes().len() - 1;
        loop {
            let was_connected = self.connection.is_some();
            let result = self.send(&request).await;
            if result.as_ref().map_or(true, |answer| matches!(answer.status.as_u16(), 408 | 500..)) {
                // A broken connection says nothing about its node, which is probably the leader.
                let is_broken = was_connected && matches!(result, Err(Error::Connection(ClientError::Lost { .. })));
                self.connection = None;
                self.node += usize::from(!is_broken);
            }
            let retries = retries.get_or_insert_with(|| Retries::start(timeout, RESUME_TIME));
            let (is_answered, error) = match (result, &mut self.name) {
                (Ok(answer), _) if answer.status.is_success() => return Ok(answer),
                // The cluster rejected the idempotency key, so retry under a new client name. The write may then be applied twice, which is
                // harmless because it is unconditional.
                (Ok(answer), Some(name))
                    if is_idempotency_key_rejected(&answer)
                        && retries.has_time_after(&Error::of(&answer, str::to_owned)) =>
                {
                    self.client.renew_name(name).await?;
                    request.idempotency_key = Some(name.next_key());
                    continue;
                }
                (Ok(answer), Some(_)) => (true, Error::of_store(&answer, &request.path)),
                (Ok(answer), None) if answer.status == StatusCode::METHOD_NOT_ALLOWED => {
                    (true, Error::of(&answer, |_| "the leader is too old for this restore. Upgrade it".to_owned()))
                }
                (Ok(answer), None) => (true, Error::of(&answer, |why| format!("the leader rejected a key: {why}"))),
                (Err(Error::Connection(error)), Some(_)) => (false, Error::of_write(error)),
                (Err(error), _) => (false, error),
            };
            if is_answered && !may_pass(&error) {
                return Err(error);
            } else if !retries.has_time_after(&error) && self.node > last_node {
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
