//! Tests of invalid command lines and of the start-up messages of `replica-node`.

use std::fs;

use super::{command_in, single_node, single_node_with, wait_leader, without_leader};
use crate::common::replicas::TIMES;
use crate::common::{ProcessResult, Server, data_dir, replica_node, run};

fn replica(arguments: &[&str]) -> ProcessResult {
    let mut command = replica_node();
    command.args(arguments);
    run(command)
}

#[test]
fn invalid_options_are_rejected_with_advice() {
    for bad in ["", "a b", "a=b", "a/b", "a,b"] {
        replica(&["--id", bad]).expect(2).expect_stderr(&["--id", "cannot name a node", "printable ASCII"]);
    }
    let with = |flags: &[&str]| replica(&[&["--id", "node-1", "--listen", "127.0.0.1:0"], flags].concat()).expect(2);
    with(&["--rule", "tallest"]).expect_stderr(&["'tallest' is not a rule: use lowest, highest or vote"]);
    with(&["--replication", "maybe"])
        .expect_stderr(&["'maybe' is not a replication mode: use async, semi-sync or sync"]);
    with(&["--peer", "node-2=nowhere"]).expect_stderr(&["HOST:PORT"]);
    with(&["--peer", "no de=127.0.0.1:1"]).expect_stderr(&["cannot name a node"]);
    with(&["--peer", "node-2=a:1", "--peer", "node-2=b:2"]).expect_stderr(&["names node-2 twice, at a:1 and b:2"]);
    with(&["--peer", "http://a:1", "--peer", "a:1"]).expect_stderr(&["names a:1 twice"]);
    with(&["--min-replicas", "1"]).expect_stderr(&["--min-replicas 1 needs as many peers, but there is none"]);
    with(&["--replication", "semi-sync", "--min-replicas", "0", "--peer", "b:1"])
        .expect_stderr(&["does not wait for any follower"]);
    with(&["--heartbeat", "6s"]).expect_stderr(&["must be longer than the heartbeat", "raise --election-timeout"]);
    with(&["--election-timeout", "soon"]).expect_stderr(&["--election-timeout"]);
    with(&["--election-timeout", "9s..8s"]).expect_stderr(&["--election-timeout"]);
    with(&["--change-settings", "--rule", "lowest", "--replication", "sync", "--peer", "b:1"])
        .expect_stderr(&["stop all nodes"]);
    with(&["--backlog", "1"]).expect_stderr(&["--backlog", "at least"]);
    with(&["--hash-every", "x"]).expect_stderr(&["--hash-every"]);
    with(&["--allow-origin", "a"]).expect_stderr(&["'a' is not an origin"]);
    let exposed = ["--id", "node-1", "--listen", "0.0.0.0:0"];
    replica(&exposed).expect(2).expect_stderr(&["0.0.0.0:0", "--insecure", "network that you trust"]);
    replica(&[&exposed[..], &["--insecure", "--cut"]].concat()).expect(2).expect_stderr(&["--cut", "127.0.0.1"]);
    let dir = data_dir();
    replica(&["rejected", dir.path().to_str().unwrap()])
        .expect(6)
        .expect_stderr(&["is not a data directory of netbelt"]);
}

#[test]
fn options_are_read_from_environment_variables() {
    let dir = data_dir();
    let mut command = replica_node();
    command
        .env("NODE_ID", "node-1")
        .env("PORT", "0")
        .env("PEERS", " ")
        .args(["--json"])
        .args(TIMES)
        .current_dir(dir.path());
    let mut node = Server::start(command);
    wait_leader(&node);
    assert_eq!(node.ready["id"], "node-1");
    assert!(dir.path().join("node-1.replica/netbelt.json").exists(), "the default directory");
    assert!(node.stop().success());
    let mut command = replica_node();
    command.env("NODE_ID", "node-1").env("PEERS", "http://a").args(["--listen", "127.0.0.1:0"]);
    run(command).expect(2).expect_stderr(&["PEERS", "HOST:PORT"]);
}

#[test]
fn node_runs_alone_if_its_only_peer_is_itself() {
    let dir = data_dir();
    let port = crate::common::cluster::reserve_port();
    for rule in ["lowest", "vote"] {
        let mut command = replica_node();
        command
            .args(["--id", "node-1", "--listen", &format!("127.0.0.1:{port}"), "--json", "--rule", rule])
            .args(TIMES);
        command.args(["--peer", &format!("http://localhost:{port}")]).arg("--data-dir").arg(dir.path().join(rule));
        let mut node = Server::start(command);
        wait_leader(&node);
        node.process.err.line_with("is this node itself");
        assert!(node.stop().success());
    }
    // The node's own URL does not count as a follower.
    let mut command = replica_node();
    command.args(["--id", "node-1", "--listen", &format!("127.0.0.1:{port}"), "--min-replicas", "1"]);
    command.args(["--peer", &format!("http://127.0.0.1:{port}")]).arg("--data-dir").arg(dir.path().join("semi"));
    run(command).expect(2).expect_stderr(&["--min-replicas 1 needs as many peers, but there is none"]);
}

#[test]
fn node_rejects_unusable_data_directory() {
    let (node, dir) = single_node_with(&[]);
    run(command_in(dir.path(), &[])).expect(6).expect_stderr(&["another process uses"]);
    drop(node);
    let mut other = replica_node();
    other.args(["--id", "node-2", "--listen", "127.0.0.1:0", "--data-dir", "node-1.replica"]).current_dir(dir.path());
    run(other).expect(6).expect_stderr(&["belongs to replica-node node-1"]);
    let original = dir.path().join("node-1.replica");
    let copy = dir.path().join("copy");
    let copied = std::process::Command::new("cp").arg("-r").arg(&original).arg(&copy).status().unwrap();
    assert!(copied.success());
    run(command_in(dir.path(), &["--data-dir", "copy"])).expect(6).expect_stderr(&["is a copy", "--moved"]);
    let mut moved = Server::start(command_in(dir.path(), &["--data-dir", "copy", "--moved"]));
    wait_leader(&moved);
    assert!(moved.stop().success());
    let log = original.join("log/00000000000000000001.log");
    let mut bytes = fs::read(&log).unwrap();
    bytes[20] ^= 1;
    fs::write(&log, bytes).unwrap();
    let damaged = run(command_in(dir.path(), &[]));
    damaged.expect(6).expect_stderr(&[log.file_name().unwrap().to_str().unwrap()]);
}

#[test]
fn node_warns_if_copies_are_awaited_without_voting() {
    for mode in ["semi-sync", "sync"] {
        let dir = data_dir();
        let node = Server::start(command_in(
            dir.path(),
            &["--rule", "lowest", "--replication", mode, "--peer", "node-2=127.0.0.1:9"],
        ));
        let warning = format!("--replication {mode} can lose acknowledged writes without --rule vote");
        node.process.err.line_with(&warning);
        assert!(super::get(&node, "/status").text().contains(&warning));
    }
}

#[test]
fn node_warns_about_options_that_have_no_effect() {
    for (flags, expected) in [
        (
            &["--replication", "semi-sync", "--lag-timeout", "1s"][..],
            "--lag-timeout has no effect with --replication semi-sync",
        ),
        (&["--rule", "lowest", "--min-replicas", "0"], "--min-replicas has no effect with --replication async"),
        (&["--rule", "lowest", "--accept-loss"], "--accept-loss has no effect"),
        (
            &["--rule", "lowest", "--lag-timeout", "1s"],
            "--lag-timeout limits the loss at a failover only with --rule vote",
        ),
    ] {
        let dir = data_dir();
        let node = Server::start(command_in(dir.path(), &[&["--peer", "node-2=127.0.0.1:9"], flags].concat()));
        node.process.err.line_with(expected);
    }
}

#[test]
fn list_of_rolled_back_writes_is_empty_on_new_node() {
    let (node, dir) = single_node_with(&[]);
    for json in [&["--json"][..], &[]] {
        let mut command = replica_node();
        command.args(["rejected", "node-1.replica"]).args(json).current_dir(dir.path());
        assert_eq!(run(command).expect(0).stdout, "");
    }
    drop(node);
}

#[test]
fn health_command_exits_0_only_for_a_healthy_node() {
    let health = |addr: &str| replica(&["health", addr]);
    let (node, _dir) = single_node();
    assert_eq!(health(&node.addr.to_string()).expect(0).stdout, "ok\n");
    let (waiting, _dir) = without_leader();
    let result = health(&waiting.addr.to_string()).expect(1);
    assert!(result.stdout.contains("leader"), "{result:?}");
    health("127.0.0.1:9").expect(3).expect_stderr(&["127.0.0.1:9"]);
}
