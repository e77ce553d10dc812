//! Encodes a node's events as JSON, for both stdout and `GET /events`.

use std::fmt::Display;

use netbelt_client::documents::{Name, NodeEvent, RoleEvent};
use netbelt_protocols::replica::{Event, Position};
use netbelt_wire::node_id::NodeId;
use serde_json::{Value, json};

/// Returns the name and the JSON of `event`. Returns `None` if `event` is a response or lists writes to roll back (see [`rejected`]).
pub fn of(event: &Event) -> Option<(&'static str, Value)> {
    let name = |id: &NodeId| id.as_str().to_owned();
    let common = |event: NodeEvent| Some((event.name(), json!(event)));
    let (event, json) = match event {
        Event::Answered { .. } | Event::Rejected(_) => return None,
        Event::RoleChanged { role, term, leader, reason } => {
            let event = RoleEvent::new(role.as_str(), term.0, leader.map(Name::from), reason.as_str());
            return common(NodeEvent::Role(event));
        }
        Event::Cut { fork, last, entries } => {
            ("cut", json!({ "entries": entries, "fork": position_json(*fork), "last": position_json(*last) }))
        }
        Event::InSync { nodes } => ("in_sync", json!({ "nodes": nodes.iter().map(name).collect::<Vec<_>>() })),
        Event::Resync { at, done } => ("resync", json!({ "at": position_json(*at), "done": done })),
        Event::Differs { at, own, leader } => {
            ("differs", json!({ "at": at.0, "own": own.to_string(), "leader": leader.to_string() }))
        }
        Event::PeerDown { peer } => return common(NodeEvent::PeerDown { peer: Name::from(*peer) }),
        Event::PeerUp { peer } => return common(NodeEvent::PeerUp { peer: Name::from(*peer) }),
    };
    Some((event, named(event, json)))
}

/// Builds the `rejected` event, which reports that the node has saved writes to `file`. The leader lacks them, so they get rolled back.
pub fn rejected(fork: Position, writes: usize, complete: bool, file: &dyn Display) -> Value {
    let json = json!({ "writes": writes, "fork": position_json(fork), "complete": complete, "file": file.to_string() });
    named("rejected", json)
}

/// Builds the `not_saved` event, which reports that the node must roll back writes but cannot save them to a file first.
pub fn not_saved(why: &str) -> Value {
    named("not_saved", json!({ "why": why }))
}

/// Builds the event that raises a warning, or clears it if `what` is `None`.
pub fn warning(what: Option<&str>) -> Value {
    json!(NodeEvent::Warning { warning: what.map(str::to_owned) })
}

pub(super) fn position_json(position: Position) -> Value {
    json!({ "term": position.epoch.term.0, "history": history(position), "offset": position.offset.0 })
}

/// Returns the random id of the epoch (period of leadership) of `position`, in hexadecimal. A JSON number cannot hold its 64 bits.
pub(super) fn history(position: Position) -> String {
    format!("{:016x}", position.epoch.history)
}

/// Inserts the event name as the first field of `json`.
fn named(event: &str, mut json: Value) -> Value {
    if let Some(fields) = json.as_object_mut() {
        fields.shift_insert(0, "event".to_owned(), event.into());
    }
    json
}
