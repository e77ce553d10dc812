//! The requests and responses that raft-node and replica-node have in common.
//!
//! - `keys`: parses keys, values and conditions in requests.
//! - `items`: builds the responses. `binary` does both for bytes that are not UTF-8.

pub(crate) mod binary;
pub(crate) mod items;
pub(crate) mod keys;
