//! Tests that netbelt's tools cope with quirks of other DHT implementations, that is, with behaviour that the BEPs do not specify.
//!
//! For example, libtorrent stores at most 700 items by default, and rejects a packet with bytes after the final `e` of its bencoding.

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

/// Checks that nodes of `program` accept a large value, which `dht-put` splits into several items. `mainline` requires each item to be a
/// byte string. `bittorrent-dht` requires less than 1,000 bytes per item. libtorrent requires a separate write token for each item.
fn takes_a_value_of_several_items(program: Program) {
    let Some(nodes) = program.network(3) else { return };
    let value: String = (0..1500).map(|number| format!("{number} ")).collect();
    let tools = Netbelt::guest(nodes[0].addr());
    let put = tools.call("dht-put", &["several", &value]).unwrap();
    let got = tools.call("dht-get", &[put["address"].as_str().unwrap()]).unwrap();
    assert_eq!(got["value"].as_str(), Some(value.as_str()));
}

#[test]
fn mainline_crate_stores_chunked_value() {
    takes_a_value_of_several_items(Program::Mainline);
}

#[test]
fn libtorrent_stores_chunked_value() {
    takes_a_value_of_several_items(Program::Libtorrent);
}

#[test]
fn bittorrent_dht_stores_chunked_value() {
    takes_a_value_of_several_items(Program::BittorrentDht);
}

/// By default, libtorrent bans an address for five minutes after 50 datagrams within ten seconds.
#[test]
fn large_put_does_not_trigger_libtorrent_rate_limit() {
    let Some(node) = Foreign::strict_libtorrent() else { return };
    let value: String = (0..6000).map(|number| format!("{number} ")).collect();
    let tools = Netbelt::guest(node.addr());
    assert_eq!(tools.call("dht-put", &["large", &value]).unwrap()["copies"], 1);
}

/// Responds to a query like a node that accepts every put and knows no other nodes.
fn stores(method: &[u8], _args: &Dict) -> Option<(&'static str, Value)> {
    let said = match method {
        b"get" | b"get_peers" => dict([("id", bytes(ID)), ("nodes", bytes("")), ("token", bytes("token"))]),
        _ => dict([("id", bytes(ID)), ("nodes", bytes(""))]),
    };
    Some(("r", Value::Dict(said)))
}

fn id_of(node: SocketAddr) -> [u8; 20] {
    let response = decode(&ask(node, b"ping", "ping", dict([("id", bytes(ID))])));
    at(inner(&response, "r"), "id").unwrap().try_into().unwrap()
}

/// Starts a mock node that only lists `nodes`. With several `--bootstrap` options instead, a client may use only the fastest node.
fn router(nodes: &[SocketAddr]) -> Raw {
    let contacts: Vec<_> = nodes.iter().flat_map(|node| contact(id_of(*node), *node)).collect();
    Raw::start(move |_, _| Some(("r", Value::Dict(dict([("id", bytes([6; 20])), ("nodes", bytes(&contacts))])))))
}

/// The `mainline` crate drops a message if a field is missing or has an unexpected length.
#[test]
fn message_fields_are_compatible_with_mainline_crate() {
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

    // libtorrent uses transaction ids of 2 bytes.
    for transaction in [&b"2b"[..], b"four"] {
        let datagram = ask(node.addr(), transaction, "find_node", dict([("id", bytes(ID)), ("target", bytes(ID))]));
        let answer = decode(&datagram);
        assert_eq!(datagram.last(), Some(&b'e'));
        assert_eq!(at(&answer, "t"), Some(transaction));
        assert_eq!([at(&answer, "v").unwrap().len(), at(&answer, "ip").unwrap().len()], [4, 6]);
    }
}

/// libtorrent ignores a put whose sequence number equals that of the stored item.
#[test]
fn dht_put_uses_higher_sequence_number_than_stored_item() {
    let Some(nodes) = Program::Libtorrent.network(1) else { return };
    // pkarr, another DHT client, uses the time in microseconds as its sequence number. netbelt uses milliseconds, which gives far lower
    // numbers.
    let owned = Owned { key: [9; 32].into(), salt: String::new() };
    let mut mainline = Program::Mainline.start(&[nodes[0].addr()]).unwrap();
    let ahead = 1 << 52;
    mainline.put_owned(&owned, ahead, "first");
    mainline.put_owned(&owned, ahead, "second");
    let mut tools = Netbelt::guest(nodes[0].addr());
    tools.put_owned(&owned, 0, "third");
    assert_eq!(mainline.get_owned(&owned, ahead + 1), Some(("third".to_owned(), ahead + 1)));
}

/// `bittorrent-dht` omits `nodes` from a response that contains a value.
#[test]
fn lookup_continues_if_response_has_value_but_no_nodes() {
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
    let router = router(&[has_old.addr, new.addr()]);
    let found = Netbelt::guest(router.addr).call("dht-get", &[&key]).unwrap();
    assert_eq!(found["value"].as_str(), Some("new"));
}

/// Starts a mock node that ignores `get` and `put` queries. It responds to all other queries with the id and address of the node `other`.
fn knows_nodes(other: SocketAddr, other_id: [u8; 20]) -> Raw {
    Raw::start(move |method, _| match method {
        b"get" | b"put" => None,
        _ => Some(("r", Value::Dict(dict([("id", bytes(ID)), ("nodes", bytes(contact(other_id, other)))])))),
    })
}

/// Transmission, rqbit and aria2 do not respond to `get` queries.
#[test]
fn lookup_continues_if_node_ignores_get_queries() {
    let node = Netbelt::start(&[]);
    let silent = knows_nodes(node.addr(), id_of(node.addr()));
    let put = Netbelt::guest(silent.addr).call("dht-put", &["--immutable", "behind"]).unwrap();
    let got = Netbelt::guest(silent.addr).call("dht-get", &[put["target"].as_str().unwrap()]).unwrap();
    assert_eq!(got["value"].as_str(), Some("behind"));
}

/// The anacrolix DHT implementation does not respond to a put with an unknown token.
#[test]
fn dht_put_reports_that_node_did_not_respond() {
    let raw = Raw::start(|method, args| if method == b"put" { None } else { stores(method, args) });
    let failure = Netbelt::guest(raw.addr).call("dht-put", &["--immutable", "hello", "--timeout", "5s"]).unwrap_err();
    assert!(failure.contains("did not answer"), "{failure}");
}

/// The anacrolix DHT implementation requires the field `seq` in an immutable put, but `mainline` forbids it. netbelt omits the field.
#[test]
fn immutable_put_succeeds_even_if_one_node_rejects_it() {
    let raw = Raw::start(|method, args| match method {
        b"put" if !args.contains_key(&b"seq"[..]) => Some(("e", Value::List(vec![Value::Int(203), bytes("no seq")]))),
        _ => stores(method, args),
    });
    let node = Netbelt::start(&[]);
    let router = router(&[raw.addr, node.addr()]);
    let put = Netbelt::guest(router.addr).call("dht-put", &["--immutable", "hello", "--min-copies", "1"]).unwrap();
    assert_eq!(put["outcomes"], json!({ "stored": 1, "203": 1 }));
}
