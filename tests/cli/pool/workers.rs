//! Tests the number of concurrent jobs and the delay between job starts.

use super::*;
use crate::common::run;

#[test]
fn worker_count_can_be_percentage_of_processors() {
    let dir = tempfile::tempdir().unwrap();
    let processors = std::thread::available_parallelism().unwrap().get();
    // Each job waits until all jobs have started.
    let script = "echo $1 >> begun; until [ $(wc -l < begun) -ge $0 ]; do sleep .05; done";
    let all = (2 * processors).to_string();
    let arguments = ["-j200%", "--timeout", "20s", "--", "sh", "-c", script, &all];
    run_pool_in(dir.path(), seq(2 * processors as u32), &arguments).expect(0);
}

#[test]
fn worker_count_is_reloaded_when_its_file_changes() {
    let dir = tempfile::tempdir().unwrap();
    fs::write(dir.path().join("workers"), "1\n").unwrap();
    fifo(&dir.path().join("gate"));
    // Job 1 raises the worker count to 2. Jobs 2 and 3 must run concurrently to finish, and job 3 lowers the count to 1.
    // Each job prints the number of running jobs.
    let script = "mkdir run.$1; case $1 in 1) echo 2 > workers;; 2) read _ < gate;; 3) echo 1 > workers; echo > gate;; esac; \
                  ls -d run.* | wc -l; rmdir run.$1";
    let arguments = ["-j", "workers", "--timeout", "20s", "--json", "--", "sh", "-c", script, "sh"];
    let (jobs, summary) = jobs_and_summary(&run_pool_in(dir.path(), seq(40), &arguments).expect(0));
    assert_eq!(summary["ok"], 40);
    assert!(jobs.iter().all(|job| job["worker"].as_u64() <= Some(2)), "{jobs:?}");
    // After the worker count falls to 1, jobs must run one at a time. Skip the first five jobs, which may have been assigned earlier.
    assert!(
        jobs[5..].iter().all(|job| job["worker"] == 1 && job["stdout"].as_str().unwrap().trim() == "1"),
        "{jobs:?}"
    );
}

#[test]
fn running_pool_ignores_invalid_worker_count_in_file() {
    let dir = tempfile::tempdir().unwrap();
    fs::write(dir.path().join("workers"), "some\n").unwrap();
    let arguments = ["-j", "workers", "--", "sh", "-c", "echo none > workers; echo $1", "sh"];
    run_pool_in(dir.path(), seq(3), &arguments).expect(2).expect_stderr(&[
        "--workers",
        "the value in workers is invalid",
        "200%",
    ]);
    fs::write(dir.path().join("workers"), "1\n").unwrap();
    let result =
        run_pool_in(dir.path(), seq(3), &arguments).expect(0).expect_stderr(&["ignored the new value in workers"]);
    assert_eq!((result.stdout.as_str(), result.stderr.lines().count()), ("1\n2\n3\n", 1));
}

#[test]
fn delay_option_spaces_out_job_starts() {
    let dir = tempfile::tempdir().unwrap();
    let arguments = ["-j4", "--delay", "200ms", "--joblog", "log", "true", ":::", "1", "2", "3", "4"];
    let mut command = pool(&arguments);
    command.current_dir(dir.path());
    let before = std::time::UNIX_EPOCH.elapsed().unwrap().as_secs_f64();
    run(command).expect(0);
    let log = fs::read_to_string(dir.path().join("log")).unwrap();
    let mut starts: Vec<f64> =
        log.lines().skip(1).map(|line| line.split('\t').nth(2).unwrap().parse().unwrap()).collect();
    starts.sort_by(f64::total_cmp);
    assert_eq!(starts.len(), 4);
    assert!(
        starts.iter().zip([0.0, 0.2, 0.4, 0.6]).all(|(start, due)| start + 0.002 >= before + due),
        "{before}: {starts:?}"
    );
}
