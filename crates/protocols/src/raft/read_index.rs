//! Linearizable reads without writing the log (thesis §6.4): ReadIndex, on the leader and on followers.
//!
//! The leader records its commit index as the read index, and sends a round of heartbeats to check that it is still the leader. Once a
//! majority has acknowledged the round, a read of the state at that index is linearizable. One round serves all pending reads. A follower
//! requests the read index from the leader, and serves the read itself once it has applied the log up to that index.

use netbelt_wire::mutant;
use netbelt_wire::node_id::NodeId;
use netbelt_wire::time::Time;

use super::message::{Body, Event, Message, Round, Ticket};
use super::reads::{ReadIndexRequest, Reader};
use super::role::{Follower, Role};
use super::state::Raft;
use super::types::Index;
use crate::protocol::Effects;

impl Raft {
    /// Queues a read until the leader has confirmed its leadership. Drops the read if no leader is known.
    pub(super) fn read(&mut self, ticket: Ticket, out: &mut Effects<Self>) {
        match &mut self.role {
            Role::Leader(leader) => leader.reads.pending.push(Reader::Local(ticket)),
            Role::Follower(follower) if follower.leader.is_some() => follower.reads.pending.push(ticket),
            Role::Follower(_) | Role::PreCandidate { .. } | Role::Candidate { .. } => {
                return out.emit(Event::Dropped { tickets: vec![ticket] });
            }
        }
        Self::flush_soon(out);
    }

    /// Queues a follower's `ReadIndex` request until a majority has confirmed that this node is still the leader.
    pub(super) fn on_read_index(&mut self, from: NodeId, request_id: u64, out: &mut Effects<Self>) {
        if let Role::Leader(leader) = &mut self.role {
            leader.reads.pending.push(Reader::Follower { node: from, request_id });
            Self::flush_soon(out);
        }
    }

    /// Starts one round of heartbeats for all pending reads, to confirm the leadership. Returns false if no reads are pending. Also returns
    /// false until this leader has committed an entry in its term, because its commit index may be stale before then (Raft §8).
    pub(super) fn open_read_round(&mut self) -> bool {
        let Role::Leader(leader) = &mut self.role else { return false };
        let reads = &mut leader.reads;
        let knows_commit = self.commit_index >= leader.first_of_term || mutant!("read_before_first_commit");
        if reads.pending.is_empty() || !knows_commit {
            return false;
        }
        reads.round = Round(reads.round.0 + 1);
        reads.rounds.push_back((reads.round, self.commit_index, std::mem::take(&mut reads.pending)));
        true
    }

    /// Serves the reads for which a majority has confirmed that this node is still the leader.
    pub(super) fn confirm_reads(&mut self, out: &mut Effects<Self>) {
        let Role::Leader(leader) = &mut self.role else { return };
        let reads = &mut leader.reads;
        if reads.rounds.is_empty() {
            return;
        }
        let round = |id| {
            if id == self.config.id {
                reads.round
            } else {
                leader.progress.get(&id).map_or(Round(0), |progress| progress.round)
            }
        };
        let confirmed = self.log.configuration().reached_by_majority(round).expect("a leader's cluster has voters");
        let mut followers = Vec::new();
        let confirmed = if mutant!("read_without_majority") { reads.round } else { confirmed };
        while let Some((_, index, readers)) = reads.rounds.pop_front_if(|(round, _, _)| *round <= confirmed) {
            let mut local = Vec::new();
            for reader in readers {
                match reader {
                    Reader::Local(ticket) => local.push(ticket),
                    Reader::Follower { node, request_id } => followers.push((node, request_id, index)),
                }
            }
            if !local.is_empty() {
                self.pending_reads.push((index, local));
            }
        }
        self.serve_reads(out);
        for (node, request_id, index) in followers {
            self.send_empty_append(node, out); // Send the commit index, so that the follower can apply up to `index`.
            self.send(node, Body::ReadIndexIs { question: request_id, index }, out);
        }
    }

    /// On a follower, sends one read index request to the leader for all pending reads.
    pub(super) fn request_read_index(&mut self, now: Time, out: &mut Effects<Self>) {
        let Role::Follower(follower) = &mut self.role else { return };
        let (Some((leader, _)), reads) = (follower.leader, &mut follower.reads) else { return };
        if reads.pending.is_empty() {
            return;
        }
        let request_id = self.next_read_request_id;
        self.next_read_request_id = request_id.wrapping_add(1);
        reads.in_flight.push_back(ReadIndexRequest {
            request_id,
            sent_at: now,
            tickets: std::mem::take(&mut reads.pending),
        });
        self.send(leader, Body::ReadIndex { question: request_id }, out);
    }

    pub(super) fn on_read_index_response(&mut self, request_id: u64, index: Index, out: &mut Effects<Self>) {
        let Role::Follower(follower) = &mut self.role else { return };
        let reads = &mut follower.reads;
        let Some(place) = reads.in_flight.iter().position(|request| request.request_id == request_id) else { return };
        let request = reads.in_flight.remove(place).expect("it was found there");
        self.pending_reads.push((self.safe_read_index(index), request.tickets));
        self.serve_reads(out);
    }

    /// Serves each read once the log is applied up to its read index. This works in any role, because a confirmed read index stays valid.
    pub(super) fn serve_reads(&mut self, out: &mut Effects<Self>) {
        for (_, tickets) in self
            .pending_reads
            .extract_if(.., |(index, _)| *index <= self.last_applied || mutant!("follower_read_does_not_wait"))
        {
            out.emit(Event::ReadReady { tickets });
        }
    }

    /// Repeats all read index requests on a new connection to the leader. With a long election timeout, their retry would come too late.
    pub(super) fn resend_read_index_requests(&self, peer: NodeId, out: &mut Effects<Self>) {
        if let Role::Follower(Follower { leader: Some((leader, _)), reads }) = &self.role
            && *leader == peer
        {
            for request in &reads.in_flight {
                self.send(peer, Body::ReadIndex { question: request.request_id }, out);
            }
        }
    }

    /// Repeats the read index requests that got no response in time. They keep their ids, so that a slow response still counts.
    pub(super) fn retry_read_index_requests(&mut self, now: Time, out: &mut Effects<Self>) {
        let term = self.term();
        let Role::Follower(Follower { leader: Some((leader, _)), reads }) = &mut self.role else { return };
        for request in &mut reads.in_flight {
            if now.since(request.sent_at) > self.patience.response_time(*leader) {
                request.sent_at = now;
                out.send(*leader, Message { term, body: Body::ReadIndex { question: request.request_id } });
            }
        }
    }
}
