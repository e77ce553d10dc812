//! Lists the runs of a queue, removes the jobs of one, and lists the jobs that have failed permanently.

use std::collections::BTreeMap;

use serde::Serialize;
use serde_json::json;

use super::error::Error;
use super::records::{AGAIN, CANCEL, QueuedJob, Run, failure_of};
use super::scan::{Outcomes, Scan};
use super::server::{Queue, Stream};

#[derive(Default, Serialize)]
pub struct Row {
    event: &'static str,
    pub run: String,
    pub state: &'static str,
    /// Unknown, like `jobs`, if another program has published the jobs.
    pub submitted_at: Option<u64>,
    pub jobs: Option<u64>,
    /// Number of jobs that wait or are running.
    pub queued: u64,
    pub dead: u64,
    #[serde(skip)]
    position: u64,
    #[serde(skip)]
    is_incomplete: bool,
}

/// Returns the runs, with the latest last.
pub async fn rows(queue: &Queue) -> Result<Vec<Row>, Error> {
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
            row.submitted_at = Some(run.submitted_at);
            row.jobs = Some(run.jobs);
            row.position = position;
            row.is_incomplete = !run.is_complete;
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

/// Removes the jobs of `run`, and returns their number.
pub async fn cancel(queue: &Queue, run: &str) -> Result<u64, Error> {
    Run::require(queue, run).await?;
    let is_submitted = Run::latest(queue, "*", run).await?.is_none_or(|run| run.is_complete);
    if is_submitted && queue.unfinished_jobs(run).await? == 0 {
        return Ok(0);
    }
    // The record comes first, so that `results` does not call the jobs lost, and a running `submit` removes its later jobs.
    match Run::store_cancellation(queue, run).await {
        Err(error) if error.is_full() => {
            let jobs = queue.purge(run).await?;
            Run::store_cancellation(queue, run).await.map(|()| jobs)
        }
        Err(error) => Err(error),
        Ok(()) => queue.purge(run).await,
    }
}

/// Passes each dead job and its failure to `visit`, until that returns false. With `again`, first puts the job back into the queue.
pub async fn dead(
    queue: &Queue,
    run: Option<&str>,
    again: bool,
    mut visit: impl FnMut(&QueuedJob, &str) -> bool,
) -> Result<(), Error> {
    if let Some(run) = run {
        Run::require(queue, run).await?;
    }
    // Stop at the current end of the stream, because a job that is queued again may fail again at once.
    let end = queue.info(Stream::Dead).await?["state"]["last_seq"].as_u64().unwrap_or(0);
    let mut scan = Scan::new(queue, Stream::Dead, &format!("dead.{}", run.unwrap_or("*")));
    let mut outcomes = Outcomes::default();
    while let Some(messages) = scan.next().await? {
        for (sequence, message) in messages {
            if sequence > end {
                return Ok(());
            }
            let job = QueuedJob::of(&message, sequence);
            // A job can be both dead and successful if it ran twice.
            if outcomes.is_success(queue, &job).await? == Some(true) {
                if again {
                    queue.delete(Stream::Dead, sequence).await?;
                }
                continue;
            }
            if again {
                queue_again(queue, &job, sequence).await?;
            }
            if !visit(&job, failure_of(&message)) {
                return Err(Error::Aborted);
            }
        }
    }
    Ok(())
}

/// Each step can be repeated, and the job leaves the dead jobs last. An interruption therefore loses nothing.
async fn queue_again(queue: &Queue, job: &QueuedJob, sequence: u64) -> Result<(), Error> {
    let job = QueuedJob { round: job.round.saturating_add(1), ..job.clone() };
    job.submit(queue, true).await?;
    job.record(queue, AGAIN, "", &json!({})).await?;
    queue.delete(Stream::Dead, sequence).await
}
