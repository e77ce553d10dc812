//! Gives random job texts to generated scripts under dash and bash. Each text must arrive whole, and must never run.

use proptest::prelude::*;
use proptest::sample::select;
use proptest::test_runner::RngSeed;

use super::*;
use crate::common::run;

/// Commands that print `<`, the job and `>`, and then a NUL byte.
const USES: [&str; 16] = [
    r"printf '<%s>\0' {}",
    r#"printf '%s\0' "<{}>""#,
    r"printf '%s\0' \<{1}\>",
    r#"v={}; printf '<%s>\0' "$v""#,
    r#"printf '%s\0' "$(printf '<%s>' {})""#,
    r#"printf '%s\0' "`printf '<%s>' \"{}\"`""#,
    r#"printf '%s\0' "<${unset:-{}}>""#,
    r#"v=x{}; printf '<%s>\0' "${v#x}${v#x{}}""#,
    r"case {} in {}x) ;; {}) printf '<%s>\0' {};; esac",
    r#"for v in {}; do printf '<%s>\0' "$v"; done"#,
    "cat <<A | head -c -1\n<{}>\nA\nprintf '\\0'",
    "sh <<B\nprintf '<%s>\\0' {}\nB",
    "cat <<C | bash\nv=; printf '%s\\0' \"<\\$v{}>\"\nC",
    "env bash -s <<-D\n\tsh -c 'printf \"<%s>\\0\" {}'\n\tD",
    r#"sh -c "printf '<%s>\0' {}""#,
    r#"bash -c "printf '%s\0' '<{}>'""#,
];

/// Constructs around a command, which replaces the `@`.
const FRAMES: [&str; 14] = [
    "@",
    "f() {\n@\n}; f other",
    "g() (\n@\n); g",
    "set -- a b\n@",
    "[ $# = 0 ] || shift\n@",
    "s=set; $s -- x\n@",
    "IFS=a; set +f\n@",
    "(\n@\n) | cat",
    "if true; then\n@\nfi",
    "case a in (b) ;; a)\n@\n;; esac",
    "for i in 1; do # it's \"\n@\ndone",
    ": \"it's $(echo ')')\" \\\" $((1 << 2))\n@",
    ": <<'F'\n\" ' $( `\nF\n@",
    "exec 3>&1; : \"$(exec >&3\n@\n)\"",
];

const FRAGMENTS: [&str; 32] = [
    "; touch ran",
    "$(touch ran)",
    "`touch ran`",
    "\ntouch ran\n",
    "| touch ran",
    "> ran",
    "a[$(touch ran)]",
    "'",
    "\"",
    "\\",
    " ",
    "  ",
    "\t",
    "\n",
    "\nA\n",
    "\nB\n",
    "*",
    "?",
    "[a]",
    "~",
    "#",
    "$1",
    "${IFS}",
    "{}",
    "{1}",
    "-n",
    "%s",
    "&",
    "!",
    "a",
    "é",
    "\u{1}\u{7f}",
];

fn script() -> impl Strategy<Value = String> {
    let framed = (select(&USES[..]), prop::collection::vec(select(&FRAMES[..]), 0..4));
    framed
        .prop_map(|(command, frames)| frames.iter().fold(command.to_owned(), |inner, frame| frame.replace('@', &inner)))
}

fn job() -> impl Strategy<Value = String> {
    let fragment = prop_oneof![4 => select(&FRAGMENTS[..]).prop_map(String::from), 1 => "[^\0]"];
    prop::collection::vec(fragment, 0..5).prop_map(|fragments| fragments.concat())
}

#[test]
fn random_job_stays_whole_and_never_runs() {
    if Command::new("dash").args(["-c", ":"]).status().is_err() {
        return crate::common::skip("dash");
    }
    let config = ProptestConfig {
        cases: 100,
        rng_seed: RngSeed::Fixed(1),
        failure_persistence: None,
        ..ProptestConfig::default()
    };
    proptest!(config, |(script in script(), jobs in prop::collection::vec(job(), 1..8))| {
        let dir = tempfile::tempdir().unwrap();
        fs::write(dir.path().join("a"), "").unwrap(); // a pattern would match it
        for shell in ["--shell=dash", "--shell=bash"] {
            let mut command = pool(&["-k", shell, &script, ":::"]);
            command.args(&jobs).current_dir(dir.path());
            let result = run(command);
            let wanted: String = jobs.iter().map(|job| format!("<{job}>\0")).collect();
            prop_assert_eq!((result.code, result.stdout), (Some(0), wanted), "{}: {}", shell, result.stderr);
            prop_assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 1, "{}", shell);
        }
    });
}
