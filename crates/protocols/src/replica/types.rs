//! Basic types of the log (terms, epochs, offsets, positions, entries), the election rules and the replication modes.

use std::collections::BTreeSet;
use std::fmt;

use bytes::Bytes;
use netbelt_wire::node_id::NodeId;

pub use crate::term::Term;

/// Index of a log entry. The first entry has offset 1, and zero means "before the first entry".
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct Offset(pub u64);

impl Offset {
    #[must_use]
    pub const fn next(self) -> Self {
        Self(self.0.saturating_add(1))
    }

    /// Returns the previous offset, or zero for offset zero.
    #[must_use]
    pub const fn prev(self) -> Self {
        Self(self.0.saturating_sub(1))
    }

    /// Returns `self - earlier`, or zero if `earlier` is greater.
    pub const fn since(self, earlier: Self) -> u64 {
        self.0.saturating_sub(earlier.0)
    }
}

impl fmt::Debug for Offset {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// Identifies one period of leadership by its term and a random id. If elections need no votes, two leaders can have the same term. The
/// random id then distinguishes their entries (like the replication id of Redis, PSYNC).
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct Epoch {
    pub term: Term,
    /// Random id that the leader generates when it is elected.
    pub history: u64,
}

impl fmt::Debug for Epoch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}/{:04x}", self.term, self.history >> 48)
    }
}

/// Identifies a log entry. Two logs that contain the same position also have the same entries before that position.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Default)]
pub struct Position {
    /// Epoch of the leader that created the entry.
    pub epoch: Epoch,
    pub offset: Offset,
}

impl Position {
    /// The position before the first entry.
    pub const ORIGIN: Self = Self { epoch: Epoch { term: Term(0), history: 0 }, offset: Offset(0) };

    /// Returns the sort key for deciding which log is more up to date: the term, then the offset (Raft §5.4.1).
    pub const fn reach(self) -> (Term, Offset) {
        (self.epoch.term, self.offset)
    }
}

impl fmt::Debug for Position {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}:{}", self.epoch, self.offset.0)
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Entry {
    pub position: Position,
    pub payload: Payload,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Payload {
    /// The first entry that a new leader appends.
    Begin,
    /// Replaces the in-sync set (`sync` mode only). Every node in this set must store each later write. The set includes the leader.
    InSync(BTreeSet<NodeId>),
    /// A change of the store, as an encoded [request](crate::kv::command::SessionRequest).
    Write(Bytes),
    /// Makes every node hash its state when it applies this entry.
    HashDue,
    /// The hash that the leader computed when it applied an earlier [`Payload::HashDue`] entry.
    Hash {
        /// Offset of the `HashDue` entry.
        at: Offset,
        hash: StateHash,
    },
}

/// SHA-256 hash of the whole key-value state at one moment.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub struct StateHash(pub [u8; 32]);

impl fmt::Display for StateHash {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|byte| write!(f, "{byte:02x}"))
    }
}

impl fmt::Debug for StateHash {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0[..4].iter().try_for_each(|byte| write!(f, "{byte:02x}"))
    }
}

/// Fixed overhead of each entry in bytes, in memory and in messages.
const ENTRY_BYTES: usize = 32;

impl Entry {
    /// Returns the approximate size in bytes. The result is the same on every node.
    pub fn size(&self) -> usize {
        ENTRY_BYTES
            + match &self.payload {
                Payload::Begin | Payload::HashDue => 0,
                Payload::InSync(nodes) => nodes.len() * NodeId::MAX_LEN,
                Payload::Write(request) => request.len(),
                Payload::Hash { .. } => 40,
            }
    }
}

/// How the leader is chosen.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Default)]
pub enum Rule {
    /// The node with the latest write becomes the leader without a vote. The lowest id breaks a tie.
    #[default]
    Lowest,
    /// The node with the latest write becomes the leader without a vote. The highest id breaks a tie.
    Highest,
    /// A candidate needs the votes of a majority. A node does not vote for a candidate whose log is behind its own.
    Vote,
}

impl Rule {
    pub const ALL: [Self; 3] = [Self::Lowest, Self::Highest, Self::Vote];

    /// Returns the name that is used on the command line.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Lowest => "lowest",
            Self::Highest => "highest",
            Self::Vote => "vote",
        }
    }

    /// Returns true if node `a` wins the tie-break against node `b` when their logs are equally up to date.
    pub fn prefers(self, a: NodeId, b: NodeId) -> bool {
        match self {
            Self::Lowest | Self::Vote => a < b,
            Self::Highest => a > b,
        }
    }
}

/// Replication mode, which decides when a write is acknowledged.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Default)]
pub enum Replication {
    /// A write is acknowledged when it is on the leader's disk.
    #[default]
    Async,
    /// A write is acknowledged when it is on the disks of the leader and of `min_replicas` followers.
    SemiSync,
    /// A write is acknowledged when it is on the disks of all nodes in the in-sync set.
    Sync,
}

impl Replication {
    pub const ALL: [Self; 3] = [Self::Async, Self::SemiSync, Self::Sync];

    /// Returns the name that is used on the command line.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Async => "async",
            Self::SemiSync => "semi-sync",
            Self::Sync => "sync",
        }
    }
}
