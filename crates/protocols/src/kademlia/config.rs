//! The configuration of a DHT node.

use super::endpoint::{Endpoint, Family};
use super::id::Id;

#[derive(Clone, Debug)]
pub struct Config {
    /// Seed for all random choices of the node.
    pub seed: u64,
    /// The networks (IPv4, IPv6) that the node joins, and the node's id in each of them. If an id is `None`, the node picks a random id.
    pub networks: Vec<(Family, Option<Id>)>,
    /// Addresses of nodes that were known before the last restart. They are queried first, and one response is enough to join.
    pub contacts: Vec<Endpoint>,
    /// If true, the node responds to no queries and stays out of routing tables (BEP 43). Meant for short-lived clients.
    pub read_only: bool,
    /// UDP port of the node, or 0 if unknown. It is the default port for torrent announcements.
    pub port: u16,
    pub limits: Limits,
}

/// Limits on the storage and bandwidth that a node provides to other nodes.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// Maximum total size of the stored items.
    pub item_bytes: usize,
    pub items: usize,
    /// Maximum number of items stored for one public source address.
    pub items_per_source: usize,
    /// Maximum number of stored peers, over all torrents.
    pub peers: usize,
    pub peers_per_torrent: usize,
    /// Maximum total size of the responses sent per second.
    pub reply_bytes: u64,
    /// Bandwidth limit for the responses to one querying address. The unit is one datagram of maximum size per second.
    pub replies_per_source: u32,
}

impl Config {
    /// Returns the configuration of a full (not read-only) IPv4 node with the default limits.
    pub fn new(seed: u64) -> Self {
        let networks = vec![(Family::V4, None)];
        Self { seed, networks, contacts: Vec::new(), read_only: false, port: 0, limits: Limits::default() }
    }
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            item_bytes: 32 << 20,
            items: 50_000,
            items_per_source: 5_000,
            peers: 100_000,
            peers_per_torrent: 2_000,
            reply_bytes: 10 << 20,
            replies_per_source: 50,
        }
    }
}
