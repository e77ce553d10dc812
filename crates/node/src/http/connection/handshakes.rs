//! Computes the server's side of TLS handshakes on one thread, so that a burst of connections does not delay the node's own thread.
//!
//! A step of a handshake runs until it needs more bytes from the client, so a silent client occupies nothing. Urgent handshakes get every
//! second turn. Otherwise the oldest one goes first, so a client that has its answer finishes before the next client begins.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, MutexGuard};
use std::task::{Context, Poll, Wake, Waker};

use netbelt_base::threads;
use netbelt_os::lock::{Condvar, Mutex};
use tokio::sync::{Notify, oneshot};
use tokio::time::{Instant, timeout_at};

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Priority {
    /// For peers, and for the listener of probes.
    Urgent,
    Regular,
}

/// The position of a handshake in the queue, for all its steps.
type Ticket = (Priority, u64);

pub(super) struct Handshakes {
    queue: Mutex<Queue>,
    has_work: Condvar,
    next_number: AtomicU64,
}

struct Queue {
    steps: BTreeMap<Ticket, Box<dyn FnOnce() + Send>>,
    has_thread: bool,
}

impl Handshakes {
    pub(super) const fn new() -> Self {
        let queue = Mutex::new(Queue { steps: BTreeMap::new(), has_thread: false });
        Self { queue, has_work: Condvar::new(), next_number: AtomicU64::new(0) }
    }

    /// Polls `handshake` on the thread until it ends. The time in the queue postpones the client's `deadline`.
    pub(super) async fn run<T: Send + 'static>(
        &'static self,
        priority: Priority,
        mut deadline: Instant,
        handshake: impl Future<Output = io::Result<T>> + Send + 'static,
    ) -> io::Result<T> {
        let place = Place { handshakes: self, ticket: (priority, self.next_number.fetch_add(1, Ordering::Relaxed)) };
        let mut handshake = Box::pin(handshake);
        let readiness = Arc::new(Readiness(Notify::new()));
        loop {
            let queued_at = Instant::now();
            let waker = Waker::from(Arc::clone(&readiness));
            let (sender, result) = oneshot::channel();
            self.submit(place.ticket, move || {
                let polled = handshake.as_mut().poll(&mut Context::from_waker(&waker));
                drop(sender.send((handshake, polled)));
            });
            handshake = match result.await.map_err(|_| io::Error::other("its computation has panicked"))? {
                (_, Poll::Ready(result)) => return result,
                (unfinished, Poll::Pending) => unfinished,
            };
            deadline += queued_at.elapsed();
            timeout_at(deadline, readiness.0.notified()).await.map_err(|_| ErrorKind::TimedOut)?;
        }
    }

    /// Queues `step`. Runs it at once if a system limit prevents the start of the thread.
    fn submit(&'static self, ticket: Ticket, step: impl FnOnce() + Send + 'static) {
        let mut queue = self.queue();
        queue.has_thread = queue.has_thread || threads::spawn("handshakes", || self.work()).is_ok();
        if !queue.has_thread {
            drop(queue);
            return step();
        }
        queue.steps.insert(ticket, Box::new(step));
        drop(queue);
        self.has_work.notify_one();
    }

    fn work(&self) {
        let mut last = Priority::Regular;
        loop {
            let queue = self.has_work.wait_while(self.queue(), |queue| queue.steps.is_empty());
            let mut queue = queue;
            // Any caller can claim to be a peer, so urgent steps get at most every second turn.
            let regular =
                if last == Priority::Urgent { queue.steps.range((Priority::Regular, 0)..).next() } else { None };
            let ticket = *regular.or(queue.steps.first_key_value()).expect("a step is queued").0;
            let step = queue.steps.remove(&ticket).expect("its ticket was just read");
            drop(queue);
            last = ticket.0;
            drop(catch_unwind(AssertUnwindSafe(step))); // a panic ends only its connection, as in a task
        }
    }

    fn queue(&self) -> MutexGuard<'_, Queue> {
        self.queue.lock()
    }
}

/// Takes a cancelled handshake out of the queue, which closes its socket.
struct Place {
    handshakes: &'static Handshakes,
    ticket: Ticket,
}

impl Drop for Place {
    fn drop(&mut self) {
        self.handshakes.queue().steps.remove(&self.ticket);
    }
}

/// Signalled when the socket of a handshake is ready.
struct Readiness(Notify);

impl Wake for Readiness {
    fn wake(self: Arc<Self>) {
        self.0.notify_one();
    }
}

#[cfg(test)]
mod tests {
    use std::future::{pending, ready};
    use std::pin::pin;
    use std::sync::mpsc;
    use std::time::Duration;

    use futures_util::future::{join_all, poll_immediate};

    use super::Priority::{Regular, Urgent};
    use super::*;

    const PATIENCE: Duration = Duration::from_secs(60);

    fn deadline() -> Instant {
        Instant::now() + PATIENCE
    }

    /// Keeps the thread busy, after the steps that are queued, until the result is dropped.
    fn occupy(handshakes: &'static Handshakes) -> mpsc::Sender<()> {
        let (release, released) = mpsc::channel();
        let (start, started) = mpsc::channel();
        handshakes.submit((Regular, u64::MAX), move || {
            start.send(()).unwrap();
            released.recv().unwrap_err();
        });
        started.recv().unwrap();
        release
    }

    #[tokio::test]
    async fn peer_goes_first_then_the_oldest_client_and_a_silent_one_blocks_none() {
        static HANDSHAKES: Handshakes = Handshakes::new();
        let order = Arc::new(Mutex::new(Vec::new()));
        let (answer, answered) = oneshot::channel();
        let run = |priority, name, input: Option<oneshot::Receiver<()>>| {
            let order = Arc::clone(&order);
            Box::pin(HANDSHAKES.run(priority, deadline(), async move {
                if let Some(input) = input {
                    input.await.unwrap();
                }
                order.lock().push(name);
                Ok(())
            }))
        };
        let (_silence, never) = oneshot::channel();
        let mut silent = run(Regular, "silent", Some(never));
        let mut begun = run(Regular, "begun", Some(answered));
        for handshake in [&mut silent, &mut begun] {
            assert!(poll_immediate(handshake).await.is_none());
        }
        let busy = occupy(&HANDSHAKES);
        answer.send(()).unwrap();
        let mut all =
            join_all([run(Regular, "new", None), begun, run(Urgent, "peer", None), run(Urgent, "next peer", None)]);
        assert!(poll_immediate(&mut all).await.is_none());
        drop(busy);
        assert!(all.await.iter().all(Result::is_ok));
        assert_eq!(*order.lock(), ["peer", "begun", "next peer", "new"]);
    }

    #[tokio::test(start_paused = true)]
    async fn deadline_counts_only_the_wait_for_the_client() {
        static HANDSHAKES: Handshakes = Handshakes::new();
        let busy = occupy(&HANDSHAKES);
        let start = Instant::now();
        let mut silent = pin!(HANDSHAKES.run(Regular, deadline(), pending::<io::Result<()>>()));
        assert!(poll_immediate(&mut silent).await.is_none());
        tokio::time::advance(2 * PATIENCE).await;
        drop(busy);
        assert_eq!(silent.await.unwrap_err().kind(), ErrorKind::TimedOut);
        assert_eq!(start.elapsed().as_secs(), 3 * PATIENCE.as_secs());
    }

    #[tokio::test]
    async fn cancelled_handshake_leaves_the_queue_at_once() {
        static HANDSHAKES: Handshakes = Handshakes::new();
        let _busy = occupy(&HANDSHAKES);
        let socket = Arc::new(());
        assert!(poll_immediate(HANDSHAKES.run(Regular, deadline(), ready(Ok(Arc::clone(&socket))))).await.is_none());
        assert_eq!(Arc::strong_count(&socket), 1);
    }

    #[tokio::test]
    async fn panic_ends_only_its_handshake() {
        static HANDSHAKES: Handshakes = Handshakes::new();
        assert!(HANDSHAKES.run::<()>(Regular, deadline(), async { panic!("a bug") }).await.is_err());
        assert!(HANDSHAKES.run(Regular, deadline(), ready(Ok(()))).await.is_ok());
    }
}
