//! One test for each rule of the replication protocol.

use std::assert_matches;
use std::time::Duration;

use super::node::{TestNode, answers, at, config, entries, leader, n, request, sent_to, state_chunks};
use crate::kv::command::{Operation, SessionRequest};
use crate::replica::{
    Answer, Ask, Body, Config, Entry, Epoch, Offset, Payload, Position, Replica, Replication, RequestError, RoleName,
    Rule, Term, Timer,
};

fn votes(id: usize) -> Config {
    Config { rule: Rule::Vote, replication: Replication::SemiSync, ..config(id) }
}

#[test]
fn node_votes_once_per_term_even_after_restart() {
    let mut node = TestNode::new(votes(2));
    let request_vote = |node: &mut TestNode, from| {
        sent_to(&node.receive(from, 1, Body::Claim { last: Position::ORIGIN, transfer: false }), from)
    };
    assert_eq!(request_vote(&mut node, 1).last(), Some(&Body::Promise));
    assert!(!request_vote(&mut node, 3).contains(&Body::Promise));
    let mut node = TestNode::restarted(votes(2), node.records);
    assert!(!request_vote(&mut node, 3).contains(&Body::Promise), "promised to another one before");
    assert_eq!(request_vote(&mut node, 1).last(), Some(&Body::Promise), "the first answer may be lost");
}

#[test]
fn vote_is_denied_to_candidate_with_shorter_log() {
    let mut node = TestNode::new(votes(2));
    node.append(1, Position::ORIGIN, entries(1, 1..=3, "a"), 3);
    node.advance_time(node.machine.config().timeout() * 2);
    let vote_request = |last| Body::Claim { last, transfer: false };
    assert!(!sent_to(&node.receive(3, 2, vote_request(at(1, 2))), 3).contains(&Body::Promise));
    assert!(sent_to(&node.receive(3, 2, vote_request(at(1, 3))), 3).contains(&Body::Promise));
}

#[test]
fn follower_rejects_leader_with_stale_term() {
    let mut node = TestNode::new(config(2));
    node.append(3, Position::ORIGIN, entries(2, 1..=2, "a"), 2);
    let effects = node.append(1, Position::ORIGIN, entries(1, 1..=2, "b"), 2);
    assert_eq!((node.machine.leader(), effects.persisted.len()), (Some(n(3)), 0));
}

#[test]
fn leader_with_lower_id_wins_if_terms_are_equal() {
    let mut node = leader(config(1));
    let term = node.machine.term();
    // An empty message would count as a bare heartbeat, which does not reach the tie-break.
    node.append(2, Position::ORIGIN, entries(term.0, 1..=1, "a"), 0);
    assert_eq!(node.machine.role(), RoleName::Leader, "1 comes before 2");
}

#[test]
fn leader_rejects_write_after_losing_its_majority() {
    let mut node = leader(votes(1));
    node.advance_time(node.machine.config().timeout() * 2);
    let effects = node.ask(1, Ask::Write { request: request("a", "late"), term: None });
    assert_matches!(answers(&effects)[..], [Err(RequestError::NotLeader { .. })], "{effects:?}");
}

#[test]
fn read_reports_no_lag_after_follower_catches_up() {
    let mut node = TestNode::new(config(2));
    node.ask(1, Ask::Read { key: "a".into(), after: Some(Offset(2)) });
    let effects = node.append(1, Position::ORIGIN, entries(1, 1..=2, "a"), 2);
    let lag = Some(Duration::ZERO);
    assert_matches!(&answers(&effects)[..], [Ok(Answer::Value { lag: known, .. })] if *known == lag, "{effects:?}");
}

#[test]
fn node_does_not_become_leader_if_peer_is_ahead() {
    let mut node = TestNode::new(config(1));
    node.receive(2, 1, Body::Alive { last: at(1, 3), leader: None });
    node.fire(Timer::Election);
    assert_eq!(node.machine.role(), RoleName::Follower);
    node.advance_time(node.machine.config().timeout() * 2);
    node.fire(Timer::Election);
    assert_eq!(node.machine.role(), RoleName::Leader, "nobody is heard any more");
}

#[test]
fn stale_acknowledgements_do_not_extend_leadership() {
    let mut node = leader(votes(1));
    assert!(!node.machine.leads(node.now), "others may have promised a later term at once: nobody follows it yet");
    let sent = node.now;
    for other in [2, 3] {
        node.appended(other, 1);
    }
    assert!(node.machine.leads(node.now));
    node.advance_time(node.machine.config().timeout());
    for other in [2, 3] {
        node.appended_late(other, 1, sent); // these responses waited in the socket while the leader was paused
    }
    assert!(!node.machine.leads(node.now));
    let effects = node.ask(1, Ask::Write { request: request("a", "1"), term: None });
    assert_matches!(answers(&effects)[..], [Err(RequestError::NotLeader { .. })], "{effects:?}");
}

#[test]
fn follower_echoes_timestamp_of_heartbeat() {
    let mut node = TestNode::new(config(2));
    node.append(1, Position::ORIGIN, entries(1, 1..=2, "a"), 2);
    node.advance_time(node.machine.config().heartbeat);
    let sent = node.now;
    let echoed_times = |effects| {
        sent_to(&effects, 1)
            .into_iter()
            .map(|body| if let Body::Appended { sent, .. } = body { Some(sent) } else { None })
            .collect::<Vec<_>>()
    };
    assert_eq!(echoed_times(node.append(1, at(1, 2), Vec::new(), 2)), [Some(sent)]);
}

#[test]
fn write_is_invisible_until_enough_nodes_store_it() {
    let mut node = leader(votes(1));
    node.write(1, "a", "unseen");
    node.advance_time(Duration::from_secs(6));
    for other in [2, 3] {
        node.receive(other, 1, Body::Alive { last: Position::ORIGIN, leader: Some(n(1)) });
        node.appended(other, 0);
    }
    let effects = node.fire(Timer::Deadline);
    assert!(
        matches!(answers(&effects)[..], [Err(RequestError::NotEnoughCopies { acks: 1, needed: 2, .. })]),
        "{effects:?}"
    );
    assert_eq!(node.value("a"), None);
    node.appended(2, 2);
    assert_eq!(node.value("a").as_deref(), Some("unseen"), "it has come through");
}

#[test]
fn synchronous_write_waits_until_slow_follower_is_excluded() {
    let mut node = leader(Config { replication: Replication::Sync, ..config(1) });
    for other in [2, 3] {
        node.appended(other, 2);
    }
    assert_eq!((node.machine.commit(), node.machine.in_sync().len()), (Offset(2), 3));
    node.write(1, "a", "1");
    let effects = node.appended(2, 3);
    assert!(answers(&effects).is_empty(), "3 is in sync, and has it not");
    let pass = node.machine.config().timeout();
    node.advance_time(pass / 2);
    node.appended(2, 3);
    node.advance_time(pass / 2);
    let effects = node.fire(Timer::Heartbeat);
    assert!(answers(&effects).is_empty(), "{effects:?}");
    assert_eq!(node.machine.in_sync(), &[n(1), n(2)].into(), "3 is late, and leaves");
    let effects = node.appended(2, 4);
    assert_matches!(answers(&effects)[..], [Ok(Answer::Written { acks: 2, .. })], "{effects:?}");
}

#[test]
fn delete_is_replicated_to_followers() {
    let mut node = leader(config(1));
    for other in [2, 3] {
        node.appended(other, 1);
    }
    let operation = Operation::Delete { key: "a".into(), condition: None };
    let delete = SessionRequest::once(operation).encode();
    node.ask(1, Ask::Write { request: delete.clone(), term: None });
    let effects = node.fire(Timer::Flush);
    let sent = sent_to(&effects, 2).into_iter().find_map(|body| match body {
        Body::Append(append) => append.entries.last().map(|entry| entry.payload.clone()),
        _ => None,
    });
    assert_eq!(sent, Some(Payload::Write(delete.into_bytes())));
}

#[test]
fn follower_keeps_old_state_until_new_state_is_complete() {
    let mut follower = TestNode::new(config(2));
    follower.append(1, Position::ORIGIN, entries(1, 1..=2, "a"), 2);
    follower.chunk(at(1, 5), 5, 0, state_chunks("b", "5").remove(0), false);
    assert_eq!((follower.value("a").as_deref(), follower.value("b")), (Some("2"), None));
    follower.rest_of_copy(at(1, 5), 5, "b", "5");
    assert_eq!((follower.value("a"), follower.value("b").as_deref()), (None, Some("5")));
}

#[test]
fn follower_persists_entries_before_acknowledging() {
    let mut follower = TestNode::new(config(2));
    follower.append(1, Position::ORIGIN, entries(1, 1..=1, "a"), 1);
    let effects = follower.append(1, at(1, 1), entries(1, 2..=2, "a"), 1);
    let first_send = effects.order.iter().position(|name| *name == "send");
    assert_eq!(
        effects.order.iter().rposition(|name| *name == "persist").max(first_send),
        first_send,
        "{:?}",
        effects.order
    );
}

#[test]
fn new_node_waits_for_peers_before_becoming_leader() {
    let mut node = TestNode::new(config(3));
    assert!(answers(&node.ask(1, Ask::Promote { force: false })).is_empty(), "it has heard nobody");
    node.receive(2, 1, Body::Alive { last: at(1, 3), leader: None });
    node.fire(Timer::Election);
    assert_eq!(node.machine.role(), RoleName::Follower, "2 has more");
    let mut node = TestNode::new(config(3));
    node.ask(1, Ask::Promote { force: false });
    node.receive(2, 1, Body::Alive { last: Position::ORIGIN, leader: None });
    let effects = node.fire(Timer::Election);
    let promoted = Answer::Promoted { term: Term(2), may_lose: None, unheard: [n(1)].into() };
    assert_eq!(answers(&effects), [Ok(promoted)], "although 2 comes before 3");
}

#[test]
fn request_that_times_out_is_answered_with_its_cause() {
    let read = Ask::Read { key: "a".into(), after: Some(Offset(9)) };
    for (mut node, ask, cause) in [
        (TestNode::new(config(3)), read, RequestError::NotThere { after: Offset(9), at: Offset(0) }),
        (TestNode::new(votes(3)), Ask::Promote { force: false }, RequestError::NoMajority),
        (leader(config(1)), Ask::StepDown { to: None }, RequestError::NoSuccessor),
    ] {
        assert_eq!(answers(&node.ask(1, ask)), []);
        node.advance_time(Duration::from_secs(4));
        assert_eq!(answers(&node.fire(Timer::Deadline)), []);
        node.advance_time(Duration::from_secs(1));
        assert_eq!(answers(&node.fire(Timer::Deadline)), [Err(cause)]);
    }
}

/// Returns node 3, which has asked its leader, node 1, to hand over.
fn promoted_follower(config: Config) -> TestNode {
    let mut node = TestNode::new(config);
    node.append(1, Position::ORIGIN, entries(1, 1..=2, "a"), 2);
    assert_eq!(sent_to(&node.ask(1, Ask::Promote { force: false }), 1), [Body::HandOver]);
    node
}

#[test]
fn pending_promotion_asks_the_next_leader_at_each_heartbeat() {
    for config in [config(3), votes(3), Config { replication: Replication::Sync, ..config(3) }] {
        let mut node = promoted_follower(config);
        node.append(2, at(1, 2), entries(2, 3..=3, "b"), 2);
        for _ in 0..2 {
            assert!(sent_to(&node.fire(Timer::Heartbeat), 2).contains(&Body::HandOver));
        }
    }
    let mut node = promoted_follower(config(3));
    node.append(2, at(1, 2), entries(2, 3..=3, "b"), 2);
    let promoted = Answer::Promoted { term: Term(3), may_lose: Some(0), unheard: [].into() };
    assert_eq!(answers(&node.receive(2, 2, Body::TakeOver)), [Ok(promoted)]);
}

/// The leader would pause its writes for a successor that ignores `TakeOver`.
#[test]
fn promoted_node_asks_no_leader_until_it_may_lead() {
    let machine = Replica::recover(votes(3), []).unwrap().without_memory();
    let mut node = TestNode::start(machine);
    node.receive(2, 1, Body::Alive { last: at(1, 3), leader: Some(n(1)) });
    node.append(1, Position::ORIGIN, entries(1, 1..=2, "a"), 2);
    assert_eq!(sent_to(&node.ask(1, Ask::Promote { force: false }), 1), []);
    assert!(!sent_to(&node.fire(Timer::Heartbeat), 1).contains(&Body::HandOver));
    node.append(1, at(1, 2), entries(1, 3..=3, "a"), 2);
    assert!(sent_to(&node.fire(Timer::Heartbeat), 1).contains(&Body::HandOver));
}

#[test]
fn forced_promotion_reports_unknown_loss_while_a_peer_leads() {
    for (leader, may_lose, unheard) in [(Some(n(1)), None, vec![n(1)]), (None, Some(0), vec![])] {
        let mut node = TestNode::new(config(3));
        node.append(1, Position::ORIGIN, entries(1, 1..=2, "a"), 2);
        for peer in [1, 2] {
            node.receive(peer, 1, Body::Alive { last: at(1, 2), leader });
        }
        let promoted = Answer::Promoted { term: Term(2), may_lose, unheard: unheard.into_iter().collect() };
        assert_eq!(answers(&node.ask(1, Ask::Promote { force: true })), [Ok(promoted)]);
    }
}

#[test]
fn forced_promotion_reports_a_leader_that_only_a_peer_knows() {
    let mut node = TestNode::new(config(3));
    node.append(1, Position::ORIGIN, entries(1, 1..=2, "a"), 2);
    node.receive(2, 1, Body::Alive { last: at(1, 2), leader: Some(n(1)) });
    node.receive(1, 2, Body::Alive { last: at(1, 2), leader: Some(n(2)) });
    let promoted = Answer::Promoted { term: Term(3), may_lose: None, unheard: [n(1), n(2)].into() };
    assert_eq!(answers(&node.ask(1, Ask::Promote { force: true })), [Ok(promoted)]);
}

/// The leader resumes its writes when the transfer times out.
#[test]
fn repeated_election_after_a_transfer_reports_unknown_loss() {
    let mut node = promoted_follower(Config { replication: Replication::Async, ..votes(3) });
    node.receive(1, 1, Body::TakeOver);
    node.advance_time(node.machine.config().timeout() * 2);
    node.receive(2, 1, Body::Alive { last: at(1, 2), leader: None });
    node.fire(Timer::Election);
    node.receive(2, 2, Body::Willing);
    let promoted = Answer::Promoted { term: Term(3), may_lose: None, unheard: [n(1)].into() };
    assert_eq!(answers(&node.receive(2, 3, Body::Promise)), [Ok(promoted)]);
}

#[test]
fn promotion_before_the_election_timer_ignores_a_timed_out_leader() {
    let mut node = TestNode::new(config(3));
    let set = Entry { position: at(1, 3), payload: Payload::InSync([n(1), n(2), n(3)].into()) };
    node.append(1, Position::ORIGIN, [entries(1, 1..=2, "a"), vec![set]].concat(), 3);
    node.advance_time(node.machine.config().timeout());
    node.receive(2, 1, Body::Alive { last: at(1, 2), leader: None });
    let promoted = Answer::Promoted { term: Term(2), may_lose: None, unheard: [n(1)].into() };
    assert_eq!(answers(&node.ask(1, Ask::Promote { force: false })), [Ok(promoted)]);
}

#[test]
fn forced_leader_overrules_only_writes_of_earlier_terms() {
    let mut node = TestNode::new(config(3));
    node.append(1, Position::ORIGIN, entries(1, 1..=2, "a"), 2);
    node.ask(1, Ask::Promote { force: true });
    let effects = node.receive(2, 2, Body::Alive { last: at(1, 5), leader: None });
    assert_eq!(sent_to(&effects, 2).last(), Some(&Body::Alive { last: at(1, 2), leader: Some(n(3)) }));
    assert_eq!(node.machine.role(), RoleName::Leader);
    node.receive(2, 2, Body::Alive { last: at(2, 2), leader: None });
    assert_eq!(node.machine.role(), RoleName::Follower, "a rival in the same term has accepted a write");
}

#[test]
fn votes_rule_out_loss_only_if_writes_need_a_majority() {
    let cases = [
        (Replication::SemiSync, false, Some(0), vec![]),
        (Replication::SemiSync, true, Some(0), vec![]),
        (Replication::Async, false, None, vec![n(1)]),
        (Replication::Async, true, Some(7), vec![]),
    ];
    for (replication, has_restarted, may_lose, unheard) in cases {
        let mut node = promoted_follower(Config { replication, ..votes(3) });
        node.advance_time(node.machine.config().timeout() * 2);
        node.receive(2, 1, Body::Alive { last: at(1, 2), leader: None });
        if has_restarted {
            node.receive(1, 1, Body::Alive { last: at(1, 9), leader: None });
        }
        node.fire(Timer::Election);
        node.receive(2, 1, Body::Willing);
        let promoted = Answer::Promoted { term: Term(2), may_lose, unheard: unheard.into_iter().collect() };
        assert_eq!(answers(&node.receive(2, 2, Body::Promise)), [Ok(promoted)]);
    }
}

#[test]
fn promotion_after_crash_of_leader_reports_unknown_loss() {
    let mut node = promoted_follower(config(3));
    node.advance_time(node.machine.config().timeout() * 2);
    node.receive(2, 1, Body::Alive { last: at(1, 2), leader: None });
    let promoted = Answer::Promoted { term: Term(2), may_lose: None, unheard: [n(1)].into() };
    assert_eq!(answers(&node.fire(Timer::Election)), [Ok(promoted)]);
}

#[test]
fn isolated_node_does_not_become_leader_in_sync_mode() {
    let sync = || Config { replication: Replication::Sync, ..config(3) };
    let in_sync = || {
        let set = Entry { position: at(1, 1), payload: Payload::InSync([n(1), n(2), n(3)].into()) };
        [vec![set], entries(1, 2..=2, "a")].concat()
    };
    for (min_replicas, reaches_peer, leads) in [(1, false, false), (1, true, true), (0, false, true)] {
        let mut node = TestNode::new(Config { min_replicas, ..sync() });
        node.append(1, Position::ORIGIN, in_sync(), 2);
        node.advance_time(node.machine.config().timeout() * 2);
        if reaches_peer {
            node.receive(2, 1, Body::Alive { last: Position::ORIGIN, leader: None });
        }
        node.fire(Timer::Election);
        // An isolated node must not become the leader. The other two nodes may have acknowledged newer writes without this node.
        assert_eq!(node.machine.role() == RoleName::Leader, leads, "{min_replicas} {reaches_peer}");
    }
}

#[test]
fn new_sync_leader_appends_no_write_until_enough_followers_know_its_term() {
    let mut node = leader(Config { replication: Replication::Sync, min_replicas: 2, ..config(1) });
    let last = node.machine.log().last();
    node.write(1, "a", "dropped");
    node.appended(2, last.offset.0);
    node.advance_time(Duration::from_secs(5));
    assert_eq!(answers(&node.fire(Timer::Deadline)), [Err(RequestError::TooFewReplicas { close: 1, needed: 2 })]);
    node.write(2, "a", "held");
    assert_eq!(node.machine.log().last(), last);
    assert!(node.appended(3, last.offset.0).timers.contains_key(&Timer::Flush));
    node.fire(Timer::Flush);
    assert_eq!(node.machine.log().last().offset, last.offset.next());
}

#[test]
fn follower_keeps_uncommitted_entries_when_leader_changes() {
    let mut node = TestNode::new(config(2));
    node.append(1, Position::ORIGIN, entries(1, 1..=3, "a"), 1);
    node.append_in_epoch(3, Epoch { term: Term(2), history: 2 }, at(1, 3), Vec::new(), 1);
    assert_eq!((node.machine.leader(), node.machine.log().last()), (Some(n(3)), at(1, 3)));
}

/// Node 2 has lost its disk, and with it its votes and writes. An earlier majority may have depended on those votes or writes.
#[test]
fn wiped_node_does_not_vote_until_it_has_caught_up() {
    let machine = Replica::recover(votes(2), []).unwrap().without_memory();
    let mut node = TestNode::start(machine);
    let grants_vote = |node: &mut TestNode, term| {
        let vote_request = Body::Claim { last: at(1, 5), transfer: true };
        sent_to(&node.receive(3, term, vote_request), 3).contains(&Body::Promise)
    };
    assert!(!grants_vote(&mut node, 2), "node 1 may have more than node 3");
    node.append(1, Position::ORIGIN, entries(1, 1..=5, "a"), 5);
    assert_eq!(node.machine.promise().to, None, "a restart would begin anew");
    assert!(!grants_vote(&mut node, 2), "it may have promised that term to node 1");
    assert!(grants_vote(&mut node, 3));
}
