//! Tests that no version is issued again after data has moved to another cluster.

use std::io::{BufRead, BufReader, Write};
use std::net::{TcpListener, TcpStream};
use std::path::Path;
use std::{fs, io, thread};

use netbelt_protocols::kv::staging::{Plan, Restore, Scope};
use tempfile::TempDir;

use crate::common::cluster::Cluster;
use crate::common::http::{self, Http, listing, set_body};
use crate::common::replicas::Replicas;
use crate::common::{ProcessResult, TestNode, data_dir, eventually, raft_ctl, replica_node, run, run_with};

fn alone() -> (TestNode, TempDir) {
    let dir = data_dir();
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
    let mut latest = write(&first);
    let mut dirs = Vec::new();
    // The first backup is restored twice, and so is the backup of a restored cluster.
    for round in 0..4 {
        let (node, dir) = alone();
        let force = if round % 2 == 1 { &["--force"][..] } else { &[] };
        ctl(&node, &[&["restore", &file], force].concat()).expect(0);
        let restored = listing(node.addr, "").unwrap()["stock"].1;
        assert!(latest < restored && restored < 10_u64.pow(14), "round {round}: {latest}, then {restored}");
        ctl(&node, &["watch", "--after", &latest.to_string()]).expect(1).expect_stderr(&["are not stored"]);
        if round == 1 {
            file = back_up(&node, dir.path());
        }
        latest = write(&node);
        dirs.push(dir);
    }
}

#[test]
fn restore_of_own_backup_ends_the_history_and_stays_above_long_versions() {
    let (node, dir) = alone();
    let file = back_up(&node, dir.path());
    node.request("POST", "/version", r#"{"min":1760000000000000}"#).expect(200);
    let latest = write(&node);
    ctl(&node, &["restore", "--force", &file]).expect(0);
    assert!(listing(node.addr, "").unwrap()["stock"].1 > latest + 1_000_000, "it skips to the time");
    ctl(&node, &["watch", "--after", &latest.to_string(), "-n", "1"]).expect(1).expect_stderr(&["are not stored"]);
}

#[test]
fn skip_stays_long_if_no_status_arrives() {
    let (node, _dir) = alone();
    node.request("POST", "/version", r#"{"min":1760000000000000}"#).expect(200);
    let latest = write(&node);
    let proxy = TcpListener::bind("127.0.0.1:0").unwrap();
    let target = node.addr;
    let mut command = raft_ctl();
    command.args(["--nodes", &proxy.local_addr().unwrap().to_string(), "--timeout=60s", "skip-versions"]);
    thread::spawn(move || {
        for mut client in proxy.incoming().flatten() {
            let mut requests = BufReader::new(client.try_clone().unwrap());
            if requests.fill_buf().unwrap().starts_with(b"GET /status") {
                client.write_all(b"HTTP/1.1 503 Loading\r\nconnection: close\r\ncontent-length: 0\r\n\r\n").unwrap();
                continue;
            }
            let mut server = TcpStream::connect(target).unwrap();
            let mut responses = server.try_clone().unwrap();
            thread::spawn(move || io::copy(&mut requests, &mut server));
            thread::spawn(move || io::copy(&mut responses, &mut client));
        }
    });
    run(command).expect(0);
    assert!(write(&node) > latest + 1_000_000);
}

#[test]
fn restore_without_a_skip_ends_the_history() {
    let (node, _dir) = alone();
    write(&node);
    let plan = Plan { scope: Scope::Permanent, memory: 0, ranks: 0, skip_to: None };
    for step in [Restore::Begin { id: 1, plan }, Restore::Commit { id: 1, parts: 0 }] {
        Http::connect(node.addr).unwrap().request("POST", "/restore", &[], &step.encode()).unwrap().expect(200);
    }
    ctl(&node, &["watch", "--after", "1", "-n", "1"]).expect(1).expect_stderr(&["are not stored"]);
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
    for number in 0..3 {
        cluster.kill(number);
    }
    let [first, second] = [0, 1].map(|number| {
        let mut force = cluster.command(number);
        force.arg("--force-new-cluster");
        run(force).expect(0);
        cluster.restart(number);
        write(cluster.node(number))
    });
    assert!(first < second, "{first}, then {second}");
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
    let replicas = Replicas::of_three(&[]);
    let dir = data_dir();
    let file = dir.path().join("1-1.jsonl");
    fs::write(&file, r#"{"term":1,"offset":2,"key":"","deleted":true}"#).unwrap();
    let mut restore = replica_node();
    restore.args(["restore", "--force", &replicas.addr(0).to_string()]).arg(file);
    assert_eq!(run(restore).expect(0).stdout, "0 keys written\n");
}
