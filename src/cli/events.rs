//! Events of a server on their way to stdout, written by a thread of their own: a reader that stalls must not stall the
//! server. What finds the queue full is lost, and counted.

use std::io::{self, Write};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{SyncSender, TrySendError, sync_channel};
use std::time::Duration;

use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;

use super::output::Stream;
use super::stdio;
use crate::threads;

/// Events that may wait for a slow reader.
const QUEUE: usize = 64 << 10;
/// The number of events that share one write. Together they usually fit into the 4,096 bytes that a pipe does not mix with other writers.
const TOGETHER: usize = 16;
/// The longest time that an event waits for the next ones.
const PAUSE: Duration = Duration::from_millis(1);

/// Where events go. Cloned for each who has some.
#[derive(Clone, Debug)]
pub struct Events {
    queue: SyncSender<Item>,
    lost: Arc<AtomicU64>,
}

#[derive(Debug)]
enum Item {
    Line(String),
    /// All before it is written.
    Mark(Arc<Notify>),
}

impl Events {
    /// Starts the thread; `closed` is cancelled when stdout takes no more.
    ///
    /// # Errors
    /// When there is no thread.
    pub fn start(closed: CancellationToken) -> io::Result<Self> {
        Self::start_on(Stream::Stdout, closed)
    }

    /// The same, to that stream.
    ///
    /// # Errors
    /// As for [`Events::start`].
    pub fn start_on(stream: Stream, closed: CancellationToken) -> io::Result<Self> {
        let (queue, items) = sync_channel(QUEUE);
        threads::spawn("events", move || {
            let mut text = String::new();
            // After a write, the thread pauses before it waits, because a wake-up for each event would cost more than the event.
            let next = || {
                items.try_recv().or_else(|_| {
                    std::thread::park_timeout(PAUSE);
                    items.recv()
                })
            };
            while let Ok(first) = next() {
                // Lines that are already queued share one write.
                let mut marks = Vec::new();
                for item in [first].into_iter().chain(items.try_iter().take(TOGETHER)) {
                    match item {
                        Item::Line(line) => text.extend([&line, "\n"]),
                        Item::Mark(written) => marks.push(written),
                    }
                }
                if write(stream, &text).is_err() {
                    closed.cancel();
                    return;
                }
                text.clear();
                marks.iter().for_each(|written| written.notify_one());
            }
        })?;
        Ok(Self { queue, lost: Arc::default() })
    }

    /// Queues a line. Does not wait.
    pub fn put(&self, line: String) {
        if let Err(TrySendError::Full(_)) = self.queue.try_send(Item::Line(line)) {
            self.lost.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// Lines that found the queue full.
    pub fn lost(&self) -> u64 {
        self.lost.load(Ordering::Relaxed)
    }

    /// Waits until all that was queued is written; false when nobody took it in that time.
    pub async fn written_within(&self, time: Duration) -> bool {
        let written = Arc::new(Notify::new());
        let all = async {
            // A reader that is only slow makes room.
            loop {
                match self.queue.try_send(Item::Mark(Arc::clone(&written))) {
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
