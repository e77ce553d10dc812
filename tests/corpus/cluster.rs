//! Properties of the decoders of the cluster nodes that must hold for any input. The fuzzers in `fuzz/` call these checks too.
#![allow(dead_code, reason = "each fuzzer calls one of them")]

use std::fmt::Debug;
use std::sync::LazyLock;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::{Bytes, BytesMut};
use crc32c::{crc32c, crc32c_append};
use netbelt_client::tls::{Key, Keyring};
use netbelt_node::disk::Log;
use netbelt_protocols::kv::backup::Writer;
use netbelt_protocols::kv::entry::Entry;
use netbelt_protocols::kv::request::Request;
use netbelt_protocols::kv::staging::{Plan, Restore, Scope};
use netbelt_protocols::kv::{Operation, Outcome, Restorer, SessionId, SessionRequest, SnapshotError, State};
use netbelt_protocols::{bully, kv, raft, replica, replicated};
use netbelt_wire::backup::{BackupError, Header, Part, Reader};
use netbelt_wire::node_id::NodeId;
use netbelt_wire::{Wire, envelope};

/// Splits `bytes` at each `\n--\n`. Unlike a length prefix, a separator survives insertions and deletions.
fn pieces(mut bytes: &[u8]) -> Vec<&[u8]> {
    let mut pieces = Vec::new();
    while let Some(at) = bytes.windows(4).position(|window| window == b"\n--\n") {
        pieces.push(&bytes[..at]);
        bytes = &bytes[at + 4..];
    }
    pieces.push(bytes);
    pieces
}

/// Decodes `bytes`, and checks that the value survives a round trip.
fn decode<T: Wire + PartialEq + Debug>(bytes: &[u8]) -> Option<T> {
    let value = T::decode(Bytes::copy_from_slice(bytes)).ok()?;
    let mut encoded = BytesMut::new();
    value.encode(&mut encoded);
    assert_eq!(T::decode(encoded.freeze()).as_ref(), Ok(&value));
    Some(value)
}

/// The first byte selects the protocol, a write in a log entry, or a stream of envelopes.
pub(crate) fn peer_message(bytes: &[u8]) {
    const MAX_ENVELOPE: usize = 1000;
    let Some((kind, bytes)) = bytes.split_first() else { return };
    match kind % 5 {
        0 => _ = decode::<replicated::Message<kv::request::Reply>>(bytes),
        1 => _ = decode::<replica::Message>(bytes),
        2 => _ = decode::<bully::Message>(bytes),
        3 => {
            if let Ok(write) = SessionRequest::decode(Bytes::copy_from_slice(bytes)) {
                assert_eq!(write.encode().into_bytes(), bytes);
                State::default().apply(write);
            }
        }
        _ => {
            let mut stream = BytesMut::from(bytes);
            let mut again = BytesMut::new();
            while let Ok(Some(content)) = envelope::take(&mut stream, MAX_ENVELOPE) {
                assert!(content.len() < MAX_ENVELOPE);
                envelope::put(&mut again, |out| out.extend_from_slice(&content));
            }
            assert_eq!([again, stream].concat(), bytes);
        }
    }
}

/// The first byte selects the records of a protocol, from which a node then recovers, or the frames of a segment file.
pub(crate) fn log_record(bytes: &[u8]) {
    let Some((kind, bytes)) = bytes.split_first() else { return };
    let ids = ["n1", "n2", "n3"].map(|id| id.parse::<NodeId>().unwrap());
    match kind % 4 {
        0 => {
            let records: Vec<_> = pieces(bytes).into_iter().filter_map(decode::<raft::Record>).collect();
            drop(kv::StoreNode::recover(raft::Config::new(ids[0], 1, ids), 1 << 20, records));
        }
        1 => {
            let records = pieces(bytes).into_iter().filter_map(decode::<replica::Record>);
            drop(replica::Replica::recover(replica::Config::new(ids[0], 1, [ids[1], ids[2]]), records));
        }
        2 => _ = decode::<bully::Promise>(bytes),
        _ => segment(bytes),
    }
}

/// Writes a segment with one frame for each piece, because a fuzzer cannot compute the checksums. The first three bytes describe a damage.
/// The log must then return the written records or an error. It may lose only the last frame without an error.
fn segment(bytes: &[u8]) {
    const SIZE: usize = 8192;
    let Some((damage, bytes)) = bytes.split_first_chunk() else { return };
    let mut file = [&b"nbeltlog"[..], &[1_u64, 1, 0, SIZE as u64].map(u64::to_le_bytes).concat(), &[0; 20]].concat();
    file.extend(crc32c(&file).to_le_bytes());
    let seal = crc32c_append(crc32c(&[0; 8]), &1_u64.to_le_bytes());
    let mut prev = 0;
    let mut frames = Vec::new();
    for body in pieces(bytes).into_iter().filter(|body| (1..500).contains(&body.len())).take(12) {
        let len = body.len() as u32;
        let place = crc32c_append(seal, &[file.len() as u32, 0, len, prev].map(u32::to_le_bytes).concat());
        let padded = [body, &[0; 7][..body.len().next_multiple_of(8) - body.len()]].concat();
        let crc = crc32c_append(place, &padded);
        file.extend([len, prev, crc, crc32c_append(place, &crc.to_le_bytes())].map(u32::to_le_bytes).concat());
        file.extend(padded);
        frames.push(body);
        prev = crc;
    }
    let is_damaged = apply_damage(&mut file, *damage);
    file.resize(SIZE, 0);

    let dir = tempfile::tempdir().unwrap();
    std::fs::write(dir.path().join("00000000000000000001.log"), file).unwrap();
    let records: Result<Vec<_>, _> = Log::read(dir.path()).and_then(Iterator::collect);
    match records {
        Ok(records) => {
            let read = records.iter().map(|record| [&(record.len() as u32).to_le_bytes()[..], record].concat());
            let read = read.collect::<Vec<_>>().concat();
            assert!(read == frames.concat() || (is_damaged && read == frames[..frames.len() - 1].concat()));
        }
        Err(error) => assert!(is_damaged || error.to_string().contains("record lengths are invalid"), "{error}"),
    }
}

/// Flips the bits of `mask` in one byte. Returns true if that has changed the file.
fn apply_damage(file: &mut [u8], [high, low, mask]: [u8; 3]) -> bool {
    file[usize::from(u16::from_be_bytes([high, low])) % file.len()] ^= mask;
    mask != 0
}

/// Checks the pieces of `bytes` as the chunks of a snapshot.
pub(crate) fn snapshot(bytes: &[u8]) {
    if let Ok(state) = restore(pieces(bytes).into_iter().map(Bytes::copy_from_slice)) {
        check_state(state);
    }
}

fn restore(chunks: impl IntoIterator<Item = Bytes>) -> Result<State, SnapshotError> {
    let mut restorer = Restorer::default();
    for chunk in chunks {
        restorer.push(chunk)?;
    }
    restorer.finish()
}

/// A restored state must give an equal snapshot, and accept writes with higher versions, also in another cluster.
fn check_state(mut state: State) {
    let view = state.open_view();
    assert_eq!(restore(std::iter::from_fn(|| state.next_chunk(view))).as_ref(), Ok(&state));
    let before = state.store().version();
    let mut state = state.moved_and_skipped_to(1, before + netbelt_wire::versions::GAP);
    for session in [Some(SessionId { client: "c".into(), sequence: 2 }), None] {
        let has_session = session.is_some();
        let operation = Operation::Set { key: "k".into(), value: "v".into(), condition: None };
        let outcome = state.apply(SessionRequest { session, operation });
        assert!(has_session || matches!(outcome, Outcome::Set { version } if version > before), "{outcome:?}");
    }
}

/// Checks `bytes` as a backup file. Then writes a backup with the pieces as its chunks, because a fuzzer cannot compute the checksums. The
/// first three bytes describe a damage, which must be detected.
pub(crate) fn backup(bytes: &[u8]) {
    let whole = read_backup(bytes, usize::MAX);
    assert_eq!(read_backup(bytes, 7).ok(), whole.clone().ok());
    if let Ok((header, chunks)) = whole {
        assert_eq!(read_backup(&write_backup(header, &chunks), usize::MAX), Ok((header, chunks.clone())));
        restore(chunks).into_iter().for_each(check_state);
    }

    let Some((damage, bytes)) = bytes.split_first_chunk::<3>() else { return };
    let chunks: Vec<_> =
        pieces(bytes).into_iter().filter(|chunk| !chunk.is_empty()).map(Bytes::copy_from_slice).collect();
    let header = Header { cluster: Some(1), version: 2 };
    let mut file = write_backup(header, &chunks);
    assert!(read_backup(&file[..usize::from(damage[1]) % file.len()], usize::MAX).is_err(), "a truncated file");
    let is_damaged = apply_damage(&mut file, *damage);
    assert_eq!(read_backup(&file, 1 + usize::from(damage[0])).ok(), (!is_damaged).then_some((header, chunks)));
}

fn write_backup(header: Header, chunks: &[Bytes]) -> Vec<u8> {
    let (mut writer, start) = Writer::begin(header);
    let chunks: Vec<_> = chunks.iter().flat_map(|chunk| [writer.chunk(chunk), chunk.clone()]).collect();
    [start.to_vec(), chunks.concat(), writer.end().to_vec()].concat()
}

/// Reads `file` in steps of `step` bytes.
fn read_backup(file: &[u8], step: usize) -> Result<(Header, Vec<Bytes>), BackupError> {
    let mut reader = Reader::default();
    let mut header = None;
    let mut chunks = Vec::new();
    for bytes in file.chunks(step) {
        reader.push(bytes);
        while let Some(part) = reader.next_part()? {
            match part {
                Part::Header(first) => assert_eq!(header.replace(first), None),
                Part::Chunk(chunk) => chunks.push(chunk),
                Part::End => {}
            }
        }
    }
    reader.finish().map(|()| (header.unwrap(), chunks))
}

/// Checks `bytes` as a key file, and its pieces as the binary content of a certificate, a token and a private key.
pub(crate) fn key_file(bytes: &[u8]) {
    let sections = ["CERTIFICATE", "NETBELT TOKEN", "PRIVATE KEY"].iter().zip(pieces(bytes));
    let text: String = sections
        .map(|(tag, content)| format!("-----BEGIN {tag}-----\n{}\n-----END {tag}-----\n", STANDARD.encode(content)))
        .collect();
    for keys in [bytes, text.as_bytes()].into_iter().flat_map(Key::parse_all) {
        for key in &keys {
            assert!(key.token().len() >= 48 && key.token().bytes().all(|byte| byte.is_ascii_graphic()));
            for (file, can_sign) in [(key.node_file(), key.can_sign()), (key.client_file(), false)] {
                let [again] = &Key::parse_all(file.as_bytes()).unwrap()[..] else { panic!("{file}") };
                assert_eq!((again.name(), again.token(), again.can_sign()), (key.name(), key.token(), can_sign));
            }
        }
        assert!(!Keyring::new(keys, None).unwrap().names().is_empty());
    }
}

pub(crate) fn http_request(bytes: &[u8]) {
    static KEYRING: LazyLock<Keyring> = LazyLock::new(|| {
        Keyring::new(Key::parse_all(include_bytes!("../data/key-file/cluster.key")).unwrap(), None).unwrap()
    });
    netbelt_node::raft::api::fuzzing::check_request(bytes, &KEYRING);
}

pub(crate) fn etcd_message(bytes: &[u8]) {
    netbelt_node::raft::etcd::fuzzing::check_etcd_message(bytes);
}

pub(crate) fn etcd_snapshot(bytes: &[u8]) {
    netbelt_node::raft::admin::etcd_file::check_etcd_snapshot(bytes);
}

/// Applies the pieces of `bytes` as entries of raft-node, and the first one as a restore. The state must not depend on whether a node builds the replies.
pub(crate) fn store_entry(bytes: &[u8]) {
    let [answering, silent] = [true, false].map(|is_awaited| {
        let mut state = State::default();
        let start = [Entry::Request(None, Request::SwitchTo4), Entry::LimitHistory(4096)];
        let entries = pieces(bytes).into_iter().flat_map(|piece| Entry::decode(Bytes::copy_from_slice(piece)));
        let plan = Plan { scope: Scope::Permanent, memory: 1 << 20, ranks: 256, skip_to: None };
        let part = Restore::Part { id: 1, number: 0, bytes: Bytes::copy_from_slice(pieces(bytes)[0]) };
        let restoring = [Restore::Begin { id: 1, plan }, part, Restore::Commit { id: 1, parts: 1 }];
        let restoring = restoring.map(|step| Entry::Request(None, Request::Restore(step)));
        for entry in start.into_iter().chain(entries).chain(restoring) {
            state.apply_entry(entry, is_awaited);
        }
        state
    });
    assert_eq!(answering, silent);
    check_state(silent);
}
