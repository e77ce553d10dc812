//! HTTP code that all key-value stores share.
//!
//! - `keys`: parses keys, values and conditions in requests.
//! - `items`: builds the responses. `txn` does both for transactions, and `binary` for bytes that are not UTF-8.
//! - `watchers`: registers watchers. `dispatcher` sends the changes to them, and `pages` encodes the changes.
//! - `fuzzing`: passes arbitrary requests to the parsers.

pub(super) mod binary;
pub(super) mod dispatcher;
#[doc(hidden)]
pub mod fuzzing;
pub(super) mod items;
pub(super) mod keys;
pub(super) mod pages;
pub(super) mod txn;
pub(super) mod watchers;

pub use keys::IDEMPOTENCY_KEY;
