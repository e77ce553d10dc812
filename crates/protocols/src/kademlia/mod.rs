//! Kademlia as used by BitTorrent's Mainline DHT (Maymounkov and Mazières 2002; BEPs 5, 32, 42, 43, 44).
#![warn(clippy::wildcard_enum_match_arm)] // inputs, messages and effects are matched exhaustively

mod api;
mod budget;
mod config;
mod endpoint;
mod handover;
mod id;
mod item;
mod items;
mod krpc;
mod lookup;
mod message;
mod network;
mod node;
mod peers;
mod pending;
mod probes;
mod queries;
mod query_rate;
mod requests;
mod round_trips;
mod search;
mod serve;
mod storing;
mod table;
#[cfg(test)]
mod tests;
mod token;
mod trickle;
mod upkeep;
mod votes;

pub use api::{Command, Event, Found, Hop, Place, RequestId, Search, Store, Stored, count_nodes};
pub use config::{Config, Limits};
pub use endpoint::{Endpoint, Family, Source};
pub use id::{Distance, Id, InvalidId};
pub use item::{Item, MAX_SALT, Signed, mutable_target};
pub use items::{LIFETIME, StoredItem};
pub use message::{Body, Contact, Message, Method, Query, Refusal, Reply, Want};
pub use node::{Counts, Kademlia, Timer};
