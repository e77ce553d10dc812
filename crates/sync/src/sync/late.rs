//! Writes to files that were replaced or deleted while a program had them open.

use std::collections::BTreeSet;

use crate::merge::{Change, ContentId};

/// The writes that are known or expected.
#[derive(Default)]
pub(super) struct LateWrites {
    /// Old content that a program may have written after it was replaced.
    pub(super) written: BTreeSet<ContentId>,
    /// Changes that are not published yet.
    pub(super) changes: Vec<Change>,
}
