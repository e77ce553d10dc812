//! Skips versions when data moves to another cluster, so that no version of an earlier cluster is issued again.
//!
//! The earlier cluster may have continued after the backup, and the same backup may have been restored before. Only the clock knows of
//! these clusters, so the store skips to the Unix time in microseconds. A cluster that makes fewer than a million changes per second stays
//! behind the clock, and therefore below the target of every later skip.

use std::ops::Range;
use std::time::Duration;

/// The highest version to which a store skips. It leaves 10^15 versions below 2^53, the limit of exact numbers in jq and JavaScript.
pub const MAX_SKIP: u64 = 8_000_000_000_000_000;

/// The years 2025 to 2223, in microseconds. A clock outside this range is not set.
const PLAUSIBLE_TIME: Range<u64> = 1_750_000_000_000_000..MAX_SKIP;

/// Number of versions to skip without a clock. At ten thousand writes per second, a cluster needs more than a day to use them.
pub const GAP: u64 = 1_000_000_000;

/// Returns the version to skip to. `known` is the highest version that the earlier cluster is known to have issued.
pub fn skip_target(known: u64, unix_time: Duration) -> u64 {
    let now = u64::try_from(unix_time.as_micros()).unwrap_or(u64::MAX);
    if PLAUSIBLE_TIME.contains(&now) && now > known {
        return now;
    }
    tracing::warn!(
        "the clock of this machine is wrong, or was wrong at an earlier restore. Skipping only {GAP} versions, so versions can repeat \
         if this data was restored before"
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
        assert_eq!(target(7, NOW), NOW);
        assert_eq!(target(NOW - 1, NOW), NOW, "a target ahead of the clock could meet the next one");
        assert_eq!(target(NOW + 5, NOW), NOW + 5 + GAP);
        assert_eq!([target(7, 60_000_000), target(7, 1 << 53)], [7 + GAP; 2]);
    }
}
