//! A small Bully cluster as a `stateright` model, which lists the possible actions in each state.

use std::fmt;
use std::hash::{DefaultHasher, Hash, Hasher};

use netbelt_protocols::bully::{
    Body, Command, Config, Id, Message, Promise, Rule, Term, Timer, invariants, keeps_majority,
};
use netbelt_protocols::protocol::Input;
use stateright::{Model, Property};

use crate::bully_model::node::{ModelNode, Output, is_greeting};

/// The configuration of the modelled cluster and the limits of the search. Node ids start at 1.
#[derive(Clone, Debug)]
pub(crate) struct Scope {
    pub(crate) name: &'static str,
    pub(crate) nodes: u64,
    pub(crate) quorum: bool,
    pub(crate) sticky: bool,
    /// Makes only node 1 sticky, and gives it a longer timeout.
    pub(crate) is_unequal: bool,
    pub(crate) rule: Rule,
    /// Links `(from, to)` on which every message is lost.
    pub(crate) cuts: &'static [(u64, u64)],
    /// If true, every message arrives exactly once, and no timeout fires while a message is in flight. If false, a message may arrive at
    /// any later time, any number of times, or never.
    pub(crate) prompt: bool,
    /// If true, the `Alive` messages of nodes other than the leader are delivered. Otherwise they are lost.
    pub(crate) greetings: bool,
    /// The nodes whose timeouts fire. If the list is empty, all do.
    pub(crate) candidates: &'static [u64],
    /// If true, a jump advances the clocks of all nodes.
    pub(crate) has_one_clock: bool,
    /// Numbers of nodes to which the list may shrink once, after an election. The nodes with the lowest ids stay. Until then, only the
    /// highest node times out, and no clock jumps.
    pub(crate) shrinks_to: &'static [u64],
    /// Highest term to explore.
    pub(crate) terms: u64,
    pub(crate) budget: Budget,
}

/// Maximum number of actions of each kind in one execution. Without these limits, the state space would be infinite.
#[derive(Clone, Copy, Debug, Default, PartialEq, Hash)]
pub(crate) struct Budget {
    pub(crate) crashes: u8,
    /// Maximum number of times that a node restarts with an empty disk.
    pub(crate) wipes: u8,
    pub(crate) heartbeats: u8,
    /// Maximum number of times that a node times out waiting for a message (`Timer::Silence`).
    pub(crate) silences: u8,
    pub(crate) resigns: u8,
    /// Maximum number of clock jumps. Each jump advances one node's clock by an hour.
    pub(crate) hours: u8,
}

#[derive(Clone, Debug, PartialEq, Hash)]
pub(crate) struct State {
    nodes: Vec<ModelNode>,
    /// Messages that can be delivered, sorted and without duplicates.
    network: Vec<Envelope>,
    remaining: Budget,
    /// Every leader that has been announced so far, with its term.
    leaders: Vec<(Term, Id)>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Envelope {
    pub(crate) from: Id,
    pub(crate) to: Id,
    pub(crate) message: Message,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Action {
    Elapse(Id, Timer),
    Jump(Id),
    Sync(Id),
    Crash(Id),
    Wipe(Id),
    /// All nodes stop, and those up to this id start with the new list.
    Shrink(Id),
    Resign(Id),
    Deliver(Envelope),
}

impl Scope {
    /// Creates a cluster in which a leader needs a majority of votes. The search is limited to one term and three timeouts.
    pub(crate) fn of(nodes: u64) -> Self {
        Self {
            name: "",
            nodes,
            quorum: true,
            sticky: false,
            is_unequal: false,
            rule: Rule::Highest,
            cuts: &[],
            prompt: false,
            greetings: false,
            candidates: &[],
            has_one_clock: false,
            shrinks_to: &[],
            terms: 1,
            budget: Budget { silences: 3, ..Budget::default() },
        }
    }

    fn node(&self, id: u64) -> ModelNode {
        let others = (1..=self.nodes).filter(|other| *other != id).map(Id);
        let mut config =
            Config { quorum: self.quorum, sticky: self.sticky, rule: self.rule, ..Config::new(Id(id), others) };
        if self.is_unequal {
            config.longest_timeout = 4 * config.timeout;
            if id == 1 {
                config.sticky = true;
                config.timeout = config.longest_timeout;
            }
        }
        let mut node = ModelNode::new(config);
        if !self.shrinks_to.is_empty() {
            // All nodes have voted in term 1 an hour ago, so that none resembles a wiped one.
            node.disk = Some(Promise { term: Term(1), to: Id(self.nodes) });
            node.crash(&mut Vec::new());
            node.jump();
        }
        node
    }

    fn shrink(&self, state: &mut State, last: Id) {
        state.network.clear();
        state.remaining = self.budget;
        state.nodes.truncate(last.0 as usize);
        let restart = |(node, id): (&mut ModelNode, Id)| {
            let mut outputs = Vec::new();
            node.change_list((1..=last.0).map(Id).filter(|peer| *peer != id).collect(), &mut outputs);
            (id, outputs)
        };
        let restarts: Vec<_> = state.nodes.iter_mut().zip((1..).map(Id)).map(restart).collect();
        for (id, outputs) in restarts {
            self.apply_outputs(state, id, outputs);
        }
    }

    /// Updates `state` with the outputs of one node: the messages that the node sent, and the terms in which it became the leader.
    fn apply_outputs(&self, state: &mut State, from: Id, outputs: Vec<Output>) {
        for output in outputs {
            match output {
                Output::Send(to, message) => {
                    let envelope = Envelope { from, to, message };
                    // A node that awaits its peers learns their terms from their greetings.
                    let is_awaited = state.nodes[to.0 as usize - 1].machine.awaited_peers().contains(&from);
                    let is_lost = self.cuts.contains(&(from.0, to.0))
                        || (is_greeting(&message) && !self.greetings && !is_awaited);
                    if !is_lost && !state.network.contains(&envelope) {
                        state.network.push(envelope);
                        state.network.sort_by_cached_key(fingerprint);
                    }
                }
                Output::BecameLeader(term) => {
                    if !state.leaders.contains(&(term, from)) {
                        state.leaders.push((term, from));
                        state.leaders.sort_unstable();
                    }
                }
            }
        }
    }
}

impl Model for Scope {
    type State = State;
    type Action = Action;

    fn init_states(&self) -> Vec<State> {
        let nodes = (1..=self.nodes).map(|id| self.node(id)).collect();
        vec![State { nodes, network: Vec::new(), remaining: self.budget, leaders: Vec::new() }]
    }

    fn actions(&self, state: &State, actions: &mut Vec<Action>) {
        let Budget { crashes, wipes, heartbeats, silences, resigns, hours } = state.remaining;
        let is_quiet = state.network.is_empty() || !self.prompt;
        let will_shrink = !self.shrinks_to.is_empty() && state.nodes.len() as u64 == self.nodes;
        for (node, id) in state.nodes.iter().zip((1..).map(Id)) {
            let is_candidate = if will_shrink {
                id.0 == self.nodes
            } else {
                self.candidates.is_empty() || self.candidates.contains(&id.0)
            };
            let may_elapse = silences > 0 && is_candidate && node.timers.contains(&Timer::Silence) && is_quiet;
            actions.extend(may_elapse.then_some(Action::Elapse(id, Timer::Silence)));
            actions.extend((heartbeats > 0).then_some(Action::Elapse(id, Timer::Heartbeat)));
            actions.extend((hours > 0 && is_quiet && !will_shrink).then_some(Action::Jump(id)));
            actions.extend(node.is_writing().then_some(Action::Sync(id)));
            actions.extend((crashes > 0).then_some(Action::Crash(id)));
            actions.extend((wipes > 0 && node.disk.is_some()).then_some(Action::Wipe(id)));
            actions.extend((resigns > 0 && node.is_leader()).then_some(Action::Resign(id)));
        }
        if will_shrink && !state.leaders.is_empty() {
            let sizes = self.shrinks_to.iter().filter(|size| keeps_majority(state.nodes.len(), **size as usize));
            actions.extend(sizes.map(|size| Action::Shrink(Id(*size))));
        }
        actions.extend(state.network.iter().copied().map(Action::Deliver));
    }

    fn next_state(&self, state: &State, action: Action) -> Option<State> {
        let mut next = state.clone();
        let mut outputs = Vec::new();
        let id = match &action {
            Action::Elapse(id, _)
            | Action::Jump(id)
            | Action::Sync(id)
            | Action::Crash(id)
            | Action::Wipe(id)
            | Action::Shrink(id)
            | Action::Resign(id) => *id,
            Action::Deliver(envelope) => envelope.to,
        };
        let node = &mut next.nodes[id.0 as usize - 1];
        match &action {
            Action::Elapse(_, timer) => {
                match timer {
                    Timer::Heartbeat => next.remaining.heartbeats -= 1,
                    Timer::Silence => next.remaining.silences -= 1,
                }
                node.elapse(*timer, &mut outputs);
            }
            Action::Jump(_) if self.has_one_clock => {
                next.remaining.hours -= 1;
                next.nodes.iter_mut().for_each(ModelNode::jump);
            }
            Action::Jump(_) => {
                next.remaining.hours -= 1;
                node.jump();
            }
            Action::Wipe(_) => {
                next.remaining.wipes -= 1;
                node.wipe(&mut outputs);
                next.network.retain(|envelope| envelope.from != id && envelope.to != id); // its connections have closed
            }
            Action::Shrink(_) => self.shrink(&mut next, id),
            Action::Sync(_) => node.sync(&mut outputs),
            Action::Crash(_) => {
                next.remaining.crashes -= 1;
                node.crash(&mut outputs);
            }
            Action::Resign(_) => {
                next.remaining.resigns -= 1;
                node.step(Input::Requested(Command::Resign), &mut outputs);
            }
            Action::Deliver(envelope) => {
                let Envelope { from, message, .. } = *envelope;
                node.step(Input::Received { from, message }, &mut outputs);
                next.network.retain(|other| !self.prompt || other != envelope);
            }
        }
        self.apply_outputs(&mut next, id, outputs);
        (next != *state).then_some(next)
    }

    fn within_boundary(&self, state: &State) -> bool {
        // Limiting the unsynced votes keeps the search finite even if a bug makes a node vote repeatedly. A correct node votes once per
        // term, so it never exceeds this limit.
        state
            .nodes
            .iter()
            .all(|node| node.machine.term().0 <= self.terms && node.unsynced_records() as u64 <= self.terms)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        let mut properties: Vec<Property<Self>> = vec![
            Property::always("a term never has two leaders", |_, state: &State| {
                state.leaders.windows(2).all(|pair| pair[0].0 != pair[1].0)
                    && invariants::one_leader_a_term(state.nodes.iter().map(|node| &node.machine)).is_ok()
            }),
            Property::always("a promise in flight is durable", |_, state: &State| {
                state.network.iter().all(|Envelope { from, message, .. }| {
                    let durable = state.nodes[from.0 as usize - 1].disk.map_or(Term(0), |promise| promise.term);
                    !matches!(message.body, Body::Promise { .. } | Body::Following { .. }) || durable >= message.term
                })
            }),
            Property::sometimes("a node leads", |_, state: &State| !state.leaders.is_empty()),
        ];
        if self.terms > 1 && self.quorum {
            properties
                .push(Property::sometimes("two terms have had a leader", |_, state: &State| state.leaders.len() > 1));
        }
        if self.budget.crashes > 0 {
            properties.push(Property::sometimes("a leader after a crash", |scope: &Self, state: &State| {
                state.remaining.crashes < scope.budget.crashes && state.nodes.iter().any(ModelNode::is_leader)
            }));
        }
        if self.budget.wipes > 0 {
            properties.push(Property::sometimes("a wiped node has rejoined", |_, state: &State| {
                state.remaining.wipes == 0 && state.nodes.iter().all(|node| node.machine.awaited_peers().is_empty())
            }));
        }
        if !self.shrinks_to.is_empty() {
            properties.push(Property::sometimes("a node of the new list leads", |scope: &Self, state: &State| {
                (state.nodes.len() as u64) < scope.nodes && state.nodes.iter().any(ModelNode::is_leader)
            }));
        }
        if self.budget.resigns > 0 {
            properties
                .push(Property::sometimes("a leader has resigned", |_, state: &State| state.remaining.resigns == 0));
        }
        properties
    }
}

fn fingerprint(value: &impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}

impl fmt::Display for Action {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Deliver(Envelope { from, to, message: Message { term, body } }) => {
                write!(f, "{to}: hears {from} say {body:?} in term {}", term.0)
            }
            Self::Elapse(id, timer) => write!(f, "{id}: {timer:?} runs out"),
            Self::Jump(id) => write!(f, "{id}: an hour passes"),
            Self::Sync(id) => write!(f, "{id}: its promise is durable"),
            Self::Crash(id) => write!(f, "{id}: crashes and starts again"),
            Self::Wipe(id) => write!(f, "{id}: starts again with an empty disk"),
            Self::Shrink(id) => write!(f, "the nodes up to {id} start again without the others"),
            Self::Resign(id) => write!(f, "{id}: resigns"),
        }
    }
}
