//! Initialises a new cluster, and upgrades a cluster that an older netbelt version has created.
//!
//! A new cluster remembers the names of clients whose sessions were evicted. An old cluster starts to do so when it applies an upgrade
//! command from the log. That command would crash a member that still runs the older version. The leader therefore proposes the command
//! only after every member has reported that it supports the upgrade. Until then, all nodes behave like the older version.
//!
//! A follower reports its support by sending the upgrade command to the leader. An old leader cannot decode the command and ignores it.

use std::collections::BTreeSet;

use super::command::{EncodedRequest, Operation, SessionRequest};
use super::state::State;
use crate::node_id::NodeId;
use crate::raft::{Raft, Term};

/// The members that have reported their support to the leader of `term`.
#[derive(Debug, Default)]
pub(super) struct Upgrade {
    term: Term,
    ready: BTreeSet<NodeId>,
    is_proposed: bool,
}

impl Upgrade {
    /// Runs at the leader when its term begins, and when a `follower` reports. Returns the command if it is due.
    pub(super) fn advance(&mut self, follower: Option<NodeId>, state: &State, raft: &Raft) -> Option<EncodedRequest> {
        let term = raft.hard_state().current_term;
        if self.term != term {
            *self = Self { term, ..Self::default() };
        }
        self.ready.extend(follower.filter(|_| is_needed(state)));
        let all_are_ready =
            raft.configuration().members().keys().all(|id| *id == raft.config().id || self.ready.contains(id));
        let is_new_cluster = follower.is_none() && state.cluster().is_none();
        let is_due = is_new_cluster || is_needed(state) && all_are_ready && !self.is_proposed;
        self.is_proposed |= is_due;
        is_due.then(|| command(raft))
    }
}

/// Returns true if an older netbelt initialised the cluster and the cluster has not been upgraded.
pub(super) const fn is_needed(state: &State) -> bool {
    state.cluster().is_some() && !state.sessions().keeps_forgotten()
}

pub(super) fn command(raft: &Raft) -> EncodedRequest {
    let cluster = raft.config().boot_nonce; // random, so it can serve as a unique cluster id
    SessionRequest::once(Operation::InitCluster { cluster, keep_forgotten: true }).encode()
}
