//! Sends queries within the rate limit, and passes each response or timeout to the search, store or handover that waits for it.

use std::time::Duration;

use bytes::Bytes;
use rand_chacha::rand_core::Rng;

use super::api::Search;
use super::endpoint::{Endpoint, Source};
use super::id::Id;
use super::lookup::QueryKind;
use super::message::{Body, Contact, Message, Method, Query, Refusal, Reply, Want};
use super::node::Kademlia;
use super::pending::{LATE_RESPONSE_LIMIT, PendingQuery, Purpose, State, Transaction};
use crate::protocol::{Effects, Time};

/// Maximum number of pending queries. This is enough for a large value, and needs only a few megabytes.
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
        let question =
            PendingQuery { to, id, purpose, sent_at: now, state: State::Queued, is_charged: !self.pace.is_exempt(to) };
        if self.queries.len() >= MAX_PENDING_QUERIES {
            return self.abandon(&question);
        }
        let transaction = loop {
            let mut transaction = [0; 4];
            self.rng.fill_bytes(&mut transaction);
            if !self.queries.contains_key(&transaction) {
                break transaction;
            }
        };
        let Some(method) = self.method(now, &question) else { return self.abandon(&question) };
        if !question.is_charged || self.pace.first(to.source()).is_none() && self.pace.try_charge(now, to.source()) {
            return self.send(now, transaction, question, method, out);
        }
        self.queries.insert(transaction, question);
        self.pace.enqueue(to.source(), transaction);
        self.deadlines.set(now, self.pace.next_send_time(to.source()), out);
    }

    /// Sends as many of the queued queries for `to` as the rate limit allows.
    fn send_queued(&mut self, now: Time, to: Source, out: &mut Effects<Self>) {
        while let Some(transaction) = self.pace.first(to) {
            let question = self.queries[&transaction];
            let method = self.method(now, &question);
            // Skip queries to a node that is known to be dead. Many searches may have queued one, and sending them all at the limited rate
            // would make the last searches time out.
            let is_dead =
                matches!(question.purpose, Purpose::Search { .. }) && self.unresponsive.contains(now, question.to);
            if method.is_some() && !is_dead && !self.pace.try_charge(now, to) {
                return self.deadlines.set(now, self.pace.next_send_time(to), out);
            }
            self.pace.dequeue(to);
            self.queries.remove(&transaction);
            match (method, question.purpose) {
                (None, _) => self.abandon(&question),
                (Some(_), Purpose::Search { search, next, .. }) if is_dead => {
                    self.on_search_failure(search, next, None);
                    self.advance_search(now, search, out);
                }
                (Some(method), _) => self.send(now, transaction, question, method, out),
            }
        }
    }

    /// Returns the method and arguments of a query, or `None` if the query has become unnecessary.
    fn method(&self, now: Time, question: &PendingQuery) -> Option<Method> {
        let network = self.networks.get(&question.to.family())?;
        match question.purpose {
            Purpose::Ping => Some(Method::Ping),
            Purpose::Refresh(target) => Some(Method::FindNode { target }),
            Purpose::Search { search, next, .. } => Some(self.searches.get(&search)?.search.method(next.kind)),
            Purpose::Store { store, place, step, .. } => {
                let storing = self.stores.get(&store).filter(|storing| storing.step(place) == Some(step))?;
                Some(storing.method(place, self.config.port))
            }
            Purpose::Offer { target, is_put, .. } => {
                let method = network.handovers.method(now, &network.items, question.to, target);
                method.filter(|_| network.handovers.waits_for(question.to, target, is_put))
            }
        }
    }

    /// Cleans up after a query that will get no response, if it was a ping to a new node or a handover offer. Searches and stores need no
    /// clean-up, because they end at their own deadlines.
    fn abandon(&mut self, question: &PendingQuery) {
        self.newcomers.on_end(question.to);
        if let Purpose::Offer { target, is_put, .. } = question.purpose
            && let Some(network) = self.networks.get_mut(&question.to.family())
            && network.handovers.waits_for(question.to, target, is_put)
        {
            network.handovers.end_offer(question.to, target);
        }
    }

    fn send(
        &mut self,
        now: Time,
        transaction: Transaction,
        question: PendingQuery,
        method: Method,
        out: &mut Effects<Self>,
    ) {
        let question = PendingQuery { sent_at: now, state: State::Sent, ..question };
        // Most queries need only the nodes of their own network (BEP 32).
        let wants_both = match question.purpose {
            Purpose::Search { wants_both, .. } => wants_both,
            Purpose::Refresh(_) => self.networks.len() > 1,
            Purpose::Ping | Purpose::Store { .. } | Purpose::Offer { .. } => false,
        };
        let (id, want) = (self.networks[&question.to.family()].id, Want { v4: wants_both, v6: wants_both });
        let query = Query { id, read_only: self.config.read_only, want, method };
        out.send(question.to, Message::new(Bytes::copy_from_slice(&transaction), Body::Query(query)));
        self.queries.insert(transaction, question);
        self.deadlines.set(now, now + self.query_timeout(&question), out);
    }

    /// Returns when a sent query times out, or when a timed-out query is dropped.
    fn query_deadline(&self, question: &PendingQuery) -> Option<Time> {
        match question.state {
            State::Queued => None,
            State::Sent => Some(question.sent_at + self.query_timeout(question)),
            State::TimedOut => Some(question.sent_at + LATE_RESPONSE_LIMIT),
        }
    }

    fn query_timeout(&self, question: &PendingQuery) -> Duration {
        let table = self.networks.get(&question.to.family()).map(|network| &network.table);
        let last = question.id.and_then(|id| table?.round_trip(question.to, id));
        let timeout = self.round_trips.timeout(last);
        match question.purpose {
            Purpose::Ping | Purpose::Refresh(_) | Purpose::Search { .. } => timeout,
            Purpose::Store { .. } | Purpose::Offer { .. } => timeout.max(MIN_STORE_TIMEOUT),
        }
    }

    pub(super) fn on_deadline(&mut self, now: Time, out: &mut Effects<Self>) {
        let due =
            self.queries.iter().filter(|(_, question)| self.query_deadline(question).is_some_and(|due| due <= now));
        for (transaction, question) in due.map(|(name, one)| (*name, *one)).collect::<Vec<_>>() {
            if question.state == State::TimedOut {
                self.queries.remove(&transaction);
            } else {
                self.queries.insert(transaction, PendingQuery { state: State::TimedOut, ..question });
                self.on_query_timeout(now, &question, out);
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
        let questions = self.queries.values().filter_map(|question| self.query_deadline(question));
        let turns = self.pace.busy().map(|to| self.pace.next_send_time(to));
        let searches = self.searches.values().flat_map(|search| search.wait_ends.into_iter().chain([search.deadline]));
        let stores = self.stores.values().map(|store| store.deadline);
        let handovers = self.networks.values().filter_map(|network| network.handovers.resume_at);
        let earliest = questions.chain(turns).chain(searches).chain(stores).chain(handovers).min();
        self.deadlines.rearm(now, earliest.into_iter(), out);
    }

    fn on_query_timeout(&mut self, now: Time, question: &PendingQuery, out: &mut Effects<Self>) {
        self.unresponsive.on_timeout(now, question.to);
        self.newcomers.on_end(question.to);
        self.suspect(now, question, out);
        let (to, id) = (question.to, question.id);
        match question.purpose {
            Purpose::Ping | Purpose::Refresh(_) => {}
            Purpose::Search { search, next, .. } => {
                self.on_search_failure(search, next, Some(question.sent_at));
                self.emit_hop(now, question, None, false, out);
                self.advance_search(now, search, out);
            }
            Purpose::Store { store, place, step, is_retry: false } => {
                self.start_query(now, to, id, Purpose::Store { store, place, step, is_retry: true }, out);
            }
            Purpose::Store { store, place, step, is_retry: true } => {
                self.on_store_response(now, store, (place, step), None, out);
            }
            Purpose::Offer { target, is_put, is_retry: false } => {
                self.start_query(now, to, id, Purpose::Offer { target, is_put, is_retry: true }, out);
            }
            Purpose::Offer { is_retry: true, .. } => self.abandon(question),
        }
    }

    /// Counts a timeout against a node in the routing table. Some programs ignore `get` and `put`, so a timeout of these queries only
    /// triggers a ping.
    fn suspect(&mut self, now: Time, question: &PendingQuery, out: &mut Effects<Self>) {
        let Some((id, network)) = question.id.zip(self.networks.get_mut(&question.to.family())) else { return };
        let contact = Contact { id, at: question.to };
        let must_answer = match question.purpose {
            Purpose::Ping | Purpose::Refresh(_) => true,
            Purpose::Search { search, next, .. } => {
                matches!(next.kind, QueryKind::Fallback | QueryKind::Nodes(_))
                    || self.searches.get(&search).is_some_and(|one| matches!(one.search, Search::Nodes(_)))
            }
            Purpose::Store { .. } | Purpose::Offer { .. } => false,
        };
        let ping = if must_answer {
            network.table.on_timeout(contact)
        } else {
            network.table.contains(contact).then_some(contact)
        };
        if let Some(node) = ping {
            self.start_query(now, node.at, Some(node.id), Purpose::Ping, out);
        }
    }

    /// Handles a response. Ignores it unless its transaction id matches a pending query that was sent to `from`.
    pub(super) fn on_response(
        &mut self,
        now: Time,
        from: Endpoint,
        message: &Message,
        answer: Result<&Reply, &Refusal>,
        out: &mut Effects<Self>,
    ) {
        let Ok(transaction) = Transaction::try_from(&message.transaction[..]) else { return };
        let is_answered = |question: &&PendingQuery| question.to == from && question.state != State::Queued;
        let Some(question) = self.queries.get(&transaction).filter(is_answered).copied() else { return };
        self.queries.remove(&transaction);
        let (took, old_timeout) = (now.since(question.sent_at), self.round_trips.timeout(None));
        self.round_trips.on_response(took);
        self.unresponsive.on_response(from);
        self.newcomers.on_end(from);
        if question.is_charged && message.is_from_netbelt() {
            self.pace.refund(from);
        }
        if let Ok(reply) = answer {
            self.record_responder(now, Contact { id: reply.id, at: from }, took, message.you_are, out);
        }
        match question.purpose {
            Purpose::Ping => {}
            Purpose::Refresh(around) => {
                if let Ok(reply) = answer
                    && self.ping_new_nodes(now, reply, from, out)
                    && let Some(network) = self.networks.get_mut(&from.family())
                {
                    network.table.schedule_refresh(around);
                    Self::schedule_upkeep_soon(out);
                }
            }
            Purpose::Search { .. } => self.on_search_response(now, &question, message, answer.ok(), out),
            Purpose::Store { store, place, step, .. } => {
                self.on_store_response(now, store, (place, step), Some(answer), out);
            }
            Purpose::Offer { target, is_put, .. } => {
                self.on_offer_response(now, from, (target, is_put), answer.ok(), out);
            }
        }
        self.send_queued(now, from.source(), out);
        self.hand_over(now, out);
        if self.round_trips.timeout(None) < old_timeout / 2 {
            self.rearm(now, out); // the timeouts of the other queries have become shorter
        }
    }
}
