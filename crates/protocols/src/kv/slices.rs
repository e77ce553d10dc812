//! Applies an entry that touches many keys in slices, so that the node can send heartbeats between them.
//!
//! The result does not depend on the size of the slices. Until the last one, only views and the past of the store may be read.

use std::collections::VecDeque;
use std::ops::ControlFlow;

use bytes::Bytes;
use netbelt_wire::mutant;

use super::job::Task;
use super::leases::{LeaseId, MAX_ENDS_PER_TICK};
use super::past::Past;
use super::state::State;
use super::txn::Span;

impl State {
    /// Runs tasks until none is left, or `budget` is used up.
    pub(super) fn advance(&mut self, tasks: &mut VecDeque<Task>, budget: &mut usize) {
        while let Some(task) = tasks.front_mut() {
            let is_done = match task {
                Task::Run(op, version) => self.run(op, *version, budget),
                Task::Revoke(id, version) => self.revoke(*id, *version, budget),
                Task::EndLeases(ended, version) => self.end_leases(ended, version, budget),
                Task::Commit(commit) => commit.advance(self, budget),
            };
            if !is_done {
                return;
            }
            tasks.pop_front();
        }
    }

    /// Returns true if no key of `span` is left.
    pub(super) fn delete_span(&mut self, span: &Span, version: u64, budget: &mut usize) -> bool {
        let mut keys = Vec::new();
        let mut is_done = true;
        Past::present(&self.store).visit(span, false, |key, _| {
            is_done = keys.len() < *budget;
            keys.extend(is_done.then(|| key.to_bytes()));
            if is_done { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
        });
        self.remove_all(keys, version, budget);
        is_done
    }

    fn remove_all(&mut self, keys: Vec<Bytes>, version: u64, budget: &mut usize) {
        *budget -= keys.len();
        for key in keys {
            self.change(&key, |store| store.remove(version, &key));
        }
    }

    /// Returns true once the lease is gone.
    fn revoke(&mut self, id: LeaseId, version: u64, budget: &mut usize) -> bool {
        let keys = self.store.leases.keys_of(id).take(*budget).cloned().collect();
        self.remove_all(keys, version, budget);
        if self.store.leases.keys_of(id).next().is_some() {
            return false;
        }
        self.store.leases.remove(id);
        if mutant!("lease_end_takes_version") {
            self.store.skip_to(version);
        }
        true
    }

    /// A tick ends each lease whole, even if that exceeds its limit.
    fn end_leases(&mut self, ended: &mut usize, version: &mut Option<u64>, budget: &mut usize) -> bool {
        while (*ended < MAX_ENDS_PER_TICK || version.is_some())
            && let Some(id) = self.store.leases.first_due()
        {
            let before = *budget;
            let is_gone = self.revoke(id, *version.get_or_insert(self.store.version() + 1), budget);
            *ended += before - *budget + usize::from(is_gone);
            if !is_gone {
                return false;
            }
            *version = None;
        }
        true
    }
}
