//! The restores that are in progress.

use std::collections::{BTreeMap, BTreeSet};

use crate::merge::{ContentId, Entry, RelPath};

/// The state of a restore in progress.
pub(in crate::engine) enum Restore {
    /// The old version is being downloaded.
    Fetching(Entry),
    /// The event that publishes the restore has been recorded, but the file is not written to the local disk yet.
    Installing,
    /// The old version is only downloaded into the version store. No file is changed.
    StoreOnly(Entry),
}

#[derive(Default)]
pub(in crate::engine) struct Restorer {
    pub(in crate::engine) restores: BTreeMap<RelPath, Restore>,
}

impl Restorer {
    /// Returns the contents that pending restores need.
    pub(in crate::engine) fn needed_contents(&self) -> BTreeSet<ContentId> {
        let content = |restore: &Restore| match restore {
            Restore::Fetching(Entry::File { content, .. }) | Restore::StoreOnly(Entry::File { content, .. }) => {
                Some(*content)
            }
            Restore::Fetching(_) | Restore::StoreOnly(_) | Restore::Installing => None,
        };
        self.restores.values().filter_map(content).collect()
    }

    /// Returns true if a pending restore needs this content.
    pub(in crate::engine) fn needs(&self, content: ContentId) -> bool {
        let is_it = |entry: &Entry| matches!(entry, Entry::File { content: other, .. } if *other == content);
        self.restores
            .values()
            .any(|restore| matches!(restore, Restore::Fetching(entry) | Restore::StoreOnly(entry) if is_it(entry)))
    }
}
