//! One task per node, which polls `/status` and follows `/events`. A node that hangs does not delay the other nodes.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use hyper::StatusCode;
use serde_json::Value;
use tokio::sync::mpsc;
use tokio::time::{Instant, MissedTickBehavior};
use tokio_util::sync::{CancellationToken, DropGuard};

use super::report::Report;
use crate::http::client::Client;
use crate::tools::node_status::{self, StatusError};
use crate::wire::sse;

pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(250);
pub(super) const POLL_TIMEOUT: Duration = Duration::from_secs(1);
/// Time before `/events` is requested again from a node that rejected the request. An upgrade may add the route.
const REJECTED_PAUSE: Duration = Duration::from_secs(10);
/// A stream that is silent for this time is opened again. Nodes send a keep-alive message much more often.
const STREAM_TIMEOUT: Duration = Duration::from_secs(60);
/// Maximum length of a line of an event stream. The events of a node have a few hundred bytes.
const MAX_LINE_BYTES: usize = 64 << 10;
const SERVER: &str = "node of netbelt";

pub(super) enum Update {
    /// The result of a poll. The error describes why the poll failed.
    Status(Result<Box<Report>, StatusError>),
    Event(Value),
}

type Updates = mpsc::Sender<(String, Update)>;

pub(super) struct Probes {
    updates: Updates,
    /// Time of the first poll. All nodes are polled at the same instants, so that their values can be compared.
    start: Instant,
    tasks: BTreeMap<String, DropGuard>,
}

impl Probes {
    pub(super) const fn new(updates: Updates, start: Instant) -> Self {
        Self { updates, start, tasks: BTreeMap::new() }
    }

    /// Starts and stops tasks, so that exactly the nodes at `addrs` are probed.
    pub(super) fn set<'a>(&mut self, addrs: impl Iterator<Item = &'a str>) {
        let addrs: BTreeSet<_> = addrs.collect();
        self.tasks.retain(|addr, _| addrs.contains(addr.as_str()));
        for addr in addrs {
            self.tasks.entry(addr.to_owned()).or_insert_with(|| {
                let stop = CancellationToken::new();
                let (addr, updates) = (addr.to_owned(), self.updates.clone());
                tokio::spawn(stop.clone().run_until_cancelled_owned(follow(addr.clone(), updates.clone())));
                tokio::spawn(stop.clone().run_until_cancelled_owned(poll(addr, updates, self.start)));
                stop.drop_guard()
            });
        }
    }
}

async fn poll(addr: String, updates: Updates, start: Instant) {
    let mut polls = tokio::time::interval_at(start, POLL_INTERVAL);
    polls.set_missed_tick_behavior(MissedTickBehavior::Skip);
    let mut connection = None;
    while !updates.is_closed() {
        polls.tick().await;
        let status = node_status::fetch_again(&mut connection, &addr, SERVER, POLL_TIMEOUT).await;
        let is_foreign = || StatusError::new(format!("{addr} is not a node of raft-node, replica-node or bully-elect"));
        let report = status.and_then(|status| Report::of(&status).ok_or_else(is_foreign));
        let _ = updates.send((addr.clone(), Update::Status(report.map(Box::new)))).await; // the loop ends if this fails
    }
}

/// Follows the events of a node. Events that occur between two streams are lost, and the polls then show the new state.
async fn follow(addr: String, updates: Updates) {
    while !updates.is_closed() {
        let pause = match read_events(&addr, &updates).await {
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
async fn read_events(addr: &str, updates: &Updates) -> Result<StatusCode, Box<dyn std::error::Error + Send + Sync>> {
    let mut stream = Client::connect(addr, SERVER).await?.open("/events", &[], STREAM_TIMEOUT).await?;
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
