//! Tests of sending a snapshot (a full copy of the leader's state) to a follower.

use bytes::Bytes;
use netbelt_wire::time::Time;

use super::node::{TestNode, at, config, entries, epoch, events, leader, sent_to, state_chunks};
use crate::protocol::testing::StepEffects;
use crate::replica::{Body, Event, Offset, Position, Replica, Timer};

fn chunk_numbers(effects: &StepEffects<Replica>) -> Vec<u64> {
    let number = |body| if let Body::Chunk(chunk) = body { Some(chunk.number) } else { None };
    sent_to(effects, 2).into_iter().filter_map(number).collect()
}

/// Makes the leader start to send a snapshot of its state to node 2.
fn begin_copy(leader: &mut TestNode) -> StepEffects<Replica> {
    let Some((epoch, _)) = leader.machine.log().histories().last().copied() else { panic!("it leads") };
    let base = Offset(0);
    let last = Offset(0);
    leader.receive(2, 1, Body::Histories { epoch, sent: Time::ZERO, histories: Vec::new(), base, last, whole: true })
}

#[test]
fn follower_keeps_received_snapshot_after_restart() {
    let mut follower = TestNode::new(config(2));
    follower.append(1, Position::ORIGIN, entries(1, 1..=2, "a"), 2);
    follower.chunk(at(1, 5), 5, 0, state_chunks("copied", "yes").remove(0), false);
    follower.append(1, at(1, 2), entries(1, 3..=3, "a"), 3);
    let effects = follower.rest_of_copy(at(1, 5), 5, "copied", "yes");
    assert_eq!(
        events(&effects, |event| if let Event::Resync { done, .. } = event { Some(*done) } else { None }),
        [true]
    );
    let follower = TestNode::restarted(config(2), follower.records);
    assert_eq!(follower.machine.log().last(), at(1, 5));
    assert_eq!(follower.value("copied").as_deref(), Some("yes"));
}

#[test]
fn leader_stops_sending_snapshot_if_follower_catches_up() {
    let mut leader = leader(config(1));
    leader.write(1, "a", "1");
    assert_eq!(chunk_numbers(&begin_copy(&mut leader)), [0]);
    let matched = leader.machine.applied();
    leader.appended(2, matched.0);
    leader.advance_time(leader.machine.config().resend * 2);
    let effects = leader.fire(Timer::Resend);
    assert_eq!(chunk_numbers(&effects), [0; 0], "nothing is left to send: {effects:?}");
}

#[test]
fn leader_resends_snapshot_when_follower_returns_after_long_silence() {
    let mut leader = leader(config(1));
    leader.write(1, "a", "1");
    begin_copy(&mut leader);
    leader.advance_time(leader.machine.config().timeout() * 12);
    leader.fire(Timer::Heartbeat);
    assert!(leader.machine.peers().all(|(_, alive)| !alive));
    leader.fire(Timer::Resend);
    assert_eq!(chunk_numbers(&begin_copy(&mut leader)), [0]);
}

#[test]
fn follower_does_not_mix_chunks_of_two_snapshots() {
    let mut follower = TestNode::new(config(2));
    follower.chunk(at(1, 5), 5, 0, state_chunks("a", "5").remove(0), false);
    let effects = follower.chunk(at(1, 6), 6, 1, Bytes::new(), true);
    assert_eq!(
        sent_to(&effects, 1),
        [Body::ChunkTaken { sent: Time::ZERO, at: at(1, 6), next: 0 }],
        "it has none of that copy"
    );
    assert!(follower.machine.is_resyncing());
    follower.chunk(at(1, 6), 6, 0, state_chunks("a", "6").remove(0), false);
    let effects = follower.chunk(at(1, 5), 5, 0, state_chunks("a", "5").remove(0), false);
    assert!(sent_to(&effects, 1).is_empty(), "the older copy does not take its place: {effects:?}");
}

#[test]
fn follower_ignores_outdated_snapshot() {
    let mut follower = TestNode::new(config(2));
    follower.chunk(at(1, 5), 5, 0, state_chunks("a", "5").remove(0), false);
    follower.rest_of_copy(at(1, 5), 5, "a", "5");
    follower.append(1, at(1, 5), entries(1, 6..=7, "a"), 7);
    let effects = follower.chunk(at(1, 3), 3, 0, state_chunks("a", "3").remove(0), false);
    assert_eq!(sent_to(&effects, 1), [Body::Appended { epoch: epoch(1), sent: Time::ZERO, matched: Offset(3) }]);
    assert!(effects.events.is_empty() && effects.persisted.is_empty(), "{effects:?}");
    assert_eq!(follower.value("a").as_deref(), Some("7"));
}

#[test]
fn follower_keeps_newer_entries_when_it_installs_snapshot() {
    let mut follower = TestNode::new(config(2));
    follower.append(1, Position::ORIGIN, entries(1, 1..=7, "a"), 7);
    follower.machine.has_hash_mismatch = true; // simulates a failed hash comparison
    let mut effects = follower.chunk(at(1, 5), 7, 0, state_chunks("a", "5").remove(0), false);
    assert!(
        events(&effects, |event| if let Event::Rejected(rejected) = event { Some(rejected) } else { None }).is_empty()
    );
    effects = follower.rest_of_copy(at(1, 5), 7, "a", "5");
    assert!(!follower.machine.differs() && !effects.persisted.is_empty());
    assert_eq!((follower.machine.log().last(), follower.value("a").as_deref()), (at(1, 7), Some("7")));
}

#[test]
fn leader_skips_chunks_if_follower_already_has_them() {
    let mut leader = leader(config(1));
    for (id, key) in (1..).zip(["a", "b", "c"]) {
        leader.write(id, key, &"x".repeat(300 << 10));
    }
    assert_eq!(chunk_numbers(&begin_copy(&mut leader)), [0]);
    let at = leader.machine.log().position(leader.machine.applied()).unwrap();
    let effects = leader.receive(2, 1, Body::ChunkTaken { sent: Time::ZERO, at, next: 2 });
    assert_eq!(chunk_numbers(&effects), [2]);
}

#[test]
fn follower_drops_partial_snapshot_after_catching_up() {
    let mut follower = TestNode::new(config(2));
    follower.append(1, Position::ORIGIN, entries(1, 1..=2, "a"), 2);
    follower.chunk(at(1, 5), 5, 0, state_chunks("a", "5").remove(0), false);
    assert!(follower.machine.is_resyncing());
    follower.append(1, at(1, 2), entries(1, 3..=6, "a"), 6);
    assert!(!follower.machine.is_resyncing(), "it has come by itself");
}

#[test]
fn follower_requests_snapshot_again_if_chunk_is_missing() {
    let mut follower = TestNode::new(config(2));
    follower.chunk(at(1, 5), 5, 0, state_chunks("a", "5").remove(0), false);
    let effects = follower.chunk(at(1, 5), 5, 2, Bytes::new(), true);
    assert_eq!(
        sent_to(&effects, 1),
        [Body::ChunkTaken { sent: Time::ZERO, at: at(1, 5), next: 0 }],
        "not 1: that may be a late answer"
    );
}

#[test]
fn leader_resends_only_once_after_duplicate_rejections() {
    let mut leader = leader(config(1));
    for id in 1..=20 {
        leader.write(id, "a", "1");
    }
    let (epoch, first) = leader.machine.log().histories()[0];
    let less = || Body::Histories {
        epoch,
        sent: Time::ZERO,
        histories: vec![(epoch, first)],
        base: Offset(0),
        last: Offset(3),
        whole: false,
    };
    let appends = |effects: &StepEffects<Replica>| sent_to(effects, 2).len();
    assert_eq!(appends(&leader.receive(2, 1, less())), 1);
    assert_eq!(appends(&leader.receive(2, 1, less())), 0, "it is being answered");
    leader.appended(2, 20);
    assert_eq!(appends(&leader.receive(2, 1, less())), 1, "it may have lost them");
    leader.appended(2, 20);
    assert_eq!(appends(&leader.receive(2, 1, less())), 0, "it was said before");
    leader.advance_time(leader.machine.config().resend);
    assert_eq!(appends(&leader.receive(2, 1, less())), 1, "it is said again");
    let effects = leader.appended(2, 2);
    assert_eq!(appends(&effects), 0, "an answer of long ago answers no question");
}
