//! A small Raft cluster as a `stateright` model, which lists the possible actions in each state.

use std::fmt::{self, Debug};
use std::hash::{Hash, Hasher};
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use netbelt_protocols::raft::{
    Body, Change, Config, Configuration, Entry, HardState, Index, Message, Payload, Position, Record, Term, Timer,
};
use netbelt_wire::node_id::NodeId;
use netbelt_wire::time::Time;
use stateright::{Model, Property};

use crate::model::application::Applied;
use crate::model::node::{ModelNode, NodeEvent, Output, fingerprint};
use crate::model::properties;

/// Arrival time of every message except vote requests.
const SOON: Time = Time::ZERO;
/// A time far in the future, by which every peer has timed out.
const LATE: Time = Time::after_epoch(Duration::from_secs(3600));

const ELECTION: RangeInclusive<Duration> = Duration::from_millis(150)..=Duration::from_millis(300);

/// The configuration of the modelled cluster and the limits of the search. The checker visits every state within these limits.
#[derive(Clone, Debug)]
pub(crate) struct Scope {
    pub(crate) name: String,
    /// Number of initial voters. The other nodes wait to be added.
    pub(crate) voters: usize,
    /// Initial term, vote and log of each node.
    pub(crate) nodes: Vec<InitialDisk>,
    /// If true, a node runs a pre-vote before each election.
    pub(crate) pre_vote: bool,
    /// If true, an append carries at most one entry.
    pub(crate) one_by_one: bool,
    /// If true, applied entries are dropped from memory as early as possible, without a snapshot.
    pub(crate) forgets: bool,
    /// If true, a node saves its commit index to disk whenever it saves new entries.
    pub(crate) notes: bool,
    /// Whether to deliver the messages that a node sends during a pending disk write (`Effect::Meanwhile`). If false, they are lost.
    pub(crate) meanwhile: bool,
    /// Highest term to explore.
    pub(crate) terms: u64,
    /// Maximum length of a log.
    pub(crate) log: u64,
    /// Maximum number of messages in flight at one time.
    pub(crate) in_flight: usize,
    pub(crate) budget: Budget,
}

/// The initial contents of a node's disk. `log` holds the term of each entry.
#[derive(Clone, Debug, Default)]
pub(crate) struct InitialDisk {
    pub(crate) term: u64,
    pub(crate) vote: Option<usize>,
    pub(crate) log: Vec<u64>,
}

/// Maximum number of actions of each kind in one execution. Without these limits, the state space would be infinite.
#[derive(Clone, Copy, Debug, Default, Hash)]
pub(crate) struct Budget {
    pub(crate) proposals: u8,
    pub(crate) crashes: u8,
    /// Maximum number of duplicated messages.
    pub(crate) repeats: u8,
    pub(crate) heartbeats: u8,
    pub(crate) snapshots: u8,
    /// Maximum number of membership changes.
    pub(crate) changes: u8,
    /// Maximum number of leadership transfers.
    pub(crate) transfers: u8,
    /// Maximum number of election timeouts. Needed only with pre-vote, because otherwise each timeout raises the term, which is limited.
    pub(crate) pre_votes: u8,
}

#[derive(Clone)]
pub(crate) struct State {
    pub(crate) nodes: Vec<Arc<ModelNode>>,
    /// Messages in flight, sorted by hash and without duplicates.
    network: Vec<Arc<Envelope>>,
    /// How many more actions of each kind are allowed.
    pub(crate) remaining: Budget,
    /// The longest sequence of entries that any node has reported as committed. A report counts only once the node's disk has synced.
    pub(crate) committed: Arc<Vec<Applied>>,
    /// True if a node has reported entries that conflict with `committed`.
    pub(crate) has_conflict: bool,
}

#[derive(Clone, Debug)]
struct Envelope {
    from: usize,
    to: usize,
    message: Message,
    fingerprint: u64,
}

/// One step of the model. The arguments are zero-based node numbers, or the index of a message in `State::network`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Action {
    Timeout(usize),
    Heartbeat(usize),
    /// The heartbeat timer fires on a leader that has had no contact with any follower for a long time.
    LateHeartbeat(usize),
    Propose(usize),
    Snapshot(usize),
    /// The leader (first argument) receives a request to add a node (second argument).
    Add(usize, usize),
    Remove(usize, usize),
    Transfer(usize, usize),
    Sync(usize),
    Crash(usize),
    Deliver(usize),
    /// Delivers a message and leaves it in the network, so that it can arrive again.
    Repeat(usize),
    Lose(usize),
}

impl Scope {
    /// Creates a cluster in which every node is a voter. The search is limited to one term, and all limits in `Budget` are zero.
    pub(crate) fn of(nodes: usize) -> Self {
        Self {
            name: String::new(),
            voters: nodes,
            nodes: vec![InitialDisk::default(); nodes],
            pre_vote: false,
            one_by_one: false,
            forgets: false,
            notes: false,
            meanwhile: false,
            terms: 1,
            log: 2,
            in_flight: 2,
            budget: Budget::default(),
        }
    }

    /// Returns true if the model has enough voters and terms for two nodes to be leaders at once, in different terms.
    pub(crate) fn allows_two_leaders(&self) -> bool {
        self.voters > 2 && self.terms > self.nodes.iter().map(|node| node.term).max().unwrap_or(0) + 1
    }

    fn node(&self, number: usize) -> Arc<ModelNode> {
        let voters = if number < self.voters { self.voters } else { 0 };
        let usual = Config::new(name(number), 0, []);
        let config = Config {
            initial: Configuration::of_voters((0..voters).map(name)),
            pre_vote: self.pre_vote,
            election_timeout: ELECTION,
            max_append_bytes: if self.one_by_one { 1 } else { usual.max_append_bytes },
            retained_bytes: 0,
            memory_bytes: if self.forgets { 0 } else { usual.memory_bytes },
            note_commit: if self.notes { Duration::from_millis(1) } else { Duration::ZERO },
            disk_patience: Duration::MAX,
            ..usual
        };
        let InitialDisk { term, vote, log } = &self.nodes[number];
        let hard_state = HardState { current_term: Term(*term), voted_for: vote.map(name) };
        let entry = |(term, index)| Entry {
            position: Position { term: Term(term), index: Index(index) },
            payload: Payload::Noop,
        };
        let entries = log.iter().copied().zip(1..).map(entry).collect();
        ModelNode::new(config, self.meanwhile, vec![Record::HardState(hard_state), Record::Append(entries)])
    }
}

fn name(number: usize) -> NodeId {
    NodeId::numbered(number + 1)
}

fn number(id: NodeId) -> usize {
    id.as_str()[1..].parse::<usize>().expect("nodes are numbered") - 1
}

impl State {
    /// Applies `event` to a node, and processes the node's outputs.
    fn apply(&mut self, node: usize, event: &NodeEvent) {
        let (after, outputs) = self.nodes[node].after(event);
        self.nodes[node] = after;
        for output in outputs.iter() {
            match output {
                Output::Send(to, message) => self.send(Envelope::new(node, number(*to), message.clone())),
                Output::Committed(applied) => self.record_committed(applied),
            }
        }
    }

    fn send(&mut self, envelope: Envelope) {
        if let Err(at) = self.network.binary_search_by_key(&envelope.fingerprint, |e| e.fingerprint) {
            self.network.insert(at, Arc::new(envelope));
        }
    }

    fn deliver(&mut self, envelope: &Envelope) {
        // Deliver vote requests at a late time, because a node ignores them shortly after contact with a leader. The model need not cover
        // ignored requests, because they are equivalent to lost requests.
        let now = if matches!(envelope.message.body, Body::RequestVote { .. }) { LATE } else { SOON };
        let from = name(envelope.from);
        self.apply(envelope.to, &NodeEvent::Received { now, from, message: envelope.message.clone() });
    }

    fn record_committed(&mut self, applied: &[Applied]) {
        let known = applied.len().min(self.committed.len());
        self.has_conflict |= applied[..known] != self.committed[..known];
        if applied.len() > known {
            self.committed = Arc::new(applied.to_vec());
        }
    }
}

impl Envelope {
    fn new(from: usize, to: usize, message: Message) -> Self {
        let fingerprint = fingerprint(&(from, to, &message));
        Self { from, to, message, fingerprint }
    }
}

impl Model for Scope {
    type State = State;
    type Action = Action;

    fn init_states(&self) -> Vec<State> {
        let nodes = (0..self.nodes.len()).map(|number| self.node(number)).collect();
        vec![State {
            nodes,
            network: Vec::new(),
            remaining: self.budget,
            committed: Arc::default(),
            has_conflict: false,
        }]
    }

    fn actions(&self, state: &State, actions: &mut Vec<Action>) {
        let Budget { proposals, crashes, repeats, heartbeats, snapshots, changes, transfers, pre_votes } =
            state.remaining;
        for (number, node) in state.nodes.iter().enumerate() {
            if node.timers.contains(&Timer::Election) && (pre_votes > 0 || !self.pre_vote) {
                actions.push(Action::Timeout(number));
            }
            if node.timers.contains(&Timer::Heartbeat) {
                actions.push(Action::LateHeartbeat(number));
                actions.extend((heartbeats > 0).then_some(Action::Heartbeat(number)));
            }
            if node.is_leader() {
                actions.extend((proposals > 0).then_some(Action::Propose(number)));
                for other in 0..state.nodes.len() {
                    let is_member = node.raft.configuration().contains(name(other));
                    let change = if is_member { Action::Remove(number, other) } else { Action::Add(number, other) };
                    actions.extend((changes > 0).then_some(change));
                    actions.extend((transfers > 0 && other != number).then_some(Action::Transfer(number, other)));
                }
            }
            if snapshots > 0 && node.may_snapshot() {
                actions.push(Action::Snapshot(number));
            }
            if node.is_writing() {
                actions.push(Action::Sync(number));
            }
            if crashes > 0 {
                actions.push(Action::Crash(number));
            }
        }
        for place in 0..state.network.len() {
            actions.extend([Action::Deliver(place), Action::Lose(place)]);
            actions.extend((repeats > 0).then_some(Action::Repeat(place)));
        }
    }

    fn next_state(&self, state: &State, action: Action) -> Option<State> {
        let mut next = state.clone();
        match action {
            Action::Timeout(number) => {
                next.remaining.pre_votes -= u8::from(self.pre_vote);
                next.apply(number, &NodeEvent::Elapsed(SOON, Timer::Election));
            }
            Action::Heartbeat(number) => {
                next.remaining.heartbeats -= 1;
                next.apply(number, &NodeEvent::Elapsed(SOON, Timer::Heartbeat));
            }
            Action::LateHeartbeat(number) => next.apply(number, &NodeEvent::Elapsed(LATE, Timer::Heartbeat)),
            Action::Propose(number) => {
                next.remaining.proposals -= 1;
                next.apply(number, &NodeEvent::Proposed(next.remaining.proposals));
            }
            Action::Snapshot(number) => {
                next.remaining.snapshots -= 1;
                next.apply(number, &NodeEvent::Snapshot);
            }
            Action::Add(number, node) => {
                next.remaining.changes -= 1;
                next.apply(number, &NodeEvent::Changed(Change::Add { node: name(node), addr: String::new() }));
            }
            Action::Remove(number, node) => {
                next.remaining.changes -= 1;
                next.apply(number, &NodeEvent::Changed(Change::Remove { node: name(node) }));
            }
            Action::Transfer(number, to) => {
                next.remaining.transfers -= 1;
                next.apply(number, &NodeEvent::Transferred(name(to)));
            }
            Action::Sync(number) => next.apply(number, &NodeEvent::Synced),
            Action::Crash(number) => {
                next.remaining.crashes -= 1;
                next.apply(number, &NodeEvent::Crashed);
            }
            Action::Deliver(place) => {
                let envelope = next.network.remove(place);
                next.deliver(&envelope);
            }
            Action::Repeat(place) => {
                next.remaining.repeats -= 1;
                next.deliver(&state.network[place]);
            }
            Action::Lose(place) => {
                next.network.remove(place);
            }
        }
        // Skip an action if it changes neither the nodes nor the messages in flight.
        let nodes = |state: &State| state.nodes.iter().map(|node| node.fingerprint).collect::<Vec<_>>();
        let messages = |state: &State| state.network.iter().map(|envelope| envelope.fingerprint).collect::<Vec<_>>();
        let same = nodes(&next) == nodes(state) && messages(&next) == messages(state);
        (!same).then_some(next)
    }

    fn within_boundary(&self, state: &State) -> bool {
        state.network.len() <= self.in_flight
            && state.nodes.iter().all(|node| {
                node.raft.hard_state().current_term.0 <= self.terms && node.raft.log().last().index.0 <= self.log
            })
    }

    fn properties(&self) -> Vec<Property<Self>> {
        properties::for_scope(self)
    }
}

/// Hashes only the data that affects later steps.
impl Hash for State {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        for node in &self.nodes {
            hasher.write_u64(node.fingerprint);
        }
        for envelope in &self.network {
            hasher.write_u64(envelope.fingerprint);
        }
        (self.remaining, &self.committed, self.has_conflict).hash(hasher);
    }
}

impl PartialEq for State {
    fn eq(&self, other: &Self) -> bool {
        fingerprint(self) == fingerprint(other)
    }
}

impl Debug for State {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for node in &self.nodes {
            let raft = &node.raft;
            let id = raft.config().id;
            let role = raft.role().as_str();
            let term = raft.hard_state().current_term;
            writeln!(f, "{id} {role} {term:?} commit {:?} {:?}", raft.commit_index(), raft.log())?;
        }
        for envelope in &self.network {
            writeln!(f, "  {} -> {} {:?}", name(envelope.from), name(envelope.to), envelope.message)?;
        }
        writeln!(f, "  told {:?}", self.committed)
    }
}
