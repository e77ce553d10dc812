//! Holds a mass deletion until the user confirms it, if something could be lost.

use std::collections::BTreeSet;
use std::time::Duration;

use netbelt_wire::mutant;
use netbelt_wire::time::Time;

use crate::merge::RelPath;

/// Minimum number of files in a mass deletion.
const MIN_MASS_DELETION: usize = 10;
/// Deletions within this time of each other count towards the same mass deletion.
const WINDOW: Duration = Duration::from_secs(60);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::engine) enum Verdict {
    Delete,
    /// The user must confirm the deletion first.
    Hold,
}

#[derive(Debug, Default)]
pub(in crate::engine) struct Guard {
    is_off: bool,
    /// For each deletion within the last `WINDOW`, the time of the deletion and the number of files that existed just before it.
    file_counts: Vec<(Time, usize)>,
    /// Paths whose deletion waits for the user's confirmation, including directories.
    held: BTreeSet<RelPath>,
    /// Files whose deletion the user has confirmed.
    confirmed: BTreeSet<RelPath>,
    /// Number of files that may still be deleted without confirmation.
    allowance: usize,
    /// Total size of the files that peers have deleted without a pause of `WINDOW`, and the time of the last such deletion.
    deleted_bytes: (u64, Time),
}

impl Guard {
    pub(in crate::engine) const fn turn_off(&mut self) {
        self.is_off = true;
    }

    /// Permits the deletion of up to `files` files without confirmation.
    pub(in crate::engine) const fn allow(&mut self, files: usize) {
        self.allowance = files;
    }

    pub(in crate::engine) const fn held(&self) -> &BTreeSet<RelPath> {
        &self.held
    }

    pub(in crate::engine) fn is_held(&self, path: &RelPath) -> bool {
        self.held.contains(path)
    }

    pub(in crate::engine) fn hold(&mut self, paths: impl IntoIterator<Item = RelPath>) {
        self.held.extend(paths);
    }

    pub(in crate::engine) fn release_all(&mut self) -> BTreeSet<RelPath> {
        std::mem::take(&mut self.held)
    }

    /// Returns true if the path was held.
    pub(in crate::engine) fn release(&mut self, path: &RelPath) -> bool {
        self.held.remove(path)
    }

    pub(in crate::engine) fn confirm(&mut self, paths: impl IntoIterator<Item = RelPath>) {
        self.confirmed.extend(paths);
    }

    pub(in crate::engine) fn confirm_held(&mut self) {
        self.confirmed.extend(self.held.iter().cloned());
    }

    /// Drops the confirmations of the files that are deleted.
    pub(in crate::engine) fn prune(&mut self, exists: impl Fn(&RelPath) -> bool) {
        self.confirmed.retain(exists);
    }

    /// Notes that the path exists again, so that its next deletion needs a new confirmation.
    pub(in crate::engine) fn on_return(&mut self, path: &RelPath) {
        self.confirmed.remove(path);
    }

    /// Notes that the engine has removed a file of `bytes` for a peer.
    pub(in crate::engine) fn on_removed(&mut self, now: Time, bytes: u64) {
        self.deleted_bytes = (self.recently_deleted(now).saturating_add(bytes), now);
    }

    pub(in crate::engine) const fn on_idle(&mut self) {
        self.allowance = 0;
    }

    pub(in crate::engine) fn recently_deleted(&self, now: Time) -> u64 {
        if now < self.deleted_bytes.1 + WINDOW { self.deleted_bytes.0 } else { 0 }
    }

    /// Decides whether the user must confirm the deletion of the files in `lost`. `files` is the total number of files before the deletion.
    /// `was_held` is true if the deletion is already waiting, which it does however many files have been added in the meantime.
    ///
    /// Files that were both created and deleted within `WINDOW` do not count, because editors often create short-lived files.
    pub(in crate::engine) fn judge(
        &mut self,
        now: Time,
        lost: &BTreeSet<RelPath>,
        files: usize,
        was_held: bool,
    ) -> Verdict {
        self.file_counts.retain(|(at, _)| now < *at + WINDOW);
        let most = self.file_counts.iter().map(|(_, files)| *files).fold(files, usize::max);
        let fewer = most + lost.len() - files;
        if (!lost.is_empty() && is_mass(fewer, most)) || was_held { self.judge_mass(lost) } else { Verdict::Delete }
    }

    fn judge_mass(&mut self, lost: &BTreeSet<RelPath>) -> Verdict {
        let unconfirmed = lost.difference(&self.confirmed).count();
        if unconfirmed == 0 || self.is_off || mutant!("sync_deletes_everything_unasked") {
            return Verdict::Delete;
        }
        // Local and remote deletions share one budget of files that may be deleted without confirmation.
        if let Some(left) = self.allowance.checked_sub(unconfirmed) {
            self.allowance = left;
            self.confirmed.extend(lost.iter().cloned());
            return Verdict::Delete;
        }
        Verdict::Hold
    }

    /// Records the total number of files just before a deletion.
    pub(in crate::engine) fn record(&mut self, now: Time, files: usize) {
        match self.file_counts.last_mut() {
            Some((at, before)) if *at == now => *before = files.max(*before),
            _ => self.file_counts.push((now, files)),
        }
    }
}

const fn is_mass(lost: usize, files: usize) -> bool {
    lost >= MIN_MASS_DELETION && 2 * lost > files
}

#[cfg(test)]
mod tests {
    use super::*;

    fn files(names: std::ops::Range<usize>) -> BTreeSet<RelPath> {
        names.map(|name| RelPath::new(format!("{name}")).unwrap()).collect()
    }

    #[test]
    fn deleting_most_files_needs_confirmation() {
        let mut guard = Guard::default();
        assert_eq!(guard.judge(Time::ZERO, &files(0..9), 9, false), Verdict::Delete, "few files");
        assert_eq!(guard.judge(Time::ZERO, &files(0..10), 20, false), Verdict::Delete, "half of them");
        assert_eq!(guard.judge(Time::ZERO, &files(0..11), 20, false), Verdict::Hold);
        guard.confirm(files(0..11));
        assert_eq!(guard.judge(Time::ZERO, &files(0..11), 20, true), Verdict::Delete);
        assert_eq!(guard.judge(Time::ZERO, &files(0..12), 20, true), Verdict::Hold, "another file");
    }

    #[test]
    fn deletions_add_up_within_one_minute() {
        let mut guard = Guard::default();
        guard.record(Time::ZERO, 20);
        let later = Time::ZERO + (WINDOW - Duration::from_millis(1));
        assert_eq!(guard.judge(later, &files(6..11), 14, false), Verdict::Hold, "11 of 20");
        assert_eq!(guard.judge(Time::ZERO + WINDOW, &files(6..11), 14, false), Verdict::Delete, "5 of 14");
    }

    #[test]
    fn deletion_above_user_limit_needs_confirmation() {
        let mut guard = Guard::default();
        guard.allow(25);
        assert_eq!(guard.judge(Time::ZERO, &files(0..20), 20, false), Verdict::Delete);
        assert_eq!(guard.judge(Time::ZERO, &files(20..40), 20, false), Verdict::Hold);
    }
}
