//! Follows the changes of the store.

use std::time::Duration;

use serde::Deserialize;
use serde_json::Value;
use tokio::time::Instant;

use super::request::{ANSWER_MARGIN, encoded, timeout_parameter};
use super::{Client, Error};
use crate::backoff::Backoff;
use crate::escape::escaped;
use crate::http::client::Stream;
use netbelt_protocols::defaults::{MAX_KEY_BYTES, MAX_VALUE_BYTES, RECONNECT};
use netbelt_protocols::wire::sse::{LAST_EVENT_ID, Parser};

/// A watch switches to another node if it receives nothing for this time. A healthy node sends two keep-alives in this time.
const IDLE_TIMEOUT: Duration = Duration::from_secs(40);
/// Maximum length of a line in the event stream. The largest key and value fit in it, even if JSON escapes every byte as `\u0000`.
const MAX_EVENT_LINE: usize = 8 * (MAX_VALUE_BYTES + MAX_KEY_BYTES);

/// A committed change of one key.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[non_exhaustive]
pub struct Change {
    /// The key that was set or deleted.
    pub key: String,
    /// The new value, or `None` if the key was deleted.
    pub value: Option<String>,
    /// The version of the store after the change.
    pub version: u64,
}

/// The changes of the keys with a prefix, from [`Client::watch`]. Each change arrives once, in version order, even if nodes fail.
#[derive(Debug)]
pub struct Watch {
    client: Client,
    prefix: String,
    after: Option<u64>,
    /// Index of the node to try after the current one.
    next_node: usize,
    /// Number of consecutive streams that ended because the node lacked the next changes.
    gaps: usize,
    stream: Option<Stream>,
    parser: Parser,
}

impl Client {
    /// Watches the keys that start with `prefix`, from the first change after the version `after`, or else from now on.
    pub async fn watch(&self, prefix: &str, after: Option<u64>) -> Result<Watch, Error> {
        let (client, prefix, parser) = (self.clone(), prefix.to_owned(), Parser::new(MAX_EVENT_LINE));
        let mut watch = Watch { client, prefix, after, next_node: 0, gaps: 0, stream: None, parser };
        watch.connect(Some(Instant::now() + self.timeout)).await.map(|()| watch)
    }
}

impl Watch {
    /// Returns the version after which a new watch can continue without a gap.
    pub const fn version(&self) -> Option<u64> {
        self.after
    }

    /// Waits for the next change. Reconnects without a time limit. Cancel safe.
    pub async fn next(&mut self) -> Result<Change, Error> {
        loop {
            while let Some(message) = self.parser.next_message().map_err(foreign)? {
                let change = match message.event.as_str() {
                    "set" | "delete" => Some(serde_json::from_str(&message.data).map_err(foreign)?),
                    "gone" => {
                        let data: Value = serde_json::from_str(&message.data).map_err(foreign)?;
                        self.parser = Parser::new(MAX_EVENT_LINE);
                        self.stream = None;
                        self.gaps += 1;
                        // A node that has restarted or received a snapshot has fewer changes than the others.
                        if self.gaps < self.client.nodes.len() {
                            continue;
                        }
                        return Err(Error::Gone(escaped(data["error"].as_str().unwrap_or_default()).into_owned()));
                    }
                    _ => None, // only an ID, the reason why the stream ends, or an event that a newer server has added
                };
                if message.id > self.after {
                    self.gaps = 0;
                }
                self.after = message.id.or(self.after);
                if let Some(change) = change {
                    return Ok(change);
                }
            }
            let Some(stream) = &mut self.stream else {
                self.connect(None).await?;
                continue;
            };
            match stream.next(IDLE_TIMEOUT).await {
                Ok(Some(part)) => self.parser.push(&part),
                end => {
                    let why = end.map_or_else(|error| error.to_string(), |_| "the stream ended".to_owned());
                    tracing::debug!("{}: {why}", self.client.nodes[self.next_node - 1]);
                    self.stream = None;
                }
            }
        }
    }

    /// Tries the nodes in rounds. Fails after a round that ends after `end`, or in which all nodes reject the watch.
    async fn connect(&mut self, end: Option<Instant>) -> Result<(), Error> {
        let (count, mut backoff) = (self.client.nodes.len(), Backoff::new(RECONNECT));
        let mut warn_at = end.is_none().then(|| Instant::now() + self.client.timeout);
        loop {
            let mut refusals = 0;
            while let Some(node) = self.client.nodes.get(self.next_node) {
                let opened = self.open(node).await;
                self.next_node += 1;
                let error = match opened {
                    Ok(stream) => {
                        (self.stream, self.parser) = (Some(stream), Parser::new(MAX_EVENT_LINE));
                        return Ok(());
                    }
                    Err(error) => error,
                };
                // Another node may accept this client, for example while the key is being replaced.
                refusals += usize::from(!error.is_temporary());
                // All nodes agree that a version does not exist. Waiting until it does would hide the gap.
                let is_final = refusals == count || matches!(error, Error::Rejected(400, _)) && self.after.is_some();
                if is_final || self.next_node == count && end.is_some_and(|end| Instant::now() >= end) {
                    return Err(error);
                }
                tracing::debug!("{node}: {error}");
                if self.next_node == count && warn_at.take_if(|at| Instant::now() >= *at).is_some() {
                    tracing::warn!("no node serves the watch ({node}: {error}). Trying again");
                }
            }
            self.next_node = 0;
            backoff.wait().await;
        }
    }

    async fn open(&self, node: &str) -> Result<Stream, Error> {
        let timeout = self.client.timeout_share();
        let path = format!("/watch?prefix={}&{}", encoded(&self.prefix), timeout_parameter(timeout));
        let header = self.after.map(|after| (LAST_EVENT_ID, after.to_string()));
        let stream =
            self.client.connect(node).await?.open(&path, header.as_slice(), timeout * 2 + ANSWER_MARGIN).await?;
        if stream.status.is_success() {
            return Ok(stream);
        }
        Err(Error::of_store(&stream.whole(timeout).await?, &self.prefix))
    }
}

fn foreign(error: impl std::error::Error + Send + Sync + 'static) -> Error {
    Error::Foreign("this is not the stream of a raft-node".to_owned(), Some(error.into()))
}
