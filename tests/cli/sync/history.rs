//! Tests of the history commands `blame`, `why`, `ls`, `diff`, `checkout` and `forget`.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;

use serde_json::Value;

use super::{Folder, sync};
use crate::common::{Server, eventually, run};

struct FolderWithHistory {
    folder: Folder,
    _peers: (Server, Server),
}

impl FolderWithHistory {
    /// Creates a history in which both peers edit the file `list` and peer 0 deletes the directory `d`.
    fn new() -> Self {
        let folder = Folder::of(2);
        let a = folder.dir(0);
        let b = folder.dir(1);
        fs::write(a.join("list"), "one\ntwo\nthree\n").unwrap();
        fs::create_dir(a.join("d")).unwrap();
        fs::write(a.join("d/large"), "0123456789".repeat(30_000)).unwrap();
        let peers = folder.start_two();
        folder.agree("both have it", |tree| tree.len() == 3);
        let past = Self { folder, _peers: peers };
        // A peer cannot save the old version of a file that its own user overwrites. The other peer saves it before applying the change.
        past.change(0, || fs::write(a.join("list"), "one\ntwo\nthree\nfour\n").unwrap());
        past.change(1, || fs::write(b.join("list"), "zero\none\n2\nthree\nfour\n").unwrap());
        past.change(0, || fs::remove_dir_all(a.join("d")).unwrap());
        past
    }

    fn change(&self, peer: usize, change: impl FnOnce()) {
        change();
        sync(&["wait", self.folder.dir(peer).to_str().unwrap()]).expect(0);
    }

    fn run_subcommand(&self, what: &str, rest: &[&str], code: i32) -> String {
        let dir = self.folder.dir(0);
        let result = sync(&[&[what, dir.to_str().unwrap()][..], rest].concat()).expect(code);
        if code == 0 { result.stdout } else { result.stderr }
    }

    /// Returns the first 8 characters of the id of the first event for `path`.
    fn first_event_id(&self, path: &str) -> String {
        let log = self.run_subcommand("log", &[path, "--json"], 0);
        let event: Value = serde_json::from_str(log.lines().next().unwrap()).unwrap();
        event["id"].as_str().unwrap()[..8].to_owned()
    }
}

#[test]
fn blame_subcommand_shows_author_of_each_line() {
    let past = FolderWithHistory::new();
    let id = past.folder.ids[1].clone();
    sync(&["trust", past.folder.dir(0).to_str().unwrap(), &id, "--name", "ben"]).expect(0);
    let lines = past.run_subcommand("blame", &["list"], 0);
    let lines: Vec<Vec<&str>> = lines.lines().map(|line| line.split_whitespace().collect()).collect();
    let authors: Vec<_> = lines.iter().map(|line| (line[3], line[1])).collect();
    assert_eq!(authors, [("zero", "ben"), ("one", "here"), ("2", "ben"), ("three", "here"), ("four", "here")]);
    assert!(lines[1][0] == lines[3][0] && lines[3][0] != lines[4][0], "two versions of one author: {lines:?}");
    assert!(past.run_subcommand("log", &["list"], 0).contains("  ben       saved    list"));

    assert!(
        past.run_subcommand("why", &["list"], 0)
            .starts_with("list has no conflict; its last change was:\n  saved 22 bytes: ben, ")
    );
    assert!(past.run_subcommand("why", &["d/large"], 0).starts_with("d/large was deleted:\n  deleted it: here, "));
    assert!(past.run_subcommand("why", &["nothing"], 1).contains("the log has no path 'nothing'"));
    assert!(past.run_subcommand("blame", &["nothing"], 1).contains("the log has no path 'nothing'"));
    assert!(past.run_subcommand("blame", &["d/large"], 0).contains("0123456789"), "a deleted file has a past, too");
}

#[test]
fn ls_subcommand_shows_last_known_files_of_offline_peer() {
    let FolderWithHistory { folder, _peers: peers } = FolderWithHistory::new();
    let dir = folder.dir(0);
    let ben = folder.ids[1].clone();
    let ls = |id: &str, code| sync(&["ls", dir.to_str().unwrap(), "--remote", id]).expect(code);
    assert_eq!(ls(&ben, 0).stdout.lines().count(), 1, "both have the same now");
    drop(peers);
    assert_eq!(ls(&ben, 0).stdout.lines().count(), 1, "it was in sync when it stopped");
    fs::remove_file(dir.join(".sync/in-sync")).unwrap(); // as in a directory of an earlier release
    assert_eq!(ls(&ben, 0).stdout.lines().count(), 3, "it changed the list when there was a directory, too");
    assert!(ls(&"7".repeat(64), 1).stderr.contains("are unknown"));
}

/// One request to a peer can ask for only a limited number of file versions, so `sync-peer checkout` must send several requests.
#[test]
#[ignore = "slow"]
fn checkout_fetches_thousands_of_old_versions_from_peer() {
    let folder = Folder::in_memory(2);
    let all = |text: &str| {
        for number in 0..2500 {
            fs::write(folder.dir(0).join(format!("{number}")), format!("{text} {number}")).unwrap();
        }
    };
    let _peers = folder.start_two();
    let dir = folder.dir(0);
    let out = folder.home.path().join("old");
    let wait = || drop(sync(&["wait", dir.to_str().unwrap()]).expect(0));
    all("old");
    wait();
    let log = sync(&["log", dir.to_str().unwrap(), "--json"]).expect(0).stdout;
    let last: Value = serde_json::from_str(log.lines().last().unwrap()).unwrap();
    all("new");
    wait();
    sync(&["checkout", dir.to_str().unwrap(), out.to_str().unwrap(), "--at", last["id"].as_str().unwrap()]).expect(0);
    assert_eq!(fs::read_dir(&out).unwrap().count(), 2500);
    assert_eq!(fs::read_to_string(out.join("2499")).unwrap(), "old 2499");
}

#[test]
fn earlier_state_of_directory_can_be_inspected() {
    let past = FolderWithHistory::new();
    let first = past.first_event_id("d/large");
    let out = past.folder.home.path().join("old");
    let at = ["--at", &*first];
    assert_eq!(past.run_subcommand("ls", &at, 0).lines().count(), 3);
    assert_eq!(past.run_subcommand("ls", &[], 0).lines().count(), 1);
    // `blame` prints times in whole seconds. Given such a time, `--at` must include all changes within that second.
    let blame = past.run_subcommand("blame", &["list"], 0);
    let newest = blame.lines().next().unwrap().split_whitespace().nth(2).unwrap();
    assert!(past.run_subcommand("ls", &["--at", newest, "list"], 0).contains(" 22 "), "{blame}");
    let diff = past.run_subcommand("diff", &[&first, "--patch"], 0);
    assert!(diff.contains("deleted  d/large  300000 bytes") && diff.contains("\n-two\n+2\n three\n+four\n"), "{diff}");

    let to = out.to_str().unwrap();
    assert!(past.run_subcommand("checkout", &[&[to], &at[..]].concat(), 0).starts_with("2 files, 300014 bytes in "));
    assert_eq!(fs::read_to_string(out.join("list")).unwrap(), "one\ntwo\nthree\n", "which only the other one had kept");
    assert_eq!(fs::metadata(out.join("d/large")).unwrap().len(), 300_000);
    let mode = |dir: &Path| fs::metadata(dir.join("list")).unwrap().permissions().mode();
    assert_eq!(mode(&out), mode(&past.folder.dir(0)));
    assert!(past.run_subcommand("checkout", &[to], 2).contains("is not empty"));
    let inside = past.folder.dir(0).join("inside");
    assert!(past.run_subcommand("checkout", &[inside.to_str().unwrap()], 2).contains("would be sent to the peers"));
    assert!(!inside.exists());
}

/// Returns the files under `dir` that contain `text`, including files in `.sync`.
fn files_containing(text: &str, dir: &Path) -> String {
    let found = Command::new("grep").args(["-r", "-l", "-a", text]).arg(dir).output().unwrap();
    String::from_utf8(found.stdout).unwrap()
}

#[test]
fn forget_command_erases_file_on_all_peers() {
    let past = FolderWithHistory::new();
    let dirs = [past.folder.dir(0), past.folder.dir(1)];
    assert!(dirs.iter().any(|dir| !files_containing("0123456789", dir).is_empty()), "it is in the history");
    assert_eq!(past.run_subcommand("forget", &["d"], 0), "d\nd/large\n");
    eventually("it is gone everywhere", || {
        let there: String = dirs.iter().map(|dir| files_containing("0123456789", dir)).collect();
        if there.is_empty() { Ok(()) } else { Err(there) }
    });
    assert!(past.run_subcommand("restore", &["d/large"], 1).contains("d/large"));
    assert!(past.run_subcommand("log", &["d/large"], 0).lines().count() > 1, "the log still says that it was there");
    assert!(past.run_subcommand("forget", &["nothing"], 1).contains("the log has no such path"));
    for all in ["", ".", "./"] {
        past.run_subcommand("forget", &[all], 2);
    }
    assert!(past.folder.dir(0).join("list").exists());
}

#[test]
fn once_applies_the_size_limit_for_old_versions() {
    if !super::can_remove_old_versions() {
        return;
    }
    let folder = Folder::of(2);
    let server = folder.start(0, &[]);
    let stored_after = |text: &str, options: &[&str]| {
        fs::write(folder.dir(0).join("a"), text.repeat(1000)).unwrap();
        let mut once = folder.command(1, &[&server], "once");
        once.args(options);
        run(once).expect(0);
        sync(&["status", folder.dir(1).to_str().unwrap(), "--json"]).expect(0).json()["history_bytes"].clone()
    };
    assert_eq!(["1", "2", "3"].map(|text| stored_after(text, &["--max-size", "1500"])), [0, 1000, 1000]);
    assert_eq!(stored_after("3", &["--max-size", "1"]), 0);
}
