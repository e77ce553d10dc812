//! A simulated test of the bully algorithm: nodes elect a leader, and the leader runs a command.
//!
//! If the election uses a quorum, the test checks these properties:
//!
//! | property | check |
//! |---|---|
//! | one leader per term | no term has two leaders during the whole run |
//! | terms grow | no new leader has a lower term than an earlier leader |
//! | one vote per term | no node durably votes for two different candidates in one term |
//! | durability | a restarted node remembers its vote |
//! | one command | no two commands overlap in time, even if electors pause or crash; fencing tokens increase |
//! | lease | a leader that is not paused steps down when its lease expires |
//! | handover | a leader yields to a higher-ranked node only after its command has exited |
//!
//! Without a quorum, these properties do not hold in general, so the simulation only measures how long there are two leaders. If no faults
//! are injected, there must still never be two leaders or two commands.
//!
//! Liveness is checked with and without a quorum. Within [`RECOVERY`] after the faults end, all nodes must follow one leader, and its
//! command must run. Unless leadership is sticky, this leader must have the highest or lowest id, as configured. The module `firewall`
//! checks liveness while one node is cut off in one direction.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use netbelt_protocols::bully::{Bully, Config, Event, Id, Reason, RoleName, Rule, Term};
use netbelt_wire::time::Time;
use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::Rng;
use serde::Serialize;

use super::checker::Checker;
use super::commands::{self, Commands, HANDOVER, RESIGN};
use super::operator::{MEMBERS, Operator, WIPE};
use crate::faults::{Kind, draw_within};
use crate::firewall::{FIREWALL, Leadership};
use crate::scenario::{Draws, Plan, Report, Scenario, Violation, perform};
use crate::world::{Occurrence, Spawn, World};

/// Time limit for agreeing on a leader after the faults end: four times the longest timeout.
pub const RECOVERY: Duration = Duration::from_secs(6);

#[derive(Clone, Copy, Debug, Default, Serialize)]
pub struct Figures {
    /// Number of elections started.
    pub elections: u64,
    /// Number of times that a node became the leader.
    pub leaders: u64,
    /// Number of times that a leader started its command.
    pub commands: u64,
    /// Total time with two or more leaders, in milliseconds.
    pub double_leader_ms: u64,
}

crate::add_by_field!(Figures: elections, leaders, commands, double_leader_ms);

impl fmt::Display for Figures {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { elections, leaders, commands, double_leader_ms } = self;
        write!(
            f,
            "{elections} elections, {leaders} leaders, {commands} commands, {double_leader_ms} ms with two leaders"
        )
    }
}

/// A simulated test of bully elections. The seed determines its parameters.
pub struct Electors {
    peers: Vec<Id>,
    draws: Draws,
    /// Configuration that all nodes share, unless `has_unequal_times`.
    config: Config,
    has_unequal_times: bool,
    /// True if the simulation injects no faults. The classic bully algorithm assumes such a fault-free run.
    is_fault_free: bool,
    max_command_lifetime: Option<Duration>,
    checker: Checker,
    commands: Commands,
    operator: Operator,
    /// The nodes that have been wiped, and whose restart has not been handled yet.
    wiped: Vec<Id>,
    /// The nodes that currently act as the leader, with their terms.
    leaders: BTreeMap<Id, Term>,
    /// Start of the current period with two or more leaders.
    double_since: Option<Time>,
    double_leader_time: Duration,
    figures: Figures,
}

impl fmt::Display for Electors {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Config { rule, quorum, sticky, heartbeat, timeout, grace, .. } = &self.config;
        let quorum = on_off(*quorum);
        let sticky = on_off(*sticky);
        let rule = rule.as_str();
        write!(
            f,
            "rule {rule}, quorum {quorum}, sticky {sticky}, heartbeat {heartbeat:?}, timeout {timeout:?}, grace {grace:?}, "
        )?;
        match self.max_command_lifetime {
            Some(lives) => write!(f, "commands exit by themselves within {lives:?}, ")?,
            None => write!(f, "no command exits by itself, ")?,
        }
        write!(f, "{}", self.draws.faults)
    }
}

/// Gives every third node the `longest` settings, and the others a lease of two heartbeats. Every second node is sticky.
fn unequal_config(longest: &Config, id: Id) -> Config {
    let short = longest.timeout.min(longest.grace + 2 * longest.heartbeat);
    let timeout = if id.0.is_multiple_of(3) { longest.timeout } else { short };
    Config { timeout, longest_timeout: longest.timeout, sticky: id.0.is_multiple_of(2), ..longest.clone() }
}

const fn on_off(on: bool) -> &'static str {
    if on { "on" } else { "off" }
}

impl Scenario for Electors {
    type Machine = Bully;
    type Figures = Figures;

    const OWN_FAULTS: &'static [Kind] = &[RESIGN, HANDOVER, WIPE, MEMBERS, FIREWALL];
    const RECOVERY: Duration = RECOVERY;
    const RECOVERED: &'static str = "agreed on one leader";

    fn draw(rng: &mut ChaCha8Rng, plan: &Plan) -> Self {
        let peers: Vec<_> = (1..=plan.nodes as u64).map(Id).collect();
        let mut one_in = |many: u64| rng.next_u64().is_multiple_of(many);
        let lowest = one_in(2);
        let quorum = !one_in(4);
        let sticky = one_in(2);
        let max_command_lifetime = !one_in(3);
        let timeout = draw_within(rng, &(Duration::from_millis(400)..=Duration::from_millis(1500)));
        // The lease of a leader does not follow the network, so it must be long enough for the longest round trip.
        let timeout = timeout + if plan.has_links() { Duration::from_secs(2) } else { Duration::ZERO };
        let heartbeat = draw_within(rng, &(timeout / 8..=timeout / 3));
        let grace = draw_within(rng, &(timeout / 20..=timeout / 2));
        let is = |name, drawn| plan.choice(name).map_or(drawn, |chosen| chosen == "on");
        let quorum = is("quorum", quorum);
        let has_unequal_times = quorum && plan.choice("times") == Some("unequal");
        let sticky = is("sticky", sticky) || has_unequal_times;
        let drawn = if lowest { Rule::Lowest } else { Rule::Highest };
        let rule = plan.choice("rule").and_then(|rule| rule.parse().ok()).unwrap_or(drawn);
        let drains = quorum && plan.has(HANDOVER);
        let config = Config { rule, quorum, sticky, heartbeat, timeout, grace, drains, ..Config::new(peers[0], []) };
        let mut draws = Draws::new(rng, plan);
        // A partition can last long enough for the leader to time out and for another node to take over.
        draws.faults.cut_for = timeout / 10..=4 * timeout;
        let life = draw_within(rng, &(Duration::from_secs(1)..=Duration::from_secs(20)));
        let max_command_lifetime = (max_command_lifetime && plan.has(RESIGN)).then_some(life);
        let is_fault_free = plan.faults.as_ref().is_some_and(Vec::is_empty);
        let promise = match (quorum, is_fault_free) {
            (true, _) => commands::Guarantee::Fenced,
            (false, true) => commands::Guarantee::Exclusive,
            (false, false) => commands::Guarantee::Nothing,
        };
        Self {
            is_fault_free,
            commands: Commands::new(&peers, &config, promise, max_command_lifetime),
            operator: Operator::new(draws.seed, &peers, plan, &config),
            peers,
            draws,
            config,
            has_unequal_times,
            max_command_lifetime,
            checker: Checker::default(),
            wiped: Vec::new(),
            leaders: BTreeMap::new(),
            double_since: None,
            double_leader_time: Duration::ZERO,
            figures: Figures::default(),
        }
    }

    fn draws(&self) -> &Draws {
        &self.draws
    }

    fn peers(&self) -> Vec<Id> {
        self.peers.clone()
    }

    fn spawn(&self) -> Spawn<Bully> {
        let shared = self.config.clone();
        let has_unequal_times = self.has_unequal_times;
        self.operator.spawn(move |id| if has_unequal_times { unequal_config(&shared, id) } else { shared.clone() })
    }

    fn next_at(&self) -> Option<Time> {
        self.commands.next_at().into_iter().chain(self.operator.next_at()).min()
    }

    fn act(&mut self, world: &mut World<Bully>) {
        self.commands.act(world);
        self.wiped = self.operator.act(world);
        self.peers = world.peers().to_vec();
    }

    fn on_occurrence(&mut self, world: &mut World<Bully>, occurrence: Occurrence<Bully>) -> Result<(), String> {
        match occurrence {
            Occurrence::Emitted { node, event } => self.on_event(world, node, event)?,
            Occurrence::Durable { node, records } => {
                for promise in records {
                    self.checker.on_durable(node, promise)?;
                }
            }
            Occurrence::Crashed { node } => {
                self.commands.on_crash(world, node);
                self.leaders.remove(&node);
            }
            Occurrence::Restarted { node } => {
                if self.wiped.extract_if(.., |wiped| *wiped == node).count() > 0 {
                    self.checker.on_wiped(node);
                }
                self.checker.on_start(node, world.machine(node).and_then(Bully::promise))?;
            }
        }
        for node in &self.peers {
            self.checker.on_settled(*node, world.settled_machine(*node).and_then(Bully::promise));
        }
        self.count_leaders(world.now())?;
        self.commands.take_violation().map_or(Ok(()), Err)
    }

    fn on_healed(&mut self, world: &mut World<Bully>) {
        self.operator.stop();
        self.commands.on_healed(world.now());
    }

    fn has_recovered(&self, world: &World<Bully>) -> bool {
        let leaders: Vec<_> = self.peers.iter().map(|node| world.machine(*node).and_then(Bully::leader)).collect();
        let Some(leader) = leaders[0].filter(|leader| leaders.iter().all(|other| *other == Some(*leader))) else {
            return false;
        };
        let leads = world.machine(leader).is_some_and(|machine| machine.role() == RoleName::Leader);
        let all_vote = world.machines().all(|machine| machine.awaited_peers().is_empty());
        leads && all_vote && (self.config.sticky || leader == self.best()) && self.commands.running() == [leader]
    }

    fn missing(&self, world: &World<Bully>) -> String {
        let follows = |node: &Id| match world.machine(*node) {
            Some(machine) => format!("{node} ({}) follows {:?}", machine.role().as_str(), machine.leader()),
            None => format!("{node} is down"),
        };
        let follow: Vec<_> = self.peers.iter().map(follows).collect();
        format!("{}; commands run on {:?}; {} has the best id", follow.join(", "), self.commands.running(), self.best())
    }

    fn begin_firewall(&mut self, _: &World<Bully>) -> bool {
        self.peers.len() >= 3
    }

    fn leadership(machine: &Bully) -> Option<Leadership<Id>> {
        Some((machine.leader()?, machine.term().0))
    }

    fn serve(&mut self, _: &mut World<Bully>, leader: Id, healthy: &[Id]) -> bool {
        self.commands.running().into_iter().filter(|node| healthy.contains(node)).eq([leader])
    }

    fn warning(machine: &Bully, _: Time) -> Option<String> {
        let down = machine.peers().find(|(_, is_alive)| !is_alive).map(|(peer, _)| format!("{peer} is down"));
        down.or_else(|| machine.timeout_advice().map(|(_, peer)| format!("the timeout is too short for {peer}")))
            .or_else(|| machine.leader().is_none().then(|| "it has no leader".to_owned()))
    }

    fn main_settings(&self) -> Vec<(&'static str, String)> {
        let Config { rule, quorum, sticky, .. } = self.config;
        vec![("rule", rule.as_str().into()), ("quorum", on_off(quorum).into()), ("sticky", on_off(sticky).into())]
    }

    fn run_seed(seed: u64, plan: &Plan) -> Result<Report<Figures>, Violation> {
        perform::<Self>(seed, plan)
    }

    fn figures(&self) -> Figures {
        let double_leader_ms = self.double_leader_time.as_millis() as u64;
        Figures { commands: self.commands.started, double_leader_ms, ..self.figures }
    }
}

impl Electors {
    fn on_event(&mut self, world: &mut World<Bully>, node: Id, event: Event) -> Result<(), String> {
        match event {
            Event::Election { .. } => self.figures.elections += 1,
            Event::Leader { leader, term, .. } if leader == node => {
                self.figures.leaders += 1;
                let newest = self.checker.newest();
                if self.config.quorum {
                    self.checker.on_leader(node, term)?;
                    if term < newest {
                        return Err(format!(
                            "terms grow: {node} leads {term:?}, but {newest:?} has already had a leader"
                        ));
                    }
                }
                self.leaders.insert(node, term);
                self.commands.on_leader(world, node, term);
            }
            Event::Handover { term } => self.commands.on_handover(world, node, term),
            Event::StepDown { term, reason } => {
                if self.config.drains && reason == Reason::BetterIdStarted && self.commands.running().contains(&node) {
                    return Err(format!("handover: {node} yields {term:?} while its command runs"));
                }
                self.leaders.remove(&node);
                self.commands.on_step_down(world, node, term);
            }
            Event::Leader { .. } | Event::PeerDown { .. } | Event::PeerUp { .. } => {}
        }
        Ok(())
    }

    fn count_leaders(&mut self, now: Time) -> Result<(), String> {
        if self.leaders.len() < 2 {
            self.double_leader_time += self.double_since.take().map_or(Duration::ZERO, |since| now.since(since));
            return Ok(());
        }
        self.double_since.get_or_insert(now);
        if self.is_fault_free {
            return Err(format!(
                "one leader: without any fault, several nodes lead at the same time: {:?}",
                self.leaders
            ));
        }
        Ok(())
    }

    fn best(&self) -> Id {
        let best = match self.config.rule {
            Rule::Highest => self.peers.iter().max(),
            Rule::Lowest => self.peers.iter().min(),
        };
        *best.expect("there are nodes")
    }
}
