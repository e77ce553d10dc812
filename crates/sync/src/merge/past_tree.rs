//! Reconstructs the tree as it was at an earlier point in the history.

use super::entry::Entry;
use super::event::Event;
use super::history::History;
use super::id::{EventId, WallTime};
use super::path::RelPath;
use super::record::{EventStatus, Record};
use super::tree::Tree;

/// A point in the history of a directory. Each variant selects a set of events. The events on which those depend are included too.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Moment {
    /// Includes the events up to this time, by the clocks of their authors.
    At(WallTime),
    /// Includes the given event and all events that arrived at this peer before it. Several events can have the same author and timestamp.
    /// In that case, the last of them to arrive is used instead of the given event.
    After(EventId),
    /// Includes the events that arrived at this peer before this event.
    Before(EventId),
}

impl Tree {
    /// Gives `path` another entry, or none, without an event. Call [`Self::update`] afterwards.
    fn overrule(&mut self, path: &RelPath, entry: Option<Entry>) {
        let Some(last) = self.records.latest_first().next() else { return };
        let node = entry.map(|entry| super::Node { entry, copy_of: None });
        let record = Record { path: path.clone(), node, moved_from: None, status: EventStatus::Head, ..last.clone() };
        let heads: Vec<_> = self.path_states.get(path).iter().flat_map(|it| it.live_events.iter().copied()).collect();
        self.add(record, &heads);
    }

    /// Returns the tree with these entries in place of its own. Only its paths and entries are meaningful.
    pub(crate) fn overruled(mut self, entries: impl IntoIterator<Item = (RelPath, Option<Entry>)>) -> Self {
        for (path, entry) in entries {
            self.overrule(&path, entry);
        }
        self.update();
        self
    }
}

impl History {
    /// Returns the tree as it was at `moment`, or `None` if `moment` names an unknown event.
    pub fn past(&self, moment: Moment) -> Option<Tree> {
        let records = &self.tree().records;
        let mut is_included = match moment {
            Moment::At(time) => records.iter().map(|record| record.time <= time).collect(),
            Moment::After(event) => {
                let number = self.number(&event)?;
                let author = self.author(number);
                let time = records[number].time;
                let is_of_it = |at: &u32| records[*at].time == time && self.author(*at) == author;
                let last = (number..records.len() as u32).rev().find(is_of_it).expect("it is one of them");
                vec![true; last as usize + 1]
            }
            Moment::Before(event) => vec![true; self.number(&event)? as usize],
        };
        // Include the dependencies of each included event. One backward pass is enough, because dependencies have lower numbers.
        for number in (0..is_included.len() as u32).rev() {
            if is_included[number as usize] {
                let before = records.replaces(number).iter().copied().chain(self.previous(number));
                for before in before {
                    is_included[before as usize] = true;
                }
            }
        }
        let mut past = Tree::default();
        let mut numbers = vec![0; is_included.len()];
        for (number, record) in
            records.iter().enumerate().take(is_included.len()).filter(|(number, _)| is_included[*number])
        {
            numbers[number] = past.records.len() as u32;
            let node = record.node.clone().map(|node| super::Node { copy_of: None, ..node });
            let replaces: Vec<_> =
                records.replaces(number as u32).iter().map(|number| numbers[*number as usize]).collect();
            past.add(Record { node, status: EventStatus::Head, ..record.clone() }, &replaces);
        }
        past.update();
        Some(past)
    }

    /// Returns the point in history just before the last change at or below `path`. Consecutive deletions by one author count as one
    /// change, because deleting a directory produces many events. A pause of a minute ends the change.
    pub fn before_last_change(&self, path: &RelPath) -> Option<Moment> {
        let is_there = |record: &&Record| record.path == *path || record.path.is_below(path);
        let mut latest = self.tree().records.latest_first().filter(is_there).map_while(|record| self.get(&record.id));
        let last = latest.next()?;
        let mut next = last.time;
        let is_same = |event: &Event| {
            let is_near = std::mem::replace(&mut next, event.time).0.abs_diff(event.time.0) < 60_000_000_000;
            let are_deletes = event.change.entry.is_none() && last.change.entry.is_none();
            event.author == last.author && ((are_deletes && is_near) || event.time == last.time)
        };
        Some(Moment::Before(latest.take_while(is_same).last().map_or(last.id, |event| event.id)))
    }

    /// Returns the event ids that start with `digits`.
    pub fn beginning_with<'a>(&'a self, digits: &'a str) -> impl Iterator<Item = EventId> + 'a {
        let ids = self.tree().records.iter().map(|record| record.id);
        ids.filter(move |id| id.to_string().starts_with(digits))
    }
}
