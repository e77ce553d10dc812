//! Tests that the HTTP API of `raft-node` behaves as documented.

mod keys;
mod members;
mod rejections;
mod reports;
mod requests;

use serde_json::Value;
use tempfile::TempDir;

use crate::common::http::{Http, Response};
use crate::common::{TestNode, data_dir, node_in};

const MIB: usize = 1 << 20;

fn alone() -> (TestNode, TempDir) {
    let dir = data_dir();
    (TestNode::alone(dir.path()), dir)
}

/// Starts one node of a two-node cluster. The other node never runs, so no leader is elected.
fn without_leader() -> (TestNode, TempDir) {
    let dir = data_dir();
    let mut command = node_in(dir.path(), "n1");
    command.args(["--peer", "n2=127.0.0.1:1", "--peers-have-no-data"]);
    let node = TestNode::start(command);
    node.wait_for_disk();
    (node, dir)
}

fn send_request(node: &TestNode, method: &str, path: &str, headers: &[&str], body: &Value) -> Response {
    let body = if body.is_null() { String::new() } else { body.to_string() };
    Http::connect(node.addr).unwrap().request(method, path, headers, body.as_bytes()).unwrap()
}

fn post(node: &TestNode, body: &Value) -> Response {
    send_request(node, "POST", "/kv", &[], body)
}
