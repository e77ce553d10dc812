//! The streams of one queue.
//!
//! | stream | subjects after `worker-pool.NAME.` | keeps |
//! |---|---|---|
//! | `worker-pool_NAME_jobs` | `jobs.RUN` | a job until a worker acknowledges it |
//! | `worker-pool_NAME_results` | `runs.LIST.RUN`, `results.RUN.KIND` | each record for seven days |
//! | `worker-pool_NAME_dead` | `dead.RUN` | a job until it is queued again |

use std::collections::BTreeMap;
use std::error::Error as _;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use async_nats::HeaderMap;
use async_nats::jetstream::consumer::{PullConsumer, pull};
use async_nats::jetstream::context::{PublishErrorKind, RequestErrorKind};
use async_nats::jetstream::publish::PublishAck;
use async_nats::jetstream::response::Response;
use async_nats::jetstream::stream::{self, ConsumerErrorKind, DiscardPolicy, RetentionPolicy};
use async_nats::jetstream::{self, Context, ErrorCode};
use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use bytes::Bytes;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::connection::Connection;
use super::error::Error;
use crate::queue_url::QueueUrl;

/// Time after which the server gives a job to another worker, unless the first worker reports progress.
pub(super) const ACK_TIME: Duration = Duration::from_secs(30);
/// Time for which the server recognises a repeated job by its id. The server keeps each id in memory for this time.
pub(super) const DUPLICATE_WINDOW: Duration = Duration::from_hours(24);
pub(super) const CONSUMER: &str = "workers";
const RESULTS_AGE: Duration = Duration::from_hours(7 * 24);
/// Maximum number of idle job slots in all workers together. Each has one open request at the server.
const MAX_WAITING: i64 = 65_536;

#[derive(Clone, Copy, Debug)]
pub(super) enum Stream {
    Jobs,
    Results,
    Dead,
}

/// A message that was read without a consumer.
pub(super) struct Stored {
    pub(super) sequence: u64,
    pub(super) subject: String,
    /// The lines `NAME: VALUE`.
    pub(super) headers: String,
    pub(super) payload: Bytes,
}

pub struct Queue {
    pub(super) url: QueueUrl,
    pub(super) connection: Connection,
    /// Number of replicas of a stream that this process creates.
    replicas: u8,
}

impl Queue {
    pub async fn connect(url: &QueueUrl, creds: Option<String>) -> Result<Self, Error> {
        Ok(Self { url: url.clone(), connection: Connection::open(url, creds).await?, replicas: 1 })
    }

    /// Creates the streams that do not exist, and returns true if it did. With `replicas`, also changes existing streams to that number.
    pub async fn create(&mut self, replicas: Option<u8>) -> Result<bool, Error> {
        self.replicas = replicas.unwrap_or(1);
        if self.replicas > 1 && !self.connection.is_cluster() {
            return Err(Error::NoCluster);
        }
        self.create_streams(replicas.is_some()).await
    }

    pub(super) fn subject(&self, rest: &str) -> String {
        format!("worker-pool.{}.{rest}", self.url.name)
    }

    pub(super) fn max_message_bytes(&self) -> usize {
        self.connection.client().server_info().max_payload
    }

    /// Returns true if it has created a stream. An existing stream keeps its other settings, which an operator may have changed.
    async fn create_streams(&self, sets_replicas: bool) -> Result<bool, Error> {
        let stream = |stream, subjects: &[&str]| stream::Config {
            name: self.stream_name(stream),
            subjects: subjects.iter().map(|rest| self.subject(rest)).collect(),
            discard: DiscardPolicy::New,
            num_replicas: self.replicas.into(),
            ..stream::Config::default()
        };
        let jobs = stream(Stream::Jobs, &["jobs.*"]);
        let mut is_new = false;
        for config in [
            stream::Config { retention: RetentionPolicy::WorkQueue, duplicate_window: DUPLICATE_WINDOW, ..jobs },
            stream::Config { max_age: RESULTS_AGE, ..stream(Stream::Results, &["runs.*.*", "results.*.*"]) },
            stream(Stream::Dead, &["dead.*"]),
        ] {
            let name = &config.name;
            match self.request(&format!("STREAM.INFO.{name}"), &json!({})).await {
                Err(error) if error.has_code(ErrorCode::STREAM_NOT_FOUND) => {
                    match self.request(&format!("STREAM.CREATE.{name}"), &json!(config)).await {
                        Err(error) if error.has_code(ErrorCode::STREAM_NAME_EXIST) => {} // another process was faster
                        created => is_new = created.map(|_| true)?,
                    }
                }
                Ok(mut info) if sets_replicas && info["config"]["num_replicas"] != self.replicas => {
                    info["config"]["num_replicas"] = json!(self.replicas);
                    self.request(&format!("STREAM.UPDATE.{name}"), &info["config"]).await?;
                }
                info => drop(info?),
            }
        }
        Ok(is_new)
    }

    pub(super) async fn info(&self, stream: Stream) -> Result<Value, Error> {
        self.request(&format!("STREAM.INFO.{}", self.stream_name(stream)), &json!({})).await
    }

    /// Returns the number of messages for each subject that matches the pattern `rest`. The key is the subject without its prefix.
    pub(super) async fn counts(&self, stream: Stream, rest: &str) -> Result<BTreeMap<String, u64>, Error> {
        let request = format!("STREAM.INFO.{}", self.stream_name(stream));
        let prefix = self.subject("");
        let mut counts = BTreeMap::new();
        let mut offset = 0;
        loop {
            let info =
                self.request(&request, &json!({ "subjects_filter": self.subject(rest), "offset": offset })).await?;
            let Some(page) = info["state"]["subjects"].as_object().filter(|page| !page.is_empty()) else {
                return Ok(counts);
            };
            counts.extend(
                page.iter()
                    .filter_map(|(subject, count)| Some((subject.strip_prefix(&prefix)?.to_owned(), count.as_u64()?))),
            );
            offset += page.len() as u64;
            if info["total"].as_u64() <= Some(offset) {
                return Ok(counts);
            }
        }
    }

    /// Returns the number of jobs of `run` that wait or are running.
    pub(super) async fn unfinished_jobs(&self, run: &str) -> Result<u64, Error> {
        Ok(self.counts(Stream::Jobs, &format!("jobs.{run}")).await?.values().sum())
    }

    /// Returns the consumer that all workers share. Creates the streams and the consumer if they do not exist.
    pub async fn workers(&self) -> Result<PullConsumer, Error> {
        self.create_streams(false).await?;
        // `max_deliver` stays unlimited, because the server would keep a job at that limit for ever. The workers count the deliveries.
        let config = pull::Config {
            durable_name: Some(CONSUMER.to_owned()),
            ack_wait: ACK_TIME,
            max_ack_pending: -1,
            max_waiting: MAX_WAITING,
            ..pull::Config::default()
        };
        self.consumer(Stream::Jobs, &config).await
    }

    /// Returns the durable consumer that `config` names, and creates it if necessary. Without a name, creates a temporary consumer.
    pub(super) async fn consumer(&self, stream: Stream, config: &pull::Config) -> Result<PullConsumer, Error> {
        let name = &self.stream_name(stream);
        let request = |context: Context| async move {
            let stream = context.get_stream_no_info(name).await.map_err(Error::unavailable)?;
            let consumer = match &config.durable_name {
                Some(durable) => stream.get_or_create_consumer(durable, config.clone()).await,
                None => stream.create_consumer(config.clone()).await,
            };
            consumer.map_err(|error| match error.kind() {
                ConsumerErrorKind::JetStream(rejection) => self.rejection(rejection),
                ConsumerErrorKind::TimedOut => Error::Timeout,
                _ => Error::unavailable(error),
            })
        };
        self.connection.send(&format!(".{name}"), request).await
    }

    /// Stores a message under the subject that ends with `rest`.
    pub(super) async fn store(
        &self,
        rest: &str,
        id: &str,
        mut headers: HeaderMap,
        payload: Bytes,
    ) -> Result<PublishAck, Error> {
        headers.insert(async_nats::header::NATS_MESSAGE_ID, async_nats::HeaderValue::from_lossy(id));
        let subject = self.subject(rest);
        let attempts = AtomicU32::new(0);
        let request = |context: Context| {
            let subject = subject.clone();
            let headers = headers.clone();
            let payload = payload.clone();
            attempts.fetch_add(1, Ordering::Relaxed);
            async move {
                let stored = async { context.publish_with_headers(subject, headers, payload).await?.await };
                stored.await.map_err(|error| {
                    match (error.source().and_then(|cause| cause.downcast_ref()), error.kind()) {
                        (Some(rejection), _) => Error::Rejected(jetstream::Error::clone(rejection)),
                        (None, PublishErrorKind::MaxPayloadExceeded) => Error::TooLarge,
                        (None, PublishErrorKind::StreamNotFound) => Error::unavailable("the stream is not there"),
                        (None, PublishErrorKind::TimedOut) => Error::Timeout,
                        (None, _) => Error::unavailable(error),
                    }
                })
            }
        };
        let mut ack = self.connection.send(&subject, request).await?;
        // A repeated request can be the duplicate of its own first attempt.
        ack.duplicate &= attempts.into_inner() == 1;
        Ok(ack)
    }

    /// Returns the newest JSON record in the stream of results whose subject matches the pattern `rest`.
    pub(super) async fn last_record<T: DeserializeOwned>(&self, rest: &str) -> Result<Option<T>, Error> {
        let stored = self.message(Stream::Results, &json!({ "last_by_subj": self.subject(rest) })).await?;
        Ok(stored.and_then(|stored| serde_json::from_slice(&stored.payload).ok()))
    }

    /// Returns the first job whose sequence number is at least `sequence`.
    pub(super) async fn job_from(&self, sequence: u64) -> Result<Option<Stored>, Error> {
        self.message(Stream::Jobs, &json!({ "seq": sequence, "next_by_subj": self.subject("jobs.*") })).await
    }

    async fn message(&self, stream: Stream, query: &Value) -> Result<Option<Stored>, Error> {
        let found = match self.request(&format!("STREAM.MSG.GET.{}", self.stream_name(stream)), query).await {
            Err(error) if error.has_code(ErrorCode::NO_MESSAGE_FOUND) => return Ok(None),
            found => found?,
        };
        let message = &found["message"];
        let bytes = |field: &str| message[field].as_str().and_then(|data| BASE64.decode(data).ok()).unwrap_or_default();
        Ok(Some(Stored {
            sequence: message["seq"].as_u64().unwrap_or_default(),
            subject: message["subject"].as_str().unwrap_or_default().to_owned(),
            headers: String::from_utf8_lossy(&bytes("hdrs")).into_owned(),
            payload: bytes("data").into(),
        }))
    }

    /// Deletes a message, unless it is already gone.
    pub(super) async fn delete(&self, stream: Stream, sequence: u64) -> Result<(), Error> {
        let request = format!("STREAM.MSG.DELETE.{}", self.stream_name(stream));
        match self.request(&request, &json!({ "seq": sequence, "no_erase": true })).await {
            Err(Error::Rejected(_)) if self.message(stream, &json!({ "seq": sequence })).await?.is_none() => Ok(()),
            deleted => deleted.map(drop),
        }
    }

    /// Deletes all jobs of `run`, and returns their number.
    pub(super) async fn purge(&self, run: &str) -> Result<u64, Error> {
        let request = format!("STREAM.PURGE.{}", self.stream_name(Stream::Jobs));
        let purged = self.request(&request, &json!({ "filter": self.subject(&format!("jobs.{run}")) })).await?;
        Ok(purged["purged"].as_u64().unwrap_or(0))
    }

    pub(super) fn stream_name(&self, stream: Stream) -> String {
        let kind = match stream {
            Stream::Jobs => "jobs",
            Stream::Results => "results",
            Stream::Dead => "dead",
        };
        format!("worker-pool_{}_{kind}", self.url.name)
    }

    /// Sends a request to the API of JetStream.
    pub(super) async fn request(&self, subject: &str, body: &Value) -> Result<Value, Error> {
        let request = |context: Context| async move {
            match context.request(subject.to_owned(), body).await {
                Ok(Response::Ok(response)) => Ok(response),
                Ok(Response::Err { error }) => Err(self.rejection(error)),
                Err(error) if error.kind() == RequestErrorKind::NoResponders => Err(Error::NoJetStream),
                Err(error) if error.kind() == RequestErrorKind::TimedOut => Err(Error::Timeout),
                Err(error) => Err(Error::unavailable(error)),
            }
        };
        self.connection.send(&format!("$JS.API.{subject}"), request).await
    }

    /// Interprets an error of the API.
    fn rejection(&self, error: jetstream::Error) -> Error {
        match error.error_code() {
            ErrorCode::JETSTREAM_NOT_ENABLED | ErrorCode::JETSTREAM_NOT_ENABLED_FOR_ACCOUNT => Error::NoJetStream,
            // The resource that a cluster lacks for a new stream or consumer is a server that is down.
            ErrorCode::INSUFFICIENT_RESOURCES if self.connection.is_cluster() => Error::unavailable(error),
            _ => Error::Rejected(error),
        }
    }
}
