//! Passes committed entries to the application (Raft, Figure 2, all servers), and persists the commit index.

use std::time::Duration;

use super::message::{Event, Timer};
use super::record::Record;
use super::state::Raft;
use super::types::{Entry, Index};
use crate::protocol::Effects;

/// Delay after applying a batch of log entries. It lets the node handle messages from peers and clients before the next batch.
const APPLY_PAUSE: Duration = Duration::from_micros(1);

impl Raft {
    /// Advances the commit index to `index` and applies the newly committed entries.
    pub(super) fn commit_through(&mut self, index: Index, out: &mut Effects<Self>) {
        if index > self.commit_index {
            self.commit_index = index;
            self.schedule_commit_persist(out);
            self.apply(out);
        }
    }

    pub(super) fn schedule_commit_persist(&mut self, out: &mut Effects<Self>) {
        if !self.config.note_commit.is_zero()
            && !self.persisted_commit.is_timer_set
            && self.persisted_commit.through < self.commit_index
        {
            self.persisted_commit.is_timer_set = true;
            out.set_timer(Timer::Note, self.config.note_commit..=self.config.note_commit);
        }
    }

    /// Persists entries together with the current commit index, so that the commit index needs no disk write of its own.
    pub(super) fn persist_append(&mut self, entries: Vec<Entry>, out: &mut Effects<Self>) {
        if !self.config.note_commit.is_zero() {
            self.persist_commit_index(out);
        }
        out.persist(Record::Append(entries));
    }

    fn persist_commit_index(&mut self, out: &mut Effects<Self>) {
        if self.commit_index > self.persisted_commit.through {
            self.persisted_commit.through = self.commit_index;
            out.persist(Record::Committed(self.commit_index));
        }
    }

    pub(super) fn on_persist_commit_timer(&mut self, out: &mut Effects<Self>) {
        self.persisted_commit.is_timer_set = false;
        self.persist_commit_index(out);
    }

    /// Passes the next batch of committed entries to the application (Raft, Figure 2, all servers). The batch size is limited because the
    /// whole log may be committed at once after a restart. A node that applied the whole log in one step would appear dead to its peers.
    pub(super) fn apply(&mut self, out: &mut Effects<Self>) {
        let through = self.commit_index.min(Index(self.last_applied.0 + self.config.apply_batch));
        if through > self.last_applied {
            out.emit(Event::Committed(self.log.between(self.last_applied, through)));
            self.last_applied = through;
        }
        self.trim(out);
        if self.last_applied < self.commit_index {
            out.set_timer(Timer::Apply, APPLY_PAUSE..=APPLY_PAUSE);
        }
        self.serve_reads(out);
    }
}
