//! Follows the files that move during a run.
//!
//! A file that moves from an unlisted directory into a listed one looks deleted, and causes no error. So a missing file is in doubt until
//! a round stores it, or until two successive rounds have not listed it. It also stays in doubt while its directory escapes: a walk has
//! seen that directory, but could not open it.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};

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
    /// The directories of the previous run and of the first walk, by identity. A missing one has its path in the backup.
    directories: HashMap<u64, Option<RelPath>>,
    /// Those that have escaped the last walk, each with the path that it has seen.
    escaped: Vec<(u64, RelPath)>,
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
    /// The files and directories that have kept moving.
    pub(super) escaped: Vec<RelPath>,
    pub(super) vanished: Vec<RelPath>,
}

impl Doubts {
    pub(super) fn has(&self, identity: u64) -> bool {
        self.open.contains_key(&identity)
    }

    pub(super) fn is_settled(&self) -> bool {
        self.open.is_empty() && self.escaped.is_empty()
    }

    /// Follows these directories from now on.
    pub(super) fn follow_directories(&mut self, identities: impl IntoIterator<Item = u64>) {
        self.directories.extend(identities.into_iter().map(|identity| (identity, None)));
    }

    /// Notes the directories that a walk has not found, and those that have escaped it. Each comes with its identity.
    pub(super) fn on_walk(&mut self, missing: Vec<(u64, RelPath)>, mut escaped: Vec<(u64, RelPath)>) {
        for (identity, path) in missing {
            if let Some(stored_at) = self.directories.get_mut(&identity) {
                *stored_at = Some(path);
            }
        }
        escaped.retain(|(identity, _)| self.directories.contains_key(identity));
        self.escaped = escaped;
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
        let escaping: BTreeSet<_> =
            self.escaped.iter().filter_map(|(identity, _)| self.directories[identity].as_ref()).collect();
        let is_in_escaping =
            |path: &RelPath| !escaping.is_empty() && path.ancestors().any(|above| escaping.contains(&above));
        let deleted = self.open.extract_if(.., |_, doubt| {
            doubt.misses >= MISSES_OF_A_DELETION && !doubt.stored_at.as_ref().is_some_and(is_in_escaping)
        });
        self.vanished.extend(deleted.filter_map(|(_, doubt)| doubt.seen_at));
    }

    pub(super) fn into_verdict(self) -> Verdict {
        let mut verdict = Verdict { vanished: Vec::from_iter(self.vanished), ..Verdict::default() };
        for doubt in self.open.into_values() {
            verdict.kept.extend(doubt.stored_at);
            verdict.escaped.extend(doubt.seen_at);
        }
        verdict.escaped.extend(self.escaped.into_iter().map(|(_, path)| path));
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

    #[test]
    fn files_stay_in_doubt_while_their_directory_escapes() {
        let mut doubts = Doubts::default();
        doubts.follow_directories([10]);
        doubts.on_walk(vec![(10, path("old"))], vec![(10, path("old"))]);
        doubts.on_missing(1, path("old/deep/file"));
        doubts.on_missing(2, path("deleted"));
        doubts.end_round(&[], &[], []);
        doubts.on_walk(Vec::new(), vec![(10, path("new")), (11, path("temporary"))]);
        doubts.end_round(&[], &[], []);
        assert!(!doubts.is_settled());
        let verdict = doubts.into_verdict();
        assert_eq!(verdict.kept, [path("old/deep/file")].into());
        assert_eq!(verdict.escaped, [path("new")]);
    }
}
