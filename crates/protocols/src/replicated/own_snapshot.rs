//! Writes a snapshot of this node's state to its log.

use netbelt_wire::defaults::SNAPSHOT_PAUSE;
use netbelt_wire::time::Time;

use super::application::Application;
use super::message::{Answer, Event, RequestError, RequestId, Timer};
use super::node::Replicated;
use super::snapshots::OwnSnapshot;
use crate::memory::Written;
use crate::protocol::{Effects, Input};
use crate::raft;

impl<A: Application> Replicated<A> {
    pub(super) fn begin_snapshot_if_due(&mut self, now: Time, out: &mut Effects<Self>) {
        if self.snapshots.is_due(&self.limits) && !self.raft.is_taking_snapshot() && !self.state.is_busy() {
            self.begin_snapshot(now, Vec::new(), out);
        }
    }

    fn begin_snapshot(&mut self, now: Time, waiting: Vec<RequestId>, out: &mut Effects<Self>) {
        self.snapshots.reset_applied();
        let Some(view) = self.state.open_view() else { return Self::refuse_snapshot(waiting, out) };
        self.step_raft(now, Input::Requested(raft::Command::BeginSnapshot), out);
        self.snapshots.own = Some(OwnSnapshot { view, written: Written::default(), waiting });
        out.set_timer(Timer::Snapshot, SNAPSHOT_PAUSE..=SNAPSHOT_PAUSE);
    }

    /// Handles a request for a snapshot. If a local snapshot is already in progress, the request waits for that snapshot.
    pub(super) fn on_snapshot_request(&mut self, now: Time, id: RequestId, out: &mut Effects<Self>) {
        match &mut self.snapshots.own {
            Some(own) => own.waiting.push(id),
            None if self.raft.is_taking_snapshot() => {
                out.emit(Event::Answered { id, answer: Err(RequestError::Overloaded) });
            }
            None => self.begin_snapshot(now, vec![id], out),
        }
    }

    pub(super) fn continue_snapshot(&mut self, now: Time, out: &mut Effects<Self>) {
        let due = self.limits.snapshot_pace(self.state.snapshot_bytes(), self.snapshots.applied_memory);
        loop {
            let Some(own) = &mut self.snapshots.own else { return };
            if own.written.is_disk_busy(due, self.snapshots.applied_bytes) {
                return out.set_timer(Timer::Snapshot, SNAPSHOT_PAUSE..=SNAPSHOT_PAUSE);
            }
            let Some(chunk) = self.state.next_chunk(own.view) else { break };
            own.written.add(chunk.len());
            let is_ahead = own.written.bytes >= due;
            self.step_raft(now, Input::Requested(raft::Command::SnapshotChunk(chunk)), out);
            if is_ahead {
                return out.set_timer(Timer::Snapshot, SNAPSHOT_PAUSE..=SNAPSHOT_PAUSE);
            }
        }
        self.step_raft(now, Input::Requested(raft::Command::EndSnapshot), out);
        if let Some(OwnSnapshot { view, written, waiting }) = self.snapshots.own.take() {
            self.state.close_view(view);
            self.snapshots.latest_bytes = written.bytes;
            for id in waiting {
                out.emit(Event::Answered { id, answer: Ok(Answer::Done) });
            }
        }
    }

    /// Aborts the local snapshot, because the leader is sending a newer one.
    pub(super) fn abort_own_snapshot(&mut self, out: &mut Effects<Self>) {
        if let Some(own) = self.snapshots.own.take() {
            self.state.close_view(own.view);
            Self::refuse_snapshot(own.waiting, out);
        }
    }

    fn refuse_snapshot(waiting: Vec<RequestId>, out: &mut Effects<Self>) {
        for id in waiting {
            out.emit(Event::Answered { id, answer: Err(RequestError::Overloaded) });
        }
    }
}
