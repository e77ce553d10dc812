//! The rest of an entry that is applied in slices.

use std::collections::{BTreeSet, VecDeque};

use bytes::Bytes;

use super::command::SessionId;
use super::leases::LeaseId;
use super::request::Request;
use super::sessions::Effect;
use super::staging::{Staged, Summary};
use super::txn::Op;

/// An entry whose tasks are not all done.
#[derive(Clone, Debug)]
pub(super) struct Job {
    pub(super) tasks: VecDeque<Task>,
    /// The version of the store before the entry.
    pub(super) before: u64,
    /// `None` for a tick.
    pub(super) call: Option<Call>,
}

#[derive(Clone, Debug)]
pub(super) struct Call {
    pub(super) session: Option<(SessionId, u32)>,
    pub(super) request: Request,
    /// Its version is filled in after the tasks.
    pub(super) effect: Effect,
    pub(super) is_awaited: bool,
}

/// A part of an entry that did not fit into the budget of its slice.
#[derive(Clone, Debug)]
pub(super) enum Task {
    /// An operation of a transaction, with its version.
    Run(Op, u64),
    /// A lease, with the version of its end.
    Revoke(LeaseId, u64),
    /// The number of leases and keys that a tick has ended so far, and the version of the lease that it is ending.
    EndLeases(usize, Option<u64>),
    Commit(Box<Commit>),
}

/// A commit in progress.
#[derive(Clone, Debug)]
pub(super) struct Commit {
    pub(super) staged: Staged,
    pub(super) phase: Phase,
    /// The keys from before the restore have at most this version.
    pub(super) before: u64,
    /// A restored version is this plus its rank.
    pub(super) base: u64,
    /// The leases that this restore has granted.
    pub(super) granted: BTreeSet<LeaseId>,
    /// Those of them that lack one of their keys.
    pub(super) displaced: BTreeSet<LeaseId>,
    pub(super) summary: Summary,
}

#[derive(Clone, Debug)]
pub(super) enum Phase {
    Write,
    DeleteKeysAfter(Option<Bytes>),
    EndLeasesAfter(Option<LeaseId>),
}
