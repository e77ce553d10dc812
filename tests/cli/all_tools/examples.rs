//! Runs the examples in the `--help` of each tool and subcommand. `examples.sh` provides the files and servers that they name.

use std::collections::BTreeSet;
use std::os::unix::fs::symlink;
use std::process::Command;

use super::conventions::subcommands;
use super::usage::every_tool;
use crate::common::system::{can_show_proc, with_proc};
use crate::common::{executable, has, netbelt, program_dir, run, skip};

const NAMESPACES: [&str; 6] = ["--map-root-user", "--net", "--pid", "--fork", "--kill-child", "--mount-proc"];
const SMALL_TOOLS: [&str; 4] = ["tcp-echo", "udp-listen", "udp-send", "worker-pool"];
/// The exit code of `examples.sh` if it lacks what its last line names.
const SKIPPED: i32 = 77;

/// Returns the commands below each heading that starts with `Example`.
fn examples_in(help: &str) -> Vec<String> {
    let mut examples = Vec::<String>::new();
    let mut is_inside = false;
    for line in help.lines().filter(|line| !line.is_empty() && !line.trim_start().starts_with('#')) {
        if !line.starts_with(' ') {
            is_inside = line.starts_with("Example");
        } else if is_inside {
            match examples.last_mut().filter(|last| last.ends_with(['\\', '|'])) {
                Some(last) => last.extend(["\n", line]),
                None => examples.push(line.trim_start().to_owned()),
            }
        }
    }
    examples
}

fn tools() -> Vec<String> {
    every_tool().into_iter().map(|(_, name)| name).chain(["netbelt".to_owned()]).collect()
}

/// Returns the examples of the command `words`, and those of each of its subcommands.
fn lists(words: &[&str]) -> Vec<Vec<String>> {
    let mut command = Command::new(executable(words[0]));
    command.args(&words[1..]).arg("--help");
    let help = run(command).expect(0).stdout;
    let own = examples_in(&help);
    assert!(!own.is_empty() || (words.len() > 1 && !help.contains("\nExample")), "no example found in:\n{help}");
    let below = subcommands(&help).filter(|name| !tools().iter().any(|tool| tool == name));
    [own].into_iter().chain(below.flat_map(|name| lists(&[words, &[name]].concat()))).collect()
}

/// Returns the examples and tables in `help`: the indented lines, except for the lists of commands, arguments and options.
fn verbatim_lines(help: &str) -> Vec<&str> {
    let lines: Vec<_> = help.lines().filter(|line| !line.is_empty()).collect();
    let is_list = |section: &[&str]| {
        ["Commands:", "Arguments:"].contains(&section[0])
            || section[0].starts_with("Usage:")
            || section.get(1).is_some_and(|row| row.starts_with("  -") || row.starts_with("      --"))
    };
    let sections = lines.chunk_by(|_, next| next.starts_with(' '));
    sections.filter(|section| !is_list(section)).flat_map(|section| &section[1..]).copied().collect()
}

/// clap wraps a long line with a newline, which ends a pasted command.
#[test]
fn examples_are_not_wrapped_at_80_columns() {
    let mut pending: Vec<Vec<String>> = vec![vec![], vec!["etcd".to_owned()], vec!["etcdutl".to_owned()]];
    let mut count = 0;
    let mut wrapped = BTreeSet::new();
    while let Some(words) = pending.pop() {
        let [wide, narrow] = ["1000", "80"].map(|columns| {
            let mut command = netbelt();
            command.args(&words).arg("--help").env("COLUMNS", columns);
            run(command).expect(0).stdout
        });
        let lines = verbatim_lines(&wide);
        assert!(examples_in(&wide).len() <= lines.len(), "an example is not checked in:\n{wide}");
        count += lines.len();
        wrapped.extend(lines.into_iter().filter(|line| !narrow.lines().any(|kept| kept == *line)).map(str::to_owned));
        pending.extend(subcommands(&wide).map(|name| [&words[..], &[name.to_owned()]].concat()));
    }
    assert!(count > 200, "only {count} lines were found");
    assert!(wrapped.is_empty(), "shorten these lines, or continue them after a backslash: {wrapped:#?}");
}

fn can_isolate() -> bool {
    if !has(&["unshare", "bash", "mount", "ip", "ss", "pgrep", "jq"]) || !can_show_proc() {
        return false;
    }
    let mut probe = with_proc(Command::new("unshare"));
    probe.args(NAMESPACES).args("ip link add eth0 type veth peer name eth1".split(' '));
    let works = run(probe).code == Some(0);
    if !works {
        skip("root, or user namespaces");
    }
    works
}

/// Runs `example`, which follows `earlier` in its help. Returns its output if it fails.
fn failure_of(example: &str, earlier: &[String]) -> Option<String> {
    let dir = program_dir();
    for tool in tools() {
        symlink(executable(&tool), dir.path().join(tool)).unwrap();
    }
    let mut command = with_proc(Command::new("unshare"));
    command.args(NAMESPACES).args(["bash", concat!(env!("CARGO_MANIFEST_DIR"), "/tests/cli/all_tools/examples.sh")]);
    command.arg(example).args(earlier).current_dir(dir.path()).env_clear();
    command.envs(std::env::vars_os().filter(|(name, _)| name == "PATH" || name == netbelt_os::SWITCH));
    let result = run(command);
    match result.code {
        Some(0) => {}
        Some(SKIPPED) => skip(format!("{} ({example})", result.stdout.lines().last().unwrap())),
        code => return Some(format!("$ {example}\n{}{}exit code {code:?}\n", result.stdout, result.stderr)),
    }
    None
}

fn check(tools: &[&str], is_wanted: impl Fn(&str) -> bool) {
    if !can_isolate() {
        return;
    }
    let mut seen = BTreeSet::new();
    let mut failures = Vec::new();
    for list in tools.iter().flat_map(|tool| lists(&[tool])) {
        for (index, example) in list.iter().enumerate() {
            if is_wanted(example) && seen.insert(example.clone()) {
                failures.extend(failure_of(example, &list[..index]));
            }
        }
    }
    assert!(!seen.is_empty() && failures.is_empty(), "{} of {}:\n{}", failures.len(), seen.len(), failures.join("\n"));
}

#[test]
#[ignore = "slow"]
fn examples_of_small_tools_succeed() {
    check(&SMALL_TOOLS, |example| !example.contains("nats://"));
}

#[test]
#[ignore = "slow"]
fn examples_of_other_tools_succeed() {
    let tools = tools();
    check(&tools.iter().map(String::as_str).filter(|tool| !SMALL_TOOLS.contains(tool)).collect::<Vec<_>>(), |_| true);
}

#[cfg(feature = "nats")]
mod queue {
    #[test]
    #[ignore = "slow"]
    fn examples_succeed() {
        super::check(&["worker-pool"], |example| example.contains("nats://"));
    }
}

#[test]
fn wrong_examples_are_detected() {
    if !can_isolate() {
        return;
    }
    let help = "Examples:\n  udp-listen \\\n    --frob | cat\n  # a note\n  udp-listen --listen 127.0.0.2:9000\n\nOthers:\n  nc\n";
    let failures: Vec<_> = examples_in(help).iter().map(|example| failure_of(example, &[]).unwrap()).collect();
    let [option, address] = &failures[..] else { panic!("{failures:?}") };
    assert!(option.contains("unexpected argument") && address.contains("cannot listen"), "{failures:?}");
}
