//! Typed clients.

pub mod dht;
