//! Tests of heartbeats and timeouts when disks are slow or stalled.

use std::assert_matches;

use super::*;

const MS: Duration = Duration::from_millis(1);

impl TestNode {
    /// Simulates two consecutive disk syncs. `took` is the duration of each sync.
    fn with_syncs_of(mut self, took: Duration) -> Self {
        for _ in 0..2 {
            self.step_with_busy_disk(Input::Synced { took, more: false });
        }
        self
    }
}

fn heartbeat(round: u64) -> Body {
    Body::Heartbeat { round: Round(round) }
}

fn heartbeat_reply(round: u64) -> Body {
    Body::HeartbeatReply { round: Round(round) }
}

/// Heartbeats must not wait for the disk. Otherwise a cluster could never keep a leader if each disk sync took 250 ms.
#[test]
fn leader_sends_heartbeats_while_its_disk_is_busy() {
    let mut node = TestNode::leader(2, &[1]);
    node.propose("x");
    let effects = node.fire(Timer::Heartbeat);
    let heartbeats: Vec<_> =
        effects.meanwhile.iter().map(|(to, message)| (*to, message.term, message.body.clone())).collect();
    assert_eq!(heartbeats, [(n(2), Term(2), heartbeat(0)), (n(3), Term(2), heartbeat(0))]);
    assert_eq!(effects.appends().len(), 2, "what it has to say of its log follows when the disk is done");
}

#[test]
fn follower_answers_heartbeats_while_its_disk_is_busy() {
    let mut node = TestNode::with_log(2, &[1]);
    let effects = node.append(2, 2, (1, 1), &[2], 0);
    assert!(effects.meanwhile.is_empty(), "the answer to entries is that they are durable: {effects:?}");
    let effects = node.append(2, 2, (2, 2), &[], 0);
    assert_eq!(effects.meanwhile, [(n(2), Message { term: Term(2), body: heartbeat_reply(0) })]);
    let effects = node.receive(2, 2, heartbeat(7));
    assert_eq!(effects.meanwhile, effects.sent, "at once, however busy the disk is");
    assert_eq!(effects.sent, [(n(2), Message { term: Term(2), body: heartbeat_reply(7) })]);
    assert!(effects.timers.contains_key(&Timer::Election), "it goes on waiting for this leader");
}

#[test]
fn heartbeat_replies_are_enough_to_confirm_leadership() {
    let mut node = TestNode::leader(2, &[1]);
    node.matched(2, 2, 2);
    node.step(Input::Requested(Command::Read { ticket: Ticket(1) }));
    node.fire(Timer::Flush);
    for _ in 0..20 {
        node.advance_time(50 * MS);
        assert!(node.receive(2, 2, heartbeat_reply(0)).events.is_empty(), "it has not heard of the round");
        node.fire(Timer::Heartbeat);
    }
    assert_eq!(node.machine.role(), RoleName::Leader);
    let effects = node.receive(2, 2, heartbeat_reply(1));
    assert_matches!(&effects.events[..], [Event::ReadReady { .. }], "{effects:?}");
    assert_eq!(node.machine.progress().unwrap()[&n(2)].match_index, Index(2), "and nothing is known of its log");
    node.receive(3, 2, heartbeat_reply(9));
    assert_eq!(node.machine.counters().bad_messages, 1, "there was no such round");
}

/// A leader keeps log entries in memory until every reachable follower has them. A follower with a stalled disk still responds to
/// heartbeats. If that follower counted as reachable, the entries would pile up without limit.
#[test]
fn follower_with_stalled_disk_counts_as_unreachable() {
    let mut node = TestNode::leader(2, &[1]);
    node.matched(3, 2, 2);
    assert!(node.machine.progress().unwrap()[&n(3)].reachable);
    for _ in 0..20 {
        node.advance_time(50 * MS);
        node.matched(2, 2, 2);
        node.receive(3, 2, heartbeat_reply(0));
        node.fire(Timer::Heartbeat);
    }
    let followers = node.machine.progress().unwrap();
    assert_eq!((followers[&n(2)].reachable, followers[&n(3)].reachable), (true, false));
    node.matched(3, 2, 2);
    assert!(node.machine.progress().unwrap()[&n(3)].reachable, "its disk is back");
}

#[test]
fn leader_steps_down_if_its_disk_stalls() {
    let mut node = TestNode::leader(2, &[1]);
    node.matched(2, 2, 2);
    node.step_with_busy_disk(Input::Requested(Command::Propose { ticket: Ticket(1), command: Bytes::new() }));
    node.step_with_busy_disk(Input::Elapsed(Timer::Flush));
    let mut beats = 0;
    while node.machine.role() == RoleName::Leader {
        node.advance_time(50 * MS);
        beats += 1;
        for follower in [2, 3] {
            // The followers acknowledge only heartbeats. They get no entries, because the leader is still waiting for its disk.
            let message = Message { term: Term(2), body: heartbeat_reply(0) };
            node.step_with_busy_disk(Input::Received { from: n(follower), message });
        }
        node.step_with_busy_disk(Input::Elapsed(Timer::Heartbeat));
        assert!(beats < 100, "it leads for ever");
    }
    assert_eq!(beats * 50 * MS, netbelt_wire::defaults::DISK_STALL_TIMEOUT);
    let effects = node.step_with_busy_disk(Input::Elapsed(Timer::Election));
    assert!(effects.sent.is_empty() && effects.timers.contains_key(&Timer::Election), "{effects:?}");
    node.step_with_busy_disk(Input::Synced { took: Duration::from_secs(2), more: false });
    assert!(!node.step_with_busy_disk(Input::Elapsed(Timer::Election)).sent.is_empty());
}

#[test]
fn single_node_cluster_keeps_leader_if_disk_stalls() {
    let mut node = TestNode::with(1, Vec::new());
    assert_eq!(node.machine.role(), RoleName::Leader);
    node.step_with_busy_disk(Input::Requested(Command::Propose { ticket: Ticket(1), command: Bytes::new() }));
    node.step_with_busy_disk(Input::Elapsed(Timer::Flush));
    for _ in 0..100 {
        node.advance_time(50 * MS);
        node.step_with_busy_disk(Input::Elapsed(Timer::Heartbeat));
    }
    assert_eq!(node.machine.role(), RoleName::Leader);
}

#[test]
fn election_timeout_grows_if_disk_is_repeatedly_slow() {
    let usual = netbelt_wire::defaults::ELECTION_TIMEOUT;
    for (syncs, more) in [(0, 0), (1, 0), (37, 0), (50, 50), (250, 850)] {
        let mut node = TestNode::with_log(1, &[1]).with_syncs_of(syncs * MS);
        let effects = node.step_with_busy_disk(Input::Elapsed(Timer::Election));
        assert_eq!(
            effects.timers[&Timer::Election],
            *usual.start() + more * MS..=*usual.end() + more * MS,
            "{syncs} ms"
        );
    }
    let mut node = TestNode::with_log(1, &[1]).with_syncs_of(MS);
    node.step_with_busy_disk(Input::Synced { took: Duration::from_secs(3), more: false });
    assert_eq!(node.step_with_busy_disk(Input::Elapsed(Timer::Election)).timers[&Timer::Election], usual);
}

#[test]
fn election_timeout_grows_after_each_failed_election() {
    let mut node = TestNode::with_log(1, &[1]);
    let start = |effects: &StepEffects| *effects.timers[&Timer::Election].start();
    let starts: Vec<_> = (0..7).map(|_| start(&node.fire(Timer::Election)).as_millis()).collect();
    assert_eq!(starts, [150, 300, 450, 600, 750, 750, 750]);
    node.append(2, 2, (1, 1), &[], 0);
    assert_eq!(start(&node.fire(Timer::Election)), 150 * MS);
}
