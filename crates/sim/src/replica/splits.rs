//! Cuts off the leader together with the followers that it needs for a write.
//!
//! With votes, `semi-sync` loses writes if these nodes are a minority. The world's partitions cut one link or one node, and rarely add up to
//! such a split.

use std::time::Duration;

use netbelt_protocols::replica::{Config, Replica, RoleName};
use netbelt_wire::node_id::NodeId;
use netbelt_wire::time::Time;

use crate::faults::{Kind, draw_within};
use crate::world::World;

pub(super) struct Splits {
    next_at: Time,
    /// Long enough for an election.
    length: Duration,
    cut_links: Vec<(NodeId, NodeId)>,
}

impl Splits {
    pub(super) fn new(config: &Config) -> Self {
        let length = 3 * *config.election_timeout.end();
        Self { next_at: Time::ZERO + length, length, cut_links: Vec::new() }
    }

    pub(super) const fn next_at(&self) -> Time {
        self.next_at
    }

    /// Begins or ends a split, if that is due.
    pub(super) fn act(&mut self, world: &mut World<Replica>) {
        if world.now() < self.next_at {
            return;
        }
        if !self.cut_links.is_empty() {
            for (from, to) in self.cut_links.drain(..) {
                world.join(from, to);
            }
            self.next_at = world.now() + draw_within(world.rng(), &(self.length..=8 * self.length));
            return;
        }
        self.next_at = world.now() + self.length;
        let Some(leader) = world.machines().find(|machine| machine.role() == RoleName::Leader) else { return };
        let mut nodes = world.peers().to_vec();
        nodes.sort_by_key(|node| *node != leader.config().id);
        let (minority, majority) = nodes.split_at(leader.config().min_replicas + 1);
        for &one in minority {
            self.cut_links.extend(majority.iter().flat_map(|&other| [(one, other), (other, one)]));
        }
        for &(from, to) in &self.cut_links {
            world.cut(from, to);
        }
        world.count(Kind::Partition);
    }
}
