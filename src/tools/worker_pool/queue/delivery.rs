//! Takes one job from its delivery to its acknowledgement.
//!
//! The order of the steps ensures that no job is lost and that each run is recorded: store a record of the start, run the job, store a
//! failed job as dead, store the result, and acknowledge the job. If the worker dies before the last step, the job is delivered again.

use std::pin::pin;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::Duration;

use async_nats::jetstream::consumer::PullConsumer;
use async_nats::jetstream::{AckKind, Message};
use futures_util::StreamExt;
use regex::bytes::Regex;
use serde_json::{Value, json};
use tokio::time::{sleep, timeout};

use super::connection::{RETRY_PAUSE, TIMEOUT};
use super::error::Error;
use super::records::{MAX_LINE_BYTES, QueuedJob, RESULT, RETURN, Record, START};
use super::result::{self, EXCERPT_BYTES};
use super::scan::for_each_record;
use super::server::{ACK_TIME, Queue, Stream};
use crate::cli::Failure;
use crate::pool::inputs::Input;
use crate::pool::list::split_columns;
use crate::tools::worker_pool::ending::{JobError, LACKS_PROGRAM, MAX_SUSPECTS, Status};
use crate::tools::worker_pool::job::{Finished, Job, Work};
use crate::tools::worker_pool::text::describe;

/// Interval of the progress signals for a job. Two of them may be lost before the server gives the job to another worker.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(ACK_TIME.as_secs() / 3);
/// Lifetime of a request for a job. It is short, because a paused worker would receive a job for an open request, and hold it up.
const REQUEST_LIFETIME: Duration = Duration::from_secs(2);
/// Time for which a stopping worker waits for a job that is on its way, in order to return it.
const LAST_DELIVERY: Duration = Duration::from_millis(200);
/// Time limit for each step that returns a job. If it passes, the job returns after `ACK_TIME`.
const RETURN_TIMEOUT: Duration = Duration::from_secs(2);
/// In a shutdown, a job can get its signal this much earlier than its worker.
const SIGNAL_DELAY: Duration = Duration::from_secs(1);
/// Time for which held results wait for the end of the next job. All waits together stay below `ACK_TIME`.
const HOLD_TIME: Duration = Duration::from_secs(5);
/// A job is dead if this many workers have started it without finishing it, because the job may be what kills its workers.
const MAX_STARTS: u32 = 3;

pub(super) struct Worker {
    pub(super) queue: Queue,
    consumer: PullConsumer,
    work: Arc<Work>,
    columns: Option<Regex>,
    host: String,
    /// True from a failed request to the next successful request. The outage is reported once.
    is_disconnected: AtomicBool,
    /// The first error that has stopped this worker.
    failure: OnceLock<Failure>,
    /// Number of consecutive jobs that have exited with 126 or 127.
    suspects: AtomicU32,
    /// The results of those jobs. They wait a few seconds, until the next jobs show whether the worker is at fault.
    held: Mutex<Vec<(Delivery, Outcome)>>,
}

#[derive(Clone)]
struct Delivery {
    message: Message,
    job: QueuedJob,
    /// Position in the stream.
    sequence: u64,
    /// Number of deliveries of the job, including this one.
    count: u64,
    /// The generation of the connection before the job was requested.
    generation: u64,
}

struct Outcome {
    result: Value,
    /// The description of the last attempt, unless it succeeded.
    failure: Option<String>,
}

impl Worker {
    pub(super) fn new(mut queue: Queue, consumer: PullConsumer, work: Arc<Work>, columns: Option<Regex>) -> Self {
        queue.connection.is_patient = false;
        Self {
            queue,
            consumer,
            work,
            columns,
            host: std::fs::read_to_string("/proc/sys/kernel/hostname").unwrap_or_default().trim().to_owned(),
            is_disconnected: AtomicBool::new(false),
            failure: OnceLock::new(),
            suspects: AtomicU32::new(0),
            held: Mutex::default(),
        }
    }

    /// Returns the held jobs to the queue. Fails if an error has stopped the worker.
    pub(super) async fn close(&self) -> Result<(), Failure> {
        self.release_held().await;
        self.failure.get().map_or(Ok(()), |failure| Err(Failure::new(failure.kind, failure.message.clone())))
    }

    /// Waits for a job and handles it. Returns `None` if the pool stops first, or if the job does not run.
    pub(super) async fn run_next_job(self: Arc<Self>, slot: usize) -> Option<Finished> {
        let delivery = self.next_delivery().await?;
        let report_progress = async {
            loop {
                sleep(PROGRESS_INTERVAL).await;
                let _ = delivery.message.ack_with(AckKind::Progress).await; // if the signals are lost, the job is delivered again
            }
        };
        let mut handle = pin!(async {
            tokio::select! {
                finished = self.handle(slot, &delivery) => finished,
                never = report_progress => never,
            }
        });
        if self.held().is_empty() {
            return handle.await;
        }
        match timeout(HOLD_TIME, &mut handle).await {
            Ok(finished) => finished,
            Err(_) => tokio::join!(handle, self.release_held()).0,
        }
    }

    async fn next_delivery(&self) -> Option<Delivery> {
        while !self.work.stop.is_cancelled() {
            match self.retry_until_stop(LAST_DELIVERY, || self.request_job()).await? {
                Some(delivery) if self.work.stop.is_cancelled() => self.give_back(&delivery).await,
                Some(delivery) => return Some(delivery),
                None => self.release_held().await,
            }
        }
        None
    }

    /// Returns `None` if no job arrives during the lifetime of the request.
    async fn request_job(&self) -> Result<Option<Delivery>, Error> {
        let generation = self.queue.connection.generation();
        let request = async {
            let request = self.consumer.batch().max_messages(1).expires(REQUEST_LIFETIME);
            request.messages().await.map_err(Error::unavailable)?.next().await.transpose().map_err(Error::unavailable)
        };
        let subject = format!("MSG.NEXT.{}", self.queue.stream_name(Stream::Jobs));
        let request = self.queue.connection.unless_denied(&subject, request);
        let Some(message) = timeout(2 * REQUEST_LIFETIME, request).await.map_err(|_| Error::Timeout)?? else {
            return Ok(None);
        };
        let info = message.info().map_err(Error::unavailable)?;
        let (sequence, count) = (info.stream_sequence, info.delivered.unsigned_abs());
        Ok(Some(Delivery { job: QueuedJob::of(&message, sequence), message, sequence, count, generation }))
    }

    async fn handle(&self, slot: usize, delivery: &Delivery) -> Option<Finished> {
        let job = &delivery.job;
        let max_starts = u64::from(MAX_STARTS.max(self.work.retries.saturating_add(1)));
        // A delivery does not always lead to a start, so the records decide. Reading them is slow, but rarely necessary.
        let starts = if delivery.count > max_starts { self.retry(|| self.count_starts(job)).await? } else { 0 };
        if starts >= max_starts {
            let failure = format!("{starts} workers ended or were disconnected before the job had a result");
            self.refuse(delivery, Status::Lost, starts, failure).await;
            return None;
        }
        let Some(input) = self.input(job) else {
            self.refuse(delivery, Status::Failed, 0, "all its columns are empty, so it does not run".to_owned()).await;
            return None;
        };
        let Some(start) = self.record_start(delivery).await else {
            self.give_back(delivery).await;
            return None;
        };
        let task = Job { number: job.number, input, run: Some(job.run.clone()), stdin: None };
        let finished = if self.work.stop.is_cancelled() { None } else { self.work.run(slot, task).await };
        match finished {
            Some(mut finished) if !finished.ending.is_unstarted() => {
                self.conclude(delivery, &mut finished).await;
                Some(finished)
            }
            unstarted => {
                if let Some(error) = unstarted.and_then(|finished| finished.ending.error) {
                    self.stop_as_broken(&error.to_string());
                }
                if !matches!(timeout(RETURN_TIMEOUT, self.queue.delete(Stream::Results, start)).await, Ok(Ok(()))) {
                    self.record_return(job).await;
                }
                self.give_back(delivery).await;
                None
            }
        }
    }

    /// Returns the number of starts after which a worker has neither stored a result nor returned the job in a shutdown.
    async fn count_starts(&self, job: &QueuedJob) -> Result<u64, Error> {
        let mut counts = [0_u64; 2];
        for (kind, count) in [START, RETURN].into_iter().zip(&mut counts) {
            let add = |record: Record| *count += u64::from((record.number, record.round) == (job.number, job.round));
            for_each_record(&self.queue, &job.run, kind, add).await?;
        }
        Ok(counts[0].saturating_sub(counts[1]))
    }

    /// Returns `None` for the empty row of a spreadsheet, with which `rm -r build/{1}` would remove too much.
    fn input(&self, job: &QueuedJob) -> Option<Input> {
        Some(match &self.columns {
            _ if job.line.len() > MAX_LINE_BYTES => Input::TooLong(job.line[..EXCERPT_BYTES].to_vec()),
            Some(separator) => {
                let columns = split_columns(separator, &job.line);
                if columns.len() > 1 && columns.iter().all(Vec::is_empty) {
                    return None;
                }
                Input::Values(columns)
            }
            None => Input::Values(vec![job.line.to_vec()]),
        })
    }

    /// Returns the sequence number of the record.
    async fn record_start(&self, Delivery { job, count, .. }: &Delivery) -> Option<u64> {
        if *count > 1 {
            self.work.print_notice(&format!("job {} is delivered again, so it may have run before", job.id()));
        }
        let (start, variant) = (json!({ "host": self.host, "pid": std::process::id() }), random_variant());
        Some(self.retry_until_stop(RETURN_TIMEOUT, || job.record(&self.queue, START, &variant, &start)).await?.sequence)
    }

    async fn record_return(&self, job: &QueuedJob) {
        // Without the record, the start counts towards `MAX_STARTS`.
        let _ = timeout(RETURN_TIMEOUT, job.record(&self.queue, RETURN, &random_variant(), &json!({}))).await;
    }

    /// Stores the result of a job that has run, or returns the job if this worker could not finish it.
    async fn conclude(&self, delivery: &Delivery, finished: &mut Finished) {
        let had_retries_left = (1..=self.work.retries).contains(&finished.attempts);
        let outcome = match finished.ending.status {
            Status::Cancelled => None,
            _ if matches!(finished.ending.error, Some(JobError::Output(_))) => None,
            _ if finished.ending.lacks_program() && !had_retries_left => self.outcome(finished),
            Status::Failed | Status::Timeout if had_retries_left || self.is_part_of_shutdown(finished).await => {
                finished.ending.status = Status::Cancelled;
                self.record_return(&delivery.job).await;
                None
            }
            Status::Ok | Status::Failed | Status::Timeout | Status::Lost => self.outcome(finished),
        };
        match outcome {
            None => self.leave_unfinished(delivery).await,
            Some(outcome) if finished.ending.lacks_program() => {
                let _ = delivery.message.ack_with(AckKind::Progress).await; // restarts `ACK_TIME`
                self.held().push((delivery.clone(), outcome));
                if self.suspects.fetch_add(1, Ordering::Relaxed) + 1 >= MAX_SUSPECTS {
                    self.stop_as_broken(LACKS_PROGRAM);
                }
                if self.work.stop.is_cancelled() {
                    self.release_held().await;
                }
            }
            Some(outcome) => {
                self.suspects.store(0, Ordering::Relaxed);
                self.finish(delivery, &outcome).await;
                self.release_held().await;
            }
        }
    }

    /// Returns true if the job has failed while the worker is being stopped. systemd signals all processes of a service.
    async fn is_part_of_shutdown(&self, Finished { ending, attempts, took, .. }: &Finished) -> bool {
        if ending.status != Status::Failed || *attempts == 0 {
            return false;
        }
        // A shell reports SIGHUP, SIGINT and SIGTERM as 128 plus the signal. A program that handles them can exit with any code.
        let is_signalled = matches!(ending.signal.or(ending.exit.map(|exit| exit - 128)), Some(1 | 2 | 15));
        let delay = if is_signalled { SIGNAL_DELAY } else { (*took).min(SIGNAL_DELAY / 4) };
        timeout(delay, self.work.stop.cancelled()).await.is_ok()
    }

    /// Stops the pool if the output cannot be kept.
    fn outcome(&self, finished: &mut Finished) -> Option<Outcome> {
        match result::of_finished(finished, &self.host, self.columns.is_some(), self.queue.max_message_bytes()) {
            Ok(result) => {
                let has_failed = finished.ending.status != Status::Ok;
                let failure = has_failed.then(|| describe(finished, self.work.limits.timeout, false).join("; "));
                Some(Outcome { result, failure })
            }
            Err(error) => {
                finished.ending.error = Some(error.into());
                self.work.stop.cancel();
                None
            }
        }
    }

    async fn refuse(&self, delivery: &Delivery, status: Status, attempts: u64, failure: String) {
        self.work.print_notice(&format!("job {}: {failure}", delivery.job.id()));
        let result = result::of_refused(&delivery.job, status, attempts, &failure);
        self.finish(delivery, &Outcome { result, failure: Some(failure) }).await;
    }

    /// Stores the outcome, and acknowledges the job.
    async fn finish(&self, delivery: &Delivery, Outcome { result, failure }: &Outcome) {
        let job = &delivery.job;
        let store = async {
            if let Some(failure) = failure {
                self.retry(|| job.store_as_dead(&self.queue, failure)).await?;
            }
            self.retry(|| job.record(&self.queue, RESULT, "", result)).await
        };
        if store.await.is_none() {
            return self.leave_unfinished(delivery).await;
        }
        let kind = if failure.is_some() { AckKind::Term } else { AckKind::Ack };
        self.retry(|| self.acknowledge(delivery, kind)).await;
    }

    /// Stores the held jobs as failed. If the worker is stopping, returns them to the queue instead.
    async fn release_held(&self) {
        let held = std::mem::take(&mut *self.held());
        for (delivery, outcome) in held {
            if self.work.stop.is_cancelled() {
                self.leave_unfinished(&delivery).await;
            } else {
                self.finish(&delivery, &outcome).await;
            }
        }
    }

    fn held(&self) -> MutexGuard<'_, Vec<(Delivery, Outcome)>> {
        self.held.lock().unwrap_or_else(PoisonError::into_inner)
    }

    async fn leave_unfinished(&self, delivery: &Delivery) {
        self.work.print_notice(&format!("job {} has no stored result, so it stays in the queue", delivery.job.id()));
        self.give_back(delivery).await;
    }

    /// Lets another worker take the job at once.
    async fn give_back(&self, delivery: &Delivery) {
        let _ = timeout(RETURN_TIMEOUT, self.acknowledge(delivery, AckKind::Nak(None))).await;
    }

    async fn acknowledge(&self, delivery: &Delivery, kind: AckKind) -> Result<(), Error> {
        let connection = &self.queue.connection;
        // An acknowledgement names only a sequence number. A server that has lost data can have given that number to another job.
        if connection.generation() != delivery.generation {
            match self.queue.job_from(delivery.sequence).await {
                Ok(Some(stored))
                    if stored.sequence == delivery.sequence && QueuedJob::stored(&stored) == delivery.job => {}
                Ok(_) => return Ok(()),
                Err(Error::Denied(_)) => {}
                Err(error) => return Err(error),
            }
        }
        let Some(subject) = &delivery.message.reply else { return Ok(()) };
        let request = async {
            let response = timeout(TIMEOUT, connection.client().request(subject.clone(), kind.into())).await;
            response.map_err(|_| Error::Timeout)?.map(drop).map_err(Error::unavailable)
        };
        connection.unless_denied(subject, request).await
    }

    fn stop_as_broken(&self, why: &str) {
        self.stop_with(Failure::local(format!("{why}. This worker stops, and leaves the jobs in the queue")));
    }

    fn stop_with(&self, failure: Failure) {
        let _ = self.failure.set(failure); // keep only the first error
        self.work.stop.cancel();
    }

    /// Like `retry`, but gives up if the pool has been stopping for `grace`. The grace lets the caller undo a request that is in flight.
    async fn retry_until_stop<T, F>(&self, grace: Duration, request: impl Fn() -> F) -> Option<T>
    where
        F: Future<Output = Result<T, Error>>,
    {
        let mut response = pin!(self.retry(request));
        match self.work.stop.run_until_cancelled(&mut response).await {
            Some(response) => response,
            None => timeout(grace, response).await.ok()?,
        }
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
                    self.stop_with(self.queue.failure(&error));
                    return None;
                }
            }
        }
    }
}

/// Returns a suffix that makes the id of a record unique.
fn random_variant() -> String {
    format!(":{:x}", getrandom::u64().unwrap_or_default())
}
