//! Keeps the cost of old events low: compresses the log, unloads events from memory, and writes the checkpoint.

use std::io;
use std::time::Duration;

use crate::folder::FileSystem;
use crate::merge::{History, Recall, RelPath};
use crate::sync::Engine;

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
        Ok(&self.shared.history)
    }

    /// Call this only after a flush, and while no event is being published or applied. An error loses nothing.
    pub(in crate::sync) fn compact(&mut self) -> io::Result<()> {
        let packed = self.shared.log.pack(&self.shared.disk);
        if self.shared.log.needs_checkpoint() && self.unload() && packed.is_ok() {
            match self.shared.log.write_checkpoint(&self.shared.disk, &self.shared.history) {
                // Reporting a full disk would delete old versions, for the sake of a cache.
                Err(error) if matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded) => {}
                written => return written,
            }
        }
        packed
    }

    pub(in crate::sync) fn schedule_compaction(&mut self) {
        if self.shared.log.needs_packing() || self.kept_events.is_some() && self.shared.log.needs_checkpoint() {
            let soon = self.shared.clock.now + DELAY;
            if self.compact_at.is_none() {
                self.compact_from = soon;
            }
            self.compact_at = Some(soon.min(self.compact_from + DELAY_PER_EVENT * self.shared.history.loaded() as u32));
        }
    }

    /// Call this only while no event is being published or applied. Fails if the flush fails.
    pub(in crate::sync) fn compact_if_due(&mut self) -> io::Result<()> {
        if self.compact_at.take_if(|at| self.shared.clock.now >= *at).is_some() {
            self.shared.flush_all()?;
            if let Err(error) = self.compact() {
                self.shared.record_error(RelPath::private("events.next"), &error);
            }
        }
        let has_grown = |kept: usize| self.shared.history.loaded() >= kept + UNLOAD_THRESHOLD.max(kept / 10);
        if self.compact_at.is_none() && self.kept_events.is_some_and(has_grown) {
            self.shared.flush_all()?;
            self.unload();
        }
        Ok(())
    }

    /// Returns false if all events must stay.
    fn unload(&mut self) -> bool {
        let shared = &mut self.shared;
        let Some(kept) = self.kept_events.as_mut().filter(|_| !shared.recovery.needs_history()) else { return false };
        let (index, listed) = (&shared.index, shared.peers.values().flat_map(|peer| peer.disclosure.listed()));
        let pinned = index.events().chain(listed).chain(self.plan.events());
        shared.history.unload(pinned, |path| index.get(path).or(index.dormant(path)).is_some());
        *kept = shared.history.loaded();
        shared.notices.shrink_to_fit();
        shared.log.drop_cache();
        shared.guard.prune(|path| index.get(path).or(index.dormant(path)).is_some());
        shared.index.gather_origins();
        true
    }
}
