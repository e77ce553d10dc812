//! Binary encoding of messages and records: a tag, followed by the fields. Numbers are big-endian. A list of entries stores only the first
//! offset, because the offsets are consecutive.

use std::collections::BTreeSet;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use netbelt_wire::node_id::NodeId;
use netbelt_wire::{Wire, WireError, at_end, put_sized, take, take_bool, take_sized};

use super::log::REPLICA_HISTORIES;
use super::message::{Append, Base, Body, Chunk, Message};
use super::record::{Promise, Record};
use super::types::{Entry, Epoch, Offset, Payload, Position, StateHash, Term};
use crate::kv::command::SessionRequest;
use crate::wire::{put_time, take_time};

/// Version of the message and record formats.
pub const PROTOCOL: u32 = 1;

/// Maximum number of nodes in an in-sync set.
const MAX_NODES: usize = 1000;
/// Upper limit for decoded offsets. No real log gets this long, and a larger offset could overflow when entries are appended.
const MAX_ENTRIES: u64 = 1 << 62;

impl Wire for Message {
    fn encode(&self, out: &mut BytesMut) {
        let begin = |out: &mut BytesMut, tag: u8| {
            out.put_u8(tag);
            out.put_u64(self.term.0);
        };
        match &self.body {
            Body::Alive { last, leader } => {
                begin(out, 1);
                put_position(out, *last);
                put_node(out, *leader);
            }
            Body::Canvass { last } => {
                begin(out, 2);
                put_position(out, *last);
            }
            Body::Willing => begin(out, 3),
            Body::Claim { last, transfer } => {
                begin(out, 4);
                put_position(out, *last);
                out.put_u8(u8::from(*transfer));
            }
            Body::Promise => begin(out, 5),
            Body::Append(Append { epoch, sent, prev, entries, commit, last, bytes }) => {
                begin(out, 6);
                put_epoch(out, *epoch);
                put_time(out, *sent);
                put_position(out, *prev);
                out.put_u64(commit.0);
                out.put_u64(last.0);
                out.put_u64(*bytes);
                put_entries(out, entries);
            }
            Body::Appended { epoch, sent, matched } => {
                begin(out, 7);
                put_epoch(out, *epoch);
                put_time(out, *sent);
                out.put_u64(matched.0);
            }
            Body::Histories { epoch, sent, histories, base, last, whole } => {
                begin(out, 8);
                put_epoch(out, *epoch);
                put_time(out, *sent);
                put_histories(out, histories);
                out.put_u64(base.0);
                out.put_u64(last.0);
                out.put_u8(u8::from(*whole));
            }
            Body::Chunk(Chunk { epoch, sent, base, later, last, number, data, done }) => {
                begin(out, 9);
                put_epoch(out, *epoch);
                put_time(out, *sent);
                put_base(out, base);
                put_histories(out, later);
                out.put_u64(last.0);
                out.put_u64(*number);
                put_sized(out, data);
                out.put_u8(u8::from(*done));
            }
            Body::ChunkTaken { sent, at, next } => {
                begin(out, 10);
                put_time(out, *sent);
                put_position(out, *at);
                out.put_u64(*next);
            }
            Body::HandOver => begin(out, 11),
            Body::TakeOver => begin(out, 12),
            Body::Hashed { at, hash } => {
                begin(out, 13);
                put_position(out, *at);
                out.put_slice(&hash.0);
            }
        }
    }

    fn decode(mut bytes: Bytes) -> Result<Self, WireError> {
        let from = &mut bytes;
        let tag = from.try_get_u8()?;
        let term = Term(from.try_get_u64()?);
        let body = match tag {
            1 => Body::Alive { last: take_position(from)?, leader: take_node(from)? },
            2 => Body::Canvass { last: take_position(from)? },
            3 => Body::Willing,
            4 => Body::Claim { last: take_position(from)?, transfer: take_bool(from)? },
            5 => Body::Promise,
            6 => {
                let epoch = take_epoch(from)?;
                let sent = take_time(from)?;
                let prev = take_position(from)?;
                let commit = take_offset(from)?;
                let last = take_offset(from)?;
                let bytes = from.try_get_u64()?;
                let entries = take_entries(from)?;
                Body::Append(Append { epoch, sent, prev, entries, commit, last, bytes })
            }
            7 => Body::Appended { epoch: take_epoch(from)?, sent: take_time(from)?, matched: take_offset(from)? },
            8 => Body::Histories {
                epoch: take_epoch(from)?,
                sent: take_time(from)?,
                histories: take_histories(from)?,
                base: take_offset(from)?,
                last: take_offset(from)?,
                whole: take_bool(from)?,
            },
            9 => Body::Chunk(Chunk {
                epoch: take_epoch(from)?,
                sent: take_time(from)?,
                base: take_base(from)?,
                later: take_histories(from)?,
                last: take_offset(from)?,
                number: from.try_get_u64()?,
                data: take_sized(from)?,
                done: take_bool(from)?,
            }),
            10 => Body::ChunkTaken { sent: take_time(from)?, at: take_position(from)?, next: from.try_get_u64()? },
            11 => Body::HandOver,
            12 => Body::TakeOver,
            13 => Body::Hashed { at: take_position(from)?, hash: take_hash(from)? },
            value => return Err(WireError::Unknown { what: "message", value }),
        };
        at_end(from)?;
        Ok(Self { term, body })
    }
}

impl Wire for Record {
    fn encode(&self, out: &mut BytesMut) {
        match self {
            Self::Promise(promise) => {
                out.put_u8(1);
                put_vote(out, *promise);
            }
            Self::Append(entries) => {
                out.put_u8(2);
                put_entries(out, entries);
            }
            Self::Committed(offset) => {
                out.put_u8(3);
                out.put_u64(offset.0);
            }
            Self::SnapshotBegin { promise, base } => {
                out.put_u8(4);
                put_vote(out, *promise);
                put_base(out, base);
            }
            Self::SnapshotTail(entries) => {
                out.put_u8(5);
                put_entries(out, entries);
            }
            Self::SnapshotChunk(data) => {
                out.put_u8(6);
                out.put_slice(data);
            }
            Self::SnapshotEnd => out.put_u8(7),
        }
    }

    fn decode(mut bytes: Bytes) -> Result<Self, WireError> {
        let from = &mut bytes;
        let record = match from.try_get_u8()? {
            1 => Self::Promise(take_vote(from)?),
            2 => Self::Append(take_entries(from)?),
            3 => Self::Committed(take_offset(from)?),
            4 => Self::SnapshotBegin { promise: take_vote(from)?, base: take_base(from)? },
            5 => Self::SnapshotTail(take_entries(from)?),
            6 => Self::SnapshotChunk(std::mem::take(from)),
            7 => Self::SnapshotEnd,
            value => return Err(WireError::Unknown { what: "record", value }),
        };
        at_end(from)?;
        Ok(record)
    }
}

/// Flag in an entry's type byte: the next bytes are the entry's epoch. The epoch is omitted if the previous entry has the same epoch.
const NEW_EPOCH: u8 = 0x80;

fn put_entries(out: &mut BytesMut, entries: &[Entry]) {
    out.put_u32(u32::try_from(entries.len()).expect("an append has far fewer entries"));
    let Some(first) = entries.first() else { return };
    out.put_u64(first.position.offset.0);
    let mut before = None;
    for entry in entries {
        let epoch = entry.position.epoch;
        let kind = match &entry.payload {
            Payload::Begin => 1,
            Payload::InSync(_) => 2,
            Payload::Write(_) => 3,
            Payload::HashDue => 4,
            Payload::Hash { .. } => 5,
        };
        if before.replace(epoch) == Some(epoch) {
            out.put_u8(kind);
        } else {
            out.put_u8(kind | NEW_EPOCH);
            put_epoch(out, epoch);
        }
        match &entry.payload {
            Payload::Begin | Payload::HashDue => {}
            Payload::InSync(nodes) => put_nodes(out, nodes),
            Payload::Write(request) => put_sized(out, request),
            Payload::Hash { at, hash } => {
                out.put_u64(at.0);
                out.put_slice(&hash.0);
            }
        }
    }
}

fn take_entries(from: &mut Bytes) -> Result<Vec<Entry>, WireError> {
    let count = from.try_get_u32()?;
    let mut entries = Vec::new();
    if count == 0 {
        return Ok(entries);
    }
    let mut offset = take_offset(from)?;
    let mut epoch = None;
    for _ in 0..count {
        let kind = from.try_get_u8()?;
        if kind & NEW_EPOCH != 0 {
            let new = take_epoch(from)?;
            if epoch.replace(new) == Some(new) {
                return Err(WireError::Bad("epoch: it is the same as the previous one"));
            }
        }
        let payload = match kind & !NEW_EPOCH {
            1 => Payload::Begin,
            2 => Payload::InSync(take_nodes(from)?),
            3 => Payload::Write(take_request(from)?),
            4 => Payload::HashDue,
            5 => Payload::Hash { at: take_offset(from)?, hash: take_hash(from)? },
            value => return Err(WireError::Unknown { what: "payload", value }),
        };
        let epoch = epoch.ok_or(WireError::Bad("entry without an epoch"))?;
        entries.push(Entry { position: Position { epoch, offset }, payload });
        offset = offset.next();
    }
    Ok(entries)
}

/// Reads a client's write request. Rejects a malformed request, because a node must be able to apply every write in its log.
fn take_request(from: &mut Bytes) -> Result<Bytes, WireError> {
    let request = take_sized(from)?;
    SessionRequest::decode(request.clone()).map_err(|_| WireError::Bad("request"))?;
    Ok(request)
}

fn put_epoch(out: &mut BytesMut, epoch: Epoch) {
    out.put_u64(epoch.term.0);
    out.put_u64(epoch.history);
}

fn take_epoch(from: &mut Bytes) -> Result<Epoch, WireError> {
    Ok(Epoch { term: Term(from.try_get_u64()?), history: from.try_get_u64()? })
}

fn put_position(out: &mut BytesMut, position: Position) {
    put_epoch(out, position.epoch);
    out.put_u64(position.offset.0);
}

fn take_position(from: &mut Bytes) -> Result<Position, WireError> {
    Ok(Position { epoch: take_epoch(from)?, offset: take_offset(from)? })
}

fn take_offset(from: &mut Bytes) -> Result<Offset, WireError> {
    let offset = from.try_get_u64()?;
    if offset < MAX_ENTRIES { Ok(Offset(offset)) } else { Err(WireError::Bad("offset")) }
}

fn take_hash(from: &mut Bytes) -> Result<StateHash, WireError> {
    let bytes = take(from, 32)?;
    Ok(StateHash(bytes[..].try_into().map_err(|_| WireError::Truncated)?))
}

fn put_node(out: &mut BytesMut, node: Option<NodeId>) {
    let name = node.as_ref().map_or("", NodeId::as_str);
    out.put_u8(u8::try_from(name.len()).expect("names of nodes are short"));
    out.put_slice(name.as_bytes());
}

fn take_node(from: &mut Bytes) -> Result<Option<NodeId>, WireError> {
    let len = usize::from(from.try_get_u8()?);
    if len == 0 {
        return Ok(None);
    }
    let name = take(from, len)?;
    let name = std::str::from_utf8(&name).map_err(|_| WireError::Bad("node id"))?;
    name.parse().map(Some).map_err(|_| WireError::Bad("node id"))
}

fn put_nodes(out: &mut BytesMut, nodes: &BTreeSet<NodeId>) {
    out.put_u16(u16::try_from(nodes.len()).expect("clusters are small"));
    for node in nodes {
        put_node(out, Some(*node));
    }
}

fn take_nodes(from: &mut Bytes) -> Result<BTreeSet<NodeId>, WireError> {
    let count = usize::from(from.try_get_u16()?);
    let mut nodes = BTreeSet::new();
    for _ in 0..count.min(MAX_NODES + 1) {
        let node = take_node(from)?.ok_or(WireError::Bad("node id"))?;
        if nodes.last().is_some_and(|before| *before >= node) {
            return Err(WireError::Bad("order of nodes"));
        }
        nodes.insert(node);
    }
    if count > MAX_NODES { Err(WireError::Bad("number of nodes")) } else { Ok(nodes) }
}

fn put_vote(out: &mut BytesMut, promise: Promise) {
    out.put_u64(promise.term.0);
    put_node(out, promise.to);
}

fn take_vote(from: &mut Bytes) -> Result<Promise, WireError> {
    Ok(Promise { term: Term(from.try_get_u64()?), to: take_node(from)? })
}

fn put_histories(out: &mut BytesMut, histories: &[(Epoch, Offset)]) {
    let kept = &histories[histories.len().saturating_sub(REPLICA_HISTORIES)..];
    out.put_u32(u32::try_from(kept.len()).expect("it is bounded"));
    for (epoch, first) in kept {
        put_epoch(out, *epoch);
        out.put_u64(first.0);
    }
}

fn take_histories(from: &mut Bytes) -> Result<Vec<(Epoch, Offset)>, WireError> {
    let count = from.try_get_u32()? as usize;
    if count > REPLICA_HISTORIES {
        return Err(WireError::Bad("number of histories"));
    }
    let mut histories: Vec<(Epoch, Offset)> = Vec::new();
    for _ in 0..count {
        let epoch = take_epoch(from)?;
        let first = take_offset(from)?;
        if histories.last().is_some_and(|(_, before)| *before >= first) {
            return Err(WireError::Bad("order of histories"));
        }
        histories.push((epoch, first));
    }
    Ok(histories)
}

fn put_base(out: &mut BytesMut, base: &Base) {
    put_position(out, base.at);
    out.put_u64(base.bytes);
    put_histories(out, &base.histories);
    put_nodes(out, &base.in_sync);
}

fn take_base(from: &mut Bytes) -> Result<Base, WireError> {
    Ok(Base {
        at: take_position(from)?,
        bytes: Some(from.try_get_u64()?).filter(|bytes| *bytes <= u64::MAX / 2).ok_or(WireError::Bad("log size"))?,
        histories: take_histories(from)?,
        in_sync: take_nodes(from)?,
    })
}

#[cfg(test)]
mod tests {
    use proptest::collection::{btree_set, vec};
    use proptest::prelude::*;

    use super::*;
    use crate::kv::command::Operation;
    use crate::wire::testing::{bytes, encoded, time};

    fn node() -> impl Strategy<Value = NodeId> {
        (1usize..100).prop_map(NodeId::numbered)
    }

    fn epoch() -> impl Strategy<Value = Epoch> {
        (any::<u64>(), any::<u64>()).prop_map(|(term, history)| Epoch { term: Term(term), history })
    }

    fn offset() -> impl Strategy<Value = Offset> {
        (0..MAX_ENTRIES / 2).prop_map(Offset)
    }

    fn position() -> impl Strategy<Value = Position> {
        (epoch(), offset()).prop_map(|(epoch, offset)| Position { epoch, offset })
    }

    fn payload() -> impl Strategy<Value = Payload> {
        let write = (vec(any::<u8>(), 1..20), vec(any::<u8>(), 0..40)).prop_map(|(key, value)| {
            let set = Operation::Set { key: key.into(), value: value.into(), condition: None };
            Payload::Write(SessionRequest::once(set).encode().into_bytes())
        });
        prop_oneof![
            Just(Payload::Begin),
            btree_set(node(), 0..5).prop_map(Payload::InSync),
            write,
            Just(Payload::HashDue),
            (offset(), any::<[u8; 32]>()).prop_map(|(at, hash)| Payload::Hash { at, hash: StateHash(hash) }),
        ]
    }

    /// Generates consecutive entries from several epochs.
    fn entries() -> impl Strategy<Value = Vec<Entry>> {
        (offset(), vec((payload(), any::<bool>()), 0..8), epoch()).prop_map(|(first, payloads, epoch)| {
            let mut epoch = epoch;
            let mut offset = first;
            let entry = |(payload, is_next): (Payload, bool)| {
                epoch.history = epoch.history.wrapping_add(u64::from(is_next));
                let entry = Entry { position: Position { epoch, offset }, payload };
                offset = offset.next();
                entry
            };
            payloads.into_iter().map(entry).collect()
        })
    }

    fn histories() -> impl Strategy<Value = Vec<(Epoch, Offset)>> {
        btree_set(0..MAX_ENTRIES, 0..6).prop_flat_map(|firsts| {
            vec(epoch(), firsts.len())
                .prop_map(move |epochs| epochs.into_iter().zip(firsts.iter().map(|first| Offset(*first))).collect())
        })
    }

    fn base() -> impl Strategy<Value = Base> {
        (position(), 0..u64::MAX / 2, histories(), btree_set(node(), 0..4))
            .prop_map(|(at, bytes, histories, in_sync)| Base { at, bytes, histories, in_sync })
    }

    prop_compose! {
        fn append()(
            epoch in epoch(), sent in time(), prev in position(), entries in entries(), commit in offset(), last in offset(),
            bytes in any::<u64>(),
        ) -> Body {
            Body::Append(Append { epoch, sent, prev, entries, commit, last, bytes })
        }
    }

    prop_compose! {
        fn chunk()(
            epoch in epoch(), sent in time(), base in base(), later in histories(), last in offset(), number in any::<u64>(),
            data in bytes(0..50), done in any::<bool>(),
        ) -> Body {
            Body::Chunk(Chunk { epoch, sent, base, later, last, number, data, done })
        }
    }

    fn message() -> impl Strategy<Value = Message> {
        let body = prop_oneof![
            (position(), proptest::option::of(node())).prop_map(|(last, leader)| Body::Alive { last, leader }),
            position().prop_map(|last| Body::Canvass { last }),
            Just(Body::Willing),
            (position(), any::<bool>()).prop_map(|(last, transfer)| Body::Claim { last, transfer }),
            Just(Body::Promise),
            append(),
            (epoch(), time(), offset()).prop_map(|(epoch, sent, matched)| Body::Appended { epoch, sent, matched }),
            (epoch(), time(), histories(), offset(), offset(), any::<bool>()).prop_map(
                |(epoch, sent, histories, base, last, whole)| {
                    Body::Histories { epoch, sent, histories, base, last, whole }
                }
            ),
            chunk(),
            (time(), position(), any::<u64>()).prop_map(|(sent, at, next)| Body::ChunkTaken { sent, at, next }),
            Just(Body::HandOver),
            Just(Body::TakeOver),
            (position(), any::<[u8; 32]>()).prop_map(|(at, hash)| Body::Hashed { at, hash: StateHash(hash) }),
        ];
        (any::<u64>(), body).prop_map(|(term, body)| Message { term: Term(term), body })
    }

    fn record() -> impl Strategy<Value = Record> {
        let promise =
            || (any::<u64>(), proptest::option::of(node())).prop_map(|(term, to)| Promise { term: Term(term), to });
        prop_oneof![
            promise().prop_map(Record::Promise),
            entries().prop_map(Record::Append),
            offset().prop_map(Record::Committed),
            (promise(), base()).prop_map(|(promise, base)| Record::SnapshotBegin { promise, base }),
            entries().prop_map(Record::SnapshotTail),
            bytes(0..50).prop_map(Record::SnapshotChunk),
            Just(Record::SnapshotEnd),
        ]
    }

    proptest! {
        #[test]
        fn message_encoding_round_trips(message in message()) {
            prop_assert_eq!(Message::decode(encoded(&message)), Ok(message));
        }

        #[test]
        fn record_encoding_round_trips(record in record()) {
            prop_assert_eq!(Record::decode(encoded(&record)), Ok(record));
        }

        #[test]
        fn truncated_message_is_rejected(message in message(), cut in any::<prop::sample::Index>()) {
            let whole = encoded(&message);
            prop_assert!(Message::decode(whole.slice(..cut.index(whole.len()))).is_err());
        }

        #[test]
        fn decoded_message_encodes_to_original_bytes(tag in 0u8..16, rest in vec(any::<u8>(), 0..120)) {
            let bytes = Bytes::from([vec![tag], rest].concat());
            if let Ok(message) = Message::decode(bytes.clone()) {
                prop_assert_eq!(encoded(&message), bytes.clone());
            }
            if let Ok(record) = Record::decode(bytes.clone()) {
                prop_assert_eq!(encoded(&record), bytes);
            }
        }

        #[test]
        fn decoding_corrupted_message_does_not_panic(message in message(), at in any::<prop::sample::Index>(), flip in 1u8..) {
            let mut bytes = encoded(&message).to_vec();
            let at = at.index(bytes.len());
            bytes[at] ^= flip;
            drop(Message::decode(bytes.into()));
        }
    }

    #[test]
    fn decoder_rejects_huge_entry_count_before_allocating() {
        let mut bytes = BytesMut::new();
        bytes.put_u8(2);
        bytes.put_u32(u32::MAX);
        bytes.put_u64(1);
        assert_eq!(Record::decode(bytes.freeze()), Err(WireError::Truncated));
    }
}
