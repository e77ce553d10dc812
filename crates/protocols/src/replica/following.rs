//! The follower's side of replication: accepts appends, and rolls back entries that the leader lacks. The *fork* is the last entry that the
//! logs of the follower and the leader have in common.

use netbelt_wire::mutant;
use netbelt_wire::node_id::NodeId;
use netbelt_wire::time::Time;

use super::message::{Append, Body, Event, Rejected, RejectedWrite};
use super::node::Replica;
use super::record::Record;
use super::role::{Leadership, Objection, Role};
use super::types::{Entry, Epoch, Offset, Payload, Position, Rule};
use crate::kv::command::SessionRequest;
use crate::protocol::Effects;

impl Replica {
    pub(super) fn on_append(&mut self, now: Time, from: NodeId, append: Append, out: &mut Effects<Self>) {
        if !self.follow(now, from, append.epoch, append.sent, out) {
            return;
        }
        let Append { epoch, sent: _, prev, entries, commit, last, bytes } = append;
        self.lag.last = last;
        self.lag.bytes = bytes;
        let Role::Follower(follower) = &self.role else { return };
        if follower.diverged.is_some() {
            return; // this node must first finish a rollback, and is still saving the discarded writes to a file
        }
        if !self.log.had(prev) || self.differs() {
            return self.send_histories(from, epoch, out);
        }
        let known = entries.iter().take_while(|entry| self.log.had(entry.position)).count();
        let new = &entries[known..];
        let before = self.total_memory();
        let matched = entries.last().map_or(prev, |entry| entry.position);
        if let Some(first) = new.first() {
            let fork = first.position.offset.prev();
            if self.log.last().offset > fork {
                let fork = known.checked_sub(1).map_or(prev, |place| entries[place].position);
                return self.diverge(now, fork, out);
            }
            for entry in new {
                self.log.push(entry.clone());
            }
        }
        if mutant!("replica_acknowledges_before_durable") {
            self.send_appended(from, epoch, matched.offset, out);
        }
        if !new.is_empty() {
            out.persist(Record::Append(new.to_vec()));
            self.persist_commit(out);
        }
        self.commit = self.commit.max(commit.min(matched.offset));
        if matched.offset >= last {
            self.lag.caught_up_at = Some(now); // set this first: `apply` serves reads, which report the lag
            self.lacks_data = false;
        }
        self.apply(now, out);
        if let Role::Follower(follower) = &mut self.role {
            // Stop receiving a full copy of the leader's state if this node has already applied all entries that the copy covers.
            follower.incoming.take_if(|incoming| incoming.base.at.offset <= self.applied);
        }
        self.send_appended(from, epoch, matched.offset, out);
        self.report_progress(now, from, before, out);
    }

    /// Returns the send time of the newest message from the leader. Each response echoes this time, so that the leader can detect stale
    /// responses.
    pub(super) fn leader_send_time(&self) -> Time {
        match &self.role {
            Role::Follower(follower) => follower.leader.map_or(Time::ZERO, |leadership| leadership.sent),
            Role::Candidate(_) | Role::Leader(_) => Time::ZERO,
        }
    }

    /// Reports to the leader that all entries up to `matched` are on this node's disk.
    pub(super) fn send_appended(&self, to: NodeId, epoch: Epoch, matched: Offset, out: &mut Effects<Self>) {
        self.send(to, Body::Appended { epoch, sent: self.leader_send_time(), matched }, out);
    }

    /// Sends the leader a summary of this node's log, so that the leader can find the last entry that both logs have in common.
    pub(super) fn send_histories(&self, to: NodeId, epoch: Epoch, out: &mut Effects<Self>) {
        let body = Body::Histories {
            epoch,
            sent: self.leader_send_time(),
            histories: self.log.histories().to_vec(),
            base: self.log.base().at.offset,
            last: self.log.last().offset,
            whole: self.differs(),
        };
        self.send(to, body, out);
    }

    /// Starts to roll back the entries after `fork`, the last entry that this log shares with the leader's log. Normally the application
    /// first saves the discarded writes to a file. If some of the entries are already compacted, saving is postponed until a full copy of
    /// the leader's state has arrived. [`Replica::end_copy`] then saves the affected values.
    pub(super) fn diverge(&mut self, now: Time, fork: Position, out: &mut Effects<Self>) {
        let complete = fork.offset >= self.log.base().at.offset;
        let writes: Vec<_> = self.log.after(fork.offset).filter_map(|entry| self.rejected_write(entry)).collect();
        if !(writes.is_empty() && complete) && self.object_to_rollback(out) {
            return;
        }
        let Role::Follower(follower) = &mut self.role else { return };
        follower.diverged = Some(fork);
        if writes.is_empty() || !complete {
            return self.on_saved(now, fork, out);
        }
        self.counters.rejected += writes.len() as u64;
        out.emit(Event::Rejected(Rejected { fork, writes, complete }));
    }

    /// Warns the leader that a rollback would discard this node's writes. A leader that has no writes of its own can then step down.
    /// Returns true if the rollback must wait for the leader's response. The wait lasts at most one election timeout.
    /// With `Rule::Vote`, this function sends no warning and returns false.
    fn object_to_rollback(&mut self, out: &mut Effects<Self>) -> bool {
        let timeout = self.config.timeout();
        let position = self.election_position();
        let Role::Follower(follower) = &mut self.role else { return false };
        let Some(Leadership { leader, last_contact, .. }) = follower.leader else { return false };
        let objection = *follower.objection.get_or_insert(Objection { since: last_contact, is_overruled: false });
        let must_wait =
            self.config.rule != Rule::Vote && !objection.is_overruled && last_contact.since(objection.since) < timeout;
        if must_wait {
            self.send(leader, Body::Alive { last: position, leader: None }, out);
        }
        must_wait
    }

    pub(super) fn rejected_write(&self, entry: &Entry) -> Option<RejectedWrite> {
        let Payload::Write(request) = &entry.payload else { return None };
        let SessionRequest { operation, .. } = SessionRequest::decode(request.clone()).ok()?;
        let acknowledged = if entry.position.offset <= self.commit { Some(true) } else { None };
        Some(RejectedWrite { position: entry.position, operation, acknowledged })
    }

    /// Finishes a rollback after the discarded writes have been saved to a file. Resets the state and the in-memory log to `fork`, the last
    /// entry shared with the leader. The discarded entries stay on disk until the next append overwrites them. If the node restarts before
    /// that append, it repeats the rollback.
    pub(super) fn on_saved(&mut self, now: Time, fork: Position, out: &mut Effects<Self>) {
        let Role::Follower(follower) = &mut self.role else { return };
        if follower.diverged != Some(fork) {
            return; // the leader changed while the writes were being saved
        }
        follower.diverged = None;
        let leadership = follower.leader;
        if let Some(incoming) = follower.incoming.as_mut()
            && let Some(state) = incoming.complete_state.take()
            && let Some(Leadership { leader, epoch, .. }) = leadership
        {
            let base = incoming.base.clone();
            follower.incoming = None;
            return self.install(now, (leader, epoch), base, state, out);
        }
        let last = self.log.last().offset;
        // Entries that a snapshot on disk already covers cannot be rolled back.
        let is_possible = fork.offset >= self.snapshot_offset() && fork.offset >= self.log.base().at.offset;
        if is_possible && self.roll_back(fork.offset) {
            self.log.cut_after(fork.offset);
        } else {
            // A rollback is impossible, so this node needs a full copy of the leader's state.
            if let Role::Follower(follower) = &mut self.role {
                follower.resync_fork = Some(fork);
                follower.has_unsaved_writes = fork.offset < self.log.base().at.offset;
            }
        }
        let entries = last.since(self.log.last().offset);
        self.lag.caught_up_at = None;
        if self.persisted_commit > self.commit {
            self.persisted_commit = self.commit;
            out.persist(Record::Committed(self.commit));
        }
        if entries > 0 {
            out.emit(Event::Cut { fork, last: self.log.last(), entries });
        }
        if let Some(leadership) = leadership {
            self.send_histories(leadership.leader, leadership.epoch, out);
        }
    }

    /// Undoes the entries that were applied after `offset`. Returns false if the data needed to undo them is no longer in memory.
    fn roll_back(&mut self, offset: Offset) -> bool {
        if self.applied.since(offset) > self.undo.len() {
            return false;
        }
        self.invalidate_views_after(offset);
        while self.applied > offset
            && let Some(undo) = self.undo.take_latest()
        {
            undo.undo(&mut self.state);
            self.applied = self.applied.prev();
        }
        self.commit = self.commit.min(offset);
        true
    }
}
