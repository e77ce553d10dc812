//! Async methods that send a request to the running Kademlia state machine and wait for the result.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use tokio::sync::{oneshot, watch};

use crate::command::Failure;
use crate::kademlia::{Command, Endpoint, Event, Family, Found, Kademlia, Place, RequestId, Search, Store, Stored};
use crate::net::driver::{Handle, Stopped};

/// Passes each result of the Kademlia state machine to the caller that awaits it, and tracks the bootstrap state. Cheap to clone.
#[derive(Clone, Debug)]
pub(in crate::tools) struct Dispatcher(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    next: AtomicU64,
    waiting: Mutex<BTreeMap<RequestId, Waiting>>,
    bootstrap: watch::Sender<BootstrapState>,
}

/// The progress of the node in joining the network.
#[derive(Clone, Debug, Default)]
pub(in crate::tools) struct BootstrapState {
    /// The address families (IPv4, IPv6) in which this node knows other nodes.
    pub(in crate::tools) known: BTreeSet<Family>,
    /// The address families in which the node has lost all its contacts.
    pub(in crate::tools) lost: BTreeSet<Family>,
    /// True once the node has been given at least one bootstrap address.
    pub(in crate::tools) has_addresses: bool,
    /// Addresses of the bootstrap nodes, if none of them responded and this node joined through cached nodes instead. Otherwise `None`.
    pub(in crate::tools) bypassed_nodes: Option<Vec<Endpoint>>,
    /// Message to show if the latest attempt to bootstrap fails. Empty before the first attempt.
    pub(in crate::tools) error: String,
}

impl BootstrapState {
    /// Returns true if the node knows other nodes. Returns false if it has lost all its IPv4 contacts or all its IPv6 contacts.
    pub(in crate::tools) fn has_joined(&self) -> bool {
        !self.known.is_empty() && self.lost.is_empty()
    }
}

#[derive(Debug)]
enum Waiting {
    Found(oneshot::Sender<Found>),
    Stored(oneshot::Sender<Stored>),
}

/// Handle to a running Kademlia state machine. Cheap to clone.
#[derive(Clone)]
pub(in crate::tools) struct NodeHandle {
    pub(in crate::tools) handle: Handle<Kademlia>,
    dispatcher: Dispatcher,
}

impl Dispatcher {
    pub(in crate::tools) fn new() -> Self {
        let bootstrap = watch::Sender::new(BootstrapState::default());
        Self(Arc::new(Shared { next: AtomicU64::new(0), waiting: Mutex::default(), bootstrap }))
    }

    /// Passes the result of a search or store request to the task that awaits it. Returns the other events, which the caller must handle.
    /// The state machine repeats `Event::Alone` after the node has lost its contacts, and these repetitions are dropped.
    pub(in crate::tools) fn dispatch(&self, event: Event) -> Option<Event> {
        let waiting = |id| self.0.waiting.lock().unwrap_or_else(PoisonError::into_inner).remove(&id);
        match event {
            Event::Found { id, found } => {
                if let Some(Waiting::Found(sender)) = waiting(id) {
                    let _ = sender.send(*found); // the caller may have stopped waiting
                }
                None
            }
            Event::Stored { id, stored } => {
                if let Some(Waiting::Stored(sender)) = waiting(id) {
                    let _ = sender.send(stored);
                }
                None
            }
            Event::Bootstrapped { family, .. } => {
                self.0.bootstrap.send_if_modified(|state| state.lost.remove(&family) | state.known.insert(family));
                Some(event)
            }
            // This event repeats while the node has no contacts, so return it only the first time.
            Event::Alone { family } => {
                let mark_lost = |state: &mut BootstrapState| state.known.remove(&family) && state.lost.insert(family);
                self.0.bootstrap.send_if_modified(mark_lost).then_some(event)
            }
            Event::Answered { .. }
            | Event::Queried { .. }
            | Event::Kept { .. }
            | Event::Full { .. }
            | Event::Expired { .. }
            | Event::Renamed { .. } => Some(event),
        }
    }

    fn register(&self, waiting: Waiting) -> RequestId {
        let id = RequestId(self.0.next.fetch_add(1, Ordering::Relaxed));
        self.0.waiting.lock().unwrap_or_else(PoisonError::into_inner).insert(id, waiting);
        id
    }
}

impl NodeHandle {
    /// Creates the handle. Its requests complete only if the caller passes all events of the Kademlia state machine to `dispatcher`.
    pub(in crate::tools) const fn new(handle: Handle<Kademlia>, dispatcher: Dispatcher) -> Self {
        Self { handle, dispatcher }
    }

    pub(in crate::tools) fn bootstrap_state(&self) -> &watch::Sender<BootstrapState> {
        &self.dispatcher.0.bootstrap
    }

    /// Searches the network for at most `timeout`.
    pub(in crate::tools) async fn search(
        &self,
        search: Search,
        timeout: Duration,
        trace: bool,
    ) -> Result<Found, Failure> {
        let (sender, receiver) = oneshot::channel();
        let id = self.dispatcher.register(Waiting::Found(sender));
        self.send(Command::Search { id, search, timeout, trace }).await?;
        receiver.await.map_err(|_| stopped_error())
    }

    /// Stores the data on each DHT node in `places`, and waits at most `timeout` for the responses.
    pub(in crate::tools) async fn store(
        &self,
        what: Store,
        places: Vec<Place>,
        timeout: Duration,
    ) -> Result<Stored, Failure> {
        let (sender, receiver) = oneshot::channel();
        let id = self.dispatcher.register(Waiting::Stored(sender));
        self.send(Command::Store { id, what, places, timeout }).await?;
        receiver.await.map_err(|_| stopped_error())
    }

    async fn send(&self, command: Command) -> Result<(), Failure> {
        self.handle.request(command).await.map_err(|Stopped| stopped_error())
    }
}

fn stopped_error() -> Failure {
    Failure::local(Stopped.to_string())
}
