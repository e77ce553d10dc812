//! Tests of jobs, results and dead jobs with a server that works.

use std::fs;
use std::io::Write;

use serde_json::json;

use super::pool;
use super::server::{Nats, numbers};
use crate::common::{Process, eventually, executable, run, run_with};

#[test]
#[ignore = "slow"]
fn options_and_placeholders_mean_the_same() {
    let Some(nats) = Nats::start() else { return };
    let run = nats.submit("a/b.png, x\n\n$(touch injected), y\nslow, z\n")["run"].as_str().unwrap().to_owned();
    let script = "[ {1} != slow ] || sleep 60; echo {#} {1/.} {2} $WORKER_POOL_JOB";
    let mut worker =
        nats.worker(&["--json", "--colsep", ",", "--timeout", "15s", "--joblog", "log", "--shell", script]);
    let (jobs, summary) = nats.results(1);
    assert_eq!(jobs[0]["stdout"], format!("1 b x {run}:1\n"));
    assert_eq!(jobs[1]["stdout"], format!("2 $(touch injected) y {run}:2\n"));
    assert_eq!((&jobs[2]["status"], &jobs[2]["inputs"]), (&json!("timeout"), &json!(["slow", "z"])));
    assert_eq!((&summary["ok"], &summary["timeout"], &summary["double_runs"]), (&json!(2), &json!(1), &json!([])));
    worker.signal("TERM");
    assert!(worker.wait_for_exit().success());
    assert_eq!((worker.out.event("summary")["jobs"].as_u64(), nats.lines("log").len()), (Some(3), 4));
    nats.run("results", &[]).expect(1).expect_stderr(&["timed out", "2 of 3 jobs succeeded"]);
}

#[test]
fn job_that_fails_three_times_is_dead_until_repeated() {
    let Some(nats) = Nats::start() else { return };
    fs::write(nats.path("good"), "").unwrap();
    let run = nats.submit("good\nbad\n")["run"].as_str().unwrap().to_owned();
    let _worker = nats.worker(&["--retries", "2", "--backoff", "0s", "--shell", "echo {} >>attempts; test -f {}"]);
    assert_eq!(nats.results(1).0[1]["attempts"], 3);
    assert_eq!(nats.lines("attempts").iter().filter(|line| *line == "bad").count(), 3);
    assert_eq!(nats.run("dead", &[]).expect(0).stdout, format!("{run}:2\tbad\texit code 1 (3 attempts)\n"));
    nats.run("dead", &["--run", "other"]).expect(1).expect_stderr(&["has no run other"]);

    assert!(nats.run("dead", &["--again"]).expect(0).stdout.ends_with("queued 1 job again\n"));
    assert_eq!(nats.results(1).1["failed"], 1);
    fs::write(nats.path("bad"), "").unwrap();
    assert!(nats.run("dead", &["--again"]).expect(0).stdout.ends_with("queued 1 job again\n"));
    let (jobs, summary) = nats.results(0);
    assert_eq!((jobs.len(), &summary["double_runs"]), (2, &json!([])));
    assert_eq!(nats.run("dead", &["--run", &run]).expect(0).stdout, "");
}

#[test]
#[ignore = "slow"]
fn job_that_is_longer_than_the_ack_time_runs_once() {
    let Some(nats) = Nats::start() else { return };
    nats.submit("35\n");
    let _workers = [(), ()].map(|()| nats.worker(&["--shell", "echo >>starts; sleep {}"]));
    assert_eq!(nats.results(0).1["double_runs"], json!([]));
    assert_eq!(nats.lines("starts").len(), 1);
}

#[test]
fn long_output_stays_in_a_file_at_the_worker() {
    let Some(nats) = Nats::start() else { return };
    nats.submit("100000\n500000\n3000000\n"); // JSON needs six bytes for a zero byte
    let _worker = nats.worker(&["--shell", "head -c {} /dev/zero"]);
    let (jobs, _) = nats.results(0);
    assert_eq!(jobs[0]["stdout"].as_str().unwrap().len(), 100_000);
    for (job, bytes) in [(&jobs[1], 500_000), (&jobs[2], 3_000_000)] {
        assert_eq!(fs::metadata(job["stdout_file"].as_str().unwrap()).unwrap().len(), bytes);
        assert!(job["host"].is_string() && job["stdout_truncated"] == true && job["stdout_bytes"] == bytes);
    }
}

#[test]
fn long_output_is_printed_whole_or_reported() {
    let Some(nats) = Nats::start() else { return };
    nats.submit("300000\n2\n");
    let _worker = nats.worker(&["-j", "1", "seq"]);
    let (jobs, _) = nats.results(0);
    let file = jobs[0]["stdout_file"].as_str().unwrap();
    let whole = numbers(300_000);
    assert!(nats.run("results", &[]).expect(0).stdout == whole.clone() + "1\n2\n");
    let expect_excerpt = || {
        let printed = nats.run("results", &[]).expect(6).expect_stderr(&["the output of 1 job is incomplete"]);
        assert_eq!(printed.stdout, numbers(1040) + "1\n2\n");
    };
    for other in [whole.replace('1', "x"), numbers(2000)] {
        fs::write(file, other).unwrap();
        expect_excerpt();
    }
    fs::remove_file(file).unwrap();
    expect_excerpt();
    fs::write(nats.path("other"), whole).unwrap();
    std::os::unix::fs::symlink(nats.path("other"), file).unwrap();
    expect_excerpt();
}

#[test]
fn quoted_column_gets_one_warning() {
    let Some(nats) = Nats::start() else { return };
    nats.submit("\"a,b\",2\nc,\"d\"\n");
    let mut worker = nats.worker(&["--colsep", ",", "echo"]);
    nats.results(0);
    worker.signal("TERM");
    worker.wait_for_exit();
    assert_eq!(worker.err.text().matches("does not read CSV").count(), 1);
}

#[test]
fn second_signal_returns_the_job_to_the_queue() {
    let Some(nats) = Nats::start() else { return };
    nats.submit("a\n");
    let mut first = nats.worker(&["--shell", "echo {} >>starts; sleep 600"]);
    eventually("the start", || nats.lines("starts").pop().ok_or("none"));
    first.signal("INT");
    first.err.line_with("a second signal");
    first.signal_again("INT");
    assert!(first.wait_for_exit().success());
    let _second = nats.worker(&["echo"]);
    let (jobs, summary) = nats.results(0);
    assert_eq!((&jobs[0]["stdout"], &summary["double_runs"][0]["job"]), (&json!("a\n"), &json!(1)));
}

#[test]
fn job_that_ends_three_workers_is_dead() {
    let Some(nats) = Nats::start() else { return };
    nats.submit("poison\n");
    for _ in 0..3 {
        nats.worker(&["-j", "1", "--shell", ": {}; kill -HUP $PPID; sleep 600"]).wait_for_exit();
    }
    let _worker = nats.worker(&["echo"]);
    assert_eq!(nats.results(1).0[0]["status"], "lost");
    assert!(nats.run("dead", &[]).stdout.contains("poison\t3 workers ended"));
}

#[test]
fn runs_are_separate_and_the_latest_is_the_default() {
    let Some(nats) = Nats::start() else { return };
    let submit = |list: &str| run_with(nats.command("submit", &["--run", "monday"]), list);
    assert_eq!(submit("a\n").expect(0).stdout, "run monday: 1 job\n");
    assert_eq!(submit("a\n").expect(0).stdout, "run monday: 1 job, 1 from an earlier attempt\n");
    submit("b\n").expect(2).expect_stderr(&["the run monday has another list"]);
    nats.run("results", &[]).expect(1).expect_stderr(&["no result yet for 1 job"]);
    let _worker = nats.worker(&["echo"]);
    for list in ["c\n", "c\n", "d\n", "c\n"] {
        let submitted = nats.submit(list);
        let (jobs, summary) = nats.results(0);
        assert_eq!(
            (&submitted["added"], &summary["run"], &jobs[0]["stdout"]),
            (&json!(1), &submitted["run"], &json!(list))
        );
    }
    assert_eq!(nats.run("results", &["--run", "monday", "--follow"]).expect(0).stdout, "a\n");
    nats.run("results", &["--run", "tuesday"]).expect(1).expect_stderr(&["has no run tuesday"]);
}

#[test]
fn cancelled_run_is_listed_and_spares_the_others() {
    let Some(nats) = Nats::start() else { return };
    let submit = |run, list| run_with(nats.command("submit", &["--run", run]), list);
    submit("warm", "w\n").expect(0);
    let mut worker = nats.worker(&["echo"]);
    nats.results(0);
    worker.signal("TERM");
    worker.wait_for_exit();
    for (run, list) in [("before", "a\n"), ("wrong", "b\nc\n"), ("after", "d\n")] {
        submit(run, list).expect(0);
    }
    assert_eq!(nats.run("cancel", &["--run", "wrong"]).expect(0).stdout, "run wrong: cancelled 2 jobs\n");
    assert_eq!(nats.run("cancel", &["--run", "warm"]).expect(0).stdout, "run warm: cancelled 0 jobs\n");
    nats.run("cancel", &["--run", "typo"]).expect(1).expect_stderr(&["has no run typo"]);
    let table = nats.run("runs", &[]).expect(0).stdout;
    let rows = table.lines().skip(1).map(|line| line.split_whitespace().collect::<Vec<_>>());
    let rows: Vec<_> = rows.map(|row| [&row[..2], &row[3..]].concat().join(" ")).collect();
    assert_eq!(rows, ["warm finished 1 0 0", "before queued 1 1 0", "wrong cancelled 2 0 0", "after queued 1 1 0"]);
    nats.run("results", &["--run", "wrong", "--follow"]).expect(1).expect_stderr(&["was cancelled"]);
    submit("wrong", "b\nc\n").expect(2).expect_stderr(&["was cancelled"]);

    let mut worker = nats.worker(&["-j", "1", "echo"]);
    nats.results(0);
    nats.run("results", &["--run", "before", "--follow"]).expect(0);
    worker.signal("TERM");
    worker.wait_for_exit();
    assert_eq!(worker.out.text(), "a\nd\n");
}

#[test]
fn row_of_empty_columns_does_not_run() {
    let Some(nats) = Nats::start() else { return };
    nats.submit(" , \n,b\n");
    let _worker = nats.worker(&["--colsep", ",", "echo", "build/{1}{2}"]);
    let failed = nats.run("results", &["--follow"]).expect(1).expect_stderr(&["all its columns are empty"]);
    assert_eq!(failed.stdout, "build/b\n");
}

#[test]
fn other_program_can_publish_a_job() {
    let Some(nats) = Nats::start() else { return };
    nats.run("work", &["no-such-program"]).expect(2).expect_stderr(&["command not found"]);
    let huge = format!("PUB worker-pool.q.jobs.web {0}\r\n{1}\r\n", 1 << 20, "x".repeat(1 << 20));
    assert!(nats.send(&format!("{huge}PUB worker-pool.q.jobs.web 5\r\nhello\r\nPING\r\n")).any(|line| line == "PONG"));
    eventually("two stored jobs", || if nats.stored_jobs() == 2 { Ok(()) } else { Err("fewer") });
    nats.run("results", &["--run", "web"]).expect(1).expect_stderr(&["no result yet for 2 jobs"]);
    let _worker = nats.worker(&["-j", "1", "echo"]);
    assert_eq!(
        nats.run("results", &["--run", "web", "--follow"]).expect(1).expect_stderr(&["too long"]).stdout,
        "hello\n"
    );
}

#[test]
fn job_cannot_choose_the_program() {
    if !super::has_feature() {
        return;
    }
    for command in [
        &["--shell"][..],
        &["{}"],
        &["./{/}", "x"],
        &["--shell", "{} x"],
        &["--shell", ""],
        &["--shell", "./prepare;"],
        &["--shell", "echo $1\n"],
        &["--shell", "cd /x && \"{}\""],
        &["--colsep", ",", "{2}"],
        &["--", "python3", "-c", "{}"],
        &["python3"],
    ] {
        let refused = run(pool(&[&["work", "nats://127.0.0.1:1/q"], command].concat())).expect(2);
        assert!(refused.stderr.contains("only data") || refused.stderr.contains("must not choose"), "{refused:?}");
    }
    run(pool(&["work", "nats://127.0.0.1:1/q", "--shell", "f={}; echo $(dirname {}) {}"])).expect(3);
    run(pool(&["submit", "nats://127.0.0.1:1/q", ":::", "a", "--run", "x"]))
        .expect(2)
        .expect_stderr(&["--run would become a job"]);
    run(pool(&["submit", "nats://127.0.0.1:1/q", "echo"])).expect(2).expect_stderr(&["submit takes no command"]);
}

#[test]
fn empty_list_is_the_latest_run() {
    let Some(nats) = Nats::start() else { return };
    nats.submit("old\n");
    let _worker = nats.worker(&["echo"]);
    assert_eq!(nats.run("results", &["--follow"]).expect(0).stdout, "old\n");
    let summary = nats.run("submit", &["--json"]).expect(0).expect_stderr(&["the list is empty"]).json();
    assert_eq!(nats.run("results", &["--follow"]).expect(0).stdout, "");
    let (jobs, last) = nats.results(0);
    assert_eq!((jobs.len(), &last["run"], &summary["jobs"]), (0, &summary["run"], &json!(0)));
}

#[test]
#[ignore = "slow"]
fn stalled_input_gets_one_warning_with_a_command_that_streams() {
    let Some(nats) = Nats::start() else { return };
    let (mut submit, mut stdin) = Process::start_with_stdin(nats.command("submit", &[]));
    let (silent, _no_lines) = Process::start_with_stdin(nats.command("submit", &[]));
    stdin.write_all(b"held\n").unwrap();
    let warning = submit.err.line_with("until the input ends");
    assert_eq!((nats.stored_jobs(), silent.err.text()), (0, String::new()));
    drop(stdin);
    assert!(submit.wait_for_exit().success());
    assert_eq!((nats.stored_jobs(), submit.err.text().lines().count()), (1, 1));

    let advice = warning.split_once("worker-pool -").unwrap().1.replace("QUEUE_URL", &nats.url);
    let advice = format!("-{advice}");
    let words = advice.split(' ').map(|word| if word == "worker-pool" { executable(word) } else { word });
    let (_stream, mut stdin) = Process::start_with_stdin(pool(&Vec::from_iter(words)));
    stdin.write_all(b"--streamed\n").unwrap();
    eventually("a second job", || if nats.stored_jobs() == 2 { Ok(()) } else { Err("fewer") });
}
