//! The bandwidth limit.

use std::time::Duration;

use netbelt_os::lock::Mutex;
use tokio::time::{Instant, sleep_until};

/// Limits the bytes per second in one direction, across all connections.
pub struct RateLimiter {
    /// Bytes per second, or `None` for no limit.
    limit: Option<usize>,
    /// Earliest time at which the next transfer may start.
    next: Mutex<Option<Instant>>,
}

impl RateLimiter {
    pub const fn new(limit: Option<usize>) -> Self {
        Self { limit, next: Mutex::new(None) }
    }

    /// Returns the maximum size of one write: the bytes allowed in 100 ms, but at least 1 KiB.
    pub(super) fn max_write_size(&self) -> usize {
        self.limit.map_or(usize::MAX, |limit| (limit / 10).max(1024))
    }

    /// Waits until the limit allows a transfer of `bytes`.
    pub(super) async fn take(&self, bytes: usize) {
        if let Some(limit) = self.limit {
            sleep_until(self.reserve(Instant::now(), bytes, limit)).await;
        }
    }

    /// Like [`Self::take`], but returns the time to wait.
    pub(super) fn delay(&self, bytes: usize) -> Duration {
        let Some(limit) = self.limit else { return Duration::ZERO };
        let now = Instant::now();
        self.reserve(now, bytes, limit) - now
    }

    /// Reserves a time slot for transferring `bytes`, and returns the start of the slot. The slot follows all earlier reservations.
    fn reserve(&self, now: Instant, bytes: usize, limit: usize) -> Instant {
        let mut next = self.next.lock();
        let mine = next.map_or(now, |next| next.max(now));
        *next = Some(mine + Duration::from_secs_f64(bytes as f64 / limit as f64));
        mine
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rate_limiter_allows_no_burst_after_idle_time() {
        let rate = RateLimiter::new(Some(1000));
        let now = Instant::now();
        let seconds = Duration::from_secs;
        let last = (0..31).map(|_| rate.reserve(now, 100, 1000)).last().unwrap();
        assert_eq!(last - now, seconds(3));
        let later = now + seconds(60);
        let last = (0..11).map(|_| rate.reserve(later, 100, 1000)).last().unwrap();
        assert_eq!(last - later, seconds(1));
    }
}
