//! Finds the versions that have changed a span without reading the other steps. Each key leads to its latest step, and each step to the
//! previous one of its key.

use std::collections::BinaryHeap;
use std::ops::RangeInclusive;

use netbelt_wire::mutant;

use super::changes::{Position, Step};
use super::past::latest_steps;
use super::store::Store;
use super::txn::Span;

/// Following a link misses the cache, so it takes about as long as scanning this many steps. A key takes as long as one.
const LINK_WORK: usize = 4;
/// Likewise for finding the first key of a span.
const SEEK_WORK: usize = 32;

/// A search in progress. Between its slices, the store may change, free steps, or be replaced by a snapshot.
#[derive(Debug)]
pub struct Search {
    versions: RangeInclusive<u64>,
    /// The keys whose steps are not all read yet.
    rest: Span,
    /// The position and the version of the last step that was read, if the first key of `rest` has more.
    link: Option<(Position, u64)>,
    /// The versions of the `capacity` oldest matches.
    oldest: BinaryHeap<u64>,
    capacity: usize,
    matches: usize,
    cost: usize,
    max_cost: usize,
}

#[derive(Debug, PartialEq, Eq)]
pub enum Searched {
    Pending,
    /// Up to the version `through`, only these ascending versions have changed the span. This does not hold for freed versions.
    Found {
        versions: Vec<u64>,
        through: u64,
    },
    /// The span has too many keys or matches.
    TooCostly,
}

impl Search {
    /// Searches `versions`, which the store must have reached, for the `capacity` oldest matches. The search is abandoned if it and the
    /// searches for the remaining matches would take more work than `max_cost`. The unit of work is the scan of one step.
    pub fn new(span: Span, versions: RangeInclusive<u64>, capacity: usize, max_cost: usize) -> Self {
        Self { versions, rest: span, link: None, oldest: BinaryHeap::new(), capacity, matches: 0, cost: 0, max_cost }
    }

    /// Continues until `work` runs out. Each call makes progress. Only [`Searched::Pending`] allows another call.
    pub fn advance(&mut self, store: &Store, work: &mut usize) -> Searched {
        let changes = &store.changes;
        let start = changes.position_after(self.versions.start().saturating_sub(1));
        let mut link = self.link.take();
        self.charge(SEEK_WORK, work);
        for (key, _, latest) in latest_steps(store, &self.rest) {
            // A snapshot renumbers the steps. The key is then read again.
            let resumed = link.take().and_then(|(position, version)| {
                changes.get(position).filter(|step| step.version() == version && step.key() == &key[..])
            });
            let mut position = resumed.map_or(latest, Step::earlier);
            while position >= start
                && let Some(step) = changes.get(position)
            {
                self.record(step.version());
                if !self.charge(LINK_WORK, work) {
                    return Searched::TooCostly;
                } else if *work == 0 && step.earlier() >= start {
                    self.link = Some((position, step.version()));
                    if let Span::Between(first_key, _) | Span::From(first_key) = &mut self.rest {
                        *first_key = key.to_bytes();
                    }
                    return Searched::Pending;
                }
                position = if mutant!("watch_search_skips_earlier_steps") { 0 } else { step.earlier() };
            }
            if !self.charge(1, work) {
                return Searched::TooCostly;
            } else if *work == 0 {
                self.rest = self.rest.clone().after(key);
                return Searched::Pending;
            }
        }
        let mut versions = std::mem::take(&mut self.oldest).into_sorted_vec();
        versions.dedup();
        let through = match versions.last() {
            Some(last) if self.matches > self.capacity => *last,
            _ => *self.versions.end(),
        };
        Searched::Found { versions, through }
    }

    fn record(&mut self, version: u64) {
        if !self.versions.contains(&version) {
            return;
        }
        self.matches += 1;
        if self.oldest.len() < self.capacity {
            self.oldest.push(version);
        } else if let Some(mut newest) = self.oldest.peek_mut() {
            *newest = version.min(*newest);
        }
    }

    /// Returns false if the search must be abandoned.
    fn charge(&mut self, cost: usize, work: &mut usize) -> bool {
        *work = work.saturating_sub(cost);
        self.cost += cost;
        self.cost.saturating_mul(1 + self.matches / self.capacity) <= self.max_cost
    }
}
