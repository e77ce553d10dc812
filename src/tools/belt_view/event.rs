//! The events of the view, each with a sentence for people and fields for programs.

use std::time::{Duration, SystemTime};

use serde::Serialize;
use serde_json::{Map, Value, json};

use super::report::{self, Role};

/// A point in time, measured with the monotonic clock from the start of the program.
#[derive(Clone, Copy, Debug)]
pub(super) struct Moment {
    pub(super) start: SystemTime,
    pub(super) elapsed: Duration,
}

impl Moment {
    pub(super) fn time_us(self) -> u64 {
        self.elapsed.as_micros() as u64
    }

    pub(super) fn timestamp(self) -> String {
        humantime::format_rfc3339_millis(self.start + self.elapsed).to_string()
    }
}

#[derive(Clone, Debug, Serialize)]
pub(super) struct Event {
    pub(super) event: String,
    pub(super) time_us: u64,
    pub(super) ts: String,
    pub(super) node: String,
    #[serde(flatten)]
    fields: Map<String, Value>,
    pub(super) text: String,
}

impl Event {
    pub(super) fn role(now: Moment, node: &str, role: &Role, reason: Option<&str>) -> Self {
        let Role { name, term, leader } = role;
        let fact = match (name.as_str(), leader) {
            ("leader", _) => format!("{node} leads term {term}"),
            ("candidate", _) => format!("{node} asks for votes"),
            ("follower", Some(leader)) => format!("{node} follows {leader} in term {term}"),
            ("follower", None) => format!("{node} has no leader in term {term}"),
            (other, _) => format!("{node} is {other} in term {term}"),
        };
        // The sentence about a follower omits the reason, because the sentence about its leader has it.
        let text = match reason.filter(|_| role.is_leader() || leader.is_none()) {
            Some(reason) => format!("{fact}: {}", explain(reason)),
            None => fact,
        };
        Self::new("role", now, node, json!({ "state": name, "term": term, "leader": leader, "reason": reason }), text)
    }

    pub(super) fn down(now: Moment, node: &str, why: &str) -> Self {
        Self::new("down", now, node, json!({ "why": why }), format!("{node} does not answer: {why}"))
    }

    pub(super) fn up(now: Moment, node: &str) -> Self {
        Self::new("up", now, node, json!({}), format!("{node} answers again"))
    }

    pub(super) fn skipped(now: Moment, node: &str, count: usize) -> Self {
        let text = format!("{node} sent too many events: {count} are not shown");
        Self::new("skipped", now, node, json!({ "count": count }), text)
    }

    /// Converts an event of a node's stream, other than `role`. Returns `None` if the event has no name.
    pub(super) fn from_stream(now: Moment, node: &str, event: &Value) -> Option<Self> {
        let name = report::text(&event["event"])?;
        let peer = report::text(&event["peer"]).unwrap_or_default();
        let (name, fields, text) = match name.as_str() {
            "peer_up" => ("peer_up", json!({ "peer": peer }), format!("{node} has contact with {peer}")),
            "peer_down" => ("peer_down", json!({ "peer": peer }), format!("{node} lost contact with {peer}")),
            _ => ("other", json!({ "name": name }), format!("{node} reports {name}: {}", facts(event))),
        };
        Some(Self::new(name, now, node, fields, text))
    }

    fn new(event: &str, now: Moment, node: &str, fields: Value, text: String) -> Self {
        let fields = if let Value::Object(fields) = fields { fields } else { Map::new() };
        Self {
            event: event.to_owned(),
            time_us: now.time_us(),
            ts: now.timestamp(),
            node: node.to_owned(),
            fields,
            text,
        }
    }
}

/// Formats the fields of an event, without its name.
fn facts(event: &Value) -> String {
    let fields = event.as_object().into_iter().flatten().filter(|(name, _)| *name != "event");
    let facts: Vec<_> = fields.map(|(name, value)| format!("{name} {value}")).collect();
    report::shortened(&facts.join(", "))
}

/// Returns the reason for a change of role in words. An unknown reason stays as it is.
pub(super) fn explain(reason: &str) -> &str {
    match reason {
        "start" => "the node started and found no leader",
        "heartbeat-timeout" => "no heartbeat arrived from the previous leader",
        "no-leader" | "no-coordinator" => "no other node became the leader in time",
        "handed-over" => "the previous leader handed over",
        "resigned" => "the previous leader resigned",
        "promoted" => "an operator promoted the node",
        "higher-term" => "another node has a higher term",
        "other-leader" => "another node leads",
        "lost-majority" | "lost-quorum" => "the leader lost contact with the majority",
        "disk-stalled" => "the disk of the leader stalled",
        "removed" => "the leader was removed from the cluster",
        "behind" => "another node has newer writes",
        "state-differs" => "the data of the leader differs from that of the majority",
        "higher-id-started" => "a node with a higher id started",
        "lower-id-started" => "a node with a lower id started",
        "higher-id-asked" => "a node with a higher id started an election",
        "lower-id-asked" => "a node with a lower id started an election",
        "command-lost" => "the command of the leader failed",
        other => other,
    }
}
