//! Tests the `--copies` option. It keeps a local copy of each file, so that an old version can be restored without a peer.

use std::fs;
use std::process::Command;

use serde_json::Value;

use super::{Folder, at_once, save, sync, tree};
use crate::common::mount::Mount;
use crate::common::{Server, eventually};

/// Changes files in a directory that has no peers, and asserts that `sync-peer checkout` restores the old versions of these files.
fn check_old_versions(folder: &Folder, options: &[&str]) {
    let dir = folder.dir(0);
    let large = "many words ".repeat(20_000);
    save(&dir, &[("changed", "old"), ("deleted", "x"), ("large", &large)]);
    let mut command = folder.command(0, &[], "run");
    command.args(options);
    let mut run = Server::start(command);
    let has_copies = |expected: &[u64]| {
        eventually(&format!("copies of {expected:?} bytes"), || {
            let copies = fs::read_dir(dir.join(".sync/copies")).into_iter().flatten();
            let mut sizes: Vec<_> = copies.filter_map(|copy| Some(copy.ok()?.metadata().ok()?.len())).collect();
            sizes.sort_unstable();
            if sizes == expected { Ok(()) } else { Err(format!("{sizes:?}")) }
        });
    };
    has_copies(&[1, 3, 220_000]);
    let root = dir.to_str().unwrap();
    let log = sync(&["log", root, "--json"]).expect(0).stdout;
    let last: Value = serde_json::from_str(log.lines().last().unwrap()).unwrap();
    fs::remove_file(dir.join("deleted")).unwrap();
    save(&dir, &[("changed", "new"), ("large", "short")]);
    has_copies(&[3, 5]);
    assert_eq!(run.stop().code(), Some(0));
    let out = folder.home.path().join("out");
    sync(&["checkout", root, out.to_str().unwrap(), "--at", last["id"].as_str().unwrap()]).expect(0);
    let read = |name: &str| fs::read_to_string(out.join(name)).unwrap();
    assert_eq!((tree(&out).len(), &*read("changed"), &*read("deleted")), (3, "old", "x"));
    assert!(read("large") == large);
    // `gc` removes only old versions, so the copies of the current files remain.
    sync(&["gc", root, "--keep", "0s", "--force"]).expect(0).expect_stderr(&[]);
    has_copies(&[3, 5]);
}

#[test]
fn old_versions_are_restored_from_local_copies() {
    check_old_versions(&Folder::of(1), &["--copies", "always"]);
}

#[test]
#[ignore = "slow"]
fn old_versions_are_kept_by_default_if_reflinks_are_supported() {
    let folder = Folder::of(1);
    let Some(mount) = Mount::xfs(&folder.home.path().join("disk")) else { return };
    folder.move_to(0, &mount);
    check_old_versions(&folder, &[]);
}

#[test]
#[ignore = "slow"]
fn backup_copies_are_removed_if_incoming_file_needs_space() {
    let folder = Folder::of(2);
    let Some(mount) = Mount::tmpfs(&folder.home.path().join("disk"), "24m") else { return };
    folder.move_to(1, &mount);
    let bytes = |from: u32, count: u32| (from..from + count).flat_map(u32::to_le_bytes).collect::<Vec<_>>();
    fs::write(folder.dir(1).join("a"), bytes(0, 1_250_000)).unwrap();
    let first = folder.start(0, &[]);
    let mut command = folder.command(1, &[&first], "run");
    command.args(["--copies", "always"]);
    let second = Server::start(command);
    eventually("the copy", || fs::metadata(folder.dir(1).join(".sync/copies")).map(drop));
    fs::write(folder.dir(0).join("b"), bytes(5_000_000, 4_000_000)).unwrap(); // this file fits on the disk only if peer 1 deletes its backup copy of `a`
    second.process.out.line_with("so the copies of the current files were removed");
    folder.agree("both to have both", |tree| tree.len() == 2);
}

/// `sync-peer restore` must work while the peer keeps running. `sync-peer forget` must also erase a file's copy in `.sync/copies`.
#[test]
fn file_can_be_restored_after_mass_deletion() {
    let folder = Folder::of(1);
    let dir = folder.dir(0);
    for number in 0..14 {
        save(&dir, &[(&format!("{number}"), &format!("private {number}"))]);
    }
    let mut command = folder.command(0, &[], "run");
    command.args(["--copies", "always"]);
    let run = Server::start(command);
    eventually("all copies", || {
        let copies = fs::read_dir(dir.join(".sync/copies")).map_or(0, Iterator::count);
        if copies == 14 { Ok(()) } else { Err(copies) }
    });
    at_once(&run, || {
        for number in 0..14 {
            fs::remove_file(dir.join(number.to_string())).unwrap();
        }
    });
    run.process.out.event("doubt");
    let root = dir.to_str().unwrap();
    sync(&["forget", root, "5"]).expect(0);
    let found =
        || Command::new("grep").args(["-r", "private 5", root]).output().unwrap().stdout.escape_ascii().to_string();
    eventually("no text", || if found().is_empty() { Ok(()) } else { Err(found()) });
    sync(&["restore", root, "7"]).expect(0);
    eventually("the restored file", || fs::read_to_string(dir.join("7")));
    sync(&["wait", root, "--yes-delete"]).expect(0);
    eventually("the deletion", || {
        let status = sync(&["status", root]).expect(0).stdout;
        if status.contains(": 1 file, ") { Ok(()) } else { Err(status) }
    });
    assert_eq!(tree(&dir).len(), 1);
    // `--copies never` removes the existing copies.
    drop(run);
    let mut command = folder.command(0, &[], "run");
    command.args(["--copies", "never"]);
    let _run = Server::start(command);
    eventually("no copies", || match fs::read_dir(dir.join(".sync/copies")).unwrap().count() {
        0 => Ok(()),
        copies => Err(copies),
    });
}
