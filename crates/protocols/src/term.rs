//! The election term. The protocols `raft`, `bully` and `replica` all use this type.

use std::fmt;

/// Election term: a logical clock (Raft §5.1) that is zero before the first election.
///
/// The term is also the leader's fencing token: a protected resource should reject a term that is lower than the highest term it has seen.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct Term(pub u64);

impl Term {
    /// Maximum amount by which one message may increase a node's term. Even a long downtime cannot explain a larger jump. Accepting larger
    /// jumps could exhaust the term numbers.
    const MAX_JUMP: u64 = 1 << 32;

    #[must_use]
    pub const fn next(self) -> Self {
        Self(self.0.saturating_add(1))
    }

    /// Returns true if this term is at most `MAX_JUMP` above `known`, the highest term that the receiving node has seen.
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
