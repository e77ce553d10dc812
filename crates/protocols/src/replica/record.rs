//! The records that a node stores on disk, and recovery from these records.
//!
//! A snapshot is stored as a series of records, and other records can lie between them. At [`Record::SnapshotBegin`], recovery starts a
//! second log next to the current log. At [`Record::SnapshotEnd`], the second log replaces the current log, and all records before the
//! snapshot become obsolete. A snapshot without an end record is ignored.

use bytes::Bytes;
use netbelt_wire::node_id::NodeId;
use thiserror::Error;

use super::log::Log;
use super::message::Base;
use super::types::{Entry, Offset, Term};
use crate::kv::restore::Restorer;
use crate::kv::snapshot::SnapshotError;
use crate::kv::state::State;

/// One change of the durable state. Recovery replays the records, oldest first.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Record {
    /// This node's current term and vote. A leader has voted for itself.
    Promise(Promise),
    /// Consecutive entries that were appended. They replace all existing entries from their first offset on.
    Append(Vec<Entry>),
    /// The commit offset. It is not stored after every commit, so the stored value can be out of date.
    Committed(Offset),
    SnapshotBegin {
        /// The node's vote at the start of the snapshot.
        promise: Promise,
        /// Summary of the entries that the snapshot replaces.
        base: Base,
    },
    /// Log entries that are newer than the snapshot. They are stored again because all records before the snapshot will be deleted.
    SnapshotTail(Vec<Entry>),
    /// One chunk of the current snapshot.
    SnapshotChunk(Bytes),
    /// Marks the current snapshot as complete.
    SnapshotEnd,
}

/// A vote: the term, and the candidate that this node voted for in that term.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Promise {
    pub term: Term,
    /// The node that received the vote. `None` if this node has not voted in the term.
    pub to: Option<NodeId>,
}

impl Record {
    /// Returns the approximate size on disk.
    pub fn bytes(&self) -> usize {
        match self {
            Self::Append(entries) | Self::SnapshotTail(entries) => entries.iter().map(Entry::size).sum(),
            Self::SnapshotChunk(data) => data.len(),
            Self::Promise(_) | Self::Committed(_) | Self::SnapshotBegin { .. } | Self::SnapshotEnd => 0,
        }
    }

    pub const fn entries(&self) -> usize {
        match self {
            Self::Append(entries) | Self::SnapshotTail(entries) => entries.len(),
            Self::Promise(_)
            | Self::Committed(_)
            | Self::SnapshotBegin { .. }
            | Self::SnapshotChunk(_)
            | Self::SnapshotEnd => 0,
        }
    }

    /// Returns true if the record starts a snapshot. Earlier records can be deleted once that snapshot is complete.
    pub const fn begins(&self) -> bool {
        matches!(self, Self::SnapshotBegin { .. })
    }

    pub const fn completes(&self) -> bool {
        matches!(self, Self::SnapshotEnd)
    }
}

/// Error for a sequence of records that no correct node can have written.
#[derive(Debug, PartialEq, Eq, Error)]
pub enum RecoverError {
    #[error("its first entries are missing, and no complete snapshot replaces them")]
    Incomplete,
}

/// The durable state that recovery has rebuilt from the records.
#[derive(Debug)]
pub(super) struct Stored {
    pub(super) vote: Promise,
    pub(super) log: Log,
    /// Key-value state from the latest snapshot. The entries of `log` are not applied yet.
    pub(super) state: State,
    pub(super) committed: Offset,
}

/// Rebuilds a node's durable state by replaying its records.
#[derive(Debug)]
pub struct Recovery {
    vote: Promise,
    /// The recovered log. `None` if entries are missing and no complete snapshot has replaced them yet.
    log: Option<Log>,
    state: State,
    pending_snapshot: Option<PendingSnapshot>,
    committed: Offset,
}

#[derive(Debug)]
struct PendingSnapshot {
    log: Log,
    restorer: Restorer,
    /// The first error that occurred while this snapshot's chunks were decoded. If it is set, recovery discards the snapshot.
    error: Option<SnapshotError>,
}

impl Default for Recovery {
    fn default() -> Self {
        Self {
            vote: Promise::default(),
            log: Some(Log::new(Base::default())),
            state: State::default(),
            pending_snapshot: None,
            committed: Offset(0),
        }
    }
}

impl Recovery {
    pub fn push(&mut self, record: Record) {
        match record {
            Record::Promise(promise) => self.vote = promise,
            Record::Append(entries) => {
                self.pending_snapshot.take_if(|snapshot| !snapshot.log.replay_after_base(&entries));
                self.log.take_if(|log| !log.replay(&entries));
            }
            Record::Committed(offset) => self.committed = offset,
            Record::SnapshotBegin { promise, base } => {
                if promise.term >= self.vote.term {
                    self.vote = promise;
                }
                self.pending_snapshot =
                    Some(PendingSnapshot { log: Log::new(base), restorer: Restorer::default(), error: None });
            }
            Record::SnapshotTail(entries) => {
                drop(self.pending_snapshot.take_if(|snapshot| !snapshot.log.replay(&entries)));
            }
            Record::SnapshotChunk(data) => {
                if let Some(snapshot) = &mut self.pending_snapshot
                    && snapshot.error.is_none()
                {
                    snapshot.error = snapshot.restorer.push(data).err();
                }
            }
            Record::SnapshotEnd => {
                if let Some(snapshot) = self.pending_snapshot.take() {
                    self.finish_snapshot(snapshot);
                }
            }
        }
    }

    fn finish_snapshot(&mut self, PendingSnapshot { log, restorer, error }: PendingSnapshot) {
        let state = error.map_or_else(|| restorer.finish(), Err);
        if let Ok(state) = state {
            self.committed = self.committed.max(log.base().at.offset);
            self.log = Some(log);
            self.state = state;
        }
    }

    pub(super) fn finish(self) -> Result<Stored, RecoverError> {
        let log = self.log.ok_or(RecoverError::Incomplete)?;
        let committed = self.committed.clamp(log.base().at.offset, log.last().offset);
        Ok(Stored { vote: self.vote, log, state: self.state, committed })
    }
}
