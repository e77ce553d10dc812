//! Describes replica machines and messages for traces.

use std::time::Duration;

use netbelt_protocols::kv::command::{Operation, SessionRequest};
use netbelt_protocols::one_way::Pinging;
use netbelt_protocols::replica::{Append, Body, Chunk, Entry, Message, Payload, Position, Replica};
use netbelt_wire::node_id::NodeId;
use netbelt_wire::trace::facts::{Label, Look, facts};
use serde_json::{Value, json};

use crate::observe::{Observable, encoded_bytes, label_in_term};

/// The message types that a script can name.
pub(super) const MESSAGE_TYPES: &[&str] = &[
    "alive",
    "canvass",
    "willing",
    "claim",
    "promise",
    "append",
    "heartbeat",
    "append_reply",
    "histories",
    "chunk",
    "chunk_reply",
    "hand_over",
    "take_over",
    "hashed",
    "ping",
];

/// Returns a short text for an entry, such as `key=value`.
pub(super) fn entry_text(entry: &Entry) -> String {
    match &entry.payload {
        Payload::Begin => "begin".to_owned(),
        Payload::InSync(nodes) => {
            let nodes: Vec<_> = nodes.iter().map(NodeId::to_string).collect();
            format!("in-sync {}", nodes.join(" "))
        }
        Payload::Write(request) => match SessionRequest::decode(request.clone()).map(|request| request.operation) {
            Ok(Operation::Set { key, value, .. }) => format!("{}={}", text(&key), text(&value)),
            Ok(Operation::Delete { key, .. }) => format!("-{}", text(&key)),
            Ok(Operation::InitCluster { .. }) | Err(_) => "?".to_owned(),
        },
        Payload::HashDue => "hash-due".to_owned(),
        Payload::Hash { at, .. } => format!("hash of {}", at.0),
    }
}

pub(super) fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

/// Returns the JSON form of a log entry for traces.
pub(crate) fn entry_facts(entry: &Entry) -> Value {
    let kind = match &entry.payload {
        Payload::Write(_) => "command",
        Payload::InSync(_) => "configuration",
        Payload::Begin | Payload::HashDue | Payload::Hash { .. } => "noop",
    };
    let index = entry.position.offset.0;
    let term = entry.position.epoch.term.0;
    json!({ "index": index, "term": term, "data": entry_text(entry), "kind": kind })
}

impl Observable for Replica {
    fn looks(&self, number: impl Fn(NodeId) -> usize) -> Vec<Look> {
        let mut role = facts([
            ("state", json!(self.role().as_str())),
            ("term", json!(self.term().0)),
            ("leader", json!(self.leader().map(number))),
        ]);
        let is = [("differs", self.differs()), ("diverged", self.is_diverged()), ("resyncing", self.is_resyncing())];
        for (name, _) in is.into_iter().filter(|(_, is)| *is) {
            role.insert(name.to_owned(), json!(true));
        }
        let mut looks = vec![Look::new("role", role)];
        let commit = self.commit().0;
        if commit > 0 {
            looks.push(Look::new("commit", facts([("commit", json!(commit))])));
        }
        looks
    }

    fn message_bytes(message: &Message) -> usize {
        encoded_bytes(message)
    }

    fn pulse_interval(&self) -> Duration {
        self.config().pulse_interval()
    }

    fn label(message: &Message) -> Label {
        let last = |last: &Position| json!({ "last": last.offset.0, "last_term": last.epoch.term.0 });
        let (kind, details) = match &message.body {
            _ if Self::ping_in(message).is_some() => ("ping", json!({})),
            Body::Alive { last: at, .. } => ("alive", last(at)),
            Body::Canvass { last: at } => ("canvass", last(at)),
            Body::Willing => ("willing", json!({})),
            Body::Claim { last: at, .. } => ("claim", last(at)),
            Body::Promise => ("promise", json!({})),
            Body::Append(Append { prev, entries, commit, .. }) => {
                let kind = if entries.is_empty() { "heartbeat" } else { "append" };
                let entries: Vec<_> = entries.iter().map(entry_facts).collect();
                (kind, json!({ "prev": prev.offset.0, "entries": entries, "commit": commit.0 }))
            }
            Body::Appended { matched, .. } => ("append_reply", json!({ "matched": matched.0 })),
            Body::Histories { last, whole, .. } => ("histories", json!({ "last": last.0, "whole": whole })),
            Body::Chunk(Chunk { base, number, done, .. }) => {
                ("chunk", json!({ "at": base.at.offset.0, "chunk": number, "done": done }))
            }
            Body::ChunkTaken { at, next, .. } => ("chunk_reply", json!({ "at": at.offset.0, "next_chunk": next })),
            Body::HandOver => ("hand_over", json!({})),
            Body::TakeOver => ("take_over", json!({})),
            Body::Hashed { at, .. } => ("hashed", json!({ "at": at.offset.0 })),
        };
        label_in_term(kind, message.term, details)
    }
}
