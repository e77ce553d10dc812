//! Reports each interval of a benchmark as a row on stdout and as a line in the histogram log.

use serde_json::{Value, json};

use super::histogram_log::Log;
use crate::command::measure::{self, microseconds, rounded_seconds};
use crate::command::{Failure, Output};
use crate::echo::bench::Tally;
use crate::net::tcp_info::TcpInfo;

/// Turns the cumulative results of a benchmark into one output row per time interval.
pub(super) struct Rows<'a> {
    output: &'a Output,
    are_printed: bool,
    /// Size of a message in bytes.
    size: usize,
    log: Option<&'a mut Log>,
    last: Option<(f64, Tally, u64)>,
}

impl<'a> Rows<'a> {
    pub(super) const fn new(output: &'a Output, are_printed: bool, size: usize, log: Option<&'a mut Log>) -> Self {
        Self { output, are_printed, size, log, last: None }
    }

    /// Reports the interval since the previous call. `tally` has the cumulative results after `seconds` seconds.
    pub(super) fn add(&mut self, seconds: f64, tally: Tally, tcp_info: Option<TcpInfo>) -> Result<(), Failure> {
        let mut latency = tally.latency.clone();
        let (mut since, mut messages, mut errors, mut resent) = (0.0, tally.messages(), tally.errors, 0);
        if let Some((before, last, retransmits)) = &self.last {
            latency.subtract(&last.latency).expect("nothing that was measured goes away");
            (since, resent) = (*before, *retransmits);
            messages -= last.messages();
            errors -= last.errors;
        }
        if let Some(log) = &mut self.log {
            log.add(since, seconds, &latency)?;
        }
        let tcp_info = tcp_info.map(|info| TcpInfo { retransmits: info.retransmits.saturating_sub(resent), ..info });
        if self.are_printed {
            let per_s = messages as f64 / (seconds - since).max(f64::EPSILON);
            let megabytes = per_s * self.size as f64 / 1e6;
            let is_one_way = tally.sent > 0;
            let mut row = json!({
                "event": "interval", "seconds": rounded_seconds(seconds), "ops": tally.messages(),
                "ops_per_s": per_s.round(), "mb_per_s": (megabytes * 100.0).round() / 100.0, "errors": errors,
            });
            measure::quantiles(&mut row, "", &latency);
            if let Some(info) = &tcp_info {
                add_tcp_info(&mut row, info);
            }
            self.output.result(&row, || {
                let fares = match &tcp_info {
                    Some(info) if is_one_way => tcp_info_text(info),
                    _ if is_one_way => String::new(),
                    _ => measure::quantiles_text(&latency),
                };
                format!("{seconds:>6.1} s  {per_s:>8.0} messages/s  {megabytes:>7.1} MB/s  {errors} errors  {fares}")
                    .trim_end()
                    .to_owned()
            })?;
        }
        let resent = resent + tcp_info.map_or(0, |info| info.retransmits);
        self.last = Some((seconds, tally, resent));
        Ok(())
    }
}

pub(super) fn add_tcp_info(into: &mut Value, info: &TcpInfo) {
    into["retransmits"] = json!(info.retransmits);
    into["rtt_us"] = json!(microseconds(info.rtt.as_nanos() as u64));
    into["cwnd"] = json!(info.cwnd);
}

pub(super) fn tcp_info_text(info: &TcpInfo) -> String {
    let TcpInfo { retransmits, rtt, cwnd } = info;
    format!("{retransmits} retransmits  rtt {}  cwnd {cwnd}", measure::time(rtt.as_nanos() as u64))
}
