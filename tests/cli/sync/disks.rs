//! Tests with disks that are full, unmounted or unreadable.

use std::fs::{self, File};
use std::io::Write;
use std::os::unix::fs::{PermissionsExt, chown, symlink};
use std::path::{Path, PathBuf};
use std::process::Command;

use super::{Folder, at_once, save, sync, texts, tree};
use crate::common::mount::Mount;
use crate::common::system::{has_linux, has_proc, proc};
use crate::common::{Server, copy_program, eventually, sync_peer};

impl Folder {
    /// Moves the directory of `peer` to `mount` and leaves a symlink in its place.
    pub(super) fn move_to(&self, peer: usize, mount: &Mount) {
        let new = mount.0.join("peer");
        let copied = Command::new("cp").arg("-r").arg(self.dir(peer)).arg(&new).status().unwrap();
        assert!(copied.success());
        fs::remove_dir_all(self.dir(peer)).unwrap();
        symlink(new, self.dir(peer)).unwrap();
    }
}

/// Fills the file system with one file, and returns the path of that file.
fn fill(mount: &Mount) -> PathBuf {
    let path = mount.0.join("filler");
    let mut filler = File::create(&path).unwrap();
    for piece in [1 << 16, 4096, 1] {
        while filler.write_all(&vec![1; piece]).is_ok() {}
    }
    path
}

#[test]
#[ignore = "slow"]
fn sync_resumes_after_disk_space_is_freed() {
    let folder = Folder::of(2);
    let Some(mount) = Mount::tmpfs(&folder.home.path().join("disk"), "12m") else { return };
    folder.move_to(1, &mount);
    let a = folder.dir(0);
    let b = folder.dir(1);
    let large: Vec<u8> = (0..5_000_000_u32).flat_map(u32::to_le_bytes).collect();
    fs::write(a.join("large"), &large).unwrap();
    save(&a, &[("small", "1")]);
    let (first, mut second) = folder.start_two();
    second.process.out.line_with("no storage space");
    eventually("what fits", || fs::read(b.join("small")));
    save(&b, &[("here", "2")]);
    eventually("what is saved there", || fs::read(a.join("here")));
    mount.resize("64m");
    folder.agree("both have it", |tree| tree.len() == 3);
    assert_eq!(fs::read(b.join("large")).unwrap(), large);

    // Fill the disk completely, so that the peer cannot write any change to its event log.
    let filler = fill(&mount);
    for file in 0..50 {
        save(&a, &[("small", "3"), (&format!("more/{file}"), "4")]);
    }
    eventually("to say that the log is full", || {
        let events = second.process.out.events();
        let is_full =
            |event: &&serde_json::Value| event["path"].as_str().is_some_and(|path| path.ends_with("events.jsonl"));
        events.iter().rfind(is_full).map(drop).ok_or("nothing")
    });
    fs::remove_file(b.join("here")).unwrap();
    assert!(a.join("here").exists());
    fs::remove_file(filler).unwrap();
    folder.agree("both to go on", |tree| tree.len() == 53 && texts(tree).get("small").is_some_and(|text| text == "3"));
    let filler = fill(&mount);
    save(&a, &[("small", "4")]);
    assert_eq!(second.stop().code(), Some(0), "who stands still can be stopped");
    fs::remove_file(filler).unwrap();
    let _second = folder.start(1, &[&first]);
    folder.agree("both to go on", |tree| texts(tree).get("small").is_some_and(|text| text == "4"));
}

/// exFAT ignores case, so a rename that changes only the case must not delete the file.
#[test]
fn file_survives_case_only_rename_on_exfat() {
    let folder = Folder::of(2);
    let Some(mount) = Mount::exfat(&folder.home.path().join("disk")) else { return };
    folder.move_to(1, &mount);
    let a = folder.dir(0);
    let b = folder.dir(1);
    save(&a, &[("Thesis.txt", "1"), ("Photos/one", "2")]);
    let (first, mut second) = folder.start_two();
    let has = |peer: usize, expected: &str| {
        eventually(&format!("peer {peer} has {expected}"), || {
            let names = texts(&tree(&folder.dir(peer))).into_keys().collect::<Vec<_>>().join(" ");
            if names == expected { Ok(()) } else { Err(names) }
        });
    };
    has(1, "Photos/one Thesis.txt");
    fs::rename(a.join("Thesis.txt"), a.join("thesis.txt")).unwrap();
    fs::rename(a.join("Photos"), a.join("photos")).unwrap();
    has(1, "photos/one thesis.txt");
    second.stop();
    fs::rename(b.join("thesis.txt"), b.join("THESIS.txt")).unwrap();
    let _second = folder.start(1, &[&first]);
    has(0, "THESIS.txt photos/one");
    has(1, "THESIS.txt photos/one");
}

/// Each script mounts the disk anew, in a namespace of its own. That of another test would inherit the mount, and keep it alive.
fn with_exfat(site: &Path, script: &str) -> String {
    let script = format!(
        r#"[ -d disk ] || {{ mkdir disk; truncate -s 32M image; mkfs.exfat image >&2; }}
            mount -t exfat-fuse -o loop image disk >&2; trap 'umount disk' EXIT
            once() {{ "$0" once home --with "$1" -q >&2; }}
            ({script})"#
    );
    let mut command = Command::new("unshare");
    command.args(["-m", "sh", "-ec", &script, env!("CARGO_BIN_EXE_sync-peer")]).current_dir(site);
    let output = command.output().unwrap();
    assert!(output.status.success(), "{script}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap().split_whitespace().collect::<Vec<_>>().join(" ")
}

#[test]
#[ignore = "slow"]
fn exfat_keeps_large_versions_and_shows_swaps_and_other_volumes() {
    let site = tempfile::tempdir().unwrap();
    let Some(_probe) = Mount::exfat(&site.path().join("probe")) else { return };
    let shell = |script: &str| with_exfat(site.path(), script);
    save(&site.path().join("home"), &[("d/x", "1"), ("d/y", "2"), ("photo", "33")]);
    shell("seq 400000 >home/large; touch -d 2015-06-01 home/* home/d/*; once disk/a; once disk/a");
    // Only a read could find this edit.
    shell("printf 44 >disk/a/photo; touch -r home/photo disk/a/photo");
    assert!(!shell(r#""$0" once home --with disk/a --dry-run"#).contains("photo"));
    shell("cd disk/a/d; mv x z; mv y x; mv z y; touch -d '2 seconds' .; mv ../large ../moved");
    assert_eq!(shell("once disk/a; cat home/d/x home/d/y"), "21");
    shell("touch -d 2015-06-01 disk/a/.sync/manifests/*/*; rm home/moved; once disk/a");
    shell(r#""$0" gc disk/a --keep 1d; ls disk/a/.sync/manifests/*/*"#);
    let with_serial = |serial: &str, change: &str| {
        shell(&format!(
            "mount -t tmpfs none /dev; trap 'umount -l /dev' EXIT; mknod /dev/null c 1 3; mkdir -p /dev/disk/by-uuid
            mknod /dev/disk/by-uuid/{serial} b $(mountpoint -d disk | tr : ' '); {change}; once disk/a; ls home/d"
        ))
    };
    assert_eq!(with_serial("1234-ABCD", "rm disk/a/d/x"), "y");
    shell("once disk/a");
    assert_eq!(with_serial("5678-ABCD", "rm disk/a/d/y"), "y");
    // In equal runs, the logs of the original and the copy get equal inode numbers.
    shell("once disk/a; cp -r --preserve=timestamps disk/a disk/b; rm disk/b/d/y");
    assert_eq!(shell("once disk/b; ls home/d"), "y");
}

#[test]
fn replugged_exfat_is_the_same_disk_but_a_copy_on_it_is_not() {
    let site = tempfile::tempdir().unwrap();
    let Some(_probe) = Mount::exfat(&site.path().join("probe")) else { return };
    let shell = |script| with_exfat(site.path(), script);
    let files =
        [("photo", "1"), ("obsolete", "22"), ("key", "333"), ("new", "4444"), ("old", "5555"), ("gone", "666666")];
    save(&site.path().join("home"), &files);
    shell("touch -d 2015-06-01 home/*; chmod 600 home/key; once disk/a; rm home/gone");
    // Only a read could find the edit of the photo.
    shell("cd disk/a; rm obsolete; mv key moved; mv new old; printf x >photo; touch -r old photo");
    assert_eq!(shell("once disk/a; ls home"), "moved old photo");
    assert_eq!(shell("date -r disk/a/photo +%Y; stat -c %a home/moved; cat home/old home/photo"), "2015 600 44441");
    assert_eq!(shell("\"$0\" gc disk/a --keep 1d >&2; cat disk/a/.sync/chunks/*/*"), "666666");
    let copy = "cp -r --preserve=timestamps disk/a disk/b; rm disk/b/old; once disk/b; ls disk/b";
    assert_eq!(shell(copy), "moved old photo");
}

#[test]
fn unmounting_subdirectory_deletes_nothing_on_peers() {
    let folder = Folder::of(2);
    let photos = folder.dir(0).join("photos");
    let mount = |files: &[(&str, &str)]| {
        let mount = Mount::tmpfs(&photos, "1m")?;
        fs::set_permissions(&photos, fs::Permissions::from_mode(0o755)).unwrap();
        save(&photos, files);
        Some(mount)
    };
    let Some(mounted) = mount(&[("1", "one"), ("2/3", "three")]) else { return };
    save(&folder.dir(0), &[("a", "1")]);
    let (first, _second) = folder.start_two();
    folder.agree_on(&[("a", "1"), ("photos/1", "one"), ("photos/2/3", "three")]);
    drop(mounted);
    // Write a file to the empty mount point. Even then, the peer must not treat the files of the unmounted file system as deleted.
    save(&photos, &[("log", "of a program")]);
    first.process.out.line_with("on another file system than before");
    save(&folder.dir(1), &[("photos/4", "four")]);
    sync(&["wait", folder.dir(0).to_str().unwrap()]).expect(1).expect_stderr(&["on another file system than before"]);
    save(&folder.dir(0), &[("a", "2")]);
    eventually("the others go on", || match fs::read_to_string(folder.dir(1).join("a")) {
        Ok(text) if text == "2" => Ok(()),
        other => Err(format!("{other:?}")),
    });
    assert_eq!(texts(&tree(&folder.dir(1))).len(), 4);
    // Mount the disk again, with one changed file.
    let _mounted = mount(&[("1", "changed"), ("2/3", "three")]);
    eventually("the peer to have the change", || match fs::read_to_string(folder.dir(1).join("photos/1")) {
        Ok(text) if text == "changed" => Ok(()),
        other => Err(format!("{other:?}")),
    });
    assert_eq!(texts(&tree(&folder.dir(1))).len(), 4);
}

/// Files hidden by a new mount must not count as deleted, even if the mounted file system is not empty.
#[test]
fn files_hidden_by_mount_are_not_deleted_on_peers() {
    let folder = Folder::of(2);
    let photos = folder.dir(0).join("photos");
    save(&folder.dir(0), &[("photos/1", "one"), ("photos/2", "two")]);
    let (first, second) = folder.start_two();
    folder.agree("both have them", |tree| texts(tree).len() == 2);
    let Some(mounted) = Mount::tmpfs(&photos, "1m") else { return };
    save(&photos, &[("1", "another one")]);
    sync(&["wait", folder.dir(0).to_str().unwrap()]).expect(1).expect_stderr(&["on another file system than before"]);
    assert_eq!(texts(&tree(&folder.dir(1))).len(), 2);
    drop(mounted);
    save(&folder.dir(0), &[("photos/3", "three")]);
    drop(first);
    let _first = folder.start(0, &[&second]);
    folder.agree("all three", |tree| texts(tree).len() == 3);
}

/// A bind mount has the same device number as its parent, so the device number does not reveal the unmount.
#[test]
fn unmounting_bind_mount_deletes_nothing_on_peers() {
    if !netbelt_os::has_linux_calls() && !has_linux("statx, which recognises bind mounts") {
        return;
    }
    let folder = Folder::of(2);
    let photos = folder.dir(0).join("photos");
    let elsewhere = folder.home.path().join("elsewhere");
    save(&folder.dir(0), &[("a", "1")]);
    save(&elsewhere, &[("1", "one"), ("2", "two")]);
    fs::create_dir(&photos).unwrap();
    let Some(mounted) = Mount::bind(&elsewhere, &photos) else { return };
    let (_first, _second) = folder.start_two();
    folder.agree_on(&[("a", "1"), ("photos/1", "one"), ("photos/2", "two")]);
    drop(mounted);
    save(&photos, &[("log", "of a program")]);
    sync(&["wait", folder.dir(0).to_str().unwrap()]).expect(1).expect_stderr(&["on another file system than before"]);
    assert_eq!(texts(&tree(&folder.dir(1))).len(), 3);
}

#[test]
fn removing_root_directory_deletes_nothing_on_peers() {
    let files = [("a", "1"), ("d/b", "2")];
    let ends: [fn(&Folder); 3] = [
        |folder| fs::remove_dir_all(folder.dir(0)).unwrap(),
        |folder| {
            fs::rename(folder.dir(0), folder.home.path().join("elsewhere")).unwrap();
            fs::create_dir(folder.dir(0)).unwrap();
        },
        |folder| fs::remove_dir_all(folder.dir(0).join(".sync")).unwrap(),
    ];
    for end in ends {
        let folder = Folder::of(2);
        save(&folder.dir(0), &files);
        let (mut first, _second) = folder.start_two();
        folder.agree_on(&files);
        at_once(&first, || end(&folder));
        assert_eq!(first.process.wait_for_exit().code(), Some(6), "{}", first.process.err.text());
        assert_eq!(texts(&tree(&folder.dir(1))).len(), 2);
    }
}

#[test]
fn unmounting_root_directory_deletes_nothing_on_peers() {
    let folder = Folder::of(2);
    let Some(mount) = Mount::tmpfs(&folder.home.path().join("disk"), "4m") else { return };
    folder.move_to(0, &mount);
    save(&folder.dir(0), &[("a", "1")]);
    let (mut first, _second) = folder.start_two();
    folder.agree_on(&[("a", "1")]);
    drop(mount);
    assert_eq!(first.process.wait_for_exit().code(), Some(6), "{}", first.process.err.text());
    assert_eq!(texts(&tree(&folder.dir(1))).len(), 1);
}

/// Starts `peer` without root privileges. If the tests run as root, the peer runs as user `nobody`, which then owns its directory.
fn start_as_nobody(folder: &Folder, peer: usize, to: &Server) -> Option<Server> {
    let command = folder.command(peer, &[to], "run");
    if !rustix::process::geteuid().is_root() {
        return Some(Server::start(command));
    }
    if !crate::common::can_run_temporary_programs() {
        return None;
    }
    const NOBODY: u32 = 65534;
    fs::set_permissions(folder.home.path(), fs::Permissions::from_mode(0o755)).unwrap();
    let program = folder.home.path().join("sync-peer");
    if !program.exists() {
        copy_program(Path::new(sync_peer().get_program()), &program); // user `nobody` may have no access to the build directory
    }
    let mut open = vec![folder.dir(peer)];
    while let Some(path) = open.pop() {
        chown(&path, Some(NOBODY), Some(NOBODY)).unwrap();
        if path.is_dir() {
            open.extend(fs::read_dir(path).unwrap().map(|entry| entry.unwrap().path()));
        }
    }
    let mut other = Command::new("setpriv");
    other.args(["--reuid=65534", "--regid=65534", "--clear-groups"]).arg(program).args(command.get_args());
    if Command::new("setpriv").arg("--version").output().is_err() {
        crate::common::skip("util-linux");
        return None;
    }
    Some(Server::start(other))
}

#[test]
fn unreadable_files_are_not_deleted_on_peers() {
    let folder = Folder::in_memory(2);
    let a = folder.dir(0);
    let b = folder.dir(1);
    save(&a, &[("closed", "1"), ("dir/x", "2"), ("dir/e/y", "3"), ("c", "4"), ("tight/z", "5")]);
    let first = folder.start(0, &[]);
    let Some(mut second) = start_as_nobody(&folder, 1, &first) else { return };
    let all = [("c", "4"), ("closed", "1"), ("dir/e/y", "3"), ("dir/x", "2"), ("tight/z", "5")];
    folder.agree_on(&all);
    let mode = |path: &str, mode: u32| fs::set_permissions(b.join(path), fs::Permissions::from_mode(mode)).unwrap();
    mode("closed", 0);
    second.process.out.line_with("ermission denied");
    second.stop();
    mode("dir/e", 0);
    save(&a, &[("c", "changed")]);
    let second = start_as_nobody(&folder, 1, &first).unwrap();
    let skipped = |path: &str| {
        eventually(&format!("{path} to be named"), || {
            let events = second.process.out.events();
            let is_it = |event: &&serde_json::Value| event["event"] == "skip" && event["path"] == path;
            events.iter().find(is_it).map(drop).ok_or(second.process.out.text())
        });
    };
    skipped("closed");
    skipped("dir/e");
    eventually("the others go on", || match fs::read_to_string(b.join("c")) {
        Ok(text) if text == "changed" => Ok(()),
        other => Err(format!("{other:?}")),
    });
    // The mode of `dir/e` reaches peer 0, so only root could look into that directory.
    let listed = sync(&["ls", a.to_str().unwrap()]).expect(0).stdout;
    assert!(all.iter().all(|(path, _)| listed.contains(&format!(" {path}\n"))), "a file is deleted: {listed}");
    mode("closed", 0o600);
    mode("dir/e", 0o700);
    save(&b, &[("dir/e/y", "seen again")]);
    folder.agree("what was closed to be seen again", |tree| texts(tree)["dir/e/y"] == "seen again");
    // A read-only directory still receives changes from peers, and stays read-only.
    mode("tight", 0o555);
    folder
        .agree("both to have the permissions", |tree| tree["tight"] == "40555" && tree["closed"].starts_with("100600"));
    save(&a, &[("tight/z", "new")]);
    folder.agree("the change", |tree| texts(tree)["tight/z"] == "new" && tree["tight"] == "40555");
    mode("tight", 0o755);
}

#[test]
#[ignore = "slow"]
fn all_files_sync_after_inotify_queue_overflow() {
    if !has_proc() {
        return;
    }
    let folder = Folder::in_memory(2);
    let a = folder.dir(0);
    let (first, _second) = folder.start_two();
    first.process.out.event("idle");
    first.process.signal("STOP");
    fs::create_dir_all(a.join("many")).unwrap();
    let queue = fs::read_to_string(proc("sys/fs/inotify/max_queued_events")).unwrap().trim().parse::<usize>().unwrap();
    for number in 0..10_000 {
        fs::write(a.join(format!("many/{number}")), format!("{number}")).unwrap();
    }
    save(&a, &[("here", "0")]);
    let one = a.join("here");
    let two = a.join("there");
    for _ in 0..=queue / 4 {
        fs::rename(&one, &two).unwrap();
        fs::rename(&two, &one).unwrap();
    }
    save(&a, &[("late/file", "1")]); // the inotify queue is full, so this change produces no event
    first.process.signal("CONT");
    let b = folder.dir(1);
    eventually("all of them", || {
        let is_missing = |path: &String| !b.join(path).exists();
        let missing =
            (0..10_000).map(|number| format!("many/{number}")).chain(["late/file".to_owned()]).filter(is_missing);
        let missing: Vec<_> = missing.take(10).collect();
        if missing.is_empty() { Ok(()) } else { Err(format!("{missing:?} and more")) }
    });
    save(&a, &[("late/file", "2"), ("many/5000", "changed")]);
    folder.agree("the last changes", |tree| {
        texts(tree).get("late/file").is_some_and(|text| text == "2") && tree["many/5000"].ends_with("changed")
    });
}

#[test]
fn initialisation_can_be_retried_after_disk_was_full() {
    let home = tempfile::tempdir().unwrap();
    let Some(mount) = Mount::tmpfs(&home.path().join("disk"), "1m") else { return };
    let filler = fill(&mount);
    let dir = mount.0.to_str().unwrap();
    sync(&["init", dir]).expect(6).expect_stderr(&["cannot write", "No space left"]);
    assert!(mount.0.join(".sync").exists(), "it has begun");
    fs::remove_file(filler).unwrap();
    let id = sync(&["init", dir]).expect(0).stdout;
    assert_eq!(sync(&["id", dir]).expect(0).stdout, id);
}
