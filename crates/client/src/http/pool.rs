//! The idle connections of a client and its clones.
//!
//! A request owns its connection, and returns it only after a complete response. So a request that is cancelled or times out closes it.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::Duration;
use std::{fmt, io};

use tokio::runtime::{Handle, Id};
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::{Instant, sleep_until};
use tokio_util::sync::{CancellationToken, DropGuard};

use super::connection::{ClientError, Reusable, not_connected};
use crate::tls::Keyring;
use netbelt_wire::defaults::CLIENT_STALL;

/// Maximum number of requests in flight to one node, and of idle connections to it. The limits are equal, so that a burst of requests
/// closes no connection. The number makes full use of group commit, and five nodes stay below the usual limit of 1024 open files.
pub(crate) const MAX_CONNECTIONS: usize = 128;
/// Half of the time after which a node closes an idle connection, so that a request does not meet that close.
const IDLE_LIMIT: Duration = Duration::from_secs(30);
/// Longest time for which a reused connection may leave a request unacknowledged before it counts as dead. The node's kernel sends the
/// acknowledgement, so a slow node is not mistaken for a vanished one.
const MAX_SILENCE: Duration = Duration::from_secs(1);
/// A larger body can fill the receive window of a busy node, which the kernel counts as silence too.
const SMALL_BODY: usize = 32 << 10;

pub(crate) struct Pool {
    routes: Mutex<Vec<Arc<Route>>>,
    idle_limit: Duration,
}

/// The connections that can replace each other.
pub(crate) struct Route {
    addr: String,
    /// A connection carries the token of its keyring.
    keyring: Option<Arc<Keyring>>,
    /// A socket works only while the runtime that has opened it is driven.
    runtime: Id,
    slots: Semaphore,
    /// Oldest first. Requests take the newest, so that surplus connections expire.
    idle: Mutex<VecDeque<Idle>>,
    _stops_reaper: DropGuard,
}

struct Idle {
    connection: Reusable,
    since: Instant,
}

impl Pool {
    pub(crate) const fn new(idle_limit: Duration) -> Self {
        Self { routes: Mutex::new(Vec::new()), idle_limit }
    }

    /// Returns the route to `addr` for the current runtime.
    pub(crate) fn route(self: &Arc<Self>, addr: &str, keyring: Option<&Arc<Keyring>>) -> Arc<Route> {
        let runtime = Handle::current();
        let is_same = |route: &&Arc<Route>| {
            route.addr == addr
                && route.runtime == runtime.id()
                && route.keyring.as_ref().map(Arc::as_ptr) == keyring.map(Arc::as_ptr)
        };
        let mut routes = lock(&self.routes);
        if let Some(route) = routes.iter().find(is_same) {
            return Arc::clone(route);
        }
        let dropped = CancellationToken::new();
        let route = Arc::new(Route {
            addr: addr.to_owned(),
            keyring: keyring.cloned(),
            runtime: runtime.id(),
            slots: Semaphore::new(MAX_CONNECTIONS),
            idle: Mutex::default(),
            _stops_reaper: dropped.clone().drop_guard(),
        });
        routes.push(Arc::clone(&route));
        drop(routes); // a runtime that is shutting down drops the reaper at once
        let reaper = Reaper { pool: Arc::downgrade(self), route: Arc::downgrade(&route) };
        runtime.spawn(dropped.run_until_cancelled_owned(reaper.run(self.idle_limit)));
        route
    }

    /// Returns the newest idle connection that is alive, for a request with `body_bytes` that has the time `timeout`.
    pub(crate) fn take(&self, route: &Route, body_bytes: usize, timeout: Duration) -> Option<Reusable> {
        loop {
            let Idle { connection, since } = lock(&route.idle).pop_back()?;
            let idle_for = since.elapsed();
            let silence = if body_bytes > SMALL_BODY && idle_for < MAX_SILENCE {
                CLIENT_STALL
            } else {
                (timeout / 4).clamp(Duration::from_millis(1), MAX_SILENCE)
            };
            if idle_for < self.idle_limit && connection.is_alive() {
                let limited = connection.socket().set_tcp_user_timeout(Some(silence));
                limited.unwrap_or_else(|error| tracing::debug!("cannot set the options of a connection: {error}"));
                return Some(connection);
            }
        }
    }
}

impl Default for Pool {
    fn default() -> Self {
        Self::new(IDLE_LIMIT)
    }
}

impl fmt::Debug for Pool {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Pool").finish_non_exhaustive()
    }
}

impl Route {
    /// Waits for the right to send a request, and subtracts the wait from `timeout`.
    pub(crate) async fn slot(&self, timeout: &mut Duration) -> Result<SemaphorePermit<'_>, ClientError> {
        if let Ok(slot) = self.slots.try_acquire() {
            return Ok(slot);
        }
        let start = Instant::now();
        let slot = tokio::time::timeout(*timeout, self.slots.acquire()).await;
        *timeout = timeout.saturating_sub(start.elapsed());
        slot.ok().and_then(Result::ok).ok_or_else(|| {
            let why = format!("all {MAX_CONNECTIONS} connections of this client are busy");
            not_connected(&self.addr, io::Error::new(io::ErrorKind::TimedOut, why))
        })
    }

    pub(crate) async fn connect(&self) -> Result<Reusable, ClientError> {
        Box::pin(Reusable::connect(&self.addr, self.keyring.as_deref())).await
    }

    /// Keeps the connection if it can carry another request.
    pub(crate) fn keep(&self, connection: Reusable) {
        let mut idle = lock(&self.idle);
        if connection.is_idle() && idle.len() < MAX_CONNECTIONS {
            idle.push_back(Idle { connection, since: Instant::now() });
        }
    }

    /// Closes the idle connections. After one connection has failed, each of the others could cost a request the same wait.
    pub(crate) fn clear(&self) {
        lock(&self.idle).clear();
    }
}

/// Closes the expired connections of a route. Removes the route when it is unused, or when its runtime ends.
struct Reaper {
    pool: Weak<Pool>,
    route: Weak<Route>,
}

impl Reaper {
    async fn run(self, idle_limit: Duration) {
        let mut oldest = Instant::now();
        loop {
            sleep_until(oldest + idle_limit).await;
            let Some(route) = self.route.upgrade() else { return };
            let mut idle = lock(&route.idle);
            idle.retain(|idle| idle.since.elapsed() < idle_limit);
            // The pool and this function hold one reference each, and so does each request.
            if idle.is_empty() && Arc::strong_count(&route) <= 2 {
                return;
            }
            oldest = idle.front().map_or_else(Instant::now, |idle| idle.since);
        }
    }
}

impl Drop for Reaper {
    fn drop(&mut self) {
        if let Some(pool) = self.pool.upgrade() {
            lock(&pool.routes).retain(|route| Arc::as_ptr(route) != self.route.as_ptr());
        }
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
