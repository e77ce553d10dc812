//! A client and a node of a distributed hash table (DHT), with the protocol of BitTorrent's Mainline DHT.
//!
//! A [`Client`] stores values of up to 2 MiB under their hash, or under a name that only the [`owner`] of a key can write. A [`Node`] keeps
//! each value for two hours by default. `examples/dht_put_get.rs` runs both.
#![warn(missing_docs)]

mod bootstrap;
mod client;
mod error;
mod get;
mod handle;
mod node_cache;
pub mod owner;
mod put;
mod server;

pub use client::{Client, Config};
pub use ed25519_dalek::SigningKey;
pub use error::Error;
pub use netbelt_protocols::dht::name::{Address, Name};
pub use netbelt_protocols::kademlia::Id;
pub use server::{Node, NodeConfig};
#[doc(hidden)]
pub use {error::outcome, get::Got, handle::Notice, put::Put, server::keep::append, server::values::MAX_LIFETIME};
