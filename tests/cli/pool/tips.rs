//! Follows each tip in `tips.txt`: takes the advice from the message, runs it, and checks the result.

use super::*;
use crate::common::{has, program_dir, write_script};

/// Replaces each `«TEXT»` of `line` by TEXT, and each `«START…END»` by the text between START and END. `message` must contain them.
pub(super) fn with_advice(line: &str, message: &str) -> Option<String> {
    let mut parts = line.split('«');
    let mut filled = parts.next()?.to_owned();
    for part in parts {
        let (pattern, rest) = part.split_once('»')?;
        filled += match pattern.split_once('…') {
            Some((start, "")) => message.split_once(start)?.1.lines().next()?,
            Some((start, end)) => message.split_once(start)?.1.split_once(end)?.0,
            None => message.contains(pattern).then_some(pattern)?,
        };
        filled += rest;
    }
    Some(filled)
}

#[test]
fn each_tip_leads_to_the_right_result() {
    let programs = program_dir();
    write_script(&programs.path().join("ssh"), "#!/bin/sh\nshift; exec sh -c \"$*\"\n");
    let prelude = format!("PATH='{}':$PATH", programs.path().display());
    let lines: Vec<_> =
        include_str!("tips.txt").lines().filter(|line| !line.is_empty() && !line.starts_with('#')).collect();
    let mut reports = Vec::new();
    for entry in lines.chunk_by(|_, next| !next.starts_with("$ ")) {
        let needed: Vec<_> = entry.iter().filter_map(|line| line.strip_prefix("? ")).collect();
        if !has(&needed) {
            continue;
        }
        let dir = tempfile::tempdir().unwrap();
        let run = |line: &str| run_line(dir.path(), &format!("{prelude}\n{line}"));
        let message = run(&entry[0][2..]).stderr;
        for step in entry[1 + needed.len()..].chunk_by(|_, next| !next.starts_with("> ")) {
            let Some(advised) = with_advice(&step[0][2..], &message) else {
                reports.push(format!("{}\n{}\nfinds no such advice in: {message}", entry[0], step[0]));
                continue;
            };
            let wanted: String = step[1..].iter().flat_map(|line| [line, "\n"]).collect();
            let result = run(&advised);
            if result.code != Some(0) || result.stdout != wanted {
                reports.push(format!("{}\n> {advised}\n{result:?}", entry[0]));
            }
        }
    }
    assert!(reports.is_empty(), "{}", reports.join("\n\n"));
}

#[test]
fn cure_is_shown_once_and_only_if_it_fits() {
    let refused = run_pool("a b\nc d\n", &["-n1", "-P2", "echo"]).expect(1);
    assert_eq!(refused.stderr.matches("for words: ").count(), 1, "{}", refused.stderr);
    let verbose = run_pool("", &["-v", "echo", ">", ":::", "a"]).expect(2).expect_stderr(&["for a shell: "]);
    assert!(!verbose.stderr.contains("for text: "), "-q conflicts with -v: {}", verbose.stderr);
    let long = run_pool("", &["echo", ">", ":::", &"a".repeat(3000)]).expect(2);
    long.expect_stderr(&["for text: worker-pool -q ...\n"]);
    let queue = run_pool("", &["work", "nats://ada:secret@127.0.0.1:1/jobs", "--quote", "echo"]).expect(2);
    assert!(!queue.stderr.contains("secret"), "{}", queue.stderr);
}

#[test]
fn tip_that_would_fail_is_not_shown() {
    for (script, value) in
        [("s/old/{}/", "a/b"), ("s/old/{}/", "a&b"), ("s/old/{}/", r"a\b"), ("s/old/{}/", "a\nb"), ("/{}/p", "a/b c")]
    {
        let refused = run_pool(value, &["-0", "sed", script]).expect(1).expect_stderr(&["sed would read"]);
        assert!(!refused.stderr.contains("--allow-code"), "{}", refused.stderr);
    }
    run_pool("a b", &["sed", "/{}/p"]).expect(1).expect_stderr(&["--allow-code"]);
    let batch = run_pool("", &["-n2", "sh", "-c", "echo {}", ":::", "a", "b"]).expect(6);
    assert!(!batch.stderr.contains("{2}"), "{}", batch.stderr);
}

#[test]
fn cure_calls_the_program_as_the_user_did() {
    let mut command = crate::common::netbelt();
    command.args(["worker-pool", "echo", ">", ":::", "a"]);
    let advised = with_advice("«for text: …»", &run_with(command, "").expect(2).stderr).unwrap();
    assert!(advised.ends_with(" worker-pool -q echo '>' ::: a"), "{advised}");
    assert_eq!(run_line(Path::new("/"), &advised).expect(0).stdout, "> a\n");
}
