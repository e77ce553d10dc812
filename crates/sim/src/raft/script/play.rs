//! Executes the script commands that are specific to Raft.

use bytes::Bytes;
use netbelt_protocols::protocol::Input;
use netbelt_protocols::raft::progress::Flow;
use netbelt_protocols::raft::{self, Change, Position, RoleName, Ticket};
use netbelt_wire::node_id::NodeId;
use netbelt_wire::trace::facts::{facts, object};
use serde_json::json;

use super::node::{RaftScript, Setting, encode, number};
use super::writes::{Action, Leadership};
use crate::script::{Answer, Late, Link, Nodes, Refusal, Scripted};

/// Proposes `text` on a leader. Returns the log position of the new entry without waiting for the leader's disk.
pub(super) fn propose(nodes: &mut Nodes<RaftScript>, node: usize, text: &str) -> Result<Answer, String> {
    let Some(raft) = nodes.machine(node) else { return Ok(Answer::is_down(node)) };
    if raft.role() != RoleName::Leader {
        return Ok(Answer::Refused(Refusal::NotLeader { leader: raft.leader().map(number) }));
    }
    let command = Bytes::copy_from_slice(text.as_bytes());
    request(nodes, node, |ticket| raft::Command::Propose { ticket, command })?;
    Ok(told(nodes.machine(node).expect("it is up").log().last()))
}

pub(super) fn write(nodes: &mut Nodes<RaftScript>, node: usize, text: &str) -> Result<Answer, String> {
    nodes.own.latest_ticket += 1;
    let ticket = Ticket(nodes.own.latest_ticket);
    let now = nodes.node(node).now;
    let Some(up) = nodes.up_mut(node) else { return Ok(Answer::is_down(node)) };
    up.application.writes.accept(now, ticket, text);
    serve_writes(nodes, node).map(|()| Answer::Asked)
}

/// Proposes, forwards or answers each write of `node` that is ready for it.
pub(super) fn serve_writes(nodes: &mut Nodes<RaftScript>, node: usize) -> Result<(), String> {
    let now = nodes.node(node).now;
    let Some(up) = nodes.up_mut(node) else { return Ok(()) };
    let raft = up.host.machine();
    let leadership = Leadership { node, leader: raft.leader().map(number), term: raft.hard_state().current_term };
    for action in up.application.writes.take_actions(now, leadership) {
        match action {
            Action::Propose(ticket, text) => {
                nodes.step(node, Input::Requested(raft::Command::Propose { ticket, command: text.into() }))?;
            }
            Action::Send(to, message) => nodes.send(Link { from: node, to }, message),
            Action::Answer(text, result) => {
                let detail = result.map_or_else(|error| ("error", json!(error)), |index| ("index", json!(index)));
                let facts = facts([("id", json!(node)), ("write", json!(text)), detail]);
                nodes.own.answers.push(Late { ok: result.is_ok(), facts });
            }
        }
    }
    Ok(())
}

pub(super) fn snapshot(nodes: &mut Nodes<RaftScript>, node: usize) -> Result<Answer, String> {
    let Some(up) = nodes.up(node) else { return Ok(Answer::is_down(node)) };
    // The application receives committed entries only after pending disk writes finish. A snapshot before then could be incomplete.
    if !up.host.is_settled() {
        return Ok(Answer::not_now(format!("the disk of node {node} is held")));
    }
    let data = encode(&up.application.data);
    for command in [raft::Command::BeginSnapshot, raft::Command::SnapshotChunk(data), raft::Command::EndSnapshot] {
        nodes.step(node, Input::Requested(command))?;
    }
    Ok(Answer::Done)
}

/// Asks the leader to add `node` to the cluster. If the leader accepts, starts the new node with an empty member list.
pub(super) fn add(nodes: &mut Nodes<RaftScript>, node: usize, settings: &[Setting]) -> Result<Answer, String> {
    let answer = change(nodes, Change::Add { node: NodeId::numbered(node), addr: String::new() })?;
    if matches!(answer, Answer::Told(_)) && !nodes.has(node) {
        let mut all = nodes.settings;
        for setting in settings {
            RaftScript::set(&mut all, setting);
        }
        nodes.insert(node, all)?;
    }
    Ok(answer)
}

/// Sends a membership change to the leader with the highest term.
pub(super) fn change(nodes: &mut Nodes<RaftScript>, change: Change) -> Result<Answer, String> {
    let leaders = nodes.numbers().into_iter().filter_map(|node| {
        let raft = nodes.machine(node).filter(|raft| raft.role() == RoleName::Leader)?;
        Some((raft.hard_state().current_term, node))
    });
    let Some((_, leader)) = leaders.max() else { return Ok(Answer::not_now("no node leads".to_owned())) };
    Ok(match request(nodes, leader, |ticket| raft::Command::Change { ticket, change })? {
        Answer::Done => told(nodes.machine(leader).expect("it is up").log().configuration_position()),
        refusal => refusal,
    })
}

/// Sends a command with a new ticket to `node`. Returns `Answer::Asked` for a read, and otherwise `Answer::Done` or the refusal.
pub(super) fn request(
    nodes: &mut Nodes<RaftScript>,
    node: usize,
    command: impl FnOnce(Ticket) -> raft::Command,
) -> Result<Answer, String> {
    let ticket = Ticket(nodes.own.latest_ticket + 1);
    let Some(up) = nodes.up_mut(node) else { return Ok(Answer::is_down(node)) };
    let command = command(ticket);
    let is_read = matches!(command, raft::Command::Read { .. });
    if is_read {
        up.application.pending_reads.insert(ticket);
        nodes.own.latest_reads.remove(&node);
    }
    nodes.own.latest_ticket = ticket.0;
    nodes.step(node, Input::Requested(command))?;
    let refusal = nodes.own.refused.remove(&ticket).map(|why| Answer::not_now(why.to_string()));
    Ok(if is_read { Answer::Asked } else { refusal.unwrap_or(Answer::Done) })
}

fn told(position: Position) -> Answer {
    Answer::Told(facts([("index", json!(position.index.0)), ("term", json!(position.term.0))]))
}

/// Lists the replication progress of each follower of a leader. `flow` is `probe` until the leader knows where the logs match, and then
/// `replicate` or `snapshot`.
pub(super) fn progress(nodes: &Nodes<RaftScript>, node: usize) -> Answer {
    let Some(raft) = nodes.machine(node) else { return Answer::is_down(node) };
    let (RoleName::Leader, Some(progress)) = (raft.role(), raft.progress()) else {
        return Answer::Refused(Refusal::NotLeader { leader: raft.leader().map(number) });
    };
    let known = progress.iter().filter(|(peer, _)| number(**peer) != node).map(|(peer, progress)| {
        let (flow, in_flight) = match &progress.flow {
            Flow::Probe { awaiting } => ("probe", usize::from(*awaiting)),
            Flow::Replicate { in_flight, .. } => ("replicate", in_flight.len()),
            Flow::Snapshot(_) => ("snapshot", 0),
        };
        object(json!({
            "id": node, "peer": number(*peer), "match_index": progress.match_index.0, "next_index": progress.next_index.0,
            "flow": flow, "in_flight": in_flight,
        }))
    });
    Answer::Listed(known.collect())
}
