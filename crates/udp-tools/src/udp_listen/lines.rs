//! Formats each datagram as a line of text or JSON.

use std::fmt::Write as _;
use std::io::Write as _;
use std::net::SocketAddr;
use std::time::{Duration, UNIX_EPOCH};

use netbelt_base::address::canonical;
use netbelt_base::escape::push_escaped;
use netbelt_udp::receiver::Datagram;
use netbelt_udp::stamp::Stamp;
use netbelt_wire::hex;
use serde::Serialize;

/// The prefixes of a datagram's output line: one for text mode and one for JSON mode.
pub(super) const LINE_STARTS: [&str; 2] = ["Received ", r#"{"event":"packet""#];

#[derive(Debug, Default)]
pub(super) struct Lines {
    json: bool,
    hex: bool,
    port: u16,
    clock: TimeFormatter,
    from: AddressFormatter,
    to: AddressFormatter,
    scratch: String,
}

#[derive(Serialize)]
struct Packet<'a> {
    event: &'static str,
    #[serde(skip_serializing_if = "Option::is_none")]
    ts: Option<&'a str>,
    from: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    to: Option<&'a str>,
    len: usize,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    truncated: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    text: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    hex: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    run: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    number: Option<u64>,
}

impl Lines {
    /// `port` is the local port of the socket.
    pub(super) fn new(json: bool, hex: bool, port: u16) -> Self {
        Self { json, hex, port, ..Self::default() }
    }

    /// Appends the line for `datagram`. For a datagram from `udp-send --stamp`, the text form shows its sequence number, not its payload.
    pub(super) fn append(&mut self, datagram: &Datagram<'_>, stamp: Option<&Stamp>, out: &mut Vec<u8>) {
        let text = if self.hex { None } else { text(datagram) };
        self.scratch.clear();
        if text.is_none() {
            hex::push(datagram.bytes, &mut self.scratch);
        }
        let from = self.from.show(datagram.from);
        let run = stamp.map(|stamp| format!("{:016x}", stamp.run));
        if self.json {
            let packet = Packet {
                event: "packet",
                ts: datagram.at.map(|at| self.clock.show(at)),
                from,
                to: datagram.to.map(|to| self.to.show(SocketAddr::new(to.ip, self.port))),
                len: datagram.len,
                truncated: datagram.is_truncated(),
                text,
                hex: text.is_none().then_some(&self.scratch),
                run: run.as_deref(),
                number: stamp.map(|stamp| stamp.number),
            };
            serde_json::to_writer(&mut *out, &packet).expect("a Vec takes all");
        } else {
            let plural = if datagram.len == 1 { "" } else { "s" };
            write!(out, "Received {} byte{plural} from {from}", datagram.len).expect("a Vec takes all");
            if datagram.is_truncated() {
                write!(out, " ({} kept)", datagram.bytes.len()).expect("a Vec takes all");
            }
            match (text, stamp, run) {
                (_, Some(stamp), Some(run)) if !self.hex => {
                    self.scratch = format!("number {} of run {run}", stamp.number);
                    out.extend_from_slice(b": ");
                }
                (Some(text), ..) => {
                    push_escaped(text, &mut self.scratch);
                    out.extend_from_slice(b": ");
                }
                (None, ..) => out.extend_from_slice(b": hex "),
            }
            out.extend_from_slice(self.scratch.as_bytes());
        }
        out.push(b'\n');
    }
}

/// Returns the payload as text if it is UTF-8. If truncation has split the last character, that character is omitted.
fn text<'a>(datagram: &Datagram<'a>) -> Option<&'a str> {
    match std::str::from_utf8(datagram.bytes) {
        Ok(text) => Some(text),
        Err(error) if datagram.is_truncated() && error.error_len().is_none() => {
            std::str::from_utf8(&datagram.bytes[..error.valid_up_to()]).ok()
        }
        Err(_) => None,
    }
}

/// Formats addresses and caches the last result, because consecutive datagrams often have the same address.
#[derive(Debug, Default)]
struct AddressFormatter {
    addr: Option<SocketAddr>,
    text: String,
}

impl AddressFormatter {
    fn show(&mut self, addr: SocketAddr) -> &str {
        if self.addr != Some(addr) {
            self.addr = Some(addr);
            self.text = canonical(addr).to_string();
        }
        &self.text
    }
}

/// Formats times as RFC 3339 in UTC, with nanoseconds. The date and time are recomputed only when the second changes.
#[derive(Debug, Default)]
struct TimeFormatter {
    second: Option<u64>,
    text: String,
}

impl TimeFormatter {
    fn show(&mut self, at: Duration) -> &str {
        const SECOND: usize = "2026-01-02T03:04:05".len();
        if self.second != Some(at.as_secs()) {
            self.second = Some(at.as_secs());
            let second = UNIX_EPOCH + Duration::from_secs(at.as_secs());
            self.text = humantime::format_rfc3339_seconds(second).to_string();
        }
        self.text.truncate(SECOND);
        write!(self.text, ".{:09}Z", at.subsec_nanos()).expect("a String takes all");
        &self.text
    }
}

#[cfg(test)]
mod tests {
    use netbelt_udp::receiver::Destination;
    use proptest::prelude::*;
    use serde_json::{Value, json};

    use super::*;

    fn datagram(bytes: &[u8]) -> Datagram<'_> {
        let ip = [127, 0, 0, 1].into();
        let to = Some(Destination { ip, local: ip, interface: 1 });
        let at = Some(Duration::new(1_767_323_045, 123_456_789));
        Datagram { to, at, ..Datagram::new(bytes, bytes.len(), ([127, 0, 0, 1], 40000).into()) }
    }

    fn line(json: bool, hex: bool, datagram: &Datagram<'_>) -> String {
        let mut out = Vec::new();
        Lines::new(json, hex, 9000).append(datagram, None, &mut out);
        String::from_utf8(out).unwrap()
    }

    #[test]
    fn datagram_is_printed_as_text_hex_or_json() {
        assert_eq!(line(false, false, &datagram(b"hello")), "Received 5 bytes from 127.0.0.1:40000: hello\n");
        assert_eq!(
            line(true, false, &datagram(b"hello")),
            r#"{"event":"packet","ts":"2026-01-02T03:04:05.123456789Z","from":"127.0.0.1:40000","to":"127.0.0.1:9000","len":5,"text":"hello"}"#
                .to_owned()
                + "\n"
        );
        assert_eq!(line(false, true, &datagram(b"hi")), "Received 2 bytes from 127.0.0.1:40000: hex 6869\n");
        assert_eq!(line(false, false, &datagram(b"\xff")), "Received 1 byte from 127.0.0.1:40000: hex ff\n");
        assert_eq!(line(false, false, &datagram(b"")), "Received 0 bytes from 127.0.0.1:40000: \n");
        assert!(line(true, true, &datagram(b"hi")).ends_with("\"len\":2,\"hex\":\"6869\"}\n"));
    }

    #[test]
    fn output_shows_original_length_of_truncated_datagram() {
        let cut = Datagram { len: 1000, ..datagram("grün".as_bytes()) };
        assert_eq!(line(false, false, &cut), "Received 1000 bytes from 127.0.0.1:40000 (5 kept): grün\n");
        assert!(line(true, false, &cut).ends_with("\"len\":1000,\"truncated\":true,\"text\":\"grün\"}\n"));
        let within_a_character = Datagram { len: 1000, ..datagram(b"gr\xc3") };
        assert!(line(true, false, &within_a_character).contains("\"text\":\"gr\""));
        assert!(line(true, false, &datagram(b"gr\xc3")).contains("\"hex\":\"6772c3\""));
    }

    #[test]
    fn output_shows_ipv4_mapped_address_as_ipv4() {
        let mapped = Datagram { from: "[::ffff:192.0.2.1]:5".parse().unwrap(), ..datagram(b"") };
        assert!(line(false, false, &mapped).contains("from 192.0.2.1:5:"));
        let scoped = Datagram { from: "[fe80::1%3]:5".parse().unwrap(), ..datagram(b"") };
        assert!(line(false, false, &scoped).contains("from [fe80::1%3]:5:"));
    }

    #[test]
    fn output_shows_new_address_when_sender_changes() {
        let mut lines = Lines::new(false, false, 9000);
        let mut out = Vec::new();
        for port in [1, 1, 2, 1] {
            lines.append(&Datagram { from: ([127, 0, 0, 1], port).into(), ..datagram(b"") }, None, &mut out);
        }
        let shown = String::from_utf8(out).unwrap();
        let ports: Vec<_> = shown.lines().map(|line| line.rsplit(':').nth(1).unwrap()).collect();
        assert_eq!(ports, ["1", "1", "2", "1"]);
    }

    #[test]
    fn control_characters_are_escaped() {
        let shown = line(false, false, &datagram("a\nb\t\x1b[31m\0\\n\u{85}\u{202e}é".as_bytes()));
        assert!(shown.ends_with(": a\\nb\\t\\x1b[31m\\x00\\\\n\\u{85}\\u{202e}é\n"), "{shown}");
    }

    proptest! {
        #[test]
        fn text_output_has_no_control_characters(bytes in proptest::collection::vec(any::<u8>(), 0..64)) {
            let shown = line(false, false, &datagram(&bytes));
            prop_assert!(shown.ends_with('\n'));
            prop_assert!(!shown.trim_end_matches('\n').chars().any(char::is_control));
        }

        #[test]
        fn json_line_preserves_every_byte(bytes in proptest::collection::vec(any::<u8>(), 0..64), hex: bool) {
            let shown = line(true, hex, &datagram(&bytes));
            prop_assert_eq!(shown.matches('\n').count(), 1);
            let packet: Value = serde_json::from_str(&shown).unwrap();
            let back = match (packet["text"].as_str(), packet["hex"].as_str()) {
                (Some(text), None) => text.as_bytes().to_vec(),
                (None, Some(hex)) => hex::parse(hex.as_bytes()).unwrap(),
                _ => panic!("{packet}"),
            };
            prop_assert_eq!(back, bytes.clone());
            prop_assert_eq!(&packet["len"], &json!(bytes.len()));
        }

        #[test]
        fn time_formatter_matches_humantime_crate(
            times in proptest::collection::vec((0..4_102_444_800_u64, 0..1_000_000_000_u32), 1..8),
        ) {
            let mut clock = TimeFormatter::default();
            for (seconds, nanos) in times {
                let at = Duration::new(seconds, nanos);
                let expected = humantime::format_rfc3339_nanos(UNIX_EPOCH + at).to_string();
                prop_assert_eq!(clock.show(at), expected);
            }
        }
    }
}
