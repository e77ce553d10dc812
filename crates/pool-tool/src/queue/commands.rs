//! The subcommands `submit`, `runs`, `cancel` and `dead`.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, UNIX_EPOCH};

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use netbelt_base::escape::escaped;
use netbelt_base::helpers::counted;
use netbelt_base::threads;
use netbelt_cli::helpers::entropy;
use netbelt_cli::signals::interruptible;
use netbelt_cli::{Failure, Kind, OrFail, Output};
use netbelt_pool::queue::records::{QueuedJob, Run};
use netbelt_pool::queue::runs;
use netbelt_pool::queue::submit::{self, List, Progress};
use serde_json::{Value, json};

use super::args::{Address, Cancel, Dead, Submit};
use super::client::until_signal;

/// The last second that RFC 3339 can express.
const MAX_TIME: u64 = 253_402_300_799;
/// An input that has no new line for this time may never end.
const STALL: Duration = Duration::from_secs(5);
/// The same holds for an input that flows for this many such periods.
const MAX_PERIODS: u32 = 12;

pub(super) async fn submit(
    Submit { address, run, replicas, options }: &Submit,
    output: &Output,
) -> Result<(), Failure> {
    let inputs = options.queue_inputs()?;
    let mut progress = Progress::default();
    let store = async {
        let mut queue = address.connect().await?;
        let failure = |error| address.submit_failure(error);
        address.explain(queue.create(*replicas).await)?;
        // Read on a thread, so that a signal is handled while stdin blocks.
        let lines = Arc::new(AtomicU64::new(0));
        let counter = Arc::clone(&lines);
        let inputs = inputs.inspect(move |_| _ = counter.fetch_add(1, Ordering::Relaxed));
        let mut read = std::pin::pin!(threads::blocking("reader", || Ok(List::read(inputs))));
        let list = tokio::select! {
            biased;
            list = &mut read => list,
            () = wait_until_list_seems_endless(&lines) => {
                tracing::warn!(
                    "no job is queued until the input ends. To queue each line of a stream at once, pipe it to \
                     worker-pool -j1 --pipe -N1 --halt soon,fail=1 worker-pool submit QUEUE_URL"
                );
                read.await
            }
        };
        let list = list.or_local(|| "cannot start the thread that reads jobs")?.map_err(failure)?;
        if list.jobs == 0 && run.is_none() {
            tracing::warn!("the list is empty, so the run has no jobs");
        }
        submit::submit(&queue, list, run.as_deref(), entropy()?, &mut progress).await.map_err(failure)
    };
    let result = interruptible(store).await;
    let Progress { run, added, present } = progress;
    let is_interrupted = matches!(result, Err(Failure { kind: Kind::Interrupted { .. }, .. }));
    let (run, jobs) = run.map_or((None, 0), |Run { run, jobs, .. }| (Some(run), jobs));
    let summary =
        json!({ "event": "summary", "run": run, "jobs": jobs, "added": added, "interrupted": is_interrupted });
    if output.is_json() && (result.is_ok() || is_interrupted) {
        output.line(&summary.to_string())?;
    }
    let Some(run) = run else { return result };
    if result.is_ok() && !output.is_json() {
        let earlier = if present > 0 { format!(", {present} from an earlier attempt") } else { String::new() };
        output.line(&format!("run {run}: {}{earlier}", counted(jobs, "job")))?;
    }
    result.map_err(|failure| {
        let stored = added + present;
        failure.context(format!(
            "at least {stored} of {jobs} jobs are stored, and the same command with --run {run} adds the others"
        ))
    })
}

/// Returns when the input has stalled after its first line, or has flowed for long. `lines` counts its lines.
async fn wait_until_list_seems_endless(lines: &AtomicU64) {
    let mut before = 0;
    let mut periods = 0;
    while periods < MAX_PERIODS {
        tokio::time::sleep(STALL).await;
        match lines.load(Ordering::Relaxed) {
            0 => {}
            count if count == before => return,
            count => {
                before = count;
                periods += 1;
            }
        }
    }
}

pub(super) async fn runs(address: &Address, output: &Output) -> Result<(), Failure> {
    let read = until_signal(async { address.explain(runs::rows(&address.connect().await?).await) }).await?;
    let signal = read.as_ref().err().copied();
    let rows = read.unwrap_or_default();
    let width = rows.iter().map(|row| escaped(&row.run).len()).fold("RUN".len(), usize::max);
    let line = |[run, state, time, jobs, queued, dead]: [&str; 6]| {
        format!("{run:width$}  {state:10}  {time:20}  {jobs:>7}  {queued:>7}  {dead:>7}")
    };
    if !output.is_json() && !rows.is_empty() {
        output.line(&line(["RUN", "STATE", "SUBMITTED", "JOBS", "QUEUED", "DEAD"]))?;
    }
    for row in &rows {
        let time = row.submitted_at.map(|seconds| UNIX_EPOCH + Duration::from_secs(seconds.min(MAX_TIME)));
        let time = time.map_or_else(|| "-".to_owned(), |time| humantime::format_rfc3339(time).to_string());
        let jobs = row.jobs.map_or_else(|| "-".to_owned(), |jobs| jobs.to_string());
        let queued = row.queued.to_string();
        let dead = row.dead.to_string();
        output.result(row, || line([&escaped(&row.run), row.state, &time, &jobs, &queued, &dead]))?;
    }
    conclude(json!({ "event": "summary", "runs": rows.len() }), None, signal, output)
}

pub(super) async fn cancel(Cancel { address, run }: &Cancel, output: &Output) -> Result<(), Failure> {
    let jobs = until_signal(async { address.explain(runs::cancel(&address.connect().await?, run).await) }).await?;
    let text = jobs.ok().map(|jobs| format!("run {run}: cancelled {}", counted(jobs, "job")));
    conclude(json!({ "event": "summary", "run": run, "jobs": jobs.unwrap_or(0) }), text, jobs.err(), output)
}

pub(super) async fn dead(Dead { address, run, again }: &Dead, output: &Output) -> Result<(), Failure> {
    let mut count = 0;
    let mut printed = Ok(());
    let print = |job: &QueuedJob, failure: &str| {
        let mut event = json!({ "event": "dead", "run": job.run, "job": job.number, "failure": failure });
        match str::from_utf8(&job.line) {
            Ok(line) => event["input"] = json!(line),
            Err(_) => event["input_base64"] = json!(BASE64.encode(&job.line)),
        }
        let text = || format!("{}\t{}\t{}", job.id(), escaped(&String::from_utf8_lossy(&job.line)), escaped(failure));
        count += 1;
        printed = output.result(&event, text);
        printed.is_ok()
    };
    let list = async { address.explain(runs::dead(&address.connect().await?, run.as_deref(), *again, print).await) };
    let listed = until_signal(list).await;
    let text = again.then(|| format!("queued {} again", counted(count, "job")));
    conclude(json!({ "event": "summary", "jobs": count, "again": again }), text, printed.and(listed)?.err(), output)
}

/// Prints `summary` or `text`, and fails after a signal.
fn conclude(mut summary: Value, text: Option<String>, signal: Option<u8>, output: &Output) -> Result<(), Failure> {
    summary["interrupted"] = json!(signal.is_some());
    if output.is_json() || text.is_some() {
        output.result(&summary, || text.unwrap_or_default())?;
    }
    signal.map_or(Ok(()), |signal| Err(Failure::new(Kind::Interrupted { signal }, "")))
}
