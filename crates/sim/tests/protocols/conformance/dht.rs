//! Checks the DHT against the examples in BEPs 5, 42 and 44, which are in the public domain.

use std::net::IpAddr;

use bytes::{Bytes, BytesMut};
use netbelt_protocols::kademlia::{Id, Item, Message, Signed};
use netbelt_wire::Wire;
use serde_json::Value;

/// Returns one top-level entry of `bep-examples.json`.
fn examples(of: &str) -> Value {
    let mut all: Value = serde_json::from_str(include_str!("bep-examples.json")).expect("examples are JSON");
    all[of].take()
}

fn text(of: &Value) -> &str {
    of.as_str().expect("a string")
}

fn hex<const LEN: usize>(digits: &Value) -> [u8; LEN] {
    let digits = text(digits);
    assert_eq!(digits.len(), 2 * LEN, "{digits}");
    std::array::from_fn(|at| u8::from_str_radix(&digits[2 * at..2 * at + 2], 16).expect("hexadecimal digits"))
}

#[test]
fn bep5_messages_round_trip_byte_for_byte() {
    let messages = examples("bep5");
    for message in messages.as_array().expect("a list") {
        let read = Message::decode(Bytes::copy_from_slice(text(message).as_bytes())).expect("a message");
        let mut written = BytesMut::new();
        read.encode(&mut written);
        assert_eq!(written, text(message));
    }
}

#[test]
fn bep42_node_id_is_valid_only_for_its_own_ip() {
    let rows = examples("bep42");
    let rows = rows.as_array().expect("a list");
    for row in rows {
        let id: Id = text(&row["id"]).parse().expect("an id");
        assert_eq!(u64::from(id.0[19]), row["rand"], "the last byte");
        for other in rows {
            let ip: IpAddr = text(&other["ip"]).parse().expect("an address");
            assert_eq!(id.fits(ip), other == row, "{id} at {ip}");
            assert!(id.for_address(ip).fits(ip), "{id} made for {ip}");
        }
    }
}

#[test]
fn stored_items_match_bep44_test_vectors() {
    let bep44 = examples("bep44");
    let value = Bytes::copy_from_slice(text(&bep44["immutable"]["value"]).as_bytes());
    let target = |row: &Value| -> Id { text(&row["target"]).parse().expect("an id") };
    assert_eq!(Item::immutable(value.clone()).target(), target(&bep44["immutable"]));

    for name in ["mutable", "mutable_with_salt"] {
        let row = &bep44[name];
        let signed = Signed {
            key: hex(&bep44["public_key"]),
            salt: Bytes::copy_from_slice(row["salt"].as_str().unwrap_or_default().as_bytes()),
            seq: 1,
            signature: hex(&row["signature"]),
        };
        let item = Item { value: value.clone(), signed: Some(signed.clone()) };
        assert_eq!(item.target(), target(row), "{name}");
        assert!(item.is_genuine(), "{name}");
        for forged in [
            Item { value: Bytes::from_static(b"12:Hello world!"), signed: Some(signed.clone()) },
            Item { value: value.clone(), signed: Some(Signed { seq: 2, ..signed.clone() }) },
            Item { value: value.clone(), signed: Some(Signed { salt: Bytes::from_static(b"foo"), ..signed }) },
        ] {
            assert!(!forged.is_genuine(), "{name}: {forged:?}");
        }
    }
}
