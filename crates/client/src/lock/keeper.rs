//! Keeps the lease of a lock alive in the background, and tracks the earliest time at which it can end.

use std::sync::atomic::Ordering;
use std::time::Duration;

use hyper::{Method, StatusCode};
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{Instant, MissedTickBehavior, interval, sleep};

use crate::queue::Queue;
use crate::request::{Request, timeout_parameter};
use crate::{Client, Error, LeaseId};

/// Frequent keep-alives leave most of the time to live for an election.
const KEEP_ALIVES_PER_TTL: u32 = 5;
/// While a keep-alive is due, another node gets one after each such part of the time to live. The earlier requests stay open, so neither a
/// silent node nor a slow cluster costs the lease.
const ATTEMPTS_PER_TTL: u32 = 20;

/// Dropping this value revokes the lease in the background.
#[derive(Debug)]
pub(super) struct Keeper {
    client: Client,
    pub(super) lease: LeaseId,
    ttl: Duration,
    /// The time to live after the latest answered keep-alive was sent. `None` once the lock is known to be lost.
    pub(super) expiry: watch::Sender<Option<Instant>>,
    tasks: JoinSet<()>,
}

impl Keeper {
    pub(super) async fn grant(client: &Client, ttl: Duration) -> Result<Self, Error> {
        let sent = Instant::now();
        let lease = client.grant(ttl).await?.id;
        let expiry = watch::Sender::new(Some(sent + ttl));
        let mut tasks = JoinSet::new();
        tasks.spawn(keep_alive(client.clone(), lease, ttl, expiry.clone()));
        Ok(Self { client: client.clone(), lease, ttl, expiry, tasks })
    }

    /// Also treats the lock as lost once `key` is deleted.
    pub(super) fn require(&mut self, key: String) {
        let client = Client { stale: false, ..self.client.clone() };
        let expiry = self.expiry.clone();
        let pause = self.ttl / KEEP_ALIVES_PER_TTL;
        let request = Request::on_key(Method::GET, &key).in_queue(Queue::Leases);
        self.tasks.spawn(async move {
            sleep(pause).await;
            while !matches!(client.item(request.clone(), key.as_bytes()).await, Ok(None)) {
                sleep(pause).await;
            }
            expiry.send_replace(None);
        });
    }

    /// Waits until the lease has most of its time left. Returns false if it has ended.
    pub(super) async fn is_fresh(&self) -> bool {
        let is_known = |expiry: &Option<Instant>| expiry.is_none_or(|at| at > Instant::now() + self.ttl * 2 / 3);
        self.expiry.subscribe().wait_for(is_known).await.is_ok_and(|expiry| expiry.is_some())
    }

    pub(super) async fn revoke(mut self) -> Result<(), Error> {
        self.tasks.shutdown().await;
        self.client.revoke(self.lease).await.map(drop)
    }
}

impl Drop for Keeper {
    fn drop(&mut self) {
        if let (false, Ok(runtime)) = (self.tasks.is_empty(), Handle::try_current()) {
            let client = self.client.clone();
            let lease = self.lease;
            runtime.spawn(async move { client.revoke(lease).await });
        }
    }
}

async fn keep_alive(client: Client, lease: LeaseId, ttl: Duration, expiry: watch::Sender<Option<Instant>>) {
    let timeout = ttl.min(client.timeout);
    let request =
        Request::new(Method::POST, format!("/leases/{lease}/keep-alive?{}", timeout_parameter(timeout))).for_lock();
    let mut attempts = JoinSet::new();
    let mut ticks = interval(ttl / ATTEMPTS_PER_TTL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut next_node = client.preferred.load(Ordering::Relaxed);
    let mut has_warned = false;
    while let Some(ends) = { *expiry.borrow() } {
        tokio::select! {
            _ = ticks.tick() => {
                let node = next_node;
                let sent = Instant::now();
                if sent + ttl >= ends + ttl / KEEP_ALIVES_PER_TTL {
                    next_node = (node + 1) % client.nodes.len();
                    let client = client.clone();
                    let request = request.clone();
                    attempts.spawn(async move { (node, sent, client.ask(&client.nodes[node], &request, timeout).await) });
                }
            }
            Some(Ok((node, sent, result))) = attempts.join_next() => match result {
                Ok(response) if response.status == StatusCode::OK => {
                    next_node = node;
                    client.preferred.store(node, Ordering::Relaxed);
                    expiry.send_modify(|expiry| *expiry = expiry.map(|at| at.max(sent + ttl)));
                }
                other => match other.map(|response| Error::of(&response, str::to_owned)) {
                    Ok(Error::NoLease(_)) => _ = expiry.send_replace(None),
                    Ok(error @ (Error::NoLogin(_) | Error::NoPermission(_))) if !has_warned => {
                        tracing::warn!("the lock will be lost, because its lease cannot be renewed: {error}");
                        has_warned = true;
                    }
                    Ok(error) | Err(error) => tracing::debug!("keep-alive at {}: {error}", client.nodes[node]),
                },
            },
        }
    }
}
