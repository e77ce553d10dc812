//! The directories that the first scans of a run need not enter, because a walk has just found that they match the index.

use std::collections::BTreeSet;

use crate::merge::RelPath;

/// Holds for the scans with which a run begins, under the rules of the walk. Every later request for a full scan clears it.
#[derive(Default)]
pub(in crate::engine) struct Unchanged {
    /// Each matched with all its descendants.
    directories: BTreeSet<RelPath>,
    rules_version: u64,
    has_had_question: bool,
}

impl Unchanged {
    pub(in crate::engine) const fn new(directories: BTreeSet<RelPath>, rules_version: u64) -> Self {
        Self { directories, rules_version, has_had_question: false }
    }

    pub(in crate::engine) fn contains(&self, directory: &RelPath) -> bool {
        self.directories.contains(directory)
    }

    pub(in crate::engine) fn clear(&mut self) {
        *self = Self::default();
    }

    /// Each start reports its rules as changed, but without a new version.
    pub(in crate::engine) fn on_rules(&mut self, version: u64) {
        if version != self.rules_version {
            self.clear();
        }
    }

    /// Records that a peer asks for a scan. Only its first question belongs to the start of the run.
    pub(in crate::engine) fn on_question(&mut self) {
        if std::mem::replace(&mut self.has_had_question, true) {
            self.clear();
        }
    }
}
