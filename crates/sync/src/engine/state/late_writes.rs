//! Tracks late writes. A program can keep a file open after the engine has replaced or deleted it. A write to such a file is late.

use std::collections::BTreeSet;

use super::role::Role;
use crate::engine::rules::Rules;
use crate::merge::{Change, ContentId};

/// Writes that programs made to files after the engine had replaced or deleted them, and that have not been published yet.
#[derive(Default)]
pub(in crate::engine) struct LateWrites {
    /// Content ids of replaced files that must be checked, because a program may have written to them after they were replaced.
    suspects: BTreeSet<ContentId>,
    /// The late writes that were found in the files in `suspects`, ready to be published as events.
    changes: Vec<Change>,
}

impl LateWrites {
    pub(in crate::engine) fn is_empty(&self) -> bool {
        self.suspects.is_empty() && self.changes.is_empty()
    }

    pub(in crate::engine) fn has_suspects(&self) -> bool {
        !self.suspects.is_empty()
    }

    pub(in crate::engine) fn suspect(&mut self, contents: impl IntoIterator<Item = ContentId>) {
        self.suspects.extend(contents);
    }

    /// Removes and returns the first `count` suspects.
    pub(in crate::engine) fn take_suspects(&mut self, count: usize) -> BTreeSet<ContentId> {
        let mut first = std::mem::take(&mut self.suspects);
        if let Some(next) = first.iter().nth(count).copied() {
            self.suspects = first.split_off(&next);
        }
        first
    }

    pub(in crate::engine) fn queue(&mut self, changes: Vec<Change>) {
        self.changes.extend(changes);
    }

    /// Removes and returns the changes that can be published now. Drops those that never can, and keeps those whose
    /// rules are unknown.
    pub(in crate::engine) fn take_publishable(&mut self, role: &Role, rules: &Rules) -> Vec<Change> {
        self.changes.retain(|change| role.is_two_way() && !rules.is_ignored(&change.path, false));
        self.changes.extract_if(.., |change| !rules.is_paused(&change.path)).collect()
    }

    /// Returns the contents that a clean-up must keep.
    pub(in crate::engine) fn contents(&self) -> impl Iterator<Item = ContentId> {
        let found = self.changes.iter().filter_map(|change| change.entry.as_ref()?.content());
        self.suspects.iter().copied().chain(found)
    }
}
