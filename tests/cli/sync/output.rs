//! Tests of the JSON output, messages and exit codes of the `sync-peer` commands.

use std::collections::BTreeSet;
use std::ffi::OsStr;
use std::fs::{self, File};
use std::os::unix::ffi::OsStrExt;
use std::process::Command;

use base64::Engine;
use base64::engine::general_purpose::STANDARD_NO_PAD as BASE64;
use serde_json::{Value, json};

use super::{Folder, save, sync};
use crate::common::system::has_linux_kernel;
use crate::common::{Process, Server, eventually, run, sync_peer};

/// Returns the path in a JSON object: `path_b64` decoded if it is present, otherwise `path`.
fn path_of(object: &Value) -> Vec<u8> {
    match &object["path_b64"] {
        Value::String(base64) => BASE64.decode(base64).unwrap(),
        _ => object["path"].as_str().unwrap_or_else(|| panic!("no path: {object}")).into(),
    }
}

/// If two processes have the same peer id, a third peer keeps replacing its connection to one of them with a connection to the other. The
/// logged warnings must explain the cause.
#[test]
fn peers_warn_if_two_processes_use_same_id() {
    let folder = Folder::of(2);
    let second = folder.start(1, &[]);
    let first = folder.start(0, &[&second]);
    let copy = folder.home.path().join("copy");
    assert!(Command::new("cp").arg("-r").arg(folder.dir(0)).arg(&copy).status().unwrap().success());
    let mut command = sync_peer();
    command.arg("run").arg(&copy).args(["--json", "--no-discovery", "--listen", "127.0.0.1:0"]);
    for peer in [&first, &second] {
        command.args(["--peer", &peer.addr.to_string()]);
    }
    let copy = Server::start(command);
    copy.process.err.line_with("one directory is a copy of the other");
    second.process.err.line_with("two running directories have this id");
    save(&folder.dir(1), &[("a", "1")]);
    second.process.out.event("send");
}

#[test]
fn json_output_preserves_exact_path_bytes() {
    if !has_linux_kernel("names that are not UTF-8") {
        return;
    }
    let folder = Folder::of(2);
    let a = folder.dir(0);
    let b = folder.dir(1);
    let dir = a.to_str().unwrap();
    let names = [&b"new\nline"[..], br"new\nline", b"bad\xff"];
    let all: BTreeSet<_> = names.iter().map(|name| name.to_vec()).collect();
    let path = |name: &[u8]| a.join(OsStr::from_bytes(name));
    let (first, second) = folder.start_two();
    for name in &names {
        fs::write(path(name), name).unwrap();
    }
    for (server, event) in [(&first, "send"), (&second, "receive")] {
        eventually(&format!("to {event} all"), || {
            let events = server.process.out.events();
            let paths: BTreeSet<_> = events.iter().filter(|one| one["event"] == event).map(path_of).collect();
            if paths == all { Ok(()) } else { Err(format!("{paths:?}")) }
        });
    }
    sync(&["wait", dir]).expect(0);
    let run_json = |words: &[&OsStr]| -> Vec<Value> {
        let mut command = sync_peer();
        command.args(words).arg("--json");
        let result = run(command);
        result.stdout.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
    };
    let listed = |words: &[&str]| -> BTreeSet<_> {
        let words: Vec<_> = words.iter().map(OsStr::new).collect();
        run_json(&words).iter().filter(|one| !one["path"].is_null()).map(path_of).collect()
    };
    assert_eq!(listed(&["ls", dir]), all);
    assert_eq!(listed(&["log", dir]), all);
    assert_eq!(listed(&["diff", dir, "2000-01-01T00:00:00Z"]), all);
    assert_eq!(listed(&["restore", dir, ".", "--at", "0s"]), all);
    for name in names {
        let why = run_json(&[OsStr::new("why"), a.as_os_str(), OsStr::from_bytes(name)]);
        assert_eq!(path_of(&why[0]), name);
    }

    // Check the paths of a renamed file, a skipped FIFO and a file that `verify` reports.
    fs::rename(path(b"bad\xff"), path(b"worse\xfe")).unwrap();
    crate::common::system::make_fifo(&path(b"pipe\xfd"));
    eventually("the FIFO to be named", || {
        let status = run_json(&["status", dir].map(OsStr::new)).remove(0);
        match status["skipped"].as_array().and_then(|skipped| skipped.first()) {
            Some(one) if path_of(one) == b"pipe\xfd" => Ok(()),
            _ => Err(status.to_string()),
        }
    });
    let text = sync(&["status", dir]).expect(0).stdout;
    assert!(text.contains(r"cannot synchronise pipe\xfd: "), "{text}");
    eventually("the other one to have the new name alone", || {
        let has = [&b"bad\xff"[..], b"worse\xfe"].map(|name| b.join(OsStr::from_bytes(name)).exists());
        if has == [false, true] { Ok(()) } else { Err(format!("{has:?}")) }
    });
    drop((first, second));
    fs::write(path(b"new\nline"), "other").unwrap();
    assert_eq!(listed(&["verify", dir]), BTreeSet::from([b"new\nline".to_vec()]));
}

#[test]
fn one_time_sync_reports_why_connection_failed() {
    let folder = Folder::of(2);
    sync(&["untrust", folder.dir(0).to_str().unwrap(), &folder.ids[1]]).expect(0);
    let mut first = folder.start(0, &[]);
    let once = || {
        let mut command = folder.command(1, &[], "once");
        command.args(["--timeout", "2s", "--peer", &first.addr.to_string()]);
        command
    };
    let refused = once();
    let unreachable_peer = once();
    run(refused).expect(5).expect_stderr(&[
        "no peer was reached",
        "the peer rejected the connection",
        "sync-peer trust",
    ]);
    first.stop();
    let alone = run(unreachable_peer).expect(3);
    assert!(!alone.stderr.contains("up to date"), "{alone:?}");
    alone.expect_stderr(&["no peer was reached", &format!("{}: cannot connect", first.addr)]);
}

#[test]
fn untrust_subcommand_disconnects_peer_immediately() {
    let folder = Folder::of(2);
    let a = folder.dir(0);
    let b = folder.dir(1);
    let (first, second) = folder.start_two();
    save(&a, &[("a", "1")]);
    folder.agree_on(&[("a", "1")]);
    sync(&["trust", a.to_str().unwrap(), &folder.ids[1], "--read-only"]).expect(0);
    save(&b, &[("b", "1")]);
    first.process.out.event("refused");
    sync(&["untrust", a.to_str().unwrap(), &folder.ids[1]]).expect(0);
    save(&a, &[("secret", "1")]);
    second.process.err.line_with("the peer rejected the connection");
    assert!(!b.join("secret").exists() && !a.join("b").exists());
}

#[test]
fn damaged_file_can_be_repaired_as_documented() {
    let folder = Folder::of(2);
    let a = folder.dir(0);
    save(&a, &[("file", "whole"), ("other", "1")]);
    let (mut first, second) = folder.start_two();
    folder.agree_on(&[("file", "whole"), ("other", "1")]);
    first.stop();
    let time = fs::metadata(a.join("file")).unwrap().modified().unwrap();
    fs::write(a.join("file"), "whale").unwrap();
    File::options().write(true).open(a.join("file")).unwrap().set_modified(time).unwrap();
    let dir = a.to_str().unwrap();
    let verified = sync(&["verify", dir])
        .expect(1)
        .expect_stderr(&["docs/sync-peer.md#repair-damaged-files before you start sync-peer run"]);
    assert!(verified.stdout.contains("file: it has another content") && verified.stdout.contains("may be damaged"));
    fs::rename(a.join("file"), folder.home.path().join("damaged")).unwrap();
    let _first = folder.start(0, &[&second]);
    sync(&["wait", dir]).expect(0);
    sync(&["restore", dir, "file"]).expect(0);
    folder.agree_on(&[("file", "whole"), ("other", "1")]);
    let log = sync(&["log", dir, "file", "--json"]).expect(0).stdout;
    assert_eq!(log.lines().count(), 3, "saved, deleted, and restored: {log}");
}

#[test]
fn status_command_counts_changes_made_while_peer_is_stopped() {
    let folder = Folder::of(2);
    let a = folder.dir(0);
    save(&a, &[("a", "1"), ("b", "22"), ("c", "333")]);
    {
        let _servers = folder.start_two();
        folder.agree("both have all", |tree| tree.len() == 3);
    }
    let left = || {
        let status = sync(&["status", a.to_str().unwrap(), "--json"]).expect(0).stdout;
        serde_json::from_str::<Value>(&status).unwrap()["left"].clone()
    };
    assert_eq!(left(), json!({ "files": 0, "bytes": 0 }));
    fs::remove_file(a.join("b")).unwrap();
    fs::write(a.join("c"), "3").unwrap();
    assert_eq!(left(), json!({ "files": 2, "bytes": 5 }));
    let text = sync(&["status", a.to_str().unwrap()]).expect(0).stdout;
    assert!(text.contains("different from the log: 2 files, 5 bytes"), "{text}");
}

#[test]
fn status_command_shows_whether_sync_is_complete() {
    let folder = Folder::of(1);
    save(&folder.dir(0), &[("a", "1")]);
    let dir = folder.dir(0);
    let settled = || {
        let status = sync(&["status", dir.to_str().unwrap(), "--json"]).expect(0).stdout;
        serde_json::from_str::<Value>(&status).unwrap()["settled"].clone()
    };
    assert_eq!(settled(), Value::Null, "nobody works on it, so nobody knows");
    let _first = folder.start(0, &[]);
    eventually("all is done", || if settled() == true { Ok(()) } else { Err("not yet") });
}

#[test]
fn long_list_of_changes_is_summarised() {
    let folder = Folder::of(1);
    for file in 0..1000 {
        fs::write(folder.dir(0).join(file.to_string()), "").unwrap();
    }
    let mut command = sync_peer();
    command.arg("run").arg(folder.dir(0)).args(["--listen", "127.0.0.1:0", "--no-discovery"]);
    let alone = Process::start(command);
    alone.err.line_with("changed here: 0, 0 bytes");
    alone.err.line_with("up to date: 1000 files; not listed above: 900 changes");
}

#[test]
fn peer_id_cannot_be_changed_while_sync_is_running() {
    let folder = Folder::of(1);
    let dir = folder.dir(0);
    let dir = dir.to_str().unwrap();
    let mut first = folder.start(0, &[]);
    sync(&["init", "--new-id", dir]).expect(6).expect_stderr(&["another sync-peer process uses", "stop it first"]);
    assert_eq!(sync(&["id", dir]).expect(0).stdout.trim(), folder.ids[0]);
    first.stop();
    assert_ne!(sync(&["init", "--new-id", dir]).expect(0).stdout.trim(), folder.ids[0]);
}

#[test]
fn damaged_event_log_can_be_repaired_as_documented() {
    let mut folder = Folder::of(2);
    let a = folder.dir(0);
    let b = folder.dir(1);
    save(&a, &[("a", "1")]);
    let (first, mut second) = folder.start_two();
    folder.agree_on(&[("a", "1")]);
    second.stop();
    let log = b.join(".sync/events.jsonl");
    let text = fs::read_to_string(&log).unwrap();
    fs::write(&log, text.replacen("\"seq\":", "\"sEq\":", 1)).unwrap();
    let result = run(folder.command(1, &[&first], "run")).expect(6);
    assert!(!result.stdout.contains("\"ready\""), "{}", result.stdout);
    result.expect_stderr(&[
        "is damaged",
        "Your files are unchanged",
        "folder 'notes'",
        "docs/sync-peer.md#repair-a-damaged-log",
    ]);

    save(&b, &[("b", "2")]);
    fs::rename(b.join(".sync"), folder.home.path().join("old")).unwrap();
    folder.ids[1] = sync(&["init", b.to_str().unwrap(), "--folder", "notes"]).expect(0).stdout.trim().to_owned();
    sync(&["trust", a.to_str().unwrap(), &folder.ids[1]]).expect(0);
    sync(&["trust", b.to_str().unwrap(), &folder.ids[0]]).expect(0);
    let _second = folder.start(1, &[&first]);
    folder.agree_on(&[("a", "1"), ("b", "2")]);
}

#[test]
fn wait_command_fails_if_no_peer_is_connected() {
    let folder = Folder::of(2);
    let _first = folder.start(0, &[]);
    let result = sync(&["wait", folder.dir(0).to_str().unwrap(), "--reachable", "--timeout", "2s"]);
    result.expect(3).expect_stderr(&["no peer is connected to"]);
}

/// Each peer must log a warning that shows how to correct the folder name. Running the command in that warning must fix the mismatch.
#[test]
fn peers_warn_if_their_folder_names_differ() {
    let folder = Folder::of(2);
    let b = folder.dir(1);
    let name = |name: &str| sync(&["init", b.to_str().unwrap(), "--folder", name]).expect(0).stdout;
    assert_eq!(name("other").trim(), folder.ids[1], "it is the same device");
    let first = folder.start(0, &[]);
    let mut second = folder.start(1, &[&first]);
    second.process.err.line_with("sync-peer init DIR --folder NAME");
    first.process.err.line_with("sync-peer init DIR --folder NAME");
    second.stop();
    name("notes");
    save(&b, &[("a", "1")]);
    let _second = folder.start(1, &[&first]);
    folder.agree_on(&[("a", "1")]);
}
