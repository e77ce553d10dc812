//! A leader and a follower on a link with a bandwidth and a delay.

use std::collections::VecDeque;
use std::time::Duration;

use bytes::BytesMut;
use netbelt_wire::Wire;
use netbelt_wire::time::Time;

use super::node::{TestNode, at, config, entries, leader, n, sent_to};
use crate::protocol::testing::StepEffects;
use crate::protocol::{Input, Observation, Protocol};
use crate::replica::{Body, Config, Message, Position, Replica, RoleName, Rule, Timer};

const TICK: Duration = Duration::from_millis(50);
const DELAY: Duration = Duration::from_millis(200);
const VALUE_BYTES: usize = 200_000;
const VALUES: usize = 30;

#[derive(Default)]
struct Link {
    bytes_per_second: u32,
    /// Each message with its time of arrival.
    main: VecDeque<(Time, Message)>,
    urgent: VecDeque<(Time, Message)>,
    back: VecDeque<(Time, Message)>,
    busy_until: Time,
    /// The bytes that have reached the follower.
    delivered: usize,
}

fn size(message: &Message) -> usize {
    let mut bytes = BytesMut::new();
    message.encode(&mut bytes);
    bytes.len()
}

impl Link {
    fn send(&mut self, now: Time, effects: StepEffects<Replica>) {
        for (_, message) in effects.sent.into_iter().filter(|(to, _)| *to == n(2)) {
            if Replica::is_urgent(&message) {
                self.urgent.push_back((now + DELAY, message));
            } else {
                let takes = Duration::from_secs(size(&message) as u64) / self.bytes_per_second;
                self.busy_until = self.busy_until.max(now) + takes;
                self.main.push_back((self.busy_until + DELAY, message));
            }
        }
    }

    fn tick(&mut self, leader: &mut TestNode, follower: &mut TestNode) {
        let now = leader.now;
        let is_due = |(at, _): &mut (Time, Message)| *at <= now;
        while let Some((_, message)) = self.urgent.pop_front_if(is_due).or_else(|| self.main.pop_front_if(is_due)) {
            self.delivered += size(&message);
            let responses = follower.step(Input::Received { from: n(1), message }).sent;
            self.back.extend(responses.into_iter().map(|(_, message)| (now + DELAY, message)));
        }
        while let Some((_, message)) = self.back.pop_front_if(is_due) {
            self.send(now, leader.step(Input::Received { from: n(2), message }));
        }
        leader.advance_time(TICK);
        follower.advance_time(TICK);
    }
}

/// Brings an empty follower up to date while a client writes. `lose` may drop messages after a third of the transfer.
fn check_transfer(is_full_copy: bool, bytes_per_second: u32, lose: fn(&mut Link)) {
    let voting = |id| Config { rule: Rule::Vote, ..config(id) };
    let mut leader = leader(Config { backlog: if is_full_copy { 1 << 20 } else { 1 << 30 }, ..voting(1) });
    let mut follower = TestNode::new(voting(2));
    for id in 0..VALUES as u64 {
        leader.write(id, &format!("k{id}"), &"x".repeat(VALUE_BYTES));
    }
    for _ in 0..100 {
        leader.fire(Timer::Snapshot);
    }
    leader.observe(Observation::RoundTrip(n(2), 2 * DELAY));
    follower.observe(Observation::RoundTrip(n(1), 2 * DELAY));
    let data = VALUES * VALUE_BYTES;
    let end = leader.machine.applied();
    let limit = Duration::from_secs(data as u64) / bytes_per_second * 3 / 2 + Duration::from_secs(5);
    let mut link = Link { bytes_per_second, ..Link::default() };
    let mut lose = Some(lose);
    for tick in 0.. {
        if tick % 40 == 0 {
            leader.observe(Observation::Pulse(n(2)));
            link.send(leader.now, leader.fire(Timer::Heartbeat));
            link.send(leader.now, leader.write(1000 + tick, "small", "1"));
        }
        if tick % 5 == 0 {
            link.send(leader.now, leader.fire(Timer::Resend));
        }
        link.tick(&mut leader, &mut follower);
        if let Some(lose) = lose.take_if(|_| link.delivered > data / 3) {
            assert_eq!(leader.machine.sent_copy(n(2)).and(follower.machine.received_copy()).is_some(), is_full_copy);
            lose(&mut link);
        }
        assert_eq!(leader.machine.leader(), Some(n(1)), "the lease ended at {:?}", leader.now);
        assert!(leader.now.since_epoch() < limit, "{} bytes have arrived", link.delivered);
        if follower.machine.applied() > end {
            break;
        }
    }
    assert!(link.delivered < data * 5 / 4, "{} bytes", link.delivered);
    assert_eq!(leader.machine.counters().whole_sent, if is_full_copy { 2 } else { 0 }, "at most one for each peer");
}

#[test]
fn transfer_fills_far_link_and_sends_each_byte_once() {
    for is_full_copy in [false, true] {
        for bytes_per_second in [100_000, 625_000, 12_500_000] {
            check_transfer(is_full_copy, bytes_per_second, |_| {});
        }
    }
}

#[test]
fn transfer_goes_on_after_broken_connection() {
    for is_full_copy in [false, true] {
        check_transfer(is_full_copy, 625_000, |link| (link.main, link.busy_until) = Default::default());
        check_transfer(is_full_copy, 625_000, |link| (link.main, link.back, link.busy_until) = Default::default());
    }
}

/// Returns a leader and a follower in the middle of a full copy, after a silence of `seconds` that has lost all messages in flight.
fn interrupted_copy(rule: Rule, seconds: u64) -> (TestNode, TestNode) {
    let mut leader = leader(Config { rule, backlog: 1 << 20, ..config(1) });
    let mut follower = TestNode::new(Config { rule, ..config(2) });
    for id in 0..VALUES as u64 {
        leader.write(id, &format!("k{id}"), &"x".repeat(VALUE_BYTES));
    }
    for _ in 0..100 {
        leader.fire(Timer::Snapshot);
    }
    leader.observe(Observation::RoundTrip(n(2), 2 * DELAY));
    follower.observe(Observation::RoundTrip(n(1), 2 * DELAY));
    run_until(&mut leader, &mut follower, |follower| follower.received_copy() > Some(4_000_000));
    for second in 1..=seconds {
        leader.advance_time(Duration::from_secs(1));
        follower.advance_time(Duration::from_secs(1));
        leader.appended(3, leader.machine.applied().0);
        leader.fire(Timer::Heartbeat);
        follower.fire(Timer::Heartbeat);
        if second % 7 == 0 {
            follower.fire(Timer::Election);
        }
    }
    (leader, follower)
}

/// Connects the nodes until the follower `is_done`. Returns the bytes that it has received.
fn run_until(leader: &mut TestNode, follower: &mut TestNode, is_done: impl Fn(&Replica) -> bool) -> usize {
    let mut link = Link { bytes_per_second: 2_000_000, ..Link::default() };
    for tick in 0..1000 {
        if tick % 10 == 0 {
            leader.appended(3, leader.machine.applied().0);
            link.send(leader.now, leader.fire(Timer::Heartbeat));
            let heartbeats = follower.fire(Timer::Heartbeat).sent.into_iter().filter(|(to, _)| *to == n(1));
            link.back.extend(heartbeats.map(|(_, message)| (leader.now + DELAY, message)));
        }
        link.tick(leader, follower);
        if is_done(&follower.machine) {
            return link.delivered;
        }
    }
    panic!("no progress after {} bytes", link.delivered)
}

#[test]
fn copy_goes_on_after_silence_of_a_minute() {
    for rule in [Rule::Lowest, Rule::Vote] {
        let (mut leader, mut follower) = interrupted_copy(rule, 60);
        assert_eq!((follower.machine.role(), follower.machine.leader()), (RoleName::Follower, None));
        let end = leader.machine.applied();
        let bytes = run_until(&mut leader, &mut follower, |follower| follower.applied() == end);
        assert!(bytes < VALUES * VALUE_BYTES / 2, "{bytes} bytes with {rule:?}");
        assert_eq!(TestNode::restarted(config(2), follower.records).machine.store().len(), VALUES);
    }
}

#[test]
fn both_sides_abandon_copy_after_longer_silence() {
    let (leader, follower) = interrupted_copy(Rule::Vote, 70);
    assert_eq!((leader.machine.sent_copy(n(2)), follower.machine.role()), (None, RoleName::Candidate));
}

#[test]
fn follower_does_not_wait_for_sender_that_has_ended_or_resigned() {
    let ends: [fn(&mut TestNode); 2] = [
        |follower| drop(follower.observe(Observation::Refused(n(1)))),
        |follower| drop(follower.receive(1, 1, Body::Alive { last: Position::ORIGIN, leader: None })),
    ];
    for end in ends {
        let (_, mut follower) = interrupted_copy(Rule::Vote, 7);
        end(&mut follower);
        follower.fire(Timer::Election);
        assert_eq!(follower.machine.role(), RoleName::Candidate);
    }
}

#[test]
fn follower_gives_up_its_copy_only_if_a_leaderless_peer_depends_on_it() {
    for (leader, role) in [(Some(n(1)), RoleName::Follower), (None, RoleName::Leader)] {
        let (_, mut follower) = interrupted_copy(Rule::Lowest, 7);
        follower.receive(3, 1, Body::Alive { last: Position::ORIGIN, leader });
        follower.fire(Timer::Election);
        assert_eq!(follower.machine.role(), role);
    }
}

#[test]
fn leader_abandons_copy_to_follower_that_has_ended() {
    let (mut leader, _) = interrupted_copy(Rule::Lowest, 7);
    assert!(leader.machine.sent_copy(n(2)).is_some());
    leader.observe(Observation::Refused(n(2)));
    leader.fire(Timer::Heartbeat);
    assert_eq!(leader.machine.sent_copy(n(2)), None);
}

#[test]
fn retries_wait_for_the_round_trip() {
    let narrow = Duration::from_secs(6)..=Duration::from_millis(6100);
    let mut candidate = TestNode::new(Config { rule: Rule::Vote, election_timeout: narrow, ..config(2) });
    candidate.observe(Observation::RoundTrip(n(1), 2 * DELAY));
    assert_eq!(candidate.fire(Timer::Election).timers[&Timer::Election], 4 * DELAY..=6 * DELAY);
    let mut leader = leader(config(1));
    leader.observe(Observation::RoundTrip(n(2), 2 * DELAY));
    for is_resent in [false, true] {
        leader.advance_time(2 * DELAY);
        assert_eq!(!sent_to(&leader.fire(Timer::Resend), 2).is_empty(), is_resent);
    }
}

#[test]
fn lease_rests_on_no_pulse_and_does_not_grow() {
    let mut node = leader(Config { rule: Rule::Vote, ..config(1) });
    node.appended(2, 1);
    node.advance_time(node.machine.config().timeout());
    node.observe(Observation::RoundTrip(n(2), Duration::from_secs(4)));
    node.observe(Observation::Pulse(n(2)));
    node.observe(Observation::Receiving(n(2)));
    assert_eq!(*node.machine.election_timeout().start(), Duration::from_secs(10));
    assert!(!node.machine.leads(node.now));
    node.machine.fix_timeouts();
    assert_eq!(node.machine.election_timeout(), node.machine.config().election_timeout);
}

#[test]
fn part_of_message_is_contact_and_pulse_is_not() {
    for (observation, is_contact) in [(Observation::Receiving(n(1)), true), (Observation::Pulse(n(1)), false)] {
        let mut follower = TestNode::new(config(2));
        follower.append(1, Position::ORIGIN, entries(1, 1..=1, "a"), 1);
        follower.advance_time(follower.machine.config().timeout());
        follower.observe(observation);
        assert_eq!(follower.machine.has_live_leader(follower.now), is_contact);
    }
}

#[test]
fn bare_heartbeat_of_unknown_leader_is_ignored() {
    let mut follower = TestNode::new(config(2));
    let effects = follower.append_in_epoch(1, at(1, 0).epoch, Position::ORIGIN, Vec::new(), 0);
    assert!(sent_to(&effects, 1).is_empty() && follower.machine.leader().is_none());
}

#[test]
fn pre_candidate_yields_to_better_rival_once_per_term() {
    for (rival, expected) in [(1, [0, 1, 1, 2]), (3, [1, 2, 3, 4])] {
        let mut node = TestNode::new(Config { rule: Rule::Vote, ..config(2) });
        node.observe(Observation::RoundTrip(n(rival), 2 * DELAY));
        let terms = [(); 4].map(|()| {
            let term = node.machine.term().0;
            node.fire(Timer::Election);
            node.receive(rival, term, Body::Canvass { last: Position::ORIGIN });
            node.receive(rival, term, Body::Willing);
            node.machine.term().0
        });
        assert_eq!(terms, expected, "against n{rival}");
    }
}
