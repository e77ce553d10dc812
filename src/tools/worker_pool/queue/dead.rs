//! `worker-pool dead`: lists the jobs that have failed permanently, and with `--again` puts them back into the queue.

use async_nats::jetstream::Message;
use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use serde_json::json;

use super::args::Dead;
use super::error::Error;
use super::outcomes::Outcomes;
use super::records::{AGAIN, QueuedJob, Run, failure_of};
use super::scan::Scan;
use super::server::{Queue, Stream};
use crate::command::escape::escaped;
use crate::command::signals::Signals;
use crate::command::{Failure, Kind, Output};
use crate::tools::counted;

pub(super) async fn run(args: &Dead, output: &Output) -> Result<(), Failure> {
    let (mut signals, mut count) = (Signals::install()?, 0);
    let signal = tokio::select! {
        result = list(args, &mut count, output) => result.map(|()| None)?,
        signal = signals.stop() => Some(signal),
    };
    if output.is_json() || args.again {
        let summary =
            json!({ "event": "summary", "jobs": count, "again": args.again, "interrupted": signal.is_some() });
        output.result(&summary, || format!("queued {} again", counted(count, "job")))?;
    }
    signal.map_or(Ok(()), |signal| Err(Failure::new(Kind::Interrupted { signal }, "")))
}

async fn list(args: &Dead, count: &mut u64, output: &Output) -> Result<(), Failure> {
    let queue = &Queue::connect(&args.address).await?;
    if let Some(run) = &args.run {
        Run::require(queue, run).await?;
    }
    let failure = |error| queue.failure(&error);
    // Stop at the current end of the stream, because a job that is queued again may fail again at once.
    let end = queue.info(Stream::Dead).await.map_err(failure)?["state"]["last_seq"].as_u64().unwrap_or(0);
    let mut scan = Scan::new(queue, Stream::Dead, &format!("dead.{}", args.run.as_deref().unwrap_or("*")));
    let mut outcomes = Outcomes::default();
    while let Some(messages) = scan.next().await.map_err(failure)? {
        for (sequence, message) in messages {
            if sequence > end {
                return Ok(());
            }
            let job = QueuedJob::of(&message, sequence);
            // A job can be both dead and successful if it ran twice.
            if outcomes.is_success(queue, &job).await.map_err(failure)? == Some(true) {
                if args.again {
                    queue.delete(Stream::Dead, sequence).await.map_err(failure)?;
                }
                continue;
            }
            if args.again {
                queue_again(queue, &job, sequence).await.map_err(failure)?;
            }
            *count += 1;
            print(&job, &message, output)?;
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

fn print(job: &QueuedJob, message: &Message, output: &Output) -> Result<(), Failure> {
    let mut event = json!({ "event": "dead", "run": job.run, "job": job.number, "failure": failure_of(message) });
    match std::str::from_utf8(&job.line) {
        Ok(line) => event["input"] = json!(line),
        Err(_) => event["input_base64"] = json!(BASE64.encode(&job.line)),
    }
    output.result(&event, || {
        format!("{}\t{}\t{}", job.id(), escaped(&String::from_utf8_lossy(&job.line)), escaped(failure_of(message)))
    })
}
