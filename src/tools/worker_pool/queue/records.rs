//! The messages in the streams of a queue. A job is its line with a few headers. The other records are JSON.

use async_nats::jetstream::Message;
use async_nats::{HeaderMap, HeaderValue};
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::server::{Error, Queue};
use super::url::MAX_NAME_BYTES;

/// Maximum length of a job. Its result repeats the line twice, with up to six bytes of JSON per byte, and must fit into 1 MiB.
pub(super) const MAX_LINE_BYTES: usize = 64 << 10;

const NUMBER: &str = "Worker-Pool-Job";
const ROUND: &str = "Worker-Pool-Round";
const FAILURE: &str = "Worker-Pool-Failure";

/// The last token of the subject of a record about a job.
pub(super) const START: &str = "start";
pub(super) const RESULT: &str = "result";
pub(super) const AGAIN: &str = "again";

#[derive(Clone, Debug)]
pub(super) struct QueuedJob {
    pub(super) run: String,
    /// Position in the list of the run, starting at 1.
    pub(super) number: u64,
    /// Number of times that `dead --again` has queued the job.
    pub(super) round: u64,
    pub(super) line: Bytes,
}

impl QueuedJob {
    /// Reads a job or a dead job. A message that another program has published without headers gets its `sequence` as its number.
    pub(super) fn of(message: &Message, sequence: u64) -> Self {
        let number = |name| header(message, name)?.parse().ok();
        Self {
            run: last_token(message)
                .chars()
                .take(MAX_NAME_BYTES)
                .map(|one| if one.is_ascii_graphic() && !"*>".contains(one) { one } else { '_' })
                .collect(),
            number: number(NUMBER).unwrap_or(sequence),
            round: number(ROUND).unwrap_or(0),
            line: message.payload.slice(..message.payload.len().min(MAX_LINE_BYTES + 1)), // a longer line only needs to stay too long
        }
    }

    pub(super) fn id(&self) -> String {
        format!("{}:{}", self.run, self.number)
    }

    /// Puts the job into the queue. Returns false if the queue already has it.
    pub(super) async fn submit(&self, queue: &Queue) -> Result<bool, Error> {
        queue.store(&format!("jobs.{}", self.run), &self.message_id(), self.headers(), self.line.clone()).await
    }

    /// Adds the job to the dead jobs. `failure` describes its last attempt.
    pub(super) async fn store_as_dead(&self, queue: &Queue, failure: &str) -> Result<bool, Error> {
        let mut headers = self.headers();
        headers.insert(FAILURE, HeaderValue::from_lossy(&failure.chars().take(300).collect::<String>()));
        queue.store(&format!("dead.{}", self.run), &self.message_id(), headers, self.line.clone()).await
    }

    /// Stores a record of `kind` about the job. Returns false if the server already has a record of this kind and `variant`.
    pub(super) async fn record(&self, queue: &Queue, kind: &str, variant: &str, body: &Value) -> Result<bool, Error> {
        let (subject, id) = (format!("results.{}.{kind}", self.run), format!("{}:{kind}{variant}", self.message_id()));
        queue.store(&subject, &id, self.headers(), body.to_string().into()).await
    }

    fn message_id(&self) -> String {
        if self.round == 0 { self.id() } else { format!("{}:{}", self.id(), self.round) }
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
    pub(super) body: Value,
}

impl Record {
    /// Returns `None` if the message does not come from worker-pool.
    pub(super) fn of(message: &Message) -> Option<Self> {
        let number = |name| header(message, name)?.parse().ok();
        let body = serde_json::from_slice(&message.payload).ok()?;
        Some(Self { kind: last_token(message).to_owned(), number: number(NUMBER)?, round: number(ROUND)?, body })
    }
}

/// The record that `submit` stores before and after the jobs of a run.
#[derive(Clone, Debug, Deserialize, Serialize)]
pub(super) struct Run {
    pub(super) run: String,
    /// A hash of all lines.
    pub(super) list: String,
    pub(super) jobs: u64,
    /// Time of the first attempt to submit the run, in seconds since 1970.
    pub(super) submitted_at: u64,
    /// True if the server has stored all jobs.
    pub(super) is_complete: bool,
}

impl Run {
    /// Returns the latest run with this list and this id. `*` matches every value.
    pub(super) async fn latest(queue: &Queue, list: &str, run: &str) -> Result<Option<Self>, Error> {
        queue.last_record(&format!("runs.{list}.{run}")).await
    }

    pub(super) async fn store(&self, queue: &Queue) -> Result<(), Error> {
        let Self { run, list, is_complete, .. } = self;
        let payload = serde_json::to_vec(self).expect("a run is JSON").into();
        queue
            .store(&format!("runs.{list}.{run}"), &format!("{run}:run:{is_complete}"), HeaderMap::new(), payload)
            .await
            .map(drop)
    }
}

/// Returns the description of the last attempt of a dead job.
pub(super) fn failure_of(message: &Message) -> &str {
    header(message, FAILURE).unwrap_or_default()
}

fn header<'a>(message: &'a Message, name: &'static str) -> Option<&'a str> {
    message.headers.as_ref()?.get(name).map(HeaderValue::as_str)
}

fn last_token(message: &Message) -> &str {
    message.subject.rsplit('.').next().unwrap_or_default()
}
