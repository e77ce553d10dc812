//! The status of bully-elect.

use serde::{Deserialize, Serialize};

use super::common::{Health, Name, Standing, rows, texts};

/// The command that a node runs while it is the leader.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
#[serde(default)]
pub struct CommandState {
    /// The process id, which is also the process group id.
    pub pid: i32,
    /// The leader's term, which the command uses as a fencing token.
    pub term: u64,
}

/// The body of `/status`.
#[derive(Debug, Default, Deserialize, Serialize)]
#[serde(default, rename_all = "camelCase")]
pub struct BullyStatus {
    #[serde(flatten)]
    pub standing: Standing,
    #[serde(deserialize_with = "rows")]
    pub peers: Vec<BullyPeer>,
    /// The netbelt version.
    pub netbelt: String,
    /// The version of the peer protocol.
    pub protocol: u32,
    pub rule: String,
    pub quorum: bool,
    pub sticky: bool,
    pub heartbeat_ms: u64,
    pub timeout_ms: u64,
    pub grace_ms: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub promised: Option<Promised>,
    pub command: Option<CommandState>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub failed_runs: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub check_failure: Option<String>,
    #[serde(flatten)]
    pub health: Health,
    /// Problems that need an operator's attention even if a leader is known.
    #[serde(deserialize_with = "texts")]
    pub warnings: Vec<String>,
}

#[derive(Debug, Default, Deserialize, Serialize)]
#[serde(default, rename_all = "camelCase")]
pub struct BullyPeer {
    pub id: Option<Name>,
    /// Whether the peer sent a message within the timeout.
    pub alive: Option<bool>,
    pub addr: Option<String>,
    /// Whether this node's outgoing link to the peer is up.
    pub connected: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub round_trip_ms: Option<f64>,
}

#[derive(Debug, Default, Deserialize, Serialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Promised {
    pub term: u64,
    pub to: u64,
}
