//! The events of the view, each with a sentence for people and fields for programs.

use std::time::{Duration, SystemTime};

use serde::Serialize;
use serde_json::{Value, json};

use super::report::{self, Role};
use crate::documents::NodeEvent;

#[derive(Clone, Copy, Debug)]
pub(super) struct Moment {
    pub(super) wall_clock: SystemTime,
    /// Time since the start of the program, on the monotonic clock.
    pub(super) elapsed: Duration,
}

impl Moment {
    pub(super) fn time_us(self) -> u64 {
        self.elapsed.as_micros() as u64
    }

    pub(super) fn timestamp(self) -> String {
        humantime::format_rfc3339_millis(self.wall_clock).to_string()
    }
}

#[derive(Clone, Debug, Serialize)]
pub struct Event {
    pub event: String,
    pub time_us: u64,
    pub ts: String,
    pub node: String,
    /// `None` if the node is known only by its address.
    #[serde(rename = "nodeId")]
    node_id: Option<String>,
    #[serde(flatten)]
    fields: Value,
    pub text: String,
}

impl Event {
    pub(super) fn role(now: Moment, node: &str, role: &Role, reason: Option<&str>) -> Self {
        let Role { name, term, leader } = role;
        let fact = match (name.as_str(), leader) {
            ("leader", _) => format!("leads term {term}"),
            ("candidate", _) => "starts an election".to_owned(),
            ("follower", Some(leader)) => format!("follows {} in term {term}", spoken(leader)),
            ("follower", None) => format!("has no leader in term {term}"),
            (other, _) => format!("is {other} in term {term}"),
        };
        // The sentence about a follower omits the reason, because the sentence about its leader has it.
        let fact = match reason {
            Some(reason) if name == "leader" || leader.is_none() => format!("{fact}: {}", explain(reason)),
            _ => fact,
        };
        let fields = json!({
            "state": name, "term": term, "leader": leader, "reason": reason, "role": name, "leaderId": leader,
        });
        Self::new("role", now, node, fields, &fact)
    }

    /// Reports the role that a node has at its first answer. The node may have had this role for a long time.
    pub(super) fn first_role(now: Moment, node: &str, role: &Role) -> Self {
        let event = Self::role(now, node, role, None);
        Self { text: format!("first status: {}", event.text), ..event }
    }

    pub(super) fn down(now: Moment, node: &str, why: &str) -> Self {
        Self { text: failure_text(node, why), ..Self::new("down", now, node, json!({ "why": why }), "") }
    }

    pub(super) fn up(now: Moment, node: &str) -> Self {
        Self::new("up", now, node, json!({}), "answers again")
    }

    pub(super) fn membership(now: Moment, node: &str, is_member: bool) -> Self {
        let (event, fact) = if is_member { ("joined", "joined the cluster") } else { ("removed", "left the cluster") };
        Self::new(event, now, node, json!({}), fact)
    }

    pub(super) fn skipped(now: Moment, node: &str, count: usize) -> Self {
        let fact = format!("sent too many events: {count} are not shown");
        Self::new("skipped", now, node, json!({ "count": count }), &fact)
    }

    /// Converts an event of a node's stream, other than `role`. Returns `None` if the event has no name.
    pub(super) fn from_stream(now: Moment, node: &str, known: Option<NodeEvent>, event: &Value) -> Option<Self> {
        let name = report::shortened(event["event"].as_str()?);
        let contact = |verb, peer: String| (&*name, json!({ "peer": peer }), format!("{verb} with {}", spoken(&peer)));
        let other = |fact| ("other", json!({ "name": name }), fact);
        let (name, fields, fact) = match known {
            Some(NodeEvent::PeerUp { peer }) => contact("has contact", peer.into()),
            Some(NodeEvent::PeerDown { peer }) => contact("lost contact", peer.into()),
            Some(NodeEvent::Warning { warning: Some(warning) }) => other(format!("warns: {warning}")),
            Some(NodeEvent::Warning { warning: None }) => other("has cleared its warning".to_owned()),
            Some(NodeEvent::Role(_)) | None => other(format!("reports {name}: {}", facts(event))),
        };
        Some(Self::new(name, now, node, fields, &fact))
    }

    /// `fact` is the sentence without its subject, which is the node.
    fn new(event: &str, now: Moment, node: &str, fields: Value, fact: &str) -> Self {
        let text = format!("{} {fact}", spoken(node));
        let node_id = (!node.contains(':')).then(|| node.to_owned());
        let event = event.to_owned();
        let node = node.to_owned();
        Self { event, time_us: now.time_us(), ts: now.timestamp(), node, node_id, fields, text }
    }
}

/// Returns the name of a node for a sentence. A bare number, as `bully-elect` uses it, would read like a count.
pub(super) fn spoken(name: &str) -> String {
    if name.bytes().all(|byte| byte.is_ascii_digit()) { format!("node {name}") } else { name.to_owned() }
}

/// Describes a failed poll. If the node is known only by its address, the reason `why` already names it.
pub(super) fn failure_text(node: &str, why: &str) -> String {
    if node.contains(':') && why.contains(node) {
        why.to_owned()
    } else {
        format!("{} does not answer: {why}", spoken(node))
    }
}

/// Formats the fields of an event, without its name, node and time.
fn facts(event: &Value) -> String {
    let fields =
        event.as_object().into_iter().flatten().filter(|(name, _)| !matches!(name.as_str(), "event" | "nodeId" | "ts"));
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
        "higher-id-asked" => "a node with a higher id had no leader and started an election",
        "lower-id-asked" => "a node with a lower id had no leader and started an election",
        "command-lost" => "the command of the leader failed",
        other => other,
    }
}
