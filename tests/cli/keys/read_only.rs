//! Tests of the read-only token.

use std::process::Command;

use super::{Keys, has};
use crate::common::{Server, belt_view, bully_elect, eventually, raft_node, replica_node, run};

#[test]
fn tools_read_but_cannot_write_with_a_read_only_file() {
    let keys = Keys::new();
    let node = keys.node(&["a"]);
    let ctl = |arguments: &[&str]| keys.ctl(&[node.addr], &["monitor"], arguments);
    for change in [&["set", "colour", "red"][..], &["del", "colour"], &["members", "remove", "n1"]] {
        ctl(change).expect(5).expect_stderr(&["the token is read-only"]);
    }
    assert_eq!(ctl(&["get", "colour"]).expect(0).stdout, "green\n");
    ctl(&["status"]).expect(0);
    let mut view = keys.on(belt_view(), &["monitor"]);
    view.args(["--once", &node.addr.to_string()]);
    run(view).expect(0);

    let mut peer = keys.on(raft_node(), &["monitor"]);
    peer.args(["--id", "n2", "--listen", "127.0.0.1:0"]).current_dir(&keys.0);
    run(peer).expect(2).expect_stderr(&["key file for clients"]);
}

/// Tokens are in the settings of other programs, so every version must derive the same one.
#[test]
fn read_only_token_of_a_stored_key_file_never_changes() {
    let keys = Keys::new();
    keys.write("stored", include_str!("../../data/key-file/cluster.key"));
    keys.keygen(&["--read-only", "stored"], "derived");
    keys.keygen(&["--token", "derived"], "token");
    assert_eq!(keys.text("token"), "readonly70f3e385358eba58b1a4cedd35920db939f2e8832429e9b8\n");
}

#[test]
fn every_node_rejects_changes_with_the_read_only_token() {
    if !has(&["curl"]) {
        return;
    }
    let keys = Keys::new();
    keys.keygen(&["--curl", "monitor"], "settings");
    let tools: [(Command, &str, &[&str]); 3] = [
        (raft_node(), "n1", &["POST /kv", "DELETE /kv/a", "POST /members", "POST /leader", "POST /snapshot"]),
        (replica_node(), "n1", &["PUT /key/a", "DELETE /key/a", "POST /promote", "POST /step-down", "POST /verify"]),
        (bully_elect(), "1", &["POST /replace"]),
    ];
    for (tool, id, changes) in tools {
        let mut command = keys.on(tool, &["a"]);
        command
            .args(["--json", "--id", id, "--listen", "127.0.0.1:0", "--cut", "--heartbeat", "50ms"])
            .current_dir(&keys.0);
        let node = Server::start(command);
        let send = |request: &str| {
            let (method, path) = request.split_once(' ').unwrap();
            keys.curl(&["-K", "settings", "-X", method, &format!("{}{path}", node.addr)]).stdout
        };
        for read in ["GET /status", "GET /metrics", "GET /leader", "OPTIONS /leader"] {
            eventually(read, || Some(send(read)).filter(|answer| answer.ends_with("200")).ok_or_else(|| send(read)));
        }
        for change in changes.iter().chain(&["POST /cut"]) {
            let answer = send(change);
            assert!(answer.contains("the token is read-only") && answer.ends_with("403"), "{change}: {answer}");
        }
        assert!(send("GET /peer").ends_with("403"));
        for (path, status) in [("/", "200"), ("/health", "200"), ("/leader", "401"), ("/status", "401")] {
            let answer = keys.curl(&["--cacert", "monitor", "-X", "OPTIONS", &format!("https://{}{path}", node.addr)]);
            assert!(answer.stdout.ends_with(status), "{path} without a token: {answer:?}");
        }
    }
}

#[test]
fn client_file_cannot_be_derived_from_a_read_only_file() {
    let keys = Keys::new();
    let mut keygen = raft_node();
    keygen.args(["keygen", "--client"]).arg(keys.path("monitor"));
    run(keygen).expect(2).expect_stderr(&["is a read-only key"]);
}
