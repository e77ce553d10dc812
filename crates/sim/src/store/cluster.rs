//! The scenario of the store.
//!
//! | property | check |
//! |---|---|
//! | strict serializability, exactly-once | every answer equals the model's, in an order that agrees with real time |
//! | read your write | from the switch on, a node has applied each write that it acknowledges |
//! | watches | at any node, a watcher gets exactly the model's next changes, unless the model has trimmed them too |
//! | no early lease | a lease lasts for its time on the fastest clock, from when its last keep-alive was sent |
//! | no late lease | it ends within its time plus two elections. Among other faults, only the time with a working leader counts |
//! | locks | two contenders never rely on the lock at once, the oldest gets it, and no fenced increment is lost |
//! | followers apply at once | while the run is calm |
//! | liveness | after the faults end, all leases expire, a grown history shrinks, and all nodes reach the same state |
//!
//! Without links, half of the runs start calm, with one crash of the leader as their only fault. The others switch to data format 3 amid the faults.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use netbelt_protocols::kv::StoreNode;
use netbelt_protocols::kv::request::Request;
use netbelt_protocols::memory::{HistoryRoom, Limits};
use netbelt_protocols::raft::progress::Window;
use netbelt_protocols::raft::{self, Position};
use netbelt_protocols::replicated::{self, Administration, Ask, RequestId};
use netbelt_wire::node_id::NodeId;
use netbelt_wire::time::Time;
use rand_chacha::ChaCha8Rng;

pub use super::checker::Figures;
use super::checker::{HISTORY_LIMITS, check};
use super::clients::Client;
use super::journal::Journal;
use super::node::{Command, EXACT, Fact, Node};
use super::timing::Timing;
use crate::faults::{Faults, Kind, draw_rate, draw_within, happens, percent, pick};
use crate::scenario::{Draws, Plan, Report, Scenario, Violation, perform};
use crate::world::{Occurrence, Spawn, World};

/// The clock of a node is up to 5 % fast or slow.
const DRIFT: Kind = Kind::Own("drift");
/// The operator moves the leadership.
const TRANSFER: Kind = Kind::Own("transfer");
const CALM: Duration = Duration::from_secs(3);
const OPERATOR_INTERVAL: Duration = Duration::from_millis(50);
const SNAPSHOT_EVERY: u64 = 8000;
/// The time that a growing history should cover.
const HISTORY_WINDOW: Duration = Duration::from_secs(1);

pub struct Cluster {
    /// Has the rates of the calm start.
    draws: Draws,
    /// The rates after it. `None` once they apply.
    storm: Option<Faults>,
    /// Probability that the operator transfers the leadership in an interval, in millionths.
    transfers: u32,
    check_quorum: bool,
    history_limits: BTreeMap<NodeId, u64>,
    has_growing_history: bool,
    switch_at: Time,
    crash_at: Option<Time>,
    operator_at: Time,
    timing: Timing,
    clients: Vec<Client>,
    last_request: u64,
    /// The last applied index of each node, from its switch on.
    applied: BTreeMap<NodeId, usize>,
    journal: Journal,
    /// A result of the final check.
    figures: Cell<Figures>,
}

impl fmt::Display for Cluster {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { switch_at, timing: Timing { speeds, calm_until, .. }, .. } = self;
        let speeds = speeds.values();
        let limits = self.history_limits.values();
        let transfers = percent(self.transfers);
        let check_quorum = if self.check_quorum { "on" } else { "off" };
        let growing = if self.has_growing_history { "growing " } else { "" };
        write!(
            f,
            "check-quorum {check_quorum}, {growing}histories of {limits:?} bytes, clocks at {speeds:?} ms/s, switch at {switch_at:?}, calm \
             until {calm_until:?}, transfers {transfers:.1} % every {OPERATOR_INTERVAL:?}"
        )?;
        self.storm.iter().try_for_each(|faults| write!(f, ", {faults}"))
    }
}

impl Scenario for Cluster {
    type Machine = Node;
    type Figures = Figures;

    const OWN_FAULTS: &'static [Kind] = &[DRIFT, TRANSFER];
    const NODES: usize = 3;
    const MOST_NODES: usize = 15;
    const RECOVERY: Duration = Duration::from_secs(6);
    const RECOVERED: &'static str = "had the same data and no lease";

    fn draw(rng: &mut ChaCha8Rng, plan: &Plan) -> Self {
        let Draws { seed, faults: mut storm } = Draws::new(rng, plan);
        // Most of the drawn delays exceed the election timeout, which leaves few requests to check.
        let (shortest, longest) = storm.delay.into_inner();
        storm.delay = shortest..=shortest.max(longest / pick(rng, &[1, 4, 16]));
        let [is_calm, has_drift] = [(); 2].map(|()| happens(rng, 500_000));
        let calm_until =
            Time::ZERO + if is_calm && !plan.has_links() { CALM.min(plan.faults_for) } else { Duration::ZERO };
        let moment = Time::ZERO + draw_within(rng, &(Duration::ZERO..=CALM * 2 / 3));
        let speeds: &[u32] = if has_drift && plan.has(DRIFT) { &[950, 990, 1010, 1050] } else { &[EXACT] };
        let peers = (1..=plan.nodes).map(NodeId::numbered);
        let speeds = peers.clone().map(|node| (node, pick(rng, speeds))).collect();
        let in_order = Duration::from_micros(500)..=Duration::from_micros(500); // like TCP
        Self {
            draws: Draws { seed, faults: Faults { delay: in_order, ..Faults::none() } },
            storm: Some(storm),
            transfers: draw_rate(rng, 300_000) * u32::from(plan.has(TRANSFER)),
            check_quorum: happens(rng, 750_000),
            history_limits: peers.map(|node| (node, pick(rng, &HISTORY_LIMITS))).collect(),
            has_growing_history: seed % 4 == 3,
            switch_at: if is_calm { Time::ZERO } else { moment },
            crash_at: (plan.has(Kind::Crash) && plan.nodes >= 3).then_some(moment),
            operator_at: Time::ZERO,
            timing: Timing { speeds, calm_until, crashed_at: None },
            clients: Client::all(),
            last_request: 0,
            applied: BTreeMap::new(),
            journal: Journal::default(),
            figures: Cell::default(),
        }
    }

    fn draws(&self) -> &Draws {
        &self.draws
    }

    fn peers(&self) -> Vec<NodeId> {
        self.history_limits.keys().copied().collect()
    }

    fn spawn(&self) -> Spawn<Node> {
        let speeds = self.timing.speeds.clone();
        let limits = self.history_limits.clone();
        let check_quorum = self.check_quorum;
        let has_growing_history = self.has_growing_history;
        Box::new(move |id, boot_nonce, records| {
            let config = raft::Config {
                batch_delay: Duration::from_millis(1),
                note_commit: Duration::from_millis(100),
                // The limits are small, so that a follower soon needs a snapshot.
                max_append_bytes: 1000,
                window: Window { appends: 4, bytes: 4000 },
                retained_bytes: 500,
                memory_bytes: 2000,
                apply_batch: 5,
                check_quorum,
                ..raft::Config::new(id, boot_nonce, speeds.keys().copied())
            };
            let mut machine =
                StoreNode::recover(config, SNAPSHOT_EVERY, records).expect("a node can read its own records");
            let history = limits[&id];
            let room = HistoryRoom {
                window: HISTORY_WINDOW,
                most: 4 * history,
                total: 4 * history + 3000,
                disk: u64::MAX,
                knows_all_members: true,
            };
            machine.set_limits(Limits {
                history,
                history_room: has_growing_history.then_some(room),
                ..Limits::default()
            });
            Node::new(machine, speeds[&id])
        })
    }

    fn next_at(&self) -> Option<Time> {
        Some(self.clients.iter().filter_map(|client| client.next_at).fold(self.operator_at, Time::min))
    }

    fn act(&mut self, world: &mut World<Node>) {
        let now = world.now();
        self.last_request += 1;
        match self.clients.iter_mut().find(|client| client.next_at.is_some_and(|at| at <= now)) {
            Some(client) => client.send(world, &mut self.journal, self.last_request),
            None => self.operate(world),
        }
    }

    fn on_occurrence(&mut self, world: &mut World<Node>, occurrence: Occurrence<Node>) -> Result<(), String> {
        match occurrence {
            Occurrence::Emitted { node, event } => match event.0 {
                Fact::Appended { previous, entries, led } => {
                    self.journal.on_appended(world.now(), previous, entries, led);
                }
                Fact::Applied(position) => self.on_applied(world, node, position)?,
                Fact::Answered(id, sight) => {
                    if let Some(client) = self.clients.iter_mut().find(|client| client.attempt == Some((node, id))) {
                        client.finish(world, &mut self.journal, Some(sight));
                    }
                    self.check_exclusion(world.now())?;
                }
                Fact::Stopped(why) => return Err(why),
                Fact::SnapshotRefused(why) => return Err(format!("snapshot: {node} rejects the leader's: {why}")),
            },
            Occurrence::Crashed { node } => {
                let cut_off = self.clients.iter_mut().filter(|client| client.attempt.is_some_and(|(at, _)| at == node));
                for client in cut_off {
                    client.finish(world, &mut self.journal, None);
                }
            }
            Occurrence::Restarted { node } if self.timing.speeds[&node] != EXACT => world.count(DRIFT),
            Occurrence::Restarted { .. } | Occurrence::Durable { .. } => {}
        }
        Ok(())
    }

    fn on_healed(&mut self, _: &mut World<Node>) {
        self.storm = None;
        self.transfers = 0;
        self.switch_at = Time::ZERO;
        self.clients.clear();
    }

    fn has_recovered(&self, world: &World<Node>) -> bool {
        self.unfinished(world).next().is_none() && world.machines().any(Node::leads)
    }

    fn missing(&self, world: &World<Node>) -> String {
        format!(
            "no node leads, or these are behind, or have a lease or a grown history: {:?}",
            self.unfinished(world).collect::<Vec<_>>()
        )
    }

    fn check_end(&self, world: &World<Node>) -> Result<(), String> {
        self.figures.set(check(&self.journal, &self.timing)?);
        let mut pairs = world.machines().zip(world.machines().skip(1));
        pairs.find(|(a, b)| a.machine.state() != b.machine.state()).map_or(Ok(()), |pair| {
            let [a, b] = <[_; 2]>::from(pair).map(|node| node.machine.raft().config().id);
            Err(format!("state-machine safety: the states of {a} and {b} differ"))
        })
    }

    fn figures(&self) -> Figures {
        self.figures.get()
    }

    fn run_seed(seed: u64, plan: &Plan) -> Result<Report<Figures>, Violation> {
        perform::<Self>(seed, plan)
    }
}

impl Cluster {
    /// Starts the faults, and requests the switch and the transfers.
    fn operate(&mut self, world: &mut World<Node>) {
        let now = world.now();
        let peers = self.peers();
        self.operator_at = now + OPERATOR_INTERVAL;
        let is_calm = now < self.timing.calm_until;
        if let Some(storm) = self.storm.take_if(|_| !is_calm) {
            world.set_faults(storm);
            for node in &peers {
                world.restart(*node);
            }
        }
        let leaders = world.machines().filter(|node| node.leads()).map(|node| &node.machine);
        let Some(machine) = leaders.max_by_key(|machine| machine.raft().hard_state().current_term) else { return };
        let leader = machine.raft().config().id;
        let ask = if world.is_asleep(leader) {
            return;
        } else if now >= self.switch_at && !machine.state().is_switched() {
            Request::Switch.into_ask(None, false).expect("the switch has no fields")
        } else if self.crash_at.take_if(|at| is_calm && *at <= now).is_some() {
            self.timing.crashed_at = Some(now);
            world.count(Kind::Crash);
            return world.crash(leader);
        } else if !is_calm && happens(world.rng(), self.transfers) {
            world.count(TRANSFER);
            Ask::Administer(Administration::Transfer(Some(pick(world.rng(), &peers))))
        } else {
            return;
        };
        let command = replicated::Command { id: RequestId(self.last_request), ask, timeout: Duration::from_secs(1) };
        world.request(leader, Command::Ask(command));
    }

    fn on_applied(&mut self, world: &World<Node>, node: NodeId, position: Position) -> Result<(), String> {
        self.journal.on_applied(world.now(), node, position)?;
        if world.machine(node).is_some_and(|node| node.machine.state().is_switched())
            && let Some(before) = self.applied.insert(node, position.index.0 as usize)
            && let Some(missing) = self.journal.log.get(before)
        {
            self.timing.check_lag(world.now(), node, missing)?;
        }
        Ok(())
    }

    fn check_exclusion(&self, now: Time) -> Result<(), String> {
        let contenders = self.clients.iter().filter_map(Client::as_contender);
        let mut holders = contenders.filter(|contender| contender.holds(now, |ttl| self.timing.shortest(ttl)));
        let Some((a, b)) = holders.next().zip(holders.next()) else { return Ok(()) };
        Err(format!("lock exclusion: at {now:?}, both {a:?} and {b:?} rely on the lock"))
    }

    fn unfinished(&self, world: &World<Node>) -> impl Iterator<Item = NodeId> {
        world.peers().iter().copied().filter(|node| {
            world.settled_machine(*node).is_none_or(|Node { machine, .. }| {
                let is_behind = machine.raft().last_applied().0 as usize != self.journal.log.len();
                let is_grown = machine.store().history_limit().is_some_and(|limit| !HISTORY_LIMITS.contains(&limit));
                is_behind || is_grown || !machine.state().is_switched() || machine.store().leases().count() > 0
            })
        })
    }
}
