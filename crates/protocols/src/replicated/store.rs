//! The key-value store as the state of a replicated node.

use bytes::Bytes;

use super::application::Application;
use super::message::{Answer, Query};
use super::node::Replicated;
use super::recovery::Replay;
use crate::kv::command::DecodeError;
use crate::kv::entry::Entry;
use crate::kv::request::{Reply, Request};
use crate::kv::txn::{Get, Op, Span};
use crate::kv::{
    Changes, EncodedRequest, Operation, Outcome, Restorer, SessionRequest, SnapshotError, State, Store, ViewId,
};
use crate::memory::MAX_HISTORY_BYTES;
use crate::raft::{Index, Payload};
use crate::state_machine::StateMachine;

/// A Raft node together with the key-value state that it replicates.
pub type RaftKv = Replicated<KeyValue>;
pub type Recovery = Replay<KeyValue>;

/// A state that keeps its history.
#[derive(Debug)]
pub struct KeyValue {
    state: State,
}

impl Default for KeyValue {
    fn default() -> Self {
        let mut state = State::default();
        state.keep_history(MAX_HISTORY_BYTES);
        Self { state }
    }
}

impl StateMachine for KeyValue {
    type Command = Entry;
    type Output = Outcome;
    type Query = Query;
    type Reply = Answer;
    type Snapshot = State;

    fn apply(&mut self, entry: Entry) -> Outcome {
        self.state.apply_entry(entry, true)
    }

    fn query(&self, query: &Query) -> Answer {
        let store = self.state.store();
        match query {
            Query::Get { key } => match store.record(key) {
                // The released answer has no room for a lease.
                Some(record) if record.lease.is_some() => {
                    self.state.read(&Request::Txn(Op::Get(Get::new(Span::Key(key.clone()))).into())).into_answer()
                }
                record => Answer::Value(record.map(|record| record.current.clone())),
            },
            Query::Version => Answer::Version(store.version()),
            Query::List { prefix, after, limit } => Answer::Page(store.list(prefix, after.as_deref(), *limit)),
        }
    }

    fn snapshot(&self) -> State {
        self.state.clone()
    }

    fn restore(&mut self, state: State) {
        self.state.replace(state);
    }
}

impl Application for KeyValue {
    type Reader = Restorer;
    type DecodeError = DecodeError;

    fn decode(entry: Bytes) -> Result<Entry, DecodeError> {
        Entry::decode(entry)
    }

    fn execute(&mut self, entry: Entry, is_awaited: bool) -> Answer {
        self.state.execute_entry(entry, is_awaited).map_or_else(Answer::Written, Reply::into_answer)
    }

    fn init_command(cluster: u64) -> EncodedRequest {
        SessionRequest::once(Operation::InitCluster { cluster, keep_forgotten: true }).encode()
    }

    fn cluster(&self) -> Option<u64> {
        self.state.cluster()
    }

    fn version(&self) -> u64 {
        self.state.store().version()
    }

    fn snapshot_bytes(&self) -> u64 {
        self.state.snapshot_bytes()
    }

    fn as_store(&self) -> Option<&State> {
        Some(&self.state)
    }

    fn limit_history(&mut self, bytes: u64) {
        self.state.keep_history(bytes);
    }

    /// Copies keys only when they change, unlike `snapshot`.
    fn open_view(&mut self) -> Option<ViewId> {
        Some(self.state.open_view())
    }

    fn open_backup(&mut self) -> Option<ViewId> {
        Some(self.state.open_backup())
    }

    fn next_chunk(&mut self, view: ViewId) -> Option<Bytes> {
        self.state.next_chunk(view)
    }

    fn close_view(&mut self, view: ViewId) {
        self.state.close_view(view);
    }

    fn read_chunk(reader: &mut Restorer, chunk: Bytes) -> Result<(), SnapshotError> {
        reader.push(chunk)
    }

    fn finish_reading(reader: Restorer) -> Result<State, SnapshotError> {
        reader.finish()
    }
}

impl RaftKv {
    /// Limits the number of client sessions, so that a simulation with few clients reaches the limit. All nodes of a cluster must always
    /// use the same limit.
    #[must_use]
    pub fn remembering(mut self, clients: usize) -> Self {
        self.state.state.limit_clients(clients);
        self
    }

    /// Returns the state that results from the entries applied so far.
    pub const fn state(&self) -> &State {
        &self.state.state
    }

    pub const fn store(&self) -> &Store {
        self.state().store()
    }

    /// Returns the recent changes of the store. Changes newer than the last [`Event::Changed`](super::Event::Changed) may not be durable.
    pub const fn changes(&self) -> &Changes {
        self.store().changes()
    }

    /// Runs a query without waiting for the disk. Returns `None` if the result may depend on a change that is not durable yet. `announced`
    /// is the latest durable version, as reported by [`Event::Changed`](super::Event::Changed).
    pub fn read_durable(&self, query: &Query, announced: u64) -> Option<Answer> {
        let since = self.changes().after(announced).ok();
        let has_changed = match query {
            _ if self.store().version() == announced => false,
            Query::Get { key } => since.is_none_or(|mut since| since.any(|change| change.key == *key)),
            Query::List { prefix, .. } => {
                since.is_none_or(|mut since| since.any(|change| change.key.starts_with(prefix)))
            }
            Query::Version => true,
        };
        (!has_changed).then(|| self.state.query(query))
    }

    /// Applies all entries up to `through`, even uncommitted ones, and returns the resulting state. This rescues the data of a cluster that
    /// has lost its majority and cannot determine which entries are committed.
    pub fn into_state(self, through: Index) -> Result<State, DecodeError> {
        let Self { raft, state: KeyValue { mut state }, .. } = self;
        for entry in raft.log().between(raft.last_applied(), through.max(raft.last_applied())) {
            if let Payload::Command(bytes) = entry.payload {
                state.apply_entry(Entry::decode(bytes)?, false);
            }
        }
        Ok(state)
    }
}
