//! The steps in which an operator of etcd adds members. Every other member never starts.

use std::collections::BTreeSet;

use netbelt_protocols::raft::{Change, Configuration, Seat};
use netbelt_wire::node_id::NodeId;
use rand_chacha::rand_core::Rng;

use super::load::{Load, Node};
use crate::faults::pick;
use crate::world::World;

/// The numbers of the learners that reserve a seat exceed those of all nodes.
const FIRST_NUMBER: usize = 1000;

#[derive(Default)]
pub(super) struct Seats {
    reserved: usize,
    /// The ids of the seats whose promotion was requested.
    released: BTreeSet<u64>,
}

impl Seats {
    /// Returns a step that follows from the configuration of `at`, which may be stale. `start` starts a new node.
    pub(super) fn next_change<L: Load>(
        &mut self,
        world: &mut World<Node<L>>,
        at: NodeId,
        start: impl FnOnce(&mut World<Node<L>>) -> NodeId,
    ) -> Change {
        let members = world.machine(at).into_iter().flat_map(|machine| L::raft(machine).configuration().members());
        let seats = members.filter_map(|(node, member)| Some((*node, Seat::of(&member.addr)?)));
        let held: Vec<_> = seats.filter(|(_, seat)| seat.is_held).map(Some).chain([None]).collect();
        let (node, seat) = match pick(world.rng(), &held) {
            Some((node, seat)) if !seat.is_vacant => {
                self.released.insert(seat.id);
                (node, Seat { is_held: false, ..seat })
            }
            Some((_, seat)) if seat.id % 2 == 1 => (start(world), Seat { is_vacant: false, ..seat }),
            Some((node, _)) if world.rng().next_u64().is_multiple_of(2) => return Change::Remove { node },
            Some(_) | None => {
                self.reserved += 1;
                (
                    NodeId::numbered(FIRST_NUMBER + self.reserved),
                    Seat { id: self.reserved as u64, is_vacant: true, is_held: true },
                )
            }
        };
        Change::Add { node, addr: seat.attach(&format!("host:{}", seat.id)) }
    }

    pub(super) fn check(&self, members: &Configuration) -> Result<(), String> {
        let mut ids = BTreeSet::new();
        for (node, member) in members.members() {
            let Some(seat) = Seat::of(&member.addr) else { continue };
            if !ids.insert(seat.id) {
                return Err(format!("seats: {node} has the id of another member"));
            } else if member.voter && !self.released.contains(&seat.id) {
                return Err(format!("seats: {node} votes without a promotion"));
            }
        }
        Ok(())
    }
}
