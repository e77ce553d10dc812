//! The messages between two engines, and the state of one connection. `transfer` and `in_step` act on them.
//!
//! - `message`, `packet` and `patch` are the wire format.
//! - `peer` holds the queues of a connection, with its `access` and its `window`.
//! - `disclosure` tracks whether the peer's rules have arrived, and `agreement` and `barrier` whether it has the same files.

pub(super) mod access;
pub(super) mod agreement;
pub(super) mod barrier;
pub(super) mod disclosure;
pub(super) mod message;
pub(super) mod packet;
pub(super) mod patch;
pub(super) mod peer;
mod window;
