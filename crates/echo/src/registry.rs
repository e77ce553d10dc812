//! Tracks the open connections of a server or a load generator, and enforces their idle timeout.
//!
//! A periodic check shuts down each connection that has transferred no data for too long, so connections need no timers of their own. The
//! check catches clients that send nothing, send half a frame, or do not read.

use std::collections::BTreeMap;
use std::net::Shutdown;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use netbelt_os::lock::Mutex;
use netbelt_os::tcp::{self, Reset};
use socket2::SockRef;
use tokio::net::TcpStream;
use tokio::net::tcp::OwnedWriteHalf;
use tokio::sync::Notify;
use tokio::time::Instant;

/// Per-connection state that both the connection's task and the `Registry` access.
#[derive(Debug)]
pub struct Watched {
    number: u64,
    /// `None` only during the drop.
    writer: Option<OwnedWriteHalf>,
    resets_on_drop: AtomicBool,
    read: AtomicU64,
    written: AtomicU64,
    has_sent_last: AtomicBool,
    is_waiting: AtomicBool,
    stopping: AtomicBool,
    stop: Notify,
    shut_down: Notify,
    idle: Mutex<IdleState>,
}

/// The traffic counter and idle status of a connection, as of the last periodic check.
#[derive(Debug)]
struct IdleState {
    total_bytes: u64,
    since: Instant,
    has_timed_out: bool,
}

impl Watched {
    /// Wraps a connection without adding it to a `Registry`.
    pub fn alone(writer: OwnedWriteHalf) -> Self {
        Self::new(0, writer)
    }

    fn new(number: u64, writer: OwnedWriteHalf) -> Self {
        Self {
            number,
            writer: Some(writer),
            resets_on_drop: AtomicBool::new(false),
            read: AtomicU64::new(0),
            written: AtomicU64::new(0),
            has_sent_last: AtomicBool::new(false),
            is_waiting: AtomicBool::new(true),
            stopping: AtomicBool::new(false),
            stop: Notify::new(),
            shut_down: Notify::new(),
            idle: Mutex::new(IdleState { total_bytes: 0, since: Instant::now(), has_timed_out: false }),
        }
    }

    /// Returns the socket for writing. The connection's task owns the read half.
    pub fn stream(&self) -> &TcpStream {
        self.writer.as_ref().expect("only the drop takes the writer").as_ref()
    }

    /// Returns the number of the connection, starting at 1.
    pub const fn number(&self) -> u64 {
        self.number
    }

    pub fn count_read(&self, bytes: usize) {
        if bytes > 0 {
            add(&self.read, bytes);
            self.has_sent_last.store(true, Ordering::Relaxed);
        }
    }

    pub fn count_written(&self, bytes: usize) {
        if bytes > 0 {
            add(&self.written, bytes);
            self.has_sent_last.store(false, Ordering::Relaxed);
        }
    }

    /// Returns true if nothing was written to the peer since its last data.
    pub(super) fn has_sent_last(&self) -> bool {
        self.has_sent_last.load(Ordering::Relaxed)
    }

    pub fn written(&self) -> u64 {
        self.written.load(Ordering::Relaxed)
    }

    pub fn read(&self) -> u64 {
        self.read.load(Ordering::Relaxed)
    }

    /// Sets whether the connection is waiting for its peer. The idle timeout applies only while it is waiting.
    pub fn set_waiting(&self, is_waiting: bool) {
        self.is_waiting.store(is_waiting, Ordering::Relaxed);
    }

    /// Returns true if the connection's task should process the data that has arrived and then exit.
    pub fn is_stopping(&self) -> bool {
        self.stopping.load(Ordering::Relaxed)
    }

    /// Waits until the connection is asked to stop.
    pub async fn stopping(&self) {
        self.stop.notified().await;
    }

    /// Resets the connection, as a crashed server would. Unix sockets have no reset and are closed normally. On macOS, the reset is sent
    /// when both halves are dropped.
    pub fn reset(&self) {
        self.resets_on_drop.store(tcp::reset(self.stream()) == Reset::OnClose, Ordering::Relaxed);
    }

    fn ask_to_stop(&self) {
        self.stopping.store(true, Ordering::Relaxed);
        self.stop.notify_one();
    }

    /// Returns true if the connection was closed by the idle timeout.
    pub fn timed_out(&self) -> bool {
        self.idle.lock().has_timed_out
    }

    pub(super) fn total_bytes(&self) -> u64 {
        self.read() + self.written()
    }

    /// Waits until the registry shuts the socket down. Only a task that may be waiting for something other than this socket needs that.
    pub(super) async fn shut_down(&self) {
        self.shut_down.notified().await;
    }

    fn shut(&self, resets: bool) {
        self.shut_down.notify_one();
        if resets {
            self.reset();
        }
        if self.resets_on_drop.load(Ordering::Relaxed) {
            return; // a shutdown would send a FIN before the reset
        }
        // An error is harmless, because it means that the connection is already closed.
        let _ = SockRef::from(self.stream()).shutdown(Shutdown::Both);
    }
}

impl Drop for Watched {
    fn drop(&mut self) {
        if let Some(writer) = self.writer.take_if(|_| *self.resets_on_drop.get_mut()) {
            writer.forget(); // dropping it would send a FIN before the reset
        }
    }
}

/// The set of open connections.
#[derive(Debug, Default)]
pub struct Registry {
    open: Mutex<BTreeMap<u64, Arc<Watched>>>,
    last_number: AtomicU64,
    closing: AtomicBool,
    is_cut: AtomicBool,
    emptied: Notify,
    /// Whether a connection that is closed by force gets a reset.
    resets: bool,
}

impl Registry {
    pub(super) fn with_resets(resets: bool) -> Self {
        Self { resets, ..Self::default() }
    }

    /// Registers a connection and assigns its number.
    pub fn add(&self, writer: OwnedWriteHalf) -> Arc<Watched> {
        let mut open = self.open.lock();
        let number = self.last_number.fetch_add(1, Ordering::SeqCst) + 1;
        let watched = Arc::new(Watched::new(number, writer));
        open.insert(number, Arc::clone(&watched));
        drop(open);
        if self.closing.load(Ordering::SeqCst) {
            watched.ask_to_stop(); // `stop` may have run before this connection was inserted
        }
        watched
    }

    /// Removes a connection whose task has finished.
    pub fn remove(&self, watched: &Watched) {
        let mut open = self.open.lock();
        open.remove(&watched.number);
        if open.is_empty() {
            self.emptied.notify_waiters();
        }
    }

    pub fn len(&self) -> usize {
        self.open.lock().len()
    }

    pub fn open(&self) -> Vec<Arc<Watched>> {
        self.open.lock().values().cloned().collect()
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Periodically closes the connections that have been idle for `limit`. Closing can be up to `limit / 8` late. Never returns.
    pub async fn sweep(&self, limit: Duration) {
        self.sweep_with(limit, || 0).await;
    }

    /// Like [`Registry::sweep`], but no connection is idle while the counter `shared_traffic` grows.
    pub(super) async fn sweep_with(&self, limit: Duration, shared_traffic: impl Fn() -> u64) {
        let pause = (limit / 8).clamp(Duration::from_millis(5), Duration::from_secs(1));
        loop {
            tokio::time::sleep(pause).await;
            let now = Instant::now();
            let shared_bytes = shared_traffic();
            for watched in self.open() {
                let total_bytes = watched.total_bytes() + shared_bytes;
                let mut idle = watched.idle.lock();
                if total_bytes != idle.total_bytes || !watched.is_waiting.load(Ordering::Relaxed) {
                    *idle = IdleState { total_bytes, since: now, has_timed_out: false };
                } else if now.duration_since(idle.since) >= limit {
                    idle.has_timed_out = true;
                    watched.shut(self.resets);
                }
            }
        }
    }

    /// Asks the task of each connection to process the data that has arrived and then exit.
    pub fn stop(&self) {
        self.closing.store(true, Ordering::SeqCst);
        for watched in self.open.lock().values() {
            watched.ask_to_stop();
        }
    }

    /// Shuts down all connections, even if data is still in flight.
    pub fn close_all(&self) {
        self.is_cut.store(true, Ordering::SeqCst);
        for watched in self.open.lock().values() {
            watched.shut(self.resets);
        }
    }

    /// Returns true if [`Registry::close_all`] has been called.
    pub fn is_cut(&self) -> bool {
        self.is_cut.load(Ordering::SeqCst)
    }

    /// Waits until at least `count` connections have been registered, and all connections have ended.
    pub async fn wait_ended(&self, count: u64) {
        loop {
            let emptied = self.emptied.notified();
            if self.last_number.load(Ordering::SeqCst) >= count && self.is_empty() {
                return;
            }
            emptied.await;
        }
    }
}

/// Adds to a counter. A load and a store are enough, because only the connection's own task writes the counter.
fn add(counter: &AtomicU64, bytes: usize) {
    counter.store(counter.load(Ordering::Relaxed) + bytes as u64, Ordering::Relaxed);
}
