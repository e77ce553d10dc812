//! The reasons for which the store rejects a request, and the limits behind them.

use netbelt_wire::defaults::{MAX_KEY_BYTES, MAX_STORED_VALUE_BYTES};
use thiserror::Error;

/// Maximum size of an encoded request.
pub const MAX_REQUEST_BYTES: usize = 3 << 19;
/// Maximum length of the compares and of each branch. A nested transaction gets what the longest of these leaves.
pub const MAX_OPERATIONS: usize = 128;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum Rejection {
    #[error("a key has 1 to {MAX_KEY_BYTES} bytes")]
    KeySize,
    #[error("a value has at most {MAX_STORED_VALUE_BYTES} bytes")]
    ValueSize,
    #[error("a request has at most {MAX_REQUEST_BYTES} bytes")]
    RequestSize,
    #[error("a transaction has at most {MAX_OPERATIONS} compares, and as many operations in each branch")]
    TooManyOperations,
    #[error("the transaction writes a key twice")]
    DuplicateKey,
    #[error("a time to live is 1 ms to 285 years")]
    TtlRange,
    #[error("lease not found")]
    NoLease,
    #[error("the lease already exists")]
    LeaseExists,
    /// A put keeps the value or the lease of a key that does not exist.
    #[error("key not found")]
    NoKey,
    #[error("the version is compacted")]
    Compacted,
    #[error("the version does not exist yet")]
    Future,
    #[error("the cluster has not switched to data format 3")]
    NotSwitched,
    #[error("the store has keys")]
    NotEmpty,
    #[error("the restore has expired, or another one has replaced it")]
    NoRestore,
    #[error("the restore is malformed or incomplete")]
    BadRestore,
}
