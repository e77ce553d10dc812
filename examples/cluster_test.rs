//! An integration test with three real `raft-node`s and a faulty relay. Every server takes a free port, so tests can run in parallel.
//!
//! Copy this file to `tests/` in your project, and put your own program in the place of `raft-ctl`. `netbelt` must be on the PATH, or in
//! the directory `NETBELT_BIN`.
//!
//!     cargo add --dev assert_cmd serde_json tempfile
//!     cargo test --test cluster_test
#![allow(clippy::disallowed_methods, reason = "real processes need a real clock")]

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{self, Receiver};
use std::time::{Duration, Instant};
use std::{env, thread};

use assert_cmd::assert::{Assert, OutputAssertExt};
use serde_json::Value;
use tempfile::TempDir;

/// Only a failing test waits this long.
const TIMEOUT: Duration = Duration::from_secs(60);

#[test]
fn write_survives_lost_reply_and_leader_crash() {
    let mut cluster = Cluster::start();
    let nodes = cluster.addrs();
    cluster.ctl(&nodes, &["set", "colour", "red"]).success();

    // The relay delivers the request, but resets the connection instead of the reply. The client then retries at the next address. If
    // the cluster applied the retry too, the comparison with red would fail.
    let target = &cluster.nodes["n1"].addr;
    let relay = Server::start(cluster.tool("tcp-echo").args(["serve", "--forward", target, "--reset-after", "0"]));
    cluster.ctl(&format!("{},{nodes}", relay.addr), &["cas", "colour", "red", "green"]).success();
    relay.wait_for("disconnect");

    let leader = cluster.leader();
    drop(cluster.nodes.remove(&leader).expect("the leader is a member"));
    cluster.ctl(&nodes, &["get", "colour"]).success().stdout("green\n");
    cluster.ctl(&nodes, &["set", "colour", "blue"]).success();
    assert_ne!(cluster.leader(), leader);
}

#[test]
fn panic_leaves_no_process_or_file() {
    let cluster = Cluster::start();
    let dir = cluster.dir.path().to_owned();
    let pids: Vec<_> = cluster.nodes.values().map(|node| node.process.id()).collect();
    let is_running = |pid: &u32| {
        Command::new("sh").args(["-c", &format!("kill -0 {pid}")]).output().expect("sh runs").status.success()
    };
    assert!(dir.exists() && pids.iter().all(is_running));

    let failing_test = thread::spawn(move || cluster.ctl(&cluster.addrs(), &["get", "missing"]).success().to_string());
    assert!(failing_test.join().is_err());
    assert!(!dir.exists() && !pids.iter().any(is_running));
}

/// Fields are dropped in this order, so the nodes end before their directory is deleted.
struct Cluster {
    nodes: BTreeMap<String, Server>,
    dir: TempDir,
}

impl Cluster {
    /// A node's port is unknown until it runs, so n1 starts alone, and the others join it.
    fn start() -> Self {
        let mut cluster = Self { nodes: BTreeMap::new(), dir: TempDir::new().expect("TMPDIR is writable") };
        for id in ["n1", "n2", "n3"] {
            let mut command = cluster.tool("raft-node");
            if let Some(first) = cluster.nodes.get("n1") {
                command.args(["--join", &first.addr]);
            }
            cluster.nodes.insert(id.to_owned(), Server::start(command.args(["--id", id, "--quiet"])));
        }
        // A new member votes only after it has caught up. Until then, the cluster cannot survive a crash.
        wait_until("all nodes vote", || (cluster.voters() == 3).then_some(()));
        cluster
    }

    /// Returns a command that runs in the cluster's directory, without the user's settings and keys.
    fn tool(&self, name: &str) -> Command {
        let installed = Path::new(&env::var_os("NETBELT_BIN").unwrap_or_default()).join("netbelt");
        // Cargo sets this variable only in netbelt's own repository.
        let mut command = Command::new(option_env!("CARGO_BIN_EXE_netbelt").map_or(installed, PathBuf::from));
        command.env_clear().env("PATH", env::var_os("PATH").unwrap_or_default()).env("HOME", self.dir.path());
        command.arg(name).current_dir(&self.dir);
        command
    }

    fn addrs(&self) -> String {
        self.nodes.values().map(|node| node.addr.as_str()).collect::<Vec<_>>().join(",")
    }

    fn ctl(&self, nodes: &str, args: &[&str]) -> Assert {
        self.tool("raft-ctl").args(["--nodes", nodes, "--timeout", &format!("{TIMEOUT:?}")]).args(args).assert()
    }

    fn query(&self, subcommand: &str) -> Vec<Value> {
        let result = self.ctl(&self.addrs(), &[subcommand, "--json"]);
        let values = serde_json::Deserializer::from_slice(&result.get_output().stdout).into_iter();
        values.map(|value| value.expect("--json prints JSON")).collect()
    }

    fn leader(&self) -> String {
        wait_until("a node leads", || self.query("leader").first()?["leaderId"].as_str().map(str::to_owned))
    }

    fn voters(&self) -> usize {
        self.query("members").iter().filter(|member| member["voter"] == true).count()
    }
}

fn wait_until<T>(condition: &str, check: impl Fn() -> Option<T>) -> T {
    let deadline = Instant::now() + TIMEOUT;
    loop {
        if let Some(value) = check() {
            return value;
        }
        assert!(Instant::now() < deadline, "timed out waiting until {condition}");
        thread::sleep(Duration::from_millis(20));
    }
}

/// A process that gets SIGKILL when it is dropped, also by a panic. A plain `Child` would keep running.
struct Server {
    process: Child,
    lines: Receiver<String>,
    addr: String,
}

impl Server {
    fn start(command: &mut Command) -> Self {
        command.args(["--listen", "127.0.0.1:0", "--json"]).stdout(Stdio::piped());
        let mut process = command.spawn().expect("netbelt is on the PATH or in NETBELT_BIN");
        // The thread keeps the pipe from filling up, and its channel can be read with a timeout.
        let stdout = BufReader::new(process.stdout.take().expect("stdout is piped"));
        let (sender, lines) = mpsc::channel();
        thread::spawn(move || stdout.lines().map_while(Result::ok).try_for_each(|line| sender.send(line)));
        // The `Server` exists before the first wait, so that a failed start is cleaned up too.
        let mut server = Self { process, lines, addr: String::new() };
        server.addr = server.wait_for("ready")["addr"].as_str().expect("the ready line has an address").to_owned();
        server
    }

    fn wait_for(&self, name: &str) -> Value {
        let deadline = Instant::now() + TIMEOUT;
        loop {
            let line = self.lines.recv_timeout(deadline.saturating_duration_since(Instant::now()));
            let line = line.unwrap_or_else(|error| panic!("no event '{name}': {error}"));
            let event: Value = serde_json::from_str(&line).expect("--json prints JSON");
            if event["event"] == name {
                return event;
            }
        }
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        // Errors are ignored, because a second panic would abort the clean-up.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}
