//! The requests, responses and events of a replicated node, and the messages between nodes.

use std::time::Duration;

use bytes::Bytes;
use netbelt_wire::node_id::NodeId;
use thiserror::Error;

use super::application::Application;
use crate::raft::{self, Change, Configuration, Index, Refusal, RoleName, Term};
use crate::snapshot::{SnapshotError, ViewId};

/// Request id, chosen by the application. A node must never reuse an id, even after a restart.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RequestId(pub u64);

#[derive(Debug)]
pub struct Command<A: Application> {
    /// Id of the request. The response, [`Event::Answered`], carries the same id.
    pub id: RequestId,
    pub ask: Ask<A>,
    pub timeout: Duration,
}

#[derive(Debug)]
pub enum Ask<A: Application> {
    Write(A::Write),
    /// Read the state linearizably. The read sees every write that was acknowledged before the read was submitted.
    Read(A::Read),
    /// Read the local state without contacting the leader. The result may be stale.
    ReadStale(A::Read),
    /// Read the version of the state linearizably.
    Version,
    /// Like `Version`, but for the node itself, so no metric counts it.
    Probe,
    /// Change the membership or the leader.
    Administer(Administration),
    /// Write a snapshot to this node's log, and compact the entries that the snapshot replaces.
    Snapshot,
    /// Open a view (a frozen image of the state) for a backup. The view is linearizable, like [`Ask::Read`].
    OpenView,
    /// Open a view (a frozen image of the state) without contacting the leader. The view may be stale.
    OpenStaleView,
    /// Read the next chunk of a view that [`Ask::OpenView`] opened on this node.
    NextChunk(ViewId),
    /// Close a view before all its chunks have been read.
    CloseView(ViewId),
}

/// An administrative request. Any node accepts the request and forwards it to the leader.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Administration {
    /// Change the membership. The response is sent once the change is committed.
    Change(Change),
    /// Transfer the leadership to the given node; with `None`, the leader chooses. The response is sent once the leader has changed.
    Transfer(Option<NodeId>),
}

/// The response to a successful request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Answer<R> {
    /// The result of a read, or of a write that is committed and applied.
    Reply(R),
    Version(u64),
    /// The request succeeded and has no result value.
    Done,
    /// A view (a frozen image of the state) was opened. The view closes after `BACKUP_IDLE_TIMEOUT` (30 s) without a chunk request.
    View(OpenedView),
    /// The next chunk of a view. `None` means that all chunks have been read and the view is closed.
    Chunk(Option<Bytes>),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OpenedView {
    pub id: ViewId,
    /// Version of the latest change in the view.
    pub version: u64,
    pub cluster: Option<u64>,
    /// Index of the last entry whose effect the view includes.
    pub through: Index,
    /// Index of the last entry in the node's log, committed or not.
    pub last: Index,
}

/// The reason why a request failed. The request had no effect, unless the error is [`RequestError::OutcomeUnknown`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum RequestError {
    /// The request timed out while no leader was known.
    #[error("no leader")]
    NoLeader,
    /// A read timed out because the leader could not confirm its leadership with a majority in time.
    #[error("no majority answered in time")]
    TooLate,
    /// The write was submitted, but no result arrived. The write may or may not take effect.
    #[error("outcome unknown")]
    OutcomeUnknown,
    /// This node or the leader is overloaded.
    #[error("overloaded")]
    Overloaded,
    #[error(transparent)]
    Refused(Refusal),
    /// The view does not exist or has been closed.
    #[error("the view was not read in time and has been closed")]
    ViewClosed,
}

impl RequestError {
    /// Returns true if this error is reported without waiting for pending disk writes, because a slow disk may have caused the error. All
    /// other responses wait until those writes have finished.
    pub(super) const fn is_independent_of_disk(self) -> bool {
        match self {
            Self::NoLeader | Self::TooLate | Self::OutcomeUnknown | Self::Overloaded => true,
            Self::Refused(_) | Self::ViewClosed => false,
        }
    }
}

#[derive(Clone, Debug)]
pub enum Event<R> {
    /// The response to a request. Each request gets exactly one response.
    Answered { id: RequestId, answer: Result<Answer<R>, RequestError> },
    /// The membership changed. The change may not be committed yet.
    MembersChanged(Configuration),
    /// The leader's snapshot is damaged or has an unknown format. This node keeps its state, and ignores all further snapshot chunks in
    /// this term.
    SnapshotRefused { from: NodeId, why: SnapshotError },
    Changed {
        /// Version of the latest change to the state. Clients may see all changes up to this version.
        through: u64,
    },
    /// The role, the term or the known leader changed.
    RoleChanged { role: RoleName, term: Term, leader: Option<NodeId> },
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Message<R> {
    Raft(raft::Message),
    /// A follower forwards a write to the leader of `term`.
    Forward {
        /// Request id, chosen by the follower.
        id: RequestId,
        /// The term in which the follower expects the receiver to be the leader.
        term: Term,
        /// A log entry or a report, which the receiver must validate.
        request: Bytes,
    },
    /// An [`Ask::Administer`] request that a follower forwards to the leader of `term`.
    Administer {
        /// Request id, chosen by the follower.
        id: RequestId,
        /// The term in which the follower expects the receiver to be the leader.
        term: Term,
        what: Administration,
    },
    /// The response to [`Message::Forward`] or [`Message::Administer`].
    Forwarded {
        /// Copied from the request.
        id: RequestId,
        /// Copied from the request.
        term: Term,
        result: Forwarding<R>,
    },
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Forwarding<R> {
    /// The write is committed and applied.
    Applied(R),
    /// The request will never take effect. The node that received it was not the leader, or lost the leadership before the commit.
    NotLeader,
    /// The leader is overloaded and did not execute the request.
    Overloaded,
    /// The membership change is committed.
    Done,
    Refused(Refusal),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Timer {
    Raft(raft::Timer),
    /// Expires when the next request or backup times out.
    Deadline,
    /// Writes the next chunk of the local snapshot.
    Snapshot,
}
