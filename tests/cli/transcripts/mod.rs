//! Runs the shell transcripts in the documentation and compares their output with the pages. Each page runs in its own network and PID
//! namespaces, so that its ports are free and it cannot kill the nodes of other tests.

mod clusters;
mod everyday;
mod operation;
mod pool;
#[cfg(feature = "nats")]
mod queue;

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::fs;
use std::ops::Range;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use regex::{Captures, Regex};

use crate::common::WAIT_TIMEOUT;

/// A documentation page, and the extra setup that its transcript needs.
#[derive(Default)]
struct Page {
    path: &'static str,
    /// Regular expressions for output that differs between test runs on this page only. [`VARIES`] has the patterns for all pages.
    varies: &'static [&'static str],
    /// Shell commands that run before the first command of the page.
    before: &'static str,
    /// Shell commands that the documentation omits, for example to wait for a server. In each pair `(suffix, commands)`, the commands run
    /// after every documented command that ends with `suffix`. If this list is not empty, the real output may have extra lines.
    after: &'static [(&'static str, &'static str)],
}

/// Shell code that runs before the commands of each documentation page. It sets up an isolated network and defines helper functions.
const PRELUDE: &str = r#"
ip link set lo up
ip link add eth0 type veth peer name eth1 && ip address add 192.168.1.1/24 dev eth0 && ip link set eth0 up && ip link set eth1 up
set -m
ready=0
echo silent >.curlrc
export CURL_HOME="$PWD"
# Waits until one more server has said that it is ready.
is_ready() {
    ready=$((ready + 1))
    until [ "$(grep -c 'ready on\|Server is ready\|"event":"ready"' "$OUT")" -ge "$ready" ]; do sleep .1; done
}
quietly() { "$@" >/dev/null 2>&1; }
says() { "${@:2}" 2>&1 | tr '\n' ' ' | grep -q "$1"; }
# Ends what runs in the background here, and forgets what it knew.
anew() { kill -9 $(jobs -p) && wait; rm -rf n?.raft; } 2>/dev/null
"#;

#[derive(Debug)]
struct Step {
    command: String,
    shown: Vec<String>,
}

fn steps(page: &str) -> Vec<Step> {
    let mut steps: Vec<Step> = Vec::new();
    let mut is_transcript = false;
    for line in page.lines() {
        let Some(line) = line.strip_prefix("    ").map(str::trim_start) else {
            is_transcript &= line.is_empty();
            continue;
        };
        match line.strip_prefix("$ ") {
            Some(command) => {
                is_transcript = true;
                steps.push(Step { command: command.to_owned(), shown: Vec::new() });
            }
            None => {
                steps
                    .last_mut()
                    .filter(|_| is_transcript)
                    .into_iter()
                    .for_each(|step| step.shown.push(line.to_owned()));
            }
        }
    }
    steps
}

/// Patterns for output that varies between runs. Their capture groups are masked, and all other text must match the documentation.
const VARIES: &[&str] = &[
    // These patterns match random IDs, timestamps, process IDs, ephemeral ports, and the node that wins the first election.
    r"\b([0-9a-f]{64}|[0-9a-f]{40}|[0-9a-f]{16})\b",
    r"([0-9]{4}-[0-9]{2}-[0-9]{2}T[0-9:.]+Z)",
    r#""pid":([0-9]+)|process ([0-9]+)"#,
    r"[0-9\]]:([3-6][0-9]{4})\b",
    r"-cluster, leader n([0-9])",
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
    let printed: BTreeSet<_> = printed.lines().map(|line| without_time(&normalise(line, varies))).collect();
    let shown = steps.iter().filter(|step| !is_left_out(&step.command));
    let shown: BTreeSet<_> = shown.flat_map(|step| expected_lines(step, varies, &printed)).collect();
    let missing = shown.difference(&printed).filter(|line| *line != "...").cloned().collect();
    let more = if shown.contains("...") { Vec::new() } else { printed.difference(&shown).cloned().collect() };
    (missing, more)
}

/// Builds a shell script from the commands on a documentation page. Adds waits where a command depends on an earlier one.
fn script(page: &Page, steps: &[Step], dir: &Path) -> String {
    let mut script = PRELUDE.to_owned() + page.before;
    let mut ends_by_itself = false;
    for Step { command, shown } in steps {
        if let Some(file) = command.strip_prefix("cat ") {
            fs::write(dir.join(file), shown.join("\n") + "\n").unwrap(); // create the file that the documentation shows with `cat`
        }
        if is_left_out(command) {
            continue;
        }
        let in_background = command.ends_with('&');
        if in_background && ends_by_itself {
            script += "wait $server\n";
        }
        // Replace `%1` with the server's PID, because a non-interactive shell may number its jobs differently.
        writeln!(script, "{}", command.replace("%1", "$server")).unwrap();
        if in_background {
            let is_client = ["curl ", "raft-ctl "].iter().any(|client| command.starts_with(client));
            script += if is_client { "" } else { "server=$!\nis_ready\n" };
            ends_by_itself = command.contains("--count");
        }
        if command == "kill %1" {
            script += "wait $server\n";
        }
        for (_, unseen) in page.after.iter().filter(|(end, _)| command.ends_with(end)) {
            script += &format!("{unseen}\n");
        }
    }
    script + "kill $(jobs -p) 2>/dev/null; wait\n"
}

/// Returns true if the test skips this documented command. Such a command needs a manual action while it runs, or has its own test.
fn is_left_out(command: &str) -> bool {
    command.contains("meanwhile") || command == "./scripts/raft-disaster.sh"
}

#[track_caller]
fn runs_as_written(page: &Page) {
    let container = ["--net", "--pid", "--fork", "--mount-proc"];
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
    let dir = tempfile::tempdir().unwrap();
    for name in ["docs", "scripts"] {
        symlink(root.join(name), dir.path().join(name)).unwrap();
    }
    let steps = steps(&text);
    assert!(steps.len() >= 2, "{steps:?}");
    let script = script(page, &steps, dir.path());
    fs::write(dir.path().join("transcript.sh"), &script).unwrap();
    let out = dir.path().join("transcript.out");
    let output = fs::File::create(&out).unwrap();
    let tools = Path::new(env!("CARGO_BIN_EXE_netsim")).parent().unwrap();
    let mut command = Command::new("timeout");
    command.args(["-k", "1", &(4 * WAIT_TIMEOUT).as_secs().to_string(), "unshare"]).args(container);
    command.args(["bash", "transcript.sh"]).current_dir(dir.path()).stdin(Stdio::null());
    command.env("PATH", format!("{}:{}", tools.display(), std::env::var("PATH").unwrap())).env("OUT", &out);
    command.env("NETBELT_BIN", tools).env("XDG_STATE_HOME", dir.path()).env("XDG_DATA_HOME", dir.path());
    command.env_remove("RAFT_NODES").env_remove("DHT_BOOTSTRAP");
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
    if page.before.is_empty() && page.after.is_empty() {
        assert!(more.is_empty(), "{} does not show: {more:#?}", page.path);
    }
}

#[test]
fn wrong_number_in_documented_output_is_detected() {
    let page = steps("    $ netsim raft --seeds 0..200\n    3022 leaders in 0.9 s\n");
    let differences = |printed| differences(&page, printed, &compile_patterns(&[]));
    assert_eq!(differences("3022 leaders in 1.4 s\n"), (vec![], vec![]));
    let (shown, printed) = ("3022 leaders in # s".to_owned(), "2229 leaders in # s".to_owned());
    assert_eq!(differences("2229 leaders in 0.9 s\n"), (vec![shown], vec![printed]));
}

#[test]
#[ignore = "slow"]
fn readme_matches_real_output() {
    runs_as_written(&Page { path: "README.md", varies: &["^killed n([0-9])"], ..Page::default() });
}
