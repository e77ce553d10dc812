//! Decides which clients and peers a node serves.
//!
//! - `gate`, `refusal_log`: check the certificate of a peer and the token of a client, and log refusals.
//! - `port`: the routes of separate ports for clients, peers and probes.
//! - `tether`: ends the connections of a removed key.
//! - `origin`: rejects cross-origin browser requests.

pub(super) mod gate;
pub(super) mod origin;
pub(crate) mod port;
pub(super) mod refusal_log;
pub(super) mod tether;
