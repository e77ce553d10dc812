//! Queues of pending linearizable reads. The protocol is in [`read_index`](super).

use std::collections::VecDeque;

use netbelt_wire::node_id::NodeId;
use netbelt_wire::time::Time;

use super::message::{Round, Ticket};
use super::types::Index;

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct LeaderReads {
    /// Number of the latest round of heartbeats that was sent to confirm reads.
    pub(super) round: Round,
    /// Reads that wait for the next round of heartbeats.
    pub(super) pending: Vec<Reader>,
    /// Rounds of heartbeats that no majority has acknowledged yet, oldest first. Each entry holds the round's number, the commit index when
    /// the round started, and the reads that wait for the round.
    pub(super) rounds: VecDeque<(Round, Index, Vec<Reader>)>,
}

/// The requester of a read index.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Reader {
    Local(Ticket),
    Follower { node: NodeId, request_id: u64 },
}

impl LeaderReads {
    /// Removes all waiting reads, and returns the ids of those that this node's own clients requested. The reads that followers forwarded
    /// are dropped, because a follower cancels its reads when the leader changes.
    pub(super) fn take_local(&mut self) -> Vec<Ticket> {
        let waiting = self.rounds.drain(..).flat_map(|(_, _, readers)| readers).chain(self.pending.drain(..));
        waiting
            .filter_map(|reader| match reader {
                Reader::Local(ticket) => Some(ticket),
                Reader::Follower { .. } => None,
            })
            .collect()
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct FollowerReads {
    /// Reads for which no read index has been requested yet.
    pub(super) pending: Vec<Ticket>,
    /// Read index requests that the leader has not responded to yet, oldest first.
    pub(super) in_flight: VecDeque<ReadIndexRequest>,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct ReadIndexRequest {
    pub(super) request_id: u64,
    pub(super) sent_at: Time,
    pub(super) tickets: Vec<Ticket>,
}

impl FollowerReads {
    pub(super) fn take_all(&mut self) -> Vec<Ticket> {
        let in_flight = self.in_flight.drain(..).flat_map(|request| request.tickets);
        self.pending.drain(..).chain(in_flight).collect()
    }
}
