//! Tests `raft-ctl once`.

use std::fs;
use std::path::Path;
use std::process::Command;

use serde_json::{Value, json};

use crate::common::{Process, TestNode, data_dir, eventually, raft_ctl, run};

fn once(node: &TestNode, dir: &Path, options: &str, script: &str) -> Command {
    let mut command = raft_ctl();
    command.args(["--nodes", &node.addr.to_string(), "once", "job"]).args(options.split(' '));
    command.args(["--", "sh", "-c", script]).current_dir(dir).env("XDG_STATE_HOME", dir);
    command
}

fn ctl(node: &TestNode, dir: &Path, arguments: &[&str]) -> Command {
    let mut command = raft_ctl();
    command.args(["--nodes", &node.addr.to_string()]).args(arguments).env("XDG_STATE_HOME", dir);
    command
}

fn wait_for_waiter(node: &TestNode) {
    eventually("a waiter", || node.get("/locks/once%2Fjob").json()["waiters"].get(0).cloned().ok_or("none"));
}

#[test]
fn one_caller_runs_the_job_even_if_it_fails() {
    let dir = data_dir();
    let node = TestNode::alone(dir.path());
    let job = "echo $RAFT_LOCK_TOKEN >>runs; exit 7";
    let mut callers = [(); 3].map(|()| Process::start(once(&node, dir.path(), "--window 1h", job)));
    let mut codes = callers.each_mut().map(|caller| caller.wait_for_exit().code());
    codes.sort_unstable();
    assert_eq!(codes, [0, 0, 7].map(Some));
    assert!(callers.iter().all(|caller| caller.out.text().is_empty()));
    assert_eq!(run(once(&node, dir.path(), "--window 1h", job)).expect(0).stderr, "");
    let record: Value = serde_json::from_str(&run(ctl(&node, dir.path(), &["get", "once/job"])).stdout).unwrap();
    let runs = fs::read_to_string(dir.path().join("runs")).unwrap();
    assert_eq!((runs, &record["exit"]), (format!("{}\n", record["token"]), &json!(7)));

    for (round, code) in [(record["round"].as_u64().unwrap() - 3600, 7), (u64::MAX, 7)] {
        run(ctl(&node, dir.path(), &["set", "once/job", &json!({ "round": round }).to_string()])).expect(0);
        run(once(&node, dir.path(), "--window 1h", job)).expect(code);
    }
}

#[test]
fn waiting_caller_replaces_a_runner_that_is_stopped_or_killed() {
    for signal in ["TERM", "KILL"] {
        let dir = data_dir();
        let node = TestNode::alone(dir.path());
        let ttl = if signal == "KILL" { "3s" } else { "1h" };
        let job = "trap 'exit 0' TERM; echo ready >&2; while :; do sleep 0.1; done";
        let mut runner = Process::start(once(&node, dir.path(), &format!("--window 1h --ttl {ttl}"), job));
        runner.err.line_with("ready");
        let mut waiter = Process::start(once(&node, dir.path(), "--window 1h", "echo done"));
        wait_for_waiter(&node);
        runner.signal(signal);
        assert!(!runner.wait_for_exit().success());
        assert_eq!((waiter.wait_for_exit().code(), &*waiter.out.text()), (Some(0), "done\n"), "{signal}");
    }
}

#[test]
fn caller_gives_up_behind_another_round_and_without_a_store() {
    let dir = data_dir();
    let mut node = TestNode::alone(dir.path());
    let holder = Process::start(ctl(&node, dir.path(), &["lock", "once/job", "--value", "60", "--ttl", "1h"]));
    holder.out.line_with("holding");
    let late = run(once(&node, dir.path(), "--wait 1ms", "echo ran")).expect(1);
    assert_eq!(late.expect_stderr(&["the job did not run"]).stdout, "");
    node.stop();
    assert_eq!(run(once(&node, dir.path(), "--wait 1ms --timeout 100ms", "echo ran")).expect(3).stdout, "");
}

#[test]
fn job_that_gets_a_stop_signal_before_its_runner_is_not_recorded() {
    let dir = data_dir();
    let node = TestNode::alone(dir.path());
    let job = "until [ -s runner ]; do sleep 0.05; done; kill $(cat runner); exit 143";
    let mut runner = Process::start(once(&node, dir.path(), "--window 1h", job));
    fs::write(dir.path().join("runner"), runner.pid().to_string()).unwrap();
    assert_eq!(runner.wait_for_exit().code(), Some(143));
    assert_eq!(run(once(&node, dir.path(), "--window 1h", "echo again")).expect(0).stdout, "again\n");
}
