//! Code that only the [known bugs](netbelt_wire::mutants) run.

use std::collections::BTreeSet;

use netbelt_wire::node_id::NodeId;
use netbelt_wire::time::Time;

use super::node::Replica;
use super::types::{Entry, Offset, Payload};
use crate::kv::command::{Operation, SessionRequest};

/// `replica_deletes_not_sent`: replaces each delete with an entry that changes nothing.
pub(super) fn without_deletes(mut entries: Vec<Entry>) -> Vec<Entry> {
    for entry in &mut entries {
        if let Payload::Write(request) = &entry.payload
            && let Ok(SessionRequest { operation: Operation::Delete { .. }, .. }) =
                SessionRequest::decode(request.clone())
        {
            entry.payload = Payload::Begin;
        }
    }
    entries
}

impl Replica {
    /// `replica_shrinks_after_acknowledging`: ignores the lagging `nodes` before their removal from the in-sync set is durable.
    pub(super) fn offset_without_lagging(&self, nodes: &BTreeSet<NodeId>, now: Time) -> Option<Offset> {
        let others: BTreeSet<_> = nodes.iter().copied().filter(|node| !self.is_lagging(*node, now)).collect();
        (others.len() >= self.config.min_in_sync()).then(|| self.offset_on_all(&others))
    }
}
