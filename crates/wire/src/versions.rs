//! Skips versions when data moves to another cluster, so that no version of an earlier cluster is issued again.
//!
//! The earlier cluster may have continued after the backup, and the same backup may have been restored before. Only the clock knows of
//! these clusters, so the store skips to the time, in steps of 10 µs since 2025. A cluster that averages fewer than 100,000 changes per
//! second stays behind the clock, and therefore below the target of every later skip.
//!
//! Such versions have at most 14 digits until 2056, which is all that Lua prints. Data that has longer versions counts microseconds since
//! 1970 instead, and so stays above them.

use std::ops::Range;
use std::time::Duration;

/// The highest version to which a store skips. It leaves 10^15 versions below 2^53, the limit of exact numbers in jq and JavaScript.
pub const MAX_SKIP: u64 = 8_000_000_000_000_000;

/// The years 2025 to 2223, in microseconds. A clock outside this range is not set.
const PLAUSIBLE_TIME: Range<u64> = 1_750_000_000_000_000..MAX_SKIP;

/// Number of versions to skip without a clock. At ten thousand writes per second, a cluster needs more than a day to use them.
pub const GAP: u64 = 1_000_000_000;

/// The lowest version that Lua rounds.
pub const LONG: u64 = 100_000_000_000_000;

/// The start of 2025, in microseconds.
const EPOCH: u64 = 1_735_689_600_000_000;
const STEP_MICROS: u64 = 10;

/// Returns the version to skip to. `known` is the highest version that the earlier cluster is known to have issued.
pub fn skip_target(known: u64, unix_time: Duration) -> u64 {
    let micros = u64::try_from(unix_time.as_micros()).unwrap_or(u64::MAX);
    let now = if known < LONG { micros.saturating_sub(EPOCH) / STEP_MICROS } else { micros };
    if PLAUSIBLE_TIME.contains(&micros) && now > known {
        return now;
    }
    tracing::warn!(
        "the clock of this machine is wrong, or behind the versions of an earlier restore. Skipping only {GAP} versions, so versions can \
         repeat if this data was restored before"
    );
    known.saturating_add(GAP)
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: u64 = 1_800_000_000_000_000;

    #[test]
    fn target_is_current_time_unless_clock_is_wrong() {
        let target = |known, now| skip_target(known, Duration::from_micros(now));
        let short = 6_431_040_000_000;
        assert_eq!([7, short - 1, short, LONG].map(|known| target(known, NOW)), [short, short, short + GAP, NOW]);
        assert!(target(7, EPOCH + 31 * 366 * 86_400_000_000) < LONG);
        assert_eq!(target(NOW - 1, NOW), NOW, "a target ahead of the clock could meet the next one");
        assert_eq!(target(NOW + 5, NOW), NOW + 5 + GAP);
        assert_eq!([target(7, 60_000_000), target(7, 1 << 53)], [7 + GAP; 2]);
    }
}
