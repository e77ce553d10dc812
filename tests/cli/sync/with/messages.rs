//! What a person reads, and the commands that the messages advise.

use super::*;
use crate::pool::terminal::Terminal;

impl Site {
    /// Lets a shell run the command in the last line of `message`, and returns that command.
    #[track_caller]
    fn follow(&self, message: &str) -> String {
        let advice = message.lines().last().unwrap().trim();
        self.shell(&format!("PATH=$PWD:$PWD/host/bin:$PATH; {advice}"));
        advice.to_owned()
    }
}

#[test]
fn restore_without_peer_names_a_command_that_undoes_the_change() {
    let site = Site::new();
    site.shell("mkdir -p notes/d; echo milk >'notes/-my list'; echo 1 >notes/d/a; echo 2 >notes/d/old");
    let once = "once notes --with ada@web:notes --copies never"; // with reflinks, a restore would need no peer
    site.run(once).expect(0);
    site.shell("echo mistake >'notes/-my list'; rm notes/d/old; mkdir notes/d/new");
    site.run(once).expect(0);
    site.shell("echo mistake >notes/d/a");
    for path in ["./-my list", "d"] {
        let advice = site.follow(&run(site.command(&["restore", "notes", path])).expect(1).stderr);
        assert!(advice.contains("--with ada@web:notes --at "), "{advice}");
    }
    assert_eq!(site.shell("cat 'notes/-my list' notes/d/a; test ! -e notes/d/old"), "milk 1");
}

#[test]
fn once_without_with_names_the_last_one_and_dials_nothing() {
    let site = Site::new();
    site.shell("mkdir notes");
    site.run("once notes --with ada@web:notes --remote-path bin/sync-peer").expect(0);
    site.shell("echo 1 >notes/a; rm sessions");
    let message = site.run("once notes --no-discovery").expect(2).stderr;
    assert!(!site.path("sessions").exists());
    assert_eq!(site.follow(&message), "sync-peer once notes --with ada@web:notes --remote-path bin/sync-peer");
    assert_eq!(site.files("host/notes"), "a");
}

#[test]
fn once_on_terminal_shows_changes_and_result_but_pipe_gets_the_log() {
    let site = Site::new();
    site.shell("mkdir notes usb; echo 1 >notes/a; echo 22 >usb/b");
    let terminal = Terminal::open(site.0.path());
    let show = |options: &str| {
        terminal.send_keys(&format!("env -u RUST_LOG sync-peer once notes {options}; echo code $?\n"));
        terminal.wait_for("code $?\r\n");
        let shown = terminal.wait_for("code 0").replace('\r', "");
        terminal.wait_for("ready> ");
        shown
    };
    let shown = show("--with usb");
    assert!(shown.contains("changed here: a, 2 bytes\n") && shown.contains("received b, 3 bytes"), "{shown}");
    assert!(shown.ends_with("in sync with usb: 1 sent, 1 received\ncode 0"), "{shown}");
    assert!(["INFO", "ready on", "folder", "up to date"].iter().all(|word| !shown.contains(word)), "{shown}");
    assert!(show("--with new").ends_with("in sync with new: 2 sent\ncode 0"));
    let piped = show("--with usb | cat");
    assert!(["INFO", "ready on usb", "up to date: 2 files"].iter().all(|word| piped.contains(word)), "{piped}");
}
