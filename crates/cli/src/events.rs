//! Writes a server's output lines to stdout on a dedicated thread, so that a stalled reader does not stall the server. If the queue is
//! full, lines are dropped and counted.

use std::io::{self, Write};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{SyncSender, TrySendError, sync_channel};
use std::time::Duration;

use netbelt_base::{stdio, threads};
use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;

use super::output::Stream;

/// Maximum number of events that are queued for a slow reader.
const QUEUE: usize = 64 << 10;
/// Number of output lines per write. This many lines usually fit into 4,096 bytes, the largest write to a pipe that is atomic.
const BATCH_SIZE: usize = 16;
/// Maximum time that an event is delayed in order to batch it with later events.
const BATCH_DELAY: Duration = Duration::from_millis(1);

/// A handle for queuing output lines. Each producer has its own clone.
#[derive(Clone, Debug)]
pub struct Events {
    queue: SyncSender<Item>,
    lost: Arc<AtomicU64>,
}

#[derive(Debug)]
enum Item {
    Line(String),
    /// A flush request. The writer thread notifies the requester after it has written all earlier lines.
    Flush(Arc<Notify>),
}

impl Events {
    /// Starts the printer of a cluster node, which keeps running if its output is closed.
    pub fn of_node(output: &super::Output) -> Result<Self, super::Failure> {
        let events = Self::start_on(output.stream(), CancellationToken::new());
        super::OrFail::or_local(events, || "cannot start the thread that prints events")
    }

    /// Waits up to one second until all events are printed.
    pub async fn finish(&self) {
        if !self.written_within(Duration::from_secs(1)).await {
            tracing::debug!("the last events were not printed in time");
        }
    }

    /// Starts the writer thread. The thread cancels `closed` if a write to stdout fails.
    pub fn start(closed: CancellationToken) -> io::Result<Self> {
        Self::start_on(Stream::Stdout, closed)
    }

    /// Like `start`, but writes to `stream`.
    pub fn start_on(stream: Stream, closed: CancellationToken) -> io::Result<Self> {
        let (queue, items) = sync_channel(QUEUE);
        threads::spawn("events", move || {
            let mut text = String::new();
            // If the queue is empty, sleep briefly to let events accumulate, and only then wait on the queue. Waking this thread for each
            // event would cost more than writing the event.
            let next = || {
                items.try_recv().or_else(|_| {
                    std::thread::park_timeout(BATCH_DELAY);
                    items.recv()
                })
            };
            while let Ok(first) = next() {
                // Write the lines that are already queued in a single system call.
                let mut flush_waiters = Vec::new();
                for item in [first].into_iter().chain(items.try_iter().take(BATCH_SIZE)) {
                    match item {
                        Item::Line(line) => text.extend([&line, "\n"]),
                        Item::Flush(written) => flush_waiters.push(written),
                    }
                }
                if write(stream, &text).is_err() {
                    closed.cancel();
                    return;
                }
                text.clear();
                for written in &flush_waiters {
                    written.notify_one();
                }
            }
        })?;
        Ok(Self { queue, lost: Arc::default() })
    }

    /// Queues a line without blocking. Drops the line if the queue is full.
    pub fn put(&self, line: String) {
        if let Err(TrySendError::Full(_)) = self.queue.try_send(Item::Line(line)) {
            self.lost.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// Returns the number of lines that were dropped because the queue was full.
    pub fn lost(&self) -> u64 {
        self.lost.load(Ordering::Relaxed)
    }

    /// Waits up to `time` until all queued lines are written. Returns false after a timeout or a failed write.
    pub async fn written_within(&self, time: Duration) -> bool {
        let written = Arc::new(Notify::new());
        let all = async {
            // Retry while the queue is full, because a slow reader frees space eventually.
            loop {
                match self.queue.try_send(Item::Flush(Arc::clone(&written))) {
                    Ok(()) => break written.notified().await,
                    Err(TrySendError::Full(_)) => tokio::time::sleep(Duration::from_millis(10)).await,
                    Err(TrySendError::Disconnected(_)) => return false,
                }
            }
            true
        };
        tokio::time::timeout(time, all).await.unwrap_or(false)
    }
}

fn write(stream: Stream, text: &str) -> io::Result<()> {
    match stream {
        Stream::Stdout => {
            let mut stdout = stdio::stdout();
            stdout.write_all(text.as_bytes()).and_then(|()| stdout.flush())
        }
        Stream::Stderr => stdio::stderr().write_all(text.as_bytes()),
        Stream::Nowhere => Ok(()),
    }
}
