//! The conditions that say whether work is left.

use super::Engine;
use super::copies::Copies;
use super::shared::Shared;
use super::todo::Check;
use crate::folder::FileSystem;
use netbelt_protocols::protocol::Time;

impl<F: FileSystem> Engine<F> {
    /// Returns a bit for each goal that is reached, and the next deadline. The simulator adds both to the hash of its trace.
    pub(crate) fn progress(&self) -> (u32, Option<Time>) {
        let reached = [
            !self.has_changes(),
            self.has_listed(),
            self.has_scanned_all(),
            self.has_looked(),
            self.has_judged_missing(),
            self.has_only_checks(),
            self.may_rest(),
            self.is_settled(),
            !self.may_hide_difference(),
            self.is_complete(),
            self.is_at_rest(),
            self.is_finished(),
        ];
        (reached.into_iter().fold(0, |bits, is_reached| 2 * bits + u32::from(is_reached)), self.next_deadline())
    }

    pub(super) fn has_changes(&self) -> bool {
        !self.shared.todo.checks.is_empty() || !self.scanner.hashing.is_empty() || self.shared.rules.is_waiting()
    }

    pub(super) fn has_scanned_all(&self) -> bool {
        // A file that keeps changing always has a check.
        let was_read = |(path, check): (_, &Check)| check.tries > 0 || self.shared.todo.throttles.contains_key(path);
        self.shared.todo.checks.iter().all(was_read) && !self.shared.rules.has_pause()
    }

    pub(super) fn has_judged_missing(&self) -> bool {
        self.has_looked() && self.scanner.missing.is_empty()
    }

    pub(super) fn may_rest(&self) -> bool {
        self.has_only_checks() && self.scanner.missing.is_empty() && !self.shared.recovery.is_active()
    }

    pub(super) fn is_finished(&self) -> bool {
        let Shared { index, recovery, copies, late, store, has_to_forget, .. } = &self.shared;
        let lacks_copies = matches!(copies.policy, Copies::Shared | Copies::Always)
            && copies.complete_at_version != Some(index.version());
        let has_late_writes = !late.suspects.is_empty() || !late.changes.is_empty() || store.has_twins();
        let has_work = !self.is_at_rest() || recovery.is_active() || lacks_copies || has_late_writes || *has_to_forget;
        !has_work && self.troubles().next().is_none()
    }
}
