//! Parses durations from command lines and requests.

use std::time::Duration;

/// The longest duration: 100 years. It stands for any longer one, so that sums, multiples and deadlines cannot overflow.
pub const LONGEST: Duration = Duration::from_hours(36_525 * 24);

/// Parses a duration such as `500ms` or `1h 30m`, and limits it to [`LONGEST`]. Returns `None` for other text, and for 2^64 seconds or more.
#[must_use]
#[expect(clippy::disallowed_methods, reason = "the one caller of humantime's parser")]
pub fn parse(text: &str) -> Option<Duration> {
    // humantime panics if its running sum is exactly 2^64 seconds, which needs two terms. So add up the terms first.
    let mut rest = text.trim_end();
    let mut sum = Duration::ZERO;
    while !rest.is_empty() {
        let unit = rest.find(char::is_alphabetic).unwrap_or(rest.len());
        let end = rest[unit..].find(|char: char| char.is_ascii_digit()).map_or(rest.len(), |digit| unit + digit);
        sum = sum.checked_add(humantime::parse_duration(&rest[..end]).ok()?)?;
        rest = &rest[end..];
    }
    Some(humantime::parse_duration(text).ok()?.min(LONGEST))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn terms_are_added() {
        for (text, ms) in [("0", 0), ("1h 30m", 5_400_000), ("1.5s250ms ", 1750), ("1 000 ms", 1000), ("2000µs", 2)] {
            assert_eq!(parse(text), Some(Duration::from_millis(ms)), "{text}");
        }
        for text in ["", " ", "5", "5s0", "-1s", "s", "1e9s"] {
            assert_eq!(parse(text), None, "{text}");
        }
    }

    #[test]
    fn sum_of_two_to_the_64_seconds_is_rejected() {
        let most = "18446744073709551615s";
        for rest in ["1000000000ns", " 1000ms", "500ms 500ms", "0.5s0.5s", "1s"] {
            assert_eq!(parse(&format!("{most}{rest}")), None, "{rest}");
        }
        assert_eq!(parse("18446744073709551615.5s 500ms"), None);
    }

    #[test]
    fn long_duration_is_limited() {
        assert_eq!(parse("18446744073709551615s"), Some(LONGEST));
        assert_eq!(parse("99y"), Some(LONGEST / 100 * 99));
    }
}
