//! Sorts results into the submission order of their jobs.

use std::collections::BTreeMap;

/// Buffers each result until all earlier results have been taken. Jobs are numbered consecutively, starting at 1.
#[derive(Debug)]
pub struct Reorder<T> {
    pending: BTreeMap<u64, T>,
    next: u64,
}

impl<T> Default for Reorder<T> {
    fn default() -> Self {
        Self { pending: BTreeMap::new(), next: 1 }
    }
}

impl<T> Reorder<T> {
    pub fn put(&mut self, number: u64, result: T) {
        let twice = self.pending.insert(number, result);
        assert!(number >= self.next && twice.is_none(), "job {number} was done twice");
    }

    /// Removes and returns the next result in order, or returns `None` if that result has not arrived yet.
    pub fn take_next(&mut self) -> Option<T> {
        let result = self.pending.remove(&self.next)?;
        self.next += 1;
        Some(result)
    }

    /// Removes and returns the earliest buffered result, skipping any missing results before it.
    pub fn skip(&mut self) -> Option<T> {
        let (number, result) = self.pending.pop_first()?;
        self.next = number + 1;
        Some(result)
    }
}
