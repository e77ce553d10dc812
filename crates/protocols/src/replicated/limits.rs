//! Keeps a node within its [memory](crate::memory).

use super::application::Application;
use super::node::Replicated;
use super::snapshots::Delay;
use crate::memory::Limits;
use crate::raft::Ticket;

/// The log may take this much memory even if the state is smaller, so that a briefly absent follower needs no snapshot.
const MIN_LOG_MEMORY: u64 = 8 << 20;
/// The applied entries that a node keeps in case it becomes the leader of a lagging follower. etcd keeps as many after a snapshot.
const SPARE_ENTRIES: u64 = 5000;
/// A large state takes long to send, so those entries may also take this fraction of its size.
const SPARE_DIVISOR: u64 = 64;
/// An absent member may miss this fraction of the state. After more entries, it would write a snapshot of its own anyway.
const ABSENT_DIVISOR: u64 = 2;

impl<A: Application> Replicated<A> {
    /// Returns true if the state has room for `write`, which must then be the next proposal.
    pub(super) fn admit(&mut self, write: &A::Write) -> bool {
        // A new leader knows only the size of the entries that it has inherited.
        let is_new = self.duties.leads_in != Some(self.raft.hard_state().current_term);
        let inherited = if is_new { self.raft.uncommitted_bytes() } else { 0 };
        let in_flight = self.in_flight.total(self.state.is_busy()) + inherited;
        let Some(room) = self.state.admit(write, &self.limits, in_flight) else {
            return false;
        };
        self.in_flight.on_admitted(Ticket(self.next_ticket), room);
        true
    }

    pub fn set_limits(&mut self, limits: Limits) {
        self.limits = limits;
        self.state.set_limits(&limits);
        self.limit_log();
        for delay in self.snapshots.delayed.values_mut() {
            *delay = Delay::Shrinkage;
        }
    }

    /// Lets the log take as much memory as the state. A follower that needs more entries is served faster with a snapshot.
    pub(super) fn limit_log(&mut self) {
        let state = self.state.snapshot_bytes();
        let usual = state.max(MIN_LOG_MEMORY).min(self.limits.log / 4);
        let size = |bytes| usize::try_from(bytes).unwrap_or(usize::MAX);
        (self.raft.log_memory.usual, self.raft.log_memory.most) = (size(usual), size(self.limits.log));
        self.raft.log_memory.absent = size(usual.min(state / ABSENT_DIVISOR));
        self.raft.log_memory.spare_entries = SPARE_ENTRIES;
        self.raft.log_memory.spare_bytes = size(state / SPARE_DIVISOR).max(self.raft.config().retained_bytes);
    }
}
