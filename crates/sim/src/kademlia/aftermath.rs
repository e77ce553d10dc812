//! The last phase in the simulation of a small DHT: after fault injection ends, new nodes join, and then each node restarts once.

use std::collections::{BTreeMap, VecDeque};
use std::fmt;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use netbelt_protocols::kademlia::{Endpoint, Family, Id, StoredItem};
use netbelt_wire::time::Time;
use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::Rng;

use super::witness::Witness;
use crate::world::World;

/// Time to wait after a restart or after the last node has joined, so that the nodes can pass their items on to closer nodes.
const SETTLE: Duration = Duration::from_secs(20);

/// The saved id and items that each node loads at its next start. `Arc` keeps the public scenario `Send`.
pub(super) type Disks = Arc<Mutex<BTreeMap<Endpoint, (Option<Id>, Vec<StoredItem>)>>>;

/// The schedule of the joins and restarts that happen after fault injection ends.
pub(super) struct Aftermath {
    pub(super) newcomers: Vec<Endpoint>,
    /// True if the nodes keep their ids and their items across the restart, as with `dht-node --state`.
    has_state: bool,
    /// Time between two joins. If `has_state` is true, this is also the time between two restarts.
    interval: Duration,
    pub(super) disks: Disks,
    steps: VecDeque<Step>,
}

enum Step {
    Join(Endpoint),
    Settle,
    Restart(Endpoint),
}

impl Aftermath {
    /// Draws a random schedule for a network of `nodes`. `address` returns the address of a new node.
    pub(super) fn draw(rng: &mut ChaCha8Rng, nodes: &[Endpoint], address: impl Fn(u8) -> Endpoint) -> Self {
        // Joins and restarts are slow to simulate, so only one seed in three includes them.
        let count = if rng.next_u64().is_multiple_of(3) { 4 + (rng.next_u64() % 21) as u8 } else { 0 };
        let newcomers: Vec<_> = (0..count).map(address).collect();
        let joins = newcomers.iter().copied().map(Step::Join).chain([Step::Settle]);
        let restarts = nodes.iter().chain(&newcomers).copied().map(Step::Restart);
        let steps = if count > 0 { joins.chain(restarts).collect() } else { VecDeque::new() };
        let has_state = rng.next_u64().is_multiple_of(2);
        let interval = Duration::from_millis(rng.next_u64() % 2000);
        Self { newcomers, has_state, interval, disks: Disks::default(), steps }
    }

    /// Performs the next join or restart. Returns the time at which to call this function again, or `None` if the schedule is finished.
    pub(super) fn step(&mut self, world: &mut World<Witness>) -> Option<Time> {
        let pause = match self.steps.pop_front()? {
            Step::Join(node) => {
                world.add(node);
                self.interval
            }
            Step::Settle => SETTLE,
            Step::Restart(node) => {
                if let Some(machine) = world.machine(node).map(Witness::machine)
                    && self.has_state
                {
                    let disk = (machine.id(Family::V4), machine.items_since(0).cloned().collect());
                    self.disks.lock().expect("no holder of the lock panics").insert(node, disk);
                }
                world.crash(node);
                world.restart(node);
                if self.has_state && !self.steps.is_empty() { self.interval } else { SETTLE }
            }
        };
        Some(world.now() + pause)
    }
}

impl fmt::Display for Aftermath {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let with = if self.has_state { "with" } else { "without" };
        match self.newcomers.len() {
            0 => write!(f, "no newcomers"),
            count => write!(f, "{count} newcomers and restarts {with} state"),
        }
    }
}
