//! Checks that writes resume while a connected majority is healthy. The fault is never healed, and all timeouts are the defaults.
//!
//! | what degrades | property |
//! |---|---|
//! | the link or the disk of the leader | the other members soon serve every write, under one leader |
//! | those of a follower, or of all members equally | the leader stays, and serves every write |

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::Duration;

use netbelt_protocols::kv::StoreNode;
use netbelt_protocols::kv::command::{EncodedRequest, Operation, SessionRequest};
use netbelt_protocols::protocol::Protocol;
use netbelt_protocols::replica::{self, Replica};
use netbelt_protocols::{raft, replicated};
use netbelt_wire::node_id::NodeId;
use netbelt_wire::time::Time;
use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::{Rng, SeedableRng};
use serde::Serialize;

use crate::faults::{Kind, pick};
use crate::observe::Observable;
use crate::scenario::{Experiment, Plan, Report, Violation, catch_panic, conclude};
use crate::world::{Network, Occurrence, World};

/// The links pass only small messages.
const MTU: Kind = Kind::Own("mtu");
/// The links lose their bandwidth step by step, and their round trip grows.
const BANDWIDTH: Kind = Kind::Own("bandwidth");
const FAULTS: [Kind; 3] = [MTU, BANDWIDTH, Kind::Disk];

const WARM_UP: Duration = Duration::from_secs(15);
const STEPS: usize = 5;
const STEP: Duration = Duration::from_secs(4);
const SYNC_MILLIS: [u64; STEPS] = [100, 300, 800, 1500, 2500];
const KILOBITS: [u64; STEPS] = [2000, 500, 250, 50, 10];
/// If all links degrade, they still carry the load.
const ENOUGH_KILOBITS: u64 = 250;
const VALUE_BYTES: usize = 3000;
const WRITE_INTERVAL: Duration = Duration::from_millis(200);

/// The machine of a store with a leader.
trait Store: Observable + Protocol<Peer = NodeId> + 'static {
    /// True if a follower forwards writes.
    const FORWARDS: bool;

    fn start(id: NodeId, seed: u64, members: &[NodeId]) -> Self;
    fn leadership(&self) -> (u64, Option<NodeId>);
    fn write(id: u64, request: EncodedRequest, timeout: Duration) -> Self::Command;
    fn acknowledged(event: &Self::Event) -> Option<u64>;
}

impl Store for StoreNode {
    const FORWARDS: bool = true;

    fn start(id: NodeId, seed: u64, members: &[NodeId]) -> Self {
        Self::recover(raft::Config::new(id, seed, members.iter().copied()), u64::MAX, [])
            .expect("the defaults are valid")
    }

    fn leadership(&self) -> (u64, Option<NodeId>) {
        (self.raft().hard_state().current_term.0, self.raft().leader())
    }

    fn write(id: u64, request: EncodedRequest, timeout: Duration) -> Self::Command {
        replicated::Command { id: replicated::RequestId(id), ask: replicated::Ask::Write(request), timeout }
    }

    fn acknowledged(event: &Self::Event) -> Option<u64> {
        if let replicated::Event::Answered { id, answer: Ok(_) } = event { Some(id.0) } else { None }
    }
}

impl Store for Replica {
    const FORWARDS: bool = false;

    fn start(id: NodeId, seed: u64, members: &[NodeId]) -> Self {
        let config = replica::Config {
            rule: replica::Rule::Vote,
            replication: if members.len() > 1 { replica::Replication::SemiSync } else { replica::Replication::Async },
            min_replicas: members.len() / 2,
            ..replica::Config::new(id, seed, members.iter().copied().filter(|peer| *peer != id))
        };
        Self::recover(config, []).expect("the defaults are valid")
    }

    fn leadership(&self) -> (u64, Option<NodeId>) {
        (self.term().0, self.leader())
    }

    fn write(id: u64, request: EncodedRequest, timeout: Duration) -> Self::Command {
        replica::Command::Ask { id: replica::RequestId(id), ask: replica::Ask::Write { request, term: None }, timeout }
    }

    fn acknowledged(event: &Self::Event) -> Option<u64> {
        if let replica::Event::Answered { id, answer: Ok(_) } = event { Some(id.0) } else { None }
    }
}

#[derive(Clone, Copy, Debug, Default, Serialize)]
pub struct Figures {
    pub writes: u64,
    pub late_writes: u64,
    pub elections: u64,
}

crate::add_by_field!(Figures: writes, late_writes, elections);

impl fmt::Display for Figures {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} writes, {} of them late or failed, {} elections", self.writes, self.late_writes, self.elections)
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Victim {
    Leader,
    Follower,
    All,
}

#[derive(Clone, Copy)]
struct Settings {
    seed: u64,
    network: Network,
    fault: Option<Kind>,
    victim: Victim,
}

impl Settings {
    fn draw(seed: u64, plan: &Plan) -> Self {
        let rng = &mut ChaCha8Rng::seed_from_u64(seed);
        let mut network = Network::draw(seed);
        network.silence *= plan.has(Network::SILENCE).into();
        // Fewer nodes have no majority without the victim.
        let faults: Vec<_> = FAULTS.into_iter().filter(|fault| plan.has(*fault) && plan.nodes >= 3).collect();
        let fault = (!faults.is_empty()).then(|| pick(rng, &faults));
        let victims = [Victim::Leader, Victim::Leader, Victim::Follower, Victim::All];
        let victim = pick(rng, if fault == Some(MTU) { &victims[..3] } else { &victims });
        if victim == Victim::Leader {
            // The successor has no warm-up in which its followers measure its silences, so a longer one looks like a crash.
            network.silence = network.silence.min(Duration::from_millis(80));
        }
        Self { seed: rng.next_u64(), network, fault, victim }
    }

    fn exchange(&self) -> Duration {
        self.network.round_trip + self.network.silence
    }

    /// Returns the longest time for a write that the fault does not hold up.
    fn write_time(&self) -> Duration {
        Duration::from_secs(if self.victim == Victim::All { 30 } else { 1 }) + 4 * self.exchange()
    }
}

pub struct Degradation;

impl Experiment for Degradation {
    type Figures = Figures;

    const COUNT: usize = 3;
    const MOST: usize = 9;
    const DONE: &'static str = "served every write";

    fn faults() -> Vec<Kind> {
        [&FAULTS[..], &[Network::SILENCE]].concat()
    }

    fn draws(seed: u64, plan: &Plan) -> String {
        let Settings { network, fault, victim, .. } = Settings::draw(seed, plan);
        let victim = match victim {
            Victim::Leader => "the leader",
            Victim::Follower => "a follower",
            Victim::All => "all members",
        };
        fault
            .map_or_else(|| network.to_string(), |fault| format!("{network}, the fault {} at {victim}", fault.as_str()))
    }

    fn run(seed: u64, plan: &Plan) -> Result<Report<Figures>, Violation> {
        let is_replica = plan.choices.get("protocol").is_some_and(|protocol| protocol == "replica");
        if is_replica { Run::<Replica>::perform(seed, plan) } else { Run::<StoreNode>::perform(seed, plan) }
    }
}

struct Run<S: Store> {
    settings: Settings,
    world: World<S>,
    /// The nodes that the client knows.
    servers: Vec<NodeId>,
    /// The start of each write that was not acknowledged in time.
    open: BTreeMap<u64, Time>,
    /// The terms in which the client has seen a leader.
    terms: BTreeSet<u64>,
    figures: Figures,
}

impl<S: Store> Run<S> {
    fn perform(seed: u64, plan: &Plan) -> Result<Report<Figures>, Violation> {
        let settings = Settings::draw(seed, plan);
        let servers: Vec<_> = (1..=plan.nodes).map(NodeId::numbered).collect();
        let members = servers.clone();
        let spawn = Box::new(move |id, seed, _| S::start(id, seed, &members));
        let mut world = World::new(settings.seed, servers.clone(), spawn, plan.keep);
        world.set_network(settings.network);
        let mut run = Self {
            settings,
            world,
            servers,
            open: BTreeMap::new(),
            terms: BTreeSet::new(),
            figures: Figures::default(),
        };
        let recovery = catch_panic(|| run.run_phases(plan));
        conclude(&mut run.world, recovery, run.figures)
    }

    /// Returns the time from the last step of the fault to the last write that was late.
    fn run_phases(&mut self, plan: &Plan) -> Result<Duration, String> {
        let Settings { fault, victim, .. } = self.settings;
        self.wait(WARM_UP);
        let (first_term, Some(leader)) = self.leadership() else {
            return Err("progress: no leader after the warm-up".into());
        };
        let victims = match victim {
            Victim::Leader => vec![leader],
            Victim::Follower => self.servers.iter().copied().filter(|node| *node != leader).take(1).collect(),
            Victim::All => self.servers.clone(),
        };
        if let Some(fault) = fault {
            self.world.count(fault);
            self.servers.retain(|node| victim == Victim::All || !victims.contains(node));
            for step in 0..if fault == MTU { 1 } else { STEPS } {
                self.write_for(STEP);
                for node in &victims {
                    self.degrade(*node, fault, step);
                }
            }
        }
        let degraded_at = self.world.now();
        // Queued messages keep the bandwidth of the previous step, for up to 6 s.
        let limit = Duration::from_secs(if fault == Some(BANDWIDTH) { 9 } else { 3 }) + 20 * self.settings.exchange();
        self.write_for(limit);
        let stable_term = if victim == Victim::Leader && fault.is_some() { self.leadership().0 } else { first_term };
        self.write_for(plan.faults_for);
        self.wait(self.settings.write_time());

        let term = self.leadership().0;
        (self.figures.elections, self.figures.late_writes) =
            (self.terms.range(first_term + 1..).count() as u64, self.open.len() as u64);
        match self.open.values().max().map(|sent| sent.since(degraded_at)) {
            _ if self.figures.elections > 1 => {
                Err("progress: one fault has caused several changes of the leader".into())
            }
            _ if term > stable_term => {
                Err(format!("progress: term {stable_term} has ended, although no member could do better"))
            }
            Some(after) if after > limit || victim != Victim::Leader => {
                Err(format!("progress: a write is late {after:?} after the fault, although a majority is healthy"))
            }
            after => Ok(after.unwrap_or_default()),
        }
    }

    fn degrade(&mut self, node: NodeId, fault: Kind, step: usize) {
        let mut network = self.settings.network;
        if fault == Kind::Disk {
            let sync = Duration::from_millis(SYNC_MILLIS[step]);
            return self.world.set_disk(node, sync..=sync + sync / 10);
        }
        if fault == MTU {
            network.is_narrow = true;
        } else {
            network.kilobits = KILOBITS[step].max(ENOUGH_KILOBITS * u64::from(self.settings.victim == Victim::All));
            network.round_trip += Duration::from_millis(50) * step as u32;
        }
        self.world.degrade(node, network);
    }

    fn leadership(&self) -> (u64, Option<NodeId>) {
        self.world.machines().map(S::leadership).max().expect("all nodes are up")
    }

    /// Sends writes on a schedule, whether or not the earlier ones were answered.
    fn write_for(&mut self, length: Duration) {
        let end = self.world.now() + length;
        while self.world.now() < end {
            let id = self.figures.writes;
            let server = self.servers[self.figures.writes as usize % self.servers.len()];
            let (term, leader) = self.leadership();
            self.terms.extend(leader.map(|_| term));
            let node = if S::FORWARDS { server } else { leader.unwrap_or(server) };
            let set = Operation::Set { key: "key".into(), value: vec![b'v'; VALUE_BYTES].into(), condition: None };
            self.open.insert(id, self.world.now());
            self.figures.writes += 1;
            self.world.request(node, S::write(id, SessionRequest::once(set).encode(), self.settings.write_time()));
            self.wait(WRITE_INTERVAL);
        }
    }

    fn wait(&mut self, length: Duration) {
        let end = self.world.now() + length;
        while self.world.advance(end) {
            for occurrence in self.world.take_occurrences() {
                if let Occurrence::Emitted { event, .. } = occurrence
                    && let Some(id) = S::acknowledged(&event)
                    && self.world.now().since(self.open[&id]) <= self.settings.write_time()
                {
                    self.open.remove(&id);
                }
            }
        }
    }
}
