//! The client's side of HTTP, which the links between nodes share.
//!
//! `connection` sends requests, `dial` opens a connection with or without TLS, and `socket` sets its options.

#![allow(missing_docs, reason = "not part of the documented library")]

pub mod connection;
pub mod dial;
pub mod socket;

use hyper::header::HeaderName;

/// Marks the response of a node with a key to a request without TLS. Its value is the explanation.
pub const NEEDS_KEY: HeaderName = HeaderName::from_static("netbelt-needs-key");
/// The header that identifies a write, so that a client can retry the write safely.
pub const IDEMPOTENCY_KEY: &str = "idempotency-key";
