//! What a replicated node needs of its state, in addition to [`StateMachine`].

use std::fmt::Debug;

use bytes::Bytes;

use super::message::{Answer, Query};
use crate::kv::{EncodedRequest, Outcome, SnapshotError, State, ViewId};
use crate::state_machine::StateMachine;

/// A state machine with a cluster id and a byte format. Its snapshots are written and read in chunks, so that commands continue meanwhile.
pub trait Application:
    StateMachine<Output = Outcome, Query = Query, Reply = Answer, Snapshot: Debug + Send> + Debug
{
    /// Collects the chunks of a snapshot.
    type Reader: Default + Debug + Send;
    type DecodeError: std::error::Error + Send + Sync + 'static;

    fn decode(entry: Bytes) -> Result<Self::Command, Self::DecodeError>;

    /// Like `apply`. Unless the command `is_awaited` at this node, the answer is dropped.
    fn execute(&mut self, command: Self::Command, _is_awaited: bool) -> Answer {
        Answer::Written(self.apply(command))
    }

    /// Returns the command that assigns the cluster id, unless there is one.
    fn init_command(cluster: u64) -> EncodedRequest;

    fn cluster(&self) -> Option<u64>;

    /// Returns a number that grows with each change.
    fn version(&self) -> u64;

    /// Returns the expected size of the next snapshot.
    fn snapshot_bytes(&self) -> u64;

    /// Returns the key-value store, if this is one. Only the store has clusters from earlier releases, and keys in its status.
    fn as_store(&self) -> Option<&State>;

    /// Limits the memory of the changes that the state keeps for watchers, if it keeps any.
    fn limit_history(&mut self, _bytes: u64) {}

    /// Freezes the state for a snapshot. Returns `None` if the state cannot be stored, so that the node must keep its log.
    fn open_view(&mut self) -> Option<ViewId>;

    /// Like `open_view`, for a backup.
    fn open_backup(&mut self) -> Option<ViewId> {
        self.open_view()
    }

    /// Returns `None` at the end of the view.
    fn next_chunk(&mut self, view: ViewId) -> Option<Bytes>;

    fn close_view(&mut self, view: ViewId);

    fn read_chunk(reader: &mut Self::Reader, chunk: Bytes) -> Result<(), SnapshotError>;

    fn finish_reading(reader: Self::Reader) -> Result<Self::Snapshot, SnapshotError>;
}
