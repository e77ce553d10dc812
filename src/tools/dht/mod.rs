//! Code that `dht-node`, `dht-put` and `dht-get` share: bootstrapping, requests to the local node, and file handling.

pub(super) mod client;
pub(super) mod each;
pub(super) mod entrance;
pub(super) mod files;
pub(super) mod node;
pub(super) mod owner;
mod remembered;
mod trace;
pub(super) mod whole;
