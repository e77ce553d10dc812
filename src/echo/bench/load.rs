//! The parameters and the results of a benchmark.

use std::time::Duration;

use bytes::{Bytes, BytesMut};
use hdrhistogram::Histogram;
use tokio::time::Instant;

use crate::echo::route::Route;
use crate::wire::frame::Framing;

#[derive(Clone, Debug)]
pub struct Load {
    pub route: Route,
    pub framing: Framing,
    pub connections: usize,
    /// Size of a message in bytes, without the length prefix or newline.
    pub size: usize,
    /// Maximum number of messages in flight on one connection.
    pub window: usize,
    /// Messages per second on all connections together. `None` means as fast as possible.
    pub rate: Option<f64>,
    pub exchange: Exchange,
    /// Maximum time to wait for a connection, for a reply, or for the server to read data.
    pub timeout: Duration,
    /// Number of threads.
    pub workers: usize,
}

/// The traffic pattern of a benchmark.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Exchange {
    /// The server echoes each message on a persistent connection.
    Echo,
    /// The server echoes each message, and the client opens a new connection for each message.
    Reconnect,
    /// The client sends, and the server does not reply.
    OneWay,
    /// The client sends, and the server only reports how many bytes it has read.
    Counted,
    /// The server sends, and the client does not reply.
    Reverse,
}

impl Load {
    /// Returns one message, including its framing.
    pub(super) fn message(&self) -> Bytes {
        let payload: Vec<u8> = (b'a'..=b'z').cycle().take(self.size).collect();
        let mut frame = BytesMut::new();
        self.framing.put(&mut frame, &payload);
        frame.freeze()
    }
}

/// The results of a benchmark.
#[derive(Clone, Debug)]
pub struct Tally {
    /// Latencies in nanoseconds.
    pub latency: Histogram<u64>,
    /// Number of one-way messages, which have no reply and no latency.
    pub sent: u64,
    /// Number of errors during the measurement.
    pub errors: u64,
    /// The first error, including errors during the warm-up.
    pub first_error: Option<String>,
    /// Time when the last message was recorded.
    pub last: Option<Instant>,
    /// Age of the oldest unanswered message when the benchmark ends. It shows whether the server stalled at the end of the run.
    pub unanswered: Duration,
}

impl Tally {
    pub(super) fn new() -> Self {
        // The range is 100 ns to 2 minutes, with three significant digits.
        let latency = Histogram::new_with_bounds(100, 120_000_000_000, 3).expect("the bounds are valid");
        Self { latency, sent: 0, errors: 0, first_error: None, last: None, unanswered: Duration::ZERO }
    }

    /// Returns the number of echoed messages plus the number of one-way messages.
    pub fn messages(&self) -> u64 {
        self.latency.len() + self.sent
    }
}
