//! A simulated operator, which adds and removes nodes, transfers leadership and requests snapshots.

use std::collections::BTreeMap;
use std::time::Duration;

use netbelt_protocols::raft::{Change, RoleName};
use netbelt_protocols::replicated::{Administration, Answer, RequestError, RequestId};
use netbelt_wire::node_id::NodeId;
use rand_chacha::rand_core::Rng;

use super::load::{Load, Node};
use super::seats::Seats;
use crate::faults::{Kind, Schedule, pick};
use crate::world::World;

/// Maximum number of nodes in a run, including removed nodes.
const MAX_NODES: usize = 15;
const REQUEST_TIMEOUT: Duration = Duration::from_secs(1);

/// The statistics count each request of the simulated operator as a fault of this kind.
pub(super) const MEMBERS: Kind = Kind::Own("members");

/// Sends administrative requests at random intervals.
pub(super) struct Operator {
    pub(super) schedule: Schedule,
    pending: BTreeMap<RequestId, Option<NodeId>>,
    nodes: usize,
    initial_nodes: usize,
    /// Present if members are added as in etcd.
    pub(super) seats: Option<Seats>,
}

impl Operator {
    /// Creates an operator. `rate` is the probability of a request per tick, in millionths.
    pub(super) fn new(nodes: usize, rate: u32, has_seats: bool) -> Self {
        Self {
            schedule: Schedule::new(rate),
            pending: BTreeMap::new(),
            nodes,
            initial_nodes: nodes,
            seats: has_seats.then(Seats::default),
        }
    }

    /// Sends a random request if one is due.
    pub(super) fn send_request<L: Load>(&mut self, world: &mut World<Node<L>>, next_request: &mut u64) {
        if !self.schedule.take_due(world.now(), world.rng()) {
            return;
        }
        let peers = world.peers().to_vec();
        let at = pick(world.rng(), &peers);
        let member = pick(world.rng(), &peers);
        let (what, removed) = match world.rng().next_u64() % 6 {
            // Nodes are removed only while the cluster is above its initial size, and added only up to `MAX_NODES`.
            0 | 1 if peers.len() > self.initial_nodes => {
                (Some(Administration::Change(Change::Remove { node: member })), Some(member))
            }
            0..=2 if self.nodes < MAX_NODES => {
                let mut start = |world: &mut World<Node<L>>| {
                    self.nodes += 1;
                    let node = NodeId::numbered(self.nodes);
                    world.add(node);
                    node
                };
                let change = match &mut self.seats {
                    Some(seats) => seats.next_change::<L>(world, at, start),
                    None => Change::Add { node: start(world), addr: String::new() },
                };
                (Some(Administration::Change(change)), None)
            }
            3 => (Some(Administration::Transfer(Some(member))), None),
            _ => (None, None),
        };
        world.count(MEMBERS);
        let id = RequestId(*next_request);
        *next_request += 1;
        if world.request(at, L::operation(id, what, REQUEST_TIMEOUT)) {
            self.pending.insert(id, removed);
        }
    }

    /// Returns true if the operator sent the request `id`. If the response confirms the removal of a node, shuts that node down.
    pub(super) fn on_answer<L: Load>(
        &mut self,
        id: RequestId,
        answer: &Result<Answer<L::Reply>, RequestError>,
        world: &mut World<Node<L>>,
    ) -> bool {
        let Some(removed) = self.pending.remove(&id) else { return false };
        if let (Some(node), Ok(Answer::Done)) = (removed, answer) {
            world.retire(node);
        }
        true
    }
}

/// Returns the nodes that are not in the leader's configuration. Returns an empty list unless that configuration is committed.
pub(super) fn non_members<L: Load>(world: &World<Node<L>>) -> Vec<NodeId> {
    let leaders = world.machines().map(L::raft).filter(|raft| raft.role() == RoleName::Leader);
    let Some(leader) = leaders.max_by_key(|raft| raft.hard_state().current_term) else { return Vec::new() };
    // A leader that has not committed an entry of its own term may be stale.
    let commit = leader.log().position(leader.commit_index());
    let is_known = commit.is_some_and(|position| position.term == leader.hard_state().current_term)
        && leader.log().configuration_position().index <= leader.commit_index();
    let outside = |node: &NodeId| is_known && !leader.configuration().contains(*node);
    world.peers().iter().copied().filter(outside).collect()
}
