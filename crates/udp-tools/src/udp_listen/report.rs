//! Formats the interval reports and the summary of `udp-listen`, as JSON or text.

use std::fmt;

use netbelt_base::address::canonical;
use netbelt_base::helpers::counted;
use netbelt_cli::measure::{microseconds, quantiles_text, time};
use netbelt_udp::listener::Table;
use netbelt_udp::runs::Run;
use serde::Serialize;
use serde_json::Value;

use crate::common::with_quantiles;

/// The statistics for a periodic report or for the final summary. In text form, the last line shows the totals.
#[derive(Debug, Serialize)]
pub(super) struct Event {
    pub(super) event: &'static str,
    pub(super) packets: u64,
    pub(super) bytes: u64,
    /// Number of datagrams that the kernel dropped, or `None` if the number is unavailable.
    pub(super) dropped: Option<u64>,
    pub(super) seconds: f64,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) pps: Option<f64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) truncated: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) replies: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) withheld: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) rate_limited: Option<u64>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(super) runs: Vec<RunReport>,
    #[serde(flatten)]
    pub(super) sources: Option<Table>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) interrupted: Option<bool>,
}

impl fmt::Display for Event {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for run in &self.runs {
            writeln!(f, "{}", run.text)?;
        }
        if let Some(count @ 1..) =
            self.dropped.map(|dropped| self.runs.iter().fold(0, |sum, run| run.lost.saturating_add(sum)).min(dropped))
        {
            writeln!(f, "up to {count} of the lost datagrams arrived, but met a full receive buffer: raise --rcvbuf")?;
        }
        if let Some(sources) = &self.sources {
            write!(f, "{sources}")?;
        }
        write!(f, "{}, {}, ", counted(self.packets, "packet"), counted(self.bytes, "byte"))?;
        match self.dropped {
            Some(dropped) => write!(f, "{dropped} dropped")?,
            None => write!(f, "unknown number dropped")?,
        }
        if let Some(truncated) = self.truncated {
            write!(f, ", {truncated} truncated")?;
        }
        if let (Some(replies), Some(withheld)) = (self.replies, self.withheld) {
            write!(f, ", {replies} answered, {withheld} unanswered")?;
        }
        if let Some(count @ 1..) = self.rate_limited {
            write!(f, " ({count} over --reply-rate)")?;
        }
        write!(f, ", {:.3} s", self.seconds)?;
        self.pps.map_or(Ok(()), |pps| write!(f, ", {pps:.0}/s now"))
    }
}

/// Statistics of the datagrams from one `udp-send --stamp` process, prepared for printing.
#[derive(Debug, Serialize)]
pub(super) struct RunReport {
    run: String,
    from: String,
    /// The first sequence number that is counted. Present only if the sender started before the listener.
    #[serde(skip_serializing_if = "Option::is_none")]
    first: Option<u64>,
    /// Number of datagrams sent, or `None` until the sender has reported this number in its final datagram.
    sent: Option<u64>,
    received: u64,
    lost: u64,
    reordered: u64,
    duplicates: u64,
    jitter_us: Option<f64>,
    #[serde(flatten)]
    latency: Option<Value>,
    #[serde(skip)]
    text: String,
}

impl RunReport {
    pub(super) fn new(run: &Run) -> Self {
        Self {
            run: format!("{:016x}", run.id),
            from: canonical(run.from).to_string(),
            first: Some(run.first).filter(|first| *first > 1),
            sent: run.sent,
            received: run.received,
            lost: run.lost(),
            reordered: run.reordered,
            duplicates: run.duplicates,
            jitter_us: run.jitter().map(|jitter| microseconds(jitter as u64)),
            latency: run.latency.as_ref().map(|latency| with_quantiles("latency_", latency)),
            text: text(run),
        }
    }
}

/// Formats the statistics of one `udp-send --stamp` process, for example:
/// `run 5f3a91c2d0e4b7a6 from 192.0.2.1:40000: 990 of 1000 received, 10 lost (1.00 %), 3 reordered, 2 duplicates; jitter 12.3 us`
fn text(run: &Run) -> String {
    let expected = run.expected();
    let mut text = format!("run {:016x} from {}: {} of ", run.id, canonical(run.from), run.received);
    text += if run.sent.is_some() { "" } else { "at least " };
    text += &format!("{expected} received");
    if run.first > 1 {
        text += &format!(" since number {}", run.first);
    }
    text += &format!(", {} lost", run.lost());
    if run.lost() > 0 {
        text += &format!(" ({:.2} %)", 100.0 * run.lost() as f64 / expected as f64);
    }
    text += &format!(", {} reordered, {}", run.reordered, counted(run.duplicates, "duplicate"));
    if let Some(jitter) = run.jitter() {
        text += &format!("; jitter {}", time(jitter as u64));
    }
    if let Some(latency) = run.latency.as_ref().filter(|latency| !latency.is_empty()) {
        text += &format!("  latency {}", quantiles_text(latency));
    }
    text
}
