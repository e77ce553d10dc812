//! Limits the share of the node's time that server-sent events take while writes keep arriving. Above it, changes wait and are sent in
//! batches, so watchers may fall behind, but writes do not.

use std::time::Duration;

use netbelt_os::machine::ProcessorWait;
use tokio::time::Instant;

/// Serving watchers may use at most 1/`WATCH_SHARE` of a node's time, because writes have priority.
const WATCH_SHARE: u32 = 8;
/// Maximum time that a node may spend on sending events in one burst after an idle period. This is enough for a few hundred batches.
const WATCH_BURST: Duration = Duration::from_millis(5);
/// Maximum deficit of the time budget for sending events. The deficit can only get this large if the process is suspended while it sends.
/// Without this limit, the node would pause its sending for too long after such a suspension.
const WATCH_DEBT: Duration = Duration::from_millis(50);

/// Writes that are further apart than this need no protection, because the rounds of the watchers delay each by about a millisecond.
const WRITE_GAP: Duration = Duration::from_millis(25);

/// Detects a series of writes from the versions that the node publishes.
#[derive(Debug)]
pub(super) struct WriteSeries {
    version: u64,
    /// When `version` was first seen.
    seen_at: Instant,
    ends_at: Instant,
}

impl WriteSeries {
    pub(super) const fn new(version: u64, now: Instant) -> Self {
        Self { version, seen_at: now, ends_at: now }
    }

    /// Records the latest `version`, and returns true while writes arrive less than [`WRITE_GAP`] apart.
    pub(super) fn continues(&mut self, version: u64, now: Instant) -> bool {
        if version > self.version {
            // The caller misses versions while it pauses, so the mean gap counts.
            let writes = u32::try_from(version - self.version).unwrap_or(u32::MAX);
            if (now - self.seen_at) / writes < WRITE_GAP {
                self.ends_at = now + WRITE_GAP;
            }
            self.version = version;
            self.seen_at = now;
        }
        now < self.ends_at
    }
}

/// Measures the time available to this thread: the elapsed time minus the time spent waiting for a processor.
pub(super) struct Clock {
    started: Instant,
    waited: Option<ProcessorWait>,
}

impl Clock {
    pub(super) fn start() -> Self {
        Self { started: Instant::now(), waited: ProcessorWait::of_this_thread() }
    }

    pub(super) fn read(&self) -> Duration {
        self.started.elapsed().saturating_sub(self.waited.as_ref().and_then(ProcessorWait::read).unwrap_or_default())
    }
}

/// The time budget for sending changes, implemented as a token bucket.
#[derive(Debug, Default)]
pub(super) struct TimeBudget {
    /// Time that may still be spent on sending changes, in nanoseconds. If it is negative, sending must pause.
    balance: i64,
    last_update: Duration,
}

impl TimeBudget {
    /// Adds the budget earned up to `now` and subtracts `spent`. If the budget is then negative, returns how long to pause.
    pub(super) fn charge(&mut self, spent: Duration, now: Duration) -> Option<Duration> {
        let nanos = |time: Duration| i64::try_from(time.as_nanos()).unwrap_or(i64::MAX);
        let earned = nanos(now.saturating_sub(self.last_update) / WATCH_SHARE);
        let left = self.balance.saturating_add(earned).min(nanos(WATCH_BURST)).saturating_sub(nanos(spent));
        self.balance = left.max(-nanos(WATCH_DEBT));
        self.last_update = now;
        u64::try_from(-self.balance).ok().filter(|debt| *debt > 0).map(|debt| Duration::from_nanos(debt) * WATCH_SHARE)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_frequent_writes_are_a_series() {
        let start = Instant::now();
        let mut series = WriteSeries::new(7, start);
        let mut at = |millis, version| series.continues(version, start + Duration::from_millis(millis));
        assert!(!at(1000, 8) && !at(1001, 8) && !at(1100, 9), "single writes");
        assert!(at(1110, 10) && at(1130, 10), "a writer that waits 10 ms for each response");
        assert!(at(1510, 50), "the same writer after a pause of the watchers");
        assert!(!at(1535, 50), "the writer has stopped");
    }

    #[test]
    fn watchers_get_limited_share_of_cpu_time() {
        let mut credit = TimeBudget::default();
        let mut now = Duration::ZERO;
        let mut spent = Duration::ZERO;
        while now < Duration::from_secs(10) {
            let turn = Duration::from_micros(700);
            now += turn;
            spent += turn;
            now += credit.charge(turn, now).unwrap_or_default();
        }
        let share = now.as_secs_f64() / spent.as_secs_f64();
        assert!((share - f64::from(WATCH_SHARE)).abs() < 0.5, "one in {share}");
        assert_eq!(credit.charge(WATCH_BURST, now + Duration::from_secs(60)), None, "who has rested may spend at once");
        let clock = Clock::start();
        assert!(clock.waited.is_none() == netbelt_os::is_portable() && clock.read() <= clock.started.elapsed());
    }
}
