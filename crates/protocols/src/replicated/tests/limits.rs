//! The limits of the log follow the size of the state, and those of the history the room of the members.

use super::*;
use crate::memory::HistoryRoom;
use crate::protocol::testing::Bench;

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

/// The history may grow from 1,000 bytes to `most`. The log keeps no applied entry.
fn with_room(most: u64) -> Limits {
    let window = Duration::from_secs(300);
    let room = HistoryRoom { window, most, total: u64::MAX, disk: u64::MAX, knows_all_members: true };
    Limits { log: 0, history: 1000, history_room: Some(room), ..Limits::default() }
}

fn has_chunk(effects: &StepEffects<StoreNode>) -> bool {
    let is_chunk = |message: &_| matches!(message, Message::Raft(raft::Message { body: Body::InstallSnapshot(_), .. }));
    effects.sent.iter().any(|(_, message)| is_chunk(message))
}

/// Returns a leader with the learner n4 and a history of `limit`, and whether it has sent a chunk at once to the empty `follower`.
fn ask_for_snapshot(limit: u64, follower: usize) -> (Bench<StoreNode>, bool) {
    let mut bench = Bench::with_lease();
    bench.machine.set_limits(with_room(limit));
    let add = raft::Change::Add { node: NodeId::numbered(4), addr: "n4:1".into() };
    let ask = Ask::Administer(Administration::Change(add));
    bench.step(Input::Requested(Command { id: RequestId(999), ask, timeout: Duration::from_secs(5) }));
    let mut prev = None;
    for _ in 0..30 {
        bench.ask(write(None));
        let mut sent = bench.fire(Timer::Raft(raft::Timer::Flush)).sent;
        sent.extend(bench.fire(Timer::Raft(raft::Timer::Heartbeat)).sent);
        for (to, message) in sent {
            if let Message::Raft(raft::Message { body: Body::Append(append), .. }) = message {
                prev = if to == NodeId::numbered(follower) { Some(append.prev) } else { prev };
            }
        }
        bench.commit();
    }
    assert_eq!(bench.machine.store().history_limit(), Some(limit));
    let outcome = raft::AppendOutcome::Conflict { prev: prev.unwrap(), first: Index(1), term: None };
    let mut is_sent = has_chunk(&bench.deliver(follower, Term(2), Body::Appended { round: raft::Round(0), outcome }));
    is_sent |= has_chunk(&bench.fire(Timer::Raft(raft::Timer::Heartbeat)));
    (bench, is_sent)
}

#[test]
fn only_a_learner_waits_for_the_snapshot_of_a_grown_history() {
    assert_eq!([(4000, 4), (4000, 3), (1000, 4)].map(|(limit, to)| ask_for_snapshot(limit, to).1), [false, true, true]);
}

#[test]
fn snapshot_for_a_learner_begins_when_the_history_fits_the_next_limits() {
    for (most, expected) in [(4000, [true, false]), (2000, [false, true])] {
        let (mut bench, _) = ask_for_snapshot(4000, 4);
        bench.machine.set_limits(with_room(most));
        let before_commit = has_chunk(&bench.fire(Timer::Raft(raft::Timer::Heartbeat)));
        assert_eq!([before_commit, has_chunk(&bench.commit())], expected, "room for {most}");
        assert_eq!(bench.machine.store().history_limit(), Some(most));
    }
}
