//! Tests that a command that keeps failing moves to a node where it works.

use std::fs;
use std::time::{Duration, Instant};

use crate::common::electors::Electors;
use crate::common::{bully_elect, eventually, run, throughout};

const TIMES: [&str; 6] = ["--heartbeat", "100ms", "--timeout", "1500ms", "--grace", "100ms"];
const LONGEST_REST: Duration = Duration::from_secs(9);
const SERVICE: [&str; 3] = ["sh", "-c", "echo $NETBELT_ID >>starts; [ -e works$NETBELT_ID ] && exec sleep 1000"];
const JOB: [&str; 3] = ["sh", "-c", "echo $NETBELT_ID >>starts; [ -e works$NETBELT_ID ]"];

fn electors(flags: &[&str]) -> Electors {
    Electors::of(3, &[&TIMES, flags].concat()).with_command(&SERVICE)
}

fn repair(electors: &Electors, id: u64) {
    fs::write(electors.dir().join(format!("works{id}")), "").unwrap();
}

fn starts(electors: &Electors, id: u64) -> usize {
    let log = fs::read_to_string(electors.dir().join("starts")).unwrap_or_default();
    log.lines().filter(|line| line.parse() == Ok(id)).count()
}

fn warns(electors: &Electors, id: u64) -> bool {
    electors.status(id).is_ok_and(|status| status["warnings"].to_string().contains("the command has failed"))
}

fn runs(electors: &Electors, id: u64) -> bool {
    electors.status(id).is_ok_and(|status| status["command"].is_object())
}

/// Waits for `condition`, and restarts each node that exits, as systemd does.
#[track_caller]
fn supervise(electors: &mut Electors, what: &str, mut condition: impl FnMut(&Electors) -> bool) {
    eventually(what, || {
        for id in electors.ids() {
            if !electors.is_running(id) || electors.node_mut(id).process.has_exited() {
                electors.start(id);
            }
        }
        if condition(electors) {
            Ok(())
        } else {
            Err(format!("starts: {:?}", [1, 2, 3].map(|id| starts(electors, id))))
        }
    });
}

#[expect(clippy::disallowed_methods, reason = "the rests of real processes need a real clock")]
fn check_move(flags: &[&str], attempts: usize) {
    let mut electors = electors(flags);
    repair(&electors, 1);
    for id in [3, 2] {
        supervise(&mut electors, "the attempts", |all| starts(all, id) >= attempts);
    }
    // The total is not fixed, because a run that a new term interrupts is no failure.
    let mut broken_starts = 0;
    let mut since = Instant::now();
    supervise(&mut electors, "the command to stay on 1", |all| {
        let count = starts(all, 2) + starts(all, 3);
        if count > broken_starts {
            broken_starts = count;
            since = Instant::now();
        }
        since.elapsed() > 2 * LONGEST_REST && runs(all, 1)
    });
    assert!(!warns(&electors, 1));
    let mut status = bully_elect();
    status.args(["status", &electors.addr(3).to_string()]);
    // Without `--restart`, the node gets no second attempt, which would make it a standby.
    assert!(attempts == 1 || run(status).expect(0).stdout.contains("the command has failed"));
    repair(&electors, 3);
    assert_eq!(electors.stop(3), Some(0));
    supervise(&mut electors, "the return of the repaired node", |all| runs(all, 3) && !warns(all, 3));
}

#[test]
#[ignore = "slow"]
fn restarted_command_moves_to_healthy_node_and_stays() {
    check_move(&["--take-over", "--restart", "--no-quorum"], 3);
    check_move(&["--take-over", "--restart"], 3);
}

#[test]
#[ignore = "slow"]
fn restarted_nodes_leave_command_to_healthy_node() {
    check_move(&["--take-over", "--no-quorum"], 1);
    check_move(&["--take-over"], 1);
}

#[test]
#[ignore = "slow"]
fn nodes_take_turns_if_command_fails_everywhere() {
    for flags in [&["--restart"][..], &["--no-quorum"]] {
        let mut electors = electors(flags);
        for id in [3, 2, 1] {
            supervise(&mut electors, "a warning", |all| warns(all, id));
        }
        for id in [3, 2, 1] {
            let before = starts(&electors, id);
            supervise(&mut electors, "a further attempt", |all| starts(all, id) > before);
        }
    }
}

#[test]
#[ignore = "slow"]
fn leader_without_command_does_not_end_attempts() {
    let mut electors = electors(&[]).with_command(&[]);
    electors.start(1);
    let mut electors = electors.with_command(&SERVICE);
    for id in [3, 2] {
        supervise(&mut electors, "a further attempt", |all| starts(all, id) > 3);
    }
}

#[test]
#[ignore = "slow"]
fn sticky_leader_without_command_yields_after_shared_outage() {
    for flags in [&["--sticky"][..], &["--sticky", "--no-quorum"]] {
        let mut electors = electors(flags).with_command(&[]);
        electors.start(1);
        let mut electors = electors.with_flag("--restart").with_command(&SERVICE);
        supervise(&mut electors, "two standbys", |all| warns(all, 2) && warns(all, 3));
        let before = starts(&electors, 2);
        supervise(&mut electors, "a further attempt", |all| starts(all, 2) > before);
        repair(&electors, 3);
        supervise(&mut electors, "the command to run", |all| runs(all, 3));
    }
}

#[test]
#[ignore = "slow"]
#[expect(clippy::disallowed_methods, reason = "the rests of real processes need a real clock")]
fn standby_replaces_healthy_leader_without_full_rest() {
    // Node 1 stays down, so the full rest is four timeouts, or 6 s.
    let mut electors = electors(&["--restart", "--no-quorum"]);
    repair(&electors, 2);
    electors.start(3);
    electors.start(2);
    let mut since = Instant::now();
    eventually("the command to stay on 2", || {
        if !(warns(&electors, 3) && runs(&electors, 2)) {
            since = Instant::now();
        }
        if since.elapsed() > Duration::from_secs(2) { Ok(()) } else { Err(format!("{:?}", electors.status(2))) }
    });
    repair(&electors, 3);
    let stopped = Instant::now();
    assert_eq!(electors.stop(2), Some(0));
    electors.wait_for(3);
    assert!(stopped.elapsed() < Duration::from_secs(5), "{:?}", stopped.elapsed());
}

#[test]
#[ignore = "slow"]
fn dying_guard_counts_as_failed_run() {
    let mut electors = Electors::of(1, &TIMES).with_command(&["sh", "-c", "kill -KILL $PPID"]);
    supervise(&mut electors, "a warning", |all| warns(all, 1));
}

#[test]
fn single_node_warns_and_keeps_restarting() {
    let mut electors = Electors::of(1, &["--restart"]).with_command(&SERVICE);
    supervise(&mut electors, "a fourth attempt", |all| starts(all, 1) > 3 && warns(all, 1));
    let warnings = electors.status(1).unwrap()["warnings"].to_string();
    assert!(warnings.contains("restart this node if the warning outlasts a minute"), "{warnings}");
}

#[test]
fn short_run_that_succeeds_is_no_failure() {
    let mut electors = Electors::of(1, &TIMES).with_flag("--restart").with_command(&JOB);
    repair(&electors, 1);
    supervise(&mut electors, "a second run", |all| starts(all, 1) > 1);
    assert_eq!(electors.status(1).unwrap()["failedRuns"], 0);
}

#[test]
#[ignore = "slow"]
fn standby_does_not_take_over_between_successful_runs() {
    let mut electors = Electors::of(2, &TIMES)
        .with_flag("--take-over")
        .with_flag("--no-quorum")
        .with_flag("--restart")
        .with_command(&JOB);
    repair(&electors, 1);
    supervise(&mut electors, "a standby", |all| warns(all, 2));
    // The backoff reaches 6.4 s, which is twice the standby's rest. On a busy machine, the standby can rightly replace a stalled leader.
    let mut before = [0, 0];
    supervise(&mut electors, "eight runs without a takeover", |all| {
        let counts = [1, 2].map(|id| starts(all, id));
        if counts[1] > before[1] {
            before = counts;
        }
        counts[0] >= before[0] + 8
    });
}

fn check_shared_outage(flags: &[&str]) {
    let mut electors = electors(flags);
    for id in [3, 2, 1] {
        supervise(&mut electors, "a warning", |all| warns(all, id));
    }
    repair(&electors, 1);
    supervise(&mut electors, "the command to run on 1", |all| runs(all, 1));
    repair(&electors, 2);
    repair(&electors, 3);
    supervise(&mut electors, "the end of all warnings", |all| runs(all, 1) && !(1..=3).any(|id| warns(all, id)));
}

#[test]
#[ignore = "slow"]
fn standbys_return_after_shared_outage() {
    std::thread::scope(|scope| {
        scope.spawn(|| check_shared_outage(&["--restart"]));
        check_shared_outage(&["--no-quorum"]);
    });
}

#[test]
fn node_whose_command_has_failed_takes_over_only_after_a_restart() {
    let mut electors = electors(&["--take-over"]);
    repair(&electors, 2);
    // The process of node 3 that has failed exits only after the handover. Its successor has the stored failure.
    let has_returned = |all: &Electors| all.status(3).is_ok_and(|status| status["takesOver"] == false);
    supervise(&mut electors, "the command to run on 2", |all| has_returned(all) && runs(all, 2));
    repair(&electors, 3);
    let failed_starts = starts(&electors, 3);
    throughout(Duration::from_secs(4), || assert_eq!(starts(&electors, 3), failed_starts));
    assert_eq!(electors.stop(3), Some(0));
    supervise(&mut electors, "the takeover", |all| runs(all, 3));
}
