//! A machine that is asked, and who waits for its answers.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use tokio::sync::{oneshot, watch};

use crate::cli::Failure;
use crate::kademlia::{Command, Endpoint, Event, Family, Found, Kademlia, Place, RequestId, Search, Store, Stored};
use crate::net::driver::{Handle, Stopped};

/// What a machine tells, and who waits for it. Cheap to clone.
#[derive(Clone, Debug)]
pub(in crate::tools) struct Answers(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    next: AtomicU64,
    waiting: Mutex<BTreeMap<RequestId, Waiting>>,
    way: watch::Sender<Way>,
}

/// How far a machine is on its way into the network.
#[derive(Clone, Debug, Default)]
pub(in crate::tools) struct Way {
    /// The networks in which it knows somebody.
    pub(in crate::tools) known: BTreeSet<Family>,
    /// Those in which it knew somebody, and knows nobody any more.
    pub(in crate::tools) lost: BTreeSet<Family>,
    /// It was told whom to ask.
    pub(in crate::tools) is_shown: bool,
    /// The addresses of the bootstrap nodes, if remembered nodes were asked in addition to them.
    pub(in crate::tools) bypassed: Option<Vec<Endpoint>>,
    /// What was in vain the last time; nothing before the first.
    pub(in crate::tools) trouble: String,
}

impl Way {
    /// Whether nobody has to show it the way: it knows somebody, and in each network in which it ever did.
    pub(in crate::tools) fn is_in(&self) -> bool {
        !self.known.is_empty() && self.lost.is_empty()
    }
}

#[derive(Debug)]
enum Waiting {
    Found(oneshot::Sender<Found>),
    Stored(oneshot::Sender<Stored>),
}

/// A machine that can be asked. Cheap to clone.
#[derive(Clone)]
pub(in crate::tools) struct Node {
    pub(in crate::tools) handle: Handle<Kademlia>,
    answers: Answers,
}

impl Answers {
    /// Of a machine that has not started.
    pub(in crate::tools) fn new() -> Self {
        let way = watch::Sender::new(Way::default());
        Self(Arc::new(Shared { next: AtomicU64::new(0), waiting: Mutex::default(), way }))
    }

    /// Hands an answer to who waits for it, and all other news back.
    pub(in crate::tools) fn take(&self, event: Event) -> Option<Event> {
        let waiting = |id| self.0.waiting.lock().unwrap_or_else(PoisonError::into_inner).remove(&id);
        match event {
            Event::Found { id, found } => {
                if let Some(Waiting::Found(tell)) = waiting(id) {
                    let _ = tell.send(*found); // who has stopped waiting is not told
                }
                None
            }
            Event::Stored { id, stored } => {
                if let Some(Waiting::Stored(tell)) = waiting(id) {
                    let _ = tell.send(stored);
                }
                None
            }
            Event::Bootstrapped { family, .. } => {
                self.0.way.send_if_modified(|way| way.lost.remove(&family) | way.known.insert(family));
                Some(event)
            }
            // Which it says again and again.
            Event::Alone { family } => {
                let is_news = |way: &mut Way| way.known.remove(&family) && way.lost.insert(family);
                self.0.way.send_if_modified(is_news).then_some(event)
            }
            Event::Answered { .. }
            | Event::Queried { .. }
            | Event::Kept { .. }
            | Event::Full { .. }
            | Event::Expired { .. }
            | Event::Renamed { .. } => Some(event),
        }
    }

    fn wait(&self, waiting: Waiting) -> RequestId {
        let id = RequestId(self.0.next.fetch_add(1, Ordering::Relaxed));
        self.0.waiting.lock().unwrap_or_else(PoisonError::into_inner).insert(id, waiting);
        id
    }
}

impl Node {
    /// The machine behind `handle`, whose events `answers` takes.
    pub(in crate::tools) const fn new(handle: Handle<Kademlia>, answers: Answers) -> Self {
        Self { handle, answers }
    }

    /// How far it is on its way into the network.
    pub(in crate::tools) fn way(&self) -> &watch::Sender<Way> {
        &self.answers.0.way
    }

    /// Searches the network for so long at most.
    pub(in crate::tools) async fn search(
        &self,
        search: Search,
        timeout: Duration,
        trace: bool,
    ) -> Result<Found, Failure> {
        let (tell, told) = oneshot::channel();
        let id = self.answers.wait(Waiting::Found(tell));
        self.ask(Command::Search { id, search, timeout, trace }).await?;
        told.await.map_err(|_| gone())
    }

    /// Stores something at these places, within so long.
    pub(in crate::tools) async fn store(
        &self,
        what: Store,
        places: Vec<Place>,
        timeout: Duration,
    ) -> Result<Stored, Failure> {
        let (tell, told) = oneshot::channel();
        let id = self.answers.wait(Waiting::Stored(tell));
        self.ask(Command::Store { id, what, places, timeout }).await?;
        told.await.map_err(|_| gone())
    }

    async fn ask(&self, command: Command) -> Result<(), Failure> {
        self.handle.request(command).await.map_err(|Stopped| gone())
    }
}

fn gone() -> Failure {
    Failure::local(Stopped.to_string())
}
