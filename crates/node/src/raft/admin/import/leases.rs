//! Gives the cluster the leases of etcd, with the same ids. Their owners still renew them at etcd, so the import renews the copies.
//!
//! A copy is renewed until etcd has ended its lease, and then runs out or is revoked at the switch. The deletions of its keys
//! arrive earlier, through the watch. At the end, each copy gets the time that remains in etcd.

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::sync::MutexGuard;
use std::time::Duration;

use futures_util::future::try_join_all;
use futures_util::{StreamExt, TryStreamExt, stream};
use netbelt_client::Client;
use netbelt_os::lock::Mutex;
use netbelt_protocols::kv::leases::{LeaseId, SavedLease};
use tokio::time::{Instant, sleep};

use super::error::ImportError;
use super::source::Source;
use super::target::Target;

const LIST_INTERVAL: Duration = Duration::from_secs(1);
const RENEW_INTERVAL: Duration = Duration::from_millis(100);
/// The number of concurrent requests.
const WORKERS: usize = 32;
/// The time of a lease that has ended in etcd after the revision that is being copied. It covers the writing of its keys.
const ENDED_TTL: Duration = Duration::from_secs(10);
/// The time in which the owner of a lease can move to the cluster, unless the lease is shorter.
const MOVE_TIME: Duration = Duration::from_secs(30);

pub(super) struct Leases<'a> {
    source: &'a Source,
    client: &'a Client,
    /// The time to live of each copy, and when it is renewed next.
    copies: Mutex<BTreeMap<i64, (Duration, Instant)>>,
    /// The copies whose leases have ended in etcd, and when they run out.
    ended: Mutex<BTreeMap<i64, Instant>>,
}

impl<'a> Leases<'a> {
    pub(super) const fn new(source: &'a Source, client: &'a Client) -> Self {
        Self { source, client, copies: Mutex::new(BTreeMap::new()), ended: Mutex::new(BTreeMap::new()) }
    }

    fn copies(&self) -> MutexGuard<'_, BTreeMap<i64, (Duration, Instant)>> {
        self.copies.lock()
    }

    fn ended(&self) -> MutexGuard<'_, BTreeMap<i64, Instant>> {
        self.ended.lock()
    }

    /// Returns the leases of etcd with the times that their copies must get.
    pub(super) async fn read(&self, ids: BTreeSet<i64>) -> Result<Vec<SavedLease>, ImportError> {
        let read = |id: LeaseId| async move {
            let [ttl, remaining] = self.source.lease_times(id.get()).await?.unwrap_or([ENDED_TTL; 2]);
            Ok(SavedLease { id, ttl, remaining: remaining.max(MOVE_TIME).min(ttl), ends_with_keys: false })
        };
        stream::iter(ids.into_iter().filter_map(LeaseId::new)).map(read).buffer_unordered(WORKERS).try_collect().await
    }

    /// Records that the cluster has just got these leases.
    pub(super) fn record(&self, leases: &[SavedLease]) {
        let now = Instant::now();
        self.copies().extend(leases.iter().map(|lease| (lease.id.get(), (lease.ttl, now + lease.remaining / 4))));
    }

    /// Makes sure that the cluster has these leases.
    pub(super) async fn copy(&self, ids: impl Iterator<Item = i64>) -> Result<(), ImportError> {
        let missing = ids.filter(|id| !self.copies().contains_key(id)).collect();
        let leases = self.read(missing).await?;
        Target::new(self.client).set_leases(&leases).await?;
        self.record(&leases);
        Ok(())
    }

    /// Copies the new leases of etcd, also those without keys, and forgets the ended ones. Returns the number of leases.
    pub(super) async fn update(&self) -> Result<usize, ImportError> {
        self.ended().retain(|_, end| *end > Instant::now());
        let listed = self.source.leases().await?;
        let unlisted: Vec<_> = self.copies().keys().copied().filter(|id| !listed.contains(id)).collect();
        // The list is that of one member, and can be stale.
        self.for_each(&unlisted, async |_, id| {
            if self.source.lease_times(id).await?.is_none() {
                let copy = self.copies().remove(&id);
                self.ended().extend(copy.map(|(ttl, _)| (id, Instant::now() + ttl)));
            }
            Ok(())
        })
        .await?;
        self.copy(listed.iter().copied()).await?;
        Ok(listed.len())
    }

    /// Revokes the copies of ended leases, which their owners could otherwise renew after the switch.
    pub(super) async fn revoke_ended(&self) -> Result<(), ImportError> {
        let ended: Vec<_> = self.ended().keys().copied().filter(|id| !self.copies().contains_key(id)).collect();
        self.for_each(&ended, async |target, id| Ok(target.revoke(id).await?)).await
    }

    pub(super) async fn keep_updating(&self) -> Result<Infallible, ImportError> {
        loop {
            sleep(LIST_INTERVAL).await;
            self.update().await?;
        }
    }

    pub(super) async fn keep_renewing(&self) -> Result<Infallible, ImportError> {
        loop {
            sleep(RENEW_INTERVAL).await;
            self.renew(Duration::ZERO).await?;
        }
    }

    /// Reads the leases whose copies a keep-alive would give too much time.
    pub(super) async fn read_long(&self) -> Result<Vec<SavedLease>, ImportError> {
        let long = self.copies().iter().filter(|(_, (ttl, _))| *ttl > MOVE_TIME).map(|(id, _)| *id).collect();
        self.read(long).await
    }

    /// Gives the copies their final times. `long` is from [`Self::read_long`], and nothing may renew them afterwards.
    pub(super) async fn hand_over(&self, long: &[SavedLease]) -> Result<(), ImportError> {
        self.renew(MOVE_TIME).await?;
        Ok(Target::new(self.client).set_leases(long).await?)
    }

    /// Renews the copies that are due, and those with a TTL of at most `short`. Fails if one has ended early, because its keys are then lost.
    async fn renew(&self, short: Duration) -> Result<(), ImportError> {
        let now = Instant::now();
        let due: Vec<_> =
            self.copies().iter().filter(|(_, (ttl, next))| *next <= now || *ttl <= short).map(|(id, _)| *id).collect();
        self.for_each(&due, async |target, id| {
            let is_alive = target.keep_alive(id).await?;
            if !is_alive && self.source.lease_times(id).await?.is_some() {
                return Err(ImportError::LeaseEnded(id));
            }
            let mut copies = self.copies();
            match copies.get_mut(&id) {
                Some((ttl, next)) if is_alive => *next = Instant::now() + *ttl / 4,
                Some(_) | None => drop(copies.remove(&id)),
            }
            Ok(())
        })
        .await
    }

    async fn for_each(
        &self,
        ids: &[i64],
        job: impl AsyncFn(&mut Target<'a>, i64) -> Result<(), ImportError>,
    ) -> Result<(), ImportError> {
        let worker = async |ids: &[i64]| {
            let mut target = Target::new(self.client);
            for id in ids {
                job(&mut target, *id).await?;
            }
            Ok(())
        };
        // Each worker opens a connection, which is not worth it for a single request.
        try_join_all(ids.chunks(ids.len().div_ceil(WORKERS).max(4)).map(worker)).await.map(drop)
    }
}
