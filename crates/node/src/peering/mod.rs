//! The connections between nodes.
//!
//! - `peers`, [`upgrade`]: dial and accept peers by upgrading an HTTP connection to a peer link.
//! - `hello`, `handshake`: exchange and verify the identities of nodes that have data directories.
//! - [`roster`], `dial_outcome`: manage a fixed list of peers, and classify the result of dialling a peer.

mod dial_outcome;
pub(super) mod handshake;
pub(crate) mod hello;
pub(super) mod peers;
pub mod roster;
pub mod upgrade;
