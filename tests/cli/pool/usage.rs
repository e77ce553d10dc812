//! Tests the usage errors and the help text of `worker-pool`.

use super::*;
use crate::common::run;

#[test]
fn invalid_arguments_are_rejected_with_hint() {
    pool_of("a", &[]).expect(2).says(&["there is no command", "worker-pool -- wc -l"]);
    for bad in ["0", "0%", "many", "5000"] {
        pool_of("a", &["--workers", bad, "--", "echo"]).expect(2).says(&["--workers"]);
    }
    pool_of("a", &["-j0", "--", "echo"]).expect(2).says(&["--workers", "from 1 to 4096"]);
    pool_of("a", &["--queue", "0", "--", "echo"]).expect(2).says(&["--queue"]);
    pool_of("a", &["--timeout", "0s", "--", "echo"]).expect(2).says(&["--timeout", "above zero"]);
    pool_of("a", &["--timeout", "5", "--", "echo"]).expect(2).says(&["--timeout", "5s"]);
    for wrong in [["--grace", "nope"], ["--backoff", "nope"], ["--timeout", "nope"]] {
        pool_of("a", &[&wrong[..], &["--", "echo"]].concat())
            .expect(2)
            .says(&[wrong[0], "'nope' is not a duration such as"]);
    }
    run(pool(&["demo", "--job-time", "5"])).expect(2).says(&["--job-time", "'5' is not a duration such as"]);
    pool_of("a", &["--halt", "maybe", "--", "echo"]).expect(2).says(&["--halt", "soon"]);
    pool_of("a", &["--halt", "now,success=1", "--", "echo"]).expect(2).says(&["--halt", "--first"]);
    pool_of("a", &["--delay", "0.5", "--", "echo"]).expect(2).says(&["--delay", "500ms"]);
    pool_of("a", &["-n", "x", "--", "echo"]).expect(2).says(&["--max-args", "'x' is not a number"]);
    for text in [["--tag", "--json"], ["--line-buffer", "--json"], ["--line-buffer", "-k"], ["--tty", "--tag"]] {
        pool_of("a", &[&text[..], &["echo"]].concat()).expect(2).says(&[text[0], "cannot be used with"]);
    }
    pool_of("a", &["--halt", "now", "--first", "--", "echo"]).expect(2).says(&["--first", "--halt"]);
    pool_of("a", &["--window", "4", "--", "echo"]).expect(2).says(&["--keep-order"]);
    pool_of("a", &["--resume", "--", "echo"]).expect(2).says(&["--joblog"]);
    pool_of("a", &["--resume-failed", "--", "echo"]).expect(2).says(&["--joblog"]);
    pool_of("a", &["--shell", "--", "echo '{}'"]).expect(2).says(&["single quotes"]);
    pool_of("a", &["--frob", "--", "echo"]).expect(2).says(&["--frob", "--help"]);
    run(pool(&["--keep-order", "demo"])).expect(2).says(&["demo --help"]);
    run(pool(&["demo", "--workers", "0"])).expect(2).says(&["--workers"]);
}

#[test]
fn unsupported_xargs_and_parallel_options_get_hints() {
    for (options, answer) in [
        (&["--jobs", "4"][..], "-j N"),
        (&["-X"], "-n 1000"),
        (&["-i"], "-I REPLACE"),
        (&["-o"], "--tty"),
        (&["-u"], "--line-buffer"),
        (&["--link"], "--colsep"),
        (&["-d,"], "with NUL if you use -0"),
        (&["-r"], "without jobs, nothing runs"),
        (&["--results", "dir"], "--json"),
        (&["--pipe"], "split the file"),
        (&["--bar"], "progress bar"),
        (&["-x"], "options of the command follow its name"),
    ] {
        let ended = pool_of("a", &[options, &["echo", "{}"]].concat()).expect(2).says(&[answer]);
        assert!(!ended.stderr.contains("as a value"), "{}", ended.stderr);
    }
}

#[test]
fn usage_error_is_printed_as_json_event() {
    let event = pool_of("a", &["--json"]).expect(2).json();
    assert_eq!((&event["event"], &event["kind"]), (&"error".into(), &"usage".into()), "{event}");
}

#[test]
fn help_has_examples_and_exit_codes() {
    for arguments in [&["--help"][..], &["demo", "--help"]] {
        let help = run(pool(arguments)).expect(0);
        assert!(help.stdout.contains("Examples:") && help.stdout.contains("Usage:"), "{}", help.stdout);
    }
    let help = run(pool(&["--help"])).stdout;
    for promised in ["Exit codes:", "--keep-order", "--resume", "{%}", "{#}", "--first", "demo"] {
        assert!(help.contains(promised), "no {promised} in:\n{help}");
    }
}

#[test]
fn huge_durations_are_treated_as_unlimited() {
    let age = "500000000000years";
    let arguments = ["--timeout", age, "--grace", age, "--backoff", age, "--retries", "1", "--", "echo"];
    assert_eq!(pool_of("a", &arguments).expect(0).stdout, "a\n");
    assert_eq!(
        pool_of("a", &["--grace", age, "--timeout", "200ms", "--", "sh", "-c", "sleep 1000"]).expect(1).stdout,
        ""
    );
}
