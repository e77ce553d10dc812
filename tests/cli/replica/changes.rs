//! Tests of a change of the nodes, the rule or the mode of `replica-node`.

use crate::common::cluster::status;
use crate::common::replicas::Replicas;
use crate::common::{eventually, run};

/// Stops the first `count` nodes, and starts `new_count`.
fn restart_as(replicas: &mut Replicas, count: usize, new_count: usize) {
    for number in 0..count {
        replicas.kill(number);
    }
    replicas.resize(new_count);
    for number in 0..new_count {
        replicas.start(number);
    }
}

#[track_caller]
fn wait_until_it_waits_for_first(replicas: &Replicas, number: usize) {
    eventually("that it waits", || {
        let health = status(replicas.addr(number)).map_err(|error| error.to_string())?["health"].to_string();
        if health.ends_with("no answer from node-1\"") { Ok(()) } else { Err(health) }
    });
}

#[test]
fn cluster_grows_and_shrinks_with_its_writes() {
    let mut replicas = Replicas::of(1, &[]);
    for (count, new_count) in [(1, 3), (3, 2)] {
        replicas.put_at_leader(&format!("of{count}"), "1");
        replicas.wait_same();
        restart_as(&mut replicas, count, new_count);
    }
    replicas.put_at_leader("of2", "1");
    for key in ["of1", "of3", "of2"] {
        replicas.wait_for(1, key, Some("1"));
    }
}

#[test]
fn votes_begin_only_with_the_node_that_has_the_last_write() {
    let mut replicas = Replicas::of_three(&["--rule", "lowest"]);
    replicas.put(0, "a", "1");
    replicas.wait_same();
    for number in 1..3 {
        replicas.kill(number);
    }
    replicas.put(0, "last", "1");
    replicas.set_flags(&[]);
    run(replicas.command(1)).expect(5).expect_stderr(&["stop all nodes", "pass --rule lowest --replication async"]);
    replicas.kill(0);
    for number in 1..3 {
        replicas.start(number);
    }
    wait_until_it_waits_for_first(&replicas, 1);
    replicas.start(0);
    replicas.put_at_leader("b", "2");
    for number in 0..3 {
        replicas.wait_for(number, "last", Some("1"));
    }
}

#[test]
fn lossless_mode_begins_only_with_the_node_that_has_the_last_write() {
    let mut replicas = Replicas::of_three(&["--replication", "async"]);
    replicas.put(0, "a", "1");
    replicas.wait_same();
    for number in 1..3 {
        replicas.kill(number);
    }
    replicas.put(0, "last", "1");
    replicas.kill(0);
    replicas.set_flags(&[]);
    for number in 1..3 {
        replicas.start(number);
    }
    wait_until_it_waits_for_first(&replicas, 1);
    replicas.kill(1);
    replicas.start(1);
    wait_until_it_waits_for_first(&replicas, 1);
    replicas.start(0);
    replicas.put_at_leader("b", "2");
    for number in 0..3 {
        replicas.wait_for(number, "last", Some("1"));
    }
}

#[test]
fn unchanged_mode_and_a_weaker_one_wait_for_no_node() {
    let asynchronous = &["--replication", "async"][..];
    for (before, after) in [(&[][..], &[][..]), (asynchronous, asynchronous), (&[], asynchronous)] {
        let mut replicas = Replicas::of_three(before);
        replicas.put(0, "a", "1");
        replicas.wait_same();
        for number in 0..3 {
            replicas.kill(number);
        }
        replicas.set_flags(after);
        for number in 1..3 {
            replicas.start(number);
        }
        replicas.put_at_leader("b", "2");
    }
}

#[test]
fn lossless_mode_begins_node_by_node() {
    let mut replicas = Replicas::of_three(&["--replication", "async"]);
    replicas.put(0, "a", "1");
    replicas.set_flags(&["--change-settings"]);
    for number in [2, 0, 1] {
        replicas.wait_same();
        replicas.stop(number);
        replicas.put_at_leader(&format!("k{number}"), "1");
        replicas.start(number);
        replicas.wait_for(number, &format!("k{number}"), Some("1"));
    }
    replicas.put_at_leader("b", "2");
    replicas.wait_same();

    // The change is complete, so two nodes suffice again.
    for number in 0..3 {
        replicas.kill(number);
    }
    replicas.set_flags(&[]);
    for number in 1..3 {
        replicas.start(number);
    }
    for key in ["a", "k0", "k1", "k2"] {
        replicas.wait_for(1, key, Some("1"));
    }
    replicas.put_at_leader("c", "3");
}

#[test]
fn lossless_mode_without_a_directory_must_be_accepted() {
    let mut replicas = Replicas::of_three(&["--replication", "async"]);
    replicas.put(0, "a", "1");
    replicas.wait_same();
    for number in 0..3 {
        replicas.kill(number);
    }
    replicas.wipe(0);
    replicas.set_flags(&["--accept-loss"]);
    for number in 0..2 {
        replicas.start(number);
    }
    replicas.set_flags(&[]);
    run(replicas.command(2)).expect(6).expect_stderr(&["needs 3 of them", "--accept-loss"]);
    replicas.set_flags(&["--accept-loss"]);
    replicas.start(2);
    replicas.wait_for(0, "a", Some("1"));
}

#[test]
fn change_without_enough_old_directories_must_be_accepted() {
    let mut replicas = Replicas::of_three(&[]);
    replicas.put(0, "a", "1");
    replicas.wait_same();
    for number in 0..3 {
        replicas.kill(number);
    }
    replicas.wipe(1);
    replicas.resize(2);
    replicas.start(1);
    run(replicas.command(0)).expect(6).expect_stderr(&["needs 2 of them", "has only node-1", "--accept-loss"]);
    replicas.set_flags(&["--accept-loss"]);
    replicas.start(0);
    replicas.wait_for(1, "a", Some("1"));
}

#[test]
fn change_needs_all_nodes_of_an_asynchronous_cluster() {
    let mut replicas = Replicas::of_three(&["--replication", "async"]);
    for number in 0..3 {
        replicas.kill(number);
    }
    replicas.resize(2);
    replicas.set_flags(&[]);
    run(replicas.command(0)).expect(6).expect_stderr(&["needs 3 of them"]);
}

#[test]
fn new_node_may_be_recreated_while_the_change_waits() {
    let mut replicas = Replicas::of(1, &[]);
    replicas.put(0, "a", "1");
    replicas.kill(0);
    replicas.resize(3);
    for number in [1, 0] {
        replicas.start(number);
    }
    replicas.node(0).process.err.line_with("no answer from node-3");
    eventually("that the new node names the cause", || {
        let health = status(replicas.addr(1)).map_err(|error| error.to_string())?["health"].to_string();
        if health.contains("no answer from node-3") && !health.contains("first start") { Ok(()) } else { Err(health) }
    });
    replicas.wipe(1);
    for number in 1..3 {
        replicas.start(number);
    }
    replicas.wait_for(1, "a", Some("1"));
}

#[test]
fn mistyped_list_changes_nothing() {
    let mut replicas = Replicas::of_three(&[]);
    replicas.put(0, "a", "1");
    replicas.kill(2);
    let mut command = replicas.command(2);
    command.args(["--peer", "node-4=127.0.0.1:9"]);
    run(command).expect(5).expect_stderr(&["nodes is 3 there and 4 here"]);
    replicas.start(2);
    replicas.wait_for(2, "a", Some("1"));
}
