//! The parameters and the results of a benchmark.

use std::time::Duration;

use hdrhistogram::Histogram;
use netbelt_base::latency::latency_histogram;
use netbelt_wire::frame::Framing;
use tokio::time::Instant;

use crate::route::Route;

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

/// The results of a benchmark.
#[derive(Clone, Debug)]
pub struct Tally {
    /// Latencies in nanoseconds.
    pub latency: Histogram<u64>,
    /// Number of one-way messages that have arrived. They have no reply and no latency.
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
        let latency = latency_histogram();
        Self { latency, sent: 0, errors: 0, first_error: None, last: None, unanswered: Duration::ZERO }
    }

    /// Returns the number of echoed messages plus the number of one-way messages.
    pub fn messages(&self) -> u64 {
        self.latency.len() + self.sent
    }
}

/// Compares the number of messages that the rate required with the number of replies.
pub(crate) struct RateCheck {
    pub(crate) messages: u64,
    /// Whether the rate was reached. The tolerance is 1 %, plus the messages that may still be in flight at the end.
    pub(crate) is_kept: bool,
}

impl RateCheck {
    pub(crate) fn of(rate: f64, seconds: f64, answered: u64) -> Self {
        const IN_FLIGHT_SECONDS: f64 = 0.05;
        let due = rate * seconds;
        let behind = due - answered as f64;
        Self { messages: due.round() as u64, is_kept: behind <= due / 100.0 + rate * IN_FLIGHT_SECONDS + 2.0 }
    }
}

/// Describes a stall: the replies stopped long before the benchmark ended, which makes the mean rate misleading.
pub(crate) struct Stall {
    /// Seconds from the start of the measurement to the last reply.
    pub(crate) after: f64,
    /// Messages per second until the last reply.
    pub(crate) per_s: f64,
}

impl Stall {
    pub(crate) fn detect(tally: &Tally, began: Instant, seconds: f64, rate: Option<f64>) -> Option<Self> {
        let after = tally.last?.duration_since(began).as_secs_f64();
        let gap = seconds - after;
        let is_long = gap > 0.1 && gap > seconds / 10.0 && gap > tally.latency.max() as f64 / 1e9;
        // At a low rate, a long gap between two replies is normal.
        let is_stall = is_long && rate.is_none_or(|rate| gap > 3.0 / rate);
        (is_stall && after > 0.0).then(|| Self { after, per_s: tally.messages() as f64 / after })
    }
}
