//! Tests of the timing on far links.

use std::time::Duration;

use crate::bully::{Body, Bully, Config, Id, Message, RoleName, Term, Timer};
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
    assert_eq!(node.fire(Timer::Heartbeat).timers[&Timer::Heartbeat], ms(125)..=ms(125));
}

#[test]
fn timeout_grows_or_gets_advice() {
    let mut classic = node(false, ms(1200));
    assert_eq!((classic.machine.peer_timeout(), classic.machine.timeout_advice()), (ms(2900), None));
    classic.machine.fix_timeouts();
    assert_eq!((classic.machine.peer_timeout(), classic.machine.timeout_advice()), (ms(1500), Some((ms(3000), Id(2)))));
    assert_eq!(node(true, ms(300)).machine.timeout_advice(), None);
    assert_eq!(node(true, ms(600)).machine.timeout_advice(), Some((ms(2800), Id(2))));
}
