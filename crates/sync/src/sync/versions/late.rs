//! Tracks late writes. A program can keep a file open after the engine has replaced or deleted it. A write to such a file is late.

use std::collections::BTreeSet;

use crate::merge::{Change, ContentId};

/// Writes that programs made to files after the engine had replaced or deleted them, and that have not been published yet.
#[derive(Default)]
pub(in crate::sync) struct LateWrites {
    /// Content ids of replaced files that must be checked, because a program may have written to them after they were replaced.
    pub(in crate::sync) suspects: BTreeSet<ContentId>,
    /// The late writes that were found in the files in `suspects`, ready to be published as events.
    pub(in crate::sync) changes: Vec<Change>,
}
