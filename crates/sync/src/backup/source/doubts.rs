//! Follows the files that move during a run.
//!
//! A file that moves from an unlisted directory into a listed one looks deleted, and causes no error. So a missing file is in doubt until
//! a round stores it, or until two successive rounds have not listed it.

use std::collections::{BTreeMap, BTreeSet, HashSet};

use crate::merge::RelPath;

const MISSES_OF_A_DELETION: u32 = 2;

#[derive(Default)]
pub(super) struct Doubts {
    /// By identity.
    open: BTreeMap<u64, Doubt>,
    /// The files that were created during the run. Following them could prolong it forever.
    later: HashSet<u64>,
    /// The deleted files that a walk has seen, but that were never sent.
    vanished: BTreeSet<RelPath>,
}

#[derive(Default)]
struct Doubt {
    /// Where the backup has the file.
    stored_at: Option<RelPath>,
    /// Where it was listed last, and could not be read.
    seen_at: Option<RelPath>,
    misses: u32,
}

/// The state after the last round.
#[derive(Default)]
pub(super) struct Verdict {
    /// The paths that must not be deleted, because their files may only have moved.
    pub(super) kept: BTreeSet<RelPath>,
    /// The files that have kept moving.
    pub(super) escaped: Vec<RelPath>,
    pub(super) vanished: Vec<RelPath>,
}

impl Doubts {
    pub(super) fn has(&self, identity: u64) -> bool {
        self.open.contains_key(&identity)
    }

    pub(super) fn is_settled(&self) -> bool {
        self.open.is_empty()
    }

    /// Notes that a walk has not found a stored file in its directory.
    pub(super) fn on_missing(&mut self, identity: u64, path: RelPath) {
        if !self.later.contains(&identity) {
            self.open.entry(identity).or_default().stored_at = Some(path);
        }
    }

    /// Ends a round. `vanished` has the files that it has listed and not found, each with its path unless another file has that now.
    pub(super) fn end_round(
        &mut self,
        found: &[u64],
        later: &[u64],
        vanished: impl IntoIterator<Item = (u64, Option<RelPath>)>,
    ) {
        self.later.extend(later);
        for doubt in self.open.values_mut() {
            doubt.misses += 1;
        }
        for (identity, path) in vanished.into_iter().filter(|(identity, _)| !self.later.contains(identity)) {
            let doubt = self.open.entry(identity).or_default();
            doubt.seen_at = path;
            doubt.misses = 0;
        }
        for identity in found {
            self.open.remove(identity);
        }
        let deleted = self.open.extract_if(.., |_, doubt| doubt.misses >= MISSES_OF_A_DELETION);
        self.vanished.extend(deleted.filter_map(|(_, doubt)| doubt.seen_at));
    }

    pub(super) fn into_verdict(self) -> Verdict {
        let mut verdict = Verdict { vanished: Vec::from_iter(self.vanished), ..Verdict::default() };
        for doubt in self.open.into_values() {
            verdict.kept.extend(doubt.stored_at);
            verdict.escaped.extend(doubt.seen_at);
        }
        verdict
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn path(text: &'static str) -> RelPath {
        RelPath::new(text).unwrap()
    }

    #[test]
    fn missing_file_is_deleted_after_two_rounds_and_named_only_if_it_was_seen() {
        let mut doubts = Doubts::default();
        doubts.on_missing(1, path("old"));
        doubts.end_round(&[], &[3], [(2, Some(path("seen"))), (3, Some(path("later")))]);
        assert_eq!([1, 2, 3].map(|identity| doubts.has(identity)), [true, true, false]);
        doubts.end_round(&[], &[], []);
        assert_eq!([1, 2].map(|identity| doubts.has(identity)), [false, true]);
        doubts.end_round(&[], &[], []);
        let verdict = doubts.into_verdict();
        assert_eq!((verdict.vanished, verdict.kept.len(), verdict.escaped.len()), (vec![path("seen")], 0, 0));
    }

    #[test]
    fn file_that_keeps_moving_keeps_its_stored_name() {
        let mut doubts = Doubts::default();
        doubts.on_missing(1, path("new/mail"));
        for _ in 0..6 {
            doubts.end_round(&[], &[], [(1, Some(path("cur/mail")))]);
        }
        let verdict = doubts.into_verdict();
        assert_eq!((verdict.kept, verdict.escaped), ([path("new/mail")].into(), vec![path("cur/mail")]));
    }
}
