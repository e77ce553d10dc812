//! Runs the search and store requests of the application.

use netbelt_wire::mutant;
use netbelt_wire::time::Time;

use super::api::{Event, Hop, Place, RequestId, Search, Store};
use super::endpoint::{Endpoint, Family};
use super::items::StoredItem;
use super::lookup::{Lookup, LookupQuery, LookupResponse, NodeListState, QueryKind};
use super::message::{Contact, Message, Refusal, Reply};
use super::network::Network;
use super::node::Kademlia;
use super::pending::{PendingQuery, Purpose, SearchId, State};
use super::search::SearchState;
use super::storing::{Step, StoreState};
use super::table::K;
use crate::protocol::Effects;

/// Number of known nodes with which a search starts. The closest eight are not enough, because all of them may be offline.
const INITIAL_CANDIDATES: usize = 3 * K;
/// Maximum growth of a response, in bytes, when one node is added. The worst case is an IPv6 node that also needs the key `nodes6`.
const NODE_BYTES: usize = 50;

impl Kademlia {
    /// Starts a search from the closest known nodes.
    pub(super) fn search(
        &mut self,
        now: Time,
        id: SearchId,
        search: Search,
        deadline: Time,
        trace: bool,
        out: &mut Effects<Self>,
    ) {
        let target = search.target();
        let places = search.required_places();
        let is_urgent = matches!(search, Search::Item { first: true, .. });
        let mut searching = SearchState::new(search, now, deadline, trace);
        for (family, network) in &self.networks {
            if matches!(id, SearchId::Join(only, _) if only != *family) {
                continue;
            }
            let known = network.table.candidates(target, INITIAL_CANDIDATES);
            let bootstrap_addrs: Vec<_> =
                self.bootstrap_addrs.iter().filter(|at| at.family() == *family).copied().collect();
            let bootstrap_addrs =
                if known.is_empty() || matches!(id, SearchId::Join(..)) { &bootstrap_addrs[..] } else { &[] };
            let mut lookup = Lookup::new(target, known, bootstrap_addrs, is_urgent);
            if let Some(places) = places {
                lookup.require(places);
            }
            searching.lookups.insert(*family, lookup);
            if let Some(item) = network.items.get(target) {
                searching.verify_and_record(Contact { id: network.id, at: Endpoint::own(*family) }, item);
            }
        }
        self.searches.insert(id, Box::new(searching));
        self.deadlines.set(now, deadline, out);
        self.advance_search(now, id, out);
    }

    /// Sends the next queries of a search, or ends the search if it is complete.
    pub(super) fn advance_search(&mut self, now: Time, id: SearchId, out: &mut Effects<Self>) {
        loop {
            while let Some((next, wants_both)) = self.next_query(id) {
                self.start_query(now, next.at, next.id, Purpose::Search { search: id, next, wants_both }, out);
            }
            let Some(searching) = self.searches.get_mut(&id) else { return };
            searching.wait_ends = None;
            if !searching.is_done() {
                return;
            }
            if skip_crowds(searching, |family| self.networks.get(&family).map(Box::as_ref)) || searching.widen() {
                continue;
            }
            searching.wait_ends = searching.waits_until(self.round_trips.holder_timeout()).filter(|until| *until > now);
            let Some(until) = searching.wait_ends else { return self.end_search(id, false, out) };
            for next in searching.take_repeats() {
                self.start_query(now, next.at, next.id, Purpose::Search { search: id, next, wants_both: false }, out);
            }
            return self.deadlines.set(now, until, out);
        }
    }

    /// Returns the next query of a search, and whether the query must request both IPv4 and IPv6 nodes.
    fn next_query(&mut self, id: SearchId) -> Option<(LookupQuery, bool)> {
        let searching = self.searches.get_mut(&id).filter(|searching| !searching.is_done())?;
        let next = searching.lookups.values_mut().find_map(Lookup::next)?;
        let is_first = !std::mem::replace(&mut searching.has_sent_query, true) || next.id.is_none();
        let other = next.at.family().other();
        let needs_other = searching.lookups.contains_key(&other) && self.networks[&other].table.len() == 0;
        Some((next, is_first && needs_other && self.can_reach(other)))
    }

    /// Records that a search's query has failed or timed out. If a late response may still arrive, `sent_at` is the query's send time.
    pub(super) fn on_search_failure(&mut self, id: SearchId, next: LookupQuery, sent_at: Option<Time>) {
        if next.kind == QueryKind::Repeat {
            return;
        }
        let Some(searching) = self.searches.get_mut(&id) else { return };
        if !matches!(next.kind, QueryKind::Nodes(_)) {
            searching.on_failure(next, sent_at);
        }
        if let Some(lookup) = searching.lookups.get_mut(&next.at.family()) {
            lookup.on_timeout(next);
        }
    }

    /// Continues a search after a response. `reply` is `None` if the response is an error.
    pub(super) fn on_search_response(
        &mut self,
        now: Time,
        pending: &PendingQuery,
        message: &Message,
        reply: Option<&Reply>,
        out: &mut Effects<Self>,
    ) {
        let Purpose::Search { search, next, .. } = pending.purpose else { return };
        let is_same_host = self.is_same_host(pending.to);
        let Some(searching) = self.searches.get_mut(&search) else { return };
        let family = pending.to.family();
        let in_time = pending.state == State::Sent;
        let Some(reply) = reply else {
            if in_time {
                self.on_search_failure(search, next, None);
            }
            return self.advance_search(now, search, out);
        };
        let is_counted = !matches!(next.kind, QueryKind::Nodes(_));
        if is_counted && (!in_time || matches!(next.kind, QueryKind::Retry | QueryKind::Repeat)) {
            searching.on_late_response();
        }
        let from = Contact { id: reply.id, at: pending.to };
        let has = is_counted && searching.on_reply(from, next.kind, reply);
        let is_own = |node: &Contact| self.networks.get(&node.at.family()).is_some_and(|network| network.id == node.id);
        let nodes = reply
            .plausible_nodes(pending.to, is_same_host)
            .filter(|node| !is_own(node) && !self.unresponsive.contains(now, node.at));
        let (same_family, other_family): (Vec<_>, Vec<_>) = nodes.partition(|node| node.at.family() == family);
        let stores = reply.token.is_some()
            || searching.search.required_places().is_none()
            || mutant!("dht_counts_nodes_without_store");
        let retries =
            if next.kind == QueryKind::Fallback { searching.retries(from.at, message.is_from_netbelt()) } else { 0 };
        let response = LookupResponse {
            from,
            nodes: &same_family,
            stores,
            list: node_list_state(message, reply, family),
            retries,
        };
        for (other, lookup) in &mut searching.lookups {
            if *other == family {
                lookup.on_response(next, in_time, &response);
            } else {
                lookup.add_candidates(&other_family, next.depth + 1);
            }
        }
        self.emit_hop(now, pending, Some((message, reply)), has, out);
        self.advance_search(now, search, out);
    }

    /// Emits a trace event for a query's response or timeout, if the search is traced. Skips follow-up queries that only ask for more
    /// nodes.
    pub(super) fn emit_hop(
        &self,
        now: Time,
        pending: &PendingQuery,
        response: Option<(&Message, &Reply)>,
        has: bool,
        out: &mut Effects<Self>,
    ) {
        let Purpose::Search { search: search @ SearchId::Application(id), next, .. } = pending.purpose else { return };
        let searching = self.searches.get(&search).filter(|searching| searching.trace);
        let is_hop = matches!(
            (next.kind, response),
            (QueryKind::Subject | QueryKind::Fallback, _) | (QueryKind::Retry | QueryKind::Repeat, Some(_))
        );
        if !is_hop {
            return;
        }
        let Some(searching) = searching else { return };
        let node_id = response.map(|(_, reply)| reply.id).or(pending.id);
        let hop = Hop {
            at: pending.to,
            id: node_id,
            distance: node_id.map(|node_id| node_id.distance(searching.search.target()).bits()),
            depth: next.depth,
            asked: pending.sent_at.since(searching.started_at),
            took: response.map(|_| now.since(pending.sent_at)),
            client: response.and_then(|(message, _)| message.client),
            nodes: response.map_or(0, |(_, reply)| reply.nodes.len()),
            has,
        };
        out.emit(Event::Answered { id, hop: Box::new(hop) });
    }

    fn end_search(&mut self, id: SearchId, timed_out: bool, out: &mut Effects<Self>) {
        let Some(searching) = self.searches.remove(&id) else { return };
        match id {
            SearchId::Join(family, _) => self.on_joined(family, out),
            SearchId::Application(id) => out.emit(Event::Found { id, found: Box::new(searching.end(timed_out)) }),
        }
    }

    /// Ends the requests that have timed out, and resumes the searches that have waited long enough for slow nodes.
    pub(super) fn on_request_deadlines(&mut self, now: Time, out: &mut Effects<Self>) {
        for id in self.searches.keys().copied().collect::<Vec<_>>() {
            match self.searches.get(&id) {
                Some(search) if search.deadline <= now => self.end_search(id, true, out),
                Some(search) if search.wait_ends.is_some_and(|at| at <= now) => self.advance_search(now, id, out),
                Some(_) | None => {}
            }
        }
        for (id, storing) in self.stores.extract_if(.., |_, storing| storing.deadline <= now) {
            out.emit(Event::Stored { id, stored: storing.end() });
        }
    }

    pub(super) fn store(
        &mut self,
        now: Time,
        id: RequestId,
        what: Store,
        places: Vec<Place>,
        deadline: Time,
        out: &mut Effects<Self>,
    ) {
        let own = self.store_locally(now, &what, &places, out);
        let contacts: Vec<_> = places.iter().map(|place| place.contact).collect();
        self.stores.insert(id, StoreState::new(what, places, deadline, own));
        self.deadlines.set(now, deadline, out);
        for (place, contact) in contacts.into_iter().enumerate() {
            let purpose = Purpose::Store { store: id, place, step: Step::Write, attempt: 1 };
            self.start_query(now, contact.at, Some(contact.id), purpose, out);
        }
        self.end_store_if_done(id, out);
    }

    /// Stores the item on this node too, if this node is one of the `K` closest to the item's id. The IPv4 and IPv6 networks are checked
    /// separately. Returns one result for each network in which this node is that close.
    fn store_locally(
        &mut self,
        now: Time,
        what: &Store,
        places: &[Place],
        out: &mut Effects<Self>,
    ) -> Vec<Result<Contact, Refusal>> {
        let (Store::Item { item, cas }, false) = (what, self.config.read_only) else { return Vec::new() };
        let target = item.target();
        let is_close = |own: &Contact| {
            let others = places.iter().filter(|place| place.contact.at.family() == own.at.family());
            others.filter(|place| place.contact.id.distance(target) < own.id.distance(target)).count() < K
        };
        let own = self.networks.iter().map(|(family, network)| Contact { id: network.id, at: Endpoint::own(*family) });
        let close: Vec<_> = own.filter(is_close).collect();
        let keep = |own: Contact| {
            let stored = StoredItem { item: item.clone(), from: own.at, expires: now + self.lifetime };
            self.store_item(&stored, *cas, out).map(|()| own)
        };
        close.into_iter().map(keep).collect()
    }

    /// Continues a store request after a node has responded. `response` is `None` if the last attempt has timed out.
    pub(super) fn on_store_response(
        &mut self,
        now: Time,
        store: RequestId,
        (place, step): (usize, Step),
        response: Option<Result<&Reply, &Refusal>>,
        out: &mut Effects<Self>,
    ) {
        let Some(storing) = self.stores.get_mut(&store).filter(|storing| storing.step(place) == Some(step)) else {
            return;
        };
        let contact = storing.places[place].contact;
        match response.map(|response| storing.on_response(place, response)) {
            None => storing.abandon(place),
            Some(Step::Done) => {}
            Some(step) => {
                let purpose = Purpose::Store { store, place, step, attempt: 1 };
                self.start_query(now, contact.at, Some(contact.id), purpose, out);
            }
        }
        self.end_store_if_done(store, out);
    }

    fn end_store_if_done(&mut self, id: RequestId, out: &mut Effects<Self>) {
        for (id, storing) in self.stores.extract_if(id..=id, |_, storing| storing.is_done()) {
            out.emit(Event::Stored { id, stored: storing.end() });
        }
    }
}

/// Checks each lookup for a Sybil attack: suspiciously many nodes very close to the target. Makes each such lookup also query the nodes
/// that are farther away. Returns true if any lookup seems to be under attack.
fn skip_crowds<'a>(searching: &mut SearchState, network: impl Fn(Family) -> Option<&'a Network>) -> bool {
    let mut is_crowded = false;
    for (family, lookup) in &mut searching.lookups {
        if let Some(crowd) = lookup.take_radius().and_then(|radius| network(*family)?.crowd_radius(radius)) {
            lookup.set_crowd_radius(crowd);
            is_crowded = true;
        }
    }
    is_crowded
}

/// Returns whether the sender may have left nodes out of its response. That happens when an item or a list of torrent peers takes up the
/// space. Some DHT implementations list no nodes at all in such a response.
fn node_list_state(message: &Message, reply: &Reply, family: Family) -> NodeListState {
    let has_data = reply.item.is_some() || !reply.peers.is_empty();
    let nodes = reply.nodes.iter().filter(|node| node.at.family() == family).count();
    let is_full = || message.encoded_len() + NODE_BYTES > Message::MAX_BYTES;
    let is_truncated = has_data && nodes < K && (nodes == 0 || is_full()) && !mutant!("dht_full_answer_ends_search");
    if is_truncated { NodeListState::Truncated } else { NodeListState::Complete }
}
