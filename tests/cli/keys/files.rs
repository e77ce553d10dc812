//! Tests of the key files themselves.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;

use super::Keys;
use crate::common::{TestNode, bully_elect, http, node_in, raft_ctl, raft_node, replica_node, run};

#[test]
fn every_cluster_tool_creates_a_different_key() {
    let mut keys = [raft_node(), raft_ctl(), replica_node(), bully_elect()].map(|mut tool| {
        tool.arg("keygen");
        run(tool).expect(0).stdout
    });
    keys.sort();
    assert!(keys.iter().all(|key| key.contains("BEGIN PRIVATE KEY")) && keys.is_sorted_by(|one, next| one < next));
}

#[test]
fn key_file_that_others_can_read_is_refused() {
    let keys = Keys::new();
    assert_eq!(fs::metadata(keys.path("a")).unwrap().permissions().mode() & 0o777, 0o600);
    fs::set_permissions(keys.path("a"), Permissions::from_mode(0o644)).unwrap();
    let refused = run(keys.on(node_in(keys.0.path(), "n1"), &["a"]));
    refused.expect(2).expect_stderr(&["other users can access the key file", "(mode 644). Run chmod 600"]);
}

#[test]
fn node_does_not_start_with_an_unusable_key_file() {
    let keys = Keys::new();
    fs::write(keys.path("b"), &keys.text("a")[..400]).unwrap();
    let start = |file| run(keys.on(node_in(keys.0.path(), "n1"), &[file]));
    start("client").expect(2).expect_stderr(&["is from a key file for clients, so a node cannot join with it"]);
    start("b").expect(2).expect_stderr(&["is not a key file", "keygen"]);
    start("none").expect(6).expect_stderr(&["cannot read the key file", "none"]);
    assert!(!keys.path("n1").exists());
}

#[test]
fn keygen_keeps_an_existing_file() {
    let keys = Keys::new();
    let create = || {
        let mut command = raft_node();
        command.args(["keygen", "--out"]).arg(keys.path("new"));
        run(command).expect(0);
        keys.text("new")
    };
    assert_eq!(create(), create());
    keys.node(&["new"]);
}

#[test]
fn insecure_unless_key_does_not_weaken_a_key() {
    let keys = Keys::new();
    let mut command = node_in(keys.0.path(), "n1");
    command.env("INSECURE", "unless-key").env("NETBELT_KEY_FILE", keys.path("a"));
    http::get(TestNode::start(command).addr, "/status").unwrap().expect(400);
}

#[test]
fn only_the_variable_separates_files_with_commas() {
    let keys = Keys::new();
    fs::rename(keys.path("b"), keys.path("b,c")).unwrap();
    let node = keys.node(&["b,c", "a"]);
    let with_variable = |value: &str| {
        let mut command = raft_ctl();
        command
            .args(["--nodes", &node.addr.to_string(), "get", "colour"])
            .env("NETBELT_KEY_FILE", value)
            .current_dir(&keys.0);
        run(command)
    };
    with_variable("client,a").expect(0);
    let content = with_variable(&keys.text("a")).expect(2).expect_stderr(&["not its content"]);
    assert!(!content.stderr.contains(&keys.token("a")));
}
