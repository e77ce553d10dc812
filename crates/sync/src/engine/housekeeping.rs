//! The steps that the engine takes when no other work is ready.

use std::collections::BTreeSet;
use std::io;
use std::time::Duration;

use super::listed::listed;
use super::pending::Goal;
use super::publish::{permissions, rule_merge};
use super::timer::Timer;
use super::versions::keep_copies;
use super::{Engine, Notice};
use crate::folder::FileSystem;
use crate::merge::{Recall, RelPath};

/// Interval between requests for content that has not arrived.
const REFETCH_INTERVAL: Duration = Duration::from_secs(5);
/// Changes are flushed after this time if some work is still pending.
const FLUSH_DELAY: Duration = Duration::from_secs(3);
/// Housekeeping waits this long for the engine to become idle.
const MAX_BUSY_TIME: Duration = Duration::from_secs(30);
/// Interval between checks of replaced files that a program may still have open.
const REPLACED_CHECK_INTERVAL: Duration = Duration::from_secs(60);

listed! {
    /// The steps in their order. Each tests whether it is needed.
    enum Chore {
        /// While installs are delayed, new events would otherwise count as applied.
        QueueTreeChanges,
        EndRecovery,
        EndAllowance,
        ClearArrivalTimes,
        Flush,
        SaveIndex,
        ReportRecovery,
        Refetch,
        CheckReplaced,
        RetireCopies,
        EraseForgotten,
        /// Sends the digest, so all that "in sync" promises must come earlier.
        BecomeIdle,
        CompactAndCopy,
        DropLostVersions,
        ResolveConflicts,
    }
}

impl<F: FileSystem> Engine<F> {
    /// Returns true as soon as a step has created more work.
    pub(super) fn do_housekeeping(&mut self) -> io::Result<bool> {
        for chore in Chore::ALL {
            if self.do_chore(*chore)? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    fn do_chore(&mut self, chore: Chore) -> io::Result<bool> {
        match chore {
            Chore::QueueTreeChanges => self.queue_unless_moving(),
            Chore::EndRecovery => self.end_recovery(),
            Chore::EndAllowance => self.end_allowance(),
            Chore::ClearArrivalTimes => self.installer.received_at.clear(),
            Chore::Flush => self.flush_if_due()?,
            Chore::SaveIndex => self.shared.save_index_if_due(),
            Chore::ReportRecovery => self.report_recovery(),
            Chore::Refetch => self.refetch_if_due()?,
            Chore::CheckReplaced => self.check_replaced_if_due(),
            Chore::RetireCopies => self.retire_copies(),
            Chore::EraseForgotten => self.erase_if_needed()?,
            Chore::BecomeIdle => self.become_idle()?,
            Chore::CompactAndCopy => return self.compact_and_copy(),
            Chore::DropLostVersions => return Ok(self.are_all_peers_idle() && self.drop_lost_versions()?),
            Chore::ResolveConflicts => return self.resolve_conflicts(),
        }
        Ok(false)
    }

    fn queue_unless_moving(&mut self) {
        if !self.shared.todo.has_moves() {
            self.queue_tree_changes();
        }
    }

    fn end_recovery(&mut self) {
        if self.shared.recovery.is_active() && self.has_reached(Goal::Read) {
            if self.shared.recovery.lost_power() {
                self.unindex_unreadable_paths();
                self.shared.drop_doubtful_dormant();
            }
            self.shared.recovery.on_scan_complete();
            self.shared.index.end_recovery(&self.shared.disk);
        }
    }

    /// Removes from the index each doubtful path that has been unreadable since a power failure, because its file may be damaged or lost. If
    /// such a path becomes readable again, it has no index entry, so it cannot overwrite or delete the peers' copies.
    fn unindex_unreadable_paths(&mut self) {
        let unread: Vec<_> = self
            .shared
            .troubles
            .iter()
            .map(|(path, _)| path)
            .chain(&self.scanner.unlisted)
            .filter(|path| !path.is_private())
            .cloned()
            .collect();
        let unread: BTreeSet<_> = unread.iter().flat_map(|path| self.shared.with_all_below(path)).collect();
        for path in unread {
            if self.shared.recovery.doubts(&path) {
                self.shared.fetch_again(path.clone());
                self.shared.recovery.mark_unreadable(path);
            }
        }
    }

    fn end_allowance(&mut self) {
        if self.allowance_ends_with_scan && self.has_reached(Goal::Judged) {
            self.allowance_ends_with_scan = false;
            self.shared.scan.guard_mut().allow(0);
        }
    }

    fn flush_if_due(&mut self) -> io::Result<()> {
        let now = self.shared.clock.now;
        if self.shared.needs_flush() && (now >= *self.flush_at.get_or_insert(now + FLUSH_DELAY) || self.is_settled()) {
            self.shared.flush_all()?;
        }
        self.flush_at.take_if(|_| !self.shared.needs_flush());
        Ok(())
    }

    fn report_recovery(&mut self) {
        if !self.shared.index.is_dirty() && self.shared.recovery.on_index_saved() {
            self.shared.notices.push_back(Notice::Recovered);
        }
    }

    fn refetch_if_due(&mut self) -> io::Result<()> {
        if self.is_due(Timer::Refetch) {
            self.refetch_at = self.shared.clock.now + REFETCH_INTERVAL;
            self.fetches.retry_requests(&mut self.shared, &self.restorer.needed_contents());
            self.fetches.fetch_some(&mut self.shared, &self.restorer.needed_contents())?; // also retries large files
        }
        Ok(())
    }

    fn check_replaced_if_due(&mut self) {
        if self.is_due(Timer::Replaced) {
            let now = self.shared.clock.now;
            self.replaced_check_at = now + REPLACED_CHECK_INTERVAL;
            match self.shared.versions.check_replaced(&self.shared.disk) {
                Ok(true) => self.replaced_check_at = now,
                Ok(false) => {}
                Err(error) => self.shared.record_error(RelPath::private("chunks"), &error),
            }
        }
    }

    fn erase_if_needed(&mut self) -> io::Result<()> {
        if self.shared.versions.begin_forgetting() {
            self.erase_forgotten()?;
        }
        Ok(())
    }

    fn become_idle(&mut self) -> io::Result<()> {
        if !self.is_idle && self.is_settled() {
            self.shared.flush_all()?; // "in sync" includes that the files are durable
            self.is_idle = true;
            self.busy_since = None;
            self.shared.todo.on_idle();
            self.shared.versions.copies_mut().review(); // files that kept changing were left out
            self.shared.scan.guard_mut().on_idle();
            self.send_settled();
            self.schedule_compaction();
            let state = (self.shared.index.version(), self.shared.journal.batches());
            if self.last_idle_versions.replace(state) != Some(state) {
                self.shared
                    .notices
                    .push_back(Notice::Idle { files: self.shared.index.files(), paths: self.shared.index.len() });
            }
        }
        Ok(())
    }

    fn compact_and_copy(&mut self) -> io::Result<bool> {
        if !self.is_idle && !self.rest_beside_busy_files() {
            return Ok(false);
        }
        self.compact_if_due()?;
        keep_copies::copy_some(&mut self.shared)
    }

    /// Returns true if only files that keep changing have kept the engine from being idle for long. Housekeeping cannot wait for those.
    fn rest_beside_busy_files(&mut self) -> bool {
        let now = self.shared.clock.now;
        let is_resting = now >= *self.busy_since.get_or_insert(now) + MAX_BUSY_TIME && self.has_reached(Goal::Calm);
        if is_resting && !self.allowance_ends_with_scan {
            self.shared.scan.guard_mut().on_idle();
        }
        if is_resting && self.compact_at.is_none() {
            self.schedule_compaction();
        }
        is_resting
    }

    fn resolve_conflicts(&mut self) -> io::Result<bool> {
        // Resolve conflicts only while this device is in sync with a peer. At other times, a later change may not have arrived yet.
        if self.shared.peers.keys().any(|peer| self.is_in_step(*peer)) {
            self.shared.recall(Recall::Conflicts)?;
            let mut combined = permissions::combine(&self.shared);
            if combined.is_empty() {
                combined = rule_merge::merge(&mut self.shared);
            }
            return Ok(!combined.is_empty() && self.shared.publish_before_install(combined)?.is_ok());
        }
        Ok(false)
    }
}
