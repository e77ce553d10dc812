//! The status of bully-elect.

use std::net::IpAddr;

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

/// How well a node can serve, from the best to the worst.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Deserialize, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Fitness {
    Healthy,
    /// Its check fails, or it is a standby.
    Failing,
    /// It cannot use the interface of an address.
    NoCarrier,
    /// It has neither a command nor an address, or it is stopping.
    #[default]
    TieBreaker,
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
    /// 0.8.0 does not send it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub fitness: Option<Fitness>,
    /// The floating addresses that the node holds now, if it has any.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub addresses: Option<Vec<IpAddr>>,
    /// True if the node leads, holds its addresses, and runs a command that has passed its check.
    pub serves: bool,
    /// False if the node reaches no majority, or may not vote yet. 0.8.0 does not send it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub electable: Option<bool>,
    /// True if the node asks a lower-ranked leader to step down.
    pub takes_over: bool,
    #[serde(flatten)]
    pub health: Health,
    /// Problems that need an operator's attention even if a leader is known.
    #[serde(deserialize_with = "texts")]
    pub warnings: Vec<String>,
}

impl BullyStatus {
    /// Returns the node's fitness as a successor. One failed check counts, because the cause may be the one that has hit the leader.
    pub fn rank(&self) -> Fitness {
        let of_old_node = if self.failed_runs.is_some() { Fitness::Healthy } else { Fitness::TieBreaker };
        let fitness = self.fitness.unwrap_or(of_old_node);
        if self.check_failure.is_some() { fitness.max(Fitness::Failing) } else { fitness }
    }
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
