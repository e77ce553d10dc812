//! Tests `worker-pool` with real commands. The tests synchronise with the jobs through named pipes and files.

use std::fs;
use std::io::Write as _;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;
use std::process::Command;

use rustix::fs::OFlags;
use serde_json::Value;

use crate::common::{ProcessResult, eventually, executable, run_with, system, worker_pool};

mod basics;
mod ending;
mod gnu;
mod injection;
mod inputs;
mod joblog;
mod limits;
mod lists;
mod order;
mod output;
mod pipe;
pub(crate) mod portable;
mod reading;
mod released;
mod remote;
mod results;
mod shell;
mod signals;
pub(crate) mod terminal;
mod tips;
mod usage;
mod workers;

fn pool(arguments: &[&str]) -> Command {
    let mut command = worker_pool();
    command.args(arguments);
    command
}

fn run_pool(jobs: impl Into<Vec<u8>>, arguments: &[&str]) -> ProcessResult {
    run_with(pool(arguments), jobs)
}

fn run_pool_in(dir: &Path, jobs: impl Into<Vec<u8>>, arguments: &[&str]) -> ProcessResult {
    let mut command = pool(arguments);
    command.current_dir(dir);
    run_with(with_dev_fd(command), jobs)
}

/// Runs a line of bash that can call `worker-pool`.
fn run_line(dir: &Path, line: &str) -> ProcessResult {
    let programs = Path::new(executable("worker-pool")).parent().unwrap();
    let mut command = Command::new("bash");
    command.args(["-c", line]).current_dir(dir);
    command.env("PATH", format!("{}:{}", programs.display(), std::env::var("PATH").unwrap()));
    run_with(with_dev_fd(command), "")
}

/// bash's `<(..)` needs `/dev/fd`, which on Linux is a link into `/proc`.
fn with_dev_fd(command: Command) -> Command {
    let needs_it = command.get_args().any(|word| word.to_string_lossy().contains("<("));
    if needs_it { system::with_proc(command) } else { command }
}

/// Parses each line of stdout as JSON.
#[track_caller]
fn events(result: &ProcessResult) -> Vec<Value> {
    result.stdout.lines().map(|line| serde_json::from_str(line).unwrap_or_else(|e| panic!("{e}: {line:?}"))).collect()
}

/// Returns the job events, sorted by job number, and the summary event. Asserts that there is one summary and that it comes last.
#[track_caller]
fn jobs_and_summary(result: &ProcessResult) -> (Vec<Value>, Value) {
    let mut events = events(result);
    let summary = events.pop().unwrap_or_default();
    assert_eq!(summary["event"], "summary", "{}", result.stdout);
    assert!(events.iter().all(|event| event["event"] == "job"), "{}", result.stdout);
    events.sort_by_key(|job| job["job"].as_u64());
    (events, summary)
}

fn seq(last: u32) -> String {
    (1..=last).map(|number| format!("{number}\n")).collect()
}

fn sorted(text: &str) -> Vec<&str> {
    let mut lines: Vec<_> = text.lines().collect();
    lines.sort_unstable();
    lines
}

fn fifo(path: &Path) {
    assert!(Command::new("mkfifo").arg(path).status().expect("there is mkfifo").success());
}

/// Waits until a job opens the named pipe for reading, and then writes a line to the pipe. Panics after a timeout.
#[track_caller]
fn open_gate(path: &Path) {
    let mut options = fs::OpenOptions::new();
    options.write(true).custom_flags(OFlags::NONBLOCK.bits().cast_signed());
    let mut gate = eventually("a job that reads from the pipe", || options.open(path));
    gate.write_all(b"\n").unwrap();
}

/// Returns true if the tools can read the mark of a daemon. Otherwise reports that the test is skipped.
pub(crate) fn finds_daemons() -> bool {
    (netbelt_os::IS_LINUX && netbelt_os::process::has_list())
        || system::has_linux("a list of processes with their marks")
}

/// Removes the portable implementation's warning about surviving processes.
pub(crate) fn without_warning(stderr: &str) -> String {
    stderr.split_inclusive('\n').filter(|line| !(netbelt_os::is_portable() && line.contains("can outlive"))).collect()
}

/// Returns true if the process exists and is not a zombie.
fn is_alive(pid: &str) -> bool {
    system::process_state(pid).is_some_and(|state| state != 'Z')
}

/// Waits until `file` contains at least `count` process ids, and returns them.
#[track_caller]
pub(crate) fn pids(file: &Path, count: usize) -> Vec<String> {
    eventually("the process ids of the jobs", || {
        let text = fs::read_to_string(file).unwrap_or_default();
        let pids: Vec<_> = text.split_whitespace().map(str::to_owned).collect();
        if text.ends_with('\n') && pids.len() >= count { Ok(pids) } else { Err(text) }
    })
}

#[track_caller]
pub(crate) fn wait_until_all_exit(pids: &[String]) {
    for pid in pids {
        eventually("the end of a job's process", || if is_alive(pid) { Err(format!("{pid} lives")) } else { Ok(()) });
    }
}
