//! Backups, staged restores, and entries that are applied in slices.

use std::assert_matches;
use std::time::Duration;

use bytes::Bytes;
use proptest::prelude::*;

use super::{chunks, restore, snapshot};
use crate::kv::entry::Entry;
use crate::kv::follow::{Changed, Update};
use crate::kv::leases::{LeaseId, MAX_TICK, SavedLease};
use crate::kv::record::Item;
use crate::kv::request::{Rejection, Reply, Request};
use crate::kv::seed::Seed;
use crate::kv::snapshot::Reader;
use crate::kv::staging::{Part, Plan, Ranks, Restore, Scope, Summary};
use crate::kv::txn::{Delete, Get, Lifetime, Op, Put, Span, Txn};
use crate::kv::{SessionId, State, lock};

const TTL: Duration = Duration::from_secs(5);
const SKIP: u64 = 1 << 40;

fn new_state() -> State {
    let mut state = State::default();
    run(&mut state, &Request::SwitchTo4);
    state
}

fn entry(request: &Request) -> Entry {
    Entry::decode(request.encode(None).unwrap().into_bytes()).unwrap()
}

fn run(state: &mut State, request: &Request) -> Reply {
    state.apply_entry(entry(request), true).unwrap()
}

fn lease(id: i64) -> LeaseId {
    LeaseId::new(id).unwrap()
}

fn grant(id: i64) -> Request {
    Request::Grant { id: Some(lease(id)), ttl: TTL }
}

fn put(key: &str, lifetime: Lifetime) -> Op {
    Op::Put(Put { lifetime, ..Put::new(key.to_owned().into(), "v".into()) })
}

fn delete(prefix: &str) -> Op {
    Op::Delete(Delete { span: Span::prefix(prefix.to_owned().into()), previous: true })
}

fn txn(ops: impl IntoIterator<Item = Op>) -> Request {
    Request::Txn(Txn { success: ops.into_iter().collect(), ..Txn::default() })
}

/// Generates entries on few keys and leases, so that they meet.
fn entries() -> impl Strategy<Value = Vec<Entry>> {
    let lifetime = prop_oneof![
        Just(Lifetime::Unlimited),
        (1..4i64).prop_map(|id| Lifetime::Lease(lease(id))),
        (1..2000u64).prop_map(|millis| Lifetime::Ttl(Duration::from_millis(millis))),
    ];
    let op = prop_oneof![
        8 => ("[ab][x-z][x-z]", lifetime).prop_map(|(key, lifetime)| put(&key, lifetime)),
        1 => "[ab][x-z]?".prop_map(|prefix| delete(&prefix)),
        1 => Just(Op::Get(Get::new(Span::prefix(Bytes::new())))),
    ];
    let request = prop_oneof![
        8 => prop::collection::vec(op, 1..5).prop_map(txn),
        2 => (1..4i64).prop_map(grant),
        1 => (1..4i64).prop_map(|id| Request::Revoke(lease(id))),
    ];
    let encoded = (request, 1..200u64).prop_filter_map("it is no valid write", |(request, sequence)| {
        let request = Some(request).filter(|request| !request.is_read())?;
        let encoded = request.encode(Some(&SessionId { client: sequence.to_string().into(), sequence })).ok()?;
        Entry::decode(encoded.into_bytes()).ok()
    });
    let tick = (0..1500u64).prop_map(|millis| Entry::Tick(Duration::from_millis(millis)));
    prop::collection::vec(prop_oneof![6 => encoded, 1 => tick], 0..60)
}

fn state_after(entries: Vec<Entry>) -> State {
    let mut state = new_state();
    for entry in entries {
        state.apply_entry(entry, false);
    }
    state
}

fn backup(state: &mut State) -> Vec<Bytes> {
    let view = state.open_backup(false);
    let chunks = chunks(state, view);
    state.close_view(view);
    chunks
}

fn read(backup: Vec<Bytes>) -> Part {
    let mut reader = Reader::default();
    let mut items = Vec::new();
    for chunk in backup {
        reader.read_records(chunk, |key, record| items.push(Item { key, record })).unwrap();
    }
    Part { leases: reader.leases().collect(), items }
}

/// Returns what clients can read, with ranks instead of versions.
fn answers(state: &State) -> Part {
    let leases = state.store.leases.after(None).map(|(id, lease)| lease.saved(*id, state.store.leases.clock()));
    let items = state.store.after(None).map(|(key, record)| Item { key: key.to_bytes(), record: record.clone() });
    let mut part = Part { leases: leases.collect(), items: items.collect() };
    rank(&mut part);
    part
}

fn rank(part: &mut Part) -> u64 {
    let ranks =
        Ranks::of(part.items.iter().flat_map(|item| [item.record.created, item.record.current.version]).collect());
    for item in &mut part.items {
        ranks.renumber(&mut item.record);
    }
    ranks.highest()
}

/// Returns the requests that restore a backup of `source`, with three keys in a part.
fn requests(source: &mut State, scope: Scope, skip_to: Option<u64>) -> Vec<Request> {
    let mut all = read(backup(source));
    let plan = Plan { scope, memory: source.store.memory(), ranks: rank(&mut all), skip_to };
    let keys = all.items.chunks(3).map(|items| Part { leases: Vec::new(), items: items.to_vec() });
    let leases = all.leases.chunks(3).map(|leases| Part { leases: leases.to_vec(), items: Vec::new() });
    let parts = leases.chain(keys).zip(0..).map(|(part, number)| Restore::Part { id: 7, number, bytes: part.encode() });
    let mut steps: Vec<_> = parts.collect();
    steps.reverse(); // the order of arrival does not matter
    steps.push(Restore::Commit { id: 7, parts: steps.len() as u64 });
    [Restore::Begin { id: 7, plan }].into_iter().chain(steps).map(Request::Restore).collect()
}

/// Returns the state of a cluster that has started from a backup of `source`.
fn seeded(source: &mut State) -> State {
    let mut all = read(backup(source));
    let memory = source.store.memory();
    let seed = Seed::new(memory, rank(&mut all), u64::from(memory > 0), &Default::default());
    let mut state = restore([seed.first_chunk()].into_iter().chain(seed.chunk(0, &all)).collect::<Vec<_>>()).unwrap();
    for (entry, has_data) in seed.entries(SKIP, 9).into_iter().zip([false, true, true]) {
        state.apply_entry(Entry::decode(entry.into_bytes()).unwrap(), false);
        assert_eq!(state.has_data(), has_data);
    }
    assert_eq!((state.store.version(), state.cluster()), (seed.version(SKIP), Some(9)));
    state
}

fn run_all(state: &mut State, requests: &[Request]) -> Summary {
    match requests.iter().map(|request| run(state, request)).collect::<Vec<_>>().pop() {
        Some(Reply::Restored { summary, .. }) => summary,
        reply => panic!("{reply:?}"),
    }
}

fn in_slices(state: &mut State, entry: Entry, budget: usize) -> Option<Reply> {
    let mut reply = state.begin_entry(entry, true, budget);
    while state.is_busy() {
        reply = state.resume(budget).or(reply);
    }
    reply
}

fn why(reply: &Reply) -> Option<Rejection> {
    if let Reply::Rejected { why, .. } = reply { Some(*why) } else { None }
}

proptest! {
    #[test]
    fn restored_store_gives_the_same_answers(source in entries(), target in entries()) {
        let mut source = state_after(source);
        let mut target = state_after(target);
        let offline = seeded(&mut source);
        let mut online = new_state();
        run_all(&mut online, &requests(&mut source, Scope::Empty, Some(SKIP)));
        run_all(&mut target, &requests(&mut source, Scope::All, Some(SKIP)));
        for mut restored in [offline, online, target] {
            prop_assert_eq!(answers(&restored), answers(&source));
            prop_assert_eq!(restored.store.memory(), source.store.memory());
            prop_assert!(restored.store.after(None).all(|(_, record)| record.created > SKIP));
            prop_assert_eq!(restore(snapshot(&mut restored)).unwrap(), restored);
        }
    }

    #[test]
    fn stopped_restore_leaves_the_old_data_and_can_continue_after_a_snapshot(source in entries(), target in entries()) {
        let mut source = state_after(source);
        let mut target = state_after(target);
        let old = answers(&target);
        let version = target.store.version();
        for request in requests(&mut source, Scope::All, Some(SKIP)) {
            prop_assert_eq!((&answers(&target), target.store.version()), (&old, version));
            prop_assert_eq!(read(backup(&mut target)).items.len(), old.items.len());
            let first = run(&mut target, &request);
            let copy = restore(snapshot(&mut target)).unwrap();
            prop_assert_eq!(&copy, &target);
            target = copy;
            prop_assert_eq!(run(&mut target, &request), first, "a retry");
        }
        prop_assert_eq!(answers(&target), answers(&source));
    }

    #[test]
    fn forced_restore_leaves_keys_with_a_lease_as_they_are(before in entries(), after in entries(), is_own in any::<bool>()) {
        let mut source = state_after(before.clone());
        let mut target = state_after([before, after].concat());
        let old = read(backup(&mut target));
        let version = target.store.version();
        let summary = run_all(&mut target, &requests(&mut source, Scope::Permanent, (!is_own).then_some(SKIP)));
        let new = read(backup(&mut target));
        let leased: Vec<_> = old.items.iter().filter(|item| item.record.lease.is_some()).collect();
        prop_assert!(leased.iter().all(|item| new.items.contains(item)) && old.leases.iter().all(|old| new.leases.contains(old)));
        for (key, record) in source.store.after(None).filter(|(key, _)| leased.iter().all(|item| item.key != key[..])) {
            let restored = target.store.record(key).unwrap();
            prop_assert_eq!((restored.writes, restored.lease), (record.writes, record.lease));
            prop_assert!(restored.created > version);
        }
        prop_assert_eq!((summary.kept, summary.kept + summary.written), (leased.len() as u64, new.items.len() as u64));
        let events = target.store.changes.steps_after(version).map(Iterator::count).ok();
        prop_assert_eq!(events, is_own.then_some((summary.written + summary.deleted) as usize));
        prop_assert_eq!(restore(snapshot(&mut target)).unwrap(), target);
    }

    #[test]
    fn size_of_the_slices_changes_nothing(source in entries(), entries in entries(), budget in 1..4usize, is_own in any::<bool>()) {
        let restoring = requests(&mut state_after(source), Scope::Permanent, (!is_own).then_some(SKIP));
        let mut whole = new_state();
        let mut sliced = new_state();
        for entry in entries.into_iter().chain(restoring.iter().map(entry)).chain([Entry::Tick(2 * TTL)]) {
            let before = snapshot(&mut sliced);
            let view = sliced.open_view();
            prop_assert_eq!(in_slices(&mut sliced, entry.clone(), budget), whole.apply_entry(entry, true));
            prop_assert_eq!(&sliced, &whole);
            prop_assert_eq!(chunks(&mut sliced, view), before);
            sliced.close_view(view);
        }
    }
}

#[test]
fn restored_contender_never_precedes_the_holder() {
    let enter = |id| Request::Txn(lock::enter(b"job", lease(id), Bytes::new()));
    let mut state = new_state();
    for request in [grant(1), grant(2), grant(3), enter(1), enter(2), enter(3)] {
        run(&mut state, &request);
    }
    let restoring = requests(&mut state, Scope::Permanent, None);
    run(&mut state, &Request::Revoke(lease(1)));
    run(&mut state, &txn([delete("job/2")]));
    assert_eq!(run_all(&mut state, &restoring), Summary { written: 1, deleted: 0, kept: 1 });
    let created = |key: &[u8]| state.store.record(key).map(|record| record.created);
    assert!(created(b"job/3") == Some(3) && created(b"job/1") > Some(3));
    assert_eq!(created(b"job/2"), None, "its owner lives, and has left the lock");
}

#[test]
fn holder_that_has_overwritten_its_key_keeps_the_lock() {
    let mut state = new_state();
    let restoring = requests(&mut state, Scope::Permanent, None);
    for request in
        [grant(1), Request::Txn(lock::enter(b"job", lease(1), Bytes::new())), txn([put("job/1", Lifetime::Unlimited)])]
    {
        run(&mut state, &request);
    }
    assert_eq!(run_all(&mut state, &restoring), Summary { written: 0, deleted: 0, kept: 1 });
}

#[test]
fn damaged_part_is_rejected_or_gives_a_usable_store() {
    let keys = txn([put("a", Lifetime::Ttl(TTL)), put("b", Lifetime::Unlimited)]);
    let mut source = state_after(vec![entry(&keys)]);
    let plan = Plan { scope: Scope::Permanent, memory: 1 << 20, ranks: 200, skip_to: None };
    let whole = read(backup(&mut source)).encode();
    for (at, flip) in (0..whole.len()).flat_map(|at| [(at, 1), (at, 3), (at, 0x80)]) {
        let mut bytes = whole.to_vec();
        bytes[at] ^= flip;
        let mut state = source.clone();
        for step in [
            Restore::Begin { id: 1, plan },
            Restore::Part { id: 1, number: 0, bytes: bytes.into() },
            Restore::Commit { id: 1, parts: 1 },
        ] {
            run(&mut state, &Request::Restore(step));
        }
        assert_eq!(restore(snapshot(&mut state)).as_ref(), Ok(&state), "byte {at}");
    }
}

#[test]
fn lease_is_not_restored_without_its_only_key() {
    let mut state = new_state();
    for request in [grant(1), txn([put("leader", Lifetime::Lease(lease(1)))])] {
        run(&mut state, &request);
    }
    let restoring = requests(&mut state, Scope::Permanent, None);
    for request in [Request::Revoke(lease(1)), grant(2), txn([put("leader", Lifetime::Lease(lease(2)))])] {
        run(&mut state, &request);
    }
    run_all(&mut state, &restoring);
    assert_eq!(state.store.leases.ids().collect::<Vec<_>>(), [lease(2)]);
}

#[test]
fn restored_lease_ends_after_its_remaining_time() {
    let mut source = state_after(vec![entry(&txn([put("a", Lifetime::Ttl(TTL))])), Entry::Tick(TTL / 5)]);
    let mut target = state_after(vec![Entry::Tick(100 * TTL)]);
    run_all(&mut target, &requests(&mut source, Scope::Empty, Some(SKIP)));
    let almost = (TTL * 4 / 5 + MAX_TICK).saturating_sub(Duration::from_millis(1));
    for (elapsed, keys) in [(almost, 1), (Duration::from_millis(1), 0)] {
        target.apply_entry(Entry::Tick(elapsed), false);
        assert_eq!(target.store.len(), keys);
    }
}

#[test]
fn commit_is_rejected_unless_the_restore_is_whole_and_current() {
    let mut source = state_after(vec![entry(&txn([put("a", Lifetime::Unlimited)]))]);
    let [begin, part, commit] = &requests(&mut source, Scope::Empty, Some(SKIP))[..] else { panic!("one part") };
    let plan = Plan { scope: Scope::Empty, memory: 0, ranks: 1, skip_to: None };
    let other = Request::Restore(Restore::Begin { id: 8, plan });
    for (between, expected) in [
        (vec![], Rejection::BadRestore),
        (vec![entry(part), entry(&txn([put("b", Lifetime::Unlimited)]))], Rejection::NotEmpty),
        (vec![entry(part), entry(&other)], Rejection::NoRestore),
        (vec![entry(part), Entry::Tick(Duration::from_secs(180))], Rejection::NoRestore),
    ] {
        let mut state = state_after([vec![entry(begin)], between].concat());
        assert_eq!(why(&run(&mut state, commit)), Some(expected));
        assert_eq!(state.store.get(b"a"), None);
    }
    let saved = SavedLease { id: lease(1), ttl: TTL, remaining: TTL, ends_with_keys: false };
    for bytes in [Part { leases: vec![saved], items: Vec::new() }.encode(), Part::default().encode(), "x".into()] {
        let reply =
            run(&mut state_after(vec![entry(&other)]), &Request::Restore(Restore::Part { id: 8, number: 0, bytes }));
        assert_eq!(why(&reply), Some(Rejection::BadRestore), "it exceeds the plan, is empty, or is no part");
    }
    let mut older = State::default();
    run(&mut older, &Request::Switch);
    assert_eq!(why(&run(&mut older, begin)), Some(Rejection::NotSwitched));
}

#[test]
fn update_gives_each_revision_a_version_and_can_be_repeated() {
    let change = |(revision, key, writes): (u64, &'static str, u64)| Changed {
        revision,
        key: key.into(),
        value: Bytes::new(),
        writes,
        lease: (key == "c").then(|| lease(1)),
    };
    let changes =
        [(7, "b", 1), (7, "a", 1), (8, "b", 2), (9, "x", 0), (10, "a", 0), (11, "c", 1), (12, "a", 1), (13, "b", 3)];
    let update = Request::Restore(Restore::Follow(Update { changes: changes.map(change).into(), leases: Vec::new() }));
    let mut state = new_state();
    assert_matches!(run(&mut state, &update), Reply::Rejected { version: 0, why: Rejection::NoLease, .. });
    run(&mut state, &grant(1));
    assert!(state.would_exceed(&update.encode(None).unwrap(), 1000));
    for base in [0, 6] {
        assert_eq!(run(&mut state, &update), Reply::Done { version: base + 6 });
        let records = state
            .store
            .after(None)
            .map(|(_, record)| (record.created - base, record.current.version - base, record.writes));
        assert_eq!(records.collect::<Vec<_>>(), [(5, 5, 1), (1, 6, 3), (4, 4, 1)]);
        assert_eq!(restore(snapshot(&mut state)).unwrap(), state);
    }
}
