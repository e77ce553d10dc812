//! Tests `--joblog` and `--resume`.

use std::io::Write;

use super::*;
use crate::common::system::has_linux_kernel;
use crate::common::{Process, has, inside, run, signal};

const HEADER: &str = "Seq\tHost\tStarttime\tJobRuntime\tSend\tReceive\tExitval\tSignal\tCommand";

/// Returns the rows of the job log without its header, split into columns.
fn lines(log: &Path) -> Vec<Vec<String>> {
    let text = fs::read_to_string(log).unwrap();
    let mut lines = text.lines();
    assert_eq!(lines.next(), Some(HEADER));
    lines.map(|line| line.splitn(9, '\t').map(str::to_owned).collect()).collect()
}

/// Runs `worker-pool --joblog log` in `dir` with the input `jobs`, and asserts that it exits with `code`. Returns the inputs of the jobs
/// that ran, separated by spaces.
fn run_logged(dir: &Path, jobs: &str, arguments: &[&str], code: i32) -> String {
    let script = "echo ran $1 >> ran; exit ${2-0}";
    let arguments = [&["-j1", "--joblog", "log"], arguments, &["--", "sh", "-c", script, "sh"]].concat();
    let _ = fs::remove_file(dir.join("ran"));
    run_pool_in(dir, jobs, &arguments).expect(code);
    fs::read_to_string(dir.join("ran")).unwrap_or_default().replace("ran ", "").replace('\n', " ").trim_end().to_owned()
}

#[test]
fn job_log_has_same_columns_as_gnu_parallel() {
    let dir = tempfile::tempdir().unwrap();
    let jobs = "echo 'a b'\nexit 3\nkill -9 $$\nsleep 1000\nprintf 'x\ty'\n";
    let arguments = ["-j1", "--timeout", "2s", "--joblog", "log", "--shell"];
    run_pool_in(dir.path(), jobs, &arguments).expect(1);
    let lines = lines(&dir.path().join("log"));
    let column = |number: usize| lines.iter().map(|line| line[number].as_str()).collect::<Vec<_>>();
    assert!(lines.iter().all(|line| line.len() == 9), "{lines:?}");
    assert_eq!(column(0), ["1", "2", "3", "4", "5"]);
    assert_eq!(column(1), [":"; 5]);
    assert_eq!(column(5), ["4", "0", "0", "0", "3"]);
    assert_eq!(column(6), ["0", "3", "0", "-1", "0"]);
    assert_eq!(column(7), ["0", "0", "9", "15", "0"]);
    assert_eq!(column(8)[4], "sh -c 'printf '\"'\"'x\ty'\"'\"");
    let seconds: Vec<f64> = column(2).iter().chain(&column(3)).map(|text| text.trim().parse().unwrap()).collect();
    assert!(seconds[0] > 1.6e9 && seconds[8] >= 2.0, "{seconds:?}");
}

#[test]
fn resumed_run_skips_finished_jobs() {
    let dir = tempfile::tempdir().unwrap();
    assert_eq!(run_logged(dir.path(), "a\nb\n", &[], 0), "a b");
    assert_eq!(run_logged(dir.path(), "a\nb\n", &["--resume"], 0), "");
    assert_eq!(lines(&dir.path().join("log")).len(), 2);
    assert_eq!(run_logged(dir.path(), "a\nb\nc\n", &["--resume", "--json"], 0), "c");
    assert_eq!(lines(&dir.path().join("log")).len(), 3);
}

#[test]
fn resumed_run_identifies_jobs_by_their_command() {
    let dir = tempfile::tempdir().unwrap();
    run_logged(dir.path(), "a\nb\n", &[], 0);
    assert_eq!(run_logged(dir.path(), "new\nb\na\na\n", &["--resume"], 0), "new a", "the second a has no line yet");
    assert_eq!(run_logged(dir.path(), "a\na\na\nnew\n", &["--resume"], 0), "a");
    // The same input with a different command is a new job.
    let result = run_pool_in(dir.path(), "a\n", &["--joblog", "log", "--resume", "--", "echo", "other"]).expect(0);
    assert_eq!(result.stdout, "other a\n");
}

#[test]
fn resumed_run_retries_failed_jobs_only_on_request() {
    let dir = tempfile::tempdir().unwrap();
    let arguments = ["--joblog", "log", "--", "sh", "-c", "[ -e fixed ] || exit $1", "sh"];
    let go = |option: &str, code| {
        let (first, rest) = arguments.split_at(2);
        let result = run_pool_in(dir.path(), "0\n7\n", &[first, &[option, "--json"], rest].concat()).expect(code);
        let (jobs, summary) = jobs_and_summary(&result);
        (jobs.iter().map(|job| job["job"].as_u64().unwrap()).collect::<Vec<_>>(), summary["skipped"].as_u64().unwrap())
    };
    assert_eq!(go("--resume", 1), (vec![1, 2], 0));
    assert_eq!(go("--resume", 1), (vec![], 2));
    assert_eq!(go("--resume-failed", 1), (vec![2], 1));
    fs::write(dir.path().join("fixed"), "").unwrap();
    assert_eq!(go("--resume-failed", 0), (vec![2], 1));
    assert_eq!(go("--resume-failed", 0), (vec![], 2));
}

#[test]
fn resumed_run_reports_skipped_jobs() {
    let dir = tempfile::tempdir().unwrap();
    let arguments = ["--joblog", "log", "--resume", "--", "sh", "-c", "exit $1", "sh"];
    run_pool_in(dir.path(), "0\n7\n", &arguments).expect(1);
    let result = run_pool_in(dir.path(), "0\n7\n", &arguments).expect(1);
    result.expect_stderr(&["skipped 2 jobs", "1 of the skipped jobs had failed", "--resume-failed"]);
    let result = run_pool_in(dir.path(), "0\n", &arguments).expect(0).expect_stderr(&["skipped 1 job that"]);
    assert!(!result.stderr.contains("failed"), "{}", result.stderr);
    assert_eq!(run_pool_in(dir.path(), "0\n", &[&["-q"], &arguments[..]].concat()).expect(0).stderr, "");
    let result = run_pool_in(dir.path(), "0\n7\n", &[&["--json"], &arguments[..]].concat()).expect(1);
    assert_eq!(jobs_and_summary(&result).1["skipped_failed"], 1);
}

#[test]
fn resumed_run_ignores_worker_number_when_matching_jobs() {
    let dir = tempfile::tempdir().unwrap();
    let arguments = ["-j4", "--joblog", "log", "--resume", "--", "echo", "{%}", "{}"];
    assert_eq!(run_pool_in(dir.path(), seq(20), &arguments).expect(0).stdout.lines().count(), 20);
    assert_eq!(run_pool_in(dir.path(), seq(20), &arguments).expect(0).stdout, "");
    assert!(lines(&dir.path().join("log")).iter().any(|line| line[8] == "echo '{%}' 1"));
}

#[test]
fn run_can_be_resumed_after_pool_is_killed() {
    let dir = tempfile::tempdir().unwrap();
    fifo(&dir.path().join("gate"));
    let script = "case $1 in 3) [ -e resumed ] || { : > begun; read _ < gate; };; esac; echo $1 >> ran";
    let arguments = ["-j1", "--joblog", "log", "--resume", "--", "sh", "-c", script, "sh"];
    let mut command = pool(&arguments);
    command.current_dir(dir.path());
    let (mut process, mut stdin) = Process::start_with_stdin(command);
    stdin.write_all(seq(5).as_bytes()).unwrap();
    let log = dir.path().join("log");
    let started_file = dir.path().join("begun");
    eventually("two lines in the log, and the third job", || match fs::read_to_string(&log).unwrap_or_default() {
        text if text.lines().count() == 3 && started_file.exists() => Ok(()),
        text => Err(text),
    });
    process.kill();
    // The killed pool has left job 3 running. Write to the named pipe `gate`, so that this job can exit.
    open_gate(&dir.path().join("gate"));
    eventually("the orphan's end", || match fs::read_to_string(dir.path().join("ran")).unwrap_or_default() {
        text if text.ends_with("3\n") => Ok(()),
        text => Err(text),
    });
    // Append a partial line, as if the pool had been killed during a write.
    let mut torn = fs::OpenOptions::new().append(true).open(&log).unwrap();
    torn.write_all(b"3\t:\t17000000").unwrap();
    fs::write(dir.path().join("resumed"), "").unwrap();
    run_pool_in(dir.path(), seq(5), &arguments).expect(0);
    assert_eq!(fs::read_to_string(dir.path().join("ran")).unwrap(), "1\n2\n3\n3\n4\n5\n");
    assert_eq!(lines(&log).iter().map(|line| line[0].as_str()).collect::<Vec<_>>(), ["1", "2", "3", "4", "5"]);
}

#[test]
fn cancelled_job_is_not_logged() {
    let dir = tempfile::tempdir().unwrap();
    let script = "case $1 in 1) until [ -e two ]; do sleep .05; done; exit 1;; *) : > two; sleep 1000;; esac";
    let arguments = ["-j2", "--halt", "now", "--joblog", "log", "--", "sh", "-c", script, "sh"];
    run_pool_in(dir.path(), seq(2), &arguments).expect(1);
    assert_eq!(lines(&dir.path().join("log")).len(), 1);
}

#[test]
fn existing_log_file_is_never_overwritten() {
    let dir = tempfile::tempdir().unwrap();
    run_logged(dir.path(), "a\n", &[], 0);
    let before = fs::read(dir.path().join("log")).unwrap();
    run_pool_in(dir.path(), "b\n", &["--joblog", "log", "--", "echo"]).expect(2).expect_stderr(&["log", "--resume"]);
    assert_eq!(fs::read(dir.path().join("log")).unwrap(), before);

    let diary = dir.path().join("diary");
    for (text, line) in [("dear diary\n", "line 1"), (&format!("{HEADER}\n1\t:\tnoon\t0\t0\t0\t0\t0\tx\n"), "line 2")] {
        fs::write(&diary, text).unwrap();
        let result = run_pool_in(dir.path(), "b\n", &["--joblog", "diary", "--resume", "--", "echo"]).expect(6);
        assert_eq!(result.expect_stderr(&["diary", line, "the file is unchanged"]).stdout, "");
        assert_eq!(fs::read_to_string(&diary).unwrap(), text);
    }
}

#[test]
fn unwritable_log_is_reported_before_any_job_runs() {
    let dir = tempfile::tempdir().unwrap();
    for log in [".", "no/such/dir/log"] {
        let result = run_pool_in(dir.path(), "a\n", &["--joblog", log, "--", "touch"]).expect(6);
        result.expect_stderr(&["--joblog", log]);
    }
    assert!(!dir.path().join("a").exists());
    if !has_linux_kernel("/dev/full") {
        return;
    }
    let full = run_pool_in(dir.path(), "a\n", &["--joblog", "/dev/full", "--", "true"]).expect(6);
    full.expect_stderr(&["/dev/full", "No space left"]);
}

#[test]
fn two_pools_cannot_share_job_log() {
    let dir = tempfile::tempdir().unwrap();
    fifo(&dir.path().join("gate"));
    let mut command = pool(&["--joblog", "log", "--", "sh", "-c", "echo $$ >> pids; read _ < gate"]);
    command.current_dir(dir.path());
    let (mut process, mut stdin) = Process::start_with_stdin(command);
    stdin.write_all(b"a\n").unwrap();
    drop(stdin);
    pids(&dir.path().join("pids"), 1); // wait for the job to start, which proves that the pool has locked the log file
    let second = run_pool_in(dir.path(), "a\n", &["--joblog", "log", "--resume", "--", "true"]).expect(6);
    second.expect_stderr(&["in use by another worker-pool"]);
    open_gate(&dir.path().join("gate"));
    assert_eq!(process.wait_for_exit().code(), Some(0));
}

#[test]
fn dry_run_does_not_write_job_log() {
    let dir = tempfile::tempdir().unwrap();
    run_logged(dir.path(), "a\n", &[], 0);
    let before = fs::read(dir.path().join("log")).unwrap();
    let mut command =
        pool(&["--dry-run", "--joblog", "log", "--resume", "--", "sh", "-c", "echo ran $1 >> ran; exit ${2-0}", "sh"]);
    command.current_dir(dir.path());
    let result = run_with(command, "a\nb\n").expect(0);
    assert!(result.stdout.ends_with(" sh b\n") && result.stdout.lines().count() == 1, "{}", result.stdout);
    assert_eq!(fs::read(dir.path().join("log")).unwrap(), before);
    run_pool_in(dir.path(), "a\n", &["--dry-run", "--joblog", "none", "--", "echo"]).expect(0);
    assert!(!dir.path().join("none").exists());
}

#[test]
#[ignore = "slow"]
fn job_log_is_interchangeable_with_gnu_parallel() {
    let dir = tempfile::tempdir().unwrap();
    let parallel = |arguments: &[&str]| {
        let mut command = Command::new("parallel");
        command.args(["--will-cite", "-j1", "--joblog", "log"]).args(arguments).current_dir(dir.path());
        command.env("PARALLEL_HOME", dir.path()).env("HOME", dir.path());
        command
    };
    if !parallel(&["--version"]).output().is_ok_and(|output| String::from_utf8_lossy(&output.stdout).contains("GNU")) {
        return crate::common::skip("parallel");
    }
    let command = ["echo", "did", "{2}", "{1/.}", ":::", "a b", "x/c.d", ":::"];
    let with = |numbers: &[&'static str]| [&command[..], numbers].concat();
    assert_eq!(run(parallel(&with(&["1"]))).expect(0).stdout, "did 1 a b\ndid 1 c\n");
    let ours = [&["-j1", "--joblog", "log", "--resume"], &with(&["1", "2"])[..]].concat();
    assert_eq!(run_pool_in(dir.path(), "", &ours).expect(0).stdout, "did 2 a b\ndid 2 c\n");
    // Let GNU parallel resume a log from `worker-pool`. GNU parallel skips jobs by sequence number, even if their arguments have changed.
    fs::remove_file(dir.path().join("log")).unwrap();
    let ours = [&["-j1", "--joblog", "log"], &with(&["1"])[..]].concat();
    run_pool_in(dir.path(), "", &ours).expect(0);
    let theirs = run(parallel(&["--resume", "echo", "did", ":::", "a b", "c", "d"])).expect(0);
    assert_eq!(theirs.stdout, "did d\n");
    assert_eq!(lines(&dir.path().join("log")).len(), 3);

    let jobs = b"http://h/a%20b?c=d,e\0it's\0'\0ada@h\0a\tb\0a\nb\0caf\xe9\0";
    let commands = || {
        let log = fs::read(dir.path().join("log")).unwrap();
        fs::remove_file(dir.path().join("log")).unwrap();
        let lines = log.split(|byte| *byte == b'\n');
        lines.map(|line| line.splitn(9, |byte| *byte == b'\t').last().unwrap().to_vec()).collect::<Vec<_>>()
    };
    commands();
    for (command, shell) in
        [(&["echo"][..], None), (&["echo", "--a=b,c", "x/{}.y"], None), (&["echo {} | cat"], Some("--shell"))]
    {
        run_with(parallel(&[&["-0"], command].concat()), jobs).expect(0);
        let ours = [&["-0", "-j1", "--joblog", "log", "--resume"], shell.as_slice(), command].concat();
        assert_eq!(
            run_pool_in(dir.path(), jobs, &ours).expect(0).expect_stderr(&["skipped 7 jobs"]).stdout,
            "",
            "{command:?}"
        );
        let theirs = commands();
        if command == ["echo"] {
            run_pool_in(dir.path(), jobs, &ours).expect(0);
            assert_eq!(commands(), theirs);
        }
    }
}

/// The job log in this test has the format that `worker-pool` wrote at commit 7e886a0.
#[test]
fn job_log_from_older_release_can_be_resumed() {
    let dir = tempfile::tempdir().unwrap();
    let commands = ["echo http://h/a%20b", r"echo 'it'\''s'", r"echo $'a\tb\351\''"];
    let lines = commands.map(|command| format!("1\t:\t1700000000.125\t     0.001\t0\t2\t0\t0\t{command}\n"));
    fs::write(dir.path().join("log"), format!("{HEADER}\n{}", lines.concat())).unwrap();
    let jobs = b"http://h/a%20b\nit's\nnew\na\tb\xe9'\n";
    assert_eq!(run_pool_in(dir.path(), jobs, &["--joblog", "log", "--resume", "echo"]).expect(0).stdout, "new\n");
}

/// Resumes a log in which `commands` have succeeded.
fn resumed(commands: &[&str], jobs: &str, arguments: &[&str]) -> String {
    let dir = tempfile::tempdir().unwrap();
    let lines: String = commands.iter().map(|command| format!("1\t:\t1.0\t0.1\t0\t0\t0\t0\t{command}\n")).collect();
    fs::write(dir.path().join("log"), format!("{HEADER}\n{lines}")).unwrap();
    let resume =
        || run_pool_in(dir.path(), jobs, &[&["-k", "--joblog", "log", "--resume"], arguments].concat()).expect(0);
    let printed = resume().stdout;
    assert_eq!(resume().stdout, "");
    printed
}

#[test]
fn resumed_run_continues_the_job_numbers_of_the_log() {
    let list = "a\n\nb\nc\n";
    let echo = ["echo", "{#}", "{}"];
    assert_eq!(resumed(&["echo 1 a", "echo 2 ''", "echo 3 b"], list, &echo), "4 c\n");
    assert_eq!(resumed(&["echo 1 a", "echo 2 b"], list, &echo), "3 c\n");
    assert_eq!(
        resumed(&["echo 1 a 1", "echo 3 b 2"], "a,1\n,\n\nb,2\nc,3\n", &[&["--csv"], &echo[..]].concat()),
        "4 c 3\n"
    );
    let product = ["echo", "{#}", "{}", ":::", "x", "y", "::::", "-"];
    assert_eq!(resumed(&["echo 1 x a", "echo 3 x b", "echo 4 y a"], "a\n\nb\n", &product), "6 y b\n");
}

#[test]
fn scripts_in_logs_of_older_releases_are_recognised() {
    let logged = [r#"sh -c 'set -e; echo "${1}"' sh a"#];
    assert_eq!(resumed(&logged, "a\nb\n", &["--shell", "set -e; echo {}"]), "b\n");
    let logged = [r#"sh -c $'sh <<E\necho "${1}"\nE' sh a"#, "sh -c 'sh <<E\0echo ${1}\0E' sh b"];
    assert_eq!(resumed(&logged, "a\nb\nc\n", &["--shell", "sh <<E\necho {}\nE"]), "c\n");
}

#[test]
fn log_that_an_editor_has_saved_can_be_resumed() {
    let dir = tempfile::tempdir().unwrap();
    let line = |job| format!("1\t:\t1.0\t0.1\t0\t0\t0\t0\techo {job}");
    let resume = |text: String| {
        fs::write(dir.path().join("log"), text).unwrap();
        run_pool_in(dir.path(), "a\nb\nc\n", &["-k", "--joblog", "log", "--resume", "echo"])
    };
    let a = line("a");
    let b = line("b");
    for text in [format!("\u{feff}{HEADER}\r\n{a}\r\n\r\n{b}\n \n"), format!("{a}\n{HEADER}\n{b}\n")] {
        assert_eq!(resume(text).expect(0).stdout, "c\n");
    }
    assert_eq!(resume(format!("{HEADER}\n{a}\n{b}")).expect(0).expect_stderr(&["has no newline"]).stdout, "b\nc\n");
    resume(format!("{HEADER}\r{a}\r")).expect(6).expect_stderr(&["a carriage return alone"]);
    resume(format!("{HEADER}\n").replace('\t', ",")).expect(6).expect_stderr(&["not separated by tabs"]);
}

#[test]
fn log_can_be_appended_to_or_printed() {
    let dir = tempfile::tempdir().unwrap();
    for _ in 0..2 {
        assert_eq!(run_pool_in(dir.path(), "a\n", &["--joblog", "+log", "echo"]).expect(0).stdout, "a\n");
    }
    assert_eq!(lines(&dir.path().join("log")).len(), 2);
    let printed = run_pool_in(dir.path(), "a\n", &["--joblog", "-", "echo"]).expect(0).stdout;
    assert!(printed.starts_with(&format!("{HEADER}\na\n1\t:\t")) && printed.ends_with("\techo a\n"), "{printed}");
    run_pool_in(dir.path(), "a\n", &["--joblog", "-", "--resume", "echo"]).expect(2).expect_stderr(&["name a file"]);
    assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 1);
}

#[test]
fn failed_job_is_not_mistaken_for_a_job_of_an_older_numbering() {
    for command in [&["test", "{#}", "!=", "2"][..], &["test", "{#}{}", "!=", "2b"]] {
        let dir = tempfile::tempdir().unwrap();
        let arguments = [&["-j1", "--json", "--joblog", "log", "--resume-failed"], command].concat();
        let go = || jobs_and_summary(&run_pool_in(dir.path(), "a\n\nb\nb\n", &arguments).expect(1)).0;
        assert_eq!(go().len(), 3);
        assert_eq!(go().iter().map(|job| job["job"].as_u64()).collect::<Vec<_>>(), [Some(2)]);
    }
}

#[test]
fn log_with_untrimmed_csv_is_recognised() {
    assert_eq!(resumed(&["echo a ' b'"], "a, b\nc, d\n", &["--csv", "echo", "{1}", "{2}"]), "c d\n");
}

#[test]
fn resumed_run_warns_if_logged_commands_match_no_job() {
    let dir = tempfile::tempdir().unwrap();
    let go = |jobs| run_pool_in(dir.path(), jobs, &["-N2", "--joblog", "log", "--resume", "echo"]).expect(0).stderr;
    assert_eq!(go("a\nb\n"), "");
    assert!(!go("a\nb\nc\nd\n").contains("no job matches"));
    assert!(go("new\na\nb\nc\nd\n").contains("no job matches 2 of the commands"));
}

/// Returns the names of the files in `dir` that start with `prefix`, without it.
fn marked(dir: &Path, prefix: &str) -> String {
    let names = fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().file_name().into_string().unwrap());
    let marks: String = names.filter_map(|name| Some(format!("{}\n", name.strip_prefix(prefix)?))).collect();
    sorted(&marks).join(" ")
}

#[test]
fn jobs_that_get_the_signal_after_the_pool_run_again() {
    for (name, trap) in [("TERM", ""), ("INT", ""), ("HUP", ""), ("TERM", "trap 'exit 1' TERM;"), ("KILL", "")] {
        let dir = tempfile::tempdir().unwrap();
        fifo(&dir.path().join("gate"));
        let script = format!("{trap} [ -e second ] || {{ echo $$ >> pids; read _ <> gate; }}; touch done.$1");
        let arguments = ["-j2", "--joblog", "log", "--resume", "sh", "-c", &script, "sh", ":::", "1", "2", "3"];
        let mut command = pool(&arguments);
        command.current_dir(&dir);
        let mut process = Process::start(command);
        let jobs = pids(&dir.path().join("pids"), 2);
        process.signal("INT");
        process.err.line_with("no new jobs start");
        for job in &jobs {
            signal(job.parse().unwrap(), name);
        }
        assert_eq!(process.wait_for_exit().code(), Some(130));
        assert_eq!(lines(&dir.path().join("log")).len(), 0, "{name} {trap}");
        fs::write(dir.path().join("second"), "").unwrap();
        run_pool_in(dir.path(), "", &arguments).expect(0);
        assert_eq!(marked(dir.path(), "done."), "1 2 3");
    }
}

/// The job after a logged failure sends the signal. Only if the machine has stalled in between may the failure stay in the log.
#[test]
fn failure_just_before_the_signal_is_retracted() {
    for name in ["TERM", "INT", "HUP"] {
        let dir = tempfile::tempdir().unwrap();
        let last = format!("until [ $(wc -l < log) = 6 ]; do sleep .01; done; kill -{name} $PPID; exit 9");
        let jobs = format!("echo a\nexit 1\necho b\nexit 2\necho c\n{last}\n");
        let started = tokio::time::Instant::now();
        let mut command = pool(&["-j1", "--joblog", "log", "--shell"]);
        command.current_dir(&dir);
        let (mut process, mut stdin) = Process::start_with_stdin(command);
        stdin.write_all(jobs.as_bytes()).unwrap();
        process.wait_for_exit();
        let is_in_time = started.elapsed().as_secs() < 1;
        let logged: Vec<_> =
            lines(&dir.path().join("log")).into_iter().filter(|line| is_in_time || line[6] == "0").collect();
        assert_eq!(logged.iter().map(|line| &line[0]).collect::<Vec<_>>(), ["1", "3", "5"], "{name}");
    }
}

#[test]
fn resumed_run_repeats_logged_jobs_that_a_stop_signal_has_ended() {
    let dir = tempfile::tempdir().unwrap();
    let interrupted = [1, 2, 9, 10, 12, 15, 24].into_iter().flat_map(|signal| [(0, signal), (128 + signal, 0)]);
    let endings = interrupted.chain([(-1, 15), (-1, 9), (0, 6), (0, 11), (139, 0), (1, 0), (0, 0)]);
    let line = |(job, (exit, signal))| format!("{job}\t:\t1.0\t1.0\t0\t0\t{exit}\t{signal}\techo {job}\n");
    let log: String = (1..).zip(endings).map(line).collect();
    fs::write(dir.path().join("log"), format!("{HEADER}\n{log}")).unwrap();
    let resume = || run_pool_in(dir.path(), seq(21), &["-k", "--joblog", "log", "--resume", "echo"]).expect(1);
    assert_eq!(resume().expect_stderr(&["skipped 7 jobs", "6 of the skipped jobs had failed"]).stdout, seq(14));
    assert_eq!(resume().stdout, "");
    let both = ["-k", "--joblog", "log", "--resume-failed", "--resume", "echo"];
    assert_eq!(run_pool_in(dir.path(), seq(21), &both).expect(0).stdout, "15\n16\n17\n18\n19\n20\n");
}

#[test]
fn job_log_works_on_a_file_system_without_locks() {
    if !has(&["strace"]) {
        return;
    }
    let dir = tempfile::tempdir().unwrap();
    for (last, error) in (1..).zip(["ENOSYS", "ENOLCK", "EOPNOTSUPP"]) {
        let mut strace = Command::new("strace");
        strace.args(["-o", "/dev/null", "-e", "trace=flock", "-e", &format!("inject=flock:error={error}")]);
        let mut command = inside(strace, &pool(&["--joblog", "log", "--resume", "echo"]));
        command.current_dir(&dir);
        assert_eq!(run_with(command, seq(last)).expect(0).stdout, format!("{last}\n"));
    }
}

#[test]
fn resumed_run_repeats_killed_jobs_but_not_crashed_ones() {
    let dir = tempfile::tempdir().unwrap();
    let script = "ulimit -c 0; [ -e second ] || kill -{} $$; echo {}";
    let arguments = ["-j1", "--joblog", "log", "--resume", "--shell", script];
    let go = || run_pool_in(dir.path(), "KILL\nSEGV\nUSR1\nUSR2\nABRT\nXCPU\n", &arguments);
    go().expect(1);
    fs::write(dir.path().join("second"), "").unwrap();
    assert_eq!(go().expect(1).stdout, "KILL\nUSR1\nUSR2\nXCPU\n");
}

/// Only if the machine has stalled between the failure and the signal is there no retraction, and so no kill.
#[test]
fn kill_during_a_retraction_loses_no_later_line() {
    if !has(&["strace"]) {
        return;
    }
    let dir = tempfile::tempdir().unwrap();
    let script = "[ -e second ] || case {} in 1) exit 1;; \
                  4) until [ $(wc -l < log) = 4 ]; do sleep .01; done; kill $PPID; kill $$;; esac; echo {}";
    let arguments = ["-j1", "--joblog", "log", "--shell", script];
    let mut strace = Command::new("strace");
    strace.args(["-f", "-o", "trace", "-e", "trace=ftruncate", "-e", "inject=ftruncate:signal=KILL"]);
    let mut command = inside(strace, &pool(&arguments));
    command.current_dir(&dir);
    let (mut process, mut stdin) = Process::start_with_stdin(command);
    stdin.write_all(seq(4).as_bytes()).unwrap();
    process.wait_for_exit();
    let has_moved_lines = fs::read_to_string(dir.path().join("log")).unwrap().ends_with("\n\n");
    assert_eq!(has_moved_lines, fs::read_to_string(dir.path().join("trace")).unwrap().contains("ftruncate("));
    fs::write(dir.path().join("second"), "").unwrap();
    let resumed = run_pool_in(dir.path(), seq(4), &[&["--resume-failed"], &arguments[..]].concat());
    assert_eq!(resumed.expect(0).stdout, "1\n4\n");
}

#[test]
fn resume_is_refused_while_a_job_of_the_killed_pool_runs() {
    if !finds_daemons() {
        return;
    }
    let dir = tempfile::tempdir().unwrap();
    fifo(&dir.path().join("gate"));
    let script = "[ -e pids ] || { setsid sleep 1000 >&- 2>&- & echo $$ $! >pids; read _ <gate; }; echo {}";
    let arguments = ["--joblog", "log", "--resume", script, ":::", "a"];
    let mut command = pool(&arguments);
    command.current_dir(&dir);
    let mut process = Process::start(command);
    let job_and_daemon = pids(&dir.path().join("pids"), 2);
    process.signal("KILL");
    process.wait_for_exit();
    let refused = run_pool_in(dir.path(), "", &arguments);
    let other = run_pool_in(dir.path(), "", &["--joblog", "other", "--resume", "true", ":::", "a"]);
    run_line(dir.path(), &tips::with_advice("«end it with …»", &refused.stderr).unwrap()).expect(0);
    wait_until_all_exit(&job_and_daemon[..1]);
    let resumed = run_pool_in(dir.path(), "", &arguments);
    signal(job_and_daemon[1].parse().unwrap(), "KILL");
    assert_eq!(refused.expect(6).expect_stderr(&[&format!("as process {}", job_and_daemon[0])]).stdout, "");
    other.expect(0);
    assert_eq!(resumed.expect(0).stdout, "a\n");
}

#[test]
fn logged_job_with_a_carriage_return_is_skipped_while_the_list_has_it() {
    let dir = tempfile::tempdir().unwrap();
    run_pool_in(dir.path(), "", &["--joblog", "log", "echo", ":::", "a\r"]).expect(0);
    let resume = |list| run_pool_in(dir.path(), list, &["--joblog", "log", "--resume", "echo"]).expect(0).stdout;
    assert_eq!((&*resume("a\r\nb\r\n"), &*resume("a\nb\n")), ("b\n", "a\n"));
    run_pool_in(dir.path(), "", &["--joblog", "+log", "echo", ":::", "u", ":::", "x\r"]).expect(0);
    let arguments = ["--joblog", "log", "--resume", "echo", ":::", "u", "::::", "-"];
    assert_eq!(run_pool_in(dir.path(), "x\r\ny\r\n", &arguments).expect(0).stdout, "u y\n");
}
