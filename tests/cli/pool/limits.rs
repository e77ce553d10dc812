//! Tests behaviour under low limits on open files, processes and threads.

use std::assert_matches;

use super::*;
use crate::common::limits::{idle_user, limited_to};
use crate::common::{Process, executable, run};

/// Runs `worker-pool` after the `ulimit` command in `limits`. Asserts that every job succeeds and is logged once. The jobs only sleep.
fn assert_all_jobs_run(limits: &str, jobs: u32, workers: &str, seconds: f32) -> ProcessResult {
    let dir = tempfile::tempdir().unwrap();
    let script =
        format!("{limits}; exec \"$0\" -j {workers} --joblog log --json -- sh -c 'echo $1; exec sleep {seconds}' sh");
    let mut command = Command::new("bash");
    command.args(["-c", &script, executable("worker-pool")]).current_dir(dir.path());
    let result = run_with(command, seq(jobs)).expect(0);
    let (done, summary) = jobs_and_summary(&result);
    assert_eq!((&summary["ok"], &summary["failed"]), (&jobs.into(), &0.into()), "{summary}");
    assert!(done.iter().all(|job| job["stdout"] == format!("{}\n", job["job"])), "each was run");
    let log = fs::read_to_string(dir.path().join("log")).unwrap();
    assert_eq!(log.lines().count(), 1 + jobs as usize);
    result
}

#[test]
fn jobs_wait_if_open_file_limit_is_reached() {
    assert_eq!(
        assert_all_jobs_run("ulimit -n 256", 150, "150", 0.3)
            .expect_stderr(&["at most", "of 150 jobs", "ulimit -n"])
            .stderr
            .lines()
            .count(),
        1
    );
    assert_all_jobs_run("ulimit -n 64", 60, "50", 0.1);
}

#[test]
#[ignore = "slow"]
fn file_limit_of_1024_is_enough_for_150_workers() {
    assert_eq!(assert_all_jobs_run("ulimit -n 1024", 150, "150", 2.0).stderr, "", "150 run at a time");
}

#[test]
fn pool_runs_all_jobs_or_none_under_low_file_limit() {
    let mut successes = 0;
    for files in (5..64).step_by(3).chain([16]) {
        let mut command = Command::new("bash");
        let script = format!("ulimit -n {files}; exec \"$0\" -j4 -- echo");
        command.args(["-c", &script, executable("worker-pool")]);
        let result = run_with(command, seq(9));
        if result.code == Some(0) {
            assert_eq!(sorted(&result.stdout), sorted(&seq(9)), "{files} files");
            successes += 1;
        } else {
            let result = result.expect(6).expect_stderr(&["worker-pool: cannot start", "ulimit -n"]);
            assert_eq!(result.stdout, "", "{files} files");
        }
    }
    let least = if netbelt_os::files::open_count().is_some() { 8 } else { 6 }; // the estimate is cautious
    assert!(successes >= least, "most of these are enough: {successes}");
}

#[test]
#[ignore = "slow"]
fn long_output_is_complete_despite_low_file_limit() {
    let mut command = Command::new("bash");
    let script = "ulimit -n 64; exec \"$0\" -j 20 -k -- sh -c 'head -c 1200000 /dev/zero; echo' sh";
    command.args(["-c", script, executable("worker-pool")]);
    assert_eq!(run_with(command, seq(30)).expect(0).stdout.len(), 30 * 1_200_001);
}

#[test]
#[ignore = "slow"]
fn jobs_do_not_inherit_raised_open_file_limit() {
    for soft in [1024, 40] {
        let mut command = Command::new("bash");
        let script = format!("ulimit -S -n {soft}; ulimit -H -n; exec \"$0\" -j 300 -- sh -c 'ulimit -n' sh");
        command.args(["-c", &script, executable("worker-pool")]);
        let result = run_with(command, seq(400)).expect(0);
        let mut lines = result.stdout.lines();
        let hard = lines.next().unwrap();
        if hard.parse::<u64>().is_ok_and(|hard| hard < 5000) {
            crate::common::skip("a hard limit of 5000 open files");
            return;
        }
        assert_eq!(result.stderr, "", "there is a place for all");
        assert!(lines.all(|limit| limit == soft.to_string()), "{}", result.stdout);
    }
}

#[test]
fn pool_runs_all_jobs_or_none_under_low_process_limit() {
    let dir = tempfile::tempdir().unwrap();
    let mut successes = 0;
    for processes in 1..=14 {
        let Some(mut command) = limited_to(processes, idle_user(), dir.path(), "worker-pool") else { return };
        command.args(["-j6", "--", "sh", "-c", "echo $1; exec sleep 0.1", "sh"]);
        let result = run_with(command, seq(9));
        if result.code == Some(0) {
            assert_eq!(sorted(&result.stdout), sorted(&seq(9)), "{processes} processes");
            successes += 1;
        } else {
            let result = result.expect(6).expect_stderr(&["worker-pool: cannot", "ulimit -u"]);
            assert_eq!(result.stdout, "", "{processes} processes");
        }
    }
    assert!(successes >= 6, "most of these are enough: {successes}");
}

#[test]
fn jobs_can_fork_despite_low_process_limit() {
    let dir = tempfile::tempdir().unwrap();
    for processes in [13, 16, 18] {
        let Some(mut command) = limited_to(processes, idle_user(), dir.path(), "worker-pool") else { return };
        command.args(["-j4", "--shell", "sleep 0.2 | cat; echo {}"]);
        assert_eq!(sorted(&run_with(command, seq(12)).expect(0).stdout), sorted(&seq(12)), "{processes} processes");
    }
}

#[test]
fn resumed_run_executes_jobs_that_could_not_start() {
    let dir = tempfile::tempdir().unwrap();
    let logged = ["--joblog", "log", "--resume", "-j2", "--", "echo"];
    let user = idle_user();
    let Some(mut command) = limited_to(5, user, dir.path(), "worker-pool") else { return };
    // While stdin is open, the pool's own threads use up the process limit, so no job can start.
    command.args(logged);
    let (mut process, mut stdin) = Process::start_with_stdin(command);
    std::io::Write::write_all(&mut stdin, seq(3).as_bytes()).unwrap();
    assert_eq!(process.wait_for_exit().code(), Some(6));
    let stderr = process.err.text();
    assert!(
        ["cannot run echo", "no other job was running", "3 not started"].iter().all(|what| stderr.contains(what)),
        "{stderr}"
    );
    assert_eq!(process.out.text(), "");
    assert_eq!(fs::read_to_string(dir.path().join("log")).unwrap().lines().count(), 1, "the header alone");
    let mut command = limited_to(50, user, dir.path(), "worker-pool").unwrap();
    command.args(logged);
    assert_eq!(sorted(&run_with(command, seq(3)).expect(0).stdout), ["1", "2", "3"]);
}

#[test]
fn signal_stops_pool_even_at_process_limit() {
    let dir = tempfile::tempdir().unwrap();
    let Some(mut command) = limited_to(6, idle_user(), dir.path(), "worker-pool") else { return };
    command.args(["-j4", "--", "sh", "-c", "echo $$ >> pids; exec sleep 1000", "sh"]);
    let (mut process, mut stdin) = Process::start_with_stdin(command);
    std::io::Write::write_all(&mut stdin, seq(4).as_bytes()).unwrap();
    process.err.line_with("jobs wait until others have ended");
    pids(&dir.path().join("pids"), 1);
    process.signal("HUP");
    assert_eq!(process.wait_for_exit().code(), Some(129));
    process.err.line_with("0 of 1 jobs succeeded, 1 cancelled, 3 not started");
}

#[test]
#[ignore = "slow"]
fn no_tool_panics_when_threads_cannot_be_created() {
    let dir = tempfile::tempdir().unwrap();
    let tools: [&[&str]; 7] = [
        &["tcp-echo", "serve", "--listen", "127.0.0.1:0"],
        &["tcp-echo", "send", "localhost:1", "hi"],
        &["tcp-echo", "bench", "localhost:1", "--duration", "1ms", "--warm-up", "0s"],
        &["udp-listen", "--listen", "127.0.0.1:0"],
        &["udp-send", "localhost:1", "hi"],
        &["netsim", "raft", "--seeds", "0..3", "--until", "1s"],
        &["worker-pool", "demo"],
    ];
    for arguments in tools {
        let mut refused = 0;
        for processes in 1..=6 {
            let Some(mut command) = limited_to(processes, idle_user(), dir.path(), arguments[0]) else { return };
            command.args(&arguments[1..]);
            let result = if arguments[0] == "udp-listen" || arguments.contains(&"serve") {
                start_and_stop_server(command)
            } else {
                run(command)
            };
            assert!(!result.stderr.contains("panicked"), "{arguments:?}, {processes}: {}", result.stderr);
            if result.code == Some(6) {
                refused += 1;
                assert!(result.stderr.contains("ulimit -u"), "{arguments:?}, {processes}: {}", result.stderr);
            }
            assert_matches!(result.code, Some(0 | 3 | 6 | 143), "{arguments:?}, {processes}: {result:?}");
        }
        assert!(refused > 0, "{arguments:?}: one process is too few for any");
    }
}

/// Starts a server and waits until it exits. Sends SIGTERM if the server becomes ready.
fn start_and_stop_server(command: Command) -> ProcessResult {
    let mut process = Process::start(command);
    let serves = eventually("a server that serves or ends", || {
        let serves = process.out.text().contains("ready on");
        if serves || process.has_exited() { Ok(serves) } else { Err(process.err.text()) }
    });
    if serves {
        process.signal("TERM");
    }
    let code = process.wait_for_exit().code();
    ProcessResult { code, stdout: process.out.text(), stderr: process.err.text() }
}
