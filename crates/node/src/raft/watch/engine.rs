//! Runs the rounds of a hub. A round queues up with the machine's other inputs, so writes go on however much there is to send.

use std::sync::{Arc, MutexGuard};
use std::time::Duration;

use netbelt_os::lock::Mutex;
use netbelt_protocols::kv::StoreNode;
use tokio::sync::{Notify, watch};
use tokio::time::Instant;

use super::hub::{Hub, Stream};
use crate::net::driver::{Handle, Stopped};

/// A hub that the connections share with one [`Follower`].
#[derive(Debug)]
pub(crate) struct Engine<S: Stream> {
    hub: Mutex<Hub<S>>,
    has_work: Notify,
}

impl<S: Stream> Engine<S> {
    pub(crate) fn new(hub: Hub<S>) -> Arc<Self> {
        Arc::new(Self { hub: Mutex::new(hub), has_work: Notify::new() })
    }

    /// Only the follower's task may queue a stream through the result, because no round is started.
    pub(crate) fn hub(&self) -> MutexGuard<'_, Hub<S>> {
        self.hub.lock()
    }

    /// Runs `change`, and starts a round if a stream can be served afterwards.
    pub(crate) fn with_hub<T>(&self, change: impl FnOnce(&mut Hub<S>) -> T) -> T {
        let mut hub = self.hub();
        let result = change(&mut hub);
        if hub.can_serve() {
            self.has_work.notify_one();
        }
        result
    }
}

/// Gives an engine access to the history of a machine.
pub(crate) struct Follower<S: Stream> {
    pub(crate) engine: Arc<Engine<S>>,
    pub(crate) machine: Handle<StoreNode>,
    /// The latest version that may be sent.
    pub(crate) published: watch::Receiver<u64>,
}

impl<S: Stream> Follower<S> {
    /// Waits for work or for `timer`, runs at most one round, and returns its duration. Without watchers, neither a write nor the timer wakes it.
    pub(crate) async fn step(&mut self, timer: impl Future<Output = ()>) -> Result<Duration, Stopped> {
        if self.due_version().is_none() {
            let has_watchers = self.engine.hub().has_watchers();
            tokio::select! {
                () = self.engine.has_work.notified() => {}
                changed = self.published.changed(), if has_watchers => changed.map_err(|_| Stopped)?,
                () = timer, if has_watchers => {}
            }
        }
        let Some(version) = self.due_version() else { return Ok(Duration::ZERO) };
        let engine = Arc::clone(&self.engine);
        let round = self.machine.inspect(move |machine| {
            let start = Instant::now();
            engine.hub().round(machine.store(), version, start);
            start.elapsed()
        });
        round.await
    }

    /// Returns the published version if the hub has work.
    fn due_version(&mut self) -> Option<u64> {
        let version = *self.published.borrow_and_update();
        self.engine.hub().has_work(version).then_some(version)
    }
}
