//! Code that `dht-node`, `dht-put` and `dht-get` share: bootstrapping, requests to the local node, and file handling.

pub(super) mod bootstrap;
pub(super) mod client;
pub(super) mod concurrent;
pub(super) mod files;
pub(super) mod large_value;
pub(super) mod node;
mod node_cache;
pub(super) mod owner;
mod trace;
