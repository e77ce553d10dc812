//! Drops the events that do not shape the tree from memory, and loads them from the log again.
//!
//! An *unloaded* event keeps its number, the numbers of the events that it replaces, and four bytes of its id. Queries do not see it, so
//! the caller first recalls the events that a query or a new batch may need.

use std::collections::BTreeSet;

use bytes::Bytes;
use thiserror::Error;

use super::batch::Batch;
use super::entry::Entry;
use super::event::Event;
use super::history::{Branch, History, id_prefix};
use super::id::{EventId, WallTime};
use super::path::RelPath;
use super::record::{EventStatus, Record};
use super::tree::Occupant;

/// Selects the events to load.
#[derive(Clone, Copy)]
pub(crate) enum Recall<'a> {
    All,
    Ids(&'a [EventId]),
    /// These events, and all that they replace, directly or indirectly.
    Ancestors(&'a [EventId]),
    /// The heads of the paths with conflict copies, and their ancestors.
    Conflicts,
    /// The heads of these paths.
    Heads(&'a [RelPath]),
    /// The heads of the paths that `take_changed` would return, except for this many that are done.
    ChangedHeads(usize),
    /// The events that are needed to check and to add this batch.
    For(&'a Batch),
}

#[derive(Clone, Copy, Debug, Error)]
#[error("the event log has changed since it was read")]
pub(crate) struct WrongLog;

impl History {
    /// Returns the number of events in memory.
    pub(crate) const fn loaded(&self) -> usize {
        self.tree.records.loaded()
    }

    pub(crate) fn is_whole(&self) -> bool {
        self.loaded() == self.count()
    }

    /// Returns the argument for a `Recall::ChangedHeads` that covers only later changes.
    pub(crate) const fn changes(&self) -> usize {
        self.tree.changed.len()
    }

    /// Returns the prefix of the content id and the modification time of all versions, loaded or not, sorted.
    pub(crate) fn version_times(&self) -> Vec<(u64, WallTime)> {
        let mut times = self.unloaded_versions.clone();
        times.extend(self.tree.records.iter().filter_map(version_time));
        times.sort_unstable();
        times
    }

    /// Unloads the replaced events, and the deletions of the paths that are neither in the tree nor `in_use`. Keeps the `pinned` events.
    pub(crate) fn unload<'a>(&mut self, pinned: impl Iterator<Item = &'a EventId>, in_use: impl Fn(&RelPath) -> bool) {
        let tree = &self.tree;
        let is_vacant = |path| {
            tree.path_states[path].occupant == Occupant::Nothing
                && !tree.conflict_states.contains_key(path)
                && !in_use(path)
        };
        let mut goes = vec![false; self.count()];
        for (number, record) in tree.records.numbered() {
            goes[number as usize] =
                record.status == EventStatus::Replaced || (record.node.is_none() && is_vacant(&record.path));
        }

        let resolved = tree.conflict_states.values().flat_map(|conflict| &conflict.resolved_events).copied();
        let landmarks = self.branches.iter().flat_map(Branch::landmarks);
        let needed = resolved.chain(landmarks).chain(self.needed_to_forget()).chain(self.candidates(Recall::Conflicts));
        for number in pinned.filter_map(|id| self.number(id)).chain(needed) {
            goes[number as usize] = false;
        }
        let mut tombstones: Vec<_> =
            self.tombstones.iter().filter(|(_, number)| tree.records.get(*number).is_none()).collect();
        for (number, _) in (0..).zip(goes).filter(|(_, goes)| *goes) {
            let record = self.tree.records.unload(number).expect("only loaded events are selected");
            self.unloaded_versions.extend(version_time(&record));
            if record.status != EventStatus::Replaced {
                tombstones.push((path_key(&record.path), number));
                let place = self.tree.path_states.get_mut(&record.path).expect("a live event has a place");
                place.live_events.remove(number);
                if place.live_events.is_empty() {
                    self.tree.path_states.remove(&record.path);
                }
            }
        }
        (self.tombstones, self.ids) = (tombstones.into_iter().collect(), self.ids.iter().collect());
        self.unloaded_versions.sort();
        self.unloaded_versions.dedup();
        self.unloaded_versions.shrink_to_fit();
    }

    /// Returns the events that [`Self::forgotten`] reads.
    fn needed_to_forget(&self) -> BTreeSet<u32> {
        let records = &self.tree.records;
        let named = || self.forgets.iter().flat_map(|forget| records.replaces(*forget)).copied();
        let contents: BTreeSet<_> = named().filter_map(|number| records[number].content()).collect();
        let has_one =
            |number: &u32| records.get(*number).and_then(Record::content).is_some_and(|it| contents.contains(&it));
        let loaded = records.numbered().map(|(number, _)| number);
        let others = loaded.filter(|number| has_one(number) || records.replaces(*number).iter().any(has_one));
        others.chain(named()).chain(self.forgets.iter().copied()).collect()
    }

    /// Loads the selected events. `read` returns the text of the batch with a number.
    pub(crate) fn recall<E: From<WrongLog>>(
        &mut self,
        which: Recall<'_>,
        read: impl FnMut(usize) -> Result<Bytes, E>,
    ) -> Result<(), E> {
        if self.is_whole() {
            return Ok(());
        }
        let mut numbers = self.candidates(which);
        numbers.retain(|number| self.tree.records.get(*number).is_none());
        numbers.sort_unstable();
        numbers.dedup();
        self.read_events(&numbers, read, |history, number, event| {
            let is_head = history.tombstones.contains(path_key(&event.change.path), number);
            history
                .tree
                .load(number, Record::new(event, if is_head { EventStatus::Head } else { EventStatus::Replaced }));
        })
    }

    /// Returns the selected events, and a few others with the same short key.
    fn candidates(&self, which: Recall<'_>) -> Vec<u32> {
        let with_id = |id| self.ids.at(id_prefix(id));
        match which {
            Recall::All => (0..self.count() as u32).collect(),
            Recall::Ids(ids) => ids.iter().flat_map(with_id).collect(),
            Recall::Ancestors(ids) => {
                let mut open = self.candidates(Recall::Ids(ids));
                let mut seen = BTreeSet::new();
                while let Some(number) = open.pop() {
                    if seen.insert(number) {
                        open.extend(self.tree.records.replaces(number));
                    }
                }
                seen.into_iter().collect()
            }
            Recall::Conflicts => {
                let heads: Vec<_> = self.tree.conflicts().flat_map(|(_, of)| self.tree.heads(of)).collect();
                self.candidates(Recall::Ancestors(&heads))
            }
            Recall::Heads(paths) => paths.iter().flat_map(|path| self.tombstones.at(path_key(path))).collect(),
            Recall::ChangedHeads(done) => self.candidates(Recall::Heads(&self.tree.changed[done..])),
            // Any old version may have a content that is to be forgotten.
            Recall::For(batch) if batch.events.iter().any(|event| event.change.forgets) => self.candidates(Recall::All),
            Recall::For(batch) => {
                let ids = batch.events.iter().flat_map(|event| event.change.replaces.iter().chain([&event.id]));
                ids.chain(&batch.events[0].prev).flat_map(with_id).collect()
            }
        }
    }

    /// Parses the events with these sorted numbers, and passes them to `take`.
    pub(super) fn read_events<E: From<WrongLog>>(
        &mut self,
        mut numbers: &[u32],
        mut read: impl FnMut(usize) -> Result<Bytes, E>,
        mut take: impl FnMut(&mut Self, u32, Event),
    ) -> Result<(), E> {
        while let Some(first) = numbers.first() {
            let batch = self.batch_of(*first);
            let text = read(batch)?;
            let (last, _) = self.batches[batch];
            let starts: Vec<_> = [0].into_iter().chain(memchr::memchr_iter(b'\n', &text).map(|end| end + 1)).collect();
            let (here, rest) = numbers.split_at(numbers.partition_point(|number| *number <= last));
            for number in here {
                // Count back from the seal, because a batch can start with events that an earlier batch also has.
                let line = starts.windows(2).nth_back((last - number) as usize + 1).ok_or(WrongLog)?;
                let event = Event::read(&text[line[0]..line[1] - 1]).ok();
                let event = event.filter(|event| self.ids.contains(id_prefix(&event.id), *number)).ok_or(WrongLog)?;
                take(self, *number, event);
            }
            numbers = rest;
        }
        Ok(())
    }
}

fn path_key(path: &RelPath) -> u32 {
    crc32c::crc32c(path.as_bytes())
}

fn version_time(record: &Record) -> Option<(u64, WallTime)> {
    let Entry::File { content, mtime, .. } = record.node.as_ref()?.entry else { return None };
    Some((content.prefix(), mtime))
}
