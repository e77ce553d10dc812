//! Keeps a node within its [memory](crate::memory).

use super::application::Application;
use super::node::Replicated;
use crate::kv::EncodedRequest;
use crate::memory::Limits;

/// The log may take this much memory even if the state is smaller, so that a briefly absent follower needs no snapshot.
const MIN_LOG_MEMORY: u64 = 8 << 20;

impl<A: Application> Replicated<A> {
    #[doc(hidden)]
    pub fn set_limits(&mut self, limits: Limits) {
        self.limits = limits;
        self.state.limit_history(limits.history);
        self.limit_log();
    }

    /// Lets the log take as much memory as the state. A follower that needs more entries is served faster with a snapshot.
    pub(super) fn limit_log(&mut self) {
        let usual = self.state.snapshot_bytes().max(MIN_LOG_MEMORY).min(self.limits.log / 4);
        let size = |bytes| usize::try_from(bytes).unwrap_or(usize::MAX);
        (self.raft.log_memory.usual, self.raft.log_memory.most) = (size(usual), size(self.limits.log));
    }

    pub(super) fn has_room_for(&self, write: &EncodedRequest) -> bool {
        self.state.as_store().is_none_or(|state| !state.would_exceed(write, self.limits.data))
    }

    pub(super) fn has_too_much_uncommitted(&self) -> bool {
        let limit = self.limits.uncommitted;
        self.raft.log().bytes() as u64 > limit && self.raft.uncommitted_bytes() > limit
    }
}
