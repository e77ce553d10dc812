//! The persistent state (Raft, Figure 2, "Persistent state on all servers"; thesis §3.8) and its recovery.
//!
//! A snapshot is stored in chunks, in the same sequence of records as everything else. Other records may lie between its chunks. At
//! [`Record::SnapshotBegin`], recovery starts to build a second state next to the current one. At [`Record::SnapshotEnd`], the second state
//! replaces the current one, and all records before the snapshot become obsolete. A crash or an aborted transfer can leave a snapshot
//! without an end record. Recovery ignores such a snapshot.

use bytes::Bytes;
use netbelt_wire::mutant;
use netbelt_wire::node_id::NodeId;
use thiserror::Error;

use super::configuration::Configuration;
use super::log::Log;
use super::types::{Entry, Index, Position, Term};

/// One change of the persistent state. Recovery replays the records, oldest first.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Record {
    HardState(HardState),
    /// Appends consecutive entries. They replace all existing entries at the same or higher indices.
    Append(Vec<Entry>),
    SnapshotBegin(Checkpoint),
    /// A copy of the log entries that are newer than the snapshot. This record directly follows `SnapshotBegin`. An `Append` record cannot
    /// hold the copy: it would truncate the current log, so a crash while writing the copy could lose entries.
    SnapshotTail(Vec<Entry>),
    /// A chunk of the snapshot in progress.
    SnapshotChunk(Bytes),
    /// The snapshot in progress is complete.
    SnapshotEnd,
    /// All entries up to this index are committed. This record is written only periodically, so it may lag behind the real commit index.
    Committed(Index),
}

impl Record {
    /// Returns the approximate size of the record on disk.
    pub fn bytes(&self) -> usize {
        match self {
            Self::Append(entries) | Self::SnapshotTail(entries) => entries.iter().map(Entry::size).sum(),
            Self::SnapshotChunk(data) => data.len(),
            Self::HardState(_) | Self::SnapshotBegin(_) | Self::SnapshotEnd | Self::Committed(_) => 0,
        }
    }

    pub const fn entries(&self) -> usize {
        match self {
            Self::Append(entries) | Self::SnapshotTail(entries) => entries.len(),
            Self::HardState(_)
            | Self::SnapshotBegin(_)
            | Self::SnapshotChunk(_)
            | Self::SnapshotEnd
            | Self::Committed(_) => 0,
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Default)]
pub struct HardState {
    /// Latest term this node has seen.
    pub current_term: Term,
    /// The candidate that this node voted for in the current term.
    pub voted_for: Option<NodeId>,
}

/// The Raft metadata of a snapshot.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Checkpoint {
    /// The term and vote at the time when the snapshot began.
    pub hard_state: HardState,
    /// The last entry that the snapshot replaces.
    pub last: Position,
    /// The cluster members as of entry `last`.
    pub configuration: Configuration,
}

/// Rebuilds the persistent state of a node by replaying its records.
#[derive(Clone, Debug)]
pub struct Recovery {
    /// The state replayed so far, or `None` if the log has a gap that no complete snapshot covers yet.
    state: Option<Stored>,
    /// A second state, built from the snapshot that is being replayed. It replaces the field `state` once that snapshot is complete.
    snapshot_state: Option<Stored>,
    /// The highest commit index found in the records.
    committed: Index,
}

/// The persistent state that results from the records replayed so far.
#[derive(Clone, Debug)]
pub(super) struct Stored {
    pub(super) hard_state: HardState,
    pub(super) log: Log,
}

/// The effect of a replayed record on the application's state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Recovered {
    Nothing,
    /// A snapshot begins, and its chunks follow.
    Begun,
    /// A chunk of the snapshot in progress.
    Chunk(Bytes),
    /// The snapshot is complete. Its chunks replace the application's state.
    Whole,
}

/// Error: the first entries of the log are missing, and no complete snapshot replaces them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[error("the log begins in the middle, without a whole snapshot of what came before")]
pub struct Incomplete;

impl Recovery {
    /// Starts a recovery. `initial` holds the members with which the cluster was created.
    pub fn new(initial: Configuration) -> Self {
        let log = Log::new(Position::ORIGIN, initial);
        Self {
            state: Some(Stored { hard_state: HardState::default(), log }),
            snapshot_state: None,
            committed: Index(0),
        }
    }

    pub fn push(&mut self, record: Record) -> Recovered {
        match record {
            Record::HardState(newer) => {
                for stored in self.state.iter_mut().chain(&mut self.snapshot_state) {
                    stored.hard_state = newer;
                }
            }
            Record::Append(entries) => {
                self.snapshot_state.take_if(|snapshot| !snapshot.append(&entries));
                self.state.take_if(|state| !state.append(&entries));
            }
            // No log grows that long, and later indices would wrap around.
            Record::SnapshotBegin(checkpoint) if checkpoint.last.index.0 > u64::MAX / 2 => {
                self.state = None;
                self.snapshot_state = None;
            }
            Record::SnapshotBegin(Checkpoint { hard_state, last, configuration }) => {
                let hard_state = if mutant!("snapshot_forgets_vote") { HardState::default() } else { hard_state };
                self.snapshot_state = Some(Stored { hard_state, log: Log::new(last, configuration) });
                if mutant!("snapshot_whole_at_its_beginning") {
                    self.state.clone_from(&self.snapshot_state);
                }
                return Recovered::Begun;
            }
            Record::SnapshotTail(entries) => drop(self.snapshot_state.take_if(|snapshot| !snapshot.append(&entries))),
            Record::SnapshotChunk(data) => {
                if self.snapshot_state.is_some() {
                    return Recovered::Chunk(data);
                }
            }
            Record::Committed(index) => self.committed = self.committed.max(index),
            Record::SnapshotEnd => {
                if let Some(snapshot) = self.snapshot_state.take() {
                    self.state = Some(snapshot);
                    return Recovered::Whole;
                }
            }
        }
        Recovered::Nothing
    }

    pub(super) fn finish(self) -> Result<(Stored, Index), Incomplete> {
        let state = self.state.ok_or(Incomplete)?;
        let committed = self.committed.clamp(state.log.base().index, state.log.last().index);
        Ok((state, committed))
    }
}

impl Stored {
    /// Appends `entries` to the log. Returns false if they would leave a gap or overlap the snapshot, or if a term would decrease.
    fn append(&mut self, entries: &[Entry]) -> bool {
        let Some(first) = entries.first().map(|entry| entry.position.index) else { return true };
        if first < self.log.first_index() || first > self.log.last().index.next() {
            return false;
        }
        let positions = self.log.position(first.prev()).into_iter().chain(entries.iter().map(|entry| entry.position));
        if !positions.is_sorted_by_key(|position| position.term) {
            return false;
        }
        self.log.truncate_from(first);
        for entry in entries {
            self.log.push(entry.clone());
        }
        true
    }
}
