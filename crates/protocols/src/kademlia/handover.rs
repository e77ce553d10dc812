//! Keeps each item on the nodes that are closest to it while nodes join and leave (Kademlia §2.5).
//!
//! After a change of the routing table, this node scans all its items. If another node has become one of the closest to an item, this node
//! copies the item there. It first sends a `get` query. If the other node lacks the item, a `put` follows. The `put` contains the remaining
//! lifetime of the item, because otherwise an item would never expire in a network that keeps changing.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use bytes::Bytes;
use netbelt_wire::mutant;
use netbelt_wire::time::Time;

use super::endpoint::Endpoint;
use super::id::Id;
use super::items::Items;
use super::message::{Contact, Method};
use super::table::{Change, K, Table};
use super::trickle::Trickle;

/// Each routing table change starts a scan for stored items that other nodes need. If this many scans are already pending, the node starts
/// no new scan. It then relies on the other nodes that store the same items.
const MAX_PASSES: usize = 1024;
/// Maximum number of items that are being copied to other nodes at once.
const MAX_OFFERS: usize = 32;
/// Maximum number of items that are being copied to one node at once, so that a slow node does not delay the others.
const MAX_OFFERS_PER_NODE: usize = 4;
/// Number of stored items that a scan examines before it pauses to let other work run.
const ITEMS_AT_ONCE: usize = 1024;
const PAUSE: Duration = Duration::from_millis(10);
/// Times from the `put` of a misplaced item to its offers. An immediate offer could overtake the writer and fail its compare-and-swap. One
/// offer is not enough, because a partition can end after the offer has failed and before the recipient is evicted.
const MISPLACED_DELAYS: [Duration; 2] = [Duration::from_secs(20), Duration::from_secs(40)];
/// Maximum number of waiting offers of misplaced items.
const MAX_MISPLACED: usize = 1 << 16;

/// Copies stored items to the nodes that have become responsible for them, in either the IPv4 or the IPv6 network.
#[derive(Clone, Debug, Default)]
pub(super) struct Handovers {
    /// The unfinished scans of the stored items. Each has the routing table change that started it, and the id of the last item examined.
    passes: VecDeque<(Change, Option<Id>)>,
    /// Item transfers in progress, keyed by recipient and item id. The value is the recipient's write token, or `None` until it arrives.
    offers: BTreeMap<(Endpoint, Id), Option<Bytes>>,
    /// The items that wait for nodes of other programs.
    trickle: Trickle,
    /// The waiting offers of misplaced items: due time, item id and recipient.
    misplaced: BTreeSet<(Time, Id, Contact)>,
    /// Time when the paused scans of the stored items or the waiting offers continue.
    pub(super) resume_at: Option<Time>,
}

impl Handovers {
    /// Returns true if an item transfer is waiting for a response. `is_put` selects the kind of response: true for `put`, false for `get`.
    pub(super) fn waits_for(&self, to: Endpoint, target: Id, is_put: bool) -> bool {
        self.offers.get(&(to, target)).is_some_and(|token| token.is_some() == is_put)
    }

    pub(super) fn set_token(&mut self, to: Endpoint, target: Id, token: Bytes) {
        self.offers.insert((to, target), Some(token));
    }

    pub(super) fn end_offer(&mut self, to: Endpoint, target: Id) {
        self.offers.remove(&(to, target));
    }

    /// Returns false if the transfer is in progress already.
    fn begin_offer(&mut self, (to, target): (Contact, Id)) -> bool {
        let is_new = !self.offers.contains_key(&(to.at, target));
        self.offers.entry((to.at, target)).or_default();
        is_new
    }

    fn is_busy(&self, to: Endpoint) -> bool {
        self.offers.range((to, Id([0; Id::LEN]))..=(to, Id([u8::MAX; Id::LEN]))).count() >= MAX_OFFERS_PER_NODE
    }

    /// Schedules offers if the item is misplaced: `K` nodes are closer to it, so a partition may have hidden some from the writer. If the
    /// partition lasts, the offers get those nodes evicted, and their return starts a scan. The public DHT gets no such offers.
    pub(super) fn on_put(&mut self, now: Time, own: Id, table: &Table, target: Id) {
        let closest = table.closest(target, K);
        if closest.get(K - 1).is_some_and(|last| last.id.distance(target) < own.distance(target)) {
            let recipients = closest.into_iter().filter(|to| !table.is_foreign(*to) && table.is_private(to.at));
            let offers = recipients.flat_map(|to| MISPLACED_DELAYS.map(|delay| (now + delay, target, to)));
            self.misplaced.extend(offers.take(MAX_MISPLACED - self.misplaced.len()));
        }
    }

    /// Finds stored items that other nodes may need, and returns the recipient and the id of each item. Each routing table change starts
    /// its own scan of the items, and the scans take turns.
    pub(super) fn next_offers(&mut self, now: Time, own: Id, table: &mut Table, items: &Items) -> Vec<(Contact, Id)> {
        let mut changes = table.take_changes();
        if items.len() == 0 || mutant!("dht_no_handover") {
            changes.clear();
        }
        for change in changes {
            self.passes.retain(|(other, _)| *other != change);
            if self.passes.len() < MAX_PASSES {
                self.passes.push_back((change, None));
            }
        }
        self.resume_at = None;
        let mut offers = Vec::new();
        let mut blocked = 0;
        let mut examined = 0;
        while self.offers.len() < MAX_OFFERS && blocked < self.passes.len() {
            if examined == ITEMS_AT_ONCE {
                self.resume_at = Some(now + PAUSE);
                break;
            }
            examined += 1;
            let Some((change, previous)) = self.passes.pop_front() else { break };
            let Some(target) = items.target_after(previous) else { continue };
            let recipients = recipients(change, target, own, table.closest(target, K));
            let (foreign, recipients): (Vec<_>, Vec<_>) = recipients.into_iter().partition(|to| table.is_foreign(*to));
            let waits_for_newcomer = matches!(change, Change::Joined(newcomer) if table.has_timed_out(newcomer));
            if waits_for_newcomer || recipients.iter().any(|to| self.is_busy(to.at)) {
                blocked += 1;
                self.passes.push_back((change, previous));
                continue;
            }
            blocked = 0;
            self.passes.push_back((change, Some(target)));
            for to in foreign {
                self.trickle.add(now, own, table, to, target);
            }
            offers.extend(recipients.into_iter().map(|to| (to, target)).filter(|offer| self.begin_offer(*offer)));
        }
        while let Some(&(due, target, to)) = self.misplaced.first()
            && due <= now
            && self.offers.len() < MAX_OFFERS
            && !self.is_busy(to.at)
        {
            self.misplaced.pop_first();
            if table.contains(to) && self.begin_offer((to, target)) {
                offers.push((to, target));
            }
        }
        let next_misplaced = self.misplaced.first().map(|(due, ..)| *due).filter(|due| *due > now);
        offers.extend(self.trickle.take_due(now, table).into_iter().filter(|offer| self.begin_offer(*offer)));
        self.resume_at = self.resume_at.into_iter().chain(self.trickle.next_due()).chain(next_misplaced).min();
        offers
    }

    /// Returns the next query to send in the transfer of item `target`. Returns `None` if the transfer has ended or the item has expired.
    pub(super) fn method(&self, now: Time, items: &Items, to: Endpoint, target: Id) -> Option<Method> {
        let stored = items.stored(target)?;
        let seconds = u32::try_from(stored.expires.since(now).as_secs()).ok().filter(|seconds| *seconds > 0)?;
        Some(match self.offers.get(&(to, target))?.clone() {
            None => Method::Get { target, seq: stored.item.seq() },
            Some(token) if mutant!("dht_handover_renews") => {
                Method::Put { token, item: stored.item.clone(), cas: None }
            }
            Some(token) => Method::HandOver { token, item: stored.item.clone(), seconds },
        })
    }
}

/// Returns the nodes that may need a copy of item `target` after a routing table change. `closest` lists the nodes nearest to the item.
fn recipients(change: Change, target: Id, own: Id, mut closest: Vec<Contact>) -> Vec<Contact> {
    if closest.len() == K && closest.last().is_some_and(|last| own.distance(target) < last.id.distance(target)) {
        closest.pop(); // this node is one of the closest
    }
    closest.retain(|node| match change {
        Change::Joined(newcomer) => *node == newcomer,
        Change::Left(lost) => node.id.distance(target) > lost.id.distance(target),
    });
    closest
}
