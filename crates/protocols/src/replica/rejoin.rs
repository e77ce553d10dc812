//! A node *rejoins* if it starts with an empty directory, or after a [change](super::change). It may lack acknowledged writes and its own
//! votes, so it first needs a report from every peer:
//!
//! - The highest reported term is at least that of any lost vote. The node adopts it before it follows a leader, or it could help a deposed
//!   leader to commit.
//! - The newest reported log, its *target*, has every acknowledged write. The node votes only for a log that has reached the target, and has
//!   rejoined once its own log has.
//!
//! Both hold only while some node has each acknowledged write. [`Replica::can_do_without`] tells the application when that is certain.

use netbelt_wire::mutant;
use netbelt_wire::node_id::NodeId;
use netbelt_wire::time::Time;

use super::node::Replica;
use super::record::Promise;
use super::role::Role;
use super::types::{Offset, Position, Rule, Term};
use crate::protocol::Effects;

impl Replica {
    /// Makes a node rejoin that has no stored vote. Only the founders of a cluster may skip this.
    #[must_use]
    pub fn without_memory(mut self) -> Self {
        self.distrust_memory();
        self
    }

    /// Like [`Replica::without_memory`], for a machine that has not started yet.
    pub fn distrust_memory(&mut self) {
        self.is_rejoining = self.config.rule == Rule::Vote && self.vote.to.is_none() && self.config.nodes() > 1;
        self.lacks_data |= self.is_rejoining;
    }

    /// Lets a node serve reads while it rejoins, because its log was complete before a change.
    pub const fn trust_data(&mut self) {
        self.lacks_data = false;
    }

    pub const fn is_rejoining(&self) -> bool {
        self.is_rejoining
    }

    /// Returns true if the cluster has shown that it has all acknowledged writes without the directory that `peer` lost before `since`.
    pub fn can_do_without(&self, peer: NodeId, since: Time) -> bool {
        if self.config.nodes() == 2 || mutant!("replica_readmits_wiped_majority") {
            return !self.is_rejoining; // of two nodes, each has every write
        }
        match self.role {
            Role::Leader(_) => self.is_confirmed_since(since),
            // This node follows no leader before it has a report from `peer`.
            Role::Follower(_) if self.lacks_term() => self
                .peers
                .iter()
                .any(|(id, it)| *id != peer && it.leader == Some(*id) && it.last_contact >= Some(since)),
            // The leader may lose its directory next, before `peer` has heard of its log.
            Role::Follower(_) | Role::Candidate(_) => {
                self.leader().is_some_and(|leader| leader != peer) && self.lag.caught_up_at >= Some(since)
            }
        }
    }

    /// Returns `None` until every peer has reported its log.
    fn target(&self) -> Option<(Term, Offset)> {
        let mut reports = self.peers.values().map(|peer| peer.first_report);
        let newest = reports.try_fold(Position::ORIGIN.reach(), |newest, last| Some(newest.max(last?.reach())));
        if self.unnamed == 0 { newest } else { None }
    }

    /// Returns true if this node may vote for a log that ends at `last`.
    pub(super) fn accepts_log(&self, last: Position) -> bool {
        let has_target = || self.target().is_some_and(|target| last.reach() >= target);
        let is_safe = !self.is_rejoining || has_target() || mutant!("replica_rejoiner_votes_for_older_log");
        is_safe && last.reach() >= self.log.last().reach()
    }

    /// Returns true until a rejoining node has a term that none of its lost votes exceeds.
    pub(super) fn lacks_term(&self) -> bool {
        self.is_rejoining && self.vote.term == Term(0) && !mutant!("replica_rejoiner_follows_at_once")
    }

    pub(super) fn continue_rejoin(&mut self, out: &mut Effects<Self>) {
        let Some(target) = self.is_rejoining.then(|| self.target()).flatten() else { return };
        if (self.log.last().reach() >= target && !self.differs()) || mutant!("replica_rejoins_without_the_log") {
            self.is_rejoining = false;
            self.record_vote(Promise { term: self.highest_term, to: Some(self.config.id) }, out);
        } else if self.vote.term < self.highest_term && self.vote.term == Term(0) {
            self.record_vote(Promise { term: self.highest_term, to: None }, out);
        }
    }
}
