//! Tests of the protocol rules. Most of them send prepared messages to a single node.

use std::time::Duration;

use bytes::Bytes;
use netbelt_wire::Wire;

use super::net::{Net, at, config};
use crate::kademlia::{
    Body, Contact, Endpoint, Id, Item, Kademlia, Message, Method, Query, Refusal, Reply, Search, Store, Want,
};
use crate::protocol::Input;
use crate::protocol::testing::{Bench, StepEffects};

fn node() -> Bench<Kademlia> {
    Bench::start(Kademlia::new(config(1)))
}

fn query(method: Method) -> Message {
    let query = Query { id: Id([3; 20]), read_only: true, want: Want::default(), method };
    Message { transaction: "aa".into(), client: None, you_are: None, size: 100, body: Body::Query(query) }
}

fn send_query(node: &mut Bench<Kademlia>, from: Endpoint, method: Method) -> Option<Body> {
    let effects = node.step(Input::Received { from, message: query(method) });
    response(&effects, from)
}

fn response(effects: &StepEffects<Kademlia>, to: Endpoint) -> Option<Body> {
    effects.sent.iter().find(|(peer, _)| *peer == to).map(|(_, message)| message.body.clone())
}

fn code(body: Option<Body>) -> Option<i64> {
    if let Some(Body::Error(refusal)) = body { Some(refusal.code) } else { None }
}

fn token(node: &mut Bench<Kademlia>, from: Endpoint, target: Id) -> Bytes {
    let Some(Body::Reply(Reply { token: Some(token), .. })) = send_query(node, from, Method::Get { target, seq: None })
    else {
        panic!("a get is answered with a token")
    };
    token
}

#[test]
fn write_token_is_rejected_if_misused_or_expired() {
    let mut node = node();
    let item = Item::immutable("1:a".into());
    let token = token(&mut node, at(2), item.target());
    let put = |node: &mut Bench<Kademlia>, from, item: &Item| {
        let token = token.clone();
        let item = item.clone();
        code(send_query(node, from, Method::Put { token, item, cas: None }))
    };
    assert_eq!(put(&mut node, at(3), &item), Some(Refusal::PROTOCOL), "another address");
    assert_eq!(put(&mut node, at(2), &Item::immutable("1:b".into())), Some(Refusal::PROTOCOL), "another name");
    assert_eq!(put(&mut node, at(2).with_port(9), &item), None, "a port may change");
    for minutes in [5, 4] {
        node.advance_time(Duration::from_secs(minutes * 60));
        node.fire(crate::kademlia::Timer::Upkeep);
        assert_eq!(put(&mut node, at(2), &item), None);
    }
    for _ in 0..2 {
        node.advance_time(Duration::from_mins(5));
        node.fire(crate::kademlia::Timer::Upkeep);
    }
    assert_eq!(put(&mut node, at(2), &item), Some(Refusal::PROTOCOL), "it is old");
}

#[test]
fn put_with_invalid_signature_is_rejected() {
    let mut node = node();
    let key = ed25519_dalek::SigningKey::from_bytes(&[7; 32]);
    let mut item = Item::mutable(&key, "".into(), 1, "1:a".into());
    item.value = "1:b".into();
    let token = token(&mut node, at(2), item.target());
    assert_eq!(
        code(send_query(&mut node, at(2), Method::Put { token, item, cas: None })),
        Some(Refusal::BAD_SIGNATURE)
    );
}

#[test]
fn node_ignores_response_that_matches_no_query() {
    let mut node = node();
    let effects = node.step(Input::Requested(crate::kademlia::Command::Bootstrap(vec![at(2)])));
    let (_, request) = effects.sent.into_iter().find(|(to, _)| *to == at(2)).expect("it is asked");
    let reply = |transaction: Bytes| {
        let body = Body::Reply(Reply { id: Id([5; 20]), ..Reply::default() });
        Message { transaction, client: None, you_are: None, size: 50, body }
    };
    for (from, transaction) in [(at(3), request.transaction.clone()), (at(2), "xxxx".into()), (at(2), "".into())] {
        node.step(Input::Received { from, message: reply(transaction) });
        assert_eq!(node.machine.contacts().count(), 0);
    }
    node.step(Input::Received { from: at(2), message: reply(request.transaction) });
    assert_eq!(node.machine.contacts().collect::<Vec<_>>(), [Contact { id: Id([5; 20]), at: at(2) }]);
}

#[test]
fn node_pings_sender_before_adding_it_to_routing_table() {
    let mut node = node();
    let mut message = query(Method::Ping);
    let Body::Query(query) = &mut message.body else { panic!("it is one") };
    query.read_only = false;
    let effects = node.step(Input::Received { from: at(2), message });
    let is_pinged = effects.sent.iter().any(|(to, message)| {
        *to == at(2) && matches!(&message.body, Body::Query(query) if query.method == Method::Ping)
    });
    assert!(is_pinged && node.machine.contacts().count() == 0);
}

#[test]
fn responses_are_rate_limited_per_public_address() {
    let mut node = node();
    let stranger = |host| Endpoint::new([203, 0, 113, host].into(), 1000);
    let mut answers =
        |host| (0..3000).filter(|_| send_query(&mut node, stranger(host), Method::Ping).is_some()).count();
    let first = answers(1);
    assert!(first > 50 && first < 3000, "{first}");
    assert_eq!(answers(1), 0);
    assert_eq!(answers(2), first, "others have theirs");
    node.advance_time(Duration::from_secs(1));
    assert!(send_query(&mut node, stranger(1), Method::Ping).is_some());
}

#[test]
fn identical_item_is_rejected_if_expected_version_is_wrong() {
    let mut node = node();
    let item = Item::mutable(&ed25519_dalek::SigningKey::from_bytes(&[7; 32]), "".into(), 5, "1:a".into());
    let token = token(&mut node, at(2), item.target());
    let mut put =
        |cas| code(send_query(&mut node, at(2), Method::Put { token: token.clone(), item: item.clone(), cas }));
    assert_eq!([None, Some(4), Some(5)].map(&mut put), [None, Some(Refusal::CAS_MISMATCH), None]);
}

#[test]
fn error_response_is_never_longer_than_query() {
    let mut node = node();
    let id = "2:id20:aaaaaaaaaaaaaaaaaaaa";
    let queries = [
        (format!("d1:ad{id}e1:q1:x1:t2:aa1:y1:qe"), Some(Refusal::UNKNOWN_METHOD)),
        (format!("d1:ad{id}5:token0:1:v0:e1:q3:put1:t2:aa1:y1:qe"), Some(Refusal::PROTOCOL)),
        (format!("d1:ad3:cas1:x{id}5:token0:1:v0:e1:q3:put1:t2:aa1:y1:qe"), Some(Refusal::PROTOCOL)),
        ("d1:t2:aa1:y1:qe".to_owned(), None),
    ];
    for (query, expected) in queries {
        let message = Message::decode(query.clone().into()).unwrap();
        assert_eq!(query.contains("cas"), message.body == Body::Bad(Refusal::new(Refusal::PROTOCOL, "bad cas")));
        let effects = node.step(Input::Received { from: at(2), message });
        assert_eq!(code(response(&effects, at(2))), expected, "{query}");
        assert!(effects.sent.first().is_none_or(|(_, error)| error.encoded_len() <= query.len()), "{query}");
    }
}

#[test]
fn datagrams_without_item_fit_in_1024_bytes() {
    let mut net = Net::with_nodes(30);
    let key = ed25519_dalek::SigningKey::from_bytes(&[7; 32]);
    for length in (0..=995).step_by(71) {
        let item = Item::mutable(&key, "".into(), length as i64, crate::dht::string(&vec![0; length]));
        assert!(net.put(at(1), &item).copies >= 8);
    }
    for port in 1..=150 {
        let from = at(1 + (port % 30) as u8);
        let places = net.search(from, Search::Peers(Id([9; 20]))).places;
        net.store(from, Store::Peer { info_hash: Id([9; 20]), port: Some(port) }, places);
    }
    for (.., message) in net.sent.iter().filter(|(.., message)| message.encoded_len() > 1024) {
        let has_only_an_item = match &message.body {
            Body::Reply(reply) => reply.item.is_some() && reply.nodes.is_empty(),
            Body::Query(query) => query.method.name() == "put",
            Body::Error(_) | Body::Bad(_) => false,
        };
        assert!(has_only_an_item, "{message:?}");
    }
}
