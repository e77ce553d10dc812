//! Tracks late writes, which are writes by a program to an open file that the engine has already replaced or deleted.

use std::collections::BTreeSet;

use crate::merge::{Change, ContentId};

/// Late writes that are not published yet.
#[derive(Default)]
pub(super) struct LateWrites {
    /// Ids of old contents whose file may have been modified after the engine replaced it.
    pub(super) suspects: BTreeSet<ContentId>,
    /// Confirmed late writes, as changes that are ready to publish.
    pub(super) changes: Vec<Change>,
}
