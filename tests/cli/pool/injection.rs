//! Gives random job texts to generated scripts under dash and bash. Each text must arrive whole, and must never run.

use proptest::prelude::*;
use proptest::sample::select;
use proptest::test_runner::RngSeed;

use super::*;
use crate::common::system::has_linux_kernel;
use crate::common::{has, program_dir, run, write_script};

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

#[test]
fn text_that_reaches_a_shell_indirectly_is_whole_or_refused() {
    for script in [
        "cat >s.sh <<E\n@\nE\nsh s.sh",
        "cat >s.sh <<E\n@\nE\nchmod +x s.sh; ./s.sh",
        "cat <<E | tee s.sh >/dev/null\n@\nE\n. ./s.sh",
        "f=s.sh; { cat <<E\n@\nE\n} >$f; sh <$f",
        "cat >s.sh <<E\n#!/bin/sh\n@\nE\nls s.sh | xargs sh",
        "echo \"@\" >s.sh; sh -c 'sh s.sh'",
        "x=$(cat <<E\n@\nE\n); sh -c \"$x\"",
        "x=$(cat <<E\n@\nE\n); echo \"$x\" | sh",
        "eval \"$(cat <<E\n@\nE\n)\"",
        "bash --rcfile /dev/null <<E\n@\nE",
        "env -S \"sh -s\" <<E\n@\nE",
        "bash <(cat <<E\n@\nE\n)",
        "sh < <(echo @)",
        "find . -maxdepth 0 -exec sh -c \"@\" \\;",
        "echo @ | sh",
        "{ echo @; } | sed s/^// | sh",
        "bash <<< \"printf [%s] \"{1}",
        "script -qc \"@\" /dev/null",
    ] {
        if script.starts_with("script") && !has_linux_kernel("script -c") {
            continue;
        }
        if script.starts_with("script") && Command::new("script").arg("--version").output().is_err() {
            return crate::common::skip("bsdutils");
        }
        let script = script.replace('@', "printf [%s] {1}");
        let dir = program_dir();
        let go = |job| run_pool_in(dir.path(), "", &["--shell=bash", &script, ":::", job]);
        assert_eq!(go("plain").expect(0).stdout, "[plain]", "{script}");
        let job = "a  b; touch ran";
        let result = go("a  b; touch ran");
        let is_refused = result.code == Some(6) && result.stderr.contains("would read the value as code");
        assert_eq!(result.stdout, if is_refused { String::new() } else { format!("[{job}]") }, "{script}");
        assert!(!dir.path().join("ran").exists(), "{script}");
    }
}

#[test]
fn data_beside_a_shell_is_not_refused() {
    let dir = tempfile::tempdir().unwrap();
    fs::write(dir.path().join("show"), "cat \"$1\"").unwrap();
    for script in
        ["echo true | sh; cat <<E\n{}\nE", "cat >data <<E\n{}\nE\nsh show data", "echo {}; cat /dev/null | sh"]
    {
        assert_eq!(run_pool_in(dir.path(), "a  b", &["--shell", script]).expect(0).stdout, "a  b\n", "{script}");
    }
    assert_eq!(run_pool("echo a b", &["--shell", "echo {} | sh"]).expect(0).stdout, "a b\n");
}

/// Code that prints the job between `<` and `>`, and whether it must accept each value.
const CODE: [(&str, bool); 6] = [
    (r#"printf '%s\0' "<{}>""#, true),
    (r"printf '%s\0' '<{}>'", true),
    (r#"v=; printf '%s\0' "<$v{}>""#, true),
    (r"printf '<%s>\0' {}", false),
    (r#"printf '%s\0' "`printf '<%s>' {}`""#, false),
    (r#"v=; printf '<%s>\0' $v{}"#, false),
];

/// Commands that pass their last argument to a shell. Only a script can have the last two.
const RUNNERS: [&str; 6] = ["bash -c", "env A=b bash -ec", "ssh host", "nice ssh -p 22 host", "ssh $PWD", "eval"];

fn single_quoted(text: &str) -> String {
    format!("'{}'", text.replace('\'', r"'\''"))
}

#[test]
fn value_in_nested_code_is_exact_or_refused() {
    let programs = program_dir();
    write_script(&programs.path().join("ssh"), "#!/bin/sh\n[ $1 != -p ] || shift 2; shift; exec bash -c \"$*\"\n");
    let path = format!("{}:{}", programs.path().display(), std::env::var("PATH").unwrap());
    let config = ProptestConfig {
        cases: 100,
        rng_seed: RngSeed::Fixed(1),
        failure_persistence: None,
        ..ProptestConfig::default()
    };
    let runners = prop::collection::vec(select(&RUNNERS[..]), 1..4);
    proptest!(config, |((code, accepts_all) in select(&CODE[..]), runners in runners, is_script: bool, jobs in prop::collection::vec(job(), 1..6))| {
        let (outer, inner) = runners.split_first().unwrap();
        // The quotes around the code are closed and opened again, so a placeholder stays in single quotes.
        let code = inner.iter().fold(code.to_owned(), |code, runner| format!("{runner} {}", single_quoted(&code)));
        let words: Vec<_> = match is_script || RUNNERS[4..].contains(outer) {
            true => vec![format!("{outer} {}", single_quoted(&code))],
            false => outer.split(' ').chain([&*code]).map(str::to_owned).collect(),
        };
        let dir = tempfile::tempdir().unwrap();
        let jobs: Vec<_> = jobs.iter().map(String::as_str).chain(["plain"]).collect();
        let mut command = pool(&["-0", "--json", "--"]);
        command.args(&words).env("PATH", &path).current_dir(dir.path());
        let (events, _) = jobs_and_summary(&run_with(command, jobs.iter().flat_map(|job| [job, "\0"]).collect::<String>()));
        prop_assert_eq!(events.len(), jobs.len(), "{:?}", words);
        for (event, job) in events.iter().zip(jobs) {
            let is_refused = event["attempts"] == 0 && event["error"].to_string().contains("as code");
            let may_refuse = !accepts_all && job != "plain";
            prop_assert!(event["stdout"] == format!("<{job}>\0") || (is_refused && may_refuse), "{words:?}: {event}");
        }
        prop_assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 0, "{:?}", words);
    });
}

#[test]
fn interpreter_gets_only_a_plain_value_in_its_code() {
    if !has(&["awk"]) {
        return;
    }
    for words in [&["awk", r#"BEGIN { print "{}" }"#][..], &[r#"awk 'BEGIN { print "{}" }'"#]] {
        let result = run_pool("a@b\nsub/é-1_2.txt\n", words).expect(1);
        assert_eq!(result.expect_stderr(&["job 1 (a@b)", "env name={} awk"]).stdout, "sub/é-1_2.txt\n");
    }
    let remedy = ["env", "name={}", "awk", r#"BEGIN { print ENVIRON["name"] }"#];
    assert_eq!(run_pool(r#"a@b "\t"#, &remedy).expect(0).stdout, "a@b \"\\t\n");
    assert_eq!(run_pool(r#"BEGIN { print "a b" }"#, &["awk"]).expect(0).stdout, "a b\n");
}

#[test]
fn value_is_text_in_each_spelling_of_a_shell() {
    // su and sg need a password or root, so these programs only pass the script on.
    let programs = program_dir();
    let last_argument = "#!/bin/sh\nfor s do :; done; s=${s#--*=}; exec sh -c \"${s#-lc}\"\n";
    for name in ["su", "runuser", "sg", "flock", "rbash"] {
        write_script(&programs.path().join(name), last_argument);
    }
    let path = format!("{}:{}", programs.path().display(), std::env::var("PATH").unwrap());
    let job = r#"$(touch ran) "a'  \"#;
    for runner in [
        "rbash -c ",
        "flock lock -c ",
        "flock --wait 5 lock --command ",
        "su root --command ",
        "su root --command=",
        "su root --session-command=",
        "su root -lc",
        "su root -- -xc ",
        "runuser -u root -- bash -euc ",
        "runuser -u root -- bash -ce ",
        "sg root ",
        "sg - root -c ",
    ] {
        let go = |script: &str| {
            let mut command = pool(&["--"]);
            command.args(format!("{runner}\0").split(' ').map(|word| word.replace('\0', script)));
            command.env("PATH", &path).current_dir(programs.path());
            run_with(command, job)
        };
        for script in [r#"printf %s "{}""#, "A=1 printf %s '{}'", r#"sh -c 'printf %s "{}"'"#] {
            assert_eq!(go(script).expect(0).stdout, job, "{runner}{script}");
        }
        go("printf %s {}").expect(1).expect_stderr(&["would read the value as code"]);
        assert!(!programs.path().join("ran").exists(), "{runner}");
    }
}

#[test]
fn fish_gets_only_a_plain_value_in_its_code() {
    for words in [&["fish", "-c", r#"echo "{}""#][..], &["fish --command='echo {}'"]] {
        let go = |job| run_pool("", &[&["--dry-run"], words, &[":::", job]].concat());
        go("dir/a.txt").expect(0);
        go(r"a\").expect(6).expect_stderr(&["$argv[1]"]);
    }
}

#[test]
fn replacement_of_sed_is_checked_as_code_if_the_script_runs_it() {
    let go = |script: &str| run_pool("", &["--dry-run", &script.replace("SED", "sed 's|A|{}|'"), ":::", "a;b"]);
    for script in ["SED f | python3", "SED f | fish", "SED f >g; perl g", "SED -i g; sh g", "SED -i g; ./g", "$(SED f)"]
    {
        assert_eq!(go(script).code, Some(6), "{script}");
    }
    for script in ["SED f | kubectl apply -f -", "SED f | jq .a", "SED -i g; cat g", "echo \"$(SED f)\""] {
        assert_eq!(go(script).code, Some(0), "{script}");
    }
}

#[test]
fn replacement_of_sed_takes_any_value_that_stays_text() {
    let dir = tempfile::tempdir().unwrap();
    fs::write(dir.path().join("f"), "IMAGE\n").unwrap();
    let values = "nginx:1.25\nhub.example/a@sha256:0\n$(touch ran); 'a' \"b\" *\n";
    for words in [&["sed", "s|IMAGE|{}|", "f"][..], &["sed -e 's|IMAGE|{}|g' f"], &["sh -c \"sed 's|IMAGE|{}|' f\""]] {
        let go = |jobs| run_pool_in(dir.path(), jobs, &[&["-k"], words].concat());
        assert_eq!(go(values).expect(0).stdout, values);
        assert_eq!(go("a|w ran\na&b\na\\b\n").expect(1).expect_stderr(&["0 of 3 jobs"]).stdout, "");
    }
    for (script, job) in [("s/IMAGE/{}/", "a/w./ran"), ("s/{}/ran/", "I/a/w."), ("/{}/p", "I/w.")] {
        run_pool_in(dir.path(), job, &["sed", script, "f"]).expect(1).expect_stderr(&["/ as its delimiter"]);
    }
    run_pool("a\nb\0", &["-0", "sed", "s|a|{}|"]).expect(1).expect_stderr(&["as code"]);
    assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 1);
}

#[test]
fn allow_code_lifts_only_the_checks_of_code() {
    let go = |job: &str, words: &[&str]| run_pool("", &[&["--allow-code"], words, &[":::", job]].concat());
    assert_eq!(go("a; echo b", &["sh", "-c", "echo {}"]).expect(0).stdout, "a\nb\n");
    assert_eq!(go("a; echo b", &["eval echo {}"]).expect(0).stdout, "a\nb\n");
    assert_eq!(go("&/g;s/x/y", &["echo x | sed 's/x/{}/'"]).expect(0).stdout, "y\n");
    assert_eq!(go("$(echo a)", &["sh", "-c", r#"echo "{}""#]).expect(0).stdout, "$(echo a)\n");
    go("", &["env", "echo", "build/{}"]).expect(6).expect_stderr(&["empty name"]);
    go("a", &["echo $(({} + 1))"]).expect(1).expect_stderr(&["not a whole number"]);
    go("a", &["echo", ">"]).expect(2).expect_stderr(&["shell syntax"]);
}
