//! The intervals of hashes and snapshots in a store that grows.

use std::assert_matches;
use std::time::Duration;

use super::node::{TestNode, at, config, entries, leader, sent_to};
use crate::memory::Limits;
use crate::replica::{Body, Config, Payload, Position, Record, Replication, Scaling, Timer};

/// Writes 400 keys of 1,000 bytes, ten per second. Returns the number of keys at the start of each hash, and of each snapshot.
fn starts(config: Config, scaling: Scaling, log: u64) -> [Vec<u64>; 2] {
    let mut node = leader(config);
    node.machine = node.machine.with_scaling(scaling);
    node.machine.set_limits(Limits { log, ..Limits::default() });
    let mut hashes = Vec::new();
    let mut snapshots = Vec::new();
    for keys in 1..=400 {
        node.advance_time(Duration::from_millis(100));
        let records = node.write(keys, &format!("{keys:04}"), &"x".repeat(996)).persisted;
        if node.machine.log().after(node.machine.applied().prev()).any(|entry| entry.payload == Payload::HashDue) {
            hashes.push(keys);
        }
        while node.machine.hashing.is_running() {
            node.fire(Timer::Hash);
        }
        if records.iter().any(|record| matches!(record, Record::SnapshotBegin { .. })) {
            snapshots.push(keys);
        }
        while node.machine.snapshot.in_progress.is_some() {
            node.fire(Timer::Snapshot);
        }
    }
    [hashes, snapshots]
}

#[test]
fn scaled_hash_waits_for_half_as_many_writes_as_keys() {
    let hashes = |hash_every, is_scaled| {
        let scaling = Scaling { hash_every: is_scaled, backlog: !is_scaled };
        let [hashes, _] = starts(Config { hash_every, ..config(1) }, scaling, u64::MAX);
        hashes
    };
    assert_eq!(hashes(50, false), [50, 100, 150, 200, 250, 300, 350, 400]);
    // The write that starts a hash is not yet in the store.
    assert_eq!(hashes(50, true), [50, 100, 198, 394]);
    assert_eq!(hashes(10, true)[..2], [10, 60], "5 s apart");
    assert_eq!(hashes(0, true), [0; 0]);
}

/// Returns node `id`, whose backlog has room for about 400 entries.
fn with_default_backlog(id: usize, is_scaled: bool) -> TestNode {
    let config = Config { backlog: 160_000, hash_every: 0, replication: Replication::Async, ..config(id) };
    let mut node = if id == 1 { leader(config) } else { TestNode::new(config) };
    node.machine = node.machine.with_scaling(Scaling { backlog: is_scaled, hash_every: false });
    node
}

#[test]
fn leader_frees_only_the_entries_that_all_followers_have() {
    let kept_from = |is_scaled, of_third: u64| {
        let mut node = with_default_backlog(1, is_scaled);
        for number in 1..=300 {
            node.write(number, "k", "v");
            let last = node.machine.log().last().offset.0;
            node.appended(2, last);
            node.appended(3, last.min(of_third));
        }
        assert_eq!(node.machine.snapshot_offset().0, 0, "the snapshots follow the whole backlog");
        node.machine.log().base().at.offset.0
    };
    assert!((268..280).contains(&kept_from(true, u64::MAX)), "{}", kept_from(true, u64::MAX));
    assert_eq!(kept_from(true, 100), 100);
    assert_eq!(kept_from(false, u64::MAX), 0, "a given backlog applies exactly");
}

#[test]
fn entries_that_all_followers_have_do_not_grow_with_the_data() {
    let mut node = with_default_backlog(1, true);
    for number in 1..=300 {
        node.write(number, &number.to_string(), "v");
        let last = node.machine.log().last().offset.0;
        node.appended(2, last);
        node.appended(3, last);
    }
    assert!(node.machine.log().len() < 35, "{}", node.machine.log().len());
}

#[test]
fn follower_frees_only_the_entries_that_the_other_follower_has() {
    let kept_from = |of_third: Option<Position>| {
        let mut node = with_default_backlog(2, true);
        let effects = node.append(1, Position::ORIGIN, entries(1, 1..=300, "k"), 300);
        assert_matches!(sent_to(&effects, 3)[..], [Body::Alive { last, .. }] if last == at(1, 300), "{effects:?}");
        if let Some(last) = of_third {
            node.receive(3, last.epoch.term.0, Body::Alive { last, leader: None });
        }
        node.machine.log().base().at.offset.0
    };
    assert!((268..280).contains(&kept_from(Some(at(1, 300)))));
    assert_eq!(kept_from(Some(at(1, 100))), 100);
    assert_eq!(kept_from(Some(at(2, 300))), 0, "its log has diverged");
    assert_eq!(kept_from(None), 0);
}

#[test]
fn scaled_backlog_is_half_the_data_within_the_limit_of_the_log() {
    let intervals = |is_scaled, log| {
        let scaling = Scaling { backlog: is_scaled, hash_every: !is_scaled };
        let [_, snapshots] = starts(Config { backlog: 70_000, hash_every: 0, ..config(1) }, scaling, log);
        snapshots.windows(2).map(|pair| pair[1] - pair[0]).collect::<Vec<_>>()
    };
    // A key takes 1,320 bytes, and its write about 1,400.
    assert_eq!(intervals(false, u64::MAX), [51; 6]);
    assert_eq!(intervals(true, u64::MAX), [51, 91, 173]);
    assert_eq!(intervals(true, 280_000), [51, 91, 101, 101]);
}

#[test]
fn hash_that_falls_due_during_the_pause_starts_without_another_write() {
    let mut node = leader(Config { hash_every: 2, ..config(1) });
    node.machine = node.machine.with_scaling(Scaling { hash_every: true, backlog: false });
    for id in 1..=5 {
        node.write(id, "key", "value");
        while node.machine.hashing.is_running() {
            node.fire(Timer::Hash);
        }
    }
    for (seconds, is_due) in [(4, false), (1, true)] {
        node.advance_time(Duration::from_secs(seconds));
        node.fire(Timer::Heartbeat);
        assert_eq!(node.machine.hashing.is_running(), is_due);
    }
}
