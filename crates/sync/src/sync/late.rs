//! Tracks late writes. A late write happens when a program writes to an open file that the engine has already replaced or deleted.

use std::collections::BTreeSet;

use crate::merge::{Change, ContentId};

/// Unpublished writes to files that the engine had already replaced or deleted.
#[derive(Default)]
pub(super) struct LateWrites {
    /// Content ids of replaced files that must be checked, because a program may have written to them after they were replaced.
    pub(super) suspects: BTreeSet<ContentId>,
    /// Changes that the check of `suspects` has found. They are ready to be published as events.
    pub(super) changes: Vec<Change>,
}
