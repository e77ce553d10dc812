//! Tests of how a node rolls back the entries that its leader does not have.

use std::assert_matches;

use bytes::Bytes;
use netbelt_wire::time::Time;

use super::node::{TestNode, answers, at, config, entries, epoch, events, leader, n, sent_to, state_chunks};
use crate::kv::command::{EncodedRequest, Operation};
use crate::protocol::Input;
use crate::protocol::testing::StepEffects;
use crate::replica::{
    Answer, Ask, Base, Body, Chunk, Command, Entry, Event, Offset, Payload, Position, Record, Rejected, Replica,
    RoleName, StateHash, Timer,
};

fn rejected(effects: &StepEffects<Replica>) -> Vec<Rejected> {
    events(effects, |event| if let Event::Rejected(rejected) = event { Some(rejected.clone()) } else { None })
}

/// Makes `node` accept a new leader's entries that conflict with its log. Sends the entries twice, because the first time the node only
/// warns that it will lose writes.
fn force_append(
    node: &mut TestNode,
    from: usize,
    prev: Position,
    entries: impl Fn() -> Vec<Entry>,
) -> StepEffects<Replica> {
    let effects = node.append(from, prev, entries(), prev.offset.0);
    assert!(rejected(&effects).is_empty(), "{effects:?}");
    let last = entries().last().unwrap().position;
    node.receive(from, last.epoch.term.0, Body::Alive { last, leader: Some(n(from)) });
    node.append(from, prev, entries(), prev.offset.0)
}

/// Returns node 2 with entries 1 to 6 of term 1. The entries are in memory and also covered by a snapshot on disk.
fn with_a_snapshot() -> TestNode {
    let mut node = TestNode::new(config(2));
    node.append(1, Position::ORIGIN, entries(1, 1..=6, "a"), 6);
    node.ask(1, Ask::Snapshot);
    while node.machine.snapshot_offset() < Offset(6) {
        assert!(!node.fire(Timer::Snapshot).persisted.is_empty(), "it goes on");
    }
    node
}

#[test]
fn follower_saves_writes_before_rolling_them_back() {
    let mut node = TestNode::new(config(2));
    node.append(1, Position::ORIGIN, entries(1, 1..=6, "a"), 6);
    let effects = force_append(&mut node, 3, at(1, 4), || entries(2, 5..=5, "b"));
    let [rejected] = &rejected(&effects)[..] else { panic!("{effects:?}") };
    let offsets: Vec<_> = rejected.writes.iter().map(|write| write.position.offset.0).collect();
    assert_eq!((rejected.fork, offsets, rejected.complete), (at(1, 4), vec![5, 6], true));
    assert_eq!(node.value("a").as_deref(), Some("6"), "nothing goes before they are kept");
    let fork = rejected.fork;
    let effects = node.step(Input::Requested(Command::Saved { fork }));
    assert_eq!(
        events(&effects, |event| if let Event::Cut { entries, .. } = event { Some(*entries) } else { None }),
        [2]
    );
    assert_eq!((node.value("a").as_deref(), node.machine.log().last()), (Some("4"), at(1, 4)));
    node.append(3, at(1, 4), entries(2, 5..=5, "b"), 5);
    let node = TestNode::restarted(config(2), node.records);
    assert_eq!((node.value("a").as_deref(), node.value("b").as_deref()), (Some("4"), Some("5")));
}

#[test]
fn skip_of_versions_is_applied_and_rolled_back() {
    let mut node = TestNode::new(config(2));
    let mut log = entries(1, 1..=3, "a");
    log[2].payload = Payload::Write(EncodedRequest::skip_to(1000).into_bytes());
    node.append(1, Position::ORIGIN, log, 3);
    assert_eq!(node.machine.store().version(), 1000);
    force_append(&mut node, 3, at(1, 2), || entries(2, 3..=3, "b"));
    node.step(Input::Requested(Command::Saved { fork: at(1, 2) }));
    assert_eq!((node.machine.store().version(), node.machine.store().len()), (1, 1));
}

#[test]
fn follower_requests_snapshot_if_it_cannot_roll_back() {
    let mut node = with_a_snapshot();
    let effects = force_append(&mut node, 3, at(1, 4), || entries(2, 5..=5, "b"));
    assert_eq!(rejected(&effects).len(), 1);
    let effects = node.step(Input::Requested(Command::Saved { fork: at(1, 4) }));
    assert!(node.machine.differs(), "it wants a whole copy");
    assert_matches!(&sent_to(&effects, 3)[..], [Body::Histories { whole: true, .. }], "{effects:?}");
    node.append(3, at(1, 4), entries(2, 5..=5, "b"), 5);
    let mut node = TestNode::restarted(config(2), node.records);
    assert_eq!(node.machine.log().last(), at(1, 6), "its disk can still be read");
    // A later leader has the same entries as this node, so the node does not need a snapshot any more.
    node.append_in_epoch(1, epoch(3), at(1, 6), Vec::new(), 6);
    assert!(!node.machine.differs());
}

#[test]
fn follower_saves_its_values_before_installing_snapshot() {
    let mut node = TestNode::restarted(config(2), with_a_snapshot().records);
    let effects = force_append(&mut node, 3, at(1, 4), || entries(2, 5..=5, "b"));
    assert!(rejected(&effects).is_empty(), "it does not know yet which values the leader has: {effects:?}");
    let histories = vec![(epoch(1), Offset(1)), (epoch(2), Offset(5))];
    let base = Base { at: at(2, 5), bytes: 0, histories, ..Base::default() };
    let chunks = state_chunks("b", "5").into_iter().chain([Bytes::new()]);
    let mut effects = StepEffects::default();
    for (number, data) in (0..).zip(chunks) {
        let sent = node.now;
        let later = Vec::new();
        let done = data.is_empty();
        let chunk = Chunk { epoch: epoch(2), sent, base: base.clone(), later, last: Offset(5), number, data, done };
        effects = node.receive(3, 2, Body::Chunk(chunk));
    }
    let [rejected] = &rejected(&effects)[..] else { panic!("{effects:?}") };
    let Operation::Set { key, value, .. } = &rejected.writes[0].operation else { panic!("{rejected:?}") };
    assert_eq!((&key[..], &value[..], rejected.writes.len()), (&b"a"[..], &b"6"[..], 1));
    assert!(!rejected.complete, "values that were replaced before the snapshot are gone");
    assert_eq!(node.value("a").as_deref(), Some("6"), "nothing goes before they are kept");
    node.step(Input::Requested(Command::Saved { fork: rejected.fork }));
    for node in [TestNode::restarted(config(2), node.records.clone()), node] {
        assert_eq!((node.value("a"), node.value("b").as_deref()), (None, Some("5")));
        assert_eq!(node.machine.log().last(), at(2, 5));
    }
}

/// A follower must install a new leader's snapshot, even if the follower has already applied entries that are newer than the snapshot.
/// Otherwise it could never follow that leader.
#[test]
fn follower_accepts_older_snapshot_if_it_cannot_roll_back() {
    let mut node = TestNode::restarted(config(2), with_a_snapshot().records);
    let base = Base { at: at(1, 3), bytes: 0, histories: vec![(epoch(1), Offset(1))], ..Base::default() };
    let chunks = state_chunks("b", "3").into_iter().chain([Bytes::new()]);
    for (number, data) in (0..).zip(chunks) {
        // The node needs each snapshot chunk up to three times. The first time, it warns about the rollback. The second time, it saves the
        // writes that it will lose. The third time, it accepts the chunk.
        for _ in 0..3 {
            let sent = node.now;
            let later = vec![(epoch(2), Offset(5))];
            let done = data.is_empty();
            let base = base.clone();
            let data = data.clone();
            let chunk = Chunk { epoch: epoch(2), sent, base, later, last: Offset(9), number, data, done };
            let effects = node.receive(3, 2, Body::Chunk(chunk));
            for rejected in rejected(&effects) {
                node.step(Input::Requested(Command::Saved { fork: rejected.fork }));
            }
            node.receive(3, 2, Body::Alive { last: at(2, 9), leader: Some(n(3)) });
        }
    }
    assert_eq!((node.machine.log().last(), node.value("b").as_deref()), (at(1, 3), Some("3")));
}

#[test]
fn follower_accepts_heartbeat_that_refers_to_compacted_entry() {
    let mut node = TestNode::restarted(config(2), with_a_snapshot().records);
    let effects = node.append(1, at(1, 4), Vec::new(), 4);
    assert_eq!(
        sent_to(&effects, 1).last(),
        Some(&Body::Appended { epoch: epoch(1), sent: Time::ZERO, matched: Offset(4) })
    );
}

#[test]
fn leader_ignores_state_hash_from_another_term() {
    let mut leader = leader(config(1));
    let due = leader.machine.log().last().offset.next();
    leader.ask(1, Ask::Verify);
    for _ in 0..4 {
        leader.fire(Timer::Hash);
    }
    leader.advance_time(leader.machine.config().heartbeat); // the leader waits one heartbeat interval for the followers' hashes
    let effects = leader.fire(Timer::Heartbeat);
    let hash = effects.persisted.iter().find_map(|record| match record {
        Record::Append(entries) => match &entries[0].payload {
            Payload::Hash { hash, .. } => Some(*hash),
            _ => None,
        },
        _ => None,
    });
    let hash = hash.unwrap();
    let at = leader.machine.log().position(due).unwrap();
    let other = StateHash([7; 32]);
    leader.receive(2, 1, Body::Hashed { at: Position { epoch: epoch(9), ..at }, hash: other });
    leader.receive(2, 1, Body::Hashed { at, hash });
    let effects = leader.receive(3, 1, Body::Hashed { at, hash });
    let same = [(n(2), true), (n(3), true)].into();
    assert_eq!(answers(&effects), [Ok(Answer::Verified { at: due, hash, followers: same })]);
}

#[test]
fn follower_warns_leader_before_rolling_back_writes() {
    let mut node = TestNode::new(config(2));
    node.append(1, Position::ORIGIN, entries(1, 1..=6, "a"), 6);
    let again = |node: &mut TestNode| node.append(3, at(1, 4), entries(2, 5..=5, "b"), 4);
    let effects = again(&mut node);
    assert_eq!(sent_to(&effects, 3).last(), Some(&Body::Alive { last: at(1, 6), leader: None }));
    assert!(rejected(&effects).is_empty() && rejected(&again(&mut node)).is_empty());
    node.advance_time(node.machine.config().timeout());
    assert_eq!(rejected(&again(&mut node)).len(), 1, "leaders of older versions do not answer");
}

#[test]
fn leader_transfers_leadership_if_peer_has_more_writes() {
    let mut node = leader(config(1));
    let effects = node.receive(2, 1, Body::Alive { last: at(1, 2), leader: None });
    assert_eq!((node.machine.role(), sent_to(&effects, 2).first()), (RoleName::Follower, Some(&Body::TakeOver)));

    let mut node = leader(config(1));
    node.write(1, "a", "1");
    let effects = node.receive(2, 1, Body::Alive { last: at(1, 2), leader: None });
    let last = node.machine.log().last();
    assert_eq!(sent_to(&effects, 2).last(), Some(&Body::Alive { last, leader: Some(n(1)) }), "it has as many writes");
}
