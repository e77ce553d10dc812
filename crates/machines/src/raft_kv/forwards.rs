//! Detects duplicates of forwarded requests.

use std::collections::{BTreeMap, BTreeSet};

use super::message::RequestId;
use crate::defaults::MAX_REQUESTS;
use crate::node_id::NodeId;
use crate::raft::Term;

/// The ids of the latest [`MAX_REQUESTS`] requests that each follower has forwarded to this leader in one term. The leader uses the ids to
/// avoid proposing a duplicated request twice.
#[derive(Debug)]
pub(super) struct ForwardsSeen {
    /// Latest term whose request ids were discarded or lost in a restart. Any request up to this term may be a duplicate.
    forgotten_term: Term,
    term: Term,
    by_node: BTreeMap<NodeId, (Option<RequestId>, BTreeSet<RequestId>)>,
}

impl ForwardsSeen {
    /// Creates an empty set for a node that boots in `term`.
    pub(super) const fn since(term: Term) -> Self {
        Self { forgotten_term: term, term, by_node: BTreeMap::new() }
    }

    /// Returns true if the request may be a duplicate, and false if it is certainly new.
    pub(super) fn may_have_seen(&self, term: Term, node: NodeId, id: RequestId) -> bool {
        let seen = || self.by_node.get(&node).is_some_and(|(oldest, seen)| *oldest >= Some(id) || seen.contains(&id));
        term <= self.forgotten_term || (term == self.term && seen())
    }

    pub(super) fn insert(&mut self, term: Term, node: NodeId, id: RequestId) {
        if term > self.term {
            *self = Self { forgotten_term: self.term, term, by_node: BTreeMap::new() };
        }
        let (oldest, seen) = self.by_node.entry(node).or_default();
        seen.insert(id);
        if seen.len() > MAX_REQUESTS {
            *oldest = seen.pop_first();
        }
    }
}
