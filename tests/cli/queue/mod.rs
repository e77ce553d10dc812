//! Tests of worker-pool with a queue. All but the first few need the cargo feature `nats` and a real `nats-server`.

use std::process::Command;

use crate::common::{program_dir, run, run_with, worker_pool, write_script};

mod access;
mod cluster;
mod faults;
mod jobs;
mod server;
mod storage;
mod workers;

fn pool(arguments: &[&str]) -> Command {
    let mut command = worker_pool();
    command.args(arguments);
    command
}

/// `NETBELT_QUEUE=1` states that the worker-pool in `NETBELT_STANDALONE` has the feature. It builds much faster than all tools and tests.
fn is_built_in() -> bool {
    cfg!(feature = "nats") || std::env::var_os("NETBELT_QUEUE").is_some()
}

/// Returns true if worker-pool has the feature. Otherwise reports that the test is skipped.
fn has_feature() -> bool {
    if !is_built_in() {
        crate::common::skip("FEATURES=nats");
    }
    is_built_in()
}

#[test]
fn subcommand_names_the_feature_only_if_it_is_missing() {
    if is_built_in() {
        run(pool(&["work", "nats://127.0.0.1:1/q", "{} --version"])).expect(2).expect_stderr(&["must not choose"]);
        return;
    }
    for subcommand in ["submit", "work", "results", "runs", "dead"] {
        run(pool(&[subcommand, "nats://127.0.0.1:1/resize"])).expect(2).expect_stderr(&["--features nats"]);
    }
}

#[test]
fn program_with_the_name_of_a_subcommand_still_runs() {
    let dir = program_dir();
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

#[test]
fn control_characters_of_an_invalid_url_are_escaped() {
    if has_feature() {
        run(pool(&["submit", "nats://a\rb/q"])).expect(2).expect_stderr(&[r"a\rb"]);
    }
}
