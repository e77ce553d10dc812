//! Tests `scripts/checks/report.sh`, which prints the last screen of the tests and decides whether CI accepts a skipped test.

use std::process::Command;

/// Prints `output` and exits with `code`, and allows the skips that match `allowed`. Returns the exit code and the report without its time.
fn run(allowed: Option<&str>, output: &str, code: i32) -> (i32, String) {
    let list = tempfile::NamedTempFile::new().unwrap();
    let mut command = Command::new(crate::root().join("scripts/checks/report.sh"));
    if let Some(allowed) = allowed {
        std::fs::write(&list, allowed).unwrap();
        command.arg("--allow").arg(list.path());
    }
    let ran =
        command.args(["sh", "-c", &format!("printf '%sthe end\\n' \"$0\"; exit {code}"), output]).output().unwrap();
    let text = String::from_utf8(ran.stdout).unwrap();
    let report = text.split_once("the end\n").unwrap().1.trim_start();
    (ran.status.code().unwrap(), regex::Regex::new(" in [0-9]+ s").unwrap().replace(report, "").into_owned())
}

const SKIPS: &str = "\
SKIPPED b: needs root
test b ... ok
test x ... SKIPPED c::d: needs jq
ok
test c::d ... ok
SKIPPED a: needs jq
SKIPPED a: needs jq
test result: ok. 3 passed; 0 failed; 0 ignored
";

#[test]
fn skips_are_listed_once_by_what_they_need() {
    let list = "== Skipped tests, by what they need\njq\n    a\n    c::d\nroot\n    b\n";
    assert_eq!(run(None, SKIPS, 0), (0, format!("{list}\nPASS: 1 passed, 0 failed, 3 skipped.\n")));
    assert_eq!(
        run(None, SKIPS, 101),
        (101, format!("{list}\nFAIL: 1 passed, 0 failed, 3 skipped. The error is above.\n"))
    );
}

#[test]
fn unlisted_skip_fails() {
    let (code, text) = run(Some("# a comment\n\n.*: needs jq\n"), SKIPS, 0);
    assert!(code == 1 && text.contains("not allowed\nb: needs root\n\nFAIL: "), "{code}: {text}");
    assert_eq!(run(Some(".*: needs jq\nb: needs root\n"), SKIPS, 0).0, 0);
    for allowed in ["", "needs", "(\n.*"] {
        assert_eq!(run(Some(allowed), SKIPS, 0).0, 1, "{allowed}");
    }
}

#[test]
fn failed_tests_are_listed_with_their_commands() {
    let output = "\
== cargo test --locked --features nats --test cli --
     Running tests/cli/main.rs (target/debug/deps/cli-0123abcd)
test raft::one ... FAILED
test raft::torn ... output of a child
FAILED

failures:

---- raft::one stdout ----
    an indented message
== a heading of a script

failures:
    raft::one
    raft::torn

test result: FAILED. 5 passed; 2 failed; 0 ignored
error: test failed, to rerun pass `--test cli`
== cargo test --locked --config fast.toml --lib --
     Running unittests src/lib.rs (target/debug/deps/netbelt_node-0123abcd)
error: test failed, to rerun pass `-p netbelt-node --lib`
";
    let report = "\
== Failed tests, and the commands that repeat them
raft::one
    cargo test --features nats --test cli -- --include-ignored --exact raft::one
raft::torn
    cargo test --features nats --test cli -- --include-ignored --exact raft::torn
netbelt_node, which ended without a result
    cargo test --config fast.toml --lib

FAIL: 5 passed, 2 failed, 0 skipped.
";
    assert_eq!(run(None, output, 1), (1, report.to_owned()));
}

#[test]
fn slow_tests_are_counted_unless_they_run_later() {
    let default =
        "test a ... ignored, slow\ntest b ... ignored, slow\ntest result: ok. 1 passed; 0 failed; 2 ignored\n";
    assert_eq!(
        run(None, default, 0).1,
        "PASS: 1 passed, 0 failed, 0 skipped. --all adds the long tests and 2 slow ones.\n"
    );
    let slow = "test a ... ok\ntest b ... ok\ntest result: ok. 2 passed; 0 failed; 0 ignored\n";
    assert_eq!(run(None, &format!("{default}{slow}"), 0).1, "PASS: 3 passed, 0 failed, 0 skipped.\n");
}

#[test]
fn group_without_tests_passes() {
    assert_eq!(run(None, "== group lints\n", 0), (0, "PASS: 0 passed, 0 failed, 0 skipped.\n".to_owned()));
}

#[test]
fn name_that_matches_no_test_fails() {
    let output = "test result: ok. 0 passed; 0 failed; 0 ignored\n";
    assert_eq!(run(None, output, 0), (1, "FAIL: 0 passed, 0 failed, 0 skipped. No test ran.\n".to_owned()));
}

/// Prints `output` and exits with `code` under `--log`. Returns what is shown without the progress and the time, and the log.
fn run_logged(output: &str, code: i32) -> (String, String) {
    let dir = tempfile::tempdir().unwrap();
    let mut command = Command::new(crate::root().join("scripts/checks/report.sh"));
    command.args(["--log", "log", "sh", "-c", &format!("printf %s \"$0\"; exit {code}"), output]).current_dir(&dir);
    let ran = command.output().unwrap();
    assert_eq!(ran.status.code(), Some(code));
    let noise = regex::Regex::new("(?m)^ *[0-9]+ s  [ -~]*\n| in [0-9]+ s").unwrap();
    let shown = noise.replace_all(&String::from_utf8(ran.stdout).unwrap(), "").into_owned();
    (shown, std::fs::read_to_string(dir.path().join("log")).unwrap())
}

/// `.ci/run` reads the `SKIPPED` lines of the log.
#[test]
fn log_takes_passed_and_skipped_tests_but_errors_are_shown() {
    let list = "\n== Skipped tests, by what they need\njq\n    a\n    c::d\nroot\n    b\n";
    let hint = "The end of log lists the skipped tests, and what they need.\n\n";
    let totals = "1 passed, 0 failed, 3 skipped.";
    assert_eq!(run_logged(SKIPS, 0), (format!("{hint}PASS: {totals}\n"), format!("{SKIPS}{list}")));
    let error = "---- e stdout ----\nassertion failed\nerror: could not compile\n";
    let output = format!("   Compiling x v1\n{SKIPS}{error}");
    let shown = format!("{error}{hint}FAIL: {totals} The error is above.\n");
    assert_eq!(run_logged(&output, 101), (shown, format!("{output}{list}")));
}

#[test]
fn log_without_skips_leaves_only_the_totals() {
    let output = "test a ... ok\ntest result: ok. 1 passed; 0 failed; 0 ignored\n";
    assert_eq!(run_logged(output, 0), ("\nPASS: 1 passed, 0 failed, 0 skipped.\n".to_owned(), output.to_owned()));
}
