//! What the snapshots of all replicated states have in common.

use bytes::TryGetError;
use thiserror::Error;

/// The newest snapshot format. The format is the first byte of a snapshot.
pub const FORMAT: u8 = 5;

/// Identifies an open point-in-time view of a state.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ViewId(pub u64);

#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum SnapshotError {
    /// The snapshot was written by another version of netbelt.
    #[error(
        "a snapshot of format {0}, and this netbelt reads format {FORMAT}. Use the netbelt that wrote it, or a newer one"
    )]
    Format(u8),
    /// A chunk ends within a record.
    #[error("a chunk of the snapshot ends too early")]
    Truncated,
    /// Data follows the last record that the header declares.
    #[error("{0} bytes follow the snapshot's last key")]
    TooLong(usize),
    #[error("bad {0} in the snapshot")]
    Bad(&'static str),
    /// Some records that the header declares are missing.
    #[error("the snapshot ends after {keys} of {all} keys")]
    Incomplete {
        /// Number of keys read.
        keys: u64,
        /// Number of keys that the header declares.
        all: u64,
    },
}

impl From<TryGetError> for SnapshotError {
    fn from(_: TryGetError) -> Self {
        Self::Truncated
    }
}
