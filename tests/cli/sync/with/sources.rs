//! The source of a backup, and the state of its link.

use super::*;
use crate::common::mount::Mount;

#[test]
fn source_is_only_read_and_keeps_its_commands() {
    let site = Site::new();
    site.shell("mkdir -p docs/d; echo 1 >docs/d/a");
    site.back_up("");
    assert_eq!(site.shell("ls -A docs; cd docs/d; ../../host/bin/sync-peer log a | wc -l"), "d 1");
    assert_eq!(site.run("status docs --json").json()["trusts"][0]["backup"], true);
    site.once("docs/d", "server").expect(0);
    site.shell("mv docs papers; echo 2 >papers/d/a");
    site.run("once papers --with b --send-only").expect(0);
    assert_eq!(site.shell("cat b/d/a"), "2");
    site.run("untrust papers b").expect(0);
    assert_eq!(site.shell("ls state/netbelt/sync-peer"), "");
}

#[test]
fn lost_stale_or_damaged_state_costs_no_version() {
    let site = Site::new();
    site.shell("mkdir docs; echo 0 | tee docs/a docs/b docs/c");
    site.back_up("");
    for change in ["mv state cron; echo 1 >docs/a; rm docs/c", "rm -r state; mv cron state; echo 2 >docs/a"] {
        site.shell(change);
        assert_eq!(site.back_up(""), "");
        assert_eq!(tree(&site.path("b")), tree(&site.path("docs")));
    }
    for (number, file) in [(3, "items"), (4, "directories")] {
        site.shell(&format!("printf xx 1<>$(echo state/*/*/*/.sync/{file}); echo {number} >docs/a"));
        assert_eq!(site.back_up(""), "");
    }
    for (number, time) in site.runs("b", 0).iter().enumerate() {
        site.run(&format!("restore out a --with b --at {time}")).expect(0);
        assert_eq!(site.shell("cat out/a"), number.to_string());
    }
}

#[test]
fn damaged_cache_of_an_unchanged_directory_is_rebuilt() {
    let site = Site::new();
    site.shell("mkdir -p docs/d; echo 0 | tee docs/a docs/d/b");
    site.back_up("");
    site.shell("truncate -s 0 state/*/*/*/.sync/items; echo 1 >docs/d/b");
    assert_eq!(site.back_up(""), "");
    assert_eq!(site.shell("cat b/a b/d/b"), "0 1");
}

#[test]
fn two_disks_take_turns_at_one_place() {
    let site = Site::new();
    site.shell("mkdir docs; echo 1 >docs/a");
    site.back_up("");
    site.shell("mv b away; mkdir b; echo 2 >docs/a");
    site.run("once docs --with b --send-only").expect(5).expect_stderr(&["Mount its disk", "sync-peer init"]);
    site.run("init b").expect(0);
    site.back_up("");
    site.shell("mv b second; mv away b; echo 3 >docs/a");
    site.back_up("");
    assert_eq!(site.shell("cat b/a second/a b/.sync/chunks/*/*"), "3 2 1");
    assert_eq!(["b", "second", "docs"].map(|dir| site.runs(dir, 0).len()), [2, 1, 3]);
}

#[test]
fn half_copied_source_needs_a_confirmation_but_a_whole_copy_does_not() {
    let site = Site::new();
    site.shell("mkdir -p docs/d; for n in $(seq 10); do echo d$n >docs/d/$n; echo $n >docs/$n; done");
    site.back_up("");
    site.shell("mv docs first; cp -a first docs; mv docs/d docs/renamed");
    assert_eq!(site.back_up(""), "");
    site.shell("cp -a docs second; rm -r docs/*; cp -a second/renamed docs");
    site.run("once docs --with b --send-only").expect(1).expect_stderr(&["--yes-delete 10"]);
    site.shell("mv docs third; mkdir docs; cp -a second/renamed docs");
    site.run("once docs --with b --send-only --prefer here").expect(6).expect_stderr(&["--yes-delete 10"]);
    assert_eq!(tree(&site.path("b")), tree(&site.path("second")));
    site.back_up("--yes-delete 10");
    assert_eq!(site.shell("ls b; ls state/*/* | wc -l"), "renamed 1");
}

#[test]
fn reused_inode_is_no_proof_of_a_rename() {
    let site = Site::new();
    let Some(_disk) = Mount::without_birth_times(&site.path("docs")) else { return };
    // A file that was indexed within 2 s of a write would be read again in any case.
    let inode = site.shell("echo old >docs/old; seq 200000 >docs/large; sleep 2; stat -c %i docs/old");
    site.back_up("");
    let large = site.shell("stat -c %i b/large");
    site.shell("echo new >new; touch -r docs/old new; rm docs/old; cp -p new docs; mv docs/large docs/moved");
    assert_eq!(site.shell("stat -c %i docs/new"), inode);
    site.back_up("");
    assert_eq!(site.shell("cat b/new"), "new");
    assert_eq!(site.shell("stat -c %i b/moved"), large, "a real rename stays one");
}

#[test]
fn reused_inodes_count_as_copies_but_new_hard_links_do_not() {
    let copy = "cp -a docs/d .; for n in $(seq 10); do rm docs/d/$n; cp -p d/$n docs/d; done";
    for (change, code) in [(copy, 1), ("cp -al docs/d docs/links", 0), (":", 0)] {
        let site = Site::new();
        let Some(_disk) = Mount::without_birth_times(&site.path("docs")) else { return };
        site.shell("mkdir docs/d; for n in $(seq 10); do echo d$n >docs/d/$n; echo $n >docs/$n; done");
        site.back_up("--ignore links");
        let inodes = site.shell("ls -i docs/d");
        site.shell(&format!("sleep 1; {change}; rm docs/[0-9]*")); // the disk stores whole seconds
        assert_eq!(site.shell("ls -i docs/d"), inodes);
        site.run("once docs --with b --send-only --ignore links").expect(code);
        assert_eq!(site.path("b/1").exists(), code == 1, "{change}");
    }
}

#[test]
fn reused_inodes_do_not_hide_a_repeated_restore() {
    let site = Site::new();
    let Some(_disk) = Mount::without_birth_times(&site.path("disk")) else { return };
    site.shell("mkdir disk/docs; for name in kept obsolete; do echo $name >disk/docs/$name; done");
    site.once("disk/docs", "b").expect(0);
    let restore = |options| {
        site.shell("cd disk/docs; tar cf ../../saved.tar .sync obsolete; rm -r .sync *; sleep 2");
        // A fixed order gives fixed inodes. The first archive has no witness.
        site.shell(&format!(
            "for name in events.jsonl witness key; do tar {options} saved.tar -C disk/docs .sync/$name || :; done"
        ));
        site.shell("tar xf saved.tar -C disk/docs --skip-old-files");
        site.once("disk/docs", "b").expect(0);
        assert_eq!(site.files("b"), "kept obsolete");
        site.shell("stat -c %i disk/docs/.sync/events.jsonl")
    };
    let inodes = ["xf", "xf", "xmf"].map(restore);
    assert_eq!(inodes[1..], inodes[..2]);
    site.shell("chmod -R u+w disk/docs; rm disk/docs/obsolete");
    site.once("disk/docs", "b").expect(0);
    assert_eq!(site.files("b"), "kept");
}

#[test]
fn restore_that_lacks_many_directories_deletes_nothing() {
    let site = Site::new();
    site.shell("mkdir docs; cd docs; echo kept >kept; mkdir $(seq 1100); for n in $(seq 1100); do : >$n/file; done");
    site.once("docs", "b").expect(0);
    site.shell("mv docs lost; mkdir docs; cp -pR lost/.sync lost/kept docs");
    for _ in 0..2 {
        site.once("docs", "b").expect(0);
        assert_eq!(site.shell("ls docs/*/file b/*/file | wc -l"), "2200");
    }
}

#[test]
fn witness_that_cannot_be_written_gets_a_warning() {
    let site = Site::new();
    let Some(_disk) = Mount::without_birth_times(&site.path("disk")) else { return };
    site.shell("mkdir disk/docs; echo kept >disk/docs/kept");
    site.once("disk/docs", "b").expect(0);
    site.shell("cd disk; cp -a docs copy; rm -r docs; mv copy docs; mkdir docs/.sync/witness");
    let log = site.shell("host/bin/sync-peer once disk/docs --with b 2>&1");
    assert!(log.contains("cannot write .sync/witness"), "{log}");
}

#[test]
fn source_may_have_more_large_files_than_descriptors() {
    let site = Site::new();
    site.shell("mkdir docs; for n in $(seq 200); do dd if=/dev/null of=docs/$n bs=1025 seek=1024 2>&1; done");
    site.shell("sleep 2"); // each new file would wait for its writer, so they would not queue up
    let log = site.shell("ulimit -n 128; host/bin/sync-peer once docs --with b --send-only 2>&1");
    assert!(!log.contains("Too many open files"), "{log}");
    assert_eq!(site.shell("ls b | wc -l"), "200");
}

#[test]
fn read_only_snapshots_are_backed_up_and_their_bare_mount_point_is_not() {
    let site = Site::new();
    for night in ["1", "2"] {
        let Some(_snapshot) = Mount::tmpfs(&site.path("docs"), "1m") else { return };
        site.shell(&format!("mkdir docs/d; echo {night} | tee docs/d/a docs/d/{night}; mount -o remount,ro docs"));
        assert_eq!(site.back_up(""), "");
        assert_eq!(tree(&site.path("b")), tree(&site.path("docs")));
    }
    for stray in ["", "touch docs/stray"] {
        site.shell(stray);
        site.run("once docs --with b --send-only").expect(6);
    }
    assert_eq!(site.files("b"), "d/2 d/a");
}

#[test]
fn forget_reaches_each_backup_with_its_next_run() {
    let site = Site::new();
    site.shell("mkdir -p docs/app; echo first-secret >docs/key; echo second-secret >docs/app/key; echo 1 >docs/kept");
    site.shell("echo kept >docs/.syncignore");
    site.once("docs/app", "server").expect(0);
    site.back_up("--include kept");
    for path in ["docs key", "docs/app key", "docs kept"] {
        site.run(&format!("forget {path}")).expect(0);
    }
    site.run("forget docs typo").expect(1);
    site.shell("echo 2 >docs/unsaved");
    assert_eq!(site.run("forget docs unsaved").expect(0).stdout, "unsaved\n");
    site.shell("mv docs original; cp -a original docs");
    site.back_up("--include kept");
    assert_eq!(site.shell("grep -rl secret docs b state || :; cat docs/kept b/kept"), "1 1");
    site.run("verify b").expect(0);
}

#[test]
fn forget_waits_for_a_held_deletion() {
    let site = Site::new();
    site.shell("mkdir -p docs/keys; for n in $(seq 12); do echo secret$n >docs/keys/$n; done");
    site.back_up("");
    site.run("forget docs keys").expect(0);
    site.run("once docs --with b --send-only").expect(1).expect_stderr(&["--yes-delete 12"]);
    site.back_up("--yes-delete 12");
    assert_eq!(site.shell("grep -rl secret b || :"), "");
}

#[test]
fn link_in_place_of_the_only_directory_is_a_mass_deletion() {
    let site = Site::new();
    site.shell("mkdir -p docs/photos; for n in $(seq 12); do echo $n >docs/photos/$n; done");
    site.back_up("");
    site.shell("mv docs/photos big; ln -s ../big docs/photos");
    site.run("once docs --with b --send-only").expect(1).expect_stderr(&["--yes-delete 12"]);
    assert_eq!(site.shell("test ! -L b/photos && ls b/photos | wc -l"), "12");
    site.back_up("--yes-delete 12");
    assert_eq!(site.shell("readlink b/photos"), "../big");
}

#[test]
fn damaged_cache_does_not_hide_a_mass_deletion() {
    let site = Site::new();
    site.shell("mkdir -p docs/d docs/e; cd docs; echo 0 | tee a e/a; for n in $(seq 12); do echo $n >d/$n; done");
    site.back_up("");
    site.shell("truncate -s 0 state/*/*/*/.sync/items");
    assert_eq!(site.run("once docs --with b --send-only --dry-run").expect(0).stdout, "");
    site.shell("rm -r docs/d");
    site.run("once docs --with b --send-only").expect(6).expect_stderr(&["lacks 12 of the 14"]);
}

#[test]
fn inner_mount_point_is_remembered_while_the_outer_disk_is_missing() {
    let site = Site::new();
    site.shell("mkdir -p docs/home; echo 0 >docs/a");
    let Some(_disk) = Mount::tmpfs(&site.path("outer"), "1m") else { return };
    site.shell("mkdir outer/ada inner; echo 1 >outer/b; echo 2 >inner/c");
    let night = |mounts: &str| {
        let script = format!("{mounts}; host/bin/sync-peer once docs --with b --send-only -q; echo $?");
        site.shell(&format!("unshare -m sh -c '{script}'"))
    };
    let outer = "mount --bind outer docs/home";
    assert_eq!(night(&format!("{outer}; mount -t tmpfs none docs/home/ada; cp inner/c docs/home/ada")), "0");
    assert_eq!([night(":"), night(outer)], ["1", "1"]);
    assert_eq!(site.files("b"), "a home/ada/c home/b");
}

#[test]
fn stale_state_does_not_hide_a_mass_deletion() {
    let site = Site::new();
    site.shell("mkdir docs; echo 0 >docs/a");
    site.back_up("");
    site.shell("cp -a state stale; for n in $(seq 10); do echo $n >docs/$n; done");
    site.back_up("");
    site.shell("rm -r state docs/[1-9]*; mv stale state");
    site.run("once docs --with b --send-only").expect(6).expect_stderr(&["lacks 10 of the 11"]);
}

#[test]
fn snapshots_with_changing_paths_are_guarded_despite_prefer() {
    let site = Site::new();
    site.shell(
        "mkdir -p 1/docs/mount 3/docs; for n in $(seq 30); do echo $n >1/docs/$n; done; mv 1/docs/1? 1/docs/mount
        cp -a 1 2; rm 2/docs/mount/*; cp -a 1/docs/1 3/docs",
    );
    let night = |number| site.run(&format!("once {number}/docs --with b --send-only --prefer here -q"));
    night(1).expect(0);
    night(2).expect(0).expect_stderr(&["mount is empty, so its 10 files"]);
    night(3).expect(6).expect_stderr(&["--yes-delete 19"]);
}

#[test]
fn replaced_source_starts_a_deleted_backup_anew_but_not_an_unmounted_one() {
    let site = Site::new();
    let Some(disk) = Mount::tmpfs(&site.path("b"), "5m") else { return };
    site.shell("mkdir docs; echo 1 >docs/a");
    site.back_up("");
    site.shell("mv docs first; cp -a first docs; rm -r b/a b/.sync");
    assert!(site.back_up("").contains("a new one begins"));
    drop(disk);
    site.shell("mv docs second; cp -a first docs");
    site.run("once docs --with b --send-only").expect(5).expect_stderr(&["Mount its disk"]);
}

#[test]
fn backup_does_not_hide_the_log_of_a_directory_without_peers() {
    let site = Site::new();
    site.shell("host/bin/sync-peer init docs; echo 1 >docs/old");
    site.log_changes();
    site.shell("mv docs/old docs/new");
    site.back_up("");
    site.run("log docs old").expect(0);
}

#[test]
fn deleted_directory_with_most_files_needs_no_confirmation() {
    let site = Site::new();
    site.shell("mkdir -p docs/target; echo 0 >docs/a; for n in $(seq 12); do echo $n >docs/target/$n; done");
    site.back_up("");
    site.shell("rm -r docs/target");
    assert_eq!([site.back_up(""), site.files("b")], ["", "a"]);
}

#[test]
fn unreadable_directory_leaves_its_earlier_files_restorable() {
    let site = Site::new();
    let is_root = rustix::process::geteuid().is_root();
    if is_root && !has(&["setpriv"]) {
        return;
    }
    let user = if is_root { "setpriv --bounding-set -dac_override,-dac_read_search" } else { "" };
    site.shell("mkdir -p docs/d; echo 1 >docs/d/a");
    site.back_up("");
    let script = format!("chmod 0 docs/d; {user} host/bin/sync-peer once docs --with b --send-only -q || echo $?");
    assert_eq!(site.shell(&script), "1");
    assert_eq!(site.runs("b", 1), ["complete", "skipped"]);
    assert_eq!(
        site.shell(&format!("{user} host/bin/sync-peer restore out . --with b; chmod 700 docs/d b/d out/d")),
        "d d/a"
    );
}
