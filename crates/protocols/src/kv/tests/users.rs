//! What the log and the state decide about users. The node's tests try the permissions through each route.

use std::sync::Arc;

use bytes::Bytes;

use super::requests::{grant, lease, put, put_bytes, put_for, run, txn};
use super::{chunks, restore, snapshot};
use crate::kv::caller::{Caller, Proof};
use crate::kv::entry::Entry;
use crate::kv::request::{Denial, Read, Rejection, Reply, Request, UserError};
use crate::kv::roles::{Access, Permission};
use crate::kv::seed::Seed;
use crate::kv::snapshot::Reader;
use crate::kv::txn::Lifetime;
use crate::kv::users::{Change, Secret, Users};
use crate::kv::{KeyValue, SessionId, State};
use crate::replicated::Application;

const SECRET: Secret = Secret([0xa5; 32]);

fn add(name: &str) -> Vec<Change> {
    let permission = Permission::for_prefix(Access::ReadWrite, format!("{name}/").into());
    vec![
        Change::AddUser { user: name.into(), password: Some("hash".into()) },
        Change::AddRole(name.into()),
        Change::GrantPermission { role: name.into(), permission },
        Change::GrantRole { user: name.into(), role: name.into() },
    ]
}

fn revocation() -> Change {
    Change::RevokeRole { user: "app".into(), role: "app".into() }
}

fn without_users() -> State {
    let mut state = State::default();
    run(&mut state, &Request::SwitchTo4);
    state
}

/// Has the enabled users `app` and `shop`, each with the prefix of its name.
fn with_users() -> State {
    let mut state = without_users();
    let enable = vec![Change::EnableWithRoot { password: None, secret: SECRET }];
    run(&mut state, &Request::Users([add("app"), add("shop"), enable].concat()));
    state
}

fn login(state: &State, name: &str) -> Caller {
    let revision = state.store.users.users[name].password_revision;
    Caller::User(name.into(), Proof::Password { revision, replaces_key: false })
}

fn apply(state: &mut State, caller: &Caller, session: Option<&SessionId>, request: &Request) -> Reply {
    let entry = request.encode(session).unwrap().signed(caller);
    state.apply_entry(Entry::decode(entry.into_bytes()).unwrap(), true).unwrap()
}

fn denial(state: &mut State, caller: &Caller, request: &Request) -> Option<Denial> {
    apply(state, caller, None, request).denial()
}

#[track_caller]
fn change(state: &mut State, change: Change) {
    let version = state.store.version();
    assert_eq!(apply(state, &Caller::Root, None, &Request::Users(vec![change])), Reply::Done { version });
}

static SESSION: SessionId = SessionId { client: Bytes::from_static(b"client"), sequence: 1 };

#[test]
fn write_that_follows_a_revocation_in_the_log_is_denied() {
    let mut state = with_users();
    let app = login(&state, "app");
    assert_eq!(apply(&mut state, &app, Some(&SESSION), &txn([put("app/1")])).denial(), None);
    change(&mut state, revocation());
    assert_eq!(denial(&mut state, &app, &txn([put("app/2")])), Some(Denial::NoPermission));
    assert_eq!(state.store.get(b"app/2"), None);
    let retry = apply(&mut state, &app, Some(&SESSION), &txn([put("app/1")]));
    assert_eq!(retry.denial(), Some(Denial::NoPermission), "the reply to a retry can have values");
}

#[test]
fn entry_and_read_without_a_caller_are_denied() {
    let mut state = with_users();
    assert_eq!(run(&mut state, &txn([put("app/1")])).denial(), Some(Denial::NoLogin));
    assert_eq!(state.store.get(b"app/1"), None);
    let app = login(&state, "app");
    let mut store = KeyValue::default();
    store.restore(state);
    assert_eq!(store.read(&Read::Key("app/1".into())).denial(), Some(Denial::NoLogin));
    assert_eq!(store.read(&Read::Key("app/1".into()).signed(&app)), Reply::Record(None));
    assert_eq!(store.read(&Read::Key("shop/1".into()).signed(&app)).denial(), Some(Denial::NoPermission));
}

#[test]
fn login_ends_with_its_password_or_its_user() {
    let mut state = with_users();
    let first = login(&state, "app");
    change(&mut state, Change::SetPassword { user: "app".into(), password: "other".into() });
    assert_eq!(denial(&mut state, &first, &txn([put("app/1")])), Some(Denial::InvalidLogin));
    let second = login(&state, "app");
    assert_eq!(denial(&mut state, &second, &txn([put("app/1")])), None);

    change(&mut state, Change::DeleteUser("app".into()));
    change(&mut state, Change::AddUser { user: "app".into(), password: Some("other".into()) });
    assert_eq!(denial(&mut state, &second, &grant(1)), Some(Denial::InvalidLogin), "it is another user of that name");
}

#[test]
fn disabling_users_shuts_out_a_password_that_has_replaced_the_key() {
    let mut state = with_users();
    let revision = state.store.users.users["app"].password_revision;
    let caller = |replaces_key| Caller::User("app".into(), Proof::Password { revision, replaces_key });
    change(&mut state, Change::Disable);
    assert_eq!(denial(&mut state, &caller(true), &txn([put("app/1")])), Some(Denial::InvalidLogin));
    assert_eq!(denial(&mut state, &caller(false), &txn([put("shop/1")])), None);
}

#[test]
fn lease_needs_the_permission_for_each_of_its_keys() {
    let mut state = with_users();
    let app = login(&state, "app");
    let attach = |key| txn([put_for(key, Lifetime::Lease(lease(1)))]);
    let uses = [attach("app/2"), Request::KeepAlive(vec![lease(1)]), Request::Revoke(lease(1))];
    for foreign in ["a", "app", "app0", "shop/1"] {
        for request in [grant(1), attach("app/1"), attach("app/3")] {
            assert_eq!(denial(&mut state, &app, &request), None);
        }
        apply(&mut state, &Caller::Root, None, &attach(foreign));
        for request in &uses {
            assert_eq!(denial(&mut state, &app, request), Some(Denial::NoPermission), "{foreign}: {request:?}");
        }
        apply(&mut state, &Caller::Root, None, &txn([put(foreign)]));
        for request in &uses {
            assert_eq!(denial(&mut state, &app, request), None, "{foreign}: {request:?}");
        }
    }
}

#[test]
fn users_do_not_share_the_names_of_their_clients() {
    let mut state = with_users();
    for name in ["app", "shop"] {
        let caller = login(&state, name);
        let request = txn([put(&format!("{name}/1"))]);
        let before = state.store.version();
        for _attempt in 0..2 {
            assert_eq!(apply(&mut state, &caller, Some(&SESSION), &request).version(), Some(before + 1), "{name}");
        }
    }
}

#[test]
fn retry_after_the_first_user_is_not_applied_again() {
    let mut state = without_users();
    let request = txn([put("app/1")]);
    let first = state.apply_entry(Entry::decode(request.encode(Some(&SESSION)).unwrap().into_bytes()).unwrap(), true);
    run(&mut state, &Request::Users(add("app")));
    let caller = Caller::User("app".into(), Proof::Certificate);
    assert_eq!(Some(apply(&mut state, &caller, Some(&SESSION), &request)), first);
    assert_eq!(apply(&mut state, &caller, Some(&SESSION), &txn([put("app/2")])).version(), Some(2));
}

#[test]
fn format_5_begins_with_the_first_user_and_stays() {
    let mut state = without_users();
    let refused = run(&mut state, &Request::Users(vec![Change::AddRole("a".into()), Change::Enable(SECRET)]));
    assert!(matches!(refused, Reply::Rejected { why: Rejection::Users(UserError::NoRootUser), .. }), "{refused:?}");
    assert_eq!((state.format(), snapshot(&mut state)[0][0]), (4, 4));
    for step in [Change::AddRole("a".into()), Change::DeleteRole("a".into())] {
        change(&mut state, step);
        assert_eq!((state.format(), snapshot(&mut state)[0][0]), (5, 5));
    }
}

#[test]
fn snapshot_has_the_users_and_the_outcome_of_a_failed_change() {
    let mut state = with_users();
    let again = Request::Users(add("app"));
    let refused = apply(&mut state, &Caller::Root, Some(&SESSION), &again);
    let mut restored = restore(snapshot(&mut state)).unwrap();
    assert_eq!(restored, state);
    assert_eq!(restored.store.users.secret, Some(SECRET));
    change(&mut restored, Change::DeleteUser("app".into()));
    assert_eq!(apply(&mut restored, &Caller::Root, Some(&SESSION), &again), refused);
}

#[test]
fn backup_carries_the_users_into_a_new_cluster_without_the_secret() {
    let mut state = with_users();
    let view = state.open_backup(false);
    let backup = chunks(&mut state, view);
    assert!(!backup.concat().windows(8).any(|bytes| *bytes == SECRET.0[..8]));
    let mut reader = Reader::default();
    for chunk in backup {
        reader.read_records(chunk, |_, _| {}).unwrap();
    }
    let seed = Seed::new(0, 0, 0, &reader.users());
    let mut new = restore([seed.first_chunk()]).unwrap();
    for entry in seed.entries(1 << 40, 9) {
        let reply = new.apply_entry(Entry::decode(entry.into_bytes()).unwrap(), true);
        assert_eq!(reply.unwrap().denial(), None);
    }
    assert_eq!(new.store.version(), seed.version(1 << 40));
    assert_eq!(*new.store.users, Users { secret: None, ..Arc::unwrap_or_clone(state.store.users) });
}

#[test]
fn full_store_accepts_a_revocation() {
    let mut state = with_users();
    apply(&mut state, &Caller::Root, None, &txn([put_bytes("a", 10_000)]));
    apply(&mut state, &Caller::Root, None, &Request::Alarm { member: 0, is_active: true });
    let exceeds = |request: Request| state.would_exceed(&request.encode(None).unwrap().signed(&Caller::Root), 1000);
    assert!(exceeds(txn([put("b")])));
    assert!(!exceeds(Request::Users(vec![revocation()])));
}

#[test]
fn size_of_all_users_is_limited() {
    let permit = |number: u32| {
        let key = Bytes::from(format!("{number:01000}"));
        let role = number.to_string();
        let permission = Permission::for_prefix(Access::Read, key);
        [Change::AddRole(role.as_str().into()), Change::GrantPermission { role: role.into(), permission }]
    };
    let many = Users::default().changed(&Vec::from_iter((0..500).flat_map(permit))).unwrap();
    assert_eq!(many.changed(&Vec::from_iter((500..520).flat_map(permit))), Err(UserError::TooMany));
}
