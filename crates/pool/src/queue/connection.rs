//! The connection to a NATS server or cluster: the login, and the repetition of requests.

use std::error::Error as _;
use std::io::ErrorKind;
use std::sync::atomic::Ordering;
use std::time::Duration;

use async_nats::connection::State;
use async_nats::jetstream::{self, Context, ErrorCode};
use async_nats::{Client, ConnectErrorKind, ConnectOptions, Event, ServerError};
use tokio::sync::{OnceCell, broadcast};
use tokio::time::{Instant, sleep};

use super::error::Error;
use crate::queue_url::QueueUrl;

/// Pause before a request to an unavailable server is repeated.
pub(super) const RETRY_PAUSE: Duration = Duration::from_millis(500);
/// Time limit for connecting, and for each request.
pub(super) const TIMEOUT: Duration = Duration::from_secs(5);
/// Time for which a request is repeated while a cluster elects a leader.
const PATIENCE: Duration = Duration::from_secs(30);

pub(super) struct Connection {
    login: Login,
    context: Context,
    /// A second connection, which tells a stalled server from a broken link.
    second: OnceCell<Context>,
    /// False if the caller repeats its requests itself.
    pub(super) is_patient: bool,
}

struct Login {
    url: QueueUrl,
    /// The content of a credentials file.
    creds: Option<String>,
    /// The server reports a missing permission apart from the request, which then gets no response.
    denials: broadcast::Sender<String>,
}

impl Connection {
    /// Connects to one of the servers. After that, the connection is restored whenever it fails.
    pub(super) async fn open(url: &QueueUrl, creds: Option<String>) -> Result<Self, Error> {
        let login = Login { url: url.clone(), creds, denials: broadcast::Sender::new(64) };
        Ok(Self { context: login.connect().await?, login, second: OnceCell::new(), is_patient: true })
    }

    pub(super) fn client(&self) -> Client {
        self.context.client()
    }

    pub(super) fn is_cluster(&self) -> bool {
        self.client().server_info().cluster.is_some()
    }

    /// Returns a number that changes with each new connection. The server may have lost data between two connections.
    pub(super) fn generation(&self) -> u64 {
        self.client().statistics().connects.load(Ordering::Relaxed)
    }

    /// Sends `request`, whose subject contains `subject`. Repeats it during an election or an overload.
    pub(super) async fn send<T, F>(&self, subject: &str, request: impl Fn(Context) -> F) -> Result<T, Error>
    where
        F: Future<Output = Result<T, Error>>,
    {
        let deadline = Instant::now() + PATIENCE;
        let mut has_failed_to_store = false;
        loop {
            let error = match self.unless_denied(subject, request(self.context.clone())).await {
                Ok(response) => return Ok(response),
                Err(error) => error,
            };
            let is_repeated = match error {
                // A server that is shutting down gives the same code as a full one, but only for a moment.
                _ if error.has_code(ErrorCode::STREAM_STORE_FAILED) => {
                    !std::mem::replace(&mut has_failed_to_store, true)
                }
                _ if !self.is_patient || !error.is_temporary() => false,
                Error::Timeout if !self.is_cluster() => return self.send_on_second(request).await,
                Error::Rejected(_) => true,
                _ => self.is_cluster(),
            };
            if !is_repeated || Instant::now() > deadline {
                return Err(error);
            }
            sleep(RETRY_PAUSE).await;
        }
    }

    /// Some versions of the server do not report a full disk, but stop answering the requests for the stream.
    async fn send_on_second<T, F>(&self, request: impl Fn(Context) -> F) -> Result<T, Error>
    where
        F: Future<Output = Result<T, Error>>,
    {
        let second = self.second.get_or_try_init(|| self.login.connect()).await.map_err(|_| Error::Timeout)?;
        match request(second.clone()).await {
            Err(Error::Timeout) if second.client().connection_state() == State::Connected => {
                // The server may have stopped since the second connection was opened.
                Err(if self.login.connect().await.is_ok() { Error::Stalled } else { Error::Timeout })
            }
            response => response,
        }
    }

    /// Waits for `request`, unless the server denies a subject that contains `subject`, or the subscription to responses.
    pub(super) async fn unless_denied<T>(
        &self,
        subject: &str,
        request: impl Future<Output = Result<T, Error>>,
    ) -> Result<T, Error> {
        let mut denials = self.login.denials.subscribe();
        let denial = async {
            loop {
                if let Ok(text) = denials.recv().await
                    && (text.contains(subject) || text.contains("for Subscription"))
                {
                    return text;
                }
            }
        };
        tokio::select! {
            response = request => response,
            text = denial => Err(Error::Denied(text)),
        }
    }
}

impl Login {
    async fn connect(&self) -> Result<Context, Error> {
        let mut options = match self.url.login.clone() {
            Some((user, Some(password))) => ConnectOptions::with_user_and_password(user, password),
            Some((token, None)) => ConnectOptions::with_token(token),
            None => ConnectOptions::new(),
        };
        if let Some(creds) = &self.creds {
            options = options.credentials(creds).map_err(Error::Credentials)?;
        }
        let denials = self.denials.clone();
        let options = options.event_callback(move |event| {
            // The protocol has no code for this error, only its text.
            if let Event::ServerError(ServerError::Other(text)) = event
                && text.starts_with("Permissions Violation")
            {
                let _ = denials.send(text); // fails if no request is waiting
            }
            std::future::ready(())
        });
        // Frequent pings reveal a dead connection sooner than the server gives the jobs to another worker.
        let options = options.name("worker-pool").connection_timeout(TIMEOUT).ping_interval(TIMEOUT);
        let options = options.reconnect_delay_callback(|attempt| RETRY_PAUSE * u32::from(attempt > 1));
        let (scheme, hosts) = self.url.server.split_once("://").unwrap_or_default();
        let servers: Vec<_> = hosts.split(',').map(|host| format!("{scheme}://{host}")).collect();
        let client = options.connect(servers).await.map_err(|error| {
            let cause = error.source().and_then(|cause| cause.downcast_ref::<std::io::Error>());
            match (error.kind(), cause.map(std::io::Error::kind)) {
                (ConnectErrorKind::Authentication | ConnectErrorKind::AuthorizationViolation, _) => Error::Login,
                (ConnectErrorKind::Tls, _) | (_, Some(ErrorKind::InvalidData)) => Error::Tls(error),
                _ => Error::Connect(error),
            }
        })?;
        let mut context = jetstream::new(client);
        context.set_timeout(TIMEOUT);
        Ok(context)
    }
}
