//! Simulates the application around each replica. Before a rollback, the application saves the affected writes in a file.

use std::collections::BTreeMap;
use std::time::Duration;

use netbelt_protocols::replica::{Command, Position, Rejected, Replica};
use netbelt_wire::node_id::NodeId;
use netbelt_wire::time::Time;
use rand_chacha::rand_core::Rng;

use super::ledger::Ledger;
use crate::faults::draw_within;
use crate::world::World;

/// Time needed to save rolled-back writes durably in a file.
const SAVE_LATENCY: std::ops::RangeInclusive<Duration> = Duration::ZERO..=Duration::from_millis(40);

#[derive(Debug, Default)]
pub(super) struct Applications {
    saving: BTreeMap<NodeId, (Time, Rejected)>,
    /// For each pair of node and peer, the time at which the node learns the name of the peer.
    introductions: BTreeMap<(NodeId, NodeId), Time>,
}

impl Applications {
    pub(super) fn next_at(&self) -> Option<Time> {
        let saved = self.saving.values().map(|(at, _)| *at);
        saved.chain(self.introductions.values().copied()).min()
    }

    /// Starts saving the writes that a node is about to roll back.
    pub(super) fn on_rejected(&mut self, world: &mut World<Replica>, node: NodeId, rejected: Rejected) {
        let at = world.now() + draw_within(world.rng(), &SAVE_LATENCY);
        self.saving.insert(node, (at, rejected));
    }

    /// Schedules the times at which a restarted node learns the names of its peers.
    pub(super) fn introduce_later(&mut self, world: &mut World<Replica>, node: NodeId) {
        for peer in world.peers().to_vec().into_iter().filter(|peer| *peer != node) {
            let after = draw_within(world.rng(), &(Duration::ZERO..=Duration::from_millis(100)));
            self.introductions.insert((node, peer), world.now() + after);
        }
    }

    /// Cancels the pending work of a crashed node. If the node was saving writes before a rollback, the save succeeds with probability 1/2.
    pub(super) fn on_crash(&mut self, world: &mut World<Replica>, ledger: &mut Ledger, node: NodeId) {
        self.introductions.retain(|(of, _), _| *of != node);
        if let Some((_, rejected)) = self.saving.remove(&node)
            && world.rng().next_u64().is_multiple_of(2)
        {
            keep(ledger, &rejected);
        }
    }

    /// Completes the actions that are due: saving rolled-back writes, and telling nodes the names of their peers.
    pub(super) fn act(&mut self, world: &mut World<Replica>, ledger: &mut Ledger) {
        let now = world.now();
        for (node, (_, rejected)) in self.saving.extract_if(.., |_, (at, _)| *at <= now) {
            keep(ledger, &rejected);
            world.request(node, Command::Saved { fork: rejected.fork });
        }
        for ((node, peer), _) in self.introductions.extract_if(.., |_, at| *at <= now) {
            world.request(node, Command::Introduced { peer });
        }
    }
}

fn keep(ledger: &mut Ledger, rejected: &Rejected) {
    for write in &rejected.writes {
        ledger.reject(write.position);
    }
}

/// A rollback can undo entries that are already in the node's snapshot. Returns the positions of these entries, newest first. `fork` is the
/// last entry that the rollback keeps, and `base` is the last entry in the snapshot.
pub(super) fn replaced(chains: &super::chains::Chains, base: Position, fork: Position) -> Vec<Position> {
    let mut entries = Vec::new();
    let mut at = base;
    while at.offset > fork.offset {
        entries.push(at);
        let Some(before) = chains.before(at) else { break };
        at = before;
    }
    entries
}
