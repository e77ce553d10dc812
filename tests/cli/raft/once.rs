//! Tests `raft-ctl once`.

use std::fs;
use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;

use serde_json::{Value, json};

use crate::common::fault_injector::Firewall;
use crate::common::system::{has_linux, process_state};
use crate::common::{Process, TestNode, data_dir, eventually, has, raft_ctl, run, skip};
use crate::pool::{pids, wait_until_all_exit, without_warning};

/// Runs until the file `go` exists.
const WAIT_FOR_GO: &str = "until [ -e go ]; do sleep 0.05; done";

fn once(node: &TestNode, dir: &Path, options: &str, script: &str) -> Command {
    once_at(node.addr, dir, options, script)
}

fn once_at(addr: SocketAddr, dir: &Path, options: &str, script: &str) -> Command {
    let mut command = raft_ctl();
    command.args(["--nodes", &addr.to_string(), "once", "job"]).args(options.split(' '));
    command.args(["--", "sh", "-c", script]).current_dir(dir).env("XDG_STATE_HOME", dir);
    command
}

fn ctl(node: &TestNode, dir: &Path, arguments: &[&str]) -> Command {
    let mut command = raft_ctl();
    command.args(["--nodes", &node.addr.to_string()]).args(arguments).env("XDG_STATE_HOME", dir);
    command
}

fn record(node: &TestNode) -> Value {
    serde_json::from_str(&node.value("once/job").unwrap()).unwrap()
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
    let record = record(&node);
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

#[test]
fn children_of_a_finished_job_keep_running() {
    if !has(&["setsid"]) {
        return;
    }
    let dir = data_dir();
    let node = TestNode::alone(dir.path());
    let child = format!("sh -c '{WAIT_FOR_GO}; echo $$ >>finished' >/dev/null 2>&1 &");
    let job = format!("{child} setsid {child} exit 7");
    let result = run(once(&node, dir.path(), "--window 1h", &job)).expect(7);
    assert_eq!(without_warning(&result.stderr), "");
    assert_eq!(record(&node)["exit"], 7);
    fs::write(dir.path().join("go"), "").unwrap();
    pids(&dir.path().join("finished"), 2);
}

#[test]
fn children_end_with_a_job_that_does_not_exit_by_itself() {
    if !has_linux("a subreaper") || !has(&["setsid"]) {
        return;
    }
    for (end, code) in [("kill $(cat runner); wait", 143), ("kill -KILL $$", 137)] {
        let dir = data_dir();
        let node = TestNode::alone(dir.path());
        let job = format!("trap 'exit 0' TERM; setsid sleep 1000 & echo $! >child; {WAIT_FOR_GO}; {end}");
        let mut runner = Process::start(once(&node, dir.path(), "--window 1h", &job));
        fs::write(dir.path().join("runner"), runner.pid().to_string()).unwrap();
        fs::write(dir.path().join("go"), "").unwrap();
        assert_eq!(runner.wait_for_exit().code(), Some(code));
        wait_until_all_exit(&pids(&dir.path().join("child"), 1));
    }
}

#[test]
fn paused_runner_fails_only_if_its_guard_has_ended_a_child() {
    if !has_linux("a subreaper") {
        return;
    }
    let scene = |end: &str| {
        let dir = data_dir();
        let node = TestNode::alone(dir.path());
        let job = format!("echo $$ >job; {WAIT_FOR_GO}; {end}");
        let mut runner = Process::start(once(&node, dir.path(), "--window 1h --ttl 5s", &job));
        pids(&dir.path().join("job"), 1);
        runner.signal("STOP");
        eventually("the pause", || (process_state(runner.pid()) == Some('T')).ok_or("it runs"));
        fs::write(dir.path().join("go"), "").unwrap();
        wait_for_free_lock(&node);
        runner.signal("CONT");
        (runner.wait_for_exit().code(), record(&node)["exit"].as_u64())
    };
    std::thread::scope(|scope| {
        let scenes = ["true", "sleep 1000 &"].map(|end| scope.spawn(move || scene(end)));
        assert_eq!(scenes.map(|scene| scene.join().unwrap()), [(Some(0), Some(0)), (Some(124), None)]);
    });
}

fn wait_for_free_lock(node: &TestNode) {
    eventually("a free lock", || node.get("/locks/once%2Fjob").json()["holder"].is_null().ok_or("held"));
}

/// Starts a runner, closes the `firewall` before it, and lets its job finish.
fn cut_off_runner(node: &TestNode, dir: &Path, firewall: &Firewall, options: &str) -> Process {
    let options = format!("--window 1h --json {options}");
    let runner = Process::start(once_at(firewall.before(node.addr), dir, &options, WAIT_FOR_GO));
    runner.out.event("command_started");
    firewall.close();
    fs::write(dir.join("go"), "").unwrap();
    runner.out.event("command_ended");
    runner
}

fn revoke_lock(node: &TestNode, runner: &Process) {
    let lease = &runner.out.event("acquired")["lease"];
    node.request("DELETE", &format!("/leases/{}", lease.as_str().unwrap()), "").expect(200);
}

#[test]
fn runner_records_without_its_lock_and_keeps_a_later_round() {
    let dir = data_dir();
    let node = TestNode::alone(dir.path());
    let firewall = Firewall::open();
    let mut runner = cut_off_runner(&node, dir.path(), &firewall, "--ttl 1h");
    let round: u64 = node.get("/locks/once%2Fjob").json()["holder"]["value"].as_str().unwrap().parse().unwrap();
    revoke_lock(&node, &runner);
    let token = runner.out.event("acquired")["token"].as_u64().unwrap() + 1;
    let later = round + 3600;
    node.set("once/job", &json!({ "round": later, "token": token, "exit": 9, "rounds": [0, later] }).to_string());
    firewall.reopen();
    assert!(runner.wait_for_exit().success());
    let record = record(&node);
    assert_eq!([&record["round"], &record["token"], &record["exit"]], [&json!(later), &json!(token), &json!(9)]);
    assert_eq!(record["rounds"], json!([0, round, 3600]));
}

#[test]
fn caller_that_returns_from_an_outage_first_waits_for_the_record() {
    let dir = data_dir();
    let node = TestNode::alone(dir.path());
    let [before_runner, before_waiter] = [(); 2].map(|()| Firewall::open());
    let mut runner = cut_off_runner(&node, dir.path(), &before_runner, "--ttl 1h");
    let options = "--window 1h --wait 1h --ttl 5s --timeout 60s";
    let mut waiter = Process::start(once_at(before_waiter.before(node.addr), dir.path(), options, "echo again"));
    wait_for_waiter(&node);
    before_waiter.close();
    revoke_lock(&node, &runner);
    wait_for_free_lock(&node);
    before_waiter.reopen();
    eventually("a holder", || node.get("/locks/once%2Fjob").json()["holder"].as_object().map(drop).ok_or("free"));
    before_runner.reopen();
    assert!(runner.wait_for_exit().success() && waiter.wait_for_exit().success());
    assert_eq!(waiter.out.text(), "");
}

#[test]
fn runner_that_cannot_record_fails_after_its_wait_or_a_signal() {
    let scene = |(options, signal): (&str, Option<&str>)| {
        let dir = data_dir();
        let node = TestNode::alone(dir.path());
        let mut runner = cut_off_runner(&node, dir.path(), &Firewall::open(), &format!("--timeout 2s {options}"));
        if let Some(signal) = signal {
            runner.signal(signal);
        }
        runner.err.line_with("the job has exited with 0, but cannot be recorded");
        runner.wait_for_exit().code()
    };
    std::thread::scope(|scope| {
        let scenes =
            [("--wait 1h", Some("TERM")), ("--ttl 6s --wait 6s", None)].map(|it| scope.spawn(move || scene(it)));
        assert_eq!(scenes.map(|scene| scene.join().unwrap()), [Some(143), Some(3)]);
    });
}

#[test]
fn fast_clock_neither_silences_nor_repeats_a_round() {
    let library = format!("/usr/lib/{}-linux-gnu/faketime/libfaketimeMT.so.1", std::env::consts::ARCH);
    if !Path::new(&library).exists() {
        return skip("faketime");
    }
    let dir = data_dir();
    let node = TestNode::alone(dir.path());
    let runs = |time: &str| {
        let mut command = once(&node, dir.path(), "--window 1m", "echo ran");
        command.env("LD_PRELOAD", &library).env("FAKETIME", format!("2030-03-01 {time}:01"));
        command.env("FAKETIME_DONT_FAKE_MONOTONIC", "1").env("NO_FAKE_STAT", "1");
        run(command).expect(0).stdout == "ran\n"
    };
    assert_eq!(["13:00", "12:05", "12:05", "12:10", "13:00"].map(runs), [true, true, false, true, false]);
}

#[test]
fn caller_fails_if_the_record_starts_after_its_round() {
    let dir = data_dir();
    let node = TestNode::alone(dir.path());
    run(once(&node, dir.path(), "--window 1m", "true")).expect(0);
    node.set("once/job", &json!({ "round": record(&node)["round"].as_u64().unwrap() + 1800 }).to_string());
    let result = run(once(&node, dir.path(), "--window 1m", "echo ran")).expect(1);
    assert_eq!(result.expect_stderr(&["has only later rounds"]).stdout, "");
}
