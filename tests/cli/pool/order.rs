//! Tests the order in which results are printed, with and without `--keep-order`.

use std::io::Write;
use std::time::Duration;

use super::*;
use crate::common::mount::Mount;
use crate::common::{Process, executable, throughout};

#[test]
fn results_are_printed_in_completion_order_by_default() {
    let dir = tempfile::tempdir().unwrap();
    fifo(&dir.path().join("gate"));
    let script = "[ $1 = 2 ] || read _ < gate; echo job $1";
    let mut command = pool(&["-j2", "--", "sh", "-c", script, "sh"]);
    command.current_dir(dir.path());
    let (mut process, mut stdin) = Process::start_with_stdin(command);
    stdin.write_all(b"1\n2\n").unwrap();
    drop(stdin);
    process.out.line_with("job 2");
    open_gate(&dir.path().join("gate"));
    assert_eq!(process.wait_for_exit().code(), Some(0));
    assert_eq!(process.out.text(), "job 2\njob 1\n");
}

#[test]
fn results_can_be_printed_in_input_order() {
    let script = "[ $1 = 3 ] || read _ < after$(($1 + 1)); echo $1; [ $1 = 1 ] || echo > after$1";
    for arguments in [&["-k"][..], &["--keep-order", "--json"]] {
        let dir = tempfile::tempdir().unwrap();
        for number in 2..=3 {
            fifo(&dir.path().join(format!("after{number}")));
        }
        let json = arguments.contains(&"--json");
        let arguments = [arguments, &["-j3", "--", "sh", "-c", script, "sh"]].concat();
        let result = run_pool_in(dir.path(), seq(3), &arguments).expect(0);
        if json {
            let order: Vec<_> = events(&result).iter().filter_map(|event| event["job"].as_u64()).collect();
            assert_eq!(order, [1, 2, 3]);
        } else {
            assert_eq!(result.stdout, "1\n2\n3\n");
        }
    }
}

#[test]
#[ignore = "slow"]
fn a_thousand_jobs_keep_their_order() {
    let result = run_pool(seq(1000), &["-k", "-j8", "--", "echo"]).expect(0);
    assert_eq!(result.stdout, seq(1000));
}

#[test]
fn new_jobs_wait_if_reorder_window_is_full() {
    let dir = tempfile::tempdir().unwrap();
    fifo(&dir.path().join("gate2"));
    fifo(&dir.path().join("gate3"));
    // Job 1 waits until jobs 2 and 3 have started, and then counts the started jobs. With `--window 3`, job 4 must not start yet.
    let script = "echo $1 >> begun; \
                  case $1 in 1) read _ < gate2; read _ < gate3; cat begun | wc -l;; 2|3) echo > gate$1;; esac";
    let arguments = ["-k", "--window", "3", "-j4", "--", "sh", "-c", script, "sh"];
    let result = run_pool_in(dir.path(), seq(9), &arguments).expect(0);
    assert_eq!(result.stdout.trim(), "3");
}

/// Starts 2 workers after `ulimit`. Job 1 waits for the named pipe `gate`, and the others append their number to `done` after `work`.
fn start_behind_slow_job(dir: &Path, ulimit: &str, options: &str, jobs: u32, work: &str) -> Process {
    fifo(&dir.join("gate"));
    fs::write(dir.join("jobs"), seq(jobs)).unwrap();
    let script = format!("if [ {{}} = 1 ]; then read _ < gate; else {work}; echo {{}} >> done; fi; echo {{}}");
    let line = format!("set -o pipefail; {ulimit}; \"$0\" -k -j2 {options} -a jobs --shell \"$1\" | tr -d '\\0'");
    let mut command = Command::new("bash");
    command.args(["-c", &line, executable("worker-pool"), &script]).current_dir(dir);
    Process::start(command)
}

#[test]
fn workers_stay_busy_behind_a_slow_job() {
    let dir = tempfile::tempdir().unwrap();
    let mut process = start_behind_slow_job(dir.path(), "ulimit -n 80", "", 200, "true");
    pids(&dir.path().join("done"), 199);
    open_gate(&dir.path().join("gate"));
    assert_eq!(process.wait_for_exit().code(), Some(0));
    assert_eq!(process.out.text(), seq(200));
}

#[test]
fn output_behind_a_slow_job_moves_to_files() {
    let dir = tempfile::tempdir().unwrap();
    let mut process =
        start_behind_slow_job(dir.path(), "true", "", 100, "echo $PPID > pool; head -c 1000000 /dev/zero");
    pids(&dir.path().join("done"), 99);
    if system::has_proc() {
        let pool = system::proc(&pids(&dir.path().join("pool"), 1)[0]);
        let status = fs::read_to_string(pool.join("status")).unwrap();
        let memory = status.split_once("RssAnon:").unwrap().1.split_whitespace().next().unwrap();
        assert!(memory.parse::<u32>().unwrap() < 64 << 10, "{memory} KiB");
    }
    open_gate(&dir.path().join("gate"));
    assert_eq!(process.wait_for_exit().code(), Some(0));
    assert_eq!(process.out.text(), seq(100));
}

/// Asserts that `waiting` of 60 jobs finish behind the slow one, and that all output is printed in the end.
fn assert_waiting_jobs(dir: &Path, options: &str, work: &str, waiting: usize) {
    let mut process = start_behind_slow_job(dir, "true", options, 60, work);
    let done = || pids(&dir.join("done"), waiting).len();
    done();
    throughout(Duration::from_millis(200), || assert_eq!(done(), waiting));
    open_gate(&dir.join("gate"));
    assert_eq!(process.wait_for_exit().code(), Some(0));
    assert_eq!(process.out.text(), seq(60));
}

#[test]
fn output_behind_a_slow_job_fills_only_a_quarter_of_the_disk() {
    let dir = tempfile::tempdir().unwrap();
    let Some(_mount) = Mount::tmpfs(&dir.path().join("small"), "20m") else { return };
    assert_waiting_jobs(dir.path(), "--tmpdir small", "head -c 1100000 /dev/zero", 5);
}

#[test]
fn few_jobs_wait_for_their_line_in_the_job_log() {
    for (options, waiting) in [("--joblog log", 32), ("--joblog log --window 50", 49)] {
        assert_waiting_jobs(tempfile::tempdir().unwrap().path(), options, "true", waiting);
    }
}
