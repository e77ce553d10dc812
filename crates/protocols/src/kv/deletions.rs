//! A bounded record of the deletions that the history has trimmed. It can report a deletion that never happened, but it misses none.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::ops::{Bound, RangeBounds};

use bytes::Bytes;

use super::txn::Span;

/// All nodes must merge alike, so this number is part of the data format.
const MAX_RANGES: usize = 1024;

/// The last key of a range, its first key, and its version.
pub(super) type Range = (Bytes, (Bytes, u64));

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Deletions {
    /// The record has the deletions after this version.
    since: u64,
    /// Disjoint, inclusive ranges of keys, under their last key. Each has its first key, and the version of its latest deletion.
    ranges: BTreeMap<Bytes, (Bytes, u64)>,
}

impl Deletions {
    pub(super) const fn starting_after(since: u64) -> Self {
        Self { since, ranges: BTreeMap::new() }
    }

    pub(super) const fn since(&self) -> u64 {
        self.since
    }

    pub(super) fn ranges(&self) -> impl Iterator<Item = Range> {
        self.ranges.iter().map(|(last, range)| (last.clone(), range.clone()))
    }

    pub(super) fn len(&self) -> usize {
        self.ranges.len()
    }

    /// Appends a range from a snapshot. Returns false if it is out of order, or one too many.
    pub(super) fn push(&mut self, (last, (first, version)): Range) -> bool {
        let is_valid = first <= last
            && self.ranges.len() < MAX_RANGES
            && self.ranges.last_key_value().is_none_or(|(before, _)| *before < first);
        is_valid && self.ranges.insert(last, (first, version)).is_none()
    }

    /// Gives up the versions up to `version`.
    pub(super) fn forget_through(&mut self, version: u64) {
        self.since = self.since.max(version);
        self.ranges.retain(|_, (_, latest)| *latest > version);
    }

    /// Records a deletion. Versions must not decrease.
    pub(super) fn add(&mut self, key: &Bytes, version: u64) {
        if version <= self.since {
            return;
        }
        match self.ranges.range_mut::<Bytes, _>(key..).next() {
            Some((_, (first, latest))) if *first <= *key => *latest = version,
            Some(_) | None => _ = self.ranges.insert(key.clone(), (key.clone(), version)),
        }
        if self.ranges.len() > MAX_RANGES {
            self.halve();
        }
    }

    /// Closes the gaps whose ends share the longest prefixes, because watchers watch prefixes.
    fn halve(&mut self) {
        let mut gaps: Vec<_> = (self.ranges.iter().zip(self.ranges.values().skip(1)).enumerate())
            .map(|(place, ((last, (_, version)), (next, next_version)))| {
                let shared = last.iter().zip(next).take_while(|(one, other)| one == other).count();
                (Reverse(shared), *version.max(next_version), place)
            })
            .collect();
        let mut joins_next = vec![false; self.ranges.len()];
        for (.., place) in gaps.select_nth_unstable(MAX_RANGES / 2).0.iter() {
            joins_next[*place] = true;
        }
        let mut open: Option<(Bytes, u64)> = None;
        let merge = |((last, (first, version)), joins_next): (Range, bool)| {
            open = Some(open.take().map_or((first, version), |(first, earlier)| (first, earlier.max(version))));
            Some((last, open.take_if(|_| !joins_next)?))
        };
        self.ranges = std::mem::take(&mut self.ranges).into_iter().zip(joins_next).filter_map(merge).collect();
    }

    /// Returns true if a key of `span` may have been deleted after the version `after`, which must be at least [`Self::since`].
    pub(super) fn may_include(&self, span: &Span, after: u64) -> bool {
        let (start, end) = span.bounds();
        let is_before_end = |key: &[u8]| RangeBounds::<[u8]>::contains(&(Bound::Unbounded, end), key);
        let ranges = self.ranges.range::<[u8], _>((start, Bound::Unbounded)).map(|(_, range)| range);
        ranges.take_while(|(first, _)| is_before_end(first)).any(|(_, latest)| *latest > after)
    }
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    fn key() -> impl Strategy<Value = Bytes> {
        vec(0..12_u8, 1..6).prop_map(Bytes::from)
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(8))]
        #[test]
        fn merged_record_misses_no_deletion(keys in vec(key(), 4000)) {
            let mut deletions = Deletions::default();
            for (version, key) in (1..).zip(&keys) {
                deletions.add(key, version);
            }
            prop_assert!(deletions.ranges.len() <= MAX_RANGES);
            for (before, key) in (0..).zip(keys) {
                let spans = [Span::prefix(key.slice(..key.len() / 2)), Span::prefix(key.clone()), Span::Key(key)];
                prop_assert!(spans.iter().all(|span| deletions.may_include(span, before)));
            }
        }
    }

    #[test]
    fn quiet_prefix_between_busy_ones_stays_clear() {
        let mut deletions = Deletions::default();
        for version in 1..10_000_u64 {
            let directory = ["events", "leases", "pods"][version as usize % 3];
            deletions.add(&format!("/registry/{directory}/{}", version * 7919 % 10_007).into(), version);
        }
        let is_hit = |prefix: &'static str| deletions.may_include(&Span::prefix(prefix.into()), 0);
        assert_eq!(["/registry/jobs/", "/registry/nodes/", "/registry/pods/"].map(is_hit), [false, false, true]);
    }
}
