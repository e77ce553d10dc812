//! Recovers a node from its records.

use bytes::Bytes;
use thiserror::Error;

use super::application::Application;
use super::node::Replicated;
use super::snapshots::Snapshots;
use crate::raft::{self, Config, ConfigError, Raft, Record, Recovered};
use crate::snapshot::SnapshotError;

/// Rebuilds a node by replaying its records, oldest first.
///
/// The records can contain several snapshots, but only one is loaded into memory. By default this is the first snapshot, which is usually
/// the latest complete one, because a node deletes all older records when it completes a snapshot. A later snapshot usually exists only
/// because the node stopped while writing it.
#[derive(Debug)]
pub struct Replay<A> {
    raft: raft::Recovery,
    state: A,
    /// Selects the snapshot to restore: 1 for the first snapshot in the records, 2 for the second, and so on.
    snapshot_to_restore: usize,
    snapshots_seen: usize,
    parts: Vec<Bytes>,
    /// Size of the snapshot to restore.
    bytes: u64,
    /// Sequence number of the latest complete snapshot.
    latest_complete: Option<usize>,
}

#[derive(Debug, Error)]
pub enum RecoverError {
    /// Raft rejected the records or the settings.
    #[error("{0}")]
    Raft(#[from] ConfigError),
    #[error("the snapshot in the log: {0}")]
    Snapshot(#[from] SnapshotError),
}

impl<A: Application> Replay<A> {
    /// Starts a recovery that restores the first snapshot in the records. `initial` holds the original members of the cluster.
    pub fn new(initial: raft::Configuration) -> Self {
        Self {
            raft: raft::Recovery::new(initial),
            state: A::default(),
            snapshot_to_restore: 1,
            snapshots_seen: 0,
            parts: Vec::new(),
            bytes: 0,
            latest_complete: None,
        }
    }

    /// Starts a recovery that restores the snapshot with the given number. Used for a second pass after [`Self::lacks`].
    pub fn keeping(initial: raft::Configuration, snapshot: usize) -> Self {
        Self { snapshot_to_restore: snapshot, ..Self::new(initial) }
    }

    /// Replays the next record. Fails if the record completes a snapshot that is damaged or has an unknown format. The recovery cannot
    /// continue after an error.
    pub fn push(&mut self, record: Record) -> Result<(), SnapshotError> {
        match self.raft.push(record) {
            Recovered::Nothing => {}
            Recovered::Begun => {
                self.snapshots_seen += 1;
                self.parts.clear(); // Discard the chunks of an incomplete snapshot.
            }
            Recovered::Chunk(data) => {
                if self.snapshots_seen == self.snapshot_to_restore {
                    self.bytes += data.len() as u64;
                    self.parts.push(data);
                }
            }
            Recovered::Whole => {
                self.latest_complete = Some(self.snapshots_seen);
                if self.snapshots_seen == self.snapshot_to_restore {
                    let mut reader = A::Reader::default();
                    for part in std::mem::take(&mut self.parts) {
                        A::read_chunk(&mut reader, part)?;
                    }
                    self.state.restore(A::finish_reading(reader)?);
                }
            }
        }
        Ok(())
    }

    /// Returns the number of the latest complete snapshot, unless this recovery has restored that snapshot. Call this after the last
    /// record. If it returns a number, the caller must replay all records again with `keeping`.
    pub fn lacks(&self) -> Option<usize> {
        self.latest_complete.filter(|latest| *latest != self.snapshot_to_restore)
    }

    /// Returns the recovered node. `snapshot_every` is the minimum number of bytes that the node applies between two snapshots.
    ///
    /// # Panics
    /// Panics if [`Self::lacks`] returns a snapshot number.
    pub fn finish(self, config: Config, snapshot_every: u64) -> Result<Replicated<A>, RecoverError> {
        assert_eq!(self.lacks(), None, "the state is another snapshot");
        let raft = Raft::recovered(config, self.raft)?;
        let latest = self.latest_complete.map_or(0, |_| self.bytes);
        Ok(Replicated::new(raft, self.state, Snapshots::new(snapshot_every, latest)))
    }
}

impl<A: Application> Replicated<A> {
    /// Recovers a node from all its records. Reads the records twice if the first snapshot is not the latest complete one.
    pub fn recover(
        config: Config,
        snapshot_every: u64,
        records: impl IntoIterator<Item = Record> + Clone,
    ) -> Result<Self, RecoverError> {
        let mut recovery = Replay::new(config.initial.clone());
        for record in records.clone() {
            recovery.push(record)?;
        }
        if let Some(snapshot) = recovery.lacks() {
            recovery = Replay::keeping(config.initial.clone(), snapshot);
            for record in records {
                recovery.push(record)?;
            }
        }
        recovery.finish(config, snapshot_every)
    }
}
