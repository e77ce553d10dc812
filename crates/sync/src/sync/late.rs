//! Tracks late writes. A late write happens when a program writes to an open file that the engine has already replaced or deleted.

use std::collections::BTreeSet;

use crate::merge::{Change, ContentId};

/// Unpublished writes to files that the engine had already replaced or deleted.
#[derive(Default)]
pub(super) struct LateWrites {
    /// Content ids of replaced files that a program may have modified afterwards.
    pub(super) suspects: BTreeSet<ContentId>,
    /// Verified modifications of replaced files, ready to be published.
    pub(super) changes: Vec<Change>,
}
