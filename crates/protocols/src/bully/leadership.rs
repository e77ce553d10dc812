//! Heartbeats, leases and role changes (becoming the leader, following, stepping down).

use std::collections::BTreeMap;

use netbelt_wire::mutant;
use netbelt_wire::time::Time;

use super::contact::for_main_lane;
use super::message::{Body, Event, Promise, Reason, Timer};
use super::state::{Bully, Role};
use super::types::{Id, Term};
use crate::one_way::Pinging;
use crate::protocol::Effects;

impl Bully {
    /// Makes this node the leader and announces it to all peers. In classic mode, this starts a new term. In quorum mode, the vote request
    /// has already started the term.
    pub(super) fn become_leader(
        &mut self,
        now: Time,
        reason: Reason,
        acks: BTreeMap<Id, Time>,
        out: &mut Effects<Self>,
    ) {
        if !self.config.quorum {
            self.highest_term = self.highest_term.next();
        }
        let term = if self.config.quorum { self.term() } else { self.highest_term };
        if !matches!(self.role, Role::Leader { .. }) {
            self.one_way.on_lead(now);
        }
        self.role = Role::Leader { term, reason, acks, is_draining: false };
        self.successor = None;
        out.emit(Event::Leader { leader: self.config.id, term, reason });
        self.broadcast_heartbeat(now, out);
        self.reset_lease_timer(now, out);
    }

    /// Sets the timer to the end of the leader's lease, or cancels the timer if no lease is needed.
    fn reset_lease_timer(&self, now: Time, out: &mut Effects<Self>) {
        match self.leads_until() {
            Some(end) => out.set_timer(Timer::Silence, end.since(now)..=end.since(now)),
            None => out.cancel_timer(Timer::Silence),
        }
    }

    /// Sends heartbeats to all peers, and marks timed-out peers as down (procedure Check in Garcia-Molina 1982).
    pub(super) fn on_heartbeat_timer(&mut self, now: Time, out: &mut Effects<Self>) {
        self.age_measurements(now);
        self.expire_successor(now);
        let interval = self.heartbeat_interval();
        out.set_timer(Timer::Heartbeat, interval..=interval);
        self.review_links(now);
        if !self.config.quorum && matches!(self.role, Role::Leader { .. }) && self.one_way.is_cut_off(self.own_side()) {
            self.step_down(now, Reason::LostQuorum, out);
        }
        self.broadcast_heartbeat(now, out);
        self.repeat_requests(now, out);
        let timeout = self.peer_timeout();
        for (id, peer) in &mut self.peers {
            if peer.is_alive && now.since(peer.last_contact) >= timeout {
                peer.is_alive = false;
                out.emit(Event::PeerDown { peer: *id });
            }
        }
        for peer in self.peers.keys().filter(|peer| self.one_way.is_silent(**peer)) {
            out.send(*peer, Self::message_of(self.own_ping(now)));
        }
    }

    pub(super) fn heartbeat_body(&self, now: Time) -> Body {
        match self.role {
            Role::Leader { reason, .. } => Body::Coordinator { sent: for_main_lane(now), reason },
            Role::Follower { .. } | Role::Candidate { .. } | Role::AwaitingVotes { .. } | Role::Leaving { .. } => {
                Body::Alive
            }
        }
    }

    /// Records that a message from the peer has arrived. A peer that was down gets a heartbeat at once, so that it learns the term.
    pub(super) fn record_contact(&mut self, now: Time, from: Id, out: &mut Effects<Self>) {
        self.one_way.on_message(from);
        let Some(peer) = self.peers.get_mut(&from) else { return };
        peer.last_contact = peer.last_contact.max(now);
        peer.has_refused = false;
        if !std::mem::replace(&mut peer.is_alive, true) {
            out.emit(Event::PeerUp { peer: from });
            self.send(from, self.heartbeat_body(now), out);
        }
    }

    /// Handles a message whose term is higher than this node's term. In quorum mode, a leader steps down. In classic mode, a leader starts
    /// an even higher term. If the sender is a leader too, classic mode decides in [`Bully::on_classic_coordinator`] instead.
    pub(super) fn on_newer_term(&mut self, now: Time, body: Body, out: &mut Effects<Self>) {
        match self.role {
            Role::Leader { .. } if self.config.quorum => self.step_down(now, Reason::HigherTerm, out),
            Role::Leader { .. } if !matches!(body, Body::Coordinator { .. }) => {
                self.become_leader(now, Reason::HigherTerm, BTreeMap::new(), out);
            }
            Role::Leader { .. }
            | Role::Follower { .. }
            | Role::Candidate { .. }
            | Role::AwaitingVotes { .. }
            | Role::Leaving { .. } => {}
        }
    }

    /// Handles a leader's heartbeat in classic mode. `previous_term` is this node's term before the message arrived.
    pub(super) fn on_classic_coordinator(
        &mut self,
        now: Time,
        from: Id,
        previous_term: Term,
        term: Term,
        reason: Reason,
        out: &mut Effects<Self>,
    ) {
        let from_better = self.is_better(from);
        if let Role::Leader { .. } = self.role {
            // Both nodes are leaders, so the higher-ranked node wins. With `sticky`, the higher term wins and the rank only breaks a tie.
            let yields = if self.config.sticky { (term, from_better) > (previous_term, false) } else { from_better };
            if !yields && term >= previous_term && !self.config.sticky {
                return self.become_leader(now, Reason::HigherTerm, BTreeMap::new(), out);
            }
            if !yields {
                return self.send(from, self.heartbeat_body(now), out);
            }
            let reason = if from_better { Reason::BetterIdStarted } else { Reason::HigherTerm };
            self.step_down(now, reason, out);
        }
        let is_older = match self.role {
            Role::Follower { leader: Some((leader, _)), .. } => {
                term < previous_term || (term == previous_term && self.config.rule.prefers(leader, from))
            }
            Role::Follower { leader: None, .. }
            | Role::Candidate { .. }
            | Role::AwaitingVotes { .. }
            | Role::Leader { .. }
            | Role::Leaving { .. } => term < previous_term,
        };
        if is_older {
            self.send(from, Body::Alive, out); // informs the stale leader of the current term
        } else if from_better || !self.config.takes_over() || !self.may_start_election(now) {
            self.follow(from, term, reason, out);
        } else if !matches!(self.role, Role::Candidate { .. } | Role::Leaving { .. }) {
            self.start_election(now, Reason::BetterIdStarted, out);
        }
    }

    /// Handles a leader's heartbeat in quorum mode. This node acknowledges the heartbeat, unless it has voted in a later term. It also asks
    /// the leader to step down if this node has the higher rank and can reach a majority.
    pub(super) fn on_coordinator(
        &mut self,
        now: Time,
        from: Id,
        term: Term,
        sent: Time,
        reason: Reason,
        out: &mut Effects<Self>,
    ) {
        if term < self.term() && !mutant!("bully_follows_a_lower_term") {
            return self.send(from, Body::Alive, out); // informs the stale leader of the current term
        }
        if self.released_term == Some(term) {
            return;
        }
        if !self.awaited_peers.is_empty() {
            return self.follow(from, term, reason, out); // no acknowledgement: this node started with an empty disk and may have lost votes
        }
        if term > self.term() {
            self.record_vote(Promise { term, to: from }, out); // only to persist the new term; the leader is already elected
        }
        self.block_votes(now);
        self.follow(from, term, reason, out);
        self.send(from, Body::Following { sent }, out);
        let alive = self.peers.values().filter(|peer| peer.is_alive).count();
        if !self.is_better(from) && self.config.takes_over() && !self.stands_aside(now) && self.is_majority(alive) {
            self.send(from, Body::Election, out);
        }
    }

    /// Blocks voting for one election timeout, so that no new leader is elected while the current leader's lease is valid.
    pub(super) fn block_votes(&mut self, now: Time) {
        self.no_vote_until = self.no_vote_until.max(now + *self.config.silence().start());
    }

    fn follow(&mut self, leader: Id, term: Term, reason: Reason, out: &mut Effects<Self>) {
        let is_known = matches!(self.role, Role::Follower { leader: Some(known), .. } if known == (leader, term));
        if !is_known {
            self.successor = None;
            out.emit(Event::Leader { leader, term, reason });
        }
        self.yield_backoff = None;
        self.role = Role::Follower { leader: Some((leader, term)), reason: Reason::HeartbeatTimeout };
        out.set_timer(Timer::Silence, self.election_timeout());
    }

    /// Extends the lease after a follower has acknowledged the heartbeat that was sent at `sent`.
    pub(super) fn on_following(&mut self, now: Time, from: Id, term: Term, sent: Time, out: &mut Effects<Self>) {
        let is_current_term = term == self.term();
        if let Role::Leader { acks, .. } = &mut self.role
            && is_current_term
        {
            let latest = acks.entry(from).or_insert(sent);
            *latest = sent.max(*latest);
            self.reset_lease_timer(now, out);
            if self.is_better(from)
                && let Some(peer) = self.peers.get_mut(&from)
            {
                peer.last_acknowledgement = Some(now);
            }
        } else if let Role::Leaving { reason, .. } | Role::Follower { reason, .. } = self.role
            && reason == Reason::LostQuorum
        {
            self.on_late_response(now, from);
        }
    }

    /// Gives up the leadership. Normally, the node neither votes nor notifies its peers until its child process has exited. In classic
    /// mode, the node skips this wait if another leader has already replaced it.
    pub(super) fn step_down(&mut self, now: Time, reason: Reason, out: &mut Effects<Self>) {
        if mutant!("bully_no_step_down") && reason == Reason::LostQuorum {
            return;
        }
        let term = self.term();
        out.emit(Event::StepDown { term, reason });
        if self.config.quorum || matches!(reason, Reason::Resigned | Reason::CommandLost) {
            let over = self.config.leaving_time();
            self.no_vote_until = self.no_vote_until.max(now + over);
            self.role = Role::Leaving { term, reason };
            out.set_timer(Timer::Silence, over..=over);
        } else {
            self.wait_for_leader(Reason::HeartbeatTimeout, out);
        }
    }

    /// Called when the child process of a former leader has exited. Notifies all peers, so that they can start an election.
    pub(super) fn on_ended(&mut self, now: Time, out: &mut Effects<Self>) {
        if let Role::Leaving { reason, .. } = self.role {
            self.no_vote_until = now;
            self.broadcast(Body::Released { reason }, out);
            self.wait_for_leader(reason, out);
        }
    }

    /// Handles the current leader's announcement that it has stepped down. Starts an election as soon as that is allowed.
    pub(super) fn on_released(&mut self, now: Time, from: Id, term: Term, reason: Reason, out: &mut Effects<Self>) {
        let Role::Follower { leader, .. } = self.role else { return };
        if leader.map_or(term == self.term(), |leader| leader == (from, term)) {
            self.no_vote_until = now;
            let releases = self.config.quorum && self.patience.round_trip(from).is_some();
            // Without a known leader, the term may be a later one than the sender has led.
            self.released_term = if releases { leader.map(|(_, term)| term) } else { None };
            // The waits after a start, a resignation and an election make room for a leader, and that leader has left.
            if !mutant!("bully_release_ends_no_wait") {
                self.no_election_until = self.no_election_until.min(now);
            }
            self.last_election = None;
            self.schedule_election(now, reason, out);
            self.offer_pre_votes(now, out);
        }
    }
}
