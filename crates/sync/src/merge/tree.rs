//! The tree of files that results from a set of events, regardless of their order.
//!
//! The *heads* of a path are those of its events that no other event replaces. If a path has several heads, they conflict, and the head
//! with the highest rank wins. A losing head with different content appears under another name, as a conflict copy. The copy has no event
//! of its own, because every peer derives the same copy by itself. Editing or deleting the copy replaces the losing event, which resolves
//! the conflict on all peers.
//!
//! When a user changes a path, the new event replaces all heads of the path, because the user has seen them all. But only the winning
//! version is removed, because that is the file that the user changed. The losing versions stay as conflict copies until a user deletes
//! them.
//!
//! A path with children is always a directory. A file with the same path is a conflict copy for as long as the children exist.

use std::collections::{BTreeMap, BTreeSet};

use super::entry::{Entry, Node};
use super::event_numbers::EventNumbers;
use super::id::EventId;
use super::path::RelPath;
use super::path_map::PathMap;
use super::record::{EventStatus, Records};

/// The default entry for a directory that exists only because it has children, without an event of its own.
static IMPLICIT_DIRECTORY: Node = Node { entry: Entry::Directory { mode: 0o755 }, copy_of: None };

/// The entry that each path should have, according to the events.
#[derive(Clone, Debug, Default)]
pub struct Tree {
    pub(super) records: Records,
    pub(super) path_states: PathMap<PathState>,
    /// Additional state for the paths that are involved in a conflict.
    pub(super) conflict_states: BTreeMap<RelPath, ConflictState>,
    /// Paths with new events, which the next update must recompute.
    pub(super) dirty: Vec<RelPath>,
    pub(super) changed: Vec<RelPath>,
}

/// The state of a path that has events, children or a conflict copy.
#[derive(Clone, Debug, Default)]
pub(super) struct PathState {
    /// Indices into `Tree::records` of this path's live events. An event is live until another event replaces it, and also while it is kept
    /// as a conflict copy.
    pub(super) live_events: EventNumbers,
    /// Number of direct children in the tree.
    pub(super) children: u32,
    pub(super) occupant: Occupant,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Occupant {
    #[default]
    Nothing,
    /// The path is a directory only because it has children.
    ImplicitDirectory,
    Event(u32),
}

/// Extra state for a path that is involved in a conflict. The path either has conflict copies, or is the name of a conflict copy.
#[derive(Clone, Debug, Default)]
pub(super) struct ConflictState {
    /// Events from other paths that lost a conflict there, and whose conflict copies should be named with this path.
    pub(super) incoming_copies: BTreeSet<u32>,
    /// Events that could not have this path, each with the path of its conflict copy. There are two cases: the event lost a conflict at
    /// this path, or its conflict copy (see `incoming_copies`) found this path occupied and needed a longer name.
    pub(super) outgoing_copies: BTreeSet<(u32, RelPath)>,
    /// Events that lost a conflict at this path, and whose conflict copies a user has since edited or deleted.
    pub(super) resolved_events: BTreeSet<u32>,
}

impl Tree {
    pub fn at(&self, path: &RelPath) -> Option<&Node> {
        self.node(self.path_states.get(path)?)
    }

    /// Returns an equal path that shares its memory with the tree, if possible.
    pub(crate) fn shared_path(&self, path: RelPath) -> RelPath {
        self.path_states.get_key_value(&path).map_or(path, |(own, _)| own.clone())
    }

    /// Returns the events that the next change of `path` will replace, sorted by id. The result includes delete events.
    pub fn heads(&self, path: &RelPath) -> Vec<EventId> {
        self.path_states.get(path).map_or_default(|place| self.heads_in(path, place))
    }

    fn heads_in(&self, path: &RelPath, place: &PathState) -> Vec<EventId> {
        // A path with children is always a directory, so a file at the same path appears as a conflict copy. Leave out that file's event,
        // because a change to the directory must not replace it.
        let is_own = |number: &u32| {
            let record = &self.records[*number];
            record.status == EventStatus::Head
                && (place.occupant != Occupant::ImplicitDirectory || record.node.is_none())
        };
        let is_here =
            |copy: &u32| matches!(place.occupant, Occupant::Event(shown) if self.records.are_alike(shown, *copy));
        let incoming =
            self.conflict_states.get(path).into_iter().flat_map(|conflict| &conflict.incoming_copies).copied();
        let heads = place.live_events.iter().copied().filter(is_own).chain(incoming.filter(is_here));
        let numbers: EventNumbers = heads.collect(); // the index keeps the result, so it must have no spare capacity
        let mut heads: Vec<_> = numbers.iter().map(|number| self.records[*number].id).collect();
        heads.sort_unstable();
        heads.dedup();

        heads
    }

    /// Returns true if `path` has this entry and these heads.
    pub(crate) fn has(&self, path: &RelPath, entry: &Entry, heads: &[EventId]) -> bool {
        self.path_states.get(path).is_some_and(|place| {
            self.node(place).is_some_and(|node| node.entry == *entry) && self.heads_in(path, place) == heads
        })
    }

    /// Returns true if the entry at `path` is that of this event.
    pub(crate) fn shows(&self, path: &RelPath, id: &EventId) -> bool {
        let occupant = self.path_states.get(path).map(|place| place.occupant);
        matches!(occupant, Some(Occupant::Event(number)) if self.records[number].id == *id)
    }

    /// Returns all entries in path order.
    pub fn iter(&self) -> impl Iterator<Item = (&RelPath, &Node)> {
        self.path_states.iter().filter_map(|(path, place)| Some((path, self.node(place)?)))
    }

    /// Returns all descendants of `directory` in path order.
    pub fn below(&self, directory: &RelPath) -> impl Iterator<Item = (&RelPath, &Node)> {
        self.path_states.below(directory).filter_map(|(path, place)| Some((path, self.node(place)?)))
    }

    /// Returns the path of each conflict copy, together with the path of its original.
    pub fn conflicts(&self) -> impl Iterator<Item = (&RelPath, &RelPath)> {
        self.conflict_states.keys().filter_map(|path| Some((path, self.at(path)?.copy_of.as_ref()?)))
    }

    fn node(&self, place: &PathState) -> Option<&Node> {
        match place.occupant {
            Occupant::Nothing => None,
            Occupant::ImplicitDirectory => Some(&IMPLICIT_DIRECTORY),
            Occupant::Event(number) => self.records[number].node.as_ref(),
        }
    }
}
