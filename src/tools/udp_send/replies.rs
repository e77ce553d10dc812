//! Formats replies and measures their round-trip times.

use std::io::Write;
use std::net::SocketAddr;

use hdrhistogram::Histogram;
use serde::Serialize;
use tokio::time::Instant;

use crate::datagram::stamp::Stamp;
use crate::net::receiver::Datagram;
use crate::wire::hex;

#[derive(Debug)]
pub(super) struct Inbox {
    json: bool,
    hex: bool,
    pub(super) replies: u64,
    /// Output that is not printed yet.
    pub(super) lines: Vec<u8>,
    started: Instant,
    /// Set with `--stamp`. Holds the random id that marks this process's datagrams, and a histogram of round-trip times in nanoseconds.
    pub(super) round_trips: Option<(u64, Histogram<u64>)>,
}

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

impl Inbox {
    /// `run` is the random id that `--stamp` puts into each datagram. `started` is the time at which sending started.
    pub(super) fn new(json: bool, hex: bool, run: Option<u64>, started: Instant) -> Self {
        let histogram = || Histogram::new_with_bounds(100, 120_000_000_000, 3).expect("the bounds are valid");
        let round_trips = run.map(|run| (run, histogram()));
        Self { json, hex, replies: 0, lines: Vec::new(), started, round_trips }
    }

    /// Records a reply. `sent` is the number of datagrams sent so far, and `last` is the time of the last send.
    pub(super) fn record(&mut self, reply: &Datagram<'_>, sent: u64, last: Option<Instant>) {
        self.replies += 1;
        // If only one datagram was sent, the reply must belong to it, so its send time gives the round-trip time. Otherwise the round-trip
        // time is known only if the reply echoes the timestamp that `--stamp` adds.
        let mut rtt = last.filter(|_| sent == 1).map(|last| last.elapsed());
        let mut number = None;
        if let Some((run, times)) = &mut self.round_trips
            && let Some(stamp) = Stamp::read(reply.bytes).filter(|stamp| stamp.run == *run)
        {
            number = Some(stamp.number);
            rtt = self.started.elapsed().checked_sub(stamp.since);
            times.saturating_record(rtt.unwrap_or_default().as_nanos() as u64);
        }
        let text = if self.hex { None } else { std::str::from_utf8(reply.bytes).ok() };
        let mut digits = String::new();
        if self.json {
            if text.is_none() {
                hex::push(reply.bytes, &mut digits);
            }
            let event = Reply {
                event: "reply",
                from: reply.from,
                len: reply.len,
                text,
                hex: text.is_none().then_some(&digits),
                number,
                rtt_us: rtt.map(|rtt| rtt.as_micros() as u64),
            };
            serde_json::to_writer(&mut self.lines, &event).expect("a Vec takes all");
            self.lines.push(b'\n');
        } else if number.is_some() {
            // In text mode, replies to `--stamp` datagrams are not printed. Only their round-trip times appear, in the summary.
        } else if self.hex {
            hex::push(reply.bytes, &mut digits);
            writeln!(self.lines, "{digits}").expect("a Vec takes all");
        } else {
            self.lines.extend_from_slice(reply.bytes);
            self.lines.push(b'\n');
        }
    }
}
