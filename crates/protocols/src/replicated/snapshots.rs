//! The state of a node's snapshots: local snapshots, snapshots that it sends or receives, and backups.
//!
//! Snapshots are read from views of the state, one chunk at a time, so that writes can continue in between.
//!
//! A node writes a local snapshot after it has applied a configured number of bytes. The threshold is at least the size of the
//! previous snapshot, so that a large state is not rewritten for only a few changes. A node with little memory writes it earlier, because a
//! restart reads the log after the snapshot into memory.

use std::collections::BTreeMap;

use bytes::Bytes;
use netbelt_wire::node_id::NodeId;
use netbelt_wire::time::Time;

use super::application::Application;
use super::message::RequestId;
use crate::memory::{Limits, Written};
use crate::raft::{ENTRY_MEMORY, InstallSnapshot, Term};
use crate::snapshot::{SnapshotError, ViewId};

/// The snapshots in progress, and the counters that trigger the next local snapshot.
#[derive(Debug)]
pub(super) struct Snapshots<A: Application> {
    /// Minimum number of bytes to apply between two local snapshots.
    pub(super) interval_bytes: u64,
    pub(super) applied_bytes: u64,
    /// Memory that the entries behind `applied_bytes` take when a restart reads them.
    pub(super) applied_memory: u64,
    pub(super) latest_bytes: u64,
    pub(super) own: Option<OwnSnapshot>,
    /// Snapshots that are being sent to followers.
    pub(super) installs: BTreeMap<NodeId, Install>,
    /// The learners whose snapshot waits, because they may lack room for the state's growth.
    pub(super) delayed: BTreeMap<NodeId, Delay>,
    /// The snapshot that is being received from the leader.
    pub(super) incoming: Option<Incoming<A>>,
    /// The last term in which this node rejected a snapshot from the leader.
    pub(super) rejected_term: Option<Term>,
    /// Expiry time of each backup in progress. Each read by the backup's client postpones the expiry.
    pub(super) backups: BTreeMap<ViewId, Time>,
}

/// A local snapshot that is being written to the log.
#[derive(Debug)]
pub(super) struct OwnSnapshot {
    pub(super) view: ViewId,
    pub(super) written: Written,
    /// Requests that wait for this snapshot to complete.
    pub(super) waiting: Vec<RequestId>,
}

/// What the snapshot for a learner waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Delay {
    /// The next limits, because the current ones can be older than the learner.
    Limits,
    /// A state within these limits.
    Shrinkage,
}

#[derive(Debug)]
pub(super) struct Install {
    pub(super) view: ViewId,
    /// Number of the next chunk to send. That chunk is read into `data` in advance, to detect the end of the snapshot.
    pub(super) number: u64,
    pub(super) data: Option<Bytes>,
    /// An upper bound on the size of the snapshot.
    pub(super) size: u64,
}

/// The part of the leader's snapshot that has been received so far.
#[derive(Debug)]
pub(super) struct Incoming<A: Application> {
    pub(super) parts: u64,
    pub(super) bytes: u64,
    pub(super) reader: A::Reader,
    /// The restored state, available after the final chunk.
    pub(super) state: Option<A::Snapshot>,
}

impl<A: Application> Incoming<A> {
    pub(super) fn new() -> Self {
        Self { parts: 0, bytes: 0, reader: A::Reader::default(), state: None }
    }

    pub(super) fn push_chunk(&mut self, part: &InstallSnapshot) -> Result<(), SnapshotError> {
        self.parts += 1;
        self.bytes += part.data.len() as u64;
        A::read_chunk(&mut self.reader, part.data.clone())?;
        if part.done {
            self.state = Some(A::finish_reading(std::mem::take(&mut self.reader))?);
        }
        Ok(())
    }
}

impl<A: Application> Snapshots<A> {
    pub(super) const fn new(interval_bytes: u64, latest_bytes: u64) -> Self {
        Self {
            interval_bytes,
            applied_bytes: 0,
            applied_memory: 0,
            latest_bytes,
            own: None,
            installs: BTreeMap::new(),
            delayed: BTreeMap::new(),
            incoming: None,
            rejected_term: None,
            backups: BTreeMap::new(),
        }
    }

    /// Adds `size` to the number of applied bytes. The next snapshot starts when that number reaches a threshold.
    pub(super) const fn count_applied(&mut self, size: usize) {
        self.applied_bytes += size as u64;
        self.applied_memory += (size + ENTRY_MEMORY) as u64;
    }

    pub(super) const fn reset_applied(&mut self) {
        self.applied_bytes = 0;
        self.applied_memory = 0;
    }

    pub(super) fn is_due(&self, limits: &Limits) -> bool {
        self.applied_bytes >= self.interval_bytes.max(self.latest_bytes) || self.applied_memory >= limits.log / 2
    }
}
