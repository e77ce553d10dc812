//! The nodes that are known: many far ones, and all near ones.
//!
//! Only who has answered a question of this node is in here: an address that somebody else tells, or that a question seems to
//! come from, may be anybody's.
//!
//! Kademlia's tree of k-buckets, five bits at a time at its root (§4.2 of the paper; libtorrent's is as wide): there is a bucket for each
//! beginning of five bits, and further ones for the ids that share more and more bits with the node's own. So a first question
//! already leads into the right 256th of the network. Who is asked there knows everybody around him (the paper's §2.4 wants at least
//! that), and so the second question can be to the closest node of all.

use std::ops::Range;
use std::time::Duration;

use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::Rng;

use super::endpoint::Endpoint;
use super::id::{Distance, Id};
use super::message::Contact;
use crate::mutant;
use crate::protocol::Time;

/// Nodes in a bucket, and copies of an item: Kademlia's k, as Mainline has it (BEP 5).
pub(super) const K: usize = 8;
/// So many bits at the root have a bucket for each of their values.
const WIDE: u32 = 5;
/// How many of the closest nodes are known, whatever their buckets.
const NEAR: usize = 64;
/// What a table of a large network comes to: far buckets, some between, and the nearest.
const USUAL: usize = ((1 << WIDE) - 1 + 3) * K + NEAR;
/// After so long without a word a node is asked whether it is still there, and a bucket whether it is complete (BEP 5).
const STALE: Duration = Duration::from_secs(15 * 60);
/// Who has not answered so many questions in a row is gone.
const GONE: u8 = 2;

/// The limit for nodes at one public address while the table has fewer than [`NEAR`] nodes. A small network may run on a few machines. In a
/// larger table the limit is one, so that a single party cannot fill the table.
const PER_ADDRESS: usize = 2 * K;

/// With this unit, a round trip of up to two seconds fits into one byte, and a node into 44 bytes.
const ROUND_TRIP_UNIT: Duration = Duration::from_millis(8);

/// A change of the set of nodes that answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Change {
    /// The node is new, or has restarted.
    Joined(Contact),
    /// The node has stopped, or has another id.
    Left(Contact),
}

/// Whole seconds of the machine's time: a table is mostly these and addresses.
type Seconds = u32;

#[derive(Debug)]
pub(super) struct Table {
    own: Id,
    /// Bucket by bucket: first those of the first bits, then one for each further bit that an id shares with the own. In one piece, for
    /// ten thousand tables are in one memory when a network is simulated.
    nodes: Vec<Node>,
    buckets: Vec<Bucket>,
    /// For a full bucket, the latest that would have a place there.
    spare: Vec<Contact>,
    /// No node was heard before that.
    oldest: Seconds,
    /// The changes since the last call of [`Self::take_changes`].
    changes: Vec<Change>,
}

#[derive(Clone, Copy, Debug)]
struct Bucket {
    /// Where its nodes end.
    end: usize,
    /// When others were asked last who belongs here.
    asked: Option<Seconds>,
}

#[derive(Debug)]
struct Node {
    contact: Contact,
    heard: Seconds,
    /// The last round trip, in units of [`ROUND_TRIP_UNIT`].
    round_trip: u8,
    /// Questions that it has not answered since.
    silent: u8,
}

impl Table {
    pub(super) fn new(own: Id) -> Self {
        let buckets = vec![Bucket { end: 0, asked: None }; 1 << WIDE];
        Self { own, nodes: Vec::new(), buckets, spare: Vec::new(), oldest: 0, changes: Vec::new() }
    }

    /// How many nodes there are.
    pub(super) const fn len(&self) -> usize {
        self.nodes.len()
    }

    pub(super) fn contacts(&self) -> impl Iterator<Item = Contact> {
        self.nodes.iter().map(|node| node.contact)
    }

    pub(super) fn take_changes(&mut self) -> Vec<Change> {
        std::mem::take(&mut self.changes)
    }

    /// The bucket of an id.
    fn place(&self, id: Id) -> usize {
        let shared = 8 * Id::LEN as u32 - self.own.distance(id).bits();
        match shared.checked_sub(WIDE) {
            None => beginning(id),
            Some(further) => (1 << WIDE) + further as usize,
        }
    }

    /// Where the nodes of these buckets are.
    fn range(&self, buckets: Range<usize>) -> Range<usize> {
        let end = |count: usize| match count.min(self.buckets.len()) {
            0 => 0,
            count => self.buckets[count - 1].end,
        };
        end(buckets.start)..end(buckets.end)
    }

    fn bucket(&self, place: usize) -> &[Node] {
        &self.nodes[self.range(place..place + 1)]
    }

    /// How many nodes a bucket holds: more where it is one of the nearest.
    fn room(&self, place: usize) -> usize {
        let nearer = self.len() - self.range(place..place + 1).end;
        if place < 1 << WIDE { K } else { K.max(NEAR.saturating_sub(nearer)) }
    }

    fn find(&self, contact: Contact) -> Option<usize> {
        let range = self.range(self.place(contact.id)..self.place(contact.id) + 1);
        range.into_iter().find(|at| self.nodes[*at].contact == contact)
    }

    fn insert(&mut self, place: usize, node: Node) {
        let end = self.len();
        if place >= self.buckets.len() {
            self.buckets.reserve_exact(place + 1 - self.buckets.len());
            self.buckets.resize(place + 1, Bucket { end, asked: None });
        }
        if end == self.nodes.capacity() {
            self.nodes.reserve_exact(if end == 0 { USUAL } else { K }); // doubling would waste half of the memory
        }
        self.nodes.insert(self.buckets[place].end, node);
        self.buckets[place..].iter_mut().for_each(|bucket| bucket.end += 1);
        // Who was one of the nearest in a smaller network is one of many now.
        let is_over = |place: &usize| self.bucket(*place).len() > self.room(*place);
        if let Some(over) = (1 << WIDE..place).find(is_over) {
            self.remove(self.buckets[over].end - 1);
        }
    }

    fn remove(&mut self, at: usize) {
        let node = self.nodes.remove(at);
        let place = self.place(node.contact.id);
        self.buckets[place..].iter_mut().for_each(|bucket| bucket.end -= 1);
    }

    /// Whether a node that nobody has asked yet could get in, if it answers.
    pub(super) fn has_room_for(&self, contact: Contact) -> bool {
        let place = self.place(contact.id);
        let has_room = || self.bucket(place).len() < self.room(place) || self.spare(place).is_none();
        contact.id != self.own && has_room() && !self.clashes(contact)
    }

    /// Where the one is that waits for a place in this bucket.
    fn spare(&self, place: usize) -> Option<usize> {
        self.spare.iter().position(|spare| self.place(spare.id) == place)
    }

    /// Returns true if the table already has this id, or too many other nodes at this public address.
    fn clashes(&self, contact: Contact) -> bool {
        let limit = if self.len() < NEAR { PER_ADDRESS } else { 1 };
        self.bucket(self.place(contact.id)).iter().any(|node| node.contact.id == contact.id)
            || self.neighbours(contact.at).nth(limit - 1).is_some()
    }

    /// Returns the other nodes at the same public address.
    fn neighbours(&self, at: Endpoint) -> impl Iterator<Item = Contact> {
        let (source, nodes) = (at.source(), if at.is_local() { &[][..] } else { &self.nodes });
        nodes.iter().map(|node| node.contact).filter(move |other| other.at != at && other.at.source() == source)
    }

    /// A node has answered a question.
    pub(super) fn on_answer(&mut self, now: Time, contact: Contact, round_trip: Duration) {
        let heard = seconds(now);
        let round_trip = u8::try_from(round_trip.as_millis().div_ceil(ROUND_TRIP_UNIT.as_millis())).unwrap_or(u8::MAX);
        let node = Node { contact, heard, round_trip, silent: 0 };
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
        let place = self.place(contact.id);
        if let Some(before) = self.spare(place) {
            self.spare.swap_remove(before);
        }
        if self.bucket(place).len() < self.room(place) {
            self.changes.push(Change::Joined(contact));
            return self.insert(place, node);
        }
        let is_gone = |node: &Node| node.silent > 0 || mutant!("dht_evicts_without_ping");
        // An id that its address does not give can be chosen beside anything that is stored (BEP 42): it gives way to one that cannot.
        let is_bound = |contact: Contact| contact.id.fits(contact.at.ip());
        let shares_address = |contact: Contact| self.neighbours(contact.at).next().is_some();
        let gives_way = |node: &Node| {
            is_gone(node)
                || is_bound(contact) && !is_bound(node.contact)
                || shares_address(node.contact) && !shares_address(contact)
        };
        if let Some(gone) = self.range(place..place + 1).find(|at| gives_way(&self.nodes[*at])) {
            self.nodes[gone] = node;
            self.changes.push(Change::Joined(contact));
            return;
        }
        if self.spare.len() == self.spare.capacity() {
            self.spare.reserve_exact(if self.spare.is_empty() { 1 << WIDE } else { 4 });
        }
        self.spare.push(contact);
    }

    /// A node has asked something: one that is known is there. True when there is nothing to ask it in turn: it is known, and has
    /// answered what it was asked last.
    pub(super) fn on_question(&mut self, now: Time, contact: Contact) -> bool {
        let node = self.find(contact).map(|at| &mut self.nodes[at]).filter(|node| node.silent == 0);
        node.map(|node| node.heard = seconds(now)).is_some()
    }

    /// Records that a node of the table has restarted with the same id.
    pub(super) fn on_restart(&mut self, contact: Contact) {
        self.changes.extend(self.knows(contact).then_some(Change::Joined(contact)));
    }

    /// Returns true if the node is in the table, and has not answered its last query.
    pub(super) fn is_silent(&self, contact: Contact) -> bool {
        self.find(contact).is_some_and(|at| self.nodes[at].silent > 0)
    }

    /// Whether this very node is in the table.
    pub(super) fn knows(&self, contact: Contact) -> bool {
        self.find(contact).is_some()
    }

    /// Removes a node that has stopped.
    fn evict(&mut self, at: usize) {
        self.changes.push(Change::Left(self.nodes[at].contact));
        self.remove(at);
    }

    /// A node has not answered a question. Who has a successor goes at once; of the others one lost datagram says little. Gives
    /// the successor, which nobody has heard for a while.
    pub(super) fn on_silence(&mut self, contact: Contact) -> Option<Contact> {
        let at = self.find(contact)?;
        let node = &mut self.nodes[at];
        node.silent = node.silent.saturating_add(1);
        let is_gone = node.silent >= GONE;
        let place = self.place(contact.id);
        let successor = self.spare(place).map(|at| self.spare.swap_remove(at));
        if is_gone || successor.is_some() {
            self.evict(at);
        }
        successor
    }

    /// How long this node took to answer last.
    pub(super) fn round_trip(&self, at: Endpoint, id: Id) -> Option<Duration> {
        let node = &self.nodes[self.find(Contact { id, at })?];
        Some(ROUND_TRIP_UNIT * node.round_trip.into())
    }

    /// The nodes closest to an id, closest first, without those that did not answer last.
    pub(super) fn closest(&self, target: Id, count: usize) -> Vec<Contact> {
        let target = if mutant!("dht_distance_from_own_id") { self.own } else { target };
        let mut closest: Vec<(Distance, Contact)> = Vec::with_capacity(count + K);
        for buckets in self.outwards(target) {
            let lives = self.nodes[self.range(buckets)].iter().filter(|node| node.silent == 0);
            closest.extend(lives.map(|node| (node.contact.id.distance(target), node.contact)));
            if closest.len() >= count {
                break;
            }
        }
        closest.sort_unstable();
        closest.truncate(count);
        closest.into_iter().map(|(_, contact)| contact).collect()
    }

    /// All buckets, those first whose ids are closer to the target than any in those that follow.
    fn outwards(&self, target: Id) -> impl Iterator<Item = Range<usize>> {
        let (own, place, end) = (beginning(self.own), self.place(target), self.buckets.len());
        (0..1 << WIDE).flat_map(move |step| {
            let beginning = beginning(target) ^ step;
            // Who shares more bits with this node than the target does is as far from the target as this node.
            let (first, nearer, farther) = match beginning == own {
                false => (beginning, 0..0, 0..0),
                true if step == 0 => (place, place + 1..end.max(place + 1), 1 << WIDE..place),
                true => (own, 1 << WIDE..end, 0..0),
            };
            [first..first + 1, nearer].into_iter().chain(farther.rev().map(|place| place..place + 1))
        })
    }

    /// How far the eighth node is usually from an id: as far as around this one, where all are known. None in a small network.
    pub(super) fn usual_radius(&self) -> Option<u64> {
        let around = self.closest(self.own, 2 * K);
        let farthest = around.last().filter(|_| around.len() == 2 * K && self.len() > NEAR)?;
        Some(farthest.id.distance(self.own).high() / 2)
    }

    /// A node that has not been heard for long, longest first. It counts as asked.
    pub(super) fn stale(&mut self, now: Time) -> Option<Contact> {
        let (now, patience) = (seconds(now), STALE.as_secs() as Seconds);
        if now < self.oldest.saturating_add(patience) {
            return None;
        }
        let oldest = self.nodes.iter_mut().min_by_key(|node| node.heard)?;
        self.oldest = oldest.heard;
        (now >= oldest.heard.saturating_add(patience)).then(|| {
            oldest.heard = now;
            oldest.contact
        })
    }

    /// An id out of a bucket that has room, and of which nobody was asked for long. It counts as asked.
    pub(super) fn thin(&mut self, now: Time, rng: &mut ChaCha8Rng) -> Option<Id> {
        let (now, wide, own) = (seconds(now), 1 << WIDE, beginning(self.own)); // the nodes of that have further buckets
        let is_due = |place: &usize| {
            let asked = self.buckets[*place].asked;
            asked.is_none_or(|asked| now.saturating_sub(asked) >= STALE.as_secs() as Seconds)
        };
        let has_room = |place: &usize| *place != own && self.bucket(*place).len() < self.room(*place);
        let place = (0..self.buckets.len()).find(|place| is_due(place) && has_room(place))?;
        self.buckets[place].asked = Some(now);
        let mut id = Id::default();
        rng.fill_bytes(&mut id.0);
        if place < wide {
            id.0[0] = (place as u8) << (8 - WIDE) | id.0[0] & (0xff >> WIDE);
        } else {
            let shared = place - wide + WIDE as usize;
            for bit in 0..=shared {
                let (byte, mask) = (bit / 8, 0x80 >> (bit % 8));
                let own = self.own.0[byte] & mask;
                id.0[byte] = id.0[byte] & !mask | if bit == shared { own ^ mask } else { own };
            }
        }
        Some(id)
    }

    /// An answer to the question who is around that id has told of somebody new: there may be more.
    pub(super) fn ask_again(&mut self, around: Id) {
        let place = self.place(around);
        if let Some(bucket) = self.buckets.get_mut(place) {
            bucket.asked = None;
        }
    }

    /// The own id has changed: all nodes find their places again, as far as there are some.
    pub(super) fn rename(&mut self, own: Id) {
        let before = std::mem::replace(self, Self::new(own));
        for node in before.nodes {
            let place = self.place(node.contact.id);
            if self.bucket(place).len() < self.room(place) {
                self.insert(place, node);
            }
        }
    }
}

/// The first bits of an id, which name its bucket far away from the node's own.
fn beginning(id: Id) -> usize {
    usize::from(id.0[0] >> (8 - WIDE))
}

fn seconds(now: Time) -> Seconds {
    Seconds::try_from(now.since_epoch().as_secs()).unwrap_or(Seconds::MAX) // 136 years
}

#[cfg(test)]
mod tests {
    use rand_chacha::rand_core::SeedableRng;

    use super::*;

    fn stranger(rng: &mut ChaCha8Rng, host: u32) -> Contact {
        let mut id = Id::default();
        rng.fill_bytes(&mut id.0);
        Contact { id, at: Endpoint::new(std::net::Ipv4Addr::from_bits(10 << 24 | host).into(), 1) }
    }

    /// A table that has met so many nodes, and they.
    fn met(count: u32) -> (Table, Vec<Contact>, ChaCha8Rng) {
        let mut rng = ChaCha8Rng::seed_from_u64(7);
        let mut table = Table::new(stranger(&mut rng, 0).id);
        let all: Vec<_> = (1..=count).map(|host| stranger(&mut rng, host)).collect();
        all.iter().for_each(|contact| table.on_answer(Time::ZERO, *contact, Duration::ZERO));
        (table, all, rng)
    }

    #[test]
    fn of_many_nodes_a_table_keeps_some_far_ones_and_all_near_ones() {
        let (table, mut all, _) = met(5000);
        assert!((USUAL - 2 * K..=USUAL).contains(&table.len()), "{}", table.len());
        all.sort_by_key(|contact| contact.id.distance(table.own));
        // Those farther out share their bucket with others, of whom some have no room.
        assert_eq!(table.closest(table.own, NEAR / 2), all[..NEAR / 2]);
    }

    #[test]
    fn the_closest_nodes_are_those_of_all_that_are_known() {
        for count in [3, 50, 2000] {
            let (table, _, mut rng) = met(count);
            for bits in 0..200 {
                // Every other target shares its beginning with the node's own id.
                let mut target = stranger(&mut rng, 0).id;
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
    fn who_answers_stays_however_many_others_come() {
        let (mut table, _, mut rng) = met(2000);
        let far =
            |table: &Table| table.contacts().filter(|known| table.place(known.id) < 1 << WIDE).collect::<Vec<_>>();
        let before = far(&table);
        (3000..5000).for_each(|host| table.on_answer(Time::ZERO, stranger(&mut rng, host), Duration::ZERO));
        assert_eq!(far(&table), before);
        assert!(table.on_silence(before[0]).is_some(), "somebody waits for a place");
    }

    #[test]
    fn who_has_chosen_its_id_gives_way_to_who_has_not() {
        let mut table = Table::new(Id([0; Id::LEN]));
        let at = |host: u32| Endpoint::new(std::net::Ipv4Addr::from_bits(80 << 24 | host << 8 | 1).into(), 1);
        let bound = |host: u32| {
            let mut id = Id([0xff; Id::LEN]);
            id.0[4..8].copy_from_slice(&host.to_be_bytes());
            Contact { id: id.for_address(at(host).ip()), at: at(host) }
        };
        let place = table.place(bound(1).id);
        let mut chosen = bound(1).id;
        for host in 100..100 + K as u32 {
            chosen.0[Id::LEN - 2] = host as u8;
            table.on_answer(Time::ZERO, Contact { id: chosen, at: at(host) }, Duration::ZERO);
        }
        let bound: Vec<_> =
            (1..1000).map(bound).filter(|contact| table.place(contact.id) == place).take(K + 1).collect();
        bound.iter().for_each(|contact| table.on_answer(Time::ZERO, *contact, Duration::ZERO));
        let mut known: Vec<_> = table.contacts().collect();
        known.sort_unstable();
        let mut first = bound[..K].to_vec();
        first.sort_unstable();
        assert_eq!(known, first, "the last one finds nobody who gives way");
    }
}
