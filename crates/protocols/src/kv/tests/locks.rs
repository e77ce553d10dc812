//! Which keys are in the queue of a lock.

use std::assert_matches;
use std::time::Duration;

use bytes::Bytes;

use super::requests::{grant, lease, put, put_for, run, switched, txn};
use crate::kv::State;
use crate::kv::lock::{self, Place};
use crate::kv::record::Item;
use crate::kv::request::Request;
use crate::kv::txn::Lifetime;

fn enter(state: &mut State, id: i64) -> Item {
    lock::entered(&run(state, &Request::Txn(lock::enter(b"a", lease(id), Bytes::new())))).unwrap()
}

#[test]
fn plain_keys_hold_no_lock_whatever_their_lease() {
    let mut state = switched();
    for id in [1, 2, 3] {
        run(&mut state, &grant(id));
    }
    for key in ["a/17", "a/2024", "a/abc", "a/0", "a/-1", "a/1234567890123456", "a/ffffffffffffffff", "a/b/2"] {
        for lifetime in [Lifetime::Unlimited, Lifetime::Ttl(Duration::from_secs(9)), Lifetime::Lease(lease(2))] {
            run(&mut state, &txn([put_for(key, lifetime)]));
            assert_eq!(state.contenders(b"a", state.store().version()), Some(Vec::new()), "{key}");
        }
    }
    run(&mut state, &txn([put("a/3")]));
    let own = enter(&mut state, 1);
    assert_eq!(state.place_of(&own), Place::Holds);
    run(&mut state, &Request::Revoke(lease(1)));
    assert_eq!(state.place_of(&own), Place::Lost);
}

/// The key of a lease from the store outlasts it, so a compare of its token still fences.
#[test]
fn holder_that_overwrites_its_key_stays_the_holder() {
    for (id, outlasts) in [(None, true), (Some(lease(7)), false)] {
        for lifetime in [Lifetime::Unlimited, Lifetime::Lease(lease(1))] {
            let mut state = switched().moved_and_skipped_to(u64::MAX - 5, netbelt_wire::versions::GAP);
            run(&mut state, &Request::Grant { id, ttl: Duration::from_secs(9) });
            let id = state.store().leases().ids().next().unwrap();
            run(&mut state, &grant(1));
            let holder = enter(&mut state, id.get());
            let waiter = enter(&mut state, 1);
            run(&mut state, &txn([put_for(std::str::from_utf8(&holder.key).unwrap(), lifetime)]));
            assert_matches!(state.place_of(&waiter), Place::Behind(item) if item.key == holder.key);
            run(&mut state, &Request::Revoke(id));
            assert_eq!(state.place_of(&waiter) != Place::Holds, outlasts);
        }
    }
}
