//! Tests of what the server stores: older formats, lost data, repeated ids, and limits.

use std::fs;
use std::path::Path;
use std::process::Command;

use serde_json::{Value, json};

use super::server::{Nats, numbers};
use crate::common::mount::Mount;
use crate::common::{eventually, run, run_with};

const JOBS: &str = "store/jetstream/$G/streams/worker-pool_q_jobs/msgs";

fn copy(from: &Path, to: &Path) {
    let _ = fs::remove_dir_all(to);
    let mut command = Command::new("cp");
    command.arg("-a").arg(from).arg(to);
    run(command).expect(0);
}

/// Returns a server whose stream of jobs ends at 1, while its consumer is at 6.
fn after_power_cut() -> Option<Nats> {
    let mut nats = Nats::start()?;
    nats.submit("finished\n");
    nats.stop();
    copy(&nats.path(JOBS), &nats.path("on-disk"));
    nats.restart();
    nats.submit(&numbers(5));
    let mut worker = nats.worker(&["-j", "1", "true"]);
    nats.results(0);
    worker.signal("TERM");
    worker.wait_for_exit();
    nats.stop();
    copy(&nats.path("on-disk"), &nats.path(JOBS));
    nats.restart();
    Some(nats)
}

#[test]
fn submit_repairs_a_consumer_that_is_ahead_of_its_stream() {
    let Some(nats) = after_power_cut() else { return };
    nats.submit("a\nb\n");
    assert_eq!(nats.api("CONSUMER.INFO.worker-pool_q_jobs.workers", "")["num_pending"], 2);
    let _worker = nats.worker(&["echo"]);
    assert_eq!(nats.results(0).1["ok"], 2);
}

#[test]
fn worker_repairs_a_consumer_that_has_passed_jobs() {
    let Some(nats) = after_power_cut() else { return };
    for number in 1..=8 {
        nats.request("worker-pool.q.jobs.web", "", &number.to_string());
    }
    let _worker = nats.worker(&["echo"]);
    assert_eq!(nats.run("results", &["--run", "web", "--follow"]).expect(0).stdout.lines().count(), 8);
}

#[test]
fn late_acknowledgement_does_not_remove_another_job() {
    let Some(mut nats) = Nats::start() else { return };
    nats.submit("old\n");
    let script = "echo {} >>starts; until [ -e gate ]; do sleep 0.05; done";
    let _worker = nats.worker(&["-j", "1", "--shell", script]);
    eventually("the start", || nats.lines("starts").pop().ok_or("none"));
    nats.kill();
    fs::remove_dir_all(nats.path("store")).unwrap();
    nats.restart();
    nats.run("work", &["no-such-program"]).expect(2); // creates the consumer
    nats.submit("new\n");
    fs::write(nats.path("gate"), "").unwrap();
    nats.results(0);
    assert_eq!(nats.lines("starts"), ["old", "new"]);
}

#[test]
fn id_of_an_earlier_job_does_not_swallow_another_job() {
    let Some(nats) = Nats::start() else { return };
    let submit = |list| run_with(nats.command("submit", &["--run", "r"]), list);
    submit("a\n").expect(0);
    nats.api("STREAM.PURGE.worker-pool_q_results", "");
    submit("b\n").expect(2).expect_stderr(&["has another list"]);
    let _worker = nats.worker(&["echo"]);
    assert_eq!(nats.run("results", &["--run", "r", "--follow"]).expect(0).stdout, "a\n");
    eventually("an empty queue", || if nats.stored_jobs() == 0 { Ok(()) } else { Err("a job") });
    nats.api("STREAM.PURGE.worker-pool_q_results", "");
    assert_eq!(submit("b\n").expect(0).stdout, "run r: 1 job\n");
    assert_eq!(nats.run("results", &["--follow"]).expect(0).stdout, "b\n");
}

#[test]
fn full_stream_of_another_program_leaves_room() {
    let Some(nats) = Nats::with_settings("jetstream { store_dir: store, max_file_store: 1000000 }") else { return };
    nats.api("STREAM.CREATE.logs", r#"{"name":"logs","max_bytes":520000}"#);
    nats.request("logs", "", &"x".repeat(510_000));
    assert_eq!(nats.submit(&numbers(3))["added"], 3);
    run_with(nats.command("submit", &[]), numbers(2500)).expect(6).expect_stderr(&["no job was added"]);
}

#[test]
fn full_disk_of_the_server_exits_with_6() {
    let dir = tempfile::tempdir().unwrap();
    let disk = dir.path().join("disk");
    let Some(_mount) = Mount::tmpfs(&disk, "8m") else { return };
    let Some(nats) = Nats::with_settings(&format!("jetstream {{ store_dir: \"{}\" }}", disk.display())) else { return };
    nats.submit("a\n");
    // Leave enough room for the checks of `submit`, so that the disk fills up in the middle of the list.
    fs::write(disk.join("spare"), vec![0; 128 << 10]).unwrap();
    fs::write(disk.join("other"), vec![0; 8 << 20]).unwrap_err();
    fs::remove_file(disk.join("spare")).unwrap();
    run_with(nats.command("submit", &[]), numbers(2000)).expect(6).expect_stderr(&[" full"]);
}

/// Loads a sample from tests/data/queue. The run tuesday becomes recent, and lacks its last job as after an interrupted `submit`.
fn load(nats: &Nats, sample: &str) {
    let now = std::time::UNIX_EPOCH.elapsed().unwrap().as_secs();
    for line in sample.lines() {
        let message: Value = serde_json::from_str(line).unwrap();
        let subject = message["subject"].as_str().unwrap();
        let headers = message["headers"].as_str().unwrap_or_default();
        let mut body = message["body"].as_str().map_or_else(|| message["body"].to_string(), str::to_owned);
        let ends_tuesday = subject.ends_with(".tuesday") && body.contains(r#""is_complete":true"#);
        if headers.contains("tuesday:3") || headers.contains("tuesday.3.") || ends_tuesday {
            continue;
        }
        if headers.contains("tuesday:run:false") {
            let mut run: Value = serde_json::from_str(&body).unwrap();
            run["submitted_at"] = json!(now);
            body = run.to_string();
        }
        assert_eq!(nats.request(subject, headers, &body)["error"], Value::Null, "{line}");
    }
}

#[test]
fn queue_without_fingerprints_keeps_working() {
    assert_queue_works(include_str!("../../data/queue/before-fingerprints.jsonl"));
}

#[test]
fn queue_of_0_2_0_keeps_working() {
    assert_queue_works(include_str!("../../data/queue/0.2.0.jsonl"));
}

fn assert_queue_works(sample: &str) {
    let Some(nats) = Nats::start() else { return };
    load(&nats, sample);
    assert_eq!(nats.run("results", &["--run", "monday"]).expect(1).expect_stderr(&["on web1"]).stdout, "good\nbad\n");
    assert_eq!(nats.run("dead", &[]).expect(0).stdout, "monday:2\tbad\texit code 1\n");
    let continued = nats.submit("x\ny\nz\n");
    assert_eq!((&continued["run"], &continued["added"], nats.stored_jobs()), (&json!("tuesday"), &json!(1), 3));
    nats.run("dead", &["--again"]).expect(0);
    let _worker = nats.worker(&["-j", "1", "echo"]);
    assert_eq!(nats.run("results", &["--follow"]).expect(0).stdout, "x\ny\nz\n");
    assert_eq!(nats.run("results", &["--run", "monday", "--follow"]).expect(0).stdout, "good\nbad\n");
}
