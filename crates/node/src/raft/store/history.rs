//! The span of the store's history, as `/status` and `/metrics` show it.

use std::collections::VecDeque;
use std::sync::{Arc, MutexGuard};
use std::time::Duration;

use netbelt_client::documents::HistorySpan;
use netbelt_os::lock::Mutex;
use netbelt_protocols::kv::Store;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use crate::metrics::{Metric, gauge};

const SAMPLE_INTERVAL: Duration = Duration::from_secs(1);
const MAX_SAMPLES: usize = 4096;

#[derive(Clone, Copy, Debug)]
pub(crate) struct History {
    pub(crate) span: HistorySpan,
    trimmed_bytes: u64,
}

impl History {
    pub(crate) fn of(store: &Store) -> Self {
        let changes = store.changes();
        let span = HistorySpan {
            oldest_version: changes.base_version().max(store.compacted().unwrap_or(0)),
            history_seconds: 0,
            history_bytes: changes.memory(),
            max_history_bytes: store.history_limit().unwrap_or(0),
        };
        Self { span, trimmed_bytes: changes.trimmed_memory() }
    }

    pub(crate) fn dated(mut self, ages: &Ages) -> Self {
        self.span.history_seconds = ages.of(self.span.oldest_version, Instant::now()).as_secs();
        self
    }

    /// Returns the memory beyond the limit.
    pub(crate) const fn excess(&self) -> u64 {
        self.span.history_bytes.saturating_sub(self.span.max_history_bytes) + self.trimmed_bytes
    }

    pub(crate) fn gauges(self) -> [Metric<i64>; 5] {
        [
            ("oldest_version", "Oldest version that can be read", gauge(self.span.oldest_version)),
            ("history_seconds", "Time that the history covers at least", gauge(self.span.history_seconds)),
            ("history_bytes", "Memory of the history", gauge(self.span.history_bytes)),
            ("max_history_bytes", "Limit of history_bytes", gauge(self.span.max_history_bytes)),
            ("held_history_bytes", "Memory of older changes that readers still need", gauge(self.trimmed_bytes)),
        ]
    }
}

/// Ascending versions, each with a time at which this node had it. The log has no times, so a restart loses them.
#[derive(Debug, Default)]
pub(crate) struct Ages(Mutex<VecDeque<(u64, Instant)>>);

impl Ages {
    fn samples(&self) -> MutexGuard<'_, VecDeque<(u64, Instant)>> {
        self.0.lock()
    }

    fn add(&self, version: u64, now: Instant) {
        let mut samples = self.samples();
        if samples.len() == MAX_SAMPLES {
            // Thins out the older half.
            let mut places = 0..;
            samples.retain(|_| places.next().is_some_and(|place| place % 2 == 0 || place >= MAX_SAMPLES / 2));
        }
        samples.push_back((version, now));
    }

    /// Returns for how long this node has had at least `version`.
    fn of(&self, version: u64, now: Instant) -> Duration {
        let samples = self.samples();
        let first = samples.get(samples.partition_point(|(sampled, _)| *sampled < version));
        first.map_or(Duration::ZERO, |(_, time)| now - *time)
    }
}

pub(crate) async fn record_ages(ages: Arc<Ages>, mut published: watch::Receiver<u64>) {
    loop {
        let version = *published.borrow_and_update();
        ages.add(version, Instant::now());
        sleep(SAMPLE_INTERVAL).await;
        if published.changed().await.is_err() {
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn age_is_never_overstated_and_stays_close() {
        let ages = Ages::default();
        let start = Instant::now();
        let count = 3 * MAX_SAMPLES as u64;
        for second in 0..count {
            ages.add(10 * second, start + Duration::from_secs(second));
        }
        let age = |version| ages.of(version, start + Duration::from_secs(count)).as_secs();
        assert_eq!([0, 10 * (count - 300), 10 * (count - 300) + 1, 10 * count].map(age), [count, 300, 299, 0]);
        assert!(ages.samples().len() <= MAX_SAMPLES);
    }
}
