//! With `Rule::Vote`, a leader that [starves](crate::progress) its followers hands over to one of them.

use netbelt_wire::defaults::DISK_STALL_TIMEOUT;
use netbelt_wire::node_id::NodeId;
use netbelt_wire::quorum::majority;
use netbelt_wire::time::Time;

use super::message::{Body, Message, Reason};
use super::node::Replica;
use super::role::{Follower, Role, Transfer};
use super::types::{Offset, Rule};
use crate::protocol::{Effects, Report};

impl Replica {
    pub(super) fn own_report(&self, now: Time) -> Option<Report> {
        let leader = self.leader().filter(|leader| *leader != self.config.id && self.config.rule == Rule::Vote)?;
        let others = self.peers.keys().copied().filter(|peer| *peer != leader && self.may_start_election());
        Some(self.pace.report(now, others, majority(self.config.nodes()) - 1))
    }

    pub(super) fn on_report(&mut self, now: Time, from: NodeId, report: Report, out: &mut Effects<Self>) {
        let Role::Leader(leader) = &self.role else { return };
        let Some(progress) = leader.followers.get(&from) else { return };
        let last = self.log.last().offset;
        // Asynchronous writes do not wait for a link, and a successor would roll them back.
        let waits_for_link = self.commit.max(progress.matched) < last;
        let waits_for_disk = self.pace.disk().pending(now) > Some(self.config.pulse_interval());
        if !waits_for_link && !waits_for_disk {
            self.pace.on_stored(now, from, last.0, last.0);
        }
        let limit =
            if self.patience.is_fixed() { DISK_STALL_TIMEOUT.max(self.config.timeout()) } else { DISK_STALL_TIMEOUT };
        self.pace.on_report(now, from, report, limit);

        let is_starved = |id: &NodeId| self.pace.is_starved(now, *id) == Some(true);
        let others = || leader.followers.iter().filter(|(id, _)| self.peers.get(id).is_some_and(|peer| peer.is_alive));
        let supplied = 1 + others().filter(|(id, _)| !is_starved(id)).count();
        if !self.is_majority(supplied)
            && self.is_majority(others().count())
            && let Some((&successor, progress)) =
                others().max_by_key(|(id, progress)| (progress.matched, is_starved(id)))
            && (waits_for_disk || progress.matched >= self.commit)
        {
            self.give_way(now, successor, progress.matched, out);
        }
    }

    /// The successor has the entries up to `matched`. If it lacks asynchronous writes, only an orderly transfer keeps them.
    fn give_way(&mut self, now: Time, successor: NodeId, matched: Offset, out: &mut Effects<Self>) {
        let Role::Leader(leader) = &mut self.role else { return };
        if leader.transfer.is_none() {
            self.pace.log_resignation(now);
            leader.transfer = Some(Transfer::new(Some(successor), now + self.config.timeout()));
        }
        if matched >= self.commit {
            self.resign(now, successor, Reason::HandedOver, out);
            self.urge_successor(now, successor, out);
        }
    }

    /// Unlike a leadership transfer, this does not wait for the successor's log.
    pub(super) fn resign(&mut self, now: Time, successor: NodeId, reason: Reason, out: &mut Effects<Self>) {
        self.send(successor, Body::TakeOver, out);
        self.step_down(now, reason, out);
        if let Role::Follower(follower) = &mut self.role {
            follower.successor = Some(successor);
        }
    }

    /// Repeats the request to take over, if `peer` is the successor. The first one may be lost, or wait for this node's disk.
    pub(super) fn urge_successor(&self, now: Time, peer: NodeId, out: &mut Effects<Self>) {
        let Role::Follower(Follower { successor: Some(successor), .. }) = self.role else { return };
        // If the request has overtaken entries, the successor loses its election to the follower that has received them.
        let reach = |id| self.peers.get(&id).map(|peer| peer.last.reach());
        let has_campaigned = self.config.rule == Rule::Vote && self.highest_term > self.term();
        let longest = self.peers.keys().copied().max_by_key(|id| (reach(*id), *id == successor));
        let chosen = if has_campaigned { longest.unwrap_or(successor) } else { successor };
        if peer != chosen {
            return;
        }
        match self.pace.disk().pending(now) {
            Some(_) => out.meanwhile(peer, Message { term: self.term(), body: Body::TakeOver }),
            None => self.send(peer, Body::TakeOver, out),
        }
    }
}
