//! Transactions, history and leases. The simulator's crate also compares them with a model, on random requests.

use std::assert_matches;
use std::time::Duration;

use bytes::Bytes;
use netbelt_wire::Wire;
use netbelt_wire::defaults::{MAX_KEY_BYTES, MAX_STORED_VALUE_BYTES};

use super::{chunks, restore, set, snapshot};
use crate::kv::entry::Entry;
use crate::kv::leases::{LeaseId, MAX_ENDS_PER_TICK, MAX_TICK, MAX_TTL};
use crate::kv::lock::gets;
use crate::kv::request::{MAX_REPLY_BYTES, Rejection, Reply, Request};
use crate::kv::txn::{Compare, Delete, Get, Lifetime, MAX_OPERATIONS, Op, Put, Relation, Span, Target, Txn};
use crate::kv::{Gone, KeyValue, Outcome, SessionId, SessionRequest, State};
use crate::memory::{HistoryRoom, Limits};
use crate::replicated::Application;
use crate::wire::testing::encoded;

const TTL: Duration = Duration::from_secs(1);

pub(super) fn switched() -> State {
    let mut state = State::default();
    run(&mut state, &Request::Switch);
    state
}

pub(super) fn run(state: &mut State, request: &Request) -> Reply {
    if request.is_read() { state.read(request) } else { run_as(state, None, request).unwrap() }
}

fn run_as(state: &mut State, client: Option<&'static str>, request: &Request) -> Result<Reply, Outcome> {
    let session = client.map(|client| SessionId { client: client.into(), sequence: 1 });
    let entry = Entry::decode(request.encode(session.as_ref()).unwrap().into_bytes()).unwrap();
    let reply = state.apply_entry(entry, true).unwrap();
    if let Reply::Outcome(rejection) = reply { Err(rejection) } else { Ok(reply) }
}

fn branch(ops: impl IntoIterator<Item = Op>) -> Txn {
    Txn { success: ops.into_iter().collect(), ..Txn::default() }
}

pub(super) fn txn(ops: impl IntoIterator<Item = Op>) -> Request {
    Request::Txn(branch(ops))
}

pub(super) fn put(key: &str) -> Op {
    put_for(key, Lifetime::Unlimited)
}

pub(super) fn put_for(key: &str, lifetime: Lifetime) -> Op {
    Op::Put(Put { lifetime, ..Put::new(key.to_owned().into(), "v".into()) })
}

pub(super) fn put_bytes(key: &'static str, len: usize) -> Op {
    Op::Put(Put::new(key.into(), vec![0; len].into()))
}

pub(super) fn delete(prefix: &'static str) -> Op {
    Op::Delete(Delete { span: Span::prefix(prefix.into()), previous: true })
}

fn list(at: Option<u64>) -> Op {
    Op::Get(Get { at, ..Get::new(Span::prefix(Bytes::new())) })
}

pub(super) fn lease(id: i64) -> LeaseId {
    LeaseId::new(id).unwrap()
}

pub(super) fn grant(id: i64) -> Request {
    Request::Grant { id: Some(lease(id)), ttl: TTL }
}

fn keys(state: &State) -> Vec<&str> {
    state.store().first_keys(usize::MAX).map(|key| str::from_utf8(key).unwrap()).collect()
}

/// Returns the version of each change after `version`.
fn history(state: &State, version: u64) -> Result<Vec<u64>, Gone> {
    Ok(state.store().changes().steps_after(version)?.map(crate::kv::changes::Step::version).collect())
}

/// Has a lease, a session, a deleted key and a compaction, at version 3.
fn sample() -> State {
    let mut state = switched();
    let first = txn([put("a"), put("b"), put_for("c", Lifetime::Lease(lease(1)))]);
    for request in [grant(1), first, txn([put("a")]), Request::Compact(2)] {
        run(&mut state, &request);
    }
    run_as(&mut state, Some("client"), &txn([delete("b"), put("a")])).unwrap();
    state
}

#[test]
fn request_beyond_a_limit_is_not_encoded() {
    let lists = |count| vec![list(None); count];
    let either = Op::Txn(Txn { failure: vec![put("a")], ..branch([put("a")]) });
    let cases = [
        (txn([put("")]), Some(Rejection::KeySize)),
        (txn([put(&"k".repeat(MAX_KEY_BYTES))]), None),
        (txn([put(&"k".repeat(MAX_KEY_BYTES + 1))]), Some(Rejection::KeySize)),
        (txn([put_bytes("a", MAX_STORED_VALUE_BYTES)]), None),
        (txn([put_bytes("a", MAX_STORED_VALUE_BYTES + 1)]), Some(Rejection::ValueSize)),
        (txn(["a", "b"].map(|key| put_bytes(key, MAX_STORED_VALUE_BYTES))), Some(Rejection::RequestSize)),
        (txn(lists(MAX_OPERATIONS)), None),
        (txn(lists(MAX_OPERATIONS + 1)), Some(Rejection::TooManyOperations)),
        (txn([Op::Txn(branch(lists(MAX_OPERATIONS)))]), Some(Rejection::TooManyOperations)),
        (txn([put("a"), put("a")]), Some(Rejection::DuplicateKey)),
        (txn([put("ab"), delete("a")]), Some(Rejection::DuplicateKey)),
        (txn([delete("a"), either.clone()]), Some(Rejection::DuplicateKey)),
        (txn([either, delete("b"), delete("b")]), None),
        (txn([put_for("a", Lifetime::Ttl(Duration::ZERO))]), Some(Rejection::TtlRange)),
        (Request::Grant { id: None, ttl: MAX_TTL }, None),
        (Request::Grant { id: None, ttl: MAX_TTL + TTL }, Some(Rejection::TtlRange)),
    ];
    for (number, (request, why)) in cases.into_iter().enumerate() {
        assert_eq!(request.into_ask(None, false).err(), why, "case {number}");
    }
}

#[test]
fn rejected_request_changes_nothing() {
    let cases = [
        (txn([delete("a"), put_for("x", Lifetime::Lease(lease(2)))]), Rejection::NoLease),
        (txn([put_for("y", Lifetime::Ttl(TTL)), put_for("x", Lifetime::Unchanged)]), Rejection::NoKey),
        (txn([put("x"), list(Some(1))]), Rejection::Compacted),
        (txn([put("x"), list(Some(4))]), Rejection::Future),
        (grant(1), Rejection::LeaseExists),
        (Request::Revoke(lease(2)), Rejection::NoLease),
        (Request::Compact(2), Rejection::Compacted),
        (Request::Compact(4), Rejection::Future),
    ];
    for (request, why) in cases {
        let mut state = sample();
        assert_eq!(run(&mut state, &request), Reply::Rejected { version: 3, oldest: 2, why });
        assert_eq!(state, sample());
    }
}

#[test]
fn writes_are_counted_from_the_switch() {
    let mut state = State::default();
    for _ in 0..2 {
        state.apply(SessionRequest::once(set("a", "v")));
    }
    assert_matches!(run(&mut state, &grant(1)), Reply::Rejected { why: Rejection::NotSwitched, .. });
    assert_eq!(snapshot(&mut state)[0][0], 2, "the store has not switched");
    run(&mut state, &Request::Switch);
    run(&mut state, &txn([put("a")]));
    assert_eq!(state.store().record(b"a").map(|record| (record.created, record.writes)), Some((2, 2)));
}

#[test]
fn read_sees_earlier_write_of_its_transaction_and_compare_does_not() {
    let is_absent = Compare { span: Span::Key("a".into()), relation: Relation::Equal, target: Target::Created(0) };
    let nested = Txn { compares: vec![is_absent], success: vec![put("absent")], failure: vec![put("present")] };
    let mut state = switched();
    let reply = run(&mut state, &txn([list(None), put("a"), list(None), Op::Txn(nested), list(Some(0))]));
    assert_eq!(keys(&state), ["a", "absent"]);
    assert_eq!(gets(&reply).map(|(items, _)| items.len()).collect::<Vec<_>>(), [0, 1, 0]);
    assert_eq!(history(&state, 0), Ok(vec![1, 1]));
}

#[test]
fn retry_gets_first_results_while_the_history_has_them() {
    let mut state = sample();
    let request = txn([delete("a"), list(None)]);
    let first = run_as(&mut state, Some("retrier"), &request);
    run(&mut state, &txn([put("a")]));
    let mut state = restore(snapshot(&mut state)).unwrap();
    assert_eq!(run_as(&mut state, Some("retrier"), &request), first);
    run(&mut state, &Request::Compact(5));
    let without_results = Reply::Txn { version: 4, succeeded: true, results: None };
    assert_eq!(run_as(&mut state, Some("retrier"), &request), Ok(without_results));
    assert_eq!(run_as(&mut state, Some("retrier"), &txn([delete("")])), Err(Outcome::NameTaken));
    assert_eq!(keys(&state), ["a", "c"]);
}

#[test]
fn transaction_of_evicted_client_is_rejected() {
    let mut state = switched();
    state.limit_clients(1);
    let replies = ["a", "b", "a"].map(|client| run_as(&mut state, Some(client), &txn([put("k")])).err());
    assert_eq!((replies, state.store().version()), ([None, None, Some(Outcome::NameForgotten)], 2));
}

#[test]
fn deepest_transaction_and_its_reply_survive_encoding() {
    let nested = (1..MAX_OPERATIONS).fold(delete("a"), |op, _| Op::Txn(op.into()));
    let reply = run(&mut sample(), &txn([nested]));
    assert_matches!(reply, Reply::Txn { version: 4, .. });
    assert_eq!(Reply::decode(encoded(&reply)), Ok(reply));
}

#[test]
fn results_share_the_limit_of_a_reply() {
    let mut state = switched();
    run(&mut state, &txn([put_bytes("a", 1 << 20)]));
    let fitting = (MAX_REPLY_BYTES >> 20) as usize;
    let reply = run(&mut state, &txn(vec![list(None); fitting + 1]));
    let sizes: Vec<_> = gets(&reply).map(|(items, more)| (items.len(), more)).collect();
    assert_eq!(sizes, [vec![(1, false); fitting], vec![(0, true)]].concat());
}

#[test]
fn history_drops_whole_versions_and_keeps_the_newest() {
    let mut state = switched();
    run(&mut state, &txn([put("a"), put("b")]));
    run(&mut state, &txn([delete("")]));
    for limit in [state.store().changes().memory() - 1, 0] {
        state.apply_entry(Entry::LimitHistory(limit), false);
        state = restore(snapshot(&mut state)).unwrap();
        assert_eq!((history(&state, 0), history(&state, 1)), (Err(Gone { oldest: 2 }), Ok(vec![2, 2])));
    }
    run(&mut state, &txn([put("c")]));
    assert!(state.store.deleted.is_empty());
    assert_eq!(run(&mut state, &Request::Compact(1)), Reply::Done { version: 3 }, "although it is trimmed");
}

#[test]
fn large_version_is_trimmed_and_freed_in_slices_and_not_while_it_is_held() {
    let mut state = switched();
    state.allow_holds(u64::MAX);
    for number in 0..3000 {
        run(&mut state, &txn([Op::Put(Put::new(format!("{number}").into(), Bytes::new()))]));
    }
    run(&mut state, &txn([delete("")]));
    state.apply_entry(Entry::LimitHistory(0), false);
    let store = &mut state.store;
    let version = 3001;
    let hold = store.hold(version - 1);
    store.put(version + 1, b"a", Bytes::new(), None);
    assert_eq!([(); 3].map(|()| store.settle(&mut 1001)), [false, false, true]);
    assert!(!store.has_chores() && store.changes().steps_after(version - 1).is_err());
    assert_eq!(store.changes().steps_from(version - 1, 0).unwrap().count(), 3001);
    drop(hold);
    assert!(store.has_chores());
    store.tidy();
    assert!(store.deleted.is_empty() && store.changes().trimmed_memory() == 0);
}

#[test]
fn grown_history_leaves_the_total_with_held_changes_as_it_was() {
    let room = HistoryRoom { window: TTL, most: 400_000, total: 500_000, disk: 0, knows_all_members: true };
    let most_memory = |history_room, limit| {
        let mut store = KeyValue::default();
        store.set_limits(&Limits { data: 400_000, history: 100_000, history_room, ..Limits::default() });
        store.restore(switched());
        store.apply(Entry::LimitHistory(limit), false);
        let _hold = store.state().store().hold(0);
        let totals = (0..1000).map(|_| {
            store.apply(Entry::Request(None, txn([put_bytes("a", 1000)])), false);
            let store = store.state().store();
            store.memory() + store.changes().memory() + store.changes().trimmed_memory()
        });
        totals.max().unwrap().div_ceil(10_000)
    };
    assert_eq!([most_memory(None, 100_000), most_memory(Some(room), 400_000)], [60, 60]);
    assert_eq!(most_memory(None, 400_000), 120, "a given limit counts twice");
}

#[test]
fn snapshot_of_format_4_has_each_value_once_and_the_trimmed_deletions() {
    let mut state = switched();
    for request in [Request::SwitchTo4, txn([put("a")]), txn([delete("a")]), txn([put_bytes("b", 100_000)])] {
        run(&mut state, &request);
    }
    state.apply_entry(Entry::LimitHistory(0), false);
    let chunks = snapshot(&mut state);
    assert!(chunks.iter().map(Bytes::len).sum::<usize>() < 101_000);
    let restored = restore(chunks).unwrap();
    assert_eq!(restored, state);
    let resume = |key: &'static str| restored.store().prove_unchanged(&Span::prefix(key.into()), 1, &mut None, &mut 9);
    assert_eq!(["a", "b"].map(resume), [Err(Gone { oldest: 3 }), Ok(Some(2))]);
}

#[test]
fn neither_hold_nor_proof_crosses_a_skip() {
    let mut state = sample();
    state.allow_holds(u64::MAX);
    let _hold = state.store().hold(3);
    state.apply_entry(Entry::Skip(10), false);
    let store = state.store();
    assert!(store.changes().steps_from(3, 0).is_err());
    assert_eq!(store.prove_unchanged(&Span::Key("x".into()), 3, &mut None, &mut 9), Err(Gone { oldest: 10 }));
}

#[test]
fn compaction_keeps_the_changes_of_its_version() {
    let mut state = sample();
    run(&mut state, &Request::Compact(3));
    assert_eq!((history(&state, 1), history(&state, 2)), (Err(Gone { oldest: 3 }), Ok(vec![3, 3])));
}

#[test]
fn lease_outlasts_its_time_and_the_tick_that_began_before_its_keep_alive() {
    let mut state = sample();
    let instant = Duration::from_micros(1);
    state.apply_entry(Entry::Tick(TTL), false);
    run(&mut state, &Request::KeepAlive(vec![lease(1)]));
    state.apply_entry(Entry::Tick(MAX_TICK + TTL - instant), false);
    assert_eq!(keys(&state), ["a", "c"]);
    state.apply_entry(Entry::Tick(instant), false);
    assert_eq!(keys(&state), ["a"]);
    assert_eq!(run(&mut state, &Request::KeepAlive(vec![lease(1)])), Reply::Leases { version: 4, leases: vec![] });
}

#[test]
fn leases_without_keys_end_in_slices_and_without_a_version() {
    let mut state = switched();
    for id in 0..=MAX_ENDS_PER_TICK as i64 {
        run(&mut state, &grant(id + 1));
    }
    for left in [1, 0] {
        state.apply_entry(Entry::Tick(2 * TTL), false);
        assert_eq!((state.store().leases().count(), state.store().version()), (left, 0));
    }
}

#[test]
fn lease_of_a_put_ends_with_its_key() {
    let mut state = switched();
    for _ in 0..3 {
        run(&mut state, &txn([put_for("a", Lifetime::Ttl(TTL))]));
    }
    assert_eq!(state.store().leases().count(), 1);
    run(&mut state, &txn([delete("a")]));
    assert_eq!(state.store().memory(), 0);
}

#[test]
fn backup_has_the_keys_and_leases_of_its_start_and_no_history() {
    let mut state = sample();
    let start = sample();
    let view = state.open_backup(false);
    run(&mut state, &txn([put_for("a", Lifetime::Lease(lease(1))), put("c")]));
    let restored = restore(chunks(&mut state, view)).unwrap();
    assert!(restored.store().after(None).eq(start.store().after(None)));
    assert!(restored.store().leases() == start.store().leases() && history(&restored, 2).is_err());
}

#[test]
fn damaged_snapshot_is_rejected_or_usable() {
    let whole = snapshot(&mut sample()).concat();
    assert!(whole.len() as u64 <= sample().snapshot_bytes());
    for at in 0..whole.len() {
        assert!(restore([Bytes::copy_from_slice(&whole[..at])]).is_err(), "cut at {at}");
        for bits in [1, 2, 0xff] {
            let mut damaged = whole.clone();
            damaged[at] ^= bits;
            let Ok(mut state) = restore([damaged.into()]) else { continue };
            run(&mut state, &txn([list(Some(2)), put("a"), put("b")]));
            state.apply_entry(Entry::Tick(2 * TTL), false);
            assert!(restore(snapshot(&mut state)) == Ok(state), "bits {bits} at {at}");
        }
    }
}

#[test]
fn entry_with_wrong_length_or_without_a_write_is_rejected() {
    let entry = txn([put("a"), delete("b"), list(Some(1))]).encode(None).unwrap().into_bytes();
    assert!((0..entry.len()).all(|len| Entry::decode(entry.slice(..len)).is_err()));
    assert!(Entry::decode([&entry[..], &[0]].concat().into()).is_err());
    let mut read = bytes::BytesMut::from(&entry[..3]);
    crate::kv::codec::Field::put(&txn([list(None)]), &mut read);
    assert!(Entry::decode(read.freeze()).is_err());
}

#[test]
fn alarms_survive_a_snapshot_and_stop_growth_until_all_are_cleared() {
    let mut state = switched();
    for request in
        [grant(1), Request::Alarm { member: 0, is_active: true }, Request::Alarm { member: 7, is_active: true }]
    {
        run(&mut state, &request);
    }
    let mut state = restore(snapshot(&mut state)).unwrap();
    let is_rejected = |state: &State, op| state.would_exceed(&txn([op]).encode(None).unwrap(), u64::MAX);
    assert!(!is_rejected(&state.clone().moved_and_skipped_to(9, 1 << 30), put("a")));
    for member in [0, 7] {
        assert!(is_rejected(&state, put("a")) && !is_rejected(&state, delete("a")));
        run(&mut state, &Request::Alarm { member, is_active: false });
    }
    assert!(!is_rejected(&state, put("a")));
}

#[test]
fn view_with_many_steps_keeps_them_while_the_store_compacts() {
    let mut state = switched();
    for number in 0..1023 {
        run(&mut state, &txn([put(&(number % 300).to_string())]));
    }
    run(&mut state, &Request::Compact(100));
    let before = state.clone();
    let view = state.open_view();
    run(&mut state, &Request::Compact(1000));
    assert_eq!(restore(chunks(&mut state, view)).unwrap(), before);
}

#[test]
fn follower_ignores_reply_that_no_request_can_have() {
    let write = Request::Compact(1).encode(None).unwrap();
    let is_accepted = |reply: Reply| KeyValue::can_have(&write, &Reply::decode(encoded(&reply)).unwrap());
    assert!(is_accepted(Reply::Done { version: 1 }));
    assert!(is_accepted(Reply::Outcome(Outcome::NameTaken)));
    assert!(!is_accepted(Reply::Record(None)));
    assert!(!is_accepted(Reply::Outcome(Outcome::FailedEarlier)));
    assert!(!is_accepted(Reply::Skipped));
}
