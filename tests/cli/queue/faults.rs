//! Tests with workers and servers that are killed, paused, full or missing.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::time::Duration;

use serde_json::json;
use tokio::time::Instant;

use super::pool;
use super::server::{Nats, numbers};
use crate::common::{Process, eventually, run, run_with, wait_for_output};

#[test]
#[ignore = "slow"]
fn no_job_is_lost_when_workers_and_server_fail() {
    const JOBS: usize = 10_000;
    let Some(mut nats) = Nats::start() else { return };
    let began = Instant::now();
    nats.submit(&numbers(JOBS));
    let submit_time = began.elapsed();
    let mut workers = [(); 4].map(|()| nats.worker(&["-j", "4", "--shell", "echo {} >>runs; sleep 0.01"]));
    let mut follower = Process::start(nats.command("results", &["--follow", "--json"]));
    let wait_for_runs = |nats: &Nats, count| {
        eventually("progress", || Some(nats.lines("runs").len()).filter(|runs| *runs >= count).ok_or("too few"));
    };
    wait_for_runs(&nats, JOBS / 10);
    workers[0].kill();
    wait_for_runs(&nats, JOBS / 5);
    workers[1].signal("STOP");
    let resume_at = Instant::now() + Duration::from_secs(40);
    wait_for_runs(&nats, JOBS / 2);
    nats.kill();
    workers[2].err.line_with("does not answer");
    nats.restart();
    while Instant::now() < resume_at {
        wait_for_output(Duration::from_millis(500));
    }
    workers[1].signal("CONT");
    assert!(follower.wait_for_exit().success());
    for worker in &mut workers[1..] {
        worker.signal("TERM");
        assert!(worker.wait_for_exit().success());
    }

    let (jobs, summary) = nats.results(0);
    assert!(jobs.iter().map(|job| job["job"].as_u64().unwrap()).eq(1..=JOBS as u64), "each job has one result");
    assert_eq!(follower.out.events().len(), JOBS + 1);
    let mut runs = BTreeMap::<u64, usize>::new();
    for number in &nats.lines("runs") {
        *runs.entry(number.parse().unwrap()).or_default() += 1;
    }
    let repeated: BTreeSet<_> = runs.iter().filter(|(_, count)| **count > 1).map(|(number, _)| *number).collect();
    let named = summary["double_runs"].as_array().unwrap().iter().map(|double| double["job"].as_u64().unwrap());
    let named: BTreeSet<_> = named.collect();
    assert!(runs.len() == JOBS && repeated.is_subset(&named), "{repeated:?} ran twice, and {named:?} are named");
    assert!((1..JOBS / 10).contains(&named.len()), "{named:?}");
    assert_eq!(nats.run("dead", &[]).expect(0).stdout, "");
    eprintln!(
        "submitted in {submit_time:.1?}, done in {:.1?}; {} ran twice, {} are named",
        began.elapsed(),
        repeated.len(),
        named.len()
    );
}

#[test]
#[ignore = "slow"]
fn repeated_submit_adds_no_job_twice() {
    const JOBS: usize = 50_000;
    let Some(mut nats) = Nats::start() else { return };
    fs::write(nats.path("list"), numbers(JOBS)).unwrap();
    let mut worker = nats.worker(&["-j", "2", "echo"]);
    let mut submit = Process::start(nats.command("submit", &["-a", "list"]));
    eventually("a result", || worker.out.text().lines().nth(2).map(drop).ok_or("none"));
    submit.kill();
    worker.signal("TERM");
    worker.wait_for_exit();
    nats.stop();
    nats.restart(); // the server forgets the ids of finished jobs
    let again = nats.run("submit", &["-a", "list", "--json"]).expect(0).json();
    assert!(again["added"].as_u64() < Some(JOBS as u64), "{again}");
    let finished = worker.out.text().lines().count();
    assert_eq!(nats.stored_jobs() + finished, JOBS);
}

#[test]
fn missing_server_or_jetstream_exits_with_3() {
    let Some(mut nats) = Nats::with_settings("") else { return };
    let commands: [(_, &[&str]); 4] = [("submit", &[":::", "a"]), ("work", &["echo"]), ("results", &[]), ("dead", &[])];
    for (subcommand, arguments) in commands {
        nats.run(subcommand, arguments).expect(3).expect_stderr(&["does not offer JetStream", "nats-server -js"]);
    }
    nats.kill();
    for (subcommand, arguments) in commands {
        nats.run(subcommand, arguments).expect(3).expect_stderr(&["cannot connect to nats://127.0.0.1:"]);
    }
}

#[test]
fn list_that_does_not_fit_adds_no_job() {
    let Some(nats) = Nats::with_settings("jetstream { store_dir: store, max_file_store: 1MB }") else { return };
    let submit = |list: String| run_with(nats.command("submit", &[]), list);
    submit(numbers(20_000)).expect(6).expect_stderr(&["is too full for 20000 jobs", "no job was added"]);
    submit(format!("a\n{}\n", "x".repeat(70_000))).expect(2).expect_stderr(&["job 2 has more than 65536 bytes"]);
    assert_eq!(nats.stored_jobs(), 0);
    assert_eq!(nats.submit(&numbers(10))["added"], json!(10));
}

#[test]
fn worker_leaves_its_job_in_a_full_server() {
    let Some(nats) = Nats::with_settings("jetstream { store_dir: store, max_file_store: 1MB }") else { return };
    nats.submit(&numbers(6));
    let full =
        nats.run("work", &["-j", "1", "--shell", ": {}; yes | head -c 400000"]).expect(6).expect_stderr(&["is full"]);
    let results = nats.run("results", &["--json"]).expect(1).stdout.lines().count() - 1;
    assert_eq!(nats.stored_jobs() + results, 6, "{}", full.stderr);
}

#[test]
fn password_is_used_and_never_printed() {
    let Some(nats) =
        Nats::with_settings("jetstream { store_dir: store }\nauthorization { user: ada, password: right }")
    else {
        return;
    };
    let submit =
        |password: &str| run(pool(&["submit", &nats.url.replace("://", &format!("://ada:{password}@")), ":::", "a"]));
    submit("right").expect(0);
    assert!(!submit("wrong").expect(5).expect_stderr(&["USER:PASSWORD"]).stderr.contains("wrong"));

    let mut worker = pool(&["work", "env:QUEUE", "--", "sh", "-c", "echo $1 ${QUEUE-unset}", "sh"]);
    worker.env("QUEUE", nats.url.replace("://", "://ada:right@"));
    Process::start(worker).out.line_with("a unset");
    run(pool(&["runs", "env:NO_SUCH_QUEUE"])).expect(2).expect_stderr(&["NO_SUCH_QUEUE is not set"]);
}

#[test]
#[ignore = "slow"]
fn late_failure_of_a_successful_job_is_not_dead() {
    let Some(nats) = Nats::start() else { return };
    nats.submit("a\n");
    let paused = nats.worker(&["-j", "1", "--shell", ": {}; kill -STOP $PPID; false"]);
    eventually("the start", || is_stopped(&paused).ok_or("it runs"));
    let _successor = nats.worker(&["echo"]);
    nats.results(0);
    paused.signal("CONT");
    paused.err.line_with("exit code 1");
    assert_eq!(nats.run("dead", &["--again"]).expect(0).stdout, "queued 0 jobs again\n");
    assert_eq!(nats.results(0).1["double_runs"][0]["workers"].as_array().unwrap().len(), 2);
}

fn is_stopped(process: &Process) -> bool {
    crate::common::system::process_state(process.pid()) == Some('T')
}

#[test]
#[ignore = "slow"]
fn follower_reports_jobs_that_the_server_has_lost() {
    let Some(mut nats) = Nats::start() else { return };
    nats.submit("0\n600\n");
    let mut worker = nats.worker(&["-j", "1", "sleep"]);
    let mut follower = Process::start(nats.command("results", &["--follow", "--json"]));
    follower.out.event("job");
    nats.kill();
    fs::remove_dir_all(nats.path("store")).unwrap();
    nats.restart();
    assert_eq!(follower.wait_for_exit().code(), Some(1));
    worker.signal("HUP");
    worker.wait_for_exit();
}
