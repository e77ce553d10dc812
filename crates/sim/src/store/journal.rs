//! What the clients have sent and received in a run, and what the nodes have committed.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use bytes::Bytes;
use netbelt_protocols::kv::request::{Reply, Request};
use netbelt_protocols::kv::{EncodedRequest, Operation};
use netbelt_protocols::raft::{Entry, Position};
use netbelt_protocols::replicated::{Answer, RequestError};
use netbelt_wire::node_id::NodeId;
use netbelt_wire::time::Time;

use super::model::Event;

#[derive(Debug)]
pub(super) enum Question {
    Plain(Operation),
    Request(Request),
    /// A read without the leader.
    Stale(Request),
    Watch {
        after: u64,
    },
}

impl Question {
    pub(super) fn is_write(&self) -> bool {
        match self {
            Self::Plain(_) => true,
            Self::Request(request) => !request.is_read(),
            Self::Stale(_) | Self::Watch { .. } => false,
        }
    }
}

#[derive(PartialEq)]
pub(super) enum Seen {
    Response(Reply),
    /// The answer to the operator.
    Done,
    /// `events` is `None` if they have left the history.
    Changes {
        through: u64,
        events: Option<Vec<Event>>,
    },
    Failure(RequestError),
}

impl From<Result<Answer<Reply>, RequestError>> for Seen {
    fn from(answer: Result<Answer<Reply>, RequestError>) -> Self {
        match answer {
            Ok(Answer::Reply(reply)) => Self::Response(reply),
            Ok(_) => Self::Done,
            Err(error) => Self::Failure(error),
        }
    }
}

/// Keep this output stable, because traces are compared by their text.
impl fmt::Debug for Seen {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Response(Reply::Outcome(outcome)) => write!(f, "Response(Err(Written({outcome:?})))"),
            Self::Response(reply) => write!(f, "Response(Ok({reply:?}))"),
            Self::Done => f.write_str("Response(Err(Done))"),
            Self::Changes { through, events } => write!(f, "Changes {{ through: {through}, events: {events:?} }}"),
            Self::Failure(error) => write!(f, "Failure({error:?})"),
        }
    }
}

/// An answer, with the last applied index and the start of the history at the node that gave it.
#[derive(Debug)]
pub(super) struct Sight {
    pub(super) seen: Seen,
    pub(super) applied: usize,
    pub(super) base: u64,
}

/// A request with all its attempts.
#[derive(Debug)]
pub(super) struct Call {
    pub(super) question: Question,
    /// `None` unless the call writes.
    pub(super) encoded: Option<EncodedRequest>,
    pub(super) sent: Time,
    /// The number of calls that had returned before the first attempt.
    pub(super) follows: usize,
    /// Whether the node of the latest attempt had switched.
    pub(super) is_switched: bool,
    /// True if a node has reported that the call had no effect.
    pub(super) is_refused: bool,
}

impl Call {
    pub(super) fn has_session(&self) -> bool {
        self.encoded.as_ref().is_some_and(EncodedRequest::has_session)
    }
}

#[derive(Debug)]
pub(super) struct Return {
    pub(super) call: usize,
    pub(super) node: NodeId,
    pub(super) sight: Sight,
    /// The key of a contender that has taken the lock because of this answer.
    pub(super) holder: Option<Bytes>,
}

#[derive(Debug)]
pub(super) struct Logged {
    pub(super) entry: Entry,
    previous: Position,
    pub(super) appended: Time,
    /// For how long its leader had worked by then.
    pub(super) led: Duration,
    /// When the first node applied it.
    pub(super) committed: Time,
}

#[derive(Debug, Default)]
pub(super) struct Journal {
    pub(super) calls: Vec<Call>,
    pub(super) returns: Vec<Return>,
    /// The committed entries. The first has index 1.
    pub(super) log: Vec<Logged>,
    uncommitted: BTreeMap<Position, Logged>,
}

impl Journal {
    pub(super) fn on_appended(&mut self, now: Time, mut previous: Position, entries: Vec<Entry>, led: Duration) {
        for entry in entries {
            let previous = std::mem::replace(&mut previous, entry.position);
            self.uncommitted.insert(entry.position, Logged { entry, previous, appended: now, led, committed: now });
        }
    }

    pub(super) fn on_applied(&mut self, now: Time, node: NodeId, mut position: Position) -> Result<(), String> {
        let known = self.log.len();
        while position.index.0 as usize > known
            && let Some(logged) = self.uncommitted.remove(&position)
        {
            position = logged.previous;
            self.log.insert(known, Logged { committed: now, ..logged });
        }
        let Some(place) = (position.index.0 as usize).checked_sub(1) else { return Ok(()) };
        if self.log.get(place).is_none_or(|logged| logged.entry.position != position) {
            return Err(format!("state-machine safety: {node} has applied {position:?}, which is not committed"));
        }
        Ok(())
    }
}
