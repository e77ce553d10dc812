//! The history of the store: its latest changes, each with the record that it replaced. Watchers and reads of the past both use it.
//!
//! Its floor is replicated. The steps below the floor are trimmed, and each node frees them when its [readers](super::holds) are done.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;

use super::command::Versioned;
use super::leases::LeaseId;
use super::record::Record;
use crate::memory::MAX_HISTORY_BYTES;
use crate::mutant;

/// Memory of a step beyond its key and values. All nodes must trim alike, so this number is part of the data format.
const STEP_MEMORY: usize = 256;
/// Number of steps in a segment. A clone of the history shares the segments, and a change copies at most the first and the last one.
const SEGMENT: u64 = 256;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Change {
    /// Version of the store after this change.
    pub version: u64,
    pub key: Bytes,
    /// The new value, or `None` if the key was deleted.
    pub value: Option<Bytes>,
}

impl Change {
    /// Returns the combined length of the key and the value.
    pub fn size(&self) -> usize {
        self.key.len() + self.value.as_ref().map_or(0, Bytes::len)
    }
}

/// The number of a step in this node's history. It starts at 1, so 0 precedes all steps.
pub(super) type Position = u64;

/// A change, with the records before and after it.
#[doc(hidden)]
#[derive(Clone, Debug)]
pub struct Step {
    change: Change,
    created: u64,
    writes: u64,
    lease: Option<LeaseId>,
    previous: Option<Record>,
    /// The previous step of the same key, which may have been trimmed.
    pub(super) earlier: Position,
}

impl Step {
    pub(super) fn new(
        version: u64,
        key: Bytes,
        record: Option<Record>,
        previous: Option<Record>,
        earlier: Position,
    ) -> Self {
        let (created, writes, lease) = record.as_ref().map_or((0, 0, None), |new| (new.created, new.writes, new.lease));
        let change = Change { version, key, value: record.map(|record| record.current.value) };
        Self { change, created, writes, lease, previous, earlier }
    }

    pub const fn change(&self) -> &Change {
        &self.change
    }

    /// Returns the new record, or `None` if the key was deleted.
    pub fn record(&self) -> Option<Record> {
        let current = Versioned { value: self.change.value.clone()?, version: self.change.version };
        Some(Record { current, created: self.created, writes: self.writes, lease: self.lease })
    }

    pub const fn lease(&self) -> Option<LeaseId> {
        self.lease
    }

    pub const fn previous(&self) -> Option<&Record> {
        self.previous.as_ref()
    }

    fn memory(&self) -> u64 {
        (STEP_MEMORY + self.change.size() + self.previous().map_or(0, |old| old.current.value.len())) as u64
    }
}

/// Ignores `earlier`, because each node numbers its steps itself.
impl PartialEq for Step {
    fn eq(&self, other: &Self) -> bool {
        (&self.change, self.record(), &self.previous) == (&other.change, other.record(), &other.previous)
    }
}

/// The latest changes, limited in memory. A version is kept or dropped whole, and the newest one is always kept.
#[derive(Clone, Debug)]
pub struct Changes {
    /// A segment ends before each position that is a multiple of `SEGMENT`.
    segments: VecDeque<Arc<VecDeque<Step>>>,
    first: Position,
    /// The first step that is not trimmed.
    floor: Position,
    end: Position,
    /// The memory of the steps from the floor on, and that of the others.
    memory: u64,
    trimmed_memory: u64,
    /// The history has the changes after this version. The floor follows it step by step.
    base_version: u64,
    /// No step after this version is freed.
    kept_version: u64,
    latest: u64,
}

/// Error returned if the requested changes have already been discarded.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("changes before version {oldest} are not stored. Read the keys again, and watch from there")]
pub struct Gone {
    /// The oldest version whose change can still be requested.
    pub oldest: u64,
}

impl Default for Changes {
    fn default() -> Self {
        Self::starting_after(0)
    }
}

impl Changes {
    /// Creates an empty list for a store that is at `version`.
    pub const fn starting_after(version: u64) -> Self {
        Self {
            segments: VecDeque::new(),
            first: 1,
            floor: 1,
            end: 1,
            memory: 0,
            trimmed_memory: 0,
            base_version: version,
            kept_version: version,
            latest: version,
        }
    }

    /// Appends a change, which must have the latest or the next version. Discards the oldest changes if the list exceeds its limit.
    pub fn push(&mut self, Change { version, key, value }: Change) {
        assert!(matches!(version.checked_sub(self.latest), Some(0 | 1)), "versions have no gaps");
        self.push_step(Step::new(version, key, value.map(|value| Versioned { value, version }.into()), None, 0));
        while self.trim_step(MAX_HISTORY_BYTES).is_some() {}
        while self.free_step().is_some() {}
    }

    pub(super) fn push_step(&mut self, step: Step) {
        if self.end.is_multiple_of(SEGMENT) || self.segments.is_empty() {
            self.segments.push_back(Arc::default());
        }
        (self.end, self.latest, self.memory) = (self.end + 1, step.change.version, self.memory + step.memory());
        Arc::make_mut(self.segments.back_mut().expect("a segment has room")).push_back(step);
    }

    /// Returns true if the step at the floor must be trimmed, given the `limit` of the history.
    pub(super) fn must_trim(&self, limit: u64) -> bool {
        self.get(self.floor).map(|step| step.change.version).is_some_and(|oldest| {
            oldest <= self.base_version
                || self.memory > limit && (oldest < self.latest || mutant!("history_drops_newest"))
        })
    }

    /// Moves the floor past one step if that is due, and returns the step.
    pub(super) fn trim_step(&mut self, limit: u64) -> Option<&Step> {
        let step = self.get(self.floor).filter(|_| self.must_trim(limit))?;
        let (version, memory) = (step.change.version, step.memory());
        self.trim_through(if mutant!("history_splits_version") { version - 1 } else { version });
        self.floor += 1;
        self.memory -= memory;
        self.trimmed_memory += memory;
        self.get(self.floor - 1)
    }

    /// Ends the history after `version`. [`Self::trim_step`] then passes the steps up to there.
    pub(super) fn trim_through(&mut self, version: u64) {
        self.base_version = self.base_version.max(version);
    }

    /// Returns the version of the step that can be freed next. There is none while the floor moves.
    pub(super) fn next_to_free(&self) -> Option<u64> {
        let is_ready = self.first < self.floor && !self.must_trim(u64::MAX);
        is_ready.then(|| self.get(self.first).map(|step| step.change.version))?
    }

    /// Removes the oldest step if it is trimmed.
    pub(super) fn free_step(&mut self) -> Option<(Position, Step)> {
        let segment = self.segments.front_mut().filter(|_| self.first < self.floor)?;
        let step = Arc::make_mut(segment).pop_front()?;
        self.segments.pop_front_if(|segment| segment.is_empty());
        self.first += 1;
        self.trimmed_memory -= step.memory();
        self.kept_version = self.kept_version.max(step.change.version.min(self.base_version));
        Some((self.first - 1, step))
    }

    /// Trims all steps at once, and lets no reader cross `version`.
    pub(super) fn cut_at(&mut self, version: u64) {
        self.trim_through(version);
        self.trimmed_memory += std::mem::take(&mut self.memory);
        (self.floor, self.kept_version) = (self.end, self.base_version);
    }

    /// Drops the segments that end before `position`. Afterwards, only [`Self::get`] is valid.
    pub(super) fn release_before(&mut self, position: Position) {
        while self.first / SEGMENT < position / SEGMENT {
            self.segments.pop_front();
            self.first = (self.first / SEGMENT + 1) * SEGMENT;
        }
    }

    /// Records that the store has reached `version` without a change.
    pub(super) const fn skip_to(&mut self, version: u64) {
        self.latest = version;
    }

    pub(super) fn get(&self, position: Position) -> Option<&Step> {
        let offset = position.checked_sub(self.first.max(position / SEGMENT * SEGMENT))?;
        self.segments.get((position / SEGMENT - self.first / SEGMENT) as usize)?.get(offset as usize)
    }

    /// Returns the position of the first step after `version`.
    pub(super) fn position_after(&self, version: u64) -> Position {
        if version >= self.latest {
            return self.end;
        }
        // Most versions have one step, so this guess usually saves a search through cold memory.
        let guess = self.end.saturating_sub(self.latest - version);
        let is_after = |position| self.get(position).map(|step| step.change.version > version);
        if is_after(guess) == Some(true) && is_after(guess - 1) == Some(false) {
            return guess;
        }
        let (mut low, mut high) = (self.first, self.end);
        while low < high {
            let middle = low + (high - low) / 2;
            if is_after(middle) == Some(false) {
                low = middle + 1;
            } else {
                high = middle;
            }
        }
        low
    }

    /// Returns the position of the next step.
    pub(super) const fn end(&self) -> Position {
        self.end
    }

    /// All changes after this version are stored.
    #[doc(hidden)]
    pub const fn base_version(&self) -> u64 {
        self.base_version
    }

    #[doc(hidden)]
    pub const fn memory(&self) -> u64 {
        self.memory
    }

    /// Like [`Self::base_version`], with the trimmed steps that this node still has.
    #[doc(hidden)]
    pub const fn kept_version(&self) -> u64 {
        self.kept_version
    }

    /// Returns the memory of the trimmed steps that this node still has.
    #[doc(hidden)]
    pub const fn trimmed_memory(&self) -> u64 {
        self.trimmed_memory
    }

    /// Returns the error for a reader that is too far behind.
    #[doc(hidden)]
    pub const fn gone(&self) -> Gone {
        Gone { oldest: self.base_version + 1 }
    }

    /// Returns the version of the latest change.
    pub fn latest(&self) -> u64 {
        self.latest
    }

    /// Returns the changes since the given version, oldest first. The result is empty if this node has not reached that version yet.
    pub fn after(&self, after: u64) -> Result<impl Iterator<Item = &Change>, Gone> {
        Ok(self.steps_after(after)?.map(Step::change))
    }

    /// Like [`Self::after`], with the records.
    #[doc(hidden)]
    pub fn steps_after(&self, after: u64) -> Result<impl Iterator<Item = &Step>, Gone> {
        if after < self.base_version { Err(self.gone()) } else { self.steps_from(after, 0) }
    }

    /// Like [`Self::steps_after`], without the first `skip` steps. It also reads the trimmed steps that this node still has.
    #[doc(hidden)]
    pub fn steps_from(&self, after: u64, skip: u64) -> Result<impl Iterator<Item = &Step>, Gone> {
        if after < self.kept_version {
            return Err(self.gone());
        }
        Ok((self.position_after(after) + skip..self.end).map_while(|position| self.get(position)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The number of changes of `change` with a key of one byte that fit into the limit.
    const MAX_CHANGES: usize = MAX_HISTORY_BYTES as usize / (STEP_MEMORY + 2);

    fn change(version: u64, key: &'static str) -> Change {
        Change { version, key: Bytes::from_static(key.as_bytes()), value: Some(Bytes::from_static(b"v")) }
    }

    fn versions(changes: &Changes, after: u64) -> Result<Vec<u64>, Gone> {
        changes.after(after).map(|changes| changes.map(|change| change.version).collect())
    }

    #[test]
    fn reading_fails_if_changes_were_already_discarded() {
        let mut changes = Changes::starting_after(5);
        assert_eq!(versions(&changes, 4), Err(Gone { oldest: 6 }));
        assert_eq!(versions(&changes, 5), Ok(vec![]));
        for version in 6..=6 + MAX_CHANGES as u64 {
            changes.push(change(version, "k"));
        }
        assert_eq!(versions(&changes, 5), Err(Gone { oldest: 7 }));
        assert_eq!(versions(&changes, 6).unwrap().len(), MAX_CHANGES);
        assert_eq!(
            versions(&changes, MAX_CHANGES as u64 + 4),
            Ok(vec![MAX_CHANGES as u64 + 5, MAX_CHANGES as u64 + 6])
        );
    }

    #[test]
    fn oldest_changes_are_dropped_at_byte_limit() {
        let mut changes = Changes::default();
        let value = Bytes::from(vec![0; MAX_HISTORY_BYTES as usize / 2]);
        for version in 1..=3 {
            changes.push(Change { version, key: Bytes::from_static(b"k"), value: Some(value.clone()) });
        }
        assert_eq!(versions(&changes, 1), Err(Gone { oldest: 3 }));
        let huge = Bytes::from(vec![0; MAX_HISTORY_BYTES as usize * 2]);
        changes.push(Change { version: 4, key: Bytes::from_static(b"k"), value: Some(huge) });
        assert_eq!(versions(&changes, 3), Ok(vec![4]));
    }

    #[test]
    fn no_changes_are_returned_for_future_version() {
        assert_eq!(versions(&Changes::default(), 7), Ok(vec![]));
    }
}
