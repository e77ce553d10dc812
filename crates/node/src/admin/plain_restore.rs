//! Restores a backup with ordinary writes, into a cluster that has a member from before data format 4.
//!
//! Clients see each write, and the counts of writes start again. The whole restore is safe to repeat.

use hyper::body::Bytes;
use hyper::{Method, StatusCode};
use netbelt_client::http::RESUME_TIME;
use netbelt_client::request::Request;
use netbelt_client::{Client, Error, Lifetime, Status, Statuses};
use netbelt_protocols::defaults::{MAX_LIST_LIMIT, MAX_VALUE_BYTES, RECONNECT};
use netbelt_protocols::kv::backup::Header;
use netbelt_protocols::kv::record::Item;
use tokio::time::sleep;

use super::backup::{Backup, RestoreError};
use super::batch;
use super::retries::{Retries, may_pass};
use super::writers::{Batches, Done, OnDone, Writers};

/// The keys in the first page of a listing. Later pages follow the measured size of the keys.
const FIRST_PAGE_KEYS: usize = 1000;
const PAGE_BYTES: usize = 1 << 20;
/// The JSON around a listed key.
const LISTED_BYTES: usize = 128;

/// What must happen before the keys are written.
pub(super) struct Preparation {
    /// The memory that the backup needs.
    pub(super) memory: u64,
    pub(super) has_leases: bool,
    pub(super) header: Header,
    pub(super) force: bool,
}

pub(super) async fn run(
    client: &Client,
    statuses: &Statuses,
    backup: &mut Backup,
    Preparation { memory, has_leases, header, force }: Preparation,
    on_done: &OnDone,
) -> Result<(), RestoreError> {
    let has_transactions = statuses.values().flatten().any(|status| status.raft().data_format >= 3);
    if has_leases || force && has_transactions && !client.leases().await?.is_empty() {
        let why = "a member is too old for a restore with leases, so nothing was restored. Upgrade all nodes first";
        return Err(Error::Rejected(StatusCode::CONFLICT.as_u16(), why.to_owned()).into());
    }
    check_items(client, statuses, backup, memory).await?;
    tracing::warn!(
        "a member has an older netbelt, so clients can see a part of the keys. If the restore fails, repeat it with --force"
    );
    if !is_own_backup(statuses, header) {
        client.skip_versions(header.version).await?;
    }
    let start = |done| Sink::start(client, has_transactions, done, on_done);
    if force {
        delete_others(client, backup, start(Done::Deleted)).await?; // first, because a full store has no room for both
    }
    backup.rewind()?;
    let mut sink = start(Done::Written);
    while let Some(Item { key, record }) = backup.next_item()? {
        sink.put(&key, &record.current.value).await?;
    }
    Ok(sink.finish().await?)
}

/// Returns true if the backup is from this cluster's past. It then needs no skip, which the oldest members cannot apply.
fn is_own_backup(statuses: &Statuses, backup: Header) -> bool {
    let Some(cluster) = backup.cluster.map(|cluster| format!("{cluster:016x}")) else { return false };
    let has_passed =
        |status: &Status| status.cluster_id.as_ref() == Some(&cluster) && status.version >= Some(backup.version);
    statuses.values().flatten().any(has_passed)
}

/// A cluster before format 3 has no transactions, and takes one request for each key.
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
            Self::Transactions(batches) => batches.add(batch::put(key, value)).await,
            Self::Keys(writers) if value.len() <= MAX_VALUE_BYTES => {
                writers.submit(String::new(), Request::post("/kv", &Lifetime::Unlimited.put(key, value))).await
            }
            // Only a transaction takes such a value. The cluster may have switched since it reported its format.
            Self::Keys(writers) => writers.submit(String::new(), batch::transaction(&[batch::put(key, value)])).await,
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
async fn check_items(
    client: &Client,
    statuses: &Statuses,
    backup: &mut Backup,
    needed: u64,
) -> Result<(), RestoreError> {
    backup.rewind()?;
    while let Some(Item { key, record }) = backup.next_item()? {
        if str::from_utf8(&key).and(str::from_utf8(&record.current.value)).is_err() {
            check_binary(client).await?;
            break;
        }
    }
    let limits = statuses.values().flatten().filter_map(|status| status.raft().max_data_bytes);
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

/// Deletes the cluster's keys that are not in the backup, by comparing the two sorted key lists.
async fn delete_others(client: &Client, backup: &mut Backup, mut sink: Sink) -> Result<(), RestoreError> {
    backup.rewind()?;
    let mut kept = backup.next_item()?;
    let mut after: Option<Bytes> = None;
    let mut limit = FIRST_PAGE_KEYS;
    loop {
        let (keys, has_more) = list(client, &sink, after.as_deref(), limit).await?;
        for key in &keys {
            while kept.as_ref().is_some_and(|kept| kept.key < key) {
                kept = backup.next_item()?;
            }
            if kept.as_ref().is_none_or(|kept| kept.key != key) {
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
