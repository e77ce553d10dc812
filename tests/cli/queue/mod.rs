//! Tests of worker-pool with a queue. All but the first few need the cargo feature `nats` and a real `nats-server`.

use std::process::Command;

use crate::common::{run, run_with, worker_pool, write_script};

#[cfg(feature = "nats")]
mod access;
#[cfg(feature = "nats")]
mod cluster;
#[cfg(feature = "nats")]
mod faults;
#[cfg(feature = "nats")]
mod jobs;
#[cfg(feature = "nats")]
mod server;
#[cfg(feature = "nats")]
mod storage;
#[cfg(feature = "nats")]
mod workers;

fn pool(arguments: &[&str]) -> Command {
    let mut command = worker_pool();
    command.args(arguments);
    command
}

#[test]
#[cfg(not(feature = "nats"))]
fn build_without_the_feature_names_the_feature() {
    crate::common::skip("FEATURES=nats, for all tests of the queue");
    for subcommand in ["submit", "work", "results", "runs", "dead"] {
        run(pool(&[subcommand, "nats://127.0.0.1:1/resize"])).expect(2).expect_stderr(&["--features nats"]);
    }
}

#[test]
fn program_with_the_name_of_a_subcommand_still_runs() {
    let dir = tempfile::tempdir().unwrap();
    write_script(&dir.path().join("submit"), "#!/bin/sh\necho got \"$@\"\n");
    for (arguments, printed) in [(&["submit"][..], "got a\n"), (&["-j", "1", "submit", "-x", ":::", "b"], "got -x b\n")]
    {
        let mut command = pool(arguments);
        command.env("PATH", dir.path());
        assert_eq!(run_with(command, "a\n").expect(0).stdout, printed);
    }
}

#[test]
fn options_without_effect_and_bad_urls_are_rejected() {
    run(pool(&["work", "nats://127.0.0.1:1/q", "--keep-order", "echo"])).expect(2).expect_stderr(&["--keep-order"]);
    run(pool(&["submit", "nats://127.0.0.1:1/q", "--timeout", "1s"])).expect(2).expect_stderr(&["--timeout"]);
    run(pool(&["-j", "2", "work", "nats://127.0.0.1:1/q", "echo"])).expect(2).expect_stderr(&["follow its URL"]);
    for (subcommand, option) in [("work", "--csv"), ("submit", "--csv"), ("submit", "--header"), ("submit", "-C,")] {
        run(pool(&[subcommand, "nats://127.0.0.1:1/q", option])).expect(2).expect_stderr(&["no CSV", "--colsep"]);
    }
    let invalid = run(pool(&["dead", "nats://ada:secret@127.0.0.1:1"])).expect(2).expect_stderr(&["it names no queue"]);
    assert!(!invalid.stderr.contains("secret"));
}
