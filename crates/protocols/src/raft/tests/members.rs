//! Membership changes (thesis §4).

use super::*;

impl TestNode {
    fn change(&mut self, change: Change) -> StepEffects {
        self.step(Input::Requested(Command::Change { ticket: Ticket(9), change }))
    }

    fn add(&mut self, node: usize) -> StepEffects {
        self.change(Change::Add { node: n(node), addr: format!("host:{node}") })
    }

    fn remove(&mut self, node: usize) -> StepEffects {
        self.change(Change::Remove { node: n(node) })
    }
}

fn members(raft: &Raft) -> Vec<(NodeId, bool)> {
    raft.configuration().members().iter().map(|(id, member)| (*id, member.voter)).collect()
}

/// Thesis §4.1, with a fix from 2015: a new leader must commit an entry of its own term before it changes the membership.
#[test]
fn leader_rejects_membership_change_before_its_first_commit() {
    let mut node = TestNode::leader(1, &[]);
    assert_eq!(node.add(4).refusals(), [Refusal::NotReady]);
    node.matched(2, 1, 1);
    assert!(node.add(4).refusals().is_empty());
    assert_eq!(node.remove(3).refusals(), [Refusal::ChangePending], "and one at a time");
    node.matched(2, 1, 2);
    assert!(node.remove(3).refusals().is_empty());
}

/// A new member starts as a learner. If it were a voter and never came up, the existing nodes would have to form a larger majority.
#[test]
fn new_member_is_learner_until_it_has_caught_up() {
    let mut node = TestNode::established_leader();
    let effects = node.add(4);
    assert_eq!(members(&node.machine), [(n(1), true), (n(2), true), (n(3), true), (n(4), false)]);
    assert!(effects.events.iter().any(|event| matches!(event, Event::ConfigurationChanged(_))));
    assert!(effects.appends().iter().any(|(to, _)| *to == n(4)), "it gets the log at once");
    node.matched(2, 1, 2);
    assert_eq!(node.machine.commit_index(), Index(2), "two of three are a majority, as before");
    let effects = node.matched(4, 1, 2);
    assert_eq!(members(&node.machine)[3], (n(4), true), "caught up");
    assert!(effects.appends().iter().any(|(_, append)| matches!(append.entries[0].payload, Payload::Configuration(_))));
    node.matched(2, 1, 3);
    assert_eq!(node.machine.commit_index(), Index(2), "now it takes three of four");
    node.matched(4, 1, 3);
    assert_eq!(node.machine.commit_index(), Index(3));
}

#[test]
fn learner_is_not_promoted_if_it_catches_up_too_slowly() {
    let mut node = TestNode::established_leader();
    node.add(4);
    node.matched(2, 1, 2);
    node.advance_time(Duration::from_secs(1));
    node.matched(4, 1, 2);
    assert_eq!(members(&node.machine)[3], (n(4), false), "that took too long: another round");
    node.matched(4, 1, 2);
    assert_eq!(members(&node.machine)[3], (n(4), true));
}

#[test]
fn non_voter_never_starts_election() {
    let mut config = Config::new(n(ME), 0, []);
    config.initial = Configuration::default();
    let mut node = TestNode::unstarted(Raft::recover(config, []).unwrap());
    node.step(Input::Started);
    assert!(node.fire(Timer::Election).sent.is_empty());
    let learner: Configuration =
        [(n(2), Member { voter: true, addr: String::new() }), (n(ME), Member::default())].into_iter().collect();
    let entry = Entry { position: at(1, 1), payload: Payload::Configuration(learner) };
    let append = Append { prev: Position::ORIGIN, entries: vec![entry], commit: Index(0), round: Round(0) };
    assert_eq!(node.receive(2, 1, Body::Append(append)).outcomes(), [AppendOutcome::Matched(Index(1))]);
    assert!(node.fire(Timer::Election).sent.is_empty(), "it only learns");
    assert_eq!(node.request_vote(3, 2, Ballot::Vote, (9, 9)).votes(), [(n(3), true)], "and grants votes (thesis §4.1)");
}

#[test]
fn membership_change_is_undone_if_its_entry_is_overwritten() {
    let mut node = TestNode::established_leader();
    node.add(4);
    assert_eq!(members(&node.machine).len(), 4);
    let effects = node.append(3, 2, (1, 1), &[2], 1);
    assert_eq!(members(&node.machine).len(), 3);
    assert!(effects.events.iter().any(|event| matches!(event, Event::ConfigurationChanged(_))));
}

/// Thesis §4.2.2: a leader that removes itself keeps replicating until the removal is committed, but no longer counts towards the majority.
#[test]
fn leader_steps_down_after_its_removal_is_committed() {
    let mut node = TestNode::established_leader();
    node.matched(3, 1, 1);
    node.remove(ME);
    assert_eq!(node.machine.role(), RoleName::Leader);
    node.matched(2, 1, 2);
    assert_eq!(
        (node.machine.commit_index(), node.machine.role()),
        (Index(1), RoleName::Leader),
        "one of the two others"
    );
    let effects = node.matched(3, 1, 2);
    assert_eq!((node.machine.commit_index(), node.machine.role()), (Index(2), RoleName::Follower));
    assert!(effects.sent.iter().any(|(_, message)| message.body == Body::TimeoutNow));
    assert!(node.fire(Timer::Election).sent.is_empty());
}

/// A node that is being removed may have the longest log. It is then the only node that can win an election (simulation seed 90).
#[test]
fn node_can_be_elected_while_its_removal_is_uncommitted() {
    let mut node = TestNode::with(2, vec![]);
    node.append(2, 1, (0, 0), &[1], 1);
    let alone = Configuration::of_voters([n(2)]);
    let entry = Entry { position: at(1, 2), payload: Payload::Configuration(alone) };
    let append = Append { prev: at(1, 1), entries: vec![entry], commit: Index(1), round: Round(0) };
    node.receive(2, 1, Body::Append(append));
    node.fire(Timer::Election);
    node.receive(2, 2, Body::Vote { ballot: Ballot::PreVote, granted: true });
    assert_eq!(node.machine.role(), RoleName::Candidate, "its own vote does not count, the other's does");
    node.receive(2, 2, Body::Vote { ballot: Ballot::Vote, granted: true });
    assert_eq!(node.machine.role(), RoleName::Leader);
    let effects = node.matched(2, 2, 3);
    assert_eq!((node.machine.commit_index(), node.machine.role()), (Index(3), RoleName::Follower));
    assert!(effects.sent.iter().any(|(_, message)| message.body == Body::TimeoutNow));
    assert!(node.fire(Timer::Election).sent.is_empty(), "now it is none");
}

#[test]
fn membership_survives_restart_and_snapshot() {
    let mut node = TestNode::established_leader();
    let mut records = vec![hard_state_record(1, Some(ME)), Record::Append(entries(1, &[1]))];
    node.machine.config.retained_bytes = 0;
    records.extend(node.add(4).persisted);
    node.matched(2, 1, 2);
    let config = || Config::new(n(ME), 0, (1..=3).map(n));
    assert_eq!(members(&Raft::recover(config(), records.clone()).unwrap()), members(&node.machine));
    for command in [Command::BeginSnapshot, Command::EndSnapshot] {
        records.extend(node.step(Input::Requested(command)).persisted);
    }
    let recovered = Raft::recover(config(), records).unwrap();
    assert_eq!(recovered.log().base(), at(1, 2));
    assert_eq!(members(&recovered), members(&node.machine));
}

#[test]
fn invalid_membership_changes_are_rejected() {
    let mut node = TestNode::established_leader();
    assert_eq!(node.remove(7).refusals(), [Refusal::NotAMember]);
    assert!(node.add(4).refusals().is_empty());
    node.matched(2, 1, 2);
    assert_eq!(node.add(4).refusals(), [Refusal::AlreadyAMember]);
    assert_eq!(TestNode::with(3, vec![]).add(4).refusals(), [Refusal::NotLeader]);
}

#[test]
fn held_learner_is_promoted_only_after_its_release() {
    let mut node = TestNode::established_leader();
    for (index, member, addr) in [(2, 9, "d#id=7;vacant"), (3, 4, "d#id=7;held"), (4, 4, "d#id=7")] {
        assert!(node.change(Change::Add { node: n(member), addr: addr.to_owned() }).refusals().is_empty());
        node.matched(2, 1, index);
        node.matched(member, 1, index);
        assert_eq!(members(&node.machine)[3..], [(n(member), index == 4)]);
    }
}
