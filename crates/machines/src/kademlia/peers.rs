//! Who has which torrent, as far as he has told this node (BEP 5).

use std::collections::BTreeMap;
use std::time::Duration;

use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::Rng;

use super::config::Limits;
use super::endpoint::{Endpoint, Family};
use super::id::{Distance, Id};
use crate::protocol::Time;

/// Who has a torrent says so again within this time: others do every 15 to 30 minutes.
const LIFE: Duration = Duration::from_secs(45 * 60);
/// Ports of one address that have the same torrent: several people may be behind it.
const PORTS: usize = 16;
/// Peers told at a time: what a datagram has room for beside the rest.
const MOST_TOLD: usize = 100;

/// Ordered by the distance of the torrent from the node. A full node drops the farthest torrent, because other nodes are closer to it.
#[derive(Debug)]
pub(super) struct Peers {
    own: Id,
    limits: Limits,
    by_distance: BTreeMap<Distance, Torrent>,
    len: usize,
}

#[derive(Debug)]
struct Torrent {
    info_hash: Id,
    /// Each until then.
    peers: BTreeMap<Endpoint, Time>,
}

impl Peers {
    pub(super) const fn new(own: Id, limits: Limits) -> Self {
        Self { own, limits, by_distance: BTreeMap::new(), len: 0 }
    }

    pub(super) const fn len(&self) -> usize {
        self.len
    }

    /// Some of those that have it; if there are many, others each time.
    pub(super) fn of(&self, info_hash: Id, family: Family, rng: &mut ChaCha8Rng) -> Vec<Endpoint> {
        let Some(torrent) = self.by_distance.get(&self.own.distance(info_hash)) else { return Vec::new() };
        let mut peers: Vec<_> = torrent.peers.keys().filter(|peer| peer.family() == family).copied().collect();
        if peers.len() > MOST_TOLD {
            let first = rng.next_u64() as usize % peers.len();
            peers.rotate_left(first);
            peers.truncate(MOST_TOLD);
        }
        peers
    }

    /// Somebody has it. True when that is new.
    pub(super) fn add(&mut self, now: Time, info_hash: Id, peer: Endpoint) -> bool {
        let torrent = self.by_distance.entry(self.own.distance(info_hash));
        let torrent = torrent.or_insert_with(|| Torrent { info_hash, peers: BTreeMap::new() });
        let is_new = torrent.peers.insert(peer, now + LIFE).is_none();
        self.len += usize::from(is_new);
        // Who has too many ports makes room for himself, and for others only whoever is oldest.
        let address = |peer: &Endpoint| peer.with_port(0);
        let ports = torrent.peers.keys().filter(|other| address(other) == address(&peer)).count();
        if ports > PORTS || torrent.peers.len() > self.limits.peers_per_torrent {
            let of_whom = |(other, _): &(&Endpoint, &Time)| ports <= PORTS || address(other) == address(&peer);
            let oldest = torrent.peers.iter().filter(of_whom).min_by_key(|(_, until)| **until).map(|(peer, _)| *peer);
            oldest.map(|oldest| torrent.peers.remove(&oldest));
            self.len -= 1;
        }
        while self.len > self.limits.peers
            && let Some((_, farthest)) = self.by_distance.pop_last()
        {
            self.len -= farthest.peers.len();
        }
        is_new
    }

    /// Forgets who has not said it again.
    pub(super) fn expire(&mut self, now: Time) {
        self.by_distance.retain(|_, torrent| {
            torrent.peers.retain(|_, until| *until > now);
            !torrent.peers.is_empty()
        });
        self.len = self.by_distance.values().map(|torrent| torrent.peers.len()).sum();
    }

    /// The node has another id.
    pub(super) fn rename(&mut self, own: Id) {
        self.own = own;
        let torrents = std::mem::take(&mut self.by_distance).into_values();
        self.by_distance = torrents.map(|torrent| (own.distance(torrent.info_hash), torrent)).collect();
    }
}
