//! The connections of clients.
//!
//! - [`server`]: accepts connections and limits their number, duration and header size.
//! - [`spread`]: chooses the thread of a connection.
//! - `accept`: starts TLS on incoming connections.
//! - `handshakes`: computes TLS handshakes on a thread of their own.
//! - `http2`, `paced`: serve HTTP/2, and limit the time that one connection takes.
//! - `share`: limits the memory of HTTP/2 streams.
//! - `inline`: saves the task of a stream.
//! - `authority`: admits gRPC clients that name several hosts.
//! - `hangup`: detects when the client of a stream disconnects.

mod accept;
pub(crate) mod authority;
mod handshakes;
pub(crate) mod hangup;
mod http2;
mod inline;
mod paced;
pub mod server;
pub(crate) mod share;
pub mod spread;
