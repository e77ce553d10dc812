//! Runs the shell transcripts in the documentation and compares their output with the pages. Each page runs in its own network and PID
//! namespaces, so that its ports are free and it cannot kill the nodes of other tests.
//!
//! A page must work as typed. Its test can wait, but has no way to act: a missing step belongs on the page.

mod clusters;
mod everyday;
mod operation;
mod pool;
#[cfg(feature = "nats")]
mod queue;
mod script;

use std::collections::BTreeSet;
use std::fs;
use std::ops::Range;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use regex::{Captures, Regex};

use self::script::{Pace, Step, Until, script, steps};
use crate::common::{WAIT_TIMEOUT, program_dir};

/// A documentation page, and the waits that its transcript needs.
#[derive(Default)]
struct Page {
    path: &'static str,
    /// Regular expressions for output that differs between test runs on this page only. [`VARIES`] has the patterns for all pages.
    varies: &'static [&'static str],
    /// The end of a command, and a condition to wait for after that command.
    waits: &'static [(&'static str, Until)],
}

/// Sets up the machine, which is the same for all pages. Without a terminal, curl would print its progress.
const MACHINE: &str = "
ip link set lo up
ip link add eth0 type veth peer name eth1 && ip address add 192.168.1.1/24 dev eth0 && ip link set eth0 up && ip link set eth1 up
{ mkdir -p /run/netns && mount -t tmpfs tmpfs /run/netns; } 2>/dev/null
echo silent >.curlrc
";

/// Patterns for output that varies between runs. Their capture groups are masked, and all other text must match the documentation.
const VARIES: &[&str] = &[
    // These patterns match random IDs, timestamps, process IDs, ephemeral ports, and the node that wins the first election.
    r"\b([0-9a-f]{64}|[0-9a-f]{40}|[0-9a-f]{16})\b",
    r"([0-9]{4}-[0-9]{2}-[0-9]{2}T[0-9:.]+Z)",
    r#""pid":([0-9]+)|process ([0-9]+)"#,
    r"[0-9\]]:([3-6][0-9]{4})\b",
    r"(?:-cluster, leader|^killed) n([0-9])",
    // Durations and rates measured with the real clock. The virtual times of netsim are deterministic and are not masked.
    r#""(?:seconds|ms|lagMs|rtt_us)":([0-9.]+)"#,
    r"(?:p50|p90|p99|p999|max|pause|rtt|jitter) ([0-9.]+ [mun]?s)\b",
    r"(?:, |in )([0-9.]+) s\b",
    r"([0-9.]+(?: [MG]B)?)(?: messages)?/s\b",
    r": ([0-9.]+) hours a second, ([0-9]+) times real time, ([0-9]+) at a time",
];

/// Compiles the regular expressions in `varies` and in [`VARIES`].
fn compile_patterns(varies: &[&str]) -> Vec<Regex> {
    varies.iter().chain(VARIES).map(|place| Regex::new(&format!("(?-u){place}")).unwrap()).collect()
}

/// Normalises a line: replaces the varying parts with `#`, removes histogram bars and collapses whitespace.
fn normalise(line: &str, varies: &[Regex]) -> String {
    let line = line.replace(|c| matches!(c, '█'..='▏'), "");
    let mut shape = line.split_whitespace().collect::<Vec<_>>().join(" ");
    for place in varies {
        let found: Vec<_> = place.captures_iter(&shape).flat_map(|found| groups(&found)).collect();
        for group in found.into_iter().rev() {
            shape.replace_range(group, "#");
        }
    }
    shape
}

/// Returns the byte ranges of the capture groups that matched.
fn groups(found: &Captures<'_>) -> Vec<Range<usize>> {
    found.iter().skip(1).flatten().map(|group| group.range()).collect()
}

/// Returns the documented output of one command, as normalised lines. The documentation may wrap a long line. Adjacent documented lines are
/// therefore joined if the joined line occurs in `printed`, which is the real output.
fn expected_lines(step: &Step, varies: &[Regex], printed: &BTreeSet<String>) -> Vec<String> {
    let mut shapes = Vec::new();
    let mut lines = step.shown.as_slice();
    while !lines.is_empty() {
        let joined = |end: usize| (end, normalise(&lines[..end].join(" "), varies));
        let whole = (1..=lines.len()).map(joined).find(|(_, whole)| printed.contains(whole));
        let (end, shape) = whole.unwrap_or_else(|| joined(1));
        shapes.push(shape);
        lines = &lines[end..];
    }
    shapes
}

/// Compares the documented and the real output. Returns the missing lines and the unexpected lines. No line counts as unexpected if the
/// documentation contains a `...` line.
fn differences(steps: &[Step], printed: &str, varies: &[Regex]) -> (Vec<String>, Vec<String>) {
    // A real log line has a timestamp before its level (such as `INFO`). Remove the timestamp, because the documentation omits it.
    let is_logged = |line: &&str| line.starts_with(char::is_uppercase);
    let without_time = |line: &str| line.strip_prefix("# ").filter(is_logged).unwrap_or(line).to_owned();
    let lines = printed.lines().filter(|line| !line.is_empty());
    let printed: BTreeSet<_> = lines.map(|line| without_time(&normalise(line, varies))).collect();
    let shown: BTreeSet<_> = steps.iter().flat_map(|step| expected_lines(step, varies, &printed)).collect();
    let missing = shown.difference(&printed).filter(|line| *line != "...").cloned().collect();
    let more = if shown.contains("...") { Vec::new() } else { printed.difference(&shown).cloned().collect() };
    (missing, more)
}

#[track_caller]
fn runs_as_written(page: &Page) {
    runs_at(Pace::Typed(page.waits), page);
}

#[track_caller]
fn runs_at(pace: Pace<'_>, page: &Page) {
    let container = ["--net", "--pid", "--kill-child", "--mount-proc"];
    let root = PathBuf::from(env!("CARGO_MANIFEST_DIR"));
    let text = fs::read_to_string(root.join(page.path)).unwrap();
    let works = |command: &mut Command| command.output().is_ok_and(|output| output.status.success());
    let wanted =
        ["ip", "curl", "jq", "zstd"].iter().filter(|tool| **tool == "ip" || text.contains(&format!("{tool} ")));
    let mut missing: Vec<_> = wanted.filter(|tool| !works(Command::new(tool).arg("-V"))).collect();
    let network = "ip link set lo up && ip link add eth0 type veth peer name eth1";
    if !works(Command::new("unshare").args(container).args(["sh", "-c", network])) {
        missing.push(&"root");
    }
    if !missing.is_empty() {
        return crate::common::skip(missing.into_iter().copied().collect::<Vec<_>>().join(", "));
    }
    let dir = program_dir();
    if text.split_whitespace().collect::<Vec<_>>().join(" ").contains("In a checkout") {
        for name in ["docs", "schemas", "scripts"] {
            symlink(root.join(name), dir.path().join(name)).unwrap();
        }
    }
    let steps = steps(&text);
    assert!(steps.len() >= 2, "{steps:?}");
    let script = MACHINE.to_owned() + &script(&steps, pace);
    fs::write(dir.path().join("transcript.sh"), &script).unwrap();
    let out = dir.path().join("transcript.out");
    let output = fs::File::create(&out).unwrap();
    let tools = Path::new(env!("CARGO_BIN_EXE_netsim")).parent().unwrap();
    let mut command = Command::new("timeout");
    command.args(["-k", "1", &(4 * WAIT_TIMEOUT).as_secs().to_string(), "unshare"]).args(container);
    command.args(["bash", "transcript.sh"]).current_dir(dir.path()).stdin(Stdio::null());
    command.env_clear().envs(std::env::vars_os().filter(|(name, _)| name == netbelt_os::SWITCH));
    command.env("PATH", format!("{}:{}", tools.display(), std::env::var("PATH").unwrap())).env("OUT", &out);
    command.env("NETBELT_BIN", tools).env("HOME", dir.path()).env("WAIT_SECONDS", WAIT_TIMEOUT.as_secs().to_string());
    command.stdout(output.try_clone().unwrap()).stderr(output);
    let exit_status = command.status().unwrap();
    let printed = fs::read_to_string(&out).unwrap();
    assert!(
        exit_status.success(),
        "{exit_status}: the transcript of {} did not come to its end:\n{script}\n{printed}",
        page.path
    );

    let (missing, more) = differences(&steps, &printed, &compile_patterns(page.varies));
    assert!(missing.is_empty(), "{} shows what nobody printed: {missing:#?}\nprinted: {printed}", page.path);
    assert!(more.is_empty(), "{} does not show: {more:#?}", page.path);
}

#[test]
fn wrong_number_in_documented_output_is_detected() {
    let page = steps("    $ netsim raft --seeds 0..200\n    3022 leaders in 0.9 s\n");
    let differences = |printed| differences(&page, printed, &compile_patterns(&[]));
    assert_eq!(differences("3022 leaders in 1.4 s\n"), (vec![], vec![]));
    let shown = "3022 leaders in # s".to_owned();
    let printed = "2229 leaders in # s".to_owned();
    assert_eq!(differences("2229 leaders in 0.9 s\n"), (vec![shown], vec![printed]));
}

#[test]
#[ignore = "slow"]
fn readme_matches_real_output() {
    runs_at(
        Pace::Pasted,
        &Page { path: "README.md", varies: &["^connected to [0-9.:]+ in ([0-9.]+ [mu]s)$"], waits: &[] },
    );
}
