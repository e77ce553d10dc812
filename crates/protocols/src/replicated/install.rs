//! Sends snapshots to followers, and receives snapshots from the leader.

use netbelt_wire::mutant;
use netbelt_wire::node_id::NodeId;
use netbelt_wire::time::Time;

use super::application::Application;
use super::message::{Event, RequestError};
use super::node::{Origin, Replicated};
use super::snapshots::{Delay, Incoming, Install};
use crate::memory::Growth;
use crate::protocol::{Effects, Input};
use crate::raft::{self, Body, Position, Term};

/// Sending snapshots to followers.
impl<A: Application> Replicated<A> {
    /// Returns the bytes of its snapshot that `follower` has acknowledged, and an upper bound on the size of that snapshot.
    pub fn sent_snapshot(&self, follower: NodeId) -> Option<(u64, u64)> {
        self.raft.installed_bytes(follower).zip(self.snapshots.installs.get(&follower).map(|install| install.size))
    }

    /// A voter never waits, because a lower limit may need it for its commit.
    pub(super) fn on_chunk_wanted(&mut self, now: Time, to: NodeId, number: u64, out: &mut Effects<Self>) {
        if number == 0 && self.state.growth() != Growth::None && !self.raft.configuration().is_voter(to) {
            self.close_install(to);
            self.snapshots.delayed.insert(to, Delay::Limits);
        } else {
            self.offer_chunk(now, to, number, out);
        }
    }

    /// Must follow the state's agenda, which judges new limits.
    pub(super) fn end_delays(&mut self) {
        if !self.snapshots.delayed.is_empty() && self.state.growth() != Growth::Shrinking {
            let ended = self.snapshots.delayed.extract_if(.., |_, delay| *delay == Delay::Shrinkage);
            self.backlog.installs.extend(ended.map(|(to, _)| to));
        }
    }

    pub(super) fn offer_chunk(&mut self, now: Time, to: NodeId, number: u64, out: &mut Effects<Self>) {
        if number == 0 {
            self.close_install(to);
            if self.state.is_busy() {
                self.backlog.installs.insert(to);
                return;
            }
            let Some(view) = self.state.open_view() else { return };
            let data = self.state.next_chunk(view);
            self.snapshots.installs.insert(to, Install { view, number: 0, data, size: self.state.snapshot_bytes() });
        }
        let Some(install) = self.snapshots.installs.get_mut(&to).filter(|install| install.number == number) else {
            return;
        };
        let Some(data) = install.data.take() else { return };
        install.number += 1;
        install.data = self.state.next_chunk(install.view);
        let done = install.data.is_none();
        self.step_raft(now, Input::Requested(raft::Command::OfferChunk { to, number, data, done }), out);
    }

    /// Frees a partly received snapshot if Raft has abandoned its transfer.
    pub(super) fn drop_abandoned_snapshot(&mut self) {
        if !self.raft.is_taking_snapshot() {
            self.snapshots.incoming = None;
        }
    }

    pub(super) fn close_install(&mut self, to: NodeId) {
        self.backlog.installs.remove(&to);
        self.snapshots.delayed.remove(&to);
        if let Some(install) = self.snapshots.installs.remove(&to) {
            self.state.close_view(install.view);
        }
    }
}

/// Receiving snapshots from the leader.
impl<A: Application> Replicated<A> {
    /// Returns the bytes that have arrived of an incomplete snapshot.
    pub fn received_snapshot(&self) -> Option<u64> {
        self.snapshots.incoming.as_ref().map(|incoming| incoming.bytes)
    }

    /// Decodes a snapshot chunk before Raft persists or acknowledges it. Returns false if the message must not be passed to Raft.
    ///
    /// After an invalid chunk, the node discards the snapshot and ignores all further chunks in this term. Otherwise the leader's retries
    /// would fill the log with useless chunks.
    pub(super) fn validate_chunk(
        &mut self,
        now: Time,
        from: NodeId,
        message: &raft::Message,
        out: &mut Effects<Self>,
    ) -> bool {
        let Body::InstallSnapshot(part) = &message.body else { return true };
        if self.snapshots.rejected_term == Some(message.term) {
            return false;
        }
        if !self.raft.would_accept_chunk(from, message) {
            return true;
        }
        if part.number == 0 {
            self.snapshots.incoming = None;
        }
        match self.snapshots.incoming.get_or_insert_with(Incoming::new).push_chunk(part) {
            Ok(()) => true,
            Err(why) => {
                self.step_raft(now, Input::Requested(raft::Command::GiveUpInstall), out);
                self.snapshots.incoming = None;
                self.snapshots.rejected_term = Some(message.term);
                out.emit(Event::SnapshotRefused { from, why });
                false
            }
        }
    }

    /// Handles a snapshot chunk that Raft has accepted. The first chunk aborts any snapshot that this node is taking itself.
    pub(super) fn on_chunk(&mut self, number: u64, out: &mut Effects<Self>) {
        let parts = self.snapshots.incoming.as_ref().map(|incoming| incoming.parts);
        assert_eq!(parts, Some(number + 1), "what Raft takes has been read before");
        if number == 0 {
            self.abort_own_snapshot(out);
        }
    }

    /// Replaces the state with the received snapshot, which covers the entries up to `last`.
    pub(super) fn restore(&mut self, last: Position, out: &mut Effects<Self>) {
        let Incoming { bytes, state, .. } = self.snapshots.incoming.take().expect("its parts have come");
        self.state.restore(state.expect("its last part has come"));
        self.snapshots.reset_applied();
        self.snapshots.latest_bytes = bytes;
        // Abort all outgoing snapshots and backups, because they were reading the replaced state.
        self.snapshots.installs.clear();
        self.snapshots.backups.clear();
        self.backlog.entries.clear();
        if let Some(Origin::Local(id)) = self.backlog.origin.take() {
            self.on_unknown_outcome(id, out);
        }
        let covered = self.proposed.iter().map(|(index, _)| *index).take_while(|index| *index <= last.index);
        for index in covered.collect::<Vec<_>>() {
            if let Some((_, Origin::Local(id))) = self.proposed.remove(&index) {
                self.on_unknown_outcome(id, out);
            }
        }
        // The snapshot may contain them.
        if !mutant!("lost_write_retried_after_snapshot") {
            for id in self.tagged_before(Term(u64::MAX)) {
                self.answer(id, Err(RequestError::OutcomeUnknown), out);
            }
        }
        out.emit(Event::Changed { through: self.state.version() });
    }
}
