//! `worker-pool runs` lists the runs of a queue, and `worker-pool cancel` removes the jobs of one.

use std::collections::BTreeMap;
use std::time::{Duration, UNIX_EPOCH};

use serde::Serialize;
use serde_json::json;

use super::args::{Address, Cancel};
use super::error::Error;
use super::records::{CANCEL, Run};
use super::scan::Scan;
use super::server::{Queue, Stream};
use crate::command::escape::escaped;
use crate::command::signals::Signals;
use crate::command::{Failure, Kind, Output};
use crate::tools::counted;

/// The last second that RFC 3339 can express.
const MAX_TIME: u64 = 253_402_300_799;

#[derive(Default, Serialize)]
struct Row {
    event: &'static str,
    run: String,
    state: &'static str,
    /// Unknown, like `jobs`, if another program has published the jobs.
    submitted_at: Option<u64>,
    jobs: Option<u64>,
    /// Number of jobs that wait or are running.
    queued: u64,
    dead: u64,
    #[serde(skip)]
    position: u64,
    #[serde(skip)]
    is_incomplete: bool,
}

pub(super) async fn list(address: &Address, output: &Output) -> Result<(), Failure> {
    let mut signals = Signals::install()?;
    let read = async {
        let queue = Queue::connect(address).await?;
        rows(&queue).await.map_err(|error| queue.failure(&error))
    };
    let (rows, signal) = tokio::select! {
        rows = read => (rows?, None),
        signal = signals.stop() => (Vec::new(), Some(signal)),
    };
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
        let (queued, dead) = (row.queued.to_string(), row.dead.to_string());
        output.result(row, || line([&escaped(&row.run), row.state, &time, &jobs, &queued, &dead]))?;
    }
    if output.is_json() {
        output.line(&json!({ "event": "summary", "runs": rows.len(), "interrupted": signal.is_some() }).to_string())?;
    }
    signal.map_or(Ok(()), |signal| Err(Failure::new(Kind::Interrupted { signal }, "")))
}

/// Returns the runs, with the latest last.
async fn rows(queue: &Queue) -> Result<Vec<Row>, Error> {
    let run_of = |subject: &str| subject.split('.').nth(1).unwrap_or_default().to_owned();
    let mut rows = BTreeMap::<String, Row>::new();
    for (subject, count) in queue.counts(Stream::Jobs, "jobs.*").await? {
        rows.entry(run_of(&subject)).or_default().queued = count;
    }
    for (subject, count) in queue.counts(Stream::Dead, "dead.*").await? {
        rows.entry(run_of(&subject)).or_default().dead = count;
    }
    let records = queue.counts(Stream::Results, "results.*.*").await?;
    for subject in records.keys() {
        rows.entry(run_of(subject)).or_default();
    }
    let mut scan = Scan::new(queue, Stream::Results, "runs.*.*");
    while let Some(messages) = scan.next().await? {
        for (position, message) in messages {
            let Ok(run) = serde_json::from_slice::<Run>(&message.payload) else { continue };
            let row = rows.entry(run.run).or_default();
            (row.submitted_at, row.jobs) = (Some(run.submitted_at), Some(run.jobs));
            (row.position, row.is_incomplete) = (position, !run.is_complete);
        }
    }
    let complete = |(run, row): (String, Row)| {
        let state = match row {
            Row { queued: 0, .. } if records.contains_key(&format!("results.{run}.{CANCEL}")) => "cancelled",
            Row { is_incomplete: true, .. } => "incomplete",
            Row { queued: 0, .. } => "finished",
            Row { .. } => "queued",
        };
        Row { event: "run", run, state, ..row }
    };
    let mut rows: Vec<_> = rows.into_iter().map(complete).collect();
    rows.sort_by_key(|row| row.position);
    Ok(rows)
}

pub(super) async fn cancel(Cancel { address, run }: &Cancel, output: &Output) -> Result<(), Failure> {
    let mut signals = Signals::install()?;
    let (jobs, signal) = tokio::select! {
        jobs = remove_jobs(address, run) => (jobs?, None),
        signal = signals.stop() => (0, Some(signal)),
    };
    if signal.is_none() || output.is_json() {
        let summary = json!({ "event": "summary", "run": run, "jobs": jobs, "interrupted": signal.is_some() });
        output.result(&summary, || format!("run {run}: cancelled {}", counted(jobs, "job")))?;
    }
    signal.map_or(Ok(()), |signal| Err(Failure::new(Kind::Interrupted { signal }, "")))
}

async fn remove_jobs(address: &Address, run: &str) -> Result<u64, Failure> {
    let queue = Queue::connect(address).await?;
    let failure = |error| queue.failure(&error);
    Run::require(&queue, run).await?;
    let is_submitted = Run::latest(&queue, "*", run).await.map_err(failure)?.is_none_or(|run| run.is_complete);
    if is_submitted && queue.unfinished_jobs(run).await.map_err(failure)? == 0 {
        return Ok(0);
    }
    // The record comes first, so that `results` does not call the jobs lost, and a running `submit` removes its later jobs.
    match Run::store_cancellation(&queue, run).await {
        Err(error) if error.is_full() => {
            let jobs = queue.purge(run).await.map_err(failure)?;
            Run::store_cancellation(&queue, run).await.map_err(failure).map(|()| jobs)
        }
        stored => {
            stored.map_err(failure)?;
            queue.purge(run).await.map_err(failure)
        }
    }
}
