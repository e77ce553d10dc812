//! Leader election (the paper's procedures Recovery, Timeout and Election).

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::message::{Body, Event, Promise, Reason, Timer};
use super::state::{Bully, Role};
use super::types::{Id, Term};
use crate::defaults::MAX_LEADERSHIP_PAUSE;
use crate::mutant;
use crate::protocol::{Effects, Time};

impl Bully {
    /// Starts the node and schedules its first election (the paper's procedure Recovery).
    ///
    /// The node first waits one heartbeat interval to learn the terms of its peers. It waits a full election timeout instead if `sticky` is
    /// set, or if a leader may depend on a vote from before the restart.
    pub(super) fn start(&mut self, now: Time, out: &mut Effects<Self>) {
        let is_relied_on = self.config.quorum && self.promise.is_some();
        if is_relied_on && !mutant!("bully_promises_right_after_a_restart") {
            self.held_until = now + *self.config.silence().start();
        }
        self.peers.values_mut().for_each(|peer| peer.heard = now);
        let listens = if is_relied_on || self.config.sticky {
            self.config.silence()
        } else {
            self.config.heartbeat..=self.config.heartbeat
        };
        self.rests_until = now + *listens.start();
        self.tell_all(Body::Alive, out);
        out.set_timer(Timer::Heartbeat, self.config.heartbeat..=self.config.heartbeat);
        out.set_timer(Timer::Silence, listens);
    }

    /// Handles the timeout of the current role.
    pub(super) fn on_silence(&mut self, now: Time, out: &mut Effects<Self>) {
        match &mut self.role {
            Role::Follower { reason, .. } => {
                let reason = *reason;
                self.stand_soon(now, reason, out);
            }
            Role::Candidate { asked, .. } if !asked.is_empty() => {
                asked.clear(); // peers that did not respond in time count as down (the paper's assumption 8)
                self.proceed(now, out);
                if let Role::Candidate { reason, .. } = self.role {
                    self.stand(now, reason, out);
                }
            }
            Role::Candidate { reason, .. } | Role::Claimant { reason, .. } => {
                let reason = *reason;
                self.stand(now, reason, out);
            }
            Role::Leader { .. } if self.config.quorum => self.step_down(now, Reason::LostQuorum, out),
            Role::Leader { .. } => {}
            Role::Leaving { .. } => self.on_ended(now, out),
        }
    }

    /// Becomes a follower without a leader, and restarts the election timer.
    pub(super) fn wait(&mut self, reason: Reason, out: &mut Effects<Self>) {
        self.role = Role::Follower { leader: None, reason };
        out.set_timer(Timer::Silence, self.config.silence());
    }

    /// Starts an election at once if that is allowed. Otherwise sets the timer for the earliest allowed time.
    pub(super) fn stand_soon(&mut self, now: Time, reason: Reason, out: &mut Effects<Self>) {
        if self.may_stand(now) {
            return self.stand(now, reason, out);
        }
        self.role = Role::Follower { leader: None, reason };
        let rest = self.rests_until.max(self.held_until).since(now);
        out.set_timer(Timer::Silence, rest..=rest + self.config.margin());
    }

    /// Sends `Election` to all peers with a better id (first part of the paper's procedure Election). The node does not wait for peers that
    /// have already timed out. In quorum mode, the message also goes to all other peers as a pre-vote.
    pub(super) fn stand(&mut self, now: Time, reason: Reason, out: &mut Effects<Self>) {
        if !matches!(self.role, Role::Candidate { .. } | Role::Claimant { .. }) {
            self.counters.elections += 1;
            out.emit(Event::Election { reason });
        }
        self.stood_at = Some(now);
        let mut asked = BTreeSet::new();
        for (id, peer) in &self.peers {
            let is_better = self.is_better(*id);
            if is_better || self.config.quorum {
                self.send(*id, Body::Election, out);
            }
            if is_better && !self.is_silent(now, peer) {
                asked.insert(*id);
            }
        }
        let patience = if asked.is_empty() { self.config.heartbeat } else { self.config.timeout };
        out.set_timer(Timer::Silence, patience..=patience + self.config.heartbeat);
        self.role = Role::Candidate { reason, asked, willing: BTreeSet::new() };
        self.proceed(now, out);
    }

    /// Handles a peer's `Election`. If this node has the better id, it responds with `Answer` and starts its own election.
    pub(super) fn on_election(&mut self, now: Time, from: Id, out: &mut Effects<Self>) {
        let mine = !self.is_better(from);
        match self.role {
            Role::Leader { .. } if mine || self.config.sticky => self.send(from, self.greeting(now), out),
            Role::Leader { .. } => {
                if self.makes_way(now) {
                    self.step_down(now, Reason::BetterIdStarted, out);
                }
            }
            Role::Leaving { .. } => {}
            Role::Follower { .. } | Role::Candidate { .. } | Role::Claimant { .. } if self.is_held(now) => {}
            Role::Follower { leader, .. } if mine && self.may_stand(now) => {
                self.send(from, Body::Answer, out);
                // Start at most one election per timeout. Otherwise each election would trigger more elections on the other nodes.
                let has_just_stood = self.stood_at.is_some_and(|at| now.since(at) < self.config.timeout);
                if !has_just_stood && (leader.is_none() || !self.config.sticky) {
                    self.stand(now, Reason::WorseIdAsked, out);
                }
            }
            Role::Follower { reason: Reason::Start, .. } if mine => {} // this node starts an election after its initial wait
            Role::Candidate { .. } | Role::Claimant { .. } if mine => self.send(from, Body::Answer, out),
            Role::Follower { .. } | Role::Candidate { .. } | Role::Claimant { .. } => {
                if mine || self.config.quorum {
                    self.send(from, Body::Willing, out);
                }
            }
        }
    }

    /// Returns true if this leader should step down for a node with a better id. In quorum mode, that node may never win, and each attempt
    /// stops the leader's command. Therefore the backoff between attempts doubles until another node has become the leader.
    fn makes_way(&mut self, now: Time) -> bool {
        let pause = match self.made_way {
            _ if !self.config.quorum => return true, // in classic mode, the better node becomes the leader anyway
            Some((at, pause)) if now.since(at) < pause => return false,
            Some((_, pause)) => Duration::min(2 * pause, MAX_LEADERSHIP_PAUSE),
            None => 2 * self.config.timeout,
        };
        self.made_way = Some((now, pause));
        true
    }

    /// Leaves the election to the peer with the better id. This node starts a new election if no leader appears in time.
    pub(super) fn on_answer(&mut self, from: Id, out: &mut Effects<Self>) {
        if matches!(self.role, Role::Candidate { .. }) && self.is_better(from) {
            self.wait(Reason::NoCoordinator, out);
        }
    }

    pub(super) fn on_willing(&mut self, now: Time, from: Id, out: &mut Effects<Self>) {
        if let Role::Candidate { asked, willing, .. } = &mut self.role {
            asked.remove(&from);
            willing.insert(from);
            self.proceed(now, out);
        }
    }

    /// Continues the election once no response from a better peer is pending. In classic mode, this node becomes the leader. In quorum
    /// mode, it requests votes if a majority has granted the pre-vote.
    fn proceed(&mut self, now: Time, out: &mut Effects<Self>) {
        let Role::Candidate { reason, asked, willing } = &self.role else { return };
        let reason = *reason;
        if !asked.is_empty() {
        } else if !self.config.quorum {
            self.lead(now, reason, BTreeMap::new(), out);
        } else if self.is_majority(willing.len()) {
            self.claim(now, reason, out);
        }
    }

    /// Starts the next term, votes for this node, and sends a vote request to all peers.
    fn claim(&mut self, now: Time, reason: Reason, out: &mut Effects<Self>) {
        self.make_promise(Promise { term: self.seen.next(), to: self.config.id }, out);
        self.role = Role::Claimant { reason, promised: BTreeMap::new() };
        self.tell_all(Body::Claim { sent: now }, out);
        out.set_timer(Timer::Silence, self.config.timeout..=self.config.timeout + self.config.heartbeat);
        self.count_promises(now, out);
    }

    /// Handles a vote request. Grants at most one vote per term, and no vote while a leader's lease may depend on this node.
    pub(super) fn on_claim(&mut self, now: Time, from: Id, term: Term, sent: Time, out: &mut Effects<Self>) {
        let promise = Promise { term, to: from };
        let is_new = term > self.term() || (mutant!("bully_two_promises_a_term") && term == self.term());
        let is_busy = matches!(self.role, Role::Leader { .. } | Role::Leaving { .. }) || self.is_held(now);
        // Repeat the vote for the same candidate, because the first response may be lost. This is unnecessary once a leader is known.
        let is_again = self.promise == Some(promise) && self.leader().is_none();
        if !is_again && (is_busy || !is_new) {
            return;
        }
        if is_new {
            self.make_promise(promise, out);
        }
        self.hold(now);
        self.wait(Reason::NoCoordinator, out);
        self.send(from, Body::Promise { sent }, out);
    }

    /// Counts a vote if it is for this candidate's current term.
    pub(super) fn on_promise(&mut self, now: Time, from: Id, term: Term, sent: Time, out: &mut Effects<Self>) {
        let is_claimed = term == self.term();
        if let Role::Claimant { promised, .. } = &mut self.role
            && is_claimed
        {
            promised.insert(from, sent);
            self.count_promises(now, out);
        }
    }

    fn count_promises(&mut self, now: Time, out: &mut Effects<Self>) {
        let Role::Claimant { reason, promised } = &self.role else { return };
        let (reason, promised) = (*reason, promised.clone());
        let is_majority = self.is_majority(promised.len()) || mutant!("bully_leads_without_majority");
        // Votes expire with the lease, because the voters may then vote for another node in a later term.
        let is_in_time = self.lease_end(&promised).is_none_or(|end| end > now);
        if is_majority && is_in_time {
            self.lead(now, reason, promised, out);
        }
    }

    /// Records a vote and writes it to disk. Later effects wait until the vote is durable.
    pub(super) fn make_promise(&mut self, promise: Promise, out: &mut Effects<Self>) {
        self.promise = Some(promise);
        self.seen = self.seen.max(promise.term);
        if !mutant!("bully_promise_not_persisted") {
            out.persist(promise);
        }
    }
}
