//! A leader and a follower on a link with a bandwidth and a delay.

use std::collections::VecDeque;
use std::time::Duration;

use bytes::BytesMut;

use super::node::{TestNode, at, config, entries, leader, n, sent_to};
use crate::protocol::testing::StepEffects;
use crate::protocol::{Effects, Input, Observation, Protocol, Time};
use crate::replica::{Config, Message, Position, Replica, Rule, Timer};
use crate::wire::Wire;

const TICK: Duration = Duration::from_millis(50);
const DELAY: Duration = Duration::from_millis(200);
const VALUE_BYTES: usize = 200_000;
const VALUES: usize = 30;

fn observe(node: &mut TestNode, observation: Observation<crate::node_id::NodeId>) {
    node.machine.observe(node.now, observation, &mut Effects::new());
}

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
    (0..VALUES as u64).for_each(|id| drop(leader.write(id, &format!("k{id}"), &"x".repeat(VALUE_BYTES))));
    (0..100).for_each(|_| drop(leader.fire(Timer::Snapshot)));
    observe(&mut leader, Observation::RoundTrip(n(2), 2 * DELAY));
    observe(&mut follower, Observation::RoundTrip(n(1), 2 * DELAY));
    let (data, end) = (VALUES * VALUE_BYTES, leader.machine.applied());
    let limit = Duration::from_secs(data as u64) / bytes_per_second * 3 / 2 + Duration::from_secs(5);
    let (mut link, mut lose) = (Link { bytes_per_second, ..Link::default() }, Some(lose));
    for tick in 0.. {
        if tick % 40 == 0 {
            observe(&mut leader, Observation::Pulse(n(2)));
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

#[test]
fn lease_rests_on_no_pulse_and_does_not_grow() {
    let mut node = leader(Config { rule: Rule::Vote, ..config(1) });
    node.appended(2, 1);
    node.advance_time(node.machine.config().timeout());
    observe(&mut node, Observation::RoundTrip(n(2), Duration::from_secs(4)));
    observe(&mut node, Observation::Pulse(n(2)));
    observe(&mut node, Observation::Receiving(n(2)));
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
        observe(&mut follower, observation);
        assert_eq!(follower.machine.has_live_leader(follower.now), is_contact);
    }
}

#[test]
fn bare_heartbeat_of_unknown_leader_is_ignored() {
    let mut follower = TestNode::new(config(2));
    let effects = follower.append_in_epoch(1, at(1, 0).epoch, Position::ORIGIN, Vec::new(), 0);
    assert!(sent_to(&effects, 1).is_empty() && follower.machine.leader().is_none());
}
