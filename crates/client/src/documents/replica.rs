//! The status of replica-node.

use serde::{Deserialize, Serialize};

use super::common::{Health, Standing, Transfer, rows, texts};

/// The body of `/status`.
#[derive(Debug, Default, Deserialize, Serialize)]
#[serde(default, rename_all = "camelCase")]
pub struct ReplicaStatus {
    #[serde(flatten)]
    pub standing: Standing,
    pub leader_addr: Option<String>,
    pub total_keys: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub data_bytes: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max_data_bytes: Option<u64>,
    pub keys: Vec<String>,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub keys_truncated: bool,
    /// Offset of the last entry that reads can see.
    pub offset: Option<u64>,
    /// Offset of the last entry in this node's log.
    pub last_offset: Option<u64>,
    /// The lag of each follower. Only the leader reports it.
    #[serde(deserialize_with = "rows")]
    pub lag: Vec<Lag>,
    /// This node's lag behind the leader. `None` on the leader.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub behind: Option<Behind>,
    /// The progress of a full copy to this node.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub transfer: Option<Transfer>,
    pub guarantee: String,
    /// The netbelt version.
    pub netbelt: String,
    /// The version of the peer protocol.
    pub protocol: u32,
    /// Always true. The published schema has it.
    pub skips_versions: bool,
    pub rule: String,
    pub sticky: bool,
    pub replication: String,
    pub min_replicas: usize,
    pub lag_timeout_ms: Option<u64>,
    pub heartbeat_ms: u64,
    pub election_timeout_ms: [u64; 2],
    /// The nodes that must store a write before the leader acknowledges it. Set only with `sync` replication.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub in_sync: Option<Vec<String>>,
    #[serde(deserialize_with = "rows")]
    pub peers: Vec<ReplicaPeer>,
    /// Number of writes that this node has rolled back since it started.
    pub rejected_writes: Option<u64>,
    #[serde(flatten)]
    pub health: Health,
    /// A split-brain warning. Set if this node became the leader without a vote and is not connected to a majority.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub warning: Option<String>,
    /// Problems that need an operator's attention, but do not stop the node from serving requests.
    #[serde(deserialize_with = "texts")]
    pub warnings: Vec<String>,
}

#[derive(Debug, Default, Deserialize, Serialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Lag {
    pub id: String,
    pub entries: Option<u64>,
    pub bytes: u64,
    pub ms: Option<u64>,
    pub in_sync: bool,
    /// Whether the follower is receiving a full copy of the leader's data.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub resyncs: bool,
}

#[derive(Debug, Default, Deserialize, Serialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Behind {
    pub entries: u64,
    pub bytes: u64,
    pub ms: Option<u64>,
}

#[derive(Debug, Default, Deserialize, Serialize)]
#[serde(default, rename_all = "camelCase")]
pub struct ReplicaPeer {
    /// `None` if the peer has not reported its name yet.
    pub id: Option<String>,
    pub addr: Option<String>,
    /// Whether the peer sent a message within the election timeout.
    pub alive: Option<bool>,
    /// Whether this node's outgoing link to the peer is up.
    pub connected: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub round_trip_ms: Option<f64>,
    /// The progress of a full copy to the peer.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub transfer: Option<Transfer>,
}
