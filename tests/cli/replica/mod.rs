//! Tests of `replica-node`.

mod changes;
mod commands;
mod cors;
mod disk;
mod failover;
mod firewall;
mod keys;
mod majority;
mod peers;
mod progress;
mod reports;
mod rollback;
mod usage;

use std::path::Path;
use std::process::Command;

use serde_json::Value;
use tempfile::TempDir;

use crate::common::http::{Http, Response};
use crate::common::replicas::TIMES;
use crate::common::{Server, data_dir, eventually, replica_node};

/// Returns the command that starts node-1 with its data in `dir`.
fn command_in(dir: &Path, flags: &[&str]) -> Command {
    let mut command = replica_node();
    command.args(["--id", "node-1", "--listen", "127.0.0.1:0", "--json"]).args(TIMES).args(flags).current_dir(dir);
    command
}

/// Starts a single node with `flags` and waits until it is the leader.
fn single_node_with(flags: &[&str]) -> (Server, TempDir) {
    let dir = data_dir();
    let node = Server::start(command_in(dir.path(), flags));
    wait_leader(&node);
    (node, dir)
}

fn single_node() -> (Server, TempDir) {
    single_node_with(&[])
}

/// Starts a node that cannot elect a leader, because its only peer is not running.
fn without_leader() -> (Server, TempDir) {
    let dir = data_dir();
    let flags = ["--peer", "node-2=127.0.0.1:9", "--peers-have-no-data"];
    (Server::start(command_in(dir.path(), &flags)), dir)
}

fn wait_leader(node: &Server) {
    eventually("that it leads", || match send_request(node, "GET", "/leader", &[], "") {
        response if response.status == 200 => Ok(()),
        response => Err(format!("{response:?}")),
    });
}

/// Sends a request on a new connection.
#[track_caller]
fn send_request(node: &Server, method: &str, path: &str, headers: &[&str], body: &str) -> Response {
    let mut connection = Http::connect(node.addr).expect("it listens");
    let response = connection.request(method, path, headers, body.as_bytes());
    response.unwrap_or_else(|error| panic!("{method} {path}: {error}; stderr:\n{}", node.process.err.text()))
}

#[track_caller]
fn get(node: &Server, path: &str) -> Response {
    send_request(node, "GET", path, &[], "")
}

#[track_caller]
fn put(node: &Server, path: &str, body: &str) -> Response {
    send_request(node, "PUT", path, &[], body)
}

#[track_caller]
fn json(response: Response) -> Value {
    response.expect(200).json()
}

/// A firewall can let a node connect to its peers, but block connections to it. If that node became the leader, all writes would fail.
#[test]
fn unreachable_peer_is_not_accepted_as_leader() {
    let dir = data_dir();
    let first = Server::start(command_in(dir.path(), &["--rule", "highest", "--peer", "node-2=127.0.0.1:1"]));
    wait_leader(&first);
    let mut command = replica_node();
    let peer = format!("node-1={}", first.addr);
    command.args(["--id", "node-2", "--listen", "127.0.0.1:0", "--json", "--rule", "highest", "--peer", &peer]);
    let second = Server::start({
        command.args(TIMES).current_dir(dir.path());
        command
    });
    eventually("that it ignores the peer", || {
        let log = first.process.err.text();
        if log.contains("so it ignores the messages of node-2") { Ok(()) } else { Err(log) }
    });
    second.process.err.line_with("node-1 is up, but cannot connect to this node");
    get(&second, "/health").expect(503);
    put(&first, "/key/a", "1").expect(200);
}
