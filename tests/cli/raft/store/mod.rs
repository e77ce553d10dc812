//! Tests of leases, transactions, history and binary data, through `raft-ctl` and through the HTTP API.

mod bad_input;
mod ctl;
mod history;
mod leases;
mod transactions;

use std::ffi::OsStr;
use std::process::Command;

use serde_json::Value;

use crate::common::http::{Http, Response};
use crate::common::{ProcessResult, TestNode, data_dir, node_in, raft_ctl, run};

/// A single-node cluster.
struct Alone {
    node: TestNode,
    dir: tempfile::TempDir,
}

impl Alone {
    fn start(flags: &[&str]) -> Self {
        let dir = data_dir();
        let mut command = node_in(dir.path(), "n1");
        command.args(flags);
        let node = TestNode::start(command);
        node.wait_healthy();
        Self { node, dir }
    }

    fn command(&self, arguments: &[impl AsRef<OsStr>]) -> Command {
        let mut command = raft_ctl();
        command.env("RAFT_NODES", self.node.addr.to_string()).env("XDG_STATE_HOME", self.dir.path().join("state"));
        command.args(["--timeout", "60s"]).args(arguments);
        command
    }

    /// Runs `raft-ctl` with the words of `line`.
    fn ctl(&self, line: &str) -> ProcessResult {
        run(self.command(&line.split(' ').collect::<Vec<_>>()))
    }

    #[track_caller]
    fn prints(&self, line: &str) -> String {
        self.ctl(line).expect(0).stdout
    }
}

/// Sends a request that must succeed, and returns the response.
#[track_caller]
fn post(node: &TestNode, path: &str, body: &Value) -> Value {
    node.request("POST", path, &body.to_string()).expect(200).json()
}

#[track_caller]
fn post_once(node: &TestNode, path: &str, idempotency_key: &str, body: &Value) -> Response {
    let header = format!("idempotency-key: {idempotency_key}");
    Http::connect(node.addr).unwrap().request("POST", path, &[&header], body.to_string().as_bytes()).unwrap()
}

/// A stream of `GET /watch`.
struct Events(Http);

impl Events {
    /// Uses HTTP/1.0, so that the events arrive without chunked encoding.
    fn open(node: &TestNode, query: &str) -> Self {
        let mut connection = Http::connect(node.addr).unwrap();
        connection.send(format!("GET /watch?{query} HTTP/1.0\r\n\r\n")).unwrap();
        let status = connection.line().unwrap();
        assert!(status.contains("200 OK"), "{status}");
        while !connection.line().unwrap().is_empty() {}
        Self(connection)
    }

    /// Returns the data of the next event, with the additional fields `event` and, if it has one, `id`.
    fn next(&mut self) -> Value {
        loop {
            let lines: Vec<_> =
                std::iter::repeat_with(|| self.0.line().unwrap()).take_while(|line| !line.is_empty()).collect();
            let field = |name| lines.iter().find_map(|line| line.strip_prefix(name));
            let Some(data) = field("data: ") else { continue };
            let mut event: Value = serde_json::from_str(data).unwrap();
            event["event"] = field("event: ").into();
            if let Some(id) = field("id: ") {
                event["id"] = id.parse::<u64>().unwrap().into();
            }
            return event;
        }
    }
}
