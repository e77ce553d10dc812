//! Tests `scripts/skips.sh`, which decides whether CI accepts a skipped test.

use std::process::Command;

/// Runs the shell `script`, and allows the skips that match `allowed`. Returns the exit code, and the output that follows the script's.
fn run(allowed: Option<&str>, script: &str) -> (i32, String) {
    let list = tempfile::NamedTempFile::new().unwrap();
    let mut command = Command::new(crate::root().join("scripts/skips.sh"));
    if let Some(allowed) = allowed {
        std::fs::write(&list, allowed).unwrap();
        command.arg("--allow").arg(list.path());
    }
    let output = command.args(["sh", "-c", &format!("trap 'echo end' EXIT; {script}")]).output().unwrap();
    let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    (output.status.code().unwrap(), text.split_once("end\n").unwrap().1.trim_start().to_owned())
}

const SKIPS: &str = "echo 'test x ... SKIPPED c::d: needs jq'; printf 'SKIPPED %s: needs %s\\n' b root a jq a jq >&2";

#[test]
fn skips_are_listed_once_by_what_they_need() {
    let list = "== Skipped tests, by what they need\njq\n    a\n    c::d\nroot\n    b\n";
    assert_eq!(run(None, SKIPS), (0, list.to_owned()));
    assert_eq!(run(None, &format!("{SKIPS}; exit 101")), (101, list.to_owned()));
    assert_eq!(run(Some(""), "true"), (0, "No test was skipped.\n".to_owned()));
}

#[test]
fn unlisted_skip_fails() {
    let (code, text) = run(Some("# a comment\n\n.*: needs jq\n"), SKIPS);
    assert!(code == 1 && text.contains("not allowed: \nb: needs root\n"), "{code}: {text}");
    assert_eq!(run(Some(".*: needs jq\nb: needs root\n"), SKIPS).0, 0);
    for allowed in ["", "needs", "(\n.*"] {
        assert_eq!(run(Some(allowed), SKIPS).0, 1, "{allowed}");
    }
}
