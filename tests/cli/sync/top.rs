//! Tests of `sync-peer top`.

use std::fs;

use serde_json::Value;

use super::{Folder, save};
use crate::common::{Process, run, signal, sync_peer};
use crate::pool::terminal::Terminal;

#[test]
fn top_subcommand_shows_peers_and_conflicts() {
    let folder = Folder::of(2);
    let (_first, mut second) = folder.start_two();
    save(&folder.dir(0), &[("a", "1")]);
    folder.agree_on(&[("a", "1")]);
    let terminal = Terminal::open(folder.home.path());
    // `sync-peer top` redraws only the lines that change, so the words can come in any order.
    let shows = |words: &[&str]| {
        let mut seen = String::new();
        for word in words {
            if !seen.contains(word) {
                seen += &terminal.wait_for(word);
            }
        }
    };
    terminal.send_keys("sync-peer top peer0\n");
    shows(&["notes", "Peers", "in sync", "Events", "changed", "q closes this view"]);
    second.stop();
    shows(&["not connected"]);
    save(&folder.dir(0), &[("b", "of the first")]);
    save(&folder.dir(1), &[("b", "of the second")]);
    let _second = folder.start(1, &[&_first]);
    shows(&["Needs attention", "b.sync-conflict-"]);
    terminal.send_keys("q");
    terminal.wait_for("ready> ");
    terminal.send_keys("echo $? and $(stty -a | grep -c -w -- -icanon)\n");
    terminal.wait_for("0 and 0");
    save(&folder.dir(1), &[("c", "1")]);
    folder.agree("it goes on", |tree| tree.contains_key("c"));
}

#[test]
fn top_subcommand_always_restores_terminal_on_exit() {
    let folder = Folder::of(1);
    let mut first = folder.start(0, &[]);
    let terminal = Terminal::open(folder.home.path());
    let pid = folder.home.path().join("pid");
    let ends = |code: u8, end: &mut dyn FnMut()| {
        terminal.send_keys("sh -c 'echo $$ > pid; exec sync-peer top peer0'; ");
        terminal.send_keys("echo \"code $?, raw $(stty -a | grep -c -w -- -icanon)\"\n");
        terminal.wait_for("\x1b[?1049h");
        terminal.wait_for("q closes this view");
        end();
        terminal.wait_for("\x1b[?1049l");
        terminal.wait_for(&format!("code {code}, raw 0"));
    };
    for key in ["\x1b", "\x03", "q"] {
        ends(0, &mut || terminal.send_keys(key));
    }
    ends(0, &mut || signal(fs::read_to_string(&pid).unwrap().trim().parse().unwrap(), "TERM"));
    ends(3, &mut || assert!(first.stop().success()));
}

#[test]
fn top_subcommand_fills_terminal_after_resize() {
    let folder = Folder::of(1);
    let _first = folder.start(0, &[]);
    let terminal = Terminal::open(folder.home.path());
    terminal.send_keys("NO_COLOR=1 sync-peer top peer0\n");
    terminal.wait_for("\x1b[24;1H");
    terminal.wait_for("q closes this view; sync-peer run continues");
    terminal.resize(12, 20);
    terminal.wait_for("\x1b[12;1H");
    let cut = terminal.wait_for("q closes this view;");
    assert!(!cut.contains("\x1b[13;1H"), "{cut:?}");
    terminal.send_keys("q");
    terminal.wait_for("ready> ");
}

#[test]
fn top_subcommand_prints_plain_lines_without_terminal() {
    let folder = Folder::of(2);
    let command = |json: bool| {
        let mut command = sync_peer();
        command.arg("top").arg(folder.dir(0)).args(json.then_some("--json"));
        command
    };
    run(command(false)).expect(3).expect_stderr(&["sync-peer run is not running for"]);
    let (mut first, _second) = folder.start_two();
    save(&folder.dir(0), &[("a", "1")]);
    folder.agree_on(&[("a", "1")]);
    let text = Process::start(command(false));
    let json = Process::start(command(true));
    text.out.line_with("changed here: a, 1 byte");
    assert_eq!(json.out.event("send")["path"], "a");
    save(&folder.dir(1), &[("b", "22")]);
    text.out.line_with("received b, 2 bytes");
    assert_eq!(json.out.event("receive")["bytes"], Value::from(2));
    first.stop();
    text.err.line_with("sync-peer run has stopped for");
}
