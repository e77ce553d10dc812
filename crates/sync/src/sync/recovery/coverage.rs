//! Recognises the files that an earlier flush of their whole file system has made durable, by their ctime.
//!
//! Such a flush also forces the data of all other programs to the disk, so a first scan must not repeat it for each batch of old files.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use crate::merge::WallTime;
use crate::sync::clock::{Clock, TIMESTAMP_GRANULARITY};
use netbelt_protocols::mutant;

/// The clock could be set back and forth unseen while the engine sleeps, so a flush counts only for this time.
const LIFETIME: Duration = Duration::from_secs(60);
/// The two clocks are not read at once. With the margin of a timestamp, a smaller step is harmless.
const MAX_STEP: Duration = Duration::from_millis(500);

/// The time before the latest flush of each device whose ctimes come from this machine's clock.
#[derive(Debug, Default)]
pub(in crate::sync) struct Coverage(Mutex<BTreeMap<u64, Clock>>);

impl Coverage {
    pub(super) fn on_flushed(&self, device: u64, began: Clock) {
        self.flushes().insert(device, began);
    }

    /// Forgets the flushes before a step of the clock. After a step back, new files have old ctimes.
    pub(in crate::sync) fn on_clock(&self, clock: Clock) {
        self.flushes().retain(|_, began| {
            let age = clock.now.since(began.now);
            let step = clock.wall.0.saturating_sub(began.wall.0).abs_diff(age.as_nanos() as i64);
            age < LIFETIME && (Duration::from_nanos(step) < MAX_STEP || mutant!("sync_flush_covers_a_clock_step"))
        });
    }

    pub(super) fn covers(&self, device: u64, ctime: WallTime) -> bool {
        let margin = TIMESTAMP_GRANULARITY.as_nanos() as i64;
        self.flushes().get(&device).is_some_and(|began| ctime.0 < began.wall.0.saturating_sub(margin))
    }

    fn flushes(&self) -> MutexGuard<'_, BTreeMap<u64, Clock>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
