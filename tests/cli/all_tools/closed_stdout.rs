//! With a closed stdout, a tool exits with 0 only if it has done all its work, or if it only prints.

use std::path::Path;
use std::process::{Command, Stdio};

use crate::common::{Server, executable, raft_node, tcp_echo};

/// Runs a command line whose stdout has no reader, and returns its exit code and its stderr.
fn without_reader(dir: &Path, line: &str) -> (Option<i32>, String) {
    let (reader, writer) = std::io::pipe().unwrap();
    drop(reader);
    let mut words = line.split(' ');
    let mut command = Command::new(executable(words.next().unwrap()));
    command.args(words).current_dir(dir).env("XDG_STATE_HOME", dir).stdin(Stdio::null()).stdout(writer);
    let output = command.output().unwrap();
    (output.status.code(), String::from_utf8_lossy(&output.stderr).into_owned())
}

#[test]
fn tool_that_stops_early_exits_quietly_with_141() {
    let dir = tempfile::tempdir().unwrap();
    for line in [
        "worker-pool -j1 sleep ::: 0 1000",
        "tcp-echo serve --listen 127.0.0.1:0",
        "udp-listen --listen 127.0.0.1:0 --out datagrams",
        "netsim raft --seeds 0..100000 --json",
        "raft-node -q --id n1 --listen 127.0.0.1:0",
    ] {
        assert_eq!(without_reader(dir.path(), line), (Some(141), String::new()), "{line}");
    }
}

#[test]
fn tool_that_only_prints_exits_with_0() {
    let dir = tempfile::tempdir().unwrap();
    for line in ["worker-pool --dry-run echo ::: a b", "udp-listen --listen 127.0.0.1:0"] {
        assert_eq!(without_reader(dir.path(), line), (Some(0), String::new()), "{line}");
    }
}

#[test]
fn finished_work_decides_the_exit_code() {
    let dir = tempfile::tempdir().unwrap();
    let mut node = raft_node();
    let mut server = tcp_echo();
    node.args(["--id", "n1", "--json", "--listen", "127.0.0.1:0"]).current_dir(&dir);
    server.args(["serve", "--json", "--listen", "127.0.0.1:0"]);
    let node = Server::start(node);
    let server = Server::start(server);
    std::fs::create_dir(dir.path().join("from")).unwrap();
    std::fs::write(dir.path().join("from/a"), "text").unwrap();
    let ctl = format!("raft-ctl --nodes {}", node.addr);
    for (line, code) in [
        (format!("{ctl} set a 1"), 0),
        (format!("{ctl} get a"), 0),
        (format!("{ctl} cas a 2 3 --json"), 1),
        (format!("{ctl} snapshot --out -"), 141),
        (format!("tcp-echo send {} hello", server.addr), 0),
        (format!("tcp-echo send {} hello --count 2", server.addr), 141),
        ("netsim raft --seeds 0..1".to_owned(), 0),
        ("sync-peer once from --with to --send-only --json".to_owned(), 0),
    ] {
        let (found, stderr) = without_reader(dir.path(), &line);
        assert_eq!(found, Some(code), "{line}: {stderr}");
    }
    assert_eq!(std::fs::read_to_string(dir.path().join("to/a")).unwrap(), "text");
}
