//! Tests of `replica-node` without options of mode: copies on a majority, current reads, and lost directories.

use std::time::Duration;
use std::{assert_matches, fs};

use crate::common::cluster::status;
use crate::common::http::{Http, request};
use crate::common::replicas::Replicas;
use crate::common::{eventually, replica_node, run, throughout};

#[test]
fn write_of_five_nodes_needs_three_disks() {
    let mut replicas = Replicas::of(5, &[]);
    for number in 3..5 {
        replicas.kill(number);
    }
    assert_eq!(replicas.put(0, "a", "1")["acks"], 3);
    replicas.kill(2);
    let refused = replicas.request(0, "PUT", "/key/b?timeout=200ms", "1");
    assert_matches!(refused.status, 503 | 504, "{refused:?}");
}

#[test]
fn two_nodes_say_that_they_have_no_failover() {
    let replicas = Replicas::of(2, &[]);
    assert_eq!(replicas.put(0, "a", "1")["acks"], 2);
    replicas.node(1).process.err.line_with("two nodes have no failover");
}

#[test]
fn killed_leader_is_replaced_without_the_election_timeout() {
    let mut replicas = Replicas::not_started(3, &[], false);
    replicas.set_times(&["--heartbeat", "100ms", "--election-timeout", "10m"]);
    for number in 0..3 {
        replicas.start(number);
    }
    let first = replicas.put_at_leader("a", "1");
    replicas.wait_same();
    replicas.kill(first);
    assert_eq!(replicas.get(replicas.leader(), "/key/a").expect(200).json()["value"], 1);
}

#[test]
fn leader_that_is_cut_off_gives_no_current_answer() {
    let replicas = Replicas::of_three(&["--cut"]);
    replicas.put(0, "a", "1");
    replicas.wait_for(1, "a", Some("1"));
    for (number, is_current) in [(0, "true"), (1, "false")] {
        let mut connection = Http::connect(replicas.addr(number)).unwrap();
        connection.send(request("GET", "/keys", &["connection: close"], b"")).unwrap();
        let response = String::from_utf8(connection.until_closed().unwrap()).unwrap();
        assert!(response.contains(&format!("netbelt-current: {is_current}")), "{response}");
    }
    replicas.partition(&[&[1, 2], &[0], &[0]]);
    for path in ["/key/a?timeout=100ms", "/key/missing?timeout=100ms"] {
        let read = replicas.get(0, path);
        assert!(read.status >= 503 || read.json()["nodeRole"] != "leader", "{read:?}");
    }
}

#[test]
fn restarted_survivor_dumps_the_writes_on_its_disk() {
    let mut replicas = Replicas::of_three(&[]);
    replicas.kill(2);
    replicas.put(0, "last", "1");
    for number in 0..2 {
        replicas.kill(number);
    }
    replicas.start(1);
    let mut dump = replica_node();
    dump.args(["dump", "--local", &replicas.addr(1).to_string()]);
    assert_eq!(run(dump).expect(0).stdout, "{\"key\":\"last\",\"value\":1}\n");
}

#[test]
fn wiped_node_rejoins_by_itself_and_votes_again() {
    let mut replicas = Replicas::of_three(&[]);
    replicas.put(0, "a", "1");
    replicas.wait_same();
    replicas.wipe(2);
    replicas.start(2);
    replicas.wait_for(2, "a", Some("1"));
    replicas.wait_same();
    replicas.kill(0);
    replicas.put_at_leader("b", "2");
}

#[test]
fn advice_after_a_start_without_the_volume_keeps_the_writes() {
    let mut replicas = Replicas::of_three(&[]);
    let data_dir = replicas.data_dir(2);
    let volume = replicas.dir().join("volume");
    replicas.put(0, "a", "1");
    replicas.wait_same();
    replicas.kill(2);
    fs::rename(&data_dir, &volume).unwrap();
    replicas.start(2);
    replicas.put_at_leader("b", "2");
    replicas.wait_for(2, "b", Some("2"));
    replicas.wait_same();
    replicas.wipe(2);
    fs::rename(&volume, &data_dir).unwrap();
    let advice = "move the directory of node-3 away, and start node-3 with an empty one";
    run(replicas.command(2)).expect(5).expect_stderr(&[advice]);

    fs::rename(&data_dir, &volume).unwrap();
    replicas.start(2);
    replicas.wait_for(2, "b", Some("2"));
    replicas.wait_same();
    replicas.kill(0);
    replicas.put_at_leader("c", "3");
    replicas.wait_for(2, "a", Some("1"));
}

#[test]
fn wiped_majority_waits_for_replace() {
    let mut replicas = Replicas::of_three(&[]);
    replicas.put(0, "a", "1");
    replicas.wait_same();
    for number in 0..2 {
        replicas.wipe(number);
    }
    replicas.set_flags(&["--peers-have-no-data"]);
    for number in 0..2 {
        replicas.start(number);
    }
    eventually("a refusal", || {
        let health = status(replicas.addr(0)).map_err(|error| error.to_string())?["health"].to_string();
        if health.contains("'A lost data directory'") { Ok(()) } else { Err(health) }
    });
    throughout(Duration::from_millis(500), || drop([0, 1].map(|number| replicas.get(number, "/key/a").expect(503))));
    for number in 0..2 {
        eventually("that the node counts as down", || {
            let response = replicas.request(2, "POST", "/replace", &format!(r#"{{"id":"{}"}}"#, Replicas::id(number)));
            if response.status == 200 { Ok(()) } else { Err(format!("{response:?}")) }
        });
    }
    replicas.put_at_leader("b", "2");
    for number in 0..3 {
        replicas.wait_for(number, "a", Some("1"));
    }
    let running = format!(r#"{{"id":"{}"}}"#, Replicas::id(0));
    replicas.request(2, "POST", "/replace", &running).expect(409);
}

#[test]
fn stopping_leader_does_not_wait_for_peers_that_have_stopped() {
    let mut replicas = Replicas::with_default_times(&[]);
    let leader = replicas.put_at_leader("a", "1");
    let followers = || (0..3).filter(|number| *number != leader);
    for number in followers() {
        replicas.node(number).process.signal("STOP");
    }
    replicas.node(leader).process.signal("TERM");
    for number in followers() {
        replicas.kill(number);
    }
    let log = replicas.log_at_exit(leader);
    assert!(!log.contains("took over"), "{log}");
}
