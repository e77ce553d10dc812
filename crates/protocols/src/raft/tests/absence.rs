//! The log that is kept for an absent member, which is n3 in these tests.

use super::*;
use crate::protocol::Observation;
use crate::raft::state::LogMemory;

/// The entries that fit into the limit for absent members.
const ROOM: u64 = 20;

/// Makes the node keep no applied entry, except for other members.
fn limited(mut node: TestNode) -> TestNode {
    let absent = ROOM as usize * (entries(1, &[1])[0].size() + ENTRY_MEMORY);
    node.machine.log_memory = LogMemory { usual: absent, most: 4 * absent, absent, spare_entries: 0, spare_bytes: 0 };
    node.machine.config.memory_bytes = 0;
    node.machine.config.retained_bytes = 1;
    node
}

/// Returns a leader whose follower n3 has stored entry 1, and has left.
fn leader() -> TestNode {
    let mut node = limited(TestNode::established_leader());
    node.machine.config.window.appends = 1;
    node.matched(3, 1, 1);
    node.advance_time(Duration::from_secs(1));
    node.matched(2, 1, 1);
    node.fire(Timer::Heartbeat);
    node
}

/// Returns a follower of n2 that has applied entry 1, and has just measured both peers.
fn follower() -> TestNode {
    let mut node = limited(TestNode::with_log(1, &[1]));
    node.measure(3);
    node.measure(2);
    node.append(2, 1, (1, 1), &[], 1);
    node
}

impl TestNode {
    /// Commits `count` empty entries together with n2, in either role.
    fn commit_entries(&mut self, count: u64) {
        for _ in 0..count {
            let term = self.machine.term().0;
            let last = self.machine.log().last().index.0;
            if self.machine.role() == RoleName::Leader {
                self.propose("");
                self.fire(Timer::Flush);
                self.matched(2, term, last + 1);
            } else {
                self.append(2, term, (term, last), &[term], last + 1);
            }
        }
    }

    fn measure(&mut self, peer: usize) {
        self.observe(Observation::RoundTrip(n(peer), Duration::from_millis(1)));
    }

    /// Lets n3 return with entry 1. Returns true if it is sent entry 2, and false if it is sent a snapshot.
    fn serves_from_log(&mut self) -> bool {
        let prev = self.machine.log().position(self.machine.progress().unwrap()[&n(3)].next_index.prev());
        let outcome = match prev {
            Some(prev) => AppendOutcome::Conflict { prev, first: Index(2), term: None },
            None => AppendOutcome::Matched(Index(0)),
        };
        let effects = self.receive(3, self.machine.term().0, Body::Appended { round: Round(0), outcome });
        let has_entries = effects.appends().iter().any(|(to, append)| *to == n(3) && append.prev.index == Index(1));
        assert_eq!(effects.chunks_wanted().is_empty(), has_entries);
        has_entries
    }
}

#[test]
fn absent_follower_catches_up_from_the_log_in_spite_of_snapshots() {
    for (missed, from_log) in [(ROOM, true), (ROOM + 1, false)] {
        let mut node = leader();
        for _ in 0..missed {
            node.commit_entries(1);
            node.snapshot();
            assert!(!node.fire(Timer::Heartbeat).timers.contains_key(&Timer::Compact), "nothing polls the log");
        }
        assert_eq!(node.serves_from_log(), from_log, "{missed} entries");
    }
}

#[test]
fn snapshot_frees_everything_without_retained_bytes() {
    let mut node = leader();
    node.machine.config.retained_bytes = 0;
    node.commit_entries(5);
    node.snapshot();
    assert!(node.machine.log().is_empty());
}

#[test]
fn log_is_freed_for_good_if_the_member_never_returns() {
    let mut follower = follower();
    follower.observe(Observation::Refused(n(3)));
    for mut node in [leader(), follower] {
        node.machine.config.memory_bytes = usize::MAX;
        node.commit_entries(ROOM);
        assert_eq!(node.machine.log().len() as u64, ROOM);
        node.commit_entries(3);
        for _ in 0..2 * ROOM {
            node.measure(2);
            node.commit_entries(1);
            assert!(node.machine.log().is_empty());
        }
    }
}

#[test]
fn idle_nodes_free_the_log_after_the_member_has_returned() {
    let mut leader = leader();
    let mut follower = follower();
    follower.observe(Observation::Refused(n(3)));
    leader.commit_entries(9);
    follower.commit_entries(9);
    leader.matched(3, 1, 10);
    for mut node in [leader, follower] {
        assert_eq!(node.machine.log().len(), 9);
        node.measure(3);
        assert!(node.machine.log().is_empty());
    }
}

#[test]
fn new_leader_has_kept_the_log_for_a_member_that_crashed_or_fell_silent() {
    for has_crashed in [true, false] {
        let mut node = follower();
        if has_crashed {
            node.observe(Observation::Refused(n(3)));
        } else {
            node.advance_time(Duration::from_millis(301));
            node.measure(2);
        }
        node.commit_entries(9);
        node.snapshot();
        node.elect();
        node.commit_entries(5);
        node.snapshot();
        assert!(node.serves_from_log());
    }
}

#[test]
fn follower_keeps_nothing_while_all_members_run() {
    let mut node = follower();
    for _ in 0..5 {
        node.advance_time(Duration::from_millis(300));
        node.measure(2);
        node.commit_entries(1);
        node.measure(3);
        assert!(node.machine.log().is_empty());
    }
}

#[test]
fn deposed_leader_keeps_the_log_for_the_absent_member() {
    let mut node = leader();
    node.measure(2);
    node.commit_entries(5);
    node.append(2, 2, (1, 6), &[2], 7);
    assert_eq!((node.machine.role(), node.machine.log().first_index()), (RoleName::Follower, Index(2)));
}

/// The new leader does not know what n3 has, so every entry may count.
#[test]
fn snapshot_frees_only_the_entries_beyond_the_limit() {
    let mut node = limited(TestNode::leader(2, &[1; 30]));
    node.machine.config.memory_bytes = usize::MAX;
    node.machine.log_memory.usual = usize::MAX;
    node.matched(2, 2, 31);
    assert_eq!(node.machine.log().len(), 31);
    node.snapshot();
    assert_eq!(node.machine.log().len() as u64, ROOM);
}
