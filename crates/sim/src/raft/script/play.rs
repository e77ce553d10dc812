//! Executes the script commands that are specific to Raft.

use bytes::Bytes;
use serde_json::json;

use super::node::{RaftScript, RequestKind, Setting, encode, number};
use crate::observe::{Facts, facts};
use crate::script::{Answer, Nodes, Refusal, Scripted};
use netbelt_protocols::node_id::NodeId;
use netbelt_protocols::protocol::Input;
use netbelt_protocols::raft::{self, Change, Position, RoleName, Ticket};

/// Proposes `text` on a leader. Returns the log position of the new entry without waiting for the leader's disk.
pub(super) fn propose(nodes: &mut Nodes<RaftScript>, node: usize, text: &str) -> Result<Answer, String> {
    let Some(raft) = nodes.machine(node) else { return Ok(Answer::is_down(node)) };
    if raft.role() != RoleName::Leader {
        return Ok(Answer::Refused(Refusal::NotLeader { leader: raft.leader().map(number) }));
    }
    let ticket = ticket(nodes, node, RequestKind::Other);
    let command = Bytes::copy_from_slice(text.as_bytes());
    nodes.step(node, Input::Requested(raft::Command::Propose { ticket, command }))?;
    Ok(Answer::Told(position_facts(nodes.machine(node).expect("it is up").log().last())))
}

pub(super) fn read(nodes: &mut Nodes<RaftScript>, node: usize) -> Result<Answer, String> {
    if nodes.machine(node).is_none() {
        return Ok(Answer::is_down(node));
    }
    nodes.own.latest_reads.remove(&node);
    let ticket = ticket(nodes, node, RequestKind::Read);
    nodes.step(node, Input::Requested(raft::Command::Read { ticket }))?;
    Ok(Answer::Asked)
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

pub(super) fn transfer(nodes: &mut Nodes<RaftScript>, node: usize, to: usize) -> Result<Answer, String> {
    if nodes.machine(node).is_none() {
        return Ok(Answer::is_down(node));
    }
    let ticket = ticket(nodes, node, RequestKind::Other);
    nodes.step(node, Input::Requested(raft::Command::Transfer { ticket, to: Some(NodeId::numbered(to)) }))?;
    Ok(nodes.own.refused.remove(&ticket).map_or(Answer::Done, |why| Answer::not_now(why.to_string())))
}

/// Asks the leader to add `node` to the cluster. If the leader accepts, starts the new node with an empty member list.
pub(super) fn add(nodes: &mut Nodes<RaftScript>, node: usize, settings: &[Setting]) -> Result<Answer, String> {
    let answer = change(nodes, Change::Add { node: NodeId::numbered(node), addr: String::new() })?;
    if matches!(answer, Answer::Told(_)) && !nodes.has(node) {
        let mut all = nodes.settings;
        settings.iter().for_each(|setting| RaftScript::set(&mut all, setting));
        nodes.insert(node, all)?;
    }
    Ok(answer)
}

pub(super) fn remove(nodes: &mut Nodes<RaftScript>, node: usize) -> Result<Answer, String> {
    change(nodes, Change::Remove { node: NodeId::numbered(node) })
}

/// Sends a membership change to the leader with the highest term.
fn change(nodes: &mut Nodes<RaftScript>, change: Change) -> Result<Answer, String> {
    let leaders = nodes.numbers().into_iter().filter_map(|node| {
        let raft = nodes.machine(node).filter(|raft| raft.role() == RoleName::Leader)?;
        Some((raft.hard_state().current_term, node))
    });
    let Some((_, leader)) = leaders.max() else { return Ok(Answer::not_now("no node leads".to_owned())) };
    let ticket = ticket(nodes, leader, RequestKind::Other);
    nodes.step(leader, Input::Requested(raft::Command::Change { ticket, change }))?;
    if let Some(why) = nodes.own.refused.remove(&ticket) {
        return Ok(Answer::not_now(why.to_string()));
    }
    Ok(Answer::Told(position_facts(nodes.machine(leader).expect("it is up").log().configuration_position())))
}

fn ticket(nodes: &mut Nodes<RaftScript>, node: usize, kind: RequestKind) -> Ticket {
    nodes.own.latest_ticket += 1;
    let ticket = Ticket(nodes.own.latest_ticket);
    if let Some(up) = nodes.up_mut(node) {
        up.application.pending.insert(ticket, kind);
    }
    ticket
}

fn position_facts(position: Position) -> Facts {
    facts([("index", json!(position.index.0)), ("term", json!(position.term.0))])
}
