//! netbelt: a set of small networking tools that share one library.
//!
//! The library consists of four crates, so that a change recompiles only the affected ones. This crate contains the tools, and re-exports
//! the modules of the other three. Read the crates in this order:
//!
//! 1. `crates/protocols` has the protocols as plain state machines, and the simulator: [`protocol`], [`node_id`], [`quorum`], [`deadlines`],
//!    [`wire`], [`host`], [`raft`], [`bully`], [`kv`], [`raft_kv`], [`replica`], [`kademlia`], [`dht`], [`founding`], [`sim`],
//!    [`defaults`].
//! 2. `crates/sync` synchronises directories: [`merge`], [`folder`], [`sync`].
//! 3. `crates/net` has the sockets, the log on disk and HTTP: [`net`], [`http`], [`datagram`], [`threads`].
//! 4. In this crate, [`echo`] and [`pool`] do sequential I/O as plain async code. [`cli`] has the code that all binaries share, [`tools`]
//!    has the code of each tool, and [`programs`] has their main functions.

pub mod cli;
mod command;
pub mod defaults;
pub mod echo;
mod local_cluster;
pub mod programs;
pub mod service;
pub mod tools;

pub use netbelt_net::{client, codec, datagram, http, net, threads};
pub use netbelt_pool as pool;
pub use netbelt_protocols::{
    bully, deadlines, dht, founding, host, kademlia, node_id, protocol, quorum, raft, raft_kv, replica, replicated,
    wire,
};
pub use netbelt_sync::{folder, merge, sync};

/// A replicated key-value store.
pub mod kv {
    pub use netbelt_protocols::kv::*;
    pub use netbelt_protocols::raft_kv::{self, RaftKv};
}

/// The deterministic simulator, with virtual time, a faulty network, and disks that lose unsynced writes.
pub mod sim {
    pub use netbelt_sim::*;
    pub use netbelt_sync::sim as sync;
}
