//! Tests how inputs become command arguments: `:::`, files, batches, columns, combinations and placeholders.

use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;

use super::*;
use crate::common::run;

/// Runs `worker-pool -k`, which prints the results in input order.
fn ordered(arguments: &[&str]) -> ProcessResult {
    run(pool(&[&["-k"], arguments].concat()))
}

#[test]
fn jobs_can_be_given_as_arguments() {
    let result = ordered(&["printf", "<%s>\\n", ":::", "a b", "", "-n"]).expect(0);
    assert_eq!((result.stdout.as_str(), result.stderr.as_str()), ("<a b>\n<>\n<-n>\n", ""));
    assert_eq!(ordered(&["--shell", ":::", "echo a | tr a b", "echo c"]).expect(0).stdout, "b\nc\n");
}

#[test]
fn pool_runs_every_combination_of_several_input_lists() {
    let dir = tempfile::tempdir().unwrap();
    fs::write(dir.path().join("numbers"), "1\n2\n").unwrap();
    let run = |arguments: &[&str], stdin: &str| {
        run_pool_in(dir.path(), stdin, &[&["-k"], arguments].concat()).expect(0).stdout.replace('\n', ", ")
    };
    assert_eq!(run(&["echo", ":::", "a", "b", ":::", "1", "2"], ""), "a 1, a 2, b 1, b 2, ");
    assert_eq!(run(&["-a", "numbers", "echo", "{2}-{1}", ":::", "a", "b"], ""), "a-1, b-1, a-2, b-2, ");
    assert_eq!(
        run(&["echo", ":::", "a", "::::", "numbers", "-", ":::", "z"], "x\ny\n"),
        "a 1 x z, a 1 y z, a 2 x z, a 2 y z, "
    );
    let result = run_pool_in(dir.path(), "", &["-k", "--json", "echo", ":::", "a b", ":::", "1"]).expect(0);
    let (jobs, _) = jobs_and_summary(&result);
    assert_eq!((&jobs[0]["input"], &jobs[0]["inputs"]), (&"a b 1".into(), &serde_json::json!(["a b", "1"])));
}

#[test]
fn jobs_can_be_read_from_file() {
    let dir = tempfile::tempdir().unwrap();
    fs::write(dir.path().join("jobs"), "a\nb c\n").unwrap();
    fs::write(dir.path().join("nuls"), "a\nb\0c").unwrap();
    fs::write(dir.path().join("empty"), "").unwrap();
    let run = |arguments: &[&str]| run_pool_in(dir.path(), "from stdin\n", &[&["-k"], arguments].concat());
    assert_eq!(run(&["-a", "jobs", "--", "echo"]).expect(0).stdout, "a\nb c\n");
    assert_eq!(run(&["--arg-file=nuls", "-0", "printf", "<%s>"]).expect(0).stdout, "<a\nb><c>");
    assert_eq!(run(&["-a", "-", "echo"]).expect(0).stdout, "from stdin\n");
    let result = run(&["-a", "empty", "echo"]).expect(0);
    assert_eq!((result.stdout.as_str(), result.stderr.as_str()), ("", ""));
    let result =
        run(&["-a", "missing", "echo"]).expect(6).expect_stderr(&["cannot read jobs from missing", "No such file"]);
    assert_eq!(result.stdout, "");
    run(&["-a", ".", "echo"]).expect(6).expect_stderr(&["cannot read jobs from .:", "directory"]);
    run(&["-a", "jobs", "-a", "missing", "echo"]).expect(6).expect_stderr(&["cannot read jobs from missing"]);
}

#[test]
fn no_job_runs_if_input_list_is_empty() {
    for arguments in [&["echo", ":::"][..], &["echo", ":::", "a", ":::"]] {
        let result = ordered(arguments).expect(0).expect_stderr(&["there are no jobs", "nothing follows :::"]);
        assert_eq!(result.stdout, "");
    }
    ordered(&["echo", ":::+", "b"]).expect(2).expect_stderr(&[":::+", "it comes first"]);
    ordered(&["echo", "::::"]).expect(2).expect_stderr(&["no file follows ::::"]);
}

#[test]
fn double_dash_disables_triple_colon_separator() {
    assert_eq!(run_pool("a\n", &["--", "echo", ":::", "b"]).expect(0).stdout, "::: b a\n");
    assert_eq!(ordered(&["echo", "--", ":::", "a"]).expect(0).stdout, "-- a\n", "these dashes are the command's own");
    run_pool("", &["--", "echo", ":::", "b"])
        .expect(0)
        .expect_stderr(&["::: belongs to the command", "worker-pool CMD :::"]);
}

#[test]
fn max_args_option_passes_several_lines_to_one_command() {
    for option in ["-n2", "-L2", "-N2", "--max-args=2", "--max-lines=2"] {
        let result = run_pool("a b\nc\nd\n", &["-j1", option, "printf", "<%s>", "{}", "end\n"]).expect(0);
        assert_eq!(result.stdout, "<a b><c><end\n><d><end\n>", "{option}");
    }
    let result = run_pool("a\nb\nc\n", &["-k", "-n2", "--json", "echo", "{-1}:{1}", "--x={}"]).expect(0);
    let (jobs, summary) = jobs_and_summary(&result);
    assert_eq!((&jobs[0]["input"], &jobs[0]["inputs"]), (&"a b".into(), &serde_json::json!(["a", "b"])));
    assert_eq!((&jobs[1]["input"], &jobs[1]["inputs"]), (&"c".into(), &serde_json::json!(["c"])));
    assert_eq!((&jobs[0]["stdout"], &jobs[1]["stdout"]), (&"b:a --x=a --x=b\n".into(), &"c:c --x=c\n".into()));
    assert_eq!(summary["jobs"], 2);
    assert_eq!(run_pool("a\nb\n", &["-n0", "echo", "hi"]).expect(0).stdout, "hi\nhi\n");
}

#[test]
fn oversized_batch_is_split_across_commands() {
    let result = run_pool(seq(100_000), &["-j1", "-n", "1000000", "--json", "--", "echo"]).expect(0);
    let (jobs, _) = jobs_and_summary(&result);
    assert!((2..100).contains(&jobs.len()), "{} commands", jobs.len());
    let all: String = jobs.iter().map(|job| job["stdout"].as_str().unwrap()).collect();
    assert!(all.split_whitespace().eq(seq(100_000).lines()), "each line once, and in order");
    let result = run_pool(seq(100_000), &["-n", "1000000", "--shell", "echo {} | wc -w"]).expect(0);
    assert_eq!(result.stdout.lines().map(|words| words.trim().parse::<u32>().unwrap()).sum::<u32>(), 100_000);
}

#[test]
fn colsep_option_splits_line_into_columns() {
    let table = "a b , c\nd,e,f\n";
    let of = |command: &[&str]| run_pool(table, &[&["-k", "--colsep", ","], command].concat()).expect(0).stdout;
    assert_eq!(of(&["printf", "<%s>", "{2}", "{1}"]), "<c><a b><e><d>");
    assert_eq!(of(&["printf", "<%s>"]), "<a b><c><d><e><f>");
    assert_eq!(of(&["--shell", "echo {-1}. {1} | tr a-z A-Z"]), "C. A B\nF. D\n");
    let (jobs, _) = jobs_and_summary(&run_pool("a\t b\n", &["--colsep", "\\t", "--json", "true"]).expect(0));
    assert_eq!((&jobs[0]["input"], &jobs[0]["inputs"]), (&"a b".into(), &serde_json::json!(["a", "b"])));
    run_pool(table, &["--colsep", "(", "echo"]).expect(2).expect_stderr(&["--colsep", "unclosed group"]);
}

#[test]
fn placeholders_select_parts_of_path() {
    let result = ordered(&["echo", "{.} {/} {//} {/.}", ":::", "a/b.c/d.tar.gz", "x"]).expect(0);
    assert_eq!(result.stdout, "a/b.c/d.tar d.tar.gz a/b.c d.tar\nx x . x\n");
    let result = ordered(&["echo", "{1/.}-{2.}-{1//}", ":::", "a/b.c", ":::", "d.e"]).expect(0);
    assert_eq!(result.stdout, "b-d-a\n");
    let result = ordered(&["--shell", "echo {} \"to {.}.webp\"", ":::", "it's a.png"]).expect(0);
    assert_eq!(result.stdout, "it's a.png to it's a.webp\n");
}

#[test]
fn number_in_braces_stays_literal_if_job_has_one_input() {
    // `{3}` looks like a placeholder, but it is also valid in a regular expression. Existing commands that use it must keep working.
    let dir = tempfile::tempdir().unwrap();
    fs::write(dir.path().join("a"), "no 12 but 345\n").unwrap();
    let grep = ["grep", "-oE", "[0-9]{3}"];
    assert_eq!(run_pool_in(dir.path(), "a\n", &grep).expect(0).stdout, "345\n");
    assert_eq!(run_pool_in(dir.path(), "", &[&grep[..], &[":::", "a"]].concat()).expect(0).stdout, "345\n");
    assert_eq!(run_pool("a\n", &["sh", "-c", "echo ${1}", "sh"]).expect(0).stdout, "a\n");
    assert_eq!(run_pool("a\n", &["-I@", "echo", "{1}", "{2}", "@"]).expect(0).stdout, "{1} {2} a\n");
}

#[test]
fn number_for_a_line_of_stdin_is_refused() {
    run_pool("a.txt\n", &["echo", "{1}"]).expect(2).expect_stderr(&["write {} for the line", "-I {} for text"]);
    assert_eq!(run_pool("a.txt\n", &["echo", "{1.}.bak"]).expect(0).stdout, "a.bak\n");
}

#[test]
fn placeholder_without_a_value_is_rejected_before_the_first_job() {
    let dir = tempfile::tempdir().unwrap();
    fs::write(dir.path().join("table"), "a,b\nc\n").unwrap();
    for (arguments, code, cause) in [
        (&["echo", "{1}", "{2}", ":::", "a", "b"][..], 2, "uses {2}, but a job has only 1 value"),
        (&["echo", "log.{= $_++ =}", ":::", "a"], 2, "the Perl expression {= $_++ =}"),
        (&["-n2", "echo", "x/{2}", ":::", "a", "b", "c"], 6, "job 2 (c): the command uses {2}"),
        (&["-C,", "-a", "table", "--shell", "echo x/{2}"], 6, "job 2 (c): the command uses {2}"),
        (&["-C,", "-a", "table", "--results", "out/{2}", "echo"], 6, "job 2 (c): the command uses {2}"),
        (&["-C|", "-a", "table", "echo"], 2, "would split everywhere"),
    ] {
        assert_eq!(run_pool_in(dir.path(), "", arguments).expect(code).expect_stderr(&[cause]).stdout, "");
    }
    let piped = run_pool("a,b\nc\nd,e\n", &["-C,", "echo", "x/{2}"]).expect(6).expect_stderr(&["job 2 (c)"]);
    assert_eq!(piped.stdout, "x/b\n");
}

#[test]
fn linked_lists_report_what_shifts_or_drops_values() {
    let dir = tempfile::tempdir().unwrap();
    fs::write(dir.path().join("gap"), "1\n\n2\n").unwrap();
    let pairs = ["-k", "echo", ":::", "a", "b", "::::+", "gap"];
    assert_eq!(run_pool_in(dir.path(), "", &pairs).expect(6).expect_stderr(&["line 2 is blank"]).stdout, "");
    let kept = run_pool_in(dir.path(), "", &[&["--keep-blank"], &pairs[..]].concat()).expect(0);
    assert_eq!(kept.expect_stderr(&["have 2 and 3 values"]).stdout, "a 1\nb \n");
}

#[test]
fn longest_batch_fits_into_a_command() {
    let context = format!("{}{{}}", "x".repeat(400));
    for command in [&["--shell", "f() { echo {} {/} | wc -w; }; f"][..], &["sh", "-c", "echo $#", "sh", &context, "{}"]]
    {
        let result = run_pool("1\n".repeat(20_000), &[&["-X"], command].concat()).expect(0);
        assert_eq!(result.stdout.lines().map(|words| words.trim().parse::<u32>().unwrap()).sum::<u32>(), 40_000);
    }
}

#[test]
fn custom_placeholder_can_be_used_instead_of_braces() {
    for option in [&["-I", ",,"][..], &["-I,,"]] {
        let result = run_pool("a b\n", &[option, &["printf", "<%s>", ",,.bak", "{}"]].concat()).expect(0);
        assert_eq!(result.stdout, "<a b.bak><{}>");
    }
    let result = run_pool("a b\n", &["-I", "FILE", "--shell", "echo FILE {} | tr a-z A-Z"]).expect(0);
    assert_eq!(result.stdout, "A B {}\n");
    run_pool("a\n", &["-I", "", "echo"]).expect(2).expect_stderr(&["--replace", "empty"]);
}

#[test]
fn non_utf8_arguments_are_accepted() {
    let name = OsStr::from_bytes(b"a \xff");
    let mut command = pool(&["--json", "printf", "%s", ":::"]);
    command.args([name, OsStr::new("b")]);
    let (jobs, _) = jobs_and_summary(&run(command).expect(0));
    assert_eq!((&jobs[0]["input_base64"], &jobs[0]["stdout_base64"]), (&"YSD/".into(), &"YSD/".into()));
    let mut command = pool(&["-n2", "--json", "true", ":::"]);
    command.args([name, OsStr::new("b")]);
    let (jobs, _) = jobs_and_summary(&run(command).expect(0));
    assert_eq!(jobs[0]["inputs_base64"], serde_json::json!(["YSD/", "Yg=="]), "{}", jobs[0]);
    assert!(jobs[0].get("inputs").is_none());
}

#[test]
fn short_last_batch_drops_whole_arguments() {
    for command in [&["printf", "<%s>", "{1}", "{2}"][..], &["--shell", "printf '<%s>' {1} {2}"]] {
        let result = run_pool("", &[&["-k", "-N2"], command, &[":::", "1", "2", "3"]].concat()).expect(0);
        assert_eq!(result.expect_stderr(&["job 2 has no value for {2}"]).stdout, "<1><2><3>");
    }
    run_pool("1\n", &["-N2", "--shell", "echo build/{2}"]).expect(6).expect_stderr(&["uses {2}"]);
}

#[test]
fn jobs_without_a_command_run_only_from_the_command_line() {
    let result = run_pool("echo stdin", &["-k", ":::", "echo {a,b} | tr a c", "echo {}", "true"]).expect(0);
    assert_eq!((&*result.stdout, &*result.stderr), ("c b\n{}\n", ""));
    for words in ["-k", ":::: -", "::: env :::: /dev/stdin", "::: env ::::+ -", "-a - ::: x"] {
        run_pool("echo stdin", &words.split(' ').collect::<Vec<_>>()).expect(2).expect_stderr(&["there is no command"]);
    }
    assert_eq!(run_pool("a", &["--", ":::", "; echo"]).expect(1).stdout, "");
}
