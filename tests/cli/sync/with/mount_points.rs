//! Tests with mount points whose disk is missing, replaced or dead.

use super::*;
use crate::common::mount::Mount;

const BACKUP: &str = "once docs --with b --send-only";

/// Mounts a new directory of `disks` at `docs/data`, after `script` has filled it.
fn mount_disk(site: &Site, name: &str, script: &str) -> Mount {
    site.shell(&format!("mkdir -p docs/data disks/{name}; cd disks/{name}; {script}"));
    Mount::bind(&site.path(&format!("disks/{name}")), &site.path("docs/data")).unwrap()
}

const FIRST_DISK: &str = "mkdir lost+found photos; echo old >log; echo a >photos/a; echo b >photos/b";

#[test]
fn missing_disk_is_noticed_although_some_of_its_names_exist() {
    let site = Site::new();
    let Some(_disks) = Mount::ext4(&site.path("disks")) else { return };
    let disk = mount_disk(&site, "first", FIRST_DISK);
    site.back_up("");
    drop(disk);
    for stub in ["mkdir photos; echo newer >log", "touch photos/a photos/c photos/d", "touch photos/b"] {
        site.shell(&format!("cd docs/data; {stub}"));
        site.run(&format!("{BACKUP} --yes-delete 9"))
            .expect(1)
            .expect_stderr(&["may be unmounted", "add --yes-delete 3"]);
        assert_eq!(site.shell("cat b/data/log; ls b/data/photos"), "old a b");
    }
}

#[test]
fn bare_mount_point_is_confirmed_only_by_its_exact_number() {
    let site = Site::new();
    let Some(disk) = Mount::tmpfs(&site.path("docs/data"), "1M") else { return };
    site.shell("echo one >docs/data/log");
    site.back_up("");
    drop(disk);
    site.shell("echo one two >docs/data/log");
    for option in ["", "--yes-delete 2"] {
        site.run(&format!("{BACKUP} {option}")).expect(1).expect_stderr(&["may be unmounted", "add --yes-delete 1"]);
        assert_eq!(site.shell("cat b/data/log"), "one");
    }
    site.back_up("--yes-delete 1");
    assert_eq!(site.shell("cat b/data/log"), "one two");
    site.shell("rm docs/data/log; touch docs/data/other");
    site.back_up("");
    assert_eq!(site.shell("ls b/data"), "other");
}

#[test]
fn number_for_one_bare_mount_point_does_not_confirm_two() {
    let site = Site::new();
    let mount = |name| Mount::tmpfs(&site.path(name), "1M");
    let Some(disks) = mount("docs/one").zip(mount("docs/two")) else { return };
    site.shell("touch docs/kept docs/one/file docs/two/file");
    site.back_up("");
    drop(disks);
    site.run(&format!("{BACKUP} --yes-delete 1")).expect(1).expect_stderr(&["add --yes-delete 2"]);
    assert_eq!(site.shell("ls b/one b/two"), "b/one: file b/two: file");
    site.back_up("--yes-delete 2");
    assert_eq!(site.shell("ls b/one b/two"), "b/one: b/two:");
}

#[test]
fn missing_disk_is_noticed_without_the_cache() {
    for backup in [BACKUP, "once docs --with host:../b --send-only"] {
        let site = Site::new();
        site.shell("mkdir -p docs; cd docs; touch $(seq 30)");
        let Some(_disks) = Mount::ext4(&site.path("disks")) else { return };
        let run_without_cache = || {
            site.shell("rm -rf state");
            site.run(backup)
        };
        let disk = mount_disk(&site, "first", FIRST_DISK);
        run_without_cache().expect(0);
        drop(disk);
        // The second run has only what the first one has stored.
        for _ in 0..2 {
            run_without_cache().expect(1).expect_stderr(&["may be unmounted", "add --yes-delete 3"]);
            assert_eq!(site.shell("cat b/data/log; ls b/data/photos"), "old a b");
        }
        let _disk = mount_disk(&site, "first", "true");
        run_without_cache().expect(0);
        // It is the same disk, so its files are deleted on purpose.
        site.shell("rm docs/data/photos/*");
        run_without_cache().expect(0);
        assert_eq!(site.shell("ls b/data/photos"), "");
    }
}

#[test]
fn other_disk_with_some_equal_names_needs_a_confirmation() {
    for was_mount_point in [true, false] {
        let site = Site::new();
        let Some(_disks) = Mount::ext4(&site.path("disks")) else { return };
        let first = was_mount_point.then(|| mount_disk(&site, "first", FIRST_DISK));
        if first.is_none() {
            site.shell(&format!("mkdir -p docs/data; cd docs/data; {FIRST_DISK}"));
        }
        site.back_up("");
        drop(first);
        let _second = mount_disk(&site, "second", "mkdir lost+found photos; touch log photos/x photos/y photos/z");
        for option in ["", "--yes-delete 2"] {
            site.run(&format!("{BACKUP} {option}")).expect(1).expect_stderr(&["may be unmounted", "--yes-delete 3"]);
            assert_eq!(site.shell("cat b/data/log; ls b/data/photos"), "old a b");
        }
        site.run(&format!("{BACKUP} --dry-run")).expect(0).expect_stderr(&["may be unmounted", "--yes-delete 3"]);
        let planned = site.run(&format!("{BACKUP} --yes-delete 3 --dry-run")).expect(0).stdout;
        assert!(planned.contains("data/photos/a"), "{planned}");
        site.back_up("--yes-delete 3");
        assert_eq!(site.shell("ls b/data/photos"), "x y z");
        site.shell("rm docs/data/photos/*");
        site.back_up("");
    }
}

#[test]
fn files_may_move_to_another_disk() {
    let site = Site::new();
    let Some(_disks) = Mount::ext4(&site.path("disks")) else { return };
    let first = mount_disk(&site, "first", FIRST_DISK);
    site.back_up("");
    drop(first);
    let second = mount_disk(&site, "second", "cp -r ../first/* .; echo more >>log");
    site.back_up("");
    drop(second);
    let _third = mount_disk(&site, "third", "cp -a ../second/* .; rm log");
    site.back_up("");
    assert_eq!(site.shell("ls b/data"), "lost+found photos");
}

#[test]
fn nested_disk_does_not_vouch_for_a_missing_one() {
    let site = Site::new();
    let Some(_disks) = Mount::ext4(&site.path("disks")) else { return };
    let outer = mount_disk(&site, "first", "mkdir -p all/media ../inner; touch log; cd ../inner; touch a b c");
    let mount_inner = || Mount::bind(&site.path("disks/inner"), &site.path("docs/data/all/media")).unwrap();
    let inner = mount_inner();
    site.back_up("");
    drop(inner);
    drop(outer);
    site.shell("mkdir -p docs/data/all/media");
    let _inner = mount_inner();
    site.run(BACKUP).expect(1).expect_stderr(&["may be unmounted"]);
    assert_eq!(site.shell("ls b/data"), "all log");
}

#[test]
fn empty_disk_may_be_unmounted() {
    let site = Site::new();
    site.shell("mkdir -p docs; touch docs/kept");
    let Some(_disks) = Mount::ext4(&site.path("disks")) else { return };
    let disk = mount_disk(&site, "first", "mkdir lost+found");
    site.back_up("");
    drop(disk);
    site.back_up("");
    assert_eq!(site.shell("ls b/data"), "");
}

#[test]
fn tmpfs_may_start_anew() {
    let site = Site::new();
    site.shell("mkdir -p docs/tmp");
    site.back_up("");
    for name in ["monday", "tuesday"] {
        let Some(_tmpfs) = Mount::tmpfs(&site.path("docs/tmp"), "1M") else { return };
        site.shell(&format!("touch docs/kept docs/tmp/{name}"));
        site.back_up("");
        assert_eq!(site.shell("ls b/tmp"), name);
    }
    site.run(BACKUP).expect(1).expect_stderr(&["may be unmounted"]);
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
