//! Tests of the key-value state, its read views and its snapshots, including property tests with random writes.

mod locks;
mod requests;
mod restores;
mod room;
mod skips;
mod users;

use std::assert_matches;

use bytes::Bytes;
use netbelt_wire::defaults::CHUNK_BYTES;
use proptest::prelude::*;

use super::command::{Condition, Operation, Outcome, SessionId, SessionRequest};
use super::forgotten::{FORGOTTEN_GENERATION, FORGOTTEN_GENERATIONS, Forgotten};
use super::restore::Restorer;
use super::sessions::{MAX_CLIENTS, Sessions};
use super::snapshot::{FORMAT, SnapshotError};
use super::state::State;
use super::store::Store;
use super::view::ViewId;

fn set(key: &str, value: &str) -> Operation {
    Operation::Set { key: Bytes::from(key.to_owned()), value: Bytes::from(value.to_owned()), condition: None }
}

fn with_session(client: &str, sequence: u64, operation: Operation) -> SessionRequest {
    SessionRequest { session: Some(SessionId { client: Bytes::from(client.to_owned()), sequence }), operation }
}

/// Applies the first request of `client`, which sets `k` to `old`.
fn set_old(state: &mut State, client: &str) -> Outcome {
    state.apply(with_session(client, 1, set("k", "old")))
}

fn chunks(state: &mut State, view: ViewId) -> Vec<Bytes> {
    std::iter::from_fn(|| state.next_chunk(view)).collect()
}

fn snapshot(state: &mut State) -> Vec<Bytes> {
    let view = state.open_view();
    let chunks = chunks(state, view);
    state.close_view(view);
    chunks
}

fn restore(chunks: impl IntoIterator<Item = Bytes>) -> Result<State, SnapshotError> {
    let mut restorer = Restorer::default();
    for chunk in chunks {
        restorer.push(chunk)?;
    }
    restorer.finish()
}

/// Generates requests that share few keys and clients, to cause conflicts. Some values are large, to give snapshots several chunks.
fn request() -> impl Strategy<Value = SessionRequest> {
    let condition = proptest::option::weighted(
        0.3,
        prop_oneof![
            Just(Condition::Absent),
            (0u8..4).prop_map(|value| Condition::Value(Bytes::from(vec![value; 3]))),
            (0u64..40).prop_map(Condition::Version),
        ],
    );
    let key = (0u8..30).prop_map(|key| Bytes::from(format!("k{key}")));
    let value = prop_oneof![
        (0u8..4).prop_map(|value| Bytes::from(vec![value; 3])),
        (0u8..4).prop_map(|value| Bytes::from(vec![value; CHUNK_BYTES / 3])),
    ];
    let command = prop_oneof![
        6 => (key.clone(), value, condition.clone()).prop_map(|(key, value, condition)| Operation::Set { key, value, condition }),
        3 => (key, condition).prop_map(|(key, condition)| Operation::Delete { key, condition }),
        1 => any::<(u64, bool)>().prop_map(|(cluster, keep_forgotten)| Operation::InitCluster { cluster, keep_forgotten }),
    ];
    let session = proptest::option::of((0u8..3, 0u64..20));
    (session, command).prop_map(|(session, command)| match session {
        Some((client, sequence)) => with_session(&format!("c{client}"), sequence, command),
        None => SessionRequest::once(command),
    })
}

fn requests(max: usize) -> impl Strategy<Value = Vec<SessionRequest>> {
    proptest::collection::vec(request(), 0..max)
}

fn state_after(requests: Vec<SessionRequest>) -> State {
    let mut state = State::default();
    for request in requests {
        state.apply(request);
    }
    state
}

proptest! {
    #[test]
    fn snapshot_is_unaffected_by_concurrent_writes(
        before in requests(60),
        during in proptest::collection::vec((request(), any::<bool>(), any::<bool>()), 0..100),
    ) {
        let mut state = state_after(before);
        let frozen = state.clone();
        let expected = snapshot(&mut frozen.clone());
        let view = state.open_view();
        let mut read = Vec::new();
        let mut later = None;
        for (request, read_on, open_another) in during {
            if read_on {
                read.extend(state.next_chunk(view));
            }
            if open_another && later.is_none() {
                later = Some((state.open_view(), state.clone()));
            }
            state.apply(request);
        }
        read.extend(chunks(&mut state, view));
        prop_assert_eq!(&read, &expected, "the same state makes the same chunks");
        prop_assert_eq!(restore(read).unwrap(), frozen);
        if let Some((view, then)) = later {
            prop_assert_eq!(restore(chunks(&mut state, view)).unwrap(), then);
        }
    }

    #[test]
    fn restored_state_behaves_like_original(before in requests(60), after in requests(40)) {
        let mut state = state_after(before);
        let mut restored = restore(snapshot(&mut state)).unwrap();
        for request in after {
            prop_assert_eq!(restored.apply(request.clone()), state.apply(request));
        }
        prop_assert_eq!(restored, state);
    }

    #[test]
    fn retried_request_changes_nothing(
        requests in proptest::collection::vec((0u8..30, 0u64..8, any::<bool>()), 1..30),
    ) {
        // Use only eight sequence numbers, because the store remembers only eight outcomes per client.
        let mut state = State::default();
        let mut first = std::collections::BTreeMap::new();
        let mut applied = Vec::new();
        for (key, sequence, conditional) in requests {
            let condition = conditional.then_some(Condition::Absent);
            let command = Operation::Set { key: Bytes::from(vec![key]), value: Bytes::from(vec![key]), condition };
            let request = first.entry(sequence).or_insert_with(|| with_session("c", sequence, command)).clone();
            let again = applied.iter().find(|(then, _)| *then == request).map(|(_, outcome): &(_, Outcome)| outcome.clone());
            let version = state.store().version();
            let outcome = state.apply(request.clone());
            match again {
                None => applied.push((request, outcome)),
                Some(then) => {
                    prop_assert!(state.store().version() == version);
                    let failed = matches!(then, Outcome::ConditionFailed { .. });
                    let fails = matches!(outcome, Outcome::ConditionFailed { .. } | Outcome::FailedEarlier);
                    prop_assert!(outcome == then || (failed && fails), "{:?} became {:?}", then, outcome);
                }
            }
        }
    }

    #[test]
    fn snapshot_with_wrong_length_is_rejected(before in requests(30), cut in any::<prop::sample::Index>()) {
        let chunks = snapshot(&mut state_after(before));
        let whole: Vec<u8> = chunks.concat();
        let cut = cut.index(whole.len());
        prop_assert!(restore([Bytes::from(whole[..cut].to_vec())]).is_err());
        prop_assert!(restore(chunks[..chunks.len() - 1].iter().cloned()).is_err());
        let longer = [&whole[..], &[0]].concat();
        prop_assert_eq!(restore([Bytes::from(longer)]), Err(SnapshotError::TooLong(1)));
    }

    #[test]
    fn snapshot_decoder_accepts_only_canonical_encodings(
        before in requests(6),
        changes in proptest::collection::vec((any::<prop::sample::Index>(), any::<u8>()), 1..3),
    ) {
        let mut bytes = snapshot(&mut state_after(before)).concat();
        for (place, value) in changes {
            let place = place.index(bytes.len().min(400));
            bytes[place] = value;
        }
        if let Ok(mut state) = restore([Bytes::from(bytes.clone())]) {
            prop_assert_eq!(snapshot(&mut state).concat(), bytes);
        }
    }
}

#[test]
fn failed_conditional_write_also_fails_when_retried() {
    let mut state = State::default();
    let if_red = Some(Condition::Value(Bytes::from_static(b"red")));
    let command =
        Operation::Set { key: Bytes::from_static(b"k"), value: Bytes::from_static(b"blue"), condition: if_red };
    state.apply(SessionRequest::once(set("k", "green")));
    let failed = Outcome::ConditionFailed { current: state.store().get(b"k").cloned() };
    assert_eq!(state.apply(with_session("c", 1, command.clone())), failed);
    state.apply(SessionRequest::once(set("k", "red")));
    assert_eq!(state.apply(with_session("c", 1, command)), Outcome::FailedEarlier);
    assert_eq!(state.store().get(b"k").unwrap().value, "red", "the client was told that nothing was done");
}

/// Returns a state in which the clients in `names` have lost their sessions. The sessions are evicted in the order of `names`.
fn state_with_evicted(names: impl IntoIterator<Item = String>) -> State {
    let mut state = State::default();
    state.apply(SessionRequest::once(Operation::InitCluster { cluster: 1, keep_forgotten: true }));
    let others = (0..MAX_CLIENTS).map(|number| format!("other-{number}"));
    for name in names.into_iter().chain(others) {
        assert_eq!(set_old(&mut state, &name), Outcome::Set { version: state.store().version() });
    }
    state
}

#[test]
fn retry_from_evicted_client_does_not_overwrite_newer_value() {
    let mut state = state_with_evicted(["plain".to_owned(), "versioned;since=0".to_owned()]);
    state.apply(SessionRequest::once(set("k", "new")));
    let chunks = snapshot(&mut state);
    let version = state.store().version();
    for mut state in [restore(chunks).unwrap(), state] {
        for name in ["plain", "versioned;since=0", "another;since=0"] {
            assert_eq!(state.apply(with_session(name, 1, set("k", "old"))), Outcome::NameForgotten, "{name}");
            assert_eq!(state.apply(with_session(name, 2, set("k", "old"))), Outcome::NameForgotten, "{name}");
        }
        assert_eq!(state.store().get(b"k").unwrap().value, "new");
        assert_matches!(set_old(&mut state, "other-0"), Outcome::Set { version: 3 }, "remembered");
        let outcome = state.apply(with_session(&format!("later;since={version}"), 1, set("k", "later")));
        assert_eq!(outcome, Outcome::Set { version: version + 1 });
    }
}

/// A client name can end in `;since=VERSION`, the store version at which the client chose the name. In this test all conditional writes
/// fail, which keeps the version constant. A new client therefore has the same `since` as an evicted client, but must still be accepted.
#[test]
fn new_client_is_accepted_after_others_are_evicted() {
    let mut state = State::default();
    state.apply(SessionRequest::once(Operation::InitCluster { cluster: 1, keep_forgotten: true }));
    state.apply(SessionRequest::once(set("lock", "somebody")));
    let take = || Operation::Set {
        key: Bytes::from_static(b"lock"),
        value: Bytes::from_static(b"me"),
        condition: Some(Condition::Absent),
    };
    for number in 0..=MAX_CLIENTS {
        let outcome = state.apply(with_session(&format!("{number};since=1"), 1, take()));
        assert_matches!(outcome, Outcome::ConditionFailed { .. }, "{number}: {outcome:?}");
    }
    assert_eq!(state.apply(with_session("0;since=1", 1, take())), Outcome::NameForgotten);
    assert_matches!(state.apply(with_session("new;since=1", 1, take())), Outcome::ConditionFailed { .. });
}

/// Some nodes may still run an older netbelt. Old and new nodes must reach the same state from the same log entries.
#[test]
fn cluster_keeps_old_snapshot_format_until_upgraded() {
    let mut state = State::default();
    state.apply(SessionRequest::once(Operation::InitCluster { cluster: 1, keep_forgotten: false }));
    for number in 0..=MAX_CLIENTS {
        state.apply(with_session(&number.to_string(), 1, set("k", "old")));
    }
    let chunks = snapshot(&mut state);
    assert_eq!(chunks[0][0], 1);
    let mut restored = restore(chunks).unwrap();
    assert_eq!(restored, state);
    let found = Operation::InitCluster { cluster: 2, keep_forgotten: true };
    assert_eq!(restored.apply(SessionRequest::once(found)), Outcome::ClusterInitialized { cluster: 1 });
    assert_eq!(snapshot(&mut restored)[0][0], 2);
    assert_matches!(set_old(&mut restored, "0"), Outcome::Set { .. }, "nobody kept its name");
    assert_eq!(set_old(&mut restored, "1"), Outcome::NameForgotten, "it had to go for 0");
    assert_matches!(set_old(&mut state, "1"), Outcome::Set { version: 2 }, "here it is remembered");
}

#[test]
fn request_id_cannot_be_reused_for_different_write() {
    let mut state = State::default();
    state.apply(with_session("c", 1, set("k", "1")));
    assert_eq!(state.apply(with_session("c", 1, set("k", "2"))), Outcome::NameTaken);
    assert_eq!(state.store().get(b"k").unwrap().value, "1");
}

/// Returns a delete operation whose checksum is `target`. CRC-32 is linear, so Gaussian elimination finds four suitable key bytes.
fn deletion_with(target: u32) -> Operation {
    let deletion = |end: u32| {
        let key = [b"k".as_slice(), &end.to_be_bytes()].concat();
        Operation::Delete { key: Bytes::from(key), condition: None }
    };
    let base = deletion(0).checksum();
    let mut rows: Vec<(u32, u32)> = Vec::new();
    for bit in (0..32).map(|bit| 1u32 << bit) {
        let mut row = (deletion(bit).checksum() ^ base, bit);
        for other in &rows {
            if row.0 & (1 << other.0.ilog2()) != 0 {
                row = (row.0 ^ other.0, row.1 ^ other.1);
            }
        }
        if row.0 != 0 {
            rows.push(row);
            rows.sort_unstable_by_key(|row| std::cmp::Reverse(row.0));
        }
    }
    let (left, end) = rows.iter().fold((target ^ base, 0), |(left, end), row| {
        if left & (1 << row.0.ilog2()) != 0 { (left ^ row.0, end ^ row.1) } else { (left, end) }
    });
    assert_eq!(left, 0, "each checksum can be reached");
    deletion(end)
}

/// A `Delete` that reuses the request id of a `Set` must not get the stored outcome of the `Set`, which could make the caller panic.
#[test]
fn reused_request_id_is_detected_despite_checksum_collision() {
    let mut state = State::default();
    let first = set("k", "1");
    let deletion = deletion_with(first.checksum());
    assert_eq!(deletion.checksum(), first.checksum());
    state.apply(with_session("c", 1, first));
    assert_eq!(state.apply(with_session("c", 1, deletion)), Outcome::NameTaken);
}

#[test]
fn snapshot_in_newer_format_is_rejected() {
    let mut bytes = snapshot(&mut State::default()).concat();
    bytes[0] = FORMAT + 1;
    let error = restore([Bytes::from(bytes)]).unwrap_err();
    assert_eq!(error, SnapshotError::Format(FORMAT + 1));
    assert!(error.to_string().contains("format 6") && error.to_string().contains("format 5"), "{error}");
}

#[test]
fn snapshot_with_false_key_count_is_rejected() {
    let mut bytes = snapshot(&mut State::default()).concat();
    let keys = bytes.len() - 13; // offset of the 8-byte key count, which is followed by 5 more header bytes
    bytes[keys..keys + 8].fill(0xff);
    assert_eq!(restore([Bytes::from(bytes)]), Err(SnapshotError::Incomplete { keys: 0, all: u64::MAX }));
}

#[test]
fn snapshot_is_split_into_chunks_of_expected_size() {
    let mut state = State::default();
    for key in 0..4000 {
        state.apply(SessionRequest::once(set(&format!("key {key}"), &"x".repeat(256))));
    }
    let view = state.open_view();
    let sizes: Vec<_> = chunks(&mut state, view).iter().map(Bytes::len).collect();
    let (last, others) = sizes[1..].split_last().unwrap();
    assert!(others.iter().all(|size| (CHUNK_BYTES..CHUNK_BYTES + 300).contains(size)), "{sizes:?}");
    assert!(*last < CHUNK_BYTES + 300 && others.len() == 4, "{sizes:?}");
    let view = state.open_view();
    state.close_view(view);
    assert_eq!((state.next_chunk(view), state.open_views()), (None, 1));
}

#[test]
#[ignore = "slow"]
fn snapshot_preserves_names_of_evicted_clients() {
    let mut forgotten = Forgotten::default();
    let names = FORGOTTEN_GENERATION * (FORGOTTEN_GENERATIONS + 1) + 70_000;
    for number in 0..names {
        forgotten.add(&number.to_be_bytes(), 0);
    }
    let mut state = State::restore(Store::default(), Sessions::restore(0, Vec::new(), Some(forgotten)), None);
    let chunks = snapshot(&mut state);
    assert!(chunks.iter().all(|chunk| chunk.len() <= CHUNK_BYTES + 300));
    assert_eq!(restore(chunks.clone()).unwrap(), state);
    let mut swapped = chunks.concat();
    let last = swapped.len() - 16;
    swapped[last..].rotate_left(8);
    assert_eq!(restore([Bytes::from(swapped)]), Err(SnapshotError::Bad("order of forgotten names")));
}

#[test]
fn stored_value_does_not_keep_request_buffer_alive() {
    let mut state = State::default();
    let batch = Bytes::from(
        [SessionRequest::once(set("k", "v")).encode().into_bytes(), Bytes::from(vec![0; 1 << 20])].concat(),
    );
    let request = SessionRequest::decode(batch.slice(..batch.len() - (1 << 20))).unwrap();
    state.apply(request);
    assert!(batch.is_unique(), "the store has its own copy");
}

#[test]
fn snapshot_size_does_not_exceed_estimate() {
    let mut state = State::default();
    for number in 0..200 {
        let name = format!("a client with quite a long name, number {number}");
        state.apply(with_session(&name, 1, set(&format!("key/{number}"), &"x".repeat(number))));
    }
    let actual: usize = snapshot(&mut state).iter().map(Bytes::len).sum();
    let estimate = state.snapshot_bytes() as usize;
    assert!(actual <= estimate && estimate - actual < 200 * super::snapshot::CLIENT_BYTES, "{actual} of {estimate}");
}

#[test]
fn view_keeps_nothing_of_keys_that_came_and_went() {
    let mut state = State::default();
    let view = state.open_view();
    for operation in [set("transient", "1"), Operation::Delete { key: "transient".into(), condition: None }] {
        state.apply(SessionRequest::once(operation));
    }
    state.apply(SessionRequest::once(Operation::Delete { key: "missing".into(), condition: None }));
    let held = format!("{state:?}");
    assert!(!held.contains("transient") && !held.contains("missing"), "{held}");
    assert!(restore(chunks(&mut state, view)).unwrap().store().is_empty());
}
