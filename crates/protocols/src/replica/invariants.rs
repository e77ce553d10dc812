//! Checks of the invariants that must hold at all times.

use netbelt_wire::mutant;

use super::node::Replica;
use super::role::Role;
use super::types::Rule;

/// Panics if the state of the node is inconsistent.
pub fn check_local(node: &Replica) {
    let base = node.log.base().at.offset;
    let last = node.log.last().offset;
    assert!(base <= node.applied, "the state ends before the log begins: {:?} < {base:?}", node.applied);
    let ahead = node.applied <= node.commit || mutant!("replica_reads_unreplicated");
    assert!(ahead, "entry {:?} was applied, but only entries up to {:?} are committed", node.applied, node.commit);
    assert!(
        node.commit <= last || mutant!("replica_cut_by_commit"),
        "entry {:?} is committed, but the log ends at {last:?}",
        node.commit
    );
    assert!(node.undo.len() <= node.applied.since(base), "the undo list is longer than the list of applied entries");
    assert!(node.vote.term <= node.highest_term, "the node voted in a term that it does not know");
    if let Role::Leader(leader) = &node.role {
        assert_eq!(leader.epoch.term, node.vote.term, "a leader leads the term in which it voted last");
        assert_eq!(node.vote.to, Some(node.config.id), "a leader voted for itself");
        assert!(leader.first <= last.next(), "the first entry of a leader is in its log");
    }
}

/// Checks that no term has two leaders. Applies only to nodes with `Rule::Vote`.
pub fn one_leader_a_term<'a>(nodes: impl Iterator<Item = &'a Replica>) -> Result<(), String> {
    let mut leaders = Vec::new();
    for node in nodes {
        if let (Role::Leader(leader), Rule::Vote) = (&node.role, node.config.rule) {
            if let Some((_, other)) = leaders.iter().find(|(term, _)| *term == leader.epoch.term) {
                return Err(format!("{other} and {} both lead term {}", node.config.id, leader.epoch.term.0));
            }
            leaders.push((leader.epoch.term, node.config.id));
        }
    }
    Ok(())
}

/// Checks log matching: if two logs contain the same position, all earlier entries that both still store are equal.
pub fn logs_match(a: &Replica, b: &Replica) -> Result<(), String> {
    let first = a.log.base().at.offset.max(b.log.base().at.offset).next();
    let mut offset = a.log.last().offset.min(b.log.last().offset);
    let mut agree = false;
    while offset >= first {
        let (Some(one), Some(other)) = (a.log.get(offset), b.log.get(offset)) else { break };
        agree |= one.position == other.position;
        if agree && one != other {
            return Err(format!("{} and {} differ at {:?}: {one:?}, {other:?}", a.config.id, b.config.id, offset));
        }
        offset = offset.prev();
    }
    Ok(())
}
