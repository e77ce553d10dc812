//! The tree of files that results from a set of events, regardless of their order.
//!
//! The heads of a path are its events that no other event replaces. The head with the highest rank wins the path. A head with another
//! content becomes a conflict copy, which is the *same* event under another name. No peer writes an event for the copy, so all peers have
//! the same copy at once. An edit or deletion of the copy replaces the losing event, which resolves the conflict permanently on all peers.
//!
//! A change of a path replaces all heads of the path, because the user has seen them all. Only the version that the user had *at this path*
//! disappears. The other heads stay as conflict copies until a user deletes the copies.
//!
//! A path with children is always a directory. A file with the same path is a conflict copy for as long as the children exist.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

use bytes::BytesMut;

use super::entry::{Entry, Node};
use super::few::Few;
use super::id::EventId;
use super::path::RelPath;
use super::record::{Fate, Records};

/// The entry for a path that has children, but no directory event of its own. The event is missing, or another event replaced it.
static PARENT: Node = Node { entry: Entry::Directory { mode: 0o755 }, copy_of: None };

/// The entry that each path should have, according to the events.
#[derive(Clone, Debug, Default)]
pub struct Tree {
    pub(super) records: Records,
    pub(super) places: BTreeMap<RelPath, Place>,
    /// Additional state for the paths that are involved in a conflict.
    pub(super) crowds: BTreeMap<RelPath, Crowd>,
    /// Paths with new events, which the next update must recompute.
    pub(super) open: BTreeSet<RelPath>,
    pub(super) changed: Vec<RelPath>,
    /// Shared buffer for the bytes of all paths.
    pub(super) names: BytesMut,
}

/// The state of a path that has events, children or a conflict copy.
#[derive(Clone, Debug, Default)]
pub(super) struct Place {
    /// The events of this path that are heads or conflict copies.
    pub(super) own: Few,
    /// Number of direct children in the tree.
    pub(super) below: u32,
    pub(super) shown: Shown,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Shown {
    #[default]
    Nothing,
    /// The path is a directory only because it has children.
    Parent,
    Event(u32),
}

/// The additional state of a path that has conflict copies, or that is the path of a conflict copy.
#[derive(Clone, Debug, Default)]
pub(super) struct Crowd {
    /// Events of other paths whose conflict copies are named like this path.
    pub(super) guests: BTreeSet<u32>,
    /// Events that lost this path, each with the path of its conflict copy. Includes incoming copies that need a longer name.
    pub(super) away: BTreeSet<(u32, RelPath)>,
    /// Events of this path whose conflict copies a user has edited or deleted.
    pub(super) settled: BTreeSet<u32>,
}

impl Tree {
    pub fn at(&self, path: &RelPath) -> Option<&Node> {
        self.node(self.places.get(path)?)
    }

    /// Returns the events that the next change of `path` replaces, sorted by id. The result includes tombstones.
    pub fn heads(&self, path: &RelPath) -> Vec<EventId> {
        let Some(place) = self.places.get(path) else { return Vec::new() };
        // If an implicit directory has displaced a file, a change of the directory must not replace the event of that file.
        let is_own = |number: &u32| {
            let record = &self.records[*number];
            record.fate == Fate::Head && (place.shown != Shown::Parent || record.node.is_none())
        };
        let is_here = |guest: &u32| matches!(place.shown, Shown::Event(shown) if self.records.are_alike(shown, *guest));
        let guests = self.crowds.get(path).into_iter().flat_map(|crowd| &crowd.guests).copied();
        let heads = place.own.iter().copied().filter(is_own).chain(guests.filter(is_here));
        let mut heads: Vec<_> = heads.map(|number| self.records[number].id).collect();
        heads.sort_unstable();
        heads.dedup();
        heads
    }

    /// Returns all entries in path order.
    pub fn iter(&self) -> impl Iterator<Item = (&RelPath, &Node)> {
        self.places.iter().filter_map(|(path, place)| Some((path, self.node(place)?)))
    }

    /// Returns all descendants of `directory` in path order.
    pub fn below(&self, directory: &RelPath) -> impl Iterator<Item = (&RelPath, &Node)> {
        let after = self.places.range((Bound::Excluded(directory), Bound::Unbounded));
        let below = after.take_while(|(path, _)| path.is_below(directory));
        below.filter_map(|(path, place)| Some((path, self.node(place)?)))
    }

    /// Returns the path of each conflict copy, together with the path of its original.
    pub fn conflicts(&self) -> impl Iterator<Item = (&RelPath, &RelPath)> {
        self.crowds.keys().filter_map(|path| Some((path, self.at(path)?.copy_of.as_ref()?)))
    }

    fn node(&self, place: &Place) -> Option<&Node> {
        match place.shown {
            Shown::Nothing => None,
            Shown::Parent => Some(&PARENT),
            Shown::Event(number) => self.records[number].node.as_ref(),
        }
    }
}
