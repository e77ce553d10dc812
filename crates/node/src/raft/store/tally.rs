//! Counts a node's leaders and the outcomes of its writes, for etcd's metrics.

use netbelt_os::lock::Mutex;
use netbelt_wire::node_id::NodeId;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;

#[derive(Default)]
pub(crate) struct Tally {
    leader: Mutex<Option<NodeId>>,
    leader_changes: Counter,
    pending: Gauge,
    failed: Counter,
}

impl Tally {
    /// As in etcd, the first leader counts, and so does the same one after a time without a leader.
    pub(crate) fn on_leader(&self, leader: Option<NodeId>) {
        let previous = std::mem::replace(&mut *self.leader.lock(), leader);
        self.leader_changes.inc_by(u64::from(leader.is_some() && leader != previous));
    }

    pub(crate) fn has_seen_leader(&self) -> bool {
        self.leader_changes.get() > 0
    }

    pub(crate) fn propose(&self) -> Proposal<'_> {
        self.pending.inc();
        Proposal { tally: self, is_applied: false }
    }

    pub(crate) fn register(&self, registry: &mut Registry) {
        let registry = registry.sub_registry_with_prefix("etcd_server");
        registry.register("leader_changes_seen", "Changes of the leader", self.leader_changes.clone());
        registry.register("proposals_pending", "Writes that wait for their result", self.pending.clone());
        registry.register("proposals_failed", "Writes that were submitted and got no result", self.failed.clone());
    }
}

/// A write in flight. As in etcd, it counts as failed if its client stops waiting.
pub(crate) struct Proposal<'a> {
    tally: &'a Tally,
    is_applied: bool,
}

impl Proposal<'_> {
    pub(crate) fn succeed(mut self) {
        self.is_applied = true;
    }
}

impl Drop for Proposal<'_> {
    fn drop(&mut self) {
        self.tally.pending.dec();
        if !self.is_applied {
            self.tally.failed.inc();
        }
    }
}
