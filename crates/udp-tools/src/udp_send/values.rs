//! Parsers for the values of `--rate`, `--replies` and `--dscp`.

use netbelt_udp::send_loop::Replies;

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Rate {
    /// Datagrams per second.
    Datagrams(f64),
    /// Bits of payload per second.
    Bits(f64),
}

/// Parses a rate. A bare number such as `500` or `0.5` means datagrams per second, and a value such as `10Mbit` means bits per second.
pub(super) fn rate(text: &str) -> Result<Rate, String> {
    let (number, unit) = text.split_at(text.find(|c: char| c.is_ascii_alphabetic()).unwrap_or(text.len()));
    let unit = unit.to_ascii_lowercase();
    let number = number.trim().parse::<f64>().ok().filter(|number| (1e-3..=1e9).contains(number));
    let rate = match (number, unit.trim_suffix("/s")) {
        (Some(number), "") => Some(Rate::Datagrams(number)),
        (Some(number), "bit") => Some(Rate::Bits(number)),
        (Some(number), "kbit") => Some(Rate::Bits(number * 1e3)),
        (Some(number), "mbit") => Some(Rate::Bits(number * 1e6)),
        (Some(number), "gbit") => Some(Rate::Bits(number * 1e9)),
        _ => None,
    };
    rate.ok_or_else(|| {
        "it must be datagrams per second, from 0.001 to 1000000000, or bits per second, such as 500kbit, 10Mbit or \
         1Gbit"
            .to_owned()
    })
}

pub(super) fn replies(text: &str) -> Result<Replies, &'static str> {
    match text.parse() {
        Ok(count @ 1..) => Ok(Replies::Count(count)),
        _ if text == "all" => Ok(Replies::All),
        _ => Err("it must be a number of at least 1, or all"),
    }
}

/// Parses a DSCP value, which is a number from 0 to 63 or a name: `CS0` to `CS7` (RFC 2474), `AF11` to `AF43` (RFC 2597), `EF` (RFC 3246),
/// `VA` (RFC 5865) or `LE` (RFC 8622).
pub(super) fn dscp(text: &str) -> Result<u8, String> {
    let name = text.to_ascii_uppercase();
    let digits = |kind: &str| name.strip_prefix(kind).map(str::as_bytes);
    let value = match (digits("CS"), digits("AF"), name.as_str()) {
        (Some([class @ b'0'..=b'7']), ..) => Some(8 * (class - b'0')),
        (_, Some([class @ b'1'..=b'4', drop @ b'1'..=b'3']), _) => Some(8 * (class - b'0') + 2 * (drop - b'0')),
        (.., "EF") => Some(46),
        (.., "VA") => Some(44),
        (.., "LE") => Some(1),
        _ => match name.strip_prefix("0X") {
            Some(digits) => u8::from_str_radix(digits, 16).ok(),
            None => name.parse().ok(),
        },
    };
    value
        .filter(|value| *value < 64)
        .ok_or_else(|| "it must be a number from 0 to 63, or CS0 to CS7, AF11 to AF43, EF, VA or LE".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rate_without_unit_means_datagrams_per_second() {
        for (text, expected) in [
            ("500", Rate::Datagrams(500.0)),
            ("0.5", Rate::Datagrams(0.5)),
            ("10Mbit", Rate::Bits(1e7)),
            ("10 mbit/s", Rate::Bits(1e7)),
            ("1.5Gbit", Rate::Bits(1.5e9)),
            ("64kbit", Rate::Bits(64e3)),
            ("800bit", Rate::Bits(800.0)),
        ] {
            assert_eq!(rate(text), Ok(expected), "{text}");
        }
        // Units such as `M`, `MB` and `Mbps` are rejected, because users may mean either bytes or bits.
        for bad in ["", "0", "-1", "fast", "Mbit", "10M", "10MB", "10Mbps", "10Mbit/h", "inf", "nan", "1e99"] {
            assert!(rate(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn dscp_is_parsed_from_number_or_name() {
        let known = [("0", 0), ("46", 46), ("0x2e", 46), ("EF", 46), ("ef", 46), ("CS0", 0), ("cs6", 48), ("AF11", 10)];
        for (text, value) in known.into_iter().chain([("AF41", 34), ("AF43", 38), ("VA", 44), ("LE", 1)]) {
            assert_eq!(dscp(text), Ok(value), "{text}");
        }
        for bad in ["", "64", "-1", "CS8", "CS", "AF14", "AF51", "AF4", "AF411", "gold", "0x40"] {
            assert!(dscp(bad).unwrap_err().contains("AF11"), "{bad}");
        }
    }
}
