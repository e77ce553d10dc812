//! Tests of the leader, mainly with followers that are slow, down or returning.

use std::assert_matches;
use std::time::Duration;

use netbelt_wire::time::Time;

use super::node::{TestNode, leader, n, sent_to};
use crate::one_way::Pinging;
use crate::protocol::testing::StepEffects;
use crate::protocol::{Input, Observation};
use crate::replica::{
    Ask, Body, Command, Config, Epoch, Event, Offset, Position, Promise, Record, Replica, Replication, RequestError,
    RequestId, RoleName, Rule, StateHash, Term, Timer,
};

/// Returns the configuration of node 1 in a cluster of size `nodes`. By default, the leader is chosen without voting.
fn config(nodes: usize) -> Config {
    Config::new(n(1), 7, (2..=nodes).map(n))
}

/// Delivers a rejection from node 2, which has only the first entry. It answers a message from time zero.
fn reject(bench: &mut TestNode, whole: bool) -> StepEffects<Replica> {
    let epoch = bench.machine.log().last().epoch;
    let first = Offset(1);
    let histories = vec![(epoch, first)];
    bench.receive(2, 1, Body::Histories { epoch, sent: Time::ZERO, histories, base: Offset(0), last: first, whole })
}

/// Writes, and then lets a snapshot in progress write four chunks.
fn write_and_compact(bench: &mut TestNode, number: u64, key: &str, value: &str) {
    bench.write(number, key, value);
    for _ in 0..4 {
        bench.fire(Timer::Snapshot);
    }
}

/// Returns the number of entries that were sent to node `to`.
fn entries_to(effects: &StepEffects<Replica>, to: usize) -> usize {
    sent_to(effects, to).iter().map(|body| if let Body::Append(append) = body { append.entries.len() } else { 0 }).sum()
}

fn chunks_to(effects: &StepEffects<Replica>, to: usize) -> usize {
    sent_to(effects, to).iter().filter(|body| matches!(body, Body::Chunk(_))).count()
}

/// Returns a leader whose follower lacks entries that are already compacted.
fn leader_with_compacted_log() -> TestNode {
    let mut bench = leader(Config { backlog: 8000, ..config(2) });
    bench.appended(2, 1);
    for number in 0..60 {
        write_and_compact(&mut bench, number, &format!("key-{number}"), &"x".repeat(100));
    }
    assert!(bench.machine.log().base().at.offset > Offset(1));
    bench
}

#[test]
fn leader_stops_sending_snapshot_if_follower_times_out() {
    let mut bench = leader_with_compacted_log();
    let epoch = bench.machine.log().last().epoch;
    let effects = reject(&mut bench, false);
    assert_eq!(chunks_to(&effects, 2), 1);
    assert_eq!(bench.machine.state().open_views(), 1);

    bench.advance_time(Duration::from_secs(70));
    bench.fire(Timer::Heartbeat);
    assert_eq!(bench.machine.state().open_views(), 0, "nothing is kept for one that is gone");

    bench.receive(2, 1, Body::Alive { last: Position { epoch, offset: Offset(1) }, leader: None });
    let effects = reject(&mut bench, false);
    assert_eq!(chunks_to(&effects, 2), 1, "it is back");
}

#[test]
fn leader_reports_follower_lag_even_after_log_compaction() {
    let bench = leader_with_compacted_log();
    let follower = bench.machine.followers(bench.now)[0];
    assert_eq!(follower.entries, bench.machine.log().last().offset.0 - 1);
    let begin = 32;
    assert_eq!(follower.bytes, bench.machine.log().bytes() - begin);
}

#[test]
fn leader_resends_less_often_if_follower_is_slow() {
    let mut bench = leader(config(2));
    bench.appended(2, 1);
    bench.write(1, "key", "value");
    let resend = bench.machine.config().resend;
    let mut sent = 0;
    for _ in 0..16 {
        bench.advance_time(resend);
        bench.receive(2, 1, Body::Alive { last: Position::ORIGIN, leader: Some(n(1)) }); // keeps the follower from timing out
        sent += entries_to(&bench.fire(Timer::Resend), 2);
    }
    assert!((2..=6).contains(&sent), "{sent} times in four seconds");
    bench.appended(2, 2);
    bench.write(2, "key", "again");
    bench.advance_time(resend);
    assert_eq!(entries_to(&bench.fire(Timer::Resend), 2), 1, "once it answers, it is believed to be quick");
}

#[test]
fn candidate_retries_after_short_random_delay() {
    let vote = Config { rule: Rule::Vote, ..config(3) };
    let timeout = vote.election_timeout.clone();
    let fixed = vote.timeout()..=vote.timeout();
    let spread = *timeout.end() - *timeout.start();
    let mut bench = TestNode::new(vote.clone());
    bench.advance_time(*timeout.end());
    let effects = bench.fire(Timer::Election);
    assert_eq!(effects.timers[&Timer::Election], spread..=2 * spread);
    let effects = TestNode::new(Config { election_timeout: fixed.clone(), ..vote }).fire(Timer::Election);
    assert_eq!(effects.timers[&Timer::Election], fixed, "nothing tells two such nodes apart");
}

#[test]
fn write_is_acknowledged_only_after_enough_nodes_store_it() {
    let semi_sync = Config { replication: Replication::SemiSync, ..config(3) };
    let mut bench = leader(semi_sync);
    for follower in [2, 3] {
        bench.appended(follower, 1);
    }
    let after_write = bench.write(1, "key", "value");
    assert!(
        after_write.events.is_empty() && after_write.persisted.iter().any(|record| matches!(record, Record::Append(_)))
    );
    let after_ack = bench.appended(3, 2);
    assert_eq!(after_ack.order, ["emit"]);
    let mut bench = leader(config(1));
    let alone = bench.write(1, "key", "value");
    assert_eq!(alone.order, ["persist", "persist", "emit"], "the commit offset is noted with it");
}

#[test]
fn uncommitted_change_of_in_sync_set_does_not_block_removal_of_dead_follower() {
    let mut bench = leader(Config { replication: Replication::Sync, ..config(3) });
    bench.advance_time(bench.machine.config().timeout());
    bench.appended(2, 2);
    assert_eq!(bench.machine.commit(), Offset(0), "node 3 lacks the first set");
    bench.fire(Timer::Heartbeat);
    assert_eq!(*bench.machine.in_sync(), [n(1), n(2)].into());
    bench.appended(2, 3);
    assert_eq!(bench.machine.commit(), Offset(3));
}

#[test]
fn leader_records_vote_for_itself() {
    let bench = leader(config(2));
    assert_eq!(bench.machine.promise(), Promise { term: Term(1), to: Some(n(1)) });
}

#[test]
fn leader_without_data_steps_down_if_peer_has_data() {
    let mut empty = TestNode::new(config(3));
    empty.advance_time(*empty.machine.config().election_timeout.end());
    empty.fire(Timer::Election);
    assert_eq!(empty.machine.role(), RoleName::Leader, "it heard nobody");
    let theirs = Position { epoch: Epoch { term: Term(1), history: 3 }, offset: Offset(4) };
    empty.receive(2, 1, Body::Alive { last: theirs, leader: None });
    assert_eq!((empty.machine.role(), empty.machine.leader()), (RoleName::Follower, None));
    empty.fire(Timer::Election);
    assert_eq!(empty.machine.role(), RoleName::Follower, "2 has more");
}

#[test]
fn leader_steps_down_if_majority_has_different_state_hash() {
    let verified = |theirs: [u8; 2]| {
        let mut bench = leader(config(3));
        bench.write(1, "key", "value");
        bench.ask(2, Ask::Verify);
        let at = bench.machine.log().last();
        for _ in 0..4 {
            bench.fire(Timer::Hash);
        }
        let before = bench.machine.log().last();
        for (follower, hash) in [2, 3].into_iter().zip(theirs) {
            bench.receive(follower, 1, Body::Hashed { at, hash: StateHash([hash; 32]) });
        }
        (bench.machine.role(), bench.machine.differs(), bench.machine.log().last() != before)
    };
    assert_eq!(verified([7, 7]), (RoleName::Follower, true, false), "two agree against it");
    assert_eq!(verified([7, 8]), (RoleName::Leader, false, true), "nobody knows who is right: its own counts");
}

#[test]
fn node_reports_empty_log_if_its_state_is_corrupt() {
    let mut bench = TestNode::new(config(2));
    bench.machine.has_hash_mismatch = true;
    bench.advance_time(Duration::from_secs(2));
    let sent = bench.fire(Timer::Heartbeat).sent;
    assert_matches!(sent[0].1.body, Body::Alive { last: Position::ORIGIN, .. });
}

#[test]
fn leader_pauses_writes_when_successor_has_almost_caught_up() {
    let mut bench = leader(config(2));
    let step_down = |to| {
        Input::Requested(Command::Ask { id: RequestId(9), ask: Ask::StepDown { to }, timeout: Duration::from_secs(60) })
    };
    for number in 0..1100 {
        bench.write(100 + number, "key", "value");
    }
    bench.step(step_down(Some(n(2))));
    assert_eq!(bench.write(1, "key", "value").events.len(), 1, "2 is far behind");
    bench.appended(2, 500);
    assert!(bench.write(2, "key", "value").events.is_empty(), "it would never have everything");
    let again = bench.step(step_down(None)).events;
    assert_matches!(&again[..], [Event::Answered { answer: Err(RequestError::HandingOver), .. }], "{again:?}");
    let all = bench.machine.log().last().offset.0;
    let after_ack = bench.appended(2, all);
    let has_take_over =
        |effects: &StepEffects<Replica>| effects.sent.iter().any(|(_, message)| message.body == Body::TakeOver);
    assert!(has_take_over(&after_ack));
    bench.advance_time(Duration::from_secs(2));
    assert!(has_take_over(&bench.fire(Timer::Heartbeat)), "it may have been lost");

    let mut bench = leader(config(2));
    bench.advance_time(Duration::from_secs(60));
    bench.fire(Timer::Heartbeat);
    let dead = bench.step(step_down(Some(n(2)))).events;
    assert_matches!(&dead[..], [Event::Answered { answer: Err(RequestError::Unheard(_)), .. }], "{dead:?}");
}

/// A leader that steps down must send `TakeOver` to one follower at a time. Otherwise, two followers could lead in the same term.
#[test]
fn leader_asks_only_one_follower_at_a_time_to_take_over() {
    let mut bench = leader(config(3));
    bench.write(1, "key", "value");
    let last = bench.machine.log().last().offset.0;
    let ask = Ask::StepDown { to: None };
    bench.step(Input::Requested(Command::Ask { id: RequestId(9), ask, timeout: Duration::from_secs(60) }));
    let take_over_recipients = |effects: StepEffects<Replica>| -> Vec<_> {
        effects.sent.iter().filter(|(_, message)| message.body == Body::TakeOver).map(|(to, _)| *to).collect()
    };
    assert_eq!(take_over_recipients(bench.appended(3, last)), [n(3)]);
    assert_eq!(take_over_recipients(bench.appended(2, last)), [], "a better successor comes too late");
    assert_eq!(take_over_recipients(bench.fire(Timer::Heartbeat)), [n(3)], "the request may have been lost");
    assert_eq!(take_over_recipients(bench.fire(Timer::Heartbeat)), [n(2)], "node 3 does not take over");
}

#[test]
fn log_size_limit_includes_memory_overhead_of_entries() {
    let mut bench = leader(Config { backlog: 40_000, ..config(2) });
    for number in 0..1000 {
        write_and_compact(&mut bench, number, "key", "x");
        let last = bench.machine.log().last().offset.0;
        bench.appended(2, last);
    }
    let log = bench.machine.log();
    let entries = log.last().offset.since(log.base().at.offset);
    assert!((50..250).contains(&entries), "each of {entries} takes about 400 bytes");
}

#[test]
fn leader_keeps_entries_until_follower_has_caught_up() {
    let mut bench = leader_with_compacted_log();
    let backlog = bench.machine.config().backlog;
    let mut effects = reject(&mut bench, false);
    let base = bench.machine.applied();
    let mut number = 100;
    let mut write = |bench: &mut TestNode| {
        for _ in 0..20 {
            write_and_compact(bench, number, &format!("key-{}", number % 60), &"y".repeat(100));
            number += 1;
        }
    };
    write(&mut bench);
    while let Some(Body::Chunk(chunk)) = effects.sent.pop().map(|(_, message)| message.body)
        && !chunk.done
    {
        effects = bench.receive(2, 1, Body::ChunkTaken { sent: bench.now, at: chunk.base.at, next: chunk.number + 1 });
    }
    effects = bench.appended(2, base.0);
    assert!(entries_to(&effects, 2) > 0, "what was written meanwhile is there: {effects:?}");
    write(&mut bench);
    bench.advance_time(bench.machine.config().resend);
    effects = bench.fire(Timer::Resend);
    assert_eq!(
        (entries_to(&effects, 2) > 0, chunks_to(&effects, 2)),
        (true, 0),
        "it is slow, and all is there still: {effects:?}"
    );
    let last = bench.machine.log().last().offset.0;
    bench.appended(2, last);
    bench.write(1, "key", "value");
    assert!(bench.machine.log().kept_bytes() < 2 * backlog, "it has everything: nothing is kept for it");
}

/// In `sync` mode, writes cannot commit while a follower is still receiving a snapshot, so they pile up. The leader must not abort the
/// snapshot because of these writes, or they would never commit.
#[test]
fn leader_keeps_sending_snapshot_if_writes_are_waiting() {
    let mut bench = leader(Config { backlog: 8000, replication: Replication::Sync, min_replicas: 1, ..config(2) });
    for number in 0..200 {
        bench.write(number, "key", &"x".repeat(100));
    }
    assert!(bench.machine.commit() < bench.machine.log().last().offset);
    assert_eq!(chunks_to(&reject(&mut bench, true), 2), 1);
    bench.write(300, "key", "x");
    bench.fire(Timer::Snapshot);
    let at = bench.machine.log().base_at(bench.machine.applied()).at;
    let next = bench.receive(2, 1, Body::ChunkTaken { sent: bench.now, at, next: 1 });
    assert_eq!(chunks_to(&next, 2), 1, "the next part");
}

#[test]
fn leader_stops_sending_snapshot_if_log_grows_too_large() {
    let mut bench = leader_with_compacted_log();
    assert_eq!(chunks_to(&reject(&mut bench, false), 2), 1);
    let limit = 4 * bench.machine.config().backlog + bench.machine.store().bytes() as u64;
    for number in 0..200 {
        bench.write(100 + number, "key", &"x".repeat(100));
        bench.fire(Timer::Snapshot);
        assert!(bench.machine.log().kept_bytes() <= limit + 1000, "memory has an end");
    }
}

#[test]
fn leader_is_established_once_a_majority_has_its_first_entry() {
    let mut bench = leader(Config { rule: Rule::Vote, ..config(3) });
    assert!(!bench.machine.is_established());
    bench.appended(2, 1);
    assert!(bench.machine.is_established());
}

#[test]
fn ping_names_a_partner_only_while_its_heartbeats_arrive() {
    let mut bench = leader(config(3));
    assert!(bench.machine.own_ping(bench.now).has_partner);
    let waited = 2 * bench.machine.config().heartbeat;
    bench.advance_time(waited);
    let ping = bench.machine.own_ping(bench.now);
    assert_eq!((ping.has_partner, ping.tenure), (false, Some(waited)));
    assert_eq!(Replica::ping_in(&Replica::message_of(ping)), Some(ping));
}

#[test]
fn new_link_carries_a_heartbeat_only_after_the_start() {
    let connect = |node: &mut TestNode| sent_to(&node.observe(Observation::Connected(n(2))), 2);
    let mut node = TestNode::unstarted(Replica::recover(super::node::config(1), []).unwrap());
    assert_matches!(connect(&mut node)[..], []);
    node.step(Input::Started);
    assert_matches!(connect(&mut node)[..], [Body::Alive { leader: None, .. }]);
}
