//! Tests of `scripts/demo.sh`, and of the code that it shares with the exercises.

use std::fs;
use std::net::TcpListener;
use std::os::unix::fs::symlink;
use std::path::Path;
use std::process::Command;

use regex::Regex;
use tempfile::TempDir;

use crate::common::system::proc;
use crate::common::{Process, has, program_dir, run, write_script};

const ROOT: &str = env!("CARGO_MANIFEST_DIR");

/// A machine with only the basic programs, and a directory for the demo's files.
struct Machine {
    path: TempDir,
    temp: TempDir,
}

impl Machine {
    fn new() -> Self {
        let path = program_dir();
        let programs =
            "cat cut date dirname expr grep head mkdir mktemp rm rmdir sed seq sh sleep sort tail tr uname wc";
        for program in programs.split(' ') {
            let dirs = std::env::var_os("PATH").unwrap();
            let found = std::env::split_paths(&dirs).map(|dir| dir.join(program)).find(|file| file.exists());
            symlink(found.expect(program), path.path().join(program)).unwrap();
        }
        Self { path, temp: tempfile::tempdir().unwrap() }
    }

    fn install(&self, program: &str, script: &str) {
        write_script(&self.path.path().join(program), &format!("#!/bin/sh\n{script}\n"));
    }

    /// Returns a demo that has to build the tools.
    fn unbuilt_demo(&self) -> Command {
        let mut command = Command::new(Path::new(ROOT).join("scripts/demo.sh"));
        command.env("PATH", self.path.path()).env("TMPDIR", self.temp.path()).env("CARGO_HOME", self.temp.path());
        command.env_remove("NETBELT_BIN");
        command
    }

    fn demo(&self) -> Command {
        let mut command = self.unbuilt_demo();
        command.env("NETBELT_BIN", Path::new(env!("CARGO_BIN_EXE_netbelt")).parent().unwrap());
        command
    }

    /// Returns an exercise with these lines, whose commands may wait for one second.
    fn exercise(&self, lines: &str) -> Command {
        let script = format!("set -eu; root=$0 name=test; . \"$root/scripts/lib.sh\"; patience=1; begin_demo; {lines}");
        let mut command = Command::new("sh");
        command.args(["-c", &script, ROOT]).env("TMPDIR", self.temp.path()).env("NETBELT_BIN", self.path.path());
        command
    }

    #[track_caller]
    fn assert_clean(&self) {
        assert_eq!(fs::read_dir(self.temp.path()).unwrap().count(), 0, "files are left");
        let temp = self.temp.path().canonicalize().unwrap();
        for process in fs::read_dir(proc("")).into_iter().flatten().flatten() {
            let dir = fs::read_link(process.path().join("cwd")).unwrap_or_default();
            assert!(!dir.starts_with(&temp), "{} still runs", process.path().display());
        }
    }
}

fn tools() -> impl Iterator<Item = String> {
    let sources = fs::read_dir(Path::new(ROOT).join("src/bin")).unwrap();
    sources.map(|source| source.unwrap().path().file_stem().unwrap().to_str().unwrap().to_owned())
}

#[test]
fn short_demo_runs_every_tool_in_about_100_lines() {
    let machine = Machine::new();
    let mut demo = machine.demo();
    demo.env("RAFT_DIR", "/dev/null/mine").env("NETBELT_KEY_FILE", "/dev/null/mine");
    let result = run(demo).expect(0);
    assert_eq!(result.stderr, "");
    let lines: Vec<_> = result.stdout.lines().collect();
    assert!(lines.len() <= 115, "{} lines:\n{}", lines.len(), result.stdout);
    let commands = lines.iter().filter(|line| line.starts_with("$ "));
    let words: Vec<_> = commands.flat_map(|line| line.split([' ', '('])).collect();
    // `netbelt cluster` starts raft-node.
    for word in tools().filter(|tool| tool != "raft-node").chain(["cluster".into(), "lock".into()]) {
        assert!(words.contains(&word.as_str()), "no command has {word}:\n{}", result.stdout);
    }
    assert!(lines[lines.len() - 4].contains("Three things to try"), "{}", result.stdout);
    machine.assert_clean();
}

/// Returns the exported variables and the cluster directories that the shown commands of `script` leave behind.
fn leftovers(script: &str) -> Vec<&str> {
    let assignment = Regex::new("([A-Z_]+)=").unwrap();
    let new_cluster = Regex::new("show_up |netbelt cluster .*--port").unwrap();
    let mut left = Vec::new();
    let mut clusters = Vec::new();
    for line in script.lines().map(str::trim).filter(|line| line.starts_with("show") || *line == "end_raft") {
        if let Some((_, exports)) = line.split_once("export ") {
            left.extend(assignment.captures_iter(exports).map(|found| found.get(1).unwrap().as_str()));
        }
        if let Some((_, names)) = line.split_once("unset ") {
            left.retain(|name| !names.contains(name));
        }
        if new_cluster.is_match(line) {
            clusters.push(line);
        } else if line.contains("cluster destroy") || line == "end_raft" {
            clusters.pop();
        }
    }
    [left, clusters].concat()
}

/// A variable, or the ports in a cluster's directory, would redirect the README's examples in the same shell.
#[test]
fn pasted_commands_leave_no_variable_or_cluster() {
    assert_eq!(leftovers("show 'export A=1 B=2'\nshow_up 3\nshow 'unset A'"), ["B", "show_up 3"]);
    for entry in fs::read_dir(Path::new(ROOT).join("scripts")).unwrap() {
        let path = entry.unwrap().path();
        // Each exercise destroys the clusters that it starts through replica-lib.sh.
        if path.is_file() && !path.ends_with("replica-lib.sh") {
            assert_eq!(leftovers(&fs::read_to_string(&path).unwrap()), [""; 0], "{}", path.display());
        }
    }
}

#[test]
fn interrupted_demo_leaves_no_process_or_file() {
    let machine = Machine::new();
    let mut demo = Process::start(machine.demo());
    demo.out.line_with("3 nodes in .replica-cluster");
    demo.signal("TERM");
    assert_eq!(demo.wait_for_exit().code(), Some(143));
    machine.assert_clean();
}

#[test]
fn exercise_whose_server_ignores_sigterm_fails_and_leaves_no_process() {
    let machine = Machine::new();
    let lines = "trap '' TERM; command sleep 1000 & trap - TERM; show 'kill $! && wait $!'";
    run(machine.exercise(lines)).expect(1).expect_stderr(&["the command still waits after 1 s"]);
    machine.assert_clean();
}

#[test]
fn curl_in_an_exercise_ignores_a_proxy_and_times_out() {
    if !has(&["curl"]) {
        return;
    }
    let machine = Machine::new();
    let server = TcpListener::bind("127.0.0.1:0").unwrap();
    let mut exercise = machine.exercise(&format!("explain_pasting; show 'curl -s {}'", server.local_addr().unwrap()));
    // Through this proxy, the exit code would be 7.
    exercise.env("http_proxy", "http://127.0.0.1:1").env("NO_PROXY", "own").env_remove("no_proxy");
    let result = run(exercise).expect(1).expect_stderr(&["the exit code is 28"]);
    assert!(result.stdout.contains(" no_proxy='127.0.0.1,localhost,own';"), "{}", result.stdout);
    machine.assert_clean();
}

#[test]
fn unknown_name_lists_a_long_form_for_every_tool() {
    let machine = Machine::new();
    let mut demo = machine.demo();
    demo.arg("paxos");
    let result = run(demo).expect(2).expect_stderr(&["no demo 'paxos'"]);
    for tool in tools().filter(|tool| tool != "netbelt") {
        assert!(result.stderr.contains(&tool), "{tool} is not in:\n{}", result.stderr);
    }
}

#[test]
fn missing_prerequisite_is_reported_before_the_build() {
    let machine = Machine::new();
    let install_cargo = |version: &str| {
        machine.install(
            "cargo",
            &format!("[ $1 != --version ] || exec /bin/echo cargo {version}\necho \"ran $*\"; exit 1"),
        );
    };
    let fails_early = |demo: Command, remedy: &str| {
        let result = run(demo).expect(1).expect_stderr(&[remedy]);
        assert!(!result.stderr.contains("ran build"), "{}", result.stderr);
    };
    install_cargo("1.63.0");
    fails_early(machine.unbuilt_demo(), "rustup update");
    install_cargo("1.200.0");
    fails_early(machine.unbuilt_demo(), "install a C compiler");
    machine.install("cc", "cat >/dev/null");
    let mut replica = machine.unbuilt_demo();
    replica.arg("replica");
    fails_early(replica, "curl is not installed");
    run(machine.unbuilt_demo()).expect(1).expect_stderr(&["ran build --locked --bins\n", "the build failed"]);
    machine.assert_clean();
}
