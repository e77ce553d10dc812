//! The part of the Raft scenario that depends on the replicated state.

use std::time::Duration;

use netbelt_protocols::protocol::Protocol;
use netbelt_protocols::raft::{Config, Entry, Raft, Record};
use netbelt_protocols::replicated::{Administration, Answer, Event, RequestError, RequestId};
use netbelt_wire::node_id::NodeId;
use netbelt_wire::time::Time;

use crate::observe::Observable;
use crate::world::World;

pub(super) type Node<L> = <L as Load>::Node;
pub(super) type Command<L> = <Node<L> as Protocol>::Command;

/// The clients of a simulated cluster, and the checks of what they have seen. Each `String` error describes a violated property.
pub trait Load: Default + 'static {
    type Node: Observable<Peer = NodeId, Record = Record, Event: Into<Event<Self::Reply>>>;
    type Reply;

    /// With `sessions`, the node remembers only so many clients.
    fn recover(config: Config, snapshot_every: u64, records: &[Record], sessions: Option<usize>) -> Node<Self>;

    fn raft(node: &Node<Self>) -> &Raft;

    /// Returns the version of the latest change that the node can announce.
    fn latest_change(node: &Node<Self>) -> u64;

    /// Returns a write that shows whether `node` has recovered.
    fn probe(id: RequestId, node: NodeId) -> Command<Self>;

    /// Returns a request of the operator. `None` asks for a snapshot.
    fn operation(id: RequestId, what: Option<Administration>, timeout: Duration) -> Command<Self>;

    /// Returns the time at which the next idle client sends a request.
    fn next_at(&self) -> Option<Time>;

    fn send_requests(&mut self, world: &mut World<Node<Self>>, next_request: &mut u64);

    fn on_answer(
        &mut self,
        world: &World<Node<Self>>,
        id: RequestId,
        answer: Result<Answer<Self::Reply>, RequestError>,
    ) -> Result<(), String>;

    /// Marks the outcome of all pending requests to `node` as unknown.
    fn on_crash(&mut self, world: &World<Node<Self>>, node: NodeId);

    /// Stops all clients. The outcome of their pending requests is unknown.
    fn abandon(&mut self, world: &World<Node<Self>>);

    /// Checks the clients' history and the nodes' states. `log` returns the committed entries.
    fn check_end(&self, world: &World<Node<Self>>, log: impl FnOnce() -> Vec<Entry>) -> Result<(), String>;

    /// Returns the numbers of requests with a result, with an unknown outcome, and with a result after a retry.
    fn counts(&self) -> (usize, usize, usize);
}
