//! Code that only [known bugs](netbelt_wire::mutants) run.

use super::command::EncodedRequest;
use super::entry::Entry;
use super::leases::MAX_TICK;
use super::past::Past;
use super::request::{Reply, Request};
use super::state::State;
use super::txn::{Op, Txn};
use crate::raft::Raft;
use crate::replicated::Agenda;

impl State {
    /// `txn_compare_sees_own_writes`
    pub(super) fn run_lazily(&mut self, txn: &Txn, version: u64) {
        for op in if Past::present(&self.store).satisfies(txn) { &txn.success } else { &txn.failure } {
            if let Op::Txn(txn) = op {
                self.run_lazily(txn, version);
            } else {
                self.run(op, version, &mut { usize::MAX });
            }
        }
    }

    /// `lease_keep_alive_without_quorum`: a leader that may have been deposed answers from its own state.
    pub(super) fn confirm_keep_alive(&self, write: &EncodedRequest, raft: &Raft) -> Option<Reply> {
        let Ok(Entry::Request(_, Request::KeepAlive(ids))) = Entry::decode(write.as_bytes().clone()) else {
            return None;
        };
        let lease = Request::Lease { id: *ids.first()?, with_keys: false };
        raft.progress()?.values().all(|follower| !follower.reachable).then(|| self.read(&lease))
    }

    /// `lease_renewed_by_election`
    pub(super) fn renewal_of_all_leases(&self) -> Option<EncodedRequest> {
        Request::KeepAlive(self.store.leases.ids().collect()).encode(None).ok()
    }
}

/// `lease_tick_forwarded`: a deposed leader keeps a tick until it knows its successor.
pub(super) fn tick_for_successor(is_kept: &mut bool, raft: &Raft) -> Agenda<EncodedRequest> {
    *is_kept = raft.leader().is_none();
    Agenda { writes: raft.leader().map(|_| Entry::tick(MAX_TICK)).into_iter().collect(), next_at: None }
}
