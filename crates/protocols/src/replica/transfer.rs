//! Transfers the leadership to a follower that has all entries (Raft thesis §3.10).

use netbelt_wire::node_id::NodeId;
use netbelt_wire::time::Time;

use super::message::{Body, Reason, Timer};
use super::node::Replica;
use super::role::{Role, Transfer};
use super::types::{Rule, Term};
use crate::protocol::Effects;

/// In a leadership transfer, the leader pauses writes only when its successor lacks at most this many entries. The pause is then short.
const MAX_SUCCESSOR_LAG: u64 = 1000;
/// Number of times that the leader resends the request to take over (`TakeOver`) to one follower, before it tries another follower.
const MAX_TAKE_OVER_REPEATS: u8 = 1;

impl Replica {
    /// Starts a leadership transfer to the peer that requested it.
    pub(super) fn on_hand_over(&mut self, now: Time, from: NodeId, out: &mut Effects<Self>) {
        let until = now + self.config.timeout();
        let Role::Leader(leader) = &mut self.role else { return };
        if leader.transfer.is_none() {
            leader.transfer = Some(Transfer::new(Some(from), until));
            self.continue_transfer(out);
        }
    }

    /// Tells the successor to take over the leadership (`TakeOver`) once the successor has all entries.
    pub(super) fn continue_transfer(&mut self, out: &mut Effects<Self>) {
        let last = self.log.last().offset;
        if self.commit < last {
            return; // pending writes must be committed first
        }
        let Role::Leader(leader) = &mut self.role else { return };
        let Some(Transfer { to, successor, failed_successor, .. }) = &mut leader.transfer else { return };
        let is_alive = |id: &NodeId| self.peers.get(id).is_some_and(|peer| peer.is_alive);
        let to = successor.filter(is_alive).or(*to);
        let ready = leader
            .followers
            .iter_mut()
            .filter(|(id, progress)| to.is_none_or(|to| to == **id) && is_alive(id) && progress.matched >= last);
        let rule = self.config.rule;
        let is_better = |a: &NodeId, b: &NodeId| match *failed_successor {
            Some(passed) if passed == *a || passed == *b => passed == *b,
            _ => rule.prefers(*a, *b),
        };
        let best = ready.reduce(|a, b| if is_better(a.0, b.0) { a } else { b });
        if let Some((id, progress)) = best
            && !std::mem::replace(&mut progress.is_take_over_sent, true)
        {
            let to = *id;
            *successor = Some(to);
            self.send(to, Body::TakeOver, out);
        }
    }

    /// Returns true if the successor in a leadership transfer has almost caught up. The leader then holds back new writes.
    pub(super) fn is_almost_handed_over(&self) -> bool {
        let Role::Leader(leader) = &self.role else { return false };
        let Some(Transfer { to, .. }) = leader.transfer else { return false };
        let last = self.log.last().offset;
        leader.followers.iter().any(|(id, progress)| {
            let is_target = to.is_none_or(|to| to == *id);
            let is_alive = self.peers.get(id).is_some_and(|peer| peer.is_alive);
            is_target && is_alive && last.since(progress.matched) <= MAX_SUCCESSOR_LAG
        })
    }

    /// Resends the request to take over the leadership, in case it was lost. Chooses another successor if the current one does not react.
    pub(super) fn resend_take_over(&mut self, out: &mut Effects<Self>) {
        if let Role::Leader(leader) = &mut self.role {
            for progress in leader.followers.values_mut() {
                progress.is_take_over_sent = false;
            }
            if let Some(transfer) = leader.transfer.as_mut().filter(|transfer| transfer.successor.is_some()) {
                transfer.repeats += 1;
                if transfer.repeats > MAX_TAKE_OVER_REPEATS {
                    (transfer.repeats, transfer.failed_successor) = (0, transfer.successor.take());
                }
            }
            self.continue_transfer(out);
        }
    }

    /// Ends the transfer if its deadline has passed. This node remains the leader.
    pub(super) fn end_late_transfer(&mut self, now: Time, out: &mut Effects<Self>) {
        if let Role::Leader(leader) = &self.role
            && leader.transfer.is_some_and(|transfer| now >= transfer.until)
        {
            self.end_transfer(out);
        }
    }

    pub(super) fn end_transfer(&mut self, out: &mut Effects<Self>) {
        let Role::Leader(leader) = &mut self.role else { return };
        leader.transfer = None;
        for progress in leader.followers.values_mut() {
            progress.is_take_over_sent = false;
        }
        out.set_timer(Timer::Flush, std::time::Duration::ZERO..=std::time::Duration::ZERO);
    }

    /// Handles a leadership transfer to this node. The node starts an election without a pre-vote. If the cluster does not vote, the node
    /// becomes the leader at once.
    pub(super) fn on_take_over(&mut self, now: Time, from: NodeId, term: Term, out: &mut Effects<Self>) {
        let Role::Follower(follower) = &self.role else { return };
        let is_leader = follower.leader.is_some_and(|leadership| leadership.leader == from);
        if !is_leader || term != self.term() || follower.diverged.is_some() || !self.may_start_election() {
            return;
        }
        match self.config.rule {
            Rule::Vote => self.request_votes(now, Reason::HandedOver, true, out),
            Rule::Lowest | Rule::Highest => self.become_leader(now, Reason::HandedOver, out),
        }
    }
}
