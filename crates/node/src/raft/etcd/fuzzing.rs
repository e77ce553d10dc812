//! The properties of the decoders of etcd's API that must hold for any input.

use bytes::Bytes;
use netbelt_protocols::kv::State;
use netbelt_protocols::kv::entry::Entry;
use netbelt_protocols::kv::request::Request;
use netbelt_protocols::kv::txn::MAX_OPERATIONS;

use super::framing::{self, Encoding, PREFIX_BYTES};
use super::messages::{AuthenticateRequest, ProclaimRequest, RangeResponse, TxnRequest, WatchRequest, WatchResponse};
use super::operations;
use super::streams::{decode, frame};
use super::wire::{Invalid, Message};

/// The first byte selects the encoding, and the framing or a message. These messages have all kinds of field.
///
/// # Panics
/// If a decoder breaks its contract.
pub fn check_etcd_message(bytes: &[u8]) {
    let Some((kind, bytes)) = bytes.split_first() else { return };
    // The parsers that a connection passes before its first message.
    crate::net::x509::fuzz(bytes);
    crate::http::connection::authority::fuzz(bytes);
    crate::http::access::credentials::fuzz(bytes);
    let encoding = if kind % 2 == 0 { Encoding::Grpc } else { Encoding::Json };
    match kind / 2 % 8 {
        0 => framing::fuzz(bytes),
        1 => _ = round_trip::<WatchRequest>(encoding, bytes),
        2 => _ = round_trip::<ProclaimRequest>(encoding, bytes),
        3 => _ = round_trip::<AuthenticateRequest>(encoding, bytes),
        4 => _ = round_trip::<RangeResponse>(encoding, bytes),
        5 => _ = round_trip::<WatchResponse>(encoding, bytes),
        _ => round_trip(encoding, bytes).iter().for_each(execute),
    }
}

/// Decodes a message, which must then survive both encodings.
fn round_trip<M: Message>(encoding: Encoding, bytes: &[u8]) -> Option<M> {
    let message: M = decode(encoding, Bytes::copy_from_slice(bytes)).ok()?;
    let protobuf = frame(std::slice::from_ref(&message)).slice(PREFIX_BYTES..);
    let json = message.to_json();
    assert_eq!(protobuf.len(), message.encoded_len());
    match M::decode(protobuf) {
        Err(Invalid::TooMany) => {} // a shorter message may take less memory
        again => assert_eq!(again.map(|again| again.to_json()).as_ref(), Ok(&json)),
    }
    assert_eq!(decode::<M>(Encoding::Json, json.clone().into()).map(|again| again.to_json()), Ok(json));
    Some(message)
}

/// An accepted transaction must survive the log and the store, because it would otherwise stop all nodes.
fn execute(request: &TxnRequest) {
    let Ok(request) = operations::txn(request, MAX_OPERATIONS).map(Request::Txn) else { return };
    let Ok(()) = request.validate(None) else { return };
    let mut state = State::default();
    state.keep_history(4096);
    state.apply_entry(Entry::Request(None, Request::Switch), false);
    if request.is_read() {
        return drop(state.read(&request));
    }
    let encoded = request.encode(None).expect("it is valid");
    let entry = Entry::Request(None, request);
    assert_eq!(Entry::decode(encoded.into_bytes()).as_ref(), Ok(&entry));
    for _ in 0..3 {
        state.apply_entry(entry.clone(), true);
    }
}
