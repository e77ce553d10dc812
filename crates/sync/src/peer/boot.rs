//! Recognises a reboot, which may have lost unflushed writes.
//!
//! Where the system has no boot id, the time of the boot takes its place. A step of the clock then looks like a reboot, which only makes
//! the start after a kill more careful.

use std::sync::LazyLock;

use netbelt_base::helpers::unix_time;
use netbelt_os::machine::{boot_id, uptime};

use crate::merge::WallTime;

/// Two measurements of one boot time differ by less than this many nanoseconds.
const TOLERANCE: u64 = 1_000_000;
const TIME_PREFIX: &str = "booted at ";
/// A machine that has booted before 2020 has no clock, and may have the same boot time again.
const EARLIEST: i64 = 1_577_836_800_000_000_000;

/// Returns the content for `.sync/boot`.
pub(super) fn boot_mark() -> &'static [u8] {
    static MARK: LazyLock<Vec<u8>> = LazyLock::new(|| boot_id().unwrap_or_else(|| mark_of(boot_time())));
    &MARK
}

pub(super) fn is_this_boot(mark: &[u8]) -> bool {
    is_same_boot(mark, boot_mark())
}

pub(super) fn boot_time() -> WallTime {
    // A pause between the two readings makes the result too late.
    let measure = || {
        let uptime = uptime();
        i64::try_from(unix_time().saturating_sub(uptime).as_nanos()).unwrap_or(i64::MAX)
    };
    WallTime(measure().min(measure()).min(measure()))
}

fn mark_of(time: WallTime) -> Vec<u8> {
    if time.0 < EARLIEST {
        return format!("unknown {}\n", getrandom::u64().unwrap_or_default()).into_bytes();
    }
    format!("{TIME_PREFIX}{}\n", time.0).into_bytes()
}

fn is_same_boot(a: &[u8], b: &[u8]) -> bool {
    let time_in = |mark| str::from_utf8(mark).ok()?.strip_prefix(TIME_PREFIX)?.trim_end().parse::<i64>().ok();
    a == b || time_in(a).zip(time_in(b)).is_some_and(|(a, b)| a.abs_diff(b) < TOLERANCE)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn boot_time_stands_in_for_missing_id() {
        let now = mark_of(boot_time());
        assert!(is_same_boot(&now, &mark_of(boot_time())));
        for other in [&mark_of(WallTime(boot_time().0 - 1_000_000_000))[..], b"", b"elsewhere\n"] {
            assert!(!is_same_boot(&now, other));
        }
        assert!(!is_same_boot(&mark_of(WallTime(0)), &mark_of(WallTime(0))));
    }
}
