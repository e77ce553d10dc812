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
    site.shell("for log in state/*/*/*/.sync/events.jsonl; do printf x 1<>$log; done; echo 3 >docs/a");
    site.run("once docs --with b --send-only").expect(6).expect_stderr(&["Run the backup again"]);
    site.back_up("");
    for (number, time) in site.runs("b", 0).iter().enumerate() {
        site.run(&format!("restore out a --with b --at {time}")).expect(0);
        assert_eq!(site.shell("cat out/a"), number.to_string());
    }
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
    site.shell("mv docs second; mkdir docs; cp -a second/renamed docs");
    site.run("once docs --with b --send-only --prefer here").expect(6).expect_stderr(&["--yes-delete 10"]);
    assert_eq!(tree(&site.path("b")), tree(&site.path("second")));
    site.back_up("--yes-delete 10");
    assert_eq!(site.shell("ls b; ls state/*/* | wc -l"), "renamed 1");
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
    site.back_up("--include kept");
    assert_eq!(site.shell("grep -rl secret docs b state || :; cat docs/kept b/kept"), "1 1");
    site.run("verify b").expect(0);
}
