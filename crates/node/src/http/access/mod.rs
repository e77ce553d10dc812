//! Decides which clients and peers a node serves.
//!
//! - `gate`, `refusal_log`: check the certificate of a peer and the token of a client, and log refusals.
//! - `credentials`, `logins`, `passwords`: identify the users of a store.
//! - `port`: the routes of separate ports for clients, peers and probes.
//! - `tether`: ends the connections of a removed key.
//! - `origin`: rejects cross-origin browser requests.

pub(crate) mod credentials;
pub(crate) mod gate;
pub(crate) mod logins;
pub(crate) mod origin;
pub(crate) mod passwords;
pub mod port;
pub(crate) mod refusal_log;
pub(crate) mod tether;
