//! What other programs do that the BEPs do not say, and that the tools live with: a test for each.
//!
//! libtorrent keeps 700 items by default, and accepts only packets that end in `e`.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};

use mainline::MutableItem;
use serde_bencode::value::Value;
use serde_json::json;

use crate::netbelt::Netbelt;
use crate::process::{Foreign, hex};
use crate::program::{Node, Owned, PATIENCE, Program};
use crate::raw::{Dict, Raw, ask, at, bytes, contact, decode, dict, inner};

const ID: [u8; 20] = [7; 20];

/// A value of several items: an index and its parts. All are byte strings (`mainline` reads nothing else) of less than 1,000 bytes
/// (`bittorrent-dht`), each under a token of its own (libtorrent).
fn takes_a_value_of_several_items(program: Program) {
    let Some(nodes) = program.network(3) else { return };
    let value: String = (0..1500).map(|number| format!("{number} ")).collect();
    let tools = Netbelt::guest(nodes[0].addr());
    let put = tools.call("dht-put", &["several", &value]).unwrap();
    let got = tools.call("dht-get", &[put["address"].as_str().unwrap()]).unwrap();
    assert_eq!(got["value"].as_str(), Some(value.as_str()));
}

#[test]
fn mainline_takes_a_value_of_several_items() {
    takes_a_value_of_several_items(Program::Mainline);
}

#[test]
fn libtorrent_takes_a_value_of_several_items() {
    takes_a_value_of_several_items(Program::Libtorrent);
}

#[test]
fn bittorrent_dht_takes_a_value_of_several_items() {
    takes_a_value_of_several_items(Program::BittorrentDht);
}

/// By default, libtorrent bans an address for five minutes after 50 datagrams within ten seconds.
#[test]
fn libtorrent_does_not_ban_a_large_put() {
    let Some(node) = Foreign::strict_libtorrent() else { return };
    let value: String = (0..6000).map(|number| format!("{number} ")).collect();
    let tools = Netbelt::guest(node.addr());
    assert_eq!(tools.call("dht-put", &["large", &value]).unwrap()["copies"], 1);
}

/// What is stored at a node made by hand.
fn stores(method: &[u8], _args: &Dict) -> Option<(&'static str, Value)> {
    let said = match method {
        b"get" | b"get_peers" => dict([("id", bytes(ID)), ("nodes", bytes("")), ("token", bytes("token"))]),
        _ => dict([("id", bytes(ID)), ("nodes", bytes(""))]),
    };
    Some(("r", Value::Dict(said)))
}

#[test]
fn mainline_drops_what_has_another_form_than_ours() {
    let has_value = AtomicBool::new(false);
    let raw = Raw::start(move |method, args| match (method, has_value.fetch_or(method == b"put", Ordering::Relaxed)) {
        (b"get", true) => Some(("r", Value::Dict(dict([("id", bytes(ID)), ("v", bytes("hello"))])))),
        _ => stores(method, args),
    });
    Netbelt::guest(raw.addr).call("dht-put", &["--immutable", "hello"]).unwrap();
    let mut heard: Vec<_> = raw.heard.try_iter().collect();
    let node = Netbelt::start(&[raw.addr]);
    heard.push(raw.heard.recv_timeout(PATIENCE).expect("the node looks for others"));
    let mut puts = 0;
    for datagram in heard {
        let query = decode(&datagram);
        assert_eq!(datagram.last(), Some(&b'e'), "libtorrent wants nothing after the end");
        assert_eq!([at(&query, "t").unwrap().len(), at(&query, "v").unwrap().len()], [4, 4]);
        if at(&query, "q") == Some(b"put") {
            assert_eq!(at(inner(&query, "a"), "target").map(<[u8]>::len), Some(20), "a put names its target");
            puts += 1;
        }
    }
    assert_eq!(puts, 1);

    // libtorrent has transactions of 2 bytes.
    for transaction in [&b"2b"[..], b"four"] {
        let datagram = ask(node.addr(), transaction, "find_node", dict([("id", bytes(ID)), ("target", bytes(ID))]));
        let answer = decode(&datagram);
        assert_eq!(datagram.last(), Some(&b'e'));
        assert_eq!(at(&answer, "t"), Some(transaction));
        assert_eq!([at(&answer, "v").unwrap().len(), at(&answer, "ip").unwrap().len()], [4, 6]);
    }
}

#[test]
fn libtorrent_keeps_what_it_has_at_an_equal_seq_and_dht_put_writes_a_higher_one() {
    let Some(nodes) = Program::Libtorrent.network(1) else { return };
    // pkarr counts microseconds, far ahead of our milliseconds.
    let owned = Owned { key: [9; 32].into(), salt: String::new() };
    let mut mainline = Program::Mainline.start(&[nodes[0].addr()]).unwrap();
    let ahead = 1 << 52;
    mainline.put_owned(&owned, ahead, "first");
    mainline.put_owned(&owned, ahead, "second");
    let mut tools = Netbelt::guest(nodes[0].addr());
    tools.put_owned(&owned, 0, "third");
    assert_eq!(mainline.get_owned(&owned, ahead + 1), Some(("third".to_owned(), ahead + 1)));
}

#[test]
fn bittorrent_dht_tells_of_no_nodes_with_a_value_and_the_search_goes_on() {
    let owned = Owned { key: [8; 32].into(), salt: String::new() };
    let old = MutableItem::new(owned.key.clone(), b"old", 1, None);
    let has_old = Raw::start(move |method, args| match method {
        b"get" => Some((
            "r",
            Value::Dict(dict([
                ("id", bytes(ID)),
                ("k", bytes(old.key())),
                ("seq", Value::Int(old.seq())),
                ("sig", bytes(old.signature())),
                ("token", bytes("token")),
                ("v", bytes(old.value())),
            ])),
        )),
        _ => stores(method, args),
    });
    let new = Netbelt::start(&[]);
    Netbelt::guest(new.addr()).put_owned(&owned, 0, "new");
    let key = hex(owned.key.verifying_key().as_bytes());
    let found = Netbelt::guest(has_old.addr).call("dht-get", &[&key, "--bootstrap", &new.addr().to_string()]).unwrap();
    assert_eq!(found["value"].as_str(), Some("new"));
}

/// Answers no `get`: knows nodes alone. `other` is one.
fn knows_nodes(other: SocketAddr, other_id: [u8; 20]) -> Raw {
    Raw::start(move |method, _| match method {
        b"get" | b"put" => None,
        _ => Some(("r", Value::Dict(dict([("id", bytes(ID)), ("nodes", bytes(contact(other_id, other)))])))),
    })
}

#[test]
fn transmission_rqbit_and_aria2_answer_no_get_and_are_asked_for_nodes() {
    let node = Netbelt::start(&[]);
    let id = decode(&ask(node.addr(), b"ping", "ping", dict([("id", bytes(ID))])));
    let id = at(inner(&id, "r"), "id").unwrap().try_into().unwrap();
    let silent = knows_nodes(node.addr(), id);
    let put = Netbelt::guest(silent.addr).call("dht-put", &["--immutable", "behind"]).unwrap();
    let got = Netbelt::guest(silent.addr).call("dht-get", &[put["target"].as_str().unwrap()]).unwrap();
    assert_eq!(got["value"].as_str(), Some("behind"));
}

#[test]
fn anacrolix_says_nothing_to_a_token_that_it_does_not_know_and_that_counts_as_silence() {
    let raw = Raw::start(|method, args| if method == b"put" { None } else { stores(method, args) });
    let failure = Netbelt::guest(raw.addr).call("dht-put", &["--immutable", "hello", "--timeout", "5s"]).unwrap_err();
    assert!(failure.contains("did not answer"), "{failure}");
}

/// And `mainline` reads no immutable put that has one.
#[test]
fn anacrolix_refuses_an_immutable_put_without_a_seq_and_the_others_have_it() {
    let raw = Raw::start(|method, args| match method {
        b"put" if !args.contains_key(&b"seq"[..]) => Some(("e", Value::List(vec![Value::Int(203), bytes("no seq")]))),
        _ => stores(method, args),
    });
    let node = Netbelt::start(&[]);
    let args = ["--immutable", "hello", "--min-copies", "1", "--bootstrap", &node.addr().to_string()];
    let put = Netbelt::guest(raw.addr).call("dht-put", &args).unwrap();
    assert_eq!(put["outcomes"], json!({ "stored": 1, "203": 1 }));
}
