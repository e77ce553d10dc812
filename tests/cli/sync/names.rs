//! Tests of unusual file names and paths.

use std::ffi::OsStr;
use std::fs::{self, File};
use std::io::{Read, Write};
use std::os::fd::OwnedFd;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;

use rustix::fs::{CWD, Mode, OFlags, RenameFlags, mkdirat, openat, renameat_with};

use super::{Folder, save, sync, texts, tree};
use crate::common::system::has_linux_kernel;
use crate::common::{eventually, run, sync_peer};

fn swap(root: &Path, one: &str, other: &str) {
    renameat_with(CWD, root.join(one), CWD, root.join(other), RenameFlags::EXCHANGE).unwrap();
}

#[test]
fn swapped_file_names_are_synced() {
    let folder = Folder::of(2);
    let a = folder.dir(0);
    let b = folder.dir(1);
    save(&a, &[("a", "1"), ("b", "2"), ("file", "3"), ("dir/x", "4"), ("Case.txt", "5")]);
    let (first, mut second) = folder.start_two();
    folder.agree_on(&[("Case.txt", "5"), ("a", "1"), ("b", "2"), ("dir/x", "4"), ("file", "3")]);
    swap(&a, "a", "b");
    swap(&a, "file", "dir");
    fs::rename(a.join("Case.txt"), a.join("case.txt")).unwrap();
    folder.agree_on(&[("a", "2"), ("b", "1"), ("case.txt", "5"), ("dir", "3"), ("file/x", "4")]);
    // Swap the names back while peer 1 is stopped.
    second.stop();
    swap(&b, "a", "b");
    swap(&b, "file", "dir");
    fs::rename(b.join("case.txt"), b.join("Case.txt")).unwrap();
    let _second = folder.start(1, &[&first]);
    folder.agree_on(&[("Case.txt", "5"), ("a", "1"), ("b", "2"), ("dir/x", "4"), ("file", "3")]);
}

#[test]
fn commands_resolve_paths_relative_to_working_directory() {
    let folder = Folder::of(2);
    let a = folder.dir(0);
    save(&a, &[("list", "1"), ("d/one", "2"), ("peer0/own", "3")]);
    let _peers = folder.start_two();
    folder.agree("both have all", |tree| texts(tree).len() == 3);
    let paths = |place: &Path, words: &[&str]| {
        let mut command = sync_peer();
        command.current_dir(place).args(words).arg("--json");
        let stdout = run(command).expect(0).stdout;
        let path =
            |line: &str| Some(serde_json::from_str::<serde_json::Value>(line).unwrap()["path"].as_str()?.to_owned());
        stdout.lines().filter_map(path).collect::<Vec<_>>()
    };
    assert_eq!(paths(&a, &["log", "list"]), ["list"]);
    assert_eq!(paths(&a.join("d"), &["log", "one"]), ["d/one"]);
    assert_eq!(paths(&a.join("d"), &["log", "../list"]), ["list"]);
    assert_eq!(paths(folder.home.path(), &["log", "peer0", "peer0/list"]), ["list"]);
    assert_eq!(paths(folder.home.path(), &["log", "peer0/", "peer0/own"]), ["peer0/own"], "the path in the log");
    assert_eq!(paths(folder.home.path(), &["log", "peer0", a.join("d/one").to_str().unwrap()]).len(), 1);
    assert_eq!(paths(&a, &["log", a.join("list").to_str().unwrap()]), ["list"]);
    assert!(paths(&a.join("d"), &["status"]).is_empty());
    sync(&["restore", a.to_str().unwrap(), a.to_str().unwrap()]).expect(2).expect_stderr(&["is the directory itself"]);
    // `sync-peer restore` requires a path, so that a script that omits the path by mistake does not restore everything.
    let mut command = sync_peer();
    command.current_dir(&a).args(["restore", a.to_str().unwrap()]);
    run(command).expect(2);
    // `forget` cannot be undone, so it rejects an ambiguous path.
    save(&a, &[("own", "4")]);
    sync(&["wait", a.to_str().unwrap()]).expect(0);
    for dir in ["peer0", "./peer0", a.to_str().unwrap()] {
        let mut command = sync_peer();
        command.current_dir(folder.home.path()).args(["forget", dir, "peer0/own"]);
        run(command).expect(2).expect_stderr(&["can mean", "peer0/peer0/own or", "pass the absolute path"]);
    }
    // `sync-peer run` must fail for a missing directory. It must not synchronise the parent directory instead.
    let mut command = sync_peer();
    command.current_dir(&a).args(["run", a.join("missing").to_str().unwrap(), "--no-discovery"]);
    run(command).expect(6).expect_stderr(&["missing does not exist"]);
    assert_eq!(paths(folder.home.path(), &["forget", "peer0", a.join("own").to_str().unwrap()]), ["own"]);
}

#[test]
fn unusual_file_names_are_synced_unchanged() {
    if !has_linux_kernel("names that are not UTF-8") {
        return;
    }
    let folder = Folder::of(2);
    let a = folder.dir(0);
    let b = folder.dir(1);
    let long = "x".repeat(255);
    let names: [&[u8]; 14] = [
        "\u{e9}".as_bytes(),   // composed form of é
        "e\u{301}".as_bytes(), // decomposed form of é, which some file systems treat as the same name
        b"new\nline",
        long.as_bytes(),
        b"\xff\xfe",
        b" ",
        b"-rf",
        b"*?[a]",
        b"back\\slash",
        b"...",
        b".syncs",
        b"CON",
        b"\x1b[31m\"red\"",
        b"a.sync-conflict-12345678-1234567.txt",
    ];
    for (number, name) in names.iter().enumerate() {
        let name = OsStr::from_bytes(name);
        fs::create_dir_all(a.join("all").join(name)).unwrap();
        fs::write(a.join(name), format!("{number}")).unwrap();
        fs::write(a.join("all").join(name).join(name), format!("{number} below")).unwrap();
    }
    let (_first, _second) = folder.start_two();
    folder.agree("both have all of them", |tree| texts(tree).len() == 2 * names.len());
    // Peer 1 changes or moves every file.
    fs::rename(b.join("all"), b.join("moved")).unwrap();
    for (number, name) in names.iter().enumerate() {
        fs::write(b.join(OsStr::from_bytes(name)), format!("{number} changed")).unwrap();
    }
    let all = folder.agree("both have the changes", |tree| {
        tree.contains_key("moved")
            && texts(tree).values().filter(|text| text.ends_with("changed")).count() == names.len()
    });
    assert_eq!((texts(&all).len(), all.contains_key("all")), (2 * names.len(), false), "{all:#?}");
}

#[test]
fn file_with_reserved_name_does_not_block_other_files() {
    let folder = Folder::of(2);
    let a = folder.dir(0);
    save(&a, &[("a", "1"), (".SYNC/x", "2"), ("d/.Sync", "3"), ("d/b", "4")]);
    let (first, mut second) = folder.start_two();
    first.process.out.line_with("a path in it cannot be synchronised");
    let there = || texts(&tree(&folder.dir(1)));
    eventually("the others", || if there().len() == 2 { Ok(()) } else { Err(format!("{:?}", there())) });
    // Change the permissions of the root directory. `sync-peer` rechecks the root because of `.SYNC`, but must not publish this change.
    fs::set_permissions(&a, std::os::unix::fs::PermissionsExt::from_mode(0o700)).unwrap();
    save(&a, &[("c", "5")]);
    eventually("what comes later", || if there().len() == 3 { Ok(()) } else { Err(format!("{:?}", there())) });
    second.stop();
    let mut second = folder.start(1, &[&first]);
    second.process.out.event("idle");
    assert_eq!(second.stop().code(), Some(0));
}

/// Opens `depth` nested directories called `name`, one level at a time, because the full path is too long for a system call.
fn descend(root: &Path, name: &str, depth: usize, create: bool) -> rustix::io::Result<OwnedFd> {
    let open = |at: &OwnedFd, name: &str| openat(at, name, OFlags::RDONLY | OFlags::DIRECTORY, Mode::empty());
    let mut at = openat(CWD, root, OFlags::RDONLY | OFlags::DIRECTORY, Mode::empty())?;
    for _ in 0..depth {
        if create {
            mkdirat(&at, name, Mode::RWXU)?;
        }
        at = open(&at, name)?;
    }
    Ok(at)
}

fn write_in(directory: &OwnedFd, text: &str) {
    let file = openat(directory, "file", OFlags::WRONLY | OFlags::CREATE | OFlags::TRUNC, Mode::RUSR | Mode::WUSR);
    File::from(file.unwrap()).write_all(text.as_bytes()).unwrap();
}

fn read_in(directory: &OwnedFd) -> rustix::io::Result<String> {
    let file = openat(directory, "file", OFlags::RDONLY, Mode::empty())?;
    let mut text = String::new();
    File::from(file).read_to_string(&mut text).unwrap();
    Ok(text)
}

#[test]
#[ignore = "slow"]
fn long_paths_are_synced_up_to_32_kib() {
    let folder = Folder::of(2);
    let a = folder.dir(0);
    let b = folder.dir(1);
    let name = "deep".repeat(50);
    write_in(&descend(&a, &name, 30, true).unwrap(), "6000 bytes down");
    let (first, _second) = folder.start_two();
    let read = |root: &Path| descend(root, &name, 30, false).and_then(|there| read_in(&there));
    eventually("the file down there", || read(&b));
    write_in(&descend(&b, &name, 30, false).unwrap(), "changed");
    eventually("the change", || match read(&a) {
        Ok(text) if text == "changed" => Ok(()),
        other => Err(format!("{other:?}")),
    });
    // This path exceeds the limit of 32,768 bytes.
    let other = "more".repeat(60);
    write_in(&descend(&a, &other, 140, true).unwrap(), "33,000 bytes down");
    first.process.out.line_with("it has more than 32768 bytes");
    save(&a, &[("a", "1")]);
    eventually("what is not so deep", || fs::read(b.join("a")));
    fs::remove_dir_all(b.join(&name)).unwrap();
    eventually("the delete", || if a.join(&name).exists() { Err("it is there") } else { Ok(()) });
}
