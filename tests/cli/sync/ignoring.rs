//! Ignored files stay on their machine, and use no watches.

use std::fs;
use std::os::unix::fs::symlink;

use super::{Folder, save, sync, texts, tree};
use crate::common::system::has_linux;
use crate::common::{Server, eventually, run};

fn names(folder: &Folder, peer: usize) -> String {
    texts(&tree(&folder.dir(peer))).into_keys().collect::<Vec<_>>().join(" ")
}

fn wait(folder: &Folder, peer: usize) {
    sync(&["wait", folder.dir(peer).to_str().unwrap(), "--timeout", "170s"]).expect(0);
}

fn watches(server: &Server) -> usize {
    let descriptors = fs::read_dir(format!("/proc/{}/fdinfo", server.process.pid())).unwrap().flatten();
    descriptors.map(|info| fs::read_to_string(info.path()).unwrap_or_default().matches("inotify wd:").count()).sum()
}

#[test]
fn linked_and_nested_rules_and_editor_files_apply_on_both_peers() {
    let folder = Folder::of(2);
    let a = folder.dir(0);
    let b = folder.dir(1);
    save(
        &a,
        &[(".gitignore", ".*\n"), ("p/.syncignore", "key\r"), (".env", "1"), ("p/key", "2"), ("a", "3"), ("a~", "4")],
    );
    symlink(".gitignore", a.join(".syncignore")).unwrap();
    save(&b, &[(".netrc", "5"), ("p/d/key", "6"), ("#b#", "7")]);
    let _peers = folder.start_two();
    wait(&folder, 0);
    assert_eq!(names(&folder, 0), ".env .gitignore a a~ p/.syncignore p/key");
    assert_eq!(names(&folder, 1), "#b# .gitignore .netrc a p/.syncignore p/d/key");
    let why = sync(&["why", b.to_str().unwrap(), "p/d/key"]).expect(0).stdout;
    assert_eq!(why, "p/d/key is ignored here by the rule 'key' in p/.syncignore\n");
}

#[test]
fn unreadable_rules_stop_synchronisation_until_they_are_mended() {
    let folder = Folder::of(2);
    let a = folder.dir(0);
    let b = folder.dir(1);
    save(&a, &[(".syncignore", &"# much\n".repeat(50_000)), ("a.o", "1"), ("a", "1")]);
    let stopped = sync(&["status", a.to_str().unwrap()]).expect(0).stdout;
    assert!(stopped.contains(".syncignore: it has 350000 bytes"), "{stopped}");
    let (_first, second) = folder.start_two();
    second.process.out.line_with("bad_rule");
    sync(&["wait", a.to_str().unwrap()])
        .expect(1)
        .expect_stderr(&[".syncignore: it has 350000 bytes", "rules are unknown"]);
    assert_eq!(names(&folder, 1), ".syncignore");
    save(&b, &[(".syncignore", "*.o\n")]);
    wait(&folder, 0);
    assert_eq!(names(&folder, 1), ".syncignore a");
    fs::remove_file(a.join(".syncignore")).unwrap();
    fs::create_dir(a.join(".syncignore")).unwrap();
    wait(&folder, 0);
    assert_eq!(names(&folder, 1), "a a.o", "a directory has no rules");
}

#[test]
fn forget_of_ignored_file_deletes_it_on_peer_only() {
    let folder = Folder::of(2);
    let a = folder.dir(0);
    save(&a, &[(".env", "secret")]);
    let _peers = folder.start_two();
    wait(&folder, 0);
    save(&a, &[(".syncignore", ".env")]);
    wait(&folder, 0);
    let output = sync(&["forget", a.to_str().unwrap(), ".env"]).expect(0).stdout;
    assert_eq!(output, ".env\n.env stays in this directory, because it is ignored\n");
    wait(&folder, 0);
    assert_eq!([0, 1].map(|peer| names(&folder, peer)), [".env .syncignore", ".syncignore"]);
}

#[test]
fn restore_of_directory_keeps_current_rules() {
    let folder = Folder::of(2);
    let a = folder.dir(0);
    let _peers = folder.start_two();
    let [last_old, _] = ["old\n", "old\nnew\n"].map(|text| {
        save(&a, &[("d/.syncignore", text), ("d/a", text)]);
        wait(&folder, 0);
        let log = sync(&["log", a.to_str().unwrap(), "d", "--json"]).expect(0).stdout;
        serde_json::from_str::<serde_json::Value>(log.lines().last().unwrap()).unwrap()
    });
    let restore = |more: &[&str]| {
        sync(&[&["restore", a.to_str().unwrap(), "--at", last_old["id"].as_str().unwrap()], more].concat())
    };
    assert_eq!(restore(&["d", "--dry-run"]).expect(1).expect_stderr(&["d/.syncignore: it differs"]).stdout, "d/a\n");
    assert_eq!(restore(&["d"]).expect(1).expect_stderr(&["d/.syncignore: it differs"]).stdout, "d\nd/a\n");
    assert_eq!(fs::read(a.join("d/.syncignore")).unwrap(), b"old\nnew\n");
    restore(&["d/.syncignore"]).expect(0);
    restore(&["d"]).expect(0);
}

#[test]
fn watches_follow_the_rules() {
    if !has_linux("a watch for each directory") {
        return;
    }
    let folder = Folder::of(2);
    let a = folder.dir(0);
    for number in 0..300 {
        fs::create_dir_all(a.join(format!("p/modules/{number}"))).unwrap();
    }
    save(&a, &[("p/.syncignore", "modules\n")]);
    let (first, _second) = folder.start_two();
    let has_watches = |range: std::ops::Range<usize>| {
        eventually("the watches", || Some(watches(&first)).filter(|count| range.contains(count)).ok_or(watches(&first)))
    };
    has_watches(2..100);
    save(&a, &[("p/.syncignore", "other\n")]);
    has_watches(300..400);
    save(&a, &[("p/modules/7/a", "1")]);
    eventually("the file", || fs::read(folder.dir(1).join("p/modules/7/a")));
    save(&a, &[(".sync/ignore", "modules/\n")]);
    has_watches(2..100);
}

#[test]
fn options_add_rules_for_both_peers_and_dry_run_predicts_what_is_sent() {
    let folder = Folder::of(2);
    let a = folder.dir(0);
    let b = folder.dir(1);
    save(&a, &[("p/.gitignore", "*.idx\n"), ("p/a.idx", "1"), ("p/.git/a.idx", "2"), (".env", "3"), ("a", "4")]);
    let second = folder.start(1, &[]);
    let once = |more: &[&str]| {
        let mut command = folder.command(0, &[&second], "once");
        command.args(["--gitignore", "--ignore", ".env"]).args(more);
        run(command)
    };
    let dry_run = || {
        let before = (tree(&a), tree(&a.join(".sync")));
        let lines = once(&["--dry-run"]).expect(0).stdout;
        assert_eq!((tree(&a), tree(&a.join(".sync"))), before);
        let events = lines.lines().map(|line| serde_json::from_str::<serde_json::Value>(line).unwrap());
        events.map(|it| format!("{} {}", it["action"], it["path"]).replace('"', "")).collect::<Vec<_>>().join(", ")
    };
    assert_eq!(dry_run(), "send .syncignore, send a, send p, send p/.git, send p/.git/a.idx, send p/.gitignore");
    once(&[]).expect(0);
    assert_eq!(names(&folder, 1), ".syncignore a p/.git/a.idx p/.gitignore");
    assert_eq!(dry_run(), "");
    save(&b, &[("p/b.idx", "5"), ("p/.env", "6")]);
    save(&a, &[("p/.git/a.idx", "7")]);
    fs::remove_file(a.join("a")).unwrap();
    assert_eq!(dry_run(), "delete a, send p/.git/a.idx");
    once(&[]).expect(0);
    assert_eq!(names(&folder, 0), ".env .syncignore p/.git/a.idx p/.gitignore p/a.idx");
    assert_eq!(fs::read(b.join(".syncignore")).unwrap(), b"#include .gitignore\n.env\n");
    once(&["--ignore", "./a"]).expect(2).expect_stderr(&["write /NAME"]);
}
