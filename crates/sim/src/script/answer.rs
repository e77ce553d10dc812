//! The results of script commands.

use netbelt_wire::trace::event::Flight;
use netbelt_wire::trace::facts::Facts;

/// An error that ends the script: a protocol property was violated, or an assertion failed.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct Violation(pub String);

#[derive(Clone, Debug, PartialEq)]
pub enum Answer {
    /// The command succeeded.
    Done,
    /// The command succeeded and has details to print, such as the log position of a proposal.
    Told(Facts),
    /// Number of messages that the command delivered, dropped, duplicated or reordered.
    Moved(usize),
    /// A request was submitted. [`Script::take_late`](super::Script::take_late) returns the response once it has arrived.
    Asked,
    Refused(Refusal),
    /// The node states to print.
    States(Vec<Facts>),
    /// Messages in flight, oldest first.
    Pending(Vec<Flight>),
    /// Other output to print, one line per element.
    Listed(Vec<Facts>),
    /// The fields of an `expect` command that did not match.
    Unmet(Vec<Unmet>),
}

/// A field whose value differs from the expected value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Unmet {
    pub field: &'static str,
    pub expected: String,
    pub found: String,
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    /// The script is invalid, for example because it names a node that does not exist.
    #[error("{0}")]
    Mistake(String),
    #[error("not leader")]
    NotLeader {
        /// The current leader, if the rejecting node knows it.
        leader: Option<usize>,
    },
    /// The command is impossible in the current state, for example because the node is down or is already running.
    #[error("{0}")]
    NotNow(String),
}

/// The response to an earlier request.
#[derive(Clone, Debug, PartialEq)]
pub struct Late {
    pub ok: bool,
    /// The number of the responding node and the details of the response.
    pub facts: Facts,
}

/// A write that was acknowledged to a client but is missing on every running node.
#[derive(Clone, Debug, PartialEq)]
pub struct LostWrite {
    /// Details to print: the write, the nodes that acknowledged it, the stopped nodes that have it, and the nodes that rolled it back.
    pub facts: Facts,
    /// A sentence that describes the lost write.
    pub text: String,
}

impl Answer {
    pub fn is_down(node: usize) -> Self {
        Self::not_now(format!("node {node} is down"))
    }

    pub const fn not_now(why: String) -> Self {
        Self::Refused(Refusal::NotNow(why))
    }
}
