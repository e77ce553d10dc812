//! A peer with the portable implementation, beside one with Linux's.

use std::fs::{self, File};
use std::io::Write;
use std::process::Command;

use netbelt_os::SWITCH;

use super::{Folder, save, texts};
use crate::common::system::with_proc;
use crate::common::{ProcessResult, Server, inside, run, skip, sync_peer};

#[derive(Clone, Copy, Debug)]
enum System {
    Native,
    Portable,
    WithoutProc,
}

impl System {
    fn wrap(self, command: Command) -> Command {
        let mut command = match self {
            Self::Native | Self::Portable => with_proc(command),
            Self::WithoutProc => {
                let mut outer = Command::new("unshare");
                outer.args(["--mount", "sh", "-c", r#"mount -n -t tmpfs tmpfs /proc && exec "$@""#, "sh"]);
                inside(outer, &command)
            }
        };
        command.env(SWITCH, if matches!(self, Self::Portable) { "1" } else { "0" });
        command
    }

    fn start(self, folder: &Folder, peer: usize, to: &[&Server]) -> Server {
        Server::start(self.wrap(folder.command(peer, to, "run")))
    }

    /// Runs a subcommand in the directory of peer 1.
    #[track_caller]
    fn ask(self, folder: &Folder, what: &str, more: &[&str]) -> ProcessResult {
        let mut command = sync_peer();
        command.arg(what).arg(folder.dir(1)).args(more);
        run(self.wrap(command)).expect(0)
    }
}

/// The portable implementation looks for lsof in these places only.
fn has_lsof() -> bool {
    let has_lsof = ["/usr/sbin/lsof", "/usr/bin/lsof"].iter().any(|path| fs::exists(path).unwrap());
    if !has_lsof {
        skip("lsof");
    }
    has_lsof
}

fn other_systems() -> Vec<System> {
    if System::WithoutProc.wrap(Command::new("true")).output().is_ok_and(|output| output.status.success()) {
        return vec![System::Portable, System::WithoutProc];
    }
    skip("root on Linux, for the part without /proc");
    vec![System::Portable]
}

#[test]
fn implementations_synchronise_and_use_each_others_data_and_socket() {
    let home = tempfile::tempdir().unwrap();
    let deep = home.path().join("d".repeat(120));
    fs::create_dir(&deep).unwrap();
    for other in other_systems() {
        let folder = Folder::in_directory(2, &deep);
        let first = System::Native.start(&folder, 0, &[]);
        let turns = [("1", System::Native, other), ("2", other, System::Native), ("3", System::Native, other)];
        for (text, server, client) in turns {
            save(&folder.dir(0), &[("d/theirs", text)]);
            save(&folder.dir(1), &[("d/ours", &text.repeat(2))]);
            let mut second = server.start(&folder, 1, &[&first]);
            client.ask(&folder, "wait", &[]);
            folder.agree_on(&[("d/theirs", text), ("d/ours", &text.repeat(2))]);
            second.stop();
            client.ask(&folder, "verify", &[]);
        }
        assert_eq!(other.ask(&folder, "log", &["d/ours", "--json"]).stdout.lines().count(), 3);
        other.ask(&folder, "restore", &["d/theirs"]);
        assert_eq!(fs::read(folder.dir(1).join("d/theirs")).unwrap(), b"2");
    }
}

#[test]
fn writes_to_replaced_file_survive_clean_up_and_arrive_before_wait_ends() {
    for other in other_systems() {
        let folder = Folder::of(2);
        let mut text: String = (0..800_000).map(|number| format!("{number}\n")).collect();
        save(&folder.dir(0), &[("log", &text)]);
        let first = System::Native.start(&folder, 0, &[]);
        let mut command = folder.command(1, &[&first], "run");
        command.args(["--max-size", "1"]);
        let _second = Server::start(other.wrap(command));
        other.ask(&folder, "wait", &[]);
        let mut open = File::options().append(true).open(folder.dir(1).join("log")).unwrap();
        let theirs = text.clone() + "theirs";
        save(&folder.dir(0), &[("log", &theirs)]);
        other.ask(&folder, "wait", &[]);
        for late in ["late", "later"] {
            // The running process decides, whichever system the command sees.
            let gc = System::Native.ask(&folder, "gc", &["--keep", "0s"]);
            assert!(matches!(other, System::Portable) || gc.stderr.contains("add --force"), "{gc:?}");
            open.write_all(late.as_bytes()).unwrap();
            text += late;
            other.ask(&folder, "wait", &[]);
            let entries = fs::read_dir(folder.dir(0)).unwrap().flatten();
            let found: Vec<_> = entries.filter_map(|file| fs::read_to_string(file.path()).ok()).collect();
            assert!(found.len() == 2 && found.contains(&text) && found.contains(&theirs), "{other:?}, {late}");
        }
    }
}

#[test]
fn gc_needs_force_only_without_proc() {
    for other in other_systems() {
        if matches!(other, System::Portable) && !has_lsof() {
            continue;
        }
        let folder = Folder::of(2);
        let first = System::Native.start(&folder, 0, &[]);
        let mut second = other.start(&folder, 1, &[&first]);
        for text in ["old", "newer"] {
            save(&folder.dir(0), &[("file", text)]);
            other.ask(&folder, "wait", &[]);
        }
        second.stop();
        let plain = other.ask(&folder, "gc", &["--keep", "0s"]);
        let keeps = matches!(other, System::WithoutProc);
        assert_eq!([plain.stdout.contains("; 3 bytes"), plain.stderr.contains("add --force")], [keeps; 2], "{plain:?}");
        let forced = other.ask(&folder, "gc", &["--keep", "0s", "--force"]);
        assert!(forced.stdout.contains("; 0 bytes"), "{forced:?}");
    }
}

/// Zeros are the user's work after a kill, and a lost write after a reboot.
#[test]
fn kill_is_distinguished_from_reboot() {
    for other in other_systems() {
        let folder = Folder::of(2);
        let boot = folder.dir(1).join(".sync/boot");
        save(&folder.dir(0), &[("kill", "1"), ("reboot", "2")]);
        let first = System::Native.start(&folder, 0, &[]);
        let mut second = other.start(&folder, 1, &[&first]);
        other.ask(&folder, "wait", &[]);
        for (name, expected) in [("kill", r"\x00"), ("reboot", "2")] {
            second.process.kill();
            save(&folder.dir(1), &[(name, "\0")]);
            if name == "reboot" {
                fs::write(&boot, fs::read_to_string(&boot).unwrap().replace(char::is_numeric, "1")).unwrap();
            }
            second = other.start(&folder, 1, &[&first]);
            other.ask(&folder, "wait", &[]);
            assert_eq!(texts(&folder.agree("equal files", |_| true))[name], expected, "{other:?}");
        }
    }
}
