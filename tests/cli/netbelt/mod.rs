//! Tests of the executable `netbelt`: how it selects a tool, `netbelt cluster`, and the scripts that call it.

mod default_nodes;
mod destroy;
mod portable;
mod short_help;
mod welcome;

use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::json;
use tempfile::TempDir;

use crate::all_tools::tutorials::free_ports;
use crate::common::system::{command_lines, with_proc};
use crate::common::{ProcessResult, Server, eventually, netbelt, program_dir, run, skip, write_script};

const NETBELT: &str = env!("CARGO_BIN_EXE_netbelt");
const VERSION: &str = env!("CARGO_PKG_VERSION");

fn call(words: &[&str]) -> ProcessResult {
    let mut command = netbelt();
    command.args(words);
    run(command)
}

#[test]
fn each_tool_is_listed_and_runs_by_argument_and_by_link() {
    let links = tempfile::tempdir().unwrap();
    let help = call(&["--help"]).expect(0).stdout;
    for (tool, _) in netbelt::programs::ALL {
        assert!(help.contains(&format!("\n  {tool} ")), "{help}");
        assert_eq!(call(&[tool, "--version"]).expect(0).stdout, format!("{tool} {VERSION}\n"));
        symlink(NETBELT, links.path().join(tool)).unwrap();
        let mut link = Command::new(links.path().join(tool));
        link.arg("--version");
        assert_eq!(run(link).expect(0).stdout, format!("{tool} {VERSION}\n"));
    }
    assert_eq!(call(&["--version"]).expect(0).stdout, format!("netbelt {VERSION}\n"));
    call(&[]).expect(2).expect_stderr(&["Commands:"]);
    call(&["--id", "n1"]).expect(2).expect_stderr(&["netbelt raft-node --id n1"]);
    call(&["raft-nod"]).expect(2).expect_stderr(&["'raft-node'"]);
}

#[test]
fn common_options_work_before_every_subcommand() {
    let absent = format!("127.0.0.1:{}", crate::common::cluster::reserve_port());
    let dir = tempfile::tempdir().unwrap();
    let commands = [
        ("raft-node health ADDR", 3),
        ("raft-node --key-file missing health ADDR", 6),
        ("replica-node dump ADDR", 3),
        ("bully-elect --key-file=missing status ADDR", 6),
        ("raft-ctl --nodes ADDR members remove n1", 3),
        ("tcp-echo send ADDR hello", 3),
        ("sync-peer id missing", 6),
        ("netsim draw missing", 2),
        ("cluster status", 1),
        ("raft-node --id n1 health ADDR", 2),
    ];
    for (line, code) in commands {
        let line = line.replace("ADDR", &absent);
        let words: Vec<_> = line.split(' ').collect();
        let is_value = |at: usize| at > 0 && words[at - 1].starts_with("--") && !words[at - 1].contains('=');
        for at in (0..words.len()).filter(|at| !is_value(*at)) {
            let mut command = netbelt();
            command.args(&words[..at]).args(["--json", "-vv", "--color", "never"]).args(&words[at..]).current_dir(&dir);
            assert_eq!(run(command).expect(code).json()["event"], "error", "{line}, position {at}");
        }
    }
}

#[test]
fn tools_that_read_their_command_line_or_start_themselves_work_by_argument() {
    assert_eq!(call(&["worker-pool", "-k", "echo", ":::", "a", "b"]).expect(0).stdout, "a\nb\n");
    let guarded = call(&["bully-elect", "--id", "1", "--listen", "127.0.0.1:0", "--", "sh", "-c", "exit 7"]);
    guarded.expect(7);
}

#[test]
fn node_is_replica_node_only_with_peers() {
    assert!(call(&["node", "--version"]).expect(0).stdout.starts_with("raft-node "));
    let dir = tempfile::tempdir().unwrap();
    let mut command = netbelt();
    command.args(["node", "--json", "--listen", "127.0.0.1:0"]);
    command.env("NODE_ID", "a").env("PEERS", "").env("DATA_DIR", dir.path().join("a"));
    assert_eq!(Server::start(command).ready["tool"], "replica-node");
}

/// A directory in which `netbelt cluster` runs on free ports. Dropping it stops the nodes.
struct Place {
    dir: TempDir,
    port: u16,
    kind: &'static str,
}

impl Place {
    fn new(kind: &'static str) -> Self {
        Self { dir: tempfile::tempdir().unwrap(), port: free_ports(), kind }
    }

    fn command(&self, mut command: Command, words: &str) -> Command {
        command.args(words.split(' ')).current_dir(self.dir.path()).env_remove("NETBELT_BIN");
        command.env("RAFT_PORT", self.port.to_string()).env("REPLICA_PORT", self.port.to_string());
        command
    }

    fn cluster(&self, words: &str) -> ProcessResult {
        run(self.command(Command::new(NETBELT), &format!("cluster --kind {} {words}", self.kind)))
    }

    /// Runs `netbelt cluster`, and returns its one line of output.
    #[track_caller]
    fn line(&self, words: &str) -> String {
        self.cluster(words).expect(0).stdout.trim_end().to_owned()
    }

    fn ctl(&self, words: &str) -> ProcessResult {
        run(self.command(netbelt(), &format!("raft-ctl --timeout 60s --nodes {} {words}", self.line("nodes"))))
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        self.cluster("down"); // fails harmlessly if there is no cluster
    }
}

#[test]
fn value_survives_kill_of_leader_and_restart_of_cluster() {
    let place = Place::new("raft");
    let mut up = place.command(Command::new(NETBELT), "cluster up --json");
    up.env("JOIN", "127.0.0.1:1").env("PEER_IDS", "x=127.0.0.1:1"); // not meant for these nodes
    let addrs: Vec<_> = (0..3).map(|node| format!("127.0.0.1:{}", place.port + node)).collect();
    assert_eq!(run(up).expect(0).json()["addrs"], json!(addrs));
    place.ctl("set colour green").expect(0);
    let killed = place.line("kill leader").strip_prefix("killed ").unwrap().to_owned();
    assert_eq!(place.ctl("get colour").expect(0).stdout, "green\n");
    place.cluster(&format!("kill {killed}")).expect(1).expect_stderr(&["is not running"]);
    assert!(place.line("status").lines().any(|row| row.starts_with(&killed) && row.contains(" down ")));
    assert_eq!(place.line(&format!("restart {killed}")), "");
    place.cluster("wipe n1").expect(1).expect_stderr(&["n1 is running"]);
    place.cluster("pause n2").expect(0);
    place.cluster("down").expect(0);
    place.cluster("kill leader").expect(3).expect_stderr(&["no node is running"]);
    place.cluster("up 5").expect(1).expect_stderr(&["holds a cluster of 3"]);
    place.cluster("up").expect(0);
    assert_eq!(place.ctl("get colour").expect(0).stdout, "green\n");
}

#[test]
fn cut_leader_is_replaced_and_catches_up_after_heal() {
    let place = Place::new("raft");
    place.cluster("up").expect(0);
    let old = place.line("cut leader").strip_prefix("cut ").unwrap().to_owned();
    eventually("another leader", || {
        let leader = place.cluster("leader");
        if leader.code == Some(0) && leader.stdout.trim() != old { Ok(()) } else { Err(leader.stdout) }
    });
    place.cluster("cut n1 n2 n3").expect(1).expect_stderr(&["all the nodes"]);
    place.cluster("cut n4").expect(1).expect_stderr(&["n1 to n3"]);
    place.cluster("heal").expect(0);
    eventually("the old leader reconnects and takes over", || {
        let transfer = place.ctl(&format!("transfer {old}"));
        if transfer.code == Some(0) { Ok(()) } else { Err(transfer.stderr) }
    });
}

#[test]
fn replica_cluster_keeps_its_options_and_names_both_leaders_of_a_partition() {
    let place = Place::new("replica");
    place.cluster("up 2 -- --rule lowest --heartbeat 100ms --election-timeout 1s..1200ms").expect(0);
    place.cluster("up -- --rule vote").expect(1).expect_stderr(&["options of running nodes"]);
    place.cluster("stop n2").expect(0);
    place.cluster("restart n2").expect(0);
    let pid = fs::read_to_string(place.dir.path().join(".replica-cluster/n2.pid")).unwrap();
    assert!(
        command_lines().iter().any(|(id, line)| id.to_string() == pid.trim() && line.contains("--heartbeat 100ms"))
    );
    place.cluster("cut n1").expect(0);
    eventually("two leaders", || {
        Some(place.cluster("leader").stdout).filter(|both| both == "n1 n2\n").ok_or("not yet")
    });
    place.cluster("kill leader").expect(1).expect_stderr(&["n1 and n2 lead"]);

    let without_kind = |words| run(place.command(Command::new(NETBELT), words));
    assert_eq!(without_kind("cluster --dir .replica-cluster leader").expect(0).stdout, "n1 n2\n");
    without_kind("cluster --kind raft --dir .replica-cluster up").expect(1).expect_stderr(&["of replica-node"]);
    without_kind("cluster down").expect(0);
    place.cluster("leader").expect(3).expect_stderr(&["--kind replica up"]);
}

#[test]
fn failed_up_keeps_files_that_it_did_not_create() {
    let place = Place::new("raft");
    let dir = place.dir.path().join(".raft-cluster");
    fs::create_dir_all(dir.join("n1")).unwrap();
    fs::write(dir.join("n1/mine"), "").unwrap();
    place.cluster("up -- --bogus").expect(6).expect_stderr(&["n1 did not start", "--bogus"]);
    let left: Vec<_> = fs::read_dir(&dir).unwrap().map(|entry| entry.unwrap().file_name()).collect();
    assert!(left == ["n1"] && dir.join("n1/mine").exists(), "{left:?}");
    place.cluster("up --port 65534").expect(2).expect_stderr(&["from 1 to 65533"]);
}

#[test]
fn cluster_remembers_its_key() {
    let place = Place::new("raft");
    run(place.command(netbelt(), "raft-ctl keygen --out belt.key")).expect(0);
    place.cluster("up 1 --key-file belt.key").expect(0);
    for (stop, start) in [("stop n1", "restart n1"), ("down", "up")] {
        place.cluster(stop).expect(0);
        place.cluster(start).expect(0);
        place.ctl("get a").expect(5);
        place.ctl("set a 1 --key-file belt.key").expect(0);
    }
    assert!(place.line("status").contains(" leader "));
}

#[test]
fn up_names_the_nodes_of_another_cluster_on_its_ports() {
    let place = Place::new("raft");
    place.cluster("up 1").expect(0);
    let pid = fs::read_to_string(place.dir.path().join(".raft-cluster/n1.pid")).unwrap();
    let second = place.command(netbelt(), "cluster up --dir second");
    run(with_proc(second)).expect(6).expect_stderr(&[&format!("`kill {}`", pid.trim())]);
}

#[test]
fn wiped_node_joins_after_its_removal() {
    let place = Place::new("raft");
    for words in ["up", "stop n1", "wipe n1"] {
        place.cluster(words).expect(0);
    }
    place.cluster("join n1 n2").expect(0).expect_stderr(&["raft-ctl members remove n1"]);
    for words in ["stop n1", "wipe n1"] {
        place.cluster(words).expect(0);
    }
    place.ctl("members remove n1").expect(0);
    place.cluster("join n1 n2").expect(0);
    eventually("n1 leads", || Some(place.ctl("transfer n1")).filter(|result| result.code == Some(0)).ok_or("not yet"));
}

#[test]
fn man_page_refers_to_the_pages_of_the_tools() {
    let share = tempfile::tempdir().unwrap();
    call(&["--generate", share.path().to_str().unwrap()]).expect(0);
    let page = fs::read_to_string(share.path().join("man/man1/netbelt.1")).unwrap();
    assert!(page.contains("\ntcp\\-echo(1)\n") && page.contains("\nnetbelt\\-cluster(1)\n"), "{page}");
    for name in page.replace(r"\-", "-").lines().filter_map(|line| line.strip_suffix("(1)")) {
        let is_tool = netbelt::programs::ALL.iter().any(|(tool, _)| *tool == name);
        assert!(is_tool || share.path().join(format!("man/man1/{name}.1")).is_file(), "{name} has no page");
    }
}

#[test]
fn reused_process_id_is_not_signalled() {
    let place = Place::new("raft");
    place.cluster("up 1").expect(0);
    place.cluster("kill n1").expect(0);
    fs::write(place.dir.path().join(".raft-cluster/n1.pid"), std::process::id().to_string()).unwrap();
    place.cluster("kill n1").expect(1).expect_stderr(&["n1 is not running"]);
}

fn script(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("scripts").join(name)
}

#[test]
fn scripts_run_with_busybox_and_installed_tools() {
    let find = Command::new("sh").args(["-c", "command -v busybox"]).output().unwrap();
    let busybox = String::from_utf8(find.stdout).unwrap().trim().to_owned();
    if busybox.is_empty() {
        return skip("busybox");
    }
    let place = Place::new("raft");
    let path = program_dir();
    let applets = Command::new(&busybox).arg("--list").output().unwrap().stdout;
    for applet in String::from_utf8(applets).unwrap().lines() {
        symlink(&busybox, path.path().join(applet)).unwrap();
    }
    for tool in ["netbelt", "dht-node"] {
        symlink(NETBELT, path.path().join(tool)).unwrap();
    }
    write_script(&path.path().join("cargo"), "#!/bin/sh\necho cargo was called >&2\nexit 1\n");
    let sh = |name: &str, words: &str| {
        let mut command = Command::new(path.path().join("sh"));
        command.arg(script(name)).env("PATH", path.path()).env("DHT_PORT", place.port.to_string());
        run(place.command(command, words))
    };
    assert!(sh("raft-cluster.sh", "up 3").expect(0).stdout.starts_with("3 nodes in .raft-cluster, leader n"));
    sh("raft-cluster.sh", "kill n7").expect(1);
    sh("raft-cluster.sh", "frob").expect(2);
    sh("raft-cluster.sh", "down").expect(0);
    sh("dht-cluster.sh", "up 2").expect(0);
    sh("dht-cluster.sh", "down").expect(0);

    fs::remove_file(path.path().join("netbelt")).unwrap();
    write_script(&path.path().join("netbelt"), "#!/bin/sh\necho netbelt 0.1.0\n");
    sh("raft-cluster.sh", "up 3").expect(1).expect_stderr(&["cargo was called"]);
}
