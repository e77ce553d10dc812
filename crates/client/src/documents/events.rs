//! The events that clients interpret. They show any other event with its fields.

use serde::{Deserialize, Serialize};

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
    /// The role again, under its name in the status and the traces of raft-node.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub state: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pre_vote: Option<bool>,
    pub term: Option<u64>,
    pub leader: Option<Name>,
    pub reason: Option<String>,
}

impl RoleEvent {
    pub fn new(role: &str, term: u64, leader: Option<Name>, reason: &str) -> Self {
        Self { role: Some(role.into()), term: Some(term), leader, reason: Some(reason.into()), ..Self::default() }
    }
}
