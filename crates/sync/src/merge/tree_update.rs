//! Updates the merged directory tree after new events have been added.
//!
//! The entry at a path depends on three inputs: the events of the path, whether the path has children, and any conflict copies that would
//! get this path. After a change, the update recomputes the path and its dependants. The dependants of a path are its parent and each of
//! its conflict copies that appears or disappears.
//!
//! The update terminates, because each step leads either to a parent, which is closer to the root, or to a conflict copy, which has a
//! longer name. The result does not depend on the order of the events.

use std::collections::BTreeSet;
use std::mem;

use netbelt_wire::mutant;

use super::copy_name;
use super::path::RelPath;
use super::record::{EventStatus, Record, Records};
use super::tree::{ConflictState, Occupant, PathState, Tree};

/// Events that become conflict copies, each with the path of its copy.
type ConflictCopies = BTreeSet<(u32, RelPath)>;

impl Tree {
    /// Adds an event. The events that it replaces must already be known. The tree shows the result only after [`Self::update`].
    pub(super) fn add(&mut self, record: Record, replaces: &[u32]) {
        let number = self.records.push(replaces);
        self.load(number, record);
        let path = self.records[number].path.clone();
        self.dirty.push(path.clone());
        let here = replaces.iter().copied().filter(|other| self.records[*other].path == path);
        let base = here.max_by_key(|other| self.records.rank(*other));
        for other in replaces.iter().copied() {
            let record = &self.records[other];
            let is_here = record.path == path;
            let lost_conflict = record.node.is_some() && base.is_some_and(|base| !self.records.are_alike(base, other));
            let is_kept = is_here && lost_conflict && !mutant!("merge_forgets_copies_when_edited");
            let status = if is_kept { EventStatus::ConflictCopy } else { EventStatus::Replaced };
            if !is_here {
                self.conflict_states.entry(record.path.clone()).or_default().resolved_events.insert(other);
                self.dirty.push(record.path.clone());
            }
            if status == EventStatus::Replaced && record.status != EventStatus::Replaced {
                self.path_states.get_mut(&record.path).expect("an event has a place").live_events.remove(other);
            }
            self.records[other].status = status.max(record.status);
        }
    }

    /// Puts the record of an event into memory.
    pub(super) fn load(&mut self, number: u32, mut record: Record) {
        if record.status != EventStatus::Replaced {
            let (path, place) = self.path_states.get_or_insert_with(record.path, PathState::default);
            record.path = path.clone();
            place.live_events.push(number);
        }
        self.records.load(number, record);
    }

    /// Recomputes the paths that have new events, and all paths that depend on them. One call handles any number of new events.
    pub(super) fn update(&mut self) {
        let mut dirty = mem::take(&mut self.dirty);
        dirty.sort();
        dirty.dedup();
        while let Some(path) = dirty.pop() {
            let Some(place) = self.path_states.get_mut(&path) else { continue };
            let conflict = self.conflict_states.get(&path);
            let (shown, copies) = resolve(&self.records, &path, place, conflict);
            let was_there = mem::replace(&mut place.occupant, shown) != Occupant::Nothing;
            let is_there = shown != Occupant::Nothing;
            let is_idle = !is_there && place.live_events.is_empty() && conflict.is_none();
            if conflict.is_some() || !copies.is_empty() {
                self.update_copies(&path, &copies, &mut dirty);
            }
            if is_idle {
                self.path_states.remove(&path);
            }
            if let Some(parent) = path.parent().filter(|parent| was_there != is_there && !parent.is_root()) {
                let (_, place) = self.path_states.get_or_insert_with(parent.clone(), PathState::default);
                place.children = if is_there { place.children + 1 } else { place.children - 1 };
                if place.children == u32::from(is_there) {
                    dirty.push(parent); // the parent got its first child or lost its last child
                }
            }
            self.changed.push(path);
        }
    }

    /// Replaces the conflict copies of `path` with `copies`. Adds each path that gains or loses a copy to `dirty`.
    fn update_copies(&mut self, path: &RelPath, copies: &ConflictCopies, dirty: &mut Vec<RelPath>) {
        for own in self.path_states[path].live_events.iter() {
            let is_copy = copies.range((*own, RelPath::root())..).next().is_some_and(|(number, _)| number == own);
            let node = self.records[*own].node.as_mut();
            if let Some(node) = node {
                node.copy_of = is_copy.then(|| path.clone());
            }
        }
        let conflict = self.conflict_states.entry(path.clone()).or_default();
        let before = mem::replace(&mut conflict.outgoing_copies, copies.clone());
        for (number, place) in before.difference(copies) {
            self.conflict_states.get_mut(place).expect("it wanted to be there").incoming_copies.remove(number);
            dirty.push(place.clone());
        }
        for (number, place) in copies.difference(&before) {
            self.conflict_states.entry(place.clone()).or_default().incoming_copies.insert(*number);
            self.path_states.get_or_insert_with(place.clone(), PathState::default);
            dirty.push(place.clone());
        }
        let conflict = &self.conflict_states[path];
        if copies.is_empty() && conflict.incoming_copies.is_empty() && conflict.resolved_events.is_empty() {
            self.conflict_states.remove(path);
        }
    }
}

/// Returns the entry that wins `path`, and the events that become conflict copies.
fn resolve(
    records: &Records,
    path: &RelPath,
    place: &PathState,
    conflict: Option<&ConflictState>,
) -> (Occupant, ConflictCopies) {
    let incoming = || conflict.into_iter().flat_map(|conflict| conflict.incoming_copies.iter().copied());
    let heads = place.live_events.iter().copied().filter(|own| records[*own].status == EventStatus::Head);
    let best = heads.max_by_key(|head| records.rank(*head));
    let shown = match best.map(|best| (best, &records[best].node)) {
        Some((best, Some(node))) if place.children == 0 || node.entry.is_directory() => Occupant::Event(best),
        _ if place.children > 0 => Occupant::ImplicitDirectory,
        _ => incoming().max_by_key(|guest| records.rank(*guest)).map_or(Occupant::Nothing, Occupant::Event),
    };

    let mut copies = ConflictCopies::new();
    let is_shown = |number: u32| matches!(shown, Occupant::Event(shown) if records.are_alike(shown, number));
    let digest = |number: u32| copy_name::digest(&records[number].node.as_ref()?.entry);
    // Concurrent edits with identical content share one conflict copy. Deleting or editing that copy resolves the conflict for all these
    // edits. The copy is then never recreated, even if another identical edit arrives later.
    let is_resolved = |own: u32| {
        let is_same = |other: &u32| records.replaces(own) == records.replaces(*other) && digest(own) == digest(*other);
        conflict.is_some_and(|conflict| conflict.resolved_events.iter().any(is_same))
    };
    let needs_copy =
        |own: &u32| (records[*own].status == EventStatus::ConflictCopy || !is_shown(*own)) && !is_resolved(*own);
    let losers = place.live_events.iter().copied().filter(|own| needs_copy(own) && !mutant!("merge_loser_not_kept"));
    let mut losers: Vec<_> = losers.filter_map(|own| Some((digest(own)?, records.rank(own), own))).collect();
    losers.sort_unstable();
    // Events with the same content share one copy, which is named after the device of the oldest event.
    for alike in losers.chunk_by(|(a, ..), (b, ..)| a == b) {
        let (digest, _, first) = &alike[0];
        if let Some(to) = copy_name::of(path, digest, records[*first].device) {
            copies.extend(alike.iter().map(|(.., own)| (*own, to.clone())));
        }
    }
    for guest in incoming().filter(|guest| !is_shown(*guest)) {
        if let Some(to) = digest(guest).and_then(|digest| copy_name::longer(path, &digest)) {
            copies.insert((guest, to));
        }
    }
    (shown, copies)
}
