//! The messages in the streams of a queue. A job is its line with a few headers. The other records are JSON.

use async_nats::jetstream::Message;
use async_nats::jetstream::publish::PublishAck;
use async_nats::{HeaderMap, HeaderValue};
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::error::Error;
use super::server::{Queue, Stored, Stream};
use crate::queue_url::MAX_NAME_BYTES;

/// Maximum length of a job. Its result repeats the line twice, with up to six bytes of JSON per byte, and must fit into 1 MiB.
pub(super) const MAX_LINE_BYTES: usize = 64 << 10;

const NUMBER: &str = "Worker-Pool-Job";
const ROUND: &str = "Worker-Pool-Round";
const FINGERPRINT: &str = "Worker-Pool-Line";
const FAILURE: &str = "Worker-Pool-Failure";

/// The last token of the subject of a record about a job.
pub(super) const START: &str = "start";
pub(super) const RESULT: &str = "result";
pub(super) const AGAIN: &str = "again";
/// A worker has returned the job in a shutdown, or because the worker may be broken.
pub(super) const RETURN: &str = "return";
/// The last token of the subject of the record of `cancel`, which is about a whole run.
pub(super) const CANCEL: &str = "cancel";

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct QueuedJob {
    pub run: String,
    /// Position in the list of the run, starting at 1.
    pub number: u64,
    /// Number of times that the job was queued again after its death.
    pub(super) round: u64,
    pub line: Bytes,
}

impl QueuedJob {
    /// Reads a job or a dead job. A message that another program has published without headers gets its `sequence` as its number.
    pub(super) fn of(message: &Message, sequence: u64) -> Self {
        Self::new(&message.subject, |name| header(message, name)?.parse().ok(), &message.payload, sequence)
    }

    pub(super) fn stored(Stored { sequence, subject, headers, payload }: &Stored) -> Self {
        let number = |name: &str| {
            headers.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':'))?.trim().parse().ok()
        };
        Self::new(subject, number, payload, *sequence)
    }

    fn new(subject: &str, number: impl Fn(&'static str) -> Option<u64>, payload: &Bytes, sequence: u64) -> Self {
        Self {
            run: last_token(subject)
                .chars()
                .take(MAX_NAME_BYTES)
                .map(|one| if one.is_ascii_graphic() && !"*>".contains(one) { one } else { '_' })
                .collect(),
            number: number(NUMBER).unwrap_or(sequence),
            round: number(ROUND).unwrap_or(0),
            line: payload.slice(..payload.len().min(MAX_LINE_BYTES + 1)), // a longer line only needs to stay too long
        }
    }

    pub fn id(&self) -> String {
        format!("{}:{}", self.run, self.number)
    }

    /// Returns a hash of the line. It tells jobs apart that have the same run and number, as after a loss of data.
    pub(super) fn fingerprint(&self) -> u64 {
        let hash = blake3::hash(&self.line);
        u64::from_le_bytes(*hash.as_bytes().first_chunk().expect("a hash has 32 bytes"))
    }

    /// Puts the job into the queue, unless the queue already has it.
    pub(super) async fn submit(&self, queue: &Queue, has_fingerprint: bool) -> Result<PublishAck, Error> {
        let id = if has_fingerprint { self.message_id() } else { self.id() };
        queue.store(&format!("jobs.{}", self.run), &id, self.headers(), self.line.clone()).await
    }

    /// Adds the job to the dead jobs. `failure` describes its last attempt.
    pub(super) async fn store_as_dead(&self, queue: &Queue, failure: &str) -> Result<PublishAck, Error> {
        let mut headers = self.headers();
        headers.insert(FAILURE, HeaderValue::from_lossy(&failure.chars().take(300).collect::<String>()));
        queue.store(&format!("dead.{}", self.run), &self.message_id(), headers, self.line.clone()).await
    }

    /// Stores a record of `kind` about the job, unless the server already has a record of this kind and `variant`.
    pub(super) async fn record(
        &self,
        queue: &Queue,
        kind: &str,
        variant: &str,
        body: &Value,
    ) -> Result<PublishAck, Error> {
        let subject = format!("results.{}.{kind}", self.run);
        let id = format!("{}.{kind}{variant}", self.message_id());
        let mut headers = self.headers();
        headers.insert(FINGERPRINT, HeaderValue::from(self.fingerprint()));
        queue.store(&subject, &id, headers, body.to_string().into()).await
    }

    /// The separator is a dot, because no run contains one.
    fn message_id(&self) -> String {
        format!("{}.{}.{}.{:x}", self.run, self.number, self.round, self.fingerprint())
    }

    fn headers(&self) -> HeaderMap {
        let mut headers = HeaderMap::new();
        headers.insert(NUMBER, HeaderValue::from(self.number));
        headers.insert(ROUND, HeaderValue::from(self.round));
        headers
    }
}

/// A record about a job, in the stream of results.
pub(super) struct Record {
    pub(super) kind: String,
    pub(super) number: u64,
    pub(super) round: u64,
    pub(super) fingerprint: Option<u64>,
    pub(super) body: Value,
}

impl Record {
    /// Returns `None` if the message does not come from worker-pool.
    pub(super) fn of(message: &Message) -> Option<Self> {
        let number = |name| header(message, name)?.parse().ok();
        let body = serde_json::from_slice(&message.payload).ok()?;
        let kind = last_token(&message.subject).to_owned();
        let fingerprint = number(FINGERPRINT);
        Some(Self { kind, number: number(NUMBER)?, round: number(ROUND)?, fingerprint, body })
    }
}

/// The record that `submit` stores before and after the jobs of a run.
#[derive(Clone, Debug, Deserialize, Serialize)]
pub struct Run {
    pub run: String,
    /// A hash of all lines.
    pub(super) list: String,
    pub jobs: u64,
    /// Time of the first attempt to submit the run, in seconds since 1970.
    pub(super) submitted_at: u64,
    /// True if the server has stored all jobs.
    pub(super) is_complete: bool,
    /// False if an older `submit` has begun the run. The ids of its jobs have no fingerprint.
    #[serde(default)]
    pub(super) has_fingerprints: bool,
}

impl Run {
    /// Returns the latest run with this list and this id. `*` matches every value.
    pub(super) async fn latest(queue: &Queue, list: &str, run: &str) -> Result<Option<Self>, Error> {
        queue.last_record(&format!("runs.{list}.{run}")).await
    }

    /// Stores the first record of the run. Returns the record that counts, which is that of another `submit` if it was faster.
    pub(super) async fn claim(self, queue: &Queue) -> Result<Self, Error> {
        self.store(queue, &format!("{}:run:false", self.run)).await?;
        match Self::latest(queue, "*", &self.run).await? {
            Some(owner) => Ok(owner),
            None => self.store(queue, &unique_id()).await.map(|()| self), // the server remembered the id of a deleted record
        }
    }

    /// Stores the record, unless the server already has a message with this `id`.
    pub(super) async fn store(&self, queue: &Queue, id: &str) -> Result<(), Error> {
        let payload = serde_json::to_vec(self).expect("a run is JSON").into();
        queue.store(&format!("runs.{}.{}", self.list, self.run), id, HeaderMap::new(), payload).await.map(drop)
    }

    pub(super) async fn store_cancellation(queue: &Queue, run: &str) -> Result<(), Error> {
        let subject = format!("results.{run}.{CANCEL}");
        queue.store(&subject, &unique_id(), HeaderMap::new(), json!({}).to_string().into()).await.map(drop)
    }

    pub(super) async fn is_cancelled(queue: &Queue, run: &str) -> Result<bool, Error> {
        Ok(queue.last_record::<Value>(&format!("results.{run}.{CANCEL}")).await?.is_some())
    }

    /// Fails if no stream has a message of `run`.
    pub(super) async fn require(queue: &Queue, run: &str) -> Result<(), Error> {
        for (stream, subject) in [
            (Stream::Dead, format!("dead.{run}")),
            (Stream::Jobs, format!("jobs.{run}")),
            (Stream::Results, format!("runs.*.{run}")),
            (Stream::Results, format!("results.{run}.*")),
        ] {
            if !queue.counts(stream, &subject).await?.is_empty() {
                return Ok(());
            }
        }
        Err(Error::NoRun(run.to_owned()))
    }
}

pub(super) fn unique_id() -> String {
    format!("{:x}", getrandom::u64().unwrap_or_default())
}

/// Returns the description of the last attempt of a dead job.
pub(super) fn failure_of(message: &Message) -> &str {
    header(message, FAILURE).unwrap_or_default()
}

fn header<'a>(message: &'a Message, name: &'static str) -> Option<&'a str> {
    message.headers.as_ref()?.get(name).map(HeaderValue::as_str)
}

fn last_token(subject: &str) -> &str {
    subject.rsplit('.').next().unwrap_or_default()
}
