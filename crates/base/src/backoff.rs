//! Exponential backoff.

use std::ops::RangeInclusive;
use std::time::Duration;

/// Pauses that double from the start of a range to its end.
#[derive(Clone, Debug)]
pub struct Backoff {
    range: RangeInclusive<Duration>,
    next: Duration,
}

impl Backoff {
    pub const fn new(range: RangeInclusive<Duration>) -> Self {
        Self { next: *range.start(), range }
    }

    pub fn next_pause(&mut self) -> Duration {
        let doubled = self.next.saturating_mul(2).min(*self.range.end()).max(*self.range.start());
        std::mem::replace(&mut self.next, doubled)
    }

    pub fn wait(&mut self) -> tokio::time::Sleep {
        tokio::time::sleep(self.next_pause())
    }

    pub const fn reset(&mut self) {
        self.next = *self.range.start();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pauses_double_up_to_limit_and_restart_after_reset() {
        let mut backoff = Backoff::new(Duration::from_secs(2)..=Duration::from_secs(7));
        assert_eq!([(); 4].map(|()| backoff.next_pause().as_secs()), [2, 4, 7, 7]);
        backoff.reset();
        assert_eq!(backoff.next_pause().as_secs(), 2);
    }
}
