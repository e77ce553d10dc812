//! The limits on the memory of a node.

use super::node::{answers, config, leader, request};
use crate::memory::Limits;
use crate::protocol::Input;
use crate::replica::{Ask, Config, Record, Replication, RequestError, Timer};

#[test]
fn uncommitted_writes_count_with_their_overhead() {
    // With 0, the writes wait in the log. With 1, the new leader holds them back.
    for min_replicas in [0, 1] {
        let mut node = leader(Config { replication: Replication::Sync, min_replicas, ..config(1) });
        node.machine.set_limits(Limits { uncommitted: 40_000, ..Limits::default() });
        let accepted = (0..2000).position(|id| {
            let effects = node.ask(id, Ask::Write { request: request("k", "1"), term: None });
            node.fire(Timer::Flush);
            answers(&effects) == [Err(RequestError::Overloaded)]
        });
        assert!(accepted.is_some_and(|writes| (90..110).contains(&writes)), "{accepted:?} writes of about 400 bytes");
    }
}

#[test]
fn writes_in_flight_count_against_the_limit_of_the_data() {
    let mut node = leader(Config { replication: Replication::Sync, min_replicas: 0, ..config(1) });
    node.machine.set_limits(Limits { data_on_disk: 35_000, ..Limits::default() });
    let accepted = (0..9).position(|id| {
        let effects = node.ask(id, Ask::Write { request: request(&id.to_string(), &"1".repeat(10_000)), term: None });
        if id == 0 {
            node.fire(Timer::Flush); // the first write waits in the log, and the others for it
        }
        answers(&effects) == [Err(RequestError::Overloaded)]
    });
    assert_eq!(accepted, Some(3));
}

#[test]
fn snapshot_is_written_faster_if_the_log_grows_fast() {
    let value = "x".repeat(300_000); // one chunk for each key
    let chunks_after = |writes| {
        let mut node = leader(config(1));
        node.machine.set_limits(Limits { log: 8 << 20, ..Limits::default() });
        for id in 0..10 {
            node.write(id, &format!("k{id}"), &value);
        }
        node.ask(10, Ask::Snapshot);
        for id in 0..writes {
            node.write(11 + id, "k0", &value);
        }
        node.fire(Timer::Snapshot).persisted.iter().filter(|record| matches!(record, Record::SnapshotChunk(_))).count()
    };
    assert_eq!([0, 1, 4].map(chunks_after), [1, 4, 11]);
}

#[test]
fn snapshot_waits_for_a_slow_disk() {
    let mut node = leader(config(1));
    for id in 0..8 {
        node.write(id, &format!("k{id}"), &"x".repeat(1 << 20));
    }
    node.ask(10, Ask::Snapshot);
    let bytes = (0..20).flat_map(|_| node.step_with_busy_disk(Input::Elapsed(Timer::Snapshot)).persisted);
    assert_eq!(bytes.map(|record| record.bytes()).sum::<usize>() >> 20, 4);
    assert!((0..20).any(|_| node.fire(Timer::Snapshot).persisted.contains(&Record::SnapshotEnd)));
}

#[test]
fn snapshot_on_a_slow_disk_yields_to_clients_but_stays_twice_as_fast() {
    let chunks_after = |written| {
        let mut node = leader(config(1));
        for id in 0..10 {
            node.write(id, &format!("k{id}"), &"x".repeat(300_000));
        }
        node.ask(10, Ask::Snapshot);
        node.write(11, "other", &"x".repeat(written));
        let records = (0..20).flat_map(|_| node.step_with_busy_disk(Input::Elapsed(Timer::Snapshot)).persisted);
        records.map(|record| record.bytes()).sum::<usize>() / 300_000
    };
    assert_eq!([1, 700_000].map(chunks_after), [1, 5]);
}
