//! One task per node, which polls `/status` and follows `/events`. A node that hangs does not delay the other nodes.

use std::time::Duration;

use hyper::StatusCode;
use netbelt_wire::sse;
use serde_json::Value;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::{Instant, MissedTickBehavior};

use super::report;
use crate::error::Cause;
use crate::{Client, Error, Status};

pub const POLL_INTERVAL: Duration = Duration::from_millis(250);
pub(super) const POLL_TIMEOUT: Duration = Duration::from_secs(1);
/// Time before `/events` is requested again from a node that rejected the request. An upgrade may add the route.
const REJECTED_PAUSE: Duration = Duration::from_secs(10);
/// A stream that is silent for this time is opened again. Nodes send a keep-alive message much more often.
const STREAM_TIMEOUT: Duration = Duration::from_secs(60);
/// Maximum length of a line of an event stream. The events of a node have a few hundred bytes.
const MAX_LINE_BYTES: usize = 64 << 10;

pub(super) enum Update {
    /// The result of a poll. The error describes why the poll failed.
    Status(Result<Box<Status>, Error>),
    Event(Value),
}

pub(super) type Updates = mpsc::Sender<(String, Update)>;

/// Probes a node until the result is dropped. The polls of all nodes begin at `start`, so that their values can be compared.
pub(super) fn start(client: &Client, addr: &str, updates: &Updates, start: Instant) -> JoinSet<()> {
    let mut tasks = JoinSet::new();
    tasks.spawn(follow(client.clone(), addr.to_owned(), updates.clone()));
    tasks.spawn(poll(client.clone(), addr.to_owned(), updates.clone(), start));
    tasks
}

async fn poll(client: Client, addr: String, updates: Updates, start: Instant) {
    let mut polls = tokio::time::interval_at(start, POLL_INTERVAL);
    polls.set_missed_tick_behavior(MissedTickBehavior::Skip);
    while !updates.is_closed() {
        polls.tick().await;
        let status = client.any_status(&addr, POLL_TIMEOUT).await;
        let foreign = || format!("{addr} is not a node of raft-node, replica-node or bully-elect");
        let report = status.and_then(|status| report::of(status.json).ok_or_else(|| Error::Foreign(foreign(), None)));
        let _ = updates.send((addr.clone(), Update::Status(report.map(Box::new)))).await; // the loop ends if this fails
    }
}

/// Follows the events of a node. Events that occur between two streams are lost, and the polls then show the new state.
async fn follow(client: Client, addr: String, updates: Updates) {
    while !updates.is_closed() {
        let pause = match read_events(&client, &addr, &updates).await {
            Ok(StatusCode::OK) => POLL_INTERVAL,
            Ok(StatusCode::SERVICE_UNAVAILABLE) => POLL_TIMEOUT,
            Ok(status) => {
                tracing::debug!("{addr} answered GET /events with status {status}");
                REJECTED_PAUSE
            }
            Err(error) => {
                tracing::debug!("cannot follow the events of {addr}: {error}");
                POLL_INTERVAL
            }
        };
        tokio::time::sleep(pause).await;
    }
}

/// Forwards the events of one stream until it ends. Returns the status of the response.
async fn read_events(client: &Client, addr: &str, updates: &Updates) -> Result<StatusCode, Cause> {
    let mut stream = client.connect(addr).await?.open("/events", &[], STREAM_TIMEOUT).await?;
    let mut parser = sse::Parser::new(MAX_LINE_BYTES);
    while stream.status == StatusCode::OK
        && let Some(bytes) = stream.next(STREAM_TIMEOUT).await?
    {
        parser.push(&bytes);
        while let Some(message) = parser.next_message()? {
            if let Ok(event) = serde_json::from_str(&message.data) {
                let _ = updates.send((addr.to_owned(), Update::Event(event))).await; // fails only when the program ends
            }
        }
    }
    Ok(stream.status)
}
