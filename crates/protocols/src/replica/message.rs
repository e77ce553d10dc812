//! Messages between nodes, commands from the application, and events for the application.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use netbelt_wire::node_id::NodeId;
use netbelt_wire::time::Time;
use thiserror::Error;

use super::types::{Entry, Epoch, Offset, Position, StateHash, Term};
use crate::kv::command::{EncodedRequest, Operation, Outcome};

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Message {
    /// The sender's current term. In a vote request, this is the term of the election.
    pub term: Term,
    pub body: Body,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Body {
    /// Heartbeat that a follower or candidate sends to all peers. A leader sends this message only to respond to the heartbeat of a node
    /// that has no leader, and never under `Rule::Vote`.
    Alive {
        /// Ranks the sender in an election. Under `Rule::Vote`, this is the position of its last log entry. Under the other election rules,
        /// it is the position of its last client write.
        last: Position,
        /// The leader that the sender follows.
        leader: Option<NodeId>,
    },
    /// Pre-vote: asks if the receiver would vote for the sender in the next term. It changes no term and no vote (Raft thesis §9.6).
    Canvass {
        /// Position of the sender's last entry.
        last: Position,
    },
    /// Pre-vote grant: the sender would vote for the receiver.
    Willing,
    /// Requests a vote in the message's term (Raft's RequestVote).
    Claim {
        /// Position of the sender's last entry.
        last: Position,
        /// True if the leader is handing over to the sender. The receiver may then grant its vote even if its leader is alive.
        transfer: bool,
    },
    /// Vote: the sender votes for the receiver. A node votes at most once per term, and stores the vote on disk first.
    Promise,
    /// Entries from the leader's log. An append without entries is a heartbeat.
    Append(Append),
    /// Acknowledges an append. The follower has stored all entries up to `matched` on its disk.
    Appended {
        /// Epoch (period of leadership) of the acknowledged append.
        epoch: Epoch,
        /// Send time of the newest message that the follower has received from the leader.
        sent: Time,
        matched: Offset,
    },
    /// Rejects an append, because the follower's log lacks the entry that precedes the new entries. The leader uses these fields to find
    /// the last entry that its log and the follower's log share.
    Histories {
        /// Epoch (period of leadership) of the rejected append.
        epoch: Epoch,
        /// Send time of the newest message that the follower has received from the leader.
        sent: Time,
        /// The first offset of each epoch (period of leadership) in the follower's log, oldest first.
        histories: Vec<(Epoch, Offset)>,
        /// Offset of the follower's last compacted entry. The follower can roll back only the entries after this offset.
        base: Offset,
        /// Offset of the follower's last entry.
        last: Offset,
        /// True if the follower needs a full copy because its state is wrong.
        whole: bool,
    },
    /// One chunk of a full copy of the state, for a follower that cannot catch up from the leader's log.
    Chunk(Chunk),
    /// Acknowledges a chunk of a full copy. The follower has stored all chunks with a number below `next` on its disk.
    ChunkTaken {
        /// Send time of the newest message that the follower has received from the leader.
        sent: Time,
        /// Identifies the full copy by the last entry that the copy covers.
        at: Position,
        /// Number of the next chunk that the follower expects.
        next: u64,
    },
    /// Asks the leader to hand over to the sender. Sent if the election rule prefers the sender, or if an operator promotes the sender.
    HandOver,
    /// Tells an up-to-date follower to become the leader.
    TakeOver,
    /// Reports the hash of a follower's state to the leader.
    Hashed {
        /// Position of the [`HashDue`](super::Payload::HashDue) entry at which the hash was computed.
        at: Position,
        hash: StateHash,
    },
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Append {
    pub epoch: Epoch,
    /// Send time, by the leader's clock. The follower returns it unchanged, and only the leader interprets it.
    pub sent: Time,
    /// Position of the entry that precedes `entries`.
    pub prev: Position,
    /// Consecutive entries after `prev`.
    pub entries: Vec<Entry>,
    /// The leader's commit offset.
    pub commit: Offset,
    /// Offset of the leader's last entry.
    pub last: Offset,
    /// Size of the leader's log up to `last`, including compacted entries.
    pub bytes: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Chunk {
    pub epoch: Epoch,
    /// Send time by the leader's clock, as in [`Append`].
    pub sent: Time,
    /// Summary of the log entries that the full copy replaces.
    pub base: Base,
    /// The epochs (periods of leadership) that start after `base`, oldest first, each with the offset of its first entry. The follower uses
    /// this list to find where its log diverges from the leader's log.
    pub later: Vec<(Epoch, Offset)>,
    /// Offset of the leader's last entry.
    pub last: Offset,
    /// Index of this chunk, starting at 0.
    pub number: u64,
    pub data: Bytes,
    pub done: bool,
}

/// A summary of the log entries that a snapshot has replaced. The remaining log starts right after these entries.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Base {
    /// Position of the last replaced entry.
    pub at: Position,
    /// Size of the log up to `at`.
    pub bytes: u64,
    /// The epochs (periods of leadership) up to `at`, oldest first, each with the offset of its first entry. If the list grows too long,
    /// the oldest epochs are dropped.
    pub histories: Vec<(Epoch, Offset)>,
    /// The in-sync set at position `at`: the nodes that must store each write. Empty if no log entry had defined the set by then.
    pub in_sync: BTreeSet<NodeId>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RequestId(pub u64);

#[derive(Debug)]
pub enum Command {
    /// Starts a request. The node responds with [`Event::Answered`], at the latest after `timeout`.
    Ask { id: RequestId, ask: Ask, timeout: Duration },
    /// Confirms that the application has durably saved the writes from [`Event::Rejected`]. The node may then roll these writes back.
    Saved {
        /// The `fork` field of the `Rejected` event.
        fork: Position,
    },
    /// Reports the name of a peer that was known only by its address until now.
    Introduced { peer: NodeId },
    /// Reports that a configured peer address leads to this node or to a known peer. The node then counts one cluster member fewer.
    NoPeer,
}

#[derive(Clone, Debug)]
pub enum Ask {
    /// Changes the store. Only the leader accepts writes.
    Write {
        request: EncodedRequest,
        /// If set, the write is rejected unless this is the current term.
        term: Option<Term>,
    },
    /// Reads a key. Every node serves reads.
    Read {
        key: Bytes,
        /// If set, the read waits until this node has applied the entry at this offset.
        after: Option<Offset>,
    },
    /// Succeeds once this node has shown that it leads, and that its state has every write that was acknowledged before the request.
    Confirm,
    /// Makes a node that has not started yet [rejoin](super::change) with another list of nodes or another rule.
    Rejoin {
        /// The term of an empty entry to append, with which this log outranks all others.
        outranking: Option<Term>,
    },
    /// Transfers the leadership to a follower that has all entries.
    StepDown {
        /// The new leader. `None` selects the first follower that catches up.
        to: Option<NodeId>,
    },
    /// Makes this node the leader.
    Promote {
        /// If true, this node is promoted even if a peer has a newer log. Ignored if leaders are elected by majority (`Rule::Vote`).
        force: bool,
    },
    /// Makes all nodes hash their state, and compares the hashes.
    Verify,
    /// Writes a snapshot, so that older records can be deleted.
    Snapshot,
}

/// Response to a successful request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Answer {
    /// The write was committed.
    Written {
        outcome: Outcome,
        term: Term,
        /// Offset of the write in the log.
        offset: Offset,
        /// Number of nodes, including the leader, that had the write on disk when it was acknowledged.
        acks: usize,
    },
    Value {
        value: Option<Bytes>,
        /// The version of the key; 0 if it does not exist.
        version: u64,
        /// Role of the node that served the read.
        role: RoleName,
        /// Offset of the last entry that the node has applied.
        offset: Offset,
        /// Time since this node was last up to date with the leader's log. Zero on the leader. `None` if the node has not caught up yet.
        lag: Option<Duration>,
    },
    /// The leadership was transferred to the node `to`.
    HandedOver { to: NodeId },
    /// This node is the leader.
    Promoted {
        term: Term,
        /// Number of log entries that this node lacks although a peer has them. `None` if the log of a peer is unknown.
        may_lose: Option<u64>,
        /// The peers whose logs are unknown: unreachable peers, and a leader that has not handed over.
        unheard: BTreeSet<NodeId>,
    },
    /// Result of a comparison of hashes.
    Verified {
        /// Offset at which the state was hashed.
        at: Offset,
        /// Hash of the leader's state.
        hash: StateHash,
        /// Whether each follower's hash equals the leader's hash. Followers that did not respond in time are omitted.
        followers: BTreeMap<NodeId, bool>,
    },
    /// The request succeeded and has no result.
    Done,
}

/// Reason why a request was rejected or did not complete.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum RequestError {
    /// The request was rejected because this node is not the leader.
    #[error("Not the leader")]
    NotLeader { role: RoleName, leader: Option<NodeId> },
    /// The write was rejected because the client made it conditional on a term other than the current term.
    #[error("{}", other_term(*asked, *current))]
    TermMoved {
        /// The term that the write requires.
        asked: Term,
        current: Term,
        leader: Option<NodeId>,
    },
    /// The request was rejected because a leadership transfer is in progress.
    #[error("the leader is handing over to another node: retry at the new leader")]
    HandingOver,
    /// The transfer was rejected because the requested new leader is unreachable.
    #[error("{0} is not connected to this node, so it cannot become the leader")]
    Unheard(NodeId),
    /// The write was rejected because too many followers lag behind: in `async` mode with `--lag-timeout`, or at a new leader in `sync`
    /// mode without votes.
    #[error("only {close} followers are connected and within --lag-timeout of the leader, and a write needs {needed}")]
    TooFewReplicas {
        /// Number of followers that lag behind the leader by less than `--lag-timeout`.
        close: usize,
        needed: usize,
    },
    /// The write is in the leader's log, but too few nodes have it yet. Readers do not see the write until enough nodes have it.
    #[error("timed out with {acks} of {needed} copies: the write may still succeed")]
    NotEnoughCopies {
        /// Offset of the write. A client can pass it as `after` in [`Ask::Read`] to wait for the write.
        offset: Offset,
        term: Term,
        /// Number of nodes that have the write.
        acks: usize,
        needed: usize,
    },
    /// This node lost its leadership after it accepted the write. The new leader may or may not have the write.
    #[error("outcome unknown: this node lost its leadership during the write")]
    OutcomeUnknown,
    /// The request was rejected because too many requests or uncommitted bytes are pending.
    #[error("overloaded")]
    Overloaded,
    /// The read timed out before this node applied the requested offset.
    #[error("offset {0} did not arrive in time: this node has offset {at}", after.0, at = at.0)]
    NotThere {
        /// The offset that the read waited for.
        after: Offset,
        /// Offset of the last entry that this node has applied.
        at: Offset,
    },
    /// The read was rejected because this node's state is wrong and must be replaced by a full copy.
    #[error("the data of this node differs from that of its leader: retry when the node has received a full copy")]
    Resyncing,
    /// The read was rejected because this node has started without data.
    #[error("this node has not received the data yet: retry, or ask another node")]
    NoData,
    /// The read timed out at a leader that may have been replaced.
    #[error("no majority has confirmed in time that this node still leads: retry, or ask another node")]
    Unconfirmed,
    /// The promotion was rejected because a peer is ahead of this node.
    #[error("{ahead} is at least {entries} entries ahead of this node: promote {ahead} instead")]
    Behind {
        ahead: NodeId,
        /// This node lacks at least this number of entries.
        entries: u64,
    },
    #[error("no follower had all data in time: this node remains the leader")]
    NoSuccessor,
    #[error("this node did not receive the votes of a majority in time")]
    NoMajority,
    /// A promotion, snapshot or verification timed out.
    #[error("the operation did not finish in time")]
    TooLate,
    /// The transfer was rejected because the requested new leader is not a peer.
    #[error("{0} is not a peer of this node")]
    NoSuchPeer(NodeId),
}

fn other_term(required: Term, current: Term) -> String {
    if required < current {
        format!("term {} is over: the current term is {}", required.0, current.0)
    } else {
        format!("term {} has not started: the newest term that this node knows is {}", required.0, current.0)
    }
}

#[derive(Clone, Debug)]
pub enum Event {
    /// Response to a [`Command::Ask`].
    Answered { id: RequestId, answer: Result<Answer, RequestError> },
    /// This node's role or its leader has changed.
    RoleChanged { role: RoleName, term: Term, leader: Option<NodeId>, reason: Reason },
    /// This node must roll back writes that its leader lacks. The application must first save the writes in a file and then send
    /// [`Command::Saved`]. If the node restarts before the rollback, the event is emitted again.
    Rejected(Rejected),
    /// The log was truncated to remove entries that the leader lacks (see [`Event::Rejected`]).
    Cut {
        /// The last entry that this node and its leader have in common.
        fork: Position,
        /// Last entry after the truncation.
        last: Position,
        entries: u64,
    },
    /// The set of nodes that must store each write (the in-sync set) has changed. Only a leader in `sync` mode emits this event.
    InSync { nodes: BTreeSet<NodeId> },
    /// This node has started or finished receiving a full copy of the leader's state.
    Resync {
        /// Last entry that the copy covers.
        at: Position,
        /// False when the node starts to receive the full copy, and true when the node has installed it.
        done: bool,
    },
    /// A comparison of hashes shows that this node's data is wrong. The node rejects reads until it has received a full copy of the data.
    Differs {
        /// Offset at which the state was hashed.
        at: Offset,
        own: StateHash,
        /// The hash that is assumed to be correct. A follower uses the leader's hash, and a leader uses the hash of the majority.
        leader: StateHash,
    },
    /// No message has arrived from the peer for an election timeout.
    PeerDown { peer: NodeId },
    /// A message has arrived from a peer for the first time, or for the first time since the peer went down.
    PeerUp { peer: NodeId },
}

/// Writes that this node must roll back because its leader lacks them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rejected {
    /// The last entry that this node and its leader have in common.
    pub fork: Position,
    /// This node's writes after `fork`, oldest first.
    pub writes: Vec<RejectedWrite>,
    /// True if `writes` lists every write. False if some writes were compacted into a snapshot, which has only each key's final value.
    pub complete: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RejectedWrite {
    pub position: Position,
    pub operation: Operation,
    /// Whether the write was acknowledged to a client. `None` if unknown.
    pub acknowledged: Option<bool>,
}

/// Reason for a change of role or leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Reason {
    Start,
    /// No message arrived from the leader for an election timeout.
    HeartbeatTimeout,
    /// A message from a new leader arrived.
    LeaderHeard,
    /// The leader has transferred its leadership.
    HandedOver,
    /// An operator has promoted this node.
    Promoted,
    /// Another leader has a higher term, or has the same term and an id that the election rule prefers.
    /// With `Rule::Vote`, every higher term has this reason.
    OtherLeader,
    /// This leader received a higher term, and knows of no leader in that term.
    HigherTerm,
    /// A peer has newer writes than this leader, and does not follow this leader.
    Behind,
    /// The leader's data is wrong: a majority of the nodes agree on a state hash that differs from the leader's.
    Differs,
    /// The leader had no response from a majority for an election timeout. Without votes: its links to most peers work in one direction only.
    LostMajority,
}

impl Reason {
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Start => "start",
            Self::HeartbeatTimeout => "heartbeat-timeout",
            Self::LeaderHeard => "leader-heard",
            Self::HandedOver => "handed-over",
            Self::Promoted => "promoted",
            Self::OtherLeader => "other-leader",
            Self::HigherTerm => "higher-term",
            Self::Behind => "behind",
            Self::Differs => "state-differs",
            Self::LostMajority => "lost-majority",
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Timer {
    Heartbeat,
    /// Expires if a follower receives nothing from its leader, or if a candidate does not get enough votes in time.
    Election,
    /// This timer fires once the node has processed all queued inputs. The leader then appends all pending writes as one batch, and
    /// starts a round for the pending reads.
    Flush,
    /// Sends the new commit offset to the followers.
    Note,
    /// Resends unacknowledged appends and chunks.
    Resend,
    /// Expires at the deadline of a pending request.
    Deadline,
    /// Writes the next chunk of this node's snapshot.
    Snapshot,
    /// Hashes the next chunk of the state.
    Hash,
}

/// Role of a node, as shown in the node's status.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum RoleName {
    /// The node follows a leader or waits for a leader.
    Follower,
    /// The node requests pre-votes or votes.
    Candidate,
    Leader,
}

impl RoleName {
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Follower => "follower",
            Self::Candidate => "candidate",
            Self::Leader => "leader",
        }
    }
}
