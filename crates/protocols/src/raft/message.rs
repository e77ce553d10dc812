//! The messages between Raft nodes (Raft, Figure 2), and the commands, events and timers of a node.

use bytes::Bytes;
use netbelt_wire::node_id::NodeId;

use super::configuration::{Change, Configuration, Refusal};
use super::types::{Entry, Index, Position, Term};

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Message {
    /// The sender's term. Pre-vote requests and granted pre-votes carry the term of the proposed election instead.
    pub term: Term,
    pub body: Body,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Body {
    /// Requests a vote (Raft, Figure 2, RequestVote RPC).
    RequestVote {
        ballot: Ballot,
        /// The candidate's last entry.
        last: Position,
        /// True in a leadership transfer. The receiver then votes even if it is still in contact with a leader (thesis §4.2.3).
        transfer: bool,
    },
    /// The response to [`Body::RequestVote`].
    Vote {
        /// Whether the request was for a vote or a pre-vote.
        ballot: Ballot,
        granted: bool,
    },
    /// Replicates entries (Raft, Figure 2, AppendEntries RPC). An append without entries serves as a heartbeat.
    Append(Append),
    /// The response to [`Body::Append`].
    Appended {
        /// The `round` of the `Append` message that this response answers.
        round: Round,
        outcome: AppendOutcome,
    },
    /// A heartbeat that the leader sends while a disk write delays its `Append` messages. It carries no information about the log.
    Heartbeat {
        /// Sequence number that lets the leader match responses to waiting reads (thesis §6.4).
        round: Round,
    },
    /// Acknowledges a heartbeat without waiting for the follower's disk. It carries no information about the log.
    HeartbeatReply {
        /// Copied from the heartbeat.
        round: Round,
    },
    /// A follower requests a read index from the leader, to serve its local reads (thesis §6.4).
    ReadIndex {
        /// Request id, chosen by the follower.
        question: u64,
    },
    /// The response to [`Body::ReadIndex`].
    ReadIndexIs {
        /// Request id, copied from the request.
        question: u64,
        /// The read is linearizable once the follower has applied the log up to this index.
        index: Index,
    },
    /// A snapshot chunk for a follower that needs entries which the leader has compacted (Raft §7, InstallSnapshot RPC).
    InstallSnapshot(InstallSnapshot),
    /// Acknowledges a snapshot chunk ([`Body::InstallSnapshot`]). The final chunk is acknowledged with `Appended` instead.
    Installing {
        /// The last entry that the snapshot replaces; identifies the snapshot.
        last: Position,
        /// Number of the chunk that the follower needs next.
        next: u64,
    },
    /// Sent by the leader to make the receiver start an election immediately, for a leadership transfer (thesis §3.10).
    TimeoutNow,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct InstallSnapshot {
    /// The last entry that the snapshot replaces.
    pub last: Position,
    /// The cluster members as of entry `last`.
    pub configuration: Configuration,
    /// Chunk number, starting at 0.
    pub number: u64,
    /// The content of the chunk, opaque to Raft.
    pub data: Bytes,
    pub done: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Ballot {
    /// Checks whether the candidate could win an election, without changing any term or vote (thesis §9.6).
    PreVote,
    Vote,
}

/// An AppendEntries request, which also serves as the leader's heartbeat.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Append {
    /// The entry just before the first of `entries`.
    pub prev: Position,
    /// Consecutive entries after `prev`.
    pub entries: Vec<Entry>,
    /// The leader's commit index.
    pub commit: Index,
    /// Sequence number that lets the leader match responses to waiting reads (thesis §6.4). The follower copies it into its response.
    pub round: Round,
}

/// Number of a round of heartbeats within a term. Before it serves a batch of reads, the leader sends one round to confirm that it is still
/// the leader (thesis §6.4).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct Round(pub u64);

/// The result of a follower's consistency check of an append.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum AppendOutcome {
    /// The follower's log matches the leader's log up to this index.
    Matched(Index),
    /// The follower rejected the append, because its log lacks the entry that precedes the new entries (`prev`).
    Conflict {
        /// The `prev` of the rejected append.
        prev: Position,
        /// Index from which the leader should resend (Raft §5.3). If the follower's entry at `prev` has another term, this is where that
        /// term starts in the follower's log. If the follower's log is too short, this is the index after its last entry.
        first: Index,
        /// Term of the follower's entry at the index of `prev`. `None` if the follower's log is too short.
        term: Option<Term>,
    },
}

/// Request id, chosen by the application. The event that reports the result carries the same id.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Ticket(pub u64);

#[derive(Clone, Debug)]
pub enum Command {
    /// Replicate a command. The result is [`Event::Proposed`] or [`Event::Dropped`].
    Propose { ticket: Ticket, command: Bytes },
    /// Wait until a linearizable read is possible. The result is [`Event::ReadReady`] or [`Event::Dropped`].
    Read { ticket: Ticket },
    /// Change the membership. The result is [`Event::Proposed`] or [`Event::Refused`].
    Change { ticket: Ticket, change: Change },
    /// Transfer the leadership to another node (thesis §3.10). The result is [`Event::Refused`] or [`Event::SteppedDown`].
    Transfer {
        ticket: Ticket,
        /// The node that should become the leader. With `None`, the current leader chooses one.
        to: Option<NodeId>,
    },
    /// Begin a snapshot of the applied state. The application must then pass the data in `SnapshotChunk` commands, and send `EndSnapshot`.
    BeginSnapshot,
    /// Persist the next chunk of the snapshot in progress.
    SnapshotChunk(Bytes),
    /// Complete the snapshot in progress, and compact the entries that it replaces.
    EndSnapshot,
    /// Discard the partly received snapshot from the leader, because the application cannot decode it.
    GiveUpInstall,
    /// Provide the snapshot chunk that [`Event::ChunkWanted`] requested. Chunk 0 must start a new snapshot of the currently applied state.
    OfferChunk {
        /// The follower that needs the chunk.
        to: NodeId,
        number: u64,
        data: Bytes,
        done: bool,
    },
}

#[derive(Clone, Debug)]
pub enum Event {
    /// These entries are committed, and the application must apply them in order. Entries may be reported again after a restart.
    Committed(Vec<Entry>),
    /// The leader has appended the command at `position`, but has not committed it yet. The command is lost if an entry of another term is
    /// committed at that index.
    Proposed { ticket: Ticket, position: Position },
    /// The application may serve these reads from its applied state; the result is linearizable.
    ReadReady { tickets: Vec<Ticket> },
    /// These requests were not executed and never will be, because there is no leader or the leader changed. A retry is safe.
    Dropped { tickets: Vec<Ticket> },
    /// The request was rejected and had no effect.
    Refused { ticket: Ticket, why: Refusal },
    /// The result of a leadership transfer: this node is not the leader any more. It may have stepped down for an unrelated reason.
    SteppedDown { ticket: Ticket },
    /// The latest configuration in the log changed.
    ConfigurationChanged(Configuration),
    /// A follower needs this snapshot chunk. The application must provide it with [`Command::OfferChunk`].
    ChunkWanted {
        to: NodeId,
        /// Chunk number. For chunk 0, the application starts a new snapshot.
        number: u64,
    },
    /// The leader has stopped sending a snapshot to this follower, so the application can release the snapshot.
    ChunksUnwanted { to: NodeId },
    /// A snapshot chunk arrived from the leader. Chunk 0 starts a new snapshot.
    Chunk { number: u64, data: Bytes },
    /// The snapshot from the leader is complete. The application must replace its state with the content of the received chunks.
    Restored {
        /// The last entry that the snapshot includes.
        last: Position,
    },
    /// The role, the term or the known leader changed.
    RoleChanged { role: RoleName, term: Term, leader: Option<NodeId> },
}

/// The role of a node, without the state that belongs to the role.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum RoleName {
    Follower,
    PreCandidate,
    Candidate,
    Leader,
}

impl RoleName {
    /// Returns the name in lower case. A pre-candidate is reported as "candidate".
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Follower => "follower",
            Self::PreCandidate | Self::Candidate => "candidate",
            Self::Leader => "leader",
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Timer {
    /// The election timeout of a follower or candidate (Raft §5.2).
    Election,
    /// Makes the leader send heartbeats and check that a majority still responds.
    Heartbeat,
    /// Sends the pending proposals and reads as one batch, once all queued inputs have been handled.
    Flush,
    /// Applies the next batch of committed entries.
    Apply,
    /// Removes another batch of old entries from the log. Only entries that a snapshot covers are removed.
    Compact,
    /// Persists the commit index.
    Note,
}
