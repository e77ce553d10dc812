//! The interface between Raft and the state that it replicates.

use serde::Serialize;
use serde::de::DeserializeOwned;

/// A deterministic state that Raft replicates. A new cluster starts from `Self::default()`.
///
/// Every node applies the same commands in the same order, and again after a restart. The methods must therefore not read a clock, random
/// numbers or files, nor depend on the order of a `HashMap`; put such values into the command. They run on the node's only task, so a slow
/// call delays heartbeats.
pub trait StateMachine: Default + Send + 'static {
    /// A change of the state. Commands stay in the log, so later versions of the program must still read them.
    type Command;
    /// The result of a command.
    type Output;
    /// A read of the state.
    type Query;
    /// The result of a query.
    type Reply;
    /// The whole state, which replaces older commands on disk and is sent to nodes that lag. It can be `Self`.
    type Snapshot;

    /// Applies a committed command. Reject a command through `Output`: a panic would recur on every node and at every start.
    fn apply(&mut self, command: Self::Command) -> Self::Output;

    /// Reads the state.
    fn query(&self, query: &Self::Query) -> Self::Reply;

    /// Returns a copy of everything on which later outputs and replies depend.
    fn snapshot(&self) -> Self::Snapshot;

    /// Replaces the whole state.
    fn restore(&mut self, snapshot: Self::Snapshot);
}

/// A [`StateMachine`] whose five types implement serde's `Serialize` and `Deserialize`. They are stored and sent as JSON.
pub trait JsonMachine: StateMachine<Command: Json, Output: Json, Query: Json, Reply: Json, Snapshot: Json> {}

impl<S: StateMachine<Command: Json, Output: Json, Query: Json, Reply: Json, Snapshot: Json>> JsonMachine for S {}

#[doc(hidden)]
pub trait Json: Serialize + DeserializeOwned {}

impl<T: Serialize + DeserializeOwned> Json for T {}
