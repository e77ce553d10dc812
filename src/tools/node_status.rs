//! Requests `/status` from a node of any cluster tool.

use std::time::Duration;

use hyper::body::Bytes;
use hyper::{Method, StatusCode};
use serde_json::Value;

use crate::command::{Failure, Kind};
use crate::http::client::{Client, ClientError};

#[derive(Clone, Debug)]
pub(super) struct StatusError {
    /// True if the request timed out.
    pub(super) is_stuck: bool,
    /// True if the node and this process have no key in common.
    pub(super) is_key_mismatch: bool,
    pub(super) why: String,
}

impl StatusError {
    pub(super) const fn new(why: String) -> Self {
        Self { is_stuck: false, is_key_mismatch: false, why }
    }

    pub(super) fn failure(&self) -> Failure {
        Failure::new(if self.is_key_mismatch { Kind::Peer } else { Kind::Unreachable }, &self.why)
    }
}

/// Returns the status of the node at `addr`, or `Value::Null` if the response is not JSON. `tool` names the expected program in errors.
pub(super) async fn fetch(addr: &str, tool: &'static str, timeout: Duration) -> Result<Value, StatusError> {
    fetch_again(&mut None, addr, tool, timeout).await
}

/// Like [`fetch`], but uses `connection` if it is open, and leaves an open connection in it.
pub(super) async fn fetch_again(
    connection: &mut Option<Client>,
    addr: &str,
    tool: &'static str,
    timeout: Duration,
) -> Result<Value, StatusError> {
    let request = async {
        // The node may have closed a connection that is kept open. In that case, a new connection decides whether the node is down.
        if let Some(mut client) = connection.take()
            && let Ok(response) = client.ask(Method::GET, "/status", Bytes::new(), &[], timeout).await
        {
            return Ok((client, response));
        }
        let mut client = Client::connect(addr, tool).await?;
        let response = client.ask(Method::GET, "/status", Bytes::new(), &[], timeout).await?;
        Ok((client, response))
    };
    match tokio::time::timeout(timeout, request).await {
        Ok(Ok((client, response))) if response.status == StatusCode::OK => {
            *connection = Some(client);
            Ok(serde_json::from_slice(&response.body).unwrap_or_default())
        }
        Ok(Ok((_, response))) => {
            let body: Value = serde_json::from_slice(&response.body).unwrap_or_default();
            let reason = body["error"].as_str().map(|reason| format!(": {reason}")).unwrap_or_default();
            let error = StatusError::new(format!("{addr} answered with status {}{reason}", response.status));
            Err(StatusError { is_key_mismatch: response.status == StatusCode::UNAUTHORIZED, ..error })
        }
        Ok(Err(ClientError::TimedOut { .. })) | Err(_) => {
            let why = format!("{addr} did not answer within {}", humantime::format_duration(timeout));
            Err(StatusError { is_stuck: true, ..StatusError::new(why) })
        }
        Ok(Err(error)) => {
            Err(StatusError { is_key_mismatch: error.is_key_mismatch(), ..StatusError::new(error.to_string()) })
        }
    }
}
