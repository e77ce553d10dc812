//! Leads a watcher through the versions that its group knows nothing about: those before the group existed, and those of merged runs.
//!
//! The watcher searches the steps of its keys, and reads only the versions that it finds. If that would cost more than half a scan, it scans.
//! A version is read whole, so each watcher that a large delete concerns reads all of its steps.

use std::sync::Arc;

use netbelt_protocols::kv::txn::Span;
use netbelt_protocols::kv::{Gone, Proof, Search, Searched, Store};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// A search keeps this many versions, in 4 KiB. A watcher that has read them searches again.
const MAX_FOUND: usize = 512;
/// This many watchers of a hub can have a search or its result. Further ones scan meanwhile.
const MAX_SEARCHES: usize = 1024;
/// Fewer steps are scanned without a search.
const MIN_STEPS: u64 = 128;

/// What a member of a group does next.
pub(crate) enum Next<'a> {
    /// It reads this inclusive range of versions.
    Run(u64, u64),
    /// It reads only these ascending versions, and then has all changes up to the second field.
    Only(&'a [u64], u64),
    /// It has all scanned changes.
    Idle,
    /// It needs more work for its search, or to prove that it has missed nothing below the history.
    Pending,
    Gone(Gone),
}

/// Limits the memory of a hub's searches.
#[derive(Clone, Debug)]
pub(super) struct Slots(Arc<Semaphore>);

impl Default for Slots {
    fn default() -> Self {
        Self(Arc::new(Semaphore::new(MAX_SEARCHES)))
    }
}

/// The work of a lagging watcher that takes several turns.
#[derive(Debug, Default)]
pub(crate) struct CatchUp {
    pub(super) proof: Option<Proof>,
    attempt: Option<Box<Attempt>>,
    /// The versions up to this one are scanned.
    scan_through: u64,
}

#[derive(Debug)]
struct Attempt {
    search: Search,
    outcome: Searched,
    /// The last version that the attempt covers.
    through: u64,
    _slot: OwnedSemaphorePermit,
}

impl CatchUp {
    /// Frees the search of a watcher that has left the unknown versions.
    pub(crate) fn end_search(&mut self) {
        self.attempt = None;
    }

    /// Returns what a watcher of `span` reads of the versions from `first` to `last`, which are in the history. `first` never decreases.
    pub(super) fn next(
        &mut self,
        (store, slots): (&Store, &Slots),
        span: &Span,
        (first, last): (u64, u64),
        work: &mut usize,
    ) -> Next<'_> {
        self.attempt.take_if(|attempt| attempt.through < first);
        if self.attempt.is_none() && self.scan_through < first {
            let steps = store.changes().count_steps(first - 1, last);
            if steps < MIN_STEPS {
                self.scan_through = last;
            } else if let Ok(slot) = Arc::clone(&slots.0).try_acquire_owned() {
                let search = Search::new(span.clone(), first..=last, MAX_FOUND, steps as usize / 2);
                self.attempt =
                    Some(Box::new(Attempt { search, outcome: Searched::Pending, through: last, _slot: slot }));
            }
        }
        if let Some(attempt) = self.attempt.as_mut().filter(|attempt| attempt.outcome == Searched::Pending) {
            attempt.outcome = attempt.search.advance(store, work);
            match attempt.outcome {
                Searched::Pending => return Next::Pending,
                // Another reason, such as a proof, can have moved the watcher past the result.
                Searched::Found { through, .. } => attempt.through = through.max(first - 1),
                Searched::TooCostly => {
                    self.scan_through = attempt.through;
                    self.attempt = None;
                }
            }
        }
        match self.attempt.as_deref() {
            Some(Attempt { outcome: Searched::Found { versions, .. }, through, .. }) => {
                Next::Only(&versions[versions.partition_point(|version| *version < first)..], *through)
            }
            Some(_) | None => Next::Run(first, if self.scan_through < first { last } else { self.scan_through }),
        }
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use netbelt_protocols::kv::changes::Step;
    use netbelt_protocols::kv::entry::Entry;
    use netbelt_protocols::kv::request::Request;
    use netbelt_protocols::kv::txn::{Delete, Op, Put, Txn};
    use netbelt_protocols::kv::{Restorer, State};
    use proptest::prelude::*;

    use super::*;

    #[derive(Clone, Debug)]
    enum Action {
        Write(Vec<Op>),
        /// Keeps this many versions.
        Compact(u64),
        /// Replaces the store by its snapshot, which renumbers the steps.
        Restore,
    }

    fn put(key: &str) -> Op {
        Op::Put(Put::new(key.to_owned().into(), Bytes::new()))
    }

    fn new_state() -> State {
        let mut state = State::default();
        state.apply_entry(Entry::Request(None, Request::SwitchTo4), false);
        state
    }

    fn perform(state: &mut State, action: Action) {
        let request = match action {
            Action::Write(success) => Request::Txn(Txn { success, ..Txn::default() }),
            Action::Compact(kept) => Request::Compact(state.store().version().saturating_sub(kept)),
            Action::Restore => {
                let view = state.open_view();
                let mut restorer = Restorer::default();
                for chunk in std::iter::from_fn(|| state.next_chunk(view)) {
                    restorer.push(chunk).unwrap();
                }
                state.close_view(view);
                return state.replace(restorer.finish().unwrap());
            }
        };
        state.apply_entry(Entry::Request(None, request), false);
    }

    /// Returns a store whose key `a` has `count` versions, each followed by one with `gap` other keys.
    fn spaced(count: usize, gap: usize) -> State {
        let mut state = new_state();
        let others = (0..gap).map(|number| put(&format!("z{number}"))).collect::<Vec<_>>();
        for _ in 0..count {
            for ops in [vec![put("a")], others.clone()] {
                perform(&mut state, Action::Write(ops));
            }
        }
        state
    }

    fn span() -> impl Strategy<Value = Span> {
        let key = || "[abc]{1,2}".prop_map(Bytes::from);
        let between = (key(), key()).prop_map(|(start, end)| Span::Between(start, end));
        prop_oneof![key().prop_map(Span::Key), key().prop_map(Span::From), key().prop_map(Span::prefix), between]
    }

    fn actions(count: usize) -> impl Strategy<Value = Vec<Action>> {
        let puts = prop::collection::btree_set("[abc]{1,2}", 1..4);
        let action = prop_oneof![
            30 => puts.prop_map(|keys| Action::Write(keys.iter().map(|key| put(key)).collect())),
            6 => span().prop_map(|span| Action::Write(vec![Op::Delete(Delete { span, previous: false })])),
            1 => (20..80_u64).prop_map(Action::Compact),
            2 => Just(Action::Restore),
        ];
        prop::collection::vec(action, 0..count)
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(100))]
        #[test]
        fn search_finds_the_versions_of_a_plain_scan_while_the_store_changes(
            (before, meanwhile) in (actions(100), actions(40)),
            span in span(),
            (back, capacity, slice) in (0..100_u64, 1..20_usize, 0..60_usize),
        ) {
            let mut state = new_state();
            for action in before {
                perform(&mut state, action);
            }
            let last = state.store().version();
            let mut meanwhile = meanwhile.into_iter();
            let mut after = last.saturating_sub(back);
            while after < last {
                let mut search = Search::new(span.clone(), after + 1..=last, capacity, usize::MAX);
                let (mut versions, through) = loop {
                    match search.advance(state.store(), &mut { slice }) {
                        Searched::Found { versions, through } => break (versions, through),
                        pending => prop_assert_eq!(pending, Searched::Pending),
                    }
                    if let Some(action) = meanwhile.next() {
                        perform(&mut state, action);
                    }
                };
                prop_assert!(versions.len() <= capacity && (after + 1..=last).contains(&through));
                let changes = state.store().changes();
                let steps = changes.steps_from(after.max(changes.kept_version()), 0).unwrap();
                let matches = steps.filter(|step| step.version() <= through && span.contains(step.key()));
                let mut expected: Vec<_> = matches.map(Step::version).collect();
                expected.dedup();
                versions.retain(|version| *version > changes.kept_version());
                prop_assert_eq!(versions, expected);
                after = through;
            }
        }
    }

    #[test]
    fn steps_of_one_key_are_searched_in_slices_and_in_several_passes() {
        let state = spaced(MAX_FOUND + 10, 30);
        let span = Span::Key("a".into());
        let mut catch_up = CatchUp::default();
        let slots = Slots::default();
        let last = state.store().version();
        let mut first = 1;
        let mut pauses = 0;
        let mut passes = Vec::new();
        while first <= last {
            match catch_up.next((state.store(), &slots), &span, (first, last), &mut 100) {
                Next::Pending => pauses += 1,
                Next::Only(versions, through) => {
                    passes.push(versions.to_vec());
                    first = through + 1;
                }
                Next::Run(..) | Next::Idle | Next::Gone(_) => panic!("the search is cheaper than a scan"),
            }
        }
        let expected: Vec<_> = (1..last).step_by(2).collect();
        assert_eq!(passes, expected.chunks(MAX_FOUND).collect::<Vec<_>>());
        assert!(pauses >= MAX_FOUND / 25, "{pauses}");
    }

    #[test]
    fn watcher_of_a_busy_key_searches_once_and_then_scans() {
        let state = spaced(500, 1);
        let mut catch_up = CatchUp::default();
        let slots = Slots::default();
        let mut work = 10_000;
        for first in [1, 300, 600] {
            let next = catch_up.next((state.store(), &slots), &Span::Key("a".into()), (first, 1000), &mut work);
            assert!(matches!(next, Next::Run(from, 1000) if from == first));
        }
        assert_eq!((10_000 - work, slots.0.available_permits()), (504, MAX_SEARCHES));
    }

    #[test]
    fn watcher_scans_while_all_slots_are_taken() {
        let state = spaced(2, 100);
        let slots = Slots::default();
        let searches = |catch_up: &mut CatchUp| {
            matches!(catch_up.next((state.store(), &slots), &Span::Key("a".into()), (1, 4), &mut 100), Next::Only(..))
        };
        let mut others = [(); MAX_SEARCHES].map(|()| CatchUp::default());
        let mut late = CatchUp::default();
        assert!(others.iter_mut().all(searches) && !searches(&mut late));
        others[0].end_search();
        assert!(searches(&mut late));
    }
}
