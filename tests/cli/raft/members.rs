//! Tests of Raft membership changes and leadership transfers.

use std::net::SocketAddr;
use std::process::Command;

use serde_json::{Value, json};

use crate::common::cluster::{Cluster, Writers, assert_holds, reserve_port, status};
use crate::common::http::{self, Response};
use crate::common::{TestNode, data_dir, eventually, node_in, raft_ctl, raft_node, run};

fn send_json(addr: SocketAddr, method: &str, path: &str, body: &Value) -> Response {
    let body = if body.is_null() { String::new() } else { body.to_string() };
    http::send_request(addr, method, path, &body).expect("an answer")
}

/// Returns the command that starts a new node and joins it to the cluster through the address `at`.
fn joining(cluster: &Cluster, id: &str, at: SocketAddr) -> Command {
    let mut command = node_in(cluster.dir(), id);
    command.arg("--join").arg(at.to_string());
    command
}

/// Waits until the node at `addr` lists exactly `names` as members, all of them voters.
#[track_caller]
fn wait_for_voters(addr: SocketAddr, names: &[&str]) {
    eventually("these voters", || {
        let members = status(addr)?["members"].clone();
        let members = members.as_array().expect("a list");
        let voters: Vec<_> = members.iter().filter(|m| m["voter"] == true).filter_map(|m| m["id"].as_str()).collect();
        let same = voters == names && members.len() == names.len();
        if same { Ok(()) } else { Err(std::io::Error::other(format!("{members:?}"))) }
    });
}

fn ctl(nodes: SocketAddr, arguments: &[&str]) -> Command {
    let mut command = raft_ctl();
    command.args(arguments).arg("--nodes").arg(nodes.to_string());
    command
}

#[test]
fn node_joins_cluster_during_writes() {
    let cluster = Cluster::of_three();
    let follower = (cluster.leader() + 1) % 3;
    let writers = Writers::start(&cluster.addrs(), "load", 2);
    writers.wait_for_more(50);
    let mut fourth = TestNode::start(joining(&cluster, "n4", cluster.addr(follower)));
    for number in 0..3 {
        wait_for_voters(cluster.addr(number), &["n1", "n2", "n3", "n4"]);
    }
    writers.wait_for_more(50);
    assert_eq!(fourth.stop().code(), Some(0));
    let acknowledged = writers.stop();
    // n4 restarts on a new port and announces the port to its peers. `members add` stores the new address, so that the peers still know it
    // after they restart.
    let fourth = TestNode::start(node_in(cluster.dir(), "n4"));
    fourth.wait_healthy();
    let moved = format!("n4={}", fourth.addr);
    let stdout = run(ctl(cluster.addr(follower), &["members", "add", &moved])).expect(0).stdout;
    assert_eq!(stdout, format!("n4 is a member, at {}\n", fourth.addr));
    let table = run(ctl(cluster.addr(follower), &["members"])).expect(0).stdout;
    assert!(table.lines().any(|line| line.contains("n4") && line.contains(&fourth.addr.to_string())), "{table}");
    eventually("everything at the new node", || {
        let held = http::listing(fourth.addr, "&consistency=stale")?;
        match acknowledged.iter().all(|(key, _)| held.contains_key(key)) {
            true => Ok(()),
            false => Err(std::io::Error::other(format!("{} keys of {}", held.len(), acknowledged.len()))),
        }
    });
    assert_holds(&http::listing(fourth.addr, "").unwrap(), &acknowledged);
    drop(TestNode::start({
        let mut again = joining(&cluster, "n5", cluster.addr(0));
        again.args(["--snapshot-every", "1MiB"]);
        again
    }));
}

#[test]
#[ignore = "slow"]
fn new_node_receives_snapshot_after_log_compaction() {
    let dir = data_dir();
    let mut command = node_in(dir.path(), "n1");
    command.args(["--snapshot-every", "64KiB"]);
    let mut first = TestNode::start(command);
    first.wait_healthy();
    let value = "v".repeat(50_000); // 500 of these values exceed one 16 MiB log segment
    for number in 0..500 {
        first.set(&format!("key/{}", number % 40), &format!("{number} {value}"));
    }
    let metrics = eventually("a snapshot", || {
        let metrics = first.get("/metrics").text();
        let count = metrics.lines().find_map(|line| line.strip_prefix("netbelt_raft_snapshots_total "));
        if count.is_some_and(|count| count != "0") { Ok(metrics) } else { Err(metrics) }
    });
    assert!(metrics.contains("netbelt_raft_role{role=\"leader\"} 1"), "{metrics}");
    let log = dir.path().join("n1/log");
    eventually("the first segment to go", || match log.join("00000000000000000001.log").exists() {
        true => Err("it is there"),
        false => Ok(()),
    });

    // Restart n1 to clear the log entries in its memory. The entries of the deleted segment are then gone completely.
    assert_eq!(first.stop().code(), Some(0));
    let mut first = TestNode::start(node_in(dir.path(), "n1"));
    first.wait_healthy();
    let status = first.get("/status").json();
    assert!(status["firstIndex"].as_u64() > Some(1) && status["snapshotIndex"].as_u64() > Some(0), "{status}");
    let mut joining = node_in(dir.path(), "n2");
    joining.args(["--join", &first.addr.to_string()]);
    let second = TestNode::start(joining);
    wait_for_voters(first.addr, &["n1", "n2"]);
    let expected = http::listing(first.addr, "").unwrap();
    assert_eq!(expected.len(), 40);
    assert_eq!(http::listing(second.addr, "").unwrap(), expected);
    assert!(second.get("/status").json()["firstIndex"].as_u64() > Some(1), "it got a snapshot");

    // Both logs start with a snapshot. Both nodes must still have all keys after a restart.
    drop(second);
    assert_eq!(first.stop().code(), Some(0));
    let addrs = [(); 2].map(|()| format!("127.0.0.1:{}", reserve_port()));
    let both = [(0, "n1", "n2"), (1, "n2", "n1")].map(|(number, id, peer)| {
        let mut command = raft_node();
        command.args([
            "--id",
            id,
            "--listen",
            &addrs[number],
            "--json",
            "--peer",
            &format!("{peer}={}", addrs[1 - number]),
        ]);
        command.arg("--data-dir").arg(dir.path().join(id));
        TestNode::start(command)
    });
    both.iter().for_each(TestNode::wait_healthy);
    for node in &both {
        assert_eq!(http::listing(node.addr, "").unwrap(), expected);
    }
}

#[test]
fn leadership_can_be_transferred_to_another_node() {
    let mut cluster = Cluster::of_three();
    let leader = cluster.leader();
    let next = (leader + 1) % 3;
    let third = (leader + 2) % 3;
    let next_name = Cluster::id(next);
    let leader_name = Cluster::id(leader);
    cluster.converged();
    let result = run(ctl(cluster.addr(third), &["transfer", &next_name])).expect(0);
    assert_eq!(result.stdout, format!("{next_name} leads\n"));
    assert_eq!(cluster.leader(), next);
    send_json(cluster.addr(third), "POST", "/leader", &json!({ "to": "n9" })).expect(404);
    let response = send_json(cluster.addr(third), "POST", "/leader", &Value::Null).expect(200).json();
    let now = cluster.leader();
    assert_ne!(now, next);
    assert_eq!(response["leader"], Cluster::id(now).as_str());
    eventually("the new leader to reach the old one", || {
        match send_json(cluster.addr(third), "POST", "/leader", &json!({ "to": leader_name })) {
            response if response.status == 409 => Err(response.text()),
            response => Ok(response.expect(200)),
        }
    });
    assert_eq!(cluster.leader(), leader);

    // A leader transfers the leadership before it shuts down.
    let stderr = cluster.node(leader).process.err.clone();
    assert_eq!(cluster.stop(leader).code(), Some(0));
    assert!(stderr.text().contains("transferred the leadership"), "{}", stderr.text());
    let successor = cluster.leader();
    cluster.node(successor).set("goes", "on");

    // A removed leader leaves the cluster and reports its removal.
    cluster.restart(leader);
    cluster.converged();
    let removed = Cluster::id(successor);
    let left = cluster.addr(leader);
    send_json(left, "DELETE", &format!("/members/{removed}"), &Value::Null).expect(200);
    eventually("the new leader to know what is committed", || {
        match send_json(left, "DELETE", &format!("/members/{removed}"), &Value::Null) {
            response if response.status == 404 => Ok(()),
            response => Err(format!("{response:?}")),
        }
    });
    let others: Vec<_> = (0..3).filter(|number| *number != successor).collect();
    let names: Vec<_> = others.iter().map(|number| Cluster::id(*number)).collect();
    wait_for_voters(left, &names.iter().map(String::as_str).collect::<Vec<_>>());
    cluster.leader_among(&others);
    send_json(left, "POST", "/kv", &json!({ "key": "without", "value": "it" })).expect(200);
    eventually("a removed node that says so", || {
        let health = status(cluster.addr(successor))?["health"].as_str().unwrap_or_default().to_owned();
        if health.contains(&format!("{removed} was removed from the cluster")) {
            Ok(())
        } else {
            Err(std::io::Error::other(health))
        }
    });
    // A removed node cannot list the members. `raft-ctl` therefore fails unless `--nodes` also names another node.
    let out = cluster.addr(successor);
    let result = run(ctl(out, &["members", "--timeout", "1s"])).expect(3);
    result.expect_stderr(&[&format!("{removed} was removed from the cluster"), "--nodes"]);
    let mut either = raft_ctl();
    either.args(["members", "--nodes", &format!("{out},{left}")]);
    let table = run(either).expect(0).stdout;
    assert!(!table.contains(&removed) && names.iter().all(|name| table.contains(name)), "{table}");
    // Restart the removed node with its old data. It must log that it is rejected, and must not print a `joined` event.
    assert_eq!(cluster.stop(successor).code(), Some(0));
    let mut command = cluster.joining(successor);
    command.args(["--join", &left.to_string()]);
    let again = TestNode::start(command);
    again.process.err.line_with(&format!("waits for the leader of its cluster: refused by {}", names[0]));
    assert!(!again.process.out.text().contains("joined"), "{}", again.process.out.text());
}

#[test]
fn removing_member_fails_if_cluster_would_lose_majority() {
    let mut cluster = Cluster::of_three();
    let away = (cluster.leader() + 1) % 3;
    cluster.kill(away);
    let here: Vec<_> = (0..3).filter(|number| *number != away).collect();
    let one = cluster.addr(here[0]);
    let other = Cluster::id(here[1]);
    eventually("the end of the connection", || {
        let members = send_json(one, "GET", "/members?consistency=stale", &Value::Null).json()["members"].clone();
        if members[away]["connected"] == false { Ok(()) } else { Err(members) }
    });
    let refused = send_json(one, "DELETE", &format!("/members/{other}"), &Value::Null).expect(409);
    let why = refused.error();
    assert!(why.contains(&format!("because {} of the other", Cluster::id(away))), "{why}");
    run(ctl(one, &["members", "remove", &other])).expect(5).expect_stderr(&["would lose its majority"]);
    send_json(one, "DELETE", &format!("/members/{}", Cluster::id(away)), &Value::Null).expect(200);
    wait_for_voters(one, &[&Cluster::id(here[0]), &other]);
    cluster.node(here[0]).set("goes", "on");
    send_json(one, "DELETE", &format!("/members/{other}"), &Value::Null).expect(200);
    cluster.leader_among(&here[..1]);
    cluster.node(here[0]).set("goes", "on alone");
}

#[test]
fn peers_use_new_address_after_member_rejoins() {
    let mut cluster = Cluster::of_three();
    let victim = (cluster.leader() + 1) % 3;
    let here: Vec<_> = (0..3).filter(|number| *number != victim).map(|number| cluster.addr(number)).collect();
    let name = Cluster::id(victim);
    let before = cluster.addr(victim).to_string();
    cluster.kill(victim);
    send_json(here[0], "DELETE", &format!("/members/{name}"), &Value::Null).expect(200);
    let new = data_dir();
    let mut command = node_in(new.path(), &name);
    command.args(["--join", &here[0].to_string()]);
    let again = TestNode::start(command);
    let at = again.addr.to_string();
    assert_ne!(at, before);
    for addr in here {
        eventually("a connection to where it is now", || {
            let members = send_json(addr, "GET", "/members?consistency=stale", &Value::Null).json()["members"].clone();
            let found = members[victim]["addr"] == at.as_str() && members[victim]["connected"] == true;
            if found { Ok(()) } else { Err(members) }
        });
    }
}

#[test]
fn follower_logs_reason_for_rejecting_entries() {
    let mut cluster = Cluster::of_three();
    let leader = cluster.leader();
    let next = (leader + 1) % 3;
    let away = (leader + 2) % 3;
    cluster.kill(away);
    cluster.node(leader).set("a", "1");
    // Change the leader while one node is down and lacks an entry. The new leader assumes that its followers are up to date. So its first
    // append does not match the log of the restarted node, which rejects it.
    run(ctl(cluster.addr(next), &["transfer", &Cluster::id(next)])).expect(0);
    cluster.restart_with(away, &["-vv"]);
    let line = cluster.node(away).process.err.line_with("rejected entries of");
    assert!(line.contains("which is not in the log of this node. It ends at entry"), "{line}");
}
