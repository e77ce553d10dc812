//! Wipes the disks of nodes, and changes the list of nodes, within the limits of `bully-elect`'s guarantees.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use netbelt_protocols::bully::{Bully, Config, Id, Term, keeps_majority};
use netbelt_wire::time::Time;
use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::{Rng, SeedableRng};

use crate::faults::{Kind, Schedule, draw_rate, pick};
use crate::scenario::Plan;
use crate::world::{Spawn, World};

/// A simulated fault: a minority of the nodes, or all of them, restart with empty disks.
pub(super) const WIPE: Kind = Kind::Own("wipe");
/// A simulated fault: all nodes stop, and start with another list of nodes.
pub(super) const MEMBERS: Kind = Kind::Own("members");

/// The highest rate of each fault, in millionths per tick.
const MAX_RATE: u64 = 4000;

/// What a node reads at its start, besides its votes.
struct Settings {
    nodes: Vec<Id>,
    /// The argument of [`Bully::await_peers`], for each node that was wiped or has had another list.
    doubted: BTreeMap<Id, Term>,
}

pub(super) struct Operator {
    /// Separate from the world's generator, so that a run without these faults does not depend on them.
    rng: ChaCha8Rng,
    wipes: Schedule,
    changes: Schedule,
    settings: Rc<RefCell<Settings>>,
    has_clock: bool,
    most_nodes: usize,
    last_id: Id,
}

impl Operator {
    pub(super) fn new(seed: u64, nodes: &[Id], plan: &Plan, config: &Config) -> Self {
        let mut rng = ChaCha8Rng::seed_from_u64(!seed);
        let mut schedule = |kind| {
            let rate = draw_rate(&mut rng, MAX_RATE);
            Schedule::new(if config.quorum && plan.has(kind) { rate } else { 0 })
        };
        let wipes = schedule(WIPE);
        let changes = schedule(MEMBERS);
        Self {
            rng,
            has_clock: wipes.next_at.is_some(),
            wipes,
            changes,
            settings: Rc::new(RefCell::new(Settings { nodes: nodes.to_vec(), doubted: BTreeMap::new() })),
            most_nodes: nodes.len(),
            last_id: Id(nodes.len() as u64),
        }
    }

    pub(super) fn spawn(&self, config_of: impl Fn(Id) -> Config + 'static) -> Spawn<Bully> {
        let settings = Rc::clone(&self.settings);
        let has_clock = self.has_clock;
        Box::new(move |id, _, records| {
            let settings = settings.borrow();
            let peers = settings.nodes.iter().copied().filter(|peer| *peer != id).collect();
            let mut machine =
                Bully::recover(Config { id, peers, ..config_of(id) }, records).expect("such times are never drawn");
            if let Some(doubted) = settings.doubted.get(&id) {
                machine.await_peers(*doubted, machine.config().peers.clone());
            }
            if has_clock { machine.with_clock(Duration::ZERO) } else { machine }
        })
    }

    pub(super) fn next_at(&self) -> Option<Time> {
        self.wipes.next_at.into_iter().chain(self.changes.next_at).min()
    }

    pub(super) const fn stop(&mut self) {
        self.wipes.next_at = None;
        self.changes.next_at = None;
    }

    /// Injects a fault that is due, unless a node is still catching up with the previous one. Returns the nodes that it has wiped.
    pub(super) fn act(&mut self, world: &mut World<Bully>) -> Vec<Id> {
        let is_wipe_due = self.wipes.take_due(world.now(), &mut self.rng);
        let is_change_due = self.changes.take_due(world.now(), &mut self.rng);
        if !self.settings.borrow().doubted.iter().all(|(node, doubted)| stored_term(world, *node) > *doubted) {
            return Vec::new();
        }
        if is_wipe_due {
            return self.wipe(world);
        }
        if is_change_due {
            self.change_list(world);
        }
        Vec::new()
    }

    fn wipe(&mut self, world: &mut World<Bully>) -> Vec<Id> {
        let nodes = world.peers().to_vec();
        // Only the clock can replace all disks, and only if it is ahead of the terms.
        let clock = Term(world.now().since_epoch().as_secs());
        let is_clock_ahead = nodes.iter().all(|node| stored_term(world, *node) <= clock);
        let wipes_all = is_clock_ahead && self.rng.next_u64().is_multiple_of(4);
        let wiped = if wipes_all { nodes } else { self.some_of(&nodes, (nodes.len() - 1) / 2) };
        for node in &wiped {
            world.count(WIPE);
            world.wipe(*node);
            self.settings.borrow_mut().doubted.insert(*node, Term(0));
        }
        for node in &wiped {
            world.restart(*node);
        }
        wiped
    }

    fn change_list(&mut self, world: &mut World<Bully>) {
        let old = world.peers().to_vec();
        let removed = self.some_of(&old, old.len() - 1);
        let kept: Vec<_> = old.iter().copied().filter(|node| !removed.contains(node)).collect();
        if !keeps_majority(old.len(), kept.len()) {
            return;
        }
        world.count(MEMBERS);
        let count = self.rng.next_u64() % (self.most_nodes - kept.len() + 1) as u64;
        let added: Vec<_> = (1..=count).map(|number| Id(self.last_id.0 + number)).collect();
        self.last_id.0 += count;
        for node in removed {
            world.retire(node);
        }
        let mut doubted: BTreeMap<_, _> = added.iter().map(|node| (*node, Term(0))).collect();
        for node in &kept {
            world.crash(*node);
            world.restore(*node, world.disk(*node).to_vec()); // no message of the old list arrives
            doubted.insert(*node, stored_term(world, *node));
        }
        self.settings.replace(Settings { nodes: doubted.keys().copied().collect(), doubted });
        for node in added {
            world.add(node);
        }
        for node in kept {
            world.restart(node);
        }
    }

    /// Draws `draws` times from `nodes`, and returns the distinct results.
    fn some_of(&mut self, nodes: &[Id], draws: usize) -> Vec<Id> {
        let mut drawn: Vec<_> = (0..draws).map(|_| pick(&mut self.rng, nodes)).collect();
        drawn.sort_unstable();
        drawn.dedup();
        drawn
    }
}

fn stored_term(world: &World<Bully>, node: Id) -> Term {
    world.disk(node).iter().map(|vote| vote.term).max().unwrap_or_default()
}
