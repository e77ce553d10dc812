//! Tests of the timing on far links.

use std::assert_matches;
use std::time::Duration;

use netbelt_wire::time::Time;

use crate::bully::{Body, Bully, Config, Id, Message, Reason, RoleName, Term, Timer};
use crate::protocol::testing::{Bench, StepEffects};
use crate::protocol::{Effects, Input, Observation, Protocol};

const fn ms(count: u64) -> Duration {
    Duration::from_millis(count)
}

/// Returns the best of three nodes, which has measured `round_trip` to node 2.
fn node(quorum: bool, round_trip: Duration) -> Bench<Bully> {
    let config = Config { quorum, ..Config::new(Id(3), [Id(1), Id(2)]) };
    let mut node = Bench::start(Bully::recover(config, []).unwrap());
    for _ in 0..2 {
        node.machine.observe(node.now, Observation::RoundTrip(Id(2), round_trip), &mut Effects::new());
    }
    node
}

fn receive(node: &mut Bench<Bully>, term: u64, body: Body) -> StepEffects<Bully> {
    node.step(Input::Received { from: Id(2), message: Message { term: Term(term), body } })
}

#[test]
fn far_candidate_with_slow_disks_repeats_its_claim_and_renews_often() {
    let mut node = node(true, ms(400));
    node.advance_time(ms(500));
    node.fire(Timer::Silence);
    receive(&mut node, 0, Body::Willing);
    let sent = node.now;
    node.advance_time(ms(900));
    let effects = receive(&mut node, 1, Body::Promise { sent });
    let sent = node.now;
    assert!(effects.sent.contains(&(Id(2), Message { term: Term(1), body: Body::Claim { sent } })));
    assert_eq!(node.machine.role(), RoleName::Candidate);
    node.advance_time(ms(400));
    receive(&mut node, 1, Body::Promise { sent });
    node.machine.observe(node.now, Observation::Pulse(Id(2)), &mut Effects::new());
    assert_eq!(node.machine.leads_until(), Some(sent + ms(1000)));
    assert_eq!(node.fire(Timer::Heartbeat).timers[&Timer::Heartbeat], ms(500) / 6..=ms(500) / 6);
}

#[test]
fn timeout_grows_or_gets_advice() {
    let mut classic = node(false, ms(1200));
    assert_eq!((classic.machine.peer_timeout(), classic.machine.timeout_advice()), (ms(2900), None));
    classic.machine.fix_timeouts();
    assert_eq!((classic.machine.peer_timeout(), classic.machine.timeout_advice()), (ms(1500), Some((ms(3000), Id(2)))));
}

/// Returns a leader that has sent its first heartbeats, and the time of that.
fn leader(round_trip: Duration) -> (Bench<Bully>, Time) {
    let mut node = node(true, round_trip);
    node.advance_time(ms(500));
    node.fire(Timer::Silence);
    receive(&mut node, 0, Body::Willing);
    let sent = node.now;
    receive(&mut node, 1, Body::Promise { sent });
    (node, sent)
}

#[test]
fn far_leader_renews_its_lease_on_both_lanes() {
    for (round_trip, lanes) in [(100, &[false][..]), (400, &[false, true])] {
        let (mut leader, _) = leader(ms(round_trip));
        leader.advance_time(Duration::from_nanos(3));
        let config = Config { quorum: true, ..Config::new(Id(2), [Id(1), Id(3)]) };
        let mut follower = Bench::start(Bully::recover(config, []).unwrap());
        let mut used = Vec::new();
        for (_, message) in leader.fire(Timer::Heartbeat).sent.into_iter().filter(|(to, _)| *to == Id(2)) {
            let (_, ack) = follower.step(Input::Received { from: Id(3), message }).sent.pop().unwrap();
            assert_matches!(ack.body, Body::Following { sent } if sent <= leader.now);
            assert_eq!(Bully::is_urgent(&ack), Bully::is_urgent(&message));
            used.push(Bully::is_urgent(&ack));
        }
        assert_eq!(used, lanes);
    }
}

#[test]
fn advice_follows_lease_that_a_far_link_has_cost() {
    for (round_trip, advice) in [(100, None), (400, Some((ms(4200), Id(2))))] {
        let (mut node, sent) = leader(ms(round_trip));
        node.advance_time(ms(1000));
        node.fire(Timer::Silence);
        assert_eq!(node.machine.timeout_advice(), None, "the peer may be down");
        receive(&mut node, 1, Body::Following { sent });
        assert_eq!(node.machine.timeout_advice(), advice);
        node.advance_time(Duration::from_mins(10));
        node.fire(Timer::Heartbeat);
        assert_eq!(node.machine.timeout_advice(), None);
    }
}

#[test]
fn advice_follows_vote_that_is_later_than_a_lease() {
    let mut node = node(true, ms(1100));
    node.advance_time(ms(1100));
    receive(&mut node, 1, Body::Promise { sent: Time::ZERO });
    assert_eq!(node.machine.timeout_advice(), Some((ms(9800), Id(2))));
}

#[test]
fn heartbeat_that_arrives_after_the_release_is_ignored() {
    let mut node = node(true, ms(400));
    let heartbeat = Body::Coordinator { sent: Time::ZERO, reason: Reason::Start };
    receive(&mut node, 1, heartbeat);
    assert!(node.machine.leader().is_some());
    receive(&mut node, 1, Body::Released { reason: Reason::Resigned });
    receive(&mut node, 1, heartbeat);
    assert!(node.machine.leader().is_none());
    receive(&mut node, 2, heartbeat);
    assert!(node.machine.leader().is_some());
}
