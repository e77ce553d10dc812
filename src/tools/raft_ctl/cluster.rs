//! Sends a request to the nodes of a cluster in turn, and converts error responses to messages for the user.

use std::borrow::Cow;
use std::time::Duration;

use hyper::body::Bytes;
use hyper::{Method, StatusCode};
use serde_json::{Value, json};
use tokio::time::Instant;

use crate::command::escape::escaped;
use crate::command::{Failure, Kind};
use crate::http::client::{Client, ClientError, Response};
use crate::http::kv::IDEMPOTENCY_KEY;

/// Name of the server program, for error messages.
pub(super) const SERVER: &str = "raft-node";

/// The addresses of a cluster's nodes. Any of these nodes can handle a request.
#[derive(Clone, Debug)]
pub(super) struct Cluster {
    pub(super) nodes: Vec<String>,
    pub(super) timeout: Duration,
    /// The value of `--timeout`, if the user set it.
    pub(super) given_timeout: Option<Duration>,
}

#[derive(Clone, Debug)]
pub(super) struct Request {
    pub(super) method: Method,
    pub(super) path: String,
    pub(super) body: Bytes,
    /// Makes a write safe to retry: the cluster applies a write with this key only once.
    pub(super) idempotency_key: Option<String>,
    pub(super) if_version: Option<u64>,
}

impl Request {
    pub(super) fn get(path: &str, stale: bool) -> Self {
        let separator = if path.contains('?') { '&' } else { '?' };
        let path = if stale { format!("{path}{separator}consistency=stale") } else { path.to_owned() };
        Self { method: Method::GET, path, body: Bytes::new(), idempotency_key: None, if_version: None }
    }

    pub(super) fn set(body: &Value) -> Self {
        Self::write(Method::POST, "/kv".to_owned(), Bytes::from(body.to_string()))
    }

    pub(super) fn write(method: Method, path: String, body: Bytes) -> Self {
        Self { method, path, body, idempotency_key: None, if_version: None }
    }

    fn headers(&self) -> Vec<(&'static str, String)> {
        let name = self.idempotency_key.iter().map(|name| (IDEMPOTENCY_KEY, name.clone()));
        name.chain(self.if_version.map(|version| ("if-match", format!("\"{version}\"")))).collect()
    }

    /// Returns true if the request can change the cluster's state. Such a request may take effect even if its response is lost.
    fn is_change(&self) -> bool {
        self.method != Method::GET
    }

    pub(super) const fn if_version(mut self, version: Option<u64>) -> Self {
        self.if_version = version;
        self
    }
}

impl Cluster {
    /// Sends the request to each node in turn, and returns the first definite response. Tries the next node if a node is unreachable, has
    /// no leader, or cannot tell if a write succeeded. The idempotency key ensures that a retried write is applied only once.
    pub(super) async fn send(&self, request: Request) -> Result<Response, Failure> {
        let (mut last, mut unknown) = (None, None);
        let end = Instant::now() + self.timeout;
        for (place, node) in self.nodes.iter().enumerate() {
            let left = end.saturating_duration_since(Instant::now());
            if left.is_zero() && (last.is_some() || unknown.is_some()) {
                break;
            }
            // Split the remaining time among the remaining nodes, so that a partitioned node cannot use all of it.
            let share = left / (self.nodes.len() - place) as u32;
            match self.send_to_node(node, &request, share).await {
                Ok(answer) if answer.status == StatusCode::SERVICE_UNAVAILABLE => last = Some(Ok(answer)),
                Ok(answer) if answer.status == StatusCode::GATEWAY_TIMEOUT => unknown = unknown.or(Some(Ok(answer))),
                // This node rejected the idempotency key, but an earlier attempt may have applied the write. Report the outcome as unknown.
                Ok(answer) if unknown.is_some() && is_idempotency_key_rejected(&answer) => break,
                Ok(answer) => return Ok(answer),
                Err(error) if error.is_key_mismatch() && !matches!(last, Some(Ok(_))) => last = Some(Err(error)),
                Err(error @ ClientError::Connect { .. }) => {
                    tracing::debug!("{error}");
                    last = last.or(Some(Err(error)));
                }
                Err(error @ ClientError::Protocol { .. }) if request.is_change() => return Err(failure(&error, true)),
                Err(error) if request.is_change() => unknown = unknown.or(Some(Err(error))),
                Err(error) => last = Some(Err(error)),
            }
        }
        if let Some(unknown) = unknown {
            return unknown.map_err(|error| failure(&error, true));
        }
        last.expect("there is a node to ask").map_err(|error| failure(&error, false))
    }

    pub(super) async fn send_to_node(
        &self,
        node: &str,
        request: &Request,
        timeout: Duration,
    ) -> Result<Response, ClientError> {
        let mut client = Client::connect(node, SERVER).await?;
        // Give the node a slightly shorter timeout than this client uses, so that the node has time to report why it timed out.
        let separator = if request.path.contains('?') { '&' } else { '?' };
        let path = if ["/kv", "/members", "/leader"].iter().any(|path| request.path.starts_with(path)) {
            format!("{}{separator}timeout={}ms", request.path, timeout.as_millis().max(1))
        } else {
            request.path.clone()
        };
        let client_timeout = timeout + Duration::from_millis(500);
        client.ask(request.method.clone(), &path, request.body.clone(), &request.headers(), client_timeout).await
    }
}

/// Returns true if the node rejected the write's idempotency key. If this was the first use of the key, the write was not applied.
pub(super) fn is_idempotency_key_rejected(answer: &Response) -> bool {
    matches!(answer.status, StatusCode::CONFLICT | StatusCode::UNPROCESSABLE_ENTITY)
}

/// Like [`expect_ok`], but for a write. If the node had no leader or was overloaded, the error adds that the write was not applied.
pub(super) fn expect_done(answer: &Response, key: &str) -> Result<Value, Failure> {
    expect_ok(answer, key).map_err(|failure| match failure.kind {
        Kind::NoLeader => Failure::new(failure.kind, format!("{failure}; nothing was done")),
        _ => failure,
    })
}

/// Returns the JSON body of a successful response, and converts any other response to a `Failure`.
pub(super) fn expect_ok(answer: &Response, key: &str) -> Result<Value, Failure> {
    let body: Value = serde_json::from_slice(&answer.body).unwrap_or_default();
    let error = escaped(body["error"].as_str().unwrap_or("no reason given"));
    let shown = escaped(key);
    match answer.status {
        StatusCode::OK => Ok(body),
        StatusCode::NOT_FOUND if error == "key not found" => {
            Err(Failure::new(Kind::No, format!("key not found: {}", escaped(key))))
        }
        StatusCode::PRECONDITION_FAILED => Err(Failure::new(
            Kind::No,
            match (body["value"].as_str(), body["version"].as_u64()) {
                (Some(value), Some(version)) => {
                    format!("condition failed: {shown} is '{}' at version {version}", escaped(value))
                }
                (None, Some(version)) => {
                    format!("condition failed: {shown} is at version {version}")
                }
                _ if body["earlier"] == json!(true) => {
                    format!("condition failed: {shown} had another value when the request first arrived")
                }
                _ => format!("condition failed: {shown} does not exist"),
            },
        )),
        StatusCode::SERVICE_UNAVAILABLE => {
            Err(Failure::new(Kind::NoLeader, format!("{error} (raft-ctl status shows which nodes run)")))
        }
        StatusCode::GATEWAY_TIMEOUT => Err(Failure::new(
            Kind::Deadline,
            format!("{error}: the write to {shown} may or may not have been done. Read the key"),
        )),
        status => Err(Failure::new(Kind::Peer, format!("rejected with {status}: {error}"))),
    }
}

pub(super) fn failure(error: &ClientError, is_change: bool) -> Failure {
    match error {
        ClientError::Connect { .. } if error.is_key_mismatch() => Failure::new(Kind::Peer, error.to_string()),
        ClientError::Connect { .. } => {
            Failure::new(Kind::Unreachable, format!("{error}. Start raft-node there, or name others with --nodes"))
        }
        ClientError::Lost { .. } | ClientError::TimedOut { .. } if is_change => {
            Failure::new(Kind::Deadline, format!("{error}. The change may or may not have been done"))
        }
        ClientError::Protocol { .. } if is_change => {
            Failure::new(Kind::Peer, format!("{error}. The change may or may not have been done"))
        }
        ClientError::TimedOut { .. } => Failure::new(Kind::Deadline, error.to_string()),
        ClientError::Lost { .. } => Failure::new(Kind::Unreachable, error.to_string()),
        ClientError::Protocol { .. } => Failure::new(Kind::Peer, error.to_string()),
    }
}

/// Formats a JSON string as a table cell. Any other value becomes a dash.
pub(super) fn cell(value: &Value) -> Cow<'_, str> {
    escaped(value.as_str().unwrap_or("-"))
}
