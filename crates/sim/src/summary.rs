//! Reports one seed, or the totals of a sweep, as JSON and as text.

use std::fmt::Display;
use std::num::NonZeroUsize;
use std::ops::AddAssign;
use std::time::Duration;

use netbelt_wire::trace::facts::merge_fields;
use serde::Serialize;
use serde_json::{Value, json};

use crate::faults::Tally;
use crate::scenario::{Experiment, Report};

pub fn seed_line<S: Experiment>(seed: u64, report: &Report<S::Figures>) -> Value {
    let mut line = json!({
        "event": "seed",
        "seed": seed,
        "ok": true,
        "simulated_seconds": report.virtual_time.as_secs_f64(),
        "recovery_ms": report.recovery.as_millis() as u64,
    });
    merge_fields(&mut line, json!(report.figures));
    line["faults"] = tally::<S>(&report.faults);
    line
}

pub fn describe<S: Experiment>(seed: u64, report: &Report<S::Figures>) -> String {
    let Report { figures, faults, recovery, .. } = report;
    format!(
        "seed {seed}: every property held for {:.1} s; {figures}; all {} {} {} ms after the faults ended; {}",
        report.virtual_time.as_secs_f64(),
        S::PARTICIPANTS,
        S::DONE,
        recovery.as_millis(),
        describe_faults::<S>(faults)
    )
}

fn tally<S: Experiment>(faults: &Tally) -> Value {
    S::faults().into_iter().map(|kind| (kind.as_str(), faults.of(kind))).collect()
}

fn describe_faults<S: Experiment>(faults: &Tally) -> String {
    let words: Vec<_> = S::faults().into_iter().map(|kind| format!("{} {}", kind.as_str(), faults.of(kind))).collect();
    format!("faults: {}", words.join(", "))
}

/// Totals over all finished seeds.
#[derive(Default)]
pub struct Total<F> {
    seeds: u64,
    pub failed: u64,
    simulated: Duration,
    slowest_recovery: Duration,
    figures: F,
    faults: Tally,
}

impl<F: AddAssign + Display + Serialize> Total<F> {
    pub fn add(&mut self, report: Report<F>) {
        self.seeds += 1;
        self.simulated += report.virtual_time;
        self.slowest_recovery = self.slowest_recovery.max(report.recovery);
        self.figures += report.figures;
        self.faults.add(&report.faults);
    }

    pub fn report<S: Experiment>(
        &self,
        event: &str,
        took: Duration,
        threads: NonZeroUsize,
        interrupted: bool,
    ) -> (Value, String) {
        let Self { seeds, failed, figures, .. } = self;
        let seconds = took.as_secs_f64();
        let hours = self.simulated.as_secs_f64() / 3600.0;
        let speed = hours / seconds;
        let ratio = self.simulated.as_secs_f64() / seconds;
        let recovery = self.slowest_recovery.as_millis() as u64;
        let mut json = json!({
            "event": event, "seeds": seeds, "failed": failed, "simulated_hours": hours, "seconds": seconds,
            "simulated_hours_per_second": speed, "times_real_time": ratio, "workers": threads, "slowest_recovery_ms": recovery,
        });
        merge_fields(&mut json, json!(figures));
        merge_fields(&mut json, json!({ "faults": tally::<S>(&self.faults), "interrupted": interrupted }));
        let s = if *seeds == 1 { "" } else { "s" };
        let but = if *failed == 0 { "" } else { ", but the next seed failed" };
        let text = format!(
            "{seeds} seed{s}: every property held{but}\n{hours:.2} simulated hours in {seconds:.1} s: {speed:.2} hours a second, \
             {ratio:.0} times real time, {threads} at a time\n{figures}; slowest recovery {recovery} ms\n{}",
            describe_faults::<S>(&self.faults)
        );
        (json, text)
    }
}
