//! Tests that no version is issued again after data has moved to another cluster.

use std::fs;
use std::io::{Read, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::path::Path;

use tempfile::TempDir;

use crate::common::cluster::{Cluster, reserve_port};
use crate::common::http::{self, Http, listing, set_body};
use crate::common::replicas::Replicas;
use crate::common::{ProcessResult, TestNode, eventually, node_in, raft_ctl, replica_node, run, run_with};

fn alone() -> (TestNode, TempDir) {
    let dir = tempfile::tempdir().unwrap();
    (TestNode::alone(dir.path()), dir)
}

fn ctl(node: &TestNode, arguments: &[&str]) -> ProcessResult {
    let mut command = raft_ctl();
    command.env("RAFT_NODES", node.addr.to_string()).args(arguments);
    run(command)
}

/// Writes the key `stock`, and returns its version.
fn write(node: &TestNode) -> u64 {
    node.request("POST", "/kv", &set_body("stock", "7")).expect(200).json()["version"].as_u64().unwrap()
}

fn back_up(node: &TestNode, dir: &Path) -> String {
    write(node);
    let file = dir.join("backup").to_str().unwrap().to_owned();
    ctl(node, &["snapshot", "--out", &file]).expect(0);
    file
}

#[test]
fn restored_cluster_repeats_no_version_of_earlier_clusters() {
    let (first, dir) = alone();
    let mut file = back_up(&first, dir.path());
    let (mut latest, mut dirs) = (write(&first), Vec::new());
    // The first backup is restored twice, and so is the backup of a restored cluster.
    for round in 0..4 {
        let (node, dir) = alone();
        let force = if round % 2 == 1 { &["--force"][..] } else { &[] };
        ctl(&node, &[&["restore", &file], force].concat()).expect(0);
        let restored = listing(node.addr, "").unwrap()["stock"].1;
        assert!(latest < restored && restored < 1 << 53, "round {round}: {latest}, then {restored}");
        ctl(&node, &["watch", "--after", &latest.to_string()]).expect(1).expect_stderr(&["are not stored"]);
        if round == 1 {
            file = back_up(&node, dir.path());
        }
        latest = write(&node);
        dirs.push(dir);
    }
}

#[test]
fn restore_of_own_backup_continues_versions_and_watches() {
    let (node, dir) = alone();
    let file = back_up(&node, dir.path());
    ctl(&node, &["restore", "--force", &file]).expect(0);
    assert_eq!(ctl(&node, &["watch", "--after", "1", "-n", "1"]).expect(0).stdout, "2\tset\tstock\t7\n");
}

#[test]
fn skip_ends_open_watch_and_survives_restart() {
    let (mut node, dir) = alone();
    let mut watch = Http::connect(node.addr).unwrap();
    watch.send("GET /watch HTTP/1.0\r\n\r\n").unwrap();
    while watch.line().unwrap() != "id: 0" {}
    let version = ctl(&node, &["skip-versions", "--json"]).expect(0).json()["version"].as_u64().unwrap();
    assert!(String::from_utf8(watch.until_closed().unwrap()).unwrap().contains("event: gone"));
    node.request("POST", "/version", r#"{"min":5}"#).expect(200);
    node.request("POST", "/version", r#"{"min":9007199254740992}"#).expect(400);
    node.process.kill();
    assert_eq!(write(&TestNode::alone(dir.path())), version + 1);
}

#[test]
fn clusters_forced_from_two_survivors_share_no_version() {
    let mut cluster = Cluster::of_three();
    write(cluster.node(0));
    cluster.converged();
    (0..3).for_each(|number| cluster.kill(number));
    let [first, second] = [0, 1].map(|number| {
        let mut force = cluster.command(number);
        force.arg("--force-new-cluster");
        run(force).expect(0);
        cluster.restart(number);
        write(cluster.node(number))
    });
    assert!(first < second, "{first}, then {second}");
}

/// Joins n2 to the cluster of `first`, behind a proxy that hides its support for skips.
fn join_as_older_node(first: &TestNode, dir: &Path) -> TestNode {
    fn pump(mut from: TcpStream, mut to: TcpStream) {
        let mut buffer = [0; 16 << 10];
        while let Ok(len @ 1..) = from.read(&mut buffer) {
            if let Some(at) = buffer[..len].windows(13).position(|text| text == b"netbelt-skips") {
                buffer[at] = b'x';
            }
            if to.write_all(&buffer[..len]).is_err() {
                break;
            }
        }
        let _ = to.shutdown(Shutdown::Both);
    }
    let (proxy, own) = (TcpListener::bind("127.0.0.1:0").unwrap(), SocketAddr::from(([127, 0, 0, 1], reserve_port())));
    let mut command = crate::common::raft_node();
    command.args(["--id", "n2", "--json", "--listen", &own.to_string(), "--join", &first.addr.to_string()]);
    command.args(["--advertise", &proxy.local_addr().unwrap().to_string(), "--data-dir"]).arg(dir.join("n2"));
    std::thread::spawn(move || {
        for near in proxy.incoming().map_while(Result::ok) {
            let Ok(far) = TcpStream::connect(own) else { continue };
            let (near_again, far_again) = (near.try_clone().unwrap(), far.try_clone().unwrap());
            std::thread::spawn(move || pump(near, far));
            std::thread::spawn(move || pump(far_again, near_again));
        }
    });
    TestNode::start(command)
}

#[test]
fn restore_with_older_member_fails_before_first_write() {
    let ((source, source_dir), (node, dir)) = (alone(), alone());
    let file = back_up(&source, source_dir.path());
    let older = join_as_older_node(&node, dir.path());
    older.wait_healthy();
    ctl(&node, &["restore", &file]).expect(5).expect_stderr(&["n2 is too old"]);
    assert_eq!(node.get("/status").json()["version"], 0);
}

#[test]
fn older_node_does_not_receive_log_with_skip() {
    let (mut node, dir) = alone();
    ctl(&node, &["skip-versions"]).expect(0);
    node.stop();
    let node = TestNode::start(node_in(dir.path(), "n1"));
    let older = join_as_older_node(&node, dir.path());
    node.process.err.line_with("too old for the log");
    assert_eq!(older.get("/status").json()["lastIndex"], 0);
}

#[test]
fn skip_requires_that_stopped_member_was_seen() {
    let mut cluster = Cluster::of_three();
    let leader = cluster.leader();
    let (stopped, other) = ((leader + 1) % 3, (leader + 2) % 3);
    write(cluster.node(leader));
    cluster.converged();
    cluster.kill(stopped);
    cluster.kill(other);
    cluster.restart(other);
    cluster.leader();
    let why = format!("the netbelt on {} is unknown", Cluster::id(stopped));
    ctl(cluster.node(other), &["skip-versions"]).expect(3).expect_stderr(&[&why]);
    ctl(cluster.node(leader), &["skip-versions"]).expect(0);
    cluster.restart(stopped);
    let version = write(cluster.node(leader));
    assert_eq!(cluster.converged()["stock"].1, version);
}

#[test]
fn restored_replicas_repeat_no_etag_of_earlier_clusters() {
    let mut latest = 1000;
    for _ in 0..2 {
        let replicas = Replicas::of_three(&[]);
        let mut restore = replica_node();
        restore.args(["restore", &replicas.addr(1).to_string()]);
        run_with(restore, r#"{"key":"stock","value":7}"#).expect(0);
        let tags = [0, 1, 2].map(|number| {
            let tag = || Some(http::get(replicas.addr(number), "/key/stock").ok()?.header("etag")?.to_owned());
            eventually("the restored key", || tag().ok_or("none")).trim_matches('"').parse::<u64>().unwrap()
        });
        assert!(tags == [tags[0]; 3] && tags[0] > latest, "{latest}, then {tags:?}");
        latest = tags[0];
    }
}

#[test]
fn replica_restore_ignores_rolled_back_skip() {
    let (replicas, dir) = (Replicas::of_three(&[]), tempfile::tempdir().unwrap());
    let file = dir.path().join("1-1.jsonl");
    fs::write(&file, r#"{"term":1,"offset":2,"key":"","deleted":true}"#).unwrap();
    let mut restore = replica_node();
    restore.args(["restore", "--force", &replicas.addr(0).to_string()]).arg(file);
    assert_eq!(run(restore).expect(0).stdout, "0 keys written\n");
}
