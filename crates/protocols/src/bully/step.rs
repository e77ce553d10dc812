//! Dispatches each input to its handler, and validates incoming messages.

use std::time::Duration;

use netbelt_wire::time::Time;

use super::config::Config;
use super::message::{Body, Command, Event, Message, Promise, Reason, Timer};
use super::state::{Bully, Role};
use super::types::{Id, Term};
use super::{contact, invariants};
use crate::one_way::Pinging;
use crate::protocol::{Audience, Effects, Input, Observation, Protocol};

impl Protocol for Bully {
    type Peer = Id;
    type Message = Message;
    type Command = Command;
    type Timer = Timer;
    type Record = Promise;
    type Event = Event;

    fn step(&mut self, now: Time, input: Input<Self>, out: &mut Effects<Self>) {
        match input {
            Input::Started => self.start(now, out),
            Input::Received { from, message } => self.receive(now, from, message, out),
            Input::Elapsed(Timer::Heartbeat) => self.on_heartbeat_timer(now, out),
            Input::Elapsed(Timer::Silence) => self.on_election_timeout(now, out),
            Input::Requested(Command::Resign) => self.resign(now, Reason::Resigned, Duration::ZERO, out),
            Input::Requested(Command::Lose { rest }) => self.on_command_lost(now, rest, out),
            Input::Requested(Command::Postpone { rest }) => self.postpone(now, rest),
            Input::Requested(Command::Prefer { successor }) => self.prefer(now, successor, out),
            Input::Requested(Command::Wait { longest_timeout }) => self.config.longest_timeout = longest_timeout,
            Input::Requested(Command::ForgoTakeovers) => self.config.may_take_over = false,
            Input::Requested(Command::Yield { term }) => self.on_drained(now, term, out),
            Input::Requested(Command::Ended) => self.on_ended(now, out),
            Input::Synced { .. } => {}
        }
        invariants::check_local(self);
    }

    fn observe(&mut self, now: Time, observation: Observation<Id>, out: &mut Effects<Self>) {
        self.patience.observe(now, observation);
        if let Observation::Refused(peer) = observation {
            self.on_refusal(now, peer, out);
        }
    }

    fn audience(&self) -> Audience<Id> {
        Audience::All
    }

    fn is_urgent(message: &Message) -> bool {
        contact::is_urgent(message)
    }
}

impl Bully {
    fn receive(&mut self, now: Time, from: Id, message: Message, out: &mut Effects<Self>) {
        if let Some(ping) = Self::ping_in(&message)
            && self.peers.contains_key(&from)
        {
            return self.on_ping(now, from, ping, out);
        }
        let Message { term, body } = message;
        if !self.is_plausible(now, from, message) {
            self.counters.bad_messages += 1;
            return;
        }
        self.record_contact(now, from, out);
        let previous_term = self.term();
        self.highest_term = self.highest_term.max(term);
        self.on_term_report(now, from, out);
        if term > previous_term {
            self.on_newer_term(now, body, out);
        }
        match body {
            Body::Election => self.on_election(now, from, out),
            Body::Answer => self.on_answer(from, out),
            Body::Willing => self.on_pre_vote_grant(now, from, out),
            Body::Claim { sent } => self.on_vote_request(now, from, term, sent, out),
            Body::Promise { sent } => self.on_vote(now, from, term, sent, out),
            Body::Coordinator { sent, reason } if self.config.quorum => {
                self.on_coordinator(now, from, term, sent, reason, out);
            }
            Body::Coordinator { reason, .. } => {
                self.on_classic_coordinator(now, from, previous_term, term, reason, out);
            }
            Body::Following { sent } => self.on_following(now, from, term, sent, out),
            Body::Alive => {}
            Body::Released { reason } => self.on_released(now, from, term, reason, out),
        }
    }

    /// Returns true if a correct peer could have sent this message. Duplicates are accepted, because all handlers tolerate them.
    fn is_plausible(&self, now: Time, from: Id, message: Message) -> bool {
        let Message { term, body } = message;
        // A node that has lost its disk has no term to compare with.
        let is_plausible_term = term.is_plausible_after(self.highest_term) || self.awaited_peers.contains(&from);
        let known = self.peers.contains_key(&from) && is_plausible_term;
        let is_leader_of_term = matches!(self.role, Role::Leader { .. }) && term == self.term();
        let Config { quorum, .. } = self.config;
        known
            && match body {
                Body::Alive | Body::Election => true,
                Body::Answer => self.is_better(from),
                Body::Willing => quorum || self.is_better(from),
                Body::Claim { .. } => quorum && term > Term(0),
                // `sent` is a copy of a send time from this node's own clock, so it cannot be in the future.
                Body::Promise { sent } | Body::Following { sent } => quorum && term > Term(0) && sent <= now,
                Body::Coordinator { .. } => term > Term(0) && !(quorum && is_leader_of_term),
                Body::Released { .. } => term > Term(0),
            }
    }

    /// Sends a message with the current term, unless the peer is silent.
    pub(super) fn send(&self, to: Id, body: Body, out: &mut Effects<Self>) {
        if !self.one_way.is_silent(to) {
            out.send(to, Message { term: self.term(), body });
        }
    }

    pub(super) fn broadcast(&self, body: Body, out: &mut Effects<Self>) {
        for peer in self.peers.keys() {
            self.send(*peer, body, out);
        }
    }
}
