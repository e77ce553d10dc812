//! Detects duplicates of forwarded requests.

use std::collections::{BTreeMap, BTreeSet};

use netbelt_wire::defaults::MAX_REQUESTS;
use netbelt_wire::node_id::NodeId;

use super::message::RequestId;
use crate::raft::Term;

/// Detects duplicates among the requests that followers forward to this leader, so that no request is proposed twice. For one term, it
/// stores the latest [`MAX_REQUESTS`] request ids of each follower.
#[derive(Debug)]
pub(super) struct ForwardsSeen {
    /// The latest term for which the request ids are no longer known. Any request from this term or an earlier one may be a duplicate.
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

    pub(super) fn highest(&self, node: NodeId) -> Option<RequestId> {
        self.by_node.get(&node)?.1.last().copied()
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
