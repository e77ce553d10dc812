//! What a node tells: lines for people, or JSON.

use std::io;
use std::time::Duration;

use serde_json::{Value, json};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::cli::Output;
use crate::cli::events::Events;
use crate::defaults::DRAIN;
use crate::kademlia::{Event, Family, Id, Kademlia};
use crate::tools::counted;

/// The pause between two warnings that the store is full.
const WARNING_PAUSE: Duration = Duration::from_secs(60);

/// Tells events. Never waits for whoever reads them. Cheap to clone.
#[derive(Clone, Debug)]
pub(super) struct Reporter {
    events: Events,
    json: bool,
    /// Whether people want to hear of each query and each chunk.
    verbose: bool,
    started: Instant,
    /// The earliest time of the next warning that the store is full.
    warn_at: Instant,
}

impl Reporter {
    /// For who reads `output`.
    ///
    /// # Errors
    /// When there is no thread.
    pub(super) fn start(output: &Output, verbose: bool) -> io::Result<Self> {
        // A server does not stop because nobody listens.
        let events = Events::start_on(output.stream(), CancellationToken::new())?;
        Ok(Self { events, json: output.is_json(), verbose, started: Instant::now(), warn_at: Instant::now() })
    }

    /// Of the machine.
    pub(super) fn event(&mut self, event: &Event) {
        match event {
            Event::Bootstrapped { family, nodes } => {
                let (network, nodes) = (network(*family), *nodes);
                self.put(
                    || json!({ "event": "bootstrapped", "network": network, "nodes": nodes }),
                    || format!("joined the {network} network: {} known", counted(nodes as u64, "node")),
                );
            }
            Event::Alone { family } => {
                let network = network(*family);
                self.put(
                    || json!({ "event": "alone", "network": network }),
                    || format!("disconnected from the {network} network: no known node answers"),
                );
            }
            // This is the most frequent event. Its fields need no escapes, and a JSON value would take more time than the query.
            Event::Queried { from, method } if self.json => {
                self.events.put(format!(r#"{{"event":"query","from":"{from}","method":"{method}"}}"#));
            }
            Event::Queried { from, method } if self.verbose => {
                self.events.put(format!("received {method} from {from}"));
            }
            Event::Full { target, from } => {
                let json = || json!({ "event": "full", "target": target.to_string(), "from": from.to_string() });
                self.detail(json, || format!("rejected {target} from {from}: a limit of the store is reached"));
                if Instant::now() >= self.warn_at {
                    self.warn_at = Instant::now() + WARNING_PAUSE;
                    tracing::warn!(
                        "the store is full, or has too many values from {}: this node rejects new values until others expire",
                        from.ip()
                    );
                }
            }
            Event::Kept { target, from, seq } => {
                let json =
                    || json!({ "event": "stored", "target": target.to_string(), "from": from.to_string(), "seq": seq });
                match seq {
                    Some(seq) => self.put(json, || format!("stored {target}, seq {seq}, from {from}")),
                    None => self.detail(json, || format!("stored {target} from {from}")), // a large value has a thousand
                }
            }
            Event::Expired { target } => {
                let json = || json!({ "event": "expired", "target": target.to_string() });
                self.detail(json, || format!("deleted {target}: it expired"));
            }
            Event::Renamed { endpoint, id } => {
                let json = || json!({ "event": "renamed", "id": id.to_string(), "addr": endpoint.to_string() });
                self.put(json, || {
                    format!("changed the id of this node to {id}: other nodes see it at {}", endpoint.ip())
                });
            }
            Event::Queried { .. } | Event::Found { .. } | Event::Stored { .. } | Event::Answered { .. } => {}
        }
    }

    /// An item of `--keep` was put again.
    pub(super) fn renewed(&self, target: Id, copies: usize) {
        let json = || json!({ "event": "renewed", "target": target.to_string(), "copies": copies });
        self.put(json, || format!("stored {target} again on {}", counted(copies as u64, "node")));
    }

    /// Prints the event `summary` or `interval`, which counts everything since the start. `undecodable` is the number of datagrams that were no
    /// messages.
    pub(super) fn totals(&self, event: &str, node: &Kademlia, undecodable: u64) {
        let (counts, (values, announcements), nodes) = (node.counts(), node.kept(), node.contacts().count());
        let (queries, malformed, rejected) = (counts.queries, counts.malformed + undecodable, counts.rejected);
        let json = || {
            json!({
                "event": event, "seconds": self.started.elapsed().as_secs_f64(), "queries": queries, "malformed": malformed,
                "rejected": rejected, "values": values, "announcements": announcements, "nodes": nodes,
            })
        };
        self.put(json, || {
            format!(
                "queries: {queries}, malformed datagrams: {malformed}, values rejected for lack of room: {rejected}, stored values: {values}, \
                 announcements: {announcements}, known nodes: {nodes}"
            )
        });
    }

    /// Waits until all is printed, a while at most.
    pub(super) async fn finish(&self) {
        if !self.events.written_within(DRAIN / 5).await {
            tracing::debug!("the last events were not printed in time");
        }
    }

    /// Tells programs, and people who want to know everything.
    fn detail(&self, json: impl FnOnce() -> Value, text: impl FnOnce() -> String) {
        if self.json || self.verbose {
            self.put(json, text);
        }
    }

    fn put(&self, json: impl FnOnce() -> Value, text: impl FnOnce() -> String) {
        self.events.put(if self.json { json().to_string() } else { text() });
    }
}

const fn network(family: Family) -> &'static str {
    match family {
        Family::V4 => "IPv4",
        Family::V6 => "IPv6",
    }
}
