//! Leadership transfer (thesis §3.10).

use super::*;

impl TestNode {
    fn transfer(&mut self, to: Option<usize>) -> StepEffects {
        self.step(Input::Requested(Command::Transfer { ticket: Ticket(5), to: to.map(n) }))
    }
}

impl StepEffects {
    fn timeout_now_recipients(&self) -> Vec<NodeId> {
        self.sent.iter().filter(|(_, message)| message.body == Body::TimeoutNow).map(|(to, _)| *to).collect()
    }
}

#[test]
fn leadership_transfer_waits_until_successor_has_caught_up() {
    let mut node = TestNode::established_leader();
    assert_eq!(node.transfer(Some(2)).timeout_now_recipients(), [n(2)]);
    let mut node = TestNode::established_leader();
    node.propose("a");
    node.fire(Timer::Flush);
    assert!(node.transfer(Some(2)).timeout_now_recipients().is_empty());
    assert_eq!(node.matched(2, 1, 2).timeout_now_recipients(), [n(2)]);
    assert!(node.matched(2, 1, 2).timeout_now_recipients().is_empty(), "once");
}

/// A client may request the next transfer immediately after the previous one, before any follower has responded to the new leader.
#[test]
fn leadership_transfer_can_start_right_after_election() {
    let mut node = TestNode::leader(1, &[]);
    let effects = node.transfer(Some(2));
    assert!(effects.refusals().is_empty() && effects.timeout_now_recipients().is_empty());
    assert_eq!(node.matched(2, 1, 1).timeout_now_recipients(), [n(2)]);
    let mut node = TestNode::established_leader();
    assert_eq!(node.transfer(Some(3)).refusals(), [Refusal::CannotLead], "a leader of some time would have heard n3");
}

#[test]
fn leader_picks_most_up_to_date_successor_by_default() {
    let mut node = TestNode::leader(1, &[]);
    assert_eq!(node.transfer(None).refusals(), [Refusal::CannotLead], "nobody has been heard yet");
    node.matched(3, 1, 1);
    assert_eq!(node.transfer(None).timeout_now_recipients(), [n(3)]);
}

#[test]
fn proposals_wait_during_leadership_transfer() {
    let mut node = TestNode::established_leader();
    node.transfer(Some(2));
    node.propose("a");
    node.fire(Timer::Flush);
    assert_eq!(node.machine.log().last().index, Index(1), "no new entries, or the successor would never have all");
    assert_eq!(node.transfer(Some(2)).refusals(), [Refusal::ChangePending]);
    node.advance_time(Duration::from_millis(300));
    node.matched(2, 1, 1);
    assert_eq!(node.fire(Timer::Heartbeat).refusals(), [Refusal::NotTakenOver]);
    node.fire(Timer::Flush);
    assert_eq!(node.machine.log().last().index, Index(2));
}

#[test]
fn queued_proposals_are_dropped_when_successor_takes_over() {
    let mut node = TestNode::established_leader();
    node.transfer(Some(2));
    node.propose("a");
    let vote = Body::RequestVote { ballot: Ballot::Vote, last: at(1, 1), transfer: true };
    let effects = node.receive(2, 2, vote);
    assert_eq!((effects.votes(), effects.dropped()), (vec![(n(2), true)], 1));
}

/// In a leadership transfer, nodes grant their votes even though they have an active leader (thesis §4.2.3).
#[test]
fn successor_skips_pre_vote_in_leadership_transfer() {
    let mut node = TestNode::with_log(1, &[1]);
    node.append(2, 1, (1, 1), &[], 1);
    let effects = node.receive(2, 1, Body::TimeoutNow);
    assert_eq!(node.machine.role(), RoleName::Candidate);
    let is_transfer_vote_request = |(_, message): &(NodeId, Message)| {
        matches!(message.body, Body::RequestVote { ballot: Ballot::Vote, transfer: true, .. })
            && message.term == Term(2)
    };
    assert!(effects.sent.iter().all(is_transfer_vote_request) && effects.sent.len() == 2);
    let mut other = TestNode::with_log(1, &[1]);
    other.append(2, 1, (1, 1), &[], 1);
    assert!(other.request_vote(3, 2, Ballot::Vote, (1, 1)).votes().is_empty());
    let vote = Body::RequestVote { ballot: Ballot::Vote, last: at(1, 1), transfer: true };
    assert_eq!(other.receive(3, 2, vote).votes(), [(n(3), true)]);
}

#[test]
fn only_leader_can_tell_follower_to_start_election() {
    let mut node = TestNode::with_log(1, &[1]);
    node.append(2, 1, (1, 1), &[], 1);
    node.receive(3, 1, Body::TimeoutNow);
    assert_eq!(node.machine.role(), RoleName::Follower);
}
