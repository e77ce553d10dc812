//! `worker-pool demo`: demonstrates the pool with jobs that double numbers.

use std::num::NonZeroUsize;
use std::time::Duration;

use netbelt_cli::signals::{Signal, Signals};
use netbelt_cli::{Failure, Kind, OrFail, Output};
use netbelt_pool::Pool;
use netbelt_pool::runner::workers::number as workers;
use serde_json::json;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

/// Options of `worker-pool demo`.
#[derive(Clone, Debug, clap::Args)]
#[command(
    after_help = "Examples:\n  worker-pool demo\n  worker-pool demo --workers 4 --jobs 20 --job-time 100ms --json"
)]
pub(super) struct Options {
    /// Number of workers, which run at the same time
    #[arg(long, short = 'j', value_name = "N", default_value = "3", value_parser = workers)]
    workers: NonZeroUsize,
    /// Number of jobs; each job doubles its own number
    #[arg(long, value_name = "N", default_value_t = 5)]
    jobs: u64,
    /// Duration of each job [default: 500ms divided by --jobs]
    #[arg(long, value_name = "DURATION", value_parser = netbelt_cli::args::duration_or_zero)]
    job_time: Option<Duration>,
}

/// Doubles the numbers, and prints which worker ran each job. After a signal, the workers finish only their current jobs.
pub(super) async fn run(options: &Options, output: &Output) -> Result<(), Failure> {
    let mut signals = Signals::install()?;
    let started = Instant::now();
    let stop = CancellationToken::new();
    let last = options.jobs;
    // If jobs took no time, the first worker could finish them all.
    let job_time = options.job_time.unwrap_or(Duration::from_millis(500 / last.max(1)));
    let pool = Pool::new(options.workers).stop_with(stop.clone());
    let (mut jobs, mut results) = pool
        .start(move |_worker, number: u64| async move {
            let job_start = Instant::now();
            if !job_time.is_zero() {
                sleep(job_time).await;
            }
            (number, number.saturating_mul(2), job_start.elapsed())
        })
        .or_local(|| format!("cannot start {} workers", options.workers))?;
    let feeder = tokio::spawn(async move {
        for number in 1..=last {
            if jobs.submit(number).await.is_err() {
                break; // the pool has stopped
            }
        }
    });
    let mut done = 0_u64;
    let mut signal = None;
    loop {
        tokio::select! {
            result = results.next() => {
                let Some(result) = result else { break };
                done += 1;
                let worker = result.worker;
                let (job, doubled, took) = result.result;
                let ms = took.as_millis() as u64;
                let event = json!({
                    "event": "job", "job": job, "worker": worker, "status": "ok", "result": doubled, "ms": ms,
                });
                output.result(&event, || format!("worker {worker}: job {job} -> {doubled}"))?;
            }
            received = signals.next() => match received {
                Signal::Stop(number) if signal.is_some() => netbelt_cli::signals::end(number),
                Signal::Stop(number) => {
                    signal = Some(number);
                    stop.cancel();
                }
                Signal::Interval => {
                    let event = json!({ "event": "interval", "jobs": done, "seconds": started.elapsed().as_secs_f64() });
                    output.result(&event, || format!("{done} jobs so far"))?;
                }
            },
        }
    }
    feeder.abort();
    let seconds = started.elapsed().as_secs_f64();
    let workers = options.workers;
    let interrupted = signal.is_some();
    let event = json!({
        "event": "summary", "jobs": done, "workers": workers, "ok": done, "seconds": seconds, "interrupted": interrupted,
    });
    output.result(&event, || format!("{done} jobs by {workers} workers in {seconds:.3} s"))?;
    signal.map_or(Ok(()), |signal| Err(Failure::new(Kind::Interrupted { signal }, "")))
}
