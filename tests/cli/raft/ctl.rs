//! Tests of `raft-ctl`, mostly against a single-node cluster.

use std::process::Command;

use serde_json::{Value, json};

use crate::common::cluster::Cluster;
use crate::common::http::{self, Http};
use crate::common::system::has_linux_kernel;
use crate::common::{Process, ProcessResult, TestNode, data_dir, eventually, has, node_in, raft_ctl, run, run_with};

/// A single-node cluster, with helpers that run `raft-ctl` against it.
pub(super) struct Fixture {
    pub(super) node: TestNode,
    dir: tempfile::TempDir,
}

impl Fixture {
    pub(super) fn new() -> Self {
        let dir = data_dir();
        Self { node: TestNode::alone(dir.path()), dir }
    }

    pub(super) fn command(&self, arguments: &[&str]) -> Command {
        let mut command = raft_ctl();
        command.env("RAFT_NODES", self.node.addr.to_string()).env("XDG_STATE_HOME", self.dir.path().join("state"));
        command.args(arguments);
        command
    }

    pub(super) fn ctl(&self, arguments: &[&str]) -> ProcessResult {
        run(self.command(arguments))
    }

    /// Runs `raft-ctl`, asserts that it succeeds with an empty stderr, and returns its stdout.
    #[track_caller]
    pub(super) fn prints(&self, arguments: &[&str]) -> String {
        let result = self.ctl(arguments).expect(0);
        assert_eq!(result.stderr, "");
        result.stdout
    }
}

#[track_caller]
pub(super) fn wait_until(condition: impl Fn() -> bool) {
    eventually("it", || if condition() { Ok(()) } else { Err("not yet") });
}

#[test]
fn key_can_be_set_read_changed_and_deleted() {
    let fixture = Fixture::new();
    assert_eq!(fixture.prints(&["set", "colour", "green"]), "ok, version 1\n");
    assert_eq!(fixture.prints(&["get", "colour"]), "green\n");
    assert_eq!(fixture.prints(&["get", "colour", "--stale"]), "green\n");
    assert_eq!(fixture.prints(&["cas", "colour", "green", "blue"]), "ok, version 2\n");
    assert_eq!(fixture.prints(&["set", "colour", "red", "--if-version", "2"]), "ok, version 3\n");
    assert_eq!(fixture.prints(&["set", "shape", "round", "--if-absent"]), "ok, version 4\n");
    assert_eq!(fixture.prints(&["list"]), "colour\tred\nshape\tround\n");
    assert_eq!(fixture.prints(&["del", "colour"]), "deleted colour\n");
    assert_eq!(fixture.prints(&["list", "--keys"]), "shape\n");
    assert_eq!(fixture.prints(&["set", "empty", ""]), "ok, version 6\n");
    assert_eq!(fixture.prints(&["get", "empty"]), "\n");
}

#[test]
fn exit_code_is_1_if_key_is_missing() {
    let fixture = Fixture::new();
    for arguments in [&["get", "k"][..], &["get", "k", "--stale"], &["del", "k"]] {
        let result = fixture.ctl(arguments).expect(1).expect_stderr(&["key not found: k"]);
        assert_eq!(result.stdout, "");
    }
    let event = fixture.ctl(&["--json", "get", "k"]).expect(1).json();
    assert_eq!(event, json!({ "event": "error", "kind": "no", "message": "key not found: k", "code": "not_found" }));
}

#[test]
fn negative_results_have_different_codes() {
    let fixture = Fixture::new();
    fixture.prints(&["set", "k", "1"]);
    let holder = Process::start(fixture.command(&["lock", "held", "--json"]));
    holder.out.event("acquired");
    for (line, code) in [
        ("del other", "not_found"),
        ("cas k 2 3", "condition_failed"),
        ("cas other 2 3", "condition_failed"),
        ("set k 2 --if-absent", "condition_failed"),
        ("set k 2 --lease 12345", "no_lease"),
        ("lease show 12345", "no_lease"),
        ("lock held --no-wait", "locked"),
        ("members remove n9", "not_found"),
    ] {
        let arguments: Vec<_> = ["--json"].into_iter().chain(line.split(' ')).collect();
        let event = fixture.ctl(&arguments).expect(1).json();
        assert_eq!([&event["kind"], &event["code"]], ["no", code], "{line}");
    }
}

#[test]
fn failed_conditional_write_prints_current_value() {
    let fixture = Fixture::new();
    fixture.ctl(&["cas", "k", "old", "new"]).expect(1).expect_stderr(&["k does not exist"]);
    fixture.ctl(&["set", "k", "v", "--if-version", "1"]).expect(1).expect_stderr(&["k does not exist"]);
    fixture.prints(&["set", "k", "current"]);
    for arguments in [
        &["cas", "k", "old", "new"][..],
        &["set", "k", "new", "--if-absent"],
        &["set", "k", "new", "--if-version", "9"],
        &["del", "k", "--if-version", "9"],
    ] {
        fixture.ctl(arguments).expect(1).expect_stderr(&["condition failed", "k is 'current' at version 1"]);
    }
    assert_eq!(fixture.prints(&["get", "k"]), "current\n");
}

#[test]
fn json_output_has_one_object_per_line() {
    let fixture = Fixture::new();
    let json = |arguments: &[&str]| fixture.ctl(&[&["--json"], arguments].concat()).expect(0).json();
    assert_eq!(json(&["set", "k", "v"]), json!({ "key": "k", "value": "v", "version": 1 }));
    assert_eq!(json(&["get", "k"]), json!({ "key": "k", "value": "v", "version": 1 }));
    assert_eq!(json(&["list"]), json!({ "key": "k", "value": "v", "version": 1 }));
    assert_eq!(json(&["list", "--keys"]), json!({ "key": "k", "version": 1 }));
    assert_eq!(json(&["del", "k"]), json!({ "key": "k", "deleted": true }));
    assert_eq!(json(&["leader"]), json!({ "leader": "n1", "leaderId": "n1", "addr": fixture.node.addr.to_string() }));
    let status = json(&["status"]);
    for (field, value) in [("nodeId", json!("n1")), ("state", json!("leader")), ("health", json!("ok"))] {
        assert_eq!(status[field], value, "{status}");
    }
    assert_eq!(status["addr"], fixture.node.addr.to_string());
}

#[test]
fn name_of_current_leader_is_printed() {
    let fixture = Fixture::new();
    fixture.node.wait_for_disk();
    assert_eq!(fixture.prints(&["leader"]), "n1\n");
    let table = fixture.prints(&["status"]);
    let rows: Vec<Vec<_>> = table.lines().map(|line| line.split_whitespace().collect()).collect();
    assert_eq!(rows[0][..3], ["NODE", "ADDRESS", "STATE"]);
    assert_eq!(rows[1][..3], ["n1", &fixture.node.addr.to_string(), "leader"]);
    assert_eq!((rows.len(), rows[1].last()), (2, Some(&"ok")));
}

#[test]
fn keys_with_special_characters_round_trip() {
    let fixture = Fixture::new();
    let keys = [
        "a/b/c",
        "a b",
        " ",
        "100%",
        "%2F",
        "a%20b",
        "?x=1&y=2#z",
        "über/straße",
        "日本",
        "\"quoted\"",
        "a+b",
        "..",
        "tab\tnew\nline",
    ];
    for (number, key) in keys.iter().enumerate() {
        fixture.prints(&["set", key, &format!("value {number}")]);
    }
    for (number, key) in keys.iter().enumerate() {
        assert_eq!(fixture.prints(&["get", key]), format!("value {number}\n"), "{key:?}");
        let listed = fixture.ctl(&["--json", "list", key, "--limit", "1"]).expect(0).json();
        assert_eq!(listed["key"], *key);
    }
    for key in keys {
        assert_eq!(
            fixture.prints(&["del", key]),
            format!("deleted {}\n", key.replace('\t', "\\t").replace('\n', "\\n"))
        );
    }
    let long = "k".repeat(1024);
    fixture.prints(&["set", &long, "v"]);
    assert_eq!(fixture.prints(&["get", &long]), "v\n");
}

#[test]
fn value_from_stdin_is_stored_unchanged() {
    let fixture = Fixture::new();
    let text = "two\nlines, 日本 and no newline at the end";
    run_with(fixture.command(&["set", "k", "-"]), text).expect(0);
    assert_eq!(fixture.prints(&["get", "k"]), format!("{text}\n"));
    run_with(fixture.command(&["cas", "k", text, "-"]), "new").expect(0);
    assert_eq!(fixture.prints(&["get", "k"]), "new\n");
    let too_large = ["a value has at most 1048576 bytes (1 MiB), and stdin has 2000000"];
    run_with(fixture.command(&["set", "k", "-"]), "v".repeat(2_000_000)).expect(5).expect_stderr(&too_large);
    run_with(fixture.command(&["set", "k", "-"]), vec![b'x'; 1 << 20]).expect(0);
    run_with(fixture.command(&["set", "k", "-"]), vec![b'x'; (1 << 20) + 1])
        .expect(5)
        .expect_stderr(&["1048576 bytes"]);
    assert_eq!(fixture.prints(&["get", "k"]).len(), (1 << 20) + 1);
}

#[test]
fn key_of_invalid_length_is_usage_error() {
    let fixture = Fixture::new();
    fixture.ctl(&["set", "", "v"]).expect(2).expect_stderr(&["1 to 1024 bytes"]);
    fixture.ctl(&["get", &"k".repeat(1025)]).expect(2).expect_stderr(&["1 to 1024 bytes"]);
}

#[test]
fn negative_number_is_parsed_as_value_not_flag() {
    let fixture = Fixture::new();
    fixture.prints(&["set", "temperature", "-5"]);
    assert_eq!(fixture.prints(&["get", "temperature"]), "-5\n");
}

#[test]
fn json_error_says_why_cluster_is_unavailable() {
    for arguments in
        [&["get", "k"][..], &["set", "k", "v"], &["del", "k"], &["list"], &["status"], &["leader"], &["bench"]]
    {
        let mut command = raft_ctl();
        command.args(["--json", "--nodes", "127.0.0.1:1"]).args(arguments);
        let result = run(command).expect(3);
        let last: Value = serde_json::from_str(result.stdout.lines().last().unwrap()).unwrap();
        assert_eq!(last["kind"], "unreachable", "{arguments:?}: {last}");
    }
    let dir = data_dir();
    let mut command = node_in(dir.path(), "n1");
    command.args(["--peer", "n2=127.0.0.1:1", "--peers-have-no-data"]);
    let node = TestNode::start(command);
    node.wait_for_disk();
    for arguments in [&["get", "k"][..], &["set", "k", "v"], &["leader"], &["bench"]] {
        let mut command = raft_ctl();
        command.args(["--json", "--timeout", "1s", "--nodes", &node.addr.to_string()]).args(arguments);
        let event = run(command).expect(3).expect_stderr(&["no leader"]).json();
        assert_eq!(event["kind"], "no_leader", "{arguments:?}: {event}");
    }
    let mut command = raft_ctl();
    command.args(["--nodes", &node.addr.to_string(), "status"]);
    let table = run(command).expect(0).stdout;
    assert!(table.contains("no leader") && table.contains("down"), "{table}");
}

#[test]
fn error_gives_hint_if_no_node_is_reachable() {
    for arguments in [&["get", "k"][..], &["set", "k", "v"], &["list"], &["status"], &["leader"], &["bench"]] {
        let mut command = raft_ctl();
        command.args(["--nodes", "127.0.0.1:1"]).args(arguments);
        run(command).expect(3).expect_stderr(&["--nodes"]);
    }
}

#[test]
fn member_list_is_not_read_from_node_outside_cluster() {
    let fixture = Fixture::new();
    let dir = data_dir();
    let mut command = node_in(dir.path(), "n4");
    command.args(["--join", "127.0.0.1:1"]);
    let outside = TestNode::start(command);
    let outside = outside.addr.to_string();
    let result =
        fixture.ctl(&["--nodes", &outside, "members"]).expect(3).expect_stderr(&["n4 is not in a cluster", "--nodes"]);
    assert_eq!(result.stdout, "");
    let event = fixture.ctl(&["--nodes", &outside, "members", "--json"]).expect(3).json();
    assert_eq!(event["kind"], "no_leader", "{event}");
    fixture.ctl(&["--nodes", &outside, "members", "--stale"]).expect(3).expect_stderr(&["knows no members", "--nodes"]);
    let nodes = format!("{outside},{}", fixture.node.addr);
    let table = fixture.prints(&["--nodes", &nodes, "members"]);
    assert_eq!(table.lines().nth(1).unwrap().split_whitespace().next(), Some("n1"), "{table}");
    assert_eq!(fixture.prints(&["members", "--stale"]), table);
}

#[test]
fn adding_member_prints_its_start_command() {
    let fixture = Fixture::new();
    let at = fixture.node.addr.to_string();
    let start = format!("raft-node --id n2 --listen 127.0.0.1:1 --join {at}");
    for expected in ["added n2 at 127.0.0.1:1\n", "n2 is a member, at 127.0.0.1:1\n"] {
        let result = fixture.ctl(&["members", "add", "n2=127.0.0.1:1"]).expect(0).expect_stderr(&[&start]);
        assert_eq!(result.stdout, expected);
    }
    let result = fixture.ctl(&["members", "add", "n2=127.0.0.1:1", "--quiet"]).expect(0);
    assert_eq!(result.stderr, "");
    fixture.ctl(&["members", "add", "n3=127.0.0.1:1"]).expect(5).expect_stderr(&["127.0.0.1:1 is the address of n2"]);
    fixture.ctl(&["members", "remove", "n9"]).expect(1).expect_stderr(&["not a member"]);
}

#[test]
fn unreachable_node_is_skipped() {
    let fixture = Fixture::new();
    let nodes = format!("127.0.0.1:1,{}", fixture.node.addr);
    fixture.prints(&["--nodes", &nodes, "set", "k", "v"]);
    assert_eq!(fixture.prints(&["--nodes", &nodes, "get", "k"]), "v\n");
    assert_eq!(fixture.prints(&["--nodes", &nodes, "leader"]), "n1\n");
}

/// Starts a server that reads one request and disconnects without responding. The thread returns the request in lower case.
fn start_disconnecting_server() -> (std::net::SocketAddr, std::thread::JoinHandle<String>) {
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let addr = listener.local_addr().unwrap();
    let thread = std::thread::spawn(move || {
        let (mut stream, _) = listener.accept().unwrap();
        let mut head = String::new();
        while !head.contains("\r\n\r\n") {
            let mut bytes = [0; 1024];
            let count = std::io::Read::read(&mut stream, &mut bytes).unwrap();
            assert_ne!(count, 0, "{head}");
            head.push_str(std::str::from_utf8(&bytes[..count]).unwrap());
        }
        head.to_lowercase()
    });
    (addr, thread)
}

#[test]
fn write_is_retried_on_next_node_with_idempotency_key() {
    let fixture = Fixture::new();
    fixture.prints(&["set", "before", "0"]); // the first write registers the client name for later idempotency keys
    let (addr, thread) = start_disconnecting_server();
    let nodes = format!("{addr},{}", fixture.node.addr);
    assert_eq!(fixture.prints(&["--nodes", &nodes, "set", "a", "1"]), "ok, version 2\n");
    assert!(thread.join().unwrap().contains("idempotency-key: raft-ctl-"));
    let (addr, _) = start_disconnecting_server();
    let result = fixture.ctl(&["--nodes", &addr.to_string(), "set", "a", "1"]).expect(124);
    assert!(result.stderr.contains("may or may not"), "{result:?}");
    let (addr, _) = start_disconnecting_server();
    let dead = format!("{addr},127.0.0.1:1");
    fixture.ctl(&["--nodes", &dead, "set", "a", "1"]).expect(124); // the first node may have applied the write
}

/// Starts a fake node with no keys. The node disconnects on the first write request, and rejects all later writes with 503.
fn start_failing_node() -> std::net::SocketAddr {
    use std::io::{Read, Write};
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let addr = listener.local_addr().unwrap();
    std::thread::spawn(move || {
        let mut lost = false;
        for mut stream in listener.incoming().map_while(Result::ok) {
            let mut request = String::new();
            let mut bytes = [0; 4096];
            while !request.contains("\r\n\r\n") {
                match stream.read(&mut bytes) {
                    Ok(count @ 1..) => request += &String::from_utf8_lossy(&bytes[..count]),
                    Ok(0) | Err(_) => break,
                }
            }
            let (status, body) = match (request.starts_with("GET "), lost) {
                (true, _) => ("200 OK", r#"{"items":[],"more":false,"next":null}"#),
                (false, false) => {
                    lost = true;
                    continue;
                }
                (false, true) => ("503 Service Unavailable", r#"{"error":"no leader"}"#),
            };
            let length = body.len();
            let _ = write!(stream, "HTTP/1.1 {status}\r\nconnection: close\r\ncontent-length: {length}\r\n\r\n{body}");
        }
    });
    addr
}

#[test]
fn write_outcome_stays_unknown_if_retry_is_rejected() {
    let fixture = Fixture::new();
    fixture.prints(&["set", "k", "v"]);
    let backup = fixture.dir.path().join("a.backup").to_str().unwrap().to_owned();
    fixture.ctl(&["snapshot", "--out", &backup]).expect(0);
    let rows: [&[&str]; 8] = [
        &["set", "a", "1"],
        &["cas", "a", "1", "2"],
        &["del", "a"],
        &["members", "add", "n2=127.0.0.1:1"],
        &["members", "remove", "n2"],
        &["transfer", "n2"],
        &["snapshot"],
        &["restore", &backup],
    ];
    for row in rows {
        let addr = start_failing_node().to_string();
        // List the address twice, to simulate a node that restarted or lost its leader between two attempts.
        let nodes = format!("{addr},{addr}");
        let result = fixture.ctl(&[&["--nodes", nodes.as_str(), "--timeout", "2s"][..], row].concat()).expect(124);
        assert!(result.stderr.contains("may or may not"), "{row:?}: {result:?}");
        assert!(!result.stderr.contains("nothing was done"), "{row:?}: {result:?}");
    }
}

#[test]
fn error_says_nothing_was_written_if_there_is_no_leader() {
    let dir = data_dir();
    let mut command = node_in(dir.path(), "n1");
    command.args(["--peer", "n2=127.0.0.1:1"]);
    let node = TestNode::start(command);
    node.wait_for_disk();
    for row in [&["set", "a", "1"][..], &["cas", "a", "1", "2"], &["del", "a"]] {
        let mut command = raft_ctl();
        command.args(["--nodes", &node.addr.to_string(), "--timeout", "1s"]).args(row);
        run(command).expect(3).expect_stderr(&["no leader", "nothing was done"]);
    }
}

#[test]
fn consecutive_runs_share_one_client_session() {
    let fixture = Fixture::new();
    let names = || {
        let metrics = fixture.node.get("/metrics").text();
        let line = metrics.lines().find_map(|line| line.strip_prefix("netbelt_raft_sessions "));
        line.unwrap().parse::<u64>().unwrap()
    };
    for value in ["1", "2", "3", "4"] {
        fixture.prints(&["set", "k", value]);
        fixture.prints(&["set", "k", value]); // an identical command counts as a separate write
    }
    assert_eq!((names(), fixture.prints(&["--json", "get", "k"]).contains(r#""version":8"#)), (1, true));
    // Simulate a concurrent `raft-ctl` by locking the file that stores the client name.
    let name_file = std::fs::File::open(fixture.dir.path().join("state/netbelt/raft-ctl/0")).unwrap();
    name_file.lock().unwrap();
    fixture.prints(&["set", "k", "5"]);
    fixture.prints(&["del", "k"]);
    assert_eq!(names(), 2);
    name_file.unlock().unwrap();
    // `raft-ctl` uses a new client name if the state directory is not writable or the stored state is corrupt.
    for state in ["/dev/null/state".into(), crate::common::system::proc("self")] {
        let mut command = fixture.command(&["set", "k", "6"]);
        command.env("XDG_STATE_HOME", state);
        assert_eq!(run(command).expect(0).stderr, "");
    }
    assert_eq!(names(), 4);
    for number in 0..2 {
        std::fs::write(fixture.dir.path().join(format!("state/netbelt/raft-ctl/{number}")), "\0\0\0").unwrap();
    }
    fixture.prints(&["set", "k", "7"]);
    fixture.prints(&["set", "k", "8"]);
    assert_eq!(names(), 5);
}

#[test]
#[ignore = "slow"]
fn retried_write_is_rejected_after_its_session_was_evicted() {
    let fixture = Fixture::new();
    let named = |name: &str, body: &str| {
        let mut connection = Http::connect(fixture.node.addr).unwrap();
        connection.request("POST", "/kv", &[&format!("idempotency-key: {name}")], body.as_bytes()).unwrap()
    };
    let old = http::set_body("k", "old");
    named("forgotten:1", &old).expect(200);
    fixture.prints(&["set", "k", "raft-ctl was here"]);
    std::thread::scope(|scope| {
        for share in 0..50 {
            let mut connection = Http::connect(fixture.node.addr).unwrap();
            scope.spawn(move || {
                for number in 0..200 {
                    let name = format!("idempotency-key: other-{share}-{number}:1");
                    let body = http::set_body("other", "v");
                    connection.request("POST", "/kv", &[&name], body.as_bytes()).unwrap().expect(200);
                }
            });
        }
    });
    fixture.node.set("k", "new");
    let refused = named("forgotten:1", &old).expect(409).error();
    assert!(
        refused.contains("forgotten") && refused.contains("does not know") && refused.contains("new name"),
        "{refused}"
    );
    assert_eq!(fixture.prints(&["get", "k"]), "new\n");
    // The node has also evicted the session of `raft-ctl`, so `raft-ctl` starts a new session.
    fixture.prints(&["set", "k", "newer"]);
    assert_eq!(fixture.prints(&["get", "k"]), "newer\n");
    // The node rejects an unknown client whose session began long ago (`since=1`), because that session may have been evicted.
    named("never heard of;since=1:1", &old).expect(409);
    assert_eq!(fixture.prints(&["get", "k"]), "newer\n");
    let version = fixture.node.get("/status").json()["version"].clone();
    named(&format!("since now;since={version}:1"), &http::set_body("k", "newest")).expect(200);
}

/// Returns a command that runs `raft-ctl` on a pseudo-terminal, using `script`.
fn on_a_terminal(fixture: &Fixture, arguments: &[&str]) -> Command {
    let words = arguments.iter().map(|word| format!("'{word}'")).collect::<Vec<_>>().join(" ");
    let mut command = Command::new("script");
    let line = format!("'{}' {words}", env!("CARGO_BIN_EXE_raft-ctl"));
    command.args(["--quiet", "--return", "--command", &line, "/dev/null"]);
    command.env("RAFT_NODES", fixture.node.addr.to_string()).env("TERM", "xterm").env("SHELL", "/bin/sh");
    command
}

#[test]
fn control_characters_are_escaped_in_output() {
    if !has(&["script"]) {
        return;
    }
    let fixture = Fixture::new();
    let key = "user/\x1b[2J\n7";
    let value = "two\nlines\t\x1b]0;title\x07\\ \u{9b}é";
    let shown_key = r"user/\x1b[2J\n7";
    let shown = r"two\nlines\t\x1b]0;title\x07\\ \u{9b}é";
    let mut watch = Process::start(fixture.command(&["watch", "--after", "0", "--count", "2"]));
    fixture.prints(&["set", key, value]);
    assert_eq!(fixture.prints(&["list"]), format!("{shown_key}\t{shown}\n"));
    assert_eq!(fixture.prints(&["list", "--keys"]), format!("{shown_key}\n"));
    assert_eq!(fixture.prints(&["get", key]), format!("{value}\n"), "a pipe gets every byte");
    assert_eq!(fixture.ctl(&["--json", "list"]).json()["value"], value, "JSON has its own escapes");
    if has_linux_kernel("script --command") {
        let on_screen = run(on_a_terminal(&fixture, &["get", key])).expect(0).stdout;
        assert_eq!(on_screen, "two\r\nlines\t\\x1b]0;title\\x07\\ \\u{9b}é\r\n", "lines stay lines");
    }
    let failed = fixture.ctl(&["cas", key, "old", "new"]).expect(1);
    assert!(failed.expect_stderr(&[shown_key, shown]).stderr.matches('\n').count() == 1);
    assert_eq!(fixture.prints(&["del", key]), format!("deleted {shown_key}\n"));
    for arguments in [["get", key], ["del", key]] {
        assert_eq!(fixture.ctl(&arguments).expect(1).stderr, format!("raft-ctl: key not found: {shown_key}\n"));
    }
    assert_eq!(watch.wait_for_exit().code(), Some(0));
    assert_eq!(watch.out.text(), format!("1\tset\t{shown_key}\t{shown}\n2\tdelete\t{shown_key}\n"));
}

#[test]
fn live_status_keeps_updating_after_node_crashes() {
    let mut fixture = Fixture::new();
    let mut text = Process::start(fixture.command(&["status", "--watch", "--interval", "20ms"]));
    let mut json = Process::start(fixture.command(&["--json", "status", "--watch", "--interval", "20ms"]));
    json.out.line_with(r#""state":"leader""#);
    text.out.line_with("leader");
    fixture.node.process.kill();
    json.out.line_with(r#""state":"unreachable""#);
    text.out.line_with("down");
    json.signal("INT");
    text.signal("INT");
    assert_eq!((json.wait_for_exit().code(), text.wait_for_exit().code()), (Some(130), Some(130)));
    assert_eq!((json.err.text(), text.err.text()), (String::new(), String::new()));
    let events = json.out.events();
    let (summary, rounds) = events.split_last().unwrap();
    assert_eq!((&summary["event"], &summary["interrupted"]), (&json!("summary"), &json!(true)));
    assert_eq!(summary["rounds"], rounds.len());
    assert!(rounds.iter().all(|round| round["event"] == "status" && round["ts"].is_string()), "{events:?}");
    let lines = text.out.text();
    assert_eq!(lines.matches("HEALTH").count(), 1, "{lines}");
    assert!(lines.lines().skip(1).all(|line| line.starts_with("20") && line.contains("Z  ")), "{lines}");
    for wrong in [&["status", "--interval", "1s"][..], &["status", "--watch", "--interval", "0s"]] {
        fixture.ctl(wrong).expect(2);
    }
}

#[test]
fn live_status_table_is_redrawn_on_terminal() {
    if !has_linux_kernel("script --command") || !has(&["script"]) {
        return;
    }
    let fixture = Fixture::new();
    let screen = Process::start(on_a_terminal(&fixture, &["status", "--watch", "--interval", "20ms"]));
    eventually("three drawings", || {
        let text = screen.out.text();
        let drawn = text.matches("\x1b[H\x1b[J").count();
        if drawn >= 3 && text.matches("HEALTH").count() >= 3 { Ok(()) } else { Err(text) }
    });
}

#[test]
fn status_lists_a_node_with_two_names_once() {
    let cluster = Cluster::of_three();
    cluster.leader();
    let names: Vec<_> = cluster.addrs().iter().map(|addr| format!("localhost:{}", addr.port())).collect();
    let mut command = raft_ctl();
    command.args(["status", "--json", "--nodes", &names.join(",")]);
    let stdout = run(command).expect(0).stdout;
    assert!(stdout.lines().count() == 3 && names.iter().all(|name| stdout.contains(name)), "{stdout}");
}

#[test]
fn status_subcommand_times_out_quickly_if_node_is_paused() {
    let cluster = Cluster::of_three();
    let paused = (cluster.leader() + 1) % 3;
    let stopped = Paused::new(cluster.node(paused));
    let addr = cluster.addr(paused).to_string();
    for nodes in [addr.clone(), format!("{addr},{}", cluster.addr((paused + 1) % 3))] {
        let mut command = raft_ctl();
        command.args(["status", "--nodes", &nodes]);
        let result = run(command);
        if nodes == addr {
            result.expect(3).expect_stderr(&["no node answers"]);
            continue;
        }
        let table = result.expect(0).stdout;
        let row = table.lines().find(|line| line.contains(&addr)).unwrap_or_else(|| panic!("{table}"));
        assert!(row.starts_with(&Cluster::id(paused)) && row.contains("no answer"), "{table}");
        assert!(row.contains("did not answer within 1s"), "{table}");
        assert_eq!(table.lines().filter(|line| line.ends_with("  ok")).count(), 2, "{table}");
    }
    drop(stopped);
}

/// Pauses a node with SIGSTOP, and resumes the node on drop.
struct Paused(u32);

impl Paused {
    fn new(node: &TestNode) -> Self {
        node.process.signal("STOP");
        Self(node.process.pid())
    }
}

impl Drop for Paused {
    fn drop(&mut self) {
        crate::common::signal(self.0, "CONT");
    }
}

#[test]
fn status_subcommand_warns_about_disconnected_member() {
    let dir = data_dir();
    let mut command = node_in(dir.path(), "n1");
    command.args(["--peer", "n2=127.0.0.1:1"]);
    let node = TestNode::start(command);
    node.wait_for_disk();
    let mut command = raft_ctl();
    command.args(["status", "--nodes", &node.addr.to_string()]);
    let table = run(command).expect(0).stdout;
    assert_eq!(table.lines().last(), Some("n1 warns: n2 at 127.0.0.1:1 is not connected"), "{table}");
}

#[test]
fn exit_code_is_5_if_server_is_not_raft_node() {
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let addr = listener.local_addr().unwrap().to_string();
    let greeter = std::thread::spawn(move || {
        use std::io::{Read, Write};
        let (mut stream, _) = listener.accept().unwrap();
        let _ = stream.read(&mut [0; 1024]);
        let _ = stream.write_all(b"220 mail.example ESMTP\r\n");
    });
    let mut command = raft_ctl();
    command.args(["--nodes", &addr, "get", "k"]);
    run(command).expect(5).expect_stderr(&[&addr, "is not a raft-node"]);
    greeter.join().unwrap();
}

#[test]
fn sigint_interrupts_pending_request() {
    let dir = data_dir();
    let mut command = node_in(dir.path(), "n1");
    command.args(["--peer", "n2=127.0.0.1:1", "--peers-have-no-data"]);
    let node = TestNode::start(command);
    node.wait_for_disk();
    let mut command = raft_ctl();
    command.args(["--timeout", "60s", "--nodes", &node.addr.to_string(), "get", "k"]);
    let mut process = Process::start(command);
    wait_until(|| node.get("/metrics").text().contains("netbelt_raft_requests_in_hand 1"));
    process.signal("INT");
    assert_eq!(process.wait_for_exit().code(), Some(130));
}
