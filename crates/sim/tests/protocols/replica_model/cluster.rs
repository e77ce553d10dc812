//! A cluster of replicas, and the steps that can happen to it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use netbelt_protocols::kv::command::{Operation, SessionRequest};
use netbelt_protocols::protocol::{Effects, Input, Observation, Protocol};
use netbelt_protocols::replica::change::judge;
use netbelt_protocols::replica::{
    Answer, Ask, Command, Event, Position, Replica, RequestId, RoleName, Rule, Term, Timer,
};
use netbelt_wire::node_id::NodeId;
use netbelt_wire::quorum::majority;
use netbelt_wire::time::Time;

use super::node::{Node, Outputs, config};

pub(super) type Nodes = BTreeSet<NodeId>;

/// More hops than any exchange needs.
pub(super) const ALL_HOPS: u8 = 20;

#[derive(Clone, Debug, PartialEq)]
pub(super) enum Step {
    /// The nodes in `reach` exchange the messages that follow from `cause`, for at most `hops`. All other messages are lost.
    Round {
        cause: Cause,
        reach: Nodes,
        hops: u8,
    },
    Restart(NodeId),
    Wipe(NodeId),
    /// All nodes stop, and these start with votes, unless one of them refuses.
    Change(Nodes),
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Cause {
    Heartbeats,
    Election(NodeId),
    Write(NodeId),
    /// A read of the latest acknowledged write.
    Read(NodeId),
}

#[derive(Clone, Debug)]
pub(super) struct Cluster {
    /// Includes the stopped nodes that a change has removed.
    nodes: BTreeMap<NodeId, Node>,
    pub(super) listed: Nodes,
    pub(super) rule: Rule,
    now: Time,
    /// The keys of the acknowledged writes, and their entries.
    pub(super) acknowledged: Vec<(u64, Position)>,
    writes: u64,
    leaders: BTreeMap<Term, NodeId>,
    pub(super) violation: Option<String>,
}

pub(super) fn numbered(numbers: impl IntoIterator<Item = usize>) -> Nodes {
    numbers.into_iter().map(NodeId::numbered).collect()
}

impl Cluster {
    /// Founds a cluster, which has a leader and one write.
    pub(super) fn new(size: usize, rule: Rule) -> Self {
        let listed = numbered(1..=size);
        let now = Time::ZERO;
        let nodes = listed.iter().map(|id| (*id, Node::empty(config(*id, &listed, rule), now))).collect();
        let (acknowledged, leaders) = Default::default();
        let mut cluster = Self { nodes, listed, rule, now, acknowledged, writes: 0, leaders, violation: None };
        for id in cluster.listed.clone() {
            cluster.start(id);
        }
        assert!(cluster.recovers());
        cluster
    }

    pub(super) fn machine(&self, id: NodeId) -> &Replica {
        &self.nodes[&id].machine
    }

    pub(super) fn leaders(&self) -> impl Iterator<Item = NodeId> {
        self.listed.iter().copied().filter(|id| self.machine(*id).role() == RoleName::Leader)
    }

    pub(super) fn has_complete_majority(&self) -> bool {
        self.listed.iter().filter(|id| !self.machine(**id).is_rejoining()).count() >= majority(self.listed.len())
    }

    /// Returns false for the steps after which no protocol could keep the writes.
    pub(super) fn allows(&self, step: &Step) -> bool {
        let has_first_term = |id: &NodeId| self.machine(*id).term() == Term(1);
        match step {
            Step::Change(_) | Step::Restart(_) => true,
            Step::Wipe(id) => {
                let has_log = |other: &NodeId| other != id && self.machine(*other).log().last() != Position::ORIGIN;
                self.rule == Rule::Vote && self.listed.iter().any(has_log)
            }
            Step::Round { .. } if self.rule == Rule::Vote => true,
            // Without votes, only the first leader gets writes, and the others may elect themselves alone.
            Step::Round { cause: Cause::Write(_), .. } => self.listed.iter().all(has_first_term),
            Step::Round { cause, reach, .. } => matches!(cause, Cause::Election(_)) && reach.len() == 1,
        }
    }

    /// Returns false if the step is a change that a node refuses.
    pub(super) fn take(&mut self, step: &Step) -> bool {
        match step {
            Step::Round { cause, reach, hops } => self.round(*cause, reach, *hops),
            Step::Restart(id) => {
                let config = config(*id, &self.listed, self.rule);
                let now = self.now;
                self.node(*id).reload(config, now);
                self.start(*id);
            }
            Step::Wipe(id) => {
                self.tick();
                self.nodes.insert(*id, Node::empty(config(*id, &self.listed, self.rule), self.now));
                self.start(*id);
            }
            Step::Change(listed) => return self.change(listed),
        }
        true
    }

    /// Lets all nodes talk. Returns true if a write is then acknowledged, and every node has it.
    pub(super) fn recovers(&mut self) -> bool {
        let all = self.listed.clone();
        for candidate in all.iter().cycle().take(3 * all.len()) {
            self.now = self.now + Duration::from_secs(1); // lost entries are sent again only after a while
            self.round(Cause::Heartbeats, &all, ALL_HOPS);
            let leader = self.leaders().next();
            let before = self.acknowledged.len();
            self.round(leader.map_or(Cause::Election(*candidate), Cause::Write), &all, ALL_HOPS);
            let Some((_, entry)) = self.acknowledged.get(before) else { continue };
            if all.iter().all(|id| self.machine(*id).log().had(*entry) && !self.machine(*id).is_rejoining()) {
                return true;
            }
        }
        false
    }

    fn node(&mut self, id: NodeId) -> &mut Node {
        self.nodes.get_mut(&id).expect("a listed node exists")
    }

    fn tick(&mut self) {
        self.now = self.now + Duration::from_micros(1);
    }

    fn start(&mut self, id: NodeId) {
        let now = self.now;
        let mut outputs = Outputs::default();
        self.node(id).step(now, Input::Started, &mut outputs);
        self.check(outputs.events);
    }

    fn change(&mut self, listed: &Nodes) -> bool {
        let mut next = self.clone();
        next.tick();
        let now = next.now;
        let pasts = listed.iter().filter_map(|id| Some((id.to_string(), self.nodes.get(id)?.past()?)));
        let pasts: BTreeMap<_, _> = pasts.collect();
        // Without any data, the nodes found a new cluster. A node whose list is unchanged does not ask its peers.
        let is_unchanged = |id: &NodeId| {
            let config = self.nodes.get(id).map(|node| node.machine.config());
            config.is_some_and(|it| it.rule == Rule::Vote && listed.iter().filter(|peer| *peer != id).eq(&it.peers))
        };
        if pasts.is_empty() || listed.iter().all(|id| is_unchanged(id) || !pasts.contains_key(id.as_str())) {
            return false;
        }
        for id in listed {
            let config = config(*id, listed, Rule::Vote);
            let node = next.nodes.entry(*id).or_insert_with(|| Node::empty(config.clone(), now));
            node.reload(config, now);
            node.accepted.clear();
            if pasts.contains_key(id.as_str()) && !is_unchanged(id) {
                let Ok(outranking) = judge(id.as_str(), &pasts, false) else { return false };
                node.step(now, ask(0, Ask::Rejoin { outranking }), &mut Outputs::default());
            }
        }
        let directories: BTreeMap<_, _> = listed.iter().map(|id| (*id, next.nodes[id].created)).collect();
        next.listed = listed.clone();
        next.rule = Rule::Vote;
        for id in listed {
            if pasts.contains_key(id.as_str()) {
                next.node(*id).accepted.clone_from(&directories);
            }
            next.start(*id);
        }
        *self = next;
        true
    }

    fn round(&mut self, cause: Cause, reach: &Nodes, hops: u8) {
        let mut outputs = Outputs::default();
        for (id, input) in self.inputs_of(cause, reach) {
            let now = self.now;
            self.node(id).step(now, input, &mut outputs);
        }
        for _ in 0..hops {
            self.check(std::mem::take(&mut outputs.events));
            for (from, to, message) in std::mem::take(&mut outputs.messages) {
                if reach.contains(&to) && self.are_linked(from, to) {
                    let now = self.now;
                    self.node(to).step(now, Input::Received { from, message }, &mut outputs);
                }
            }
        }
        self.check(outputs.events);
    }

    fn inputs_of(&mut self, cause: Cause, reach: &Nodes) -> Vec<(NodeId, Input<Replica>)> {
        match cause {
            Cause::Heartbeats => reach
                .iter()
                .flat_map(|id| [Timer::Heartbeat, Timer::Resend].map(|timer| (*id, Input::Elapsed(timer))))
                .collect(),
            Cause::Election(candidate) => {
                // A refused connection ends the loyalty of a follower, although its leader may live.
                for id in reach {
                    let now = self.now;
                    let machine = &mut self.node(*id).machine;
                    if let Some(leader) = machine.leader() {
                        machine.observe(now, Observation::Refused(leader), &mut Effects::new());
                    }
                }
                vec![(candidate, Input::Elapsed(Timer::Election))]
            }
            Cause::Write(id) => {
                self.writes += 1;
                let set = Operation::Set { key: self.writes.to_string().into(), value: "1".into(), condition: None };
                vec![(id, ask(self.writes, Ask::Write { request: SessionRequest::once(set).encode(), term: None }))]
            }
            Cause::Read(id) => {
                self.tick();
                let key = self.acknowledged.last().map_or(0, |(key, _)| *key).to_string().into();
                let request = u64::MAX - self.now.since(Time::ZERO).as_micros() as u64;
                vec![(id, ask(request, Ask::Read { key, after: None }))]
            }
        }
    }

    /// Returns true if each node accepts the directory of the other: the first that it has met, or one that the machine can readmit.
    fn are_linked(&mut self, a: NodeId, b: NodeId) -> bool {
        let ends = [(a, b, self.nodes[&b].created), (b, a, self.nodes[&a].created)];
        let are_linked = ends.iter().all(|(id, peer, created)| {
            let node = &self.nodes[id];
            node.accepted.get(peer).is_none_or(|known| known == created) || node.machine.can_do_without(*peer, *created)
        });
        if are_linked {
            for (id, peer, created) in ends {
                self.node(id).accepted.insert(peer, created);
            }
        }
        are_linked
    }

    fn check(&mut self, events: Vec<(NodeId, Event)>) {
        for (node, event) in events {
            match event {
                Event::Answered { id, answer: Ok(Answer::Written { offset, .. }) } => {
                    self.acknowledged.push((id.0, self.machine(node).log().position(offset).expect("it is recent")));
                }
                Event::Answered { answer: Ok(Answer::Value { value: None, role: RoleName::Leader, .. }), .. } => {
                    self.violation = Some(format!("{node} answers as the leader without an acknowledged write"));
                }
                Event::RoleChanged { role: RoleName::Leader, term, .. } if self.rule == Rule::Vote => {
                    let earlier = self.leaders.insert(term, node);
                    if let Some(first) = earlier {
                        self.violation = Some(format!("{first} and {node} both lead {term:?}"));
                    }
                }
                _ => {}
            }
        }
        let elected =
            if self.rule == Rule::Vote { self.leaders().map(|id| self.machine(id)).collect() } else { Vec::new() };
        for machine in elected {
            let is_lost = |entry: &Position| entry.epoch.term <= machine.term() && !machine.log().had(*entry);
            if let Some((key, _)) = self.acknowledged.iter().find(|(_, entry)| is_lost(entry)) {
                self.violation = Some(format!("{} leads without the acknowledged write {key}", machine.config().id));
                return;
            }
        }
    }
}

const fn ask(id: u64, ask: Ask) -> Input<Replica> {
    Input::Requested(Command::Ask { id: RequestId(id), ask, timeout: Duration::from_secs(5) })
}
