//! Keeps each run of a running backup from repeating the warnings of the previous ones.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::Instant;

/// A warning counts as new if no run has had it for this long. At least two full runs fall into this time.
const MEMORY: Duration = Duration::from_hours(3);

#[derive(Default)]
pub(super) struct Repeats {
    last_seen: BTreeMap<String, Instant>,
}

impl Repeats {
    pub(super) fn is_new(&mut self, warning: String) -> bool {
        self.last_seen.insert(warning, Instant::now()).is_none()
    }

    pub(super) fn forget_old(&mut self) {
        self.last_seen.retain(|_, seen| seen.elapsed() < MEMORY);
    }
}
