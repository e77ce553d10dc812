//! The paths whose files have vanished, each with what shows later that the file has only moved.

use std::collections::BTreeMap;

use crate::merge::{ContentId, RelPath};

/// Limits the memory beside a program that keeps making temporary files.
const MAX_PATHS: usize = 100_000;

#[derive(Default)]
pub(in crate::sync) struct Traces(BTreeMap<RelPath, Trace>);

#[derive(Clone, Copy)]
pub(super) enum Trace {
    Unread { inode: u64 },
    Unsent { content: ContentId, size: u64 },
}

impl Traces {
    pub(super) fn add(&mut self, path: &RelPath, trace: Trace) {
        if self.0.len() < MAX_PATHS {
            self.0.insert(path.clone(), trace);
        }
    }

    pub(super) fn take(&mut self) -> BTreeMap<RelPath, Trace> {
        std::mem::take(&mut self.0)
    }
}
