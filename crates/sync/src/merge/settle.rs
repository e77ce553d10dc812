//! Updates the tree after new events.
//!
//! The entry at a path depends on three inputs: the events of the path, whether the path has children, and the conflict copies that are
//! named like the path. After a change, the update recomputes the path and all paths that depend on it. These are the parent, and the paths
//! of conflict copies that appear or disappear.
//!
//! The update terminates, because the names of copies only get longer and parents only get closer to the root. The result does not depend
//! on the order of the events.

use std::collections::BTreeSet;
use std::mem;

use super::copy_name;
use super::path::RelPath;
use super::record::{Fate, Record, Records};
use super::tree::{Crowd, Place, Shown, Tree};
use netbelt_machines::mutant;

/// Events that become conflict copies, each with the path of its copy.
type Away = BTreeSet<(u32, RelPath)>;

impl Tree {
    /// Adds an event. The events that it replaces must already be known. The tree shows the result only after [`Self::update`].
    pub(super) fn add(&mut self, mut record: Record) {
        record.path = match self.places.get_key_value(&record.path) {
            Some((path, _)) => path.clone(),
            None => record.path.copied_to(&mut self.names),
        };
        let (path, replaces) = (record.path.clone(), record.replaces.clone());
        let number = self.records.push(record);

        self.open.insert(path.clone());
        let here = replaces.iter().copied().filter(|other| self.records[*other].path == path);
        let seen = here.max_by_key(|other| self.records.rank(*other));
        for other in replaces.iter().copied() {
            let record = &self.records[other];
            let is_here = record.path == path;
            let stood_beside = record.node.is_some() && seen.is_some_and(|seen| !self.records.are_alike(seen, other));
            let is_kept = is_here && stood_beside && !mutant!("merge_forgets_copies_when_edited");
            let fate = if is_kept { Fate::Aside } else { Fate::Replaced };
            if !is_here {
                self.crowds.entry(record.path.clone()).or_default().settled.insert(other);
                self.open.insert(record.path.clone());
            }
            if fate == Fate::Replaced && record.fate != Fate::Replaced {
                self.places.get_mut(&record.path).expect("an event has a place").own.remove(other);
            }
            self.records[other].fate = fate.max(record.fate);
        }
        self.places.entry(path).or_default().own.push(number);
    }

    /// Recomputes the paths that have new events, and all paths that depend on them. One call handles any number of new events.
    pub(super) fn settle(&mut self) {
        let mut open: Vec<_> = mem::take(&mut self.open).into_iter().collect();
        while let Some(path) = open.pop() {
            let Some(place) = self.places.get_mut(&path) else { continue };
            let crowd = self.crowds.get(&path);
            let (shown, away) = resolve(&self.records, &path, place, crowd);
            let was_there = mem::replace(&mut place.shown, shown) != Shown::Nothing;
            let is_there = shown != Shown::Nothing;
            let is_idle = !is_there && place.own.is_empty() && crowd.is_none();
            if crowd.is_some() || !away.is_empty() {
                self.send_away(&path, &away, &mut open);
            }
            if is_idle {
                self.places.remove(&path);
            }
            if let Some(parent) = path.parent().filter(|parent| was_there != is_there && !parent.is_root()) {
                let place = self.places.entry(parent.clone()).or_default();
                place.below = if is_there { place.below + 1 } else { place.below - 1 };
                if place.below == u32::from(is_there) {
                    open.push(parent); // the parent got its first child or lost its last child
                }
            }
            self.changed.push(path);
        }
    }

    /// Replaces the conflict copies of `path` with `copies`. Adds each path that gains or loses a copy to `dirty`.
    fn send_away(&mut self, path: &RelPath, away: &Away, open: &mut Vec<RelPath>) {
        for own in self.places[path].own.iter() {
            let is_away = away.range((*own, RelPath::root())..).next().is_some_and(|(number, _)| number == own);
            let node = self.records[*own].node.as_mut();
            node.into_iter().for_each(|node| node.copy_of = is_away.then(|| path.clone()));
        }
        let crowd = self.crowds.entry(path.clone()).or_default();
        let before = mem::replace(&mut crowd.away, away.clone());
        for (number, place) in before.difference(away) {
            self.crowds.get_mut(place).expect("it wanted to be there").guests.remove(number);
            open.push(place.clone());
        }
        for (number, place) in away.difference(&before) {
            self.crowds.entry(place.clone()).or_default().guests.insert(*number);
            self.places.entry(place.clone()).or_default();
            open.push(place.clone());
        }
        let crowd = &self.crowds[path];
        if away.is_empty() && crowd.guests.is_empty() && crowd.settled.is_empty() {
            self.crowds.remove(path);
        }
    }
}

/// Returns the entry that wins `path`, and the events that become conflict copies.
fn resolve(records: &Records, path: &RelPath, place: &Place, crowd: Option<&Crowd>) -> (Shown, Away) {
    let guests = || crowd.into_iter().flat_map(|crowd| crowd.guests.iter().copied());
    let heads = place.own.iter().copied().filter(|own| records[*own].fate == Fate::Head);
    let best = heads.max_by_key(|head| records.rank(*head));
    let shown = match best.map(|best| (best, &records[best].node)) {
        Some((best, Some(node))) if place.below == 0 || node.entry.is_directory() => Shown::Event(best),
        _ if place.below > 0 => Shown::Parent,
        _ => guests().max_by_key(|guest| records.rank(*guest)).map_or(Shown::Nothing, Shown::Event),
    };

    let mut away = Away::new();
    let is_shown = |number: u32| matches!(shown, Shown::Event(shown) if records.are_alike(shown, number));
    let digest = |number: u32| copy_name::digest(&records[number].node.as_ref()?.entry);
    // Identical concurrent changes count as one change. Deleting the conflict copy resolves all of them, even if the user knew only one.
    let is_settled = |own: u32| {
        let is_same =
            |other: &u32| *records[own].replaces == *records[*other].replaces && digest(own) == digest(*other);
        crowd.is_some_and(|crowd| crowd.settled.iter().any(is_same))
    };
    let is_beside = |own: &u32| (records[*own].fate == Fate::Aside || !is_shown(*own)) && !is_settled(*own);
    let beside = place.own.iter().copied().filter(|own| is_beside(own) && !mutant!("merge_loser_not_kept"));
    let mut beside: Vec<_> = beside.filter_map(|own| Some((digest(own)?, records.rank(own), own))).collect();
    beside.sort_unstable();
    // Events with the same content share one copy, which is named after the device of the oldest event.
    for alike in beside.chunk_by(|(a, ..), (b, ..)| a == b) {
        let (digest, _, first) = &alike[0];
        if let Some(to) = copy_name::of(path, digest, records[*first].device) {
            away.extend(alike.iter().map(|(.., own)| (*own, to.clone())));
        }
    }
    for guest in guests().filter(|guest| !is_shown(*guest)) {
        if let Some(to) = digest(guest).and_then(|digest| copy_name::longer(path, &digest)) {
            away.insert((guest, to));
        }
    }
    (shown, away)
}
