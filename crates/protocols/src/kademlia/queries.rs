//! Sends queries within the rate limit, and passes each response or timeout to the operation that sent the query.

use std::time::Duration;

use bytes::Bytes;
use netbelt_wire::time::Time;
use rand_chacha::rand_core::Rng;

use super::api::Search;
use super::endpoint::{Endpoint, Source};
use super::id::Id;
use super::lookup::QueryKind;
use super::message::{Body, Contact, Message, Method, Query, Refusal, Reply, Want};
use super::node::Kademlia;
use super::pending::{LATE_RESPONSE_LIMIT, PendingQuery, Purpose, State, Transaction};
use crate::protocol::Effects;

/// Maximum number of pending queries. This is enough for all chunks of a large value, and needs only a few megabytes.
const MAX_PENDING_QUERIES: usize = 1 << 16;
/// Minimum timeout of a query that stores data. The other node needs time to verify a signature.
const MIN_STORE_TIMEOUT: Duration = Duration::from_secs(1);

impl Kademlia {
    /// Sends a query, or queues it until the rate limit allows it.
    pub(super) fn start_query(
        &mut self,
        now: Time,
        to: Endpoint,
        id: Option<Id>,
        purpose: Purpose,
        out: &mut Effects<Self>,
    ) {
        let pending =
            PendingQuery { to, id, purpose, sent_at: now, state: State::Queued, is_charged: !self.pace.is_exempt(to) };
        if self.queries.len() >= MAX_PENDING_QUERIES {
            return self.abandon(&pending);
        }
        let transaction = loop {
            let mut transaction = [0; 4];
            self.rng.fill_bytes(&mut transaction);
            if !self.queries.contains_key(&transaction) {
                break transaction;
            }
        };
        let Some(method) = self.method(now, &pending) else { return self.abandon(&pending) };
        if !pending.is_charged || (self.pace.first(to.source()).is_none() && self.pace.try_charge(now, to.source())) {
            return self.send(now, transaction, pending, method, out);
        }
        self.queries.insert(transaction, pending);
        self.pace.enqueue(to.source(), transaction);
        self.deadlines.set(now, self.pace.next_send_time(to.source()), out);
    }

    /// Sends as many of the queued queries for `to` as the rate limit allows.
    fn send_queued(&mut self, now: Time, to: Source, out: &mut Effects<Self>) {
        while let Some(transaction) = self.pace.first(to) {
            let pending = self.queries[&transaction];
            let method = self.method(now, &pending);
            // Do not send a search's query to a node that is known to be dead. Queries to one node are rate-limited, so with many searches
            // queued for that node, the last searches would time out in the queue.
            let is_dead =
                matches!(pending.purpose, Purpose::Search { .. }) && self.unresponsive.contains(now, pending.to);
            if method.is_some() && !is_dead && !self.pace.try_charge(now, to) {
                return self.deadlines.set(now, self.pace.next_send_time(to), out);
            }
            self.pace.dequeue(to);
            self.queries.remove(&transaction);
            match (method, pending.purpose) {
                (None, _) => self.abandon(&pending),
                (Some(_), Purpose::Search { search, next, .. }) if is_dead => {
                    self.on_search_failure(search, next, None);
                    self.advance_search(now, search, out);
                }
                (Some(method), _) => self.send(now, transaction, pending, method, out),
            }
        }
    }

    /// Returns the method and arguments of a query, or `None` if the query has become unnecessary.
    fn method(&self, now: Time, pending: &PendingQuery) -> Option<Method> {
        let network = self.networks.get(&pending.to.family())?;
        match pending.purpose {
            Purpose::Ping | Purpose::Probe => Some(Method::Ping),
            Purpose::Refresh(target) => Some(Method::FindNode { target }),
            Purpose::Search { search, next, .. } => Some(self.searches.get(&search)?.search.method(next.kind)),
            Purpose::Store { store, place, step, .. } => {
                let storing = self.stores.get(&store).filter(|storing| storing.step(place) == Some(step))?;
                Some(storing.method(place, self.config.port))
            }
            Purpose::Offer { target, is_put, .. } => {
                let method = network.handovers.method(now, &network.items, pending.to, target)?;
                network.handovers.waits_for(pending.to, target, is_put).then_some(method)
            }
        }
    }

    /// Cleans up after a query that will get no response. This matters only for pings and for queries that copy a stored item to another
    /// node. Searches and store requests need no clean-up, because they end at their own deadlines.
    fn abandon(&mut self, pending: &PendingQuery) {
        self.newcomers.on_end(pending.to);
        if let Purpose::Offer { target, is_put, .. } = pending.purpose
            && let Some(network) = self.networks.get_mut(&pending.to.family())
            && network.handovers.waits_for(pending.to, target, is_put)
        {
            network.handovers.end_offer(pending.to, target);
        }
    }

    fn send(
        &mut self,
        now: Time,
        transaction: Transaction,
        pending: PendingQuery,
        method: Method,
        out: &mut Effects<Self>,
    ) {
        let pending = PendingQuery { sent_at: now, state: State::Sent, ..pending };
        // IPv4 and IPv6 form separate DHTs (BEP 32). Most queries need only nodes of the address family over which they are sent.
        let wants_both = match pending.purpose {
            Purpose::Search { wants_both, .. } => wants_both,
            Purpose::Refresh(_) => self.can_reach(pending.to.family().other()),
            Purpose::Ping | Purpose::Probe | Purpose::Store { .. } | Purpose::Offer { .. } => false,
        };
        let id = self.networks[&pending.to.family()].id;
        let want = Want { v4: wants_both, v6: wants_both };
        let read_only = self.config.read_only || pending.purpose == Purpose::Probe;
        let query = Query { id, read_only, want, method };
        out.send(pending.to, Message::new(Bytes::copy_from_slice(&transaction), Body::Query(query)));
        self.queries.insert(transaction, pending);
        self.deadlines.set(now, now + self.query_timeout(&pending), out);
    }

    /// Returns a query's next deadline: first the time when the query times out, and after that the time when it is dropped.
    fn query_deadline(&self, pending: &PendingQuery) -> Option<Time> {
        match pending.state {
            State::Queued => None,
            State::Sent => Some(pending.sent_at + self.query_timeout(pending)),
            State::TimedOut => Some(pending.sent_at + LATE_RESPONSE_LIMIT),
        }
    }

    fn query_timeout(&self, pending: &PendingQuery) -> Duration {
        let table = self.networks.get(&pending.to.family()).map(|network| &network.table);
        let last = pending.id.and_then(|id| table?.round_trip(pending.to, id));
        let timeout = self.round_trips.timeout(last);
        match pending.purpose {
            Purpose::Ping | Purpose::Probe | Purpose::Refresh(_) | Purpose::Search { .. } => timeout,
            Purpose::Store { .. } | Purpose::Offer { .. } => timeout.max(MIN_STORE_TIMEOUT),
        }
    }

    pub(super) fn on_deadline(&mut self, now: Time, out: &mut Effects<Self>) {
        let due = self.queries.iter().filter(|(_, pending)| self.query_deadline(pending).is_some_and(|due| due <= now));
        for (transaction, pending) in due.map(|(key, entry)| (*key, *entry)).collect::<Vec<_>>() {
            if pending.state == State::TimedOut {
                self.queries.remove(&transaction);
            } else {
                self.queries.insert(transaction, PendingQuery { state: State::TimedOut, ..pending });
                self.on_query_timeout(now, &pending, out);
            }
        }
        for to in self.pace.busy().collect::<Vec<_>>() {
            self.send_queued(now, to, out);
        }
        self.on_request_deadlines(now, out);
        self.hand_over(now, out);
        self.rearm(now, out);
    }

    fn rearm(&mut self, now: Time, out: &mut Effects<Self>) {
        let queries = self.queries.values().filter_map(|pending| self.query_deadline(pending));
        let send_times = self.pace.busy().map(|to| self.pace.next_send_time(to));
        let searches = self.searches.values().flat_map(|search| search.wait_ends.into_iter().chain([search.deadline]));
        let stores = self.stores.values().map(|store| store.deadline);
        let handovers = self.networks.values().filter_map(|network| network.handovers.resume_at);
        let earliest = queries.chain(send_times).chain(searches).chain(stores).chain(handovers).min();
        self.deadlines.rearm(now, earliest.into_iter(), out);
    }

    fn on_query_timeout(&mut self, now: Time, pending: &PendingQuery, out: &mut Effects<Self>) {
        self.newcomers.on_end(pending.to);
        let to = pending.to;
        let id = pending.id;
        let is_watched = self.is_watched(to, id) || (pending.purpose == Purpose::Probe && self.may_probe(to));
        // Of many concurrent queries, a few are lost. That is no sign of failure if the node has responded to others.
        if self.responded_at.get(&to).is_none_or(|at| *at <= pending.sent_at) {
            self.unresponsive.on_timeout(now, to);
            self.suspect(now, pending, out);
        }
        if let Some(network) = self.networks.get_mut(&to.family())
            && is_watched
            && network.table.id_at(to).is_none()
        {
            network.probes.add_lost(to, id);
        }
        match pending.purpose {
            Purpose::Ping | Purpose::Probe | Purpose::Refresh(_) => {}
            Purpose::Search { search, next, .. } => {
                self.on_search_failure(search, next, Some(pending.sent_at));
                self.emit_hop(now, pending, None, false, out);
                self.advance_search(now, search, out);
            }
            Purpose::Store { store, place, step, attempt } => {
                if self.stores.get(&store).is_some_and(|storing| attempt < storing.attempts()) {
                    self.start_query(now, to, id, Purpose::Store { store, place, step, attempt: attempt + 1 }, out);
                } else {
                    self.on_store_response(now, store, (place, step), None, out);
                }
            }
            Purpose::Offer { target, is_put, is_retry: false } => {
                self.start_query(now, to, id, Purpose::Offer { target, is_put, is_retry: true }, out);
            }
            Purpose::Offer { is_retry: true, .. } => self.abandon(pending),
        }
    }

    /// Handles the timeout of a query. Normally records in the routing table that the queried node failed. But some live nodes ignore `get`
    /// and `put`, so after these queries the node is only pinged.
    fn suspect(&mut self, now: Time, pending: &PendingQuery, out: &mut Effects<Self>) {
        let Some((id, network)) = pending.id.zip(self.networks.get_mut(&pending.to.family())) else { return };
        let contact = Contact { id, at: pending.to };
        let must_respond = match pending.purpose {
            Purpose::Ping | Purpose::Probe | Purpose::Refresh(_) => true,
            Purpose::Search { next, .. } if next.kind == QueryKind::Retry => return, // the node has just responded
            Purpose::Search { search, next, .. } => {
                matches!(next.kind, QueryKind::Fallback | QueryKind::Nodes(_))
                    || self.searches.get(&search).is_some_and(|one| matches!(one.search, Search::Nodes(_)))
            }
            Purpose::Store { .. } | Purpose::Offer { .. } => false,
        };
        if must_respond {
            if let Some(spare) = network.table.on_timeout(contact) {
                let purpose = if spare.is_stale(now) { Purpose::Probe } else { Purpose::Ping };
                self.start_query(now, spare.contact.at, Some(spare.contact.id), purpose, out);
            }
        } else if network.table.contains(contact) {
            self.start_query(now, contact.at, Some(id), Purpose::Ping, out);
        }
    }

    /// Handles a response. Ignores it unless its transaction id matches a pending query that was sent to `from`.
    pub(super) fn on_response(
        &mut self,
        now: Time,
        from: Endpoint,
        message: &Message,
        response: Result<&Reply, &Refusal>,
        out: &mut Effects<Self>,
    ) {
        let Ok(transaction) = Transaction::try_from(&message.transaction[..]) else { return };
        let is_match = |pending: &&PendingQuery| pending.to == from && pending.state != State::Queued;
        let Some(pending) = self.queries.get(&transaction).filter(is_match).copied() else { return };
        self.queries.remove(&transaction);
        let round_trip = now.since(pending.sent_at);
        let old_timeout = self.round_trips.timeout(None);
        self.round_trips.on_response(round_trip);
        self.unresponsive.on_response(from);
        if self.networks.get(&from.family()).is_some_and(|network| network.table.is_small()) {
            self.responded_at.insert(from, now);
        }
        self.newcomers.on_end(from);
        if pending.is_charged && message.is_from_netbelt() {
            self.pace.refund(from);
        }
        if let Ok(reply) = response {
            let responder = Contact { id: reply.id, at: from };
            if pending.purpose == Purpose::Probe {
                self.on_probe_response(now, pending.id, responder, round_trip, message, out);
            } else {
                self.record_responder(now, responder, round_trip, message, out);
            }
        }
        match pending.purpose {
            Purpose::Ping | Purpose::Probe => {}
            Purpose::Refresh(around) => {
                if let Ok(reply) = response
                    && self.ping_new_nodes(now, reply, from, out)
                    && let Some(network) = self.networks.get_mut(&from.family())
                {
                    network.table.schedule_refresh(around);
                    Self::schedule_upkeep_soon(out);
                }
            }
            Purpose::Search { .. } => self.on_search_response(now, &pending, message, response.ok(), out),
            Purpose::Store { store, place, step, .. } => {
                self.on_store_response(now, store, (place, step), Some(response), out);
            }
            Purpose::Offer { target, is_put, .. } => {
                self.on_offer_response(now, from, (target, is_put), response.ok(), out);
            }
        }
        self.send_queued(now, from.source(), out);
        self.hand_over(now, out);
        if self.round_trips.timeout(None) < old_timeout / 2 {
            self.rearm(now, out); // Reset the timer, because the lower round-trip estimate makes pending queries time out sooner.
        }
    }
}
