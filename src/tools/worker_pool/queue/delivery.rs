//! Takes one job from its delivery to its acknowledgement.
//!
//! The order of the steps ensures that no job is lost and that each run is recorded: store a record of the start, run the job, store a
//! failed job as dead, store the result, and acknowledge the job. If the worker dies before the last step, the job is delivered again.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use async_nats::jetstream::consumer::PullConsumer;
use async_nats::jetstream::{AckKind, Message};
use futures_util::StreamExt;
use regex::bytes::Regex;
use serde_json::{Value, json};
use tokio::time::{sleep, timeout};

use super::records::{MAX_LINE_BYTES, QueuedJob, RESULT, Record, START};
use super::scan::for_each_record;
use super::server::{ACK_TIME, Error, Queue, RETRY_PAUSE};
use crate::cli::Failure;
use crate::pool::inputs::Input;
use crate::pool::list::split_columns;
use crate::tools::worker_pool::ending::{JobError, Status};
use crate::tools::worker_pool::event::JobEvent;
use crate::tools::worker_pool::job::{Finished, Job, Work};
use crate::tools::worker_pool::text::describe;

/// Interval of the progress signals for a job. Two of them may be lost before the server gives the job to another worker.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(ACK_TIME.as_secs() / 3);
/// Lifetime of a request for a job. It is short, because a paused worker would receive a job for an open request, and hold it up.
const REQUEST_LIFETIME: Duration = Duration::from_secs(2);
/// A job is dead if this many workers have started it without finishing it, because the job may be what kills its workers.
const MAX_STARTS: u32 = 3;
/// Bytes of a message that are reserved for its headers.
const HEADER_BYTES: usize = 1024;
/// Bytes of output that a result contains if the whole output is too long for a message.
const EXCERPT_BYTES: usize = 4096;

pub(super) struct Worker {
    queue: Queue,
    consumer: PullConsumer,
    work: Arc<Work>,
    columns: Option<Regex>,
    host: String,
    /// True from a failed request to the next successful request. The outage is reported once.
    is_disconnected: AtomicBool,
    /// The error with which the server has stopped this worker.
    rejection: OnceLock<Error>,
}

impl Worker {
    pub(super) fn new(queue: Queue, consumer: PullConsumer, work: Arc<Work>, columns: Option<Regex>) -> Self {
        let host = std::fs::read_to_string("/proc/sys/kernel/hostname").unwrap_or_default().trim().to_owned();
        Self {
            queue,
            consumer,
            work,
            columns,
            host,
            is_disconnected: AtomicBool::new(false),
            rejection: OnceLock::new(),
        }
    }

    /// Fails if the worker has stopped because the server rejected a request.
    pub(super) fn outcome(&self) -> Result<(), Failure> {
        self.rejection.get().map_or(Ok(()), |error| Err(self.queue.failure(error)))
    }

    /// Waits for a job and handles it. Returns `None` if the pool stops first, or if the job does not run.
    pub(super) async fn run_next_job(self: Arc<Self>, slot: usize) -> Option<Finished> {
        let message = loop {
            if let Some(message) = self.work.stop.run_until_cancelled(self.retry(|| self.request_job())).await?? {
                break message;
            }
        };
        let report_progress = async {
            loop {
                sleep(PROGRESS_INTERVAL).await;
                let _ = message.ack_with(AckKind::Progress).await; // if the signals are lost, the job is delivered again
            }
        };
        tokio::select! {
            finished = self.handle(slot, &message) => finished,
            never = report_progress => never,
        }
    }

    /// Returns `None` if no job arrives during the lifetime of the request.
    async fn request_job(&self) -> Result<Option<Message>, Error> {
        let request = async {
            let request = self.consumer.batch().max_messages(1).expires(REQUEST_LIFETIME);
            request.messages().await.map_err(Error::unavailable)?.next().await.transpose().map_err(Error::unavailable)
        };
        timeout(2 * REQUEST_LIFETIME, request).await.map_err(Error::unavailable)?
    }

    async fn handle(&self, slot: usize, message: &Message) -> Option<Finished> {
        let (sequence, delivery) = message.info().map(|info| (info.stream_sequence, info.delivered)).ok()?;
        let job = QueuedJob::of(message, sequence);
        let max_starts = u64::from(MAX_STARTS.max(self.work.retries.saturating_add(1)));
        // A delivery does not always lead to a start, so the records decide. Reading them is slow, but rarely necessary.
        let starts =
            if delivery.unsigned_abs() > max_starts { self.retry(|| self.count_starts(&job)).await? } else { 0 };
        let (finished, status) = if starts >= max_starts {
            (None, self.give_up(&job, starts).await)
        } else {
            let mut finished = self.start(slot, &job, delivery).await;
            let status = match &mut finished {
                Some(finished) => self.conclude(&job, finished).await,
                None => None,
            };
            (finished, status)
        };
        if status.is_none() && finished.is_some() {
            self.work.print_notice(&format!("job {} has no stored result, so it stays in the queue", job.id()));
        }
        let acknowledge = |kind| async move { message.double_ack_with(kind).await.map_err(Error::unavailable) };
        match status {
            Some(Status::Ok) => drop(self.retry(|| acknowledge(AckKind::Ack)).await),
            Some(_) => drop(self.retry(|| acknowledge(AckKind::Term)).await),
            None => drop(timeout(RETRY_PAUSE, acknowledge(AckKind::Nak(None))).await), // lets another worker take the job at once
        }
        finished
    }

    async fn count_starts(&self, job: &QueuedJob) -> Result<u64, Error> {
        let mut starts = 0;
        let count = |record: Record| starts += u64::from((record.number, record.round) == (job.number, job.round));
        for_each_record(&self.queue, &job.run, START, count).await?;
        Ok(starts)
    }

    /// Records the start of the job, and runs it with its retries.
    async fn start(&self, slot: usize, job: &QueuedJob, delivery: i64) -> Option<Finished> {
        if delivery > 1 {
            self.work.print_notice(&format!("job {} is delivered again, so it may have run before", job.id()));
        }
        let start = json!({ "host": self.host, "pid": std::process::id() });
        let variant = format!(":{:x}", getrandom::u64().unwrap_or_default());
        self.work.stop.run_until_cancelled(self.retry(|| job.record(&self.queue, START, &variant, &start))).await??;
        let input = match &self.columns {
            _ if job.line.len() > MAX_LINE_BYTES => Input::TooLong(job.line[..EXCERPT_BYTES].to_vec()),
            Some(separator) => Input::Values(split_columns(separator, &job.line)),
            None => Input::Values(vec![job.line.to_vec()]),
        };
        self.work.run(slot, Job { number: job.number, input, run: Some(job.run.clone()), stdin: None }).await
    }

    /// Stores the result and returns its status. Returns `None` if the job must return to the queue, because this worker could not finish
    /// it.
    async fn conclude(&self, job: &QueuedJob, finished: &mut Finished) -> Option<Status> {
        let status = finished.ending.status;
        let had_retries_left = status != Status::Ok && (1..=self.work.retries).contains(&finished.attempts);
        if status == Status::Cancelled || had_retries_left || matches!(finished.ending.error, Some(JobError::Output(_)))
        {
            return None;
        }
        let result = self.result(finished)?;
        let failure = (status != Status::Ok).then(|| describe(finished, self.work.limits.timeout, false).join("; "));
        self.store(job, &result, failure.as_deref()).await.map(|()| status)
    }

    async fn give_up(&self, job: &QueuedJob, starts: u64) -> Option<Status> {
        let failure = format!("{starts} workers ended or were disconnected before the job had a result");
        self.work.print_notice(&format!("job {}: {failure}", job.id()));
        let input = String::from_utf8_lossy(&job.line[..job.line.len().min(MAX_LINE_BYTES)]);
        let result = json!({
            "event": "job", "run": job.run, "job": job.number, "worker": 0, "input": input, "status": Status::Lost, "exit": null,
            "attempts": starts, "ms": 0, "stdout": "", "stderr": "", "error": failure,
        });
        self.store(job, &result, Some(&failure)).await.map(|()| Status::Lost)
    }

    async fn store(&self, job: &QueuedJob, result: &Value, failure: Option<&str>) -> Option<()> {
        if let Some(failure) = failure {
            self.retry(|| job.store_as_dead(&self.queue, failure)).await?;
        }
        self.retry(|| job.record(&self.queue, RESULT, "", result)).await.map(drop)
    }

    /// Returns the `job` event. If it is too long for a message, the output stays in files on this host. Stops the pool if that fails.
    fn result(&self, finished: &mut Finished) -> Option<Value> {
        let event = |finished: &Finished| {
            let mut event = json!(JobEvent::new(finished, finished.ending.output.as_ref(), self.columns.is_some()));
            event["host"] = json!(self.host);
            event
        };
        let fits = |event: &Value| event.to_string().len() + HEADER_BYTES <= self.queue.max_message_bytes();
        let (whole, mut has_file) = (event(finished), false);
        let is_too_long = !fits(&whole);
        for capture in finished.ending.output.iter_mut().flat_map(|(stdout, stderr)| [stdout, stderr]) {
            if capture.file().is_some() || is_too_long && capture.bytes() > EXCERPT_BYTES as u64 {
                has_file = true;
                if let Err(error) = capture.keep_in_file() {
                    finished.ending.error = Some(error.into());
                    self.work.stop.cancel();
                    return None;
                }
            }
        }
        if !has_file && !is_too_long {
            return Some(whole);
        }
        let mut event = event(finished);
        ["stdout", "stderr"].into_iter().for_each(|stream| shorten(&mut event, stream));
        if !fits(&event) {
            event.as_object_mut()?.retain(|field, _| !field.starts_with("input")); // the server has a lower limit than usual
        }
        Some(event)
    }

    /// Repeats `request` while the server is unavailable. Returns `None` if the running jobs are cancelled meanwhile. Also returns `None`,
    /// and stops the pool, if the server rejects the request.
    async fn retry<T, F: Future<Output = Result<T, Error>>>(&self, request: impl Fn() -> F) -> Option<T> {
        let server = &self.queue.url.server;
        loop {
            match self.work.cancel.end.run_until_cancelled(request()).await? {
                Ok(response) => {
                    if self.is_disconnected.swap(false, Ordering::Relaxed) {
                        self.work.print_notice(&format!("{server} answers again"));
                    }
                    return Some(response);
                }
                Err(error) if error.is_temporary() => {
                    if !self.is_disconnected.swap(true, Ordering::Relaxed) {
                        self.work.print_notice(&format!("{server} does not answer ({error}); trying again"));
                    }
                    sleep(RETRY_PAUSE).await;
                    // The server may have come back without its data. The next attempt reveals an error.
                    let _ = self.work.cancel.end.run_until_cancelled(self.queue.workers()).await?;
                }
                Err(error) => {
                    let _ = self.rejection.set(error); // keep only the first error
                    self.work.stop.cancel();
                    return None;
                }
            }
        }
    }
}

/// Cuts the text of `stream` to an excerpt, if the whole stream is in a file.
fn shorten(event: &mut Value, stream: &str) {
    if event.get(format!("{stream}_file")).is_none() {
        return;
    }
    for field in [stream.to_owned(), format!("{stream}_base64")] {
        if let Some(Value::String(text)) = event.get_mut(field) {
            text.truncate(text.floor_char_boundary(EXCERPT_BYTES)); // a multiple of four keeps base64 valid
        }
    }
}
