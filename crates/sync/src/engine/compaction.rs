//! Keeps the cost of old events low: compresses the log, unloads events from memory, and writes the checkpoint.

use std::io;
use std::time::Duration;

use super::Engine;
use crate::folder::FileSystem;
use crate::merge::{History, Recall, RelPath};

/// Lets the engine first send its last messages, and confirm that it is in sync.
const DELAY: Duration = Duration::from_secs(1);
/// Compaction visits each loaded event. Further work can therefore postpone it by this much for each.
const DELAY_PER_EVENT: Duration = Duration::from_micros(500);
/// Events are unloaded after each compression of the log, and after this many, and at least a tenth more, were loaded.
/// Tests have few events.
const UNLOAD_THRESHOLD: usize = if cfg!(test) { 10 } else { 10_000 };

impl<F: FileSystem> Engine<F> {
    /// Returns the history with all events loaded.
    pub(crate) fn whole_history(&mut self) -> io::Result<&History> {
        self.shared.recall(Recall::All)?;
        Ok(self.shared.journal.history())
    }

    /// Call this only after a flush, and while no event is being published or applied. An error loses nothing.
    pub(super) fn compact(&mut self) -> io::Result<()> {
        let packed = self.shared.journal.pack(&self.shared.disk);
        if self.shared.journal.needs_checkpoint() && self.unload() && packed.is_ok() {
            match self.shared.journal.write_checkpoint(&self.shared.disk) {
                // Reporting a full disk would delete old versions, for the sake of a cache.
                Err(error) if matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded) => {}
                written => return written,
            }
        }
        packed
    }

    pub(super) fn schedule_compaction(&mut self) {
        if self.shared.journal.needs_compaction(self.kept_events.is_some()) {
            let soon = self.shared.clock.now + DELAY;
            if self.compact_at.is_none() {
                self.compact_from = soon;
            }
            self.compact_at =
                Some(soon.min(self.compact_from + DELAY_PER_EVENT * self.shared.journal.history().loaded() as u32));
        }
    }

    /// Call this only while no event is being published or applied. Fails if the flush fails.
    pub(super) fn compact_if_due(&mut self) -> io::Result<()> {
        if self.compact_at.take_if(|at| self.shared.clock.now >= *at).is_some() {
            self.shared.flush_all()?;
            if let Err(error) = self.compact() {
                self.shared.record_error(RelPath::private("events.next"), &error);
            }
        }
        let has_grown = |kept: usize| self.shared.journal.history().loaded() >= kept + UNLOAD_THRESHOLD.max(kept / 10);
        if self.compact_at.is_none() && self.kept_events.is_some_and(has_grown) {
            self.shared.flush_all()?;
            self.unload();
        }
        Ok(())
    }

    /// Returns false if all events must stay.
    fn unload(&mut self) -> bool {
        let shared = &mut self.shared;
        let Some(kept) = self.kept_events.as_mut() else { return false };
        if shared.recovery.needs_history() {
            return false;
        }
        let index = &shared.index;
        let listed = shared.peers.values().flat_map(|peer| peer.disclosure.listed());
        let pinned = index.events().chain(listed).chain(self.plan.events());
        *kept = shared.journal.unload(pinned, |path| index.get(path).or(index.dormant(path)).is_some());
        shared.notices.shrink_to_fit();
        shared.scan.guard_mut().prune(|path| index.get(path).or(index.dormant(path)).is_some());
        shared.index.gather_origins();
        true
    }
}
