//! The torrent peers that have been announced to this node (BEP 5).

use std::collections::BTreeMap;
use std::time::Duration;

use netbelt_wire::time::Time;
use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::Rng;

use super::config::Limits;
use super::endpoint::{Endpoint, Family};
use super::id::{Distance, Id};

/// A peer expires unless it announces itself again within this time. BitTorrent clients announce every 15 to 30 minutes.
const PEER_LIFETIME: Duration = Duration::from_mins(45);
/// Maximum number of peers per torrent that may have the same IP address. It is above 1, because several users may share an address.
const MAX_PORTS_PER_ADDRESS: usize = 16;
/// Maximum number of peers in a response. With this many peers, the whole response still fits into one datagram.
const MAX_PEERS_PER_RESPONSE: usize = 100;

/// The announced peers of each torrent. When the store is full, it drops the torrent that is farthest from this node's id.
#[derive(Clone, Debug)]
pub(super) struct Peers {
    own: Id,
    limits: Limits,
    by_distance: BTreeMap<Distance, Torrent>,
    len: usize,
}

#[derive(Clone, Debug)]
struct Torrent {
    info_hash: Id,
    /// Each peer with its expiry time.
    peers: BTreeMap<Endpoint, Time>,
}

impl Peers {
    pub(super) const fn new(own: Id, limits: Limits) -> Self {
        Self { own, limits, by_distance: BTreeMap::new(), len: 0 }
    }

    pub(super) const fn len(&self) -> usize {
        self.len
    }

    /// Returns the peers of a torrent, or a random selection if there are too many for one response.
    pub(super) fn sample(&self, info_hash: Id, family: Family, rng: &mut ChaCha8Rng) -> Vec<Endpoint> {
        let Some(torrent) = self.by_distance.get(&self.own.distance(info_hash)) else { return Vec::new() };
        let mut peers: Vec<_> = torrent.peers.keys().filter(|peer| peer.family() == family).copied().collect();
        if peers.len() > MAX_PEERS_PER_RESPONSE {
            let first = rng.next_u64() as usize % peers.len();
            peers.rotate_left(first);
            peers.truncate(MAX_PEERS_PER_RESPONSE);
        }
        peers
    }

    /// Adds or renews a peer of a torrent. Returns true if the peer is new.
    pub(super) fn add(&mut self, now: Time, info_hash: Id, peer: Endpoint) -> bool {
        let torrent = self.by_distance.entry(self.own.distance(info_hash));
        let torrent = torrent.or_insert_with(|| Torrent { info_hash, peers: BTreeMap::new() });
        let is_new = torrent.peers.insert(peer, now + PEER_LIFETIME).is_none();
        self.len += usize::from(is_new);
        // Both the peers per IP address and the peers per torrent are limited. Evict the oldest peer of the group that exceeds its limit.
        let address = |peer: &Endpoint| peer.with_port(0);
        let ports = torrent.peers.keys().filter(|other| address(other) == address(&peer)).count();
        if ports > MAX_PORTS_PER_ADDRESS || torrent.peers.len() > self.limits.peers_per_torrent {
            let is_evictable =
                |(other, _): &(&Endpoint, &Time)| ports <= MAX_PORTS_PER_ADDRESS || address(other) == address(&peer);
            let oldest =
                torrent.peers.iter().filter(is_evictable).min_by_key(|(_, until)| **until).map(|(peer, _)| *peer);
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

    /// Removes the peers that have not renewed their announcement in time.
    pub(super) fn expire(&mut self, now: Time) {
        self.by_distance.retain(|_, torrent| {
            torrent.peers.retain(|_, until| *until > now);
            !torrent.peers.is_empty()
        });
        self.len = self.by_distance.values().map(|torrent| torrent.peers.len()).sum();
    }

    /// Reorders the torrents by distance from the new id of this node.
    pub(super) fn set_id(&mut self, own: Id) {
        self.own = own;
        let torrents = std::mem::take(&mut self.by_distance).into_values();
        self.by_distance = torrents.map(|torrent| (own.distance(torrent.info_hash), torrent)).collect();
    }
}
