//! The released requests, responses, events and messages.

use std::fmt::{self, Debug};
use std::time::Duration;

use bytes::Bytes;

use crate::kv::command::{EncodedRequest, Outcome, Versioned};
use crate::kv::snapshot::SnapshotError;
use crate::kv::store::Page;
use crate::kv::view::ViewId;
use crate::node_id::NodeId;
use crate::raft::{self, Configuration, Refusal, RoleName, Term};
use crate::replicated::{Administration, OpenedView, RequestError, RequestId};

#[derive(Debug)]
pub struct Command {
    /// Id of the request. The response, [`Event::Answered`], carries the same id.
    pub id: RequestId,
    pub ask: Ask,
    pub timeout: Duration,
}

#[derive(Clone, Debug)]
pub enum Ask {
    Write(EncodedRequest),
    /// Read the store linearizably. The read sees every write that was acknowledged before the read was submitted.
    Read(Query),
    /// Read the local store without contacting the leader. The result may be stale.
    ReadStale(Query),
    /// Change the membership or the leader.
    Administer(Administration),
    /// Write a snapshot to this node's log, and compact the entries that the snapshot replaces.
    Snapshot,
    /// Open a view (a frozen image of the store) for a backup. The view is linearizable, like [`Ask::Read`].
    OpenView,
    /// Open a view (a frozen image of the store) without contacting the leader. The view may be stale.
    OpenStaleView,
    /// Read the next chunk of a view that [`Ask::OpenView`] opened on this node.
    NextChunk(ViewId),
    /// Close a view before all its chunks have been read.
    CloseView(ViewId),
}

#[derive(Clone, Debug)]
pub enum Query {
    /// Get the value of one key.
    Get { key: Bytes },
    /// List keys in sorted order.
    List {
        /// Only keys that start with this prefix.
        prefix: Bytes,
        /// Only keys that sort after this key.
        after: Option<Bytes>,
        /// Maximum number of keys.
        limit: usize,
    },
    /// Get the version of the latest change.
    Version,
}

/// The response to a successful request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Answer {
    /// The write is committed and applied.
    Written(Outcome),
    Value(Option<Versioned>),
    Page(Page),
    Version(u64),
    /// The request succeeded and has no result value.
    Done,
    /// A view (a frozen image of the store) was opened. The view closes after `BACKUP_IDLE_TIMEOUT` (30 s) without a chunk request.
    View(OpenedView),
    /// The next chunk of a view. `None` means that all chunks have been read and the view is closed.
    Chunk(Option<Bytes>),
}

/// Implements `TryFrom<Answer>`, so that a caller can extract the value of the `Answer` variant that it expects.
macro_rules! answer_holds {
    ($($kind:pat => $content:expr, $type:ty;)*) => {$(
        impl TryFrom<Answer> for $type {
            type Error = Answer;

            fn try_from(answer: Answer) -> Result<Self, Answer> {
                if let $kind = answer { Ok($content) } else { Err(answer) }
            }
        }
    )*};
}

answer_holds! {
    Answer::Written(outcome) => outcome, Outcome;
    Answer::Value(value) => value, Option<Versioned>;
    Answer::Page(page) => page, Page;
    Answer::Version(version) => version, u64;
    Answer::Done => (), ();
    Answer::View(view) => view, OpenedView;
    Answer::Chunk(chunk) => chunk, Option<Bytes>;
}

pub enum Event {
    /// The response to a request. Each request gets exactly one response.
    Answered { id: RequestId, answer: Result<Answer, RequestError> },
    /// The membership changed. The change may not be committed yet.
    MembersChanged(Configuration),
    /// The leader's snapshot is damaged or has an unknown format. This node keeps its state, and ignores all further snapshot chunks in
    /// this term.
    SnapshotRefused { from: NodeId, why: SnapshotError },
    Changed {
        /// Version of the latest change to the store. The application may read all changes up to this version with
        /// [`RaftKv::changes`](super::RaftKv::changes), and send them to clients.
        through: u64,
    },
    /// The role, the term or the known leader changed.
    RoleChanged { role: RoleName, term: Term, leader: Option<NodeId> },
}

/// Keep this output stable, because simulation traces are compared by their text.
impl Debug for Event {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Answered { id, answer } => {
                let answer: &dyn Debug = match answer {
                    Ok(answer) => answer,
                    Err(error) => error,
                };
                f.debug_struct("Answered").field("id", id).field("answer", answer).finish()
            }
            Self::MembersChanged(members) => f.debug_tuple("MembersChanged").field(members).finish(),
            Self::SnapshotRefused { from, why } => {
                f.debug_struct("SnapshotRefused").field("from", from).field("why", why).finish()
            }
            Self::Changed { through } => f.debug_struct("Changed").field("through", through).finish(),
            Self::RoleChanged { role, term, leader } => {
                let mut changed = f.debug_struct("RoleChanged");
                changed.field("role", role).field("term", term).field("leader", leader).finish()
            }
        }
    }
}

#[derive(Clone, PartialEq, Eq)]
pub enum Message {
    Raft(raft::Message),
    /// A follower forwards a write to the leader of `term`.
    Forward {
        /// Request id, chosen by the follower.
        id: RequestId,
        /// The term in which the follower expects the receiver to be the leader.
        term: Term,
        /// An encoded [`SessionRequest`](crate::kv::SessionRequest), which the receiver must validate.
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
        result: Forwarding,
    },
}

/// Keep this output stable, because simulation traces are compared by their text.
impl Debug for Message {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Raft(message) => f.debug_tuple("Raft").field(message).finish(),
            Self::Forward { id, term, request } => {
                f.debug_struct("Forward").field("id", id).field("term", term).field("command", request).finish()
            }
            Self::Administer { id, term, what } => {
                f.debug_struct("Administer").field("id", id).field("term", term).field("what", what).finish()
            }
            Self::Forwarded { id, term, result } => {
                f.debug_struct("Forwarded").field("id", id).field("term", term).field("result", result).finish()
            }
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Forwarding {
    /// The write is committed and applied.
    Applied(Outcome),
    /// The request will never take effect. The node that received it was not the leader, or lost the leadership before the commit.
    NotLeader,
    /// The leader is overloaded and did not execute the request.
    Overloaded,
    /// The membership change is committed.
    Done,
    Refused(Refusal),
}
