//! Tests of `sync-peer` with real processes and real directories.

mod commands;
mod control;
mod copies;
mod disks;
mod editors;
mod full_disk;
mod history;
mod hostile;
mod ignoring;
mod in_sync;
mod kills;
mod logs;
mod multiple_directories;
mod names;
mod output;
mod pairing;
mod peer_names;
mod portable;
mod restarts;
mod roaming;
mod special_files;
mod top;
mod transfers;
mod with;

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::{MetadataExt, PermissionsExt, symlink};
use std::path::{Path, PathBuf};
use std::process::Command;

use tempfile::TempDir;

use crate::common::children::usable_memory;
use crate::common::net::Net;
use crate::common::system::{has_ipv6, has_linux};
use crate::common::{ProcessResult, Server, eventually, run, sync_peer};

/// A synchronised folder, with one directory per peer. All peers trust each other.
struct Folder {
    home: TempDir,
    ids: Vec<String>,
}

fn sync(arguments: &[&str]) -> ProcessResult {
    let mut command = sync_peer();
    command.args(arguments);
    run(command)
}

impl Folder {
    #[track_caller]
    fn of(count: usize) -> Self {
        Self::in_directory(count, &std::env::temp_dir())
    }

    /// Creates the directories in memory if there is room, because some disks are slow to remove many files.
    #[track_caller]
    fn in_memory(count: usize) -> Self {
        usable_memory().map_or_else(|| Self::of(count), |memory| Self::in_directory(count, memory))
    }

    #[track_caller]
    fn in_directory(count: usize, place: &Path) -> Self {
        let mut folder = Self { home: tempfile::tempdir_in(place).unwrap(), ids: Vec::new() };
        for peer in 0..count {
            let result = sync(&["init", folder.dir(peer).to_str().unwrap(), "--folder", "notes"]).expect(0);
            folder.ids.push(result.stdout.trim().to_owned());
        }
        for peer in 0..count {
            for id in folder.ids.iter().filter(|id| **id != folder.ids[peer]) {
                sync(&["trust", folder.dir(peer).to_str().unwrap(), id]).expect(0);
            }
        }
        folder
    }

    fn dir(&self, peer: usize) -> PathBuf {
        self.home.path().join(format!("peer{peer}"))
    }

    fn command(&self, peer: usize, to: &[&Server], what: &str) -> Command {
        let mut command = sync_peer();
        command.arg(what).arg(self.dir(peer)).args(["--listen", "127.0.0.1:0", "--no-discovery", "--json"]);
        for server in to {
            command.args(["--peer", &server.addr.to_string()]);
        }
        command
    }

    fn start(&self, peer: usize, to: &[&Server]) -> Server {
        Server::start(self.command(peer, to, "run"))
    }

    /// Starts peers 0 and 1 and connects them.
    fn start_two(&self) -> (Server, Server) {
        let first = self.start(0, &[]);
        let second = self.start(1, &[&first]);
        (first, second)
    }

    /// Waits until every directory contains exactly `files`, given as pairs of path and content.
    #[track_caller]
    fn agree_on(&self, files: &[(&str, &str)]) {
        let files: BTreeMap<_, _> = files.iter().map(|(path, text)| ((*path).to_owned(), (*text).to_owned())).collect();
        self.agree(&format!("all to have {files:?}"), |tree| texts(tree) == files);
    }

    /// Waits until all directories have the same contents and `predicate` accepts these contents. Returns the contents.
    #[track_caller]
    fn agree(&self, what: &str, predicate: impl Fn(&BTreeMap<String, String>) -> bool) -> BTreeMap<String, String> {
        eventually(what, || {
            let trees: Vec<_> = (0..self.ids.len()).map(|peer| tree(&self.dir(peer))).collect();
            let same = trees.windows(2).all(|pair| pair[0] == pair[1]);
            if same && predicate(&trees[0]) { Ok(trees[0].clone()) } else { Err(format!("{trees:#?}")) }
        })
    }
}

/// Returns false, and reports a skip, where only `gc --force` removes old versions, because open files cannot be listed.
fn can_remove_old_versions() -> bool {
    netbelt_os::folder::can_find_writers() || has_linux("a list of open files")
}

/// Runs `change` while `peer` is stopped, so that the peer cannot see a part of it.
fn at_once(peer: &Server, change: impl FnOnce()) {
    peer.process.signal("STOP");
    change();
    peer.process.signal("CONT");
}

/// Returns the content of each regular file in `tree`, by path.
fn texts(tree: &BTreeMap<String, String>) -> BTreeMap<String, String> {
    let text = |(path, is): (&String, &String)| Some((path.clone(), is.splitn(3, ' ').nth(2)?.to_owned()));
    tree.iter().filter_map(text).collect()
}

/// Writes `files` under `root`, creating parent directories as needed.
fn save(root: &Path, files: &[(&str, &str)]) {
    for (path, text) in files {
        let path = root.join(path);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    }
}

/// Returns every path under `root` except `.sync`, with its permissions, modification time and content.
fn tree(root: &Path) -> BTreeMap<String, String> {
    let mut tree = BTreeMap::new();
    let mut open = vec![root.to_owned()];
    while let Some(directory) = open.pop() {
        for entry in
            fs::read_dir(&directory).into_iter().flatten().flatten().filter(|entry| entry.file_name() != ".sync")
        {
            let path = entry.path();
            let Ok(stat) = path.symlink_metadata() else { continue }; // deleted since it was listed
            let text = if stat.is_symlink() {
                format!("-> {}", fs::read_link(&path).unwrap_or_default().display())
            } else if stat.is_dir() {
                open.push(path.clone());
                format!("{:o}", stat.mode())
            } else {
                let text = fs::read(&path).unwrap_or_default();
                let text = if text.len() > 100 {
                    format!("{} bytes, {}", text.len(), crc32c::crc32c(&text))
                } else {
                    text.escape_ascii().to_string()
                };
                format!("{:o} {} {text}", stat.mode(), stat.mtime())
            };
            tree.insert(
                path.strip_prefix(root).unwrap().as_os_str().as_encoded_bytes().escape_ascii().to_string(),
                text,
            );
        }
    }
    tree
}

#[test]
fn all_file_types_are_synced_with_their_metadata() {
    let folder = Folder::of(2);
    let a = folder.dir(0);
    fs::create_dir_all(a.join("d/empty")).unwrap();
    fs::write(a.join("d/program"), "#!/bin/sh\n").unwrap();
    fs::set_permissions(a.join("d/program"), fs::Permissions::from_mode(0o755)).unwrap();
    fs::write(a.join("nothing"), "").unwrap();
    fs::write(a.join("new\nline"), "x").unwrap();
    fs::write(a.join(std::ffi::OsStr::new("ä")), "y").unwrap();
    symlink("../elsewhere", a.join("d/link")).unwrap();
    let large: Vec<u8> = (0..3_000_000_u32).flat_map(u32::to_le_bytes).collect();
    fs::write(a.join("large"), &large).unwrap();
    let first = folder.start(0, &[]);
    let _second = folder.start(1, &[&first]);
    folder.agree("both have all of it", |tree| tree.len() == 8);
    // Change one byte of a large file, and rename a directory.
    let mut large = large;
    large[5_000_000] ^= 1;
    fs::write(folder.dir(1).join("large"), &large).unwrap();
    fs::rename(a.join("d"), a.join("e")).unwrap();
    let all = folder.agree("both have the change and the new name", |tree| {
        tree.contains_key("e/program") && !tree.contains_key("d")
    });
    assert_eq!(fs::read(a.join("large")).unwrap(), large, "{all:?}");
}

#[test]
fn both_versions_are_kept_after_conflicting_edits() {
    let folder = Folder::of(2);
    fs::write(folder.dir(0).join("a.txt"), "old").unwrap();
    {
        let first = folder.start(0, &[]);
        let _second = folder.start(1, &[&first]);
        folder.agree("both have it", |tree| tree.len() == 1);
    }
    fs::write(folder.dir(0).join("a.txt"), "zero").unwrap();
    fs::write(folder.dir(1).join("a.txt"), "one").unwrap();
    let first = folder.start(0, &[]);
    let _second = folder.start(1, &[&first]);
    let all = folder.agree("both have both", |tree| tree.len() == 2);
    let texts: Vec<_> = all.values().map(|text| text.rsplit(' ').next().unwrap()).collect();
    assert!(texts.contains(&"zero") && texts.contains(&"one"), "{all:?}");
    let listed = sync(&["conflicts", folder.dir(0).to_str().unwrap()]).expect(0).stdout;
    assert!(listed.starts_with("a.sync-conflict-") && listed.trim_end().ends_with("\ta.txt"), "{listed}");
}

#[test]
fn peers_find_each_other_without_configured_addresses() {
    let Some(net) = Net::of(2, &[]) else { return };
    check_discovery(&net);
}

#[test]
fn peers_find_each_other_on_ipv6_only_network() {
    if !has_ipv6() {
        return;
    }
    let Some(net) = Net::of(2, &[]) else { return };
    for machine in 1..=2 {
        let mut flush = Command::new("ip");
        flush.args(["-4", "address", "flush", "dev", "eth0"]);
        assert!(net.on(machine, &flush).status().unwrap().success());
    }
    check_discovery(&net);
}

/// A copied directory has the same peer id as the original, so the two cannot synchronise. Both processes must log this reason.
#[test]
fn peer_warns_if_another_peer_has_same_id() {
    let Some(net) = Net::of(1, &[]) else { return };
    let folder = Folder::of(1);
    let copy = folder.dir(1);
    assert!(Command::new("cp").arg("-a").args([folder.dir(0), copy.clone()]).status().unwrap().success());
    let mut started = [0, 1].map(|peer| {
        let mut command = sync_peer();
        command.arg("run").arg(folder.dir(peer)).arg("--json");
        Server::start(net.on(1, &command))
    });
    for one in &mut started {
        one.process.err.line_with("has the same id as");
    }
}

/// Checks that three peers on two hosts discover each other and synchronise without any configured address.
#[track_caller]
fn check_discovery(net: &Net) {
    let folder = Folder::of(3);
    let start = |peer: usize, machine: u8| {
        let mut command = sync_peer();
        command.arg("run").arg(folder.dir(peer)).arg("--json");
        Server::start(net.on(machine, &command))
    };
    let _peers = [start(0, 1), start(1, 1), start(2, 2)];
    save(&folder.dir(0), &[("a", "0")]);
    save(&folder.dir(1), &[("b", "1")]);
    save(&folder.dir(2), &[("c", "2")]);
    folder.agree_on(&[("a", "0"), ("b", "1"), ("c", "2")]);
}

#[test]
fn no_file_is_lost_if_peer_is_killed_during_sync() {
    let folder = Folder::of(2);
    let first = folder.start(0, &[]);
    for round in 0..20 {
        let mut second = folder.start(1, &[&first]);
        for file in 0..20 {
            fs::write(folder.dir(file % 2).join(format!("{file}")), format!("{file} in round {round}")).unwrap();
        }
        // Kill the peer after a varying number of events, so that it is interrupted while reading, requesting or writing.
        eventually("it has begun", || {
            if second.process.out.events().len() > round % 8 { Ok(()) } else { Err("it says nothing") }
        });
        second.process.kill();
    }
    fs::write(folder.dir(0).join("last"), "last").unwrap();
    let _second = folder.start(1, &[&first]);
    let all = folder.agree("both have the same", |tree| tree.contains_key("last"));
    for file in 0..20 {
        let text = format!("{file} in round 19").escape_default().to_string();
        assert!(all.values().any(|content| content.ends_with(&text)), "{text} is gone: {all:#?}");
    }
}

#[test]
fn exit_code_shows_whether_one_time_sync_succeeded() {
    let folder = Folder::of(2);
    fs::write(folder.dir(0).join("a"), "text").unwrap();
    let first = folder.start(0, &[]);
    run(folder.command(1, &[&first], "once")).expect(0);
    assert_eq!(fs::read_to_string(folder.dir(1).join("a")).unwrap(), "text");
    assert!(Command::new("mkfifo").arg(folder.dir(1).join("pipe")).status().unwrap().success());
    run(folder.command(1, &[&first], "once")).expect(0);
    save(&folder.dir(0), &[("pipe", "text")]);
    run(folder.command(1, &[&first], "once")).expect(1).expect_stderr(&["pipe", "a FIFO"]);
    let mut command = folder.command(1, &[], "once");
    command.args(["--peer", "127.0.0.1:9", "--timeout", "2s"]);
    run(command).expect(3).expect_stderr(&["no peer was reached"]);
}

#[test]
fn untrusted_peer_receives_no_files() {
    let folder = Folder::of(2);
    fs::write(folder.dir(0).join("secret"), "text").unwrap();
    sync(&["untrust", folder.dir(0).to_str().unwrap(), &folder.ids[1]]).expect(0);
    let first = folder.start(0, &[]);
    let second = folder.start(1, &[&first]);
    second.process.err.line_with(&format!("sync-peer trust DIR {}", folder.ids[1]));
    assert!(!folder.dir(1).join("secret").exists());
}

#[test]
fn changes_of_read_only_peer_are_ignored() {
    let folder = Folder::of(2);
    sync(&["trust", folder.dir(0).to_str().unwrap(), &folder.ids[1], "--read-only"]).expect(0);
    fs::write(folder.dir(0).join("a"), "text").unwrap();
    fs::write(folder.dir(1).join("b"), "text").unwrap();
    let first = folder.start(0, &[]);
    let second = folder.start(1, &[&first]);
    first.process.out.event("refused");
    eventually("the reader has it", || fs::read(folder.dir(1).join("a")));
    assert!(!folder.dir(0).join("b").exists());
    // The read-only peer reports that its changes are ignored.
    assert_eq!(second.process.out.event("read_only")["id"], folder.ids[0]);
    let writer = folder.dir(0);
    let reader = folder.dir(1);
    sync(&["wait", reader.to_str().unwrap()])
        .expect(1)
        .expect_stderr(&["as read-only: to allow changes, run sync-peer trust"]);
    let status = sync(&["status", reader.to_str().unwrap()]).expect(0);
    assert!(status.stdout.contains("in sync, except for changes that were made here, which it ignores"), "{status:?}");
    sync(&["trust", writer.to_str().unwrap(), &folder.ids[1]]).expect(0);
    folder.agree_on(&[("a", "text"), ("b", "text")]);
    sync(&["wait", reader.to_str().unwrap()]).expect(0);
    let status = sync(&["status", reader.to_str().unwrap(), "--json"]).expect(0);
    assert!(status.stdout.contains(r#""ignores_changes":false"#), "{status:?}");
}

#[test]
fn mass_deletion_waits_for_confirmation() {
    let folder = Folder::of(2);
    for file in 0..12 {
        fs::write(folder.dir(0).join(format!("{file}")), "text").unwrap();
    }
    let first = folder.start(0, &[]);
    let mut second = folder.start(1, &[&first]);
    folder.agree("both have all", |tree| tree.len() == 12);
    at_once(&second, || {
        for file in 0..12 {
            fs::remove_file(folder.dir(1).join(format!("{file}"))).unwrap();
        }
    });
    assert_eq!(second.process.out.event("doubt")["files"], 12);
    second.stop();
    assert_eq!(tree(&folder.dir(0)).len(), 12);
    let mut command = folder.command(1, &[&first], "run");
    command.args(["--yes-delete", "12"]);
    let _second = Server::start(command);
    folder.agree("both have none", BTreeMap::is_empty);
}

#[test]
fn mass_deletion_can_be_confirmed_while_peer_runs() {
    let folder = Folder::of(2);
    for file in 0..12 {
        save(&folder.dir(0), &[(&format!("d/{file}"), "text")]);
    }
    let (_first, second) = folder.start_two();
    folder.agree("both have all", |tree| tree.len() == 13);
    fs::rename(folder.dir(1).join("d"), folder.home.path().join("gone")).unwrap(); // removes all files in one step
    assert_eq!(second.process.out.event("doubt")["files"], 12);
    let b = folder.dir(1);
    sync(&["wait", b.to_str().unwrap(), "--yes-delete", "11"]).expect(1).expect_stderr(&["12 files", "--yes-delete"]);
    sync(&["wait", b.to_str().unwrap(), "--yes-delete"]).expect(0);
    folder.agree("both have none", BTreeMap::is_empty);
    // A mass deletion can also be confirmed immediately after the files are deleted.
    for file in 0..12 {
        save(&b, &[(&format!("e/{file}"), "text")]);
    }
    folder.agree("both have all", |tree| tree.len() == 13);
    fs::remove_dir_all(b.join("e")).unwrap();
    sync(&["wait", b.to_str().unwrap(), "--yes-delete", "12"]).expect(0);
    folder.agree("both have none", BTreeMap::is_empty);
}

#[test]
fn json_output_reports_connections_and_transfer_totals() {
    let folder = Folder::of(2);
    save(&folder.dir(0), &[("a", "1")]);
    let (mut first, mut second) = folder.start_two();
    folder.agree("both have it", |tree| tree.len() == 1);
    assert_eq!(first.process.out.event("peer")["id"], folder.ids[1]);
    assert!(first.process.out.event("scan")["seconds"].is_number());
    second.stop();
    let summary = second.process.out.event("summary");
    assert_eq!((&summary["received"], &summary["received_bytes"], &summary["sent"]), (&1.into(), &1.into(), &0.into()));
    eventually("the end of the connection", || {
        let ends =
            first.process.out.events().into_iter().any(|event| event["event"] == "peer" && event["connected"] == false);
        if ends { Ok(()) } else { Err("none") }
    });
    first.stop();
    assert_eq!(first.process.out.event("summary")["sent"], 1);
}

#[test]
fn usage_errors_suggest_a_fix() {
    let folder = Folder::of(2);
    let dir = folder.dir(0);
    let dir = dir.to_str().unwrap();
    sync(&["init", dir]).expect(1).expect_stderr(&["is already prepared", "--new-id"]);
    sync(&["run", folder.home.path().to_str().unwrap()]).expect(6).expect_stderr(&[
        "is not prepared for synchronisation",
        "sync-peer pair",
        "sync-peer init",
    ]);
    sync(&["trust", dir, "abc"]).expect(2).expect_stderr(&["'abc' is not an id", "64 digits"]);
    sync(&["trust", dir, &folder.ids[0]]).expect(2).expect_stderr(&["pass the id of the peer"]);
    sync(&["log", dir, "../x"]).expect(2).expect_stderr(&["'../x' is not a path in the directory"]);
    let _first = folder.start(0, &[]);
    run(folder.command(0, &[], "run")).expect(6).expect_stderr(&["another sync-peer process uses"]);
    save(folder.home.path(), &[("other/.sync/state", "of another tool")]);
    sync(&["init", folder.home.path().join("other").to_str().unwrap()])
        .expect(6)
        .expect_stderr(&["belongs to another program"]);
    // A subdirectory of a synchronised directory must not be treated as a separate synchronised directory.
    let folder = Folder::of(1);
    fs::create_dir(folder.dir(0).join("sub")).unwrap();
    sync(&["ls", folder.dir(0).join("sub").to_str().unwrap()])
        .expect(6)
        .expect_stderr(&["the synchronised directory around it", "or else pass"]);
}
