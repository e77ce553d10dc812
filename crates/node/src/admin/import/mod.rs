//! Copies a running etcd into a cluster at one revision, and can follow it afterwards.
//!
//! The keys take two passes. The first pass checks that all of them fit, so that a failure of that kind changes nothing. Before the first key
//! is written, the cluster [skips](netbelt_protocols::kv::versions) the revisions of etcd, which its clients then find compacted.

mod error;
mod grpc;
mod leases;
mod source;
mod spool;
mod target;

use std::mem;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use netbelt_protocols::kv::store::KEY_MEMORY;
use serde::Serialize;

use super::batch;
use super::writers::{Batches, Done, OnDone, Writers, leader_first};
use crate::http::etcd::messages::{Event, EventType, KeyValue};
pub use error::ImportError;
pub use grpc::Endpoint;
use leases::Leases;
use netbelt_client::{Client, Statuses};
pub use source::Access;
use source::Source;
use spool::{Spool, Spooled};
use target::{Batch, Target, check_size, lock_of};

#[derive(Clone, Copy, Debug, Default, Serialize)]
pub struct Progress {
    /// The number of keys that were copied, of the `total` at the first revision.
    pub keys: u64,
    pub total: u64,
    pub leases: usize,
    /// The number of puts and deletions after the first revision.
    pub changes: u64,
    /// The last revision of etcd that the cluster has completely. `None` during the copy.
    pub revision: Option<i64>,
}

/// Copies etcd into the cluster, which must be empty, or with `force` loses its keys. Calls `report` before the first write and after each.
///
/// With `switch`, the import follows etcd until that future is ready, and then up to the revision that etcd has at that moment.
pub async fn run(
    client: &Client,
    access: Access,
    force: bool,
    switch: Option<impl Future<Output = ()>>,
    report: &dyn Fn(Progress),
) -> Result<Progress, ImportError> {
    let source = Source::new(access)?;
    let statuses = client.statuses().await;
    let client = &leader_first(client, &statuses);
    let mut target = Target::new(client);
    let ((cluster_id, has_keys), start) = (target.inspect().await?, source.header().await?);
    if cluster_id == start.cluster_id {
        return Err(ImportError::SameCluster);
    } else if has_keys && !force {
        return Err(ImportError::NotEmpty);
    }
    let (total, spooled) = check(&statuses, &source, start.revision).await?;
    let progress = Progress { total, ..Progress::default() };
    let skipped = client.skip_versions(start.revision.cast_unsigned()).await?;
    report(progress);
    if has_keys {
        target.delete_all().await?;
    }
    let leases = Leases::new(&source, client);
    let mut import = Import { source: &source, leases: &leases, target, batch: Batch::default(), progress, report };
    let work = async {
        import.copy(client, start.revision, spooled).await?;
        if let Some(switch) = switch {
            tokio::select! {
                result = import.follow(start.revision, switch) => result?,
                Err(error) = leases.keep_updating() => return Err(error),
            }
            import.progress.leases = leases.update().await?;
            leases.revoke_ended().await?;
        }
        leases.renew(None).await
    };
    tokio::select! {
        result = work => result?,
        Err(error) = leases.keep_renewing() => return Err(error),
    }
    if let Some(last) = import.progress.revision.map(i64::cast_unsigned).filter(|last| *last >= skipped) {
        client.skip_versions(last).await?;
    }
    Ok(import.progress)
}

/// Returns the number of keys at `revision`, and their pages if there is room for them. Fails if they do not fit into the cluster.
async fn check(statuses: &Statuses, source: &Source, revision: i64) -> Result<(u64, Option<Spooled>), ImportError> {
    let mut spool = Spool::new();
    let (mut pages, mut count, mut needed) = (source.pages(revision), 0, 0);
    while let Some(page) = pages.next().await? {
        page.iter().try_for_each(check_size)?;
        count += page.len() as u64;
        needed += page.iter().map(|kv| (KEY_MEMORY + kv.key.len() + kv.value.len()) as u64).sum::<u64>();
        spool = spool.and_then(|spool| spool.with(page));
    }
    let spooled = spool.and_then(Spool::into_pages);
    let spooled =
        spooled.inspect_err(|error| tracing::debug!("cannot keep the keys, so they are read again: {error}")).ok();
    match statuses.values().flatten().filter_map(|status| status.json["maxDataBytes"].as_u64()).max() {
        Some(limit) if needed > limit => Err(ImportError::TooLarge { needed, limit }),
        Some(_) | None => Ok((count, spooled)),
    }
}

struct Import<'a> {
    source: &'a Source,
    leases: &'a Leases<'a>,
    target: Target<'a>,
    batch: Batch,
    /// Includes `batch`, so it is reported only when that is empty.
    progress: Progress,
    report: &'a dyn Fn(Progress),
}

impl Import<'_> {
    /// Writes the keys concurrently. Only the contenders for locks need an order.
    async fn copy(&mut self, client: &Client, revision: i64, mut spooled: Option<Spooled>) -> Result<(), ImportError> {
        let (mut pages, mut contenders) = (self.source.pages(revision), Vec::new());
        let unreadable = |error: std::io::Error| ImportError::File(std::env::temp_dir(), error.to_string());
        let copied = Arc::new(AtomicU64::new(0));
        let counter = Arc::clone(&copied);
        let on_done: OnDone = Arc::new(move |_| _ = counter.fetch_add(1, Ordering::Relaxed));
        let mut batches = Batches::new(Writers::start(client, Done::Written, &on_done));
        loop {
            let page = match &mut spooled {
                Some(spooled) => spooled.next_page().map_err(unreadable)?,
                None => pages.next().await?,
            };
            let Some(page) = page else { break };
            self.leases.copy(page.iter().map(|kv| kv.lease)).await?;
            for kv in page {
                if lock_of(&kv).is_some() {
                    contenders.push(kv);
                } else {
                    batches.add(batch::put(&kv.key, &kv.value, kv.lease)).await?;
                }
                let keys = copied.load(Ordering::Relaxed);
                if mem::replace(&mut self.progress.keys, keys) != keys {
                    (self.report)(self.progress);
                }
            }
        }
        batches.finish().await?;
        self.progress.keys = copied.load(Ordering::Relaxed);
        contenders.sort_by_key(|kv| kv.create_revision);
        for kv in contenders {
            self.add(kv, false).await?;
            self.progress.keys += 1;
        }
        self.progress.leases = self.leases.update().await?;
        self.progress.revision = Some(revision);
        self.flush().await
    }

    /// Revisions that have already arrived share a transaction, so the cluster goes through a subset of etcd's states.
    async fn follow(&mut self, mut revision: i64, switch: impl Future<Output = ()>) -> Result<(), ImportError> {
        let source = self.source;
        let (mut revisions, mut switch, mut last) = (source.revisions_after(revision), pin!(switch), None);
        while last.is_none_or(|last| revision < last) {
            let switched = async { if last.is_some() { std::future::pending().await } else { switch.as_mut().await } };
            let has_writes = !self.batch.writes.is_empty();
            tokio::select! {
                biased;
                () = switched => last = Some(self.source.header().await?.revision),
                next = revisions.next() => {
                    let (number, events) = next?;
                    self.add_revision(number, events).await?;
                    revision = number;
                }
                () = tokio::task::yield_now(), if has_writes => self.flush().await?,
            }
        }
        self.flush().await
    }

    async fn add_revision(&mut self, revision: i64, events: Vec<Event>) -> Result<(), ImportError> {
        let (kinds, kvs): (Vec<_>, Vec<_>) =
            events.into_iter().map(|event| (event.r#type, event.kv.unwrap_or_default())).unzip();
        let checked = kvs.iter().try_for_each(check_size);
        if checked.is_err() || self.target.is_enough(&self.batch) || !self.batch.has_room_for(kvs.iter()) {
            self.flush().await?;
            checked?;
        }
        if kvs.len() > 1 && !self.batch.has_room_for(kvs.iter()) {
            tracing::warn!("revision {revision} changes {} keys, and takes several transactions", kvs.len());
        }
        for (kind, kv) in kinds.into_iter().zip(kvs) {
            self.add(kv, kind == EventType::Delete).await?;
            self.progress.changes += 1;
        }
        self.progress.revision = Some(revision);
        Ok(())
    }

    async fn add(&mut self, kv: KeyValue, is_deleted: bool) -> Result<(), ImportError> {
        if !self.batch.has_room_for([&kv].into_iter()) {
            self.flush().await?;
        }
        self.batch.add(kv, is_deleted);
        Ok(())
    }

    async fn flush(&mut self) -> Result<(), ImportError> {
        let batch = mem::take(&mut self.batch);
        if !batch.writes.is_empty() {
            self.leases.copy(batch.writes.values().flatten().map(|kv| kv.lease)).await?;
            self.target.write(&batch).await?;
        }
        (self.report)(self.progress);
        Ok(())
    }
}
