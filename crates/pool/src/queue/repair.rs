//! Repairs the consumer of the workers if it skips jobs.
//!
//! After a power cut, the stream of jobs can have lost its end while the consumer has kept its position. New jobs then get sequence numbers
//! that the consumer has passed. A new consumer delivers every job that the stream has.

use std::time::Duration;

use async_nats::jetstream::ErrorCode;
use serde_json::{Value, json};
use tokio::time::sleep;

use super::error::Error;
use super::records::QueuedJob;
use super::scan::Outcomes;
use super::server::{CONSUMER, Queue, Stream};

/// Time after which a healthy server has removed an acknowledged job from its stream.
const SETTLING_TIME: Duration = Duration::from_secs(1);
/// Interval between the checks of a worker.
const INTERVAL: Duration = Duration::from_secs(5);

/// Repairs the queue now and then. Returns only if the user lacks a permission for that.
pub async fn keep_repaired(queue: &Queue) {
    loop {
        match repair(queue).await {
            Err(denied @ Error::Denied(_)) => {
                return tracing::warn!("cannot repair the queue after a power cut: {denied}");
            }
            Err(error) => tracing::debug!("cannot check the queue: {error}"),
            Ok(()) => {}
        }
        sleep(INTERVAL).await;
    }
}

pub(super) async fn repair(queue: &Queue) -> Result<(), Error> {
    // Read the consumer first. On a healthy server, the stream is then at least as far.
    let Some(consumer) = consumer_info(queue).await? else { return Ok(()) };
    let number = |value: &Value| value.as_u64().unwrap_or(0);
    let delivered = number(&consumer["delivered"]["stream_seq"]);
    let passed =
        if consumer["num_ack_pending"] == 0 { delivered } else { number(&consumer["ack_floor"]["stream_seq"]) };
    let is_ahead = |info: &Value| delivered > number(&info["state"]["last_seq"]);
    let has_passed_jobs = |info: &Value| {
        // Other settings, which an operator may have chosen, keep delivered jobs on purpose.
        let is_usual = info["config"]["retention"] == "workqueue" && number(&consumer["config"]["max_deliver"]) == 0;
        is_usual && number(&info["state"]["messages"]) > 0 && number(&info["state"]["first_seq"]) <= passed
    };
    let info = queue.info(Stream::Jobs).await?;
    if !is_ahead(&info) && !has_passed_jobs(&info) {
        return Ok(());
    }
    sleep(SETTLING_TIME).await;
    let info = queue.info(Stream::Jobs).await?;
    let has_skipped = has_passed_jobs(&info) && drop_finished_jobs(queue, passed).await?;
    // Another process may have replaced the consumer meanwhile.
    if (has_skipped || is_ahead(&info))
        && consumer_info(queue).await?.is_some_and(|now| now["created"] == consumer["created"])
    {
        replace_consumer(queue, &consumer["config"]).await?;
        tracing::warn!(
            "repaired {}, whose workers skipped jobs. The server has lost data, as in a power cut",
            queue.url
        );
    }
    Ok(())
}

async fn consumer_info(queue: &Queue) -> Result<Option<Value>, Error> {
    match queue.request(&format!("CONSUMER.INFO.{}.{CONSUMER}", queue.stream_name(Stream::Jobs)), &json!({})).await {
        Err(error) if error.has_code(ErrorCode::CONSUMER_NOT_FOUND) => Ok(None),
        info => info.map(Some),
    }
}

/// Deletes the jobs up to the sequence number `last` that have a result, so that they do not run again. Returns true if others remain.
async fn drop_finished_jobs(queue: &Queue, last: u64) -> Result<bool, Error> {
    let mut outcomes = Outcomes::default();
    let mut next = 1;
    let mut has_others = false;
    while let Some(stored) = queue.job_from(next).await?.filter(|stored| (next..=last).contains(&stored.sequence)) {
        match outcomes.is_success(queue, &QueuedJob::stored(&stored)).await? {
            Some(_) => queue.delete(Stream::Jobs, stored.sequence).await?,
            None => has_others = true,
        }
        next = stored.sequence + 1;
    }
    Ok(has_others)
}

/// If this process ends between the two requests, the next worker creates the consumer.
async fn replace_consumer(queue: &Queue, config: &Value) -> Result<(), Error> {
    let stream = queue.stream_name(Stream::Jobs);
    match queue.request(&format!("CONSUMER.DELETE.{stream}.{CONSUMER}"), &json!({})).await {
        Err(error) if error.has_code(ErrorCode::CONSUMER_NOT_FOUND) => return Ok(()),
        deleted => drop(deleted?),
    }
    let request = json!({ "stream_name": stream, "config": config });
    match queue.request(&format!("CONSUMER.DURABLE.CREATE.{stream}.{CONSUMER}"), &request).await {
        Err(Error::Rejected(_)) if consumer_info(queue).await?.is_some() => Ok(()), // a worker was faster
        created => created.map(drop),
    }
}
