//! The client's side of HTTP, which the links between nodes share.
//!
//! `connection` sends requests, `pool` keeps idle connections, `dial` opens a connection with or without TLS, and `socket` sets its options.

#![allow(missing_docs, reason = "not part of the documented library")]

pub mod connection;
pub mod dial;
pub(crate) mod pool;
pub mod socket;

use std::time::Duration;

use hyper::header::HeaderName;

/// Marks a request whose client can ask another node. A node that is cut off then fails it at once, whatever its `?timeout=`.
pub const HAS_OTHER_NODES: &str = "netbelt-has-other-nodes";
/// Marks the response of a node with a key to a request without TLS. Its value is the explanation.
pub const NEEDS_KEY: HeaderName = HeaderName::from_static("netbelt-needs-key");
/// The header in which replica-node states whether its list of keys has every acknowledged write.
pub const CURRENT: &str = "netbelt-current";
/// Response header with the index of the last log entry that the backup includes.
pub const THROUGH: HeaderName = HeaderName::from_static("netbelt-through");
/// Response header with the last log index of the node that made the backup.
pub const LAST: HeaderName = HeaderName::from_static("netbelt-last");
/// Response header with the id by which a client can resume a backup or a dump.
pub const TRANSFER: HeaderName = HeaderName::from_static("netbelt-transfer");
/// How long both sides keep a transfer whose connection has failed.
pub const RESUME_TIME: Duration = Duration::from_secs(60);
/// The header that identifies a write, so that a client can retry the write safely.
pub const IDEMPOTENCY_KEY: &str = "idempotency-key";
pub(crate) const AUTHORIZATION: &str = "authorization";
