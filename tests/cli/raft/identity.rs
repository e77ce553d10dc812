//! Tests of node identity. A member whose data directory was wiped or cloned must not vote.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::process::Command;

use crate::common::cluster::{Cluster, assert_no_leader, status, wait_for_health};
use crate::common::http::{Http, request};
use crate::common::{TestNode, eventually, raft_ctl, run};

/// Copies a directory. Retries if `cp` fails, because a running node may remove a temporary file during the copy.
pub(super) fn copy(from: &Path, to: &Path) {
    eventually("a whole copy", || {
        let copied = Command::new("cp").arg("-a").arg(from).arg(to).status().expect("there is cp");
        if copied.success() {
            return Ok(());
        }
        fs::remove_dir_all(to).map_err(|error| error.to_string()).and(Err("cp failed".to_owned()))
    });
}

#[test]
#[ignore = "slow"]
fn wiped_node_is_rejected_until_it_is_added_again() {
    let mut cluster = Cluster::of_three();
    let leader = cluster.leader();
    let victim = (leader + 1) % 3;
    let other = (leader + 2) % 3;
    cluster.node(leader).set("kept", "by two");
    cluster.kill(victim);
    let dir = cluster.dir().join(Cluster::id(victim));
    fs::remove_dir_all(&dir).unwrap();
    cluster.restart(victim);
    let name = Cluster::id(victim);
    let remedy = "see docs/recovery.md, 'A lost data directory'";
    wait_for_health(&cluster, victim, &["refused by", remedy]);
    for number in [leader, other] {
        cluster.node(number).process.err.line_with(&format!("refused {name}: "));
        assert!(cluster.node(number).process.err.text().contains(remedy));
    }

    cluster.kill(leader);
    eventually("a member that seeks election", || match status(cluster.addr(other))? {
        status if status["leaderId"].is_null() => Ok(()),
        status => Err(std::io::Error::other(status.to_string())),
    });
    assert_no_leader(&cluster, &[victim, other]);

    cluster.restart(leader);
    cluster.leader_among(&[leader, other]);
    assert_eq!(cluster.node(other).value("kept").as_deref(), Some("by two"));

    // Adding `--join` is not enough. The wiped member must first be removed from the cluster.
    cluster.kill(victim);
    fs::remove_dir_all(&dir).unwrap();
    let join = |cluster: &Cluster| {
        let mut command = cluster.joining(victim);
        command.arg("--join").arg(cluster.addr(other).to_string());
        command
    };
    let refused = TestNode::start(join(&cluster));
    refused.process.err.line_with("docs/recovery.md");
    drop(refused);
    let mut remove = raft_ctl();
    remove.args(["members", "remove", &name, "--nodes", &cluster.addr(other).to_string()]);
    run(remove).expect(0);
    fs::remove_dir_all(&dir).unwrap();
    let mut again = TestNode::start(join(&cluster));
    again.wait_healthy();
    wait_for_voter(&cluster, other, &name);
    assert_eq!(again.value("kept").as_deref(), Some("by two"));
    again.stop();
    cluster.restart(victim); // once the node is a member, it makes no difference whether it starts with --peer or --join
    cluster.kill(leader);
    cluster.leader_among(&[victim, other]);
    cluster.node(victim).set("and now", "it votes");
    cluster.restart(leader);
    cluster.converged();
}

/// A joining node must remember the data directory ID of each peer, even before it knows the member list. Otherwise it could vote for a
/// wiped member, and an acknowledged write would be lost.
#[test]
#[ignore = "slow"]
fn newly_joined_node_rejects_wiped_member() {
    let mut cluster = Cluster::of_three();
    let leader = cluster.leader();
    let newcomer = (leader + 1) % 3;
    let victim = (leader + 2) % 3;
    let name = Cluster::id(newcomer);
    cluster.kill(newcomer);
    fs::remove_dir_all(cluster.dir().join(&name)).unwrap();
    let mut remove = raft_ctl();
    remove.args(["members", "remove", &name, "--nodes", &cluster.addr(leader).to_string()]);
    run(remove).expect(0);
    let mut joining = cluster.joining(newcomer);
    joining.arg("--join").arg(cluster.addr(leader).to_string());
    let mut joined = TestNode::start(joining);
    joined.wait_healthy();
    wait_for_voter(&cluster, leader, &name);
    joined.stop();

    cluster.node(cluster.leader_among(&[leader, victim])).set("precious", "acknowledged");
    cluster.kill(leader);
    cluster.kill(victim);
    fs::remove_dir_all(cluster.dir().join(Cluster::id(victim))).unwrap();
    cluster.restart(newcomer);
    cluster.restart(victim);
    wait_for_health(&cluster, victim, &["refused by", "docs/recovery.md"]);
    assert_no_leader(&cluster, &[newcomer, victim]);
    cluster.restart(leader);
    cluster.leader_among(&[leader, newcomer]);
    assert_eq!(cluster.node(newcomer).value("precious").as_deref(), Some("acknowledged"));
}

#[track_caller]
fn wait_for_voter(cluster: &Cluster, number: usize, name: &str) {
    eventually("a new voter", || {
        let members = status(cluster.addr(number))?["members"].clone();
        let votes = members.as_array().into_iter().flatten().any(|m| m["id"] == name && m["voter"] == true);
        if votes { Ok(()) } else { Err(std::io::Error::other(members.to_string())) }
    });
}

#[test]
fn copied_data_directory_is_rejected_by_default() {
    let mut cluster = Cluster::of_three();
    let leader = cluster.leader();
    let victim = (leader + 1) % 3;
    let original = cluster.dir().join(Cluster::id(victim));
    let clone = cluster.dir().join("clone");
    copy(&original, &clone);
    let command = cluster.command_with(victim, "127.0.0.1:0", &clone);
    run(command).expect(6).expect_stderr(&[
        clone.to_str().unwrap(),
        "copy of the data directory of",
        "--moved",
        "docs/recovery.md",
    ]);

    // With `--moved`, a node whose directory was moved keeps its identity.
    cluster.node(leader).set("kept", "by all");
    cluster.converged();
    cluster.kill(victim);
    fs::remove_dir_all(&clone).unwrap();
    copy(&original, &clone);
    fs::remove_dir_all(&original).unwrap();
    copy(&clone, &original);
    run(cluster.command(victim)).expect(6).expect_stderr(&["--moved"]);
    let mut command = cluster.command(victim);
    command.arg("--moved");
    let mut moved = TestNode::start(command);
    moved.wait_healthy();
    assert_eq!(moved.value("kept").as_deref(), Some("by all"));
    moved.stop();
    cluster.restart(victim);
    cluster.converged();
}

/// Simulates a cloned or restored disk: copies the directory and updates the inode in `netbelt.json` to match the copy.
fn clone_disk(from: &Path, to: &Path) {
    copy(from, to);
    let file = to.join("netbelt.json");
    let mut identity: serde_json::Value = serde_json::from_slice(&fs::read(&file).unwrap()).unwrap();
    identity["file"] = serde_json::json!({ "inode": fs::metadata(&file).unwrap().ino(), "born": null });
    fs::write(&file, identity.to_string()).unwrap();
}

#[test]
#[ignore = "slow"]
fn cloned_disk_is_rejected_after_original_has_restarted() {
    let mut cluster = Cluster::of_three();
    let leader = cluster.leader();
    let victim = (leader + 1) % 3;
    let other = (leader + 2) % 3;
    let name = Cluster::id(victim);
    let original = cluster.dir().join(&name);
    let clone = cluster.dir().join("clone");
    cluster.kill(victim);
    clone_disk(&original, &clone);
    cluster.restart(victim);
    cluster.kill(other);
    cluster.node(leader).set("precious", "known to the original alone");
    cluster.restart(other);
    cluster.converged();

    // Start the clone while the original is running.
    let refusal = ["refused by", "another copy", "Stop this copy", "docs/recovery.md"];
    let health = |node: &TestNode| {
        eventually("a health that says why", || {
            let health = status(node.addr)?["health"].as_str().unwrap_or_default().to_owned();
            if refusal.iter().all(|text| health.contains(text)) { Ok(()) } else { Err(std::io::Error::other(health)) }
        });
    };
    for _ in 0..2 {
        let beside = TestNode::start(cluster.command_with(victim, "127.0.0.1:0", &clone));
        health(&beside);
        cluster.node(leader).process.err.line_with(&format!("refused {name}: "));
    }

    // Stop the original node and start its clone instead. The clone must not vote, even if no leader can be elected without it.
    cluster.kill(victim);
    let mut instead = TestNode::start(cluster.command_with(victim, &cluster.addr(victim).to_string(), &clone));
    health(&instead);
    cluster.kill(leader);
    eventually("a member that seeks election", || match status(cluster.addr(other))? {
        status if status["leaderId"].is_null() => Ok(()),
        status => Err(std::io::Error::other(status.to_string())),
    });
    assert_no_leader(&cluster, &[victim, other]);
    instead.process.kill();

    cluster.restart(victim);
    cluster.leader_among(&[victim, other]);
    assert_eq!(cluster.node(victim).value("precious").as_deref(), Some("known to the original alone"));
    cluster.restart(leader);
    cluster.converged();
}

/// Peers must accept a node that restarted more than 256 times without contacting them. If they rejected such nodes, the cluster could
/// never elect a leader again.
#[test]
#[ignore = "slow"]
fn cluster_elects_leader_after_hundreds_of_restarts() {
    const STARTS: usize = 260;
    let mut cluster = Cluster::of_three();
    let leader = cluster.leader();
    cluster.node(leader).set("kept", "through the storm");
    cluster.converged();
    for number in 0..3 {
        cluster.kill(number);
    }
    // Restart the nodes in parallel with wrong peer addresses, so that no node notices the restarts of the others.
    std::thread::scope(|scope| {
        for number in 0..3 {
            let cluster = &cluster;
            scope.spawn(move || {
                for _ in 0..STARTS {
                    let dir = cluster.dir().join(Cluster::id(number));
                    let mut command = cluster.command_without_peers(number, "127.0.0.1:0", &dir);
                    for other in (0..3).filter(|other| *other != number) {
                        command.args(["--peer", &format!("{}=127.0.0.1:1", Cluster::id(other))]);
                    }
                    drop(TestNode::start(command)); // killed as soon as it is ready
                }
            });
        }
    });
    for number in 0..3 {
        cluster.restart(number);
    }
    eventually("a leader", || {
        let statuses: Result<Vec<_>, _> = cluster.addrs().into_iter().map(status).collect();
        let statuses = statuses?;
        let agree = statuses.iter().all(|it| it["leaderId"].is_string() && it["leaderId"] == statuses[0]["leaderId"]);
        if agree { Ok(()) } else { Err(std::io::Error::other(format!("{statuses:?}"))) }
    });
    let leader = cluster.leader();
    assert_eq!(cluster.node(leader).value("kept").as_deref(), Some("through the storm"));
    cluster.converged();
}

/// Only the operator can know which of two copies of a disk is the right one. `raft-ctl members vouch` records that choice.
#[test]
fn cloned_disk_can_be_approved_without_leader() {
    let mut cluster = Cluster::of_three();
    let leader = cluster.leader();
    let victim = (leader + 1) % 3;
    let other = (leader + 2) % 3;
    let name = Cluster::id(victim);
    let original = cluster.dir().join(&name);
    let image = cluster.dir().join("image");
    cluster.node(leader).set("kept", "by all");
    cluster.converged();
    cluster.kill(victim);
    clone_disk(&original, &image);
    cluster.restart(victim);
    cluster.converged();
    cluster.kill(victim);
    // Restore the old disk image and kill another node, so that an election needs the vote of the restored node.
    fs::remove_dir_all(&original).unwrap();
    clone_disk(&image, &original);
    cluster.kill(other);
    cluster.restart(victim);
    wait_for_health(&cluster, victim, &["refused by", "another copy", "docs/recovery.md"]);

    let vouch = |nodes: String, id: &str| {
        let mut command = raft_ctl();
        command.args(["members", "vouch", id, "--nodes", &nodes]);
        run(command)
    };
    let addr = cluster.addr(leader).to_string();
    vouch(addr.clone(), "n9").expect(1).expect_stderr(&["n9"]);
    let vouched = vouch(addr, &name).expect(0);
    assert!(vouched.stdout.contains(&format!("accepts the next start of {name}")), "{}", vouched.stdout);
    vouched.expect_stderr(&["never start another copy"]);
    cluster.leader_among(&[leader, victim]);
    assert_eq!(cluster.node(victim).value("kept").as_deref(), Some("by all"));
}

#[test]
#[ignore = "slow"]
fn repeated_connection_failures_are_logged_once() {
    let mut cluster = Cluster::of_three();
    let leader = cluster.leader();
    let victim = (leader + 1) % 3;
    let killed = (leader + 2) % 3;
    cluster.kill(victim);
    fs::remove_dir_all(cluster.dir().join(Cluster::id(victim))).unwrap();
    cluster.restart(victim);
    wait_for_health(&cluster, victim, &["refused by"]);
    cluster.kill(killed);
    // Connect repeatedly with the identity of the killed node, and send invalid bytes.
    let dir = cluster.dir().join(Cluster::id(killed));
    let json =
        |file: &str| -> serde_json::Value { serde_json::from_slice(&fs::read(dir.join(file)).unwrap()).unwrap() };
    let identity = json("netbelt.json");
    let starts = json("starts.json");
    let marks: Vec<_> = starts["marks"].as_array().unwrap().iter().map(|mark| mark.as_str().unwrap()).collect();
    let headers = [
        "connection: upgrade".to_owned(),
        "upgrade: netbelt-raft/2".to_owned(),
        format!("netbelt-from: {}", Cluster::id(killed)),
        format!("netbelt-to: {}", Cluster::id(leader)),
        format!("netbelt-incarnation: {}", identity["incarnation"].as_str().unwrap()),
        format!("netbelt-starts: {} {}", starts["number"], marks.join(",")),
        "netbelt-state: begun".to_owned(),
    ];
    let headers: Vec<_> = headers.iter().map(String::as_str).collect();
    for _ in 0..100 {
        let mut connection = Http::connect(cluster.addr(leader)).unwrap();
        connection.send(request("GET", "/peer", &headers, b"")).unwrap();
        let response = connection.line().unwrap();
        assert!(response.contains("101"), "{response}");
        connection.send([0xff; 64]).unwrap();
        drop(connection.until_closed());
    }
    assert_no_leader(&cluster, &[victim]); // this check also gives the nodes time for many connection attempts
    for number in [leader, victim] {
        let log = cluster.node(number).process.err.text();
        let lines = |text: &str| log.lines().filter(|line| line.contains(text)).count();
        let names = [Cluster::id(victim), Cluster::id(killed), Cluster::id(leader)];
        for name in names {
            assert!(
                // The rejection may be logged twice, because the message changes once the cluster id is known. Each of the two
                // starts of a peer can first refuse a connection, and then close one.
                lines(&format!("refused {name}: ")) <= 2 && lines(&format!("cannot connect to {name} ")) <= 4,
                "{log}"
            );
        }
        assert!(lines("disconnected") <= 1 && log.lines().count() < 40, "{log}");
    }
}
