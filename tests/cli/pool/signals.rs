//! Tests signal handling. After Ctrl-C no new jobs start. A second signal, or SIGTERM, ends the running jobs.

use std::io::Write;

use super::*;
use crate::common::{Process, executable};

/// Starts a pool with one running job and two queued jobs. The running job waits for a line on the named pipe `gate`.
fn start_with_blocked_job(dir: &Path, arguments: &[&str]) -> (Process, std::process::ChildStdin) {
    fifo(&dir.join("gate"));
    let script = "sleep 1000 & echo $$ $! >> pids; read _ < gate; kill $!; echo finished $1";
    let arguments = [arguments, &["-j1", "--", "sh", "-c", script, "sh"]].concat();
    let mut command = pool(&arguments);
    command.current_dir(dir);
    let (process, mut stdin) = Process::start_with_stdin(command);
    stdin.write_all(b"1\n2\n3\n").unwrap();
    pids(&dir.join("pids"), 2);
    (process, stdin)
}

#[test]
fn running_job_may_finish_after_ctrl_c() {
    let dir = tempfile::tempdir().unwrap();
    let (mut process, _stdin) = start_with_blocked_job(dir.path(), &[]);
    process.signal("INT");
    process.err.line_with("no new jobs start");
    open_gate(&dir.path().join("gate"));
    assert_eq!(process.wait_for_exit().code(), Some(130));
    assert_eq!(process.out.text(), "finished 1\n");
    process.err.line_with("interrupted: 1 of 1 jobs succeeded, 2 not started");
    wait_until_all_exit(&pids(&dir.path().join("pids"), 2));
}

#[test]
fn further_signal_kills_a_job_that_ignores_sigterm() {
    for signals in [&["TERM", "TERM"][..], &["INT", "INT", "INT"]] {
        let dir = tempfile::tempdir().unwrap();
        let script = "trap 'echo $$ >>ended' TERM; echo $$ >pids; while :; do sleep 0.05; done # {}";
        let mut command = pool(&["--grace", "1h", script, ":::", "a"]);
        command.current_dir(&dir);
        let mut process = Process::start(command);
        let job = pids(&dir.path().join("pids"), 1);
        process.signal(signals[0]);
        if signals.len() == 3 {
            process.err.line_with("no new jobs start");
            process.signal_again("INT");
        }
        pids(&dir.path().join("ended"), 1);
        process.signal_again(signals[0]);
        process.wait_for_exit();
        assert!(!is_alive(&job[0]), "{signals:?}");
    }
}

#[test]
fn summary_is_marked_interrupted_after_signal() {
    let dir = tempfile::tempdir().unwrap();
    let (mut process, _stdin) = start_with_blocked_job(dir.path(), &["--json", "-vv"]);
    process.signal("INT");
    process.err.line_with("no new jobs start");
    open_gate(&dir.path().join("gate"));
    assert_eq!(process.wait_for_exit().code(), Some(130));
    let events = process.out.events();
    let summary = events.last().unwrap();
    assert_eq!((&summary["event"], &summary["interrupted"]), (&"summary".into(), &true.into()), "{summary}");
    assert_eq!(events.iter().filter(|event| event["event"] == "summary").count(), 1);
}

#[test]
fn second_signal_kills_running_job_and_its_children() {
    let dir = tempfile::tempdir().unwrap();
    let (mut process, _stdin) = start_with_blocked_job(dir.path(), &["--json", "-vv"]);
    process.signal("INT");
    process.err.line_with("no new jobs start");
    process.signal_again("INT");
    assert_eq!(process.wait_for_exit().code(), Some(130));
    let events = process.out.events();
    let statuses: Vec<_> = events.iter().filter(|event| event["event"] == "job").map(|job| &job["status"]).collect();
    assert_eq!(statuses, ["cancelled"]);
    let pids = pids(&dir.path().join("pids"), 2);
    assert!(pids.iter().all(|pid| !is_alive(pid)), "{pids:?}");
}

#[test]
fn signals_are_handled_while_stdout_is_blocked() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("stalled");
    fifo(&path);
    // Keep the pipe open without reading, so that the pool's writes block.
    let stalled = fs::File::options().read(true).write(true).open(&path).unwrap();
    let script = "exec \"$0\" -j1 --grace 1ms -- head -c 1000000 > stalled";
    let mut command = Command::new("sh");
    command.args(["-c", script, executable("worker-pool")]).current_dir(dir.path());
    let (mut process, mut stdin) = Process::start_with_stdin(command);
    stdin.write_all(b"/dev/zero\n").unwrap();
    let mut before = 0;
    eventually("a pipe that is full", || {
        let filled = rustix::io::ioctl_fionread(&stalled).unwrap();
        let as_before = filled == std::mem::replace(&mut before, filled);
        if as_before && filled > 4096 { Ok(()) } else { Err(filled) }
    });
    process.signal("INT");
    process.err.line_with("no new jobs start");
    process.signal_again("INT");
    assert_eq!(process.wait_for_exit().code(), Some(130));
    process.err.line_with("the reader of stdout is too slow");
}

#[test]
fn sigterm_sighup_and_sigquit_end_the_jobs() {
    for (name, code) in [("TERM", 143), ("HUP", 129), ("QUIT", 131)] {
        let dir = tempfile::tempdir().unwrap();
        let (mut process, _stdin) = start_with_blocked_job(dir.path(), &[]);
        process.signal(name);
        assert_eq!(process.wait_for_exit().code(), Some(code));
        assert!(pids(&dir.path().join("pids"), 2).iter().all(|pid| !is_alive(pid)));
    }
}

#[test]
fn pool_under_nohup_survives_sighup() {
    let dir = tempfile::tempdir().unwrap();
    fifo(&dir.path().join("gate"));
    let script = "trap '' HUP; exec \"$0\" --json -- sh -c 'echo $$ >> pids; read _ < gate'";
    let mut command = Command::new("sh");
    command.args(["-c", script, executable("worker-pool")]).current_dir(dir.path());
    let (mut process, mut stdin) = Process::start_with_stdin(command);
    stdin.write_all(b"1\n").unwrap();
    drop(stdin);
    pids(&dir.path().join("pids"), 1);
    process.signal("HUP");
    process.signal("USR1");
    process.out.event("interval");
    open_gate(&dir.path().join("gate"));
    assert_eq!(process.wait_for_exit().code(), Some(0));
}

#[test]
fn sigusr1_prints_progress() {
    let dir = tempfile::tempdir().unwrap();
    let (mut process, _stdin) = start_with_blocked_job(dir.path(), &["--json"]);
    process.signal("USR1");
    let interval = process.out.event("interval");
    assert_eq!((&interval["jobs"], &interval["running"]), (&0.into(), &1.into()), "{interval}");
    process.signal("HUP");
    process.wait_for_exit();

    let dir = tempfile::tempdir().unwrap();
    let (mut process, _stdin) = start_with_blocked_job(dir.path(), &[]);
    process.signal("USR1");
    process.err.line_with("0 of 0 jobs succeeded in");
    assert_eq!(process.out.text(), "", "stdout belongs to the jobs");
    process.signal("HUP");
    process.wait_for_exit();
}

#[test]
fn sigint_cancels_pending_retry() {
    let dir = tempfile::tempdir().unwrap();
    let script = "echo $$ >> pids; exit 1";
    let mut command = pool(&["--retries", "9", "--backoff", "1000s", "--json", "-vv", "--", "sh", "-c", script, "sh"]);
    command.current_dir(dir.path());
    let (mut process, mut stdin) = Process::start_with_stdin(command);
    stdin.write_all(b"1\n").unwrap();
    pids(&dir.path().join("pids"), 1);
    process.signal("INT");
    assert_eq!(process.wait_for_exit().code(), Some(130));
    assert_eq!(process.out.event("job")["attempts"], 1);
}
