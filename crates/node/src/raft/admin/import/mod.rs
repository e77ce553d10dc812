//! Copies a running etcd into a cluster at one revision, and can follow it afterwards.
//!
//! The keys take two passes. The first one checks and counts them. The second one is an upload, so the cluster gets all
//! keys or none. It [skips](netbelt_wire::versions) the revisions of etcd, which its clients then find compacted.

mod error;
mod grpc;
mod leases;
mod source;
mod spool;
mod target;

use std::collections::BTreeSet;
use std::mem;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

pub use error::ImportError;
pub use grpc::Endpoint;
use leases::Leases;
use netbelt_base::helpers::unix_time;
use netbelt_client::Client;
use netbelt_client::tls::Certified;
use netbelt_protocols::kv::Versioned;
use netbelt_protocols::kv::leases::{LeaseId, SavedLease};
use netbelt_protocols::kv::record::{Item, Record};
use netbelt_protocols::kv::staging::Scope;
use netbelt_wire::versions::skip_target;
use serde::Serialize;
pub use source::Access;
use source::Source;
use spool::{Spool, Spooled};
use target::{Batch, Target, check_size};

use super::upload::{Census, Upload};
use crate::bulk::writers::{OnDone, leader_first};
use crate::raft::etcd::messages::{Event, KeyValue};

#[derive(Clone, Copy, Debug, Default, Serialize)]
pub struct Progress {
    /// The number of keys that were sent, of the `total` at the first revision. The cluster is unchanged until all are sent.
    pub keys: u64,
    pub total: u64,
    pub leases: usize,
    /// The number of puts and deletions after the first revision.
    pub changes: u64,
    /// The last revision of etcd that the cluster has completely. `None` before the commit.
    pub revision: Option<i64>,
}

/// Copies etcd into the cluster, which must be empty, or with `force` loses its keys and leases. Calls `report` from the
/// start of the upload on.
///
/// With `switch`, the import follows etcd until that future is ready, and then up to the revision that etcd has at that moment.
pub async fn run(
    client: &Client,
    access: Access,
    force: bool,
    switch: Option<impl Future<Output = ()>>,
    report: &dyn Fn(Progress),
) -> Result<Progress, ImportError> {
    let has_certificate = access.identity.is_some();
    let source = Source::new(access)?;
    let statuses = client.statuses().await;
    let client = &leader_first(client, &statuses);
    let mut target = Target::new(client);
    let (cluster_id, has_keys) = target.inspect().await?;
    let start = source.header().await?;
    if cluster_id == start.cluster_id {
        return Err(ImportError::SameCluster);
    } else if has_keys && !force {
        return Err(ImportError::NotEmpty);
    }
    let presents_certificate = |certified: &dyn Certified| certified.config().client_auth_cert_resolver.has_certs();
    let is_protected = client.keyring.as_ref().is_some_and(|keys| keys.certified().is_none_or(presents_certificate));
    let has_users = source.has_users().await?;
    if !client.users().await.is_ok_and(|users| users.enabled) {
        warn_of_lost_protection(has_users, has_certificate, is_protected);
    } else if has_users {
        tracing::warn!("etcd's users and roles are not imported, and those of this cluster stay");
    }
    let Checked { census, lease_ids, spooled } = check(&source, start.revision).await?;
    let own_leases = target.leases().await?;
    // An upload into an empty cluster would not replace such a lease, and would omit its locks.
    if !force && !own_leases.is_disjoint(&lease_ids) {
        return Err(ImportError::NotEmpty);
    }
    if has_keys && !own_leases.is_subset(&lease_ids) {
        target.check_locks(&lease_ids).await?;
    }
    let leases = Leases::new(&source, client);
    let saved = leases.read(lease_ids).await?;
    let progress = Progress { total: census.keys, leases: saved.len(), ..Progress::default() };
    let mut import = Import { source: &source, leases: &leases, target, batch: Batch::default(), progress, report };

    let sent = Arc::new(AtomicU64::new(0));
    let skipped = skip_target(start.revision.cast_unsigned(), unix_time());
    let counter = Arc::clone(&sent);
    let on_done: OnDone = Arc::new(move |_| _ = counter.fetch_add(1, Ordering::Relaxed));
    let scope = if force { Scope::All } else { Scope::Empty };
    let upload = Upload::begin(client, &statuses, (census, saved.len()), scope, skipped, &on_done).await?;
    import.copy(upload, &sent, &saved, start.revision, spooled).await?;

    let work = async {
        if let Some(switch) = switch {
            tokio::select! {
                result = import.follow(start.revision, switch) => result?,
                Err(error) = leases.keep_updating() => return Err(error),
            }
            import.progress.leases = leases.update().await?;
            leases.revoke_ended().await?;
        }
        if let Some(last) = import.progress.revision.map(i64::cast_unsigned).filter(|last| *last >= skipped) {
            client.skip_versions(last).await?;
        }
        leases.read_long().await
    };
    let long_leases = tokio::select! {
        result = work => result?,
        Err(error) = leases.keep_renewing() => return Err(error),
    };
    leases.hand_over(&long_leases).await?;
    Ok(import.progress)
}

fn warn_of_lost_protection(has_users: bool, has_certificate: bool, has_key: bool) {
    const USERS: &str = "etcd has users and roles, which only a restore of its snapshot takes";
    const OPEN: &str = "every client that reaches this cluster can read and write all keys. Start its nodes with --key-file, or enable users";
    match (has_users, has_key) {
        (true, true) => tracing::warn!(
            "{USERS}: their passwords stop working, and every client with the token or a trusted certificate can read and write all \
             keys. Add users with raft-ctl user"
        ),
        (true, false) => tracing::warn!("{USERS}: {OPEN}"),
        (false, false) if has_certificate => tracing::warn!("etcd's clients have certificates, but {OPEN}"),
        (false, _) => {}
    }
}

/// The result of the first pass.
struct Checked {
    census: Census,
    /// The leases of etcd, and those of the keys, which may have ended since.
    lease_ids: BTreeSet<i64>,
    /// The keys, if there is room for them.
    spooled: Option<Spooled>,
}

async fn check(source: &Source, revision: i64) -> Result<Checked, ImportError> {
    let mut pages = source.pages(revision);
    let mut spool = Spool::new();
    let mut census = Census::default();
    let mut lease_ids = source.leases().await?;
    while let Some(page) = pages.next().await? {
        for kv in &page {
            check_size(kv)?;
            census.count(&kv.key, &record(kv));
            lease_ids.extend(LeaseId::new(kv.lease).map(LeaseId::get));
        }
        spool = spool.and_then(|spool| spool.with(page));
    }
    let spooled = spool.and_then(Spool::into_pages);
    let spooled =
        spooled.inspect_err(|error| tracing::debug!("cannot keep the keys, so they are read again: {error}")).ok();
    Ok(Checked { census, lease_ids, spooled })
}

/// The record has etcd's revisions as its versions.
fn record(kv: &KeyValue) -> Record {
    Record {
        current: Versioned { value: kv.value.clone(), version: kv.mod_revision.cast_unsigned() },
        created: kv.create_revision.cast_unsigned(),
        writes: kv.version.cast_unsigned(),
        lease: LeaseId::new(kv.lease),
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
    /// `sent` counts the keys that `upload` has staged.
    async fn copy(
        &mut self,
        mut upload: Upload<'_>,
        sent: &AtomicU64,
        leases: &[SavedLease],
        revision: i64,
        mut spooled: Option<Spooled>,
    ) -> Result<(), ImportError> {
        (self.report)(self.progress);
        for lease in leases {
            upload.add_lease(*lease).await?;
        }
        let mut pages = self.source.pages(revision);
        let unreadable = |error: std::io::Error| ImportError::Spool(std::env::temp_dir(), error);
        loop {
            let page = match &mut spooled {
                Some(spooled) => spooled.next_page().map_err(unreadable)?,
                None => pages.next().await?,
            };
            let Some(page) = page else { break };
            for kv in page {
                upload.add_key(Item { record: record(&kv), key: kv.key }).await?;
                let keys = sent.load(Ordering::Relaxed);
                if mem::replace(&mut self.progress.keys, keys) != keys {
                    (self.report)(self.progress);
                }
            }
        }
        self.progress.keys = self.progress.total;
        (self.report)(self.progress);
        upload.commit().await?;
        self.leases.record(leases);
        self.progress.revision = Some(revision);
        (self.report)(self.progress);
        Ok(())
    }

    /// Revisions that have already arrived share a request, and each gets a version of its own.
    async fn follow(&mut self, mut revision: i64, switch: impl Future<Output = ()>) -> Result<(), ImportError> {
        let source = self.source;
        let mut revisions = source.revisions_after(revision);
        let mut switch = pin!(switch);
        let mut last = None;
        while last.is_none_or(|last| revision < last) {
            let switched = async { if last.is_some() { std::future::pending().await } else { switch.as_mut().await } };
            let has_writes = !self.batch.changes.is_empty();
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
        let kvs: Vec<_> = events.into_iter().filter_map(|event| event.kv).collect();
        let checked = kvs.iter().try_for_each(check_size);
        if checked.is_err() || self.target.is_enough(&self.batch) || !self.batch.has_room_for(&kvs) {
            self.flush().await?;
            checked?;
        }
        if kvs.len() > 1 && !self.batch.has_room_for(&kvs) {
            tracing::warn!("revision {revision} changes {} keys, and takes several versions", kvs.len());
        }
        for kv in kvs {
            if !self.batch.has_room_for(std::slice::from_ref(&kv)) {
                self.flush().await?;
            }
            self.batch.add(kv);
            self.progress.changes += 1;
        }
        self.progress.revision = Some(revision);
        Ok(())
    }

    async fn flush(&mut self) -> Result<(), ImportError> {
        let batch = mem::take(&mut self.batch);
        if !batch.changes.is_empty() {
            self.leases.copy(batch.changes.iter().filter_map(|change| change.lease).map(LeaseId::get)).await?;
            self.target.write(batch).await?;
        }
        (self.report)(self.progress);
        Ok(())
    }
}
