//! The state of a search. A search runs one lookup over IPv4 and one over IPv6, and combines their results.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use netbelt_wire::mutant;
use netbelt_wire::time::Time;

use super::api::{Found, Place, Search, count_nodes};
use super::endpoint::{Endpoint, Family};
use super::id::Id;
use super::item::Item;
use super::lookup::{Lookup, LookupQuery, QueryKind};
use super::message::{Contact, Method, Reply};
use super::storing::ENOUGH_COPIES;
use super::table::K;

/// Number of nodes that must respond without the item before a search reports the item as missing. The closest nodes alone are not enough,
/// because they may have joined the network after the item was stored.
const WIDE_SEARCH_NODES: usize = 3 * K;
/// Maximum number of retries of the main query at a node that has responded only to the fallback.
const MAX_RETRIES: u8 = 5;

#[derive(Clone, Debug)]
pub(super) struct SearchState {
    pub(super) search: Search,
    pub(super) started_at: Time,
    pub(super) deadline: Time,
    /// Time until which the search waits for slow nodes that may have the item.
    pub(super) wait_ends: Option<Time>,
    pub(super) trace: bool,
    pub(super) lookups: BTreeMap<Family, Lookup>,
    pub(super) has_sent_query: bool,
    /// True if the search has been extended to farther nodes, because the closest nodes lack the item.
    is_wide: bool,
    responders: BTreeSet<Endpoint>,
    /// The nodes that have returned a write token.
    places: BTreeMap<Contact, Place>,
    /// The nodes that have returned the newest item.
    holders: Vec<Contact>,
    overdue: BTreeMap<Endpoint, Overdue>,
    found: Found,
}

/// A timed-out query whose response may still arrive. The query asked for an item or for a torrent's peers.
#[derive(Clone, Debug)]
struct Overdue {
    query: LookupQuery,
    sent_at: Time,
    is_repeated: bool,
}

impl Search {
    pub(super) const fn target(&self) -> Id {
        match self {
            Self::Nodes(target) | Self::Item { target, .. } | Self::Places { target, .. } | Self::Peers(target) => {
                *target
            }
        }
    }

    /// Returns how many nodes with a write token the search must find, or `None` if the search needs no write tokens.
    pub(super) fn required_places(&self) -> Option<usize> {
        match self {
            Self::Nodes(_) => None,
            Self::Item { .. } | Self::Peers(_) => Some(K),
            Self::Places { count, .. } => Some((*count).clamp(1, WIDE_SEARCH_NODES)),
        }
    }

    pub(super) const fn method(&self, kind: QueryKind) -> Method {
        let target = self.target();
        match (self, kind) {
            (_, QueryKind::Nodes(target)) => Method::FindNode { target },
            (Self::Nodes(_), _) | (_, QueryKind::Fallback) => Method::FindNode { target },
            (Self::Item { .. } | Self::Places { .. }, QueryKind::Subject | QueryKind::Retry | QueryKind::Repeat) => {
                Method::Get { target, seq: None }
            }
            (Self::Peers(_), QueryKind::Subject | QueryKind::Retry | QueryKind::Repeat) => {
                Method::GetPeers { info_hash: target }
            }
        }
    }
}

impl SearchState {
    pub(super) fn new(search: Search, started_at: Time, deadline: Time, trace: bool) -> Self {
        Self {
            search,
            started_at,
            deadline,
            wait_ends: None,
            trace,
            lookups: BTreeMap::new(),
            has_sent_query: false,
            is_wide: false,
            responders: BTreeSet::new(),
            places: BTreeMap::new(),
            holders: Vec::new(),
            overdue: BTreeMap::new(),
            found: Found::default(),
        }
    }

    /// Records a reply. Returns true if the reply contains the requested item, or torrent peers that the search has not seen yet.
    pub(super) fn on_reply(&mut self, from: Contact, kind: QueryKind, reply: &Reply) -> bool {
        self.responders.insert(from.at);
        if kind != QueryKind::Fallback {
            self.overdue.remove(&from.at);
        }
        let peers = self.found.peers.len();
        for peer in &reply.peers {
            if !self.found.peers.contains(peer) {
                self.found.peers.push(*peer);
            }
        }
        let item = reply.item.as_ref().and_then(|item| self.verify_and_record(from, item));
        let has = item.is_some() || self.found.peers.len() > peers;
        if let Some(token) = reply.token.clone() {
            let has = item.map(|item| (item.seq().unwrap_or_default(), item.value));
            self.places.insert(from, Place { contact: from, token, has });
        }
        has
    }

    /// Returns how often to retry the main query at a node that has responded to the fallback. Another program may have rejected that
    /// query, or may always ignore it.
    pub(super) fn retries(&self, at: Endpoint, is_netbelt: bool) -> u8 {
        let has_timed_out = self.overdue.contains_key(&at);
        if is_netbelt || (has_timed_out && self.places.is_empty()) { MAX_RETRIES } else { has_timed_out.into() }
    }

    /// Verifies an item and keeps the newest version seen. Returns the item if it is genuine.
    pub(super) fn verify_and_record(&mut self, holder: Contact, item: &Item) -> Option<Item> {
        let Search::Item { target, salt, .. } = &self.search else { return None };
        let mut item = item.clone();
        if let Some(signed) = &mut item.signed {
            signed.salt = salt.clone(); // responses omit the salt
        }
        let is_known = self.found.item.as_ref() == Some(&item);
        if !is_known && !(item.target() == *target && (item.is_genuine() || mutant!("dht_signature_unchecked"))) {
            self.found.forged += 1;
            return None;
        }
        // The item with the highest sequence number (`seq`) wins. On a tie, the bytewise greater value wins. `seq` must not be read as a
        // timestamp: some programs count 1, 2, 3, and others use microseconds.
        let rank = |item: &Item| (item.seq(), item.value.clone());
        match &self.found.item {
            Some(best) if rank(best) > rank(&item) => {}
            Some(best) if rank(best) == rank(&item) => self.holders.push(holder),
            Some(_) | None => {
                self.found.item = Some(item.clone());
                self.holders = vec![holder];
            }
        }
        Some(item)
    }

    /// Records that a query timed out or failed. `sent_at` is set if a late response may still arrive.
    pub(super) fn on_failure(&mut self, query: LookupQuery, sent_at: Option<Time>) {
        self.found.silent += usize::from(query.kind != QueryKind::Retry);
        if let (QueryKind::Subject | QueryKind::Retry, Some(sent_at)) = (query.kind, sent_at) {
            self.overdue.insert(query.at, Overdue { query, sent_at, is_repeated: false });
        }
    }

    /// Records that a node has responded after its query had timed out.
    pub(super) const fn on_late_response(&mut self) {
        self.found.silent = self.found.silent.saturating_sub(1);
    }

    /// Returns true if no query is left to send, or if the result cannot change.
    pub(super) fn is_done(&self) -> bool {
        (matches!(self.search, Search::Item { first: true, .. }) && self.has_immutable_item())
            || self.lookups.values().all(Lookup::is_done)
    }

    fn has_immutable_item(&self) -> bool {
        self.found.item.as_ref().is_some_and(|item| item.signed.is_none())
    }

    /// Extends the search to farther nodes if the closest nodes lack the item. Returns true if this call extended the search.
    pub(super) fn widen(&mut self) -> bool {
        let widens = matches!(self.search, Search::Item { .. }) && self.found.item.is_none() && !self.is_wide;
        if widens && !mutant!("dht_search_stops_at_eight") {
            for lookup in self.lookups.values_mut() {
                lookup.require(WIDE_SEARCH_NODES);
            }
        }
        self.is_wide |= widens;
        widens
    }

    /// Returns the close nodes that have not responded, and that may have the item, a newer version of it, or a needed write token.
    fn overdue_holders(&self) -> BTreeSet<Endpoint> {
        let may_change = match self.search {
            Search::Item { .. } => !self.has_immutable_item(),
            Search::Places { .. } | Search::Peers(_) => {
                self.places.len() < ENOUGH_COPIES && !self.responders.is_empty()
            }
            Search::Nodes(_) => false,
        };
        if !may_change {
            return BTreeSet::new();
        }
        let close = self.lookups.values().flat_map(Lookup::skipped);
        close.filter(|node| self.overdue.contains_key(node)).collect()
    }

    /// Returns the time until which the search must wait for close nodes that have not responded, because they may have the item.
    pub(super) fn waits_until(&self, timeout: Duration) -> Option<Time> {
        if mutant!("dht_slow_holder_ignored") {
            return None;
        }
        let latest = self.overdue_holders().iter().map(|node| self.overdue[node].sent_at).max();
        latest.map(|sent| sent + timeout)
    }

    /// Returns the timed-out queries to send again, because a query or its response may have been lost. Each is repeated only once.
    pub(super) fn take_repeats(&mut self) -> Vec<LookupQuery> {
        let overdue_holders = self.overdue_holders();
        let due = self
            .overdue
            .values_mut()
            .filter(|overdue| !overdue.is_repeated && overdue_holders.contains(&overdue.query.at));
        let repeat = |overdue: &mut Overdue| {
            overdue.is_repeated = true;
            LookupQuery { kind: QueryKind::Repeat, ..overdue.query }
        };
        due.map(repeat).collect()
    }

    /// Returns the result. `timed_out` is true if the deadline has ended the search.
    pub(super) fn end(mut self, timed_out: bool) -> Found {
        let width = self.search.required_places().unwrap_or(K);
        let mut closest: Vec<_> = self.lookups.values().flat_map(|lookup| lookup.responders(width)).collect();
        closest.sort_by_key(|(contact, _)| contact.id.distance(self.search.target()));
        self.found.answered = self.responders.len();
        self.found.silent_closest = self.overdue_holders().len();
        self.found.is_late = timed_out && !self.is_wide && !self.is_done();
        self.found.copies = count_nodes(self.holders);
        self.found.hops = closest.first().map_or(0, |(_, depth)| *depth);
        self.found.places = closest.iter().filter_map(|(contact, _)| self.places.remove(contact)).collect();
        self.found.closest = closest.into_iter().map(|(contact, _)| contact).collect();
        self.found
    }
}
