//! Elections (Raft §5.2, §5.4.1; thesis §4.2.3, §6.2, §9.6).

use super::*;

/// Raft, Figure 2, RequestVote RPC, rule 2: a node grants its vote only "if votedFor is null or candidateId".
#[test]
fn node_votes_for_only_one_candidate_per_term() {
    let mut node = TestNode::with_log(1, &[1]);
    assert_eq!(node.request_vote(2, 2, Ballot::Vote, (1, 1)).votes(), [(n(2), true)]);
    assert_eq!(node.request_vote(3, 2, Ballot::Vote, (1, 1)).votes(), [(n(3), false)]);
    assert_eq!(node.request_vote(2, 2, Ballot::Vote, (1, 1)).votes(), [(n(2), true)]);
    assert_eq!(node.request_vote(3, 3, Ballot::Vote, (1, 1)).votes(), [(n(3), true)], "a new term, a new vote");
}

/// Raft, Figure 2: the term and the vote are "updated on stable storage before responding to RPCs".
#[test]
fn vote_is_persisted_before_it_is_sent() {
    let mut node = TestNode::with_log(1, &[1]);
    let effects = node.request_vote(2, 2, Ballot::Vote, (1, 1));
    assert_eq!(effects.persisted.last(), Some(&hard_state_record(2, Some(2))));
    assert_eq!(effects.order[..3], ["persist", "persist", "send"], "the term, the vote, the answer");
}

/// A node that forgot its vote could vote twice in the same term.
#[test]
fn vote_survives_restart() {
    let mut node = TestNode::with(3, vec![hard_state_record(2, None), hard_state_record(2, Some(2))]);
    assert_eq!(node.request_vote(3, 2, Ballot::Vote, (9, 9)).votes(), [(n(3), false)]);
    assert_eq!(node.request_vote(2, 2, Ballot::Vote, (9, 9)).votes(), [(n(2), true)]);
}

/// Raft §5.4.1: the log with the later last term is more up to date. If the last terms are equal, the longer log is more up to date.
#[test]
fn candidate_with_outdated_log_gets_no_vote() {
    for (last, granted) in [((1, 9), false), ((2, 2), false), ((2, 3), true), ((2, 4), true), ((3, 1), true)] {
        let mut node = TestNode::with_log(3, &[1, 2, 2]);
        assert_eq!(node.request_vote(2, 4, Ballot::Vote, last).votes(), [(n(2), granted)], "{last:?}");
    }
}

/// Raft, Figure 2, RequestVote RPC 1.
#[test]
fn vote_request_from_older_term_is_rejected() {
    let mut node = TestNode::with_log(5, &[1]);
    let effects = node.request_vote(2, 4, Ballot::Vote, (1, 1));
    assert_eq!(effects.votes(), [(n(2), false)]);
    assert_eq!(effects.sent[0].1.term, Term(5));
}

/// If stepping down cleared the vote, the node could vote for a second leader in the same term.
#[test]
fn candidate_keeps_its_vote_after_losing_election() {
    let mut node = TestNode::with_log(1, &[1]);
    node.fire(Timer::Election);
    node.receive(2, 2, Body::Vote { ballot: Ballot::PreVote, granted: true });
    assert_eq!(node.machine.role(), RoleName::Candidate);
    node.append(3, 2, (1, 1), &[2], 0);
    assert_eq!((node.machine.role(), node.machine.leader()), (RoleName::Follower, Some(n(3))));
    assert_eq!(node.machine.hard_state(), HardState { current_term: Term(2), voted_for: Some(n(1)) });
}

/// Thesis §9.6: a node that cannot win does not raise its term.
#[test]
fn partitioned_node_does_not_raise_its_term() {
    let mut node = TestNode::with_log(4, &[1]);
    for _ in 0..100 {
        node.advance_time(Duration::from_secs(1));
        node.fire(Timer::Election);
    }
    assert_eq!(node.machine.term(), Term(4));
    assert!(node.fire(Timer::Election).sent.iter().all(|(_, message)| message.term == Term(5)), "it asks for the next");
}

/// Thesis §4.2.3: a node with an active leader neither votes nor adopts the candidate's term.
#[test]
fn node_with_active_leader_ignores_vote_requests() {
    for ballot in [Ballot::PreVote, Ballot::Vote] {
        let mut node = TestNode::with_log(2, &[1]);
        node.append(3, 2, (1, 1), &[], 0);
        node.advance_time(Duration::from_millis(149));
        assert!(node.request_vote(2, 9, ballot, (9, 9)).sent.is_empty(), "{ballot:?}");
        assert_eq!(node.machine.term(), Term(2));
        node.advance_time(Duration::from_millis(1));
        assert_eq!(node.request_vote(2, 9, ballot, (9, 9)).votes(), [(n(2), true)], "{ballot:?}");
    }
}

/// Thesis §9.6: granting a pre-vote does not change the term, the vote or the election timer.
#[test]
fn granting_a_pre_vote_changes_nothing() {
    let mut node = TestNode::with_log(2, &[1]);
    let effects = node.request_vote(2, 3, Ballot::PreVote, (1, 1));
    assert_eq!(effects.votes(), [(n(2), true)]);
    assert_eq!((effects.persisted.len(), effects.timers.len()), (0, 0));
    assert_eq!(node.machine.hard_state(), HardState { current_term: Term(2), voted_for: None });
    assert_eq!(node.request_vote(3, 3, Ballot::PreVote, (1, 1)).votes(), [(n(3), true)], "to everybody who asks");
}

#[test]
fn duplicate_or_stale_vote_is_not_counted() {
    let mut node = TestNode::with(5, vec![]);
    node.fire(Timer::Election);
    for _ in 0..3 {
        node.receive(2, 1, Body::Vote { ballot: Ballot::PreVote, granted: true });
    }
    assert_eq!(
        node.machine.role(),
        RoleName::PreCandidate,
        "one peer is no majority of five, however often it answers"
    );
    node.receive(3, 1, Body::Vote { ballot: Ballot::PreVote, granted: true });
    assert_eq!(node.machine.role(), RoleName::Candidate);
    node.fire(Timer::Election);
    node.receive(2, 2, Body::Vote { ballot: Ballot::PreVote, granted: true });
    node.receive(3, 2, Body::Vote { ballot: Ballot::PreVote, granted: true });
    node.receive(4, 1, Body::Vote { ballot: Ballot::Vote, granted: true });
    node.receive(5, 1, Body::Vote { ballot: Ballot::Vote, granted: true });
    assert_eq!((node.machine.role(), node.machine.term()), (RoleName::Candidate, Term(2)), "votes of term 1 are void");
}

/// Thesis §6.2.
#[test]
fn leader_steps_down_if_majority_stops_responding() {
    let mut node = TestNode::leader(2, &[1]);
    for _ in 0..3 {
        node.advance_time(Duration::from_millis(50));
        node.fire(Timer::Heartbeat);
    }
    assert_eq!(node.machine.role(), RoleName::Follower, "after 150 ms");
    let mut node = TestNode::leader(2, &[1]);
    for _ in 0..10 {
        node.advance_time(Duration::from_millis(50));
        node.matched(3, 2, 1);
        node.fire(Timer::Heartbeat);
    }
    assert_eq!(node.machine.role(), RoleName::Leader, "one follower of two is enough");
}

/// Raft, Figure 2: any server becomes a follower "if RPC request or response contains term T > currentTerm".
#[test]
fn leader_steps_down_if_response_has_newer_term() {
    let mut node = TestNode::leader(2, &[1]);
    let effects = node.receive(2, 3, Body::Appended { round: Round(0), outcome: AppendOutcome::Matched(Index(1)) });
    assert_eq!((node.machine.role(), node.machine.term()), (RoleName::Follower, Term(3)));
    assert_eq!(effects.persisted, [hard_state_record(3, None)]);
    assert!(effects.timers.contains_key(&Timer::Election), "a deposed leader waits for another one");
}

#[test]
fn single_node_cluster_elects_leader_at_startup() {
    let config = Config::new(n(1), 0, [n(1)]);
    let mut node = TestNode::unstarted(Raft::recover(config, []).unwrap());
    let effects = node.step(Input::Started);
    assert_eq!(node.machine.role(), RoleName::Leader);
    assert_eq!(effects.order[..3], ["persist", "persist", "emit"], "term, entry, and only then the commit");
    node.propose("x");
    assert_eq!(node.fire(Timer::Flush).order[..2], ["persist", "emit"]);
}
