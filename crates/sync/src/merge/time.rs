//! Formats and parses times as RFC 3339 in UTC, with nanosecond precision. Supports times before 1970.

use std::fmt;
use std::str::FromStr;

use thiserror::Error;

use super::id::WallTime;

const SECOND: i64 = 1_000_000_000;
const DAY: i64 = 24 * 60 * 60;

/// The error for a text that is not a time between 1677 and 2262.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[error("it is not a time such as 2026-01-02T03:04:05.123456789Z in the years 1677 to 2262")]
pub struct InvalidTime;

/// Prints 0, 3, 6 or 9 decimal places: the fewest that represent the time exactly.
impl fmt::Display for WallTime {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let seconds = self.0.div_euclid(SECOND);
        let nanos = self.0.rem_euclid(SECOND);
        let (year, month, day) = date_from_days(seconds.div_euclid(DAY));
        let hour = seconds.rem_euclid(DAY) / 3600;
        let minute = seconds.rem_euclid(3600) / 60;
        let second = seconds.rem_euclid(60);
        write!(f, "{year:04}-{month:02}-{day:02}T{hour:02}:{minute:02}:{second:02}")?;
        match nanos {
            0 => {}
            _ if nanos % 1_000_000 == 0 => write!(f, ".{:03}", nanos / 1_000_000)?,
            _ if nanos % 1000 == 0 => write!(f, ".{:06}", nanos / 1000)?,
            _ => write!(f, ".{nanos:09}")?,
        }
        f.write_str("Z")
    }
}

impl FromStr for WallTime {
    type Err = InvalidTime;

    fn from_str(text: &str) -> Result<Self, InvalidTime> {
        parse(text.as_bytes()).ok_or(InvalidTime)
    }
}

fn parse(text: &[u8]) -> Option<WallTime> {
    let number = |digits: &[u8]| {
        let add = |number: i64, digit: &u8| digit.is_ascii_digit().then(|| number * 10 + i64::from(digit - b'0'));
        digits.iter().try_fold(0, add)
    };
    let (time, fraction) = text.strip_suffix(b"Z")?.split_at_checked(19)?;
    let [year, month, day, hour, minute, second] =
        [&time[..4], &time[5..7], &time[8..10], &time[11..13], &time[14..16], &time[17..]].map(number);
    let date_is = (year?, month?, day?);
    let day = days_from_date(year?, month?, day?);
    let is_time = [4, 7, 10, 13, 16].map(|at| time[at]) == *b"--T::" && hour? < 24 && minute? < 60 && second? < 60;
    // An invalid date such as 30 February converts back to a different date.
    if !is_time || date_from_days(day) != date_is {
        return None;
    }
    let nanos = match fraction {
        [] => 0,
        [b'.', digits @ ..] if (1..=9).contains(&digits.len()) => number(digits)? * 10_i64.pow(9 - digits.len() as u32),
        _ => return None,
    };
    let seconds = day * DAY + hour? * 3600 + minute? * 60 + second?;
    let all = i128::from(seconds) * i128::from(SECOND) + i128::from(nanos);
    i64::try_from(all).ok().map(WallTime)
}

/// Converts days since 1970-01-01 to year, month and day (Hinnant, "chrono-Compatible Low-Level Date Algorithms").
///
/// The calculation starts each year in March, so that a leap day is the last day of a year. The calendar repeats after 400 years, which
/// have 146,097 days.
pub(crate) const fn date_from_days(days: i64) -> (i64, i64, i64) {
    let since_march_of_0 = days + 719_468;
    let era = since_march_of_0.div_euclid(146_097);
    let day = since_march_of_0.rem_euclid(146_097);
    let year = (day - day / 1460 + day / 36_524 - day / 146_096) / 365;
    let day = day - (365 * year + year / 4 - year / 100);
    let month = (5 * day + 2) / 153;
    let is_next_year = month >= 10;
    let day = day - (153 * month + 2) / 5 + 1;
    (era * 400 + year + is_next_year as i64, if is_next_year { month - 9 } else { month + 3 }, day)
}

/// Converts a date to days since 1970-01-01.
const fn days_from_date(year: i64, month: i64, day: i64) -> i64 {
    let year = year - (month <= 2) as i64;
    let era = year.div_euclid(400);
    let year = year.rem_euclid(400);
    let month = if month > 2 { month - 3 } else { month + 9 };
    era * 146_097 + year * 365 + year / 4 - year / 100 + (153 * month + 2) / 5 + day - 1 - 719_468
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn time_is_formatted_and_parsed_as_rfc_3339() {
        for (nanos, text) in [
            (0, "1970-01-01T00:00:00Z"),
            (-1, "1969-12-31T23:59:59.999999999Z"),
            (1_709_164_800_000_000_000, "2024-02-29T00:00:00Z"),
            (1_767_323_045_123_000_000, "2026-01-02T03:04:05.123Z"),
            (1_767_323_045_123_456_000, "2026-01-02T03:04:05.123456Z"),
            (i64::MIN, "1677-09-21T00:12:43.145224192Z"),
            (i64::MAX, "2262-04-11T23:47:16.854775807Z"),
        ] {
            assert_eq!((WallTime(nanos).to_string().as_str(), text.parse()), (text, Ok(WallTime(nanos))));
        }
    }

    #[test]
    fn invalid_times_are_rejected() {
        for text in [
            "",
            "2026-01-02",
            "2026-01-02T03:04:05",
            "2026-01-02 03:04:05Z",
            "2026-02-30T03:04:05Z",
            "2026-13-01T03:04:05Z",
            "2026-00-01T03:04:05Z",
            "2026-01-02T24:00:00Z",
            "2026-01-02T03:04:05.Z",
            "2026-01-02T03:04:05.1234567890Z",
            "2026-01-02T03:04:05.+1Z",
            "2262-04-11T23:47:16.854775808Z",
            "0001-01-01T00:00:00Z",
            "2026-01-02T03:04:0\u{e9}Z",
        ] {
            assert_eq!(text.parse::<WallTime>(), Err(InvalidTime), "{text}");
        }
    }

    proptest! {
        #[test]
        fn formatted_time_parses_to_same_value(nanos: i64) {
            prop_assert_eq!(WallTime(nanos).to_string().parse(), Ok(WallTime(nanos)));
        }
    }
}
