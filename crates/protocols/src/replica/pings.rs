//! Keeps a node with [one-way links](crate::one_way) from leading. With `Rule::Vote`, pre-votes and the leader's majority check do that.

use netbelt_wire::mutant;
use netbelt_wire::node_id::NodeId;
use netbelt_wire::time::Time;

use super::message::{Body, Message};
use super::node::Replica;
use super::role::Role;
use super::types::{Offset, Position, Rule, Term};
use crate::one_way::{Ping, Pinging, is_overdue};
use crate::protocol::Effects;

impl Pinging for Replica {
    fn message_of(ping: Ping) -> Message {
        let last = Position { offset: Offset(ping.code()), ..Position::ORIGIN };
        Message { term: Term(0), body: Body::Claim { last, transfer: false } }
    }

    fn ping_in(message: &Message) -> Option<Ping> {
        let Message { term: Term(0), body: Body::Claim { last, .. } } = message else { return None };
        Some(Ping::from_code(last.offset.0)).filter(|ping| Self::message_of(*ping) == *message)
    }

    fn is_from_leader(message: &Message) -> bool {
        matches!(message.body, Body::Append(_) | Body::Chunk(_))
    }

    fn own_ping(&self, now: Time) -> Ping {
        let is_leader = matches!(self.role, Role::Leader(_));
        let overdue = self.overdue_peers(now);
        Ping {
            tenure: is_leader.then(|| self.one_way.tenure(now)),
            leads_majority: is_leader && self.is_majority(self.own_side()),
            has_partner: self.one_way.own_side(self.alive_peers().filter(|peer| !overdue.contains(peer))) > 1,
            is_fetched: false,
        }
    }

    fn overdue_peers(&self, now: Time) -> Vec<NodeId> {
        let overdue = self.peers.iter().filter(|(_, peer)| {
            self.uses_pings() && is_overdue(now, peer.last_contact.unwrap_or(self.started_at), self.config.heartbeat)
        });
        overdue.map(|(id, _)| *id).collect()
    }
}

impl Replica {
    fn uses_pings(&self) -> bool {
        self.config.rule != Rule::Vote && !mutant!("replica_ignores_one_way_links")
    }

    pub(super) fn on_ping(&mut self, now: Time, from: NodeId, ping: Ping, out: &mut Effects<Self>) {
        if self.uses_pings() && self.one_way.on_ping(now, from, ping) {
            self.send_heartbeat(now, from, out);
        }
    }

    pub(super) fn review_links(&mut self, now: Time) {
        if self.uses_pings() {
            let timeout = self.peer_timeout();
            let contacts = self.peers.iter().map(|(id, peer)| (*id, peer.last_contact.unwrap_or(self.started_at)));
            self.one_way.review(now, timeout, contacts);
        }
    }

    pub(super) fn own_side(&self) -> usize {
        self.one_way.own_side(self.alive_peers())
    }

    /// Returns true if every peer that still counts as alive has missed a heartbeat. This node may have stopped receiving, and those peers
    /// would follow it.
    pub(super) fn is_losing_all_peers(&self, now: Time) -> bool {
        let overdue = self.overdue_peers(now);
        self.alive_peers().next().is_some() && self.alive_peers().all(|peer| overdue.contains(&peer))
    }

    fn alive_peers(&self) -> impl Iterator<Item = NodeId> {
        self.peers().filter_map(|(id, is_alive)| is_alive.then_some(id))
    }
}
