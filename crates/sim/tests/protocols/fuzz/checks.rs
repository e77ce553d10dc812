//! Properties that must hold for any input. The fuzzers in `fuzz/` call these checks, and the tests call them with the saved corpus.
#![allow(dead_code, reason = "each fuzzer calls one of them")]

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::time::Duration;

use bendy::decoding::{Decoder, Object};
use bytes::{Bytes, BytesMut};
use netbelt_protocols::host::{Host, Output};
use netbelt_protocols::kademlia::{Body, Config, Endpoint, Kademlia, Message};
use netbelt_protocols::protocol::Input;
use netbelt_protocols::wire::bencode::check_canonical;
use netbelt_wire::time::Time;
use netbelt_wire::{Wire, WireError};

/// Checks that netbelt and `bendy` agree on whether `bytes` are canonical bencode, except where netbelt's size limits apply.
pub(crate) fn bencode(bytes: &[u8]) {
    let theirs = is_canonical(bytes);
    match check_canonical(bytes) {
        Ok(()) => assert!(theirs, "bendy refuses it"),
        Err(WireError::Bad("bencode: too deep" | "bencode: too many values")) => {}
        Err(error) => assert!(!theirs || has_large_number(bytes), "bendy takes it, and here: {error}"),
    }
}

fn is_canonical(bytes: &[u8]) -> bool {
    fn pass(object: Object<'_, '_>) -> Result<(), bendy::decoding::Error> {
        match object {
            Object::List(mut list) => {
                while let Some(object) = list.next_object()? {
                    pass(object)?;
                }
            }
            Object::Dict(mut pairs) => {
                while let Some((_, object)) = pairs.next_pair()? {
                    pass(object)?;
                }
            }
            Object::Integer(_) | Object::Bytes(_) => {}
        }
        Ok(())
    }
    let mut decoder = Decoder::new(bytes).with_max_depth(100);
    let first = match decoder.next_object() {
        Ok(Some(object)) => pass(object),
        Ok(None) | Err(_) => return false,
    };
    first.is_ok() && matches!(decoder.next_object(), Ok(None))
}

/// Returns true if `bytes` contain a number of more than 18 digits. netbelt may reject such an integer or length as too large.
fn has_large_number(bytes: &[u8]) -> bool {
    bytes.split(|byte| !byte.is_ascii_digit()).any(|digits| digits.len() > 18)
}

/// Checks that a decoded message can be encoded, and that a second round trip produces the same bytes.
pub(crate) fn krpc(bytes: &[u8]) {
    let Ok(message) = Message::decode(Bytes::copy_from_slice(bytes)) else { return };
    let mut written = BytesMut::new();
    message.encode(&mut written);
    assert_eq!(written.len(), message.encoded_len());
    let again = Message::decode(written.clone().freeze()).expect("what was written can be read");
    let mut twice = BytesMut::new();
    again.encode(&mut twice);
    assert_eq!(written, twice);
}

/// Sends arbitrary datagrams to a DHT node, from four addresses and at arbitrary times. Checks that the node sends each address at most 40
/// times as many bytes as it has received from that address.
pub(crate) fn dht_node(bytes: &[u8]) {
    let mut node = Host::new(Kademlia::new(Config::new(1)), 1);
    let mut now = Time::ZERO;
    let mut bytes_in = BTreeMap::new();
    let mut bytes_out = BTreeMap::new();
    node.step(now, Input::Started);
    let mut rest = bytes;
    while let Some(([sender, wait, length], datagram)) = rest.split_first_chunk::<3>() {
        let (datagram, others) = datagram.split_at_checked(usize::from(*length)).unwrap_or((datagram, &[]));
        rest = others;
        let from = Endpoint::new(Ipv4Addr::new(90 + sender % 4, 1, 1, 1).into(), 6881);
        now = now + Duration::from_millis(u64::from(*wait).pow(2));
        node.fire_due(now);
        if let Ok(message) = Message::decode(Bytes::copy_from_slice(datagram)) {
            *bytes_in.entry(from).or_insert(0) += datagram.len();
            node.step(now, Input::Received { from, message });
        }
        while let Some(output) = node.next_output() {
            if let Output::Send { to, message } = output {
                let is_response = matches!(message.body, Body::Reply(_) | Body::Error(_));
                *bytes_out.entry(to).or_insert(0) += if is_response { message.encoded_len() } else { 0 };
            }
        }
    }
    for (to, bytes_out) in bytes_out {
        let bytes_in = bytes_in.get(&to).copied().unwrap_or_default();
        assert!(bytes_out <= 40 * bytes_in, "{bytes_out} bytes of answers to {to}, from where {bytes_in} have come");
    }
}
