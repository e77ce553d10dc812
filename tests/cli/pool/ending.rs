//! Tests timeouts, retries, `--halt` and `--first`, and checks that stopped jobs leave no processes behind.

use std::io::Write;

use super::*;
use crate::common::{Process, ReadMode, executable, signal};

/// A script that records its own process id and that of a child. The child survives unless the whole process group is killed.
const FAMILY: &str = "sleep 1000 & echo $$ $! >> pids; wait";

#[test]
fn timeout_kills_job_and_its_children() {
    let dir = tempfile::tempdir().unwrap();
    let result = run_pool_in(dir.path(), "a\nb\n", &["--timeout", "3s", "--json", "--", "sh", "-c", FAMILY]).expect(1);
    let (jobs, summary) = jobs_and_summary(&result);
    assert!(jobs.iter().all(|job| job["status"] == "timeout" && job["signal"] == 15), "{jobs:?}");
    assert_eq!(summary["timeout"], 2);
    let pids = pids(&dir.path().join("pids"), 4);
    assert!(pids.iter().all(|pid| !is_alive(pid)), "all are gone when worker-pool is: {pids:?}");
}

#[test]
fn timeout_kills_children_that_left_process_group() {
    if !finds_daemons() {
        return;
    }
    let dir = tempfile::tempdir().unwrap();
    // The job starts three processes: a child in its own session, an orphaned daemon, and a daemon that survives SIGTERM.
    // None of them keeps the job's output open.
    let apart = "setsid sleep 1000 >/dev/null 2>&1 & echo $! >> pids";
    let daemon = "(setsid sh -c 'echo $$ >> pids; exec sleep 1000' >/dev/null 2>&1 &)";
    let survives_sigterm =
        "(setsid sh -c 'trap : TERM; echo $$ >> pids; while :; do sleep 1000; done' >/dev/null 2>&1 &)";
    let script = format!("{apart}; {daemon}; {survives_sigterm}; echo $$ >> pids; wait; sleep 1000");
    let arguments = ["--timeout", "3s", "--grace", "300ms", "--json", "--", "sh", "-c", &script];
    let (jobs, _) = jobs_and_summary(&run_pool_in(dir.path(), "a\n", &arguments).expect(1));
    assert_eq!(jobs[0]["status"], "timeout", "{}", jobs[0]);
    let pids = pids(&dir.path().join("pids"), 4);
    assert!(pids.iter().all(|pid| !is_alive(pid)), "all are gone when worker-pool is: {pids:?}");
}

#[test]
fn timeout_kills_jobs_of_nested_pool() {
    if !finds_daemons() {
        return;
    }
    let dir = tempfile::tempdir().unwrap();
    let inner = format!(
        "exec '{}' -- sh -c 'trap : TERM; echo $$ >> pids; while :; do sleep 1; done'",
        executable("worker-pool")
    );
    let script = format!("echo x | {{ {inner}; }}");
    let arguments = ["--timeout", "3s", "--grace", "300ms", "--", "sh", "-c", &script];
    run_pool_in(dir.path(), "a\n", &arguments).expect(1).expect_stderr(&["timed out after 3s"]);
    let pids = pids(&dir.path().join("pids"), 1);
    assert!(!is_alive(&pids[0]), "{pids:?}");
}

#[test]
fn timeout_does_not_kill_processes_of_other_jobs() {
    if !crate::common::has(&["setsid"]) {
        return;
    }
    let dir = tempfile::tempdir().unwrap();
    // Job 1 times out. Job 2 succeeds and leaves a background process, which is allowed.
    let script = "case $1 in 1) exec sleep 1000;; 2) setsid sleep 1000 >/dev/null 2>&1 & echo $! >> pids;; esac";
    let arguments = ["-j2", "--timeout", "2s", "--", "sh", "-c", script, "sh"];
    run_pool_in(dir.path(), seq(2), &arguments)
        .expect(1)
        .expect_stderr(&["job 1 (1): timed out", "1 of 2 jobs succeeded"]);
    let pids = pids(&dir.path().join("pids"), 1);
    assert!(is_alive(&pids[0]));
    signal(pids[0].parse().unwrap(), "KILL");
}

#[test]
fn job_is_killed_if_it_ignores_sigterm() {
    let dir = tempfile::tempdir().unwrap();
    let ignores_sigterm = "trap '' TERM; sleep 1000 & echo $$ $! >> pids; wait";
    let arguments = ["--timeout", "3s", "--grace", "100ms", "--json", "--", "sh", "-c", ignores_sigterm];
    let (jobs, _) = jobs_and_summary(&run_pool_in(dir.path(), "a\n", &arguments).expect(1));
    assert_eq!((&jobs[0]["status"], &jobs[0]["signal"]), (&"timeout".into(), &9.into()), "{}", jobs[0]);
    assert!(pids(&dir.path().join("pids"), 2).iter().all(|pid| !is_alive(pid)));
}

#[test]
fn child_of_job_is_killed_if_it_ignores_sigterm() {
    let dir = tempfile::tempdir().unwrap();
    // The job's child redirects its output. So the pool cannot detect the child by an open pipe, and must find it in the process table.
    let script = "(trap '' TERM; echo ready > up; exec sleep 1000 >/dev/null 2>&1) & echo $$ $! >> pids; wait";
    let arguments = ["--timeout", "3s", "--grace", "100ms", "--", "sh", "-c", script];
    run_pool_in(dir.path(), "a\n", &arguments).expect(1).expect_stderr(&["timed out after 3s"]);
    assert!(pids(&dir.path().join("pids"), 2).iter().all(|pid| !is_alive(pid)));
}

#[test]
fn job_can_clean_up_during_grace_period() {
    let script = "trap 'echo cleaned up; exit 0' TERM; sleep 1000 & wait";
    let arguments = ["--timeout", "3s", "--grace", "20s", "--json", "--", "sh", "-c", script];
    let (jobs, _) = jobs_and_summary(&run_pool("a\n", &arguments).expect(1));
    assert_eq!((&jobs[0]["status"], &jobs[0]["stdout"]), (&"timeout".into(), &"cleaned up\n".into()), "{}", jobs[0]);
}

#[test]
fn background_process_does_not_keep_job_from_finishing() {
    let dir = tempfile::tempdir().unwrap();
    let script = "sleep 1000 & echo $! > pids; echo done";
    let arguments = ["--grace", "200ms", "--", "sh", "-c", script];
    let result = run_pool_in(dir.path(), "a\n", &arguments).expect(0).expect_stderr(&["left processes behind"]);
    assert_eq!(result.stdout, "done\n");
    let pids = pids(&dir.path().join("pids"), 1);
    assert!(is_alive(&pids[0]), "as with xargs, it lives on");
    signal(pids[0].parse().unwrap(), "KILL");

    // If the background process does not keep the output open, the pool does not wait at all.
    let script = "sleep 1000 >/dev/null 2>&1 & echo $! > pids; echo done";
    let result = run_pool_in(dir.path(), "a\n", &["--grace", "1000s", "--", "sh", "-c", script]).expect(0);
    assert_eq!((result.stdout.as_str(), result.stderr.as_str()), ("done\n", ""));
    signal(super::pids(&dir.path().join("pids"), 1)[0].parse().unwrap(), "KILL");
}

#[test]
fn leftover_child_process_does_not_cause_job_timeout() {
    let dir = tempfile::tempdir().unwrap();
    let script = "sleep 1000 & echo $! >> pids; echo done; exit $1";
    let arguments = ["--timeout", "2s", "--grace", "1000s", "--retries", "1", "--backoff", "1ms", "--joblog", "log"];
    let arguments = [&arguments[..], &["--json", "-j2", "--", "sh", "-c", script, "sh"]].concat();
    let (jobs, _) = jobs_and_summary(&run_pool_in(dir.path(), "0\n3\n", &arguments).expect(1));
    let log = fs::read_to_string(dir.path().join("log")).unwrap();
    for (job, (status, exit, attempts)) in jobs.iter().zip([("ok", 0, 1), ("failed", 3, 2)]) {
        assert_eq!((&job["status"], &job["exit"]), (&status.into(), &exit.into()), "{job}");
        assert_eq!((&job["attempts"], &job["left_behind"]), (&attempts.into(), &true.into()), "{job}");
        assert_eq!(job["stdout"], "done\n", "{job}");
        assert!(log.contains(&format!("\t{exit}\t0\tsh -c")), "{log}");
    }
    for pid in pids(&dir.path().join("pids"), 3) {
        assert!(is_alive(&pid), "what was left behind lives on");
        signal(pid.parse().unwrap(), "KILL");
    }
}

#[test]
fn output_of_child_is_collected_after_job_exits() {
    let dir = tempfile::tempdir().unwrap();
    fifo(&dir.path().join("gate"));
    let script = "(read _ < gate; echo late) & echo early; echo $$ > pids";
    let mut command = pool(&["--grace", "1000s", "--", "sh", "-c", script]);
    command.current_dir(dir.path());
    let (mut process, mut stdin) = Process::start_with_stdin(command);
    stdin.write_all(b"a\n").unwrap();
    drop(stdin);
    wait_until_all_exit(&pids(&dir.path().join("pids"), 1));
    open_gate(&dir.path().join("gate"));
    assert_eq!(process.wait_for_exit().code(), Some(0));
    assert_eq!(process.out.text(), "early\nlate\n");
}

#[test]
fn job_is_retried_until_it_succeeds() {
    let dir = tempfile::tempdir().unwrap();
    let script = "echo x >> tries; [ $(wc -l < tries) -ge 3 ] && echo at last";
    let arguments = ["--retries", "5", "--backoff", "1ms", "--json", "--", "sh", "-c", script];
    let (jobs, _) = jobs_and_summary(&run_pool_in(dir.path(), "a\n", &arguments).expect(0));
    assert_eq!((&jobs[0]["attempts"], &jobs[0]["stdout"]), (&3.into(), &"at last\n".into()), "{}", jobs[0]);
    assert_eq!(fs::read_to_string(dir.path().join("tries")).unwrap().lines().count(), 3);
}

#[test]
fn backoff_doubles_after_each_attempt() {
    let arguments = ["--retries", "3", "--backoff", "40ms", "--json", "--", "false"];
    let (jobs, _) = jobs_and_summary(&run_pool("a\n", &arguments).expect(1));
    assert_eq!(jobs[0]["attempts"], 4);
    assert!(jobs[0]["ms"].as_u64() >= Some(40 + 80 + 160), "{}", jobs[0]);
    run_pool("a\n", &["--retries", "1", "--backoff", "1ms", "--", "false"])
        .expect(1)
        .expect_stderr(&["exit code 1 (2 attempts)"]);
}

#[test]
fn each_attempt_has_its_own_timeout() {
    let arguments = ["--retries", "2", "--backoff", "1ms", "--timeout", "100ms", "--json", "--", "sleep"];
    let (jobs, _) = jobs_and_summary(&run_pool("1000\n", &arguments).expect(1));
    assert_eq!((&jobs[0]["attempts"], &jobs[0]["status"]), (&3.into(), &"timeout".into()), "{}", jobs[0]);
}

#[test]
fn graceful_halt_lets_running_jobs_finish() {
    let dir = tempfile::tempdir().unwrap();
    fifo(&dir.path().join("gate"));
    // Job 1 fails only after job 2 has started.
    let script = "case $1 in 1) read _ < gate; exit 1;; 2) echo > gate; echo second;; *) echo more;; esac";
    let arguments = ["-j2", "--halt", "soon", "--json", "--", "sh", "-c", script, "sh"];
    let result = run_pool_in(dir.path(), seq(1000), &arguments).expect(1);
    let (jobs, summary) = jobs_and_summary(&result);
    assert_eq!((&jobs[0]["status"], &jobs[1]["status"]), (&"failed".into(), &"ok".into()));
    assert_eq!((&summary["halted"], &summary["cancelled"]), (&true.into(), &0.into()), "{summary}");
    assert!(summary["jobs"].as_u64() < Some(1000), "{summary}");
}

#[test]
fn immediate_halt_kills_running_jobs() {
    let dir = tempfile::tempdir().unwrap();
    fifo(&dir.path().join("gate"));
    let script = "case $1 in 1) read _ < gate; exit 1;; *) sleep 1000 & echo $$ $! >> pids; echo > gate; wait;; esac";
    let arguments = ["-j2", "--halt", "now", "--json", "--", "sh", "-c", script, "sh"];
    let (jobs, summary) = jobs_and_summary(&run_pool_in(dir.path(), seq(9), &arguments).expect(1));
    assert_eq!((&jobs[0]["status"], &jobs[1]["status"]), (&"failed".into(), &"cancelled".into()), "{jobs:?}");
    assert_eq!((&summary["jobs"], &summary["halted"]), (&2.into(), &true.into()), "{summary}");
    assert!(pids(&dir.path().join("pids"), 2).iter().all(|pid| !is_alive(pid)));
}

#[test]
fn pool_halts_when_failure_limit_is_reached() {
    let fail = |halt: &str, jobs: &[&str]| {
        let arguments = [&["-j1", "--json", "--halt", halt, "sh", "-c", "exit $1", "sh", ":::"], jobs].concat();
        let (jobs, summary) = jobs_and_summary(&crate::common::run(pool(&arguments)).expect(1));
        (jobs.len(), summary["halted"] == true)
    };
    let jobs = ["1", "0", "1", "1", "0", "1", "0", "0", "0", "0"];
    assert_eq!(fail("soon,fail=3", &jobs), (4, true));
    assert_eq!(fail("now,fail=2", &jobs), (3, true));
    assert_eq!(fail("soon,fail=40%", &jobs), (6, true));
    assert_eq!(fail("soon,fail=41%", &jobs), (10, false));
    assert_eq!(fail("2", &jobs), (1, true), "as GNU parallel had it");
}

#[test]
fn failures_do_not_halt_pool_by_default() {
    let (jobs, summary) = jobs_and_summary(&run_pool(seq(50), &["--json", "--", "false"]).expect(1));
    assert_eq!((jobs.len(), &summary["failed"], &summary["halted"]), (50, &50.into(), &false.into()));
}

#[test]
fn other_jobs_are_killed_after_first_success() {
    let dir = tempfile::tempdir().unwrap();
    fifo(&dir.path().join("gate"));
    let script = "case $1 in 1) echo slow; sleep 1000 & echo $$ $! >> pids; echo > gate; wait;; 2) echo bad; exit 1;; \
                  3) read _ < gate; echo quick;; esac";
    let arguments = ["-j3", "--first", "--", "sh", "-c", script, "sh"];
    let result = run_pool_in(dir.path(), seq(3), &arguments).expect(0);
    assert_eq!(result.stdout, "quick\n");
    assert!(!result.stderr.contains("cancelled"), "nothing is wrong: {}", result.stderr);
    assert!(pids(&dir.path().join("pids"), 2).iter().all(|pid| !is_alive(pid)));
}

#[test]
fn race_between_jobs_fails_if_no_job_succeeds() {
    run_pool(seq(3), &["--first", "--", "false"]).expect(1).expect_stderr(&["no job succeeded"]);
    let (jobs, summary) = jobs_and_summary(&run_pool("", &["--first", "--json", "--", "true"]).expect(1));
    assert_eq!((jobs.len(), &summary["ok"]), (0, &0.into()));
    let (jobs, _) = jobs_and_summary(&run_pool(seq(100), &["--first", "--json", "--", "true"]).expect(0));
    assert_eq!(jobs.iter().filter(|job| job["status"] == "ok").count(), 1, "one wins, however quick the others are");
}

#[test]
fn pool_stops_all_jobs_if_stdout_is_closed() {
    let dir = tempfile::tempdir().unwrap();
    // The test closes the pool's stdout after job 1 has printed the only line. No write fails, but the pool must still notice the close.
    let script = "case $1 in 1) until [ -s pids ]; do sleep .05; done; echo enough;; *) sleep 1000 & echo $$ $! >> pids; wait;; esac";
    for arguments in [&[][..], &["--json"]] {
        let file = dir.path().join("jobs");
        fs::write(&file, seq(2)).unwrap();
        let mut command = Command::new("sh");
        let arguments = [arguments, &["-j2", "--", "sh", "-c", script, "sh"]].concat();
        command.args(["-c", "exec \"$0\" \"$@\" < jobs", executable("worker-pool")]).args(arguments);
        command.current_dir(dir.path());
        let mut process = Process::start_with_read_mode(command, ReadMode::OneLine);
        let status = process.wait_for_exit();
        assert_eq!((status.code(), process.err.text().as_str()), (Some(141), ""));
        let pids = pids(&dir.path().join("pids"), 2);
        assert!(pids.iter().all(|pid| !is_alive(pid)), "{pids:?}");
        fs::remove_file(dir.path().join("pids")).unwrap();
    }
}
