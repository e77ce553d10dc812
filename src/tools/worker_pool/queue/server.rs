//! The connection to the NATS server, and the streams of one queue.
//!
//! | stream | subjects after `worker-pool.NAME.` | keeps |
//! |---|---|---|
//! | `worker-pool_NAME_jobs` | `jobs.RUN` | a job until a worker acknowledges it |
//! | `worker-pool_NAME_results` | `runs.LIST.RUN`, `results.RUN.KIND` | each record for seven days |
//! | `worker-pool_NAME_dead` | `dead.RUN` | a job until `dead --again` |

use std::error::Error as _;
use std::fmt::Display;
use std::io::ErrorKind;
use std::time::Duration;

use async_nats::jetstream::consumer::{PullConsumer, pull};
use async_nats::jetstream::context::{PublishErrorKind, RequestErrorKind};
use async_nats::jetstream::response::Response;
use async_nats::jetstream::stream::{self, ConsumerErrorKind, DiscardPolicy, RetentionPolicy};
use async_nats::jetstream::{self, Context, ErrorCode};
use async_nats::{ConnectErrorKind, ConnectOptions, HeaderMap};
use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use bytes::Bytes;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::url::QueueUrl;
use crate::cli::{Failure, Kind};

/// Time after which the server gives a job to another worker, unless the first worker reports progress.
pub(super) const ACK_TIME: Duration = Duration::from_secs(30);
/// Time for which the server recognises a repeated job by its id. The server keeps each id in memory for this time.
pub(super) const DUPLICATE_WINDOW: Duration = Duration::from_hours(24);
/// Pause before a request to an unavailable server is repeated.
pub(super) const RETRY_PAUSE: Duration = Duration::from_millis(500);
const RESULTS_AGE: Duration = Duration::from_hours(7 * 24);
/// Time limit for connecting, and for each request.
const TIMEOUT: Duration = Duration::from_secs(5);
/// Maximum number of idle job slots in all workers together. Each has one open request at the server.
const MAX_WAITING: i64 = 65_536;
const CONSUMER: &str = "workers";

#[derive(Clone, Copy, Debug)]
pub(super) enum Stream {
    Jobs,
    Results,
    Dead,
}

#[derive(Debug, thiserror::Error)]
pub(super) enum Error {
    /// The server is down or has not answered. The request may have taken effect, and can be repeated.
    #[error("{0}")]
    Unavailable(String),
    #[error("it does not offer JetStream")]
    NoJetStream,
    #[error("{0}")]
    Rejected(jetstream::Error),
    #[error("a message is larger than its max_payload")]
    TooLarge,
}

impl Error {
    pub(super) fn unavailable(cause: impl Display) -> Self {
        Self::Unavailable(cause.to_string())
    }

    pub(super) fn has_code(&self, code: ErrorCode) -> bool {
        matches!(self, Self::Rejected(error) if error.error_code() == code)
    }

    pub(super) fn is_full(&self) -> bool {
        use ErrorCode as Code;
        let codes = [
            Code::STREAM_CREATE,
            Code::STREAM_STORE_FAILED,
            Code::INSUFFICIENT_RESOURCES,
            Code::STORAGE_RESOURCES_EXCEEDED,
            Code::ACCOUNT_RESOURCES_EXCEEDED,
        ];
        codes.into_iter().any(|code| self.has_code(code))
    }

    /// Returns true if the same request can succeed later. A server that is starting does not offer JetStream yet.
    pub(super) fn is_temporary(&self) -> bool {
        !matches!(self, Self::Rejected(_) | Self::TooLarge) || self.has_code(ErrorCode::CLUSTER_NOT_AVAILABLE)
    }
}

#[derive(Clone, Debug)]
pub(super) struct Queue {
    pub(super) url: QueueUrl,
    context: Context,
}

impl Queue {
    /// Connects to the server. After that, the connection is restored whenever it fails.
    pub(super) async fn connect(url: &QueueUrl) -> Result<Self, Failure> {
        let options = match url.login.clone() {
            Some((user, Some(password))) => ConnectOptions::with_user_and_password(user, password),
            Some((token, None)) => ConnectOptions::with_token(token),
            None => ConnectOptions::new(),
        };
        // Frequent pings reveal a dead connection sooner than the server gives the jobs to another worker.
        let options = options.name("worker-pool").connection_timeout(TIMEOUT).ping_interval(TIMEOUT);
        let client =
            options.reconnect_delay_callback(|attempt| RETRY_PAUSE * u32::from(attempt > 1)).connect(&url.server).await;
        let client = client.map_err(|error| {
            let cause = error.source().and_then(|cause| cause.downcast_ref::<std::io::Error>());
            let is_tls = error.kind() == ConnectErrorKind::Tls || cause.is_some_and(|cause| cause.kind() == ErrorKind::InvalidData);
            let (kind, why) = match error.kind() {
                ConnectErrorKind::Authentication | ConnectErrorKind::AuthorizationViolation => {
                    (Kind::Peer, "the login is refused. Check USER:PASSWORD@ or TOKEN@ in the URL".to_owned())
                }
                _ if is_tls => (Kind::Peer, format!("{error}. The server needs a certificate for this host from a CA of the system or of SSL_CERT_FILE")),
                _ => (Kind::Unreachable, format!("{error}. Check the URL, or start the server with nats-server -js")),
            };
            Failure::new(kind, format!("cannot connect to {}: {why}", url.server))
        })?;
        let mut context = jetstream::new(client);
        context.set_timeout(TIMEOUT);
        Ok(Self { url: url.clone(), context })
    }

    /// Adds the server and a remedy to `error`.
    pub(super) fn failure(&self, error: &Error) -> Failure {
        let Self { url, .. } = self;
        let server = &url.server;
        match error {
            Error::NoJetStream => Failure::new(
                Kind::Unreachable,
                format!("{server} does not offer JetStream. Start it with nats-server -js"),
            ),
            _ if error.is_temporary() => Failure::new(Kind::Unreachable, format!("{server} does not answer: {error}")),
            _ if error.is_full() => {
                Failure::local(format!("{server} is full: {error}. Free space there, or raise its limit"))
            }
            _ if error.has_code(ErrorCode::STREAM_NOT_FOUND) => {
                Failure::new(Kind::No, format!("there is no queue {url}. Check the name, or submit jobs first"))
            }
            _ => Failure::new(Kind::Peer, format!("{server} rejected a request: {error}")),
        }
    }

    pub(super) fn subject(&self, rest: &str) -> String {
        format!("worker-pool.{}.{rest}", self.url.name)
    }

    pub(super) fn max_message_bytes(&self) -> usize {
        self.context.client().server_info().max_payload
    }

    /// Creates the streams that do not exist. An existing stream keeps its settings, which an operator may have changed.
    pub(super) async fn create_streams(&self) -> Result<(), Error> {
        let stream = |stream, subjects: &[&str]| stream::Config {
            name: self.stream_name(stream),
            subjects: subjects.iter().map(|rest| self.subject(rest)).collect(),
            discard: DiscardPolicy::New,
            ..stream::Config::default()
        };
        let jobs = stream(Stream::Jobs, &["jobs.*"]);
        for config in [
            stream::Config { retention: RetentionPolicy::WorkQueue, duplicate_window: DUPLICATE_WINDOW, ..jobs },
            stream::Config { max_age: RESULTS_AGE, ..stream(Stream::Results, &["runs.*.*", "results.*.*"]) },
            stream(Stream::Dead, &["dead.*"]),
        ] {
            match self.request(format!("STREAM.INFO.{}", config.name), &json!({})).await {
                Err(error) if error.has_code(ErrorCode::STREAM_NOT_FOUND) => {
                    self.request(format!("STREAM.CREATE.{}", config.name), &json!(config)).await?;
                }
                info => drop(info?),
            }
        }
        Ok(())
    }

    /// Returns false if the limits of the stream, the account or the server leave no room for `jobs` more jobs of `bytes` in total.
    pub(super) async fn has_room(&self, jobs: u64, bytes: u64) -> Result<bool, Error> {
        let name = self.stream_name(Stream::Jobs);
        let info = self.request(format!("STREAM.INFO.{name}"), &json!({})).await?;
        let account = self.request("INFO".to_owned(), &json!({})).await?;
        let fits = |limit: &Value, used: &Value, more| {
            limit.as_u64().is_none_or(|limit| limit == 0 || used.as_u64().unwrap_or(0) + more <= limit)
        };
        if !fits(&info["config"]["max_msgs"], &info["state"]["messages"], jobs)
            || !fits(&info["config"]["max_bytes"], &info["state"]["bytes"], bytes)
            || !fits(&account["limits"]["max_storage"], &account["storage"], bytes)
        {
            return Ok(false);
        }
        if info["config"]["max_bytes"].as_i64() > Some(0) {
            return Ok(true); // the server has reserved that space for the stream
        }
        // The server does not reveal its own limit, but it rejects a stream that would exceed the limit. Try to create such a stream.
        let name = format!("{name}_room");
        let config = json!({ "name": name, "max_bytes": account["storage"].as_u64().unwrap_or(0) + bytes });
        let delete = async || self.request(format!("STREAM.DELETE.{name}"), &json!({})).await;
        let _ = delete().await; // the stream exists only if an earlier check was interrupted
        let created = self.request(format!("STREAM.CREATE.{name}"), &config).await;
        let _ = delete().await; // a concurrent check may have deleted the stream
        Ok(!created.is_err_and(|error| error.is_full())) // another error, such as a limit on the number of streams, is no evidence
    }

    /// Returns the number of jobs of `run` that wait or are running.
    pub(super) async fn unfinished_jobs(&self, run: &str) -> Result<u64, Error> {
        let (request, subject) =
            (format!("STREAM.INFO.{}", self.stream_name(Stream::Jobs)), self.subject(&format!("jobs.{run}")));
        let info = self.request(request, &json!({ "subjects_filter": subject })).await?;
        Ok(info["state"]["subjects"][&subject].as_u64().unwrap_or(0))
    }

    /// Returns the consumer that all workers share. Creates the streams and the consumer if they do not exist.
    pub(super) async fn workers(&self) -> Result<PullConsumer, Error> {
        self.create_streams().await?;
        // `max_deliver` stays unlimited, because the server would keep a job at that limit for ever. The workers count the deliveries.
        let config = pull::Config {
            durable_name: Some(CONSUMER.to_owned()),
            ack_wait: ACK_TIME,
            max_ack_pending: -1,
            max_waiting: MAX_WAITING,
            ..pull::Config::default()
        };
        self.consumer(Stream::Jobs, config).await
    }

    /// Returns the durable consumer that `config` names, and creates it if necessary. Without a name, creates a temporary consumer.
    pub(super) async fn consumer(&self, stream: Stream, config: pull::Config) -> Result<PullConsumer, Error> {
        let stream = self.context.get_stream_no_info(self.stream_name(stream)).await.map_err(Error::unavailable)?;
        let consumer = match config.durable_name.clone() {
            Some(name) => stream.get_or_create_consumer(&name, config).await,
            None => stream.create_consumer(config).await,
        };
        consumer.map_err(|error| match error.kind() {
            ConsumerErrorKind::JetStream(rejection) => Error::Rejected(rejection),
            _ => Error::unavailable(error),
        })
    }

    /// Stores a message under the subject that ends with `rest`. Returns false if the server already has a message with this id.
    pub(super) async fn store(
        &self,
        rest: &str,
        id: &str,
        mut headers: HeaderMap,
        payload: Bytes,
    ) -> Result<bool, Error> {
        headers.insert(async_nats::header::NATS_MESSAGE_ID, async_nats::HeaderValue::from_lossy(id));
        let stored = async { self.context.publish_with_headers(self.subject(rest), headers, payload).await?.await };
        stored.await.map(|ack| !ack.duplicate).map_err(|error| {
            match error.source().and_then(|cause| cause.downcast_ref()) {
                Some(rejection) => Error::Rejected(jetstream::Error::clone(rejection)),
                None if error.kind() == PublishErrorKind::MaxPayloadExceeded => Error::TooLarge,
                None if error.kind() == PublishErrorKind::StreamNotFound => {
                    Error::unavailable("the stream is not there")
                }
                None => Error::unavailable(error),
            }
        })
    }

    /// Returns the newest JSON record in the stream of results whose subject matches the pattern `rest`.
    pub(super) async fn last_record<T: DeserializeOwned>(&self, rest: &str) -> Result<Option<T>, Error> {
        let request = format!("STREAM.MSG.GET.{}", self.stream_name(Stream::Results));
        match self.request(request, &json!({ "last_by_subj": self.subject(rest) })).await {
            Err(error) if error.has_code(ErrorCode::NO_MESSAGE_FOUND) => Ok(None),
            found => {
                let data = found?["message"]["data"].as_str().and_then(|data| BASE64.decode(data).ok());
                Ok(data.and_then(|data| serde_json::from_slice(&data).ok()))
            }
        }
    }

    pub(super) async fn last_sequence(&self, stream: Stream) -> Result<u64, Error> {
        let info = self.request(format!("STREAM.INFO.{}", self.stream_name(stream)), &json!({})).await?;
        Ok(info["state"]["last_seq"].as_u64().unwrap_or(0))
    }

    pub(super) async fn delete(&self, stream: Stream, sequence: u64) -> Result<(), Error> {
        let request = format!("STREAM.MSG.DELETE.{}", self.stream_name(stream));
        self.request(request, &json!({ "seq": sequence, "no_erase": true })).await.map(drop)
    }

    fn stream_name(&self, stream: Stream) -> String {
        let kind = match stream {
            Stream::Jobs => "jobs",
            Stream::Results => "results",
            Stream::Dead => "dead",
        };
        format!("worker-pool_{}_{kind}", self.url.name)
    }

    /// Sends a request to the API of JetStream.
    async fn request(&self, subject: String, body: &Value) -> Result<Value, Error> {
        match self.context.request(subject, body).await {
            Ok(Response::Ok(response)) => Ok(response),
            Ok(Response::Err { error })
                if [ErrorCode::JETSTREAM_NOT_ENABLED, ErrorCode::JETSTREAM_NOT_ENABLED_FOR_ACCOUNT]
                    .contains(&error.error_code()) =>
            {
                Err(Error::NoJetStream)
            }
            Ok(Response::Err { error }) => Err(Error::Rejected(error)),
            Err(error) if error.kind() == RequestErrorKind::NoResponders => Err(Error::NoJetStream),
            Err(error) => Err(Error::unavailable(error)),
        }
    }
}
