//! A frame is the state of the cluster at one moment, with the answers to an operator's first questions.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use serde::Serialize;
use serde_json::{Value, json};

use super::cluster::{Cluster, Node};
use super::event::{Event, Moment, explain, failure_text, spoken};
use super::probe::POLL_INTERVAL;
use crate::Status;

/// Maximum number of notes in a frame. More would push the events off the screen.
const MAX_NOTES: usize = 12;

#[derive(Clone, Debug, Serialize)]
pub struct Frame {
    pub time_us: u64,
    pub ts: String,
    pub tool: Option<&'static str>,
    pub headline: String,
    pub health: Health,
    pub leader: Option<String>,
    #[serde(rename = "leaderId")]
    leader_id: Option<String>,
    pub term: Option<u64>,
    /// Number of further voters that may fail, even if the leader is among them. `None` if the cluster has no leader or too few healthy voters.
    pub may_fail: Option<usize>,
    /// A sentence about how long the leader has led, and why it was elected.
    pub tenure: Option<String>,
    pub nodes: Vec<Row>,
    /// The groups of answering nodes that have no contact with each other. Empty without a partition.
    pub partition: Vec<Vec<String>>,
    /// True if several nodes report that they lead.
    pub has_rival_leaders: bool,
    /// Sentences about the nodes that do not answer, disagree, receive a full copy or warn.
    pub notes: Vec<String>,
    /// The events since the previous frame.
    #[serde(skip)]
    pub events: Vec<Event>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Health {
    /// All members answer and follow one leader.
    Ok,
    /// The cluster works, but a member does not answer, is not healthy, or disagrees.
    Degraded,
    /// The cluster has no leader that answers, several leaders, or too few voters, or a node belongs to another cluster.
    Down,
}

/// One node. A node that does not answer keeps its last values.
#[derive(Clone, Debug, Serialize)]
pub struct Row {
    pub name: String,
    pub addr: String,
    /// The node's role, or `down` if it does not answer.
    pub state: String,
    pub term: Option<u64>,
    pub leader: Option<String>,
    pub commit: Option<u64>,
    /// Number of committed entries that the node lacks.
    pub lag: Option<u64>,
    pub last_fsync_us: Option<u64>,
    /// The round trip between the node and its leader.
    pub round_trip_us: Option<u64>,
    /// Time since the last answer of a node that is down.
    pub silent_ms: Option<u64>,
    pub disagrees: bool,
    #[serde(rename = "nodeId")]
    node_id: Option<String>,
    /// The role as in the `status` commands: `unreachable` if the node does not answer.
    role: String,
    #[serde(rename = "leaderId")]
    leader_id: Option<String>,
    #[serde(skip)]
    is_member: bool,
    #[serde(skip)]
    is_healthy: bool,
    #[serde(skip)]
    is_working_voter: bool,
}

const DOWN: &str = "down";

impl Frame {
    pub(super) fn of(cluster: &Cluster, now: Moment, events: Vec<Event>) -> Self {
        let mut nodes: Vec<_> = cluster.nodes().iter().collect();
        nodes.sort_by_key(|node| (node.name().len(), node.name())); // n2 before n10
        let agreed = agreed_role(&nodes);
        let leader = agreed.and_then(|role| role.leader.clone());
        let leader_report = nodes.iter().filter_map(|node| node.report()).find(|own| Some(&own.id) == leader.as_ref());
        let newest = leader_report
            .or_else(|| nodes.iter().filter_map(|node| node.last_report()).max_by_key(|one| one.commit_index));
        let rows: Vec<_> =
            nodes.iter().map(|node| Row { lag: lag(node, newest), ..Row::of(node, cluster, agreed, now) }).collect();
        let working_voters = rows.iter().filter(|row| row.is_working_voter).count();
        let failover_size = cluster.reference().map_or(1, |report| report.failover_size);
        let needed = leader_report.and(cluster.reference()).map_or(failover_size, |report| report.quorum_size);
        let partition = partition(&nodes);
        let leaders = || rows.iter().filter(|row| row.state == "leader");
        let mut frame = Self {
            time_us: now.time_us(),
            ts: now.timestamp(),
            tool: nodes.iter().find_map(|node| node.last_report()?.program),
            headline: String::new(),
            health: Health::Down,
            leader_id: leader.clone(),
            leader,
            term: agreed.map(|role| role.term),
            may_fail: (agreed.is_some() && working_voters >= needed)
                .then(|| working_voters.saturating_sub(failover_size)),
            tenure: leader_report.filter(|report| report.is_leader()).and_then(tenure),
            notes: notes(&nodes, &rows, &partition),
            partition,
            has_rival_leaders: leaders().count() > 1 && leaders().any(|row| row.disagrees),
            nodes: rows,
            events,
        };
        (frame.headline, frame.health) = if nodes.iter().any(|node| node.is_foreign) {
            ("The nodes belong to different clusters".to_owned(), Health::Down)
        } else {
            (frame.headline(needed), frame.health())
        };
        frame
    }

    fn has_answering_leader(&self) -> bool {
        self.nodes.iter().any(|row| Some(&row.name) == self.leader.as_ref() && row.state == "leader")
    }

    /// Returns the frame as a JSON line with the name `event`.
    pub fn json(&self, event: &str) -> Value {
        #[derive(Serialize)]
        struct Line<'a, T> {
            event: &'a str,
            #[serde(flatten)]
            frame: &'a T,
        }
        json!(Line { event, frame: self })
    }

    fn members(&self) -> impl Iterator<Item = &Row> {
        self.nodes.iter().filter(|row| row.is_member)
    }

    fn health(&self) -> Health {
        if !self.has_answering_leader() || self.has_rival_leaders || self.may_fail.is_none() {
            Health::Down
        } else if !self.partition.is_empty() || self.members().any(|row| !row.is_healthy || row.disagrees) {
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
            Some((leader, term)) if is_down(leader) => {
                format!("{} leads term {term} but does not answer", spoken(leader))
            }
            Some((leader, term)) => format!("{} leads term {term}", spoken(leader)),
            None => "No leader".to_owned(),
        };
        let answering: Vec<_> = self.members().filter(|row| row.state != DOWN).map(|row| spoken(&row.name)).collect();
        let verb = if answering.len() == 1 { "answers" } else { "answer" };
        let members = self.members().count();
        let count = format!("{} of {members} node{} {verb}", answering.len(), if members == 1 { "" } else { "s" });
        let margin = match self.may_fail {
            Some(0) => ", no more may fail".to_owned(),
            Some(more) => format!(", {more} more may fail"),
            None if answering.is_empty() => String::new(),
            None if answering.len() < needed => format!(" ({}), {needed} are needed", answering.join(", ")),
            None if self.leader.is_some() => ", but the leader has too few healthy followers".to_owned(),
            None => String::new(),
        };
        let dissent = |leads: bool, verbs: [&str; 2]| {
            let rows = self.nodes.iter().filter(|row| row.disagrees && (row.state == "leader") == leads);
            let names: Vec<_> = rows.map(|row| spoken(&row.name)).collect();
            if names.is_empty() {
                String::new()
            } else {
                format!("; {} {}", names.join(", "), verbs[usize::from(names.len() > 1)])
            }
        };
        let rivals = dissent(true, ["is a second leader", "are leaders too"]);
        format!("{leader}{rivals}; {count}{margin}{}", dissent(false, ["disagrees", "disagree"]))
    }
}

impl Row {
    fn of(node: &Node, cluster: &Cluster, agreed: Option<&Status>, now: Moment) -> Self {
        let reference = cluster.reference();
        let last = node.last_report();
        let member = reference.and_then(|report| report.members.iter().find(|member| node.is(member)));
        let is_member = member.is_some() || reference.is_none();
        let is_learner = member.is_some_and(|member| !member.is_voter);
        let state = match node.report() {
            None => DOWN,
            Some(_) if !is_member => "non-member",
            Some(report) if report.role == "follower" && is_learner => "learner",
            Some(report) => &report.role,
        };
        let differs = |(own, agreed): (&Status, &Status)| (own.term, &own.leader) != (agreed.term, &agreed.leader);
        let silence = node.last_answer.as_ref().map(|(_, at)| now.elapsed - at.elapsed);
        // The last status of a node that has begun to hang is outdated, although its poll has not timed out yet.
        let is_current = silence.is_some_and(|silence| silence < 2 * POLL_INTERVAL);
        let disagrees = is_member && is_current && node.report().zip(agreed).is_some_and(differs);
        let is_healthy = node.report().is_some_and(|report| report.can_work);
        Self {
            name: node.name().to_owned(),
            addr: node.addr.clone(),
            state: state.to_owned(),
            term: last.map(|report| report.term),
            leader: last.and_then(|report| report.leader.clone()),
            commit: last.and_then(|report| report.commit_index),
            lag: None,
            last_fsync_us: last.and_then(|report| report.last_fsync_us),
            round_trip_us: node.report().and_then(Status::round_trip_to_leader).map(|took| took.as_micros() as u64),
            silent_ms: if state == DOWN { silence.map(|silence| silence.as_millis() as u64) } else { None },
            disagrees,
            node_id: (node.name() != node.addr).then(|| node.name().to_owned()),
            role: node.report().map_or("unreachable", |report| &report.role).to_owned(),
            leader_id: last.and_then(|report| report.leader.clone()),
            is_member,
            is_healthy,
            is_working_voter: is_member && is_healthy && !is_learner && !disagrees,
        }
    }
}

/// Returns the status that names the leader of the newest term. If one term has several leaders, the leader with the most followers wins. A
/// leader does not count if it reports that it has stepped down, or if most nodes are in a newer term.
fn agreed_role<'a>(nodes: &[&'a Node]) -> Option<&'a Status> {
    let reports = || nodes.iter().filter_map(|node| node.report());
    let count = |is_it: &dyn Fn(&Status) -> bool| reports().filter(|report| is_it(report)).count();
    let is_deposed = |role: &Status| {
        let own = reports().find(|report| Some(&report.id) == role.leader.as_ref());
        own.is_some_and(|own| own.term >= role.term && !own.is_leader())
            || 2 * count(&|other| other.term > role.term) > reports().count()
    };
    let support = |role: &Status| count(&|other| (other.term, &other.leader) == (role.term, &role.leader));
    let roles = reports().filter(|role| role.leader.is_some() && !is_deposed(role));
    roles.min_by_key(|role| Reverse((role.term, support(role))))
}

/// Compares the node with `newest`, which is the leader or else the node that has committed the most. A follower learns of a commit later
/// than its leader, so entries that the leader knows to be on the follower do not count as lag.
fn lag(node: &Node, newest: Option<&Status>) -> Option<u64> {
    let member = newest?.members.iter().find(|member| member.id.as_deref() == Some(node.name()));
    let match_index = member.and_then(|member| member.match_index);
    let own = node.last_report()?.commit_index?.max(match_index.unwrap_or(0));
    Some(newest?.commit_index?.saturating_sub(own))
}

fn tenure(leader: &Status) -> Option<String> {
    let fact = format!("{} has led for {}", spoken(&leader.id), duration(leader.leader_for_ms?));
    Some(match &leader.election_reason {
        Some(reason) => format!("{fact}. It was elected because {}.", explain(reason)),
        None => format!("{fact}."),
    })
}

/// Two nodes are apart only if both report it, because the last status of a node that has just failed is outdated.
fn partition(nodes: &[&Node]) -> Vec<Vec<String>> {
    let misses = |one: &Node, other: &Node| {
        let mut members = one.report().into_iter().flat_map(|report| &report.members);
        members
            .find(|member| other.is(member))
            .map(|member| [member.is_connected, member.is_alive].contains(&Some(false)))
    };
    let mut sides: Vec<Vec<usize>> = Vec::new();
    for (place, node) in nodes.iter().enumerate().filter(|(_, node)| node.report().is_some()) {
        let is_near =
            |other: &usize| misses(node, nodes[*other]).zip(misses(nodes[*other], node)) != Some((true, true));
        let mut side: Vec<_> = sides.extract_if(.., |side| side.iter().any(is_near)).flatten().chain([place]).collect();
        side.sort_unstable();
        sides.push(side);
    }
    sides.sort();
    let names = |side: &Vec<usize>| side.iter().map(|place| nodes[*place].name().to_owned()).collect();
    if sides.len() > 1 { sides.iter().map(names).collect() } else { Vec::new() }
}

/// One line about a partition replaces the disagreements and the lost connections that it explains.
fn notes(nodes: &[&Node], rows: &[Row], partition: &[Vec<String>]) -> Vec<String> {
    let names = |side: &Vec<String>| side.iter().map(|name| spoken(name)).collect::<Vec<_>>().join(", ");
    let sides: Vec<_> = partition.iter().map(names).collect();
    let summary = (!sides.is_empty()).then(|| format!("The network is partitioned: {}", sides.join(" | ")));
    let states = nodes
        .iter()
        .zip(rows)
        .filter(|(_, row)| partition.is_empty() || !row.disagrees)
        .filter_map(|(node, row)| state_note(node, row));
    let mut problems: BTreeMap<&str, Vec<String>> = BTreeMap::new();
    for report in nodes.iter().filter_map(|node| node.report()) {
        let is_repeated = |warning: &str| {
            let mut beyond = partition.iter().filter(|side| !side.contains(&report.id)).flatten();
            // Other refusals stay, because they name the cause of the partition.
            [" is not connected", " as POST /cut asked"].iter().any(|end| warning.ends_with(end))
                && beyond.any(|name| warning.starts_with(&format!("{name} ")))
        };
        for problem in report.warnings.iter().filter(|warning| !is_repeated(warning)) {
            problems.entry(problem).or_default().push(spoken(&report.id));
        }
    }
    let problems = problems.into_iter().map(|(problem, ids)| {
        format!("{} {}: {problem}", ids.join(", "), if ids.len() == 1 { "warns" } else { "warn" })
    });
    let transfers = nodes.iter().filter_map(|node| node.report()).flat_map(Status::transfer_notes);
    summary.into_iter().chain(states).chain(transfers).chain(problems).take(MAX_NOTES).collect()
}

fn state_note(node: &Node, row: &Row) -> Option<String> {
    let name = spoken(&row.name);
    let term = row.term.unwrap_or(0);
    Some(match (&node.failure, row.silent_ms, &row.leader) {
        (Some(why), Some(ms), _) => format!("{name} has not answered for {}: {why}", duration(ms)),
        (Some(why), None, _) => failure_text(&row.name, why),
        (None, ..) if !row.is_member => format!("{name} is not a member of the cluster"),
        (None, ..) if !row.disagrees => return None,
        (None, _, Some(leader)) if *leader == row.name => {
            format!("{name} disagrees: it reports that it leads term {term}")
        }
        (None, _, Some(leader)) => format!("{name} disagrees: it follows {} in term {term}", spoken(leader)),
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
