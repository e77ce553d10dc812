//! Decides whether the driver polls for work before it sleeps.
//!
//! Polling saves the wake-ups of an idle processor, which take about 20 µs each on a virtual machine. On a busy processor it does harm:
//! each yield gives a whole time slice to another program, whereas a sleeping thread runs as soon as it is woken.

use std::time::Duration;

use tokio::time::Instant;

/// A yield that takes this long has given a time slice to another program.
const LONG_YIELD: Duration = Duration::from_micros(500);
/// After a long yield, polling pauses for this many times as long, so that such yields cost about 1 % of the time.
const PAUSE_FACTOR: u32 = 100;
const MAX_PAUSE: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(super) struct Polling {
    /// How long the driver may poll after a wake-up.
    duration: Duration,
    last_wake_up: Instant,
    /// True if the last two wake-ups were less than `duration` apart.
    are_inputs_frequent: bool,
    paused_until: Instant,
}

impl Polling {
    pub(super) const fn new(duration: Duration, now: Instant) -> Self {
        Self { duration, last_wake_up: now, are_inputs_frequent: false, paused_until: now }
    }

    pub(super) fn on_wake_up(&mut self, now: Instant) {
        self.are_inputs_frequent = now - self.last_wake_up < self.duration;
        self.last_wake_up = now;
    }

    /// Yields the processor, and then lets the runtime poll its sockets. Returns false at once if the driver should sleep instead.
    pub(super) async fn poll(&mut self) -> bool {
        let start = Instant::now();
        if !self.is_due(start) {
            return false;
        }
        std::thread::yield_now();
        self.on_yield(start, start.elapsed());
        tokio::task::yield_now().await;
        true
    }

    fn is_due(&self, now: Instant) -> bool {
        self.are_inputs_frequent && now - self.last_wake_up < self.duration && now >= self.paused_until
    }

    fn on_yield(&mut self, start: Instant, took: Duration) {
        if took >= LONG_YIELD {
            self.paused_until = start + MAX_PAUSE.min(took.saturating_mul(PAUSE_FACTOR));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn polling_pauses_only_after_a_long_yield() {
        let start = Instant::now();
        let polls_after = |yielded_micros, later_millis| {
            let mut polling = Polling::new(Duration::from_micros(200), start);
            polling.on_yield(start, Duration::from_micros(yielded_micros));
            let now = start + Duration::from_millis(later_millis);
            polling.on_wake_up(now);
            assert!(!polling.is_due(now), "a single input is no load");
            polling.on_wake_up(now + Duration::from_micros(50));
            assert!(!polling.is_due(now + Duration::from_micros(250)));
            polling.is_due(now + Duration::from_micros(100))
        };
        assert!(polls_after(400, 1));
        assert_eq!([polls_after(3000, 299), polls_after(3000, 300)], [false, true]);
        assert!(polls_after(60_000_000, 1000), "a suspension of the process does not end the polling");
    }
}
