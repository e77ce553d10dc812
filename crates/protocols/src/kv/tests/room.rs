//! What a full store accepts.

use std::collections::VecDeque;
use std::time::Duration;

use bytes::Bytes;
use proptest::prelude::*;

use super::requests::{delete, grant, lease, put, put_bytes, put_for, run, switched, txn};
use crate::kv::request::Request;
use crate::kv::room::ceiling;
use crate::kv::txn::{Compare, Delete, Lifetime, Op, Put, Relation, Span, Target, Txn};
use crate::kv::{State, lock};

const LIMIT: u64 = 64 << 10;
const HOUR: Duration = Duration::from_secs(3600);

/// Runs `request` if it fits.
fn offer(state: &mut State, limit: u64, request: &Request) -> bool {
    let fits = !state.would_exceed(&request.encode(None).unwrap(), limit);
    fits.then(|| run(state, request)).is_some()
}

fn full() -> State {
    let mut state = switched();
    run(&mut state, &txn([put_bytes("a", usize::try_from(LIMIT).unwrap() - 321)]));
    state
}

fn enter(id: i64, value_bytes: usize) -> Request {
    Request::Txn(lock::enter(b"clean", lease(id), vec![0; value_bytes].into()))
}

#[test]
fn full_store_gives_a_lock_after_other_clients_took_what_they_could() {
    for limit in [LIMIT, LIMIT - 20_000] {
        let mut state = full();
        let leases =
            (2..1000).take_while(|id| offer(&mut state, limit, &Request::Grant { id: Some(lease(*id)), ttl: HOUR }));
        assert!((1..100).contains(&leases.count()));
        assert!(!offer(&mut state, limit, &txn([put_for("service/2", Lifetime::Lease(lease(2)))])));
        assert!(offer(&mut state, limit, &grant(1)));
        assert!(!offer(&mut state, limit, &enter(1, 1025)) && offer(&mut state, limit, &enter(1, 100)));
        let fits = |id: &i64| offer(&mut state, limit, &grant(*id)) && offer(&mut state, limit, &enter(*id, 0));
        assert!((1000..2000).take_while(fits).count() < 100 && state.store().memory() <= ceiling(LIMIT));
    }
}

#[test]
fn alarm_closes_the_reserve() {
    let mut state = full();
    run(&mut state, &grant(1));
    run(&mut state, &Request::Alarm { member: 0, is_active: true });
    assert!(!offer(&mut state, LIMIT, &grant(2)) && !offer(&mut state, LIMIT, &enter(1, 0)));
    assert!(offer(&mut state, LIMIT, &txn([delete("a"), put("b")])));
}

#[test]
fn full_store_accepts_concurrent_overwrites_deletes_and_keep_alives() {
    let state = full();
    let mut in_flight = 0;
    let overwrite = || txn([put_bytes("a", 60_000)]);
    for request in [overwrite(), overwrite(), txn([delete("")]), Request::KeepAlive(vec![lease(1)]), overwrite()] {
        in_flight += state.admit(&request.encode(None).unwrap(), LIMIT, in_flight).unwrap();
    }
}

/// Valid transactions on a few keys.
fn transactions() -> impl Strategy<Value = Request> {
    let key = || (b'a'..b'i').prop_map(|key| Bytes::from(vec![key]));
    let lifetimes = vec![Lifetime::Unlimited, Lifetime::Lease(lease(1)), Lifetime::Ttl(HOUR)];
    let put = (key(), prop::sample::select(vec![0, 200, 9000, 30_000]), prop::sample::select(lifetimes))
        .prop_map(|(key, len, lifetime)| Op::Put(Put { lifetime, ..Put::new(key, vec![0; len].into()) }));
    let span = prop_oneof![key().prop_map(Span::Key), (key(), key()).prop_map(|(from, to)| Span::Between(from, to))];
    let op = prop_oneof![put, span.prop_map(|span| Op::Delete(Delete { span, previous: false }))].boxed();
    let is_absent =
        key().prop_map(|key| Compare { span: Span::Key(key), relation: Relation::Equal, target: Target::Created(0) });
    (prop::collection::vec(is_absent, 0..2), prop::collection::vec(op.clone(), 1..4), prop::collection::vec(op, 0..2))
        .prop_map(|(compares, success, failure)| Request::Txn(Txn { compares, success, failure }))
        .prop_filter("puts a key twice", |request| request.validate(None).is_ok())
}

proptest! {
    #[test]
    fn full_store_rejects_exactly_the_transactions_that_grow_it(requests in prop::collection::vec(transactions(), 1..30)) {
        let mut state = switched();
        run(&mut state, &grant(1));
        for request in requests {
            let before = state.store().memory();
            let is_rejected = state.would_exceed(&request.encode(None).unwrap(), before);
            run(&mut state, &request);
            prop_assert_eq!(is_rejected, state.store().memory() > before);
        }
    }

    #[test]
    fn writes_in_flight_leave_the_room_of_locks(steps in prop::collection::vec((transactions(), 0..4_usize), 1..40)) {
        let mut state = switched();
        let mut in_flight = VecDeque::<(Request, u64)>::new();
        run(&mut state, &grant(1));
        for (request, kept) in steps {
            let taken = in_flight.iter().map(|(_, room)| room).sum();
            in_flight.extend(state.admit(&request.encode(None).unwrap(), LIMIT, taken).map(|room| (request, room)));
            for (request, _) in in_flight.drain(..in_flight.len().saturating_sub(kept)) {
                run(&mut state, &request);
                prop_assert!(state.store().memory() <= LIMIT + LIMIT / 32);
            }
        }
    }
}
