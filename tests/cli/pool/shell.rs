//! Tests `--shell`: pipelines, quoting and protection against shell injection.

use super::*;
use crate::common::{executable, run};

#[test]
fn shell_option_passes_input_as_one_word() {
    let result = run_pool("a  b\n", &["--shell", "--", "printf '%s' {} | tr a-z A-Z"]).expect(0);
    assert_eq!(result.stdout, "A  B");
    assert_eq!(
        run_pool("a  b\n", &["-j", "1", "--shell", "echo", "{}.gz", "{#}{%}", "|", "tr", "a-z", "A-Z"])
            .expect(0)
            .stdout,
        "A  B.GZ 11\n"
    );
    assert_eq!(run_pool("a  b\n", &["--shell", "printf %s,"]).expect(0).stdout, "a  b,");
}

#[test]
fn input_lines_can_be_run_as_shell_commands() {
    let result = run_pool("echo a | tr a b\nexit 3\n\n", &["--shell", "--json", "--keep-blank"]).expect(1);
    let (jobs, _) = jobs_and_summary(&result);
    let exits: Vec<_> = jobs.iter().map(|job| job["exit"].as_i64()).collect();
    assert_eq!((exits, &jobs[0]["stdout"]), (vec![Some(0), Some(3), Some(0)], &"b\n".into()));
}

#[test]
fn pool_prints_hint_if_command_needs_shell() {
    run_pool("a\n", &["echo -n", "{}"]).expect(1).expect_stderr(&["cannot run echo -n", "use --shell"]);
    for word in ["cat<{}", "pwd;hostname"] {
        run_pool("a\n", &[word]).expect(2).expect_stderr(&["--shell=bash"]);
    }
    assert!(!run_pool("a\n", &["no-such-command"]).expect(1).stderr.contains("--shell"));
}

#[test]
fn job_input_cannot_inject_shell_code() {
    let dir = tempfile::tempdir().unwrap();
    let attempts = [
        "; touch pwned",
        "$(touch pwned)",
        "`touch pwned`",
        "' ; touch pwned ; '",
        "\" ; touch pwned ; \"",
        "\\'; touch pwned #",
        "| touch pwned",
        "&& touch pwned",
        "> pwned",
        "\r; touch pwned",
        "${IFS}$(touch${IFS}pwned)",
        "*",
        "-n",
        "{}",
        "{#} \"${1}\"",
    ];
    let jobs: String = attempts.iter().map(|attempt| format!("{attempt}\n")).collect();
    for template in ["printf '<%s>\\n' {}", "printf '<%s>\\n' \"{}\"", "printf \"<%s>\\n\" \"$(printf %s \"{}\")\""] {
        let result = run_pool_in(dir.path(), jobs.as_str(), &["-k", "--shell", "--", template]).expect(0);
        let wanted: String = attempts.iter().map(|attempt| format!("<{attempt}>\n")).collect();
        assert_eq!(result.stdout, wanted, "{template}");
        assert!(!dir.path().join("pwned").exists(), "{template}");
    }
}

#[test]
fn dry_run_output_can_be_pasted_into_shell() {
    let result = run_pool("it's\n", &["--shell", "--dry-run", "--", "echo {} | tr a-z A-Z"]).expect(0);
    let mut pasted = Command::new("sh");
    pasted.args(["-c", &result.stdout]);
    assert_eq!(run(pasted).expect(0).stdout, "IT'S\n", "{}", result.stdout);
}

#[test]
fn placeholder_works_inside_nested_shell_syntax() {
    for (script, job, wanted) in [
        ("echo $(({} * 2)) \"$((1 + {}))\"", "21", "42 22\n"),
        ("echo \"$(case {} in x) ;; a*) printf '<%s>' {};; esac)\"", "a  *", "<a  *>\n"),
        ("case 'a b' in {}) echo pattern;; *) echo text;; esac", "a*", "text\n"),
        ("cat <<END\nit's {} $(printf '<%s>' {})\nEND\nprintf '<%s>' {}", "$a  b", "it's $a  b <$a  b>\n<$a  b>"),
    ] {
        assert_eq!(run_pool(job, &["--shell", script]).expect(0).stdout, wanted, "{script}");
    }
    run_pool("a[$(touch pwned)]", &["--shell", "echo $(({}))"]).expect(1).expect_stderr(&["not a whole number"]);
    run_pool("a", &["--shell", "cat <<'END'\n{}\nEND"]).expect(2).expect_stderr(&["quoted delimiter"]);
}

#[test]
fn exported_bash_function_can_be_run_as_command() {
    let script = r#"inner() { printf '<%s>' "$@"; }; show() { [[ $1 ]] && inner "$@"; }; export -f inner show
        "$0" show x ::: 'a $b' && "$0" --shell 'show {} | tr c C' ::: 'c d' && "$0" --shell ::: 'show e'"#;
    let mut command = Command::new("bash");
    command.args(["-c", script, executable("worker-pool")]);
    assert_eq!(run(command).expect(0).stdout, "<x><a $b><C d><e>");
}

#[test]
fn positional_parameters_keep_their_meaning() {
    for (script, wanted) in [
        ("say() { echo \"{} $1 ${1}\"; }; say done; echo $1 $#", "job done done\njob 1\n"),
        ("shift; echo {} $#; set -- x; echo {} $1", "job 0\njob x\n"),
        ("sh -c \"echo {}\"; echo \"$@\"", "job\njob\n"),
    ] {
        assert_eq!(run_pool("job", &["--shell", script]).expect(0).stdout, wanted, "{script}");
    }
    let exported = run_pool("job", &["--shell=bash", "f() { echo build/{}; }; export -f f; bash -c f"]).expect(1);
    assert_eq!(exported.stdout, "");
}

#[test]
fn placeholder_that_the_shell_would_not_replace_is_rejected() {
    for (script, cause) in [
        (r"echo \{}", r"follows \ or $"),
        ("echo \"${}\"", r"follows \ or $"),
        ("echo $1\n", "an appended job"),
        ("echo hi;", "an appended job"),
        ("echo hi &", "an appended job"),
        ("echo hi &&", "an appended job"),
        ("echo hi |", "an appended job"),
        ("awk '{print $1, \"{}\"}'", "for bash: "),
        ("cat <<E\n$1\nE", "an appended job"),
    ] {
        run_pool("true", &["--shell", script]).expect(2).expect_stderr(&[cause]);
    }
    assert_eq!(run_pool("", &["--shell", r#"echo \${} \$""{1} \${""1}"#, ":::", "5"]).expect(0).stdout, "$5 $5 ${1}\n");
    run_pool("a", &["-X", "--shell", "echo \"a b{}\""]).expect(2).expect_stderr(&["-X cannot repeat"]);
}

#[test]
fn value_for_an_unknown_shell_must_be_plain() {
    let script = "s=sh; $s <<E\necho {}\nE";
    assert_eq!(run_pool("", &["--shell", script, ":::", "a/b.c"]).expect(0).stdout, "a/b.c\n");
    let refused = run_pool("", &["--shell", script, ":::", "a", "b c"]).expect(6);
    assert_eq!(refused.expect_stderr(&["job 2 ('b c')", "another shell"]).stdout, "");
}

#[test]
fn syntax_of_bash_is_reported_only_if_sh_lacks_it() {
    let with_sh = |shell: &str, arguments: &[&str]| {
        let dir = tempfile::tempdir().unwrap();
        std::os::unix::fs::symlink(shell, dir.path().join("sh")).unwrap();
        let mut command = pool(arguments);
        command.env("PATH", format!("{}:/usr/bin:/bin", dir.path().display())).current_dir(dir.path());
        run(command)
    };
    if !Path::new("/bin/dash").exists() {
        return crate::common::skip("dash");
    }
    let both = "false {} &> log";
    with_sh("/bin/dash", &["--shell", both, ":::", "a"]).expect(2).expect_stderr(&["uses &>", "--shell=bash"]);
    with_sh("/bin/dash", &["--shell", ":::", "true", "true &> log"]).expect(6).expect_stderr(&["job 2", "uses &>"]);
    with_sh("/bin/dash", &["--shell=bash", both, ":::", "a"]).expect(1).expect_stderr(&["exit code 1"]);
    with_sh("/bin/dash", &["--shell=sh", both, ":::", "a"]).expect(0);
    with_sh("/bin/bash", &["--shell", both, ":::", "a"]).expect(1).expect_stderr(&["exit code 1"]);
    let warned = with_sh("/bin/dash", &["--shell", "echo {x,y} {}", ":::", "a"]).expect(0);
    assert_eq!(warned.expect_stderr(&["uses {a,b}"]).stdout, "{x,y} a\n");
    run_pool("a", &["--shell=fish", "echo"]).expect(2).expect_stderr(&["a POSIX shell"]);
}

#[test]
fn operator_without_a_shell_is_refused_with_both_spellings() {
    let go = |options: &[&str]| run_pool("a", &[options, &["echo", "{}", "|", "tr", "a", "b"]].concat());
    for options in [&[][..], &["--quiet"]] {
        assert_eq!(go(options).expect(2).expect_stderr(&["'|'", "--shell=bash", "put -- before"]).stdout, "");
    }
    for (option, wanted) in [("--", "a | tr a b\n"), ("-kq", "a | tr a b\n"), ("--shell=bash", "b\n")] {
        assert_eq!(go(&[option]).expect(0).stdout, wanted);
    }
}

#[test]
fn commands_can_be_printed_before_they_run() {
    assert_eq!(run_pool("a b\n", &["-t", "echo"]).expect(0).stderr, "echo 'a b'\n");
    assert_eq!(run_pool("a b\n", &["-v", "echo"]).expect(0).expect_stderr(&["echo 'a b'\n"]).stdout, "a b\n");
}

#[test]
fn braces_after_exec_of_find_are_rejected() {
    let dir = tempfile::tempdir().unwrap();
    fs::create_dir(dir.path().join("t")).unwrap();
    fs::write(dir.path().join("t/a.tmp"), "").unwrap();
    let go = |arguments: &[&str]| run_pool_in(dir.path(), "t", arguments);
    for arguments in [
        &["--shell", r"find {} -name '*.tmp' -exec ls {} \;"][..],
        &["--shell", r"find {} -execdir ls '{}' +"],
        &["find", "{}", "-ok", "ls", "{}", ";"],
    ] {
        go(arguments).expect(2).expect_stderr(&["-I @@"]);
    }
    assert_eq!(go(&["-I@@", "--shell", r"find @@ -name '*.tmp' -exec ls '{}' \;"]).expect(0).stdout, "t/a.tmp\n");
    assert_eq!(go(&["--shell", r"find {} -exec true \; && echo {}"]).expect(0).stdout, "t\n");
}

#[test]
fn pool_warns_once_if_echo_interprets_backslashes() {
    let interprets = Command::new("sh").args(["-c", r"echo '\t'"]).output().unwrap().stdout == b"\t\n";
    let warnings = |arguments| run_pool("a\\tb\nc\\td\n", arguments).expect(0).stderr.matches("backslash").count();
    assert_eq!(warnings(&["--shell", "echo {}"]), usize::from(interprets));
    assert_eq!(warnings(&["--shell", "printf %s {}"]) + warnings(&["--shell=bash", "echo {}"]), 0);
}

#[test]
fn shell_name_after_a_blank_gets_a_hint() {
    run_pool("a", &["--shell", "bash", "nothing {}"]).expect(1).expect_stderr(&["--shell=bash"]);
}
