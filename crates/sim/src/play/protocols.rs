//! The words, logs and timers of the protocols that elect a leader.

use std::time::Duration;

use netbelt_protocols::bully::Id;
use netbelt_protocols::tally::Tally;
use netbelt_wire::node_id::NodeId;
use netbelt_wire::trace::event::Flight;
use serde_json::{Value, json};

use super::playable::{Details, Phrase, Playable, news, routine};
use crate::bully::script::BullyScript;
use crate::raft::observe::EntryLabel;
use crate::raft::script::RaftScript;
use crate::replica::observe::entry_facts;
use crate::replica::script::ReplicaScript;
use crate::script::Nodes;

const YES: (&str, &str) = ("✓", "yes");
const NO: (&str, &str) = ("−", "no");
const VOTE: (&str, &str) = ("V", "request for a vote");
pub(super) const LIFE: (&str, &str) = ("·", "sign of life");
const BEAT: (&str, &str) = ("H", "heartbeat");

/// Describes the messages that several protocols have.
fn shared(kind: &str) -> Phrase {
    match kind {
        "heartbeat" => routine(BEAT, "sends a heartbeat to {to}"),
        "heartbeat_reply" | "following" => routine(YES, "confirms the heartbeat of {to}"),
        "alive" => routine(LIFE, "sends a sign of life to {to}"),
        "ping" => routine(LIFE, "pings {to} after a long silence"),
        "pre_vote" | "canvass" => routine(("?", "pre-vote"), "asks {to} for a pre-vote"),
        "pre_vote_reply" | "willing" => news(YES, "grants {to} its pre-vote"),
        "request_vote" | "claim" => news(VOTE, "asks {to} for a vote in term {term}"),
        "request_vote_reply" | "promise" => news(YES, "gives its vote in term {term} to {to}"),
        "append_entries" | "append" => news(("A", "entries to append"), "sends log entries to {to}"),
        "install_snapshot" | "chunk" => news(("S", "snapshot"), "sends a copy of all data to {to}"),
        "timeout_now" | "take_over" => news(("T", "take over"), "asks {to} to take over"),
        _ => routine(("…", "other"), "sends {type} to {to}"),
    }
}

impl Playable for RaftScript {
    type Notes = ();

    const PACE: u64 = 30;
    const TIMER: Option<(&'static str, Duration)> = Some(("election", Duration::from_millis(300)));
    const REQUESTS: &'static [(&'static str, &'static str)] =
        &[("Write", "write N VALUE"), ("Write", "propose N VALUE"), ("Read", "read N")];
    const TWO_LEADERS: (&'static str, &'static str) =
        ("A stale leader", "The one in the lower term has no majority, so it can commit nothing.");
    const COMMITS: Option<&'static str> =
        Some("commits its log up to entry {commit}, because a majority has confirmed it");

    fn phrase(nodes: &Nodes<Self>, Flight { from, label, .. }: &Flight) -> Phrase {
        let is_denied = |fact| label.facts.get(fact) == Some(&Value::Bool(false));
        let has_voted = || nodes.machine(*from).is_some_and(|raft| raft.hard_state().voted_for.is_some());
        match label.kind {
            "pre_vote_reply" if is_denied("granted") => {
                news(NO, "denies {to} its pre-vote, because it has a leader, or a newer log or term")
            }
            "request_vote_reply" if is_denied("granted") && has_voted() => {
                news(NO, "rejects {to}, because it has already voted in term {term}")
            }
            "request_vote_reply" if is_denied("granted") => {
                news(NO, "rejects {to}, because its own log or term is newer")
            }
            "append_entries" if label.facts["entries"] == json!([]) => shared("heartbeat"),
            "append_entries_reply" if is_denied("success") => {
                news(NO, "rejects the append of {to}, which does not match its log or term")
            }
            "append_entries_reply" => routine(YES, "confirms the log of {to} up to entry {match_index}"),
            "forward" => news(("W", "forwarded write"), "does not lead, and forwards {data} to {to}"),
            "forward_reply" if label.facts["result"] == "applied" => news(YES, "reports the commit to {to}"),
            "forward_reply" => news(NO, "rejects the write that {to} has forwarded, because its leadership has ended"),
            "read_index" => news(("R", "read"), "asks {to} which entries a read must see"),
            "read_index_reply" => news(YES, "lets {to} answer the read from entry {index} on"),
            kind => shared(kind),
        }
    }

    fn log(raft: &Self::Machine) -> Option<Vec<Value>> {
        let entries = raft.log().between(raft.log().base().index, raft.log().last().index);
        Some(entries.iter().map(|entry| json!(EntryLabel::new(entry))).collect())
    }

    fn commit_index(raft: &Self::Machine) -> u64 {
        raft.commit_index().0
    }

    fn ever_committed(&self) -> Vec<Value> {
        self.committed().map(|entry| json!(EntryLabel::new(entry))).collect()
    }

    fn tally(raft: &Self::Machine) -> Option<Tally<NodeId>> {
        raft.tally()
    }

    fn voters(nodes: &Nodes<Self>, node: usize) -> usize {
        nodes.machine(node).map_or(0, |raft| raft.configuration().voters().count())
    }

    fn node_details(nodes: &Nodes<Self>, node: usize) -> Details {
        let Some(raft) = nodes.machine(node) else { return Vec::new() };
        let followers = raft.progress().into_iter().flatten().filter(|(peer, _)| **peer != raft.config().id);
        followers
            .map(|(peer, at)| (peer.to_string(), format!("next {}, match {}", at.next_index.0, at.match_index.0)))
            .collect()
    }
}

impl Playable for BullyScript {
    type Notes = ();

    const PACE: u64 = 170;
    const TIMER: Option<(&'static str, Duration)> = Some(("silence", Duration::from_millis(1800)));
    const REQUESTS: &'static [(&'static str, &'static str)] = &[];

    fn phrase(_: &Nodes<Self>, message: &Flight) -> Phrase {
        match message.label.kind {
            "election" => news(("E", "election"), "announces an election to {to}"),
            "answer" => news(("A", "answer"), "answers {to}: it ranks higher, and takes over"),
            "coordinator" => routine(("C", "coordinator"), "announces to {to} that it leads term {term}"),
            "released" => news(("R", "released"), "reports to {to} that its work has ended"),
            kind => shared(kind),
        }
    }

    fn tally(bully: &Self::Machine) -> Option<Tally<Id>> {
        bully.tally()
    }
}

impl Playable for ReplicaScript {
    type Notes = ();

    const PACE: u64 = 400;
    const TIMER: Option<(&'static str, Duration)> = Some(("election", Duration::from_millis(7500)));
    const REQUESTS: &'static [(&'static str, &'static str)] = &[("Write", "put N a VALUE"), ("Read", "get N a")];
    const TWO_LEADERS: (&'static str, &'static str) = ("Split brain", "Only the log of one will survive.");

    fn phrase(_: &Nodes<Self>, message: &Flight) -> Phrase {
        match message.label.kind {
            "append_reply" => routine(YES, "confirms the log of {to} up to entry {matched}"),
            "histories" => news(NO, "describes its log to {to}, because the two do not match"),
            kind => shared(kind),
        }
    }

    fn log(replica: &Self::Machine) -> Option<Vec<Value>> {
        Some(replica.log().after(replica.log().base().at.offset).map(entry_facts).collect())
    }

    fn commit_index(replica: &Self::Machine) -> u64 {
        replica.commit().0
    }

    fn tally(replica: &Self::Machine) -> Option<Tally<NodeId>> {
        replica.tally()
    }

    fn node_details(nodes: &Nodes<Self>, node: usize) -> Details {
        let followers = nodes.machine(node).into_iter().flat_map(|replica| replica.followers(nodes.node(node).now));
        followers.map(|follower| (follower.id.to_string(), format!("match {}", follower.matched.0))).collect()
    }
}
