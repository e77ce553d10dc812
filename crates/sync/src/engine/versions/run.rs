//! The files of one run of a backup.

use std::collections::{BTreeMap, BTreeSet};

use crate::merge::{Change, Entry, History, Moment, RelPath, Tree};

/// The files whose last version had not arrived, each with the version that the backup has stored instead.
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
        self.events >= history.count() || is_cut
    }

    pub(crate) fn end(&self, history: &History) -> Option<Moment> {
        history.events_from(self.events).next().map(|event| Moment::Before(event.id))
    }

    /// Returns `held` without the versions that the run's log records as deleted. 0.6.0 has listed such *stand-ins* in case they had only
    /// moved. `history` must be whole.
    pub(crate) fn healed(&self, history: &History) -> Held {
        // The directory of a stand-in can have the name of a file that had not arrived.
        let file = |path: &RelPath| self.held.get(path)?.as_ref().filter(|entry| !entry.is_directory());
        let mut healed: Held = self.held.keys().map(|path| (path.clone(), file(path).cloned())).collect();
        let events = if healed.values().any(Option::is_some) { self.events } else { 0 };
        for Change { path, entry, .. } in history.changes_at(events, |path| file(path).is_some()) {
            match entry.zip(file(&path)) {
                None => drop(healed.insert(path, None)),
                Some((logged, held)) if logged.is_alike(held) => drop(healed.insert(path, Some(held.clone()))),
                Some(_) => {}
            }
        }
        healed
    }

    /// Leaves out the files that `forget` has erased. Includes stand-ins only if the run's log lacks `top`. `history` must be whole.
    pub(crate) fn files(&self, history: &History, top: &RelPath) -> RunFiles {
        let past = self.end(history).and_then(|end| history.past(end));
        let tree: &Tree = past.as_ref().unwrap_or(history.tree());
        let at_top = if top.is_root() { None } else { tree.at(top) };
        let logged = at_top.map(|node| (top, node)).into_iter().chain(tree.below(top));
        let (unreceived, mut stored): (Vec<_>, Vec<_>) = logged
            .map(|(path, node)| (path.clone(), node.entry.clone()))
            .partition(|(path, _)| self.held.contains_key(path));
        let held = if top.is_root() || tree.at(top).is_some() { self.healed(history) } else { self.held.clone() };
        let held = held.into_iter().filter(|(path, _)| path == top || path.is_below(top));
        stored.extend(held.filter_map(|(path, entry)| Some((path, entry?))));
        stored.sort_by(|(a, _), (b, _)| a.cmp(b));
        let erased = history.forgotten();
        let named: BTreeSet<_> =
            history.forgetters().filter_map(|(id, _)| Some(history.get(&id)?.change.path)).collect();
        stored.retain(|(path, entry)| !named.contains(path) || entry.content().is_none_or(|it| !erased.contains(&it)));
        stored.retain(|(_, entry)| entry.content().is_none_or(|content| !history.erased.contains(&content)));
        RunFiles { stored, unreceived }
    }
}
