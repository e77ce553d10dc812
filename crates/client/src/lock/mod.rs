//! Fair locks with fencing tokens. A lock whose holder publishes a value is an election.

mod keeper;

use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use hyper::{Method, StatusCode};
use keeper::Keeper;
use netbelt_base::backoff::Backoff;
use netbelt_wire::defaults::{MAX_REQUEST_TIMEOUT, RECONNECT};
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::sync::watch;
use tokio::time::{Instant, timeout, timeout_at};

use crate::binary::{field, optional_bytes, with_bytes};
use crate::request::{ANSWER_MARGIN, Request, encoded, parse, timeout_parameter};
use crate::{Client, Error, LeaseId};

/// The settings of [`Client::lock_with`].
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct LockOptions {
    /// How long the lock outlasts a holder that has died or is cut off. The default is 10 s. Less than [`Self::MIN_TTL`] counts as that.
    pub ttl: Duration,
    /// A value that [`Client::contenders`] shows, such as the address of the holder.
    pub value: Bytes,
    /// The longest wait for other contenders. By default there is no limit.
    pub wait: Option<Duration>,
}

impl LockOptions {
    /// A shorter lease would not outlast an election.
    pub const MIN_TTL: Duration = Duration::from_secs(1);
}

impl Default for LockOptions {
    fn default() -> Self {
        Self { ttl: Duration::from_secs(10), value: Bytes::new(), wait: None }
    }
}

/// The holder of a lock, or a waiter.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(try_from = "Value")]
#[non_exhaustive]
pub struct Contender {
    /// Its key in the store.
    pub key: String,
    /// Its fencing token.
    pub token: u64,
    /// Its lease. `None` if the key was written without one, and so stays until it is deleted.
    pub lease: Option<LeaseId>,
    /// Its value. Only that of the holder is reported.
    pub value: Option<Bytes>,
}

impl TryFrom<Value> for Contender {
    type Error = String;

    fn try_from(json: Value) -> Result<Self, String> {
        let key = field(&json, "key")?;
        let token = field(&json, "token")?;
        let lease = field(&json, "lease")?;
        Ok(Self { key, token, lease, value: optional_bytes(&json, "value")? })
    }
}

/// A held lock, whose lease is kept alive in the background. Dropping it releases it in the background.
///
/// ```no_run
/// # async fn work(_: u64) {}
/// # async fn example(client: netbelt_client::Client) -> Result<(), netbelt_client::Error> {
/// let lock = client.lock("backup").await?;
/// tokio::select! {
///     () = work(lock.token()) => {}
///     () = lock.lost() => eprintln!("another process may hold the lock"),
/// }
/// lock.release().await
/// # }
/// ```
#[derive(Debug)]
pub struct Lock {
    key: String,
    token: u64,
    keeper: Keeper,
}

impl Lock {
    /// Returns the fencing token, which is higher than that of each earlier holder. It is the version that created [`key`](Self::key), so a
    /// transaction that compares the two succeeds only while the lock is held.
    pub const fn token(&self) -> u64 {
        self.token
    }

    /// Returns the key that exists while the lock is held.
    pub fn key(&self) -> &str {
        &self.key
    }

    /// Returns the lease. Keys that are written with it end with the lock.
    pub const fn lease(&self) -> LeaseId {
        self.keeper.lease
    }

    /// Returns once the time to live has passed since the latest answered keep-alive was sent, which is before the cluster can end the
    /// lease. Also returns soon after another client has revoked the lease or deleted the key. Cancel safe.
    pub async fn lost(&self) {
        let mut expiry = self.expiry();
        while let Some(at) = { *expiry.borrow_and_update() }
            && timeout_at(at, expiry.changed()).await.is_ok()
        {}
    }

    /// Follows the earliest time at which the lease can end, which is `None` once the lock is known to be lost.
    #[doc(hidden)]
    pub fn expiry(&self) -> watch::Receiver<Option<Instant>> {
        self.keeper.expiry.subscribe()
    }

    /// Revokes the lease, so that the next contender gets the lock. After an error, that takes up to the time to live.
    pub async fn release(self) -> Result<(), Error> {
        self.keeper.revoke().await
    }
}

enum Turn {
    Holds(Contender),
    /// The key of the previous contender.
    Behind(String),
}

impl Client {
    /// Waits for the lock `name`. Contenders get it in the order of their arrival.
    pub async fn lock(&self, name: &str) -> Result<Lock, Error> {
        Ok(self.lock_with(name, &LockOptions::default()).await?.expect("the wait has no limit"))
    }

    /// Like [`lock`](Self::lock), but returns `None` if the wait ends first.
    ///
    /// A waiter keeps its place when nodes fail, and retries temporary errors. If its lease ends, it joins the end of the queue again.
    pub async fn lock_with(&self, name: &str, options: &LockOptions) -> Result<Option<Lock>, Error> {
        self.lock_unless(name, options, std::future::pending(), |_| ()).await
    }

    /// Also returns `None` if `stop` completes, but first leaves the queue. `on_wait` receives the key that it waits for, repeatedly.
    #[doc(hidden)]
    pub async fn lock_unless(
        &self,
        name: &str,
        options: &LockOptions,
        stop: impl Future<Output = ()>,
        on_wait: impl FnMut(&str),
    ) -> Result<Option<Lock>, Error> {
        let mut keeper = None;
        let result = tokio::select! {
            result = self.contend(name, options, &mut keeper, on_wait) => result,
            () = stop => Ok(None),
        };
        match (result, keeper) {
            (Ok(Some(Contender { key, token, .. })), Some(mut keeper)) => {
                keeper.require(key.clone());
                Ok(Some(Lock { key, token, keeper }))
            }
            (result, keeper) => {
                if let Some(keeper) = keeper {
                    keeper.revoke().await.unwrap_or_else(|error| tracing::debug!("cannot leave the queue: {error}"));
                }
                result.map(|_| None)
            }
        }
    }

    /// Returns the holder of the lock `name` and then its first 1000 waiters, or nothing if the lock is free.
    pub async fn contenders(&self, name: &str) -> Result<Vec<Contender>, Error> {
        #[derive(Deserialize)]
        struct Queue {
            holder: Option<Contender>,
            waiters: Vec<Contender>,
        }
        let queue: Queue = parse(&self.read(Request::new(Method::GET, path(name))).await?, name)?;
        Ok(queue.holder.into_iter().chain(queue.waiters).collect())
    }

    /// Leaves the current lease in `keeper`, also if it is cancelled.
    async fn contend(
        &self,
        name: &str,
        options: &LockOptions,
        keeper: &mut Option<Keeper>,
        mut on_wait: impl FnMut(&str),
    ) -> Result<Option<Contender>, Error> {
        let start = Instant::now();
        let ttl = options.ttl.max(LockOptions::MIN_TTL);
        let left = || options.wait.map_or(Duration::MAX, |wait| wait.saturating_sub(start.elapsed()));
        // Short requests limit how long a silent node can hide that the lock is ours.
        let longest = self.timeout.min(ttl / 2).min(MAX_REQUEST_TIMEOUT);
        let mut wait = Duration::ZERO;
        let mut failures = 0;
        let mut backoff = Backoff::new(RECONNECT);
        *keeper = Some(Keeper::grant(self, ttl).await?);
        loop {
            let step = async {
                let current = match keeper {
                    Some(current) => current,
                    None => keeper.insert(Keeper::grant(self, ttl).await?),
                };
                self.take_turn(name, current, &options.value, wait.min(left())).await
            };
            match step.await {
                Ok(Turn::Holds(own)) => return Ok(Some(own)),
                Ok(Turn::Behind(_)) if left().is_zero() => return Ok(None),
                Ok(Turn::Behind(previous)) => {
                    on_wait(&previous);
                    wait = longest;
                    failures = 0;
                    backoff.reset();
                }
                Err(error) => {
                    let has_ended = matches!(error, Error::NoLease(_));
                    failures += 1;
                    if !(has_ended || error.is_temporary()) || (left().is_zero() && failures > self.nodes.len()) {
                        return Err(error);
                    }
                    if has_ended {
                        tracing::warn!("lost the place in the queue ({error}). Joining it again");
                        *keeper = None;
                    } else if failures == 2 * self.nodes.len() {
                        tracing::warn!("no node serves the lock ({error}). Trying again");
                    }
                    backoff.wait().await;
                }
            }
        }
    }

    /// Waits for the lock at one node. After an error, the next call takes the next node.
    async fn take_turn(&self, name: &str, keeper: &Keeper, value: &[u8], wait: Duration) -> Result<Turn, Error> {
        let node = self.preferred.load(Ordering::Relaxed);
        let body = with_bytes(json!({ "lease": keeper.lease }), "value", value);
        let request = Request::post(&path(name), &body).with_parameter(&timeout_parameter(wait)).for_lock();
        let turn = async {
            let response = self.ask(&self.nodes[node], &request, wait + self.timeout_share() + ANSWER_MARGIN).await?;
            if response.status == StatusCode::LOCKED {
                return Ok(Turn::Behind(response.json()["behind"]["key"].as_str().unwrap_or_default().to_owned()));
            }
            let own = parse(&response, name)?;
            // The response can be old, for example after a pause of this process.
            match timeout(self.timeout, keeper.is_fresh()).await {
                Ok(true) => Ok(Turn::Holds(own)),
                Ok(false) => Err(Error::NoLease("the lease has ended".to_owned())),
                Err(_) => Err(Error::Unavailable("no node renews the lease in time".to_owned())),
            }
        };
        turn.await.inspect_err(|_| self.preferred.store((node + 1) % self.nodes.len(), Ordering::Relaxed))
    }
}

fn path(name: &str) -> String {
    format!("/locks/{}", encoded(name))
}
