//! Tests that a planned handover lets the command finish, and that a lost lease does not.

use std::fs;
use std::io::{BufRead, BufReader};
use std::process::Stdio;
use std::time::Duration;

use crate::common::electors::{Electors, TIMES};
use crate::common::{eventually, signal, throughout};

/// After SIGTERM, the command's own process exits at once. Its child saves once the file `finish` exists.
const SERVICE: &str = r#"
(
    trap 'trap "" TERM; echo "stopping $NETBELT_ID" >>log; until [ -e finish ]; do sleep 0.05; done; echo "saved $NETBELT_ID" >>log; exit' TERM
    echo "started $NETBELT_ID" >>log
    while :; do sleep 0.05; done
) &
wait"#;
/// Longer than the lease and the grace period of [`TIMES`].
const OVER_A_LEASE: Duration = Duration::from_secs(3);

fn electors(flags: &[&str]) -> Electors {
    Electors::of(3, &[&TIMES, flags].concat()).with_command(&["sh", "-c", SERVICE])
}

fn log(electors: &Electors) -> String {
    fs::read_to_string(electors.dir().join("log")).unwrap_or_default()
}

#[track_caller]
fn wait_for_log(electors: &Electors, end: &str) {
    eventually(end, || if log(electors).ends_with(end) { Ok(()) } else { Err(log(electors)) });
}

/// Starts a cluster in which `leader` runs the command, and no higher node is up.
fn led_by(leader: u64, flags: &[&str]) -> Electors {
    let mut electors = electors(flags);
    let finish = electors.dir().join("finish");
    fs::write(&finish, "").unwrap();
    electors = electors.started();
    electors.wait_for(3);
    if leader < 3 {
        assert_eq!(electors.stop(3), Some(0));
    }
    wait_for_log(&electors, &format!("started {leader}\n"));
    fs::remove_file(finish).unwrap();
    electors
}

#[track_caller]
fn assert_finishes_first(electors: &Electors, old: u64, new: u64) {
    wait_for_log(electors, &format!("stopping {old}\n"));
    throughout(OVER_A_LEASE, || assert_eq!(electors.status(old).unwrap()["role"], "leader"));
    fs::write(electors.dir().join("finish"), "").unwrap();
    wait_for_log(electors, &format!("stopping {old}\nsaved {old}\nstarted {new}\n"));
    electors.node(old).process.out.event("command_stopping");
}

#[test]
fn stopped_leader_leads_until_all_processes_of_command_have_exited() {
    for flags in [&[][..], &["--no-quorum"]] {
        let mut electors = led_by(3, flags);
        electors.node(3).process.signal("TERM");
        assert_finishes_first(&electors, 3, 2);
        assert_eq!(electors.node_mut(3).process.wait_for_exit().code(), Some(0));
    }
}

#[test]
fn returning_node_waits_for_command() {
    let mut electors = led_by(2, &["--take-over"]);
    electors.start(3);
    assert_finishes_first(&electors, 2, 3);
}

#[test]
fn returning_node_does_not_wait_without_quorum() {
    let mut electors = led_by(2, &["--take-over", "--no-quorum", "--stop-timeout", "1h"]);
    electors.start(3);
    wait_for_log(&electors, "stopping 2\nstarted 3\n");
}

#[test]
fn lost_lease_ends_handover_within_grace() {
    let mut electors = led_by(3, &["--stop-timeout", "1h"]);
    electors.node(3).process.signal("TERM");
    wait_for_log(&electors, "stopping 3\n");
    electors.cut(3, &[1, 2]);
    wait_for_log(&electors, "stopping 3\nstarted 2\n");
    fs::write(electors.dir().join("finish"), "").unwrap();
    assert_eq!(electors.node_mut(3).process.wait_for_exit().code(), Some(0));
    assert!(log(&electors).ends_with("stopping 3\nstarted 2\n"), "{}", log(&electors));
}

#[test]
fn handover_ends_after_stop_timeout_of_leader() {
    let mut electors = led_by(2, &["--take-over", "--stop-timeout", "1s"]);
    electors.set_flags(&[&TIMES[..], &["--take-over"]].concat()); // the nodes need not agree on this time
    electors.start(3);
    wait_for_log(&electors, "stopping 2\nstarted 3\n");
    electors.node(2).process.err.line_with("raise --stop-timeout");
}

#[test]
fn stop_ends_command_that_is_just_starting() {
    let electors = Electors::of(1, &TIMES).with_command(&["sh", "-c", "sleep 20; echo survived >log"]);
    let mut node = electors.invocation(1).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    let mut events = BufReader::new(node.stdout.take().unwrap()).lines().map(Result::unwrap);
    assert!(events.any(|line| line.contains(r#""event":"leader""#)));
    signal(node.id(), "TERM");
    let output = node.wait_with_output().unwrap(); // also waits for the command, which has the same stderr
    assert_eq!((output.status.code(), log(&electors).as_str()), (Some(0), ""));
}

#[test]
fn stop_signal_replaces_only_the_first_sigterm() {
    let script =
        "trap 'echo USR1 >>log' USR1; trap 'echo TERM >>log; exit' TERM; echo up >>log; while :; do sleep 0.05; done";
    let flags = [&TIMES[..], &["--stop-signal", "usr1", "--stop-timeout", "1s"]].concat();
    let mut electors = Electors::of(1, &flags).with_command(&["sh", "-c", script]).started();
    wait_for_log(&electors, "up\n");
    assert_eq!(electors.stop(1), Some(0));
    assert_eq!(log(&electors), "up\nUSR1\nTERM\n");
}
