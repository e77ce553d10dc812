//! Writes snapshots of this node's state to disk, and compacts the in-memory log.

use netbelt_wire::defaults::SNAPSHOT_PAUSE;

use super::log::split_by_size;
use super::message::{Answer, RequestError, Timer};
use super::node::Replica;
use super::parts::{SnapshotInProgress, Work};
use super::record::Record;
use super::role::Role;
use super::types::Offset;
use crate::memory::Written;
use crate::protocol::Effects;

/// Maximum number of log entries to compact in one step. Freeing more memory at once would delay writes for too long.
const MAX_TRIM_ENTRIES: u64 = 2000;
/// Compaction starts when the log exceeds the backlog by more than `backlog / TRIM_SLACK_DIVISOR`.
const TRIM_SLACK_DIVISOR: u64 = 16;
/// Memory overhead of one entry and its undo data, in bytes. Measured as the growth of a process during 60,000 small writes.
const ENTRY_MEMORY: u64 = 350;

impl Replica {
    /// Returns the offset of the last entry that the latest snapshot on disk covers.
    pub const fn snapshot_offset(&self) -> Offset {
        self.snapshot.at
    }

    pub(super) fn begin_snapshot_if_due(&mut self, out: &mut Effects<Self>) {
        let entries = self.log.last().offset.since(self.snapshot.at);
        let old_values = self.undo.total().saturating_sub(self.snapshot.undo_total);
        let memory = self.log.bytes() - self.snapshot.bytes + entries * ENTRY_MEMORY + old_values;
        // Do not count uncommitted entries towards the size that triggers a snapshot, because a snapshot cannot replace them.
        let waiting = || self.memory_after(self.applied);
        let backlog = self.backlog();
        if memory > backlog && self.applied > self.snapshot.at && memory.saturating_sub(waiting()) > backlog {
            self.begin_snapshot(out);
        }
    }

    pub(super) fn begin_snapshot(&mut self, out: &mut Effects<Self>) {
        if self.snapshot.in_progress.is_some() || self.is_resyncing() || self.differs() {
            return;
        }
        let base = self.log.base_at(self.applied);
        out.persist(Record::SnapshotBegin { promise: self.vote, base: base.clone() });
        let tail: Vec<_> = self.log.after(base.at.offset).cloned().collect();
        for part in split_by_size(&tail, self.config.max_append_bytes) {
            out.persist(Record::SnapshotTail(part));
        }
        self.snapshot.in_progress =
            Some(SnapshotInProgress { view: self.state.open_view(), base, written: Written::default() });
        out.set_timer(Timer::Snapshot, SNAPSHOT_PAUSE..=SNAPSHOT_PAUSE);
    }

    pub(super) fn continue_snapshot(&mut self, out: &mut Effects<Self>) {
        let Some(taking) = &self.snapshot.in_progress else { return };
        let grown = self.memory_after(taking.base.at.offset).saturating_sub(self.memory_after(self.applied));
        // Each entry can also keep an old value of its size for a rollback.
        let due = self.limits.snapshot_pace(self.state.snapshot_bytes(), 2 * grown);
        while let Some(taking) = &mut self.snapshot.in_progress {
            if taking.written.is_disk_busy(due, grown) {
                return out.set_timer(Timer::Snapshot, SNAPSHOT_PAUSE..=SNAPSHOT_PAUSE);
            }
            let Some(chunk) = self.state.next_chunk(taking.view) else { break };
            taking.written.add(chunk.len());
            out.persist(Record::SnapshotChunk(chunk));
            if taking.written.bytes >= due {
                return out.set_timer(Timer::Snapshot, SNAPSHOT_PAUSE..=SNAPSHOT_PAUSE);
            }
        }
        let Some(SnapshotInProgress { view, base, .. }) = self.snapshot.in_progress.take() else { return };
        out.persist(Record::SnapshotEnd);
        // Persist the commit offset again, because the records before the snapshot will be deleted.
        self.persisted_commit = self.commit;
        out.persist(Record::Committed(self.commit));
        self.state.close_view(view);
        self.snapshot.set_latest(&base, &self.undo);
        self.end_snapshot_requests(&Ok(Answer::Done), out);
    }

    /// Abandons the snapshot in progress, and fails the requests that wait for it.
    pub(super) fn abandon_own_snapshot(&mut self, out: &mut Effects<Self>) {
        if let Some(taking) = self.snapshot.in_progress.take() {
            self.state.close_view(taking.view);
            self.end_snapshot_requests(&Err(RequestError::Overloaded), out);
        }
    }

    fn end_snapshot_requests(&mut self, answer: &Result<Answer, RequestError>, out: &mut Effects<Self>) {
        let waiting = self.requests.iter().filter(|(_, pending)| matches!(pending.work, Work::Snapshot));
        for id in waiting.map(|(id, _)| *id).collect::<Vec<_>>() {
            self.respond(id, answer.clone(), out);
        }
    }

    /// Prepares for a rollback to `offset`. Discards any unfinished snapshot and any state hash that the rollback makes invalid.
    pub(super) fn invalidate_views_after(&mut self, offset: Offset) {
        if let Some(taking) = self.snapshot.in_progress.take_if(|taking| taking.base.at.offset >= offset) {
            self.state.close_view(taking.view);
        }
        if let Some(view) = self.hashing.discard_after(offset) {
            self.state.close_view(view);
        }
    }

    /// Call this before compacting the log up to the offset `through`. Computing a follower's lag in bytes needs the size of the log up to
    /// that follower's offset. Compaction loses this size for the followers behind `through`, so this function saves it for them.
    fn save_matched_bytes(&mut self, through: Offset) {
        let Role::Leader(leader) = &mut self.role else { return };
        let base = self.log.base();
        let left_behind = leader.followers.values_mut().filter(|progress| progress.matched < through);
        for progress in left_behind.filter(|progress| progress.matched >= base.at.offset) {
            progress.matched_bytes = self.log.bytes() - self.log.bytes_after(progress.matched);
        }
    }

    /// Drops the oldest entries while the log is larger than the backlog. Keeps the entries that no snapshot covers yet. If a
    /// follower is receiving a full copy of the state, also keeps the entries that are newer than that copy.
    ///
    /// Entries that all peers have need no snapshot: they stay on the disk, but only a restart reads them. The snapshots therefore do not
    /// follow the lean backlog.
    pub(super) fn trim(&mut self) {
        self.abandon_slow_copies();
        self.trim_to(self.backlog(), self.snapshot.at);
        if let Some(lean) = self.lean_backlog().filter(|lean| self.log_memory() > *lean)
            && self.snapshot.in_progress.is_none()
            && let Some(shared) = self.shared_offset()
        {
            self.trim_to(lean, shared);
        }
    }

    fn trim_to(&mut self, backlog: u64, limit: Offset) {
        let limit = self.needed_by_copies().map_or(limit, |needed| needed.min(limit));
        let excess = self.log_memory().saturating_sub(backlog);
        // Compact many entries at a time, because each compaction scans the log.
        if excess <= backlog / TRIM_SLACK_DIVISOR || self.log.base().at.offset >= limit {
            return;
        }
        let mut through = self.log.base().at.offset;
        let mut freed = 0;
        let limit = limit.min(Offset(through.0 + MAX_TRIM_ENTRIES));
        while freed < excess
            && through < limit
            && let Some(entry) = self.log.get(through.next())
        {
            freed += entry.size() as u64 + ENTRY_MEMORY;
            through = through.next();
            if self.undo.len() > self.applied.since(through) {
                freed += self.undo.forget_oldest();
            }
        }
        self.save_matched_bytes(through);
        self.log.compact(through);
    }

    /// Returns the memory of all entries, including the compacted ones.
    pub(super) fn total_memory(&self) -> u64 {
        self.log.bytes().saturating_add(self.log.last().offset.0.saturating_mul(ENTRY_MEMORY))
    }

    pub(super) fn memory_after(&self, offset: Offset) -> u64 {
        self.log.bytes_after(offset) + self.log.last().offset.since(offset) * ENTRY_MEMORY
    }

    /// Returns the size of the uncommitted entries, and of the writes that wait for the log. Each also counts `overhead`.
    pub(super) fn uncommitted_bytes(&self, overhead: u64) -> u64 {
        let waiting = match &self.role {
            Role::Leader(leader) => leader.proposed_bytes + leader.proposals.len() as u64 * overhead,
            Role::Follower(_) | Role::Candidate(_) => 0,
        };
        waiting + self.log.bytes_after(self.commit) + self.log.last().offset.since(self.commit) * overhead
    }

    pub(super) fn uncommitted_memory(&self) -> u64 {
        self.uncommitted_bytes(ENTRY_MEMORY)
    }

    /// Returns the memory that the log uses, including the old values that are kept for rollbacks.
    pub(super) fn log_memory(&self) -> u64 {
        let entries = self.log.last().offset.since(self.log.base().at.offset);
        self.log.kept_bytes() + entries * ENTRY_MEMORY + self.undo.bytes()
    }
}
