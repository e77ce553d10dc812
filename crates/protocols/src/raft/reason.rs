//! The reasons for which a node changes its role. They are for operators, and do not affect the protocol.

use std::hash::{Hash, Hasher};

/// The reason for a node's latest change of role or leader. A node that wins an election keeps the reason for which it started the
/// election.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reason {
    /// The node has started and has not found a leader.
    Start,
    /// No message arrived from the leader for an election timeout.
    HeartbeatTimeout,
    /// No node became the leader within an election timeout.
    NoLeader,
    /// The leader asked this node to take over.
    HandedOver,
    /// A message from a new leader arrived.
    LeaderHeard,
    /// A message with a higher term arrived.
    HigherTerm,
    /// This leader had no response from a majority in time, to its heartbeats or to its entries.
    LostMajority,
    /// The disk of this leader has stalled.
    DiskStalled,
    /// This leader was removed from the cluster.
    Removed,
}

impl Reason {
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Start => "start",
            Self::HeartbeatTimeout => "heartbeat-timeout",
            Self::NoLeader => "no-leader",
            Self::HandedOver => "handed-over",
            Self::LeaderHeard => "leader-heard",
            Self::HigherTerm => "higher-term",
            Self::LostMajority => "lost-majority",
            Self::DiskStalled => "disk-stalled",
            Self::Removed => "removed",
        }
    }
}

/// Hashes nothing, so that the model checker treats nodes that differ only in the reason as equal.
impl Hash for Reason {
    fn hash<H: Hasher>(&self, _: &mut H) {}
}
