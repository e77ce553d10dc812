//! A node that cannot serve its clients sends them elsewhere: it is cut off, was removed, or has lost its directory.

use std::fs;
use std::process::Command;
use std::time::{Duration, Instant};

use serde_json::json;

use crate::common::cluster::{Cluster, wait_for_health};
use crate::common::http::{Http, request, set_body};
use crate::common::{TestNode, data_dir, eventually, node_in, raft_ctl, run, run_with};

const LOSS: &str = "deleted, moved or replaced";
const HAS_LEADER: &str = "Grpc-Metadata-hasleader: true\r\n";
/// The key `k` in etcd's JSON.
const KEY: &str = r#"{"key":"aw=="}"#;

/// Starts a cluster that has the key `k`. Returns it with the numbers of its leader and of a follower.
fn cluster_with_key() -> (Cluster, usize, usize) {
    let mut cluster = Cluster::of_three_not_started();
    for number in 0..3 {
        cluster.restart_with(number, &["--cut"]);
    }
    cluster.node(cluster.leader()).set("k", "old");
    cluster.converged();
    let leader = cluster.leader();
    (cluster, leader, (leader + 1) % 3)
}

fn cut_off(node: &TestNode, is_cut: bool) {
    let others: Vec<_> = (0..3).map(Cluster::id).filter(|id| is_cut && *id != node.id).collect();
    node.request("POST", "/cut", &json!({ "peers": others }).to_string()).expect(200);
}

/// Sends a request with a deadline of a minute. Before that deadline, only an outage gives the error `no leader`.
fn send(node: &TestNode, path: &str, body: &str) -> Http {
    let mut connection = Http::connect(node.addr).unwrap();
    connection.send(request("POST", path, &["grpc-timeout: 60S"], body.as_bytes())).unwrap();
    connection
}

/// Opens a stream of the gateway, whose request body never ends, and waits for its first result.
fn open_stream(node: &TestNode, path: &str, headers: &str, message: &str) -> Http {
    let mut stream = Http::connect(node.addr).unwrap();
    stream
        .send(format!("POST {path} HTTP/1.1\r\nHost: localhost\r\n{headers}Content-Length: 999\r\n\r\n{message}"))
        .unwrap();
    assert!(next_message(&mut stream).contains("result"));
    stream
}

fn next_message(stream: &mut Http) -> String {
    std::iter::repeat_with(|| stream.line().unwrap()).take(50).find(|line| line.starts_with('{')).expect("a message")
}

fn open_watch(node: &TestNode) -> Http {
    open_stream(node, "/v3/watch", "", &format!(r#"{{"create_request":{KEY}}}"#))
}

fn open_keep_alive(node: &TestNode, headers: &str) -> Http {
    open_stream(node, "/v3/lease/keepalive", headers, r#"{"ID":"7"}"#)
}

fn assert_backup_has_key(node: &TestNode, options: &[&str]) {
    let dir = data_dir();
    let mut command = raft_ctl();
    command.args(["--nodes", &node.addr.to_string(), "snapshot", "--json", "--out"]);
    command.arg(dir.path().join("backup")).args(options);
    assert_eq!(run(command).expect(0).json()["keys"], 1);
}

/// The last message of an intact backup has no `remaining_bytes`.
fn assert_etcd_backup_ends(node: &TestNode) {
    let mut stream = send(node, "/v3/maintenance/snapshot", "{}");
    let last = std::iter::repeat_with(|| next_message(&mut stream)).find(|line| !line.contains("remaining_bytes"));
    assert!(last.as_ref().unwrap().contains("blob"), "{last:?}");
}

#[test]
fn node_without_a_majority_gives_etcd_clients_a_backup() {
    let (cluster, _, follower) = cluster_with_key();
    cut_off(cluster.node(follower), true);
    assert_etcd_backup_ends(cluster.node(follower));
    cluster.node(follower).process.err.line_with("sending a backup without a leader");
}

#[test]
#[expect(clippy::disallowed_methods, reason = "the client must not wait for its deadline")]
fn node_that_is_cut_off_fails_requests_early_unless_they_ask_to_wait() {
    let (cluster, leader, follower) = cluster_with_key();
    let node = cluster.node(follower);
    let mut keep_alive = open_keep_alive(node, HAS_LEADER);
    cut_off(node, true);
    // Until the node has closed its incoming links, a heartbeat can bring its leader back, and a write would be forwarded.
    for other in (0..3).filter(|other| *other != follower) {
        eventually("a closed link", || {
            let status = cluster.node(other).get("/status").json();
            if status["members"][follower]["connected"] == false { Ok(()) } else { Err(status) }
        });
    }
    let mut early_read = send(node, "/v3/kv/range", KEY);
    eventually("no leader", || node.get("/status").json()["leaderId"].as_null().ok_or("a leader"));
    let mut early_write = send(node, "/v3/kv/put", KEY);
    let mut patient = send(node, "/kv?timeout=60s", &set_body("patient", "1"));
    for call in [&mut early_read, &mut early_write, &mut send(node, "/v3/lock/lock", r#"{"name":"aw=="}"#)] {
        assert_eq!(call.read_response(false).unwrap().expect(503).error(), "etcdserver: no leader");
    }
    assert!(next_message(&mut keep_alive).contains("etcdserver: no leader"));
    assert_eq!(node.request("DELETE", "/kv/k", "").expect(503).error(), "no leader");
    node.get("/kv/k?consistency=stale").expect(200);
    node.request("POST", "/v3/kv/range", r#"{"key":"aw==","serializable":true}"#).expect(200);
    let mut command = raft_ctl();
    let asked = Instant::now();
    command.args(["--nodes", &format!("{},{}", node.addr, cluster.addr(leader)), "--timeout", "60s", "get", "k"]);
    assert_eq!(run(command).expect(0).stdout.trim(), "old");
    assert!(asked.elapsed() < Duration::from_secs(30), "it has spent half of its time at the first node");

    cut_off(node, false);
    patient.read_response(false).unwrap().expect(200);
    assert_eq!(node.value("k").as_deref(), Some("old"), "a rejected write had an effect");
    node.request("POST", "/v3/kv/range", KEY).expect(200);
}

#[test]
#[expect(clippy::disallowed_methods, reason = "the client must not wait for its deadline")]
fn node_that_loses_its_first_leader_at_once_fails_requests_early() {
    let (mut cluster, _, follower) = cluster_with_key();
    cluster.kill(follower);
    // With this timeout, the leader comes and goes between two checks for an outage.
    cluster.restart_with(follower, &["--cut", "--heartbeat", "10ms", "--election-timeout", "30ms..40ms"]);
    let node = cluster.node(follower);
    eventually("a leader", || node.get("/status").json()["leaderId"].as_str().map(drop).ok_or("none"));
    cut_off(node, true);
    eventually("an early rejection", || {
        let mut connection = Http::connect(node.addr).unwrap();
        let asked = Instant::now();
        let status =
            connection.request("GET", "/kv/k?timeout=3s", &["netbelt-has-other-nodes: 1"], b"").unwrap().status;
        let took = asked.elapsed();
        if status == 503 && took < Duration::from_secs(2) { Ok(()) } else { Err(format!("{status} after {took:?}")) }
    });
}

#[test]
fn request_of_etcd_waits_for_an_election() {
    let mut cluster = Cluster::of_three_not_started().with_timeout("1s..2s").started();
    let leader = cluster.leader();
    cluster.kill(leader);
    send(cluster.node((leader + 1) % 3), "/v3/kv/range", KEY).read_response(false).unwrap().expect(200);
}

#[test]
fn watch_that_requires_a_leader_opens_during_an_election() {
    let mut cluster = Cluster::of_three_not_started().with_timeout("1s..2s").started();
    let leader = cluster.leader();
    let survivor = (leader + 1) % 3;
    cluster.kill((leader + 2) % 3);
    cluster.kill(leader);
    let node = cluster.node(survivor);
    eventually("no leader", || node.get("/status").json()["leaderId"].is_null().ok_or("a leader"));
    open_stream(node, "/v3/watch", HAS_LEADER, r#"{"create_request":{"key":"aw==","start_revision":"1"}}"#);
}

#[test]
fn member_that_missed_its_removal_ends_streams_and_rejects_stale_reads() {
    let (cluster, leader, follower) = cluster_with_key();
    let node = cluster.node(follower);
    let streams = [open_watch(node), open_keep_alive(node, "")];
    cut_off(node, true);
    cluster.node(leader).request("DELETE", &format!("/members/{}?timeout=60s", node.id), "").expect(200);
    cut_off(node, false);
    let removal = format!("{} was removed from the cluster", node.id);
    for mut stream in streams {
        let last = next_message(&mut stream);
        assert!(last.contains(&removal) && last.contains(r#""grpc_code":14"#), "{last}");
    }
    for response in [
        node.get("/kv/k?consistency=stale"),
        node.get("/kv/k?timeout=60s"),
        node.get("/watch?after=0"),
        node.request("POST", "/v3/kv/range", r#"{"key":"aw==","serializable":true}"#),
        node.request("POST", "/v3/watch", "{}"),
    ] {
        assert!(response.clone().expect(503).error().contains(&removal), "{response:?}");
    }
    let mut grpc = Http::connect(node.addr).unwrap();
    grpc.send("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n").unwrap();
    assert_eq!(grpc.until_closed().unwrap_or_default(), b"", "a gRPC client would take the node for ready");
    assert_eq!(node.get("/status").expect(200).json()["nonVoter"], "removed");
    node.request("POST", "/v3/maintenance/status", "{}").expect(200);
    assert_backup_has_key(node, &["--stale"]);
    assert_etcd_backup_ends(node);
}

#[test]
fn node_without_its_directory_acknowledges_no_write_but_gives_a_backup() {
    let dir = data_dir();
    let mut node = TestNode::alone(dir.path());
    node.set("k", "old");
    node.request("POST", "/v3/cluster/member/add", r#"{"peerURLs":["http://unstarted:1"]}"#).expect(200);
    let mut watch = open_watch(&node);
    fs::remove_dir_all(dir.path().join("n1")).unwrap();
    let first = node.request("POST", "/kv?timeout=60s", &set_body("k", "new"));
    assert!(matches!(first.status, 503 | 504) && first.error().contains(LOSS), "{first:?}");
    assert!(node.request("DELETE", "/kv/k", "").expect(503).error().contains(LOSS));
    assert!(node.get("/health").expect(503).text().contains(LOSS));
    assert!(next_message(&mut watch).contains(LOSS));
    node.process.err.line_with(LOSS);
    assert_backup_has_key(&node, &[]);
    assert_eq!(node.stop().code(), Some(0));
}

#[test]
fn node_whose_log_was_overwritten_acknowledges_no_write_and_does_not_restart() {
    for is_stopped_at_once in [false, true] {
        let dir = data_dir();
        let mut node = TestNode::alone(dir.path());
        node.set("k", "old");
        let segment = dir.path().join("n1/log/00000000000000000001.log");
        let older = fs::read(&segment).unwrap();
        node.set("k", &"v".repeat(10_000));
        // A child that another test starts could inherit a file of this process, and delay its close.
        let mut overwrite = Command::new("dd");
        overwrite.arg(format!("of={}", segment.display())).args(["bs=1024k", "conv=notrunc"]);
        run_with(overwrite, older).expect(0);
        if !is_stopped_at_once {
            let next = node.request("POST", "/kv?timeout=60s", &set_body("k", "new"));
            assert!(matches!(next.status, 503 | 504) && next.error().contains(LOSS), "{next:?}");
            assert_backup_has_key(&node, &[]);
        }
        assert_eq!(node.stop().code(), Some(0));
        node.process.err.line_with(LOSS);
        run(node_in(dir.path(), "n1")).expect_stderr(&["is a copy of the data directory"]);
    }
}

#[test]
fn idle_leader_whose_directory_was_moved_gives_way() {
    let (cluster, leader, follower) = cluster_with_key();
    fs::rename(cluster.dir().join(Cluster::id(leader)), cluster.dir().join("moved")).unwrap();
    wait_for_health(&cluster, leader, &[LOSS]);
    cluster.leader_among(&[follower, (follower + 1) % 3]);
    cluster.node(follower).set("k", "new");
    let node = cluster.node(leader);
    assert_eq!(node.get("/status").json()["state"], "halted");
    assert!(node.get("/metrics").text().contains("role{role=\"leader\"} 0"));
    assert!(node.get("/snapshot").expect(503).error().contains("--stale"));
    assert_etcd_backup_ends(node);
    assert_backup_has_key(node, &["--stale"]);
}
