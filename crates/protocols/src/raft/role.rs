//! The Raft roles and the state that is specific to each role.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use bytes::Bytes;
use netbelt_wire::node_id::NodeId;
use netbelt_wire::time::Time;

use super::message::{InstallSnapshot, Round, Ticket};
use super::progress::Progress;
use super::reads::{FollowerReads, LeaderReads};
use super::types::Index;

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) enum Role {
    Follower(Follower),
    PreCandidate { granted: BTreeSet<NodeId> },
    Candidate { granted: BTreeSet<NodeId> },
    Leader(Leader),
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Follower {
    /// The leader of the current term, and the time of the last message from that leader.
    pub(super) leader: Option<(NodeId, Time)>,
    pub(super) reads: FollowerReads,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Leader {
    pub(super) progress: BTreeMap<NodeId, Progress>,
    /// One for each follower that receives a snapshot.
    pub(super) pipelines: BTreeMap<NodeId, Pipeline>,
    /// Index of the first entry of this leader's term. Until this entry is committed, the leader's commit index may be stale (Raft §8).
    pub(super) first_of_term: Index,
    /// Proposals for the next batch, not yet appended to the log.
    pub(super) proposals: Vec<(Ticket, Bytes)>,
    /// The leader delays `proposals` while the previous batch of entries is uncommitted. This is the time when the delay began.
    pub(super) batch_since: Option<Time>,
    pub(super) reads: LeaderReads,
    pub(super) transfer: Option<Transfer>,
    /// The followers that may have returned on an older copy of their directory.
    pub(super) reconnected: BTreeSet<NodeId>,
}

/// The part of a snapshot transfer that follows its oldest unacknowledged chunk.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Pipeline {
    /// The other chunks in flight, oldest first.
    pub(super) later: VecDeque<InstallSnapshot>,
    /// The chunk that the application must supply.
    pub(super) wanted: Option<u64>,
    /// The first round of appends that was sent after the oldest chunk became overdue.
    pub(super) probe: Option<Round>,
    /// True if the oldest chunk was sent again, and the later ones were not.
    pub(super) has_resent: bool,
    pub(super) acknowledged_bytes: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct Transfer {
    pub(super) ticket: Ticket,
    pub(super) to: NodeId,
    /// Time at which the leadership transfer times out. Until then, the leader appends no new entries.
    pub(super) deadline: Time,
    /// True once the leader has sent `TimeoutNow` to the node `to`.
    pub(super) has_sent_timeout_now: bool,
}
