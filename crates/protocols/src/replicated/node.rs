//! The state of a replicated node and its accessors.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::application::Application;
use super::forwards::ForwardsSeen;
use super::message::{Administration, Query, RequestId, Timer};
use super::snapshots::Snapshots;
use crate::deadlines::Deadlines;
use crate::kv::{EncodedRequest, State};
use crate::memory::Limits;
use crate::node_id::NodeId;
use crate::protocol::{Effects, Time};
use crate::raft::{Index, Position, Raft, Term, Ticket};

/// Statistics since the node started, for operators.
#[derive(Clone, Copy, Debug, Default)]
pub struct Counters {
    /// Number of writes that this node has proposed to Raft, including the writes that followers forwarded to this node.
    pub proposals: u64,
    /// Read requests that this node received.
    pub reads: u64,
    /// Writes this node forwarded to the leader.
    pub forwarded: u64,
}

/// A Raft node together with the state that it replicates.
#[derive(Debug)]
pub struct Replicated<A: Application> {
    pub(super) raft: Raft,
    pub(super) state: A,
    pub(super) requests: BTreeMap<RequestId, Request>,
    /// Maps each request that waits for a result from Raft to its sender. A write moves to the field `proposed` once it is in the log.
    pub(super) tickets: BTreeMap<Ticket, Origin>,
    pub(super) next_ticket: u64,
    /// Uncommitted writes that this node appended as the leader. A write is removed when any entry at its index is committed.
    pub(super) proposed: BTreeMap<Index, (Position, Origin)>,
    pub(super) forwards: ForwardsSeen,
    pub(super) snapshots: Snapshots<A>,
    pub(super) deadlines: Deadlines<Timer>,
    pub(super) raft_effects: Effects<Raft>,
    pub(super) counters: Counters,
    pub(super) ready: UpgradeReadiness,
    pub(super) limits: Limits,
    pub(super) catch_up: CatchUp,
    pub(super) duties: Duties,
}

/// How far a node must apply the log before it is ready for clients.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum CatchUp {
    Unknown,
    To(Index),
    Done,
}

#[derive(Debug)]
pub(super) struct Request {
    pub(super) work: Work,
    pub(super) deadline: Time,
    pub(super) stage: Stage,
    /// True if an earlier attempt of this request may have succeeded. An error response must then not claim that nothing changed.
    pub(super) may_be_done: bool,
    /// True if the write was forwarded with a tag, so that this node's own log shows its outcome.
    pub(super) is_tagged: bool,
}

impl Request {
    /// Returns true if the request is a write with a client session. Such a write is safe to retry.
    pub(super) fn has_session(&self) -> bool {
        matches!(&self.work, Work::Write(request) if request.has_session())
    }

    /// Returns true if the request may change the store or the cluster.
    pub(super) const fn is_write(&self) -> bool {
        matches!(self.work, Work::Write(_) | Work::Administer(_))
    }
}

/// The operation that a pending request must perform.
#[derive(Debug)]
pub(super) enum Work {
    Write(EncodedRequest),
    Administer(Administration),
    Read(Query),
    /// A request of data format 3 that only reads.
    Look(EncodedRequest),
    OpenView,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Stage {
    /// The request waits until a leader is known. If `after` holds a term, the request waits for a leader of a later term.
    Waiting { after: Option<Term> },
    /// Submitted to Raft, but not appended to the log.
    InRaft,
    /// Appended to the log.
    Proposed,
    /// Forwarded to the leader of this term.
    Forwarded(Term),
}

/// The sender of a request. The response goes back to this sender.
#[derive(Clone, Copy, Debug)]
pub(super) enum Origin {
    /// The node created the request itself, and needs no response.
    Internal,
    Local(RequestId),
    Peer {
        node: NodeId,
        id: RequestId,
        term: Term,
    },
}

/// The state of the module `duties`.
#[derive(Debug, Default)]
pub(super) struct Duties {
    /// The term in which this node has applied its own no-op, and so all older entries.
    pub(super) leads_in: Option<Term>,
    /// Whether this node was such a leader after the previous step.
    pub(super) was_leading: bool,
    /// The lease clock after the previous step.
    pub(super) clock: Duration,
    /// No earlier than the proposal of the latest tick.
    pub(super) ticked_at: Time,
    pub(super) is_tick_in_flight: bool,
    /// The limit of the history that this leader has proposed.
    pub(super) proposed_limit: Option<u64>,
    /// The latest commit index that was sent to each follower.
    pub(super) sent_commit: BTreeMap<NodeId, Index>,
    /// The followers whose clients wait for the latest commit.
    pub(super) waiting: Vec<NodeId>,
    pub(super) announced_at: Time,
}

/// A cluster that an older netbelt version created is upgraded only when all members support the upgrade (see `cluster_init`). This struct
/// lists the members that have reported their support to the leader of `term`.
#[derive(Debug, Default)]
pub(super) struct UpgradeReadiness {
    pub(super) term: Term,
    pub(super) members: BTreeSet<NodeId>,
    pub(super) proposed: bool,
}

impl<A: Application> Replicated<A> {
    /// Creates a node from a recovered Raft log. `state` is the content of the log's snapshot. The node applies the later entries once they
    /// are committed.
    pub(super) fn new(raft: Raft, state: A, snapshots: Snapshots<A>) -> Self {
        Self {
            forwards: ForwardsSeen::since(raft.hard_state().current_term),
            raft,
            state,
            snapshots,
            requests: BTreeMap::new(),
            tickets: BTreeMap::new(),
            next_ticket: 0,
            proposed: BTreeMap::new(),
            deadlines: Deadlines::on(Timer::Deadline),
            raft_effects: Effects::new(),
            counters: Counters::default(),
            ready: UpgradeReadiness::default(),
            limits: Limits::default(),
            catch_up: CatchUp::Unknown,
            duties: Duties::default(),
        }
    }

    pub const fn raft(&self) -> &Raft {
        &self.raft
    }

    #[doc(hidden)]
    pub const fn application(&self) -> &A {
        &self.state
    }

    pub const fn counters(&self) -> Counters {
        self.counters
    }

    /// Returns the number of pending local requests.
    pub fn requests_in_hand(&self) -> usize {
        self.requests.len()
    }

    /// Returns the key-value store, if it has switched to data format 3.
    pub(super) fn switched(&self) -> Option<&State> {
        self.state.as_store().filter(|state| state.is_switched())
    }

    pub(super) fn take_ticket(&mut self, origin: Origin) -> Ticket {
        let ticket = Ticket(self.next_ticket);
        self.next_ticket += 1;
        self.tickets.insert(ticket, origin);
        ticket
    }
}
