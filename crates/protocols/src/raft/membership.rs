//! Membership changes, one member at a time (thesis §4).

use netbelt_wire::mutant;
use netbelt_wire::node_id::NodeId;
use netbelt_wire::time::Time;

use super::configuration::{Change, Configuration, Refusal};
use super::message::{Body, Event, Ticket};
use super::progress::{CatchingUp, Flow, Progress};
use super::reason::Reason;
use super::role::Role;
use super::state::Raft;
use super::types::{Entry, Payload, Position};
use crate::protocol::Effects;

impl Raft {
    /// Returns the latest configuration in the log, whether or not it is committed.
    pub fn configuration(&self) -> &Configuration {
        self.log.configuration()
    }

    /// Returns true if this node may start an election: it is a voter, or a former voter whose removal is not committed yet. Such a former
    /// voter may be the only node whose log is long enough to win. Its own vote does not count (thesis §4.2.2).
    pub(super) fn may_campaign(&self) -> bool {
        let id = self.config.id;
        let is_open = self.log.configuration_position().index > self.commit_index;
        let was_voter = || self.log.earlier_configuration().is_some_and(|earlier| earlier.is_voter(id));
        self.configuration().is_voter(id) || (is_open && was_voter())
    }

    /// Returns all members except this node.
    pub(super) fn peers(&self) -> Vec<NodeId> {
        self.configuration().members().keys().copied().filter(|id| *id != self.config.id).collect()
    }

    pub(super) fn change(&mut self, now: Time, ticket: Ticket, change: Change, out: &mut Effects<Self>) {
        let changed = self.may_change().and_then(|()| self.configuration().with_change(change));
        match changed {
            Ok(configuration) => {
                let position = self.append_configuration(now, configuration, out);
                out.emit(Event::Proposed { ticket, position });
                self.advance_commit(out);
            }
            Err(why) => out.emit(Event::Refused { ticket, why }),
        }
    }

    /// Checks that a membership change is allowed. The leader must have committed an entry in its current term, and no other change may be
    /// pending. Without these rules, two disjoint majorities could exist (thesis §4.1).
    fn may_change(&self) -> Result<(), Refusal> {
        let Role::Leader(leader) = &self.role else { return Err(Refusal::NotLeader) };
        if self.commit_index < leader.first_of_term && !mutant!("change_before_first_commit") {
            return Err(Refusal::NotReady);
        }
        let is_pending = self.log.configuration_position().index > self.commit_index && !mutant!("two_changes_at_once");
        if is_pending || leader.transfer.is_some() { Err(Refusal::ChangePending) } else { Ok(()) }
    }

    fn append_configuration(&mut self, now: Time, configuration: Configuration, out: &mut Effects<Self>) -> Position {
        let position = Position { term: self.term(), index: self.log.last().index.next() };
        self.adopt_members(now, &configuration, out);
        let payload = Payload::Configuration(configuration);
        self.append_and_send(vec![Entry { position, payload }], out);
        position
    }

    /// Starts replication to added members, and stops replication to removed members.
    fn adopt_members(&mut self, now: Time, configuration: &Configuration, out: &mut Effects<Self>) {
        let last = self.log.last();
        for peer in self.peers() {
            if !configuration.contains(peer) {
                self.abort_install(peer, out);
            }
        }
        let id = self.config.id;
        let Role::Leader(leader) = &mut self.role else { return };
        leader.progress.retain(|peer, _| configuration.contains(*peer));
        for peer in configuration.members().keys().filter(|peer| **peer != id) {
            leader.progress.entry(*peer).or_insert_with(|| Progress::new(last, now));
        }
    }

    /// Promotes a learner to a voter once it has caught up (thesis §4.2.1). A learner catches up in rounds, each of which replicates the
    /// entries that existed when the round began. It has caught up when a round takes less than the minimum election timeout,
    /// extended for the link and the disk.
    pub(super) fn promote(&mut self, now: Time, learner: NodeId, out: &mut Effects<Self>) {
        if self.configuration().is_voter(learner) {
            return;
        }
        let last = self.log.last().index;
        let quick = self.response_time(learner);
        let may_change = self.may_change().is_ok() && !self.configuration().is_held(learner);
        let Role::Leader(leader) = &mut self.role else { return };
        let Some(progress) = leader.progress.get_mut(&learner) else { return };
        let CatchingUp { target, since } = progress.catching_up;
        if progress.match_index < target || !matches!(progress.flow, Flow::Replicate { .. }) {
            return;
        }
        progress.catching_up = CatchingUp { target: last, since: now };
        if now.since(since) < quick && may_change {
            let promoted = self.configuration().with_voter(learner);
            self.append_configuration(now, promoted, out);
            self.advance_commit(out);
        }
    }

    /// If this leader has been removed and the removal is committed, steps down and asks a successor to take over (thesis §4.2.2).
    pub(super) fn leave_if_removed(&mut self, out: &mut Effects<Self>) {
        let is_committed = self.log.configuration_position().index <= self.commit_index;
        if matches!(self.role, Role::Leader(_)) && is_committed && !self.configuration().is_voter(self.config.id) {
            if let Some(successor) = self.best_follower() {
                self.send(successor, Body::TimeoutNow, out);
            }
            self.reason = Reason::Removed;
            self.become_follower(self.term(), None, out);
        }
    }
}
