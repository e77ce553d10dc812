//! Recognises the files that an earlier flush of their whole file system has made durable, by their ctime.
//!
//! Such a flush also forces the data of all other programs to the disk, so a first scan must not repeat it for each batch of old files.

use std::collections::BTreeMap;
use std::sync::MutexGuard;
use std::time::Duration;

use netbelt_os::lock::Mutex;
use netbelt_wire::mutant;

use crate::engine::clock::{Clock, TIMESTAMP_GRANULARITY};
use crate::merge::WallTime;

/// The clock could be set back and forth unseen while the engine sleeps, so a flush counts only for this time.
const LIFETIME: Duration = Duration::from_secs(60);
/// The two clocks are not read at once. With the margin of a timestamp, a smaller step is harmless.
const MAX_STEP: Duration = Duration::from_millis(500);
/// In bytes per second, for a program that the kernel throttles.
const SLOWEST_WRITE: u64 = 50_000;
/// Linux ends a call after this many bytes.
const MAX_WRITE_BYTES: u64 = 2 << 30;

/// The time before the latest flush of each device whose ctimes come from this machine's clock.
#[derive(Debug, Default)]
pub(in crate::engine) struct Coverage(Mutex<BTreeMap<u64, Clock>>);

impl Coverage {
    pub(in crate::engine) fn on_flushed(&self, device: u64, began: Clock) {
        self.flushes().insert(device, began);
    }

    /// Forgets the flushes before a step of the clock. After a step back, new files have old ctimes.
    pub(in crate::engine) fn on_clock(&self, clock: Clock) {
        self.flushes().retain(|_, began| {
            let age = clock.now.since(began.now);
            let step = clock.wall.0.saturating_sub(began.wall.0).abs_diff(age.as_nanos() as i64);
            age < LIFETIME && (Duration::from_nanos(step) < MAX_STEP || mutant!("sync_flush_covers_a_clock_step"))
        });
    }

    /// A `write` sets the ctime at its start, and can outlast a flush. The margin therefore grows with the `size` of the file.
    pub(in crate::engine) fn covers(&self, device: u64, ctime: WallTime, size: u64) -> bool {
        let writing = Duration::from_millis(size.min(MAX_WRITE_BYTES) * 1000 / SLOWEST_WRITE);
        let margin = (TIMESTAMP_GRANULARITY + writing).as_nanos() as i64;
        self.flushes().get(&device).is_some_and(|began| ctime.0 < began.wall.0.saturating_sub(margin))
    }

    fn flushes(&self) -> MutexGuard<'_, BTreeMap<u64, Clock>> {
        self.0.lock()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn large_file_is_covered_only_if_its_last_write_must_have_ended() {
        let coverage = Coverage::default();
        let second = 1_000_000_000;
        coverage.on_flushed(1, Clock { wall: WallTime(100_000 * second), ..Clock::default() });
        let covers = |age: i64, size| coverage.covers(1, WallTime((100_000 - age) * second), size);
        assert_eq!(
            [covers(1, 0), covers(3, 4096), covers(3, 4 << 20), covers(90, 4 << 20)],
            [false, true, false, true]
        );
        assert_eq!([covers(3600, u64::MAX), covers(50_000, u64::MAX)], [false, true]);
        assert!(!coverage.covers(2, WallTime(0), 0), "another device");
    }
}
