//! What is asked of a load, and what came of it.

use std::time::Duration;

use bytes::{Bytes, BytesMut};
use hdrhistogram::Histogram;
use tokio::time::Instant;

use crate::echo::route::Route;
use crate::wire::frame::Framing;

/// The load.
#[derive(Clone, Debug)]
pub struct Load {
    /// Where the server is.
    pub route: Route,
    /// What its messages look like.
    pub framing: Framing,
    /// Connections.
    pub connections: usize,
    /// Bytes of a message, without prefix or line end.
    pub size: usize,
    /// Most messages on their way on one connection.
    pub window: usize,
    /// Messages a second, all connections together; none is as many as it takes.
    pub rate: Option<f64>,
    /// What becomes of a message.
    pub exchange: Exchange,
    /// How long a reply may take, or nothing be taken.
    pub timeout: Duration,
    /// Threads.
    pub workers: usize,
}

/// What becomes of a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Exchange {
    /// It comes back, on the connection that its client keeps.
    Echo,
    /// It comes back, on a connection of its own.
    Reconnect,
    /// Nobody answers it.
    OneWay,
    /// The server does not answer it, but reports how many bytes it has read.
    Counted,
    /// The server sends it, and the client does not answer.
    Reverse,
}

impl Load {
    /// A message as it goes over the wire.
    pub(super) fn message(&self) -> Bytes {
        let payload: Vec<u8> = (b'a'..=b'z').cycle().take(self.size).collect();
        let mut frame = BytesMut::new();
        self.framing.put(&mut frame, &payload);
        frame.freeze()
    }
}

/// What was measured.
#[derive(Clone, Debug)]
pub struct Tally {
    /// Latencies in nanoseconds.
    pub latency: Histogram<u64>,
    /// Messages in one direction, which have no reply.
    pub sent: u64,
    /// What went wrong while measuring.
    pub errors: u64,
    /// The first thing that went wrong, while measuring or before.
    pub first_error: Option<String>,
    /// When the latest message was measured.
    pub last: Option<Instant>,
    /// How long the message that was due first of those not answered at the end had waited: a stall that did not end in
    /// time shows in no latency.
    pub unanswered: Duration,
}

impl Tally {
    pub(super) fn new() -> Self {
        // A tenth of a microsecond up to two minutes, three digits.
        let latency = Histogram::new_with_bounds(100, 120_000_000_000, 3).expect("the bounds are valid");
        Self { latency, sent: 0, errors: 0, first_error: None, last: None, unanswered: Duration::ZERO }
    }

    /// Messages that were answered, or that nobody answers.
    pub fn messages(&self) -> u64 {
        self.latency.len() + self.sent
    }
}
