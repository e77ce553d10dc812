//! The idle connections of a client and its clones.
//!
//! A request owns its connection, and returns it only after a complete response. So a request that is cancelled or times out closes it.

use std::collections::VecDeque;
use std::fmt;
use std::sync::{Arc, Weak};
use std::time::Duration;

use netbelt_os::lock::Mutex;
use netbelt_wire::defaults::CLIENT_STALL;
use tokio::runtime::{Handle, Id};
use tokio::time::{Instant, sleep};
use tokio_util::sync::{CancellationToken, DropGuard};

use super::connection::{ClientError, Reusable};
use crate::queue::MAX_IN_FLIGHT;
use crate::tls::Keyring;

/// Number of idle connections to one node that outlast [`Limits::recent`].
pub(crate) const SPARE_CONNECTIONS: usize = 4;
/// Longest time for which a reused connection to a near node may leave a small request unacknowledged before it counts as dead. The node's
/// kernel acknowledges such a request, however busy the node is.
const MAX_SILENCE: Duration = Duration::from_secs(1);
/// A larger body can fill the receive window of a busy node, which the kernel counts as silence too.
pub(crate) const SMALL_BODY: usize = 32 << 10;

#[derive(Clone, Copy)]
pub(crate) struct Limits {
    /// Time after which an idle connection is closed.
    pub(crate) idle: Duration,
    /// A connection that is idle for less is presumed alive, and is kept even if it is surplus.
    pub(crate) recent: Duration,
    /// A node is near if it takes less time to connect to it.
    pub(crate) near: Duration,
}

pub(crate) struct Pool {
    routes: Mutex<Vec<Arc<Route>>>,
    limits: Limits,
}

/// The connections that can replace each other.
pub(crate) struct Route {
    pub(crate) addr: String,
    /// A connection carries the token of its keyring.
    keyring: Option<Arc<Keyring>>,
    /// A socket works only while the runtime that has opened it is driven.
    runtime: Id,
    /// Oldest first. Requests take the newest, so that surplus connections expire.
    idle: Mutex<VecDeque<Idle>>,
    /// The time of the latest TCP handshake.
    round_trip: Mutex<Duration>,
    _stops_reaper: DropGuard,
}

struct Idle {
    connection: Reusable,
    since: Instant,
}

impl Pool {
    pub(crate) const fn new(limits: Limits) -> Self {
        Self { routes: Mutex::new(Vec::new()), limits }
    }

    /// Returns the route to `addr` for the current runtime.
    pub(crate) fn route(self: &Arc<Self>, addr: &str, keyring: Option<&Arc<Keyring>>) -> Arc<Route> {
        let runtime = Handle::current();
        let is_same = |route: &&Arc<Route>| {
            route.addr == addr
                && route.runtime == runtime.id()
                && route.keyring.as_ref().map(Arc::as_ptr) == keyring.map(Arc::as_ptr)
        };
        let mut routes = self.routes.lock();
        if let Some(route) = routes.iter().find(is_same) {
            return Arc::clone(route);
        }
        let dropped = CancellationToken::new();
        let route = Arc::new(Route {
            addr: addr.to_owned(),
            keyring: keyring.cloned(),
            runtime: runtime.id(),
            idle: Mutex::default(),
            round_trip: Mutex::default(),
            _stops_reaper: dropped.clone().drop_guard(),
        });
        routes.push(Arc::clone(&route));
        drop(routes); // a runtime that is shutting down drops the reaper at once
        let reaper = Reaper { pool: Arc::downgrade(self), route: Arc::downgrade(&route) };
        runtime.spawn(dropped.run_until_cancelled_owned(reaper.run(self.limits)));
        route
    }

    /// Returns the newest idle connection that is alive, for a request with `body_bytes` that has the time `timeout`.
    ///
    /// If a short silence would not prove that the connection is dead, only a recent one is reused, with the patience of a new one.
    pub(crate) fn take(&self, route: &Route, body_bytes: usize, timeout: Duration) -> Option<Reusable> {
        loop {
            let Idle { connection, since } = route.idle.lock().pop_back()?;
            let (idle_limit, silence) = if body_bytes <= SMALL_BODY && connection.connect_time < self.limits.near {
                (self.limits.idle, (timeout / 4).clamp(Duration::from_millis(1), MAX_SILENCE))
            } else {
                (self.limits.recent, CLIENT_STALL)
            };
            if since.elapsed() < idle_limit && connection.is_alive() {
                let limited = netbelt_os::tcp::set_user_timeout(&*connection.socket(), silence);
                limited.unwrap_or_else(|error| tracing::debug!("cannot set the options of a connection: {error}"));
                return Some(connection);
            }
        }
    }
}

impl Default for Pool {
    fn default() -> Self {
        // A node closes an idle connection after 60 s, and a request must not meet that close.
        Self::new(Limits {
            idle: Duration::from_secs(30),
            recent: Duration::from_secs(2),
            near: Duration::from_millis(50),
        })
    }
}

impl fmt::Debug for Pool {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Pool").finish_non_exhaustive()
    }
}

impl Route {
    pub(crate) async fn connect(&self) -> Result<Reusable, ClientError> {
        Box::pin(Reusable::connect(&self.addr, self.keyring.as_deref(), |took| *self.round_trip.lock() = took)).await
    }

    pub(crate) fn round_trip(&self) -> Duration {
        *self.round_trip.lock()
    }

    /// Keeps the connection if it can carry another request.
    pub(crate) fn keep(&self, connection: Reusable) {
        let mut idle = self.idle.lock();
        if connection.is_idle() && idle.len() < MAX_IN_FLIGHT {
            idle.push_back(Idle { connection, since: Instant::now() });
        }
    }

    /// Closes the idle connections. After one connection has failed, each of the others could cost a request the same wait.
    pub(crate) fn clear(&self) {
        self.idle.lock().clear();
    }
}

/// Closes the expired connections of a route. Removes the route when it is unused, or when its runtime ends.
struct Reaper {
    pool: Weak<Pool>,
    route: Weak<Route>,
}

impl Reaper {
    async fn run(self, limits: Limits) {
        loop {
            sleep(limits.recent.min(limits.idle) / 4).await;
            let Some(route) = self.route.upgrade() else { return };
            let mut idle = route.idle.lock();
            let limit = |count| if count > SPARE_CONNECTIONS { limits.recent } else { limits.idle };
            while idle.front().is_some_and(|oldest| oldest.since.elapsed() >= limit(idle.len())) {
                idle.pop_front();
            }
            // The pool and this function hold one reference each, and so does each request.
            if idle.is_empty() && Arc::strong_count(&route) <= 2 {
                return;
            }
        }
    }
}

impl Drop for Reaper {
    fn drop(&mut self) {
        if let Some(pool) = self.pool.upgrade() {
            pool.routes.lock().retain(|route| Arc::as_ptr(route) != self.route.as_ptr());
        }
    }
}
