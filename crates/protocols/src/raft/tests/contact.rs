//! Tests of timeouts and reads on slow and far links.

use super::*;
use crate::protocol::{Observation, Report};

const MS: Duration = Duration::from_millis(1);

/// Returns a follower of n3 in term 2.
fn follower() -> TestNode {
    let mut node = TestNode::with_log(2, &[1]);
    node.advance_time(1000 * MS);
    node.append(3, 2, (1, 1), &[], 0);
    node
}

fn election_timer(effects: &StepEffects) -> Option<(u128, u128)> {
    effects.timers.get(&Timer::Election).map(|range| (range.start().as_millis(), range.end().as_millis()))
}

#[test]
fn follower_times_out_by_round_trip_to_its_leader_unless_fixed() {
    let mut node = follower();
    node.observe(Observation::RoundTrip(n(2), 400 * MS));
    assert_eq!(election_timer(&node.append(3, 2, (1, 1), &[], 0)), Some((150, 300)));
    node.observe(Observation::RoundTrip(n(3), 200 * MS));
    assert_eq!(election_timer(&node.append(3, 2, (1, 1), &[], 0)), Some((450, 600)));
    assert_eq!(election_timer(&node.fire(Timer::Election)), Some((850, 1400)), "an election waits for every voter");
    node.machine.fix_timeouts();
    assert_eq!(election_timer(&node.append(3, 2, (1, 1), &[], 0)), Some((150, 300)));
}

#[test]
fn pulses_and_bytes_of_the_leader_are_contact() {
    let mut node = follower();
    node.advance_time(140 * MS);
    assert_eq!(election_timer(&node.observe(Observation::Pulse(n(2)))), None);
    assert_eq!(election_timer(&node.observe(Observation::Pulse(n(3)))), Some((150, 300)));
    assert_eq!(election_timer(&node.observe(Observation::Receiving(n(3)))), Some((700, 850)));
    node.advance_time(600 * MS);
    assert_eq!(node.request_vote(2, 3, Ballot::PreVote, (1, 1)).votes(), []);
}

#[test]
fn follower_that_grants_a_pre_vote_reports_the_timeout_of_its_leader() {
    let mut node = follower();
    node.observe(Observation::RoundTrip(n(2), MS));
    node.advance_time(160 * MS);
    node.request_vote(2, 3, Ballot::PreVote, (1, 1));
    assert_eq!((node.machine.leader(), node.machine.reason().as_str()), (None, "heartbeat-timeout"));
}

/// Returns the milliseconds after which a leader whose flush does not end steps down. n2 and n3 send pulses with `reports`.
fn resignation_with_hung_disk(reports: [Option<Report>; 2]) -> Option<u32> {
    let mut node = TestNode::established_leader();
    node.step_with_busy_disk(Input::Requested(Command::Propose { ticket: Ticket(9), command: "x".into() }));
    node.step_with_busy_disk(Input::Elapsed(Timer::Flush));
    (0..10_000).step_by(50).find(|_| {
        for (peer, report) in [n(2), n(3)].into_iter().zip(reports) {
            node.observe(Observation::Pulse(peer));
            if let Some(report) = report {
                node.observe(Observation::Report(peer, report));
            }
        }
        node.step_with_busy_disk(Input::Elapsed(Timer::Heartbeat));
        node.advance_time(50 * MS);
        node.machine.role() != RoleName::Leader
    })
}

#[test]
fn leader_with_hung_disk_gives_way_unless_a_needed_follower_is_as_slow() {
    let [fast, slow, alone] =
        [Some(Duration::ZERO), Some(60_000 * MS), None].map(|delay| Some(Report { bytes: 0, delay }));
    let times = [[fast, fast], [fast, None], [alone, None], [fast, slow]].map(resignation_with_hung_disk);
    assert_eq!(times, [Some(1000), Some(1000), Some(1000), None]);
}

#[test]
fn slow_disk_extends_elections_but_not_the_wait_for_pulses() {
    let mut node = follower();
    for _ in 0..2 {
        node.step_with_busy_disk(Input::Synced { took: 250 * MS, more: false });
    }
    assert_eq!(election_timer(&node.observe(Observation::Pulse(n(3)))), Some((150, 300)));
    assert_eq!(election_timer(&node.fire(Timer::Election)), Some((1000, 1150)));
}

#[test]
fn leader_stays_while_pulses_arrive_and_outlasts_its_own_pause() {
    let mut node = TestNode::established_leader();
    for observation in [Observation::Pulse(n(2)), Observation::Late(650 * MS), Observation::Pulse(n(2))] {
        node.advance_time(650 * MS);
        node.observe(observation);
        node.fire(Timer::Heartbeat);
        assert_eq!(node.machine.role(), RoleName::Leader, "{observation:?}");
    }
    node.advance_time(700 * MS);
    node.fire(Timer::Heartbeat);
    assert_eq!((node.machine.role(), node.machine.audience()), (RoleName::Follower, Audience::Nobody));
}

#[test]
fn follower_does_not_wait_for_leader_whose_process_has_ended() {
    let mut node = follower();
    node.observe(Observation::Receiving(n(3)));
    assert_eq!(election_timer(&node.observe(Observation::Refused(n(2)))), None);
    assert_eq!(election_timer(&node.observe(Observation::Refused(n(3)))), Some((25, 175)));
    assert_eq!(node.request_vote(2, 3, Ballot::PreVote, (1, 1)).votes(), [(n(2), true)]);
}

#[test]
fn paused_follower_postpones_its_election_but_not_for_ever() {
    let mut node = follower();
    node.advance_time(5000 * MS);
    assert_eq!(election_timer(&node.observe(Observation::Late(4800 * MS))), Some((100, 250)));
    node.advance_time(300 * MS);
    assert_eq!(election_timer(&node.observe(Observation::Late(50 * MS))), None);
}

#[test]
fn pre_candidate_gives_way_to_better_rival_once_per_term() {
    let mut node = follower();
    node.observe(Observation::RoundTrip(n(2), MS));
    for term in [3, 4] {
        for role in [RoleName::Follower, RoleName::PreCandidate] {
            node.fire(Timer::Election);
            assert_eq!(node.request_vote(2, term, Ballot::PreVote, (1, 1)).votes(), [(n(2), true)]);
            assert_eq!(node.machine.role(), role);
        }
        node.receive(2, term, Body::Vote { ballot: Ballot::PreVote, granted: true });
        assert_eq!(node.machine.role(), RoleName::Candidate);
    }
}

#[test]
fn read_round_overtakes_large_entries() {
    for (size, overtakes) in [(100, false), (100_000, true)] {
        let mut node = TestNode::established_leader();
        node.step(Input::Requested(Command::Propose { ticket: Ticket(1), command: vec![0; size].into() }));
        node.fire(Timer::Flush);
        node.step(Input::Requested(Command::Read { ticket: Ticket(2) }));
        let urgent: Vec<_> =
            node.fire(Timer::Flush).sent.into_iter().filter(|(_, sent)| Raft::is_urgent(sent)).collect();
        let expected = (n(2), Message { term: Term(1), body: Body::Heartbeat { round: Round(1) } });
        assert_eq!(urgent, Vec::from_iter(overtakes.then_some(expected)));
    }
}
