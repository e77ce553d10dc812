//! Limits the share of the node's time that server-sent events take. Above it, changes wait and are sent in batches, so watchers may fall
//! behind, but writes do not.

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
