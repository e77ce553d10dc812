//! Tells a request to stop from its copies. `timeout` sends a signal to its child and to its process group, and repeats a Ctrl-C.

use std::time::Duration;

use tokio::time::Instant;

/// Copies arrive within a few milliseconds. A person needs longer for a second Ctrl-C.
const WINDOW: Duration = Duration::from_millis(100);

/// The last signal that was no copy.
#[derive(Debug, Default)]
pub struct SignalCopies(Option<(i32, Instant)>);

impl SignalCopies {
    /// Returns true if `signal`, which arrives at `now`, repeats the last request.
    pub fn is_copy(&mut self, signal: i32, now: Instant) -> bool {
        let is_copy = self.0.is_some_and(|(last, at)| last == signal && now < at + WINDOW);
        if !is_copy {
            self.0 = Some((signal, now));
        }
        is_copy
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn same_signal_is_a_copy_only_within_the_window() {
        let mut copies = SignalCopies::default();
        let start = Instant::now();
        let arrivals = [(2, 0), (2, 6), (2, 99), (2, 100), (15, 101), (15, 102)];
        let found = arrivals.map(|(signal, millis)| copies.is_copy(signal, start + Duration::from_millis(millis)));
        assert_eq!(found, [false, true, true, false, false, true]);
    }
}
