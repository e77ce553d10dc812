//! Tests with an entry whose metadata cannot be read.

use super::*;
use crate::common::mount::Mount;

const BACKUP: &str = "once docs --with b --send-only";

#[test]
fn missing_disk_is_noticed_although_some_of_its_names_exist() {
    for (has_other_disk, stub) in [(false, "mkdir photos; echo new >log"), (true, "mkdir lost+found")] {
        let site = Site::new();
        let Some(disk) = Mount::tmpfs(&site.path("docs/data"), "1M") else { return };
        site.shell("cd docs; touch kept; cd data; mkdir lost+found photos; echo old >log; touch photos/a photos/b");
        site.back_up("");
        // The second disk is mounted beside the first, so that it cannot get the same inode.
        let other = Mount::tmpfs(&site.path("other"), "1M").unwrap();
        drop(disk);
        let _other = if has_other_disk { Mount::bind(&other.0, &site.path("docs/data")) } else { None };
        site.shell(&format!("cd docs/data; {stub}"));
        site.run(BACKUP).expect(1).expect_stderr(&["may be unmounted"]);
        assert_eq!(site.shell("cat b/data/log; ls b/data/photos"), "old a b");
    }
}

#[test]
fn files_may_move_from_their_disk_into_its_mount_point() {
    let site = Site::new();
    let Some(disk) = Mount::tmpfs(&site.path("docs/data"), "1M") else { return };
    site.shell("cd docs/data; mkdir photos; touch photos/a photos/b photos/c");
    site.back_up("");
    site.shell("cp -a docs/data/photos .; rm photos/c");
    drop(disk);
    site.shell("mv photos docs/data");
    site.back_up("");
    assert_eq!(site.shell("ls b/data/photos"), "a b");
}

#[test]
#[ignore = "slow"]
fn dead_mount_fails_only_itself_in_a_backup() {
    let site = Site::new();
    site.shell("mkdir -p docs/mnt docs/d; cd docs; touch old d/file; for n in $(seq 12); do echo $n >mnt/$n; done");
    site.back_up("");
    let Some(mounts) = Mount::dead(&site.path("docs/mnt")).zip(Mount::dead(&site.path("docs/d/file"))) else { return };
    site.shell("mv docs/old docs/d/new");
    site.run(BACKUP).expect(1).expect_stderr(&["mnt", "d/file", "not connected"]);
    assert_eq!(site.shell("ls b b/d; ls b/mnt | wc -l"), "b: d mnt b/d: file new 12");

    site.shell("rm -r state; touch docs/later");
    let planned = site.run(&format!("{BACKUP} --dry-run")).expect(0).stdout;
    assert!(planned.contains("later") && !planned.contains("mnt") && !planned.contains("d/file"), "{planned}");
    site.run(BACKUP).expect(1).expect_stderr(&["not connected"]);
    assert_eq!(site.shell("ls b b/d; ls b/mnt | wc -l"), "b: d later mnt b/d: file new 12");

    // No scan since the loss of the cache has seen the files, and their disk is missing.
    drop(mounts);
    site.shell("rm docs/mnt/*");
    assert!(site.run(BACKUP).stderr.contains("may be unmounted"));
    assert_eq!(site.shell("ls b/mnt | wc -l"), "12");
}

#[test]
fn ignored_dead_mount_causes_no_error() {
    let site = Site::new();
    site.shell("mkdir -p docs/mnt docs/d/mnt; echo mnt/ >docs/.syncignore; touch docs/d/a");
    let Some(_mounts) = Mount::dead(&site.path("docs/mnt")).zip(Mount::dead(&site.path("docs/d/mnt"))) else { return };
    assert!(site.back_up("").contains("by the rule 'mnt/'"));
    assert_eq!(site.back_up(""), "");
    assert_eq!(site.run("once docs --with c --quiet").expect(0).stderr, "");
    assert_eq!(site.shell("ls b/d c/d"), "b/d: a c/d: a");
    site.shell("rm -r c/d");
    site.run("once docs --with c").expect(0);
    site.run("verify docs").expect(0);
    site.shell("mkdir docs/other");
    let _other = Mount::dead(&site.path("docs/other"));
    assert!(site.run("verify docs").expect(1).stdout.contains("other"));
}
