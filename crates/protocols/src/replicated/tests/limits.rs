//! The limits of the log follow the size of the state.

use super::*;

const MIB: u64 = 1 << 20;

/// Stores ten values of 1 MB.
fn fill(node: &mut StoreNode) {
    let value = Bytes::from(vec![0; 1_000_000]);
    for key in 0..10_u64 {
        let operation = Operation::Set { key: key.to_string().into(), value: value.clone(), condition: None };
        let ask = Ask::Write(SessionRequest::once(operation).encode());
        step(node, Input::Requested(Command { id: RequestId(key), ask, timeout: Duration::from_secs(5) }));
        flush_and_count_entries(node);
        let outcome = raft::AppendOutcome::Matched(node.raft().log().last().index);
        let body = Body::Appended { round: raft::Round(0), outcome };
        receive(node, Message::Raft(raft::Message { term: Term(2), body }));
    }
}

#[test]
fn log_for_an_absent_member_has_half_of_the_state_and_a_quarter_of_its_share() {
    let mut node = leader();
    fill(&mut node);
    let state = node.state().snapshot_bytes();
    assert!(state >= 10_000_000);
    assert_eq!(node.raft().log_memory.absent as u64, state / 2);
    node.set_limits(Limits { log: 8 * MIB, ..Limits::default() });
    assert_eq!(node.raft().log_memory.absent as u64, 2 * MIB);
}
