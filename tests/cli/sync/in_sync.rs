//! "In sync" is true, also for open and unwatched files, and the guard lets git and builds pass.

use std::fs::{self, File};
use std::io::Write;
use std::os::unix::fs::PermissionsExt;
use std::process::Command;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread;
use std::time::Duration;

use super::{Folder, save, sync, tree};
use crate::common::children::adopt;
use crate::common::mount::Mount;
use crate::common::{Server, eventually, run, skip};

/// Waits until the status of `peer` says "in sync", and returns the status. Unlike `wait`, this forces no scan.
fn status_in_sync(folder: &Folder, peer: usize) -> String {
    eventually("in sync", || {
        let status = sync(&["status", folder.dir(peer).to_str().unwrap()]).expect(0).stdout;
        if status.ends_with(": in sync\n") { Ok(status) } else { Err(status) }
    })
}

#[test]
fn writes_to_open_file_arrive_without_scan() {
    let folder = Folder::of(2);
    let _peers = folder.start_two();
    let mut log = File::create(folder.dir(0).join("log")).unwrap();
    for expected in ["1", "11", "111"] {
        log.write_all(b"1").unwrap();
        folder.agree_on(&[("log", expected)]);
    }
}

#[test]
#[ignore = "slow"]
fn unwatched_directories_are_polled_and_named() {
    let folder = Folder::of(2);
    let a = folder.dir(0);
    for number in 0..100 {
        save(&a, &[(&format!("{number}/a"), "old")]);
    }
    // A user namespace has its own limit.
    let limited = |command: &Command| {
        let mut limited = Command::new("unshare");
        limited.args(["-Ur", "sh", "-c", r#"echo 50 >/proc/sys/user/max_inotify_watches && exec "$@""#, "sh"]);
        limited.arg(command.get_program()).args(command.get_args());
        limited
    };
    if !limited(&Command::new("true")).status().is_ok_and(|status| status.success()) {
        return skip("user namespaces");
    }
    let first = Server::start(limited(&folder.command(0, &[], "run")));
    let mut second = folder.start(1, &[&first]);
    assert!(status_in_sync(&folder, 0).contains("not watched, but scanned at intervals"));
    let change_all = |text: &str| {
        for number in 0..100 {
            save(&a, &[(&format!("{number}/a"), text)]);
        }
    };
    change_all("polled");
    folder.agree("the poll", |tree| tree.values().filter(|is| is.ends_with("polled")).count() == 100);
    // Each round starts while the peers still finish the last one, so they can reach "in sync" in the middle of a `status`.
    for round in 0..4 {
        let text = "for the status of the peer".repeat(2 * round + 1);
        change_all(&text);
        status_in_sync(&folder, 1);
        assert_eq!(tree(&folder.dir(1)), tree(&a), "round {round}");
        change_all(&text.repeat(2)[1..]);
        sync(&["status", folder.dir(1).to_str().unwrap()]).expect(0);
    }
    second.stop();
    change_all("for once");
    run(folder.command(1, &[&first], "once")).expect(0);
    assert_eq!(tree(&folder.dir(1)), tree(&a));
}

#[test]
fn disk_without_modes_publishes_none() {
    let folder = Folder::of(2);
    let Some(mount) = Mount::exfat(&folder.home.path().join("disk")) else { return };
    folder.move_to(1, &mount);
    let a = folder.dir(0);
    let b = folder.dir(1);
    save(&a, &[("d/edited", "1"), ("d/renamed", "2"), ("d/equal", "3")]);
    save(&b, &[("d/equal", "3")]);
    for (path, mode) in [("d", 0o700), ("d/edited", 0o600), ("d/renamed", 0o750), ("d/equal", 0o600)] {
        fs::set_permissions(a.join(path), fs::Permissions::from_mode(mode)).unwrap();
    }
    let _peers = folder.start_two();
    sync(&["wait", a.to_str().unwrap()]).expect(0);
    save(&b, &[("d/edited", "longer"), ("e/new", "4")]);
    fs::rename(b.join("d/renamed"), b.join("d/moved")).unwrap();
    sync(&["wait", a.to_str().unwrap()]).expect(0);
    let mode = |path| fs::metadata(a.join(path)).unwrap().permissions().mode() & 0o777;
    assert_eq!(fs::read(a.join("d/edited")).unwrap(), b"longer");
    assert_eq!(
        ["d", "d/edited", "d/moved", "d/equal", "e", "e/new"].map(mode),
        [0o700, 0o600, 0o750, 0o600, 0o755, 0o644]
    );
}

/// For a long run of this test, set `NETBELT_ROUNDS=200`.
#[test]
#[ignore = "slow"]
fn branch_switches_and_builds_need_no_confirmation() {
    let folder = Folder::in_memory(2);
    let a = folder.dir(0);
    let shell = |script: &str| {
        let git = "git() { command git -c user.name=x -c user.email=x@example.org -c gc.auto=0 \"$@\"; }";
        assert!(
            adopt(Command::new("sh"))
                .current_dir(&a)
                .args(["-ec", &format!("{git}\n{script}")])
                .status()
                .unwrap()
                .success()
        );
    };
    if Command::new("git").arg("--version").output().is_err() {
        return skip("git");
    }
    for number in 0..100 {
        save(&a, &[(&format!("src/{number}.c"), &format!("code {number}"))]);
    }
    shell("git init -q -b 0; git add .; git commit -qm0; git checkout -qb 1; git mv src lib");
    shell("for file in lib/[1-7]*; do echo more >>$file; done; git commit -qam1");
    let (first, second) = folder.start_two();
    for round in 0..std::env::var("NETBELT_ROUNDS").map_or(6, |text| text.parse().unwrap()) {
        shell(&format!("git checkout -q {}; rm -rf target", round % 2));
        if round % 3 == 0 {
            sync(&["wait", a.to_str().unwrap(), "--timeout", "170s"]).expect(0);
        }
        for number in 0..400 {
            save(&a, &[(&format!("target/{number}.o"), &format!("object {number} {}", round % 4))]);
        }
        sync(&["wait", a.to_str().unwrap(), "--timeout", "170s"]).expect(0);
        assert!(tree(&folder.dir(1)) == tree(&a), "the directories differ after round {round}");
    }
    assert!([first, second].iter().flat_map(|peer| peer.process.out.events()).all(|event| event["event"] != "doubt"));
}

#[test]
fn emptied_directory_is_not_held_if_guard_is_off() {
    let folder = Folder::of(2);
    for file in 0..12 {
        save(&folder.dir(0), &[(&format!("d/{file}"), "text")]);
    }
    let mut command = folder.command(0, &[], "run");
    command.arg("--no-delete-guard");
    let first = Server::start(command);
    let _second = folder.start(1, &[&first]);
    folder.agree("both have all", |tree| tree.len() == 13);
    fs::remove_dir_all(folder.dir(0).join("d")).unwrap();
    folder.agree_on(&[]);
}

#[test]
fn wait_once_and_restore_end_while_logs_are_written() {
    let folder = Folder::of(2);
    let a = folder.dir(0);
    let b = folder.dir(1);
    let dir = a.to_str().unwrap();
    save(&a, &[("access.log", "start"), ("error.log", "start"), ("source", "old")]);
    let (first, mut second) = folder.start_two();
    sync(&["wait", dir]).expect(0);
    // The logs are written until `_stop` is dropped, also by a panic.
    let (_stop, stopped) = mpsc::channel::<()>();
    let mut logs = ["access.log", "error.log"].map(|name| File::options().append(true).open(a.join(name)).unwrap());
    let mut write = move || {
        for log in &mut logs {
            log.write_all(b"line\n").unwrap();
        }
    };
    write();
    thread::spawn(move || {
        while stopped.recv_timeout(Duration::from_millis(50)) == Err(RecvTimeoutError::Timeout) {
            write();
        }
    });
    eventually("status to name the log", || {
        let status = sync(&["status", dir]).expect(0).stdout;
        if status.contains("\nwaiting for error.log: a program is writing it") { Ok(()) } else { Err(status) }
    });
    let check = |text: &str, command: &dyn Fn()| {
        save(&a, &[("source", text)]);
        let log = fs::read(a.join("error.log")).unwrap();
        command();
        assert_eq!(fs::read_to_string(b.join("source")).unwrap(), text);
        assert!(fs::read(b.join("error.log")).unwrap().starts_with(&log));
    };
    check("for wait", &|| drop(sync(&["wait", dir]).expect(0)));
    sync(&["restore", dir, "source"]).expect(0);
    second.stop();
    check("for once", &|| drop(run(folder.command(1, &[&first], "once")).expect(0)));
}
