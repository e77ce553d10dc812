//! How a node behaves.

use super::endpoint::{Endpoint, Family};
use super::id::Id;

/// What a node is told when it is made.
#[derive(Clone, Debug)]
pub struct Config {
    /// Decides everything that is random.
    pub seed: u64,
    /// The networks in which it is, and its id there; None: it draws one.
    pub networks: Vec<(Family, Option<Id>)>,
    /// Where nodes were that it knew in an earlier life: it asks them first, and needs no other address if one is there.
    pub contacts: Vec<Endpoint>,
    /// Answers no queries and is in nobody's table (BEP 43): for who comes, asks and goes.
    pub read_only: bool,
    /// The UDP port of the node, or 0 if it is unknown. Announcements without a port contain this one.
    pub port: u16,
    /// Limits.
    pub limits: Limits,
}

/// What a node gives others at the most.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// Bytes of items, in all, that are kept for others.
    pub item_bytes: usize,
    /// Items, in all.
    pub items: usize,
    /// Items of one source.
    pub items_per_source: usize,
    /// Peers of torrents, in all.
    pub peers: usize,
    /// Peers of one torrent.
    pub peers_per_torrent: usize,
    /// Bytes of answers a second, in all.
    pub reply_bytes: u64,
    /// Answers a second to one source, of the largest size: smaller ones count less.
    pub replies_per_source: u32,
}

impl Config {
    /// A node that answers, in the network of IPv4, with the usual limits.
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
