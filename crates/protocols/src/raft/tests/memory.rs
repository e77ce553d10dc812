//! The limits on the memory of the log.

use super::*;
use crate::raft::state::LogMemory;

/// Proposes an entry, and lets node 2 acknowledge it.
fn commit(node: &mut TestNode) -> StepEffects {
    node.propose("x");
    node.fire(Timer::Flush);
    node.matched(2, 1, node.machine.log().last().index.0)
}

#[test]
fn slow_follower_keeps_entries_in_memory_only_up_to_the_limit() {
    let mut node = TestNode::established_leader();
    node.matched(3, 1, 1);
    node.machine.log_memory = LogMemory { usual: 0, most: 1000, ..node.machine.log_memory };
    let lengths: Vec<_> = (0..7).map(|_| (commit(&mut node), node.machine.log().len()).1).collect();
    assert_eq!(lengths, [1, 2, 3, 4, 5, 6, 0], "an entry of 17 bytes takes 145");
}

#[test]
fn snapshot_transfer_is_aborted_if_the_log_outgrows_the_limit() {
    let mut node = TestNode::established_leader();
    node.machine.log_memory = LogMemory { usual: 0, most: 1000, ..node.machine.log_memory };
    commit(&mut node);
    let outcome = AppendOutcome::Conflict { prev: Position::ORIGIN, first: Index(1), term: None };
    node.receive(3, 1, Body::Appended { round: Round(0), outcome });
    node.fire(Timer::Heartbeat);
    node.step(Input::Requested(Command::OfferChunk { to: n(3), number: 0, data: Bytes::new(), done: false }));
    let aborts =
        |effects: StepEffects| effects.events.iter().any(|event| matches!(event, Event::ChunksUnwanted { .. }));
    assert_eq!((0..9).position(|_| aborts(commit(&mut node))), Some(6));
    assert!(node.machine.log().is_empty());
}

#[test]
fn large_uncommitted_entry_is_not_averaged_with_small_committed_ones() {
    let mut node = TestNode::established_leader();
    for _ in 0..100 {
        commit(&mut node);
    }
    node.step(Input::Requested(Command::Propose { ticket: Ticket(1), command: vec![0; 10_000].into() }));
    node.fire(Timer::Flush);
    assert_eq!(node.machine.uncommitted_bytes(), 10_016);
}

#[test]
fn leader_keeps_many_entries_only_until_a_missing_follower_has_them() {
    let mut node = TestNode::established_leader();
    node.machine.log_memory.spare_entries = 2;
    for _ in 0..9 {
        commit(&mut node);
    }
    assert_eq!(node.machine.log().first_index(), Index(1));
    for (matched, first) in [(3, 4), (11, 11)] {
        node.matched(3, 1, matched);
        commit(&mut node);
        assert_eq!(node.machine.log().first_index(), Index(first));
    }
}
