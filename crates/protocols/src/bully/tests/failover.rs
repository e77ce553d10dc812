//! Tests of the rules for a service: unequal settings, handovers without a wait, and the choice of the successor.

use std::time::Duration;

use super::super::{Body, Bully, Command, Config, Event, Id, Promise, Reason, RoleName, Term, Timer};
use super::rules::{at, coordinator, events, fire_timeout, node, quorum, receive, sent, step};
use crate::protocol::{Effect, Effects, Input, Observation, Protocol};

const LONG: Duration = Duration::from_secs(8);
const RELEASED: Body = Body::Released { reason: Reason::Resigned };

fn request(node: &mut Bully, ms: u64, command: Command) -> Vec<Effect<Bully>> {
    step(node, ms, Input::Requested(command))
}

/// Returns node 2 of 3, which has led since 10,010 ms.
fn leader(configure: impl Fn(&mut Config)) -> Bully {
    let mut node = node(2, 3, |config| {
        config.quorum = true;
        configure(config);
    });
    fire_timeout(&mut node, 10_000);
    receive(&mut node, 10_000, 1, 0, Body::Willing);
    receive(&mut node, 10_010, 1, 1, Body::Promise { sent: at(10_000) });
    assert_eq!(node.role(), RoleName::Leader);
    node
}

/// Returns node `id` of 3, which has just started, and follows node 1 since 100 ms.
fn follower(id: u64) -> Bully {
    let mut node = node(id, 3, |config| {
        config.quorum = true;
        config.sticky = true;
        config.timeout = LONG;
    });
    receive(&mut node, 100, 1, 1, coordinator(100));
    receive(&mut node, 100, 5 - id, 1, Body::Alive);
    node
}

fn votes_at(node: &Bully, ms: u64) -> bool {
    let claim = Body::Claim { sent: at(ms) };
    sent(&receive(&mut node.clone(), ms, 2, 2, claim)).contains(&(2, Body::Promise { sent: at(ms) }))
}

#[test]
fn voter_waits_for_the_longest_timeout() {
    let mut node = node(1, 3, quorum);
    request(&mut node, 0, Command::Wait { longest_timeout: LONG });
    receive(&mut node, 100, 3, 1, coordinator(100));
    assert_eq!([8899, 8900].map(|ms| votes_at(&node, ms)), [false, true]);
}

#[test]
fn restarted_voter_waits_for_the_stored_timeout() {
    let config = Config { quorum: true, longest_timeout: LONG, ..Config::new(Id(1), [Id(2), Id(3)]) };
    let mut node = Bully::recover(config, [Promise { term: Term(1), to: Id(3) }]).unwrap();
    step(&mut node, 0, Input::Started);
    assert_eq!([8799, 8800].map(|ms| votes_at(&node, ms)), [false, true]);
}

#[test]
fn former_leader_without_a_report_waits_until_its_addresses_have_expired() {
    for (holds_addresses, ms) in [(false, 650), (true, 1650)] {
        let mut node = leader(|config| config.holds_addresses = holds_addresses);
        let wait = Duration::from_millis(ms);
        let effects = request(&mut node, 10_100, Command::Resign);
        assert!(effects.iter().any(|effect| matches!(effect, Effect::SetTimer(_, range) if *range == (wait..=wait))));
    }
}

#[test]
fn leader_yields_only_to_a_follower() {
    let mut node = leader(|_| {});
    assert_eq!(events(&receive(&mut node, 10_100, 3, 1, Body::Election)), [], "a candidate may be sticky");
    receive(&mut node, 10_110, 3, 1, Body::Following { sent: at(10_100) });
    let yielded = Event::StepDown { term: Term(1), reason: Reason::BetterIdStarted };
    assert_eq!(events(&receive(&mut node, 10_110, 3, 1, Body::Election)), [yielded]);
}

#[test]
fn sticky_leader_does_not_answer_a_request_for_a_takeover() {
    let mut node = leader(|config| config.sticky = true);
    receive(&mut node, 10_110, 3, 1, Body::Following { sent: at(10_010) });
    assert_eq!(sent(&receive(&mut node, 10_110, 3, 1, Body::Election)), []);
    assert_eq!(node.role(), RoleName::Leader);
}

#[test]
fn node_that_forgoes_takeovers_follows_a_lower_one() {
    for has_quorum in [true, false] {
        let mut node = node(3, 3, |config| config.quorum = has_quorum);
        let takes_over = |node: &mut Bully| {
            let effects = receive(node, 600, 1, 1, coordinator(600));
            node.leader() != Some(Id(1)) || sent(&effects).contains(&(1, Body::Election))
        };
        assert!(takes_over(&mut node.clone()));
        request(&mut node, 0, Command::ForgoTakeovers);
        assert!(!takes_over(&mut node));
    }
}

#[test]
fn release_ends_the_wait_after_a_start_but_no_rest() {
    let mut node = follower(3);
    let mut resting = node.clone();
    receive(&mut node, 200, 1, 1, RELEASED);
    assert_eq!(node.role(), RoleName::Candidate);

    request(&mut resting, 150, Command::Postpone { rest: Duration::from_secs(1) });
    assert_eq!(sent(&receive(&mut resting, 200, 1, 1, RELEASED)), [(1, Body::Willing), (2, Body::Willing)]);
    assert_eq!(resting.role(), RoleName::Follower);
    fire_timeout(&mut resting, 1150);
    assert_eq!(resting.role(), RoleName::Candidate);
}

#[test]
fn candidate_does_not_wait_for_a_peer_that_has_exited() {
    for refuses_first in [true, false] {
        let mut node = follower(2);
        let refuse = |node: &mut Bully, ms| node.observe(at(ms), Observation::Refused(Id(3)), &mut Effects::new());
        if refuses_first {
            refuse(&mut node, 150);
            assert_eq!(node.leader(), Some(Id(1)));
        }
        receive(&mut node, 200, 1, 1, RELEASED);
        receive(&mut node, 210, 1, 1, Body::Willing);
        if !refuses_first {
            assert_eq!(node.term(), Term(1));
            refuse(&mut node, 220);
        }
        assert_eq!(node.term(), Term(2));
    }
}

#[test]
fn follower_leaves_only_the_next_election_to_the_successor() {
    let mut node = follower(3);
    request(&mut node, 150, Command::Prefer { successor: Id(2) });
    receive(&mut node, 200, 1, 1, RELEASED);
    assert_eq!(sent(&receive(&mut node, 210, 2, 1, Body::Election)), [(2, Body::Willing)]);
    receive(&mut node, 220, 2, 2, coordinator(220));
    receive(&mut node, 300, 2, 2, RELEASED);
    assert_eq!(node.role(), RoleName::Candidate);
}

#[test]
fn leader_drains_before_it_resigns_for_its_successor() {
    let mut node = leader(|config| config.drains = true);
    let term = Term(1);
    assert_eq!(events(&request(&mut node, 10_100, Command::Prefer { successor: Id(1) })), [Event::Handover { term }]);
    assert_eq!(
        events(&request(&mut node, 10_200, Command::Yield { term })),
        [Event::StepDown { term, reason: Reason::Resigned }]
    );
}

#[test]
fn lone_sticky_node_waits_for_no_leader() {
    let mut node = node(1, 1, |config| config.sticky = true);
    fire_timeout(&mut node, 500);
    assert_eq!(node.role(), RoleName::Leader);
}

#[test]
fn candidate_waits_only_briefly_for_a_leader_that_has_restarted() {
    let mut node = follower(2);
    receive(&mut node, 8000, 3, 1, Body::Alive);
    let wait = Duration::from_millis(500);
    let effects = fire_timeout(&mut node, 9000);
    assert!(effects.iter().any(|effect| matches!(effect, Effect::SetTimer(_, range) if *range == (wait..=2 * wait))));
}

#[test]
fn sticky_candidate_repeats_its_requests_with_each_heartbeat() {
    let mut node = follower(2);
    let heartbeat = |node: &mut Bully, ms| sent(&step(node, ms, Input::Elapsed(Timer::Heartbeat)));
    receive(&mut node, 200, 1, 1, RELEASED);
    receive(&mut node, 210, 1, 1, Body::Willing);
    assert_eq!(heartbeat(&mut node, 500), [(3, Body::Election)]);
    receive(&mut node, 510, 3, 1, Body::Willing);
    let claim = Body::Claim { sent: at(1000) };
    assert_eq!(heartbeat(&mut node, 1000), [(1, claim), (3, claim)]);
}
