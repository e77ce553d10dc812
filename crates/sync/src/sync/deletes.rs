//! Protects against accidental mass deletion.
//!
//! If many files disappear at once, a disk may be missing, or the user may have made a mistake. Such a deletion therefore waits for the
//! user's confirmation. Until then, a local deletion is not sent to peers, and a peer's deletion is not applied.

use std::collections::BTreeSet;
use std::time::Duration;

use crate::merge::RelPath;
use netbelt_machines::mutant;
use netbelt_machines::protocol::Time;

/// Minimum number of files in a mass deletion.
const MIN_MASS_DELETION: usize = 10;
/// Deletions within this time of each other count towards the same mass deletion.
const WINDOW: Duration = Duration::from_secs(60);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    Delete,
    /// The user must confirm the deletion first.
    Hold,
}

#[derive(Debug, Default)]
pub(super) struct Deletes {
    /// For each deletion within the last `WINDOW`, the time of the deletion and the number of files that existed just before it.
    file_counts: Vec<(Time, usize)>,
    /// Paths whose deletion waits for the user's confirmation, including directories.
    pub(super) held: BTreeSet<RelPath>,
    /// Files whose deletion the user has confirmed.
    pub(super) confirmed: BTreeSet<RelPath>,
    /// Number of files that may still be deleted without confirmation.
    ///
    /// The user grants a number instead of setting a flag. A flag could be left on permanently, for example in a service file, and would
    /// then permit every later accidental deletion.
    allowance: usize,
}

impl Deletes {
    /// Permits the deletion of up to `files` files without confirmation.
    pub(super) const fn allow(&mut self, files: usize) {
        self.allowance = files;
    }

    pub(super) fn confirm_held(&mut self) {
        self.confirmed.extend(self.held.iter().cloned());
    }

    /// Decides whether the user must confirm the deletion of the files in `deleted`. `files` is the total number of files before the
    /// deletion. `was_held` is true if the deletion is already waiting for confirmation. Such a deletion stays a mass deletion, however
    /// many files have been added in the meantime.
    ///
    /// Files that were both created and deleted within `WINDOW` do not count, because editors often create short-lived files.
    pub(super) fn judge(&mut self, now: Time, deleted: &BTreeSet<RelPath>, files: usize, was_held: bool) -> Verdict {
        self.file_counts.retain(|(at, _)| now < *at + WINDOW);
        let most = self.file_counts.iter().map(|(_, files)| *files).fold(files, usize::max);
        let fewer = most + deleted.len() - files;
        let is_mass = !deleted.is_empty() && fewer >= MIN_MASS_DELETION && 2 * fewer > most || was_held;
        let unconfirmed = deleted.difference(&self.confirmed).count();
        if !is_mass || unconfirmed == 0 || mutant!("sync_deletes_everything_unasked") {
            return Verdict::Delete;
        }
        // Local and remote deletions share one budget of files that may be deleted without confirmation.
        if let Some(left) = self.allowance.checked_sub(unconfirmed) {
            self.allowance = left;
            self.confirmed.extend(deleted.iter().cloned());
            return Verdict::Delete;
        }
        Verdict::Hold
    }

    /// Records the total number of files just before a deletion.
    pub(super) fn record(&mut self, now: Time, files: usize) {
        match self.file_counts.last_mut() {
            Some((at, before)) if *at == now => *before = files.max(*before),
            _ => self.file_counts.push((now, files)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn files(names: std::ops::Range<usize>) -> BTreeSet<RelPath> {
        names.map(|name| RelPath::new(format!("{name}")).unwrap()).collect()
    }

    #[test]
    fn deleting_most_files_needs_confirmation() {
        let mut deletes = Deletes::default();
        assert_eq!(deletes.judge(Time::ZERO, &files(0..9), 9, false), Verdict::Delete, "few files");
        assert_eq!(deletes.judge(Time::ZERO, &files(0..10), 20, false), Verdict::Delete, "half of them");
        assert_eq!(deletes.judge(Time::ZERO, &files(0..11), 20, false), Verdict::Hold);
        deletes.held = files(0..11);
        deletes.confirm_held();
        assert_eq!(deletes.judge(Time::ZERO, &files(0..11), 20, true), Verdict::Delete);
        assert_eq!(deletes.judge(Time::ZERO, &files(0..12), 20, true), Verdict::Hold, "another file");
    }

    #[test]
    fn deletions_add_up_within_one_minute() {
        let mut deletes = Deletes::default();
        deletes.record(Time::ZERO, 20);
        let later = Time::ZERO + (WINDOW - Duration::from_millis(1));
        assert_eq!(deletes.judge(later, &files(6..11), 14, false), Verdict::Hold, "11 of 20");
        assert_eq!(deletes.judge(Time::ZERO + WINDOW, &files(6..11), 14, false), Verdict::Delete, "5 of 14");
    }

    #[test]
    fn deletion_above_user_limit_needs_confirmation() {
        let mut deletes = Deletes::default();
        deletes.allow(25);
        assert_eq!(deletes.judge(Time::ZERO, &files(0..20), 20, false), Verdict::Delete);
        assert_eq!(deletes.judge(Time::ZERO, &files(20..40), 20, false), Verdict::Hold);
    }
}
