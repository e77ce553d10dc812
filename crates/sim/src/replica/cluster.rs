//! The replica scenario: a simulated cluster with clients. The table lists the properties that are checked throughout the run, and the
//! replication modes to which each property applies.
//!
//! | property | modes | check |
//! |---|---|---|
//! | one leader per term, one vote per term | with votes | checked over the whole run |
//! | log matching | all | durable entries with the same position have the same payload and predecessor |
//! | durability | all | a node restarts with the vote and the log that its disk had |
//! | copies | all | an acknowledged write is on as many disks as the mode requires; in `sync`, on the whole in-sync set |
//! | one history, nothing lost | lossless | all nodes commit the same entries, every new leader has them, and no acknowledged or read write is lost |
//! | in-sync copies | `sync` without votes | if nodes only crash, a new leader has every acknowledged write; with `min_replicas` 0, those that a running node has |
//! | bounded loss | `async` with votes and a lag timeout, if `min_replicas` + 1 is a majority | the writes that one leader loses fall within a period shorter than the lag timeout |
//! | no write vanishes | all | a rolled-back write is saved in a file, unless a later write overwrote it and both were compacted into a snapshot |
//! | reads | all | a read returns the value in the node's history at the reported offset, which is not before `after` |
//! | current reads | lossless | a read that the leader answers has every write that was acknowledged before it |
//! | fencing | all | a write that requires a term is acknowledged only in that term |
//! | state never goes back | all | the applied offset decreases only through a log truncation or a full copy |
//! | equal states | all | state hashes never differ, and at the end each state matches its history |
//! | liveness | all | within [`RECOVERY`] after the faults end, one leader accepts a write, and every node serves that write |
//! | liveness behind a firewall | all that can spare a node | see the module `firewall` |
//! | warnings end | all | some time after the last fault, no node reports a problem |
//!
//! The lossless modes are `sync` with votes, and `semi-sync` with votes if a majority must have each write. In the other modes, the run
//! only counts the lost writes.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::Duration;

use bytes::Bytes;
use netbelt_protocols::kv::command::Operation;
use netbelt_protocols::replica::{
    Answer, Ask, Command, Config, Event, Offset, Position, Rejected, Replica, Replication, RequestError, RequestId,
    RoleName, Rule, Scaling, Term,
};
use netbelt_wire::node_id::NodeId;
use netbelt_wire::quorum::majority;
use netbelt_wire::time::Time;
use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::Rng;
use serde::Serialize;

use super::application::{Applications, replaced};
use super::checker::{Checker, Guarantees, position_before_term};
use super::clients::{Clients, ask_to_write};
use super::ledger::{Ledger, Losses};
use super::operator::{OPERATOR, Operator};
use super::splits::Splits;
use crate::faults::{Kind, draw_rate, draw_within, percent};
use crate::firewall::{FIREWALL, Leadership};
use crate::scenario::{Draws, Plan, Report, Scenario, Violation, perform};
use crate::world::{Occurrence, Spawn, World};

/// After the faults end, every node must serve a new write within this time. The value is ten times the longest election timeout.
pub const RECOVERY: Duration = Duration::from_secs(3);

const CLIENTS: usize = 3;
/// Interval between the test requests that check the recovery after the faults end.
const PROBE_INTERVAL: Duration = Duration::from_millis(40);
const PROBE_TIMEOUT: Duration = Duration::from_millis(400);

#[derive(Clone, Copy, Debug, Default, Serialize)]
pub struct Figures {
    pub acknowledged: u64,
    /// Number of acknowledged writes that are missing from the final log.
    pub lost: u64,
    /// Number of writes that were lost although a client had read them.
    pub seen_and_gone: u64,
    /// Number of writes that nodes have rolled back. A node saves such writes in a file of rejected writes.
    pub rejected: u64,
    /// Number of writes whose outcome is unknown to the client.
    pub unknown: u64,
    /// Number of reads that returned a result.
    pub reads: u64,
    /// Number of times that a node became the leader.
    pub leaders: usize,
    /// Number of full copies of the leader's state that nodes have received.
    pub whole_copies: u64,
}

crate::add_by_field!(Figures: acknowledged, lost, seen_and_gone, rejected, unknown, reads, leaders, whole_copies);

impl fmt::Display for Figures {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { acknowledged, lost, seen_and_gone, rejected, unknown, reads, leaders, whole_copies } = self;
        let percent = *lost as f64 * 100.0 / (*acknowledged).max(1) as f64;
        write!(
            f,
            "{acknowledged} writes acknowledged, {lost} of them lost ({percent:.2} %), {seen_and_gone} writes lost after a \
             read; {rejected} in files of rejected writes, {unknown} with unknown outcome, {reads} reads, {leaders} leaders, \
             {whole_copies} full copies"
        )
    }
}

/// A simulated test of a replica cluster. The seed determines its parameters.
pub struct Cluster {
    peers: Vec<NodeId>,
    draws: Draws,
    /// Configuration that all nodes share.
    config: Config,
    /// True if nodes start without the names of their peers and learn the names later.
    unnamed: bool,
    /// True if the only faults are crashes and duplicated messages. This enables `check_running_copies`.
    only_crashes: bool,
    has_forked: bool,
    /// Highest term that had a leader before the logs forked.
    highest_term: Term,
    operator_rate: u32,
    guarantees: Guarantees,
    checker: Checker,
    ledger: Ledger,
    clients: Clients,
    operator: Operator,
    splits: Option<Splits>,
    applications: Applications,
    up_since: BTreeMap<NodeId, Time>,
    next_request: u64,
    full_copies: u64,
    /// Time of the next test request. `None` before the faults end and after the recovery is confirmed.
    probe_at: Option<Time>,
    probes: BTreeMap<RequestId, Probe>,
    /// After the faults end, a test write checks the recovery. This field holds its offset, and the nodes from which it has been read.
    served: Option<(Offset, BTreeSet<NodeId>)>,
    verified: bool,
}

#[derive(Clone, Copy, Debug)]
enum Probe {
    Write,
    Read { node: NodeId, after: Offset },
    Verify,
}

impl fmt::Display for Cluster {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Config { rule, replication, min_replicas, lag_timeout, sticky, heartbeat, election_timeout, .. } =
            &self.config;
        write!(f, "rule {}, {}, min-replicas {min_replicas}, ", rule.as_str(), replication.as_str())?;
        if let Some(lag) = lag_timeout {
            write!(f, "lag timeout {lag:?}, ")?;
        }
        let sticky = if *sticky { "sticky, " } else { "" };
        let names = if self.unnamed { "peer names learned late, " } else { "" };
        write!(f, "{sticky}{names}heartbeat {heartbeat:?}, election timeout {election_timeout:?}, ")?;
        let Config { backlog, hash_every, max_append_bytes, window, .. } = &self.config;
        write!(f, "backlog {backlog}, hash every {hash_every}, appends {max_append_bytes}, window {window}, ")?;
        write!(f, "{}, operator {:.2} %", self.draws.faults, percent(self.operator_rate))
    }
}

impl Scenario for Cluster {
    type Machine = Replica;
    type Figures = Figures;

    const OWN_FAULTS: &'static [Kind] = &[OPERATOR, FIREWALL];
    const RECOVERY: Duration = RECOVERY;
    const RECOVERED: &'static str = "served a write";

    fn draw(rng: &mut ChaCha8Rng, plan: &Plan) -> Self {
        let peers: Vec<_> = (1..=plan.nodes).map(NodeId::numbered).collect();
        let config = draw_config(rng, plan, &peers);
        let mut draws = Draws::new(rng, plan);
        let quiet = rng.next_u64().is_multiple_of(3);
        let unnamed = rng.next_u64().is_multiple_of(8);
        let only_crashes = quiet && config.rule != Rule::Vote && plan.faults.is_none();
        if only_crashes {
            draws.faults = draws.faults.only(|kind| matches!(kind, Kind::Crash | Kind::Dup));
        }
        let rate = draw_rate(rng, 20_000);
        let operator_rate = if plan.has(OPERATOR) { rate } else { 0 };
        let forces = rng.next_u64().is_multiple_of(2) && !only_crashes;
        let rest = draw_within(rng, &(Duration::from_millis(10)..=Duration::from_millis(100)));
        let guarantees = Guarantees::of(&Config { unnamed: peers.len() - 1, ..config.clone() });
        let minority_can_write =
            guarantees.votes && config.replication == Replication::SemiSync && !guarantees.is_lossless;
        Self {
            splits: (minority_can_write && plan.has(Kind::Partition)).then(|| Splits::new(&config)),
            guarantees,
            checker: Checker::new(guarantees),
            ledger: Ledger::default(),
            clients: Clients::new(CLIENTS, rest),
            operator: Operator::new(operator_rate, forces),
            applications: Applications::default(),
            peers,
            draws,
            config,
            unnamed,
            only_crashes,
            has_forked: false,
            highest_term: Term(0),
            operator_rate,
            up_since: BTreeMap::new(),
            next_request: 0,
            full_copies: 0,
            probe_at: None,
            probes: BTreeMap::new(),
            served: None,
            verified: false,
        }
    }

    fn draws(&self) -> &Draws {
        &self.draws
    }

    fn peers(&self) -> Vec<NodeId> {
        self.peers.clone()
    }

    fn spawn(&self) -> Spawn<Replica> {
        let config = self.config.clone();
        let all = self.peers.clone();
        let unnamed = self.unnamed;
        Box::new(move |id, seed, records| {
            let mut config = Config { id, seed, ..config.clone() };
            if unnamed {
                config.unnamed = all.len() - 1;
            } else {
                config.peers = all.iter().copied().filter(|peer| *peer != id).collect();
            }
            let scaling = Scaling { backlog: config.hash_every.is_multiple_of(2), hash_every: false };
            Replica::recover(config, records)
                .expect("the configuration and its records are valid")
                .with_scaling(scaling)
        })
    }

    fn next_at(&self) -> Option<Time> {
        let all = [self.clients.next_at(), self.operator.schedule.next_at, self.applications.next_at(), self.probe_at];
        all.into_iter().flatten().chain(self.splits.as_ref().map(Splits::next_at)).min()
    }

    fn act(&mut self, world: &mut World<Replica>) {
        self.clients.send_requests(world, &mut self.next_request);
        self.operator.send_request(world, &mut self.next_request);
        self.applications.act(world, &mut self.ledger);
        if let Some(splits) = &mut self.splits {
            splits.act(world);
        }
        if self.probe_at.is_some_and(|at| at <= world.now()) {
            self.probe(world);
        }
    }

    fn on_occurrence(&mut self, world: &mut World<Replica>, occurrence: Occurrence<Replica>) -> Result<(), String> {
        match occurrence {
            Occurrence::Emitted { node, event } => {
                self.check_settled(world, node)?;
                self.on_event(world, node, event)
            }
            Occurrence::Durable { node, records } => {
                self.checker.on_durable(node, &records)?;
                self.check_settled(world, node)
            }
            Occurrence::Crashed { node } => {
                self.clients.on_crash(node);
                self.applications.on_crash(world, &mut self.ledger, node);
                self.up_since.remove(&node);
                Ok(())
            }
            Occurrence::Restarted { node } => {
                self.up_since.insert(node, world.now());
                if self.unnamed {
                    self.applications.introduce_later(world, node);
                }
                self.checker.on_start(node, world.machine(node))
            }
        }
    }

    fn on_healed(&mut self, world: &mut World<Replica>) {
        self.clients.abandon();
        self.splits = None;
        self.operator.schedule.next_at = None;
        self.probe_at = Some(world.now());
    }

    fn has_recovered(&self, world: &World<Replica>) -> bool {
        let all_serve = self.served.as_ref().is_some_and(|(_, nodes)| nodes.len() == self.peers.len());
        all_serve && self.verified && self.converged_position(world).is_some()
    }

    fn missing(&self, world: &World<Replica>) -> String {
        let mut words = Vec::new();
        for node in &self.peers {
            let Some(machine) = world.machine(*node) else { continue };
            let is = [
                ("diverged", machine.is_diverged()),
                ("differs", machine.differs()),
                ("receives a full copy", machine.is_resyncing()),
            ];
            let is: String = is.into_iter().filter(|(_, is)| *is).map(|(word, _)| format!(", {word}")).collect();
            words.push(format!(
                "{node} is a {} in {:?}, its leader is {:?}, its log ends with {:?}, it has applied {:?} of {:?}{is}",
                machine.role().as_str(),
                machine.term(),
                machine.leader(),
                machine.log().last(),
                machine.applied(),
                machine.commit(),
            ));
        }
        format!(
            "nodes that served a write: {:?}; all states compared: {}; {}",
            self.served,
            self.verified,
            words.join("; ")
        )
    }

    fn check_end(&self, world: &World<Replica>) -> Result<(), String> {
        let last = self.converged_position(world).ok_or("one history: the logs of the nodes differ")?;
        let first = &self.peers[0];
        for node in &self.peers {
            let (Some(machine), Some(other)) = (world.machine(*node), world.machine(*first)) else { continue };
            if machine.state() != other.state() {
                return Err(format!("equal states: {node} and {first} differ"));
            }
            self.checker.check_state(*node, machine)?;
        }
        let chains = &self.checker.chains;
        self.ledger.check_nothing_vanishes(chains, last)?;
        if self.guarantees.is_lossless {
            self.ledger.check_nothing_is_lost(chains, last)?;
        }
        match self.config.lag_timeout {
            Some(most) if self.bounds_losses() => self.ledger.check_lost_within(most, chains, last),
            Some(_) | None => Ok(()),
        }
    }

    fn begin_firewall(&mut self, _: &World<Replica>) -> bool {
        self.only_crashes = false;
        self.probe_at = None;
        let Config { replication, lag_timeout, min_replicas, .. } = self.config;
        let needed = if replication == Replication::Async && lag_timeout.is_none() { 0 } else { min_replicas };
        self.peers.len() >= 3 && needed + 2 <= self.peers.len()
    }

    fn leadership(machine: &Replica) -> Option<Leadership<NodeId>> {
        Some((machine.leader()?, machine.term().0))
    }

    fn serve(&mut self, world: &mut World<Replica>, leader: NodeId, _: &[NodeId]) -> bool {
        let has_served = self.served.take().is_some();
        self.send_probe(world, leader, Probe::Write, self.test_write());
        has_served
    }

    fn warning(machine: &Replica, now: Time) -> Option<String> {
        let down = machine.peers().find(|(_, is_alive)| !is_alive).map(|(peer, _)| format!("{peer} is down"));
        let behind = machine.followers(now).into_iter().find(|follower| !follower.in_sync || follower.entries > 0);
        down.or_else(|| behind.map(|follower| format!("{} stays behind", follower.id)))
            .or_else(|| machine.write_obstacle(now))
            .or_else(|| machine.leader().is_none().then(|| "it has no leader".to_owned()))
            .or_else(|| (machine.differs() || machine.is_diverged()).then(|| "its data differs".to_owned()))
    }

    fn main_settings(&self) -> Vec<(&'static str, String)> {
        vec![
            ("rule", self.config.rule.as_str().into()),
            ("replication", self.config.replication.as_str().into()),
            ("min-replicas", self.config.min_replicas.to_string()),
            ("lag-timeout", if self.config.lag_timeout.is_some() { "set" } else { "unset" }.into()),
        ]
    }

    fn run_seed(seed: u64, plan: &Plan) -> Result<Report<Figures>, Violation> {
        perform::<Self>(seed, plan)
    }

    fn figures(&self) -> Figures {
        let Losses { acknowledged, lost, lost_after_read, rejected } =
            self.ledger.losses(&self.checker.chains, self.checker.last(self.peers[0]));
        Figures {
            acknowledged,
            lost,
            seen_and_gone: lost_after_read,
            rejected,
            unknown: self.clients.unknown,
            reads: self.clients.reads,
            leaders: self.checker.leaderships,
            whole_copies: self.full_copies,
        }
    }
}

impl Cluster {
    /// Returns true in `async` mode with `Rule::Vote`, if the leader and `min_replicas` followers form a majority. Such a configuration
    /// limits data loss: all writes that one leader loses were made within a period shorter than the lag timeout.
    fn bounds_losses(&self) -> bool {
        let Config { rule, replication, min_replicas, .. } = &self.config;
        *rule == Rule::Vote && *replication == Replication::Async && min_replicas + 1 >= majority(self.peers.len())
    }

    /// Checks the state of a node. Skips a node with pending disk writes, because its state is then ahead of its disk.
    fn check_settled(&mut self, world: &World<Replica>, node: NodeId) -> Result<(), String> {
        let machine = world.settled_machine(node);
        machine.map_or(Ok(()), |machine| self.checker.on_settled(world.now(), node, machine))
    }

    fn on_event(&mut self, world: &mut World<Replica>, node: NodeId, event: Event) -> Result<(), String> {
        self.checker.on_event(node, &event)?;
        match event {
            Event::Answered { id, answer } => self.on_answer(world, node, id, answer)?,
            Event::RoleChanged { role: RoleName::Leader, term, .. } => {
                self.checker.on_leader(node, term, world.machine(node))?;
                self.check_running_copies(world, node, term)?;
            }
            Event::Rejected(mut rejected) => {
                if !rejected.complete
                    && let Some(machine) = world.machine(node)
                {
                    self.check_snapshot_values(node, machine.log().base().at, &mut rejected)?;
                }
                self.applications.on_rejected(world, node, rejected);
            }
            Event::Resync { done, .. } => self.full_copies += u64::from(done),
            Event::RoleChanged { .. }
            | Event::Cut { .. }
            | Event::InSync { .. }
            | Event::Differs { .. }
            | Event::PeerDown { .. }
            | Event::PeerUp { .. } => {}
        }
        Ok(())
    }

    /// Checks that a node saved the writes in its snapshot that the leader lacks, before discarding them. The snapshot ends at `base`. A
    /// snapshot has only the last value of each key, so the node need not save earlier values.
    fn check_snapshot_values(&mut self, node: NodeId, base: Position, rejected: &mut Rejected) -> Result<(), String> {
        let chains = &self.checker.chains;
        let mut kept = BTreeSet::new();
        for write in &mut rejected.writes {
            if let Operation::Set { value, .. } = &write.operation
                && let Some(position) = chains.of_value(value)
            {
                write.position = position; // a snapshot has no log positions, so find the write's position from its value
            }
            kept.extend(write.operation.key().cloned());
        }
        let replaced = replaced(chains, base, rejected.fork);
        for (key, value) in chains.store(base) {
            let is_replaced = chains.of_value(&value).is_some_and(|position| replaced.contains(&position));
            if is_replaced && !kept.contains(&key) {
                return Err(format!(
                    "no write vanishes: {node} had {key:?}={value:?} in a snapshot, and did not save it before a full copy"
                ));
            }
        }
        for entry in replaced {
            self.ledger.record_compacted(entry);
        }
        Ok(())
    }

    /// Checks that a new leader has every acknowledged write that another running node has. Applies only to `sync` mode without network
    /// faults. A node that has only just started is ignored, because the new leader may not have received its messages yet.
    ///
    /// With `min_replicas` 0, a node can lead alone, without the writes or the term of the previous leader. The logs then diverge, and the
    /// check is skipped for the rest of the simulation. Otherwise, a new leader must have every acknowledged write.
    fn check_running_copies(&mut self, world: &World<Replica>, node: NodeId, term: Term) -> Result<(), String> {
        if !self.only_crashes || self.has_forked || self.config.replication != Replication::Sync {
            return Ok(());
        }
        let Some(term_start) = world.machine(node).and_then(|machine| position_before_term(machine, term)) else {
            return Ok(());
        };
        let min_uptime = *self.config.election_timeout.end() * 2;
        let up =
            |other: &&NodeId| self.up_since.get(*other).is_some_and(|since| world.now().since(*since) > min_uptime);
        for other in self.peers.iter().filter(|other| **other != node).filter(up) {
            if let Some(entry) =
                self.ledger.acknowledged_without(&self.checker.chains, self.checker.last(*other), term_start)
            {
                return Err(format!(
                    "in-sync copies: {node} leads {term:?} from {term_start:?} on, without {entry:?}, which the \
                     running node {other} has"
                ));
            }
        }
        let lost = self.ledger.losses(&self.checker.chains, term_start).lost;
        if self.config.min_replicas == 0 {
            self.has_forked = lost > 0 || term <= self.highest_term;
            self.highest_term = term;
        } else if lost > 0 {
            return Err(format!(
                "in-sync copies: {node} leads {term:?} from {term_start:?} on, without {lost} acknowledged writes"
            ));
        }
        Ok(())
    }

    fn on_answer(
        &mut self,
        world: &mut World<Replica>,
        node: NodeId,
        id: RequestId,
        answer: Result<Answer, RequestError>,
    ) -> Result<(), String> {
        if let Ok(Answer::Verified { at, followers, .. }) = &answer
            && followers.values().any(|same| !same)
        {
            return Err(format!(
                "equal states: at offset {at:?}, a follower differs from {node} (true: equal): {followers:?}"
            ));
        }
        if self.operator.take_pending(id) {
            return Ok(());
        }
        let Some(probe) = self.probes.remove(&id) else {
            return self.clients.on_answer(world, &mut self.checker, &mut self.ledger, id, answer);
        };
        self.on_probed(probe, answer);
        Ok(())
    }

    /// Sends the next request that tests the recovery after the faults. The steps are a write to the leader, a read on every node, and a
    /// comparison of all states.
    fn probe(&mut self, world: &mut World<Replica>) {
        self.probe_at = Some(world.now() + PROBE_INTERVAL + world.request_time());
        let leader = world.machines().find(|machine| machine.role() == RoleName::Leader).map(|m| m.config().id);
        let Some(leader) = leader else { return };
        let mut asks = Vec::new();
        match &self.served {
            None => asks.push((leader, Probe::Write, self.test_write())),
            Some((after, served)) if served.len() < self.peers.len() => {
                for node in self.peers.iter().copied().filter(|node| !served.contains(node)) {
                    let ask = Ask::Read { key: Bytes::from("probe"), after: Some(*after) };
                    asks.push((node, Probe::Read { node, after: *after }, ask));
                }
            }
            Some(_) if !self.verified => asks.push((leader, Probe::Verify, Ask::Verify)),
            Some(_) => self.probe_at = None,
        }
        for (node, probe, ask) in asks {
            self.send_probe(world, node, probe, ask);
        }
    }

    fn test_write(&self) -> Ask {
        ask_to_write((Bytes::from("probe"), Some(Bytes::from(format!("p{}", self.next_request)))), None)
    }

    fn send_probe(&mut self, world: &mut World<Replica>, node: NodeId, probe: Probe, ask: Ask) {
        let id = RequestId(self.next_request);
        self.next_request += 1;
        let timeout = PROBE_TIMEOUT + world.request_time();
        if world.request(node, Command::Ask { id, ask, timeout }) {
            self.probes.insert(id, probe);
        }
    }

    /// Handles the response to a request that tests whether the cluster has recovered from the faults. A rejected request is retried later,
    /// because an election may still be running.
    fn on_probed(&mut self, probe: Probe, answer: Result<Answer, RequestError>) {
        match (probe, answer) {
            (Probe::Write, Ok(Answer::Written { offset, .. })) => {
                self.served.get_or_insert((offset, BTreeSet::new()));
            }
            (Probe::Read { node, after }, Ok(Answer::Value { value: Some(_), .. })) => {
                if let Some((_, served)) = self.served.as_mut().filter(|(offset, _)| *offset == after) {
                    served.insert(node);
                }
            }
            // The test write was lost, so repeat it. This can happen with two simultaneous leaders, if the configuration allows data loss.
            (Probe::Read { after, .. }, Ok(Answer::Value { value: None, .. }) | Err(RequestError::NotThere { .. })) => {
                self.served.take_if(|(offset, _)| *offset == after);
            }
            (Probe::Verify, Ok(Answer::Verified { followers, .. })) => {
                self.verified |= followers.len() + 1 == self.peers.len();
            }
            (Probe::Write | Probe::Read { .. } | Probe::Verify, _) => {}
        }
    }

    /// Returns the last log position if all nodes follow one leader, have the same log and have applied all of it.
    fn converged_position(&self, world: &World<Replica>) -> Option<Position> {
        let first = world.machine(self.peers[0])?;
        let leader = first.leader()?;
        let last = first.log().last();
        let same = self.peers.iter().all(|node| {
            world.settled_machine(*node).is_some_and(|machine| {
                machine.leader() == Some(leader)
                    && (machine.role() == RoleName::Leader) == (*node == leader)
                    && machine.log().last() == last
                    && machine.applied() == last.offset
                    && !machine.is_diverged()
                    && !machine.differs()
                    && !machine.is_resyncing()
            })
        });
        same.then_some(last)
    }
}

/// Draws a random node configuration. The limits are small, so that the light load of the simulation reaches them.
fn draw_config(rng: &mut ChaCha8Rng, plan: &Plan, peers: &[NodeId]) -> Config {
    let mut below = |most: u64| rng.next_u64() % most;
    let rule = [Rule::Vote, Rule::Vote, Rule::Lowest, Rule::Highest][below(4) as usize];
    let replication = Replication::ALL[below(3) as usize];
    let rule = Rule::ALL.into_iter().find(|rule| plan.choice("rule") == Some(rule.as_str())).unwrap_or(rule);
    let chosen = Replication::ALL.into_iter().find(|mode| plan.choice("replication") == Some(mode.as_str()));
    let is_invalid = replication == Replication::SemiSync && plan.choice("min-replicas") == Some("0");
    let replication = chosen.unwrap_or(if is_invalid { Replication::Sync } else { replication });
    let followers = peers.len() - 1;
    let replication = if followers == 0 { Replication::Async } else { replication };
    // `min_replicas` is random unless the user sets it, and this is its lower bound. In `semi-sync` mode with `Rule::Vote`, each write must
    // reach a majority, so that no write is lost.
    let lower_bound = match (rule, replication) {
        (Rule::Vote, Replication::SemiSync) => majority(peers.len()) - 1,
        (_, Replication::Sync) => 0,
        (_, Replication::SemiSync | Replication::Async) => 1,
    };
    let many = lower_bound + below((followers + 1).saturating_sub(lower_bound).max(1) as u64) as usize;
    let chosen = plan.choice("min-replicas").and_then(|text| text.parse().ok());
    let min_replicas = chosen.unwrap_or(many).min(followers);
    let lag = Duration::from_millis(20 + below(400) + if plan.has_links() { 1500 } else { 0 });
    let lags = below(2) == 0 && followers > 0 && replication != Replication::SemiSync;
    let chosen = plan.choice("lag-timeout").and_then(|text| text.strip_suffix("ms")?.parse().ok());
    let drawn = lags.then_some(lag);
    let lag_timeout = chosen.map_or(drawn, |most| (most > 0).then_some(Duration::from_millis(most)));
    let sticky = below(2) == 0;
    let heartbeat = Duration::from_millis(30 + below(30));
    let latest = Duration::from_millis(if below(3) == 0 { 165 } else { 300 });
    // The lease of a leader does not follow the network, so it must be long enough for the longest round trip.
    let (heartbeat, election_timeout) = if plan.has_links() {
        (5 * heartbeat, Duration::from_millis(1500)..=Duration::from_millis(2200))
    } else {
        (heartbeat, Duration::from_millis(150)..=latest)
    };
    Config {
        rule,
        replication,
        min_replicas,
        lag_timeout,
        sticky,
        heartbeat,
        election_timeout,
        backlog: 8 * (500 + below(20) * below(1000)), // times 8, because this limits memory use, which far exceeds the data size
        hash_every: 1 + below(60),
        max_append_bytes: 100 + below(2000) as usize,
        window: 200 + below(4000) as usize,
        resend: Duration::from_millis(20 + below(60)),
        note: Duration::from_millis(1 + below(20)),
        ..Config::new(peers[0], 0, [])
    }
}
