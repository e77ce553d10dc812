//! Tests of the command line, HTTP API and data directory of `bully-elect`.

use std::fs;
use std::net::{SocketAddr, TcpListener};
use std::path::Path;
use std::process::Command;

use serde_json::Value;

use crate::common::electors::{Electors, TIMES};
use crate::common::http::{Http, Response};
use crate::common::{ProcessResult, Server, bully_elect, data_dir, eventually, node_in, run};

fn elect(arguments: &[&str]) -> ProcessResult {
    let mut command = bully_elect();
    command.args(arguments);
    run(command)
}

/// Returns the command for a `bully-elect` node without peers, with its data in `dir`.
fn alone_in(dir: &Path, flags: &[&str]) -> Command {
    let mut command = bully_elect();
    command.args(["--id", "7", "--listen", "127.0.0.1:0", "--json"]).args(TIMES).args(flags).current_dir(dir);
    command
}

fn alone() -> (Server, tempfile::TempDir) {
    let dir = data_dir();
    // Without a quorum, the first term is 1. A node that stalls for its timeout starts a new term.
    let mut command = bully_elect();
    command.args(["--id", "7", "--listen", "127.0.0.1:0", "--json", "--heartbeat", "100ms", "--timeout", "10m"]);
    command.arg("--no-quorum");
    let server = Server::start(command);
    let wait = elect(&["wait", &server.addr.to_string()]).expect(0);
    assert_eq!(wait.stdout, "7\n");
    (server, dir)
}

fn send_request(addr: SocketAddr, method: &str, path: &str, headers: &[&str]) -> Response {
    Http::connect(addr).unwrap().request(method, path, headers, b"").unwrap()
}

fn as_host(addr: SocketAddr, path: &str, host: &str) -> Response {
    let mut connection = Http::connect(addr).unwrap();
    connection.send(format!("GET {path} HTTP/1.1\r\nhost: {host}\r\n\r\n")).unwrap();
    connection.read_response(false).unwrap()
}

#[test]
fn invalid_options_are_rejected_with_advice() {
    for bad in ["x", "-1", "1.5", "18446744073709551616", ""] {
        elect(&["--id", bad]).expect(2).expect_stderr(&["--id", &format!("'{bad}' is not an ID"), "such as 3"]);
    }
    elect(&["--id", "1", "--rule", "tallest"])
        .expect(2)
        .expect_stderr(&["there is no rule 'tallest'", "highest and lowest"]);
    elect(&["--id", "1", "--peer", "127.0.0.1:7102"])
        .expect(2)
        .expect_stderr(&["write ID=HOST:PORT, such as 2=127.0.0.1:7102"]);
    elect(&["--id", "1", "--peer", "n2=127.0.0.1:7102"]).expect(2).expect_stderr(&["'n2' is not an ID"]);
    elect(&["--id", "1", "--peer", "2=nowhere"]).expect(2).expect_stderr(&["HOST:PORT"]);
    elect(&["--id", "1", "--peer", "2=a:1", "--peer", "2=b:2"])
        .expect(2)
        .expect_stderr(&["names 2 twice, at a:1 and b:2"]);
    let slow = elect(&["--id", "1", "--heartbeat", "1s", "--grace", "1s", "--timeout", "2s"]).expect(2);
    slow.expect_stderr(&["heartbeat (1s) and the grace (1s)", "shorter than the timeout (2s)", "raise --timeout"]);
    elect(&["--id", "1", "--timeout", "5"]).expect(2).expect_stderr(&["not a duration such as 500ms"]);
    elect(&["--id", "1", "--restart"]).expect(2).expect_stderr(&["CMD"]);
    elect(&["--id", "1", "--loss", "2"]).expect(2).expect_stderr(&["not a probability", "from 0 to 1"]);
    elect(&["--id", "1", "--no-quorum", "--data-dir", "x"]).expect(2).expect_stderr(&["has no effect"]);
    elect(&["--id", "1", "--no-quorum", "--quorum"]).expect(2);
    let two = elect(&["--id", "1", "--peer", "1=127.0.0.1:1,2=127.0.0.1:2"]).expect(2);
    two.expect_stderr(&["third node, which needs no command", "--quorum", "--no-quorum"]);
    for option in ["--check", "--stop-timeout"] {
        elect(&["--id", "1", option, "1s"]).expect(2).expect_stderr(&["CMD"]);
    }
    elect(&["--id", "1", "--check-interval", "1s", "--", "true"]).expect(2).expect_stderr(&["--check <COMMAND>"]);
    elect(&["--id", "1", "--check", " ", "--", "true"]).expect(2).expect_stderr(&["an empty check"]);
    elect(&["--id", "1", "--listen", "0.0.0.0:0"]).expect(2).expect_stderr(&["--insecure"]);
    for fault_flags in [&["--cut"][..], &["--loss", "0.1"], &["--delay", "1ms"]] {
        let flags = [&["--id", "1", "--listen", "0.0.0.0:0", "--insecure"][..], fault_flags].concat();
        elect(&flags).expect(2).expect_stderr(&[fault_flags[0], "listen on 127.0.0.1"]);
    }
    for nothing in [&["--id", "1", "--"][..], &["--id", "1", "--", ""]] {
        elect(nothing).expect(2).expect_stderr(&["the command after -- is empty", "a variable is not set"]);
    }
    elect(&[]).expect(2).expect_stderr(&["--id"]);
    elect(&["status"]).expect(2).expect_stderr(&["HOST:PORT"]);
    elect(&["--id", "1", "status", "127.0.0.1:1"]).expect(2);
}

#[test]
fn environment_variables_set_options() {
    let mut command = bully_elect();
    command.env("NODE_ID", "x");
    run(command).expect(2).expect_stderr(&["NODE_ID", "'x' is not an ID"]);
    let mut command = bully_elect();
    command.args(["--id", "1"]).env("PEER_IDS", "2=a:1,2=b:2");
    run(command).expect(2).expect_stderr(&["PEER_IDS names 2 twice"]);
    let dir = data_dir();
    let mut command = bully_elect();
    command.args(["--json", "--timeout", "10s", "--quorum"]).current_dir(dir.path());
    command.env("NODE_ID", "3").env("PORT", "0").env("PEER_IDS", "1=127.0.0.1:1,3=127.0.0.1:3,");
    let server = Server::start(command);
    assert_eq!(server.ready["id"], 3);
    let status = send_request(server.addr, "GET", "/status", &[]).expect(200).json();
    assert_eq!((&status["peers"][0]["id"], &status["timeoutMs"]), (&1.into(), &10_000.into()), "{status}");
    assert_eq!(status["peers"].as_array().map(Vec::len), Some(1), "it is not its own peer");
}

#[test]
fn error_message_shows_port_that_is_in_use() {
    let taken = TcpListener::bind("127.0.0.1:0").unwrap();
    let addr = taken.local_addr().unwrap().to_string();
    elect(&["--id", "1", "--listen", &addr]).expect(6).expect_stderr(&["cannot listen on", &addr, "--listen"]);
}

#[test]
fn node_rejects_data_directory_that_is_not_its_own() {
    let dir = data_dir();
    let start = |flags: &[&str]| run(alone_in(dir.path(), &[&["--quorum"][..], flags].concat()));
    let thesis = dir.path().join("thesis");
    fs::create_dir(&thesis).unwrap();
    fs::write(thesis.join("thesis.tex"), "x").unwrap();
    start(&["--data-dir", "thesis"]).expect(6).expect_stderr(&["thesis", "Choose an empty --data-dir"]);
    assert_eq!(fs::read_dir(&thesis).unwrap().count(), 1);
    // The directory belongs to another tool.
    drop(Server::start(node_in(dir.path(), "n1")));
    start(&["--data-dir", "n1"]).expect(6).expect_stderr(&["raft-node"]);
    // The directory belongs to another node.
    let server = Server::start(alone_in(dir.path(), &["--quorum"]));
    server.process.out.event("leader");
    drop(server);
    let mut other = bully_elect();
    other.args(["--id", "8", "--quorum", "--data-dir", "7.bully", "--listen", "127.0.0.1:0"]).current_dir(dir.path());
    run(other).expect(6).expect_stderr(&["7", "--data-dir"]);
    // The directory is a copy.
    let copied = Command::new("cp").args(["-r", "7.bully", "copy"]).current_dir(dir.path()).status().unwrap();
    assert!(copied.success());
    start(&["--data-dir", "copy"]).expect(6).expect_stderr(&["--moved"]);
    // The directory is in use by another process.
    let server = Server::start(alone_in(dir.path(), &["--quorum"]));
    start(&[]).expect(6).expect_stderr(&["7.bully"]);
    drop(server);
}

#[test]
fn term_increases_after_each_restart_in_quorum_mode() {
    let dir = data_dir();
    let mut last = 0;
    for _ in 0..3 {
        let server = Server::start(alone_in(dir.path(), &["--quorum"]));
        let leads = server.process.out.event("leader");
        let term = leads["term"].as_u64().unwrap();
        assert!(term > last && leads["leader"] == 7, "{leads} after {last}");
        last = term;
    }
}

#[test]
fn configured_initial_term_never_lowers_stored_term() {
    let dir = data_dir();
    // A new node waits for all its peers to confirm that they are new too. Peer 1 never runs, so this node never starts an election.
    let elsewhere = data_dir();
    let peer = format!("1=127.0.0.1:{}", crate::common::cluster::reserve_port());
    let start_without_peer = |flags: &[&str]| {
        Server::start(alone_in(elsewhere.path(), &[&["--quorum", "--peer", &peer][..], flags].concat()))
    };
    for flags in [&["--first-term", "41"][..], &[]] {
        let mut server = start_without_peer(flags);
        let status = send_request(server.addr, "GET", "/status", &[]).expect(200).json();
        assert_eq!((&status["term"], &status["leaderId"]), (&41.into(), &Value::Null), "{status}");
        let health = send_request(server.addr, "GET", "/health", &[]).expect(503).json();
        assert!(health["status"].as_str().unwrap().contains("new, empty data directory"), "it still waits: {health}");
        assert_eq!(server.stop().code(), Some(0));
    }
    for (first, expected) in [("41", 42), ("7", 43), ("0", 44)] {
        let server = Server::start(alone_in(dir.path(), &["--quorum", "--first-term", first]));
        assert_eq!(server.process.out.event("leader")["term"], expected);
    }
    elect(&["--id", "1", "--first-term", "1", "--no-quorum"]).expect(2).expect_stderr(&["--no-quorum"]);
}

#[test]
fn http_endpoints_respond_as_documented() {
    let (node, _dir) = alone();
    let status = send_request(node.addr, "GET", "/status", &[]).expect(200).json();
    let shown = ["nodeId", "role", "term", "leaderId", "peers", "health"].map(|name| status[name].clone());
    assert_eq!(Value::from(shown.to_vec()), serde_json::json!([7, "leader", 1, 7, [], "ok"]));
    assert_eq!(send_request(node.addr, "GET", "/leader", &[]).expect(200).json()["leaderId"], 7);
    for path in ["/health", "/readyz", "/livez"] {
        assert_eq!(send_request(node.addr, "GET", path, &[]).expect(200).json()["status"], "ok");
    }
    let metrics = send_request(node.addr, "GET", "/metrics", &[]).expect(200);
    assert!(metrics.header("content-type").unwrap().contains("openmetrics"));
    for line in ["netbelt_bully_term 1", "netbelt_bully_is_leader 1", "netbelt_bully_role{role=\"leader\"} 1", "# EOF"]
    {
        assert!(metrics.text().lines().any(|found| found == line), "{line}: {}", metrics.text());
    }
    send_request(node.addr, "GET", "/nothing", &[]).expect(404);
    send_request(node.addr, "POST", "/cut", &[]).expect(404); // the node was started without --cut
    for path in ["/status", "/leader", "/health", "/livez", "/readyz", "/metrics", "/peer"] {
        let refused = send_request(node.addr, "DELETE", path, &[]).expect(405);
        assert_eq!(refused.header("allow"), Some("GET, HEAD"));
    }
    // The node rejects cross-origin requests from browsers. A node that listens on loopback also rejects an unknown `Host` header.
    for path in ["/status", "/leader", "/nothing"] {
        send_request(node.addr, "GET", path, &["sec-fetch-site: cross-site"]).expect(403);
        send_request(node.addr, "GET", path, &["origin: http://evil.example"]).expect(403);
        as_host(node.addr, path, "evil.example").expect(421);
    }
    as_host(node.addr, "/status", "7").expect(200); // the node's own ID is a valid host name
}

#[test]
fn incompatible_peer_handshake_is_rejected_with_reason() {
    let electors = Electors::of(2, &TIMES).with_flag("--no-quorum").started();
    electors.wait_for(2);
    let addr = electors.addr(1);
    let dial = |headers: &[&str]| send_request(addr, "GET", "/peer", &[&["connection: upgrade"], headers].concat());
    let other = dial(&["upgrade: netbelt-raft/2"]).expect(426);
    assert!(
        other.error().contains("speaks netbelt-bully/1 with its peers") && other.error().contains("netbelt-raft/2")
    );
    let newer = dial(&["upgrade: netbelt-bully/9", "netbelt-version: 7.0.0", "netbelt-format: 2"]).expect(426);
    assert!(newer.error().contains("netbelt 7.0.0, which speaks netbelt-bully/9"), "{newer:?}");
    let is_it = "upgrade: netbelt-bully/1";
    dial(&[is_it]).expect(400);
    dial(&[is_it, "netbelt-from: 2", "netbelt-to: 2"]).expect(421);
    dial(&[is_it, "netbelt-from: 2", "netbelt-to: 1"]).expect(400);
    let peer_headers = [is_it, "netbelt-to: 1", "netbelt-boot: 00000000000000aa"];
    let strange = dial(&[&peer_headers[..], &["netbelt-from: 02", "netbelt-settings: x"]].concat()).expect(409);
    assert!(strange.error().contains("02 is none of the peers of 1"), "{strange:?}");
    let differs = dial(&[&peer_headers[..], &["netbelt-from: 2", "netbelt-settings: nodes=1,2"]].concat()).expect(409);
    assert!(differs.error().contains("rule is highest here and unknown there"), "{differs:?}");
    // Connect a `raft-node` to the `bully-elect` cluster. The `raft-node` must log its rejection, and the cluster must keep its leader.
    let dir = data_dir();
    let mut raft = node_in(dir.path(), "2");
    raft.args(["--peer", &format!("1={addr}")]);
    let raft = Server::start(raft);
    raft.process.err.line_with("speaks netbelt-bully/1 with its peers");
    electors.wait_for(2);
}

#[test]
fn status_subcommand_prints_one_row_per_node() {
    let (node, _dir) = alone();
    let addr = node.addr.to_string();
    let unreachable_addr = "127.0.0.1:1";
    let table = elect(&["status", unreachable_addr, &addr]).expect(0).stdout;
    let rows: Vec<_> = table.lines().collect();
    assert!(rows.len() == 4 && rows[0].starts_with("NODE"), "{table}");
    assert!(
        rows[1].starts_with("-      127.0.0.1:1 ") && rows[1].contains("unreachable"),
        "in the order asked for: {table}"
    );
    assert!(rows[3].starts_with("127.0.0.1:1: "), "and why: {table}");
    let words: Vec<_> = rows[2].split_whitespace().collect();
    assert_eq!(words, ["7", &addr, "leader", "1", "7", "-", "ok"]);
    let lines = elect(&["status", "--json", &addr, unreachable_addr]).expect(0).stdout;
    let lines: Vec<Value> = lines.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    assert_eq!(
        (&lines[0]["nodeId"], &lines[0]["addr"], &lines[1]["role"]),
        (&7.into(), &addr.into(), &"unreachable".into())
    );
    let keys = |line: &Value| line.as_object().unwrap().keys().cloned().collect::<std::collections::BTreeSet<_>>();
    assert_eq!(keys(&lines[0]), keys(&lines[1]), "{lines:?}");
    elect(&["status", unreachable_addr]).expect(3).expect_stderr(&["no node answers"]);
    let none = elect(&["status", "--json", unreachable_addr]).expect(3).expect_stderr(&["no node answers"]);
    let only: Value = serde_json::from_str(&none.stdout).expect("a line a node, and no other");
    assert_eq!((&only["leaderId"], &only["addr"]), (&Value::Null, &unreachable_addr.into()));
    let dir = data_dir();
    let raft = Server::start(node_in(dir.path(), "n1"));
    let other = elect(&["status", &raft.addr.to_string()]).expect(3).stdout;
    assert!(other.contains("is not a node of bully-elect"), "{other}");
}

#[test]
fn wait_subcommand_prints_elected_leader() {
    let (node, _dir) = alone();
    let addr = node.addr.to_string();
    assert_eq!(elect(&["wait", &addr, "--leader", "7"]).expect(0).stdout, "7\n");
    assert_eq!(
        elect(&["wait", &addr, "--json"]).expect(0).json(),
        serde_json::json!({ "leader": 7, "term": 1, "leaderId": 7 })
    );
    let other = elect(&["wait", &addr, "--leader", "8", "--timeout", "3s"]).expect(124);
    other.expect_stderr(&["did not report node 8 as the leader within 3s", "its leader is node 7"]);
    elect(&["wait", "127.0.0.1:1", "--timeout", "200ms"]).expect(124).expect_stderr(&["127.0.0.1:1"]);
    elect(&["wait", &addr, "--leader", "x"]).expect(2).expect_stderr(&["'x' is not an ID"]);
}

#[test]
fn both_nodes_become_leader_if_no_message_arrives_in_time() {
    // The delay exceeds the timeout, so each node considers the other dead before a message arrives.
    for fault_flags in [["--loss", "1"], ["--delay", "10m"]] {
        let electors = Electors::of(2, &[&TIMES[..], &fault_flags].concat()).with_flag("--no-quorum").started();
        for id in electors.ids() {
            eventually(&format!("{id} to lead, {fault_flags:?}"), || {
                let status = electors.status(id).map_err(|error| error.to_string())?;
                if status["role"] == "leader" { Ok(()) } else { Err(status.to_string()) }
            });
        }
        for id in electors.ids() {
            assert_eq!(electors.status(id).unwrap()["role"], "leader", "{fault_flags:?}: both at once");
        }
    }
}

#[test]
fn leader_is_elected_despite_loss_and_delay() {
    let electors = Electors::of(3, &[&TIMES[..], &["--loss", "0.2", "--delay", "20ms"]].concat()).started();
    eventually("3 to lead for a moment", || {
        let status = electors.status(1).map_err(|error| error.to_string())?;
        if status["leaderId"] == 3 { Ok(()) } else { Err(status.to_string()) }
    });
}

#[test]
fn node_writes_ready_file_at_startup() {
    let dir = data_dir();
    let file = dir.path().join("ready");
    let mut server = Server::start(alone_in(dir.path(), &["--ready-file", file.to_str().unwrap()]));
    let written: Value = serde_json::from_str(&fs::read_to_string(&file).unwrap()).unwrap();
    assert_eq!(written, server.ready);
    assert_eq!((&written["tool"], &written["id"]), (&"bully-elect".into(), &7.into()));
    assert_eq!(server.stop().code(), Some(0));
}
