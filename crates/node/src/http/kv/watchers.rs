//! Registers watchers and limits their number.

use std::sync::Arc;

use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, watch};
use tokio_util::sync::CancellationToken;

use super::dispatcher::{self, Order, Watcher};
use super::pages::{Cursor, Filter};
use crate::http::events;
use crate::http::hangup::{StreamSlot, TimeSpent};
use crate::http::reply::{Refusal, Reply};
use crate::net::driver::{Handle, Stopped};
use netbelt_protocols::defaults::MAX_WATCHERS;
use netbelt_protocols::kv::changes::Changes;
use netbelt_protocols::protocol::Protocol;

/// State that all watchers of a node share.
#[derive(Debug)]
pub(in crate::http) struct Watchers {
    published_version: watch::Receiver<u64>,
    shutdown: CancellationToken,
    slots: Arc<Semaphore>,
    orders: mpsc::Sender<Order>,
    time_spent: TimeSpent,
}

impl Watchers {
    /// Starts the task that sends changes to watchers. The task sends no change newer than `published_version`, and stops on `shutdown`.
    pub(in crate::http) fn new<P>(
        node: Handle<P>,
        changes_of: fn(&P) -> &Changes,
        published_version: watch::Receiver<u64>,
        shutdown: CancellationToken,
    ) -> Self
    where
        P: Protocol<Peer: Send, Message: Send, Command: Send, Timer: Send> + 'static,
    {
        let (orders, received) = mpsc::channel(MAX_WATCHERS);
        let time_spent = TimeSpent::default();
        let task = dispatcher::run(node, changes_of, received, published_version.clone(), time_spent.clone());
        let end = shutdown.clone();
        tokio::spawn(async move { end.run_until_cancelled(task).await });
        Self { published_version, shutdown, slots: Arc::new(Semaphore::new(MAX_WATCHERS)), orders, time_spent }
    }

    /// Returns the latest version that may be sent to watchers.
    pub(in crate::http) fn published_version(&self) -> u64 {
        *self.published_version.borrow()
    }

    /// Returns the published version as it changes, and the token that is cancelled when it no longer does.
    pub(in crate::http) fn publication(&self) -> (watch::Receiver<u64>, CancellationToken) {
        (self.published_version.clone(), self.shutdown.clone())
    }

    /// Reserves a slot for a new watcher. Fails if the node is stopping or has too many watchers.
    pub(in crate::http) fn reserve_slot(&self) -> Result<OwnedSemaphorePermit, Refusal> {
        if self.shutdown.is_cancelled() {
            return Err(Stopped.into());
        }
        let slot = Arc::clone(&self.slots).try_acquire_owned();
        slot.map_err(|_| Refusal::unavailable("too many watchers").retry_after(5))
    }

    /// Ends all current streams with the event `unavailable`, so that the clients resume at another node.
    pub(in crate::http) async fn end_all(&self, why: String) {
        let _ = self.orders.send(Order::EndAll(why)).await; // fails if the streams have ended already
    }

    /// Returns a response that streams the changes that pass `filter`, starting after version `after`.
    pub(in crate::http) async fn subscribe(
        &self,
        filter: Filter,
        after: u64,
        slot: OwnedSemaphorePermit,
    ) -> Result<Reply, Refusal> {
        let (parts, body) = mpsc::channel(1);
        let cut = CancellationToken::new();
        let watcher = Watcher { filter, cursor: Cursor::after(after), parts, abort: cut.clone() };
        self.orders.send(Order::Join(watcher)).await.map_err(|_| Stopped)?;
        Ok(events::reply(body, StreamSlot::new(cut, self.time_spent.clone(), slot)))
    }
}
