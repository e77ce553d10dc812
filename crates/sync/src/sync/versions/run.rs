//! The files of one run of a backup.

use std::collections::{BTreeMap, BTreeSet};

use crate::merge::{ContentId, Entry, History, Moment, RelPath, Tree};
use netbelt_protocols::mutant;

/// The paths at which a run differs from its events, each with the version that the backup has stored instead.
pub(crate) type Held = BTreeMap<RelPath, Option<Entry>>;

/// A run has the tree of the first `events` events, corrected by `held`.
#[derive(Clone, Default, PartialEq, Eq)]
pub(crate) struct RunState {
    pub(crate) events: usize,
    pub(crate) held: Held,
}

/// The part of a run at and below one path.
pub(crate) struct RunFiles {
    /// Sorted by path.
    pub(crate) stored: Vec<(RelPath, Entry)>,
    /// The versions that were in the log, but had not arrived.
    pub(crate) unreceived: Vec<(RelPath, Entry)>,
}

impl RunState {
    /// Returns true if the backup has nothing newer than this run, apart from the data of a run that was cut.
    pub(crate) fn is_latest(&self, history: &History, is_cut: bool) -> bool {
        self.events >= history.count() || is_cut && !mutant!("sync_restore_reads_cut_run")
    }

    pub(crate) fn end(&self, history: &History) -> Option<Moment> {
        history.events_from(self.events).next().map(|event| Moment::Before(event.id))
    }

    /// Leaves out the files that `forget` has erased. `history` must be whole.
    pub(crate) fn files(&self, history: &History, top: &RelPath) -> RunFiles {
        let past = self.end(history).and_then(|end| history.past(end));
        let tree: &Tree = past.as_ref().unwrap_or(history.tree());
        let logged = tree.at(top).filter(|_| !top.is_root()).map(|node| (top, node)).into_iter().chain(tree.below(top));
        let (unreceived, mut stored): (Vec<_>, Vec<_>) = logged
            .map(|(path, node)| (path.clone(), node.entry.clone()))
            .partition(|(path, _)| self.held.contains_key(path));
        let held = self.held.range(top..).take_while(|(path, _)| *path == top || path.is_below(top));
        stored.extend(held.filter_map(|(path, entry)| Some((path.clone(), entry.clone()?))));
        stored.sort_by(|(a, _), (b, _)| a.cmp(b));
        let erased = history.forgotten();
        let named: BTreeSet<_> =
            history.forgetters().filter_map(|(id, _)| Some(history.get(&id)?.change.path)).collect();
        stored.retain(|(path, entry)| !named.contains(path) || entry.content().is_none_or(|it| !erased.contains(&it)));
        RunFiles { stored, unreceived }
    }

    pub(super) fn held_contents(&self) -> impl Iterator<Item = ContentId> {
        self.held.values().flatten().filter_map(Entry::content)
    }
}
