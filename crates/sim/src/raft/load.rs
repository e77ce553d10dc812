//! The part of the Raft scenario that depends on the replicated state.

use netbelt_protocols::node_id::NodeId;
use netbelt_protocols::protocol::Time;
use netbelt_protocols::raft::Entry;
use netbelt_protocols::replicated::{Answer, Application, Ask, Replicated, RequestError, RequestId};

use crate::world::World;

pub(super) type Node<L> = Replicated<<L as Load>::State>;

/// The clients of a simulated cluster, and the checks of what they have seen. Each `String` error describes a violated property.
pub trait Load: Default + 'static {
    type State: Application;

    /// Makes a new node remember only this many clients.
    fn limit_sessions(node: Node<Self>, _clients: usize) -> Node<Self> {
        node
    }

    /// Returns the version of the latest change that the node can announce.
    fn latest_change(node: &Node<Self>) -> u64 {
        node.application().version()
    }

    /// Returns a write that shows whether `node` has recovered.
    fn probe(node: NodeId) -> Ask;

    /// Returns the time at which the next idle client sends a request.
    fn next_at(&self) -> Option<Time>;

    fn send_requests(&mut self, world: &mut World<Node<Self>>, next_request: &mut u64);

    fn on_answer(
        &mut self,
        world: &World<Node<Self>>,
        id: RequestId,
        answer: Result<Answer, RequestError>,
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
