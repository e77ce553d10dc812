//! Takes one job from its delivery to its acknowledgement.
//!
//! The order of the steps ensures that no job is lost and that each run is recorded: store a record of the start, run the job, store a
//! failed job as dead, store the result, and acknowledge the job. If the worker dies before the last step, the job is delivered again.

use std::pin::pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, MutexGuard};
use std::time::Duration;

use async_nats::jetstream::consumer::PullConsumer;
use async_nats::jetstream::{AckKind, Message};
use futures_util::StreamExt;
use netbelt_os::lock::Mutex;
use regex::bytes::Regex;
use serde_json::json;
use tokio::runtime::Handle;
use tokio::sync::Semaphore;
use tokio::time::{sleep, timeout};

use super::connection::{RETRY_PAUSE, TIMEOUT};
use super::error::Error;
use super::records::{MAX_LINE_BYTES, QueuedJob, RESULT, RETURN, Record, START, unique_id};
use super::result::{self, EXCERPT_BYTES, Outcome};
use super::scan::for_each_record;
use super::server::{ACK_TIME, Queue, Stream};
use super::suspects::Suspects;
use crate::list::{Input, split_columns};
use crate::runner::ending::{JobError, Status};
use crate::runner::job::{Finished, Job, Work, describe};
use crate::shutdown::{SIGNAL_DELAY, is_signalled};

/// Interval of the progress signals for a job. Two of them may be lost before the server gives the job to another worker.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(ACK_TIME.as_secs() / 3);
/// Lifetime of a request for a job. It is short, because a paused worker would receive a job for an open request, and hold it up.
const REQUEST_LIFETIME: Duration = Duration::from_secs(2);
/// Time for which a stopping worker waits for a job that is on its way, in order to return it.
const LAST_DELIVERY: Duration = Duration::from_millis(200);
/// Time limit for each step that returns a job. If it passes, the job returns after `ACK_TIME`.
const RETURN_TIMEOUT: Duration = Duration::from_secs(2);
/// Time for which a job that has exited with 126 or 127 stays behind the other jobs.
const SUSPECT_DELAY: Duration = Duration::from_secs(2);
/// Maximum number of failures that wait to be stored.
const MAX_UNSETTLED: u32 = 256;
/// A job is dead if this many workers have started it without finishing it, because the job may be what kills its workers.
const MAX_STARTS: u32 = 3;

pub struct Worker {
    pub queue: Queue,
    consumer: PullConsumer,
    work: Arc<Work>,
    columns: Option<Regex>,
    host: String,
    /// True from a failed request to the next successful request. The outage is reported once.
    is_disconnected: AtomicBool,
    /// The first error that has stopped this worker.
    failure: Mutex<Option<Error>>,
    /// Called once, with the id of the first job that has a column in quotes.
    warn_of_quotes: fn(&Work, &str),
    has_warned_of_quotes: AtomicBool,
    suspects: Mutex<Suspects>,
    /// Each failure that waits to be stored holds a permit.
    unsettled: Arc<Semaphore>,
    /// Stores those failures. Unlike the threads of the slots, it outlives the pool.
    runtime: Handle,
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

impl Worker {
    pub fn new(
        mut queue: Queue,
        consumer: PullConsumer,
        work: Arc<Work>,
        columns: Option<Regex>,
        warn_of_quotes: fn(&Work, &str),
    ) -> Self {
        queue.connection.is_patient = false;
        Self {
            queue,
            consumer,
            work,
            columns,
            host: result::this_host(),
            is_disconnected: AtomicBool::new(false),
            failure: Mutex::default(),
            warn_of_quotes,
            has_warned_of_quotes: AtomicBool::new(false),
            suspects: Mutex::new(Suspects::new()),
            unsettled: Arc::new(Semaphore::new(MAX_UNSETTLED as usize)),
            runtime: Handle::current(),
        }
    }

    /// Waits until the last failures are stored or returned. Fails if an error has stopped the worker.
    pub async fn close(&self) -> Result<(), Error> {
        let _ = timeout(2 * RETURN_TIMEOUT, self.unsettled.acquire_many(MAX_UNSETTLED)).await; // else they return after `ACK_TIME`
        self.failure.lock().take().map_or(Ok(()), Err)
    }

    /// Waits for a job and handles it. Returns `None` if the pool stops first, or if the job does not run.
    pub async fn run_next_job(self: Arc<Self>, slot: usize) -> Option<Finished> {
        let delivery = self.next_delivery().await?;
        let report_progress = async {
            loop {
                sleep(PROGRESS_INTERVAL).await;
                let _ = delivery.message.ack_with(AckKind::Progress).await; // if the signals are lost, the job is delivered again
            }
        };
        self.suspects().note_start();
        let finished = tokio::select! {
            finished = self.handle(slot, &delivery) => finished,
            never = report_progress => never,
        };
        self.suspects().note_end();
        finished
    }

    /// Returns the next job that has to run. Stops the pool if the worker is broken.
    async fn next_delivery(&self) -> Option<Delivery> {
        while !self.work.stop.is_cancelled() {
            let why_broken = self.suspects().why_broken();
            if let Some(why) = why_broken {
                self.stop_with(Error::Broken(why));
                break;
            }
            match self.retry_until_stop(LAST_DELIVERY, || self.request_job()).await? {
                Some(delivery) if self.work.stop.is_cancelled() => self.give_back(&delivery).await,
                Some(delivery) if self.suspects().contains(&delivery.job) => self.handle_suspect(&delivery).await,
                Some(delivery) => return Some(delivery),
                None => {}
            }
        }
        None
    }

    /// Stores the failure of a suspect if this worker has had a success. Otherwise, returns the job so that other jobs come first.
    async fn handle_suspect(&self, delivery: &Delivery) {
        let failure = self.suspects().take_failure(&delivery.job);
        match failure {
            Some(outcome) => self.finish(delivery, &outcome).await,
            None => drop(timeout(RETURN_TIMEOUT, self.acknowledge(delivery, AckKind::Nak(Some(SUSPECT_DELAY)))).await),
        }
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
        let sequence = info.stream_sequence;
        let count = info.delivered.unsigned_abs();
        Ok(Some(Delivery { job: QueuedJob::of(&message, sequence), message, sequence, count, generation }))
    }

    async fn handle(self: &Arc<Self>, slot: usize, delivery: &Delivery) -> Option<Finished> {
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
                    self.stop_with(Error::Broken(error.to_string()));
                }
                if !matches!(timeout(RETURN_TIMEOUT, self.queue.delete(Stream::Results, start)).await, Ok(Ok(()))) {
                    self.record_return(job).await;
                }
                self.give_back(delivery).await;
                None
            }
        }
    }

    /// Returns the number of starts after which a worker has neither stored a result nor returned the job.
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
                let is_quoted = columns.iter().any(|column| column.starts_with(b"\""));
                if is_quoted && !self.has_warned_of_quotes.swap(true, Ordering::Relaxed) {
                    (self.warn_of_quotes)(&self.work, &job.id());
                }
                Input::Values(columns)
            }
            None => Input::Values(vec![job.line.to_vec()]),
        })
    }

    /// Returns the sequence number of the record.
    async fn record_start(&self, Delivery { job, count, .. }: &Delivery) -> Option<u64> {
        if *count > 1 {
            self.work.notice(&format!("job {} is delivered again, so it may have run before", job.id()));
        }
        let start = json!({ "host": self.host, "pid": std::process::id() });
        let variant = format!(":{}", unique_id());
        Some(self.retry_until_stop(RETURN_TIMEOUT, || job.record(&self.queue, START, &variant, &start)).await?.sequence)
    }

    async fn record_return(&self, job: &QueuedJob) {
        let variant = format!(":{}", unique_id());
        // Without the record, the start counts towards `MAX_STARTS`.
        let _ = timeout(RETURN_TIMEOUT, job.record(&self.queue, RETURN, &variant, &json!({}))).await;
    }

    /// Stores the result of a job that has run, or returns the job if this worker could not finish it.
    async fn conclude(self: &Arc<Self>, delivery: &Delivery, finished: &mut Finished) {
        let had_retries_left = (1..=self.work.retries).contains(&finished.attempts);
        let outcome = match finished.ending.status {
            Status::Cancelled => None,
            _ if matches!(finished.ending.error, Some(JobError::Output(_))) => None,
            Status::Failed | Status::Timeout if had_retries_left || self.is_part_of_shutdown(finished).await => {
                finished.ending.status = Status::Cancelled;
                self.record_return(&delivery.job).await;
                None
            }
            Status::Ok | Status::Failed | Status::Timeout | Status::Lost => self.outcome(finished),
        };
        let Some(outcome) = outcome else { return self.leave_unfinished(delivery).await };
        self.suspects().has_succeeded |= finished.ending.status == Status::Ok;
        if finished.ending.lacks_program() && !self.suspects().has_succeeded {
            let id = delivery.job.id();
            self.work.notice(&format!("job {id} stays in the queue, because no job has succeeded here yet"));
            self.suspects().add(delivery.job.clone(), outcome);
            self.record_return(&delivery.job).await;
            self.handle_suspect(delivery).await;
        } else if finished.ending.status == Status::Failed && finished.attempts > 0 {
            self.settle_later(delivery.clone(), outcome, finished.took.min(SIGNAL_DELAY / 4)).await;
        } else {
            self.finish(delivery, &outcome).await;
        }
    }

    /// Returns true if the job has failed while the worker is being stopped. systemd signals all processes of a service.
    async fn is_part_of_shutdown(&self, Finished { ending, attempts, .. }: &Finished) -> bool {
        if ending.status != Status::Failed || *attempts == 0 {
            return false;
        }
        // The slot waits, because a new job would miss the signal.
        let is_signalled = is_signalled(ending.exit.unwrap_or(0).into(), ending.signal.unwrap_or(0).into());
        self.work.stop.is_cancelled()
            || (is_signalled && timeout(SIGNAL_DELAY, self.work.stop.cancelled()).await.is_ok())
    }

    /// Frees the slot, and stores a failure after `delay`. Returns the job if the worker is stopped before, because a program that handles
    /// the signal of a shutdown can exit with any code.
    async fn settle_later(self: &Arc<Self>, delivery: Delivery, outcome: Outcome, delay: Duration) {
        let permit = Arc::clone(&self.unsettled).acquire_owned().await;
        let worker = Arc::clone(self);
        self.runtime.spawn(async move {
            if timeout(delay, worker.work.stop.cancelled()).await.is_ok() {
                worker.record_return(&delivery.job).await;
                worker.leave_unfinished(&delivery).await;
            } else {
                worker.finish(&delivery, &outcome).await;
            }
            drop(permit);
        });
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
        self.work.notice(&format!("job {}: {failure}", delivery.job.id()));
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

    fn suspects(&self) -> MutexGuard<'_, Suspects> {
        self.suspects.lock()
    }

    async fn leave_unfinished(&self, delivery: &Delivery) {
        self.work.notice(&format!("job {} has no stored result, so it stays in the queue", delivery.job.id()));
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

    fn stop_with(&self, error: Error) {
        self.failure.lock().get_or_insert(error);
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
            match self.work.local.cancel.end.run_until_cancelled(request()).await? {
                Ok(response) => {
                    if self.is_disconnected.swap(false, Ordering::Relaxed) {
                        self.work.notice(&format!("{server} answers again"));
                    }
                    return Some(response);
                }
                Err(error) if error.is_temporary() => {
                    if !self.is_disconnected.swap(true, Ordering::Relaxed) {
                        self.work.notice(&format!("{server} does not answer ({error}); trying again"));
                    }
                    sleep(RETRY_PAUSE).await;
                    // The server may have come back without its data. The next attempt reveals an error.
                    let _ = self.work.local.cancel.end.run_until_cancelled(self.queue.workers()).await?;
                }
                Err(error) => {
                    self.stop_with(error);
                    return None;
                }
            }
        }
    }
}
