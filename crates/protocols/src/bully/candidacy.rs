//! The commands with which the application keeps this node from leading, or selects the next leader. None of them affects a lease.

use std::time::Duration;

use netbelt_wire::time::Time;

use super::message::{Body, Reason};
use super::state::{Bully, Role};
use super::types::Id;
use crate::protocol::Effects;

/// It must outlast the longest planned handover.
const SUCCESSOR_LIFETIME: Duration = Duration::from_mins(10);

impl Bully {
    /// Steps down at the application's request. The node then starts no election for the duration `rest`, or for the time that its peers
    /// need to elect a new leader, whichever is longer.
    pub(super) fn resign(&mut self, now: Time, reason: Reason, rest: Duration, out: &mut Effects<Self>) {
        if matches!(self.role, Role::Leader { .. }) {
            self.no_election_until = now + self.config.grace + self.config.timeout + self.config.margin();
            self.rest_until = now + rest;
            self.successor = None;
            self.step_down(now, reason, out);
        }
    }

    /// Leaves the elections of the time `rest` to the other nodes.
    pub(super) fn on_command_lost(&mut self, now: Time, rest: Duration, out: &mut Effects<Self>) {
        if rest.is_zero() || matches!(self.role, Role::Leader { .. }) {
            return self.resign(now, Reason::CommandLost, rest, out);
        }
        let ends_earlier = now + rest < self.no_election_until.max(self.rest_until);
        self.rest_until = now + rest;
        self.no_election_until = self.no_election_until.min(self.rest_until);
        if let Role::Follower { leader: None, reason } = &mut self.role {
            *reason = Reason::CommandLost;
            if ends_earlier {
                self.schedule_election(now, Reason::CommandLost, out);
            }
        }
    }

    /// A candidate continues, because it may have told a lower-ranked node to wait for it.
    pub(super) fn postpone(&mut self, now: Time, rest: Duration) {
        self.rest_until = self.rest_until.max(now + rest);
    }

    /// Forgets a successor to which the leader has never handed over.
    pub(super) fn expire_successor(&mut self, now: Time) {
        if !matches!(self.role, Role::Leader { .. }) {
            self.successor.take_if(|(_, since)| now.since(*since) >= SUCCESSOR_LIFETIME);
        }
    }

    pub(super) fn prefer(&mut self, now: Time, successor: Id, out: &mut Effects<Self>) {
        if successor == self.config.id {
            self.rest_until = now;
            self.successor = None;
        } else if self.peers.contains_key(&successor) {
            self.successor = Some((successor, now));
            if self.config.drains {
                self.begin_draining(out);
            } else {
                self.resign(now, Reason::Resigned, Duration::ZERO, out);
            }
        }
    }

    /// Lets a node that stands aside respond to the `Election` of each lower-ranked peer. That message may have overtaken the leader's
    /// `Released`, and was then ignored. Its sender would wait for a whole timeout.
    pub(super) fn offer_pre_votes(&self, now: Time, out: &mut Effects<Self>) {
        if self.config.quorum && self.stands_aside(now) && !self.is_vote_blocked(now) {
            for peer in self.peers.keys().filter(|peer| !self.is_better(**peer)) {
                self.send(*peer, Body::Willing, out);
            }
        }
    }
}
