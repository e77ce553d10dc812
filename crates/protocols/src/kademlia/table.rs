//! The routing table, which holds all nodes near this node's id and a sample of the far nodes.
//!
//! A node is added only after it has responded to a query. Any other address, from a node list or from an incoming query, may be forged.
//!
//! The table is Kademlia's tree of k-buckets. As in libtorrent, the root has one bucket for each 5-bit id prefix (§4.2 of the paper).
//! Further buckets hold the ids that share longer prefixes with this node's id. The 32 root buckets hold 256 nodes, so the first query of a
//! lookup reaches a node in the same 1/256 of the id space as the target. That node knows all its neighbours (as §2.4 of the paper
//! requires), so the second query can reach the closest node.

use std::collections::BTreeSet;
use std::ops::Range;
use std::time::Duration;

use netbelt_wire::mutant;
use netbelt_wire::time::Time;
use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::Rng;

use super::endpoint::Endpoint;
use super::id::{Distance, Id};
use super::message::Contact;

/// Kademlia's k: the size of a bucket and the number of copies of an item. Mainline uses 8 (BEP 5).
pub(super) const K: usize = 8;
/// The top level of the routing table has one bucket for each id prefix of this many bits.
const PREFIX_BITS: u32 = 5;
/// The table always keeps this many of the nodes closest to this node's id, even if their buckets then hold more than `K` nodes.
const NEAR_NODES: usize = 64;
/// Typical table size in a large network: one bucket per id prefix, about three buckets for longer prefixes, and the nearest nodes.
const TYPICAL_SIZE: usize = ((1 << PREFIX_BITS) - 1 + 3) * K + NEAR_NODES;
/// Time without contact after which a node is pinged. Also the interval for refreshing a bucket that has free space (BEP 5).
const REFRESH_INTERVAL: Duration = Duration::from_mins(15);
/// A node is removed after this many consecutive timeouts.
const MAX_TIMEOUTS: u8 = 2;

/// Maximum number of nodes per public IP address while the table has fewer than `NEAR_NODES` nodes. The limit is high because a small
/// network may run on only a few computers. Once the table is larger, the limit drops to one, so that one attacker cannot fill the table.
const MAX_PER_ADDRESS: usize = 2 * K;

/// Unit of the stored round-trip times. With this unit, times up to 2 s fit into one byte, which keeps a table entry at 44 bytes.
const ROUND_TRIP_UNIT: Duration = Duration::from_millis(8);

/// A change to the set of live nodes in the table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Change {
    /// The node is new, or has restarted.
    Joined(Contact),
    /// The node has stopped, or has changed its id.
    Left(Contact),
}

/// A timestamp in whole seconds. The type is small because every table entry has one.
type Seconds = u32;

#[derive(Clone, Debug)]
pub(super) struct Table {
    own: Id,
    /// The entries of all buckets, ordered by bucket. The first 32 buckets are for the 5-bit id prefixes. The following buckets are for ids
    /// that share exactly 5, 6, 7, ... leading bits with this node's id. One vector for all buckets saves memory, because a simulation
    /// holds 10,000 tables.
    nodes: Vec<RoutingEntry>,
    buckets: Vec<Bucket>,
    /// The replacement cache: for each full bucket, the most recent node that did not fit.
    replacements: Vec<Replacement>,
    /// A lower bound for `last_contact` of all entries. Avoids scanning the table when no entry can be stale.
    oldest_contact: Seconds,
    /// The changes since the last call of [`Self::take_changes`].
    changes: Vec<Change>,
    /// The nodes that run another program than netbelt. Some may have left the table.
    foreign: BTreeSet<Contact>,
}

#[derive(Clone, Copy, Debug)]
struct Bucket {
    /// Index in `nodes` just after the last entry of this bucket.
    end: usize,
    last_refresh: Option<Seconds>,
}

#[derive(Clone, Debug)]
struct RoutingEntry {
    contact: Contact,
    last_contact: Seconds,
    /// The last round trip, in units of [`ROUND_TRIP_UNIT`].
    round_trip: u8,
    /// Number of consecutive queries that timed out.
    timeouts: u8,
}

/// A node that waits for a place in a full bucket. It gets no pings while it waits.
#[derive(Clone, Copy, Debug)]
pub(super) struct Replacement {
    pub(super) contact: Contact,
    last_contact: Seconds,
}

impl Replacement {
    /// Returns true if an entry of the table would be due for a ping at this age. The address may then belong to another network.
    pub(super) fn is_stale(&self, now: Time) -> bool {
        seconds(now).saturating_sub(self.last_contact) >= REFRESH_INTERVAL.as_secs() as Seconds
    }
}

impl Table {
    pub(super) fn new(own: Id) -> Self {
        let buckets = vec![Bucket { end: 0, last_refresh: None }; 1 << PREFIX_BITS];
        let changes = Vec::new();
        let foreign = BTreeSet::new();
        Self { own, nodes: Vec::new(), buckets, replacements: Vec::new(), oldest_contact: 0, changes, foreign }
    }

    pub(super) const fn len(&self) -> usize {
        self.nodes.len()
    }

    pub(super) fn contacts(&self) -> impl Iterator<Item = Contact> {
        self.nodes.iter().map(|node| node.contact)
    }

    pub(super) fn take_changes(&mut self) -> Vec<Change> {
        std::mem::take(&mut self.changes)
    }

    fn bucket_index(&self, id: Id) -> usize {
        let shared = 8 * Id::LEN as u32 - self.own.distance(id).bits();
        match shared.checked_sub(PREFIX_BITS) {
            None => prefix(id),
            Some(further) => (1 << PREFIX_BITS) + further as usize,
        }
    }

    /// Returns the index range in `nodes` that these buckets cover.
    fn range(&self, buckets: Range<usize>) -> Range<usize> {
        let end = |count: usize| match count.min(self.buckets.len()) {
            0 => 0,
            count => self.buckets[count - 1].end,
        };
        end(buckets.start)..end(buckets.end)
    }

    fn bucket(&self, index: usize) -> &[RoutingEntry] {
        &self.nodes[self.range(index..index + 1)]
    }

    /// Returns the capacity of a bucket. The buckets nearest to this node's id hold more than `K` nodes.
    fn capacity(&self, index: usize) -> usize {
        let nearer = self.len() - self.range(index..index + 1).end;
        if index < 1 << PREFIX_BITS { K } else { K.max(NEAR_NODES.saturating_sub(nearer)) }
    }

    fn find(&self, contact: Contact) -> Option<usize> {
        let range = self.range(self.bucket_index(contact.id)..self.bucket_index(contact.id) + 1);
        range.into_iter().find(|at| self.nodes[*at].contact == contact)
    }

    fn insert(&mut self, index: usize, node: RoutingEntry) {
        let end = self.len();
        if index >= self.buckets.len() {
            self.buckets.reserve_exact(index + 1 - self.buckets.len());
            self.buckets.resize(index + 1, Bucket { end, last_refresh: None });
        }
        if end == self.nodes.capacity() {
            self.nodes.reserve_exact(if end == 0 { TYPICAL_SIZE } else { K }); // doubling would waste half of the memory
        }
        self.nodes.insert(self.buckets[index].end, node);
        for bucket in &mut self.buckets[index..] {
            bucket.end += 1;
        }
        // The buckets near this node's id share one size limit. Adding a node to one of them can therefore overfill another.
        let is_over = |index: &usize| self.bucket(*index).len() > self.capacity(*index);
        if let Some(over) = (1 << PREFIX_BITS..index).find(is_over) {
            self.remove(self.buckets[over].end - 1);
        }
    }

    fn remove(&mut self, at: usize) {
        let node = self.nodes.remove(at);
        let index = self.bucket_index(node.contact.id);
        for bucket in &mut self.buckets[index..] {
            bucket.end -= 1;
        }
    }

    /// Returns true if the table or its replacement cache could accept `contact` as a new node, should `contact` respond to a ping.
    pub(super) fn has_room_for(&self, contact: Contact) -> bool {
        let index = self.bucket_index(contact.id);
        let has_room = || self.bucket(index).len() < self.capacity(index) || self.find_replacement(index).is_none();
        contact.id != self.own && has_room() && !self.clashes(contact)
    }

    /// Returns the position in `replacements` of the node that waits for a free place in bucket `index`.
    fn find_replacement(&self, index: usize) -> Option<usize> {
        self.replacements.iter().position(|spare| self.bucket_index(spare.contact.id) == index)
    }

    /// Returns true if the table already has the id of `contact`, or has too many other nodes at the public address of `contact`.
    fn clashes(&self, contact: Contact) -> bool {
        let limit = if self.len() < NEAR_NODES { MAX_PER_ADDRESS } else { 1 };
        self.bucket(self.bucket_index(contact.id)).iter().any(|node| node.contact.id == contact.id)
            || self.nodes_sharing_address(contact.at).nth(limit - 1).is_some()
    }

    /// Returns the other nodes in the table that share the IP address of `at`. Returns no nodes if `at` is a local address.
    fn nodes_sharing_address(&self, at: Endpoint) -> impl Iterator<Item = Contact> {
        let source = at.source();
        let nodes = if at.is_local() { &[][..] } else { &self.nodes };
        nodes.iter().map(|node| node.contact).filter(move |other| other.at != at && other.at.source() == source)
    }

    /// Updates or adds a node that has responded to a query. If its bucket is full, the node may go to the replacement cache.
    pub(super) fn on_response(&mut self, now: Time, contact: Contact, round_trip: Duration) {
        let last_contact = seconds(now);
        let round_trip = u8::try_from(round_trip.as_millis().div_ceil(ROUND_TRIP_UNIT.as_millis())).unwrap_or(u8::MAX);
        let node = RoutingEntry { contact, last_contact, round_trip, timeouts: 0 };
        if let Some(at) = self.find(contact) {
            self.nodes[at] = node;
            return;
        }
        // A node that restarts without its state has a new id at its old address.
        if let Some(at) = self.nodes.iter().position(|old| old.contact.at == contact.at) {
            self.evict(at);
        }
        if contact.id == self.own || self.clashes(contact) {
            return;
        }
        let index = self.bucket_index(contact.id);
        if let Some(before) = self.find_replacement(index) {
            self.replacements.swap_remove(before);
        }
        if self.bucket(index).len() < self.capacity(index) {
            self.changes.push(Change::Joined(contact));
            return self.insert(index, node);
        }
        let has_timed_out = |node: &RoutingEntry| node.timeouts > 0 || mutant!("dht_evicts_without_ping");
        // Prefer nodes whose id is derived from their IP address (BEP 42). An attacker could choose an arbitrary id to get near an item.
        let has_valid_id = |contact: Contact| contact.id.fits(contact.at.ip());
        let shares_address = |contact: Contact| self.nodes_sharing_address(contact.at).next().is_some();
        let is_replaceable = |node: &RoutingEntry| {
            has_timed_out(node)
                || (has_valid_id(contact) && !has_valid_id(node.contact))
                || (shares_address(node.contact) && !shares_address(contact))
        };
        if let Some(evicted) = self.range(index..index + 1).find(|at| is_replaceable(&self.nodes[*at])) {
            self.nodes[evicted] = node;
            self.changes.push(Change::Joined(contact));
            return;
        }
        if self.replacements.len() == self.replacements.capacity() {
            self.replacements.reserve_exact(if self.replacements.is_empty() { 1 << PREFIX_BITS } else { 4 });
        }
        self.replacements.push(Replacement { contact, last_contact });
    }

    /// Records a query from `contact`. Returns true if `contact` is in the table and has not timed out, in which case it needs no ping.
    pub(super) fn on_query(&mut self, now: Time, contact: Contact) -> bool {
        let node = self.find(contact).map(|at| &mut self.nodes[at]).filter(|node| node.timeouts == 0);
        node.map(|node| node.last_contact = seconds(now)).is_some()
    }

    /// Records that a node of the table has restarted with the same id.
    pub(super) fn on_restart(&mut self, contact: Contact) {
        self.changes.extend(self.contains(contact).then_some(Change::Joined(contact)));
    }

    /// Records whether a node that has responded runs netbelt.
    pub(super) fn set_program(&mut self, contact: Contact, is_netbelt: bool) {
        if is_netbelt {
            self.foreign.remove(&contact);
        } else if self.foreign.insert(contact) && self.foreign.len() > 2 * self.len() {
            self.foreign = self.contacts().filter(|contact| self.foreign.contains(contact)).collect();
        }
    }

    pub(super) fn is_foreign(&self, contact: Contact) -> bool {
        self.foreign.contains(&contact) && !mutant!("dht_no_pace")
    }

    /// Returns true if `at` cannot belong to the public DHT: it is a local address, or at least half of the nodes run netbelt.
    pub(super) fn is_private(&self, at: Endpoint) -> bool {
        at.is_local() || 2 * self.foreign.iter().filter(|node| self.contains(**node)).count() <= self.len()
    }

    pub(super) fn id_at(&self, at: Endpoint) -> Option<Id> {
        self.contacts().find(|contact| contact.at == at).map(|contact| contact.id)
    }

    /// Returns the addresses of the nodes whose last query timed out.
    pub(super) fn suspects(&self) -> impl Iterator<Item = Endpoint> {
        self.nodes.iter().filter(|node| node.timeouts > 0).map(|node| node.contact.at)
    }

    /// Returns the node to ask for the nodes near `target`. In a small network, a close netbelt node is preferred: the refreshes of all
    /// nodes would otherwise meet at the same few nodes, and libtorrent bans a busy address.
    pub(super) fn node_for_refresh(&self, target: Id) -> Option<Contact> {
        let close = self.closest(target, if self.len() < NEAR_NODES { K } else { 1 });
        close.iter().find(|node| !self.is_foreign(**node)).or(close.first()).copied()
    }

    /// Returns true if the node is in the table and its last query timed out.
    pub(super) fn has_timed_out(&self, contact: Contact) -> bool {
        self.find(contact).is_some_and(|at| self.nodes[at].timeouts > 0)
    }

    pub(super) fn contains(&self, contact: Contact) -> bool {
        self.find(contact).is_some()
    }

    /// Removes a node that has stopped.
    fn evict(&mut self, at: usize) {
        self.changes.push(Change::Left(self.nodes[at].contact));
        self.remove(at);
    }

    /// Records a timeout. The node is removed at once if a replacement node is waiting for its bucket. Otherwise the node is removed after
    /// `MAX_TIMEOUTS` timeouts. Returns the replacement node, which the caller must ping.
    pub(super) fn on_timeout(&mut self, contact: Contact) -> Option<Replacement> {
        let at = self.find(contact)?;
        let node = &mut self.nodes[at];
        node.timeouts = node.timeouts.saturating_add(1);
        let is_gone = node.timeouts >= MAX_TIMEOUTS;
        let index = self.bucket_index(contact.id);
        let successor = self.find_replacement(index).map(|at| self.replacements.swap_remove(at));
        if is_gone || successor.is_some() {
            self.evict(at);
        }
        successor
    }

    pub(super) fn round_trip(&self, at: Endpoint, id: Id) -> Option<Duration> {
        let node = &self.nodes[self.find(Contact { id, at })?];
        Some(ROUND_TRIP_UNIT * node.round_trip.into())
    }

    /// Returns the `count` nodes closest to `target`, closest first. Omits nodes whose last query timed out.
    pub(super) fn closest(&self, target: Id, count: usize) -> Vec<Contact> {
        let target = if mutant!("dht_distance_from_own_id") { self.own } else { target };
        let mut closest: Vec<(Distance, Contact)> = Vec::with_capacity(count + K);
        for buckets in self.buckets_by_distance(target) {
            let responsive = self.nodes[self.range(buckets)].iter().filter(|node| node.timeouts == 0);
            closest.extend(responsive.map(|node| (node.contact.id.distance(target), node.contact)));
            if closest.len() >= count {
                break;
            }
        }
        closest.sort_unstable();
        closest.truncate(count);
        closest.into_iter().map(|(_, contact)| contact).collect()
    }

    /// Returns true if every node stores every item, so that no node can stand in for another.
    pub(super) const fn is_small(&self) -> bool {
        self.len() < K
    }

    /// Returns the nodes that a search for `target` should query. In a small network, one lost datagram does not exclude a node.
    pub(super) fn candidates(&self, target: Id, count: usize) -> Vec<Contact> {
        let mut nodes = self.closest(target, count);
        if self.is_small() {
            nodes.extend(self.nodes.iter().filter(|node| node.timeouts > 0).map(|node| node.contact));
        }
        nodes
    }

    /// Returns all buckets in groups, ordered by increasing distance from `target`.
    fn buckets_by_distance(&self, target: Id) -> impl Iterator<Item = Range<usize>> {
        let own = prefix(self.own);
        let index = self.bucket_index(target);
        let end = self.buckets.len();
        (0..1 << PREFIX_BITS).flat_map(move |step| {
            let root = prefix(target) ^ step;
            // `nearer` is the range of buckets whose nodes share a longer id prefix with this node than `target` does. All nodes in those
            // buckets are about equally far from `target`, so the buckets are returned as one group.
            let (first, nearer, farther) = match root == own {
                false => (root, 0..0, 0..0),
                true if step == 0 => (index, index + 1..end.max(index + 1), 1 << PREFIX_BITS..index),
                true => (own, 1 << PREFIX_BITS..end, 0..0),
            };
            [first..first + 1, nearer].into_iter().chain(farther.rev().map(|index| index..index + 1))
        })
    }

    /// Estimates the usual distance between an id and its eighth-closest node. Returns `None` in a small network. The estimate is based on
    /// this node's own id, because the table holds all nodes near that id.
    pub(super) fn usual_radius(&self) -> Option<u64> {
        let around = self.closest(self.own, 2 * K);
        let farthest = around.last()?;
        if around.len() != 2 * K || self.len() <= NEAR_NODES {
            return None;
        }
        Some(farthest.id.distance(self.own).high() / 2)
    }

    /// Returns the least recently seen node if it is due for a ping, and resets its `last_contact`.
    pub(super) fn next_stale_node(&mut self, now: Time) -> Option<Contact> {
        let now = seconds(now);
        let interval = REFRESH_INTERVAL.as_secs() as Seconds;
        if now < self.oldest_contact.saturating_add(interval) {
            return None;
        }
        let oldest = self.nodes.iter_mut().min_by_key(|node| node.last_contact)?;
        self.oldest_contact = oldest.last_contact;
        (now >= oldest.last_contact.saturating_add(interval)).then(|| {
            oldest.last_contact = now;
            oldest.contact
        })
    }

    /// Returns a random id in a bucket that has free space and is due for a refresh. Marks the bucket as refreshed.
    pub(super) fn next_refresh_target(&mut self, now: Time, rng: &mut ChaCha8Rng) -> Option<Id> {
        let now = seconds(now);
        let root_buckets = 1 << PREFIX_BITS;
        let own = prefix(self.own); // ids with the prefix `own` are in deeper buckets
        let is_due = |index: &usize| {
            let last_refresh = self.buckets[*index].last_refresh;
            last_refresh
                .is_none_or(|last_refresh| now.saturating_sub(last_refresh) >= REFRESH_INTERVAL.as_secs() as Seconds)
        };
        let has_room = |index: &usize| *index != own && self.bucket(*index).len() < self.capacity(*index);
        let index = (0..self.buckets.len()).find(|index| is_due(index) && has_room(index))?;
        self.buckets[index].last_refresh = Some(now);
        let mut id = Id::default();
        rng.fill_bytes(&mut id.0);
        if index < root_buckets {
            id.0[0] = (index as u8) << (8 - PREFIX_BITS) | id.0[0] & (0xff >> PREFIX_BITS);
        } else {
            let shared = index - root_buckets + PREFIX_BITS as usize;
            for bit in 0..=shared {
                let byte = bit / 8;
                let mask = 0x80 >> (bit % 8);
                let own = self.own.0[byte] & mask;
                id.0[byte] = id.0[byte] & !mask | if bit == shared { own ^ mask } else { own };
            }
        }
        Some(id)
    }

    /// Marks the bucket of the id `around` as due for a refresh. Called when a refresh has found new nodes, because more may exist.
    pub(super) fn schedule_refresh(&mut self, around: Id) {
        let index = self.bucket_index(around);
        if let Some(bucket) = self.buckets.get_mut(index) {
            bucket.last_refresh = None;
        }
    }

    pub(super) fn schedule_full_refresh(&mut self) {
        for bucket in &mut self.buckets {
            bucket.last_refresh = None;
        }
    }

    /// Rebuilds the table for a new id of this node. Entries that do not fit into their new bucket are dropped.
    pub(super) fn set_id(&mut self, own: Id) {
        let before = std::mem::replace(self, Self::new(own));
        self.foreign = before.foreign;
        for node in before.nodes {
            let index = self.bucket_index(node.contact.id);
            if self.bucket(index).len() < self.capacity(index) {
                self.insert(index, node);
            }
        }
    }
}

/// Returns the first `PREFIX_BITS` bits of an id, which select its root bucket.
fn prefix(id: Id) -> usize {
    usize::from(id.0[0] >> (8 - PREFIX_BITS))
}

fn seconds(now: Time) -> Seconds {
    Seconds::try_from(now.since_epoch().as_secs()).unwrap_or(Seconds::MAX) // overflows after 136 years
}

#[cfg(test)]
mod tests {
    use rand_chacha::rand_core::SeedableRng;

    use super::*;

    fn random_contact(rng: &mut ChaCha8Rng, host: u32) -> Contact {
        let mut id = Id::default();
        rng.fill_bytes(&mut id.0);
        Contact { id, at: Endpoint::new(std::net::Ipv4Addr::from_bits(10 << 24 | host).into(), 1) }
    }

    /// Fills a table by recording responses from `count` random nodes. Returns the table, those nodes and the random number generator.
    fn filled_table(count: u32) -> (Table, Vec<Contact>, ChaCha8Rng) {
        let mut rng = ChaCha8Rng::seed_from_u64(7);
        let mut table = Table::new(random_contact(&mut rng, 0).id);
        let all: Vec<_> = (1..=count).map(|host| random_contact(&mut rng, host)).collect();
        for contact in &all {
            table.on_response(Time::ZERO, *contact, Duration::ZERO);
        }
        (table, all, rng)
    }

    #[test]
    fn table_keeps_all_near_nodes_and_some_far_nodes() {
        let (table, mut all, _) = filled_table(5000);
        assert!((TYPICAL_SIZE - 2 * K..=TYPICAL_SIZE).contains(&table.len()), "{}", table.len());
        all.sort_by_key(|contact| contact.id.distance(table.own));
        // Compare only the nearer half, because the farther nodes share buckets that may overflow.
        assert_eq!(table.closest(table.own, NEAR_NODES / 2), all[..NEAR_NODES / 2]);
    }

    #[test]
    fn table_returns_closest_nodes_in_order_of_distance() {
        for count in [3, 50, 2000] {
            let (table, _, mut rng) = filled_table(count);
            for bits in 0..200 {
                // Make half of the targets share a prefix with the table's own id.
                let mut target = random_contact(&mut rng, 0).id;
                let shared = if bits % 2 == 0 { 0 } else { bits / 20 };
                target.0[..shared].copy_from_slice(&table.own.0[..shared]);
                let mut all: Vec<_> = table.contacts().collect();
                all.sort_by_key(|contact| contact.id.distance(target));
                all.truncate(K);
                assert_eq!(table.closest(target, K), all, "{target}");
            }
        }
    }

    #[test]
    fn new_nodes_do_not_evict_responsive_nodes() {
        let (mut table, _, mut rng) = filled_table(2000);
        let far = |table: &Table| {
            table.contacts().filter(|known| table.bucket_index(known.id) < 1 << PREFIX_BITS).collect::<Vec<_>>()
        };
        let before = far(&table);
        for host in 3000..5000 {
            table.on_response(Time::ZERO, random_contact(&mut rng, host), Duration::ZERO);
        }
        assert_eq!(far(&table), before);
        assert!(table.on_timeout(before[0]).is_some(), "somebody waits for a place");
    }

    #[test]
    fn full_bucket_prefers_ids_derived_from_ip_address() {
        let mut table = Table::new(Id([0; Id::LEN]));
        let at = |host: u32| Endpoint::new(std::net::Ipv4Addr::from_bits(80 << 24 | host << 8 | 1).into(), 1);
        let bound = |host: u32| {
            let mut id = Id([0xff; Id::LEN]);
            id.0[4..8].copy_from_slice(&host.to_be_bytes());
            Contact { id: id.for_address(at(host).ip()), at: at(host) }
        };
        let place = table.bucket_index(bound(1).id);
        let mut chosen = bound(1).id;
        for host in 100..100 + K as u32 {
            chosen.0[Id::LEN - 2] = host as u8;
            table.on_response(Time::ZERO, Contact { id: chosen, at: at(host) }, Duration::ZERO);
        }
        let bound: Vec<_> =
            (1..1000).map(bound).filter(|contact| table.bucket_index(contact.id) == place).take(K + 1).collect();
        for contact in &bound {
            table.on_response(Time::ZERO, *contact, Duration::ZERO);
        }
        let mut known: Vec<_> = table.contacts().collect();
        known.sort_unstable();
        let mut first = bound[..K].to_vec();
        first.sort_unstable();
        assert_eq!(known, first, "the last one finds nobody who gives way");
    }
}
