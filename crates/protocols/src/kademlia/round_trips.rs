//! Computes query timeouts from measured round-trip times (RFC 6298, §2).
//!
//! Many nodes of a large network are offline. With a fixed timeout of one second, a search would take several seconds. An adaptive timeout
//! lets the search query the next node sooner, and late responses are still accepted.

use std::time::Duration;

/// The timeout until the first round trip has been measured (RFC 6298, §2.1).
const INITIAL_TIMEOUT: Duration = Duration::from_secs(1);
/// Lower limit of the query timeout. A busy computer can delay a response this long, so a shorter timeout could expire too early.
const MIN_TIMEOUT: Duration = Duration::from_millis(100);
/// Upper limit of the query timeout. Instead of waiting longer, a search can query other nodes.
const MAX_TIMEOUT: Duration = Duration::from_secs(2);
/// Limits of the wait for a slow node that is close to the target and may have the newest version of an item.
const MIN_HOLDER_TIMEOUT: Duration = Duration::from_secs(1);
const MAX_HOLDER_TIMEOUT: Duration = Duration::from_secs(3);

#[derive(Clone, Debug, Default)]
pub(super) struct RoundTrips {
    smoothed: Option<Duration>,
    variation: Duration,
}

impl RoundTrips {
    pub(super) fn on_response(&mut self, round_trip: Duration) {
        let Some(smoothed) = self.smoothed else {
            self.smoothed = Some(round_trip);
            self.variation = round_trip / 2;
            return;
        };
        self.variation = (self.variation * 3 + smoothed.abs_diff(round_trip)) / 4;
        self.smoothed = Some((smoothed * 7 + round_trip) / 8);
    }

    /// Returns the timeout for a query. `last` is the last round-trip time of the queried node, if known.
    pub(super) fn timeout(&self, last: Option<Duration>) -> Duration {
        // Add at least 25 % to the average round-trip time, because the measured variation may be zero.
        let usual = self.smoothed.map_or(INITIAL_TIMEOUT, |smoothed| smoothed + (self.variation * 4).max(smoothed / 4));
        let own = last.map_or(MAX_TIMEOUT, |last| last * 2 + MIN_TIMEOUT / 2);
        usual.min(own).clamp(MIN_TIMEOUT, MAX_TIMEOUT)
    }

    /// Returns the wait for a close node. It outlasts the timeout of a lost query, the fallback query, and the repeat.
    pub(super) fn holder_timeout(&self) -> Duration {
        (5 * self.smoothed.unwrap_or_default()).clamp(MIN_HOLDER_TIMEOUT, MAX_HOLDER_TIMEOUT)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wait_for_holder_on_far_link_outlasts_repeat() {
        let round_trip = Duration::from_millis(400);
        let mut trips = RoundTrips::default();
        assert_eq!(trips.holder_timeout(), MIN_HOLDER_TIMEOUT);
        trips.on_response(round_trip);
        assert!(trips.holder_timeout() >= trips.timeout(None) + 2 * round_trip);
    }

    #[test]
    fn fast_node_gets_shorter_timeout() {
        let ms = Duration::from_millis;
        let mut trips = RoundTrips::default();
        assert_eq!(trips.timeout(None), INITIAL_TIMEOUT);
        for millis in [120, 180, 150, 160, 140] {
            trips.on_response(ms(millis));
        }
        let usual = trips.timeout(None);
        assert!(usual > ms(180) && usual < ms(500), "{usual:?}");
        assert_eq!((trips.timeout(Some(ms(30))), trips.timeout(Some(ms(1)))), (ms(110), MIN_TIMEOUT));
        assert_eq!(trips.timeout(Some(ms(1500))), usual);
    }
}
