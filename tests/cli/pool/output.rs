//! Tests that the output of each job is complete and is not mixed with other output, whatever its size.

use super::*;
use crate::common::system::has_linux_kernel;
use crate::common::{Process, executable, run};

/// A command that prints 2 MiB and one byte, which exceeds the 1 MiB of output that a job may keep in memory.
const PRINT: &str = "yes 0123456789 | head -c 2097153";

fn two_mebibytes() -> String {
    let mut all = "0123456789\n".repeat(200_000);
    all.truncate((2 << 20) + 1);
    all
}

#[test]
fn output_of_jobs_is_not_interleaved() {
    let script = "for i in 1 2 3 4 5 6 7 8 9; do echo $1; done";
    let result = run_pool(seq(100), &["-j8", "--", "sh", "-c", script, "sh"]).expect(0);
    let lines: Vec<_> = result.stdout.lines().collect();
    assert_eq!(lines.len(), 900);
    assert!(lines.chunks(9).all(|block| block.iter().all(|line| *line == block[0])));
}

#[test]
fn job_stderr_goes_to_pool_stderr() {
    let result = run_pool("a\n", &["--", "sh", "-c", "echo out; echo err >&2"]).expect(0);
    assert_eq!((result.stdout.as_str(), result.stderr.as_str()), ("out\n", "err\n"));
}

#[test]
fn long_output_is_printed_completely() {
    let result = run_pool("1\n", &["--", "sh", "-c", &format!("{PRINT}; {PRINT} >&2")]).expect(0);
    assert!(result.stdout == two_mebibytes() && result.stderr == two_mebibytes(), "{} bytes", result.stdout.len());
}

#[test]
fn output_up_to_1_mib_stays_in_memory() {
    let at_bound = |bytes: usize| {
        let script = format!("head -c {bytes} /dev/zero | tr '\\0' x");
        let (jobs, _) = jobs_and_summary(&run_pool("1\n", &["--json", "--", "sh", "-c", &script]).expect(0));
        jobs.into_iter().next().unwrap()
    };
    let whole = at_bound(1 << 20);
    assert_eq!(whole["stdout"].as_str().map(str::len), Some(1 << 20));
    assert!(whole.get("stdout_file").is_none() && whole.get("stdout_truncated").is_none());
    let beyond = at_bound((1 << 20) + 1);
    assert_eq!((&beyond["stdout_truncated"], &beyond["stdout_bytes"]), (&true.into(), &((1 << 20) + 1).into()));
    fs::remove_file(beyond["stdout_file"].as_str().unwrap()).unwrap();
}

#[test]
fn long_output_is_saved_to_file_in_json_mode() {
    let dir = tempfile::tempdir().unwrap();
    let mut command = pool(&["--json", "--", "sh", "-c", PRINT]);
    command.env("TMPDIR", dir.path());
    let (jobs, _) = jobs_and_summary(&run_with(command, "1\n").expect(0));
    let job = &jobs[0];
    assert_eq!((&job["stdout_truncated"], &job["stdout_bytes"]), (&true.into(), &2_097_153.into()));
    let whole = two_mebibytes();
    assert_eq!(job["stdout"].as_str(), Some(&whole[..1 << 20]));
    let file = Path::new(job["stdout_file"].as_str().unwrap());
    assert_eq!(file.parent(), Some(dir.path()));
    assert!(fs::read(file).unwrap() == whole.as_bytes());
    assert!(job.get("stderr_file").is_none());
}

#[test]
fn temporary_file_is_removed_if_stdout_write_fails() {
    if !has_linux_kernel("/dev/full") {
        return;
    }
    let dir = tempfile::tempdir().unwrap();
    let mut command = Command::new("sh");
    // Use /dev/full to make writes to stdout fail. A closed pipe is unsuitable, because the pool would then stop the job too early.
    command.args(["-c", "exec \"$0\" --json -- sh -c \"$1\" > /dev/full", executable("worker-pool"), PRINT]);
    command.env("TMPDIR", dir.path());
    run_with(command, "1\n").expect(6).expect_stderr(&["cannot write to stdout"]);
    assert_eq!(dir.path().read_dir().unwrap().count(), 0);
}

#[test]
fn truncated_output_ends_at_character_boundary() {
    let dir = tempfile::tempdir().unwrap();
    // Print a single byte first, so that a two-byte character crosses the 1 MiB limit.
    let script = "printf x; yes é | tr -d '\\n' | head -c 1048576";
    let mut command = pool(&["--json", "--", "sh", "-c", script]);
    command.env("TMPDIR", dir.path());
    let (jobs, _) = jobs_and_summary(&run_with(command, "1\n").expect(0));
    assert_eq!(jobs[0]["stdout"].as_str().map(str::len), Some((1 << 20) - 1));
    assert!(jobs[0].get("stdout_base64").is_none());
}

#[test]
fn pool_fails_if_temporary_file_cannot_be_created() {
    for arguments in [&["--json"][..], &[]] {
        let arguments = [arguments, &["-j1", "--", "sh", "-c", "yes 0123456789"]].concat();
        let mut command = pool(&arguments);
        command.env("TMPDIR", "/no/such/directory");
        let result = run_with(command, seq(100)).expect(6);
        result.expect_stderr(&["job 1", "/no/such/directory", "TMPDIR"]);
    }
}

#[test]
fn temporary_files_are_removed_in_text_mode() {
    let dir = tempfile::tempdir().unwrap();
    let mut command = pool(&["--", "sh", "-c", PRINT]);
    command.env("TMPDIR", dir.path());
    run_with(command, "1\n2\n").expect(0);
    assert_eq!(dir.path().read_dir().unwrap().count(), 0);
}

#[test]
fn tag_option_prefixes_each_line_with_job_input() {
    let script = "printf \"$1 1\\n$1 2\"; echo $1 err >&2";
    let result = run_pool("a b\nc\n", &["-k", "--tag", "--", "sh", "-c", script, "sh"]).expect(0);
    assert_eq!(result.stdout, "a b\ta b 1\na b\ta b 2\nc\tc 1\nc\tc 2\n", "an unfinished line is finished");
    assert_eq!(result.stderr, "a b\ta b err\nc\tc err\n");
    assert_eq!(run(pool(&["--tag", "-n2", "echo", ":::", "a", "b"])).expect(0).stdout, "a b\ta b\n");
    let result = run_pool("1\n", &["--tag", "--", "sh", "-c", PRINT]).expect(0);
    let wanted: String = two_mebibytes().lines().map(|line| format!("1\t{line}\n")).collect();
    assert!(result.stdout == wanted, "what went through a file, too: {} bytes", result.stdout.len());
}

#[test]
fn line_buffering_prints_output_while_jobs_run() {
    let dir = tempfile::tempdir().unwrap();
    for gate in ["gate1", "gate2"] {
        fifo(&dir.path().join(gate));
    }
    let script = "echo begins; echo grumbles >&2; printf half; read _ < gate$1; printf ' a line\\nno end'";
    let mut command = pool(&["-j2", "--line-buffer", "--tag", "sh", "-c", script, "sh", ":::", "1", "2"]);
    command.current_dir(dir.path());
    let mut process = Process::start(command);
    for job in ["1", "2"] {
        process.out.line_with(&format!("{job}\tbegins"));
        process.err.line_with(&format!("{job}\tgrumbles"));
    }
    for gate in ["gate1", "gate2"] {
        open_gate(&dir.path().join(gate));
    }
    assert_eq!(process.wait_for_exit().code(), Some(0));
    let wanted = ["1\tbegins", "1\thalf a line", "1\tno end", "2\tbegins", "2\thalf a line", "2\tno end"];
    assert_eq!(sorted(&process.out.text()), wanted);
}

#[test]
fn line_buffering_keeps_every_line_intact() {
    let line = "0123456789".repeat(20);
    let script = format!("yes {line} | head -n 20000");
    let result = run(pool(&["-j4", "--lb", "--tag", "sh", "-c", &script, ":::", "1", "2", "3", "4"])).expect(0);
    for job in 1..=4 {
        let wanted = format!("{job}\t{line}");
        assert_eq!(result.stdout.lines().filter(|line| *line == wanted).count(), 20_000, "job {job}");
    }
    assert_eq!(result.stdout.lines().count(), 80_000);
}

#[test]
fn line_buffering_loses_no_output_if_reader_is_slow() {
    // Job 1 fills all output queues of the pool. The output of job 2 fits into a pipe, so job 2 exits before the pool reads that output.
    let dir = tempfile::tempdir().unwrap();
    let script = r#""$0" -j2 --line-buffer --grace 50ms --shell ::: 'yes | head -c 4000000' 'sleep .5; seq 9000; : > over' |
        { until [ -e over ]; do sleep .1; done; sleep .5; grep -vc y; }"#;
    let mut command = Command::new("sh");
    command.args(["-c", script, executable("worker-pool")]).current_dir(dir.path());
    let result = run_with(command, "").expect(0);
    assert_eq!((result.stdout.as_str(), result.stderr.as_str()), ("9000\n", ""));
}

#[test]
fn ungrouped_job_writes_to_the_stdout_of_the_pool() {
    if !system::has_proc() {
        return;
    }
    let is_direct = |options: &[&str]| {
        let script = "[ $$/fd/1 -ef $PPID/fd/1 ] && [ $$/fd/2 -ef $PPID/fd/2 ] && printf {}";
        run_pool_in(&system::proc(""), "a\n", &[options, &["--shell", script]].concat()).stdout == "a"
    };
    assert!(is_direct(&["-u"]) && is_direct(&["--group", "--ungroup"]) && is_direct(&["--line-buffer", "-u"]));
    assert!(!is_direct(&[]) && !is_direct(&["-u", "--group"]) && !is_direct(&["-u", "--line-buffer"]));
    assert_eq!(run_pool("a\n", &["-u", "--tag", "echo"]).expect(0).stdout, "a\ta\n");
    assert_eq!(run_pool("a\n", &["--line-buffer", "--group", "-k", "printf"]).expect(0).stdout, "a");
    run_pool("1000\n", &["-u", "--timeout", "10ms", "sleep"]).expect(1).expect_stderr(&["timed out"]);
}

#[test]
fn tmpdir_holds_long_output_and_is_passed_to_jobs() {
    let dir = tempfile::tempdir().unwrap();
    let scratch = dir.path().canonicalize().unwrap().join("scratch");
    let script = "printf %s \"$TMPDIR\" >&2; head -c {} /dev/zero";
    let go =
        || run_pool_in(dir.path(), "2000000\n", &["--tmpdir", "scratch", "--wd", "/", "--json", "--shell", script]);
    go().expect(6).expect_stderr(&["--tmpdir scratch"]);
    fs::create_dir(&scratch).unwrap();
    let (jobs, _) = jobs_and_summary(&go().expect(0));
    assert_eq!(jobs[0]["stderr"].as_str(), scratch.to_str());
    assert_eq!(Path::new(jobs[0]["stdout_file"].as_str().unwrap()).parent(), Some(&*scratch));
}
