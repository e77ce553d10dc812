//! The election term, which Raft, bully and replica share.

use std::fmt;

/// Election term: a logical clock (Raft §5.1) that is zero before the first election.
///
/// The term is also the leader's fencing token: a protected resource should reject a term that is lower than the highest term it has seen.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct Term(pub u64);

impl Term {
    /// Largest accepted increase of the term in one message. No cluster holds this many elections while a node is down. A larger jump is an
    /// error, and accepting it could exhaust the term numbers.
    const MAX_JUMP: u64 = 1 << 32;

    #[must_use]
    pub const fn next(self) -> Self {
        Self(self.0.saturating_add(1))
    }

    /// Returns true if a node whose highest term is `known` may accept a message with this term.
    pub(crate) const fn is_plausible_after(self, known: Self) -> bool {
        self.0.saturating_sub(known.0) <= Self::MAX_JUMP
    }
}

impl fmt::Display for Term {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl fmt::Debug for Term {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "t{}", self.0)
    }
}
