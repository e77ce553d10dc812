//! Keeps a node with [one-way links](crate::one_way) from leading, and from making the leader step down.

use std::time::Duration;

use netbelt_wire::mutant;
use netbelt_wire::time::Time;

use super::message::{Body, Message};
use super::state::{Bully, Role};
use super::types::{Id, Term};
use crate::one_way::{Ping, Pinging, is_overdue};
use crate::protocol::Effects;

impl Pinging for Bully {
    fn message_of(ping: Ping) -> Message {
        let sent = Time::after_epoch(Duration::from_nanos(ping.code()));
        Message { term: Term(0), body: Body::Following { sent } }
    }

    fn ping_in(message: &Message) -> Option<Ping> {
        let Message { term: Term(0), body: Body::Following { sent } } = message else { return None };
        sent.since_epoch().as_nanos().try_into().ok().map(Ping::from_code)
    }

    fn is_from_leader(message: &Message) -> bool {
        matches!(message.body, Body::Coordinator { .. })
    }

    fn own_ping(&self, now: Time) -> Ping {
        let is_leader = matches!(self.role, Role::Leader { .. });
        let overdue = self.overdue_peers(now);
        let punctual = self.peers().filter_map(|(id, is_alive)| (is_alive && !overdue.contains(&id)).then_some(id));
        Ping {
            tenure: is_leader.then(|| self.one_way.tenure(now)),
            leads_majority: is_leader && self.is_majority(self.own_side() - 1),
            has_partner: self.one_way.own_side(punctual) > 1,
            is_fetched: false,
        }
    }

    fn overdue_peers(&self, now: Time) -> Vec<Id> {
        let overdue = self.peers.iter().filter(|(_, peer)| is_overdue(now, peer.last_contact, self.config.heartbeat));
        overdue.map(|(id, _)| *id).collect()
    }
}

impl Bully {
    pub(super) fn on_ping(&mut self, now: Time, from: Id, ping: Ping, out: &mut Effects<Self>) {
        if self.one_way.on_ping(now, from, ping) {
            self.send(from, self.heartbeat_body(now), out);
        }
    }

    pub(super) fn review_links(&mut self, now: Time) {
        if !mutant!("bully_ignores_one_way_links") {
            let timeout = self.peer_timeout();
            self.one_way.review(now, timeout, self.peers.iter().map(|(id, peer)| (*id, peer.last_contact)));
        }
    }

    pub(super) fn own_side(&self) -> usize {
        self.one_way.own_side(self.peers().filter_map(|(id, is_alive)| is_alive.then_some(id)))
    }

    /// Returns true if every peer that has not timed out yet has missed a heartbeat. This node may have stopped receiving, and in classic
    /// mode those peers would follow it.
    pub(super) fn is_losing_all_peers(&self, now: Time) -> bool {
        let mut alive = self.peers.values().filter(|peer| peer.is_alive && !self.has_timed_out(now, peer)).peekable();
        !self.config.quorum
            && alive.peek().is_some()
            && alive.all(|peer| is_overdue(now, peer.last_contact, self.config.heartbeat))
    }
}
