//! `netsim PROTOCOL`: simulates a protocol with one random seed, or with a range of seeds.

use std::collections::BTreeMap;
use std::fmt;
use std::marker::PhantomData;
use std::num::NonZeroUsize;
use std::ops::Range;
use std::panic::resume_unwind;
use std::thread::JoinHandle;
use std::time::Duration;

use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};
use serde_json::{Value, json};
use tokio::time::Instant;

use super::results::Results;
use crate::command::args::{at_least_one, duration};
use crate::command::signals::{Signal, Signals};
use crate::command::{Common, Failure, Kind};
use crate::sim::faults::{Kind as Fault, Tally};
use crate::sim::scenario::{Experiment, Plan, Report, Violation};
use crate::sim::sweep::sweep;
use crate::sim::trace::Keep;
use crate::threads;

#[derive(clap::Args)]
pub(super) struct SeedOptions<S: Experiment> {
    #[arg(
        long = S::PARTICIPANTS, value_name = "N", value_parser = nodes::<S>,
        help = format!("Number of {} [default: {}]", S::PARTICIPANTS, S::COUNT)
    )]
    nodes: Option<usize>,
    /// Run the seeds from A up to B, without B itself, and stop at the first that fails
    #[arg(long, value_name = "A..B", value_parser = seeds, conflicts_with = "seed")]
    seeds: Option<Range<u64>>,
    /// Run one seed, and print its settings before it starts
    #[arg(long, value_name = "S")]
    seed: Option<u64>,
    /// End the faults after this virtual time
    #[arg(long, value_name = "DURATION", default_value = "30s", value_parser = duration)]
    until: Duration,
    #[arg(
        long, value_name = "KINDS", default_value = "all", value_parser = faults::<S>,
        help = format!("Kinds of faults: all, none, or some of {}", names::<S>(","))
    )]
    faults: Faults,
    /// Run every tenth seed twice, and fail if the two runs differ
    #[arg(long)]
    check_determinism: bool,
    /// Number of seeds that run at the same time [default: one per processor]
    #[arg(long, short = 'j', value_name = "N", value_parser = at_least_one)]
    workers: Option<usize>,
    #[arg(skip)]
    scenario: PhantomData<S>,
}

impl<S: Experiment> SeedOptions<S> {
    /// Returns the number of nodes, if the command line gives it.
    pub(super) const fn nodes(&self) -> Option<usize> {
        self.nodes
    }

    pub(super) const fn seed(&self) -> Option<u64> {
        self.seed
    }

    pub(super) const fn has_seeds(&self) -> bool {
        self.seeds.is_some()
    }
}

/// The value of `--faults`. `None` means all kinds of faults.
#[derive(Clone, Debug)]
struct Faults(Option<Vec<Fault>>);

fn names<S: Experiment>(separator: &str) -> String {
    S::faults().into_iter().map(Fault::as_str).collect::<Vec<_>>().join(separator)
}

/// Runs the simulation with the seeds from `--seed` or `--seeds`. If neither option is given, fails with `usage` as the error message.
/// `choices` maps option names to the values that the user has set. Each run derives its other settings from its seed.
pub(super) async fn run<S: Experiment>(
    command: &str,
    usage: &'static str,
    options: &SeedOptions<S>,
    choices: BTreeMap<&'static str, String>,
    common: &Common,
    results: &Results<'_>,
) -> Result<(), Failure> {
    let plan = Plan {
        choices,
        nodes: options.nodes.unwrap_or(S::COUNT),
        faults_for: options.until,
        faults: options.faults.0.clone(),
        keep: Keep::Nothing,
        ..Plan::default()
    };
    let job = Job { command, options, plan, results };
    match (options.seed, options.seeds.clone()) {
        (Some(seed), _) => job.run_seed(seed),
        (None, Some(seeds)) => job.run_seeds(seeds, common).await,
        (None, None) => Err(Failure::usage(usage)),
    }
}

struct Job<'a, S: Experiment> {
    command: &'a str,
    options: &'a SeedOptions<S>,
    plan: Plan,
    results: &'a Results<'a>,
}

impl<S: Experiment> Job<'_, S> {
    /// Runs one seed. Prints its settings first, so that they are visible even if the run hangs.
    fn run_seed(&self, seed: u64) -> Result<(), Failure> {
        let Self { plan, results, .. } = self;
        let draws = S::draws(seed, plan);
        results.result(
            &json!({ "event": "draws", "seed": seed, (S::PARTICIPANTS): plan.nodes, "draws": draws }),
            || format!("seed {seed}, {} {}: {draws}", plan.nodes, S::PARTICIPANTS),
        )?;
        let keep = if results.has_trace() { Keep::Moments } else { Keep::Hash };
        let result = S::run(seed, &Plan { keep, ..plan.clone() });
        let moments = result.as_ref().map_or_else(|violation| &violation.trace, |report| &report.trace);
        results.trace(plan.nodes, false, moments)?;
        match result {
            Ok(report) => {
                let mut line = seed_line::<S>(seed, &report);
                line["trace_hash"] = json!(format!("{:016x}", report.trace_hash));
                results.result(&line, || format!("{}, trace {:016x}", describe::<S>(seed, &report), report.trace_hash))
            }
            Err(violation) => Err(self.failed(seed, &violation)),
        }
    }

    /// Runs the seeds and reports them in order. Stops at the first failure.
    async fn run_seeds(&self, seeds: Range<u64>, common: &Common) -> Result<(), Failure> {
        let mut signals = Signals::install()?;
        let started = Instant::now();
        let processors = std::thread::available_parallelism().unwrap_or(NonZeroUsize::MIN);
        let processors = self.options.workers.and_then(NonZeroUsize::new).unwrap_or(processors);
        let check = self.options.check_determinism;
        let (ends, mut next) = tokio::sync::mpsc::channel(64);
        let (all, planned) = (seeds.clone(), self.plan.clone());
        let no_thread =
            |error| Failure::local(format!("cannot start a thread for the seeds: {}", threads::explain(error)));
        let sweeping = threads::spawn("sweep", move || {
            sweep::<S>(all, processors, &planned, check, |seed, result| ends.blocking_send((seed, result)).is_ok())
        });
        let mut sweeping = Some(sweeping.map_err(no_thread)?);
        let bar = progress(&seeds, common);
        let (mut total, mut failure, mut signal) = (Total::<S>::default(), None, None);
        loop {
            tokio::select! {
                result = next.recv() => match result {
                    Some((seed, Ok(report))) => {
                        bar.inc(1);
                        if self.results.is_json() || common.verbose > 0 {
                            let draws = S::draws(seed, &self.plan);
                            let mut line = seed_line::<S>(seed, &report);
                            line["draws"] = json!(draws);
                            bar.suspend(|| self.results.result(&line, || format!("{}\n    {draws}", describe::<S>(seed, &report))))?;
                        }
                        total.add(report);
                    }
                    Some((seed, Err(violation))) => {
                        failure = Some((seed, violation));
                        break;
                    }
                    None => {
                        let swept = sweeping.take().map_or(Ok(Ok(())), JoinHandle::join);
                        swept.unwrap_or_else(|panic| resume_unwind(panic)).map_err(no_thread)?;
                        break;
                    }
                },
                asked = signals.next() => match asked {
                    Signal::Stop(number) => {
                        signal = Some(number);
                        break;
                    }
                    Signal::Interval => bar.suspend(|| total.print("interval", started, processors, signal.is_some(), self.results))?,
                },
            }
        }
        drop(next);
        bar.finish_and_clear();
        total.failed = u64::from(failure.is_some());
        if let Some((seed, _)) = failure.as_ref().filter(|_| self.results.has_trace()) {
            let kept = S::run(*seed, &Plan { keep: Keep::Moments, ..self.plan.clone() });
            let moments = kept.map_or_else(|violation| violation.trace, |report| report.trace);
            self.results.trace(self.plan.nodes, false, &moments)?;
        }
        let failed = failure.map(|(seed, violation)| self.failed(seed, &violation));
        total.print("summary", started, processors, signal.is_some(), self.results)?;
        match (failed, signal) {
            (Some(failure), _) => Err(failure),
            (None, Some(signal)) => Err(Failure::new(Kind::Interrupted { signal }, "")),
            (None, None) => Ok(()),
        }
    }

    /// Returns an error that names the violated property and the command that reproduces the violation. With `--json`, also prints both.
    fn failed(&self, seed: u64, violation: &Violation) -> Failure {
        let Self { command, options, plan, results } = self;
        let kinds = options.faults.name::<S>();
        let until = humantime::format_duration(plan.faults_for).to_string().replace(' ', "");
        let chosen: String = plan.choices.iter().map(|(name, value)| format!(" --{name}={value}")).collect();
        let (named, nodes) = (S::PARTICIPANTS, plan.nodes);
        let replay =
            format!("netsim {command} --seed {seed} --{named} {nodes} --until {until} --faults {kinds}{chosen}");
        let draws = S::draws(seed, plan);
        let json = json!({ "violation": violation.what, "seed": seed, "draws": draws, "replay": replay });
        let print_result = if results.is_json() { results.line(&json.to_string()) } else { Ok(()) };
        match print_result {
            Ok(()) => Failure::new(
                Kind::No,
                format!(
                    "seed {seed} failed: {violation}\n  settings: {draws}\n  to run it again: {replay} --trace FILE"
                ),
            ),
            Err(failure) => failure,
        }
    }
}

fn seed_line<S: Experiment>(seed: u64, report: &Report<S::Figures>) -> Value {
    let mut line = json!({
        "event": "seed",
        "seed": seed,
        "ok": true,
        "simulated_seconds": report.virtual_time.as_secs_f64(),
        "recovery_ms": report.recovery.as_millis() as u64,
    });
    merge_fields(&mut line, &json!(report.figures));
    line["faults"] = tally::<S>(&report.faults);
    line
}

fn describe<S: Experiment>(seed: u64, report: &Report<S::Figures>) -> String {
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

/// Copies the fields of the JSON object `others` into `object`.
pub(super) fn merge_fields(object: &mut Value, others: &Value) {
    if let (Some(object), Some(others)) = (object.as_object_mut(), others.as_object()) {
        object.extend(others.clone());
    }
}

fn tally<S: Experiment>(faults: &Tally) -> Value {
    S::faults().into_iter().map(|kind| (kind.as_str(), faults.of(kind))).collect()
}

fn describe_faults<S: Experiment>(faults: &Tally) -> String {
    let words: Vec<_> = S::faults().into_iter().map(|kind| format!("{} {}", kind.as_str(), faults.of(kind))).collect();
    format!("faults: {}", words.join(", "))
}

/// Totals over all finished seeds.
struct Total<S: Experiment> {
    seeds: u64,
    failed: u64,
    simulated: Duration,
    slowest_recovery: Duration,
    figures: S::Figures,
    faults: Tally,
}

impl<S: Experiment> Default for Total<S> {
    fn default() -> Self {
        let (simulated, slowest_recovery) = (Duration::ZERO, Duration::ZERO);
        Self {
            seeds: 0,
            failed: 0,
            simulated,
            slowest_recovery,
            figures: S::Figures::default(),
            faults: Tally::default(),
        }
    }
}

impl<S: Experiment> Total<S> {
    fn add(&mut self, report: Report<S::Figures>) {
        self.seeds += 1;
        self.simulated += report.virtual_time;
        self.slowest_recovery = self.slowest_recovery.max(report.recovery);
        self.figures += report.figures;
        self.faults.add(&report.faults);
    }

    fn print(
        &self,
        event: &str,
        started: Instant,
        threads: NonZeroUsize,
        interrupted: bool,
        results: &Results<'_>,
    ) -> Result<(), Failure> {
        let Self { seeds, failed, figures, .. } = self;
        let seconds = started.elapsed().as_secs_f64();
        let hours = self.simulated.as_secs_f64() / 3600.0;
        let ratio = self.simulated.as_secs_f64() / seconds;
        let recovery = self.slowest_recovery.as_millis() as u64;
        let mut json = json!({
            "event": event,
            "seeds": seeds,
            "failed": failed,
            "simulated_hours": hours,
            "seconds": seconds,
            "simulated_hours_per_second": hours / seconds,
            "times_real_time": ratio,
            "workers": threads,
            "slowest_recovery_ms": recovery,
        });
        merge_fields(&mut json, &json!(figures));
        json["faults"] = tally::<S>(&self.faults);
        json["interrupted"] = json!(interrupted);
        results.result(&json, || {
            let held = if *failed == 0 { "every property held" } else { "every property held, but the next seed failed" };
            format!(
                "{seeds} seeds: {held}\n{hours:.2} simulated hours in {seconds:.1} s: {:.2} hours a second, {ratio:.0} times real \
                 time, {threads} at a time\n{figures}; slowest recovery {recovery} ms\n{}",
                hours / seconds,
                describe_faults::<S>(&self.faults)
            )
        })
    }
}

fn progress(seeds: &Range<u64>, common: &Common) -> ProgressBar {
    use std::io::IsTerminal;
    if common.quiet || !std::io::stderr().is_terminal() {
        return ProgressBar::hidden();
    }
    let style = ProgressStyle::with_template("[{bar:30}] {pos}/{len} seeds, {elapsed}, {eta} left");
    let bar = ProgressBar::with_draw_target(Some(seeds.end - seeds.start), ProgressDrawTarget::stderr());
    bar.with_style(style.expect("the template is valid").progress_chars("=> "))
}

fn nodes<S: Experiment>(text: &str) -> Result<usize, String> {
    let number = text.parse().ok().filter(|number| (1..=S::MOST).contains(number));
    number.ok_or_else(|| format!("'{text}' is not a number from 1 to {}", S::MOST))
}

/// Parses a range such as `0..1000`, which excludes its end.
fn seeds(text: &str) -> Result<Range<u64>, String> {
    let range = text.split_once("..").and_then(|(from, to)| Some(from.parse().ok()?..to.parse().ok()?));
    range.filter(|seeds| !seeds.is_empty()).ok_or_else(|| {
        format!("'{text}' is not a range of seeds such as 0..1000, where the first number must be the lower one")
    })
}

fn faults<S: Experiment>(text: &str) -> Result<Faults, String> {
    match text {
        "all" => Ok(Faults(None)),
        "none" => Ok(Faults(Some(Vec::new()))),
        _ => {
            let kind = |word: &str| {
                S::faults().into_iter().find(|kind| kind.as_str() == word).ok_or_else(|| {
                    format!("'{word}' is not a kind of fault. Use all, none, or some of {}", names::<S>(","))
                })
            };
            text.split(',').map(kind).collect::<Result<_, _>>().map(|kinds| Faults(Some(kinds)))
        }
    }
}

impl Faults {
    /// Formats the faults as a value for `--faults`.
    fn name<S: Experiment>(&self) -> String {
        match &self.0 {
            Some(some) if some.is_empty() => "none".to_owned(),
            Some(some) if some.len() != S::faults().len() => {
                some.iter().map(|kind| kind.as_str()).collect::<Vec<_>>().join(",")
            }
            Some(_) | None => "all".to_owned(),
        }
    }
}

impl<S: Experiment> fmt::Debug for SeedOptions<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { nodes, seeds, seed, until, faults, .. } = self;
        write!(f, "{nodes:?} nodes, seeds {seeds:?}, seed {seed:?}, until {until:?}, {faults:?}")
    }
}
