//! Tests of `--check`.

use std::fs;
use std::time::Duration;

use serde_json::Value;

use crate::common::electors::{Electors, TIMES};
use crate::common::system::{has_linux, process_state};
use crate::common::{eventually, has, run, throughout};
use crate::pool::{pids, wait_until_all_exit};

const CHECK: &str = "echo >>checks; [ -e works$NETBELT_ID ] || { echo first >&2; echo no reply >&2; exit 7; }";

fn electors(count: u64, check: &str, flags: &[&str]) -> Electors {
    let flags = [&TIMES[..], &["--check", check, "--check-interval", "100ms"], flags].concat();
    Electors::of(count, &flags).with_command(&["sleep", "1000"])
}

fn events(electors: &Electors, id: u64, name: &str) -> Vec<Value> {
    electors.node(id).process.out.events().into_iter().filter(|event| event["event"] == name).collect()
}

#[track_caller]
fn wait_for_more_checks(electors: &Electors, count: usize) {
    let checks = || fs::read(electors.dir().join("checks")).unwrap_or_default().len();
    let wanted = checks() + count;
    eventually("further checks", || if checks() >= wanted { Ok(()) } else { Err(checks()) });
}

#[test]
fn failed_check_moves_command_and_says_why() {
    let electors = electors(3, CHECK, &["--check-start-period", "1h", "--check-timeout", "1m"]);
    for id in [2, 3] {
        fs::write(electors.dir().join(format!("works{id}")), "").unwrap();
    }
    let electors = electors.started();
    electors.node(3).process.out.event("command_started");
    wait_for_more_checks(&electors, 2);
    fs::remove_file(electors.dir().join("works3")).unwrap();
    assert_eq!(electors.node(3).process.out.event("command_ended")["by"], "check");
    electors.wait_for(2);
    let failures = events(&electors, 3, "check_failed");
    assert_eq!(failures.iter().map(|event| event["failures"].clone()).collect::<Vec<_>>(), [1, 2, 3]);
    assert_eq!(failures[2]["message"], "exit code 7: no reply");
    let status = electors.status(3).unwrap();
    assert_eq!(status["checkFailure"], "exit code 7: no reply");
    assert!(status["warnings"].to_string().contains("has failed its check"), "{status}");
    // A node that is no standby would take over again within this time.
    throughout(Duration::from_secs(4), || assert_eq!(events(&electors, 3, "command_started").len(), 1));
}

#[test]
fn failures_in_start_period_do_not_count() {
    let electors = electors(1, CHECK, &["--check-start-period", "1h"]).started();
    wait_for_more_checks(&electors, 6);
    assert_eq!(events(&electors, 1, "check_failed"), [] as [Value; 0]);
    assert!(electors.status(1).unwrap()["checkFailure"].is_null());
}

#[test]
fn lone_node_kills_hanging_check_and_restarts_command() {
    let flags = ["--check-start-period", "0s", "--check-timeout", "1s", "--check-failures", "1"];
    let electors = electors(1, "sleep 1000 & echo $! >>pids; wait", &flags).started();
    assert_eq!(electors.node(1).process.out.event("check_failed")["message"], "timed out after 1s");
    wait_until_all_exit(&pids(&electors.dir().join("pids"), 1)[..1]);
    eventually("a second run", || {
        let starts = events(&electors, 1, "command_started").len();
        if starts > 1 { Ok(()) } else { Err(starts) }
    });
}

#[test]
fn node_restarts_command_at_once_if_its_only_live_peer_has_none() {
    let flags = ["--check-start-period", "0s", "--check-timeout", "1m", "--check-failures", "1"];
    let mut electors = electors(3, "! rm hangs", &flags).started();
    electors.wait_for(3);
    assert_eq!(electors.stop(1), Some(0));
    electors.set_flags(&TIMES);
    let mut electors = electors.with_command(&[]);
    electors.start(1);
    electors.wait_for(3);
    electors.kill(2);
    eventually("that node 3 misses node 2", || {
        let down = events(&electors, 3, "peer_down");
        if down.iter().any(|event| event["peer"] == 2) { Ok(()) } else { Err(down.len()) }
    });
    let starts = || events(&electors, 3, "command_started");
    let before = eventually("a run", || Some(starts()).filter(|starts| !starts.is_empty()).ok_or("none"));
    fs::write(electors.dir().join("hangs"), "").unwrap();
    let next = eventually("a further run", || starts().get(before.len()).cloned().ok_or("none"));
    assert_eq!(next["term"], before[before.len() - 1]["term"], "the node has kept its leadership");
}

#[test]
fn check_ends_if_node_is_killed() {
    if !crate::pool::finds_daemons() {
        return;
    }
    let mut electors = electors(1, "echo $$ >>pids; exec sleep 1000", &["--check-timeout", "1h"]).started();
    let check = pids(&electors.dir().join("pids"), 1);
    electors.node_mut(1).process.signal("KILL");
    wait_until_all_exit(&check);
}

#[test]
#[ignore = "slow"]
fn nodes_take_turns_if_check_fails_everywhere() {
    let electors = electors(3, CHECK, &["--check-start-period", "0s"]).started();
    for (id, runs) in [(3, 1), (2, 1), (1, 1), (3, 2), (2, 2), (1, 2)] {
        eventually(&format!("run {runs} of node {id}"), || {
            let ends = events(&electors, id, "command_ended").iter().filter(|end| end["by"] == "check").count();
            if ends >= runs { Ok(()) } else { Err(ends) }
        });
    }
}

#[test]
fn command_that_exits_before_it_passes_its_check_has_failed() {
    let forking = |flags| electors(1, "false", flags).with_command(&["true"]);
    run(forking(&[]).invocation(1)).expect(1).expect_stderr(&["must stay in the foreground"]);
    let electors = forking(&["--restart"]).started();
    electors.node(1).process.err.line_with("the command has failed in its last 3 runs");
}

#[test]
fn daemon_of_a_check_leaves_no_zombie() {
    if !has_linux("adopted orphans") || !has(&["setsid"]) {
        return;
    }
    let electors = electors(1, "echo >>checks; setsid -w sh -c 'sleep 0.1 & echo $! >>pids'", &[]).started();
    let daemons = pids(&electors.dir().join("pids"), 1);
    eventually("the end of the daemon", || process_state(&daemons[0]).map_or(Ok(()), Err));
    assert_eq!(events(&electors, 1, "command_ended"), [] as [Value; 0]);
}
