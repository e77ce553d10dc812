//! Simulates how a driver manages the command that runs while its node is the leader.
//!
//! The driver starts the command only while the lease is valid, and stops it within the grace period after losing leadership. The driver
//! notifies the machine when the command has exited, and resigns if the command exited early. A separate guard process knows when the lease
//! expires. The guard then stops the command, even if the elector is paused or has crashed.

use std::collections::BTreeMap;
use std::time::Duration;

use rand_chacha::rand_core::Rng;

use crate::bully::{Bully, Command, Config, Id, RoleName, Term};
use crate::protocol::Time;
use crate::sim::faults::{Kind, draw_within};
use crate::sim::world::World;

/// The fault in which a command exits by itself, so that its node resigns.
pub(super) const RESIGN: Kind = Kind::Own("resign");

/// Maximum time to start a process on a busy computer.
const START: Duration = Duration::from_millis(50);
/// Maximum time until a killed process has exited.
const GONE: Duration = Duration::from_millis(5);
/// Interval for polling a paused elector. Also the time in which a running elector must step down after its lease expires.
const AGAIN: Duration = Duration::from_millis(10);

/// The simulated leader commands of all nodes.
pub(super) struct Commands {
    /// Time that a command has to exit before it is killed.
    grace: Duration,
    /// Maximum time until a command exits by itself. `None` if commands never exit by themselves.
    lives: Option<Duration>,
    promise: Promise,
    /// Delay before a new leader starts its command. Needed in classic mode, where no node waits for the previous command to exit.
    pause: Duration,
    posts: BTreeMap<Id, Post>,
    newest: Term,
    /// Number of commands started so far.
    pub(super) started: u64,
    broken: Option<String>,
}

/// The property that is checked across the commands of all nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Promise {
    /// With leases: no two commands run at the same time, and fencing tokens increase.
    Fenced,
    /// In classic mode without faults: no two commands run at the same time.
    Alone,
    /// No property is checked.
    Nothing,
}

/// The command of one node, and the pending actions of its driver.
#[derive(Default)]
struct Post {
    /// The term in which the node is the leader, and the time at which its command must start.
    wanted: Option<(Term, Time)>,
    running: Option<Running>,
    /// The token of a command that has exited, and the time at which the machine must be notified.
    over: Option<(Term, Time)>,
    /// Time by which an elector with an expired lease must have stepped down, unless it is paused.
    leaves_by: Option<Time>,
}

struct Running {
    token: Term,
    /// The lease expiry that the guard last received. The guard stops the command at this time.
    guard: Option<Time>,
    /// Time at which the command exits by itself.
    by_itself: Option<Time>,
    /// Time at which the command exits. Set when the command starts to shut down.
    ends: Option<Time>,
}

impl Running {
    /// Returns the time at which the command exits or must be stopped.
    fn next_at(&self) -> Option<Time> {
        self.ends.or_else(|| [self.guard, self.by_itself].into_iter().flatten().min())
    }
}

impl Commands {
    pub(super) fn new(nodes: &[Id], config: &Config, promise: Promise, lives: Option<Duration>) -> Self {
        let posts = nodes.iter().map(|node| (*node, Post::default())).collect();
        let grace = config.grace;
        let pause = if config.quorum { Duration::ZERO } else { grace + config.margin() };
        Self { grace, lives, promise, pause, posts, newest: Term(0), started: 0, broken: None }
    }

    /// Returns the time of the next pending action.
    pub(super) fn next_at(&self) -> Option<Time> {
        let of_post = |post: &Post| {
            let start = post.wanted.filter(|_| post.running.is_none()).map(|(_, at)| at);
            let running = post.running.as_ref().and_then(Running::next_at);
            [start, running, post.over.map(|(_, at)| at), post.leaves_by].into_iter().flatten().min()
        };
        self.posts.values().filter_map(of_post).min()
    }

    /// Schedules the command of a new leader. In classic mode, a command from another term may still run; this command is stopped first.
    pub(super) fn on_leader(&mut self, world: &mut World<Bully>, node: Id, term: Term) {
        let is_new = self.post(node).wanted.is_none() && self.post(node).running.is_none();
        let pause = if is_new { self.pause } else { Duration::ZERO };
        let begins = self.post(node).wanted.map_or(world.now() + pause, |(_, at)| at.max(world.now()));
        let at = begins + draw_within(world.rng(), &(Duration::ZERO..=START));
        self.post(node).wanted = Some((term, at));
        self.end(world, node);
    }

    /// Stops the command of a node that has stepped down.
    pub(super) fn on_step_down(&mut self, world: &mut World<Bully>, node: Id, term: Term) {
        let post = self.post(node);
        (post.wanted, post.leaves_by) = (None, None);
        if post.running.is_none() {
            post.over = Some((term, world.now()));
        }
        self.end(world, node);
    }

    /// Stops the command of a crashed elector, as the guard does when its pipe from the elector closes.
    pub(super) fn on_crash(&mut self, world: &mut World<Bully>, node: Id) {
        let post = self.post(node);
        (post.wanted, post.over, post.leaves_by) = (None, None, None);
        self.end(world, node);
    }

    /// Performs the due actions of all nodes.
    pub(super) fn act(&mut self, world: &mut World<Bully>) {
        for node in self.posts.keys().copied().collect::<Vec<_>>() {
            self.check_leaving(world, node);
            self.watch(world, node);
            self.tell(world, node);
            self.start(world, node);
        }
    }

    /// Prevents commands from exiting by themselves once the faults have ended.
    pub(super) fn on_healed(&mut self) {
        self.lives = None;
        for post in self.posts.values_mut() {
            if let Some(running) = &mut post.running {
                running.by_itself = None;
            }
        }
    }

    /// Returns the nodes whose command is running and is not shutting down.
    pub(super) fn running(&self) -> Vec<Id> {
        let runs = |post: &Post| post.running.as_ref().is_some_and(|running| running.ends.is_none());
        self.posts.iter().filter(|(_, post)| runs(post)).map(|(node, _)| *node).collect()
    }

    /// Removes and returns the first recorded violation.
    pub(super) fn take_broken(&mut self) -> Option<String> {
        self.broken.take()
    }

    fn post(&mut self, node: Id) -> &mut Post {
        self.posts.get_mut(&node).expect("a node")
    }

    /// Simulates SIGTERM, followed by SIGKILL after the grace period. Half of the commands ignore SIGTERM.
    fn end(&mut self, world: &mut World<Bully>, node: Id) {
        let is_stubborn = world.rng().next_u64().is_multiple_of(2);
        let grace = self.grace;
        let takes = if is_stubborn { grace } else { draw_within(world.rng(), &(Duration::ZERO..=grace)) };
        let ends = world.now() + takes + draw_within(world.rng(), &(Duration::ZERO..=GONE));
        if let Some(running) = &mut self.post(node).running {
            running.ends.get_or_insert(ends);
        }
    }

    /// Renews the guard's deadline from the lease and stops the command if the deadline has passed. Also detects that the command has
    /// exited.
    fn watch(&mut self, world: &mut World<Bully>, node: Id) {
        let now = world.now();
        let until = world.machine(node).and_then(Bully::leads_until);
        let post = self.post(node);
        let Some(running) = &mut post.running else { return };
        if running.ends.is_none() {
            running.guard = until.or(running.guard);
            if running.by_itself.is_some_and(|at| at <= now) {
                running.ends = Some(now);
                world.count(RESIGN);
            } else if running.guard.is_some_and(|guard| guard <= now) {
                post.leaves_by = Some(now + AGAIN);
                self.end(world, node);
            }
        }
        let post = self.post(node);
        if let Some(over) = post.running.take_if(|running| running.ends.is_some_and(|ends| ends <= now)) {
            post.over = Some((over.token, now));
        }
    }

    /// Records a violation if a running node is still the leader after its lease has expired.
    fn check_leaving(&mut self, world: &World<Bully>, node: Id) {
        let now = world.now();
        if self.post(node).leaves_by.take_if(|by| *by <= now).is_none() || world.is_asleep(node) {
            return;
        }
        let lease = world.machine(node).filter(|machine| machine.role() == RoleName::Leader).map(Bully::leads_until);
        if let Some(Some(end)) = lease.filter(|end| end.is_some_and(|end| end + AGAIN <= now)) {
            self.broken
                .get_or_insert(format!("lease: {node} still leads at {now:?}, but its lease expired at {end:?}"));
        }
    }

    /// Notifies the machine that its command has exited. A machine that is still the leader resigns first. This happens if the command
    /// exited by itself, or if the guard stopped the command while the elector was paused.
    fn tell(&mut self, world: &mut World<Bully>, node: Id) {
        let now = world.now();
        let Some((token, _)) = self.post(node).over.filter(|(_, at)| *at <= now) else { return };
        if world.is_asleep(node) {
            self.post(node).over = Some((token, now + AGAIN));
            return;
        }
        self.post(node).over = None;
        let leads = |machine: &Bully| machine.role() == RoleName::Leader && machine.term() == token;
        if world.machine(node).is_some_and(leads) {
            world.request(node, Command::Resign);
        }
        world.request(node, Command::Ended);
    }

    /// Starts a due command if its node is still the leader.
    fn start(&mut self, world: &mut World<Bully>, node: Id) {
        let now = world.now();
        let post = self.post(node);
        let Some((token, _)) = post.wanted.filter(|(_, at)| post.running.is_none() && *at <= now) else { return };
        if world.is_asleep(node) {
            post.wanted = Some((token, now + AGAIN));
            return;
        }
        post.wanted = None;
        let leads = |machine: &&Bully| machine.role() == RoleName::Leader && machine.term() == token;
        let Some(machine) = world.machine(node).filter(leads) else { return };
        let guard = machine.leads_until();
        if guard.is_some_and(|end| end <= now) {
            return;
        }
        if self.promise != Promise::Nothing {
            let runs = |post: &Post| post.running.as_ref().is_some_and(|other| other.ends.is_none_or(|end| end > now));
            if let Some((other, _)) = self.posts.iter().find(|(_, post)| runs(post)) {
                self.broken
                    .get_or_insert(format!("one command: the command of {node} starts while that of {other} runs"));
            }
            if self.promise == Promise::Fenced && token <= self.newest {
                let newest = self.newest;
                self.broken.get_or_insert(format!(
                    "fencing: {node} starts its command with token {token:?}, after token {newest:?}"
                ));
            }
        }
        self.newest = token;
        self.started += 1;
        let lives = self.lives.map(|most| draw_within(world.rng(), &(Duration::from_millis(500)..=most)));
        self.post(node).running = Some(Running { token, guard, by_itself: lives.map(|lives| now + lives), ends: None });
    }
}
