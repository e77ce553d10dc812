//! Tests of shell completions, man pages and `scripts/install.sh`.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use tempfile::TempDir;

use crate::common::{ProcessResult, program_dir, run, write_script};
use crate::pool::terminal::Terminal;

/// Returns the paths of all binaries of this build, one for each file in `src/bin`.
fn tools() -> Vec<PathBuf> {
    let sources = fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/src/bin")).unwrap();
    let names = sources.map(|source| source.unwrap().path().with_extension(""));
    names.map(|name| Path::new(env!("CARGO_BIN_EXE_netsim")).with_file_name(name.file_name().unwrap())).collect()
}

fn name(tool: &Path) -> &str {
    tool.file_name().unwrap().to_str().unwrap()
}

/// Generates the completions and man pages of a tool in a temporary directory.
fn generated(tool: &Path) -> TempDir {
    let share = tempfile::tempdir().unwrap();
    let mut command = Command::new(tool);
    command.arg("--generate").arg(share.path());
    run(command).expect(0);
    share
}

/// Returns the `--help` output of a tool or subcommand.
fn help(tool: &Path, subcommand: &[String]) -> String {
    let mut command = Command::new(tool);
    command.args(subcommand).arg("--help").env("COLUMNS", "1000");
    run(command).expect(0).stdout
}

/// Returns the subcommand path `call` and the paths of all subcommands below it. Finds them in the `--help` output.
fn calls(tool: &Path, call: Vec<String>) -> Vec<Vec<String>> {
    let help = help(tool, &call);
    let listed = help.split("Commands:\n").nth(1).unwrap_or_default();
    let listed = listed.lines().take_while(|line| !line.is_empty()).filter(|line| !line.starts_with("   "));
    let subcommands = listed.filter_map(|line| line.split_whitespace().next()).filter(|name| *name != "help");
    // The tools inside `netbelt` are tested under their own names.
    let subcommands = subcommands.filter(|name| netbelt::programs::ALL.iter().all(|(tool, _)| tool != name));
    let deeper = subcommands.flat_map(|name| calls(tool, [&call[..], &[name.to_owned()]].concat())).collect::<Vec<_>>();
    [vec![call], deeper].concat()
}

/// Returns the long options in a help text.
fn options(help: &str) -> Vec<&str> {
    // With another indentation, a line continues an example or a table.
    let lines = help.lines().filter(|line| line.starts_with("  -") || line.starts_with("      --"));
    lines.filter_map(|line| line.split([' ', ',', '=', '[', '.']).find(|word| word.starts_with("--"))).collect()
}

/// Bash script that completes its last argument, as the tab key would. It prints the options passed to `compopt` on the first line, and
/// then the completions. The script replaces `compopt`, because the real one works only in a shell with a terminal.
const COMPLETE: &str = r#"
    source "$1"; shift
    compopt() { options="$*"; }
    [[ $(complete -p "$1") =~ -F\ ([^ ]+) ]]
    COMP_WORDS=("$@"); COMP_CWORD=$(($# - 1))
    "${BASH_REMATCH[1]}" "$1" "${COMP_WORDS[COMP_CWORD]}" "${COMP_WORDS[COMP_CWORD - 1]}"
    printf '%s\n' "$options" "${COMPREPLY[@]}"
"#;

/// Runs bash completion on the last of `words`. Returns the options passed to `compopt`, followed by the completions.
fn completed(share: &Path, words: &[&str]) -> Vec<String> {
    let mut bash = Command::new("bash");
    bash.args(["--norc", "-c", COMPLETE, "bash"]).arg(share.join("bash-completion/completions").join(words[0]));
    bash.args(words).current_dir(share).env("HOSTFILE", share.join("hosts"));
    let result = run(bash).expect(0);
    assert_eq!(result.stderr, "", "{words:?}");
    result.stdout.lines().map(str::to_owned).collect()
}

/// Returns true if bash is installed.
fn has_bash() -> bool {
    let found = Command::new("bash").arg("--version").output().is_ok();
    if !found {
        crate::common::skip("bash");
    }
    found
}

#[test]
#[ignore = "slow"]
fn bash_completes_every_option_of_every_subcommand() {
    if !has_bash() {
        return;
    }
    for tool in tools() {
        let share = generated(&tool);
        for call in calls(&tool, Vec::new()) {
            let mut words = vec![name(&tool)];
            words.extend(call.iter().map(String::as_str));
            words.push("--");
            let offered = completed(share.path(), &words);
            let help = help(&tool, &call);
            let missing: Vec<_> =
                options(&help).into_iter().filter(|option| !offered.iter().any(|o| o == option)).collect();
            assert!(missing.is_empty(), "{words:?} lacks {missing:?} and has {offered:?}");
            assert!(offered.len() > 5, "{words:?} has {offered:?}");
        }
    }
}

#[test]
fn bash_completes_the_values_of_options() {
    if !has_bash() {
        return;
    }
    let values: &[(&[&str], &[&str])] = &[
        (&["tcp-echo", "serve", "--frame", ""], &["", "raw", "lines", "length"]),
        (&["raft-node", "--color", "a"], &["", "auto", "always"]),
        (&["bully-elect", "--rule", ""], &["", "highest", "lowest"]),
        (&["replica-node", "--rule", "v"], &["", "vote"]),
        (&["replica-node", "--replication", "s"], &["", "semi-sync", "sync"]),
        (&["netsim", "replica", "--rule", "l"], &["", "lowest"]),
        (&["worker-pool", "--halt", ""], &["", "never", "soon", "now"]),
        (&["netbelt", "raft-n"], &["", "raft-node"]),
        (&["netbelt", "tcp-echo", "serve", "--frame", "r"], &["", "raw"]),
        // File completion also offers directories, because the file may be inside one.
        (&["udp-listen", "--out", "no"], &["-o filenames", "notes", "notes.txt"]),
        (&["raft-node", "--data-dir", "no"], &["-o plusdirs"]),
        // No space is added after a host name, because a port follows.
        (&["tcp-echo", "serve", "--listen", "e"], &["-o nospace", "echo.example:"]),
        // Durations have no completions.
        (&["tcp-echo", "bench", "--duration", "1"], &["-o nospace", "1"]),
    ];
    let first = usize::from(!crate::common::has_bash_4("for compopt"));
    for (words, expected) in values {
        let tool = Path::new(env!("CARGO_BIN_EXE_netsim")).with_file_name(words[0]);
        let share = generated(&tool);
        fs::write(share.path().join("notes.txt"), "").unwrap();
        fs::create_dir(share.path().join("notes")).unwrap();
        fs::write(share.path().join("hosts"), "192.0.2.7 echo.example\n").unwrap();
        let mut offered = completed(share.path(), words);
        offered[1..].sort_unstable_by_key(|word| expected.iter().position(|expected| expected == word));
        assert_eq!(offered[first..], expected[first..], "{words:?}");
    }
}

#[test]
fn tab_key_completes_words_files_and_hosts() {
    if !has_bash() {
        return;
    }
    let dir = tempfile::tempdir().unwrap();
    fs::create_dir(dir.path().join("node-one.raft")).unwrap();
    fs::write(dir.path().join("notes.txt"), "").unwrap();
    fs::write(dir.path().join("hosts"), "192.0.2.7 echo.example\n").unwrap();
    let terminal = Terminal::open(dir.path());
    terminal.send_keys("HOSTFILE=$PWD/hosts\n");
    for tool in ["tcp-echo", "raft-node", "worker-pool"] {
        terminal.send_keys(&format!(
            "{tool} --generate share && . share/bash-completion/completions/{tool} && echo {tool} $?\n"
        ));
        terminal.wait_for(&format!("{tool} 0"));
    }
    for (typed, completed) in [
        ("tcp-echo serve --gr\t", "--greet "),
        ("tcp-echo serve --frame le\t", "length "),
        ("tcp-echo serve --frame=le\t", "length "),
        ("tcp-echo serve --listen ec\t7000", "echo.example:7000"),
        ("raft-node --data-dir no\t", "node-one.raft/"),
        ("raft-node --ready-file not\t", "notes.txt "),
        ("worker-pool -j 2 seq\t", "seq "),
    ] {
        terminal.send_keys(typed);
        terminal.wait_for(completed);
        terminal.send_keys("\x15"); // empties the line
    }
}

/// Replaces the roff escapes in a line of a man page with plain characters.
fn plain(line: &str) -> String {
    line.replace(r"\*(Aq", "'").replace(r"\-", "-").replace(r"\\", r"\")
}

#[test]
#[ignore = "slow"]
fn man_pages_keep_line_breaks_in_examples() {
    for tool in tools() {
        let share = generated(&tool);
        for call in calls(&tool, Vec::new()) {
            let page = [&[name(&tool).to_owned()], &call[..]].concat().join("-");
            let page = fs::read_to_string(share.path().join(format!("man/man1/{page}.1"))).unwrap();
            let help = help(&tool, &call);
            let examples =
                help.split("Examples:\n").nth(1).unwrap_or_default().split("\n\n").next().unwrap_or_default();
            let shown: Vec<_> = page.split(".nf\n").skip(1).flat_map(|part| part.split(".fi\n").next()).collect();
            let shown: Vec<_> = shown.iter().flat_map(|part| part.lines()).map(plain).collect();
            for line in examples.lines() {
                assert!(shown.iter().any(|shown| shown == line), "{line:?} is not a line of its own in:\n{page}");
            }
        }
    }
}

#[test]
fn man_pages_list_environment_variables() {
    for tool in tools() {
        let share = generated(&tool);
        let page = fs::read_to_string(share.path().join(format!("man/man1/{}.1", name(&tool)))).unwrap();
        let variables = page.split(".SH ENVIRONMENT\n").nth(1).unwrap_or_else(|| panic!("no variables in:\n{page}"));
        let help = help(&tool, &[]);
        let read = help.split("[env: ").skip(1).filter_map(|rest| rest.split(['=', ']']).next());
        for variable in read.chain(["RUST_LOG"]) {
            assert!(variables.contains(&format!("\\fB{variable}\\fR\n")), "no {variable} in:\n{variables}");
        }
    }
}

/// Runs `scripts/install.sh`, which installs the binaries from the directory `binaries`.
fn install(binaries: &Path, arguments: &[&str]) -> ProcessResult {
    let mut script = Command::new(concat!(env!("CARGO_MANIFEST_DIR"), "/scripts/install.sh"));
    script.args(arguments).env("NETBELT_BIN", binaries);
    run(script)
}

fn binaries() -> &'static Path {
    Path::new(env!("CARGO_BIN_EXE_netbelt")).parent().unwrap()
}

/// Lists all files and directories below `dir`, recursively.
fn tree(dir: &Path) -> BTreeSet<PathBuf> {
    let entries = fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path());
    entries
        .flat_map(|path| if path.is_dir() { tree(&path) } else { BTreeSet::new() }.into_iter().chain([path]))
        .collect()
}

#[test]
fn named_tools_are_installed_alone_and_uninstalled_together() {
    let prefix = program_dir();
    let option = format!("--prefix={}", prefix.path().display());
    let bin = prefix.path().join("bin");
    install(binaries(), &[&option, "raft-node"]).expect(2).expect_stderr(&["no separate build"]);
    for tool in ["tcp-echo", "udp-send"] {
        assert_eq!(install(binaries(), &[&option, tool]).expect(0).stderr, "");
    }
    install(binaries(), &[&option, "--uninstall", "udp-send"]).expect(2);
    assert_eq!(tree(&bin), [bin.join("tcp-echo"), bin.join("udp-send")].into());
    assert!(bin.join("tcp-echo").is_file() && prefix.path().join("share/man/man1/tcp-echo-serve.1").is_file());
    install(binaries(), &[&option, "--uninstall"]).expect(0);
    assert_eq!(tree(prefix.path()), BTreeSet::new());
}

#[test]
#[ignore = "slow"]
fn uninstall_removes_only_installed_files() {
    let home = program_dir();
    let prefix = home.path().join("my programs");
    fs::create_dir_all(prefix.join("share/man/man1")).unwrap();
    fs::create_dir_all(prefix.join("share/fish/vendor_completions.d")).unwrap();
    fs::write(prefix.join("share/man/man1/netsim-mine.1"), "").unwrap();
    let before = tree(&prefix);
    let option = format!("--prefix={}", prefix.display());
    for _ in 0..2 {
        install(binaries(), &[&option]).expect(0);
    }
    let mut installed = Command::new(prefix.join("bin/tcp-echo"));
    installed.arg("--version");
    run(installed).expect(0);
    for file in
        ["bash-completion/completions/raft-ctl", "zsh/site-functions/_raft-ctl", "man/man1/raft-ctl-members-add.1"]
    {
        assert!(prefix.join("share").join(file).is_file(), "{file}");
    }
    fs::write(prefix.join("bin/mine"), "").unwrap();
    install(Path::new("/nowhere"), &["--uninstall", &option]).expect(0);
    let left: Vec<_> = tree(&prefix).difference(&before).cloned().collect();
    assert_eq!(left, [prefix.join("bin"), prefix.join("bin/mine")]);
    assert!(before.is_subset(&tree(&prefix)), "nothing else is removed");
    install(Path::new("/nowhere"), &["--uninstall", &option]).expect(1).expect_stderr(&["found no installation"]);
}

#[test]
#[ignore = "slow"]
fn uninstall_removes_directory_that_installer_created() {
    let home = program_dir();
    let prefix = home.path().join("netbelt");
    let prefix = prefix.to_str().unwrap();
    install(binaries(), &["--units", "--prefix", prefix]).expect(0);
    install(binaries(), &["--prefix", prefix]).expect(0); // an update keeps the systemd units
    for unit in ["lib/systemd/system/raft-node.service", "share/systemd/user/sync-peer@.service"] {
        let unit = fs::read_to_string(Path::new(prefix).join(unit)).unwrap();
        assert!(unit.contains(&format!("\nExecStart=\"{prefix}/bin/")), "{unit}");
    }
    install(binaries(), &["--prefix", prefix, "--uninstall"]).expect(0);
    assert_eq!(tree(home.path()), BTreeSet::new());
}

#[test]
#[ignore = "slow"]
fn install_replaces_older_files_with_one_stripped_executable_and_links() {
    let prefix = program_dir();
    let bin = prefix.path().join("bin");
    fs::create_dir(&bin).unwrap();
    for tool in tools() {
        write_script(&bin.join(name(&tool)), "#!/bin/sh\necho 0.3.0\n");
    }
    let arguments = ["--prefix", prefix.path().to_str().unwrap()];
    install(binaries(), &arguments).expect(0).expect_stderr(&["bin/netsim, which this script did not install"]);
    assert_eq!(install(binaries(), &arguments).expect(0).stderr, "");
    for tool in tools() {
        let mut installed = Command::new(bin.join(name(&tool)));
        installed.arg("--version");
        assert_eq!(run(installed).expect(0).stdout, format!("{} {}\n", name(&tool), env!("CARGO_PKG_VERSION")));
    }
    let files: Vec<_> = tree(&bin).into_iter().filter(|path| !path.is_symlink()).collect();
    assert_eq!(files, [bin.join("netbelt")]);
    let size = |dir: &Path| fs::metadata(dir.join("netbelt")).unwrap().len();
    assert!(size(&bin) < size(binaries()), "the executable is not stripped");
}

#[test]
#[ignore = "slow"]
fn directory_with_name_of_tool_stops_install_before_any_change() {
    let prefix = program_dir();
    fs::create_dir_all(prefix.path().join("bin/netbelt")).unwrap();
    let before = tree(prefix.path());
    let refusal = install(binaries(), &["--prefix", prefix.path().to_str().unwrap()]);
    refusal.expect(1).expect_stderr(&["bin/netbelt is a directory"]);
    assert_eq!(tree(prefix.path()), before);
}

#[test]
fn failed_install_reports_cause() {
    let dir = program_dir();
    let file = dir.path().join("file");
    fs::write(&file, "").unwrap();
    let below = file.join("netbelt");
    let below = below.to_str().unwrap();
    install(dir.path(), &["--prefix", below]).expect(1).expect_stderr(&[below, "is not a directory"]);
    install(dir.path(), &["--prefix", dir.path().to_str().unwrap()]).expect(1).expect_stderr(&["is missing"]);
    install(dir.path(), &["--prefix"]).expect(2).expect_stderr(&["--prefix needs a directory"]);
    install(dir.path(), &["--prefix="]).expect(2).expect_stderr(&["--prefix needs a directory"]);
    install(dir.path(), &["--frob"]).expect(2).expect_stderr(&["--frob", "--help"]);
    assert_eq!(tree(dir.path()), BTreeSet::from([file]), "nothing is installed");
}

#[test]
fn installer_suggests_rustup_if_cargo_is_missing() {
    let dir = program_dir();
    std::os::unix::fs::symlink("/usr/bin/dirname", dir.path().join("dirname")).unwrap();
    let mut script = Command::new("/bin/sh");
    script
        .arg(concat!(env!("CARGO_MANIFEST_DIR"), "/scripts/install.sh"))
        .arg("--prefix")
        .arg(dir.path().join("netbelt"));
    script.env("PATH", dir.path()).env("HOME", dir.path()).env_remove("CARGO_HOME").env_remove("NETBELT_BIN");
    run(script).expect(1).expect_stderr(&["cargo is missing", "https://rustup.rs"]);
}
