//! A frame is the state of the cluster at one moment, with the answers to an operator's first questions.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use serde::Serialize;
use serde_json::{Value, json};

use super::cluster::{Cluster, Node};
use super::event::{Event, Moment, explain};
use super::report::{Report, Role};
use crate::tools::counted;

/// Maximum number of notes in a frame. More would push the events off the screen.
const MAX_NOTES: usize = 12;

#[derive(Clone, Debug, Serialize)]
pub(super) struct Frame {
    pub(super) time_us: u64,
    pub(super) ts: String,
    pub(super) tool: Option<&'static str>,
    pub(super) headline: String,
    pub(super) health: Health,
    pub(super) leader: Option<String>,
    pub(super) term: Option<u64>,
    /// Number of further voters that may fail. `None` if too few voters work.
    pub(super) may_fail: Option<usize>,
    /// A sentence about how long the leader has led, and why it was elected.
    pub(super) tenure: Option<String>,
    pub(super) nodes: Vec<Row>,
    /// Sentences about the nodes that do not answer, disagree or warn.
    pub(super) notes: Vec<String>,
    /// The events since the previous frame.
    #[serde(skip)]
    pub(super) events: Vec<Event>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Health {
    /// All members answer and follow one leader.
    Ok,
    /// The cluster works, but a member does not answer or disagrees.
    Degraded,
    /// The cluster has no leader that answers, or too few voters.
    Down,
}

/// One node. A node that does not answer keeps its last values.
#[derive(Clone, Debug, Serialize)]
pub(super) struct Row {
    pub(super) name: String,
    pub(super) addr: String,
    /// The node's role, or `down` if it does not answer.
    pub(super) state: String,
    pub(super) term: Option<u64>,
    pub(super) leader: Option<String>,
    pub(super) commit: Option<u64>,
    /// Number of committed entries that the node lacks.
    pub(super) lag: Option<u64>,
    pub(super) last_fsync_us: Option<u64>,
    /// Time since the last answer of a node that is down.
    pub(super) silent_ms: Option<u64>,
    pub(super) disagrees: bool,
    #[serde(skip)]
    is_member: bool,
    #[serde(skip)]
    is_working_voter: bool,
}

const DOWN: &str = "down";

impl Frame {
    pub(super) fn of(cluster: &Cluster, now: Moment, events: Vec<Event>) -> Self {
        let mut nodes: Vec<_> = cluster.nodes().iter().collect();
        nodes.sort_by_key(|node| (node.name().len(), node.name())); // n2 before n10
        let agreed = agreed_role(&nodes);
        let rows: Vec<_> = nodes.iter().map(|node| Row::of(node, cluster, agreed, now)).collect();
        let leader = agreed.and_then(|role| role.leader.clone());
        let leader_report = nodes.iter().filter_map(|node| node.report()).find(|own| Some(&own.id) == leader.as_ref());
        let needed = cluster.reference().map_or(1, |report| report.needed);
        let mut frame = Self {
            time_us: now.time_us(),
            ts: now.timestamp(),
            tool: nodes.iter().find_map(|node| Some(node.last_report()?.tool)),
            headline: String::new(),
            health: Health::Down,
            leader,
            term: agreed.map(|role| role.term),
            may_fail: rows.iter().filter(|row| row.is_working_voter).count().checked_sub(needed),
            tenure: leader_report.filter(|report| report.role.is_leader()).and_then(tenure),
            notes: notes(&nodes, &rows),
            nodes: rows,
            events,
        };
        (frame.headline, frame.health) = (frame.headline(needed), frame.health());
        frame
    }

    pub(super) fn has_answering_leader(&self) -> bool {
        self.nodes.iter().any(|row| Some(&row.name) == self.leader.as_ref() && row.state == "leader")
    }

    /// Returns the frame as a JSON line with the name `event`.
    pub(super) fn json(&self, event: &str) -> Value {
        let mut json = json!(self);
        json.as_object_mut().map(|fields| fields.shift_insert(0, "event".to_owned(), event.into()));
        json
    }

    fn members(&self) -> impl Iterator<Item = &Row> {
        self.nodes.iter().filter(|row| row.is_member)
    }

    fn health(&self) -> Health {
        if !self.has_answering_leader() || self.may_fail.is_none() {
            Health::Down
        } else if self.members().any(|row| row.state == DOWN || row.disagrees) {
            Health::Degraded
        } else {
            Health::Ok
        }
    }

    fn headline(&self, needed: usize) -> String {
        if self.nodes.iter().all(|row| row.state == DOWN) {
            return "No node answers".to_owned();
        }
        let is_down = |leader: &str| !self.nodes.iter().any(|row| row.name == leader && row.state != DOWN);
        let leader = match self.leader.as_ref().zip(self.term) {
            Some((leader, term)) if is_down(leader) => format!("{leader} leads term {term} but does not answer"),
            Some((leader, term)) => format!("{leader} leads term {term}"),
            None => "No leader".to_owned(),
        };
        let answering: Vec<_> = self.members().filter(|row| row.state != DOWN).map(|row| row.name.as_str()).collect();
        let verb = if answering.len() == 1 { "answers" } else { "answer" };
        let count = format!("{} of {} {verb}", answering.len(), counted(self.members().count() as u64, "node"));
        let margin = match self.may_fail {
            Some(0) => ", no more may fail".to_owned(),
            Some(more) => format!(", {more} more may fail"),
            None if answering.is_empty() => String::new(),
            None if answering.len() < needed => format!(" ({}), {needed} are needed", answering.join(", ")),
            None => format!(", but fewer than {needed} work"),
        };
        let dissenters: Vec<_> = self.nodes.iter().filter(|row| row.disagrees).map(|row| row.name.as_str()).collect();
        let dissent = match dissenters[..] {
            [] => String::new(),
            [one] => format!("; {one} disagrees"),
            _ => format!("; {} disagree", dissenters.join(", ")),
        };
        format!("{leader}; {count}{margin}{dissent}")
    }
}

impl Row {
    fn of(node: &Node, cluster: &Cluster, agreed: Option<&Role>, now: Moment) -> Self {
        let (reference, last) = (cluster.reference(), node.last_report());
        let member = reference.and_then(|report| report.members.iter().find(|member| node.is(member)));
        let is_member = member.is_some() || reference.is_none();
        let is_learner = member.is_some_and(|member| !member.is_voter);
        let state = match node.report() {
            None => DOWN,
            Some(report) if report.role.name == "follower" && is_learner => "learner",
            Some(report) => &report.role.name,
        };
        let differs =
            |(own, agreed): (&Report, &Role)| (own.role.term, &own.role.leader) != (agreed.term, &agreed.leader);
        let disagrees = is_member && node.report().zip(agreed).is_some_and(differs);
        let silence = node.last_answer.as_ref().filter(|_| state == DOWN).map(|(_, at)| now.elapsed - at.elapsed);
        Self {
            name: node.name().to_owned(),
            addr: node.addr.clone(),
            state: state.to_owned(),
            term: last.map(|report| report.role.term),
            leader: last.and_then(|report| report.role.leader.clone()),
            commit: last.and_then(|report| report.commit),
            lag: lag(node, cluster),
            last_fsync_us: last.and_then(|report| report.last_fsync_us),
            silent_ms: silence.map(|silence| silence.as_millis() as u64),
            disagrees,
            is_member,
            is_working_voter: is_member && !is_learner && !disagrees && !matches!(state, DOWN | "halted"),
        }
    }
}

/// Returns the role that names the leader of the newest term. If one term has several leaders, the one with the most followers wins.
fn agreed_role<'a>(nodes: &[&'a Node]) -> Option<&'a Role> {
    let roles = || nodes.iter().filter_map(|node| Some(&node.report()?.role)).filter(|role| role.leader.is_some());
    let support =
        |role: &Role| roles().filter(|other| (other.term, &other.leader) == (role.term, &role.leader)).count();
    roles().min_by_key(|role| Reverse((role.term, support(role))))
}

/// Compares the node with the node that has committed the most. A follower learns of a commit later than its leader, so entries that the
/// leader knows to be on the follower do not count as lag.
fn lag(node: &Node, cluster: &Cluster) -> Option<u64> {
    let reports = cluster.nodes().iter().filter_map(Node::last_report);
    let newest = reports.max_by_key(|report| (report.role.term, report.commit, report.role.is_leader()))?;
    let replicated = newest.member(node.name()).and_then(|member| member.replicated).filter(|index| *index > 0);
    let own = node.last_report().and_then(|report| report.commit).max(replicated)?;
    Some(newest.commit?.saturating_sub(own))
}

fn tenure(leader: &Report) -> Option<String> {
    let fact = format!("{} has led for {}", leader.id, duration(leader.leader_for_ms?));
    Some(match &leader.election_reason {
        Some(reason) => format!("{fact}. It was elected because {}.", explain(reason)),
        None => format!("{fact}."),
    })
}

fn notes(nodes: &[&Node], rows: &[Row]) -> Vec<String> {
    let states = nodes.iter().zip(rows).filter_map(|(node, row)| state_note(node, row));
    let mut problems: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for report in nodes.iter().filter_map(|node| node.report()) {
        report.problems.iter().for_each(|problem| problems.entry(problem).or_default().push(&report.id));
    }
    let problems = problems.into_iter().map(|(problem, ids)| {
        format!("{} {}: {problem}", ids.join(", "), if ids.len() == 1 { "warns" } else { "warn" })
    });
    states.chain(problems).take(MAX_NOTES).collect()
}

fn state_note(node: &Node, row: &Row) -> Option<String> {
    let (name, term) = (&row.name, row.term.unwrap_or(0));
    Some(match (&node.failure, row.silent_ms, &row.leader) {
        (Some(why), Some(ms), _) => format!("{name} has not answered for {}: {why}", duration(ms)),
        (Some(why), None, _) => format!("{name} does not answer: {why}"),
        (None, ..) if !row.is_member => format!("{name} is not a member of the cluster"),
        (None, ..) if !row.disagrees => return None,
        (None, _, Some(leader)) if leader == name => format!("{name} disagrees: it claims to lead term {term}"),
        (None, _, Some(leader)) => format!("{name} disagrees: it follows {leader} in term {term}"),
        (None, _, None) => format!("{name} disagrees: it has no leader in term {term}"),
    })
}

/// Formats milliseconds in the largest unit that fits at least twice.
fn duration(ms: u64) -> String {
    match ms / 1000 {
        seconds @ 0..120 => format!("{seconds} s"),
        seconds @ 120..7200 => format!("{} min", seconds / 60),
        seconds @ 7200..172_800 => format!("{} h", seconds / 3600),
        seconds => format!("{} days", seconds / 86_400),
    }
}
