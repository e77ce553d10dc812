//! Tests `--shell`: pipelines, quoting and protection against shell injection.

use super::*;
use crate::common::run;

#[test]
fn shell_option_passes_input_as_one_word() {
    let result = run_pool("a  b\n", &["--shell", "--", "printf '%s' {} | tr a-z A-Z"]).expect(0);
    assert_eq!(result.stdout, "A  B");
    assert_eq!(
        run_pool("a  b\n", &["-j", "1", "--shell", "echo", "{}.gz", "{#}{%}", "|", "rev"]).expect(0).stdout,
        "11 zg.b  a\n"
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
    run_pool("a\n", &["echo {} | rev"]).expect(1).expect_stderr(&["cannot run echo a | rev", "use --shell"]);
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
    let result = run_pool("it's\n", &["--shell", "--dry-run", "--", "echo {} | rev"]).expect(0);
    let mut pasted = Command::new("sh");
    pasted.args(["-c", &result.stdout]);
    assert_eq!(run(pasted).expect(0).stdout, "s'ti\n", "{}", result.stdout);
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
    command.args(["-c", script, env!("CARGO_BIN_EXE_worker-pool")]);
    assert_eq!(run(command).expect(0).stdout, "<x><a $b><C d><e>");
}
