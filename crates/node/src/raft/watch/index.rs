//! Finds the watchers of a changed key, and remembers which versions concern them.
//!
//! Watchers of one span form a group. A group is filed under its anchor, a prefix that all keys of the span share. A change therefore costs
//! one lookup for each length that anchors have, whatever the number of watchers.

use std::collections::{BTreeMap, BTreeSet, HashMap, VecDeque};
use std::mem;

use bytes::Bytes;
use netbelt_protocols::kv::Store;
use netbelt_protocols::kv::txn::Span;
use netbelt_wire::mutant;

use super::catch_up::{CatchUp, Next, Slots};

/// A group remembers this many runs of versions. Older runs are merged, so a watcher that is further behind must search them.
const MAX_RUNS: usize = 16;

/// The id of a stream, and the id of a watcher on it.
pub(crate) type Address = (u64, i64);

#[derive(Debug, Default)]
pub(crate) struct Index {
    anchors: HashMap<Bytes, BTreeMap<Span, Group>>,
    /// The number of anchors of each length.
    lengths: BTreeMap<usize, usize>,
    slots: Slots,
}

#[derive(Debug)]
pub(crate) struct Group {
    members: usize,
    /// The members that have received all scanned changes.
    pub(crate) idle: BTreeSet<Address>,
    /// Ascending, inclusive ranges of versions. No scanned version outside them has changed a key of the span.
    runs: VecDeque<(u64, u64)>,
    /// The first run includes all versions up to this one, whether they have changed the span or not.
    unknown_through: u64,
    slots: Slots,
}

impl Group {
    pub(crate) const fn is_shared(&self) -> bool {
        self.members > 1
    }

    /// Returns what a member of `span` does next, if it has all changes up to `after`.
    pub(crate) fn next<'a>(
        &self,
        (store, scanned): (&Store, u64),
        (span, after): (&Span, u64),
        catch_up: &'a mut CatchUp,
        work: &mut usize,
    ) -> Next<'a> {
        let mut run = self.run_from(after.saturating_add(1));
        let kept = store.changes().kept_version();
        if let Some((first, _)) = run.filter(|(first, _)| *first <= kept) {
            match store.prove_unchanged(span, first - 1, &mut catch_up.proof, work) {
                Ok(None) => return Next::Pending,
                Err(gone) if !mutant!("watch_skips_lost_changes") => return Next::Gone(gone),
                Ok(Some(_)) | Err(_) => run = self.run_from(kept.min(scanned) + 1),
            }
        }
        let unknown_through = self.unknown_through.min(scanned);
        if let Some((first, _)) = run.filter(|(first, _)| *first <= unknown_through) {
            return catch_up.next((store, &self.slots), span, (first, unknown_through), work);
        }
        catch_up.end_search();
        run.map_or(Next::Idle, |(first, last)| Next::Run(first, last))
    }

    /// Returns the first run of versions from `version` on that may have changed the span.
    pub(crate) fn run_from(&self, version: u64) -> Option<(u64, u64)> {
        self.runs.iter().find(|(_, last)| *last >= version).map(|(first, last)| (version.max(*first), *last))
    }

    fn record(&mut self, (first, last): (u64, u64), woken: &mut Vec<(Address, u64)>) {
        match self.runs.back_mut() {
            Some((_, end)) if *end + 1 >= first => *end = last,
            Some(_) | None => self.runs.push_back((first, last)),
        }
        if self.runs.len() > MAX_RUNS {
            self.runs.pop_front();
            self.unknown_through = mem::take(&mut self.runs[0].0) - 1;
        }
        woken.extend(mem::take(&mut self.idle).into_iter().map(|address| (address, first)));
    }
}

impl Index {
    pub(super) fn is_empty(&self) -> bool {
        self.anchors.is_empty()
    }

    /// Adds a member that is not idle. The versions up to `scanned` are unknown to a new group.
    pub(super) fn join(&mut self, span: &Span, scanned: u64) {
        let anchor = anchor(span);
        let groups = self.anchors.entry(anchor.clone()).or_default();
        if groups.is_empty() {
            *self.lengths.entry(anchor.len()).or_default() += 1;
        }
        let new = || Group {
            members: 0,
            idle: BTreeSet::new(),
            runs: [(0, scanned)].into(),
            unknown_through: scanned,
            slots: self.slots.clone(),
        };
        groups.entry(span.clone()).or_insert_with(new).members += 1;
    }

    pub(crate) fn leave(&mut self, span: &Span, address: Address) {
        let group = self.group(span);
        group.idle.remove(&address);
        group.members -= 1;
        if group.members > 0 {
            return;
        }
        let anchor = anchor(span);
        let groups = self.anchors.get_mut(&anchor).expect("each group has an anchor");
        groups.remove(span);
        if groups.is_empty() {
            self.anchors.remove(&anchor);
            let count = self.lengths.get_mut(&anchor.len()).expect("each anchor is counted");
            *count -= 1;
            if *count == 0 {
                self.lengths.remove(&anchor.len());
            }
        }
    }

    pub(crate) fn group(&mut self, span: &Span) -> &mut Group {
        self.anchors.get_mut(&anchor(span)).and_then(|groups| groups.get_mut(span)).expect("each watcher has a group")
    }

    /// Records a change of `key`, and appends the idle watchers of that key to `woken`. Returns the number of lookups and comparisons.
    pub(super) fn record(&mut self, key: &[u8], version: u64, woken: &mut Vec<(Address, u64)>) -> usize {
        let mut work = 1;
        for (&length, _) in self.lengths.range(..=key.len()) {
            work += 1;
            for (span, group) in self.anchors.get_mut(&key[..length]).into_iter().flatten() {
                work += 1;
                if span.contains(key) || mutant!("watch_wakes_all_watchers") {
                    group.record((version, version), woken);
                }
            }
        }
        work
    }

    /// Records that these versions may have changed any key.
    pub(super) fn record_gap(&mut self, versions: (u64, u64), woken: &mut Vec<(Address, u64)>) {
        for group in self.anchors.values_mut().flat_map(BTreeMap::values_mut) {
            group.record(versions, woken);
        }
    }
}

fn anchor(span: &Span) -> Bytes {
    match span {
        _ if mutant!("watch_wakes_all_watchers") => Bytes::new(),
        Span::Key(key) => key.clone(),
        Span::From(_) => Bytes::new(),
        Span::Between(start, end) => {
            let shared = start.iter().zip(end).take_while(|(one, other)| one == other).count();
            // The range of a prefix ends with the successor of the prefix's last byte.
            let is_prefix = end.len() == shared + 1 && start.get(shared).copied() == end[shared].checked_sub(1);
            start.slice(..start.len().min(shared + usize::from(is_prefix)))
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn key() -> impl Strategy<Value = Bytes> {
        prop::collection::vec(prop::sample::select(vec![0, 1, 2, 254, 255]), 0..4).prop_map(Bytes::from)
    }

    fn span() -> impl Strategy<Value = Span> {
        let between = (key(), key()).prop_map(|(start, end)| Span::Between(start, end));
        prop_oneof![key().prop_map(Span::Key), key().prop_map(Span::From), key().prop_map(Span::prefix), between]
    }

    proptest! {
        #[test]
        fn change_wakes_exactly_the_watchers_of_its_key(spans in prop::collection::vec(span(), 0..30), key in key()) {
            let mut index = Index::default();
            let mut woken = Vec::new();
            for (id, span) in (0..).zip(&spans) {
                index.join(span, 0);
                index.group(span).idle.insert((0, id));
            }
            index.record(&key, 7, &mut woken);
            woken.sort_unstable();
            let matching = (0..).zip(&spans).filter(|(_, span)| span.contains(&key));
            prop_assert_eq!(woken, matching.map(|(id, _)| ((0, id), 7)).collect::<Vec<_>>());
            for (id, span) in (0..).zip(&spans) {
                index.leave(span, (0, id));
            }
            prop_assert!(index.is_empty() && index.lengths.is_empty());
        }
    }

    #[test]
    fn watchers_of_other_prefixes_cost_nothing() {
        let mut index = Index::default();
        for number in 1000..9999 {
            index.join(&Span::prefix(format!("pods/{number}").into()), 0);
        }
        assert_eq!(index.record(b"pods/1234/status", 1, &mut Vec::new()), 3);
    }
}
