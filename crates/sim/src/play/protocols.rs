//! The words, logs and timers of each protocol.

use std::time::Duration;

use serde_json::{Value, json};

use crate::bully::script::BullyScript;
use crate::raft::observe::EntryLabel;
use crate::raft::script::RaftScript;
use crate::replica::observe::entry_facts;
use crate::replica::script::ReplicaScript;
use crate::script::{Nodes, Scripted};
use crate::trace::Flight;
use netbelt_protocols::protocol::Protocol;

pub(super) trait Playable:
    Scripted<Machine: Clone + Protocol<Event: Clone>, Application: Clone> + Clone
{
    /// Simulated milliseconds in a real second, at normal speed.
    const PACE: u64;
    /// The name of the election timer in `fire`, and the time for which the page draws a full circle.
    const TIMER: (&'static str, Duration);
    /// Buttons for a client's requests. `N` is the node, and the page fills in `VALUE`.
    const REQUESTS: &'static [(&'static str, &'static str)];
    /// The title and the consequence of two leaders.
    const TWO_LEADERS: (&'static str, &'static str);
    /// What a leader does when its commit index rises to `{commit}`.
    const COMMITS: Option<&'static str> = None;

    fn phrase(nodes: &Nodes<Self>, message: &Flight) -> Phrase;

    /// Returns the entries of the log, or `None` if the protocol has no log.
    fn log(machine: &Self::Machine) -> Option<Vec<Value>>;
}

/// What the sender of a message does. In the text, `{to}` stands for the receivers, and other names in braces for the message's facts.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Phrase {
    /// The sign on the message in the ring, and its meaning in the legend.
    pub(super) sign: (&'static str, &'static str),
    pub(super) text: &'static str,
    /// True if an idle cluster sends such messages too.
    pub(super) is_routine: bool,
}

const fn news(sign: (&'static str, &'static str), text: &'static str) -> Phrase {
    Phrase { sign, text, is_routine: false }
}

const fn routine(sign: (&'static str, &'static str), text: &'static str) -> Phrase {
    Phrase { sign, text, is_routine: true }
}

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
        "pre_vote" | "canvass" => routine(("?", "pre-vote"), "asks {to} whether it could win an election"),
        "pre_vote_reply" | "willing" => news(YES, "would vote for {to}"),
        "request_vote" | "claim" => news(VOTE, "asks {to} for a vote in term {term}"),
        "request_vote_reply" | "promise" => news(YES, "gives its vote in term {term} to {to}"),
        "append_entries" | "append" => news(("A", "entries to append"), "sends log entries to {to}"),
        "install_snapshot" | "chunk" => news(("S", "snapshot"), "sends a copy of all data to {to}"),
        "timeout_now" | "take_over" => news(("T", "take over"), "asks {to} to take over"),
        _ => routine(("…", "other"), "sends {type} to {to}"),
    }
}

impl Playable for RaftScript {
    const PACE: u64 = 30;
    const TIMER: (&'static str, Duration) = ("election", Duration::from_millis(300));
    const REQUESTS: &'static [(&'static str, &'static str)] = &[("Write", "propose N VALUE"), ("Read", "read N")];
    const TWO_LEADERS: (&'static str, &'static str) =
        ("A stale leader", "A majority has left the older term, so its leader can commit no new write.");
    const COMMITS: Option<&'static str> =
        Some("commits its log up to entry {commit}, because a majority has confirmed it, and can answer its clients");

    fn phrase(nodes: &Nodes<Self>, Flight { from, label, .. }: &Flight) -> Phrase {
        let is_denied = |fact| label.facts.get(fact) == Some(&Value::Bool(false));
        let has_voted = || nodes.machine(*from).is_some_and(|raft| raft.hard_state().voted_for.is_some());
        match label.kind {
            "pre_vote_reply" if is_denied("granted") => {
                news(NO, "would not vote for {to}: it has a leader, or a newer log or term")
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
            "read_index" => news(("R", "read"), "asks {to} which entries a read must see"),
            "read_index_reply" => news(YES, "lets {to} answer the read from entry {index} on"),
            kind => shared(kind),
        }
    }

    fn log(raft: &Self::Machine) -> Option<Vec<Value>> {
        let entries = raft.log().between(raft.log().base().index, raft.log().last().index);
        Some(entries.iter().map(|entry| json!(EntryLabel::new(entry))).collect())
    }
}

impl Playable for BullyScript {
    const PACE: u64 = 170;
    const TIMER: (&'static str, Duration) = ("silence", Duration::from_millis(1800));
    const REQUESTS: &'static [(&'static str, &'static str)] = &[];
    const TWO_LEADERS: (&'static str, &'static str) = ("Split brain", "Each does the work that only one may do.");

    fn phrase(_: &Nodes<Self>, message: &Flight) -> Phrase {
        match message.label.kind {
            "election" => news(("E", "election"), "announces an election to {to}"),
            "answer" => news(("A", "answer"), "answers {to}: it has the better id, and takes over"),
            "coordinator" => routine(("C", "coordinator"), "announces to {to} that it leads term {term}"),
            "released" => news(("R", "released"), "reports to {to} that its work has ended"),
            kind => shared(kind),
        }
    }

    fn log(_: &Self::Machine) -> Option<Vec<Value>> {
        None
    }
}

impl Playable for ReplicaScript {
    const PACE: u64 = 400;
    const TIMER: (&'static str, Duration) = ("election", Duration::from_millis(7500));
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
}
