//! Gives the cluster the leases of etcd, with the same ids. Their owners still renew them at etcd, so the import renews the copies.
//!
//! A copy is renewed until etcd has ended its lease, and then runs out or is revoked at the switch. The deletions of its keys
//! arrive earlier, through the watch.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use futures_util::future::try_join_all;
use tokio::time::{Instant, sleep};

use super::error::ImportError;
use super::source::Source;
use super::target::Target;
use netbelt_client::Client;

const LIST_INTERVAL: Duration = Duration::from_secs(1);
const RENEW_INTERVAL: Duration = Duration::from_millis(100);
/// The number of concurrent requests.
const WORKERS: usize = 32;
/// The seconds of a lease that has ended in etcd after the revision that is being copied. They cover the writing of its keys.
const ENDED_TTL: i64 = 10;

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
        self.copies.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn ended(&self) -> MutexGuard<'_, BTreeMap<i64, Instant>> {
        self.ended.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Makes sure that the cluster has these leases.
    pub(super) async fn copy(&self, ids: impl IntoIterator<Item = i64>) -> Result<(), ImportError> {
        let mut missing: Vec<_> = ids.into_iter().filter(|id| *id != 0 && !self.copies().contains_key(id)).collect();
        missing.sort_unstable();
        missing.dedup();
        self.for_each(&missing, async |target, id| {
            let ttl = match self.source.granted_ttl(id).await? {
                Some(ttl) => ttl,
                // An earlier copy can have keys, which must not vanish before their revision.
                None => target.keep_alive(id).await?.unwrap_or(ENDED_TTL).max(1),
            };
            target.grant(id, ttl).await?;
            let ttl = Duration::from_secs(ttl.cast_unsigned());
            self.copies().insert(id, (ttl, Instant::now() + ttl / 4));
            Ok(())
        })
        .await
    }

    /// Copies the new leases of etcd, also those without keys, and forgets the ended ones. Returns the number of leases.
    pub(super) async fn update(&self) -> Result<usize, ImportError> {
        self.ended().retain(|_, end| *end > Instant::now());
        let listed = self.source.leases().await?;
        let unlisted: Vec<_> = self.copies().keys().copied().filter(|id| !listed.contains(id)).collect();
        // The list is that of one member, and can be stale.
        self.for_each(&unlisted, async |_, id| {
            if self.source.granted_ttl(id).await?.is_none() {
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
            self.renew(Some(Instant::now())).await?;
        }
    }

    /// Renews the copies that are due at `now`, or all of them. Fails if one has ended early, because its keys are then lost.
    pub(super) async fn renew(&self, now: Option<Instant>) -> Result<(), ImportError> {
        let is_due = |next: Instant| now.is_none_or(|now| next <= now);
        let due: Vec<_> = self.copies().iter().filter(|(_, (_, next))| is_due(*next)).map(|(id, _)| *id).collect();
        self.for_each(&due, async |target, id| {
            let is_alive = target.keep_alive(id).await?.is_some();
            if !is_alive && self.source.granted_ttl(id).await?.is_some() {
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
