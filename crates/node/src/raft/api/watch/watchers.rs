//! Registers watchers and limits their number.

use std::sync::Arc;

use netbelt_protocols::kv::StoreNode;
use netbelt_protocols::kv::holds::Hold;
use netbelt_wire::defaults::{CLIENT_STALL, MAX_WATCHERS};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, watch};
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::CancellationToken;

use super::pages::Filter;
use super::stream::{Blocked, Connection, WATCH_REVIEW, Watcher};
use super::time_budget::{Clock, TimeBudget, WriteSeries};
use crate::http::access::logins::Pass;
use crate::http::connection::hangup::{StreamSlot, TimeSpent};
use crate::http::exchange::events;
use crate::net::driver::{Handle, Stopped};
use crate::raft::watch::{Engine, Follower, Hub};
use crate::reply::{Refusal, Reply};

/// State that all watchers of a node share.
#[derive(Debug)]
pub(in crate::raft) struct Watchers {
    published_version: watch::Receiver<u64>,
    shutdown: CancellationToken,
    slots: Arc<Semaphore>,
    engine: Arc<Engine<Watcher>>,
    time_spent: TimeSpent,
}

impl Watchers {
    /// Starts the task that sends changes to watchers. The task sends no change newer than `published_version`, and stops on `shutdown`.
    pub(in crate::raft) fn new(
        node: Handle<StoreNode>,
        published_version: watch::Receiver<u64>,
        shutdown: CancellationToken,
    ) -> Self {
        let engine = Engine::new(Hub::for_events());
        let time_spent = TimeSpent::default();
        let follower = Follower { engine: Arc::clone(&engine), machine: node, published: published_version.clone() };
        let task = shutdown.clone().run_until_cancelled_owned(follow(follower, time_spent.clone()));
        let stopping = Arc::clone(&engine);
        tokio::spawn(async move {
            task.await;
            stopping.hub().stop();
        });
        Self { published_version, shutdown, slots: Arc::new(Semaphore::new(MAX_WATCHERS)), engine, time_spent }
    }

    /// Returns the latest version that may be sent to watchers.
    pub(in crate::raft) fn published_version(&self) -> u64 {
        *self.published_version.borrow()
    }

    /// Returns the published version as it changes, and the token that is cancelled when it no longer does.
    pub(in crate::raft) fn publication(&self) -> (watch::Receiver<u64>, CancellationToken) {
        (self.published_version.clone(), self.shutdown.clone())
    }

    /// Reserves a slot for a new watcher. Fails if the node is stopping or has too many watchers.
    pub(in crate::raft) fn reserve_slot(&self) -> Result<OwnedSemaphorePermit, Refusal> {
        if self.shutdown.is_cancelled() {
            return Err(Stopped.into());
        }
        let slot = Arc::clone(&self.slots).try_acquire_owned();
        slot.map_err(|_| Refusal::unavailable("too many watchers").retry_after(5))
    }

    /// Ends all current streams with the event `unavailable`, so that the clients resume at another node.
    pub(in crate::raft) fn end_all(&self, why: &str) {
        self.engine.with_hub(|hub| hub.end_all(why));
    }

    /// Returns a response that streams the changes that pass `filter`, starting after version `after`.
    pub(in crate::raft) fn subscribe(
        &self,
        filter: Filter,
        pass: Pass,
        after: u64,
        hold: Hold,
        slot: OwnedSemaphorePermit,
    ) -> Result<Reply, Refusal> {
        let (parts, body) = mpsc::channel(1);
        let cut = CancellationToken::new();
        let connection = Connection { parts, abort: cut.clone(), pass };
        let published = self.published_version();
        self.engine
            .with_hub(|hub| hub.join(filter, after, connection, published).map(|()| hub.adopt(hold)))
            .ok_or(Stopped)?;
        Ok(events::reply(body, StreamSlot::new(cut, self.time_spent.clone(), slot)))
    }
}

/// Runs the engine until the machine stops. During a series of writes, it keeps within its share of the time.
async fn follow(mut follower: Follower<Watcher>, spent: TimeSpent) {
    let clock = Clock::start();
    let mut budget = TimeBudget::default();
    let mut writes = WriteSeries::new(*follower.published.borrow(), Instant::now());
    loop {
        follower.engine.hub().review(Instant::now());
        let Ok(took) = follower.step(sleep(WATCH_REVIEW)).await else { return };
        let blocked = follower.engine.hub().take_blocked();
        for blocked in blocked {
            tokio::spawn(release_later(Arc::clone(&follower.engine), blocked));
        }
        // The connections on this thread were woken before this task, so `spent` includes their sending. Other threads add theirs
        // later. It counts too, because writers share those threads.
        let took = took + spent.take();
        let version = *follower.published.borrow();
        if !writes.continues(version, Instant::now()) {
            tokio::task::yield_now().await; // lets the runtime poll the sockets
        } else if let Some(pause) = budget.charge(took, clock.read()) {
            sleep(pause).await;
        }
    }
}

/// Gives a watcher its next turn when its connection has taken the page, has closed, or has stalled for too long.
async fn release_later(engine: Arc<Engine<Watcher>>, Blocked { id, parts }: Blocked) {
    drop(timeout(CLIENT_STALL, parts.reserve()).await);
    engine.with_hub(|hub| hub.unblock(id));
}
