//! The status of raft-node.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::common::{Health, Transfer, rows, texts};

/// The body of `/status` and `/debug`.
#[derive(Debug, Default, Deserialize, Serialize)]
#[serde(default, rename_all = "camelCase")]
pub struct RaftStatus {
    pub node_id: String,
    /// The netbelt version.
    pub netbelt: String,
    pub data_format: u32,
    pub protocol: u32,
    pub state: String,
    /// `state` again, under the name that all nodes use.
    pub role: String,
    /// `learner` or `removed`. The `state` of these nodes is that of Raft's state machine.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub non_voter: Option<String>,
    pub term: u64,
    pub leader_id: Option<String>,
    pub voted_for: Option<String>,
    pub log_length: usize,
    pub first_index: u64,
    pub last_index: Option<u64>,
    /// Term of the last log entry. The most up-to-date node is the node with the highest `(last_term, last_index)`.
    pub last_term: Option<u64>,
    pub commit_index: Option<u64>,
    pub last_applied: u64,
    pub snapshot_index: u64,
    /// The random id of the cluster, once it is known.
    pub cluster_id: Option<String>,
    pub incarnation: String,
    #[serde(deserialize_with = "rows")]
    pub members: Vec<RaftMember>,
    /// The range that applies at the moment.
    pub election_timeout_ms: [u64; 2],
    #[serde(flatten)]
    pub health: Health,
    /// Problems that need an operator's attention, but do not stop the node from serving requests.
    #[serde(deserialize_with = "texts")]
    pub warnings: Vec<String>,
    pub keys: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub data_bytes: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max_data_bytes: Option<u64>,
    #[serde(flatten)]
    pub history: Option<HistorySpan>,
    /// The version of the key-value store.
    pub version: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub state_machine: Option<BTreeMap<String, String>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub state_machine_truncated: Option<bool>,
}

/// One member in the response to `/status` or `/members`.
#[derive(Debug, Default, Deserialize, Serialize)]
#[serde(default, rename_all = "camelCase")]
pub struct RaftMember {
    pub id: String,
    pub addr: String,
    /// The address that the member advertises to clients, if that is not `addr` and the member has connected since this node started.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub client_addr: Option<String>,
    #[serde(default = "yes")]
    pub voter: bool,
    /// Whether this node is connected to the member. `None` for this node itself.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub connected: Option<bool>,
    /// Highest index known to be replicated on the member. Only the leader reports it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub match_index: Option<u64>,
    /// The latest measured round trip to the member, while it is connected.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub round_trip_ms: Option<f64>,
    /// The progress of a snapshot to the member. The leader reports it, and so does the member itself.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub transfer: Option<Transfer>,
    /// The member's netbelt version, if known. This node does not remember it across restarts.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub netbelt: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub data_format: Option<u32>,
}

const fn yes() -> bool {
    true
}

#[derive(Clone, Copy, Debug, Deserialize, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct HistorySpan {
    /// The oldest version that can be read.
    pub oldest_version: u64,
    /// The history covers at least this time.
    pub history_seconds: u64,
    pub history_bytes: u64,
    pub max_history_bytes: u64,
}
