//! The reasons why a snapshot of etcd cannot be restored.

use std::io;

use netbelt_wire::defaults::{MAX_KEY_BYTES, MAX_STORED_VALUE_BYTES};
use netbelt_wire::versions::MAX_SKIP;

#[derive(Debug, thiserror::Error)]
pub enum SnapshotError {
    #[error(transparent)]
    Read(#[from] io::Error),
    #[error("it is cut off after {found} of {expected} bytes")]
    Cut { found: u64, expected: u64 },
    #[error("it does not end with a hash, so it is cut off or a copy of member/snap/db")]
    NoHash,
    #[error("it is damaged: its SHA-256 is wrong")]
    WrongHash,
    #[error("it is damaged: {0} is invalid")]
    Damaged(&'static str),
    #[error("it is a bbolt database of another program")]
    Foreign,
    #[error("it has changed while it was read")]
    Changed,
    #[error(
        "{count} of its keys exceed the limits of {MAX_KEY_BYTES} bytes for a key and {MAX_STORED_VALUE_BYTES} for a value, such as \
         \"{}\" ({} and {} bytes)", first.key, first.key_bytes, first.value_bytes
    )]
    TooLarge { count: usize, first: Excess },
    #[error("its revision {0} exceeds the limit of {MAX_SKIP}")]
    Revision(u64),
}

/// A key beyond the limits of the store.
#[derive(Debug)]
pub struct Excess {
    /// The start of the key, escaped.
    pub key: String,
    pub key_bytes: usize,
    pub value_bytes: usize,
}
