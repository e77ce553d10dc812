//! Formats the replies, the interval reports and the summary of `udp-send`, as JSON or text.

use std::fmt;
use std::net::SocketAddr;
use std::time::Duration;

use netbelt_base::helpers::counted;
use netbelt_cli::measure::quantiles_text;
use netbelt_udp::receiver::Datagram;
use netbelt_udp::send_loop::SendLoop;
use netbelt_udp::table::dropped;
use netbelt_wire::hex;
use serde::Serialize;
use serde_json::Value;

use super::options::Args;
use crate::common::with_quantiles;

#[derive(Serialize)]
struct Reply<'a> {
    event: &'static str,
    from: SocketAddr,
    len: usize,
    #[serde(skip_serializing_if = "Option::is_none")]
    text: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    hex: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    number: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    rtt_us: Option<u64>,
}

/// Appends the line for a reply. In text mode, a reply to a `--stamp` datagram has none: only its round-trip time appears, in the summary.
pub(super) fn reply_line(
    args: &Args,
    is_terminal: bool,
    reply: &Datagram<'_>,
    number: Option<u64>,
    rtt: Option<Duration>,
    out: &mut Vec<u8>,
) {
    if args.common.json {
        let text = if args.hex { None } else { std::str::from_utf8(reply.bytes).ok() };
        let hex = text.is_none().then(|| hex::of(reply.bytes));
        let rtt_us = rtt.map(|rtt| rtt.as_micros() as u64);
        let event =
            Reply { event: "reply", from: reply.from, len: reply.len, text, hex: hex.as_deref(), number, rtt_us };
        serde_json::to_writer(&mut *out, &event).expect("a Vec takes all");
    } else if number.is_some() {
        return;
    } else if args.hex {
        out.extend_from_slice(hex::of(reply.bytes).as_bytes());
    } else if is_terminal && !is_printable(reply.bytes) {
        out.extend_from_slice(format!("hex {}", hex::of(reply.bytes)).as_bytes());
    } else {
        out.extend_from_slice(reply.bytes);
        if args.file.is_some() && !is_terminal {
            return;
        }
    }
    out.push(b'\n');
}

fn is_printable(bytes: &[u8]) -> bool {
    std::str::from_utf8(bytes).is_ok_and(|text| text.chars().all(|c| !c.is_control() || c.is_ascii_whitespace()))
}

/// The statistics for a periodic report or for the final summary.
#[derive(Debug, Serialize)]
pub(super) struct Event {
    event: &'static str,
    sent: u64,
    dropped: u64,
    rejected: u64,
    bytes: u64,
    seconds: f64,
    pps: f64,
    mbit_per_s: f64,
    /// Whether the text form includes the rate in Mbit/s.
    #[serde(skip)]
    tells_bits: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    run: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    replies: Option<u64>,
    /// Replies that met a full receive buffer.
    #[serde(skip_serializing_if = "Option::is_none")]
    replies_dropped: Option<u64>,
    #[serde(flatten)]
    round_trips: Option<Value>,
    #[serde(skip)]
    round_trips_text: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    interrupted: Option<bool>,
}

impl Event {
    /// Returns the summary if `interrupted` is set, and otherwise an interval report.
    pub(super) fn new(args: &Args, SendLoop { plan, totals, .. }: &SendLoop, interrupted: Option<bool>) -> Self {
        let (event, span) = match interrupted {
            // The duration ends at the last send, and excludes the wait for replies.
            Some(_) => ("summary", totals.last_sent_at.map_or(Duration::ZERO, |last| last - totals.started)),
            None => ("interval", totals.started.elapsed()),
        };
        let seconds = span.as_secs_f64();
        let round_trips = if args.wait_reply.is_some() { totals.round_trips.as_ref() } else { None };
        let mean = totals.bytes as f64 / totals.sent.max(1) as f64;
        // The first datagram is sent at time zero, so n datagrams span n - 1 intervals.
        let pps = if seconds > 0.0 { totals.sent.saturating_sub(1) as f64 / seconds } else { 0.0 };
        Self {
            event,
            sent: totals.sent,
            dropped: totals.dropped,
            rejected: totals.rejected,
            bytes: totals.bytes,
            seconds: (seconds * 1e6).round() / 1e6,
            pps: if pps < 100.0 { (pps * 100.0).round() / 100.0 } else { pps.round() },
            mbit_per_s: (pps * mean * 8.0 / 1e3).round() / 1e3,
            tells_bits: args.is_rate_in_bits(),
            run: plan.run.map(|run| format!("{run:016x}")),
            replies: args.wait_reply.map(|_| totals.replies),
            replies_dropped: args.wait_reply.and_then(|_| dropped(plan.sender.socket())),
            round_trips: round_trips.map(|times| with_quantiles("rtt_", times)),
            round_trips_text: round_trips.map(quantiles_text),
            interrupted,
        }
    }
}

impl fmt::Display for Event {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let sent = counted(self.sent, "datagram");
        let bytes = counted(self.bytes, "byte");
        write!(f, "sent {sent}, {bytes} in {:.3} s, {}/s", self.seconds, self.pps)?;
        if self.tells_bits {
            write!(f, ", {} Mbit/s", self.mbit_per_s)?;
        }
        if self.dropped > 0 {
            write!(f, ", {} dropped by this machine's send queue", self.dropped)?;
        }
        if self.rejected > 0 {
            write!(f, ", {} rejected by this machine during an outage", self.rejected)?;
        }
        match self.replies {
            None => {}
            Some(1) => write!(f, "; 1 reply")?,
            Some(replies) => write!(f, "; {replies} replies")?,
        }
        if let Some(count @ 1..) = self.replies_dropped {
            write!(f, ", {count} more dropped by this machine's receive buffer")?;
        }
        self.round_trips_text.as_ref().map_or(Ok(()), |text| write!(f, ", round trip {text}"))
    }
}
