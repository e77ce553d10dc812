//! Tests that neither a restore nor a lost directory starts a second cluster beside the first.

use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Instant;

use netbelt_wire::defaults::CONNECT_TIMEOUT;

use crate::common::cluster::{Cluster, assert_no_leader, status, wait_for_health};
use crate::common::http::{self, set_body};
use crate::common::{TestNode, data_dir, eventually, raft_ctl, raft_node, run};

/// Returns the backup of another cluster, in which the key `saved` has `value`.
fn backup(cluster: &Cluster, value: &str) -> PathBuf {
    let dir = data_dir();
    let file = cluster.dir().join(value);
    let node = TestNode::alone(dir.path());
    node.set("saved", value);
    let mut command = raft_ctl();
    command.args(["--nodes", &node.addr.to_string(), "--timeout=60s", "snapshot", "--out"]).arg(&file);
    run(command).expect(0);
    file
}

/// Kills a member, and replaces its directory.
fn restore(cluster: &mut Cluster, number: usize, file: &Path) {
    cluster.kill(number);
    let dir = cluster.dir().join(Cluster::id(number));
    drop(fs::remove_dir_all(&dir));
    let mut command = raft_node();
    command
        .current_dir(cluster.dir())
        .env("NODE_ID", Cluster::id(number))
        .env("DATA_DIR", dir)
        .arg("restore")
        .arg(file);
    run(command).expect(0);
}

/// Returns the cluster id and the version of the restored key.
#[track_caller]
fn assert_one_cluster(cluster: &Cluster) -> (String, u64) {
    cluster.leader();
    for number in 0..3 {
        cluster.node(number).set(&Cluster::id(number), "x");
    }
    let data = cluster.converged();
    assert_eq!((data.len(), data["saved"].0.as_str()), (4, "old"));
    let ids = [0, 1, 2].map(|number| status(cluster.addr(number)).unwrap()["clusterId"].to_string());
    assert!(ids.iter().all(|id| *id == ids[0]), "{ids:?}");
    (ids[0].clone(), data["saved"].1)
}

#[track_caller]
fn assert_serves_nothing(addr: SocketAddr) {
    for path in ["/readyz", "/kv/saved?consistency=stale", "/kv/saved?timeout=100ms"] {
        http::get(addr, path).unwrap().expect(503);
    }
    http::send_request(addr, "POST", "/kv?timeout=100ms", &set_body("k", "v")).unwrap().expect_timeout(503, "");
}

#[test]
fn same_backup_on_each_member_becomes_one_new_cluster_each_time() {
    let mut cluster = Cluster::of_three_not_started();
    let file = backup(&cluster, "old");
    // The second round replaces the members while the others still run.
    let [first, second] = [(); 2].map(|()| {
        for number in 0..3 {
            restore(&mut cluster, number, &file);
            cluster.restart(number);
            if number < 2 {
                assert_serves_nothing(cluster.addr(number));
            }
        }
        assert_one_cluster(&cluster)
    });
    assert!(first.0 != second.0 && first.1 + 3 < second.1, "{first:?}, then {second:?}");
    for number in 0..3 {
        cluster.kill(number);
    }
    assert_eq!(assert_one_cluster(&cluster.started()), second);
}

#[test]
fn other_backup_or_empty_founder_is_rejected_until_it_is_replaced() {
    let mut cluster = Cluster::of_three_not_started();
    let [file, other] = ["old", "other"].map(|value| backup(&cluster, value));
    restore(&mut cluster, 0, &file);
    restore(&mut cluster, 1, &other);
    for number in 0..3 {
        cluster.restart(number);
    }
    wait_for_health(&cluster, 0, &["different backups", "n3 is empty"]);
    assert_no_leader(&cluster, &[0, 1, 2]);
    cluster.addrs().into_iter().for_each(assert_serves_nothing);
    restore(&mut cluster, 1, &file);
    cluster.restart(1);
    cluster.kill(2);
    cluster.restart_with(2, &["--join", &cluster.addr(0).to_string()]);
    assert_one_cluster(&cluster);
}

#[test]
fn empty_members_join_a_restored_one_that_names_them() {
    let mut cluster = Cluster::of_three_not_started();
    let file = backup(&cluster, "old");
    let first = cluster.addr(0).to_string();
    restore(&mut cluster, 0, &file);
    cluster.restart(0);
    for number in 1..3 {
        cluster.restart_with(number, &["--join", &first]);
    }
    assert_one_cluster(&cluster);
    cluster.kill(0);
    cluster.node(cluster.leader()).set("without", "n1");
}

#[test]
fn member_that_is_restored_late_needs_the_same_backup() {
    let mut cluster = Cluster::of_three_not_started();
    let [file, other] = ["old", "other"].map(|value| backup(&cluster, value));
    for number in 0..2 {
        restore(&mut cluster, number, &file);
        cluster.restart_with(number, &["--peers-have-no-data"]);
    }
    cluster.leader();
    restore(&mut cluster, 2, &other);
    cluster.restart(2);
    wait_for_health(&cluster, 2, &["n1 has data of cluster"]);
    restore(&mut cluster, 2, &file);
    cluster.restart(2);
    assert_one_cluster(&cluster);
}

#[test]
fn joined_member_rejects_another_backup_after_its_restart() {
    let mut cluster = Cluster::of_three_not_started();
    let [file, other] = ["old", "other"].map(|value| backup(&cluster, value));
    restore(&mut cluster, 0, &file);
    cluster.restart_with(0, &["--peers-have-no-data"]);
    cluster.restart_with(2, &["--join", &cluster.addr(0).to_string()]);
    cluster.leader();
    cluster.node(2).set("n3", "x");
    cluster.kill(0);
    cluster.kill(2);
    cluster.restart(2);
    restore(&mut cluster, 1, &other);
    cluster.restart_with(1, &["--peers-have-no-data"]);
    wait_for_health(&cluster, 1, &["n3 (answers: ", "restored from"]);
    assert_no_leader(&cluster, &[1, 2]);
    restore(&mut cluster, 1, &file);
    cluster.restart_with(1, &["--peers-have-no-data"]);
    assert_eq!(cluster.node(cluster.leader()).value("saved").unwrap(), "old");
}

#[test]
fn joiner_follows_a_member_that_is_restored_again() {
    let mut cluster = Cluster::of_three_not_started();
    let [file, other] = ["old", "other"].map(|value| backup(&cluster, value));
    restore(&mut cluster, 1, &file);
    cluster.restart(1);
    cluster.restart_with(2, &["--join", &cluster.addr(0).to_string()]);
    for file in [&other, &other, &file] {
        restore(&mut cluster, 0, file);
        cluster.restart(0);
        eventually("the confirmation by n3", || {
            let health = status(cluster.addr(0)).unwrap()["health"].to_string();
            if health.contains("n3") { Err(health) } else { Ok(()) }
        });
    }
    assert_one_cluster(&cluster);
}

#[test]
fn restored_node_keeps_the_members_of_its_first_start() {
    let mut cluster = Cluster::of_three_not_started();
    let file = backup(&cluster, "old");
    let start_joining = |cluster: &Cluster, number| {
        let mut command = cluster.joining(0);
        command.args(["--join", &cluster.addr(number).to_string()]);
        TestNode::start(command)
    };
    restore(&mut cluster, 0, &file);
    cluster.restart(0);
    cluster.kill(0);
    let waiting = start_joining(&cluster, 1);
    wait_for_health(&cluster, 0, &["waits for n2"]);
    drop(waiting);
    restore(&mut cluster, 0, &file);
    start_joining(&cluster, 0).set("n1", "x");
    cluster.restart(0);
    cluster.node(0).process.err.line_with("Ignoring n2, n3");
    assert_eq!(cluster.node(cluster.leader()).value("n1").unwrap(), "x");
}

#[test]
#[expect(clippy::disallowed_methods, reason = "the wait is what the test is about")]
fn empty_member_without_peers_never_leads_beside_running_ones() {
    let mut cluster = Cluster::of_three();
    cluster.kill(0);
    let listen = format!("0.0.0.0:{}", cluster.addr(0).port());
    let started = Instant::now();
    let mut command = cluster.command_without_peers(0, &listen, &cluster.dir().join("empty"));
    command.arg("--insecure");
    let _alone = TestNode::start(command);
    assert!(started.elapsed() > CONNECT_TIMEOUT, "off loopback, it outwaits a lost call");
    wait_for_health(&cluster, 0, &["knows it by another data directory"]);
    assert_no_leader(&cluster, &[0]);
    assert_eq!(status(cluster.addr(0)).unwrap()["term"], 0);
}

#[test]
fn one_restored_member_serves_nothing_beside_the_good_ones() {
    let mut cluster = Cluster::of_three();
    let file = backup(&cluster, "old");
    restore(&mut cluster, 2, &file);
    let mut join = cluster.joining(2);
    join.args(["--join", &cluster.addr(0).to_string()]);
    run(join).expect(2).expect_stderr(&["cannot join a cluster"]);
    cluster.restart(2);
    wait_for_health(&cluster, 2, &["n3 was restored", "Keep the data directory of n1"]);
    assert_serves_nothing(cluster.addr(2));
    cluster.node(cluster.leader_among(&[0, 1])).set("still", "works");
}

#[test]
fn member_without_peers_serves_no_new_directory_while_the_others_know_it() {
    for is_restored in [false, true] {
        let mut cluster = Cluster::of_three();
        cluster.kill(0);
        fs::remove_dir_all(cluster.dir().join("n1")).unwrap();
        if is_restored {
            let file = backup(&cluster, "old");
            restore(&mut cluster, 0, &file);
        } else {
            for number in 1..3 {
                cluster.kill(number);
            }
        }
        let alone = TestNode::start(cluster.joining(0));
        if !is_restored {
            alone.wait_healthy();
            cluster.restart(1);
        }
        wait_for_health(&cluster, 0, &["knows it by another data directory", "Keep the data directory"]);
        eventually("a refusal", || (alone.get("/kv/saved?consistency=stale").status == 503).ok_or("none"));
        assert_serves_nothing(alone.addr);
        cluster.node(1).process.err.line_with("n1 serves no clients");
        assert!(!(alone.process.err.text() + &cluster.node(1).process.err.text()).contains("empty --data-dir"));
    }
}

#[test]
#[ignore = "slow"]
fn emptied_member_that_has_led_alone_serves_nothing_after_its_removal() {
    let mut cluster = Cluster::of_three();
    for number in 0..3 {
        cluster.kill(number);
    }
    fs::remove_dir_all(cluster.dir().join("n1")).unwrap();
    let alone = TestNode::start(cluster.joining(0));
    alone.wait_healthy();
    for number in 1..3 {
        cluster.restart(number);
    }
    eventually("a refusal", || (alone.get("/members").status == 503).ok_or("none"));
    cluster.node(cluster.leader_among(&[1, 2])).request("DELETE", "/members/n1", "").expect(200);
    crate::common::throughout(std::time::Duration::from_secs(10), || assert_serves_nothing(alone.addr));
}
