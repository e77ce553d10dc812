//! Tests the usage errors and the help text of `worker-pool`.

use super::*;
use crate::common::run;

#[test]
fn invalid_arguments_are_rejected_with_hint() {
    run_pool("a", &[]).expect(2).expect_stderr(&["there is no command", "worker-pool -- wc -l"]);
    for bad in ["0%", "many", "5000"] {
        run_pool("a", &["--workers", bad, "--", "echo"]).expect(2).expect_stderr(&["--workers"]);
    }
    run_pool("a", &["-j5000", "--", "echo"]).expect(2).expect_stderr(&["--workers", "from 1 to 4096"]);
    run_pool("a", &["--queue", "0", "--", "echo"]).expect(2).expect_stderr(&["--queue"]);
    run_pool("a", &["--timeout", "0s", "--", "echo"]).expect(2).expect_stderr(&["--timeout", "above zero"]);
    run_pool("a", &["--timeout", "5%", "--", "echo"]).expect(2).expect_stderr(&["--timeout", "5s"]);
    for wrong in [["--grace", "nope"], ["--backoff", "nope"], ["--timeout", "nope"]] {
        run_pool("a", &[&wrong[..], &["--", "echo"]].concat())
            .expect(2)
            .expect_stderr(&[wrong[0], "'nope' is not a duration such as"]);
    }
    run(pool(&["demo", "--job-time", "5"])).expect(2).expect_stderr(&["--job-time", "'5' is not a duration such as"]);
    run_pool("a", &["--halt", "maybe", "--", "echo"]).expect(2).expect_stderr(&["--halt", "soon"]);
    run_pool("a", &["--halt", "now,success=1", "--", "echo"]).expect(2).expect_stderr(&["--halt", "--first"]);
    run_pool("a", &["--delay", "0.5.1", "--", "echo"]).expect(2).expect_stderr(&["--delay", "500ms"]);
    run_pool("a", &["-n", "x", "--", "echo"]).expect(2).expect_stderr(&["--max-args", "'x' is not a number"]);
    for text in [
        ["--tag", "--json"],
        ["--line-buffer", "--json"],
        ["--line-buffer", "-k"],
        ["--tty", "--tag"],
        ["--ungroup", "-k"],
    ] {
        run_pool("a", &[&text[..], &["echo"]].concat()).expect(2).expect_stderr(&[text[0], "cannot be used with"]);
    }
    run_pool("a", &["--halt", "now", "--first", "--", "echo"]).expect(2).expect_stderr(&["--first", "--halt"]);
    run_pool("a", &["--window", "4", "--", "echo"]).expect(2).expect_stderr(&["--keep-order"]);
    run_pool("a", &["--resume", "--", "echo"]).expect(2).expect_stderr(&["--joblog", "--results do not count"]);
    run_pool("a", &["--resume", "--dry-run", "echo"]).expect(2).expect_stderr(&["--joblog"]);
    run_pool("a", &["--resume-failed", "--", "echo"]).expect(2).expect_stderr(&["--joblog"]);
    run_pool("a", &["--shell", "--", "echo '{}'"]).expect(2).expect_stderr(&["single quotes"]);
    run_pool("a", &["--wd", "...", "echo"]).expect(2).expect_stderr(&["--workdir ...", "not supported"]);
    run_pool("a", &["--frob", "--", "echo"]).expect(2).expect_stderr(&["--frob", "--help"]);
    run(pool(&["--keep-order", "demo"])).expect(2).expect_stderr(&["demo --help"]);
    run(pool(&["demo", "--workers", "0"])).expect(2).expect_stderr(&["--workers"]);
}

#[test]
fn error_suggests_alternative_to_unsupported_option() {
    for (options, hint) in [
        (&["--xargs"][..], "use -m"),
        (&["-o"], "--tty"),
        (&["--pipe-part"], "--pipe CMD < FILE"),
        (&["--load", "2"], "this option of GNU parallel is not supported"),
        (&["-z"], "options of the command follow its name"),
    ] {
        let result = run_pool("a", &[options, &["echo", "{}"]].concat()).expect(2).expect_stderr(&[hint]);
        assert!(!result.stderr.contains("as a value"), "{}", result.stderr);
    }
}

#[test]
fn usage_error_is_printed_as_json_event() {
    let event = run_pool("a", &["--json"]).expect(2).json();
    assert_eq!((&event["event"], &event["kind"]), (&"error".into(), &"usage".into()), "{event}");
}

#[test]
fn help_has_examples_and_exit_codes() {
    for arguments in [&["--help"][..], &["demo", "--help"]] {
        let help = run(pool(arguments)).expect(0);
        assert!(help.stdout.contains("Examples:") && help.stdout.contains("Usage:"), "{}", help.stdout);
    }
    let help = run(pool(&["--help"])).stdout;
    for expected in
        ["Exit codes:", "--keep-order", "--resume", "{%}", "{#}", "--first", "demo", "--quote", "--allow-code"]
    {
        assert!(help.contains(expected), "no {expected} in:\n{help}");
    }
}

#[test]
fn huge_durations_are_treated_as_unlimited() {
    let age = "500000000000years";
    let arguments = ["--timeout", age, "--grace", age, "--backoff", age, "--retries", "1", "--", "echo"];
    assert_eq!(run_pool("a", &arguments).expect(0).stdout, "a\n");
    assert_eq!(
        run_pool("a", &["--grace", age, "--timeout", "200ms", "--", "sh", "-c", "sleep 1000"]).expect(1).stdout,
        ""
    );
}

#[test]
fn last_of_repeated_options_applies() {
    let options =
        ["-j", "9", "-P1", "-k", "-k", "-n1", "-N2", "-I", "@", "-I", "%", "--halt", "now", "--halt", "never"];
    assert_eq!(run_pool(seq(3), &[&options[..], &["echo", "@", "%"]].concat()).expect(0).stdout, "@ 1 2\n@ 3\n");
}

#[test]
fn no_run_if_empty_skips_blank_lines() {
    let stdout = |jobs: &str, arguments: &[&str]| run_pool(jobs, &[&["-k"], arguments].concat()).expect(0).stdout;
    assert_eq!(stdout("", &["-r", "echo", "x"]), "");
    assert_eq!(stdout("", &["-r", "echo", ":::", "a", "", " ", "b"]), "a\nb\n");
    assert_eq!(stdout("a\n\nb\n", &["--keep-blank", "-r", "echo"]), "a\nb\n");
    assert_eq!(stdout("a\n\nb\n", &["--no-run-if-empty", "--keep-blank", "echo"]), "a\n\nb\n");
    assert_eq!(stdout("\na\n \t\n\n b\nc", &["-r", "--pipe", "-N2", "paste", "-sd+"]), "a+ b\nc\n");
    let long = format!("{}\n", "x".repeat(64 << 10));
    assert!(stdout(&format!("{long}\n{long}"), &["-r", "--pipe", "cat"]) == long.repeat(2));
}

#[test]
fn value_of_lower_case_i_is_optional() {
    for (options, wanted) in [
        (&["-i"][..], "-i a @\n"),
        (&["-ri", "-P2", "--"], "-i a @\n"),
        (&["--replace"], "-i a @\n"),
        (&["-i", "{}"], "-i a @\n"),
        (&["-i@"], "-i {} a\n"),
        (&["-i", "@"], "-i {} a\n"),
        (&["--replace=@"], "-i {} a\n"),
        (&["-Ii"], "-a {} @\n"),
        (&[], "-i a @\n"),
    ] {
        assert_eq!(
            run_pool("a", &[options, &["echo", "-i", "{}", "@"]].concat()).expect(0).stdout,
            wanted,
            "{options:?}"
        );
    }
}

#[test]
fn tagstring_precedes_each_line() {
    for (arguments, wanted) in [
        (&["{/.}:{#}", "echo"][..], "a:1\tin/a.txt\n"),
        (&["{/.}", "--line-buffer", "echo"], "a\tin/a.txt\n"),
        (&["{/.}", "-u", "echo"], "a\tin/a.txt\n"),
        (&[r"\033[1m\tx", "--tag", "echo"], "\x1b[1m\tx\tin/a.txt\n"),
        (&["{b} <{}>", "--header", "echo", ":::", "a", "1", ":::", "b", "2"], "2 <1 2>\t1 2\n"),
        (&["{#}", "--pipe", "cat"], "1\tin/a.txt\n"),
    ] {
        assert_eq!(run_pool("in/a.txt\n", &[&["--tagstring"], arguments].concat()).expect(0).stdout, wanted);
    }
    assert_eq!(run_pool("a", &["--tagstring", "x{}", "echo {} >&2"]).expect(0).stderr, "xa\ta\n");
    run_pool("a", &["--tagstring", "{2}", "echo"]).expect(2).expect_stderr(&["--tagstring", "{2}"]);
}

#[test]
fn line_that_xargs_would_split_fails_its_job() {
    let go = |line: &str| run_pool("a b\nc\td\ne\n", &line.split(' ').collect::<Vec<_>>());
    for line in ["-n1 -P2 echo", "-L 1 --max-procs=2 echo", "-r -n2 echo"] {
        assert_eq!(go(line).expect(1).expect_stderr(&["xargs would split", "for words", r"-d '\n'"]).stdout, "e\n");
    }
    go("-a - -n1 -P2 echo").expect(1).expect_stderr(&["xargs would split"]);
    // xargs has no second list, and no `::::`.
    go("-a - -n1 -P2 echo ::: x").expect(0);
    go("-n1 -P2 echo :::: -").expect(0);
    for line in
        ["-n1 -j2 echo -P", "-P2 echo", "-n1 -P2 echo {}", "-n1 -P2 -0 echo", r"-n1 -P2 -d \n echo", "-n1 -P2 -I@ echo"]
    {
        go(line).expect(0);
    }
}
