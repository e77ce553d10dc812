//! A small simulated network for tests, with slow disks, clock drift and child processes that exit slowly. One tick is one millisecond.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use netbelt_wire::time::Time;
use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::{Rng, SeedableRng};

use super::super::{Bully, Command, Config, Event, Id, Message, Promise, RoleName, Term};
use crate::host::{Host, Output};
use crate::protocol::Input;

/// A simulated cluster whose nodes are numbered from 1.
pub(crate) struct Network {
    pub(crate) nodes: BTreeMap<Id, TestNode>,
    pub(crate) tick: u64,
    /// Blocked links, as pairs of sender and receiver.
    pub(crate) blocked_links: BTreeSet<(Id, Id)>,
    /// Percentage of messages that are lost.
    pub(crate) loss: u64,
    /// Maximum delay of a message, in ticks.
    pub(crate) delay: u64,
    /// Maximum duration of a disk write, in ticks.
    pub(crate) disk: u64,
    /// All events that the nodes have emitted, in order.
    pub(crate) events: Vec<(Id, Event)>,
    in_flight: Vec<(u64, Id, Id, Message)>,
    rng: ChaCha8Rng,
    newest_token: Term,
    /// First safety violation: two leaders ran their child processes at once, or a child process started with a stale fencing token.
    pub(crate) violation: Option<String>,
}

pub(crate) struct TestNode {
    config: Config,
    host: Option<Host<Bully>>,
    /// Clock speed, where 1000 is the correct speed.
    rate: u64,
    disk: Vec<Promise>,
    writing: Option<(u64, Vec<Promise>)>,
    inbox: Vec<(Id, Message)>,
    pub(crate) paused_until: u64,
    command: Option<RunningCommand>,
    /// True if the child process has exited but the state machine has not been notified yet, for example because the node is paused.
    has_unreported_exit: bool,
    /// Set while this leader waits for its previous child process to exit. The next child process will be started for this term.
    pending_term: Option<Term>,
    /// Tick at which the watchdog stops the child process, unless the lease is renewed.
    guard_deadline: Option<u64>,
}

struct RunningCommand {
    token: Term,
    ends: Option<u64>,
}

impl Network {
    pub(crate) fn new(count: u64, seed: u64, configure: impl Fn(&mut Config)) -> Self {
        let ids: BTreeSet<Id> = (1..=count).map(Id).collect();
        let mut rng = ChaCha8Rng::seed_from_u64(seed);
        let mut node = |id: Id| {
            let mut config = Config::new(id, ids.iter().copied().filter(|peer| *peer != id));
            configure(&mut config);
            let rate = 970 + rng.next_u64() % 61;
            let node = TestNode {
                config,
                host: None,
                rate,
                disk: Vec::new(),
                writing: None,
                inbox: Vec::new(),
                paused_until: 0,
                command: None,
                has_unreported_exit: false,
                pending_term: None,
                guard_deadline: None,
            };
            (id, node)
        };
        let nodes = ids.iter().map(|id| node(*id)).collect();
        Self {
            nodes,
            tick: 0,
            blocked_links: BTreeSet::new(),
            loss: 0,
            delay: 5,
            disk: 5,
            events: Vec::new(),
            in_flight: Vec::new(),
            rng,
            newest_token: Term(0),
            violation: None,
        }
    }

    pub(crate) fn started(count: u64, seed: u64, configure: impl Fn(&mut Config)) -> Self {
        let mut network = Self::new(count, seed, configure);
        for id in 1..=count {
            network.start(id);
        }
        network
    }

    pub(crate) fn random_below(&mut self, below: u64) -> u64 {
        self.rng.next_u64() % below
    }

    fn now(&self, id: Id) -> Time {
        Time::after_epoch(Duration::from_micros(self.tick * self.nodes[&id].rate))
    }

    pub(crate) fn machine(&self, id: u64) -> Option<&Bully> {
        self.nodes[&Id(id)].host.as_ref().map(Host::machine)
    }

    pub(crate) fn leaders(&self) -> Vec<u64> {
        let leads = |node: &TestNode| node.host.as_ref().is_some_and(|host| host.machine().role() == RoleName::Leader);
        self.nodes.iter().filter(|(_, node)| leads(node)).map(|(id, _)| id.0).collect()
    }

    /// Returns the set of leaders that the running nodes follow.
    pub(crate) fn followed(&self) -> BTreeSet<Option<u64>> {
        let hosts = self.nodes.values().filter_map(|node| node.host.as_ref());
        hosts.map(|host| host.machine().leader().map(|id| id.0)).collect()
    }

    pub(crate) fn start(&mut self, id: u64) {
        let id = Id(id);
        let seed = self.rng.next_u64();
        let node = self.nodes.get_mut(&id).unwrap();
        let machine = Bully::recover(node.config.clone(), node.disk.iter().copied()).unwrap();
        node.host = Some(Host::new(machine, seed));
        node.inbox.clear();
        self.step(id, Input::Started);
    }

    /// Crashes the node. Its pending disk writes are lost. If it runs a child process as the leader, its watchdog stops that process.
    pub(crate) fn crash(&mut self, id: u64) {
        let id = Id(id);
        let node = self.nodes.get_mut(&id).unwrap();
        node.host = None;
        node.writing = None;
        node.pending_term = None;
        self.end_command(id);
    }

    pub(crate) fn request(&mut self, id: u64, command: Command) {
        self.step(Id(id), Input::Requested(command));
    }

    /// Blocks messages between `a` and `b` in both directions.
    pub(crate) fn disconnect(&mut self, a: u64, b: u64) {
        self.blocked_links.extend([(Id(a), Id(b)), (Id(b), Id(a))]);
    }

    pub(crate) fn run(&mut self, ticks: u64) {
        for _ in 0..ticks {
            self.tick();
        }
    }

    fn tick(&mut self) {
        self.tick += 1;
        let tick = self.tick;
        let arrived: Vec<_> = self.in_flight.extract_if(.., |(due, ..)| *due <= tick).collect();
        for (_, from, to, message) in arrived {
            self.nodes.get_mut(&to).unwrap().inbox.push((from, message));
        }
        let ids: Vec<Id> = self.nodes.keys().copied().collect();
        for id in ids {
            self.tick_command(id);
            if self.nodes[&id].paused_until > tick || self.nodes[&id].host.is_none() {
                continue;
            }
            let now = self.now(id);
            let node = self.nodes.get_mut(&id).unwrap();
            let inbox = std::mem::take(&mut node.inbox);
            let host = node.host.as_mut().unwrap();
            if let Some((_, records)) = node.writing.take_if(|(due, _)| *due <= tick) {
                node.disk.extend(records);
                host.batch_durable(now);
            }
            for (from, message) in inbox {
                host.step(now, Input::Received { from, message });
            }
            host.fire_due(now);
            self.run_effects(id);
        }
        let running: Vec<_> = self.nodes.iter().filter(|(_, node)| node.command.is_some()).map(|(id, _)| id).collect();
        if running.len() > 1 {
            self.violation.get_or_insert(format!("commands run on {running:?} at tick {tick}"));
        }
    }

    fn step(&mut self, id: Id, input: Input<Bully>) {
        let now = self.now(id);
        if let Some(host) = &mut self.nodes.get_mut(&id).unwrap().host {
            host.step(now, input);
            self.run_effects(id);
        }
    }

    fn run_effects(&mut self, id: Id) {
        let now = self.now(id);
        while let Some(output) = self.nodes.get_mut(&id).unwrap().host.as_mut().unwrap().next_output() {
            match output {
                Output::Send { to, message } => {
                    if !self.blocked_links.contains(&(id, to)) && self.random_below(100) >= self.loss {
                        let due = self.tick + 1 + self.random_below(self.delay);
                        self.in_flight.push((due, id, to, message));
                    }
                }
                Output::Emit(event) => {
                    self.events.push((id, event));
                    match event {
                        Event::Leader { leader, term, .. } if leader == id => {
                            self.nodes.get_mut(&id).unwrap().pending_term = Some(term);
                        }
                        Event::StepDown { .. } => {
                            self.nodes.get_mut(&id).unwrap().pending_term = None;
                            self.end_command(id);
                        }
                        Event::Leader { .. }
                        | Event::Election { .. }
                        | Event::Handover { .. }
                        | Event::PeerDown { .. }
                        | Event::PeerUp { .. } => {}
                    }
                }
            }
        }
        let due = self.tick + 1 + self.random_below(self.disk);
        let node = self.nodes.get_mut(&id).unwrap();
        let host = node.host.as_mut().unwrap();
        if let Some(records) = host.take_batch(now) {
            node.writing = Some((due, records));
        }
        let ends = host.machine().leads_until().map(|end| end.since_epoch().as_micros() as u64 / node.rate);
        node.guard_deadline = ends.or(node.guard_deadline);
        if node.command.is_none()
            && let Some(token) = node.pending_term
        {
            node.pending_term = None;
            node.guard_deadline = ends;
            node.command = Some(RunningCommand { token, ends: None });
            if token <= self.newest_token {
                self.violation.get_or_insert(format!("{id} began with token {token:?} after {:?}", self.newest_token));
            }
            self.newest_token = token;
        }
    }

    fn end_command(&mut self, id: Id) {
        let ends = self.tick + self.rng.next_u64() % (self.nodes[&id].config.grace.as_millis() as u64 + 1);
        if let Some(command) = &mut self.nodes.get_mut(&id).unwrap().command {
            command.ends.get_or_insert(ends);
        }
    }

    fn tick_command(&mut self, id: Id) {
        let tick = self.tick;
        let node = self.nodes.get_mut(&id).unwrap();
        if node.guard_deadline.is_some_and(|guard| guard <= tick) {
            self.end_command(id);
        }
        let node = self.nodes.get_mut(&id).unwrap();
        if node.command.as_ref().is_some_and(|command| command.ends.is_some_and(|ends| ends <= tick)) {
            node.command = None;
            node.has_unreported_exit = true;
        }
        if node.paused_until <= tick && std::mem::take(&mut node.has_unreported_exit) {
            // The watchdog may have stopped the child process while this node was paused. If the node is still the leader, it must then
            // step down, even if a majority follows it.
            let leads = node.host.as_ref().is_some_and(|host| host.machine().role() == RoleName::Leader);
            if leads && node.pending_term.is_none() {
                self.step(id, Input::Requested(Command::Lose { rest: Duration::ZERO }));
            }
            self.step(id, Input::Requested(Command::Ended));
        }
    }

    /// Returns the node id and the fencing token of each running child process.
    pub(crate) fn commands(&self) -> Vec<(u64, u64)> {
        let token = |node: &TestNode| node.command.as_ref().map(|command| command.token.0);
        self.nodes.iter().filter_map(|(id, node)| Some((id.0, token(node)?))).collect()
    }
}
