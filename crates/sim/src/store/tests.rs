//! Compares one store with the full copies of the model, on random logs.

use std::assert_matches;
use std::ops::ControlFlow;

use netbelt_protocols::kv::entry::Entry;
use netbelt_protocols::kv::holds::Hold;
use netbelt_protocols::kv::request::Request;
use netbelt_protocols::kv::txn::{Get, Op, Span, Txn};
use netbelt_protocols::kv::{Operation, Restorer, SessionId, SessionRequest, State, ViewId};
use netbelt_wire::defaults::CHUNK_BYTES;
use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::SeedableRng;

use super::model::{Model, base_of, events_in};
use super::requests::Dice;
use crate::faults::pick;
use crate::scenario::catch_panic;

/// A snapshot that is read while writes continue.
struct Transfer {
    view: ViewId,
    restorer: Restorer,
    /// The model and the length of the log when the view was opened.
    model: Model,
    entries: usize,
}

#[derive(Default)]
struct Pair {
    state: State,
    model: Model,
    log: Vec<Entry>,
    transfer: Option<Transfer>,
    hold: Option<Hold>,
}

impl Pair {
    fn apply(&mut self, entry: Entry) {
        let seen = self.state.apply_entry(entry.clone(), true);
        assert!(seen == self.model.apply(self.log.len(), &entry), "wrong answer to {entry:?}");
        self.model.check_base(base_of(self.state.store().changes())).unwrap();
        self.log.push(entry);
    }

    /// With `is_long`, the history grows over several segments. Otherwise it is trimmed often, and a snapshot has several chunks.
    fn step(&mut self, dice: &mut Dice<'_>, is_long: bool) {
        let session = dice.one_in(2).then(|| SessionId { client: dice.serial.to_string().into(), sequence: 1 });
        let is_switched = self.state.is_switched();
        let entry = match (dice.below(40), dice.request()) {
            (0, _) => Entry::Request(None, Request::Switch),
            (1, _) if !is_long => {
                let value = vec![dice.serial as u8; CHUNK_BYTES].into();
                SessionRequest::once(Operation::Set { key: dice.key(), value, condition: None }).into()
            }
            (2..5, _) => return self.continue_transfer(),
            (5, _) if is_switched && is_long => Entry::LimitHistory(pick(dice.rng, &[80_000, 150_000])),
            (5, _) if is_switched => Entry::LimitHistory(pick(dice.rng, &[0, 1000, 10_000, 1 << 20])),
            (6..9, _) if is_switched => Entry::Tick(dice.millis(250)),
            (9..12, _) if is_switched => pick(dice.rng, &self.log[self.log.len().saturating_sub(20)..]),
            (12.., request) if request.is_read() => {
                let expected = self.model.answer(&request, base_of(self.state.store().changes()));
                return assert!(self.state.read(&request) == expected, "wrong answer to {request:?}");
            }
            (15.., request) if is_switched && !(is_long && matches!(request, Request::Compact(_))) => {
                let entry = Entry::decode(request.encode(session.as_ref()).unwrap().into_bytes()).unwrap();
                assert_matches!(&entry, Entry::Request(_, decoded) if *decoded == request, "{request:?}");
                entry
            }
            _ => SessionRequest { session, operation: dice.plain() }.into(),
        };
        self.apply(entry);
    }

    /// Acts like the readers of a node, which must not affect any answer.
    fn hold(&mut self, dice: &mut Dice<'_>) {
        match dice.below(20) {
            0 => self.hold = Some(self.state.store().hold(self.model.version())),
            1 => self.hold = None,
            2 => self.state.allow_holds(pick(dice.rng, &[0, 10_000, u64::MAX])),
            _ => {}
        }
    }

    /// Resumes a watch below the steps that the node has. Returns true if the store allows it.
    fn resume(&self, dice: &mut Dice<'_>) -> bool {
        let store = self.state.store();
        let kept = self.state.store().changes().kept_version();
        let Some(after) = kept.checked_sub(pick(dice.rng, &[1, 2, 3, 5, 10, 30])) else { return false };
        let one = dice.key();
        let other = dice.key();
        let span = pick(dice.rng, &[Span::Key(one.clone()), Span::From(one.clone()), Span::Between(one, other)]);
        let mut proof = None;
        let verdict = std::iter::repeat_with(|| store.prove_unchanged(&span, after, &mut proof, &mut 2).transpose());
        let Some(Ok(through)) = verdict.flatten().next() else { return false };
        let missed = self.model.events_after(after).iter().find(|event| span.contains(&event.key));
        assert!(missed.is_none_or(|event| event.version > through), "{span:?} after {after} misses {missed:?}");
        assert!(through == kept && Some(after + 1) >= store.compacted(), "{after} is compacted");
        true
    }

    /// Reads a chunk. After the last one, the restored state catches up, and takes the place of the original.
    fn continue_transfer(&mut self) {
        let Some(mut transfer) = self.transfer.take() else {
            let view = self.state.open_view();
            let model = self.model.clone();
            self.transfer = Some(Transfer { view, restorer: Restorer::default(), model, entries: self.log.len() });
            return;
        };
        if let Some(chunk) = self.state.next_chunk(transfer.view) {
            transfer.restorer.push(chunk).unwrap();
            self.transfer = Some(transfer);
            return;
        }
        let mut restored = transfer.restorer.finish().unwrap();
        restored.keep_history(5000);
        check_past(&restored, &mut transfer.model);
        for entry in &self.log[transfer.entries..] {
            restored.apply_entry(entry.clone(), false);
        }
        assert!(restored == self.state, "the restored state has diverged");
        assert_eq!(restored.store().memory(), self.state.store().memory());
        check_past(&self.state, &mut self.model);
        self.state.replace(restored);
    }
}

/// Reads every version in both directions, and those just outside the history.
fn check_past(state: &State, model: &mut Model) {
    let store = state.store();
    let all = Span::From("".into());
    let base = base_of(store.changes());
    model.check_base(base).unwrap();
    assert!(events_in(store.changes(), base).unwrap() == model.events_after(base), "wrong changes after {base}");
    for version in store.changes().kept_version().saturating_sub(1)..=model.version() + 1 {
        let mut copy = model.keys_at(version).iter();
        let exists = store.visit_at(&all, version, &mut |key, record| {
            assert!(copy.next() == Some((&key.to_bytes(), record)), "{key:?} is wrong at version {version}");
            ControlFlow::Continue(())
        });
        assert_eq!(exists, (store.changes().kept_version()..=model.version()).contains(&version), "version {version}");
        assert!(!exists || copy.next().is_none(), "a key is missing at version {version}");
        let get = Get { at: Some(version), descending: true, ..Get::new(all.clone()) };
        let request = Request::Txn(Txn::from(Op::Get(get)));
        assert!(state.read(&request) == model.answer(&request, base), "wrong list at version {version}");
    }
}

#[test]
fn reads_of_the_past_equal_full_copies() {
    let mut longest = 0;
    for seed in 0..40 {
        let mut rng = ChaCha8Rng::seed_from_u64(seed);
        let mut pair = Pair::default();
        pair.state.keep_history(2000);
        let run = || {
            for serial in 1..=1000 {
                pair.step(&mut Dice { rng: &mut rng, version: pair.model.version(), serial }, seed % 4 == 0);
            }
            check_past(&pair.state, &mut pair.model);
            Ok(())
        };
        assert!(catch_panic(run).is_ok(), "seed {seed}");
        longest = longest.max(pair.model.events_after(base_of(pair.state.store().changes())).len());
    }
    assert!(longest > 256, "a history must exceed one segment, but the longest had {longest} steps");
}

#[test]
fn resume_below_the_floor_hides_no_change() {
    let mut resumed = 0;
    for seed in 0..20 {
        let mut rng = ChaCha8Rng::seed_from_u64(seed);
        let mut pair = Pair::default();
        pair.state.keep_history(2000);
        if seed % 4 > 0 {
            pair.apply(Entry::Request(None, Request::SwitchTo4));
        }
        let run = || {
            for serial in 1..=1000 {
                let mut dice = Dice { rng: &mut rng, version: pair.model.version(), serial };
                pair.step(&mut dice, false);
                pair.hold(&mut dice);
                for _ in 0..5 {
                    resumed += usize::from(pair.resume(&mut dice));
                }
            }
            Ok(())
        };
        assert!(catch_panic(run).is_ok(), "seed {seed}");
    }
    assert!(resumed > 1000, "only {resumed} watches have resumed");
}
