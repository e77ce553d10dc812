//! The versions that kept runs have lost on purpose.

use std::collections::{BTreeMap, BTreeSet};

use netbelt_wire::hex;

use crate::backup::catalog::{Body, Entry, Line, Records};
use crate::merge::{ContentId, RelPath};

#[derive(Default)]
pub(super) struct Erasures {
    /// For each content, the `forget`s that have erased it.
    forgotten: BTreeMap<ContentId, Vec<Forget>>,
    /// For each content, the runs that have lost it to `--max-size`.
    dropped: BTreeMap<ContentId, BTreeSet<u64>>,
}

struct Forget {
    /// The number of its line. It applies to the runs before that.
    number: u64,
    path: RelPath,
}

impl Erasures {
    pub(super) fn of(records: &Records) -> Self {
        let mut erasures = Self::default();
        for (number, line) in records.lines() {
            match line {
                Line::Forgotten { path, contents } => {
                    let path = RelPath::new(hex::parse(path.as_bytes()).unwrap_or_default()).unwrap_or_default();
                    for content in contents {
                        erasures.forgotten.entry(*content).or_default().push(Forget { number, path: path.clone() });
                    }
                }
                Line::Dropped { contents, runs } => {
                    for content in contents {
                        erasures.dropped.entry(*content).or_default().extend(runs);
                    }
                }
                Line::Run(_) | Line::Expired(_) => {}
            }
        }
        erasures
    }

    pub(super) const fn of_run(&self, run: u64) -> Erased<'_> {
        Erased { erasures: self, run }
    }
}

/// What one run has lost.
pub(crate) struct Erased<'a> {
    erasures: &'a Erasures,
    run: u64,
}

impl Erased<'_> {
    pub(crate) fn is_forgotten(&self, path: &RelPath, entry: &Entry) -> bool {
        let Body::File { size, content } = entry.body else { return false };
        let Some(forgets) = self.erasures.forgotten.get(&content) else { return false };
        // All empty files have one content, and need no data.
        let covers = |forget: &Forget| size > 0 || *path == forget.path || path.is_below(&forget.path);
        forgets.iter().any(|forget| self.run < forget.number && covers(forget))
    }

    /// Returns true if the version was above `--max-size`. A later run may have stored it again.
    pub(crate) fn is_dropped(&self, entry: &Entry) -> bool {
        let runs = entry.content().and_then(|content| self.erasures.dropped.get(&content));
        runs.is_some_and(|runs| runs.contains(&self.run))
    }
}
