//! Converts the `/status` of raft-node, replica-node and bully-elect into one form. Fields that older nodes lack are optional.

use serde_json::Value;

use crate::command::{args, escape};
use crate::quorum::majority;

/// Maximum number of nodes that are shown.
pub(super) const MAX_NODES: usize = 64;
/// Maximum number of characters that are kept of a text from a node.
const MAX_TEXT_CHARS: usize = 300;
/// Maximum number of warnings that are kept of a node.
const MAX_WARNINGS: usize = 8;

#[derive(Clone, Debug)]
pub(super) struct Report {
    pub(super) tool: &'static str,
    pub(super) id: String,
    pub(super) cluster_id: Option<String>,
    pub(super) role: Role,
    /// Index of the last committed entry. bully-elect has no log.
    pub(super) commit: Option<u64>,
    /// All members of the cluster, including this node.
    pub(super) members: Vec<Member>,
    /// Number of voters that the cluster needs to work.
    pub(super) quorum_size: usize,
    /// False if the node cannot work even with a leader, for example because its disk has stalled.
    pub(super) is_healthy: bool,
    /// The node's warnings, and the reason why it is not healthy.
    pub(super) problems: Vec<String>,
    pub(super) leader_for_ms: Option<u64>,
    pub(super) election_reason: Option<String>,
    pub(super) last_fsync_us: Option<u64>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Role {
    pub(super) name: String,
    pub(super) term: u64,
    pub(super) leader: Option<String>,
}

#[derive(Clone, Debug)]
pub(super) struct Member {
    /// `None` if the member has not reported its name yet.
    pub(super) id: Option<String>,
    /// `None` if the status has no valid address for the member.
    pub(super) addr: Option<String>,
    pub(super) is_voter: bool,
    /// Index of the last entry that the member has, as far as the leader knows.
    pub(super) match_index: Option<u64>,
}

impl Report {
    /// Returns `None` if `status` does not come from one of the three tools.
    pub(super) fn of(status: &Value) -> Option<Self> {
        let tool = [("commitIndex", "raft-node"), ("guarantee", "replica-node"), ("quorum", "bully-elect")];
        let (_, tool) = tool.into_iter().find(|(field, _)| status.get(field).is_some())?;
        let (id, members) = (text(&status["nodeId"])?, members(status));
        let health = text(&status["health"]).filter(|health| health != "ok" && !health.starts_with("no leader"));
        let warnings = list(&status["warnings"]).take(MAX_WARNINGS).filter_map(text);
        Some(Self {
            tool,
            id,
            cluster_id: text(&status["clusterId"]),
            role: Role::of(status, "leaderId")?,
            commit: status["commitIndex"].as_u64().or(status["offset"].as_u64()),
            is_healthy: health.is_none(),
            quorum_size: quorum_size(status, members.iter().filter(|member| member.is_voter).count()),
            members,
            problems: health.into_iter().chain(warnings).collect(),
            leader_for_ms: status["leaderForMs"].as_u64(),
            election_reason: text(&status["electionReason"]),
            last_fsync_us: status["lastFsyncUs"].as_u64(),
        })
    }

    pub(super) fn member(&self, id: &str) -> Option<&Member> {
        self.members.iter().find(|member| member.id.as_deref() == Some(id))
    }
}

impl Role {
    /// Reads the role from a status or an event. `leader_field` is the field that names the leader.
    pub(super) fn of(json: &Value, leader_field: &str) -> Option<Self> {
        let name = text(&json["role"]).or_else(|| text(&json["state"]))?;
        Some(Self { name, term: json["term"].as_u64()?, leader: text(&json[leader_field]) })
    }

    pub(super) fn is_leader(&self) -> bool {
        self.name == "leader"
    }
}

/// Returns a string or a number from a node as a short text without control characters.
pub(super) fn text(value: &Value) -> Option<String> {
    match value {
        Value::String(text) => Some(shortened(text)),
        Value::Number(number) => Some(number.to_string()),
        Value::Null | Value::Bool(_) | Value::Array(_) | Value::Object(_) => None,
    }
}

pub(super) fn shortened(text: &str) -> String {
    let end = text.char_indices().nth(MAX_TEXT_CHARS).map_or(text.len(), |(end, _)| end);
    escape::escaped(&text[..end]).into_owned()
}

fn list(value: &Value) -> impl Iterator<Item = &Value> {
    value.as_array().into_iter().flatten()
}

/// raft-node lists all `members`. The other tools list their `peers`, and their leader reports the `lag` of each peer.
fn members(status: &Value) -> Vec<Member> {
    let member = |row: &Value| {
        let lag = list(&status["lag"]).find(|lag| lag["id"] == row["id"]).and_then(|lag| lag["entries"].as_u64());
        let from_lag = status["lastOffset"].as_u64().zip(lag).map(|(last, lag)| last.saturating_sub(lag));
        Member {
            id: text(&row["id"]),
            addr: text(&row["addr"]).and_then(|addr| args::node_address(&addr).ok()),
            is_voter: row["voter"] != false,
            match_index: row["matchIndex"].as_u64().or(from_lag),
        }
    };
    let itself = Member { id: text(&status["nodeId"]), addr: None, is_voter: true, match_index: None };
    let itself = status["peers"].is_array().then_some(itself);
    let listed = list(&status["members"]).chain(list(&status["peers"])).map(member);
    itself.into_iter().chain(listed).take(MAX_NODES).collect()
}

fn quorum_size(status: &Value, voters: usize) -> usize {
    let needs_majority = status["members"].is_array() || status["quorum"] == true || status["rule"] == "vote";
    let to_elect = if needs_majority { majority(voters) } else { 1 };
    let needs_copies = status["replication"] != "async" || !status["lagTimeoutMs"].is_null();
    let copies = status["minReplicas"].as_u64().filter(|_| needs_copies).unwrap_or(0);
    to_elect.max(copies.min(MAX_NODES as u64) as usize + 1)
}
