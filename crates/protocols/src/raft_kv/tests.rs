use std::time::Duration;

use bytes::Bytes;
use proptest::prelude::*;

use super::*;
use crate::kv::request::MAX_REPLY_ITEMS;
use crate::kv::{Operation, Outcome, Page, SessionRequest, State, Versioned};
use crate::node_id::NodeId;
use crate::protocol::Input;
use crate::protocol::testing::Bench;
use crate::raft::wire::take_refusal;
use crate::raft::wire::tests::body;
use crate::raft::{self, Change, Term};
use crate::replicated::Application;
use crate::wire::Wire;
use crate::wire::testing::{bytes, encoded};

fn forwarding() -> impl Strategy<Value = Forwarding> {
    prop_oneof![
        Just(Forwarding::NotLeader),
        Just(Forwarding::Overloaded),
        any::<u64>().prop_map(|version| Forwarding::Applied(Outcome::Set { version })),
        any::<bool>().prop_map(|existed| Forwarding::Applied(Outcome::Deleted { existed })),
        any::<u64>().prop_map(|cluster| Forwarding::Applied(Outcome::ClusterInitialized { cluster })),
        Just(Forwarding::Applied(Outcome::FailedEarlier)),
        Just(Forwarding::Applied(Outcome::Forgotten)),
        Just(Forwarding::Applied(Outcome::NameForgotten)),
        Just(Forwarding::Applied(Outcome::NameTaken)),
        Just(Forwarding::Done),
        (0u8..8).prop_map(|byte| Forwarding::Refused(take_refusal(&mut Bytes::from(vec![byte])).unwrap())),
        proptest::option::of((bytes(0..40), any::<u64>())).prop_map(|current| {
            let current = current.map(|(value, version)| Versioned { value, version });
            Forwarding::Applied(Outcome::ConditionFailed { current })
        }),
    ]
}

fn administration() -> impl Strategy<Value = Administration> {
    let node = "[a-z0-9.:-]{1,63}".prop_map(|name| name.parse::<NodeId>().unwrap()).boxed();
    prop_oneof![
        (node.clone(), "[a-z0-9.:]{0,20}").prop_map(|(node, addr)| Administration::Change(Change::Add { node, addr })),
        node.clone().prop_map(|node| Administration::Change(Change::Remove { node })),
        proptest::option::of(node).prop_map(Administration::Transfer),
    ]
}

fn message() -> impl Strategy<Value = Message> {
    let header = || any::<(u64, u64)>().prop_map(|(id, term)| (RequestId(id), Term(term)));
    prop_oneof![
        (header(), administration()).prop_map(|((id, term), what)| Message::Administer { id, term, what }),
        (any::<u64>(), body()).prop_map(|(term, body)| Message::Raft(raft::Message { term: Term(term), body })),
        (header(), bytes(0..40)).prop_map(|((id, term), request)| Message::Forward { id, term, request }),
        (header(), forwarding()).prop_map(|((id, term), result)| Message::Forwarded { id, term, result }),
    ]
}

proptest! {
    #[test]
    fn message_encoding_round_trips(message in message()) {
        prop_assert_eq!(Message::decode(encoded(&message)), Ok(message));
    }

    #[test]
    fn decoding_arbitrary_bytes_does_not_panic(bytes in bytes(0..40)) {
        if let Ok(message) = Message::decode(bytes.clone()) {
            prop_assert_eq!(encoded(&message), bytes.clone());
        }
    }

    #[test]
    fn truncated_message_is_rejected(message in message(), cut in any::<prop::sample::Index>()) {
        let whole = encoded(&message);
        let cut = cut.index(whole.len());
        // The last field of these two messages has no length prefix, so truncation cannot be detected.
        if !matches!(message, Message::Forward { .. } | Message::Administer { .. }) {
            prop_assert!(Message::decode(whole.slice(..cut)).is_err());
        }
    }
}

fn answer_to(bench: &mut Bench<RaftKv>, ask: Ask) -> Answer {
    let command = Command { id: RequestId(0), ask, timeout: Duration::from_secs(1) };
    let mut events = bench.step(Input::Requested(command)).events;
    if bench.machine.requests_in_hand() > 0 {
        events.extend(bench.fire(Timer::Raft(raft::Timer::Flush)).events);
    }
    let answer = |event| if let Event::Answered { answer, .. } = event { answer.ok() } else { None };
    events.into_iter().find_map(answer).expect("a single node answers at once")
}

#[test]
fn released_requests_get_released_answers() {
    let id = NodeId::numbered(1);
    let mut bench = Bench::start(RaftKv::recover(raft::Config::new(id, 0, [id]), u64::MAX, []).unwrap());
    for (key, version) in ["a", "b/1", "b/2", "b/3", "c"].into_iter().zip(1..) {
        let set = SessionRequest::once(Operation::Set { key: key.into(), value: "v".into(), condition: None });
        assert_eq!(answer_to(&mut bench, Ask::Write(set.encode())), Answer::Written(Outcome::Set { version }));
    }
    let store = bench.machine.store().clone();
    let mut cases = vec![(Query::Version, Answer::Version(5))];
    cases.extend(
        ["a", "x"].map(|key| (Query::Get { key: key.into() }, Answer::Value(store.get(key.as_bytes()).cloned()))),
    );
    for (prefix, after) in [("", None), ("b/", None), ("b/", Some("a")), ("b/", Some("b/1")), ("b/", Some("z"))] {
        cases.extend([0, 2, 3, usize::MAX].map(|limit| {
            let page = store.list(prefix.as_bytes(), after.map(str::as_bytes), limit);
            (Query::List { prefix: prefix.into(), after: after.map(Bytes::from), limit }, Answer::Page(page))
        }));
    }
    for (query, expected) in cases {
        assert_eq!(bench.machine.read_durable(&query, 5).as_ref(), Some(&expected), "{query:?}");
        assert_eq!(answer_to(&mut bench, Ask::ReadStale(query.clone())), expected, "{query:?}");
        assert_eq!(answer_to(&mut bench, Ask::Read(query.clone())), expected, "{query:?}");
    }
}

#[test]
fn released_page_holds_more_keys_than_reply_to_transaction() {
    let (id, keys) = (NodeId::numbered(1), MAX_REPLY_ITEMS as usize + 1);
    let mut node = RaftKv::recover(raft::Config::new(id, 0, [id]), u64::MAX, []).unwrap();
    let mut state = State::default();
    for number in 0..keys {
        let key = Bytes::copy_from_slice(&number.to_be_bytes());
        state.apply(SessionRequest::once(Operation::Set { key, value: Bytes::new(), condition: None }));
    }
    node.application_mut().restore(state);
    let all = Query::List { prefix: Bytes::new(), after: None, limit: usize::MAX };
    let page = Page::try_from(answer_to(&mut Bench::start(node), Ask::ReadStale(all))).unwrap();
    assert_eq!((page.items.len(), page.more), (keys, false));
}
