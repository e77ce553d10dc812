//! Runs the newest stream of an HTTP/2 connection in the connection's task.
//!
//! Most connections have one call at a time. With a task of its own, that call would wait behind all other connections twice, and its
//! memory would leave the processor's cache each time.

use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::{Arc, MutexGuard};
use std::task::{Context, Poll, Wake, Waker};

use futures_util::future::BoxFuture;
use hyper::rt::Executor;
use netbelt_os::lock::Mutex;

/// Owns the stream.
#[derive(Default)]
pub(super) struct Inline(Slot);

/// The executor for hyper, which gives a clone to each stream.
#[derive(Clone, Default)]
pub(super) struct Slot(Arc<Mutex<Option<Stream>>>);

struct Stream {
    future: BoxFuture<'static, ()>,
    has_started: bool,
}

impl<F: Future<Output = ()> + Send + 'static> Executor<F> for Slot {
    fn execute(&self, future: F) {
        let mut slot = self.lock();
        if slot.as_ref().is_some_and(|stream| !stream.has_started) {
            tokio::spawn(future); // so that the streams of one turn start in their order
        } else if let Some(older) = slot.replace(Stream { future: Box::pin(future), has_started: false }) {
            tokio::spawn(older.future);
        }
    }
}

impl Slot {
    fn lock(&self) -> MutexGuard<'_, Option<Stream>> {
        self.0.lock()
    }
}

impl Inline {
    pub(super) fn executor(&self) -> Slot {
        self.0.clone()
    }

    /// Polls the stream, then the `connection` that sends its response, and then any new stream.
    pub(super) fn turn<T>(
        &self,
        context: &mut Context<'_>,
        alarm: &Alarm,
        connection: impl FnOnce(&mut Context<'_>) -> Poll<T>,
    ) -> Poll<T> {
        alarm.flag.is_set.store(true, SeqCst); // the response need not wake the task again
        self.poll_stream(context, true);
        let polled = alarm.poll(connection);
        self.poll_stream(context, false);
        polled
    }

    fn poll_stream(&self, context: &mut Context<'_>, has_started: bool) {
        // Polled without the lock, because a stream may call its executor.
        let Some(mut stream) = self.0.lock().take_if(|stream| stream.has_started == has_started) else { return };
        if stream.future.as_mut().poll(context).is_pending()
            && let Some(other) = self.0.lock().replace(Stream { has_started: true, ..stream })
        {
            tokio::spawn(other.future);
        }
    }
}

impl Drop for Inline {
    fn drop(&mut self) {
        self.0.lock().take();
    }
}

/// Records whether one of the futures of a task has been woken.
pub(super) struct Alarm {
    flag: Arc<Flag>,
    waker: Waker,
}

struct Flag {
    is_set: AtomicBool,
    task: Waker,
}

impl Wake for Flag {
    fn wake(self: Arc<Self>) {
        if !self.is_set.swap(true, SeqCst) {
            self.task.wake_by_ref();
        }
    }
}

impl Alarm {
    /// Returns an alarm for the calling task.
    pub(super) async fn new() -> Self {
        let task = std::future::poll_fn(|context| Poll::Ready(context.waker().clone())).await;
        let flag = Arc::new(Flag { is_set: AtomicBool::new(true), task });
        Self { waker: Arc::clone(&flag).into(), flag }
    }

    /// Calls `poll`, unless it was pending and has not been woken since.
    pub(super) fn poll<T>(&self, poll: impl FnOnce(&mut Context<'_>) -> Poll<T>) -> Poll<T> {
        if !self.flag.is_set.load(SeqCst) || !self.flag.is_set.swap(false, SeqCst) {
            return Poll::Pending;
        }
        let polled = poll(&mut Context::from_waker(&self.waker));
        if polled.is_ready() {
            self.flag.is_set.store(true, SeqCst);
        }
        polled
    }
}
