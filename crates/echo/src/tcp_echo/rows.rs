//! Reports each interval of a benchmark as a row on stdout and as a line in the histogram log.

use std::fs::File;
use std::io::Write;
use std::path::PathBuf;

use netbelt_base::tcp_info::TcpInfo;
use netbelt_cli::measure::{self, microseconds, rounded_seconds};
use netbelt_cli::{Failure, OrFail, Output, append};
use serde_json::{Value, json};

use crate::bench::{Tally, histogram_log};

/// Turns the cumulative results of a benchmark into one output row per time interval.
pub(super) struct Rows<'a> {
    output: &'a Output,
    are_printed: bool,
    is_one_way: bool,
    log: Option<(File, PathBuf)>,
    last: Option<Totals>,
}

/// The cumulative results at the end of an interval.
struct Totals {
    seconds: f64,
    tally: Tally,
    bytes: f64,
    retransmits: u64,
}

impl<'a> Rows<'a> {
    /// Opens the log file `export`. Fails if that file is not empty and `append` is false.
    pub(super) fn new(
        output: &'a Output,
        are_printed: bool,
        is_one_way: bool,
        export: Option<PathBuf>,
        append: bool,
    ) -> Result<Self, Failure> {
        let is_ours = |line: &[u8]| append::begins_like(line, "#[") || histogram_log::is_data(line);
        let whole = |file: &File, length| append::whole_lines(file, length, is_ours);
        let log = export.map(|path| append::open("--export", &path, append, whole).map(|file| (file, path)));
        Ok(Self { output, are_printed, is_one_way, log: log.transpose()?, last: None })
    }

    /// Reports the interval since the previous call. `tally` and `bytes` are the cumulative results after `seconds` seconds.
    pub(super) fn add(
        &mut self,
        seconds: f64,
        (tally, bytes): (Tally, f64),
        tcp_info: Option<TcpInfo>,
    ) -> Result<(), Failure> {
        let mut latency = tally.latency.clone();
        let mut since = 0.0;
        let mut messages = tally.messages();
        let mut errors = tally.errors;
        let mut resent = 0;
        let mut new_bytes = bytes;
        if let Some(last) = &self.last {
            latency.subtract(&last.tally.latency).expect("nothing that was measured goes away");
            since = last.seconds;
            resent = last.retransmits;
            messages -= last.tally.messages();
            errors -= last.tally.errors;
            new_bytes -= last.bytes;
        }
        if let Some((file, path)) = &mut self.log {
            let written = file.write_all(histogram_log::lines(since, seconds, &latency).as_bytes());
            written.or_local(|| format!("cannot write --export {}", path.display()))?;
        }
        let tcp_info = tcp_info.map(|info| TcpInfo { retransmits: info.retransmits.saturating_sub(resent), ..info });
        if self.are_printed {
            let length = (seconds - since).max(f64::EPSILON);
            let per_s = messages as f64 / length;
            let megabytes = new_bytes / length / 1e6;
            let megabits = megabytes * 8.0;
            let mut row = json!({
                "event": "interval", "seconds": rounded_seconds(seconds), "ops": tally.messages(),
                "ops_per_s": per_s.round(), "mb_per_s": hundredths(megabytes), "errors": errors,
                "mbit_per_s": hundredths(megabits),
            });
            measure::quantiles(&mut row, "", &latency);
            if let Some(info) = &tcp_info {
                add_tcp_info(&mut row, info);
            }
            self.output.result(&row, || {
                let rates = format!("{seconds:>6.1} s  {per_s:>8.0} messages/s  {megabytes:>7.1} MB/s");
                if !self.is_one_way {
                    return format!("{rates}  {errors} errors  {}", measure::quantiles_text(&latency));
                }
                let statistics = tcp_info.as_ref().map_or_default(tcp_info_text);
                format!("{rates}  {megabits:>8.2} Mbit/s  {errors} errors  {statistics}").trim_end().to_owned()
            })?;
        }
        let retransmits = resent + tcp_info.map_or(0, |info| info.retransmits);
        self.last = Some(Totals { seconds, tally, bytes, retransmits });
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

pub(super) fn hundredths(number: f64) -> f64 {
    (number * 100.0).round() / 100.0
}
