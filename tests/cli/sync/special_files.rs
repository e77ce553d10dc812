//! Tests with unusual files: sparse, empty, hard-linked, with extreme timestamps, or not regular files.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::os::unix::fs::{DirBuilderExt, FileExt, MetadataExt};
use std::os::unix::net::UnixListener;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, SystemTime};

use super::{Folder, save, sync, texts};
use crate::common::children::adopt;
use crate::common::{eventually, run};

fn set_time(path: &Path, seconds: i64) {
    let time = Duration::from_secs(seconds.unsigned_abs());
    let time = if seconds < 0 { SystemTime::UNIX_EPOCH - time } else { SystemTime::UNIX_EPOCH + time };
    File::options().write(true).open(path).unwrap().set_modified(time).unwrap();
}

#[test]
#[ignore = "slow"]
fn sparse_and_empty_files_are_preserved() {
    let folder = Folder::of(2);
    let a = folder.dir(0);
    let b = folder.dir(1);
    save(&a, &[("empty", "")]);
    let sparse = File::create(a.join("sparse")).unwrap();
    sparse.set_len(300 << 20).unwrap();
    for at in [100 << 20, 200 << 20] {
        sparse.write_all_at(b"something", at).unwrap();
    }
    File::create(a.join("hole")).unwrap().set_len(1 << 20).unwrap();
    let (_first, _second) = folder.start_two();
    let is_there = |name: &str, size: u64| match fs::metadata(b.join(name)) {
        Ok(file) if file.len() == size => Ok(file.blocks() * 512),
        other => Err(format!("{other:?}")),
    };
    assert_eq!(eventually("an empty file", || is_there("empty", 0)), 0);
    let blocks = eventually("a file of holes", || is_there("sparse", 300 << 20));
    assert!(blocks < 4 << 20, "{blocks} bytes for a few");
    let blocks = eventually("a hole", || is_there("hole", 1 << 20));
    assert!(blocks < 1 << 20, "{blocks} bytes for nothing");
    let mut text = [0; 10];
    let copy = File::open(b.join("sparse")).unwrap();
    copy.read_exact_at(&mut text, 200 << 20).unwrap();
    assert_eq!(&text, b"something\0");
    // Overwrite some data with zeros, and write data into a hole.
    sparse.write_all_at(&[0; 9], 100 << 20).unwrap();
    sparse.write_all_at(b"more", 7).unwrap();
    drop(sparse);
    eventually("the change", || {
        let copy = File::open(b.join("sparse")).unwrap();
        copy.read_exact_at(&mut text, 5).unwrap();
        if &text == b"\0\0more\0\0\0\0" { Ok(()) } else { Err(format!("{text:?}")) }
    });
    let blocks = is_there("sparse", 300 << 20).unwrap();
    assert!(blocks < 4 << 20, "{blocks} bytes for a few");
}

#[test]
fn edit_is_detected_even_if_size_and_mtime_are_unchanged() {
    let folder = Folder::of(2);
    let a = folder.dir(0);
    let b = folder.dir(1);
    const YEAR: i64 = 365 * 86400;
    let times = [("1960", -10 * YEAR), ("1970", 0), ("2100", 130 * YEAR)];
    for (name, time) in times {
        save(&a, &[(name, "old")]);
        set_time(&a.join(name), time);
    }
    let (_first, _second) = folder.start_two();
    folder.agree("both have them", |tree| texts(tree).len() == 3);
    for (name, time) in times {
        assert_eq!(fs::metadata(b.join(name)).unwrap().mtime(), time, "{name}");
        // Change the content, but keep the length and the modification time.
        save(&b, &[(name, "new")]);
        set_time(&b.join(name), time);
    }
    folder.agree_on(&[("1960", "new"), ("1970", "new"), ("2100", "new")]);
}

#[test]
fn edit_of_hard_linked_file_is_synced_under_both_names() {
    let folder = Folder::of(2);
    let a = folder.dir(0);
    save(&a, &[("one", "1")]);
    fs::hard_link(a.join("one"), a.join("two")).unwrap();
    let (_first, _second) = folder.start_two();
    folder.agree_on(&[("one", "1"), ("two", "1")]);
    save(&a, &[("one", "2")]);
    folder.agree_on(&[("one", "2"), ("two", "2")]);
    // Peer 1 has two separate files instead of hard links, and changes only one of them.
    save(&folder.dir(1), &[("two", "3")]);
    folder.agree_on(&[("one", "2"), ("two", "3")]);
    fs::hard_link(a.join("one"), a.join("three")).unwrap();
    fs::remove_file(a.join("one")).unwrap();
    folder.agree_on(&[("three", "2"), ("two", "3")]);
}

/// After their directory is renamed, two hard links both look like the new path of the same inode. This must not crash `sync-peer`.
#[test]
fn rename_of_directory_with_hard_links_is_synced() {
    let folder = Folder::of(2);
    let a = folder.dir(0);
    save(&a, &[("d/1", "one"), ("d/2", "two")]);
    fs::hard_link(a.join("d/1"), a.join("d/3")).unwrap();
    let (_first, _second) = folder.start_two();
    folder.agree_on(&[("d/1", "one"), ("d/2", "two"), ("d/3", "one")]);
    for (from, to) in [("d", "e"), ("e", "d")] {
        fs::rename(a.join(from), a.join(to)).unwrap();
        folder.agree_on(
            &["1", "2", "3"]
                .map(|name| format!("{to}/{name}"))
                .each_ref()
                .map(|path| (path.as_str(), if path.ends_with('2') { "two" } else { "one" })),
        );
    }
}

/// The file system reuses the inodes of deleted files. In this test, the new files also have the same size and mtime as the deleted files.
#[test]
fn reused_inode_is_not_mistaken_for_rename() {
    let folder = Folder::of(2);
    let a = folder.dir(0);
    let unpack = |version: &str| {
        for number in 0..20 {
            let name = format!("app-{version}/{number}");
            save(&a, &[(&name, &format!("{number} of {version}"))]);
            set_time(&a.join(name), 1_000_000_000);
        }
    };
    for number in 0..60 {
        save(&a, &[(&format!("{number}"), "another one")]);
    }
    unpack("1.0");
    let (_first, _second) = folder.start_two();
    let has = |tree: &BTreeMap<String, String>, version: &str| {
        let files = texts(tree).into_iter().filter(|(path, _)| path.starts_with("app"));
        let files: Vec<_> = files.map(|(path, text)| path.contains(version) && text.ends_with(version)).collect();
        files.len() == 20 && files.iter().all(|is_it| *is_it)
    };
    folder.agree("the first version", |tree| has(tree, "1.0"));
    fs::remove_dir_all(a.join("app-1.0")).unwrap();
    unpack("1.1");
    folder.agree("the second version", |tree| has(tree, "1.1"));
}

/// Git must ignore `.sync`, which holds the private key. Otherwise the key could be committed and shared, or removed by `git clean`.
#[test]
fn git_ignores_sync_state_directory() {
    let folder = Folder::of(1);
    let git = |arguments: &[&str]| adopt(Command::new("git")).arg("-C").arg(folder.dir(0)).args(arguments).output();
    if git(&["init", "-q"]).is_err() {
        return crate::common::skip("git");
    }
    save(&folder.dir(0), &[("a", "1")]);
    let status = git(&["status", "--porcelain"]).unwrap();
    assert_eq!(String::from_utf8_lossy(&status.stdout), "?? a\n", "{}", String::from_utf8_lossy(&status.stderr));
}

#[test]
fn fifos_and_sockets_do_not_block_other_files() {
    let folder = Folder::of(2);
    let a = folder.dir(0);
    save(&a, &[("a", "1")]);
    assert!(Command::new("mkfifo").arg(a.join("pipe")).status().unwrap().success());
    let _socket = UnixListener::bind(a.join("socket")).unwrap();
    let (first, mut second) = folder.start_two();
    first.process.out.line_with("it is a FIFO, which is not synchronised");
    first.process.out.line_with("it is a socket, which is not synchronised");
    eventually("the file", || fs::read(folder.dir(1).join("a")));
    // Peer 1 creates a regular file at the path where peer 0 has a FIFO.
    save(&folder.dir(1), &[("pipe", "2"), ("b", "3")]);
    eventually("what is not in the way", || fs::read(a.join("b")));
    assert!(!a.join("pipe").is_file());
    // `sync-peer wait` must fail at once, not after its timeout.
    let dir = folder.dir(1);
    let waited = sync(&["wait", dir.to_str().unwrap(), "--timeout", "1h"]).expect(1);
    waited.expect_stderr(&["some files could not be synchronised on the other side"]);
    second.stop();
    // `sync-peer once` must fail too, because the FIFO prevents the directories from ever becoming equal.
    let result = run(folder.command(1, &[&first], "once")).expect(1);
    assert!(result.stderr.contains("some files could not be synchronised on the other side"), "{}", result.stderr);
    let _second = folder.start(1, &[&first]);
    fs::remove_file(a.join("pipe")).unwrap();
    eventually("what has room now", || fs::read(a.join("pipe")));
}

#[test]
fn mirror_leaves_fifos_and_lost_and_found_alone() {
    let folder = Folder::of(2);
    let source = folder.dir(0);
    let mirror = folder.dir(1);
    save(&source, &[("own/lost+found/a", "1")]);
    for name in ["lost+found", "stray"] {
        fs::DirBuilder::new().mode(0o700).create(mirror.join(name)).unwrap();
    }
    assert!(Command::new("mkfifo").args([source.join("pipe"), mirror.join("stray/pipe")]).status().unwrap().success());
    let result =
        sync(&["once", mirror.to_str().unwrap(), "--with", source.to_str().unwrap(), "--receive-only"]).expect(0);
    assert_eq!(result.stderr.matches("it is a FIFO").count(), 2, "{result:?}");
    assert!(["lost+found", "stray/pipe", "own/lost+found/a"].iter().all(|name| mirror.join(name).exists()));
}

#[test]
#[ignore = "slow"]
fn once_names_the_file_that_changes_during_each_read() {
    let folder = Folder::in_memory(2);
    let a = folder.dir(0);
    let b = folder.dir(1);
    let once = || sync(&["once", b.to_str().unwrap(), "--with", a.to_str().unwrap()]);
    fs::write(a.join("db"), vec![1; 64 << 20]).unwrap();
    once().expect(0);
    save(&a, &[("note", "1")]);
    let db = File::options().write(true).open(a.join("db")).unwrap();
    let result = std::thread::scope(|scope| {
        let once = scope.spawn(once);
        for count in (0..u64::MAX).take_while(|_| !once.is_finished()) {
            db.write_all_at(&count.to_be_bytes(), 0).unwrap();
        }
        once.join().unwrap()
    });
    result.expect(1).expect_stderr(&["\n  db: "]);
    assert!(b.join("note").exists());
}

#[test]
fn local_ignore_rules_are_reloaded_on_change() {
    let folder = Folder::of(2);
    let a = folder.dir(0);
    let b = folder.dir(1);
    let (_first, second) = folder.start_two();
    second.process.out.event("idle");
    save(&b, &[(".sync/ignore", "*.o\n")]);
    save(&b, &[("a.o", "1"), ("a", "1")]);
    eventually("the rest", || fs::read(a.join("a")));
    assert!(!a.join("a.o").exists());
    fs::remove_file(b.join(".sync/ignore")).unwrap();
    folder.agree_on(&[("a", "1"), ("a.o", "1")]);
}

#[test]
fn nested_state_directory_is_reported_as_not_synced() {
    let folder = Folder::of(2);
    let a = folder.dir(0);
    save(&a, &[("music/.sync/list", "1"), ("music/song", "1")]);
    let _servers = folder.start_two();
    eventually("the rest", || fs::read(folder.dir(1).join("music/song")));
    sync(&["wait", a.to_str().unwrap()])
        .expect(1)
        .expect_stderr(&["music: a path in it cannot be synchronised", ".sync, which is never synchronised"]);
}

/// A symlink is replaced by a directory with one file. The peer must send the directory first, or the file conflicts with the symlink.
#[test]
fn replacing_symlink_with_directory_causes_no_conflict() {
    let folder = Folder::of(2);
    let a = folder.dir(0);
    let b = folder.dir(1);
    let (first, second) = folder.start_two();
    for round in 0..5 {
        std::os::unix::fs::symlink("elsewhere", a.join("d")).unwrap();
        folder.agree("the link", |tree| tree.len() == 1);
        fs::remove_file(b.join("d")).unwrap();
        save(&b, &[("d/1", &round.to_string())]);
        folder.agree("the directory", |tree| tree.len() == 2);
        fs::remove_dir_all(b.join("d")).unwrap();
        folder.agree("nothing", BTreeMap::is_empty);
    }
    let outputs = [first, second].map(|server| server.process.out.text());
    assert!(outputs.iter().all(|output| !output.contains("conflict")), "{outputs:?}");
}
