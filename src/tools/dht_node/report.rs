//! Prints the events of a node as text or as JSON.

use std::time::Duration;

use netbelt_base::helpers::counted;
use netbelt_cli::events::Events;
use netbelt_cli::{Failure, Output};
use netbelt_os::lock::Mutex;
use netbelt_protocols::kademlia::{Event, Family, Id, Kademlia};
use serde_json::{Value, json};
use tokio::time::Instant;

/// Minimum interval between warnings that the store is full.
const WARNING_INTERVAL: Duration = Duration::from_secs(60);

/// Prints events without ever blocking on the output.
#[derive(Debug)]
pub(super) struct Reporter {
    pub(super) events: Events,
    json: bool,
    /// Whether the text output includes every query and every chunk.
    verbose: bool,
    started: Instant,
    /// The earliest time of the next warning that the store is full.
    warn_at: Mutex<Instant>,
}

impl Reporter {
    /// Starts the thread that prints events to `output`.
    pub(super) fn start(output: &Output, verbose: bool) -> Result<Self, Failure> {
        let events = Events::of_node(output)?;
        Ok(Self {
            events,
            json: output.is_json(),
            verbose,
            started: Instant::now(),
            warn_at: Mutex::new(Instant::now()),
        })
    }

    pub(super) fn event(&self, event: &Event) {
        match event {
            Event::Bootstrapped { family, nodes } => {
                let network = network(*family);
                let nodes = *nodes;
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
            // Format this frequent event by hand, because building a JSON value takes longer than handling the query. The fields need no
            // escaping.
            Event::Queried { from, method } if self.json => {
                self.events.put(format!(r#"{{"event":"query","from":"{from}","method":"{method}"}}"#));
            }
            Event::Queried { from, method } if self.verbose => {
                self.events.put(format!("received {method} from {from}"));
            }
            Event::Full { target, from } => {
                let json = || json!({ "event": "full", "target": target.to_string(), "from": from.to_string() });
                self.detail(json, || format!("rejected {target} from {from}: a limit of the store is reached"));
                let mut warn_at = self.warn_at.lock();
                if Instant::now() >= *warn_at {
                    *warn_at = Instant::now() + WARNING_INTERVAL;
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
                    None => self.detail(json, || format!("stored {target} from {from}")), // too frequent for normal output: a large value can have a thousand chunks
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

    /// Reports that an item from the `--keep` file was stored in the DHT again.
    pub(super) fn renewed(&self, target: Id, copies: usize) {
        let json = || json!({ "event": "renewed", "target": target.to_string(), "copies": copies });
        self.put(json, || format!("stored {target} again on {}", counted(copies as u64, "node")));
    }

    /// Prints the totals since the start: a `summary` event if `interrupted` is set, and otherwise an `interval` event. `undecodable` is the
    /// number of datagrams that could not be decoded.
    pub(super) fn totals(&self, interrupted: Option<bool>, node: &Kademlia, undecodable: u64) {
        let counts = node.counts();
        let (values, announcements) = node.kept();
        let nodes = node.contacts().count();
        let queries = counts.queries;
        let malformed = counts.malformed + undecodable;
        let rejected = counts.rejected;
        let json = || {
            let mut json = json!({
                "event": "interval", "seconds": self.started.elapsed().as_secs_f64(), "queries": queries, "malformed": malformed,
                "rejected": rejected, "values": values, "announcements": announcements, "nodes": nodes,
            });
            if let Some(interrupted) = interrupted {
                json["event"] = json!("summary");
                json["interrupted"] = json!(interrupted);
            }
            json
        };
        self.put(json, || {
            format!(
                "queries: {queries}, malformed datagrams: {malformed}, values rejected for lack of room: {rejected}, stored values: {values}, \
                 announcements: {announcements}, known nodes: {nodes}"
            )
        });
    }

    /// Prints an event only with `--json` or `--verbose`.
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
