//! Tests of the tutorials, their pictures, and the scripts that run demo clusters.

use std::fs;
use std::net::TcpListener;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use crate::common::cluster::reserve_port;
use crate::common::system::command_lines;
use crate::common::{ProcessResult, WAIT_TIMEOUT, netsim, run};

fn root() -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR"))
}

fn tools() -> PathBuf {
    Path::new(env!("CARGO_BIN_EXE_netsim")).parent().unwrap().to_owned()
}

/// Returns a shell command that runs in `dir`, with the tools in `PATH`. `RAFT_PORT` selects free ports, so tests can run concurrently.
fn shell(dir: &Path) -> Command {
    let mut command = Command::new("sh");
    let path = std::env::var("PATH").unwrap_or_default();
    command.current_dir(dir).stdin(Stdio::null());
    command.env("PATH", format!("{}:{path}", tools().display())).env("NETBELT_BIN", tools());
    command.env("RAFT_PORT", free_ports().to_string());
    crate::common::children::adopt(command)
}

/// Returns the first of three consecutive reserved ports.
pub(crate) fn free_ports() -> u16 {
    let mut firsts = std::iter::repeat_with(reserve_port);
    firsts.find(|first| (1..3).all(|offset| reserve_port() == first + offset)).expect("the search is endless")
}

/// Creates a temporary directory that mirrors the project root, so that the tutorial's commands do not write into the project.
fn temp_project_root() -> tempfile::TempDir {
    let dir = tempfile::tempdir().unwrap();
    for name in ["docs", "scripts", "README.md"] {
        symlink(root().join(name), dir.path().join(name)).unwrap();
    }
    dir
}

/// Returns each command in a documentation page, with the output that the page shows for it.
fn transcript(page: &str) -> Vec<(String, String)> {
    let mut commands: Vec<(String, String)> = Vec::new();
    for line in page.lines() {
        match line.strip_prefix("    ") {
            Some(text) if text.starts_with("$ ") => commands.push((text[2..].to_owned(), String::new())),
            Some(text) => {
                if let Some((_, printed)) = commands.last_mut() {
                    *printed += &format!("{text}\n");
                }
            }
            None => {}
        }
    }
    commands
}

/// Replaces numbers with `#` and collapses whitespace, because the leader, the ports and the column widths vary between runs.
fn normalise(text: &str) -> String {
    let number = regex::Regex::new("[0-9]+").unwrap();
    text.split_whitespace().map(|word| number.replace_all(word, "#")).collect::<Vec<_>>().join(" ")
}

#[test]
fn raft_tutorial_commands_print_documented_output() {
    let place = temp_project_root();
    let page = fs::read_to_string(root().join("docs/raft-in-five-minutes.md")).unwrap();
    let commands = transcript(&page);
    assert!(commands.len() >= 10, "{commands:?}");
    let mut lines = "set -e\ntrap '[ ! -e .raft-cluster ] || netbelt cluster down' EXIT\n".to_owned();
    for (command, _) in &commands {
        if command == "raft-ctl status" {
            // A busy machine lengthens the timeouts.
            lines += "until raft-ctl status | grep -q candidate; do sleep .1; done\n";
        }
        // The page shows the hint that `up` prints to stderr.
        let redirection = if command.contains("cluster up") { " 2>&1" } else { "" };
        lines += &format!("{command}{redirection}\nprintf '\\036'\n");
    }
    let mut command = shell(place.path());
    command.args(["-c", &lines]);
    let mut command = assert_cmd::Command::from_std(command);
    let output = command.timeout(4 * WAIT_TIMEOUT).output().unwrap();
    let stdout = String::from_utf8_lossy(&output.stdout);
    let stderr = String::from_utf8_lossy(&output.stderr);
    let printed: Vec<_> = stdout.split('\u{1e}').collect();
    assert!(output.status.success(), "after {printed:#?}:\n{stderr}");
    assert_eq!(printed.len(), commands.len() + 1, "{printed:#?}");
    for ((command, documented), printed) in commands.iter().zip(&printed) {
        if command == "raft-ctl status" {
            // The cut reaches one node after the other. If the leader dials in between, its health names the refusal.
            let refusal = "refused by n#: n# ignores n#, as POST /cut asked";
            // The order of the rows depends on which nodes have led.
            let rows: Vec<_> = printed.lines().map(|row| normalise(row).replace(refusal, "no leader")).collect();
            for row in documented.lines().filter(|row| *row != "...") {
                assert!(rows.contains(&normalise(row)), "no row like {row:?} in\n{printed}");
            }
        } else {
            assert_eq!(normalise(printed), normalise(documented), "{command} printed\n{printed}");
        }
    }
    let drawn = place.path().join("election.svg");
    let shown = root().join("docs/pictures/raft-election.svg");
    assert!(fs::read(drawn).unwrap() == fs::read(shown).unwrap(), "the last command draws the first picture");
    let readme = fs::read_to_string(root().join("README.md")).unwrap();
    let top: Vec<_> = readme.lines().take(30).collect();
    assert!(top.iter().any(|line| line.contains("docs/raft-in-five-minutes.md")), "{top:#?}");
}

#[test]
fn tutorial_pictures_match_their_scripts_and_are_linked() {
    let docs = root().join("docs");
    let names = |dir: &Path| fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().file_name().into_string().unwrap());
    for (protocol, expected_pictures) in [("raft", 4), ("bully", 5)] {
        let place = tempfile::tempdir().unwrap();
        let scripts: Vec<_> = names(&docs.join("pictures"))
            .filter(|name| name.starts_with(protocol))
            .map(|name| name.replace(".svg", ".netsim"))
            .collect();
        for dir in ["scripts/generate", "docs/scenarios", "docs/pictures"] {
            fs::create_dir_all(place.path().join(dir)).unwrap();
        }
        for file in
            scripts.iter().map(|name| format!("docs/scenarios/{name}")).chain(["scripts/generate/draw.sh".to_owned()])
        {
            fs::copy(root().join(&file), place.path().join(&file)).unwrap();
        }
        let mut command = shell(place.path());
        command.arg("scripts/generate/draw.sh").args(&scripts);
        run(command).expect(0);
        let page = fs::read_to_string(docs.join(format!("{protocol}-in-five-minutes.md"))).unwrap();
        let drawn = place.path().join("docs/pictures");
        let pictures: Vec<_> = names(&drawn).collect();
        assert_eq!(pictures.len(), expected_pictures, "{pictures:?}");
        for name in pictures {
            let is_current =
                fs::read(drawn.join(&name)).unwrap() == fs::read(docs.join("pictures").join(&name)).unwrap();
            assert!(is_current, "docs/pictures/{name} is stale: run scripts/generate/draw.sh");
            assert!(page.contains(&format!("](pictures/{name})")), "the tutorial does not link to {name}");
        }
    }
}

#[test]
fn tutorials_are_short_enough_for_five_minutes() {
    for protocol in ["raft", "bully", "dht"] {
        let page = fs::read_to_string(root().join(format!("docs/{protocol}-in-five-minutes.md"))).unwrap();
        let words = page.split_whitespace().count();
        assert!(words <= 950, "the tutorial on {protocol} has {words} words");
    }
}

#[test]
#[ignore = "slow"]
fn examples_in_netsim_help_produce_pictures() {
    let place = tempfile::tempdir().unwrap();
    let mut seen = 0;
    for arguments in [&["--help"][..], &["raft", "--help"], &["draw", "--help"]] {
        let mut command = netsim();
        command.args(arguments);
        let help = run(command).expect(0).stdout.replace("|\n", "|");
        for line in help.lines().map(str::trim).filter(|line| line.contains("raft --seed ") && line.contains('|')) {
            let mut command = shell(place.path());
            command.args(["-c", line]);
            run(command).expect(0);
            let file = place.path().join(line.rsplit("> ").next().unwrap());
            let svg = fs::read_to_string(&file).unwrap();
            for part in ["leader, t", ">crash<", "votes it has", "most happens here"] {
                assert!(svg.contains(part), "{line}: no {part:?}");
            }
            let arrows = svg.matches("clip-path=").count();
            assert!((10..=150).contains(&arrows), "{line}: {arrows} arrows");
            seen += 1;
        }
    }
    assert_eq!(seen, 3);
}

/// Runs `raft-cluster.sh` with its directory below `dir`.
fn cluster(dir: &Path, port: u16, arguments: &[&str]) -> ProcessResult {
    let mut command = shell(dir);
    command.arg(root().join("scripts/raft-cluster.sh")).args(arguments);
    command.env("RAFT_DIR", dir.join("new/deep")).env("RAFT_PORT", port.to_string());
    run(command)
}

/// Stops a cluster on drop, even if the test fails.
struct StopOnDrop<'a>(&'a Path, u16);

impl Drop for StopOnDrop<'_> {
    fn drop(&mut self) {
        cluster(self.0, self.1, &["down"]); // fails harmlessly if no cluster is running
    }
}

/// Returns the command lines of all `raft-node` processes that have `dir` in their arguments.
fn processes_in(dir: &Path) -> Vec<String> {
    let lines = command_lines().into_iter().map(|(_, line)| line);
    lines.filter(|line| line.contains("raft-node") && line.contains(dir.to_str().unwrap())).collect()
}

#[test]
fn failed_cluster_start_leaves_no_files_or_processes() {
    let dir = tempfile::tempdir().unwrap();
    let port = free_ports();
    let _taken = TcpListener::bind(("127.0.0.1", port + 2)).unwrap();
    cluster(dir.path(), port, &["up", "3"]).expect(1).expect_stderr(&["n3 did not start", &(port + 2).to_string()]);
    assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 0, "the directories it made are gone");
    assert_eq!(processes_in(dir.path()), [] as [&str; 0]);
    cluster(dir.path(), port, &["up", "many"]).expect(1).expect_stderr(&["'many' is no number of nodes"]);
    assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 0);
}

#[test]
fn failed_cluster_restart_stops_nodes_and_keeps_data() {
    let dir = tempfile::tempdir().unwrap();
    let port = free_ports();
    let _stopped = StopOnDrop(dir.path(), port);
    cluster(dir.path(), port, &["up", "3"]).expect(0);
    cluster(dir.path(), port, &["down"]).expect(0);
    let _taken = TcpListener::bind(("127.0.0.1", port + 2)).unwrap();
    cluster(dir.path(), port, &["up"]).expect(1).expect_stderr(&["n3 did not start"]);
    assert_eq!(processes_in(dir.path()), [] as [&str; 0]);
    for node in ["n1", "n2", "n3"] {
        assert!(dir.path().join("new/deep").join(node).is_dir(), "the data of {node} is there");
    }
}

#[test]
fn log_messages_distinguish_pre_vote_from_election() {
    let dir = tempfile::tempdir().unwrap();
    let port = free_ports();
    let _stopped = StopOnDrop(dir.path(), port);
    cluster(dir.path(), port, &["up", "2"]).expect(0);
    let log = |node| fs::read_to_string(dir.path().join(format!("new/deep/{node}.log"))).unwrap();
    let logs = log("n1") + &log("n2");
    let pre_vote_at = logs.find("asks for pre-votes, still in term 0");
    let candidate_at = logs.find("candidate in term 1");
    assert!(pre_vote_at.is_some() && candidate_at.is_some(), "{logs}");
    assert!(!logs.contains("candidate in term 0"), "{logs}");
}

#[test]
#[ignore = "slow"]
fn chaos_script_reports_write_counts_per_cluster() {
    if ["curl", "jq"].iter().any(|tool| Command::new(tool).arg("--version").output().is_err()) {
        return crate::common::skip("curl and jq");
    }
    let mut command = shell(&root());

    command.arg("scripts/chaos.sh").args(["raft", "lowest async"]).env("ROUNDS", "2").env("SEED", "1");
    let result = run(command).expect(0);
    let row = |name: &str| {
        let line = result.stdout.lines().find(|line| line.starts_with(name) && !line.contains(':')).unwrap_or_default();
        line[name.len()..].split_whitespace().map(str::to_owned).collect::<Vec<_>>()
    };
    let raft = row("raft ");
    let replica = row("lowest async");
    assert!(raft[0] != "0" && raft[0] == raft[1] && raft[2] == "0", "{}", result.stdout);
    assert!(replica[0] != "0" && replica[2] == replica[3], "{}", result.stdout);
}
