//! Initialises a new cluster, and upgrades a cluster that an older netbelt version has created.
//!
//! A new cluster remembers the names of clients whose sessions were evicted. An old cluster starts to do so when it applies an upgrade
//! command from the log. That command would crash a member that still runs the older version. The leader therefore proposes the command
//! only after every member has reported that it supports the upgrade. Until then, all nodes behave like the older version.
//!
//! A follower reports its support by sending the upgrade command to the leader. An old leader cannot decode the command and ignores it.

use super::application::Application;
use super::message::{Message, RequestId};
use super::node::{Origin, Replicated, UpgradeReadiness};
use crate::kv::command::EncodedRequest;
use crate::node_id::NodeId;
use crate::protocol::{Effects, Time};
use crate::raft::{RoleName, Term};

/// A follower reports its support for the cluster upgrade again after this many log entries, in case its earlier report was lost.
const READY_REPORT_INTERVAL: u64 = 256;

impl<A: Application> Replicated<A> {
    /// Returns true if applying the entry at `index` should make a follower report its support for the cluster upgrade. This is the case
    /// for the no-op entry of each new leader, and at regular intervals in the log.
    pub(super) const fn should_report_ready(index: u64, is_noop: bool) -> bool {
        is_noop || index.is_multiple_of(READY_REPORT_INTERVAL)
    }

    pub(super) fn report_ready(&self, out: &mut Effects<Self>) {
        let (term, leader) = (self.raft.hard_state().current_term, self.raft.leader());
        if let Some(leader) = leader.filter(|leader| *leader != self.raft.config().id && self.needs_upgrade()) {
            let request = self.init_request().into_bytes();
            out.send(leader, Message::Forward { id: RequestId(0), term, request });
        }
    }

    /// Records that a follower is ready for the upgrade. Proposes the upgrade once all members are ready.
    pub(super) fn on_ready(&mut self, now: Time, node: NodeId, term: Term, out: &mut Effects<Self>) {
        if term == self.raft.hard_state().current_term && self.raft.role() == RoleName::Leader && self.needs_upgrade() {
            self.readiness_for_term(term).members.insert(node);
            if self.all_are_ready() {
                self.init_cluster(now, out);
            }
        }
    }

    /// Returns true if this leader should propose `InitCluster`, either to assign the cluster id or to upgrade an old cluster.
    pub(super) fn should_init_cluster(&mut self) -> bool {
        self.readiness_for_term(self.raft.hard_state().current_term);
        self.state.cluster().is_none() || (self.needs_upgrade() && self.all_are_ready())
    }

    pub(super) fn init_cluster(&mut self, now: Time, out: &mut Effects<Self>) {
        self.ready.proposed = true;
        self.propose(now, Origin::Internal, self.init_request(), out);
    }

    fn init_request(&self) -> EncodedRequest {
        A::init_command(self.raft.config().boot_nonce) // `boot_nonce` is random, so it can serve as a unique cluster id
    }

    /// Returns true if an older netbelt initialised the cluster and the cluster has not been upgraded.
    fn needs_upgrade(&self) -> bool {
        self.state.cluster().is_some() && self.state.as_store().is_some_and(|store| !store.sessions().keeps_forgotten())
    }

    fn all_are_ready(&self) -> bool {
        let others = self.raft.configuration().members().keys().filter(|id| **id != self.raft.config().id);
        !self.ready.proposed && others.into_iter().all(|id| self.ready.members.contains(id))
    }

    fn readiness_for_term(&mut self, term: Term) -> &mut UpgradeReadiness {
        if self.ready.term != term {
            self.ready = UpgradeReadiness { term, ..UpgradeReadiness::default() };
        }
        &mut self.ready
    }
}
