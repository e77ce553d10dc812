//! Reads (thesis §6.4).

use super::*;
use crate::protocol::Observation;

fn read(node: &mut TestNode, ticket: u64) -> StepEffects {
    node.step(Input::Requested(Command::Read { ticket: Ticket(ticket) }))
}

fn ready_tickets(effects: &StepEffects) -> Vec<u64> {
    let tickets = |event: &Event| match event {
        Event::ReadReady { tickets } => tickets.iter().map(|ticket| ticket.0).collect(),
        _ => Vec::new(),
    };
    effects.events.iter().flat_map(tickets).collect()
}

fn acknowledge_round(node: &mut TestNode, from: usize, term: u64, round: u64, index: u64) -> StepEffects {
    let outcome = AppendOutcome::Matched(Index(index));
    node.receive(from, term, Body::Appended { round: Round(round), outcome })
}

/// Thesis §6.4, steps 2 to 4. One round of heartbeats confirms the leadership for all pending reads.
#[test]
fn leader_serves_reads_after_majority_confirms_leadership() {
    let mut node = TestNode::leader(2, &[1]);
    node.matched(2, 2, 2);
    read(&mut node, 1);
    read(&mut node, 2);
    let effects = node.fire(Timer::Flush);
    assert_eq!(effects.appends().len(), 2, "one append a follower for both reads");
    assert!(ready_tickets(&effects).is_empty(), "not before anybody has answered");
    assert!(
        ready_tickets(&acknowledge_round(&mut node, 2, 2, 0, 2)).is_empty(),
        "an answer to an earlier round proves nothing"
    );
    assert_eq!(ready_tickets(&acknowledge_round(&mut node, 2, 2, 1, 2)), [1, 2]);
}

/// Thesis §6.4, step 1, and Raft §8: a new leader's commit index may be out of date until its first commit.
#[test]
fn new_leader_delays_reads_until_its_first_commit() {
    let mut node = TestNode::leader(2, &[1]);
    read(&mut node, 1);
    assert!(node.fire(Timer::Flush).appends().is_empty());
    let effects = node.matched(2, 2, 2);
    assert!(effects.timers.contains_key(&Timer::Flush), "now they go out");
    node.fire(Timer::Flush);
    assert_eq!(ready_tickets(&acknowledge_round(&mut node, 3, 2, 1, 1)), [1]);
}

/// Thesis §6.4: the follower requests a read index from the leader, and waits until it has applied that index.
#[test]
fn follower_serves_read_after_catching_up_with_leader() {
    let mut node = TestNode::with_log(2, &[1, 2, 2]);
    node.append(3, 2, (2, 3), &[], 1);
    read(&mut node, 1);
    let effects = node.fire(Timer::Flush);
    assert_eq!(effects.sent, [(n(3), Message { term: Term(2), body: Body::ReadIndex { question: 0 } })]);
    assert!(ready_tickets(&node.receive(3, 2, Body::ReadIndexIs { question: 0, index: Index(3) })).is_empty());
    assert!(ready_tickets(&node.append(3, 2, (2, 3), &[], 2)).is_empty());
    assert_eq!(ready_tickets(&node.append(3, 2, (2, 3), &[], 3)), [1]);
}

#[test]
fn read_is_dropped_if_leader_changes() {
    let mut node = TestNode::with_log(2, &[1]);
    assert_eq!(read(&mut node, 1).dropped(), 1);
    node.append(3, 2, (1, 1), &[], 0);
    read(&mut node, 2);
    node.fire(Timer::Flush);
    assert_eq!(node.append(2, 3, (1, 1), &[], 0).dropped(), 1, "asked of the old leader");
    let mut leader = TestNode::leader(2, &[1]);
    read(&mut leader, 3);
    assert_eq!(leader.append(3, 3, (1, 1), &[], 0).dropped(), 1);
}

/// The ids of `ReadIndex` requests must not be reused after a failed election. Otherwise a late response could give a stale index to a new
/// read (simulation seed 11924).
#[test]
fn follower_ignores_late_response_to_earlier_read() {
    let mut node = TestNode::with_log(2, &[2]);
    node.append(3, 2, (2, 1), &[], 1);
    read(&mut node, 1);
    node.fire(Timer::Flush);
    node.fire(Timer::Election); // The node starts a pre-vote, then follows the same leader again.
    node.append(3, 2, (2, 1), &[], 1);
    read(&mut node, 2);
    node.fire(Timer::Flush);
    assert!(ready_tickets(&node.receive(3, 2, Body::ReadIndexIs { question: 0, index: Index(1) })).is_empty());
    assert_eq!(ready_tickets(&node.receive(3, 2, Body::ReadIndexIs { question: 1, index: Index(1) })), [2]);
}

#[test]
fn follower_resends_unanswered_read_index_request() {
    let mut node = TestNode::with_log(2, &[2]);
    node.append(3, 2, (2, 1), &[], 1);
    read(&mut node, 1);
    node.fire(Timer::Flush);
    node.advance_time(Duration::from_millis(200));
    let again = (n(3), Message { term: Term(2), body: Body::ReadIndex { question: 0 } });
    assert_eq!(node.append(3, 2, (2, 1), &[], 1).sent.last(), Some(&again));
    let slow_answer = Body::ReadIndexIs { question: 0, index: Index(1) };
    assert_eq!(ready_tickets(&node.receive(3, 2, slow_answer)), [1]);
}

#[test]
fn follower_resends_read_index_request_on_new_connection_to_leader() {
    let mut node = TestNode::with_log(2, &[1]);
    node.append(3, 2, (1, 1), &[], 0);
    read(&mut node, 1);
    node.fire(Timer::Flush);
    let again = (n(3), Message { term: Term(2), body: Body::ReadIndex { question: 0 } });
    assert_eq!([2, 3].map(|peer| node.observe(Observation::Connected(n(peer))).sent), [vec![], vec![again]]);
}

/// The leader was elected on restored disks, and has fewer entries than this node has committed.
#[test]
fn follower_serves_no_read_before_its_log_has_matched() {
    let mut node = TestNode::with_log(1, &[1, 1, 1]);
    node.append(2, 1, (1, 3), &[], 3);
    node.receive(3, 2, Body::Heartbeat { round: Round(0) });
    read(&mut node, 1);
    node.fire(Timer::Flush);
    assert!(ready_tickets(&node.receive(3, 2, Body::ReadIndexIs { question: 0, index: Index(2) })).is_empty());
    assert!(ready_tickets(&node.append(3, 2, (2, 2), &[], 2)).is_empty());
}
