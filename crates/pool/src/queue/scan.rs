//! Reads the messages of one subject pattern from a stream, oldest first, without removing them.

use std::collections::BTreeMap;
use std::time::Duration;

use async_nats::jetstream::Message;
use async_nats::jetstream::consumer::{AckPolicy, DeliverPolicy, PullConsumer, pull};
use futures_util::StreamExt;

use super::error::Error;
use super::records::{QueuedJob, RESULT, Record};
use super::server::{Queue, Stream};

/// Maximum number of messages per request. A message has up to 1 MiB, and the server disconnects a client that is 64 MiB behind.
const BATCH: usize = 48;
/// Time for which a request waits for a new message.
const WAIT: Duration = Duration::from_secs(2);
/// Number of new consumers in a row that may send nothing. In a cluster, a consumer can be placed on a server that has just failed.
const MAX_SILENT_CONSUMERS: usize = 3;
/// Time after which the server deletes the temporary consumer of a scan that has ended.
const CONSUMER_LIFETIME: Duration = Duration::from_secs(5);

pub(super) struct Scan<'a> {
    queue: &'a Queue,
    stream: Stream,
    subject: String,
    /// Sequence number in the stream from which the scan continues.
    next_sequence: u64,
    position: Option<Position>,
}

struct Position {
    consumer: PullConsumer,
    /// Number of messages that have arrived from the consumer. A gap in its numbering means that a message was lost.
    count: u64,
    /// Number of further messages that the server had at its last response.
    pending: u64,
}

impl<'a> Scan<'a> {
    /// Prepares to read the subjects that match the pattern `rest`.
    pub(super) fn new(queue: &'a Queue, stream: Stream, rest: &str) -> Self {
        Self { queue, stream, subject: queue.subject(rest), next_sequence: 1, position: None }
    }

    /// Returns the next messages with their sequence numbers, or `None` at the current end of the stream. The scan can continue after an
    /// error.
    pub(super) async fn next(&mut self) -> Result<Option<Vec<(u64, Message)>>, Error> {
        for _ in 0..MAX_SILENT_CONSUMERS {
            let is_new = self.position.is_none();
            let position = self.take_position().await?;
            if position.pending == 0 {
                self.position = Some(position);
                return Ok(None);
            }
            let messages = self.read(position).await?;
            if !messages.is_empty() || !is_new {
                return Ok(Some(messages));
            }
        }
        Err(Error::unavailable("it sent none of the messages that it has"))
    }

    /// Like `next`, but waits a short time at the end of the stream. The result is empty if no message arrives.
    pub(super) async fn follow(&mut self) -> Result<Vec<(u64, Message)>, Error> {
        let position = self.take_position().await?;
        self.read(position).await
    }

    /// Makes the next call ask the server again where the stream ends.
    pub(super) fn refresh(&mut self) {
        self.position = None;
    }

    async fn take_position(&mut self) -> Result<Position, Error> {
        if let Some(position) = self.position.take() {
            return Ok(position);
        }
        let config = pull::Config {
            filter_subject: self.subject.clone(),
            deliver_policy: DeliverPolicy::ByStartSequence { start_sequence: self.next_sequence },
            ack_policy: AckPolicy::None,
            inactive_threshold: CONSUMER_LIFETIME,
            memory_storage: true,
            ..pull::Config::default()
        };
        let consumer = self.queue.consumer(self.stream, &config).await?;
        Ok(Position { count: 0, pending: consumer.cached_info().num_pending, consumer })
    }

    /// Keeps `position` only if all requested messages arrive. Otherwise the next call creates a consumer at `next_sequence`.
    async fn read(&mut self, position: Position) -> Result<Vec<(u64, Message)>, Error> {
        let queue = self.queue;
        let subject = format!("MSG.NEXT.{}", self.queue.stream_name(self.stream));
        queue.connection.unless_denied(&subject, self.read_batch(position)).await
    }

    async fn read_batch(&mut self, mut position: Position) -> Result<Vec<(u64, Message)>, Error> {
        let wanted = usize::try_from(position.pending).unwrap_or(BATCH).clamp(1, BATCH);
        let request = position.consumer.batch().max_messages(wanted).expires(WAIT);
        let mut batch = request.messages().await.map_err(Error::unavailable)?;
        let mut messages = Vec::new();
        while let Some(Ok(message)) = batch.next().await
            && let Some(info) = message.info().ok().filter(|info| info.consumer_sequence == position.count + 1)
        {
            position.count = info.consumer_sequence;
            position.pending = info.pending;
            let sequence = info.stream_sequence;
            self.next_sequence = sequence + 1;
            messages.push((sequence, message));
        }
        if messages.len() == wanted {
            self.position = Some(position);
        }
        Ok(messages)
    }
}

/// Passes the records of `run` whose kind matches the pattern `kind` to `take`, oldest first.
pub(super) async fn for_each_record(
    queue: &Queue,
    run: &str,
    kind: &str,
    mut take: impl FnMut(Record),
) -> Result<(), Error> {
    let mut scan = Scan::new(queue, Stream::Results, &format!("results.{run}.{kind}"));
    while let Some(messages) = scan.next().await? {
        messages.iter().filter_map(|(_, message)| Record::of(message)).for_each(&mut take);
    }
    Ok(())
}

/// The number, the round and the fingerprint of a job. Records of older workers have no fingerprint.
type Key = (u64, u64, Option<u64>);

/// For each run that has been read, the position of the first result of each job, and whether it is a success.
#[derive(Default)]
pub(super) struct Outcomes(BTreeMap<String, BTreeMap<Key, (u64, bool)>>);

impl Outcomes {
    /// Returns `None` if the job has no result.
    pub(super) async fn is_success(&mut self, queue: &Queue, job: &QueuedJob) -> Result<Option<bool>, Error> {
        if !self.0.contains_key(&job.run) {
            let mut results = BTreeMap::new();
            let note_first = |record: Record| {
                let outcome = (results.len() as u64, record.body["status"] == "ok");
                results.entry((record.number, record.round, record.fingerprint)).or_insert(outcome);
            };
            for_each_record(queue, &job.run, RESULT, note_first).await?;
            self.0.insert(job.run.clone(), results);
        }
        let result = |fingerprint| self.0[&job.run].get(&(job.number, job.round, fingerprint));
        Ok([Some(job.fingerprint()), None].into_iter().filter_map(result).min().map(|(_, is_ok)| *is_ok))
    }
}
