//! The versions that a kept run has lost on purpose.

use std::collections::BTreeSet;

use netbelt_protocols::wire::hex;

use crate::backup::catalog::{Body, Entry, Line, Records};
use crate::merge::{ContentId, RelPath};

#[derive(Default)]
pub(crate) struct Erased {
    forgotten: BTreeSet<ContentId>,
    forgotten_paths: Vec<RelPath>,
    dropped: BTreeSet<ContentId>,
}

impl Erased {
    /// Only the lines after the record of a run apply to it.
    pub(crate) fn of_run(records: &Records, run: u64) -> Self {
        let mut erased = Self::default();
        for (_, line) in records.lines().filter(|(number, _)| *number > run) {
            match line {
                Line::Forgotten { path, contents } => {
                    erased.forgotten.extend(contents);
                    let path = hex::parse(path.as_bytes()).unwrap_or_default();
                    erased.forgotten_paths.push(RelPath::new(path).unwrap_or_default());
                }
                Line::Dropped { contents, runs } if runs.contains(&run) => erased.dropped.extend(contents),
                Line::Dropped { .. } | Line::Run(_) | Line::Expired(_) => {}
            }
        }
        erased
    }

    pub(crate) fn is_forgotten(&self, path: &RelPath, entry: &Entry) -> bool {
        let Body::File { size, content } = entry.body else { return false };
        // All empty files have one content, and need no data.
        let is_named = || self.forgotten_paths.iter().any(|named| path == named || path.is_below(named));
        self.forgotten.contains(&content) && (size > 0 || is_named())
    }

    /// Returns true if the version was above `--max-size`. A later run may have stored it again.
    pub(crate) fn is_dropped(&self, entry: &Entry) -> bool {
        entry.content().is_some_and(|content| self.dropped.contains(&content))
    }
}
