//! Replication (Raft §5.3, §5.4.2).

use super::*;

/// Raft, Figure 2, AppendEntries RPC 1.
#[test]
fn append_from_older_term_is_rejected() {
    let mut node = TestNode::with_log(5, &[1]);
    let effects = node.append(2, 4, (1, 1), &[4], 1);
    assert_eq!((effects.sent[0].1.term, node.log_terms()), (Term(5), vec![1]));
    assert_eq!(node.machine.leader(), None);
}

/// A follower's rejection includes the index at which to retry, so that the leader can skip a whole term (Raft §5.3; Figure 2,
/// AppendEntries RPC, rule 2).
#[test]
fn follower_rejects_append_if_previous_entry_does_not_match() {
    let mut node = TestNode::with_log(5, &[1, 1, 4, 4]);
    let missing = node.append(2, 5, (5, 9), &[5], 0).outcomes();
    assert_eq!(missing, [AppendOutcome::Conflict { prev: at(5, 9), first: Index(5), term: None }]);
    let differs = node.append(2, 5, (5, 4), &[5], 0).outcomes();
    assert_eq!(differs, [AppendOutcome::Conflict { prev: at(5, 4), first: Index(3), term: Some(Term(4)) }]);
    assert_eq!(node.log_terms(), [1, 1, 4, 4], "a refusal removes nothing");
}

/// Raft, Figure 2, AppendEntries RPC 3 and 4.
#[test]
fn follower_overwrites_conflicting_entries() {
    let mut node = TestNode::with_log(3, &[1, 2, 2]);
    let effects = node.append(2, 3, (1, 1), &[3, 3], 0);
    assert_eq!(node.log_terms(), [1, 3, 3]);
    assert_eq!(effects.persisted, [Record::Append(entries(2, &[3, 3]))]);
    assert_eq!(effects.order[..2], ["persist", "send"]);
}

/// A follower truncates its log only "if an existing entry conflicts" with a new one (Raft, Figure 2, AppendEntries RPC, rule 3).
#[test]
fn delayed_append_does_not_truncate_log() {
    let mut node = TestNode::with_log(3, &[1]);
    node.append(2, 3, (1, 1), &[3, 3, 3], 0);
    let effects = node.append(2, 3, (1, 1), &[3], 0);
    assert_eq!(effects.outcomes(), [AppendOutcome::Matched(Index(2))], "it vouches for what it carried, no more");
    assert_eq!((node.log_terms(), effects.persisted.len()), (vec![1, 3, 3, 3], 0));
}

/// A follower commits at most up to the last entry that the append has confirmed (Raft, Figure 2, AppendEntries RPC, rule 5).
#[test]
fn follower_does_not_commit_entries_that_may_conflict() {
    let mut node = TestNode::with_log(3, &[1, 2, 2]);
    let effects = node.append(2, 3, (1, 1), &[], 3);
    assert_eq!(effects.committed(), [Index(1)], "2 and 3 may differ from the leader's");
    assert_eq!(node.append(2, 3, (1, 1), &[3], 3).committed(), [Index(2)]);
}

/// Thesis §10.2.1: the leader and the followers write to their disks in parallel.
#[test]
fn leader_sends_batch_before_persisting_it() {
    let mut node = TestNode::leader(2, &[1]);
    node.matched(2, 2, 2);
    node.matched(3, 2, 2);
    node.propose("a");
    node.propose("b");
    let effects = node.fire(Timer::Flush);
    assert_eq!(effects.order, ["send", "send", "persist", "emit", "emit"], "one append each for both proposals");
    assert_eq!(effects.appends()[0].1.entries.len(), 2);
}

/// Raft §5.4.2 and Figure 8: a majority of replicas is not enough to commit an entry of an old term.
#[test]
fn leader_does_not_commit_old_term_entries_on_their_own() {
    let mut node = TestNode::leader(4, &[1, 2]); // The leader's no-op of term 4 is at index 3.
    assert!(node.matched(2, 4, 2).committed().is_empty(), "2 is on a majority, but of term 2");
    assert_eq!(node.machine.commit_index(), Index(0));
    assert_eq!(node.matched(2, 4, 3).committed(), [Index(1), Index(2), Index(3)]);
}

/// Raft §5.3: after a conflict, the leader skips a whole term instead of one entry.
#[test]
fn leader_skips_back_a_whole_term_after_log_conflict() {
    let mut node = TestNode::leader(8, &[1, 1, 4, 4, 5, 5, 6, 6]);
    let refusal = |prev, first, term: Option<u64>| Body::Appended {
        round: Round(0),
        outcome: AppendOutcome::Conflict { prev, first: Index(first), term: term.map(Term) },
    };
    // The follower's log has terms 1 1 4 4 4 4 4 4. It reports the conflicting term 4, which starts at index 3.
    let effects = node.receive(2, 8, refusal(at(6, 8), 3, Some(4)));
    assert_eq!(effects.appends()[0].1.prev, at(4, 4), "the leader's own last entry of term 4");
    // The follower's log has terms 1 1 2 2 2 2 3 3. The leader has no entry of term 3.
    let effects = node.receive(3, 8, refusal(at(6, 8), 7, Some(3)));
    assert_eq!(effects.appends()[0].1.prev, at(5, 6));
}

#[test]
fn leader_sends_missing_entries_if_follower_is_behind() {
    let mut node = TestNode::leader(2, &[1; 100]);
    let outcome = AppendOutcome::Conflict { prev: at(1, 100), first: Index(3), term: None };
    let effects = node.receive(2, 2, Body::Appended { round: Round(0), outcome });
    let (to, append) = &effects.appends()[0];
    assert_eq!((*to, append.prev, append.entries.len()), (n(2), at(1, 2), 99));
}

#[test]
fn leader_limits_number_of_appends_in_flight() {
    let mut node = TestNode::leader(2, &[1]);
    node.matched(2, 2, 2);
    for _ in 0..100 {
        node.propose("x");
        node.fire(Timer::Flush);
    }
    let window = node.machine.config().window.appends;
    let next = node.machine.progress().unwrap()[&n(2)].next_index;
    assert_eq!(next, Index(3 + window as u64), "one entry each, and no more than the window");
    let effects = node.matched(2, 2, 2 + window as u64);
    assert_eq!(effects.appends()[0].1.entries.len(), 100 - window, "the rest goes out as one");
}

#[test]
fn leader_retries_unanswered_append_at_next_heartbeat() {
    let mut node = TestNode::leader(2, &[1]);
    let effects = node.fire(Timer::Heartbeat);
    assert_eq!(
        effects.appends().iter().map(|(to, append)| (*to, append.prev)).collect::<Vec<_>>(),
        [(n(2), at(1, 1)), (n(3), at(1, 1))]
    );
    let effects = node.matched(2, 2, 1);
    assert_eq!(effects.appends()[0].1.entries, entries(2, &[2]), "now that the place is known");
}

#[test]
fn leader_drops_queued_proposals_when_it_steps_down() {
    let mut node = TestNode::leader(2, &[1]);
    node.propose("x");
    let effects = node.append(3, 3, (1, 1), &[3], 0);
    assert_eq!((effects.dropped(), node.log_terms()), (1, vec![1, 3]));
    assert_eq!(node.propose("y").dropped(), 1, "a follower takes none");
}

#[test]
fn invalid_messages_are_dropped_and_counted() {
    let mut node = TestNode::with_log(3, &[1, 1, 1]);
    node.append(2, 3, (1, 1), &[1, 1], 3);
    assert_eq!(node.machine.commit_index(), Index(3));
    let future = node.append(2, 3, (1, 3), &[4], 3);
    let backwards = node.append(2, 3, (1, 3), &[3, 2], 3);
    let second_leader = node.append(3, 3, (1, 1), &[3], 3);
    assert_eq!(node.machine.contradiction(), None);
    for effects in [future, backwards, second_leader] {
        assert!(effects.sent.is_empty() && effects.persisted.is_empty(), "{effects:?}");
    }
    assert_eq!(
        (node.machine.counters().bad_messages, node.log_terms(), node.machine.term()),
        (3, vec![1, 1, 1], Term(3))
    );
    let mut leader = TestNode::leader(4, &[1]);
    leader.matched(2, 4, 99);
    leader.append(3, 4, (1, 1), &[4], 0);
    assert_eq!((leader.machine.counters().bad_messages, leader.machine.role()), (2, RoleName::Leader));
}

#[test]
fn follower_stops_only_if_its_leader_contradicts_a_committed_entry() {
    for (compacted, prev, terms, own) in [
        (0, (1, 1), &[3][..], Some(at(1, 2))),
        (0, (3, 3), &[], Some(at(2, 3))),
        (0, (1, 3), &[], Some(at(2, 3))),
        (3, (1, 1), &[3], Some(at(2, 3))),
        (3, (0, 0), &[1, 1, 2, 3], None),
        (0, (2, 3), &[3], None),
        (0, (3, 4), &[], None),
    ] {
        let mut node = TestNode::with_log(2, &[1, 1, 2, 2]);
        node.append(2, 2, (2, 4), &[], 3);
        node.machine.log.compact(Index(compacted));
        let effects = node.append(3, 3, prev, terms, 0);
        assert_eq!(node.machine.contradiction().map(|found| found.own), own, "{prev:?} {terms:?}");
        assert_eq!(effects.sent.is_empty(), own.is_some());
        if own.is_some() {
            assert!(node.request_vote(2, 4, Ballot::Vote, (9, 9)).sent.is_empty() && node.machine.leader().is_none());
            assert_eq!(node.machine.log().last(), at(2, 4));
        }
    }
}

/// Thesis §3.8: recovery rebuilds the log by replaying the records in order.
#[test]
fn recovery_overwrites_old_entries_with_newer_ones() {
    let records = vec![
        hard_state_record(1, Some(1)),
        Record::Append(entries(1, &[1, 1, 1])),
        hard_state_record(3, None),
        Record::Append(entries(2, &[3])),
    ];
    let node = TestNode::with(3, records);
    assert_eq!((node.log_terms(), node.machine.term(), node.machine.commit_index()), (vec![1, 3], Term(3), Index(0)));
}

fn batching_leader() -> TestNode {
    let mut node = TestNode::leader(2, &[1]);
    node.machine.config.batch_delay = Duration::from_millis(1);
    node.matched(2, 2, 2);
    node.matched(3, 2, 2);
    node
}

/// Like Nagle's algorithm (RFC 896): proposals wait until the previous batch is committed, and are then sent together.
#[test]
fn leader_batches_proposals_while_waiting_for_a_commit() {
    let mut node = batching_leader();
    node.propose("first");
    assert_eq!(node.fire(Timer::Flush).appends().len(), 2, "nothing is under way: it leaves at once");
    for text in ["second", "third"] {
        node.propose(text);
        assert!(node.fire(Timer::Flush).appends().is_empty());
    }
    assert!(node.matched(2, 2, 3).timers.contains_key(&Timer::Flush), "the first is committed");
    let appends = node.fire(Timer::Flush).appends();
    assert_eq!(appends.iter().map(|(_, append)| append.entries.len()).collect::<Vec<_>>(), [2, 2]);
}

#[test]
fn proposals_wait_no_longer_than_batch_delay() {
    let mut node = batching_leader();
    node.propose("first");
    node.fire(Timer::Flush);
    node.propose("second");
    assert!(node.fire(Timer::Flush).timers.contains_key(&Timer::Flush), "it looks again");
    node.advance_time(Duration::from_millis(1));
    assert_eq!(node.fire(Timer::Flush).appends().len(), 2, "although the first is not committed");
}
