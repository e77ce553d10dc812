//! Tests on a system without pidfds, such as Linux before 5.3. strace makes the system calls fail.

use std::process::Command;

use crate::common::system::{can_show_proc, with_proc};
use crate::common::{ProcessResult, bully_elect, inside, run, skip, worker_pool};

/// The errors of an old kernel and of a sandbox.
const ERRORS: [&str; 2] = ["ENOSYS", "EPERM"];

/// Runs `command` until it and all its descendants have exited. Returns `None` if strace cannot run.
fn without_pidfds(error: &str, command: &Command) -> Option<ProcessResult> {
    let strace = || {
        let mut strace = Command::new("strace");
        let calls = "pidfd_open,pidfd_send_signal";
        strace.args(["-f", "-o", "/dev/null", &format!("-etrace={calls}"), &format!("-einject={calls}:error={error}")]);
        strace
    };
    if !strace().arg("true").output().is_ok_and(|output| output.status.success()) {
        skip("strace");
        return None;
    }
    can_show_proc().then(|| run(with_proc(inside(strace(), command))))
}

#[test]
fn pool_reports_the_status_of_each_job() {
    for error in ERRORS {
        let mut pool = worker_pool();
        // The job closes its pipes first, so only its exit can wake the pool.
        pool.args(["-j3", "-k", "--json", "sh", "-c", "exec >&- 2>&-; sleep .1; exit $0", ":::", "0", "3", "4"]);
        let Some(result) = without_pidfds(error, &pool) else { return };
        let lines = result.expect(1).stdout;
        let events = lines.lines().map(|line| serde_json::from_str::<serde_json::Value>(line).unwrap());
        assert_eq!(events.filter_map(|event| event["exit"].as_u64()).collect::<Vec<_>>(), [0, 3, 4], "{lines}");
    }
}

#[test]
fn timeout_ends_the_daemon_of_a_job() {
    let mut pool = worker_pool();
    pool.args(["--timeout", "2s", "sh", "-c", "setsid sleep $0 & wait", ":::", "1000"]);
    // strace waits for the daemon, so it returns only if the daemon was ended.
    let Some(result) = without_pidfds(ERRORS[0], &pool) else { return };
    result.expect(1).expect_stderr(&["timed out"]);
}

#[test]
#[ignore = "slow"]
fn elector_runs_its_command_once_and_exits_with_its_code() {
    for error in ERRORS {
        let mut elector = bully_elect();
        elector.args(["--id", "1", "--listen", "127.0.0.1:0", "--", "sh", "-c", "echo ran; exit 7"]);
        let Some(result) = without_pidfds(error, &elector) else { return };
        assert_eq!(result.expect(7).stdout, "ran\n");
    }
}
