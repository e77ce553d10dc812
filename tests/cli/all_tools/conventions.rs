//! Tests `-V`, and the fields `event` and `interrupted`, in all tools.

use std::ffi::OsStr;
use std::process::Command;

use serde_json::Value;

use super::servers::servers;
use super::usage::every_tool;
use crate::common::{Server, dht_node, netbelt, raft_ctl, run};

/// Checks the version after `words`, and after each subcommand that the help lists there. Returns the number of commands.
fn check_version(program: &OsStr, words: &[&str]) -> usize {
    let stdout = |option| {
        let mut command = Command::new(program);
        command.args(words).arg(option);
        run(command).expect(0).stdout
    };
    for option in ["-V", "--version"] {
        assert!(stdout(option).ends_with(concat!(" ", env!("CARGO_PKG_VERSION"), "\n")), "{program:?} {words:?}");
    }
    let help = stdout("--help");
    1 + subcommands(&help).map(|name| check_version(program, &[words, &[name]].concat())).sum::<usize>()
}

pub(super) fn subcommands(help: &str) -> impl Iterator<Item = &str> {
    let list = help.split_once("\nCommands:\n").map_or("", |(_, list)| list);
    let names = list.lines().take_while(|line| !line.is_empty()).filter_map(|line| line.get(2..)?.split(' ').next());
    names.filter(|name| !["", "help"].contains(name))
}

#[test]
fn every_subcommand_prints_the_version() {
    let in_tools: usize = every_tool().iter().map(|(tool, _)| check_version(tool.get_program(), &[])).sum();
    assert!(in_tools > 70 && check_version(netbelt().get_program(), &["cluster"]) > 5, "{in_tools}");
}

#[test]
fn version_of_get_and_list_may_follow_common_options() {
    let ctl = |line: &str| {
        let mut command = raft_ctl();
        command.args(line.split(' '));
        run(command)
    };
    for line in ["--json get --version", "--timeout 1s list --version"] {
        assert!(ctl(line).expect(0).stdout.ends_with(concat!(" ", env!("CARGO_PKG_VERSION"), "\n")), "{line}");
    }
    ctl("get list --version").expect(2).expect_stderr(&["a value is required"]);
}

/// Asserts that each line has `event`, and that only the last can be a summary. Returns the last line.
#[track_caller]
fn last_event(stdout: &str) -> Value {
    let mut events: Vec<Value> = stdout.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    assert!(events.iter().all(|line| line["event"].is_string()), "{stdout}");
    let last = events.pop().unwrap();
    assert!(events.iter().all(|line| line["event"] != "summary"), "{stdout}");
    last
}

#[test]
fn summary_of_a_stopped_server_is_marked_interrupted() {
    let dir = tempfile::tempdir().unwrap();
    for command in servers(dir.path()) {
        let mut server = Server::start(command);
        assert_eq!(server.stop().code(), Some(0));
        let last = last_event(&server.process.out.text());
        let counts =
            ["tcp-echo", "udp-listen", "dht-node", "sync-peer"].iter().any(|tool| server.ready["tool"] == *tool);
        assert!(!counts || (last["event"] == "summary" && last["interrupted"] == true), "{}: {last}", server.ready);
    }
}

#[test]
fn each_line_of_a_stream_has_an_event() {
    let dir = tempfile::tempdir().unwrap();
    let mut node = dht_node();
    node.args(["--listen", "127.0.0.1:0", "--json"]);
    let node = Server::start(node);
    let sink = std::net::UdpSocket::bind("127.0.0.1:0").unwrap();
    let stdout = |line: &str| {
        let mut command = netbelt();
        command.args(line.split(' ')).env("XDG_DATA_HOME", dir.path()).env("DHT_BOOTSTRAP", node.addr.to_string());
        run(command).expect(0).stdout
    };
    let hash = "ab".repeat(20);
    stdout("dht-put greeting hello");
    stdout(&format!("dht-put --announce {hash} --port 7000"));
    for (line, event) in [
        ("dht-get --json --trace greeting", "value"),
        (&format!("dht-get --json --trace --peers {hash}"), "peers"),
        ("netsim raft --json --seeds 0..2 --until 100ms", "summary"),
        (&format!("udp-send --json --count 2 {} x", sink.local_addr().unwrap()), "summary"),
        ("worker-pool --json true ::: a", "summary"),
        ("worker-pool --json --dry-run true ::: a", "summary"),
        ("worker-pool demo --json --jobs 1 --job-time 1ms", "summary"),
    ] {
        let last = last_event(&stdout(line));
        assert!(last["event"] == event && (event != "summary" || last["interrupted"] == false), "{line}: {last}");
    }
}
