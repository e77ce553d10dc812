//! A TCP echo server, its client and a load generator, written as plain async code. The modules are:
//!
//! - [`server`]: accepts connections, distributes them to the workers, and drains them at shutdown;
//! - `connection`: echoes complete frames on one connection, and stops reading while the client does not read;
//! - [`faulty`]: a connection with injected delays, drops and resets;
//! - `one_way`: a connection whose data is discarded, or that sends data to a benchmark client;
//! - [`registry`]: tracks the open connections, and closes idle ones;
//! - [`route`]: the choice between TCP and Unix sockets;
//! - [`workers`]: one single-threaded runtime per core;
//! - [`client`]: sends messages and returns the replies;
//! - [`mod@bench`]: the load generator.
//!
//! A connection has no timer, and has a buffer only while data is pending, so even ten thousand idle connections are cheap. Each message
//! costs one read and one write.

/// Prefix of the error messages that the server sends instead of an echo.
pub const NOTICE: &str = "tcp-echo: ";

pub mod bench;
pub mod client;
mod connection;
pub mod faulty;
pub(crate) mod input;
mod one_way;
pub mod registry;
pub mod route;
pub mod server;
pub mod workers;
