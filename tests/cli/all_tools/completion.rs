//! Tests that Tab completes paths in bash, zsh and fish.

use std::fs;
use std::process::Command;

use tempfile::TempDir;

use crate::common::{executable, has, run};
use crate::pool::terminal::Terminal;

/// Tab is pressed at the `|`, and must add the rest.
const LINES: [&str; 19] = [
    "sync-peer once . --with bac|kup",
    "sync-peer once . --with=bac|kup",
    "sync-peer checkout . bac|kup",
    "sync-peer restore . pho|to.json",
    "sync-peer blame pho|to.json",
    "raft-ctl txn pho|to.json",
    "raft-ctl keygen --client pho|to.json",
    "raft-ctl lock name -- cat pho|to.json",
    "bully-elect --id 1 -- cat pho|to.json",
    "dht-put name @pho|to.json",
    "tcp-echo send unix:pho|to.json",
    "tcp-echo serve --listen unix:pho|to.json",
    "tcp-echo probe localhost:1 -- cat pho|to.json",
    "worker-pool --results bac|kup",
    "worker-pool ./bac|kup",
    "worker-pool cat pho|to.json",
    "worker-pool -k gzip -9 ::: ba|ckup",
    "worker-pool submit nats://host/queue ::: pho|to.json",
    "worker-pool demo --job-t|ime",
];

/// Returns a directory with the files of `LINES`, and the completions in `share`.
fn prepared() -> TempDir {
    let dir = tempfile::tempdir().unwrap();
    fs::create_dir(dir.path().join("backup")).unwrap();
    fs::write(dir.path().join("photo.json"), "").unwrap();
    let mut tools = LINES.map(|line| line.split(' ').next().unwrap()).to_vec();
    tools.dedup();
    for tool in tools {
        let mut command = Command::new(executable(tool));
        command.arg("--generate").arg(dir.path().join("share"));
        run(command).expect(0);
    }
    dir
}

/// Types `LINES` into an interactive shell, after the commands `setup`.
fn assert_completes(setup: &str) {
    let dir = prepared();
    let terminal = Terminal::open(dir.path());
    let enter = |keys: &str| {
        terminal.send_keys(&format!("{keys}\x01printf '<%s>' entered; \n"));
        terminal.wait_for("<entered>");
        terminal.wait_for("ready> ");
    };
    enter(setup);
    let is_incomplete = |line: &&str| {
        // Ctrl-A moves to the start of the line.
        enter(&format!("{}\t\x01>typed echo ", line.split('|').next().unwrap()));
        !fs::read_to_string(dir.path().join("typed")).unwrap().starts_with(&line.replace('|', ""))
    };
    assert_eq!(LINES.into_iter().filter(is_incomplete).collect::<Vec<_>>(), [""; 0]);
}

#[test]
fn bash_completes_paths() {
    assert_completes("for file in share/bash-completion/completions/*; do . $file; done");
}

#[test]
fn zsh_completes_paths() {
    if has(&["zsh"]) {
        let setup =
            r#"PS1="ready> "; bindkey -e; fpath=($PWD/share/zsh/* $fpath); autoload -U compinit; compinit -u -D"#;
        assert_completes(&format!("echo '{setup}' >.zshrc; ZDOTDIR=$PWD exec zsh -d -i"));
    }
}

#[test]
fn fish_completes_paths() {
    if !has(&["fish"]) {
        return;
    }
    let dir = prepared();
    let script = "for file in share/fish/*/*; source $file; end; for line in $argv; echo (complete -C $line); end";
    let mut fish = Command::new("fish");
    fish.args(["--no-config", "-c", script]).args(LINES.map(|line| line.split('|').next().unwrap()));
    fish.current_dir(dir.path()).env("HOME", dir.path());
    let offers = run(fish).expect(0).stdout;
    assert_eq!(offers.lines().count(), LINES.len(), "{offers}");
    let lacks_word = |(line, offer): &(&str, &str)| !offer.contains(&line.rsplit(' ').next().unwrap().replace('|', ""));
    assert_eq!(LINES.into_iter().zip(offers.lines()).filter(lacks_word).collect::<Vec<_>>(), []);
}
