//! The latest state of each node. The list of nodes follows the members that the cluster reports.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use serde_json::Value;

use super::event::{Event, Moment};
use super::report::{self, MAX_NODES, Role};
use crate::documents::{NodeEvent, RoleEvent};
use crate::{Member, Status};

/// Maximum number of events from one node's stream in one frame. An election causes about five. Further events are only counted.
const MAX_EVENTS_PER_FRAME: usize = 16;

pub(super) struct Cluster {
    nodes: Vec<Node>,
    /// Events that are not in a frame yet.
    events: Vec<Event>,
    /// The ids of the members at the latest frame.
    member_ids: BTreeSet<String>,
}

#[derive(Default)]
pub(super) struct Node {
    pub(super) addr: String,
    pub(super) id: Option<String>,
    /// True if the user gave the address. Such a node is shown even if it is not a member.
    is_given: bool,
    /// The latest status, and the time at which it arrived.
    pub(super) last_answer: Option<(Status, Moment)>,
    /// Why the latest poll failed. `None` if it succeeded, and before the first poll.
    pub(super) failure: Option<String>,
    /// True if the latest poll failed because the node belongs to another cluster.
    pub(super) is_foreign: bool,
    /// The role in the latest event about this node.
    shown_role: Option<Role>,
    /// The role that the latest poll found. `None` if the stream has reported a role since then.
    polled_role: Option<Role>,
    /// Number of events that the node's stream has delivered since the latest frame.
    stream_events: usize,
}

impl Node {
    /// Returns the expected name if `report` comes from a stranger on the address of a discovered member.
    fn missed_id(&self, report: &Status) -> Option<&String> {
        self.id.as_ref().filter(|id| !self.is_given && **id != report.id)
    }

    /// Returns the node's id, or its address while the id is unknown.
    pub(super) fn name(&self) -> &str {
        self.id.as_deref().unwrap_or(&self.addr)
    }

    /// Returns the latest status, which is outdated if the node does not answer.
    pub(super) fn last_report(&self) -> Option<&Status> {
        self.last_answer.as_ref().map(|(report, _)| report)
    }

    /// Returns the status if the node answers.
    pub(super) fn report(&self) -> Option<&Status> {
        if self.failure.is_none() { self.last_report() } else { None }
    }

    pub(super) fn is(&self, member: &Member) -> bool {
        match (&self.id, &member.id) {
            (Some(own), Some(id)) => own == id,
            _ => member.addr.as_deref().is_some_and(|addr| is_same_addr(addr, &self.addr)),
        }
    }

    /// Returns an event if `role` differs from the role in the latest event.
    fn show_role(&mut self, role: &Role, reason: Option<&str>, now: Moment) -> Option<Event> {
        // The term of a candidate rises with each attempt, which is not worth an event.
        let is_retry = |shown: &Role| shown.name == "candidate" && role.name == "candidate";
        if self.shown_role.as_ref().is_some_and(|shown| shown == role || is_retry(shown)) {
            return None;
        }
        self.shown_role = Some(role.clone());
        Some(Event::role(now, self.name(), role, reason))
    }

    fn on_report(&mut self, report: Status, now: Moment, events: &mut Vec<Event>) {
        // The stream reports a new role with its reason, and usually before a poll does. A poll causes an event only if the previous poll
        // found the same role and the stream was silent since then. A late response therefore cannot undo an event of the stream.
        let role = Role { name: report.role.clone(), term: report.term, leader: report.leader.clone() };
        let is_repeated = self.polled_role.replace(role.clone()).as_ref() == Some(&role);
        self.id = Some(report.id.clone());
        if self.failure.take().is_some() {
            events.push(Event::up(now, self.name()));
            self.shown_role = None;
        }
        if self.shown_role.is_none() {
            self.shown_role = Some(role.clone());
            events.push(Event::first_role(now, self.name(), &role));
        } else if is_repeated {
            events.extend(self.show_role(&role, report.election_reason.as_deref(), now));
        }
        self.last_answer = Some((report, now));
    }

    fn on_failure(&mut self, why: &str, now: Moment, events: &mut Vec<Event>) {
        let why = report::shortened(why);
        if self.failure.is_none() {
            events.push(Event::down(now, self.name(), &why));
        }
        self.failure = Some(why);
    }
}

impl Cluster {
    pub(super) fn new(addrs: &[String]) -> Self {
        let mut nodes: Vec<Node> = Vec::new();
        for addr in addrs {
            if !nodes.iter().any(|node| is_same_addr(&node.addr, addr)) {
                nodes.push(Node { addr: addr.clone(), is_given: true, ..Node::default() });
            }
        }
        Self { nodes, events: Vec::new(), member_ids: BTreeSet::new() }
    }

    pub(super) fn nodes(&self) -> &[Node] {
        &self.nodes
    }

    pub(super) fn addrs(&self) -> impl Iterator<Item = &str> {
        self.nodes.iter().map(|node| node.addr.as_str())
    }

    /// Returns true if each node has answered or failed at least once.
    pub(super) fn is_fully_polled(&self) -> bool {
        self.nodes.iter().all(|node| node.last_answer.is_some() || node.failure.is_some())
    }

    /// Returns the status whose list of members is the most reliable: that of a node that answers, has the highest term, and leads.
    pub(super) fn reference(&self) -> Option<&Status> {
        let reports = self.nodes.iter().filter_map(|node| Some((node.report().is_some(), node.last_report()?)));
        let with_members = reports.filter(|(_, report)| !report.members.is_empty());
        let best = with_members.min_by_key(|(answers, report)| {
            Reverse((*answers && report.leader.is_some(), report.term, report.is_leader(), report.commit_index))
        });
        best.map(|(_, report)| report)
    }

    pub(super) fn on_status(&mut self, addr: &str, status: Result<Box<Status>, String>, now: Moment) {
        let Some(place) = self.nodes.iter().position(|node| node.addr == addr) else { return };
        self.nodes[place].is_foreign = status
            .as_ref()
            .is_ok_and(|report| self.nodes[place].missed_id(report).is_none() && self.rival_of(addr, report).is_some());
        match status.and_then(|report| self.check(&self.nodes[place], *report)) {
            Ok(report) => self.on_report(place, report, now),
            Err(why) => self.nodes[place].on_failure(&why, now, &mut self.events),
        }
    }

    pub(super) fn on_event(&mut self, addr: &str, event: &Value, now: Moment) {
        let node = self.nodes.iter_mut().find(|node| node.addr == addr && node.last_report().is_some());
        let Some(node) = node else { return };
        node.stream_events += 1;
        if node.stream_events > MAX_EVENTS_PER_FRAME {
            return;
        }
        self.events.extend(match report::event(event.clone()) {
            Some(NodeEvent::Role(RoleEvent { role: Some(name), term: Some(term), leader, reason, .. })) => {
                node.polled_role = None;
                node.show_role(&Role { name, term, leader: leader.map(String::from) }, reason.as_deref(), now)
            }
            known => Event::from_stream(now, node.name(), known, event),
        });
    }

    /// Returns the events since the previous call.
    pub(super) fn take_events(&mut self, now: Moment) -> Vec<Event> {
        for node in &mut self.nodes {
            let skipped = std::mem::take(&mut node.stream_events).saturating_sub(MAX_EVENTS_PER_FRAME);
            self.events.extend((skipped > 0).then(|| Event::skipped(now, node.name(), skipped)));
        }
        let members = self.reference().into_iter().flat_map(|report| &report.members);
        let ids: BTreeSet<_> = members.filter_map(|member| member.id.clone()).collect();
        if !self.member_ids.is_empty() {
            let changed = ids.symmetric_difference(&self.member_ids);
            self.events.extend(changed.map(|id| Event::membership(now, id, ids.contains(id))));
        }
        self.member_ids = ids;
        // A node can fail before another node has reported its id.
        for event in &mut self.events {
            if let Some(node) = self.nodes.iter().find(|node| node.addr == event.node) {
                event.node = node.name().to_owned();
            }
        }
        std::mem::take(&mut self.events)
    }

    /// Rejects the status if it comes from another node than expected, or from another cluster than the nodes that answer.
    fn check(&self, node: &Node, report: Status) -> Result<Status, String> {
        let addr = &node.addr;
        if let Some(id) = node.missed_id(&report) {
            return Err(format!("{addr} is {}, not {id}", report.id));
        }
        for other in self.nodes.iter().filter(|other| other.addr != *addr).filter_map(Node::report) {
            if let Some((own, others)) = report.program.zip(other.program).filter(|(own, others)| own != others) {
                return Err(format!("{addr} runs {own}, but {} runs {others}", other.id));
            }
        }
        match self.rival_of(addr, &report) {
            Some(other) => Err(format!("{addr} belongs to another cluster than {}", other.id)),
            None => Ok(report),
        }
    }

    /// Returns the status of a node that answers, and belongs to another cluster than the node at `addr`.
    fn rival_of(&self, addr: &str, report: &Status) -> Option<&Status> {
        let own = report.cluster_id.as_ref()?;
        let mut others = self.nodes.iter().filter(|other| other.addr != addr).filter_map(Node::report);
        others.find(|other| other.cluster_id.as_ref().is_some_and(|cluster| cluster != own))
    }

    fn on_report(&mut self, place: usize, report: Status, now: Moment) {
        // A node can have two addresses, for example in a container with a published port. Keep the address that the user gave.
        let is_twin = |(at, other): &(usize, &Node)| *at != place && other.id.as_ref() == Some(&report.id);
        match self.nodes.iter().enumerate().find(is_twin) {
            Some((_, twin)) if twin.is_given && twin.report().is_some() => drop(self.nodes.remove(place)),
            Some((twin, _)) => {
                self.nodes[place].shown_role = self.nodes[twin].shown_role.take();
                self.nodes[place].on_report(report, now, &mut self.events);
                self.nodes.remove(twin);
            }
            None => self.nodes[place].on_report(report, now, &mut self.events),
        }
        self.follow_members();
    }

    /// Adds new members, removes former members, and adopts the new address of a member that does not answer.
    fn follow_members(&mut self) {
        let Some(members) = self.reference().map(|report| report.members.clone()) else { return };
        self.nodes.retain(|node| node.is_given || members.iter().any(|member| node.is(member)));
        for member in members {
            let has_room = self.nodes.len() < MAX_NODES;
            let addr = member.addr.clone().filter(|addr| !self.nodes.iter().any(|node| is_same_addr(&node.addr, addr)));
            match (self.nodes.iter_mut().find(|node| node.is(&member)), addr) {
                (Some(node), Some(addr)) if !node.is_given && node.failure.is_some() => node.addr = addr,
                (Some(node), _) => node.id = node.id.take().or(member.id),
                (None, Some(addr)) if has_room => self.nodes.push(Node { addr, id: member.id, ..Node::default() }),
                (None, _) => {}
            }
        }
    }
}

fn is_same_addr(one: &str, other: &str) -> bool {
    let numeric =
        |addr: &str| addr.strip_prefix("localhost:").map_or(addr.to_owned(), |port| format!("127.0.0.1:{port}"));
    numeric(one) == numeric(other)
}
