//! The in-memory log: the entries, and the configurations that they contain.
//!
//! The log starts after a position called the *base*. Entries up to the base have been applied and removed from memory. They are either
//! part of a snapshot or still on disk.

use std::collections::VecDeque;

use netbelt_wire::mutant;

use super::configuration::Configuration;
use super::types::{Entry, Index, Payload, Position, Term};
use crate::memory;

/// Memory of an entry beyond its size: its slot in the queue, and the allocation of its command.
pub(crate) const ENTRY_MEMORY: usize = 128;

/// A log of entries with consecutive indices and terms that never decrease.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Log {
    base: Position,
    entries: VecDeque<Entry>,
    /// Sum of [`Entry::size`] over all entries.
    bytes: usize,
    /// The cluster membership just before the first entry, followed by each membership change in `entries`. Never empty.
    configurations: Vec<(Position, Configuration)>,
}

impl Log {
    /// Creates an empty log that starts after `base`. `configuration` is the membership as of `base`.
    pub fn new(base: Position, configuration: Configuration) -> Self {
        Self { base, entries: VecDeque::new(), bytes: 0, configurations: vec![(base, configuration)] }
    }

    /// Returns the position just before the first entry in memory, or [`Position::ORIGIN`] if nothing has been compacted.
    pub const fn base(&self) -> Position {
        self.base
    }

    /// Returns the index of the first entry in memory.
    pub const fn first_index(&self) -> Index {
        self.base.index.next()
    }

    /// Returns the position of the last entry. If no entry is in memory, returns the position of the last compacted entry.
    pub fn last(&self) -> Position {
        self.entries.back().map_or(self.base, |entry| entry.position)
    }

    pub fn len(&self) -> usize {
        self.entries.len()
    }

    pub const fn bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn memory(&self) -> usize {
        self.bytes + self.entries.len() * ENTRY_MEMORY
    }

    /// Returns the size of the entries after `index`, in a time proportional to their number.
    pub(super) fn bytes_after(&self, index: Index) -> usize {
        self.entries.iter().rev().take_while(|entry| entry.position.index > index).map(Entry::size).sum()
    }

    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    pub fn get(&self, index: Index) -> Option<&Entry> {
        self.entries.get(self.offset(index)?)
    }

    /// Returns the term and index of the entry at `index`. Also works for the last compacted entry.
    pub fn position(&self, index: Index) -> Option<Position> {
        if index == self.base.index { Some(self.base) } else { self.get(index).map(|entry| entry.position) }
    }

    /// Returns true if the log has an entry with this index and term. Logs that share an entry are equal up to that entry (Raft §5.3).
    pub fn contains(&self, position: Position) -> bool {
        self.position(position.index) == Some(position)
    }

    /// Clones consecutive entries, starting at the given index. Stops after the entry that brings the total size to `max_bytes` or more.
    pub fn from(&self, from: Index, max_bytes: usize) -> Vec<Entry> {
        let start = self.offset(from).unwrap_or(usize::MAX);
        let mut bytes = 0;
        let within = self.entries.range(start.min(self.entries.len())..).take_while(|entry| {
            let fits = bytes < max_bytes;
            bytes += entry.size();
            fits
        });
        within.cloned().collect()
    }

    /// Clones the entries with indices in `after + 1..=through`. These entries must not have been compacted.
    pub fn between(&self, after: Index, through: Index) -> Vec<Entry> {
        let place = |index: Index| (index.0 - self.base.index.0) as usize;
        self.entries.range(place(after)..place(through)).cloned().collect()
    }

    /// Appends an entry, which must come right after the last one.
    pub fn push(&mut self, entry: Entry) {
        let last = self.last();
        assert_eq!(entry.position.index, last.index.next(), "the log has no gaps");
        assert!(entry.position.term >= last.term, "terms in a log never decrease");
        if let Payload::Configuration(configuration) = &entry.payload {
            self.configurations.push((entry.position, configuration.clone()));
        }
        self.bytes += entry.size();
        self.entries.push_back(entry);
    }

    /// Removes the entry at `index` and all later entries. That entry must not have been compacted.
    pub fn truncate_from(&mut self, index: Index) {
        let place = self.offset(index).expect("what is gone was applied, hence committed, and stays");
        let removed = self.entries.drain(place.min(self.entries.len())..);
        self.bytes -= removed.map(|entry| entry.size()).sum::<usize>();
        if !mutant!("truncation_keeps_members") {
            self.configurations.retain(|(position, _)| position.index < index);
        }
    }

    /// Removes the entries up to and including `through`. The entries must have been applied.
    pub fn compact(&mut self, through: Index) {
        let Some(base) = self.position(through) else { return };
        let removed = self.entries.drain(..(through.0 - self.base.index.0) as usize);
        self.bytes -= removed.map(|entry| entry.size()).sum::<usize>();
        memory::shrink(&mut self.entries);
        self.base = base;
        let passed = self.configurations.partition_point(|(position, _)| position.index <= through);
        self.configurations.drain(..passed - 1);
    }

    /// Returns the index of the first entry whose term is at least `term`, or the index after the last entry if there is none.
    pub fn first_index_not_before(&self, term: Term) -> Index {
        let place = self.entries.partition_point(|entry| entry.position.term < term) as u64;
        Index(self.base.index.0 + place + 1)
    }

    /// Returns the index of the last entry with this `term`. The result can be the index of the last compacted entry.
    pub fn last_index_of(&self, term: Term) -> Option<Index> {
        let index = self.first_index_not_before(term.next()).prev();
        (self.position(index)?.term == term && index > Index(0)).then_some(index)
    }

    /// Returns the latest configuration, whether or not it is committed (thesis §4.1).
    pub fn configuration(&self) -> &Configuration {
        &self.latest().1
    }

    /// Returns the configuration before the latest one, or `None` if no entry in memory changes the configuration.
    pub fn earlier_configuration(&self) -> Option<&Configuration> {
        let earlier = self.configurations.len().checked_sub(2)?;
        Some(&self.configurations[earlier].1)
    }

    /// Returns the position of the latest configuration entry, which may already have been compacted.
    pub fn configuration_position(&self) -> Position {
        self.latest().0
    }

    /// Returns the configuration in effect at `index`. `index` must not be before the last compacted entry.
    pub fn configuration_at(&self, index: Index) -> &Configuration {
        let known = self.configurations.iter().rev().find(|(position, _)| position.index <= index);
        &known.unwrap_or(&self.configurations[0]).1
    }

    fn latest(&self) -> &(Position, Configuration) {
        self.configurations.last().expect("a log has the configuration of its base")
    }

    /// Converts a log index to an offset into `entries`. The offset may be past the end.
    fn offset(&self, index: Index) -> Option<usize> {
        usize::try_from(index.0.checked_sub(self.base.index.0 + 1)?).ok()
    }
}

#[cfg(test)]
mod tests {
    use netbelt_wire::node_id::NodeId;

    use super::super::Member;
    use super::*;

    fn entry(term: u64, index: u64, payload: Payload) -> Entry {
        Entry { position: Position { term: Term(term), index: Index(index) }, payload }
    }

    fn members(count: usize) -> Configuration {
        (1..=count).map(|number| (NodeId::numbered(number), Member::default())).collect()
    }

    #[test]
    fn compaction_keeps_indices_of_remaining_entries() {
        let mut log = Log::new(Position::ORIGIN, members(1));
        for (term, index) in [(1, 1), (1, 2), (3, 3), (3, 4)] {
            log.push(entry(term, index, Payload::Noop));
        }
        log.compact(Index(3));
        assert_eq!((log.first_index(), log.len(), log.last().index), (Index(4), 1, Index(4)));
        assert_eq!((log.get(Index(3)), log.position(Index(2))), (None, None));
        assert!(log.contains(Position { term: Term(3), index: Index(3) }), "the base is known by its place");
        assert_eq!(log.last_index_of(Term(3)), Some(Index(4)));
        assert_eq!(log.last_index_of(Term(1)), None);
        assert_eq!(log.from(Index(4), 1).len(), 1);
        assert!(log.from(Index(2), 1).is_empty());
        log.compact(Index(2));
        assert_eq!(log.base().index, Index(3), "it never grows back");
        log.truncate_from(Index(4));
        assert_eq!(log.last(), log.base());
    }

    #[test]
    fn truncating_log_undoes_membership_change() {
        let mut log = Log::new(Position::ORIGIN, members(1));
        log.push(entry(1, 1, Payload::Noop));
        log.push(entry(1, 2, Payload::Configuration(members(2))));
        log.push(entry(1, 3, Payload::Configuration(members(3))));
        assert_eq!(log.configuration(), &members(3));
        assert_eq!(log.configuration_at(Index(2)), &members(2));
        log.truncate_from(Index(3));
        assert_eq!((log.configuration(), log.configuration_position().index), (&members(2), Index(2)));
        log.compact(Index(2));
        assert_eq!(log.configuration_at(Index(2)), &members(2));
        log.push(entry(2, 3, Payload::Configuration(members(4))));
        log.truncate_from(Index(3));
        assert_eq!(log.configuration(), &members(2), "the base keeps its own");
    }
}
