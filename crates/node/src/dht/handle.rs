//! Async methods that send a request to the running Kademlia state machine and wait for the result.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, MutexGuard};
use std::time::Duration;

use netbelt_os::lock::Mutex;
use netbelt_protocols::dht::record::InvalidRecord;
use netbelt_protocols::kademlia::{
    Command, Event, Family, Found, Id, Kademlia, Place, RequestId, Search, Store, Stored,
};
use netbelt_wire::defaults::DHT_TIMEOUT;
use tokio::sync::{oneshot, watch};
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout_at};
use tokio_util::sync::CancellationToken;

use super::error::Error;
use crate::net::driver::{Driver, Handle, Stopped};
use crate::net::udp::Udp;
use crate::net::writer::NoJournal;

/// Delay before a client repeats a search or a bootstrap attempt to which no node has responded.
pub(super) const RETRY: Duration = Duration::from_millis(250);
/// Maximum number of chunks of a large value that are stored or fetched concurrently. Each chunk needs a search with up to eight responses
/// in flight. The responses of all these searches must fit into the socket buffer.
const DHT_CHUNKS_AT_ONCE: usize = 64;
/// Initial and minimum number of concurrent requests.
const MIN_CONCURRENCY: usize = 2;
/// A request that takes at least this long lowers the concurrency. The delay indicates a rate limit, so more requests would time out.
const SLOW: Duration = Duration::from_secs(4);

/// A fact that a tool may print. The node continues in each case.
#[doc(hidden)]
pub enum Notice<'a> {
    Event(&'a Event),
    /// The state file cannot be written.
    StateUnsaved(Error),
    /// The state file is unusable for this reason, and was copied to this path.
    StateDamaged(&'a dyn std::error::Error, &'a Path),
    /// An item of the kept values was stored again on this many nodes.
    Renewed(Id, usize),
    /// The line with this number in the file of kept values is ignored.
    KeptInvalid(usize, InvalidRecord),
    /// The file of kept values cannot be read again.
    KeptUnread(Error),
    /// A newer version cannot be added to the file of kept values.
    KeptUnsaved(io::Error),
    /// The missing chunks of a kept value cannot be fetched.
    KeptIncomplete(Id, Error),
    /// The node listens on loopback, so it cannot reach this bootstrap node on another machine.
    BeyondLoopback(&'a str),
}

pub(super) type Observer = Arc<dyn Fn(Notice<'_>) + Send + Sync>;

/// Handle to a running Kademlia state machine. Cheap to clone.
#[derive(Clone)]
pub(super) struct NodeHandle {
    pub(super) handle: Handle<Kademlia>,
    pub(super) shared: Arc<Shared>,
    /// If true, a search is repeated until a node responds. A server may be the only node of its network.
    is_client: bool,
    pub(super) started: Instant,
    /// Time limit for all requests together.
    pub(super) timeout: Option<Duration>,
}

#[derive(Default)]
pub(super) struct Shared {
    next: AtomicU64,
    waiting: Mutex<BTreeMap<RequestId, oneshot::Sender<Event>>>,
    pub(super) bootstrap: watch::Sender<BootstrapState>,
}

/// The progress of the node in joining the network.
#[derive(Clone, Debug, Default)]
pub(super) struct BootstrapState {
    /// The address families (IPv4, IPv6) in which this node knows other nodes.
    pub(super) known: BTreeSet<Family>,
    /// The address families in which the node has lost all its contacts.
    pub(super) lost: BTreeSet<Family>,
    /// True once the node has been given at least one bootstrap address.
    pub(super) has_addresses: bool,
    /// Message to show if the latest attempt to bootstrap fails. Empty before the first attempt.
    pub(super) error: String,
}

impl BootstrapState {
    /// Returns true if the node knows other nodes. Returns false if it has lost all its IPv4 contacts or all its IPv6 contacts.
    pub(super) fn has_joined(&self) -> bool {
        !self.known.is_empty() && self.lost.is_empty()
    }
}

impl Shared {
    /// Passes the result of a request to the task that awaits it, and tracks the bootstrap state. Returns the events to report.
    fn dispatch(&self, event: Event) -> Option<Event> {
        match event {
            Event::Found { id, .. } | Event::Stored { id, .. } => {
                let _ = self.waiting().remove(&id)?.send(event); // the caller may have stopped waiting
                None
            }
            Event::Bootstrapped { family, .. } => {
                self.bootstrap.send_if_modified(|state| state.lost.remove(&family) | state.known.insert(family));
                Some(event)
            }
            // This event repeats while the node has no contacts, so return it only the first time.
            Event::Alone { family } => {
                let mark_lost = |state: &mut BootstrapState| state.known.remove(&family) && state.lost.insert(family);
                self.bootstrap.send_if_modified(mark_lost).then_some(event)
            }
            Event::Answered { .. }
            | Event::Queried { .. }
            | Event::Kept { .. }
            | Event::Full { .. }
            | Event::Expired { .. }
            | Event::Renamed { .. } => Some(event),
        }
    }

    fn waiting(&self) -> MutexGuard<'_, BTreeMap<RequestId, oneshot::Sender<Event>>> {
        self.waiting.lock()
    }
}

impl NodeHandle {
    /// Runs `machine` until the returned tasks are dropped. The caller must pass it the datagrams that `udp` receives.
    pub(super) async fn start(
        machine: Kademlia,
        udp: Udp,
        is_client: bool,
        observer: Observer,
    ) -> Result<(Self, JoinSet<()>), Error> {
        let shared = Arc::<Shared>::default();
        let mut tasks = JoinSet::new();
        let dispatcher = Arc::clone(&shared);
        let on_event = move |event| {
            if let Some(event) = dispatcher.dispatch(event) {
                observer(Notice::Event(&event));
            }
        };
        let (mut driver, handle) = Driver::new(machine, entropy()?, Duration::ZERO, NoJournal, udp, on_event);
        handle.start().await?;
        tasks.spawn(async move { driver.run(CancellationToken::new()).await.expect("there is no disk to fail") });
        Ok((Self { handle, shared, is_client, started: Instant::now(), timeout: None }, tasks))
    }

    /// Runs a search. [`Found::is_late`] is set if the result is incomplete because of the time limit.
    pub(super) async fn search(&self, search: Search, trace: bool) -> Result<Found, Error> {
        let deadline = Instant::now() + self.step_timeout()?;
        let mut state = self.shared.bootstrap.subscribe();
        let can_start = |state: &BootstrapState| state.has_addresses || !state.known.is_empty() || !self.is_client;
        let _ = timeout_at(deadline, state.wait_for(can_start)).await; // the loop reports a timeout
        loop {
            let timeout = deadline.saturating_duration_since(Instant::now());
            if timeout.is_zero() {
                let BootstrapState { error, has_addresses, .. } = state.borrow().clone();
                let reason = if error.is_empty() { "no node answered in time".to_owned() } else { error };
                return Err(if has_addresses { Error::Unreachable(reason) } else { Error::Unresolved(reason) });
            }
            let event = self.request(|id| Command::Search { id, search: search.clone(), timeout, trace }).await?;
            let Event::Found { found, .. } = event else { unreachable!("a search ends with `Found`") };
            if found.answered > 0 || !self.is_client {
                return Ok(*found);
            }
            let _ = timeout_at(deadline.min(Instant::now() + RETRY), state.changed()).await; // retry early if the node has found a contact
        }
    }

    /// Stores a value on the nodes that an earlier search has found (`places`).
    pub(super) async fn store(&self, what: Store, places: Vec<Place>) -> Result<Stored, Error> {
        let timeout = self.step_timeout()?;
        let event = self.request(|id| Command::Store { id, what, places, timeout }).await?;
        let Event::Stored { stored, .. } = event else { unreachable!("a write ends with `Stored`") };
        Ok(stored)
    }

    async fn request(&self, command: impl FnOnce(RequestId) -> Command) -> Result<Event, Stopped> {
        let (sender, receiver) = oneshot::channel();
        let id = RequestId(self.shared.next.fetch_add(1, Ordering::Relaxed));
        self.shared.waiting().insert(id, sender);
        self.handle.request(command(id)).await?;
        receiver.await.map_err(|_| Stopped)
    }

    pub(super) fn timed_out(&self, what: &'static str) -> Error {
        Error::TimedOut(what, Duration::from_millis(self.started.elapsed().as_millis() as u64))
    }

    /// Returns the time limit for the next search or store. Fails if the limit for all requests has expired.
    fn step_timeout(&self) -> Result<Duration, Error> {
        let left = self.timeout.map_or(DHT_TIMEOUT, |timeout| timeout.saturating_sub(self.started.elapsed()));
        if left.is_zero() { Err(self.timed_out("not finished")) } else { Ok(left) }
    }
}

pub(super) fn entropy() -> Result<u64, Error> {
    getrandom::u64().map_err(|error| Error::System("get random numbers from the system", io::Error::other(error)))
}

/// Runs `work` concurrently for all items, and returns the results in any order. Stops at the first error. `progress` receives the numbers
/// of finished items and of all items.
pub(super) async fn run_all<T, R: Send + 'static, F: Future<Output = Result<R, Error>> + Send + 'static>(
    node: &NodeHandle,
    all: Vec<T>,
    mut progress: impl FnMut(usize, usize),
    work: impl Fn(NodeHandle, T) -> F,
) -> Result<Vec<R>, Error> {
    let count = all.len();
    let mut left = all.into_iter();
    let mut in_flight = JoinSet::new();
    let mut results = Vec::new();
    let mut concurrency = MIN_CONCURRENCY;
    progress(0, count);
    while results.len() < count {
        for one in left.by_ref().take(concurrency.saturating_sub(in_flight.len())) {
            let began = Instant::now();
            let result = work(node.clone(), one);
            in_flight.spawn(async move { (result.await, began.elapsed()) });
        }
        let ended = in_flight.join_next().await.expect("an item is in flight");
        let (result, took) = ended.expect("no task is cancelled, and none panics");
        concurrency =
            if took < SLOW { concurrency + 1 } else { concurrency - 1 }.clamp(MIN_CONCURRENCY, DHT_CHUNKS_AT_ONCE);
        results.push(result?);
        progress(results.len(), count);
    }
    Ok(results)
}
