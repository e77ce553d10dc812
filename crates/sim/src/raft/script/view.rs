//! Formats the state of Raft nodes for script output.

use std::collections::BTreeSet;

use serde_json::json;

use super::node::{RaftScript, ReadAnswer, number, recover};
use crate::observe::{Facts, facts};
use crate::raft::observe::EntryLabel;
use crate::script::{Answer, Field, Late, Nodes, Refusal};
use netbelt_protocols::node_id::NodeId;
use netbelt_protocols::raft::RoleName;
use netbelt_protocols::raft::progress::Flow;

/// The fields that the `expect` command can check: all fields that the `state` command prints, plus `terms` (the terms of the log entries)
/// and `read` (the result of the latest read).
pub(super) const FIELDS: &[Field] = &[
    Field::plain("up"),
    Field::plain("state"),
    Field::plain("pre_vote"),
    Field::plain("term"),
    Field::of_nodes("leader"),
    Field::of_nodes("voted_for"),
    Field::plain("commit"),
    Field::plain("applied"),
    Field::plain("first"),
    Field::plain("last"),
    Field::plain("terms"),
    Field::plain("durable"),
    Field::of_nodes("members"),
    Field::of_nodes("learners"),
    Field::text("data"),
    Field::text("read"),
];

/// Returns the output of the `state` command for a node. `pre_vote` appears only during a pre-vote. `durable` is the last log index on the
/// disk, and appears only while the script holds back disk writes.
pub(super) fn state(nodes: &Nodes<RaftScript>, node: usize) -> Facts {
    let stored = || recover(nodes.node(node), node, nodes.began);
    let asleep;
    let up = nodes.up(node);
    let (raft, application) = match up {
        Some(up) => (up.host.machine(), &up.application),
        None => {
            asleep = stored();
            (&asleep.0, &asleep.1)
        }
    };
    let log = raft.log();
    let (first, last) = (log.first_index(), log.last().index);
    let entries: Vec<_> = log.between(first.prev(), last).iter().map(EntryLabel::new).collect();
    let members = raft.configuration().members();
    let mut state = facts([
        ("id", json!(node)),
        ("up", json!(up.is_some())),
        ("state", json!(if up.is_some() { raft.role().as_str() } else { "down" })),
        ("term", json!(raft.hard_state().current_term.0)),
        ("leader", json!(raft.leader().map(number))),
        ("voted_for", json!(raft.hard_state().voted_for.map(number))),
        ("commit", json!(application.commit.0)),
        ("applied", json!(application.applied.0)),
        ("first", json!(first.0)),
        ("last", json!(last.0)),
        ("log", json!(entries)),
        ("members", json!(ids(members.keys().copied()))),
        ("learners", json!(ids(members.iter().filter(|(_, m)| !m.voter).map(|(id, _)| *id)))),
        ("data", json!(application.data)),
    ]);
    if raft.role() == RoleName::PreCandidate {
        state.insert("pre_vote".to_owned(), json!(true));
    }
    if up.is_some_and(|up| !up.host.is_settled()) {
        state.insert("durable".to_owned(), json!(stored().0.log().last().index.0));
    }
    state
}

/// Returns the value of field `name` for the `expect` command. Returns `None` for fields that the `state` command always prints.
pub(super) fn field(nodes: &Nodes<RaftScript>, node: usize, name: &str) -> Option<String> {
    let state = || state(nodes, node);
    match name {
        "pre_vote" => Some(state().contains_key("pre_vote").to_string()),
        "durable" => Some(state().get("durable").map_or("all".to_owned(), ToString::to_string)),
        "terms" => {
            let entries = state()["log"].as_array().cloned().unwrap_or_default();
            Some(entries.iter().map(|entry| entry["term"].to_string()).collect::<Vec<_>>().join(","))
        }
        "read" => Some(match nodes.own.latest_reads.get(&node).map(|read| &read.found) {
            None => "waits".to_owned(),
            Some(None) => "none".to_owned(),
            Some(Some((_, data))) => data.join(","),
        }),
        _ => None,
    }
}

/// Lists the replication progress of each follower of a leader. `flow` is `probe` until the leader knows where the logs match, and then
/// `replicate` or `snapshot`.
pub(super) fn progress(nodes: &Nodes<RaftScript>, node: usize) -> Answer {
    let Some(raft) = nodes.machine(node) else { return Answer::is_down(node) };
    let Some(progress) = raft.progress().filter(|_| raft.role() == RoleName::Leader) else {
        return Answer::Refused(Refusal::NotLeader { leader: raft.leader().map(number) });
    };
    let known = progress.iter().filter(|(peer, _)| number(**peer) != node).map(|(peer, progress)| {
        let (flow, in_flight) = match &progress.flow {
            Flow::Probe { awaiting } => ("probe", usize::from(*awaiting)),
            Flow::Replicate { in_flight, .. } => ("replicate", in_flight.len()),
            Flow::Snapshot(_) => ("snapshot", 0),
        };
        facts([
            ("id", json!(node)),
            ("peer", json!(number(*peer))),
            ("match_index", json!(progress.match_index.0)),
            ("next_index", json!(progress.next_index.0)),
            ("flow", json!(flow)),
            ("in_flight", json!(in_flight)),
        ])
    });
    Answer::Listed(known.collect())
}

/// Formats the result of a read: the applied commands and the last applied index.
pub(super) fn late(answer: ReadAnswer) -> Late {
    let id = ("id", json!(answer.node));
    match answer.found {
        Some((index, data)) => Late { ok: true, facts: facts([id, ("read", json!(data)), ("index", json!(index))]) },
        None => Late { ok: false, facts: facts([id, ("read", json!(null)), ("error", json!("no leader"))]) },
    }
}

fn ids(nodes: impl Iterator<Item = NodeId>) -> BTreeSet<usize> {
    nodes.map(number).collect()
}
