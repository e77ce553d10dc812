//! Simulates how `bully-elect` manages the user's command, which runs only while its node is the leader.
//!
//! The election process starts the command only while the leader's lease is valid. After losing the leadership, the process stops the
//! command within the grace period. If the command exits early, the node resigns. A separate guard process stops the command when the lease
//! expires, even if the election process is paused or has crashed. In a planned handover, the command may take longer than the lease.

use std::collections::BTreeMap;
use std::time::Duration;

use netbelt_protocols::bully::{Bully, Command, Config, Id, RoleName, Term};
use netbelt_wire::time::Time;
use rand_chacha::rand_core::Rng;

use crate::faults::{Kind, draw_within};
use crate::world::World;

/// A simulated fault: the leader's command exits by itself, and the leader resigns.
pub(super) const RESIGN: Kind = Kind::Own("resign");
/// A simulated fault: a command exits slowly when its leader yields to a higher-ranked node.
pub(super) const HANDOVER: Kind = Kind::Own("handover");

/// Maximum time that a command takes to exit in a planned handover.
const MAX_DRAIN: Duration = Duration::from_secs(4);
/// Maximum time to start a process on a busy computer.
const MAX_START_DELAY: Duration = Duration::from_millis(50);
/// Maximum time until a killed process has exited.
const MAX_EXIT_DELAY: Duration = Duration::from_millis(5);
/// Interval at which the simulation checks whether a paused node has resumed. A leader that is not paused must also step down within this
/// time after its lease expires.
const POLL_INTERVAL: Duration = Duration::from_millis(10);

pub(super) struct Commands {
    /// Time that a command has to exit before it is killed.
    grace: Duration,
    /// Maximum time until a command exits by itself. `None` if commands never exit by themselves.
    max_lifetime: Option<Duration>,
    max_drain: Duration,
    guarantee: Guarantee,
    /// Delay before a new leader starts its command. In elections without a quorum, this gives the old leader's command time to exit.
    start_delay: Duration,
    slots: BTreeMap<Id, Slot>,
    last_token: Term,
    pub(super) started: u64,
    violation: Option<String>,
}

/// The guarantee that the simulation checks for the leaders' commands.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Guarantee {
    /// With leases: no two commands run at the same time, and fencing tokens increase.
    Fenced,
    /// No two commands run at the same time. Checked for elections without a quorum, but only if no faults are injected.
    Exclusive,
    Nothing,
}

/// The state of one node's command, and the actions that are scheduled for that node.
#[derive(Default)]
struct Slot {
    /// Set while the command is scheduled but has not started: the leader's term and the planned start time.
    pending_start: Option<(Term, Time)>,
    running: Option<Running>,
    /// An exit of the command that the node has not been notified of yet: the command's fencing token, and the time to notify the node.
    pending_exit: Option<(Term, Time)>,
    /// Time by which a leader with an expired lease must have stepped down. The deadline is not checked if the node is paused.
    step_down_deadline: Option<Time>,
    /// The term in which the node waits for its command to exit, in order to yield.
    handover: Option<Term>,
}

struct Running {
    token: Term,
    /// Time at which the guard process (a watchdog) stops the command. It equals the node's most recently reported lease expiry.
    guard: Option<Time>,
    /// Time at which the command exits by itself.
    self_exit_at: Option<Time>,
    /// Time at which the command exits in a planned handover, unless it is stopped earlier.
    drained_at: Option<Time>,
    /// Time at which the command exits. Set when the command starts to shut down.
    exits_at: Option<Time>,
}

impl Running {
    /// Returns the time at which the command exits or must be stopped.
    fn next_at(&self) -> Option<Time> {
        self.exits_at.or_else(|| [self.guard, self.self_exit_at, self.drained_at].into_iter().flatten().min())
    }
}

impl Commands {
    pub(super) fn new(nodes: &[Id], config: &Config, guarantee: Guarantee, max_lifetime: Option<Duration>) -> Self {
        let slots = nodes.iter().map(|node| (*node, Slot::default())).collect();
        let grace = config.grace;
        let start_delay = if config.quorum { Duration::ZERO } else { grace + config.margin() };
        Self {
            grace,
            max_lifetime,
            max_drain: MAX_DRAIN,
            guarantee,
            start_delay,
            slots,
            last_token: Term(0),
            started: 0,
            violation: None,
        }
    }

    /// Returns the time of the next pending action.
    pub(super) fn next_at(&self) -> Option<Time> {
        let next_of_slot = |slot: &Slot| {
            let start = if slot.running.is_none() { slot.pending_start.map(|(_, at)| at) } else { None };
            let running = slot.running.as_ref().and_then(Running::next_at);
            [start, running, slot.pending_exit.map(|(_, at)| at), slot.step_down_deadline].into_iter().flatten().min()
        };
        self.slots.values().filter_map(next_of_slot).min()
    }

    /// Schedules the start of a new leader's command. First stops the node's command from an earlier term, if it is still running.
    pub(super) fn on_leader(&mut self, world: &mut World<Bully>, node: Id, term: Term) {
        let is_new = self.slot(node).pending_start.is_none() && self.slot(node).running.is_none();
        let pause = if is_new { self.start_delay } else { Duration::ZERO };
        let begins = self.slot(node).pending_start.map_or(world.now() + pause, |(_, at)| at.max(world.now()));
        let at = begins + draw_within(world.rng(), &(Duration::ZERO..=MAX_START_DELAY));
        self.slot(node).pending_start = Some((term, at));
        self.stop(world, node);
    }

    /// Lets the command of a leader exit in its own time.
    pub(super) fn on_handover(&mut self, world: &mut World<Bully>, node: Id, term: Term) {
        if !self.max_drain.is_zero() {
            world.count(HANDOVER);
        }
        let drained_at = world.now() + draw_within(world.rng(), &(Duration::ZERO..=self.max_drain));
        let slot = self.slot(node);
        slot.pending_start = None;
        slot.handover = Some(term);
        match &mut slot.running {
            Some(running) => running.drained_at = Some(drained_at),
            None => slot.pending_exit = Some((term, world.now())),
        }
    }

    /// Stops the command of a node that has stepped down.
    pub(super) fn on_step_down(&mut self, world: &mut World<Bully>, node: Id, term: Term) {
        let slot = self.slot(node);
        slot.pending_start = None;
        slot.step_down_deadline = None;
        slot.handover = None;
        if slot.running.is_none() {
            slot.pending_exit = Some((term, world.now()));
        }
        self.stop(world, node);
    }

    /// Stops the command of a crashed node. In reality, a guard process does this when its pipe from the node closes.
    pub(super) fn on_crash(&mut self, world: &mut World<Bully>, node: Id) {
        let slot = self.slot(node);
        slot.pending_start = None;
        slot.pending_exit = None;
        slot.step_down_deadline = None;
        slot.handover = None;
        self.stop(world, node);
    }

    /// Performs the due actions of all nodes.
    pub(super) fn act(&mut self, world: &mut World<Bully>) {
        for node in self.slots.keys().copied().collect::<Vec<_>>() {
            self.check_step_down(world, node);
            self.watch(world, node);
            self.report_exit(world, node);
            self.start(world, node);
        }
    }

    /// Called when fault injection ends. From then on, commands do not exit by themselves, and exit at once in a handover.
    pub(super) fn on_healed(&mut self, now: Time) {
        self.max_lifetime = None;
        self.max_drain = Duration::ZERO;
        for running in self.slots.values_mut().filter_map(|slot| slot.running.as_mut()) {
            running.self_exit_at = None;
            running.drained_at = running.drained_at.and(Some(now));
        }
    }

    /// Returns the nodes whose command is running and is not shutting down.
    pub(super) fn running(&self) -> Vec<Id> {
        let runs = |slot: &Slot| slot.running.as_ref().is_some_and(|running| running.exits_at.is_none());
        self.slots.iter().filter(|(_, slot)| runs(slot)).map(|(node, _)| *node).collect()
    }

    /// Removes and returns the first recorded violation.
    pub(super) fn take_violation(&mut self) -> Option<String> {
        self.violation.take()
    }

    fn slot(&mut self, node: Id) -> &mut Slot {
        self.slots.entry(node).or_default()
    }

    /// Simulates SIGTERM, followed by SIGKILL after the grace period. Half of the commands ignore SIGTERM.
    fn stop(&mut self, world: &mut World<Bully>, node: Id) {
        let is_stubborn = world.rng().next_u64().is_multiple_of(2);
        let grace = self.grace;
        let takes = if is_stubborn { grace } else { draw_within(world.rng(), &(Duration::ZERO..=grace)) };
        let ends = world.now() + takes + draw_within(world.rng(), &(Duration::ZERO..=MAX_EXIT_DELAY));
        if let Some(running) = &mut self.slot(node).running {
            running.exits_at.get_or_insert(ends);
        }
    }

    /// Stops the node's command if the lease has expired, as the guard process would. Also detects that the command has exited.
    fn watch(&mut self, world: &mut World<Bully>, node: Id) {
        let now = world.now();
        let until = world.machine(node).and_then(Bully::leads_until);
        let slot = self.slot(node);
        let Some(running) = &mut slot.running else { return };
        if running.exits_at.is_none() {
            running.guard = until.or(running.guard);
            if running.self_exit_at.is_some_and(|at| at <= now) {
                running.exits_at = Some(now);
                world.count(RESIGN);
            } else if running.drained_at.is_some_and(|at| at <= now) {
                running.exits_at = Some(now);
            } else if running.guard.is_some_and(|guard| guard <= now) {
                slot.step_down_deadline = Some(now + POLL_INTERVAL);
                self.stop(world, node);
            }
        }
        let slot = self.slot(node);
        if let Some(exited) = slot.running.take_if(|running| running.exits_at.is_some_and(|ends| ends <= now)) {
            slot.pending_exit = Some((exited.token, now));
        }
    }

    /// Records a violation if a running node is still the leader after its lease has expired.
    fn check_step_down(&mut self, world: &World<Bully>, node: Id) {
        let now = world.now();
        if self.slot(node).step_down_deadline.take_if(|by| *by <= now).is_none() || world.is_asleep(node) {
            return;
        }
        let lease = world.machine(node).filter(|machine| machine.role() == RoleName::Leader).map(Bully::leads_until);
        if let Some(Some(end)) = lease.filter(|end| end.is_some_and(|end| end + POLL_INTERVAL <= now)) {
            self.violation
                .get_or_insert(format!("lease: {node} still leads at {now:?}, but its lease expired at {end:?}"));
        }
    }

    /// Notifies a node that its command has exited. If the node is still the leader, makes it resign first. The node can still be the
    /// leader if the command exited by itself, or if the guard process (a watchdog) stopped the command while the node was paused.
    fn report_exit(&mut self, world: &mut World<Bully>, node: Id) {
        let now = world.now();
        let Some((token, _)) = self.slot(node).pending_exit.filter(|(_, at)| *at <= now) else { return };
        if world.is_asleep(node) {
            self.slot(node).pending_exit = Some((token, now + POLL_INTERVAL));
            return;
        }
        self.slot(node).pending_exit = None;
        let leads = |machine: &Bully| machine.role() == RoleName::Leader && machine.term() == token;
        if let Some(term) = self.slot(node).handover.take() {
            world.request(node, Command::Yield { term });
        } else if world.machine(node).is_some_and(leads) {
            world.request(node, Command::Resign);
        }
        world.request(node, Command::Ended);
    }

    /// Starts the node's command if its start time has come and the node is still the leader.
    fn start(&mut self, world: &mut World<Bully>, node: Id) {
        let now = world.now();
        let slot = self.slot(node);
        let Some((token, _)) = slot.pending_start.filter(|(_, at)| slot.running.is_none() && *at <= now) else {
            return;
        };
        if world.is_asleep(node) {
            slot.pending_start = Some((token, now + POLL_INTERVAL));
            return;
        }
        slot.pending_start = None;
        let leads = |machine: &&Bully| machine.role() == RoleName::Leader && machine.term() == token;
        let Some(machine) = world.machine(node).filter(leads) else { return };
        let guard = machine.leads_until();
        if guard.is_some_and(|end| end <= now) {
            return;
        }
        if self.guarantee != Guarantee::Nothing {
            let runs =
                |slot: &Slot| slot.running.as_ref().is_some_and(|other| other.exits_at.is_none_or(|end| end > now));
            if let Some((other, _)) = self.slots.iter().find(|(_, slot)| runs(slot)) {
                self.violation
                    .get_or_insert(format!("one command: the command of {node} starts while that of {other} runs"));
            }
            if self.guarantee == Guarantee::Fenced && token <= self.last_token {
                let newest = self.last_token;
                self.violation.get_or_insert(format!(
                    "fencing: {node} starts its command with token {token:?}, after token {newest:?}"
                ));
            }
        }
        self.last_token = token;
        self.started += 1;
        let lifetime = self.max_lifetime.map(|max| draw_within(world.rng(), &(Duration::from_millis(500)..=max)));
        self.slot(node).running = Some(Running {
            token,
            guard,
            self_exit_at: lifetime.map(|lifetime| now + lifetime),
            drained_at: None,
            exits_at: None,
        });
    }
}
