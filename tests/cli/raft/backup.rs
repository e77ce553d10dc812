//! Tests of `GET /snapshot`, `raft-ctl snapshot` and `raft-ctl restore`.

use std::collections::BTreeMap;
use std::fs;
use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::path::Path;
use std::process::Command;

use serde_json::json;

use crate::common::http::{Http, listing, set_body};
use crate::common::{Process, ProcessResult, TestNode, data_dir, node_in, raft_ctl, raft_node, run, run_with};

fn alone() -> (TestNode, tempfile::TempDir) {
    let dir = data_dir();
    (TestNode::alone(dir.path()), dir)
}

fn command(node: &TestNode, arguments: &[&str]) -> Command {
    let mut command = raft_ctl();
    command.env("RAFT_NODES", node.addr.to_string()).args(arguments);
    if !arguments.contains(&"--timeout") {
        command.args(["--timeout", "60s"]);
    }
    command
}

fn ctl(node: &TestNode, arguments: &[&str]) -> ProcessResult {
    run(command(node, arguments))
}

fn values(node: &TestNode) -> BTreeMap<String, String> {
    listing(node.addr, "").unwrap().into_iter().map(|(key, (value, _))| (key, value)).collect()
}

/// Starts a node with `count` keys and backs it up. Returns the node, its directory and the path of the backup.
fn backed_up(count: usize) -> (TestNode, tempfile::TempDir, String) {
    let (node, dir) = alone();
    let mut connection = Http::connect(node.addr).unwrap();
    for number in 0..count {
        let body = set_body(&format!("key/{number}"), &format!("wert ä\n{number}"));
        connection.request("POST", "/kv", &[], body.as_bytes()).unwrap().expect(200);
    }
    let file = dir.path().join("a.backup").to_str().unwrap().to_owned();
    let result = ctl(&node, &["snapshot", "--out", &file]).expect(0);
    assert!(result.stdout.contains(&format!("{count} keys, version {count}, ")), "{}", result.stdout);
    (node, dir, file)
}

#[test]
fn backup_is_restored_into_empty_cluster() {
    let (node, _dir, file) = backed_up(1010);
    let (other, _other_dir) = alone();
    let result = ctl(&other, &["restore", &file]).expect(0);
    assert_eq!(result.stdout, "1010 keys restored\n");
    assert_eq!(values(&other), values(&node));
    let again = ctl(&other, &["restore", &file]).expect(1);
    assert!(again.stderr.contains("has keys") && again.stderr.contains("--force"), "{}", again.stderr);
}

#[test]
fn empty_backup_replaces_existing_one_only_if_forced() {
    let (_node, _dir, file) = backed_up(3);
    let (empty, _empty_dir) = alone();
    let original = fs::read(&file).unwrap();
    ctl(&empty, &["snapshot", "--out", &file]).expect(1).expect_stderr(&["the new backup has none", "--force"]);
    assert_eq!(fs::read(&file).unwrap(), original);
    let damaged = [&original[..original.len() / 2], b"damaged"].concat();
    fs::write(&file, &damaged).unwrap();
    ctl(&empty, &["snapshot", "--out", &file]).expect(1);
    assert_eq!(fs::read(&file).unwrap(), damaged);
    ctl(&empty, &["snapshot", "--out", &file, "--force"]).expect(0);
    assert_ne!(fs::read(&file).unwrap(), original);
}

#[test]
fn backup_can_be_restored_from_pipe() {
    let (node, dir, file) = backed_up(300);
    let (other, _other_dir) = alone();
    let bytes = fs::read(&file).unwrap();
    let result = run_with(command(&other, &["restore", "-"]), bytes.clone()).expect(0);
    assert_eq!(result.stdout, "300 keys restored\n");
    assert_eq!(values(&other), values(&node));
    let cut = run_with(command(&other, &["restore", "-", "--force"]), &bytes[..bytes.len() - 1]).expect(1);
    assert!(cut.stderr.contains("stdin") && cut.stderr.contains("it ends after"), "{}", cut.stderr);
    assert_eq!(values(&other), values(&node));

    let pipe = dir.path().join("pipe");
    assert!(Command::new("mkfifo").arg(&pipe).status().unwrap().success());
    let restore = Process::start(command(&other, &["restore", pipe.to_str().unwrap(), "--force"]));
    fs::write(&pipe, &bytes).unwrap();
    restore.out.line_with("300 keys restored");

    let nowhere = dir.path().join("nowhere");
    let mut restore = command(&other, &["restore", "-"]);
    restore.env("TMPDIR", &nowhere);
    run_with(restore, bytes).expect(6).expect_stderr(&[nowhere.to_str().unwrap(), "TMPDIR"]);
}

#[test]
fn restore_command_rejects_terminal_as_input() {
    let (node, _dir) = alone();
    let terminal = fs::File::options().read(true).write(true).open("/dev/ptmx").unwrap();
    let output = command(&node, &["restore", "-"]).stdin(terminal).output().unwrap();
    assert_eq!(output.status.code(), Some(2));
    assert!(String::from_utf8_lossy(&output.stderr).contains("terminal"), "{output:?}");
    let (mut restore_process, _stdin) = Process::start_with_stdin(command(&node, &["restore", "-", "-vv"]));
    restore_process.err.line_with("reading the backup from stdin");
    restore_process.signal("INT");
    assert_eq!(restore_process.wait_for_exit().code(), Some(130));
}

#[test]
fn backup_prints_json_summary_even_if_interrupted() {
    let (node, dir, file) = backed_up(7);
    let summary = ctl(&node, &["snapshot", "--json", "--out", &file]).expect(0).json();
    let cluster = node.get("/status").json()["clusterId"].clone();
    let bytes = fs::metadata(&file).unwrap().len();
    assert_eq!(
        summary,
        json!({
            "event": "summary", "file": file, "keys": 7, "version": 7, "bytes": bytes, "cluster": cluster,
            "through": summary["through"], "last": summary["last"], "stale": false, "interrupted": false
        })
    );
    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    let at = silent.local_addr().unwrap().to_string();
    let mut process = Process::start(command(&node, &["--nodes", &at, "snapshot", "--json", "--out", &file]));
    let _connection = silent.accept().unwrap();
    process.signal("INT");
    assert_eq!(process.wait_for_exit().code(), Some(130));
    let events = process.out.events();
    assert_eq!(events[0], json!({ "event": "summary", "file": file, "bytes": 0, "interrupted": true }));
    assert_eq!((events.len(), &events[1]["kind"]), (2, &json!("interrupted")), "{events:?}");
    assert_eq!(fs::metadata(&file).unwrap().len(), bytes, "the old one is as it was");
    assert_eq!(dir.path().read_dir().unwrap().count(), 2, "n1 and the backup: no other file is left");
}

#[test]
fn forced_restore_replaces_all_data_with_backup() {
    let (node, _dir, file) = backed_up(30);
    let before = values(&node);
    node.set("key/7", "changed");
    node.request("DELETE", "/kv/key%2F8", "").expect(200);
    for key in ["a", "key/15/new", "z"] {
        node.set(key, "new");
    }
    let result = ctl(&node, &["restore", &file, "--force", "--json"]).expect(0);
    let summary = json!({ "event": "summary", "keys": 30, "of": 30, "deleted": 3, "kept": 0, "interrupted": false });
    assert_eq!(result.json(), summary);
    assert_eq!(values(&node), before);
}

#[test]
fn restoring_invalid_backup_writes_nothing() {
    let (_, dir, file) = backed_up(20);
    let (other, _other_dir) = alone();
    let whole = fs::read(&file).unwrap();
    let bad = dir.path().join("bad");
    let refused = |bytes: &[u8], why: &str| {
        fs::write(&bad, bytes).unwrap();
        let result = ctl(&other, &["restore", bad.to_str().unwrap()]).expect(1);
        assert!(result.stderr.contains(why), "{}", result.stderr);
    };
    refused(&whole[..whole.len() - 1], "it ends after");
    refused(&whole[..40], "it ends after");
    refused(b"", "it ends after");
    let mut damaged = whole.clone();
    damaged[whole.len() / 2] ^= 1;
    refused(&damaged, "damaged");
    let mut newer = whole.clone();
    newer[8] += 1;
    refused(&newer, "format 2");
    refused(b"key,value\n", "not a backup");
    assert_eq!(values(&other), [].into());
    ctl(&other, &["restore", dir.path().join("absent").to_str().unwrap()]).expect(6);
    ctl(&other, &["restore", "/dev/null"]).expect(2);
}

#[test]
fn backup_file_is_written_atomically() {
    let (mut node, dir, file) = backed_up(3);
    let piped = command(&node, &["snapshot", "--out", "-"]).output().unwrap();
    assert!(piped.status.success() && piped.stdout == fs::read(&file).unwrap());
    let mut to_null = command(&node, &["snapshot", "--out", "/dev/null"]);
    to_null.arg("--json");
    assert_eq!(run(to_null).expect(0).json()["keys"], 3);
    let nowhere = dir.path().join("no/such/dir/f");
    ctl(&node, &["snapshot", "--out", nowhere.to_str().unwrap()]).expect(6);
    let old = fs::read(&file).unwrap();
    node.stop();
    ctl(&node, &["snapshot", "--out", &file]).expect(3);
    assert_eq!(fs::read(&file).unwrap(), old);
    let names: Vec<_> = fs::read_dir(dir.path()).unwrap().map(|entry| entry.unwrap().file_name()).collect();
    assert!(names.iter().all(|name| !name.to_string_lossy().starts_with(".tmp")), "{names:?}");
}

#[test]
fn backup_is_consistent_during_concurrent_writes() {
    let (node, dir) = alone();
    // The writer increments `a` and then `z`, so in a consistent backup the two values differ by at most one.
    let addr = node.addr;
    let stop = std::sync::atomic::AtomicBool::new(false);
    let set = |connection: &mut Http, key: &str, value: &str| {
        connection.request("POST", "/kv", &[], set_body(key, value).as_bytes()).unwrap().expect(200)
    };
    let filler = "x".repeat(20_000);
    let mut connection = Http::connect(addr).unwrap();
    for number in 0..100 {
        set(&mut connection, &format!("m/{number}"), &filler); // these filler keys put `a` and `z` in different chunks of the backup
    }
    std::thread::scope(|scope| {
        let writer = scope.spawn(|| {
            let mut connection = Http::connect(addr).unwrap();
            let mut number = 0;
            while !stop.load(std::sync::atomic::Ordering::Relaxed) {
                number += 1;
                set(&mut connection, "a", &number.to_string());
                set(&mut connection, "z", &number.to_string());
            }
            number
        });
        for round in 0..3 {
            let file = dir.path().join(format!("{round}.backup"));
            ctl(&node, &["snapshot", "--out", file.to_str().unwrap()]).expect(0);
            let numbers = numbers_in(&file);
            assert!(numbers.0 == numbers.1 || numbers.0 == numbers.1 + 1, "{numbers:?}");
        }
        stop.store(true, std::sync::atomic::Ordering::Relaxed);
        assert!(writer.join().unwrap() > 0);
    });
}

/// Returns the values of the keys `a` and `z` in a backup.
fn numbers_in(file: &Path) -> (u64, u64) {
    let (other, _dir) = alone();
    ctl(&other, &["restore", file.to_str().unwrap()]).expect(0);
    let number = |key| other.value(key).map_or(0, |text| text.parse().unwrap());
    (number("a"), number("z"))
}

#[test]
fn backup_does_not_overwrite_unrelated_file() {
    let (node, dir) = alone();
    node.set("k", "v");
    let file = dir.path().join("file");
    let out = file.to_str().unwrap();
    fs::write(&file, "precious\n").unwrap();
    ctl(&node, &["snapshot", "--out", out]).expect(6).expect_stderr(&["is not a backup of netbelt", "--out"]);
    assert_eq!(fs::read_to_string(&file).unwrap(), "precious\n");
    fs::write(&file, "").unwrap();
    for _ in 0..2 {
        ctl(&node, &["snapshot", "--out", out]).expect(0);
    }
}

/// Starts a fake leader that lists no keys, and gives `status` to every other request. With `None`, it never responds.
fn start_faulty_node(status: Option<&'static str>) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let addr = listener.local_addr().unwrap().to_string();
    let serve = move |mut stream: TcpStream| {
        let mut request = [0; 4096];
        let _ = stream.read(&mut request);
        if let Some(status) = status {
            let (status, body) = match &request[..] {
                text if text.starts_with(b"GET /kv?") => ("200 OK", r#"{"items":[]}"#),
                text if text.starts_with(b"GET /status") => {
                    ("200 OK", r#"{"nodeId":"n9","role":"leader","commitIndex":1}"#)
                }
                _ => (status, r#"{"error":"the reason"}"#),
            };
            let length = body.len();
            let _ = write!(stream, "HTTP/1.1 {status}\r\nconnection: close\r\ncontent-length: {length}\r\n\r\n{body}");
        }
        let _ = std::io::copy(&mut stream, &mut std::io::sink());
    };
    std::thread::spawn(move || {
        for stream in listener.incoming().map_while(Result::ok) {
            std::thread::spawn(move || serve(stream));
        }
    });
    addr
}

#[test]
fn restore_succeeds_although_one_node_fails() {
    let (node, _dir, file) = backed_up(100);
    for status in [Some("503 No"), Some("504 No"), None] {
        let (other, _other_dir) = alone();
        let nodes = format!("{},{}", start_faulty_node(status), other.addr);
        let timeout = if status.is_some() { "60s" } else { "6s" };
        ctl(&other, &["--nodes", &nodes, "--timeout", timeout, "restore", &file]).expect(0);
        assert_eq!(values(&other), values(&node), "{status:?}");
    }
}

#[test]
fn restore_stops_at_first_507() {
    let (node, _dir, file) = backed_up(300);
    let nodes = format!("{},{}", start_faulty_node(Some("507 Insufficient Storage")), node.addr);
    ctl(&node, &["--nodes", &nodes, "restore", "--force", &file]).expect(5).expect_stderr(&["507", "the reason"]);
}

#[test]
fn node_recovers_from_manual_snapshot_after_restart() {
    let (mut node, dir) = alone();
    for number in 0..50 {
        node.set("k", &number.to_string());
    }
    let summary = ctl(&node, &["snapshot", "--json"]).expect(0).json();
    let index = summary["snapshotIndex"].as_u64().unwrap();
    let status = node.get("/status").json();
    assert!(index >= 50 && status["snapshotIndex"] == json!(index), "{status}");
    node.stop();
    let node = TestNode::start(node_in(dir.path(), "n1"));
    node.wait_healthy();
    assert_eq!(node.value("k").as_deref(), Some("49"));
    assert!(node.get("/status").json()["firstIndex"].as_u64() > Some(1));
}

fn dump(arguments: &[&str], data_dir: &Path) -> Command {
    let mut command = raft_node();
    command.arg("dump").args(arguments).arg("--data-dir").arg(data_dir);
    command
}

#[test]
fn offline_dump_equals_backup_from_running_node() {
    let (mut node, dir, file) = backed_up(299);
    node.request("POST", "/snapshot", "").expect(200); // the Raft log on disk then starts with this snapshot
    node.set("later", "than the snapshot");
    ctl(&node, &["snapshot", "--out", &file]).expect(0);
    node.process.kill();
    let data = dir.path().join("n1");
    let dumped = dir.path().join("dumped").to_str().unwrap().to_owned();
    let result = run(dump(&["--out", &dumped], &data)).expect(0);
    assert!(result.stdout.contains("300 keys, version 300, ") && result.stdout.contains("of n1"), "{}", result.stdout);
    assert!(!result.stderr.contains("committed"), "alone it knows: {}", result.stderr);
    assert_eq!(fs::read(&dumped).unwrap(), fs::read(&file).unwrap());
    let piped = dump(&[], &data).output().unwrap();
    assert_eq!(piped.stdout, fs::read(&file).unwrap());

    // `dump` also works if the data directory has no lock file. Test this on a copy.
    let copy = dir.path().join("copy");
    assert!(Command::new("cp").args(["-r"]).arg(&data).arg(&copy).status().unwrap().success());
    fs::remove_file(copy.join("LOCK")).unwrap();
    run(dump(&["--out", &dumped], &copy)).expect(0);
    assert!(!copy.join("LOCK").exists(), "it only reads");

    run(dump(&[], dir.path())).expect(6).expect_stderr(&["not a data directory of netbelt"]);
    run(dump(&[], &dir.path().join("nowhere"))).expect(6).expect_stderr(&["not a data directory of netbelt"]);
    let log = copy.join("log/00000000000000000001.log");
    let mut bytes = fs::read(&log).unwrap();
    bytes[100] ^= 1;
    fs::write(&log, bytes).unwrap();
    run(dump(&["--out", &dumped], &copy)).expect(6).expect_stderr(&["is damaged at offset", log.to_str().unwrap()]);
    run(dump(&["--out", "/nowhere/a"], &data)).expect(6).expect_stderr(&["cannot write the backup to /nowhere/a"]);
}

#[test]
fn dump_subcommand_ignores_server_environment_variables() {
    let (mut node, _dir, _) = backed_up(1);
    node.process.kill();
    let data = _dir.path().join("n1");
    let mut command = dump(&["--json", "--out", "/dev/null"], &data);
    command.envs([("NODE_ID", "n9"), ("PORT", "7"), ("PEER_IDS", "n2=a:1")]);
    assert_eq!(run(command).expect(0).json()["keys"], json!(1));
    let mut command = raft_node();
    command.args(["--id", "n1", "dump"]);
    run(command).expect(2).expect_stderr(&["cannot be used with"]);
}

#[test]
fn forcing_new_cluster_fails_on_unsuitable_data_directory() {
    let dir = data_dir();
    let force = |id: &str, more: &[&str]| {
        let mut command = node_in(dir.path(), id);
        command.arg("--force-new-cluster").args(more);
        run(command)
    };
    force("n1", &[]).expect(6).expect_stderr(&["not a data directory of netbelt"]);
    assert!(!dir.path().join("n1").exists(), "nothing is made");
    let mut node = TestNode::alone(dir.path());
    force("n1", &[]).expect(6).expect_stderr(&["another process uses"]);
    node.stop();
    force("n1", &[]).expect(1).expect_stderr(&["n1 is already the only member"]);
    force("n1", &["--join", "127.0.0.1:1"]).expect(2).expect_stderr(&["--join"]);
    fs::rename(dir.path().join("n1"), dir.path().join("n2")).unwrap();
    force("n2", &[]).expect(6).expect_stderr(&["belongs to raft-node n1"]);
    let mut command = node_in(dir.path(), "n3");
    command.args(["--peer", "n4=127.0.0.1:1"]);
    TestNode::start(command).stop();
    force("n3", &[]).expect(1).expect_stderr(&["never had a leader", "empty --data-dir"]);
}
