//! The events that clients interpret. They show any other event with its fields.

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::common::Name;

#[derive(Debug, Deserialize, Serialize)]
#[serde(tag = "event", rename_all = "snake_case")]
pub enum NodeEvent {
    Role(RoleEvent),
    PeerUp { peer: Name },
    PeerDown { peer: Name },
    Warning { warning: Option<String> },
}

impl NodeEvent {
    pub const fn name(&self) -> &'static str {
        match self {
            Self::Role(_) => "role",
            Self::PeerUp { .. } => "peer_up",
            Self::PeerDown { .. } => "peer_down",
            Self::Warning { .. } => "warning",
        }
    }
}

#[derive(Debug, Default, Deserialize, Serialize)]
pub struct RoleEvent {
    pub role: Option<String>,
    /// The role again, under its name in the traces of raft-node.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub state: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pre_vote: Option<bool>,
    pub term: Option<u64>,
    pub leader: Option<Name>,
    pub reason: Option<String>,
    /// The leader again, under its name in the status.
    #[serde(rename = "leaderId")]
    pub leader_id: Option<Name>,
}

impl RoleEvent {
    pub fn new(role: &str, term: u64, leader: Option<Name>, reason: &str) -> Self {
        let leader_id = leader.clone();
        Self {
            role: Some(role.into()),
            term: Some(term),
            leader,
            leader_id,
            reason: Some(reason.into()),
            ..Self::default()
        }
    }
}

/// Adds the reporting node and the current time to an event.
pub fn stamped(node: impl Serialize, mut event: Value) -> Value {
    event["nodeId"] = json!(node);
    event["ts"] = json!(netbelt_base::helpers::timestamp());
    event
}
