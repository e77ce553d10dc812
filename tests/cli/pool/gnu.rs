//! Runs the command lines of `gnu.txt` and `public.txt` with GNU parallel or xargs and with `worker-pool`, and compares their output, files and success.
//!
//! `WORKER_POOL_BIN` selects another binary. `--nocapture` shows the count for each outcome.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::thread;

use super::*;
use crate::common::{executable, run};

const FILES: [(&str, &str); 9] = [
    ("in/a.txt", "one\n"),
    ("in/b c.txt", "two\nlines\n"),
    ("in/d.log", "three\n"),
    ("out/keep", ""),
    ("job.sh", "echo \"job $*\"\n"),
    ("activate", "[ $# = 0 ] && VENV=base\n"),
    ("list", "a\nb c\nd\n"),
    ("numbers", "1\n20\n300\n"),
    ("table", "name\tsize\na.png\t1\nb c.png\t2\n"),
];

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Outcome {
    Same,
    /// The run failed with a message, printed nothing, and changed no file.
    Refused,
    Listed,
    /// The run failed in another way.
    Obscure,
    Silent,
}

/// Stdout, the files afterwards, and success.
type Effect = (String, BTreeMap<PathBuf, String>, bool);

/// Runs `line` in a new directory. Also returns whether the files are unchanged.
fn effect(line: &str, variables: [&str; 4], home: &Path) -> (Effect, ProcessResult, bool) {
    let dir = tempfile::tempdir().unwrap();
    for (name, text) in FILES {
        let path = dir.path().join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    }
    let before = files(dir.path(), dir.path());
    let mut command = Command::new("bash");
    command.args(["-o", "pipefail", "-c", line]).current_dir(dir.path());
    command.envs(["P", "X", "S", "B"].into_iter().zip(variables)).env_remove("PARALLEL");
    command.env("HOME", home).env("PARALLEL_SHELL", "/bin/bash");
    let result = run(with_dev_fd(command));
    let after = files(dir.path(), dir.path());
    let is_unchanged = after == before;
    ((result.stdout.clone(), after, result.code == Some(0)), result, is_unchanged)
}

fn files(root: &Path, dir: &Path) -> BTreeMap<PathBuf, String> {
    let paths = fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path());
    let below = |path: PathBuf| match path.is_dir() {
        true => files(root, &path),
        false => {
            [(path.strip_prefix(root).unwrap().to_owned(), fs::read(&path).unwrap().escape_ascii().to_string())].into()
        }
    };
    paths.flat_map(below).collect()
}

/// Returns the outcome of an entry, and a report if the line expects another one.
fn compare(entry: &str, program: &str, home: &Path) -> (Outcome, Option<String>) {
    let (verdict, line) = entry.split_once(" :: ").unwrap();
    let (verdict, text) = verdict.trim().split_once(' ').unwrap_or((verdict.trim(), ""));
    let (ours, result, is_unchanged) = effect(line, [program, program, "--shell", "--shell=bash"], home);
    let is_named = if verdict == "refused" { result.stderr.contains(text) } else { result.code == Some(2) };
    let is_refused = !ours.2 && ours.0.is_empty() && is_unchanged && is_named;
    // GNU parallel needs most of the test's time, so it runs only if its result matters.
    let theirs = (!is_refused || verdict != "refused").then(|| effect(line, ["parallel", "xargs", "", ""], home).0);
    let page = include_str!("../../../docs/worker-pool.md");
    let (_, differences) = page.split_once("## Coming from").unwrap();
    let is_pinned = line.ends_with(&format!(" # {} {:?}", result.code.unwrap_or(-1), result.stdout));
    let outcome = match () {
        () if is_refused => Outcome::Refused,
        () if theirs.as_ref() == Some(&ours) => Outcome::Same,
        () if verdict == "listed" && differences.contains(text) && is_pinned => Outcome::Listed,
        () if !ours.2 => Outcome::Obscure,
        () => Outcome::Silent,
    };
    let is_expected = format!("{outcome:?}").to_lowercase() == verdict;
    let report = || format!("{outcome:?}: {line}\n  ours: {ours:?}\n  GNU:  {theirs:?}\n  {}", result.stderr);
    (outcome, (!is_expected).then(report))
}

#[test]
#[ignore = "slow"]
fn command_line_of_gnu_parallel_gives_same_result_or_clear_refusal() {
    compare_list(include_str!("gnu.txt"));
}

#[test]
#[ignore = "slow"]
fn most_lines_of_public_scripts_work_as_typed() {
    let list = include_str!("public.txt");
    assert!(list.lines().filter(|line| line.starts_with("same")).count() >= 34);
    compare_list(list);
}

fn compare_list(list: &str) {
    let home = tempfile::tempdir().unwrap();
    let version = Command::new("parallel").arg("--version").env("HOME", home.path()).output();
    let sh_is_bash = Command::new("sh").args(["-c", "[[ a ]]"]).output().unwrap().status.success();
    if sh_is_bash || !version.is_ok_and(|output| output.stdout.starts_with(b"GNU parallel")) {
        return crate::common::skip("parallel, and dash as sh");
    }
    let program = std::env::var("WORKER_POOL_BIN").unwrap_or_else(|_| executable("worker-pool").to_owned());
    // The lines do not quote the program, whose path can have a space.
    let link = home.path().join("worker-pool");
    std::os::unix::fs::symlink(program, &link).unwrap();
    let program = link.to_str().unwrap();
    let text = list.replace("\\\n", "\0");
    let entries: Vec<_> = text.lines().filter(|line| !line.is_empty() && !line.starts_with('#')).collect();
    let compare_all = |entries: &[&str]| {
        entries.iter().map(|entry| compare(&entry.replace('\0', "\n"), program, home.path())).collect::<Vec<_>>()
    };
    let compared: Vec<_> = thread::scope(|scope| {
        let threads: Vec<_> =
            entries.chunks(entries.len().div_ceil(4)).map(|part| scope.spawn(|| compare_all(part))).collect();
        threads.into_iter().flat_map(|thread| thread.join().unwrap()).collect()
    });
    let mut counts = BTreeMap::<_, usize>::new();
    for (outcome, _) in &compared {
        *counts.entry(outcome).or_default() += 1;
    }
    eprintln!("{} command lines: {counts:?}", compared.len());
    let reports: Vec<_> = compared.into_iter().filter_map(|(_, report)| report).collect();
    assert!(reports.is_empty(), "{}", reports.join("\n"));
}
