//! Tests how `replica-node` identifies its peers and which peers it rejects.

use std::fs;
use std::process::Command;

use serde_json::json;

use crate::common::cluster::{reserve_port, status};
use crate::common::replicas::{Replicas, TIMES};
use crate::common::{ProcessResult, Server, data_dir, eventually, node_in, replica_node, run};

#[test]
fn node_learns_peer_names_if_given_only_urls() {
    let mut replicas = Replicas::by_url(&["--rule", "lowest"]);
    let leader = replicas.leader();
    replicas.put(leader, "a", "1");
    for number in 0..3 {
        replicas.wait_for(number, "a", Some("1"));
    }
    let status = replicas.status(0);
    let mut ids: Vec<_> = status["peers"].as_array().unwrap().iter().map(|peer| peer["id"].clone()).collect();
    ids.sort_by_key(ToString::to_string);
    assert_eq!(ids, [json!("node-2"), json!("node-3")], "{status}");
    replicas.node(0).process.err.line_with("is this node itself");
    // A node stores the names of its peers on disk, so it knows them even while the peers are down.
    eventually("the names on the disk", || {
        let names = fs::read_to_string(replicas.data_dir(1).join("names.json")).map_err(|error| error.to_string())?;
        if names.contains("node-1") && names.contains("node-3") { Ok(()) } else { Err(names) }
    });
    for number in 0..3 {
        replicas.kill(number);
    }
    replicas.start(1);
    eventually("the names of those that are down", || {
        let peers = replicas.status(1)["peers"].to_string();
        if peers.contains("node-1") && peers.contains("node-3") { Ok(()) } else { Err(peers) }
    });
    replicas.start(0);
    replicas.start(2);
    replicas.leader();
    replicas.wait_same();
}

#[test]
fn node_does_not_count_its_own_url_as_peer() {
    let mut replicas = Replicas::by_url(&[]);
    let first = replicas.leader();
    replicas.put(first, "a", "1");
    let guarantee = replicas.status(first)["guarantee"].as_str().unwrap().to_owned();
    assert!(guarantee.contains("on a majority of disks"), "of three, and not of four: {guarantee}");
    replicas.kill(first);
    let second = replicas.leader();
    assert_eq!(replicas.put(second, "b", "2")["acks"], 2);
    replicas.start(first);
    replicas.wait_same();
}

#[test]
fn election_starts_only_after_all_peer_names_are_known() {
    let mut replicas = Replicas::not_started(3, &[], true);
    replicas.start(0);
    replicas.start(1);
    let third = replicas.addr(2).to_string();
    let health = eventually("a health that says why", || {
        let health = status(replicas.addr(0)).map_err(|error| error.to_string())?["health"].to_string();
        if health.contains(&format!("the node at {third} has")) { Ok(health) } else { Err(health) }
    });
    assert!(health.contains("has not reported its name"), "{health}");
    let refused = replicas.request(0, "PUT", "/key/a", "1").expect(503);
    assert_eq!(refused.error(), "Not the leader");
    let mut stopped = Replicas::not_started(2, &[], true);
    stopped.start(0);
    assert!(stopped.stop(0).success(), "a node that has not begun stops, too");
    replicas.start(2);
    let leader = replicas.leader();
    replicas.put(leader, "a", "1");
}

#[test]
fn node_rejects_directory_without_its_log() {
    let mut replicas = Replicas::of_three(&[]);
    replicas.kill(0);
    fs::remove_dir_all(replicas.data_dir(0).join("log")).unwrap();
    run(replicas.command(0)).expect(6).expect_stderr(&["its files were deleted"]);
}

/// Returns the command of node-1 with `flags` in place of its peers and settings.
fn first_node_with(replicas: &Replicas, flags: &[&str]) -> Command {
    let mut command = replica_node();
    command.args(["--id", "node-1", "--json", "--listen", &replicas.addr(0).to_string()]).args(flags);
    command.arg("--data-dir").arg(replicas.data_dir(0));
    command
}

#[test]
fn member_with_omitted_peers_is_refused_and_can_rejoin() {
    let mut replicas = Replicas::of_three(&[]);
    replicas.stop(0);
    run(first_node_with(&replicas, &[])).expect(2).expect_stderr(&["node-1 has no peers", "second leader"]);
    run_and_expect_peer_rejection(first_node_with(&replicas, &["--peer", &format!("node-2={}", replicas.addr(1))]));
    replicas.start(0);
    replicas.put_at_leader("a", "1");
    replicas.wait_for(0, "a", Some("1"));
}

#[test]
fn member_without_peers_and_key_is_refused_beside_cluster_with_key() {
    let home = data_dir();
    let key = home.path().join("belt.key");
    let mut keygen = replica_node();
    keygen.args(["keygen", "--out"]).arg(&key);
    run(keygen).expect(0);
    let mut replicas = Replicas::not_started(2, &["--key-file", key.to_str().unwrap()], false);
    for number in 0..2 {
        replicas.start(number);
    }
    replicas.kill(0);
    run(first_node_with(&replicas, &[])).expect(2).expect_stderr(&[
        "cannot be asked",
        "--key-file",
        "--change-settings",
    ]);
}

#[test]
fn member_may_leave_running_cluster_on_request() {
    for flag in ["--change-settings", "--moved"] {
        let mut replicas = Replicas::of_three(&["--rule", "lowest"]);
        replicas.kill(0);
        super::wait_leader(&Server::start(first_node_with(&replicas, &["--rule", "lowest", flag])));
    }
}

#[test]
fn member_that_has_left_cannot_return_to_the_founders() {
    let mut replicas = Replicas::of_three(&[]);
    replicas.wait_same();
    replicas.kill(0);
    super::wait_leader(&Server::start(first_node_with(&replicas, &["--change-settings", "--accept-loss"])));
    replicas.put_at_leader("a", "1");
    run(replicas.command(0)).expect(6).expect_stderr(&["One log could overwrite"]);
}

#[test]
fn last_member_runs_alone_only_on_request_and_cannot_return_with_that_log() {
    let mut replicas = Replicas::of_three(&[]);
    replicas.put(0, "a", "1");
    replicas.wait_same();
    for number in 0..3 {
        replicas.kill(number);
    }
    run(first_node_with(&replicas, &[])).expect(6).expect_stderr(&["needs 2 of them", "--accept-loss"]);
    let mut alone = Server::start(first_node_with(&replicas, &["--accept-loss"]));
    super::wait_leader(&alone);
    super::get(&alone, "/key/a").expect(200);
    alone.process.err.line_with("node-1 leaves its peers node-2, node-3");
    run_and_expect_peer_rejection(replicas.command(1)).expect_stderr(&["peers of node-1, which runs alone"]);
    alone.stop();
    for number in 1..3 {
        replicas.start(number);
    }
    run(replicas.command(0)).expect(6).expect_stderr(&["One log could overwrite", "start the others empty"]);
}

fn run_and_expect_peer_rejection(command: Command) -> ProcessResult {
    let result = run(command);
    assert!(result.stdout.contains(r#""kind":"peer""#), "{}", result.stdout);
    result.expect(5)
}

#[test]
fn error_shows_which_setting_differs_between_nodes() {
    let mut replicas = Replicas::of_three(&["--rule", "lowest"]);
    replicas.kill(2);
    for (flags, expected) in [
        (&["--replication", "sync"][..], "replication is async there and sync here"),
        (&["--take-over"], "take-over is off there and on here"),
        (&["--lag-timeout", "2s"], "lag-timeout is none there and 2s here"),
        (&["--hash-every", "7"], "hash-every is 10000 there and 7 here"),
        (&["--peer", "node-4=127.0.0.1:9"], "nodes is 3 there and 4 here"),
    ] {
        let mut command = replicas.command(2);
        command.args(flags);
        let result =
            run_and_expect_peer_rejection(command).expect_stderr(&["refuses this node", "the settings of node-3"]);
        // In `expected`, "here" means node-3. The error text comes from the peer that rejects node-3, so swap the two values.
        let (theirs, ours) = expected.split_once(" there and ").unwrap();
        let (name, theirs) = theirs.split_once(" is ").unwrap();
        let swapped = format!("{name} is {} there and {theirs} here", ours.trim_end_matches(" here"));
        assert!(result.stderr.contains(&swapped), "{swapped}: {}", result.stderr);
    }
}

#[test]
fn settings_can_be_changed_by_rolling_restart() {
    let mut replicas = Replicas::of_three(&["--rule", "lowest"]);
    replicas.set_flags(&["--rule", "lowest", "--replication", "semi-sync", "--hash-every", "7", "--change-settings"]);
    for number in 0..3 {
        replicas.stop(number);
        replicas.start(number);
        replicas.put_at_leader(&format!("k{number}"), "1");
        replicas.wait_for(number, &format!("k{number}"), Some("1"));
    }
    assert!((0..3).all(|number| replicas.status(number)["replication"] == "semi-sync"));
    replicas.kill(2);
    replicas.set_flags(&["--rule", "highest", "--change-settings"]);
    let result = run_and_expect_peer_rejection(replicas.command(2));
    let sides = ["rule is lowest there and highest here", "rule is highest there and lowest here"];
    assert!(sides.iter().any(|text| result.stderr.contains(text)), "{}", result.stderr); // either node may be the one that reports the mismatch
}

#[test]
fn duplicate_node_name_is_rejected() {
    let replicas = Replicas::of_three(&["--rule", "lowest"]);
    let dir = data_dir();
    let mut twin = replica_node();
    twin.args(["--rule", "lowest", "--id", "node-1", "--listen", "127.0.0.1:0", "--json"])
        .args(TIMES)
        .arg("--data-dir")
        .arg(dir.path());
    for number in [1, 2] {
        twin.args(["--peer", &format!("{}={}", Replicas::id(number), replicas.addr(number))]);
    }
    run_and_expect_peer_rejection(twin).expect_stderr(&["there are two nodes node-1"]);
    // Repeat the test, but give the duplicate node its peers as URLs. One of the URLs leads to the original node-1.
    let mut twin = replica_node();
    twin.args(["--rule", "lowest", "--id", "node-1", "--listen", "127.0.0.1:0", "--json"])
        .args(TIMES)
        .arg("--data-dir")
        .arg(dir.path());
    for number in 0..3 {
        twin.args(["--peer", &format!("http://{}", replicas.addr(number))]);
    }
    let expected = format!("one answers at {}", replicas.addr(0));
    run_and_expect_peer_rejection(twin).expect_stderr(&["there are two nodes node-1", &expected]);
    assert_eq!(replicas.leader(), 0);
}

/// Without `--rule vote`, a node normally copies the data of a peer that has more data. It must never copy from another cluster.
#[test]
#[ignore = "slow"]
fn nodes_of_different_clusters_do_not_merge_data() {
    let mut replicas = Replicas::not_started(3, &["--rule", "lowest"], false);
    let only = |replicas: &Replicas, number: usize| {
        eventually("a write alone", || match replicas.request(number, "PUT", &format!("/key/of{number}"), "1") {
            response if response.status == 200 => Ok(()),
            response => Err(format!("{response:?}")),
        });
    };
    for number in [0, 1] {
        replicas.start(number);
        only(&replicas, number);
        eventually("the number of its cluster", || {
            let file = replicas.data_dir(number).join("cluster.json");
            fs::read(&file).map(drop).map_err(|error| error.to_string())
        });
        assert!(replicas.stop(number).success());
    }
    replicas.start(0);
    only(&replicas, 0);
    let dir = replicas.data_dir(0);
    let expected = ["node-2 has data of cluster", "node-1 has data of cluster", dir.to_str().unwrap()];
    run_and_expect_peer_rejection(replicas.command(1)).expect_stderr(&expected);
    // An empty node joins the first cluster that it contacts, and then rejects nodes of other clusters.
    replicas.start(2);
    replicas.wait_for(2, "of0", Some("1"));
    replicas.kill(0);
    run_and_expect_peer_rejection(replicas.command(1))
        .expect_stderr(&["node-2 has data of cluster", "node-3 has data of cluster"]);
    replicas.kill(2);
    replicas.start(1);
    only(&replicas, 1);
    replicas.get(1, "/key/of0").expect(404);
}

/// The first leader can stop before its followers have fetched the cluster id.
#[test]
fn successor_without_cluster_id_arrives_at_id_of_first_leader() {
    let mut replicas = Replicas::of_three(&["--rule", "lowest"]);
    let files = [0, 1, 2].map(|number| replicas.data_dir(number).join("cluster.json"));
    let id_of = |number: usize| {
        eventually("the cluster id", || fs::read_to_string(&files[number]).map_err(|error| error.to_string()))
    };
    replicas.put(0, "a", "1");
    let ids = [0, 1, 2].map(id_of);
    for number in 0..3 {
        replicas.kill(number);
    }
    for number in [1, 2] {
        fs::remove_file(&files[number]).unwrap();
        replicas.start(number);
    }
    replicas.put_at_leader("b", "2");
    assert_eq!([0, 1, 2].map(id_of), ids);
    replicas.start(0);
    replicas.wait_for(0, "b", Some("2"));
}

#[test]
fn raft_node_is_rejected_as_peer() {
    let dir = data_dir();
    let raft = Server::start(node_in(dir.path(), "n1"));
    for peer in [format!("n1={}", raft.addr), format!("http://{}", raft.addr)] {
        let mut command = replica_node();
        command
            .args(["--id", "node-1", "--listen", "127.0.0.1:0", "--json", "--rule", "lowest", "--peer", &peer])
            .args(TIMES);
        command.arg("--data-dir").arg(dir.path().join("node-1"));
        run_and_expect_peer_rejection(command).expect_stderr(&["speaks netbelt-raft", "netbelt-replica"]);
    }
}

#[test]
fn data_directory_of_other_program_is_rejected() {
    let dir = data_dir();
    let mut raft = Server::start(node_in(dir.path(), "n1"));
    raft.process.kill();
    let foreign = dir.path().join("foreign");
    fs::create_dir(&foreign).unwrap();
    fs::write(foreign.join("thesis.tex"), "x").unwrap();
    for (path, expected) in [(dir.path().join("n1"), "belongs to raft-node n1"), (foreign, "contains other files")] {
        let mut command = replica_node();
        command
            .args(["--id", "node-1", "--listen", &format!("127.0.0.1:{}", reserve_port())])
            .arg("--data-dir")
            .arg(&path);
        run(command).expect(6).expect_stderr(&[expected, path.to_str().unwrap()]);
    }
    let mut rejected = replica_node();
    rejected.arg("rejected").arg(dir.path().join("n1"));
    run(rejected).expect(6).expect_stderr(&["belongs to raft-node n1"]);
}

#[test]
fn start_and_return_of_an_emptied_node_wait_for_no_heartbeat() {
    let mut replicas = Replicas::not_started(3, &[], false);
    replicas.set_times(&["--heartbeat", "10m", "--election-timeout", "30m"]);
    for number in 0..3 {
        replicas.start(number);
    }
    let follower = (replicas.put_at_leader("count", "7") + 1) % 3;
    replicas.wait_same();
    replicas.wipe(follower);
    replicas.start(follower);
    replicas.wait_for(follower, "count", Some("7"));
}
