//! Tests the exit code of `dht-put` and `dht-get` for each kind of failure.

use std::net::{SocketAddr, UdpSocket};
use std::sync::mpsc;
use std::time::Duration;

use bytes::Bytes;
use ed25519_dalek::SigningKey;
use netbelt::kademlia::{Body, Id, Item, Method, Refusal, Reply, mutable_target};

use super::fake::{self, reply};
use super::{Network, at};
use crate::common::{Ended, Process, dht_get, dht_put, run};

const KEY: [u8; 32] = [7; 32];

fn put(way: SocketAddr, arguments: &[&str]) -> Ended {
    let home = tempfile::tempdir().unwrap();
    run(at(dht_put(), way, home.path(), arguments))
}

fn get(way: SocketAddr, arguments: &[&str]) -> Ended {
    let home = tempfile::tempdir().unwrap();
    run(at(dht_get(), way, home.path(), arguments))
}

/// Returns the public key for `KEY` in hexadecimal.
fn key() -> String {
    SigningKey::from_bytes(&KEY).verifying_key().as_bytes().iter().map(|byte| format!("{byte:02x}")).collect()
}

fn has(item: Item) -> SocketAddr {
    fake::node(move |_| Some(Body::Reply(Reply { item: Some(item.clone()), ..reply(Id([7; 20]), &[]) })))
}

#[test]
fn unreachable_network_exits_with_3() {
    let closed = UdpSocket::bind("127.0.0.1:0").unwrap().local_addr().unwrap();
    let words = [&format!("no node answers at {closed}")[..], "start one with dht-node"];
    get(closed, &["x", "--public", "--timeout", "500ms"]).expect(3).says(&words);
    let error = put(closed, &["x", "1", "--timeout", "500ms", "--json"]).expect(3).json();
    assert_eq!((&error["event"], &error["kind"]), (&"error".into(), &"unreachable".into()));
    let mut unknown = dht_get();
    unknown.args(["--public", "x", "--bootstrap", "nosuchhost.invalid:1", "--timeout", "500ms"]);
    run(unknown).expect(3).says(&["cannot find nosuchhost.invalid:1"]);
}

#[test]
fn missing_value_exits_with_1_and_forged_value_with_5() {
    let network = Network::start(2);
    network.get(&["--public", "nothing"]).expect(1).says(&["not found: 2 nodes answered, but no node has this value"]);

    let mut item = Item::mutable(&SigningKey::from_bytes(&KEY), Bytes::new(), 7, Bytes::from_static(b"5:hello"));
    assert_eq!(get(has(item.clone()), &[&key()]).expect(0).stdout, "hello");
    item.value = Bytes::from_static(b"5:jello");
    get(has(item), &[&key()]).expect(5).says(&["only forged values", "1 node returned"]);
    let other = Item::immutable(Bytes::from_static(b"5:hello"));
    get(has(other), &[&"0".repeat(40)]).expect(5).says(&["does not match this id", "KEY/NAME"]);
}

#[test]
fn timeout_exits_with_124() {
    // Build a chain of slow nodes in which each node returns one closer node, so that the lookup cannot finish in time.
    let mut next = None;
    for distance in 0..40_u8 {
        let id = Id(std::array::from_fn(|at| if at == 0 { distance } else { 0 }));
        let known: Vec<_> = next.into_iter().collect();
        let (never, nothing) = mpsc::channel::<()>();
        let addr = fake::node(move |_| {
            let _ = (&never, nothing.recv_timeout(Duration::from_millis(200)));
            Some(Body::Reply(reply(id, &known)))
        });
        next = Some((id, addr));
    }
    let (_, way) = next.unwrap();
    get(way, &[&"0".repeat(40), "--timeout", "2s"]).expect(124).says(&["not found within 2", "--timeout"]);
}

#[test]
fn put_exits_with_1_if_a_node_has_newer_value() {
    // The node reveals its newer value only after it rejects the `put`, as happens with two concurrent writers.
    let newer = i64::MAX - 1;
    let item = Item::mutable(&SigningKey::from_bytes(&KEY), Bytes::new(), newer, Bytes::from_static(b"5:newer"));
    let mut shown = None;
    let way = fake::node(move |query| {
        if matches!(query.method, Method::Put { .. }) {
            shown = Some(item.clone());
            return Some(Body::Error(Refusal::new(Refusal::SEQ_TOO_OLD, "too old")));
        }
        Some(Body::Reply(Reply { item: shown.clone(), ..reply(Id([7; 20]), &[]) }))
    });
    let home = tempfile::tempdir().unwrap();
    let file = home.path().join("key");
    std::fs::write(&file, "07".repeat(32)).unwrap();
    let arguments = ["--salt", "", "mine", "--key", file.to_str().unwrap()];
    let ended = run(at(dht_put(), way, home.path(), &arguments)).expect(1);
    let said = ended.says(&[&format!("a newer value (seq {newer}) is on 1 node"), "rejected by 1 (302"]);
    assert_eq!(said.stdout, "", "no address for what is not there");
    assert_eq!(mutable_target(SigningKey::from_bytes(&KEY).verifying_key().as_bytes(), b"").to_string().len(), 40);
}

#[test]
fn put_exits_with_5_if_rejected_and_1_if_too_few_copies() {
    for (code, words) in [(203, "invalid token"), (206, "invalid signature"), (999, "unknown reason")] {
        let said = [&format!("rejected by 1 ({code}")[..], words, "no node accepted it"];
        put(fake::refuses(code), &["x", "1"]).expect(5).says(&said);
    }
    let ended = put(fake::refuses(203), &["x", "1", "--json"]).expect(5);
    assert!(ended.stdout.lines().next().unwrap().contains(r#""copies":0,"outcomes":{"203":1}"#), "{}", ended.stdout);
    let network = Network::start(2);
    network.put(&["x", "1", "--min-copies", "3"]).expect(1).says(&["stored on 2 nodes", "The minimum is 3"]);
    let stores_nothing = fake::node(|_| Some(Body::Reply(Reply { token: None, ..reply(Id([7; 20]), &[]) })));
    put(stores_nothing, &["x", "1"]).expect(1).says(&["no node stores data for others, although 1 node answered"]);
}

#[test]
fn interrupt_exits_with_130() {
    let silent = UdpSocket::bind("127.0.0.1:0").unwrap();
    let home = tempfile::tempdir().unwrap();
    let mut get = Process::start(at(dht_get(), silent.local_addr().unwrap(), home.path(), &["--public", "x"]));
    silent.recv_from(&mut [0; 2000]).expect("it asks");
    get.signal("INT");
    assert_eq!(get.ended().code(), Some(130));
}
