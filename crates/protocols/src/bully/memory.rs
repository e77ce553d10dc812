//! Keeps terms rising in quorum mode when the votes on the disks are not enough: after the loss of a disk, or a change of the nodes.
//!
//! In both cases, a new majority may share no vote with an old one. Such a node therefore learns the term of every peer, and waits for an
//! old lease to end, before it votes. If no node knows a term, the first one comes from the clock. Later terms ignore the clock, so a wrong
//! clock cannot disturb a running cluster.

use std::collections::BTreeSet;
use std::time::Duration;

use netbelt_wire::mutant;
use netbelt_wire::quorum::majority;
use netbelt_wire::time::Time;

use super::message::{Promise, Reason};
use super::state::{Bully, Role};
use super::types::{Id, Term};
use crate::protocol::Effects;

/// Limits the term from a wrong clock to one that the peers accept.
const MAX_CLOCK_TERM: u64 = (1 << 31) - 1;

/// Returns true if a list of `old` nodes may change to one that has `kept` of them, each with its disk. One of those knows the latest
/// term, and the removed nodes cannot elect a leader.
pub fn keeps_majority(old: usize, kept: usize) -> bool {
    kept >= majority(old) || mutant!("bully_new_list_keeps_minority")
}

impl Bully {
    /// Makes the node learn the terms of `peers` before it votes, unless it has voted above the term `doubted`. That is the term on its
    /// disk when the disk was new, or when the list of nodes changed. Call this before the start.
    pub fn await_peers(&mut self, doubted: Term, peers: BTreeSet<Id>) {
        let is_bug = match self.vote {
            Some(_) => mutant!("bully_new_list_votes_at_once"),
            None => mutant!("bully_wiped_votes_at_once"),
        };
        if self.config.quorum && self.term() <= doubted && !is_bug {
            self.awaited_peers = peers;
        }
    }

    /// Returns the peers whose terms this node must learn before it votes.
    pub const fn awaited_peers(&self) -> &BTreeSet<Id> {
        &self.awaited_peers
    }

    /// Takes the first term from the seconds of a clock that all nodes share. `origin` is its reading at this node's time zero.
    #[must_use]
    pub fn with_clock(self, origin: Duration) -> Self {
        Self { clock_origin: self.config.quorum.then_some(origin), ..self }
    }

    /// Keeps the votes only in memory.
    ///
    /// # Panics
    /// If the node has peers, which rely on its votes.
    #[must_use]
    pub fn without_disk(self) -> Self {
        assert!(self.peers.is_empty(), "only a node without peers may forget its votes");
        Self { has_disk: false, ..self }
    }

    /// Records that a message from `peer` has shown its term.
    pub(super) fn on_term_report(&mut self, now: Time, peer: Id, out: &mut Effects<Self>) {
        if !self.awaited_peers.remove(&peer) || !self.awaited_peers.is_empty() {
            return;
        }
        if !mutant!("bully_wiped_forgets_lease") {
            self.block_votes(now); // a lease may still rest on a lost vote, or on the old list of nodes
        }
        if self.highest_term > self.term() {
            self.record_vote(Promise { term: self.highest_term, to: self.config.id }, out);
        }
        if matches!(self.role, Role::Follower { leader: Some((_, term)), .. } if term < self.term()) {
            self.wait_for_leader(Reason::HeartbeatTimeout, out);
        }
    }

    /// Returns the term that a candidate claims.
    pub(super) fn next_term(&self, now: Time) -> Term {
        let seconds = self.first_term_clock(now).map_or(0, |clock| clock.as_secs().min(MAX_CLOCK_TERM));
        self.highest_term.next().max(Term(seconds))
    }

    /// Returns how long a starting node must wait, because its previous process may have taken its term from the current second.
    pub(super) fn rest_of_second(&self, now: Time) -> Duration {
        let rest = |clock: Duration| Duration::from_secs(clock.as_secs() + 1) - clock;
        match self.first_term_clock(now) {
            Some(clock) if !mutant!("bully_first_term_repeats_second") => rest(clock),
            _ => Duration::ZERO,
        }
    }

    /// Reads the clock if this node knows no term.
    fn first_term_clock(&self, now: Time) -> Option<Duration> {
        let is_needed = self.highest_term == Term(0) && !mutant!("bully_first_term_ignores_clock");
        if is_needed { self.clock_origin.map(|origin| origin + now.since_epoch()) } else { None }
    }
}
