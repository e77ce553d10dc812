//! Sizes the parts of a transfer by the measured rate, so that they keep a link busy and still end well within their timeouts.

use std::ops::RangeInclusive;
use std::time::Duration;

const BYTES: RangeInclusive<usize> = 32 << 10..=64 << 20;
/// A part should take four times as long as the fastest one, so that round trips cost little, but stay in this range.
const DURATION: RangeInclusive<Duration> = Duration::from_secs(1)..=Duration::from_secs(3);
const MAX_GROWTH: f64 = 4.0;

#[derive(Debug)]
pub(crate) struct PartSize {
    bytes: usize,
    fastest: Duration,
}

impl PartSize {
    pub(crate) const fn new() -> Self {
        Self { bytes: 4 * *BYTES.start(), fastest: *DURATION.end() }
    }

    /// Returns the bytes that should be in flight.
    pub(crate) const fn bytes(&self) -> usize {
        self.bytes
    }

    /// Records the time that a request `took` while `in_flight` bytes were under way.
    pub(crate) fn record(&mut self, in_flight: usize, took: Duration) {
        self.fastest = self.fastest.min(took);
        let target = (4 * self.fastest).clamp(*DURATION.start(), *DURATION.end());
        let fitting = (in_flight as f64 * target.div_duration_f64(took).min(MAX_GROWTH)) as usize;
        // A small request that was quick says nothing about the rate.
        self.bytes = if took < target { self.bytes.max(fitting) } else { fitting }.clamp(*BYTES.start(), *BYTES.end());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parts_fill_the_link_and_end_in_time_when_its_rate_changes() {
        for round_trip in [1, 400].map(Duration::from_millis) {
            let mut pace = PartSize::new();
            for rate in [625_000, 12_500_000, 30_000] {
                let time = |bytes: usize| round_trip + Duration::from_secs(bytes as u64) / rate;
                for _ in 0..8 {
                    pace.record(pace.bytes(), time(pace.bytes()));
                }
                let took = time(pace.bytes());
                assert!(took >= 4 * round_trip && took < Duration::from_secs(4), "{rate}: {took:?}");
            }
        }
    }
}
