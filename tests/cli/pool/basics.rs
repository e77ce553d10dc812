//! Tests how jobs become commands, and how their results are reported and counted.

use std::fs;
use std::os::unix::fs::PermissionsExt;

use super::*;
use crate::common::{Process, executable, program_dir, run, signal, write_script};

#[test]
fn each_input_line_is_appended_to_command() {
    let result = run_pool("a b\nc\n\nlast", &["--keep-blank", "--", "printf", "<%s>\n"]).expect(0);
    assert_eq!(sorted(&result.stdout), ["<>", "<a b>", "<c>", "<last>"]);
    assert_eq!(result.stderr, "");
}

#[test]
fn options_after_command_name_are_passed_to_command() {
    assert_eq!(run_pool("x", &["-j2", "printf", "-v%s", "--json"]).expect(0).stdout, "-v--json-vx");
}

#[test]
fn placeholders_are_replaced_in_any_position() {
    let result = run_pool("a\nb\n", &["-j1", "--", "echo", "{#}:{}:{%}", "{}{}"]).expect(0);
    assert_eq!(result.stdout, "1:a:1 aa\n2:b:1 bb\n");
    assert_eq!(run_pool("echo\n", &["--", "{}", "hi"]).expect(0).stdout, "hi\n");
}

#[test]
fn shell_metacharacters_in_input_are_passed_literally() {
    let nasty = "$(touch x) `touch x`; touch x & | > x * ~ \\ \"'";
    assert_eq!(run_pool(nasty, &["--", "printf", "%s"]).expect(0).stdout, nasty);
}

#[test]
fn nul_separated_jobs_can_contain_newlines() {
    let result = run_pool("a\nb\0c\0", &["-0", "-k", "--", "printf", "<%s>"]).expect(0);
    assert_eq!(result.stdout, "<a\nb><c>");
}

#[test]
fn non_utf8_input_is_reported_in_base64() {
    let result = run_pool(b"\xfe\xfe\n".to_vec(), &["--json", "--", "printf", "%s"]).expect(0);
    let (jobs, _) = jobs_and_summary(&result);
    assert_eq!((&jobs[0]["input_base64"], &jobs[0]["stdout_base64"]), (&"/v4=".into(), &"/v4=".into()), "{}", jobs[0]);
    assert!(jobs[0].get("input").is_none() && jobs[0].get("stdout").is_none());
}

#[test]
fn json_output_includes_result_of_each_job() {
    let result = run_pool("a\n", &["--json", "--", "sh", "-c", "echo out $1; echo err >&2; exit 3", "sh"]).expect(1);
    let (jobs, summary) = jobs_and_summary(&result);
    let job = &jobs[0];
    let numbers = |key: &str| job[key].as_u64();
    assert_eq!((numbers("job"), numbers("exit"), numbers("attempts")), (Some(1), Some(3), Some(1)), "{job}");
    assert!(numbers("worker") >= Some(1) && numbers("ms").is_some(), "{job}");
    for (key, value) in [("input", "a"), ("status", "failed"), ("stdout", "out a\n"), ("stderr", "err\n")] {
        assert_eq!(job[key], value, "{key}: {job}");
    }
    for (key, value) in [("jobs", 1), ("ok", 0), ("failed", 1), ("timeout", 0), ("cancelled", 0)] {
        assert_eq!(summary[key], value, "{key}: {summary}");
    }
    assert_eq!(summary["interrupted"], false);
    assert_eq!(result.stderr, "", "programs have been told on stdout");
}

#[test]
fn job_killed_by_signal_has_no_exit_code() {
    let result = run_pool("KILL\n", &["--json", "--", "sh", "-c", "kill -$1 $$", "sh"]).expect(1);
    let (jobs, _) = jobs_and_summary(&result);
    assert_eq!((&jobs[0]["exit"], &jobs[0]["signal"]), (&Value::Null, &9.into()), "{}", jobs[0]);
}

#[test]
fn other_jobs_still_run_after_one_job_fails() {
    let result = run_pool("0\n7\n0\n", &["--", "sh", "-c", "exit $1", "sh"]).expect(1);
    result.expect_stderr(&["job 2 (7): exit code 7", "2 of 3 jobs succeeded, 1 failed"]);
    assert_eq!(run_pool("0\n7\n", &["-q", "--", "sh", "-c", "exit $1", "sh"]).expect(1).stderr.lines().count(), 1);
}

#[test]
fn job_fails_if_its_command_cannot_be_executed() {
    let dir = tempfile::tempdir().unwrap();
    let plain = dir.path().join("plain");
    fs::write(&plain, "text").unwrap();
    fs::set_permissions(&plain, fs::Permissions::from_mode(0o644)).unwrap();
    let plain = plain.to_str().unwrap();
    let result = run_pool(format!("no-such-command\n{plain}\ntrue\n"), &["--json", "--", "{}"]).expect(1);
    let (jobs, _) = jobs_and_summary(&result);
    let exits: Vec<_> = jobs.iter().map(|job| job["exit"].as_i64()).collect();
    assert_eq!(exits, [Some(127), Some(126), Some(0)]);
    let error = jobs[0]["error"].as_str().unwrap();
    assert!(error.contains("no-such-command") && error.contains("not found"), "{error}");
    assert!(jobs[1]["error"].as_str().unwrap().contains("not executable"), "{}", jobs[1]);
    run_pool("x", &["--", "no-such-command"]).expect(1).expect_stderr(&["job 1 (x)", "no-such-command", "not found"]);
}

#[test]
fn job_fails_if_its_input_is_too_long() {
    // Linux limits an argument to 128 KiB, and worker-pool limits a job to 1 MiB.
    let input = [vec![b'x'; 200 << 10], b"\na\0b\n".to_vec(), vec![b'y'; 2 << 20], b"\nlast\n".to_vec()];
    let result = run_pool(input.concat(), &["--json", "--", "echo"]).expect(1);
    let (jobs, summary) = jobs_and_summary(&result);
    let errors: Vec<_> = jobs.iter().map(|job| job["error"].as_str().unwrap_or_default()).collect();
    assert!(errors[1].contains("NUL") && errors[1].contains("-0"), "{}", errors[1]);
    assert!(errors[0].contains("too long for an argument"), "{}", errors[0]);
    assert!(errors[2].contains("line 3") && errors[2].contains("1048576"), "{}", errors[2]);
    assert_eq!((&jobs[3]["stdout"], &summary["ok"]), (&"last\n".into(), &1.into()));
}

#[test]
fn stdin_of_jobs_is_empty() {
    assert_eq!(run_pool("a\nb\n", &["-j1", "--", "sh", "-c", "cat; echo $1", "sh"]).expect(0).stdout, "a\nb\n");
}

#[test]
#[ignore = "slow"]
fn ten_thousand_jobs_are_each_run_once() {
    let result = run_pool(seq(10_000), &["-j8", "--json", "--", "true"]).expect(0);
    let (jobs, summary) = jobs_and_summary(&result);
    let numbers: Vec<_> = jobs.iter().map(|job| job["job"].as_u64().unwrap()).collect();
    assert_eq!(numbers, (1..=10_000).collect::<Vec<_>>());
    assert_eq!((&summary["jobs"], &summary["ok"]), (&10_000.into(), &10_000.into()));
    assert!(jobs.iter().all(|job| (1..=8).contains(&job["worker"].as_u64().unwrap())));
}

#[test]
fn number_of_running_jobs_is_limited_to_worker_count() {
    let dir = tempfile::tempdir().unwrap();
    for name in ["a", "b", "c"] {
        fifo(&dir.path().join(name));
    }
    // The first three jobs wait for each other, so they must run concurrently. Each job prints the number of running jobs.
    let script = "mkdir run.$1; case $1 in 1) echo > b; echo > a;; 2) read _ < a; echo > c;; \
                  3) read _ < b; read _ < c;; esac; ls -d run.* | wc -l; rmdir run.$1";
    let arguments = ["-j3", "--timeout", "20s", "--", "sh", "-c", script, "sh"];
    let result = run_pool_in(dir.path(), seq(60), &arguments).expect(0);
    let most = result.stdout.lines().map(|count| count.trim().parse::<u32>().unwrap()).max();
    assert!(most <= Some(3), "{most:?} at once");
}

#[test]
fn pool_stops_reading_input_while_queue_is_full() {
    let dir = tempfile::tempdir().unwrap();
    let gate = dir.path().join("gate");
    fifo(&gate);
    // The producer writes 1 KiB lines endlessly, and stores the number of written lines in the file `made`.
    let feed = "i=0; while :; do i=$((i+1)); printf '%01024d\\n' $i; echo $i > made; done";
    let script = format!("{{ {feed}; }} | \"$0\" -j2 --queue 4 -- sh -c 'read _ < gate' sh");
    let mut command = Command::new("sh");
    command.args(["-c", &script, executable("worker-pool")]).current_dir(dir.path());
    let mut process = Process::start(command);
    let made = || fs::read_to_string(dir.path().join("made")).ok().and_then(|made| made.trim().parse::<u32>().ok());
    let mut last = None;
    let mut same = 0;
    let made = eventually("a reader that waits", || {
        same = if made() == last { same + 1 } else { 0 };
        last = made().or(last);
        // Wait until the process that writes the input blocks. The pipe and the pool's read buffer then hold 64 lines each, and a few more
        // lines are queued as jobs.
        last.filter(|made| *made > 6 && same > 30).ok_or(format!("{last:?}"))
    });
    assert!(made <= 200, "{made} lines were taken");
    let all = system::command_lines().into_iter().map(|(pid, _)| pid);
    for child in all.filter(|pid| system::parent_of(pid) == Some(process.pid())).collect::<Vec<_>>() {
        signal(child, "HUP"); // stops the process that writes the input, worker-pool, and the pool's jobs
    }
    process.wait_for_exit();
}

#[test]
fn dry_run_prints_the_commands_and_runs_none() {
    let dir = tempfile::tempdir().unwrap();
    let result = run_pool_in(dir.path(), "a b\nit's\nt\tb\n", &["--dry-run", "--", "touch", "{}"]).expect(0);
    assert_eq!(result.stdout, "touch 'a b'\ntouch 'it'\\''s'\ntouch $'t\\tb'\n");
    assert_eq!(dir.path().read_dir().unwrap().count(), 0);
    let result = run_pool("a\n", &["--dry-run", "--json", "--", "echo"]).expect(0);
    let plan = events(&result);
    assert_eq!((&plan[0]["event"], &plan[0]["command"]), (&"plan".into(), &"echo a".into()));
    assert_eq!((&plan[1]["event"], &plan[1]["jobs"], plan.len()), (&"summary".into(), &1.into(), 2));
}

#[test]
fn no_job_runs_if_stdin_is_empty() {
    assert_eq!(run_pool("", &["--", "false"]).expect(0).stdout, "");
    let mut closed = Command::new("sh");
    closed.args(["-c", "exec \"$0\" -- false <&-", executable("worker-pool")]);
    run(closed).expect(0).expect_stderr(&["stdin is closed"]);
    let mut directory = Command::new("sh");
    directory.args(["-c", "exec \"$0\" -- false < /", executable("worker-pool")]);
    run(directory).expect(6).expect_stderr(&["cannot read jobs from stdin", "directory"]);
}

#[test]
fn demo_subcommand_runs_each_sample_job_once() {
    let result = run(pool(&["demo"])).expect(0);
    let lines: Vec<_> = result.stdout.lines().collect();
    assert_eq!(lines.len(), 6, "{}", result.stdout);
    let mut doubled: Vec<_> = lines[..5].iter().map(|line| line.split_once(": ").unwrap().1).collect();
    doubled.sort_unstable();
    assert_eq!(doubled, ["job 1 -> 2", "job 2 -> 4", "job 3 -> 6", "job 4 -> 8", "job 5 -> 10"]);
    assert!(lines[..5].iter().all(|line| ["worker 1", "worker 2", "worker 3"].contains(&&line[..8])));
    assert!(lines[5].starts_with("5 jobs by 3 workers"), "{}", lines[5]);
    let (jobs, _) = jobs_and_summary(&run(pool(&["demo", "--json"])).expect(0));
    assert!(jobs.iter().all(|job| job["ms"].as_u64() >= Some(100)), "a job must keep its worker busy: {jobs:?}");

    let result = run(pool(&["--json", "demo", "-j2", "--jobs", "100", "--job-time", "1ms"])).expect(0);
    let (jobs, summary) = jobs_and_summary(&result);
    assert!(jobs.iter().all(|job| job["result"].as_u64() == job["job"].as_u64().map(|job| 2 * job)));
    assert_eq!((jobs.len(), &summary["jobs"], &summary["workers"]), (100, &100.into(), &2.into()));
    assert!([1, 2].iter().all(|worker| jobs.iter().any(|job| job["worker"] == *worker)), "both work");
}

#[test]
fn a_command_named_demo_can_be_run() {
    let dir = program_dir();
    let demo = dir.path().join("demo");
    write_script(&demo, "#!/bin/sh\necho mine $1\n");
    let mut command = pool(&["--", "demo"]);
    command.env("PATH", format!("{}:{}", dir.path().display(), std::env::var("PATH").unwrap()));
    assert_eq!(run_with(command, "x\n").expect(0).stdout, "mine x\n");
}

#[test]
fn failing_job_is_retried_up_to_configured_limit() {
    for (option, number, attempts) in
        [("--tries", "1", 1), ("--tries", "3", 3), ("--retries", "3", 4), ("--tries", "0", 6)]
    {
        let dir = tempfile::tempdir().unwrap();
        let script = "echo >> tries; [ $(wc -l < tries) = 6 ] # {}";
        let result = run_pool_in(dir.path(), "a", &[option, number, "--backoff", "0s", "--json", "--shell", script]);
        assert_eq!(jobs_and_summary(&result).0[0]["attempts"], attempts, "{option} {number}");
    }
}

#[test]
fn workdir_option_does_not_affect_job_log_path() {
    let dir = tempfile::tempdir().unwrap();
    let arguments = ["--workdir", "sub", "--joblog", "log", "touch"];
    run_pool_in(dir.path(), "a", &arguments).expect(6).expect_stderr(&["--workdir sub", "No such file"]);
    fs::create_dir(dir.path().join("sub")).unwrap();
    run_pool_in(dir.path(), "a", &arguments).expect(0);
    assert!(dir.path().join("sub/a").exists() && dir.path().join("log").exists());
}
