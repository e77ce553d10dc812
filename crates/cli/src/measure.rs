//! Runs a benchmark's warm-up and measurement, shows its progress on a terminal, and formats latencies. A signal ends the run early.

use std::io::{IsTerminal, Write};
use std::time::Duration;

use hdrhistogram::Histogram;
use netbelt_base::stdio;
use serde_json::{Value, json};
use tokio::time::{Instant, MissedTickBehavior};

use super::signals::{Signal, Signals};
use super::{Failure, Output, args};

/// How long to measure.
#[derive(Clone, Copy, Debug, clap::Args)]
pub struct Period {
    /// How long to measure
    #[arg(long, short, default_value = "10s", value_parser = args::duration)]
    pub duration: Duration,
    /// How long to run before measuring
    #[arg(long, visible_alias = "warmup", value_name = "DURATION", default_value = "1s", value_parser = args::duration_or_zero)]
    pub warm_up: Duration,
}

/// Returns the rate per second, or `None` if no time was measured.
pub fn per_second(count: f64, seconds: f64) -> Option<f64> {
    (seconds > 0.0).then(|| count / seconds)
}

/// Rounds seconds to three decimal places for output.
pub fn rounded_seconds(seconds: f64) -> f64 {
    (seconds * 1000.0).round() / 1000.0
}

/// Converts nanoseconds to microseconds, rounded to one decimal place.
pub fn microseconds(nanoseconds: u64) -> f64 {
    (nanoseconds as f64 / 100.0).round() / 10.0
}

#[derive(Clone, Copy, Debug)]
pub struct Measured {
    /// Length of the measurement, without the warm-up.
    pub seconds: f64,
    /// Number of the signal that interrupted the run, if any.
    pub signal: Option<u8>,
}

impl Period {
    /// Waits for the warm-up, calls `start`, and waits for the duration of the measurement.
    ///
    /// `done` returns the number of completed operations, and `unit` names them in the output. On a terminal, a status line shows the
    /// current rate every second. On SIGUSR1, the count and the rate so far are printed.
    ///
    /// If `every` is set, calls `row` at that interval with the elapsed seconds. The caller must report the last interval itself.
    pub async fn run(
        &self,
        unit: &str,
        output: &Output,
        start: impl FnOnce(),
        done: impl Fn() -> u64,
        every: Option<Duration>,
        mut row: impl FnMut(f64) -> Result<(), Failure>,
    ) -> Result<Measured, Failure> {
        let mut signals = Signals::install()?;
        let live = StatusLine(std::io::stderr().is_terminal() && !output.is_json());
        let warm = tokio::time::sleep(self.warm_up);
        tokio::pin!(warm);
        live.show("warming up");
        loop {
            tokio::select! {
                () = &mut warm => break,
                signal = signals.next() => if let Signal::Stop(signal) = signal {
                    live.show("");
                    return Ok(Measured { seconds: 0.0, signal: Some(signal) });
                },
            }
        }
        start();
        let started = Instant::now();
        let end = tokio::time::sleep(self.duration); // unlike `Instant + Duration`, `sleep` cannot overflow
        tokio::pin!(end);
        let mut tick = tokio::time::interval_at(started + Duration::from_secs(1), Duration::from_secs(1));
        let year = Duration::from_hours(365 * 24); // a longer interval could overflow
        let row_interval = every.unwrap_or(year).min(year);
        let mut rows = tokio::time::interval_at(started + row_interval, row_interval);
        rows.set_missed_tick_behavior(MissedTickBehavior::Skip);
        let mut before = 0;
        let mut since = started;
        let signal = loop {
            let is_report_requested = tokio::select! {
                () = &mut end => break None,
                _ = rows.tick(), if every.is_some() => {
                    let elapsed = started.elapsed();
                    if elapsed + row_interval / 10 < self.duration { // skips a report just before the end
                        live.show("");
                        row(elapsed.as_secs_f64())?;
                    }
                    continue;
                }
                _ = tick.tick(), if live.0 => false,
                signal = signals.next() => match signal {
                    Signal::Stop(signal) => break Some(signal),
                    Signal::Interval => true,
                },
            };
            let count = done();
            let rate = (count - before) as f64 / since.elapsed().as_secs_f64();
            before = count;
            since = Instant::now();
            let seconds = started.elapsed().as_secs_f64();
            if is_report_requested {
                let interval =
                    json!({ "event": "interval", "seconds": seconds, "ops": count, "ops_per_s": rate.round() });
                output.result(&interval, || format!("{seconds:.1} s: {count} {unit}, {rate:.0}/s"))?;
            } else {
                live.show(&format!("{seconds:>5.0} of {:.0} s  {rate:>9.0} {unit}/s", self.duration.as_secs_f64()));
            }
        };
        live.show("");
        Ok(Measured { seconds: started.elapsed().as_secs_f64(), signal })
    }
}

/// A status line on the terminal that each update overwrites. The field is true if the line is enabled.
struct StatusLine(bool);

impl StatusLine {
    fn show(&self, text: &str) {
        if self.0 {
            let _ = write!(stdio::stderr(), "\r\x1b[K{text}"); // a closed terminal is not a failure
        }
    }
}

const QUANTILES: [(&str, f64); 4] = [("p50", 0.5), ("p90", 0.9), ("p99", 0.99), ("p999", 0.999)];

/// Adds latency percentiles to a JSON object, under the keys `{prefix}p50_us` to `{prefix}p999_us` and `{prefix}max_us`. `latency` is in
/// nanoseconds. The values are in microseconds with one decimal place, or null if the histogram is empty.
pub fn quantiles(into: &mut Value, prefix: &str, latency: &Histogram<u64>) {
    // An empty histogram gives null, because 0 would look like a measured latency.
    let micros = |nanoseconds: u64| match latency.len() {
        0 => Value::Null,
        _ => json!(microseconds(nanoseconds)),
    };
    for (name, quantile) in QUANTILES {
        into[format!("{prefix}{name}_us")] = micros(latency.value_at_quantile(quantile));
    }
    into[format!("{prefix}max_us")] = micros(latency.max());
}

/// Formats the quantiles as text: `p50 25.1 us  p90 ...  max 1.20 ms`.
pub fn quantiles_text(latency: &Histogram<u64>) -> String {
    if latency.is_empty() {
        return "no latency was measured".to_owned();
    }
    let each = QUANTILES.iter().map(|(name, quantile)| (*name, latency.value_at_quantile(*quantile)));
    let each = each.chain([("max", latency.max())]);
    each.map(|(name, value)| format!("{name} {}", time(value))).collect::<Vec<_>>().join("  ")
}

/// Formats a duration with three digits and a unit.
pub fn time(nanoseconds: u64) -> String {
    let (value, unit) = match nanoseconds as f64 {
        few if few < 1e6 => (few / 1e3, "us"),
        some if some < 1e9 => (some / 1e6, "ms"),
        many => (many / 1e9, "s"),
    };
    let digits = if value < 10.0 { 2 } else { usize::from(value < 100.0) };
    format!("{value:.digits$} {unit}")
}

/// Width of the longest histogram bar, in columns.
const WIDTH: usize = 50;

/// Draws latencies (in nanoseconds) as a histogram whose buckets grow roughly exponentially. Empty buckets at both ends are omitted.
pub fn draw(latency: &Histogram<u64>) -> Vec<String> {
    const EDGES: [u64; 4] = [10, 15, 20, 30]; // with `LAST`, the bucket boundaries from 10 to 100; they are scaled by powers of ten below
    const LAST: [u64; 2] = [50, 70];
    let edges: Vec<u64> =
        (0..9).flat_map(|power| EDGES.iter().chain(&LAST).map(move |edge| edge * 10u64.pow(power + 2))).collect();
    let ends = edges.iter().copied().chain([u64::MAX]);
    let mut rows: Vec<_> = [0].iter().chain(&edges).copied().zip(ends).map(|(from, to)| (from, to, 0)).collect();
    for recorded in latency.iter_recorded() {
        let row = edges.partition_point(|edge| *edge <= recorded.value_iterated_to());
        rows[row].2 += recorded.count_at_value();
    }
    let first = rows.iter().position(|row| row.2 > 0);
    let last = rows.iter().rposition(|row| row.2 > 0);
    let (Some(first), Some(last)) = (first, last) else { return Vec::new() };
    let most = rows.iter().map(|row| row.2).max().unwrap_or(1);
    let total = latency.len() as f64;
    let draw = |&(from, to, count): &(u64, u64, u64)| {
        let eighths = (count as f64 / most as f64 * (WIDTH * 8) as f64).ceil() as usize;
        let part = ["", "▏", "▎", "▍", "▌", "▋", "▊", "▉"][eighths % 8];
        let bar = "█".repeat(eighths / 8) + part;
        let to = if to == u64::MAX { "".to_owned() } else { time(to) };
        format!("{:>8} - {to:<8} {:>6.2} %  {bar}", time(from), count as f64 / total * 100.0).trim_end().to_owned()
    };
    rows[first..=last].iter().map(draw).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn histogram(values: &[u64]) -> Histogram<u64> {
        let mut histogram = Histogram::new_with_bounds(100, 120_000_000_000, 3).unwrap();
        for value in values {
            histogram.record(*value).unwrap();
        }
        histogram
    }

    #[test]
    fn durations_are_formatted_with_three_digits() {
        for (nanoseconds, text) in [
            (1_234, "1.23 us"),
            (12_345, "12.3 us"),
            (123_456, "123 us"),
            (1_500_000, "1.50 ms"),
            (2_000_000_000, "2.00 s"),
        ] {
            assert_eq!(time(nanoseconds), text);
        }
    }

    #[test]
    fn bar_chart_counts_every_latency_once() {
        let latency = histogram(&[12_000, 12_500, 18_000, 45_000]);
        let rows = draw(&latency);
        assert_eq!(rows.len(), 4, "{rows:#?}");
        assert!(rows[0].starts_with(" 10.0 us - 15.0 us   50.00 %  ██"), "{}", rows[0]);
        assert!(rows[2].contains("0.00 %") && rows[3].contains("25.00 %"), "{rows:#?}");
        assert_eq!(rows[0].matches('█').count(), WIDTH);
        assert!(draw(&histogram(&[])).is_empty());
        let many = histogram(&(1..10_000).map(|number| number * 997).collect::<Vec<_>>());
        let share = |row: &String| row[20..27].trim().parse::<f64>().unwrap();
        let shares: f64 = draw(&many).iter().map(share).sum();
        assert!((shares - 100.0).abs() < 0.2, "{shares}");
    }

    #[test]
    fn quantiles_are_in_microseconds() {
        let mut json = json!({});
        quantiles(&mut json, "", &histogram(&[25_000; 100]));
        assert_eq!((&json["p50_us"], &json["max_us"]), (&json!(25.0), &json!(25.0)));
        assert!(quantiles_text(&histogram(&[25_000; 100])).starts_with("p50 25.0 us  p90 25.0 us"));
    }

    #[test]
    fn no_latency_is_shown_if_nothing_was_measured() {
        assert!(!quantiles_text(&histogram(&[])).contains('0'));
        assert_eq!((per_second(0.0, 0.0), per_second(0.0, 2.0), per_second(3.0, 2.0)), (None, Some(0.0), Some(1.5)));
    }
}
