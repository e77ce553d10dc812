//! Spreads the connections of clients over further threads.
//!
//! Sockets, HTTP and the routes take most of the time of a call, so the machine's thread keeps only the peers and the first few clients.
//! Those save the two thread switches of a call. A connection stays on its thread for life.

use std::num::NonZeroUsize;
use std::sync::{Arc, OnceLock};
use std::thread::available_parallelism;

use netbelt_base::workers::{FILES_PER_WORKER, Workers};
use tokio::runtime::Handle;
use tokio::sync::Semaphore;

use crate::limits::budget::Budget;
use crate::net::answer;

/// For tests: if this variable is `1`, a store without a given number of threads moves all its clients to two further threads.
const SWITCH: &str = "NETBELT_THREADED";
/// With fewer processors, the switches between threads cost more than the threads gain.
const MIN_PROCESSORS: usize = 4;
/// This many further threads keep the machine's thread busy.
const MAX_DEFAULT_THREADS: usize = 5;
const OWN_CONNECTIONS: usize = 4;

/// The threads that serve the clients of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Threads {
    /// The number of threads beside the machine's.
    further: usize,
    /// The number of clients that the machine's thread serves if there are further threads.
    own_connections: usize,
}

impl Threads {
    /// The machine's thread serves all clients.
    pub const ONE: Self = Self::with_further(0);

    /// Returns the threads of a store. `given` includes the machine's thread.
    pub fn of_store(given: Option<usize>) -> Self {
        match given {
            Some(count) => Self::with_further(count.saturating_sub(1)),
            None if std::env::var_os(SWITCH).is_some_and(|value| value == "1") => {
                Self { further: 2, own_connections: 0 }
            }
            // This number follows the affinity of the process and the quota of its container.
            None => Self::for_machine(available_parallelism().map_or(1, NonZeroUsize::get), Budget::of_process()),
        }
    }

    fn for_machine(processors: usize, budget: Budget) -> Self {
        if processors < MIN_PROCESSORS {
            return Self::ONE;
        }
        Self::with_further((processors - 1).min(MAX_DEFAULT_THREADS).min(budget.threads()))
    }

    const fn with_further(further: usize) -> Self {
        Self { further, own_connections: OWN_CONNECTIONS }
    }
}

/// Where the task of a connection runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Thread {
    OfMachine,
    Further,
}

/// Chooses the thread of each client. The further threads start with their first connection, and end when this value is dropped.
#[derive(Debug)]
pub(crate) struct Spread {
    further: Option<NonZeroUsize>,
    own_connections: Arc<Semaphore>,
    /// Holds `None` if the threads could not start.
    workers: OnceLock<Option<Workers>>,
}

impl Spread {
    pub(crate) fn new(Threads { further, own_connections }: Threads) -> Arc<Self> {
        let own_connections = Arc::new(Semaphore::new(own_connections));
        Arc::new(Self { further: NonZeroUsize::new(further), own_connections, workers: OnceLock::new() })
    }

    pub(super) const fn has_threads(&self) -> bool {
        self.further.is_some()
    }

    /// Returns the number of file descriptors that the threads need. A socket has a second one while it moves.
    pub(super) fn files(&self) -> usize {
        self.further.map_or(0, |count| count.get() * (FILES_PER_WORKER + 1))
    }

    /// Starts a task for the connection of a client.
    pub(super) fn spawn<F: Future<Output = ()> + Send + 'static>(&self, serve: impl FnOnce(Thread) -> F) {
        let place = Arc::clone(&self.own_connections).try_acquire_owned();
        if place.is_err()
            && let Some(workers) = self.workers()
        {
            let machine = Handle::current();
            let serving = Box::pin(serve(Thread::Further));
            workers.spawn(async move {
                answer::start_courier(&machine);
                serving.await;
            });
        } else {
            let serving = Box::pin(serve(Thread::OfMachine));
            tokio::spawn(async move {
                serving.await;
                drop(place);
            });
        }
    }

    fn workers(&self) -> Option<&Workers> {
        let count = self.further?;
        let start = || {
            if Budget::of_process().is_small() {
                netbelt_heap::share_arenas();
            }
            let started = Workers::start_apart("clients", count);
            started
                .inspect_err(|error| tracing::warn!("cannot start threads: {error}. One thread serves all clients"))
                .ok()
        };
        self.workers.get_or_init(start).as_ref()
    }
}

#[cfg(test)]
mod tests {
    use std::thread;

    use tokio::sync::oneshot;

    use super::*;

    #[test]
    fn default_needs_four_processors_and_enough_memory() {
        let further = |processors, data: u64| Threads::for_machine(processors, Budget::for_data(data << 20)).further;
        assert_eq!([1, 3, 4, 6, 64].map(|processors| further(processors, 1024)), [0, 0, 3, 5, 5]);
        assert_eq!([16, 64, 240].map(|data| further(16, data)), [0, 1, 3]);
        assert_eq!(Threads::of_store(Some(1)), Threads::ONE);
    }

    #[tokio::test]
    async fn first_clients_stay_and_their_places_are_reused() {
        let spread = Spread::new(Threads { further: 2, own_connections: 1 });
        // Returns the thread of a connection, which lasts until the sender is dropped.
        let connect = async || {
            let (started, thread) = oneshot::channel();
            let (open, closed) = oneshot::channel::<()>();
            spread.spawn(|_| async move {
                started.send(thread::current().id()).unwrap();
                drop(closed.await);
            });
            (thread.await.unwrap(), open)
        };
        let own = thread::current().id();
        let (first, first_open) = connect().await;
        assert!(first == own && spread.workers.get().is_none());
        let (second, _second_open) = connect().await;
        let (third, _third_open) = connect().await;
        assert!(second != own && third != own && second != third);
        drop(first_open);
        tokio::task::yield_now().await;
        assert_eq!(connect().await.0, own);
    }
}
