//! Reads a long response, and resumes it after a broken connection or a silence.

use std::io::ErrorKind;

use bytes::Bytes;
use hyper::StatusCode;
use netbelt_wire::defaults::{CLIENT_STALL, RECONNECT};
use tokio::time::{Instant, sleep};

use crate::Client;
use crate::http::connection::{ClientError, Stream};
use crate::http::{RESUME_TIME, TRANSFER};
use crate::request::encoded;

#[doc(hidden)]
#[derive(Debug)]
pub struct Transfer {
    client: Client,
    node: String,
    route: &'static str,
    stream: Stream,
    offset: u64,
    /// The error that has ended `stream`.
    error: Option<ClientError>,
    /// The end of the attempts to get the next byte.
    deadline: Option<Instant>,
}

impl Transfer {
    /// `stream` is the response of `node` to a request for `route`.
    pub(crate) fn new(client: &Client, node: &str, route: &'static str, stream: Stream) -> Self {
        Self { client: client.clone(), node: node.to_owned(), route, stream, offset: 0, error: None, deadline: None }
    }

    /// Returns the next bytes, or `None` at the end. Must not be called after an error. Cancel safe.
    pub async fn next(&mut self) -> Result<Option<Bytes>, ClientError> {
        loop {
            if self.error.is_none() {
                match self.stream.next(CLIENT_STALL).await {
                    Ok(part) => {
                        self.offset += part.as_ref().map_or(0, Bytes::len) as u64;
                        self.deadline = None;
                        return Ok(part);
                    }
                    Err(error) => self.error = Some(error),
                }
            }
            let resumed = self.resume().await;
            let error = self.error.take().expect("the stream has failed");
            let Some(stream) = resumed else { return Err(error) };
            tracing::info!("{error}; resumed at byte {}", self.offset);
            self.stream = stream;
        }
    }

    /// Returns `None` if the node has ended the transfer, or stays unreachable.
    async fn resume(&mut self) -> Option<Stream> {
        let id = self.stream.headers.get(TRANSFER)?.clone();
        let path = format!("{}?resume={}&offset={}", self.route, encoded(&id), self.offset);
        let deadline = *self.deadline.get_or_insert_with(|| Instant::now() + RESUME_TIME);
        let client = &self.client;
        let node = &self.node;
        while Instant::now() < deadline {
            sleep(*RECONNECT.end()).await;
            match async { client.connect(node).await?.open(&path, &[], CLIENT_STALL).await }.await {
                Ok(stream) if stream.status == StatusCode::SERVICE_UNAVAILABLE => {}
                // Any other response could belong to another image of the store.
                Ok(stream) => return (stream.headers.get(TRANSFER) == Some(&id)).then_some(stream),
                Err(error) if error.is_link_failure() => tracing::debug!("{error}"),
                Err(_) => break,
            }
        }
        None
    }
}

impl ClientError {
    /// Returns true if the node may still run, and serve this client once the network works.
    #[doc(hidden)]
    pub fn is_link_failure(&self) -> bool {
        match self {
            Self::Connect { source, .. } => source.kind() != ErrorKind::ConnectionRefused && !self.is_key_mismatch(),
            Self::Lost { .. } | Self::TimedOut { .. } => true,
            Self::Protocol { .. } => false,
        }
    }
}
