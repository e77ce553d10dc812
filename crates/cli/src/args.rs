//! Parsers for the values of command-line arguments.

use std::ops::RangeInclusive;
use std::time::Duration;

pub use super::address::{address, node_address};

/// Parses a range of durations, such as `150ms..300ms`.
///
/// # Errors
/// Fails if the text is not a range, or if the longer duration comes first.
pub fn duration_range(text: &str) -> Result<RangeInclusive<Duration>, String> {
    let explain = || format!("'{text}' is not a range of durations such as 150ms..300ms");
    let (from, to) = text.split_once("..").ok_or_else(explain)?;
    let parse = |text| netbelt_base::duration::parse(text).ok_or_else(explain);
    let from = parse(from)?;
    let to = parse(to)?;
    if from <= to { Ok(from..=to) } else { Err(format!("'{text}' is not a range: the shorter duration comes first")) }
}

/// Parses a duration above zero, such as `500ms`, `5s` or `2m`.
pub fn duration(text: &str) -> Result<Duration, String> {
    let duration = duration_or_zero(text)?;
    if duration.is_zero() { Err("must be above zero".to_owned()) } else { Ok(duration) }
}

/// Parses a duration, such as `0s`, `500ms`, `5s` or `2m`.
pub fn duration_or_zero(text: &str) -> Result<Duration, String> {
    netbelt_base::duration::parse(text).ok_or_else(|| format!("'{text}' is not a duration such as 500ms, 5s or 2m"))
}

/// Parses a number of bytes, such as `64`, `64KiB`, `1MiB` or `1.5MB`.
pub fn size(text: &str) -> Result<usize, String> {
    let size =
        parse_size::parse_size(text).map_err(|_| format!("'{text}' is not a size such as 512, 64KiB or 1MiB"))?;
    usize::try_from(size).map_err(|_| format!("'{text}' is more than this machine can address"))
}

/// Parses a boolean flag, which may come from an environment variable. `1`, `yes`, `true` and `on` mean true. `0`, `no`, `false`, `off` and
/// an empty text mean false.
///
/// # Errors
/// Fails for any other text.
pub fn switch(text: &str) -> Result<bool, String> {
    match text.trim().to_ascii_lowercase().as_str() {
        "1" | "yes" | "true" | "on" => Ok(true),
        "" | "0" | "no" | "false" | "off" => Ok(false),
        _ => Err("must be 1 or 0".to_owned()),
    }
}

pub fn port(text: &str) -> Result<u16, String> {
    text.trim().parse().map_err(|_| "a port is a number from 0 to 65535".to_owned())
}

pub fn at_least_one(text: &str) -> Result<usize, String> {
    text.parse().ok().filter(|number| *number > 0).ok_or_else(|| format!("'{text}' is not a number of at least 1"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_are_parsed_with_units() {
        let ms = Duration::from_millis;
        assert_eq!(duration_range("150ms..300ms"), Ok(ms(150)..=ms(300)));
        assert_eq!(duration_range("1s..2s"), Ok(ms(1000)..=ms(2000)));
        assert!(duration_range("300ms..150ms").unwrap_err().contains("shorter duration comes first"));
        assert!(duration_range("300ms").unwrap_err().contains("150ms..300ms"));
        assert!(duration("0s").is_err() && duration("5").is_err() && duration("2m") == Ok(ms(120_000)));
    }

    #[test]
    fn sizes_are_parsed_with_optional_units() {
        for (text, bytes) in [("64", 64), ("64KiB", 65536), ("1MiB", 1 << 20), ("2kB", 2000), ("0", 0)] {
            assert_eq!(size(text), Ok(bytes));
        }
        for bad in ["", "-1", "1 potato", "99999999999999999999GiB"] {
            assert!(size(bad).unwrap_err().contains("64KiB"), "{bad}");
        }
    }
}
