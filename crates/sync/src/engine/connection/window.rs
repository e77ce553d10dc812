//! Limits the chunks that are requested from a peer at once.
//!
//! Chunks arrive in the order of their requests, and share the connection with all other messages. A small change therefore waits for the
//! open requests, so these must be few if the link is slow, or if either side has a rate limit.

use std::collections::VecDeque;
use std::time::Duration;

use netbelt_wire::time::Time;

/// The window is as large as the chunks that have arrived within this time. It grows on each link with a shorter round trip.
const PERIOD: Duration = Duration::from_secs(2);
const MIN_BYTES: u64 = 128 << 10;
/// Enough to keep a fast peer busy until the next request arrives.
const MAX_BYTES: u64 = 8 << 20;

#[derive(Default)]
pub(in crate::engine) struct Window {
    /// The time and length of the latest chunks.
    arrivals: VecDeque<(Time, u64)>,
    bytes: u64,
}

impl Window {
    pub(in crate::engine) fn on_chunk(&mut self, now: Time, len: u64) {
        self.arrivals.push_back((now, len));
        self.bytes += len;
        while let Some((_, len)) =
            self.arrivals.pop_front_if(|(at, len)| *at + PERIOD < now || self.bytes - *len >= MAX_BYTES)
        {
            self.bytes -= len;
        }
    }

    pub(in crate::engine) fn bytes(&self, now: Time) -> u64 {
        let expired = self.arrivals.iter().take_while(|(at, _)| *at + PERIOD < now);
        (self.bytes - expired.map(|(_, len)| len).sum::<u64>()).clamp(MIN_BYTES, MAX_BYTES)
    }
}
