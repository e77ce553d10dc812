//! Tests of workers that are broken or are shut down.

use std::fs;
use std::net::TcpListener;

use serde_json::json;

use super::pool;
use super::server::{Nats, numbers};
use crate::common::{Process, eventually, signal, write_script};
use crate::pool::wait_until_all_exit;

#[test]
fn worker_that_cannot_start_the_command_leaves_all_jobs() {
    let Some(nats) = Nats::start() else { return };
    nats.submit(&numbers(8));
    fs::write(nats.path("plain"), "#!/bin/sh\n").unwrap();
    nats.run("work", &["./plain"]).expect(6).expect_stderr(&["not executable"]);
    write_script(&nats.path("foreign"), "#!/no/such/interpreter\n");
    for _ in 0..4 {
        nats.run("work", &["-j", "2", "./foreign"]).expect(6).expect_stderr(&["cannot run ./foreign", "worker stops"]);
    }
    let _worker = nats.worker(&["true"]);
    let summary = nats.results(0).1;
    assert_eq!((&summary["ok"], &summary["double_runs"]), (&json!(8), &json!([])));
}

#[test]
fn worker_whose_script_lacks_a_program_leaves_all_jobs() {
    let Some(nats) = Nats::start() else { return };
    nats.submit(&numbers(8));
    for _ in 0..4 {
        nats.run("work", &["-j", "1", "--shell", "cd . && ./missing {}"]).expect(6).expect_stderr(&["126 or 127"]);
    }
    assert_eq!((nats.stored_jobs(), nats.run("dead", &[]).expect(0).stdout.as_str()), (8, ""));
    let _worker = nats.worker(&["true"]);
    assert_eq!(nats.results(0).1["ok"], 8);
}

#[test]
fn broken_worker_leaves_a_single_job_to_a_later_worker() {
    let Some(nats) = Nats::start() else { return };
    let mut broken = nats.worker(&["-j", "1", "--shell", "echo >>starts; ./missing {}"]);
    broken.err.line_with("created the queue");
    nats.submit("a\n");
    eventually("a second delivery", || {
        let consumer = nats.api("CONSUMER.INFO.worker-pool_q_jobs.workers", "");
        if consumer["delivered"]["consumer_seq"].as_u64() > Some(1) { Ok(()) } else { Err("none") }
    });
    let sound = nats.worker(&["echo"]);
    assert_eq!(nats.results(0).0[0]["stdout"], "a\n");
    assert!(!broken.has_exited() && nats.lines("starts").len() == 1 && !sound.err.text().contains("created"));
}

#[test]
fn failed_job_frees_its_slot_before_its_result_is_stored() {
    let Some(nats) = Nats::start() else { return };
    nats.submit(&numbers(4));
    let _worker = nats.worker(&["-j", "1", "--shell", ": {}; sleep 0.3; false"]);
    assert_eq!(nats.results(1).1["failed"], 4);
    // The records 1 and 2 are the run's. If each slot waited, starts and results would alternate.
    let subject = |seq| nats.api("STREAM.MSG.GET.worker-pool_q_results", &json!({ "seq": seq }).to_string());
    let is_start: Vec<_> =
        (3..=10).map(|seq| subject(seq)["message"]["subject"].to_string().contains(".start")).collect();
    assert!(is_start.windows(2).any(|pair| pair == [true, true]), "{is_start:?}");
}

#[test]
fn job_that_cannot_run_anywhere_fails_without_stopping_the_worker() {
    let Some(nats) = Nats::start() else { return };
    nats.submit("127\n126\n127\n127\n0\n127\n127\n127\n");
    nats.request("worker-pool.q.jobs.web", "", "nul\0byte");
    let mut worker = nats.worker(&["-j", "1", "--shell", "echo {} | tee -a starts >&2; exit {}"]);
    let (jobs, summary) = nats.results(1);
    assert_eq!(jobs.iter().map(|job| job["exit"].clone()).collect::<Vec<_>>(), [127, 126, 127, 127, 0, 127, 127, 127]);
    assert_eq!((&jobs[1]["stderr"], nats.lines("starts").len()), (&json!("126\n"), 8));
    assert_eq!(nats.run("dead", &[]).stdout.matches("exit code 127").count(), 6);
    assert_eq!(summary["double_runs"], json!([]));
    nats.run("results", &["--run", "web", "--follow"]).expect(1).expect_stderr(&["1 failed"]);
    assert!(!worker.has_exited());
}

#[test]
fn shutdown_of_worker_and_job_returns_the_job() {
    let Some(nats) = Nats::start() else { return };
    nats.submit("a\n");
    for (round, handler) in ["-", "'exit 1'", "'exit 143'", "-"].into_iter().enumerate() {
        let script = format!(": {{}}; trap {handler} TERM; echo $$ >>pids; while :; do sleep 0.05; done");
        let mut worker = nats.worker(&["-j", "2", "--shell", &script]);
        let job = eventually("the start", || nats.lines("pids").get(round).cloned().ok_or("none")).parse().unwrap();
        let order = if handler == "-" { [job, worker.pid()] } else { [worker.pid(), job] };
        for pid in order {
            signal(pid, "TERM");
        }
        assert!(worker.wait_for_exit().success());
        assert_eq!(nats.stored_jobs(), 1, "{}", worker.err.text());
    }
    let _worker = nats.worker(&["echo"]);
    assert_eq!(nats.results(0).0[0]["stdout"], "a\n");
}

#[test]
fn timeout_ends_the_daemons_of_a_queued_job() {
    if !crate::pool::finds_daemons() {
        return;
    }
    let Some(nats) = Nats::start() else { return };
    nats.submit("a\n");
    let script = ": {}; setsid sleep 1000 >&- 2>&- & echo $! >pid; sleep 1000";
    let _worker = nats.worker(&["--timeout", "2s", "--shell", script]);
    assert_eq!(nats.results(1).0[0]["status"], "timeout");
    assert_eq!(nats.lines("pid").len(), 1);
    wait_until_all_exit(&nats.lines("pid"));
}

#[test]
fn signal_while_connecting_ends_with_a_summary() {
    if !super::has_feature() {
        return;
    }
    for (arguments, code) in [(&["work", "true"][..], 0), (&["results"], 143), (&["dead"], 143), (&["runs"], 143)] {
        let silent = TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("nats://{}/q", silent.local_addr().unwrap());
        let mut process = Process::start(pool(&[&[arguments[0], &url, "--json"], &arguments[1..]].concat()));
        silent.set_nonblocking(true).unwrap();
        let _connection = eventually("a connection", || silent.accept());
        process.signal("TERM");
        assert_eq!(process.wait_for_exit().code(), Some(code), "{arguments:?}");
        assert_eq!(process.out.event("summary")["interrupted"], true);
    }
}
