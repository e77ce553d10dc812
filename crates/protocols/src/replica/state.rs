//! Applies committed log entries to the key-value state.

use bytes::Bytes;
use netbelt_wire::mutant;
use netbelt_wire::time::Time;

use super::message::{Answer, RequestId};
use super::node::Replica;
use super::parts::Undo;
use super::role::Role;
use super::types::{Offset, Payload};
use crate::kv::command::Outcome;
use crate::kv::entry::Entry;
use crate::protocol::Effects;

impl Replica {
    /// Applies the committed entries, and responds to the requests that wait for them.
    pub(super) fn apply(&mut self, now: Time, out: &mut Effects<Self>) {
        let through = if mutant!("replica_reads_unreplicated") { self.log.last().offset } else { self.commit };
        while self.applied < through {
            let offset = self.applied.next();
            let (payload, outcome) = self.apply_one(offset);
            self.applied = offset;
            match payload {
                Payload::Write(_) => self.respond_to_write(offset, outcome, out),
                Payload::HashDue => self.begin_hash(offset, out),
                Payload::Hash { at, hash } => self.compare_hash(at, hash, out),
                Payload::Begin | Payload::InSync(_) => {}
            }
        }
        self.serve_reads(now, out);
    }

    /// Applies the committed entries after a restart. No request is pending at that time, so no responses are sent.
    pub(super) fn apply_after_restart(&mut self) {
        while self.applied < self.commit {
            let offset = self.applied.next();
            self.apply_one(offset);
            self.applied = offset;
        }
    }

    fn apply_one(&mut self, offset: Offset) -> (Payload, Option<Outcome>) {
        let payload = self.log.get(offset).expect("entries up to the commit offset are kept").payload.clone();
        let version = self.state.store().version();
        let (changed, outcome) = match &payload {
            Payload::Write(request) => {
                let entry = Entry::decode(request.clone()).expect("requests are checked when they come");
                let key = entry.plain_key().map(|key| Bytes::copy_from_slice(key));
                let changed = key.map(|key| (key.clone(), self.state.store().get(&key).cloned()));
                (changed, self.state.apply_entry(entry, true).map(|reply| reply.as_sent()))
            }
            Payload::Begin | Payload::InSync(_) | Payload::HashDue | Payload::Hash { .. } => (None, None),
        };
        self.undo.push(Undo { changed, version });
        (payload, outcome)
    }

    fn respond_to_write(&mut self, offset: Offset, outcome: Option<Outcome>, out: &mut Effects<Self>) {
        let acks = self.copies(offset);
        let Role::Leader(leader) = &mut self.role else { return };
        let id: Option<RequestId> = leader.writes.remove(&offset);
        let term = leader.epoch.term;
        if let (Some(id), Some(outcome)) = (id, outcome) {
            self.respond(id, Ok(Answer::Written { outcome, term, offset, acks }), out);
        }
    }
}
