//! Leadership transfer (thesis §3.10).

use super::*;

impl Node {
    fn transfer(&mut self, to: Option<usize>) -> Did {
        self.step(Input::Requested(Command::Transfer { ticket: Ticket(5), to: to.map(n) }))
    }
}

impl Did {
    fn told_to_lead(&self) -> Vec<NodeId> {
        self.sent.iter().filter(|(_, message)| message.body == Body::TimeoutNow).map(|(to, _)| *to).collect()
    }

    fn refused(&self) -> Vec<Refusal> {
        self.told
            .iter()
            .filter_map(|event| if let Event::Refused { why, .. } = event { Some(*why) } else { None })
            .collect()
    }
}

#[test]
fn successor_gets_timeout_now_once_it_has_every_entry() {
    let mut node = Node::leader(1, &[]);
    node.matched(2, 1, 1);
    assert_eq!(node.transfer(Some(2)).told_to_lead(), [n(2)]);
    let mut node = Node::leader(1, &[]);
    node.matched(2, 1, 1);
    node.propose("a");
    node.fire(Timer::Flush);
    assert!(node.transfer(Some(2)).told_to_lead().is_empty());
    assert_eq!(node.matched(2, 1, 2).told_to_lead(), [n(2)]);
    assert!(node.matched(2, 1, 2).told_to_lead().is_empty(), "once");
}

/// A client may request the next transfer immediately after the previous one, before any follower has responded to the new leader.
#[test]
fn new_leader_accepts_transfer_before_successor_has_responded() {
    let mut node = Node::leader(1, &[]);
    let did = node.transfer(Some(2));
    assert!(did.refused().is_empty() && did.told_to_lead().is_empty());
    assert_eq!(node.matched(2, 1, 1).told_to_lead(), [n(2)]);
    let mut node = Node::leader(1, &[]);
    node.matched(2, 1, 1);
    assert_eq!(node.transfer(Some(3)).refused(), [Refusal::CannotLead], "a leader of some time would have heard n3");
}

#[test]
fn transfer_without_target_picks_most_up_to_date_follower() {
    let mut node = Node::leader(1, &[]);
    assert_eq!(node.transfer(None).refused(), [Refusal::CannotLead], "nobody has been heard yet");
    node.matched(3, 1, 1);
    assert_eq!(node.transfer(None).told_to_lead(), [n(3)]);
}

#[test]
fn proposals_wait_during_transfer_and_resume_if_it_fails() {
    let mut node = Node::leader(1, &[]);
    node.matched(2, 1, 1);
    node.transfer(Some(2));
    node.propose("a");
    node.fire(Timer::Flush);
    assert_eq!(node.machine.log().last().index, Index(1), "no new entries, or the successor would never have all");
    assert_eq!(node.transfer(Some(2)).refused(), [Refusal::ChangePending]);
    node.pass(Duration::from_millis(300));
    node.matched(2, 1, 1);
    assert_eq!(node.fire(Timer::Heartbeat).refused(), [Refusal::NotTakenOver]);
    node.fire(Timer::Flush);
    assert_eq!(node.machine.log().last().index, Index(2));
}

#[test]
fn queued_proposals_are_dropped_when_successor_takes_over() {
    let mut node = Node::leader(1, &[]);
    node.matched(2, 1, 1);
    node.transfer(Some(2));
    node.propose("a");
    let vote = Body::RequestVote { ballot: Ballot::Vote, last: at(1, 1), transfer: true };
    let did = node.hear(2, 2, vote);
    assert_eq!((did.votes(), did.dropped()), (vec![(n(2), true)], 1));
}

/// Thesis §4.2.3: in a transfer, the other nodes vote even though they have an active leader.
#[test]
fn transfer_election_bypasses_pre_vote_and_vote_stickiness() {
    let mut node = Node::with_log(1, &[1]);
    node.append(2, 1, (1, 1), &[], 1);
    let did = node.hear(2, 1, Body::TimeoutNow);
    assert_eq!(node.machine.role(), RoleName::Candidate);
    let asks = |(_, message): &(NodeId, Message)| {
        matches!(message.body, Body::RequestVote { ballot: Ballot::Vote, transfer: true, .. })
            && message.term == Term(2)
    };
    assert!(did.sent.iter().all(asks) && did.sent.len() == 2);
    let mut other = Node::with_log(1, &[1]);
    other.append(2, 1, (1, 1), &[], 1);
    assert!(other.hear(3, 2, request(Ballot::Vote, (1, 1))).votes().is_empty());
    let vote = Body::RequestVote { ballot: Ballot::Vote, last: at(1, 1), transfer: true };
    assert_eq!(other.hear(3, 2, vote).votes(), [(n(3), true)]);
}

#[test]
fn timeout_now_from_non_leader_is_ignored() {
    let mut node = Node::with_log(1, &[1]);
    node.append(2, 1, (1, 1), &[], 1);
    node.hear(3, 1, Body::TimeoutNow);
    assert_eq!(node.machine.role(), RoleName::Follower);
}
